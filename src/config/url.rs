//! Parses `scheme://host:port,host:port/topic?name=value&...`.
//!
//! Standard URL parsers do not accept several hosts, so this is a custom one. It checks only
//! syntax. An error never includes an authority with a user part, which may hold a password.

use crate::config::error::{ConfigError, excerpt, nearest};
use crate::config::percent::{decode, escape_fields, escape_time_formats};
use crate::config::table::OPTIONS;
use crate::config::target::{Target, parse_hosts};
use crate::config::value::Confidential;
use crate::config::{endpoint, local, parameters, quoting};
use crate::outputs::SCHEMES;
use crate::outputs::api::{OTLP_PATH, Paths};
use crate::outputs::local::LocalTarget;
use crate::outputs::request::HttpOptions;
use crate::outputs::scheme::DATED;

/// A URL, taken apart and percent-decoded.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Url {
    /// The scheme and hosts. A bare `otlp://` has no hosts, and takes them from the `OTEL_*`
    /// environment variables.
    pub(super) target: Target,
    /// The file or standard stream of a local output, or `None` for a network output.
    pub(super) place: Option<LocalTarget>,
    /// The topic from the URL's path. It may be empty for HTTP outputs, and always is for local
    /// ones.
    pub(super) topic: String,
    pub(super) request: HttpOptions,
    /// Names and values of the query, in their order; no name occurs twice.
    pub(super) parameters: Vec<(String, String)>,
}

/// Returns the value of the option `name` in a valid URL.
pub fn option_in_url(url: &str, name: &str) -> Option<String> {
    let parameters = parse(url).ok()?.parameters;
    parameters.into_iter().find(|(given, _)| given == name).map(|(_, value)| value)
}

/// Reads a URL.
pub(super) fn parse(url: &str) -> Result<Url, ConfigError> {
    let (base, query) = url.trim().split_once('?').unwrap_or((url.trim(), ""));
    // `split` reports a URL that is too long or has a fragment.
    if url.len() <= URL_BYTES_MAX
        && !url.contains('#')
        && let Some((scheme, place)) = local::parse(base)?
    {
        return Ok(Url {
            target: Target::new(scheme, false, Vec::new()),
            place: Some(place),
            topic: String::new(),
            request: HttpOptions::default(),
            parameters: parse_query(query)?,
        });
    }

    // Heroku's `KAFKA_URL` repeats the scheme for each broker.
    let repeats =
        if base.starts_with("kafka+ssl://") { base.matches(NEXT_BROKER).count() } else { 0 };
    let url = url.replacen(NEXT_BROKER, ",", repeats);

    let Parts { scheme, authority, path, query } = split(&url)?;
    let (target, is_prefixed) = parse_target(scheme, authority, path)?;
    let (topic, options, request) = match target.scheme.api {
        Some(api) => {
            let (path, topic) = endpoint::split(api.paths, path, is_prefixed);
            let (options, query) = parameters::split(query)?;
            (topic, options, request(path, query)?)
        }
        None if path.is_empty() => {
            return problem(format!("no topic; use {scheme}://{authority}/TOPIC"));
        }
        None => (path, query.to_owned(), HttpOptions::default()),
    };
    if target.hosts.is_empty() && request != HttpOptions::default() {
        return problem("otlp:// without a host takes only a service name and options".to_owned());
    }

    let mut topic = decode(topic)?;
    let mut parameters = parse_query(&options)?;
    // A topic such as `shop-{date}` is a shorthand for an option.
    if let Some((option, value)) = target.scheme.dated
        && topic.ends_with(DATED)
    {
        topic.truncate(topic.len() - DATED.len());
        parameters.retain(|(name, _)| name != option);
        parameters.push((option.to_owned(), value.to_owned()));
    }

    Ok(Url { target, place: None, topic, request, parameters })
}

