//! The credentials and servers of a URL that another has replaced.

use super::*;
use crate::config::command::ConfigExt;

const LOGIN: &str = "sasl.mechanism=plain&sasl.username=u&sasl.password_file=/password";
const CREDENTIALS: [&str; 6] = [
    LOGIN,
    "sasl.mechanism=plain&sasl.username=u&sasl.password_variable=P",
    "sasl.mechanism=oauthbearer&sasl.token_file=/token",
    "sasl.mechanism=oauthbearer&sasl.token_command=token",
    "tls.certificate_file=/certificate&tls.key_file=/key",
    "http.headers=dd-api-key:${env:KEY},X-Scope-OrgID:team",
];

fn over_environment(old: &str, new: &str) -> Config {
    let mut config = Config::from_url(new).unwrap();
    config.load_environment([("LOGDRIVE_URL", old)]).unwrap();
    config
}

/// Replaces `old` from the environment, from a file, and within one source.
fn replacements(old: &str, new: &str) -> [Config; 3] {
    let mut over_file = Config::new();
    over_file.load_file(file(&format!("url = '{old}'")).path()).unwrap();
    over_file.load_environment([("LOGDRIVE_URL", new)]).unwrap();
    let mut twice = Config::from_url(old).unwrap();
    twice.set(URL, new).unwrap();
    [over_environment(old, new), over_file, twice]
}

/// Asserts that `config` means the same as `url`, and returns its warnings.
#[track_caller]
fn assert_means(config: &Config, url: &str) -> String {
    let mut settings = config.settings().unwrap();
    let warnings = std::mem::take(&mut settings.client.config_warnings);
    assert_eq!(settings, with(url, &[]).unwrap(), "{url}");
    warnings.concat()
}

#[test]
fn credentials_do_not_go_to_another_server_or_lose_their_encryption() {
    for query in CREDENTIALS {
        let (option, _) = query.split_once('=').unwrap();
        for new in ["https://b/t", "https://a:8443/t", "http://a:443/t"] {
            for config in replacements(&format!("https://a/t?{query}&linger=7ms"), new) {
                let warning = assert_means(&config, &format!("{new}?linger=7ms"));
                assert!(warning.contains(option), "{query}: {warning}");
                assert!(!format!("{config:?}{warning}").contains("hush"));
            }
        }
    }
    let old = "kafka+tls://a/t?sasl.mechanism=oauthbearer&sasl.token_file=/t&sasl.extensions=a%3Db";
    assert_means(&over_environment(old, KAFKA), KAFKA);
}

#[test]
fn the_same_servers_keep_their_credentials() {
    for query in CREDENTIALS {
        for new in ["https://b,a/u", "https://b/u", "https://b,c/u"] {
            for config in replacements(&format!("https://a,b/t?{query}"), new) {
                assert_eq!(assert_means(&config, &format!("{new}?{query}")), "");
            }
        }
        let standby = over_environment(&format!("https://a/t?standby=s&{query}"), "https://s/t");
        assert_means(&standby, &format!("https://s/t?{query}"));
    }
}

#[test]
fn a_request_path_and_query_are_never_inherited() {
    let old = "https://a/logs?http.path=/hush/in&http.query=token%3Dhush";
    for new in ["https://a/new/b?x=2", "https://a/u", "otlp+tls://a:443/shop", "https://b/t"] {
        for config in replacements(old, new) {
            let warning = assert_means(&config, new);
            assert!(warning.contains("ignoring http.path, http.query"), "{new}: {warning}");
            assert!(!format!("{config:?}{warning}").contains("hush"));
        }
    }
    let own = "https://a/t?http.path=/new&http.query=x%3D2";
    assert_eq!(assert_means(&over_environment(old, own), own), "");
    assert_eq!(assert_means(&over_environment(old, old), old), "");
}

#[test]
fn a_secret_that_is_set_on_its_own_applies_to_any_url() {
    for (query, variable, option) in [
        ("sasl.mechanism=plain&sasl.username=u", "SASL_PASSWORD_FILE", "sasl.password_file"),
        ("sasl.mechanism=oauthbearer", "SASL_TOKEN_FILE", "sasl.token_file"),
        ("tls.ca_file=/ca&tls.certificate_file=/certificate", "TLS_KEY_FILE", "tls.key_file"),
        ("linger=7ms", "HTTP_PATH", "http.path"),
    ] {
        let old = format!("https://a/t?{query}&{option}=/old");
        for mut config in replacements(&old, "https://b/t") {
            config.load_environment([(format!("LOGDRIVE_{variable}"), "/own")]).unwrap();
            assert_means(&config, &format!("https://b/t?{query}&{option}=/own"));
        }
    }
}

#[test]
fn a_keytab_stays_with_its_servers() {
    let old = "kafka://a/t?sasl.mechanism=gssapi&sasl.kerberos.keytab=/k&sasl.kerberos.principal=p";
    for config in replacements(old, "kafka://b/t") {
        assert!(assert_means(&config, "kafka://b/t").contains("sasl.kerberos.keytab"));
    }
}

