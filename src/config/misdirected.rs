//! Finds the options that were given to a destination on which they have no effect, although they
//! would have one on another destination of the same client.

use crate::config::error::ConfigError;
use crate::config::option::{DESTINATION_PREFIX, OptionSpec, VARIABLE_PREFIX};
use crate::config::replaced::Assignment;
use crate::config::table::OPTIONS;
use crate::config::target::Target;
use crate::config::{Config, ConfigSource, additional};
use crate::outputs::local::LocalTarget;
use crate::outputs::session::Routing;

/// The misdirected options of a client.
pub(super) struct Misdirected(Vec<Mistake>);

struct Mistake {
    /// The name of the destination that has the option.
    destination: String,
    scheme: &'static str,
    option: &'static str,
    given: String,
    /// The spellings that would set it for the other destinations, joined by `or`.
    corrected: String,
}

#[derive(Clone, Copy)]
struct Member<'a> {
    name: &'a str,
    config: &'a Config,
    target: &'a Target,
}

impl Misdirected {
    /// Examines a client's configuration, whose main destination is `target`.
    pub(super) fn find(config: &Config, target: &Target) -> Self {
        let mut members = vec![Member { name: additional::MAIN, config, target }];
        // `memory://` replaces every destination.
        let others = if config.groups.client.is_in_memory { &[] } else { &config.additional[..] };
        for (name, config) in others {
            members.extend(config.target.as_ref().map(|target| Member { name, config, target }));
        }

        let mut mistakes = Vec::new();
        for member in &members {
            let unused = OPTIONS.iter().filter(|spec| !member.uses(spec));
            mistakes.extend(unused.filter_map(|spec| member.mistake(spec, &members)));
        }
        Self(mistakes)
    }

    /// Adds a warning for each option, unless one of the `warnings` already has its correction.
    pub(super) fn warn(&self, warnings: &mut Vec<String>) {
        for Mistake { scheme, given, corrected, .. } in &self.0 {
            let advice = format!("write {corrected} to set it");
            if !warnings.iter().any(|known| known.contains(&advice)) {
                let mistake = format!("the option {given} has no effect on {scheme}://");
                warnings.push(format!("{mistake}; {advice} for the destination that can use it"));
            }
        }
    }

    /// Adds the right spelling to `error`, if it refuses a misdirected option of `destination`.
    pub(super) fn explain(&self, destination: &str, mut error: ConfigError) -> ConfigError {
        let ConfigError::Contradiction { option, other_value, advice, .. } = &mut error else {
            return error;
        };

        // The error may name only the family, as in `rotate.*`.
        let is_refused = |it: &&Mistake| family(it.option) == family(option);
        let own = self.0.iter().filter(|it| it.destination == destination);
        let corrected = Vec::from_iter(own.filter(is_refused).map(|it| it.corrected.as_str()));
        if !corrected.is_empty() {
            other_value.push_str(&format!(" (did you mean {}?)", corrected.join(", ")));
            *advice = "the option has no effect on this destination, but would on another";
        }
        error
    }
}

impl Member<'_> {
    fn mistake(&self, spec: &'static OptionSpec, members: &[Self]) -> Option<Mistake> {
        // The options of a replaced URL were right for that URL.
        let given = self.config.assignments.iter().filter(|it| it.spec.name == spec.name);
        let given = given.filter(|it| it.origin.is_none() || it.origin == self.config.origin);
        let given = given.max_by_key(|it| it.source).filter(|it| !it.value.trim().is_empty())?;

        let lacks = |other: &&Self| !other.config.sources.contains_key(spec.name);
        let others = members.iter().filter(|other| other.uses(spec)).filter(lacks);
        let corrected = Vec::from_iter(others.map(|other| other.spelling(given)));
        (!corrected.is_empty()).then(|| Mistake {
            destination: self.name.to_owned(),
            scheme: self.target.scheme.name,
            option: spec.name,
            given: self.spelling(given),
            corrected: corrected.join(" or "),
        })
    }

    /// Returns the quoted name that sets the option for this destination, in the way that `given`
    /// was set.
    fn spelling(&self, given: &Assignment) -> String {
        let name = match self.name {
            additional::MAIN => given.spec.name.to_owned(),
            name => format!("{DESTINATION_PREFIX}{name}.{}", given.spec.name),
        };

        // An option in `LOGDRIVE_URL` has that URL as its origin.
        if given.source == ConfigSource::Environment && given.origin.is_none() {
            return format!("`{VARIABLE_PREFIX}{}`", name.replace('.', "_").to_ascii_uppercase());
        }
        format!("`{name}`")
    }

    /// Returns whether the option can have an effect here, or on what inherits it from here.
    fn uses(&self, spec: &OptionSpec) -> bool {
        let scheme = self.target.scheme;
        let place = self.config.groups.local.place.as_ref();
        let is_remote = place.is_none();
        let is_kafka = scheme.routing == Routing::Partitions;
        let is_http = scheme.api.is_some();

        match (spec.name, family(spec.name)) {
            ("topic.auto_create", _) => is_kafka,
            ("client_id" | "acks" | "idempotence" | "request.timeout", _) => scheme.is_numbered,
            ("lane.batches_in_flight_max", _) => scheme.is_numbered,
            ("standby", _) | (_, "lanes" | "rebind") => is_remote && !is_kafka,
            ("spool.order" | "credentials.reload_interval", _) => is_remote,
            ("time_zone", _) => !is_remote || self.name == additional::MAIN,
            ("layout", _) => !is_remote,
            // It also verifies the issuer of tokens.
            ("tls.ca_file", _) if self.config.groups.sasl.token_url.is_some() => true,
            (_, "tls") => self.target.tls,
            (_, "rotate" | "file") => matches!(place, Some(LocalTarget::File(_))),
            (_, output @ ("syslog" | "elasticsearch")) => scheme.name == output,
            (_, "http") => is_http,
            ("watermarks.topic", _) | (_, "aws") => is_kafka || is_http,
            (_, "sasl" | "proxy") => scheme.is_numbered || is_http,
            _ => is_remote || additional::INHERITED.contains(&spec.group),
        }
    }
}

