//! How the client of each subcommand differs from an application's.

use logdrive::Config;
use logdrive::config::{ConfigError, Control};
use logdrive::internals::cli::config::{ConfigExt, KnownOrigin};

/// Followed by 16 random hexadecimal digits, this is the name of a client of `doctor`.
pub(crate) const DOCTOR_PREFIX: &str = "doctor-";

/// A kind of client.
///
/// A client can be of several kinds. That of `logdrive drain` is a `Command`, `Temporary` and
/// `Drain`.
#[derive(Clone, Copy)]
pub(crate) enum ClientKind<'a> {
    /// The one that sends a program's output for `logdrive run`. It is no `Command`.
    Run,
    /// Any other client of a subcommand. It passes on the records of other programs.
    Command,
    /// That of a command whose input is all from this host.
    LocalInput,
    /// That of a command whose input is all from this host, and from the service in its `name`.
    NamedInput,
    /// That of a sidecar that syncs its spool, and has no input from the network.
    DurableSidecar,
    /// That of a sidecar on this Kubernetes node.
    NodeSidecar { node: &'a str },
    /// One that a subcommand opens only to deliver orphans or to run a check.
    Temporary,
    /// One with the name of a single destination of this service. `key` is that of `--key`.
    Drain { service: &'a str, key: Option<&'a str> },
    /// The one with which `logdrive doctor` runs its check.
    Doctor,
}

impl ClientKind<'_> {
    /// Gives the client this behaviour, in addition to that of its other kinds. `Command` must come
    /// before the kinds of single commands.
    pub(crate) fn apply_to(self, config: &mut Config) {
        let behaviour = &mut config.client_mut().behaviour;
        match self {
            Self::Run => behaviour.reads_pipes = true,
            Self::Command => {
                // It would report its input as shipped, although it has printed or dropped it.
                behaviour.may_default_to_stderr = false;
                behaviour.ends_output_at_broken_pipe = false;

                // It checks its output itself, and has its own rules for orphans and for its end.
                behaviour.opens_log_files_at_start = false;
                behaviour.recovers_at_open = false;
                behaviour.prefers_own_worker_number = false;
                behaviour.has_relatives = false;

                behaviour.prepares_for_change_of_user = false;
                behaviour.ends_idle_threads = false;
                // Most commands have no other channel for a client's warnings.
                behaviour.prints_topic_warning = true;
                // `drain` may have nothing else to deliver.
                behaviour.awaits_connection_for_ends = true;
                behaviour.known_origin = KnownOrigin::Nothing;
                // Its copy of a file or a stream must equal the original.
                behaviour.detects_secrets = false;
            }
            Self::LocalInput => behaviour.known_origin = KnownOrigin::Host,
            Self::NamedInput => behaviour.known_origin = KnownOrigin::Name,
            Self::DurableSidecar => behaviour.rereads_input = true,
            Self::NodeSidecar { node } => behaviour.reported_host = Some(node.to_owned()),
            Self::Temporary => {
                // It takes only what has its very name, in the directories that it was given.
                behaviour.searches_whole_service = false;
                // Its own records are discarded at its close.
                behaviour.leaves_traces = false;
                behaviour.may_rotate_on_open = false;
                behaviour.prints_topic_warning = false;
                // Its own records are reports on the service whose name it has.
                behaviour.known_origin = KnownOrigin::Name;
            }
            Self::Drain { service, key } => {
                behaviour.reported_service = Some(service.to_owned());
                behaviour.chosen_key = key.map(str::to_owned);
            }
            Self::Doctor => behaviour.is_hidden_from_tools = true,
        }
    }
}

/// Adapts the configuration for a subcommand. It turns off the client's warnings, because
/// subcommands report delivery problems themselves, and ignores `logdrive level` and any additional
/// destinations from the environment.
///
/// Returns a warning for each environment variable that was ignored.
pub(crate) fn for_command(config: &mut Config) -> Result<Vec<String>, ConfigError> {
    refuse_memory(config)?;
    ClientKind::Command.apply_to(config);

    let client = config.client_mut();
    client.warnings = false;
    // The severities are those of other programs' records.
    client.flush_on = None;
    client.direct_writes = false;
    // A raised level would discard input that the command reports as shipped.
    client.control = Control::Off;
    // Each command has its own rules for signals.
    config.set("flush_on_signal", "false")?;

    // The command would report a line as shipped, although it has cut it.
    config.refuse_long_records();

    config.ignore_environment_destinations();
    Ok(config.settings()?.client.config_warnings)
}

