//! The URLs of the local outputs: `file:///PATH`, `stdout://` and `stderr://`.

use crate::config::error::ConfigError;
use crate::config::percent::decode;
use crate::outputs::Scheme;
use crate::outputs::local::{LocalTarget, schemes};

/// The topic of a local output, unless an option sets one. It does not appear in the output.
pub(super) const DEFAULT_TOPIC: &str = "logs";

/// Reads a URL without its query. `None` if the scheme is not local.
pub(super) fn parse(url: &str) -> Result<Option<(&'static Scheme, LocalTarget)>, ConfigError> {
    let Some((scheme, rest)) = url.split_once("://") else { return Ok(None) };

    let problem = match (scheme.to_ascii_lowercase().as_str(), rest) {
        ("stdout", "" | "/") => return Ok(Some((&schemes::STDOUT, LocalTarget::Stdout))),
        ("stderr", "" | "/") => return Ok(Some((&schemes::STDERR, LocalTarget::Stderr))),
        ("file", _) => return parse_path(rest).map(|place| Some((&schemes::FILE, place))),
        ("stdout" | "stderr", _) => "stdout:// and stderr:// take options, but no host or path",
        ("file+tls" | "stdout+tls" | "stderr+tls", _) => "a local output cannot use TLS",
        _ => return Ok(None),
    };
    Err(ConfigError::Url(problem.to_owned()))
}

/// Parses the path of a `file://` URL. A relative path is made absolute now, since the working
/// directory may change later.
fn parse_path(text: &str) -> Result<LocalTarget, ConfigError> {
    let path = decode(text)?;
    let problem = if !["/", "./", "../"].iter().any(|start| path.starts_with(start)) {
        "expected file:///ABSOLUTE/PATH or file://./RELATIVE/PATH".to_owned()
    } else if matches!(path.rsplit('/').next(), Some("" | "." | "..")) {
        "the path names a directory; add a file name, as in file:///var/log/shop/app.log".to_owned()
    } else if path.contains(char::is_control) {
        "the path has a control character".to_owned()
    } else {
        match std::path::absolute(path) {
            Ok(path) => return Ok(LocalTarget::File(path)),
            Err(error) => format!("cannot resolve the relative path: {error}"),
        }
    };
    Err(ConfigError::Url(problem))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Adopter, Config, Destination, Settings};

    fn settings(url: &str) -> Result<Settings, String> {
        Config::from_url(url).and_then(|it| it.settings()).map_err(|error| error.to_string())
    }

    #[test]
    fn rotation_options_are_read_from_a_url_with_or_without_escapes() {
        use crate::outputs::local::{Pattern, RotationInterval};

        let rotation = |options: &str| {
            let config = crate::Config::from_url(&format!("file:///a?{options}"));
            config.unwrap().settings().unwrap().local.rotation()
        };
        for (text, pattern) in [
            ("old%2F%C3%A9%20%25Y%25m%25d.gz", "old/é %Y%m%d.gz"),
            ("100%%20%20%Y%b%da%03i%26.gz", "100%%20 %Y%b%da%03i&.gz"),
        ] {
            let found = rotation(&format!("rotate.interval=3mo&rotate.pattern={text}"));
            assert_eq!(found.pattern, Some(Pattern::parse(pattern).unwrap()));
            assert_eq!(found.interval, Some(RotationInterval::Months(3)));
            assert!(found.compresses);
        }
        for (start, interval) in [("2:30", "1d"), ("Sun+2:30", "1w")] {
            let explicit = rotation(&format!("rotate.at={start}&rotate.interval={interval}"));
            assert_eq!(rotation(&format!("rotate.at={start}")), explicit);
        }
    }

    #[test]
    fn a_local_url_selects_a_file_or_stream_and_needs_no_topic() {
        let relative = std::env::current_dir().unwrap().join("logs/a.log");
        for (url, place) in [
            (
                "file:///var/a%20b@1.log?rotate.bytes=1MiB",
                LocalTarget::File("/var/a b@1.log".into()),
            ),
            ("file://./logs/a.log", LocalTarget::File(relative)),
            ("STDOUT://", LocalTarget::Stdout),
            ("stderr://?format=ecs", LocalTarget::Stderr),
        ] {
            let settings = settings(url).unwrap();
            assert_eq!((settings.local.place, &*settings.topic), (Some(place), DEFAULT_TOPIC));
        }
        let mut config = Config::from_url("stdout://").unwrap();
        config.set("url", "kafka://broker/app").unwrap();
        assert_eq!(config.settings().unwrap().local.place, None);
    }

    #[test]
    fn errors_explain_invalid_local_urls() {
        for (url, expected) in [
            ("file://var/log/a.log", "expected file:///ABSOLUTE/PATH"),
            ("file:///var/log/", "names a directory"),
            ("file:///a%00", "control character"),
            ("file:///a#b", "fragments"),
            ("file+tls:///a", "cannot use TLS"),
            ("stdout://app", "no host or path"),
            ("stdout://?rotate.bytes=1MiB", "require a file:// URL"),
            ("kafka://b/t?rotate.interval=1h", "require a file:// URL"),
            ("file:///a?rotate.pattern=a.%i", "set rotate.bytes or rotate.interval"),
            ("file:///a?rotate.at=1:00&rotate.pattern=%i&rotate.name=period", "remove one"),
            ("file:///a?rotate.at=sun&rotate.interval=1mo", "whole weeks"),
            ("file:///a?rotate.at=24:00", "such as 02:30"),
            ("file:///a?rotate.interval=1M", "one of 1mo"),
            ("file:///a?rotate.keep=3", "set rotate.bytes or rotate.interval"),
            ("file:///a?rotate.bytes=1MiB&rotate.name=period", "needs rotate.interval"),
            ("kafka://b/t?layout={message}", "requires a file://"),
            ("stdout://?layout={message}&format=ecs", "set format=text"),
            ("stdout://?layout={time:%H:%M} {mesage}", "`{mesage}`"),
            ("stdout://?file.mode=640", "requires a file:// URL"),
            ("file:///a?file.mode=999", "an octal mode"),
            ("file:///a?time_zone=Mars/Olympus", "time zone database"),
            ("file:///a?standby=b", "has no servers"),
            ("file:///a?spool.order=fresh_first", "oldest"),
        ] {
            let error = settings(url).unwrap_err();
            assert!(error.contains(expected), "{url}: {error}");
        }
    }

    #[test]
    fn a_spool_is_recovered_only_for_the_same_local_destination() {
        let urls = ["file:///a%2Cb", "file:///b", "stdout://", "stderr://"];
        let adopters = urls.map(|url| Adopter::from(&settings(url).unwrap()));
        for (url, owner) in urls.iter().zip(&adopters) {
            let stored = owner.destination().stored();
            assert!(stored.starts_with(&format!("receivers://srv={url}")), "{stored}");
            let left = Destination::parse(&stored).unwrap();
            assert_eq!(left.to_string(), *url);
            assert!(owner.takes(&left));
            assert_eq!(adopters.iter().filter(|it| it.takes(&left)).count(), 1);
        }
        let moved = settings("kafka://b/t?adoption.former_hosts=file=/b").unwrap();
        assert!(Adopter::from(&moved).takes(adopters[1].destination()));
    }
}