/// Returns the part of an option's name before its first dot.
fn family(option: &str) -> &str {
    option.split_once('.').map_or(option, |(family, _)| family)
}

#[cfg(test)]
mod tests {
    use crate::config::Config;

    fn warnings(config: &Config) -> Vec<String> {
        config.settings().unwrap().client.config_warnings
    }

    #[test]
    fn an_option_for_another_destination_causes_a_warning_with_its_spelling() {
        for (main, other, option, expected) in [
            ("stdout://", "kafka://b/t", "watermarks.topic=w", "destination.c.watermarks.topic"),
            ("receivers://r/t", "kafka://b/t", "watermarks.topic=w", "destination.c.watermarks"),
            ("stdout://", "kafka://b/t", "acks=all", "destination.c.acks"),
            ("http://h/t", "receivers://r/t", "client_id=secret", "destination.c.client_id"),
            ("file:///a", "otlp://h/t", "connect.timeout=1s", "destination.c.connect.timeout"),
            ("kafka://b/t", "receivers://r/t", "lanes=4", "destination.c.lanes"),
            ("kafka://b/t", "syslog://s/t", "syslog.facility=3", "destination.c.syslog.facility"),
            ("kafka://b/t", "stdout://", "destination.c.client_id=a", "client_id"),
            ("stdout://", "kafka://b/t", "destination.c.time_zone=utc", "time_zone"),
        ] {
            let url = format!("{main}?destination.c={other}&{option}");
            let found = warnings(&Config::from_url(&url).unwrap());
            let [only] = &found[..] else { panic!("{url}: {found:?}") };
            assert!(only.contains(&format!("write `{expected}")), "{url}: {only}");
            assert!(!only.contains("secret"), "{url}: {only}");
        }
    }

    #[test]
    fn a_variable_is_corrected_to_a_variable_and_each_candidate_is_named() {
        let url = "stdout://?destination.a=kafka://a/t&destination.b=receivers://b/t";
        let mut config = Config::from_url(url).unwrap();
        config.load_environment([("LOGDRIVE_CLIENT_ID", "shop")]).unwrap();
        let expected = "the option `LOGDRIVE_CLIENT_ID` has no effect on stdout://; write \
            `LOGDRIVE_DESTINATION_A_CLIENT_ID` or `LOGDRIVE_DESTINATION_B_CLIENT_ID` to set it for \
            the destination that can use it";
        assert_eq!(warnings(&config), [expected]);
    }

    #[test]
    fn a_pasted_query_causes_one_warning() {
        let url = "stdout://?destination.c=kafka://b/t?linger=1s&client_id=a";
        assert_eq!(warnings(&Config::from_url(url).unwrap()).len(), 1);
    }

    #[test]
    fn an_option_that_has_an_effect_or_no_better_place_causes_no_warning() {
        for url in [
            "stdout://?watermarks.topic=w",
            "memory://?watermarks.topic=w&destination.c=kafka://b/t",
            "stdout://?acks=all&destination.c=file:///a",
            "stdout://?acks=all&destination.c=",
            "stdout://?client_id=a&destination.c=kafka://b/t&destination.c.client_id=b",
            "stdout://?codec=zstd&linger=1s&spool.dir=/a&topic=t&destination.c=kafka://b/t",
            "kafka://b/t?time_zone=utc&destination.c=stdout://",
            "kafka://a/t?watermarks.topic=w&destination.c=kafka://b/t",
        ] {
            assert_eq!(warnings(&Config::from_url(url).unwrap()), [""; 0], "{url}");
        }

        let mut config = Config::from_url("stdout://?destination.c=kafka://b/t").unwrap();
        config.load_environment([("LOGDRIVE_URL", "kafka://a/t?client_id=a")]).unwrap();
        assert_eq!(warnings(&config), [""; 0]);
    }

    #[test]
    fn an_option_that_is_refused_gets_its_spelling_in_the_error() {
        for (url, expected) in [
            (
                "stdout://?destination.c=kafka://b/t&sasl.mechanism=plain&sasl.username=u",
                "`destination.c.sasl.mechanism`, `destination.c.sasl.username`",
            ),
            (
                "kafka://b/t?destination.c=file:///a&rotate.bytes=1MiB",
                "`destination.c.rotate.bytes`",
            ),
            ("http://h/t?destination.c=stderr://&destination.c.standby=s", "`standby`"),
        ] {
            let error = Config::from_url(url).unwrap().check().unwrap_err().to_string();
            assert!(error.contains(&format!("did you mean {expected}?")), "{url}: {error}");
        }
    }
}