/// Adapts the configuration for `logdrive run`, after all options are set. `name` is the default of
/// that option.
pub(crate) fn for_program_output(config: &Config, name: &str) -> Result<Config, ConfigError> {
    let mut config = config.clone();
    refuse_memory(&mut config)?;
    if !config.is_set("name") {
        config.set("name", name)?;
    }
    ClientKind::Run.apply_to(&mut config);

    // The program's own client may have this. Here, the signals are the program's.
    config.set("flush_on_signal", "false")?;

    config.check()?;
    Ok(config)
}

fn refuse_memory(config: &mut Config) -> Result<(), ConfigError> {
    if config.client_mut().is_in_memory {
        return Err(ConfigError::Url("memory:// is only for tests that use the SDK".to_owned()));
    }
    Ok(())
}

/// Returns whether `name` has the form that `doctor` gives to its temporary test clients.
pub(crate) fn is_name_of_doctor(name: &str) -> bool {
    let nonce = name.strip_prefix(DOCTOR_PREFIX).unwrap_or_default();
    nonce.len() == 16 && nonce.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config_of(url: &str, kinds: &[ClientKind<'_>]) -> Config {
        let mut config = Config::from_url(url).unwrap();
        for kind in kinds {
            kind.apply_to(&mut config);
        }
        config
    }

    fn hides_passwords(url: &str, kind: ClientKind<'_>) -> bool {
        let settings = config_of(url, &[kind]).settings().unwrap();
        settings.batch.redacted().is_some_and(|names| names.contains(b"password"))
    }

    fn attributes(config: &Config) -> String {
        let settings = config.settings().unwrap();
        let pairs = settings.batch.common_attributes();
        Vec::from_iter(pairs.map(|(name, value)| format!("{name}={value}"))).join(" ")
    }

    #[test]
    fn of_the_commands_only_run_gets_the_detector_by_default() {
        assert!(hides_passwords("kafka://b/t", ClientKind::Run));
        assert!(!hides_passwords("kafka://b/t", ClientKind::Command));
        assert!(hides_passwords("kafka://b/t?redact.detect=secrets", ClientKind::Command));
    }

    #[test]
    fn our_commands_keep_their_signals() {
        let mut command = config_of("kafka://b/t", &[]);
        let run = for_program_output(&command, "sh").unwrap();
        for_command(&mut command).unwrap();

        for config in [run, command] {
            assert!(config.is_set("flush_on_signal"));
            assert!(!config.settings().unwrap().client.flush_on_signal);
        }
    }

    #[test]
    fn a_sidecar_does_not_give_its_own_resource_to_the_records_of_others() {
        let kinds = [ClientKind::NodeSidecar { node: "web1" }, ClientKind::LocalInput];
        let mut config = config_of("kafka://b/t?name=agent", &kinds);
        config.load_environment([("OTEL_RESOURCE_ATTRIBUTES", "service.version=1.4")]).unwrap();

        assert_eq!(attributes(&config), "host.name=web1");
    }

    #[test]
    fn a_command_adds_only_what_it_knows_of_its_input() {
        for (kind, options, expected) in [
            (ClientKind::Command, "", ""),
            (ClientKind::LocalInput, "", "host.name=web1"),
            (ClientKind::NamedInput, "", "service.name=agent host.name=web1"),
            (ClientKind::Command, "&record.origin=true", "service.name=agent host.name=web1"),
        ] {
            let url = format!("kafka://b/t?name=agent{options}");
            let config = config_of(&url, &[ClientKind::NodeSidecar { node: "web1" }, kind]);
            assert_eq!(attributes(&config), expected);
        }
    }
}
