//! Endpoint URLs, headers, `OTEL_*` variables, and which spools they may adopt.

use std::time::Duration;

use crate::config::{Adopter, Config, ConfigError, Destination, Settings};

fn settings(url: &str, variables: &[(&str, &str)]) -> Result<Settings, ConfigError> {
    let mut config = if url.is_empty() { Config::new() } else { Config::from_url(url)? };
    config.load_environment(variables.iter().copied())?;
    config.settings()
}

/// Output, port, path, query and topic.
fn summary(Settings { target, http, topic, .. }: &Settings) -> String {
    let (path, query) = (http.request.path.as_deref().unwrap_or("-"), &http.request.query);
    format!("{} {} {path}?{query} {topic}", target.scheme.name, target.hosts[0].1)
}

fn headers(settings: &Settings) -> String {
    let headers = settings.http.templates.iter().map(|header| header.read().unwrap());
    headers.map(|it| format!("{}={};", it.name, it.value.expose().escape_ascii())).collect()
}

const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
const HEADERS: &str = "OTEL_EXPORTER_OTLP_HEADERS";

#[test]
fn a_path_is_a_topic_or_an_endpoint() {
    for (url, expected) in [
        ("http://h/shop?linger=1ms", "http 80 -? shop"),
        ("otlp+tls://h/otlp", "otlp 4318 -? otlp"),
        ("elasticsearch://h/shop-{date}", "elasticsearch 9200 -? shop"),
        ("https://h", "http 443 /? logs"),
        ("http://h/a/b%2Fc/?t=@t&x&x=1&topic=shop", "http 80 /a/b%2Fc/?t=@t&x&x=1 shop"),
        ("http://h/?query=A B%20C+5%", "http 80 /?query=A%20B%20C+5%25 logs"),
        (
            "http://h/t?a=1&http.query=format=x&http.path=/v1/logs",
            "http 80 /v1/logs?a=1&format=x t",
        ),
        ("https://h/otlp/v1/logs", "otlp 443 /otlp/v1/logs? unknown_service"),
        ("https://h/v1/logs/", "otlp 443 -? unknown_service"),
        ("https://h/api/v1/logs", "http 443 /api/v1/logs? logs"),
        ("otlp://h/otlp/v1/logs", "otlp 4318 /otlp/v1/logs? unknown_service"),
        ("otlp://h/v1/logs", "otlp 4318 -? unknown_service"),
        ("otlp+https://h/otlp?topic=shop", "otlp 443 /otlp/v1/logs? shop"),
        (
            "elasticsearch://h/a/b/shop-{date}?pipeline=x",
            "elasticsearch 9200 /a/b/_bulk?pipeline=x shop",
        ),
        ("elasticsearch+https://h/shop/_bulk", "elasticsearch 443 /shop/_bulk? shop"),
        ("elasticsearch+http://h/shop", "elasticsearch 80 -? shop"),
    ] {
        assert_eq!(summary(&settings(url, &[]).unwrap()), expected, "{url}");
    }
}

#[test]
fn mistakes_are_explained_without_showing_secrets() {
    for (url, expected) in [
        ("http://h/t?lingr=1ms", "did you mean `linger`"),
        ("http://h/t?flush_on_signl=true", "did you mean `flush_on_signal`"),
        ("http://h/t?tls=true", "unknown option"),
        ("http://h/t?sasl.pass=hunter2", "unknown option"),
        ("kafka://h/t?pipeline=x", "unknown option"),
        ("http://h/a/hunter2%0d%0a", "invalid character"),
        ("http://h/t?a=hunter2\r\nb", "invalid character"),
        ("http://me:hunter2/?@h/t", "password"),
        ("elasticsearch://h", "index"),
        ("otlp://", ENDPOINT),
        ("https://h/t?http.headers=A:hunter2%0d%0aB:c", "control characters"),
        ("https://h/t?http.headers=A:hunter2%", "escape"),
        ("https://h/t?http.headers=A:hunter2,a:b", "different"),
        ("https://h/t?http.headers=Content-Length:1", "framing"),
        ("https://h/t?http.headers=A:${hunter2}", "${env:NAME}"),
        ("http://h/t?http.headers=Api-Key:hunter2", "unencrypted"),
        ("http://h/t?token=hunter2", "unencrypted"),
        ("kafka://h/t?http.headers=A:hunter2", "require the http"),
        ("kafka://h/t?proxy.url=http://me:hunter2@p", "without credentials"),
        ("kafka://h/t?proxy.url=http://p&proxy.username=me", "exactly one"),
        ("syslog://h/t?proxy.url=http://p", "TCP shutdown"),
        ("kafka://h/t?standby=s", "fails over"),
        ("receivers://h:1/t?standby=h", "both"),
        ("kafka://h/t?sasl.extensions=a=b", "oauthbearer"),
        ("kafka://h/t?sasl.extensions=a=b%01auth=c", "is invalid"),
    ] {
        let error = settings(url, &[]).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{url}: {error}");
    }
    let mut config =
        Config::from_url("https://h/a/hunter2?b=hunter2&http.headers=C:hunter2").unwrap();
    config.load_environment([(HEADERS, "d=hunter2")]).unwrap();
    assert!(!format!("{config:?} {:?}", config.settings().unwrap()).contains("hunter2"));
}

