//! Decides what a destination hides.

use crate::config::settings::Settings;
use crate::config::table::BatchSettings;
use crate::record::redact::{Detectors, OwnCredentials};

/// Removes the default detector where it does not apply, and compiles the rules.
pub(super) fn resolve(settings: &mut Settings) {
    let is_server = settings.is_server();
    let Settings { batch, client, .. } = settings;

    let has_default = is_server && client.behaviour.detects_secrets;
    if !has_default && !batch.is_redact_detect_set.0 {
        batch.redact_detect.0 = Detectors::NONE;
    }

    let has_secrets = batch.redact_detect.0.has(Detectors::SECRETS);
    batch.requests_secrets = has_secrets && batch.is_redact_detect_set.0;

    // A client without the detector may recover the rings of one that had it. The environment is
    // read here, because on one of our threads, that would race with the program's `setenv`.
    if is_server || has_secrets {
        batch.own_credentials = OwnCredentials::of(std::env::vars_os());
    }
    batch.compiled_redaction = batch.redacted();
}

/// Makes `client` hide what an additional `destination` does, for a log call that formats or
/// truncates its record.
pub(super) fn add_destination(client: &mut BatchSettings, destination: &BatchSettings) {
    if let Some(own) = &destination.redact {
        let others = client.redact.as_deref().unwrap_or_default();
        client.redact = Some(format!("{others},{own}"));
    }

    client.add_detectors(destination.redact_detect.0);
    client.requests_secrets |= destination.requests_secrets;
    if destination.redact_detect.0.has(Detectors::SECRETS) {
        client.own_credentials = destination.own_credentials.clone();
    }

    client.compiled_redaction = None;
    client.compiled_redaction = client.redacted();
}

#[cfg(test)]
mod tests {
    use crate::config::Config;

    /// Returns for each destination whether it hides a password.
    fn hides(url: &str) -> Vec<bool> {
        let settings = Config::from_url(url).unwrap().settings().unwrap();
        let rules = settings.all_destinations().map(|it| it.batch.redacted());
        rules.map(|names| names.is_some_and(|it| it.contains(b"password"))).collect()
    }

    #[test]
    fn only_a_server_gets_the_detector_by_default() {
        for (url, expected) in [
            ("kafka://b/t", &[true][..]),
            ("kafka://b/t?redact=pin", &[true]),
            ("kafka://b/t?redact.detect=none", &[false]),
            ("stdout://", &[false]),
            ("memory://", &[false]),
            ("file:///a.log?redact=pin", &[false]),
            ("file:///a.log?redact.detect=secrets", &[true]),
            ("kafka://b/t?destination.a=stdout://", &[true, false]),
            ("stdout://?destination.a=kafka://b/t", &[false, true]),
            ("stdout://?destination.a=kafka://b/t&redact.detect=none", &[false, false]),
            ("kafka://b/t?destination.a=stdout://&redact.detect=secrets", &[true, true]),
            (
                "kafka://b/t?destination.a=kafka://c/t&destination.a.redact.detect=none",
                &[true, false],
            ),
            (
                "kafka://b/t?destination.a=stdout://&destination.a.redact.detect=emails",
                &[true, false],
            ),
        ] {
            assert_eq!(hides(url), expected, "{url}");
        }
    }

    #[test]
    fn redaction_causes_no_warning_with_a_volume() {
        for options in ["linger=1s", "redact=pin", "redact.detect=secrets"] {
            let url = format!("kafka://b/t?name=shop&state.dir=/a&{options}");
            let settings = Config::from_url(&url).unwrap().settings().unwrap();
            assert_eq!(settings.client.config_warnings, [""; 0], "{options}");
        }
    }

    #[test]
    fn the_default_is_no_request_to_adapters_or_the_console() {
        let requested = |url: &str| {
            let settings = Config::from_url(url).unwrap().settings().unwrap();
            let names = settings.batch.redacted_on_request();
            names.map(|names| [names.contains(b"pin"), names.contains(b"password")])
        };

        assert_eq!(requested("kafka://b/t?console=stderr"), None);
        assert_eq!(requested("stdout://?destination.a=kafka://b/t"), None);
        let emails = "kafka://b/t?destination.a=stdout://&destination.a.redact.detect=emails";
        assert_eq!(requested(emails), Some([false, false]));
        assert_eq!(requested("kafka://b/t?redact=pin"), Some([true, false]));
        assert_eq!(requested("kafka://b/t?redact.detect=secrets"), Some([false, true]));
    }
}