/// Reads the endpoint of an OpenTelemetry exporter, which has no topic or options. `/v1/logs` is
/// appended to a base URL.
pub(super) fn parse_otlp_endpoint(url: &str, is_base: bool) -> Result<Url, ConfigError> {
    if !["http://", "https://"].iter().any(|scheme| url.to_ascii_lowercase().starts_with(scheme)) {
        return problem("expected http:// or https://".to_owned());
    }

    let Parts { scheme, authority, path, query } = split(url)?;
    let (target, _) = parse_target(&format!("otlp+{scheme}"), authority, path)?;
    let path = if is_base {
        let (below_base, _) = endpoint::split(Paths::Base(OTLP_PATH), path, true);
        below_base.unwrap_or(OTLP_PATH.to_owned())
    } else {
        format!("/{path}")
    };

    let request = request(Some(path), query.to_owned())?;
    Ok(Url { target, place: None, topic: String::new(), request, parameters: Vec::new() })
}

/// The parts of a network URL, before percent-decoding.
struct Parts<'a> {
    scheme: &'a str,
    authority: &'a str,
    /// Without its first slash.
    path: &'a str,
    query: &'a str,
}

fn split(url: &str) -> Result<Parts<'_>, ConfigError> {
    // Values from files and variables often end with a newline.
    let url = url.trim();
    if url.len() > URL_BYTES_MAX {
        return problem(format!("longer than {URL_BYTES_MAX} bytes"));
    }
    // This check comes first, because later errors quote parts of the URL.
    if may_hold_password(url) {
        return problem(
            "a user or password in a URL would leak into logs and process lists; use the sasl.* \
             options, or write a literal `@` as %40"
                .to_owned(),
        );
    }

    let Some((scheme, rest)) = url.split_once("://") else {
        // Shows an unexpanded variable, but no path or query, which may hold a token.
        let place = url.split('?').next().unwrap_or_default();
        let is_name = place.chars().all(|c| c.is_ascii_alphanumeric() || "_.${}".contains(c));
        let shown = if is_name { format!(" in `{}`", excerpt(place)) } else { String::new() };
        return problem(format!(
            "no scheme{shown}; expected a file such as file://./app.log or \
             file:///var/log/app.log, or SCHEME://HOST:PORT/TOPIC with one of {}",
            schemes()
        ));
    };

    if rest.contains('#') {
        return problem("fragments are not supported; write a literal `#` as %23".to_owned());
    }
    let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, path) = place.split_once('/').unwrap_or((place, ""));
    if authority.ends_with(':') && path.starts_with('/') {
        return problem("a host has its own scheme, such as PLAINTEXT://; remove it".to_owned());
    }
    Ok(Parts { scheme, authority, path, query })
}

/// Returns whether `url` may contain `user:password@`. A password may have an unescaped `/` or `?`,
/// so every `@` counts, unless it is in the query of a URL whose hosts are valid.
fn may_hold_password(url: &str) -> bool {
    let Some((before, _)) = url.split_once('@') else { return false };
    let Some((base, _)) = before.split_once('?') else { return true };
    let Some((_, place)) = base.split_once("://") else { return true };
    let Some((authority, _)) = place.split_once('/') else { return true };
    parse_hosts(authority, 1).is_err()
}

fn request(path: Option<String>, query: String) -> Result<HttpOptions, ConfigError> {
    if !path.as_deref().is_none_or(endpoint::is_path) || !endpoint::is_query(&query) {
        return problem("the path or query has an invalid character or exceeds 8 KiB".to_owned());
    }
    Ok(HttpOptions { path, query, ..HttpOptions::default() })
}

/// Parses the scheme and hosts of a URL. The returned flag is true if the rest is an ordinary HTTP
/// endpoint URL, as with `otlp+https`, for which the default port is 80 or 443.
fn parse_target(scheme: &str, authority: &str, path: &str) -> Result<(Target, bool), ConfigError> {
    let lower = scheme.to_ascii_lowercase();
    let (name, tls, is_prefixed) = match (lower.as_str(), lower.split_once('+')) {
        ("http" | "https", _) if endpoint::is_otlp(path) => ("otlp", lower == "https", true),
        ("kafka+ssl", _) => ("kafka", true, false),
        ("https", _) => ("http", true, false),
        (_, Some((name, "tls"))) => (name, true, false),
        (_, Some((name, web @ ("http" | "https")))) if takes_base_url(name) => {
            (name, web == "https", true)
        }
        (name, _) => (name, false, false),
    };

    let Some(known) = SCHEMES.iter().find(|known| known.name == name) else {
        let scheme = quoting::value(scheme);
        let known = schemes();
        return problem(format!("the scheme `{scheme}` is not supported; expected one of {known}"));
    };

    let web_port = if tls { 443 } else { 80 };
    let port = if is_prefixed { web_port } else { known.port(tls) };
    let hosts = match (lower.as_str(), authority) {
        ("otlp", "") => Vec::new(),
        _ => parse_hosts(authority, port)?,
    };
    Ok((Target::new(known, tls, hosts), is_prefixed))
}

