//! The option `preset`, which changes the defaults of other options.
//!
//! A released preset is frozen like any default. A better set of defaults needs a new name.

use crate::config::choices::Preset;
use crate::config::table::{ClientSettings, OPTIONS};
use crate::config::{Config, ConfigError};

/// What `preset=production` sets. `docs/configuration.md` is generated from it.
pub static PRODUCTION: [PresetDefault; 6] = [
    PresetDefault { name: "record.origin", value: "true", scope: PresetScope::Everywhere },
    PresetDefault { name: "redact.detect", value: "secrets", scope: PresetScope::Everywhere },
    PresetDefault { name: "follow.fields", value: "true", scope: PresetScope::Everywhere },
    PresetDefault { name: "flush_on_signal", value: "true", scope: PresetScope::NativeProgram },
    PresetDefault { name: "aliases", value: "false", scope: PresetScope::Run },
    PresetDefault { name: "--parse", value: "auto", scope: PresetScope::Run },
];

/// One default that a preset changes.
#[derive(Debug)]
pub struct PresetDefault {
    /// An option, or a flag with its dashes.
    pub name: &'static str,
    /// The new default.
    pub value: &'static str,
    /// The clients to which it applies.
    pub scope: PresetScope,
}

/// The clients to which a default of a preset applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PresetScope {
    /// All of them.
    Everywhere,
    /// That of a program which SIGTERM may end at once. A JVM and our commands handle that signal
    /// and exit normally, and `memory://` has nothing to deliver.
    NativeProgram,
    /// That of `logdrive run`.
    Run,
}

impl PresetScope {
    fn includes(self, client: &ClientSettings) -> bool {
        match self {
            Self::Everywhere => true,
            Self::NativeProgram => client.behaviour.may_die_at_sigterm && !client.is_in_memory,
            Self::Run => client.behaviour.reads_pipes,
        }
    }
}

/// Returns `config` with the preset's values for the options that no source sets.
pub(super) fn apply(mut config: Config) -> Result<Config, ConfigError> {
    for spec in OPTIONS {
        if let Some(value) = default_of(&config, spec.name) {
            config.groups.set(spec, value)?;
        }
    }
    Ok(config)
}

/// Returns the value that the preset of `config` gives to the option or flag `name`, if any.
pub(crate) fn default_of(config: &Config, name: &str) -> Option<&'static str> {
    let client = &config.groups.client;
    let defaults = match client.preset {
        Preset::None => return None,
        Preset::Production => &PRODUCTION,
    };

    let default = defaults.iter().find(|it| it.name == name)?;
    let is_set = config.sources.contains_key(name) || config.set_in_main.contains(&default.name);
    (!is_set && default.scope.includes(client)).then_some(default.value)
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
        let mut spelled_out = settings(
            "kafka://b/t?name=shop&record.origin=true&redact.detect=secrets&follow.fields=true\
             &flush_on_signal=true",
        );
        spelled_out.client.preset = Preset::Production;
        assert_eq!(settings(URL), spelled_out);
    }

    #[test]
    fn each_default_names_an_option_or_a_flag() {
        for PresetDefault { name, .. } in &PRODUCTION {
            assert!(name.starts_with("--") || OPTIONS.iter().any(|it| it.name == *name), "{name}");
        }
    }

    #[test]
    fn a_setting_from_the_weakest_source_wins_over_the_preset() {
        let mut config = Config::from_url("kafka://b/t?name=shop").unwrap();
        config.load_environment([("LOGDRIVE_REDACT_DETECT", "none")]).unwrap();
        config.set("preset", "production").unwrap();

        let batch = config.settings().unwrap().batch;
        assert!(batch.record_origin && !batch.redacts());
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

        assert!(second("linger=1s").record_origin && second("linger=1s").redacts());
        assert!(!second("record.origin=false").record_origin);
        assert!(!second("destination.k.record.origin=false").record_origin);
        assert!(!second("redact.detect=none").redacts());

        let both = Detectors::SECRETS.union(Detectors::CARDS);
        assert_eq!(second("destination.k.redact.detect=cards").redact_detect.0, both);
    }

    #[test]
    fn a_jvm_and_a_test_get_no_signal_handlers() {
        let mut jvm = Config::from_url(URL).unwrap();
        crate::config::binding::expect_sigsegv(&mut jvm);
        assert!(!jvm.settings().unwrap().client.flush_on_signal);
        assert!(!settings("memory://?preset=production").client.flush_on_signal);
    }

    #[cfg(feature = "cli")]
    #[test]
    fn only_run_turns_the_aliases_off() {
        let run = Config::from_url(URL).unwrap().for_program_output("sh").unwrap();
        let run = run.settings().unwrap();
        assert!(!run.batch.aliases && !run.client.flush_on_signal);

        let mut command = Config::from_url(URL).unwrap();
        command.for_command().unwrap();
        let command = command.settings().unwrap();
        assert!(command.batch.aliases && !command.client.flush_on_signal);
    }

    #[test]
    fn the_preset_causes_no_warning() {
        for options in ["name=shop&state.dir=/a", "name=shop&state.dir=/a&redact=pin", "linger=1s"]
        {
            let client = settings(&format!("kafka://b/t?preset=production&{options}")).client;
            assert_eq!(client.config_warnings, [""; 0], "{options}");
        }
    }

    #[cfg(feature = "http")]
    #[test]
    fn an_http_server_keeps_its_own_parameter_of_that_name() {
        let found = settings("http://h/in?preset=nginx&preset=production");
        assert_eq!(found.client.preset, Preset::Production);
        assert_eq!(found.http.request.query, "preset=nginx");
    }

    #[test]
    fn a_line_of_text_stays_without_the_origin() {
        assert!(!settings("stdout://?name=shop&preset=production").batch.record_origin);
    }

    #[test]
    fn the_preset_leaves_the_destination_of_a_backlog_as_it_is() {
        let destination = |url| Destination::from(&settings(url));
        assert_eq!(destination(URL), destination("kafka://b/t?name=shop"));
    }
}
