//! The option `preset`, which is shorthand for other options.

use crate::config::choices::Preset;
use crate::config::table::OPTIONS;
use crate::config::{Config, ConfigError};

/// Returns `config` with the preset's values for the options that no source sets.
pub(super) fn apply(mut config: Config) -> Result<Config, ConfigError> {
    for spec in OPTIONS {
        if let Some(value) = default_of(&config, spec.name) {
            config.groups.set(spec, value)?;
            config.groups.mark_set(spec);
        }
    }
    Ok(config)
}

/// Returns the value that the preset of `config` gives to the option `name`, if any.
fn default_of(config: &Config, name: &str) -> Option<&'static str> {
    let client = &config.groups.client;
    match (client.preset, name) {
        _ if config.is_set_or_inherited(name) => None,
        (Preset::Production, "redact.detect") => Some("secrets"),
        // A JVM exits normally at SIGTERM, and its handlers are best left alone.
        (Preset::Production, "flush_on_signal") if client.behaviour.handles_faults => Some("true"),
        (Preset::Production | Preset::None, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Destination, Settings};
    use crate::record::redact::Detectors;

    const URL: &str = "kafka://b/t?name=shop&preset=production";

    fn settings(url: &str) -> Settings {
        Config::from_url(url).unwrap().settings().unwrap()
    }

    #[test]
    fn the_preset_equals_its_options() {
        let mut spelled_out =
            settings("kafka://b/t?name=shop&redact.detect=secrets&flush_on_signal=true");
        spelled_out.client.preset = Preset::Production;
        assert_eq!(settings(URL), spelled_out);
    }

    #[test]
    fn a_setting_from_the_weakest_source_wins_over_the_preset() {
        let mut config = Config::from_url("kafka://b/t?name=shop").unwrap();
        config.load_environment([("LOGDRIVE_REDACT_DETECT", "none")]).unwrap();
        config.set("preset", "production").unwrap();

        let settings = config.settings().unwrap();
        assert!(settings.client.flush_on_signal && settings.batch.redacted().is_none());
    }

    #[test]
    fn none_removes_the_preset_of_the_environment() {
        let mut config = Config::from_url("kafka://b/t?preset=none").unwrap();
        config.load_environment([("LOGDRIVE_PRESET", "production")]).unwrap();
        assert_eq!(config.settings().unwrap(), settings("kafka://b/t"));
    }

    #[test]
    fn an_additional_destination_has_the_preset_and_its_exceptions() {
        let second = |options: &str| {
            let client = settings(&format!("{URL}&destination.k=kafka://c/t&{options}"));
            client.destinations[1].batch.clone()
        };

        assert!(second("linger=1s").redacted().is_some());
        assert!(second("redact.detect=none").redacted().is_none());

        let both = Detectors::SECRETS.union(Detectors::CARDS);
        assert_eq!(second("destination.k.redact.detect=cards").redact_detect.0, both);
    }

    #[test]
    fn a_jvm_keeps_its_signal_handlers() {
        let mut jvm = Config::from_url(URL).unwrap();
        crate::config::binding::expect_sigsegv(&mut jvm);
        assert!(!jvm.settings().unwrap().client.flush_on_signal);
    }

    #[cfg(feature = "http")]
    #[test]
    fn an_http_server_keeps_its_own_parameter_of_that_name() {
        let found = settings("http://h/in?preset=nginx&preset=production");
        assert_eq!(found.client.preset, Preset::Production);
        assert_eq!(found.http.request.query, "preset=nginx");
    }

    #[test]
    fn the_preset_leaves_the_destination_of_a_backlog_as_it_is() {
        let destination = |url| Destination::from(&settings(url));
        assert_eq!(destination(URL), destination("kafka://b/t?name=shop"));
    }
}
