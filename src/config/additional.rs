//! The `destination.NAME` options, which add destinations to a client.
//!
//! Each destination has a [`Config`] of its own. It inherits how records are encoded and spooled,
//! but nothing about connections, so that credentials never reach another server.

use std::sync::Arc;

use crate::common::ids::DESTINATIONS_MAX;
use crate::config::error::excerpt;
use crate::config::settings::{Groups, Role};
use crate::config::{Config, ConfigError, Console, OptionSpec, Settings, Source, URL};
use crate::record::Severity;

/// Starts the name of every option of an additional destination.
pub(super) const PREFIX: &str = "destination.";
/// Starts the name of every environment variable of an additional destination.
pub(super) const VARIABLE_PREFIX: &str = "LOGDRIVE_DESTINATION_";
const NAME_BYTES_MAX: usize = 32;
/// Names the main destination in messages.
const MAIN: &str = "main";

/// The groups of the option table that a destination inherits.
const INHERITED: [&str; 4] = ["Client", "Ring", "Batch", "Spool"];

/// Splits `destination.NAME.OPTION`. The URL has the option [`URL`], however it is spelled.
pub(super) fn split(name: &str) -> Option<(&str, &str)> {
    let rest = name.strip_prefix(PREFIX)?;
    let (name, option) = rest.split_once('.').unwrap_or((rest, URL));
    // The sidecar's configuration calls it `to`.
    Some((name, if option == "to" { URL } else { option }))
}

/// Whether an option acts before records reach a destination.
fn is_client_wide(spec: &OptionSpec) -> bool {
    match spec.group {
        "Client" => !matches!(spec.name, "topic" | "level"),
        "Ring" => true,
        _ => matches!(spec.name, "template" | "console" | "spool.sigbus_guard"),
    }
}

fn invalid(option: &'static str, value: &str, allowed: &str) -> ConfigError {
    ConfigError::InvalidValue { option, value: excerpt(value), allowed: allowed.to_owned() }
}

impl Config {
    /// Sets an option or the URL of the destination `name`, which is created if it is new.
    pub(super) fn assign_additional(
        &mut self,
        source: Source,
        (name, option): (&str, &str),
        value: &str,
    ) -> Result<(), ConfigError> {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if !(1..=NAME_BYTES_MAX).contains(&name.len())
            || !name.chars().all(is_allowed)
            || name == MAIN
        {
            return Err(invalid(
                "destination",
                name,
                "a name of 1 to 32 of a-z, 0-9, `-`; not `main`",
            ));
        }
        if self.overrides.is_some() {
            return Err(invalid("destination", name, "it among the main destination's options"));
        }
        let known = self.additional.iter().position(|(known, _)| known == name);
        let index = known.unwrap_or(self.additional.len());
        if index + 1 == DESTINATIONS_MAX {
            return Err(invalid("destination", name, "at most 7 additional destinations"));
        }
        if known.is_none() {
            let config = Self { overrides: Some(Vec::new()), ..Self::new() };
            self.additional.push((name.to_owned(), config));
        }
        let (config, url_source) = (&mut self.additional[index].1, source.min(Source::Url));
        let assigned = match option {
            URL if value.trim().is_empty() => {
                if config.gives_way(URL, url_source) {
                    config.target = None;
                }
                Ok(())
            }
            URL => config.assign_url(url_source, value),
            _ => config.assign(source, option, value),
        };
        assigned.map_err(|error| error.at(format!("{PREFIX}{name}")))
    }

    /// For an additional destination: validates an option, and stores it if its source `wins`.
    pub(super) fn note_override(
        &mut self,
        spec: &'static OptionSpec,
        value: &str,
        wins: bool,
    ) -> Result<(), ConfigError> {
        let Some(overrides) = &mut self.overrides else { return Ok(()) };
        if is_client_wide(spec) {
            let allowed = "it without the prefix, because it applies to all destinations";
            return Err(invalid(spec.name, value, allowed));
        }
        if spec.name == "level" && value.trim().parse::<Severity>().is_err() {
            return Err(invalid(spec.name, value, "one of trace, debug, info, warn, error, fatal"));
        }
        overrides
            .extend((wins && INHERITED.contains(&spec.group)).then(|| (spec.name, value.into())));
        Ok(())
    }