fn takes_base_url(scheme: &str) -> bool {
    let api = SCHEMES.iter().find(|known| known.name == scheme).and_then(|known| known.api);
    api.is_some_and(|api| api.paths.fixed().is_some())
}

fn schemes() -> String {
    let names: Vec<_> = SCHEMES.iter().map(|known| known.name).collect();
    format!("{}, optionally with +tls, or file, stdout or stderr", names.join(", "))
}

fn parse_query(query: &str) -> Result<Vec<(String, String)>, ConfigError> {
    let mut parameters: Vec<(String, String)> = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let Some((name, value)) = pair.split_once('=') else {
            return problem(format!("the parameter `{}` has no value", quote_pair(pair)));
        };
        let name = decode(name)?;
        if parameters.iter().any(|(earlier, _)| *earlier == name) {
            return problem(format!("the parameter `{}` is given twice", quoting::name(&name)));
        }

        let escape =
            if name.ends_with("rotate.pattern") { escape_fields } else { escape_time_formats };
        // Another library's pattern is full of `%` signs, and gets a warning of its own.
        let literal = name.ends_with("layout").then(|| value.to_owned());
        // The value may be a credential, so the error omits it.
        let Some(value) = decode(&escape(value)).ok().or(literal) else {
            return problem(format!(
                "the value of `{}` has an invalid % escape",
                quoting::name(&name)
            ));
        };
        parameters.push((name, value));
    }
    Ok(parameters)
}

fn problem<T>(text: String) -> Result<T, ConfigError> {
    Err(ConfigError::Url(text))
}

const NEXT_BROKER: &str = ",kafka+ssl://";
const URL_BYTES_MAX: usize = 64 << 10;

