//! A destination's URL with the options for reaching it, but without secrets.
//!
//! A slot stores it, so that `logdrive drain` can deliver the records without being told how.
//! Files and variables that hold credentials are named, but not read.
//!
//! An HTTP path, query or header is stored only if it consists of ordinary words and small numbers,
//! and no name in it suggests a credential.

use std::fmt::Write as _;
use std::path::Path;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::config::destination::StoredUrl;
use crate::config::headers::{HeaderTemplate, SecretSource, is_credential, selects_tenant};
use crate::config::option::{COMMAND, Given, RECORD_BYTES_MAX};
use crate::config::percent::decode;
use crate::config::proxy_variables::ENVIRONMENT;
use crate::config::settings::Settings;
use crate::config::table::OPTIONS;
use crate::config::value::Kind;
use crate::outputs::local::LocalTarget;
use crate::outputs::transport::host::authority;

const PATH: &str = "http.path";
const QUERY: &str = "http.query";
const HEADERS: &str = "http.headers";
const PROXY: &str = "proxy.url";
/// The options that may hold a secret.
const WITHHELD: [&str; 4] = [PATH, QUERY, HEADERS, COMMAND];
/// Texts of up to this length are too short for a key, as in `v1`.
const SHORT_BYTES_MAX: usize = 4;
/// Numbers of up to this length are too short for a key.
const NUMBER_BYTES_MAX: usize = 8;
/// A longer sequence of letters of both cases may be a key.
const MIXED_WORD_BYTES_MAX: usize = 11;
/// A longer sequence of lower-case letters, or a longer name of a tenant, may be a key.
const WORD_BYTES_MAX: usize = 15;

/// Returns the URL that the slots of a client with `settings` store.
pub(super) fn of(settings: &Settings, given: &Given) -> StoredUrl {
    let mut text = without_options(settings);
    for spec in OPTIONS {
        let Some(value) = given.get(spec.name) else { continue };
        match spec.accepts.kind {
            // Other outputs do not apply it to spooled records.
            _ if spec.name == RECORD_BYTES_MAX && !settings.target.scheme.limits_lines() => {}
            Kind::Path => push(&mut text, spec.name, &absolute(Path::new(value))),
            _ => push(&mut text, spec.name, value),
        }
    }

    if let Some((host, port)) = settings.proxy.address() {
        push(&mut text, PROXY, &format!("http://{}", authority(&host, port)));
    } else if settings.proxy.follows_environment() {
        push(&mut text, PROXY, ENVIRONMENT);
    }

    let mut withheld = Vec::new();
    for option in WITHHELD.into_iter().filter(|option| is_set(option, settings)) {
        match without_secret(option, settings) {
            Some(value) => push(&mut text, option, &value),
            None => withheld.push(option),
        }
    }
    StoredUrl { text, withheld }
}

fn push(url: &mut String, option: &str, value: &str) {
    let separator = if url.contains('?') { '&' } else { '?' };
    let _infallible = write!(url, "{separator}{option}={}", escape(value));
}

/// Parses a line that a [`StoredUrl`] has written. Returns `None` if it is malformed, or has an
/// option that is never stored.
pub fn parse(line: &str) -> Option<StoredUrl> {
    let mut words = line.split(' ');
    let text = words.next()?.to_owned();

    let is_stored = |name: &str| {
        [PATH, QUERY, HEADERS, PROXY].contains(&name)
            || OPTIONS.iter().any(|spec| spec.name == name && spec.is_stored_as_given())
    };
    let parameters = crate::config::url::parse(&text).ok()?.parameters;
    if !parameters.iter().all(|(name, _)| is_stored(name)) {
        return None;
    }

    let withheld = words.map(|word| WITHHELD.into_iter().find(|option| *option == word));
    Some(StoredUrl { text, withheld: withheld.collect::<Option<_>>()? })
}

/// Returns the first option that `url` withholds and that `settings` do not have either.
pub fn missing_option(url: &StoredUrl, settings: &Settings) -> Option<&'static str> {
    url.withheld.iter().copied().find(|option| !is_set(option, settings))
}