    /// Returns each additional destination's name and complete configuration.
    pub(crate) fn additional_destinations(&self) -> Result<Vec<(&str, Self)>, ConfigError> {
        let mut destinations = Vec::new();
        for (name, own) in &self.additional {
            // An empty URL has removed it.
            if own.target.is_some() || !own.sources.contains_key(URL) {
                let config = own.inherit(self, name);
                destinations
                    .push((name.as_str(), config.map_err(|it| it.at(format!("{PREFIX}{name}")))?));
            }
        }
        Ok(destinations)
    }

    fn inherit(&self, main: &Self, name: &str) -> Result<Self, ConfigError> {
        if self.target.is_none() {
            return Err(invalid(URL, "", "a URL for this destination"));
        }
        if self.groups.client.is_in_memory {
            return Err(invalid(URL, "memory://", "another scheme"));
        }
        let mut config = Self { otel: main.otel.clone(), overrides: None, ..self.clone() };
        let Groups { client, ring, batch, spool, local, .. } = &mut config.groups;
        (*client, *ring) = (main.groups.client.clone(), main.groups.ring.clone());
        (*batch, *spool) = (main.groups.batch.clone(), main.groups.spool.clone());
        local.is_stream_private = main.groups.local.is_stream_private;
        client.ignored_variables.clear();
        (client.is_in_memory, batch.console) = (false, Console::None);
        // These describe the main destination's servers.
        (spool.adoption_former_hosts, spool.adoption_insecure_cleartext) = (None, false);
        spool.order = self.groups.spool.order;
        for (option, value) in self.overrides.iter().flatten() {
            config.assign(Source::Setter, option, value)?;
        }
        config.assign(Source::Setter, "name", &format!("{}-{name}", main.groups.client.name))?;
        if let (Some(common), true) =
            (&main.groups.batch.redact, self.sources.contains_key("redact"))
        {
            let own = self.groups.batch.redact.as_deref().unwrap_or_default();
            config.assign(Source::Setter, "redact", &format!("{common},{own}"))?;
        }
        Ok(config)
    }

    /// Adds the destinations to the settings of the main one, which then describe the whole client.
    pub(super) fn add_destinations(&self, client: &mut Settings) -> Result<(), ConfigError> {
        let mut all = Vec::new();
        for (name, config) in self.additional_destinations()? {
            let settings = config.settings().map_err(|it| it.at(format!("{PREFIX}{name}")))?;
            let level = config.sources.contains_key("level").then_some(settings.client.level);
            all.push((name, level, settings));
        }
        // `memory://` replaces every destination.
        if all.is_empty() || client.client.is_in_memory {
            return Ok(());
        }
        all.insert(0, (MAIN, None, client.clone()));
        let count = all.len();
        for (index, (name, level, mut settings)) in all.into_iter().enumerate() {
            let (name, main) = (name.to_owned(), client.client.name.clone());
            settings.role = Some(Role { client: main, name, index, count, level });
            if index > 0 {
                client.client.ignored_variables.append(&mut settings.client.ignored_variables);
                // A call that formats its message must hide the arguments that any destination
                // redacts.
                if let Some(own) = &settings.batch.redact {
                    let all = client.batch.redact.as_deref().unwrap_or_default();
                    client.batch.redact = Some(format!("{all},{own}"));
                }
            }
            client.destinations.push(Arc::new(settings));
        }
        Ok(())
    }

    /// Removes the destinations whose URL comes from the environment.
    #[cfg(feature = "cli")]
    pub(super) fn ignore_environment_destinations(&mut self) {
        let is_explicit = |source: &Source| *source != Source::Environment;
        self.additional.retain(|(_, config)| match config.sources.get(URL) {
            Some(source) => is_explicit(source),
            None => config.sources.values().any(is_explicit),
        });
    }

