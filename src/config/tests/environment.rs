//! Empty and quoted environment variables.

use super::*;

fn settings_with(url: &str, variables: &[(&str, &str)]) -> Settings {
    let mut config = Config::new();
    config.load_environment(variables.iter().copied()).unwrap();
    config.set(URL, url).unwrap();
    config.settings().unwrap()
}

#[test]
fn an_empty_variable_counts_as_unset() {
    let others = ["URL", "DESTINATION_K_LEVEL", "TLS_CAFILE", "LINGR"];
    let others = others.map(|name| format!("LOGDRIVE_{name}"));
    for name in OPTIONS.iter().map(OptionSpec::environment_variable).chain(others) {
        for value in ["", " \r"] {
            assert_eq!(
                settings_with(KAFKA, &[(&name, value)]),
                settings_with(KAFKA, &[]),
                "{name}"
            );
        }
    }
    let url = ("LOGDRIVE_URL", "kafka://h/t?redact=pin");
    let settings = settings_with(KAFKA, &[url, ("LOGDRIVE_REDACT", "")]);
    assert_eq!(settings.batch.redact.as_deref(), Some("pin"));
}

#[test]
fn an_empty_variable_for_a_destination_removes_it() {
    let url = ("LOGDRIVE_URL", "kafka://h/t?destination.k=stderr://&destination.k.level=warn");
    assert_eq!(settings_with(KAFKA, &[url]).destinations.len(), 2);
    assert_eq!(settings_with(KAFKA, &[url, ("LOGDRIVE_DESTINATION_K", "")]).destinations, []);
}

#[test]
fn a_quoted_variable_is_used_without_its_quotes_and_causes_a_warning() {
    let mut cases = vec![
        (KAFKA, "LOGDRIVE_SPOOL_DIR", "/hush"),
        (KAFKA, "LOGDRIVE_URL", "kafka://hush/t?linger=7ms"),
        (KAFKA, "LOGDRIVE_NAME", ""),
    ];
    if cfg!(feature = "http") {
        cases.extend([
            ("otlp://", "OTEL_EXPORTER_OTLP_ENDPOINT", "http://hush:1"),
            ("otlp://localhost", "OTEL_EXPORTER_OTLP_LOGS_HEADERS", "key=hush"),
            ("otlp://localhost", "OTEL_SERVICE_NAME", "hush"),
        ]);
    }
    for (url, name, value) in cases {
        for quoted in [format!("\"{value}\""), format!("'{value}'\r")] {
            let mut settings = settings_with(url, &[(name, &quoted)]);
            let warnings = std::mem::take(&mut settings.client.config_warnings).concat();
            assert_eq!(settings, settings_with(url, &[(name, value)]), "{name}");
            assert!(warnings.contains(&format!("{name} is in quotes")), "{name}: {warnings}");
            assert!(!warnings.contains("hush"), "{warnings}");
        }
    }
}

#[test]
fn quotes_that_do_not_enclose_the_value_stay() {
    for layout in [r#""{level}" "{message}""#, r#""{message}'"#, r#"{level} "{message}""#] {
        let settings = settings_with("stdout://", &[("LOGDRIVE_LAYOUT", layout)]);
        assert_eq!(settings.local.layout.as_deref(), Some(layout));
        assert_eq!(settings.client.config_warnings, [""; 0]);
    }
}

#[test]
fn a_quoted_variable_of_another_sdk_causes_no_warning() {
    let settings = settings_with(KAFKA, &[("OTEL_EXPORTER_OTLP_HEADERS", "'a=b'")]);
    assert_eq!(settings.client.config_warnings, [""; 0]);
}