/// Returns the values that `settings` have for the HTTP options that `url` withholds, each as
/// `NAME=VALUE`.
pub fn withheld_values(url: &StoredUrl, settings: &Settings) -> Vec<String> {
    let http = &settings.http;
    let values = [
        (PATH, http.request.path.as_deref()),
        (QUERY, Some(http.request.query.as_str())),
        (HEADERS, http.headers.as_deref()),
    ];
    let withheld = values.into_iter().filter(|(option, _)| url.withheld.contains(option));
    withheld.filter_map(|(option, value)| Some(format!("{option}={}", value?))).collect()
}

fn without_options(settings: &Settings) -> String {
    let target = &settings.target;
    match &settings.local.place {
        Some(LocalTarget::File(path)) => format!("file://{}", escape(&absolute(path))),
        Some(stream @ (LocalTarget::Stdout | LocalTarget::Stderr)) => format!("{stream}://"),
        None => {
            let hosts = target.hosts.iter().map(|(host, port)| authority(host, *port));
            let hosts = Vec::from_iter(hosts).join(",");
            let topic = escape(&settings.topic);
            let tls = if target.tls { "+tls" } else { "" };
            format!("{}{tls}://{hosts}/{topic}", target.scheme.name)
        }
    }
}

/// Returns whether `option`, which is one of [`WITHHELD`], has a value.
fn is_set(option: &str, settings: &Settings) -> bool {
    match option {
        PATH => settings.http.request.path.is_some(),
        QUERY => !settings.http.request.query.is_empty(),
        HEADERS => !settings.http.templates.is_empty(),
        _ => settings.sasl.token_command.is_some(),
    }
}

/// Returns the value of `option`, which is one of [`WITHHELD`], unless it may hold a secret.
fn without_secret(option: &str, settings: &Settings) -> Option<String> {
    let http = &settings.http;
    let is_safe = |encoded: &String| decode(encoded).is_ok_and(|text| is_plain(&text));
    match option {
        PATH => http.request.path.clone().filter(is_safe),
        QUERY => Some(http.request.query.clone()).filter(is_safe),
        HEADERS => {
            let headers: Option<Vec<_>> = http.templates.iter().map(header_text).collect();
            Some(headers?.join(","))
        }
        _ => None,
    }
}

/// Returns a header in the syntax of `http.headers`, unless it may hold a secret.
fn header_text(header: &HeaderTemplate) -> Option<String> {
    let name = &header.name;
    let literal = str::from_utf8(header.literal.expose()).ok()?;
    let reference = match &header.source {
        Some(SecretSource::File(path)) => format!("${{file:{}}}", path.display()),
        Some(SecretSource::Variable(variable)) => format!("${{env:{variable}}}"),
        None if is_credential(name) => return None,
        None => String::new(),
    };

    let is_tenant = selects_tenant(name) && literal.len() <= WORD_BYTES_MAX;
    // The scheme in front of a credential, such as `ApiKey`.
    let is_scheme = header.source.is_some() && literal.split([' ', '=']).all(is_word);
    (is_tenant || is_scheme || is_plain(literal)).then(|| format!("{name}:{literal}{reference}"))
}

/// Returns whether `text` has only ordinary words and small numbers. Some services put a key in the
/// path or the query, where nothing else tells it from a name.
fn is_plain(text: &str) -> bool {
    text.split(['/', '&', '=', ',', ' ', '+']).all(|part| {
        let is_number = part.len() <= NUMBER_BYTES_MAX && part.bytes().all(|b| b.is_ascii_digit());
        let is_short = part.len() <= SHORT_BYTES_MAX;
        let has_words = part.split(['-', '_', '.', ':']).all(is_word);
        !is_credential(part) && (is_short || is_number || has_words)
    })
}

fn is_word(text: &str) -> bool {
    let is_lower_case = text.bytes().all(|byte| byte.is_ascii_lowercase());
    let is_alphabetic = text.bytes().all(|byte| byte.is_ascii_alphabetic());
    let bytes_max = if is_lower_case { WORD_BYTES_MAX } else { MIXED_WORD_BYTES_MAX };
    is_alphabetic && text.len() <= bytes_max
}

/// A tool has another working directory than the application.
fn absolute(path: &Path) -> String {
    std::path::absolute(path).as_deref().unwrap_or(path).to_string_lossy().into_owned()
}