    /// Returns a copy without additional destinations.
    #[cfg(feature = "cli")]
    pub(crate) fn main_destination(&self) -> Self {
        Self { additional: Vec::new(), ..self.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Format, SaslMechanism};

    fn settings(url: &str) -> Result<Settings, String> {
        Config::from_url(url).and_then(|it| it.settings()).map_err(|error| error.to_string())
    }

    #[test]
    fn every_source_adds_the_same_destination() {
        let expected =
            settings("stdout://?destination.k=kafka://b/t?linger=1s&destination.k.linger=7ms");
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("logdrive.toml");
        let file =
            "url = 'stdout://'\n[destination.k]\nlinger = '7ms'\nto = 'kafka://b/t?linger=1s'";
        std::fs::write(&path, file).unwrap();
        let mut configs = [Config::new(), Config::new(), Config::new()];
        configs[0].load_file(&path).unwrap();
        let variables = [
            ("LOGDRIVE_DESTINATION_K_LINGER", "7ms"),
            ("LOGDRIVE_DESTINATION_K", "kafka://b/t?linger=1s"),
            ("LOGDRIVE_URL", "stdout://"),
        ];
        configs[1].load_environment(variables).unwrap();
        configs[2].set("destination.k.linger", "7ms").unwrap();
        configs[2].set("destination.k", "kafka://b/t?linger=1s").unwrap();
        configs[2].set("url", "stdout://").unwrap();
        for config in configs {
            assert_eq!(Ok(config.settings().unwrap()), expected);
        }
        assert_eq!(expected.unwrap().destinations[1].batch.linger.as_millis(), 7);
    }

    #[test]
    fn record_options_are_inherited_and_credentials_are_not() {
        let client = settings(
            "https://a/t?name=shop&format=json&redact=pin&sasl.mechanism=plain&sasl.username=u\
             &sasl.password_variable=P&level=info&destination.k=kafka://b/u&destination.k.redact=card\
             &destination.k.level=debug&destination.o=stdout://&destination.o.format=ecs",
        );
        let client = client.unwrap();
        let [main, kafka, stdout] = &client.destinations[..] else { panic!("{client:?}") };
        assert_eq!((kafka.client.name.as_str(), kafka.topic.as_str()), ("shop-k", "u"));
        assert_eq!((kafka.batch.format, stdout.batch.format), (Format::Json, Format::Ecs));
        assert_eq!(kafka.sasl.mechanism, SaslMechanism::None);
        let redacted = [main, kafka, stdout].map(|it| it.batch.redact.as_deref().unwrap());
        assert_eq!(redacted, ["pin", "pin,card", "pin"]);
        assert!(client.batch.redact.as_deref().unwrap().contains("card"));
        assert_eq!(client.level_floor(), Some(Severity::Debug));
    }

    #[test]
    fn an_empty_url_removes_a_destination() {
        let mut config = Config::from_url("stdout://?destination.k=").unwrap();
        config.load_environment([("LOGDRIVE_DESTINATION_K", "kafka://b/t")]).unwrap();
        assert_eq!(config.settings().unwrap().destinations, []);
    }

    #[test]
    fn errors_name_the_destination() {
        let many = String::from_iter((0..8).map(|n| format!("&destination.d{n}=stderr://")));
        for (options, expected) in [
            ("destination.k.level=warn", "destination.k: url: `` is invalid; expected a URL"),
            ("destination.k=kafka://b", "destination.k: malformed URL: no topic"),
            ("destination.k=memory://", "destination.k: url: `memory://` is invalid"),
            ("destination.k=stderr://?rotate.keep=1", "destination.k: rotate.*"),
            ("destination.k.lingr=1s", "destination.k: unknown option `lingr`"),
            ("destination.k.ring.full=block", "applies to all destinations"),
            ("destination.k.level=info,db=debug", "destination.k: level:"),
            ("destination.k.destination.l=stderr://", "the main destination's options"),
            ("destination.K=stderr://", "1 to 32 of a-z"),
            (&many, "at most 7"),
        ] {
            let error = settings(&format!("stdout://?{options}")).unwrap_err();
            assert!(error.contains(expected), "{options}: {error}");
        }
        let mistyped = [("LOGDRIVE_DESTINATION_K_REDAKT", "pin")];
        assert!(Config::new().load_environment(mistyped).is_err());
    }
}