#[test]
fn the_names_of_other_servers_are_verified() {
    for config in replacements("https://a/t?tls.ca_file=/ca&tls.verify_name=false", "https://b/t") {
        assert!(assert_means(&config, "https://b/t?tls.ca_file=/ca").contains("tls.verify_name"));
    }
}

#[test]
fn a_waiver_of_security_applies_only_to_the_same_servers() {
    for option in ["tls.insecure_skip_verification", "sasl.insecure_cleartext"] {
        let old = format!("https://a/t?{option}=true");
        let other = format!("https://b/t?{LOGIN}");
        for config in replacements(&old, &other) {
            assert!(assert_means(&config, &other).contains(option));
        }
        for config in replacements(&old, "https://a/u") {
            assert_eq!(assert_means(&config, &format!("https://a/u?{option}=true")), "");
        }
    }
}

#[test]
fn a_secret_that_is_set_on_its_own_keeps_its_permission_for_cleartext() {
    let query = "sasl.mechanism=plain&sasl.username=u&sasl.insecure_cleartext=true";
    for mut config in replacements(&format!("http://a/t?{query}"), "http://b/t") {
        config.load_environment([("LOGDRIVE_SASL_PASSWORD_FILE", "/own")]).unwrap();
        assert_means(&config, &format!("http://b/t?{query}&sasl.password_file=/own"));
    }
}

#[test]
fn a_proxy_login_goes_only_to_its_proxy() {
    let proxy = "proxy.url=http://p:1&proxy.username=u&proxy.password_file=/password";
    let old = format!("https://a/t?{proxy}");
    assert_means(&over_environment(&old, "https://b/t"), &format!("https://b/t?{proxy}"));
    let new = "https://a/t?proxy.url=http://q:1";
    for config in replacements(&old, new) {
        assert!(assert_means(&config, new).contains("proxy.password_file"));
    }
}

#[test]
fn a_destination_keeps_the_credentials_of_its_replaced_url_only_for_the_same_server() {
    let prefixed = LOGIN.replace("sasl.", "destination.k.sasl.");
    for variable in [
        ("LOGDRIVE_DESTINATION_K", format!("https://a/t?{LOGIN}")),
        ("LOGDRIVE_URL", format!("stdout://?{prefixed}&destination.k=https://a/t")),
    ] {
        for (new, is_kept) in [("https://a/u", true), ("https://b/t", false)] {
            let mut config = Config::from_url(&format!("{KAFKA}?destination.k={new}")).unwrap();
            config.load_environment([variable.clone()]).unwrap();
            let settings = config.settings().unwrap();
            assert_eq!(settings.destinations[1].sasl.password_file.is_some(), is_kept);
            assert_eq!(settings.client.config_warnings.is_empty(), is_kept);
        }
    }
}

#[test]
fn a_bare_otlp_url_stands_for_the_endpoint_in_the_environment() {
    for (old, new, is_kept) in [
        ("otlp://", "otlp+https://a:1", true),
        ("otlp://", "otlp+https://b:1", false),
        ("otlp+https://a:1", "otlp://", true),
        ("otlp+https://b:1", "otlp://", false),
    ] {
        let mut config = over_environment(&format!("{old}?{LOGIN}"), new);
        config.load_environment([("OTEL_EXPORTER_OTLP_ENDPOINT", "https://a:1")]).unwrap();
        let has_password = config.settings().unwrap().sasl.password_file.is_some();
        assert_eq!(has_password, is_kept, "{old} {new}");
    }
}

#[test]
fn a_check_of_one_host_has_the_credentials_of_the_whole_destination() {
    for (new, is_kept) in [("https://a,c/t", true), ("https://b,c/t", false)] {
        let config = over_environment(&format!("https://a/t?{LOGIN}"), new);
        let settings = config.for_host(("c".to_owned(), 443)).unwrap().settings().unwrap();
        assert_eq!(settings.sasl.password_file.is_some(), is_kept);
    }
}

#[test]
fn the_same_hosts_keep_their_standby_and_host_list() {
    let list = "discovery=file&discovery.file=/hosts";
    for (query, hosts, kept) in [
        ("standby=s", "b:2,a:1", "standby=s:1"),
        ("standby=s", "b:2", "standby=s:1"),
        ("standby=s,z:3", "a:1,s:1", "standby=z:3"),
        ("standby=s", "a:1,s:1", ""),
        (list, "b:2,a:1", list),
    ] {
        let old = format!("receivers://a:1,b:2/t?{query}");
        let new = format!("receivers://{hosts}/t");
        for config in replacements(&old, &new) {
            assert_eq!(assert_means(&config, &format!("{new}?{kept}")), "");
        }
        let (option, _) = query.split_once('=').unwrap();
        for config in replacements(&old, RECEIVERS) {
            assert!(assert_means(&config, RECEIVERS).contains(option));
        }
    }
}
