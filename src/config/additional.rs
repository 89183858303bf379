//! The rules for the `destination.NAME` options, which add destinations to a client.
//!
//! Each destination has a `Config` of its own. It inherits how records are encoded and spooled,
//! but nothing about connections, so that credentials never reach another server.
//!
//! The rule for each option is in `docs/configuration.md`.

use crate::config::URL;
use crate::config::error::{ConfigError, excerpt};
use crate::config::option::{DESTINATION_PREFIX, OptionSpec};

pub(super) const NAME_BYTES_MAX: usize = 32;
/// The name by which messages refer to the main destination, the one in the client's URL.
pub(crate) const MAIN: &str = "main";

/// The option groups in `table.rs` whose values an additional destination inherits from the main
/// one.
pub(super) const INHERITED: [&str; 4] = ["Client", "Ring", "Batch", "Spool"];

/// Splits an option name of the form `destination.NAME.OPTION` into `NAME` and `OPTION`, or returns
/// `None` for any other name. For `destination.NAME` and `destination.NAME.to`, which set the
/// destination's URL, the returned option is [`URL`].
pub(super) fn split(name: &str) -> Option<(&str, &str)> {
    let rest = name.strip_prefix(DESTINATION_PREFIX)?;
    let (name, option) = rest.split_once('.').unwrap_or((rest, URL));
    // The sidecar's configuration calls it `to`.
    Some((name, if option == "to" { URL } else { option }))
}

/// Returns whether an option applies to the whole client, so that it cannot be set for a single
/// destination.
pub(super) fn is_client_wide(spec: &OptionSpec) -> bool {
    match spec.group {
        "Client" => !matches!(spec.name, "topic" | "level"),
        "Ring" => true,
        _ => matches!(spec.name, "template" | "console" | "poll.wake" | "spool.sigbus_guard"),
    }
}

pub(super) fn invalid(option: &'static str, value: &str, allowed: &str) -> ConfigError {
    ConfigError::InvalidValue { option, value: excerpt(value), allowed: allowed.to_owned() }
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, Format, SaslMechanism, Settings};
    use crate::record::Severity;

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