#[test]
fn a_header_value_may_contain_commas() {
    let settings = settings("http://h/t?http.headers=Fields: a,b, Id=c:d", &[]).unwrap();
    assert_eq!(headers(&settings), "Fields=a,b;Id=c:d;");
}

#[test]
fn a_spool_is_adopted_only_for_the_same_route() {
    let adopter = |rest| Adopter::from(&settings(&format!("https://{rest}"), &[]).unwrap());
    for (own, left, expected) in [
        ("h/a", "h/b", true),
        ("h/a/b", "h/a", false),
        ("h/a", "h/a/b", false),
        ("h/a/b", "h/a/c", false),
        ("h/a/b?x=1&y=2", "g,h/t?http.path=/a/b&y=2&x=1", true),
        ("h/a?x=1", "h/a?x=2", false),
        ("h/a?http.headers=X-Scope-OrgID:1", "h/a?http.headers=x-scope-orgid:1", true),
        ("h/a?http.headers=X-Scope-OrgID:1", "h/a?http.headers=X-Scope-OrgID:2", false),
        ("h/a?http.headers=Key:${file:/a}", "h/a?http.headers=Key:${file:/b}", false),
        ("h/?token=new&http.headers=Key:new", "h/?token=old&http.headers=Key:old", true),
        // The credentials are those of users a and b, then two passwords of user a.
        ("h/?http.headers=Auth:Basic YTp4", "h/?http.headers=Auth:Basic Yjp4", false),
        ("h/?http.headers=Auth:Basic YTp4", "h/?http.headers=Auth:Basic YTp5", true),
        ("new/a/b?adoption.former_hosts=h", "h/a/b", true),
        ("new/a/b?adoption.former_hosts=h", "h/a/c", false),
        ("h/a?standby=s&proxy.url=http://p", "h/a", true),
    ] {
        let stored = Destination::parse(&adopter(left).destination().stored()).unwrap();
        assert_eq!(adopter(own).takes(&stored), expected, "{own} adopts {left}");
    }
    assert_eq!(adopter("h/a").destination().stored(), "http+tls://h:443");
    let stored = adopter("h/a/b?x=1&http.headers=A:b,Key:${env:K}").destination().stored();
    assert_eq!(stored, "http+tls://srv=h:443/route=3c34ba488e80abfc");
}

#[test]
fn a_tenant_from_a_file_is_read_once_and_identifies_the_spool() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let url = format!("http://h/t?http.headers=X-Tenant:${{file:{}}}", file.path().display());
    let [first, second] = ["a\n", "b\n"].map(|tenant| {
        std::fs::write(&file, tenant).unwrap();
        settings(&url, &[]).unwrap()
    });
    assert_eq!(headers(&first), "X-Tenant=a;");
    assert!(!Adopter::from(&first).takes(&Destination::from(&second)));
}