/// Hides a text that should have been `NAME=VALUE`, except for a start that resembles an option's
/// name. It may be the rest of the previous value.
pub fn quote_pair(text: &str) -> String {
    let start = text.trim().split(quoting::SEPARATORS).next().unwrap_or_default();
    match nearest(start, OPTIONS.iter().map(|spec| spec.name)) {
        Some(_) => quoting::name(text),
        None => Confidential::HIDDEN.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::config::target::HOSTS_MAX;

    fn hosts(url: &str) -> Vec<(String, u16)> {
        parse(url).unwrap().target.hosts
    }

    fn message(url: &str) -> String {
        parse(url).unwrap_err().to_string()
    }

    #[test]
    fn a_url_is_parsed_into_its_parts() {
        let url = parse(" receivers://h1:9093, H2/app-logs?linger=5ms&codec=lz4\r\n").unwrap();
        let hosts = vec![("h1".to_owned(), 9093), ("h2".to_owned(), 9092)];
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let parameters = vec![pair("linger", "5ms"), pair("codec", "lz4")];
        let target = Target::new(&SCHEMES[1], false, hosts);
        assert_eq!(
            url,
            Url {
                target,
                place: None,
                topic: "app-logs".to_owned(),
                request: HttpOptions::default(),
                parameters
            }
        );
        let url = parse("elasticsearch://h/orders-{date}?elasticsearch.index=topic").unwrap();
        let parameters = vec![pair("elasticsearch.index", "daily")];
        assert_eq!((url.topic.as_str(), url.parameters), ("orders", parameters));
    }

    #[test]
    fn the_scheme_says_whether_connections_are_encrypted() {
        for (url, name, tls) in [
            ("kafka://h/t", "kafka", false),
            ("kafka+tls://h/t", "kafka", true),
            ("kafka+ssl://a:9096,kafka+ssl://b:9096/t", "kafka", true),
            ("Receivers+TLS://h/t", "receivers", true),
        ] {
            let target = parse(url).unwrap().target;
            assert_eq!((target.scheme.name, target.tls), (name, tls), "{url}");
        }
        let known = message("kafka+sasl://h/t");
        assert!(
            known.contains("kafka, receivers, syslog") && known.contains("optionally with +tls")
        );
    }

    #[test]
    fn addresses_of_both_families_are_hosts() {
        assert_eq!(hosts("kafka://[::1]:9/t"), [("::1".to_owned(), 9)]);
        assert_eq!(hosts("kafka://[2001:DB8::1]/t"), [("2001:db8::1".to_owned(), 9092)]);
        assert_eq!(hosts("kafka://127.0.0.1:1/t"), [("127.0.0.1".to_owned(), 1)]);
    }

    #[test]
    fn percent_escapes_are_decoded_and_plus_is_a_plus() {
        let url = parse("kafka://h/t%2Dx?spool.dir=%2Fvar%2Fa+b%26c%3Dd").unwrap();
        assert_eq!(url.topic, "t-x");
        assert_eq!(url.parameters, [("spool.dir".to_owned(), "/var/a+b&c=d".to_owned())]);
    }

    #[test]
    fn each_malformed_part_is_named() {
        for (url, expected) in [
            ("h1:9092/t", "no scheme"),
            ("app.log", "no scheme in `app.log`; expected a file such as file://./app.log or"),
            ("relp://h/t", "`relp` is not supported; expected one of kafka, receivers"),
            ("kafka:///t", "host is empty"),
            ("kafka://a,,b/t", "host is empty"),
            ("kafka://:9092/t", "host is empty; expected host:port"),
            ("kafka://a:0/t", "no valid port"),
            ("kafka://a:65536/t", "no valid port"),
            ("kafka://a:+1/t", "no valid port"),
            ("kafka://a:/t", "no valid port"),
            ("kafka://::1/t", "not a host name"),
            ("kafka://fe80::1/t", "brackets"),
            ("kafka://[::1/t", "closing bracket"),
            ("kafka://[::1]9/t", "no valid port"),
            ("kafka://[zz]/t", "no IPv6"),
            ("kafka://a b/t", "not a host name"),
            ("kafka://a,a:9092/t", "given twice"),
            ("kafka://h", "no topic"),
            ("kafka://h/?a=b", "no topic"),
            ("kafka://h/t?linger", "no value"),
            ("kafka://h/t?a=1&a=2", "given twice"),
            ("kafka://h/t#x", "fragment"),
            ("kafka://h/%zz", "two hexadecimal"),
            ("kafka://h/%f", "two hexadecimal"),
            ("kafka://h/%ff", "not UTF-8"),
        ] {
            assert!(message(url).contains(expected), "{url}: {}", message(url));
        }
    }

    #[test]
    fn a_password_is_rejected_and_omitted_from_the_error() {
        for url in [
            "kafka://me:secret@h/t",
            "kafka://me:sec/secret@h/t",
            "kafka://me:?secret@h",
            "me:secret@kafka://h/t",
        ] {
            let message = message(url);
            assert!(message.contains("password") && !message.contains("secret"), "{message}");
        }
        assert!(!message("kafka://me:secret%40h/t").contains("secret"));
    }

    #[test]
    fn lengths_are_bounded() {
        let many = (0..=HOSTS_MAX).map(|n| format!("h{n}")).collect::<Vec<_>>().join(",");
        assert!(message(&format!("kafka://{many}/t")).contains("more than 256 hosts"));
        assert!(message(&"x".repeat(URL_BYTES_MAX + 1)).contains("longer"));
    }

    proptest! {
        #[test]
        fn url_parsing_never_panics(tail in "\\PC{0,80}") {
            let _ = parse(&tail);
            let _ = parse(&format!("kafka://{tail}"));
            let _ = parse(&format!("kafka://h/t?{tail}"));
        }
    }
}