fn escape(text: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    const ESCAPED: &AsciiSet = &RESERVED.remove(b'/').remove(b':').remove(b',');

    utf8_percent_encode(text, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Destination};

    fn settings(url: &str) -> Settings {
        Config::from_url(url).unwrap().settings().unwrap()
    }

    fn stored(settings: &Settings) -> StoredUrl {
        let url = &settings.service.member(&settings.client.name).unwrap().url;
        assert_eq!(parse(&url.to_string()).as_ref(), Some(url));
        url.clone()
    }

    #[test]
    fn a_stored_url_leads_to_the_same_destination_with_the_same_options() {
        for url in [
            "kafka+tls://a,[::1]:9/t?tls.ca_file=/a%20b%26c&client_id=c&codec=zstd\
             &sasl.mechanism=SCRAM-SHA-256&sasl.username=u&sasl.password_variable=P",
            "receivers://a/t?discovery=file&discovery.file=/list&proxy.url=http://p:1",
            "otlp+https://h/otlp/v1/logs?topic=shop&http.headers=X-Scope-OrgID:team42,\
             Authorization:ApiKey ${env:KEY}",
            "https://h/insert/jsonline?_stream_fields=host,service&_msg_field=message&format=otel",
            "http://h:8123/?query=INSERT%20INTO%20logs%20FORMAT%20JSONEachRow&codec=none",
            "elasticsearch://h/orders-{date}?pipeline=geo&record.bytes_max=900000",
            "receivers://a/t?standby=s",
            "https://h/t?sasl.mechanism=oauthbearer&sasl.token_url=https://i/token?p=a%26q=b\
             &sasl.assertion_file=/jwt&sasl.scope=a b&sasl.audience=c&proxy.url=environment",
            "syslog://h/app?syslog.format=rfc3164",
            "file:///a%20b/%C3%A9%3F.log?rotate.interval=1d&rotate.pattern=old/%Y-%m-%d.log\
             &layout={time:%H:%M} {message}&file.mode=640",
            "stdout://?format=json",
        ] {
            let first = settings(url);
            let stored = stored(&first);
            assert_eq!(stored.withheld, [""; 0], "{url}");
            let mut again = settings(&stored.text);
            assert_eq!(Destination::from(&again), Destination::from(&first), "{url}");
            // These keep their spelling, and the request has their effect.
            let http = &first.http;
            (again.http.path, again.http.query) = (http.path.clone(), http.query.clone());
            assert_eq!(again, first, "{url}");
        }
    }

    #[test]
    fn the_golden_line_has_absolute_paths_and_inherited_options() {
        let url = "stdout://?format=json&destination.k=kafka+tls://b/t?tls.ca_file=ca.pem\
            &destination.k.sasl.mechanism=OAUTHBEARER&destination.k.sasl.token_command=echo x";
        let file = escape(&absolute(Path::new("ca.pem")));
        let expected = format!(
            "kafka+tls://b:9092/t?format=json&tls.ca_file={file}&sasl.mechanism=OAUTHBEARER \
             sasl.token_command"
        );
        assert_eq!(stored(&settings(url).destinations[1]).to_string(), expected);
        assert!(file.starts_with('/'));
    }

    #[test]
    fn an_option_that_may_hold_a_secret_is_withheld() {
        let secrets =
            ["hunter2", "ZaVnCdhaVxQmPw", "0a1b2c3d-aaaa-bbbb-cccc-0123456789ab", "my-secret"];
        for secret in secrets {
            for (url, option) in [
                (format!("https://h/inputs/{secret}/tag"), PATH),
                (format!("https://h/t?http.query=id%3D{secret}"), QUERY),
                (format!("https://h/t?http.headers=X-Sign:{secret}"), HEADERS),
                ("https://h/t?api_key=word".to_owned(), QUERY),
                ("https://h/t?http.headers=Authorization:Bearer word".to_owned(), HEADERS),
            ] {
                let settings = settings(&url);
                let stored = stored(&settings);
                assert!(!stored.text.contains(secret) && !stored.text.contains("word"), "{url}");
                assert_eq!(missing_option(&stored, &self::settings(&stored.text)), Some(option));
                assert_eq!(missing_option(&stored, &settings), None);
            }
        }
    }

    #[test]
    fn a_stored_line_cannot_run_a_command_or_add_a_destination() {
        for options in ["sasl.token_command=id", "destination.a=stdout://", "ring.dir=/", "a=1 b"] {
            assert_eq!(parse(&format!("kafka://h/t?{options}")), None);
        }
    }
}