#[test]
fn otel_variables_supply_the_destination() {
    let base = [(ENDPOINT, "https://h/otlp/"), ("OTEL_SERVICE_NAME", "cart")];
    let exact = [base[0], ("OTEL_EXPORTER_OTLP_LOGS_ENDPOINT", "http://g/in?level=x")];
    let grpc = [base[0], ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")];
    for (url, variables, expected) in [
        ("", base, "otlp 443 /otlp/v1/logs? cart"),
        ("otlp:///shop", base, "otlp 443 /otlp/v1/logs? shop"),
        ("otlp://g", base, "otlp 4318 -? cart"),
        ("otlp://", exact, "otlp 80 /in?level=x unknown_service"),
        ("otlp://g/t", grpc, "otlp 4318 -? t"),
    ] {
        assert_eq!(summary(&settings(url, &variables).unwrap()), expected, "{url}");
    }
    assert!(settings("otlp://", &grpc).unwrap_err().to_string().contains("http/protobuf"));
    let foreign = [(ENDPOINT, "?"), (HEADERS, "%")];
    assert_eq!(settings("kafka://h/t", &foreign).unwrap(), settings("kafka://h/t", &[]).unwrap());
}

#[test]
fn an_inferred_endpoint_that_is_off_or_unusable_leaves_standard_error() {
    for (variable, warning) in [
        (("OTEL_LOGS_EXPORTER", "none"), "OTEL_LOGS_EXPORTER=none"),
        (("OTEL_SDK_DISABLED", "True"), "OTEL_SDK_DISABLED=true"),
        (("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"), "http/protobuf"),
        (("OTEL_EXPORTER_OTLP_LOGS_ENDPOINT", "?"), "LOGS_ENDPOINT"),
        ((HEADERS, "a=%"), HEADERS),
    ] {
        let for_servers = ("LOGDRIVE_HTTP_HEADERS", "Key:own");
        let found = settings("", &[(ENDPOINT, "https://h"), for_servers, variable]).unwrap();
        assert_eq!(found.local.place.unwrap().to_string(), "stderr", "{variable:?}");
        assert!(found.client.config_warnings[0].contains(warning), "{variable:?}");
    }

    let disabled = [(ENDPOINT, "https://h"), ("OTEL_LOGS_EXPORTER", "none")];
    assert!(settings("otlp://", &disabled).unwrap().local.place.is_none(), "the URL asks for it");
    assert!(matches!(settings("", &disabled[1..]), Err(ConfigError::NoUrl)));
}

#[test]
fn otel_headers_go_only_to_their_endpoint() {
    let variables = [(ENDPOINT, "https://h"), (HEADERS, "key = a%20b==")];
    for (url, expected) in [
        ("", "key=a b==;"),
        ("otlp+tls://h:443/t", "key=a b==;"),
        ("otlp://?http.headers=Key:own", "Key=own;"),
        ("otlp://h:443/t", ""),
        ("otlp+tls://h/t", ""),
        ("otlp+https://h,g", ""),
        ("otlp+https://h/other", ""),
        ("otlp://?standby=g", ""),
        ("otlp://?discovery=file&discovery.file=/f", ""),
        ("https://h/t", ""),
    ] {
        assert_eq!(headers(&settings(url, &variables).unwrap()), expected, "{url}");
    }
    for (text, expected, warnings) in [("fields=a,b", "fields=a,b;", 0), ("a=%", "", 1)] {
        let found = settings("otlp+https://h", &[variables[0], (HEADERS, text)]).unwrap();
        assert_eq!((&*headers(&found), found.client.config_warnings.len()), (expected, warnings));
    }
    let unpaired = settings("otlp://h/t", &variables[1..]).unwrap();
    assert!(headers(&unpaired).is_empty() && unpaired.client.config_warnings[0].contains(HEADERS));
    let invalid = [variables[0], (HEADERS, "a=hunter2%0Ab")];
    let error = settings("otlp://", &invalid).unwrap_err().to_string();
    assert!(error.contains(HEADERS) && !error.contains("hunter2"), "{error}");
}

#[test]
fn options_override_otel_variables() {
    let resource = format!("a=1,b=2%2C3,service.name=x,host.name=y,long={}", "x".repeat(600));
    let variables = [
        (ENDPOINT, "https://h"),
        ("OTEL_RESOURCE_ATTRIBUTES", &resource),
        ("OTEL_SERVICE_NAME", "My Shop"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "2000"),
        ("OTEL_EXPORTER_OTLP_CERTIFICATE", "/otel.pem"),
    ];
    let found = settings("otlp://?attributes=a:0,host:z&tls.ca_file=/own.pem", &variables).unwrap();
    let expected = [("a", "0"), ("host", "z"), ("service.name", "My Shop"), ("b", "2,3")];
    assert_eq!(Vec::from_iter(found.batch.common_attributes()), expected);
    assert!(found.client.config_warnings[0].contains("`long`"));
    assert_eq!(found.acknowledgement_deadline(), Duration::from_secs(2));
    assert_eq!(found.tls.ca_file, Some("/own.pem".into()));
}

#[test]
fn a_codec_from_any_source_keeps_gzip_on_a_loopback_address() {
    let gzip = [(ENDPOINT, "http://localhost"), ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")];
    for (url, variables, is_plain) in [
        ("otlp://", &gzip[..1], true),
        ("otlp://", &gzip[..], false),
        ("kafka://h/t?destination.b=otlp://localhost/t", &[], true),
        ("kafka://h/t?codec=lz4&destination.b=otlp://localhost/t", &[], false),
    ] {
        let found = settings(url, variables).unwrap();
        let otlp = found.all_destinations().last().unwrap();
        assert_eq!(otlp.http.request.is_plain_on_loopback, is_plain, "{url}, {variables:?}");
    }
}

#[test]
fn the_documented_recipes_are_valid() {
    let pages = [include_str!("../../../docs/stores.md"), include_str!("../../../docs/kafka.md")];
    let blocks = pages.iter().flat_map(|page| page.split("```"));
    let blocks = blocks.filter_map(|block| block.strip_prefix("text"));
    let urls = Vec::from_iter(blocks.flat_map(str::split_whitespace));
    assert!(urls.len() > 10);
    for url in urls {
        settings(url, &[]).expect(url);
    }
}
