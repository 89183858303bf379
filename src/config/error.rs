//! Configuration errors, with suggestions for mistyped names.
//!
//! Invariant: no message repeats the user-information part of a URL, which may hold a secret.

use std::io;

use crate::primitives::error::{Code, Error};

/// An invalid configuration. The failed operation has no effect.
///
/// ```
/// # use logdrive::config::{Config, ConfigError};
/// let error = Config::new().set("levl", "info").unwrap_err();
/// assert!(matches!(error, ConfigError::UnknownOption { .. }));
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// No option has this name.
    #[error("unknown option `{name}`{}", suggestion(.nearest))]
    UnknownOption {
        /// The unknown name.
        name: String,
        /// The most similar option name, if any.
        nearest: Option<String>,
    },
    /// The value is malformed or out of range.
    #[error("{option}: `{value}` is invalid; expected {allowed}")]
    InvalidValue {
        /// The option.
        option: &'static str,
        /// The invalid value.
        value: String,
        /// A description of the valid values.
        allowed: String,
    },
    /// Two options conflict.
    #[error("{option}={value} conflicts with {other}={other_value}: {advice}")]
    Contradiction {
        /// The option to change first.
        option: &'static str,
        /// Its effective value.
        value: String,
        /// The conflicting option.
        other: &'static str,
        /// The conflicting option's effective value.
        other_value: String,
        /// The reason and a suggested fix.
        advice: &'static str,
    },
    /// The value requires a cargo feature that is not enabled.
    #[error(
        "{option}={value} is not available in this build: enable the cargo feature `{feature}`"
    )]
    NotBuilt {
        /// The option.
        option: &'static str,
        /// Its value.
        value: &'static str,
        /// The required cargo feature.
        feature: &'static str,
    },
    /// The URL is malformed.
    #[error("malformed URL: {0}")]
    Url(String),
    /// No destination URL is set.
    #[error(
        "no URL: set a destination such as `receivers://host:9092/topic` or \
         `kafka://broker:9092/topic`, or OTEL_EXPORTER_OTLP_ENDPOINT"
    )]
    NoUrl,
    /// The topic is an empty string.
    #[error("topic is empty: name the topic or index in the URL path or the `topic` option")]
    NoTopic,
    /// The configuration file cannot be read.
    #[error("cannot read the configuration file: {0}")]
    Unreadable(#[source] io::Error),
    /// The configuration file is not valid TOML or has an unsupported value type.
    #[error("malformed configuration file: {0}")]
    File(String),
    /// An error together with the configuration source that caused it.
    #[error("{place}: {source}")]
    At {
        /// The file's path, `URL`, or the variable's name.
        place: String,
        /// The underlying error.
        source: Box<ConfigError>,
    },
}

impl ConfigError {
    /// Adds the source in which the error was found.
    pub(super) fn at(self, place: impl Into<String>) -> Self {
        Self::At { place: place.into(), source: Box::new(self) }
    }

    /// Returns the error for an unknown name, suggesting its logdrive equivalent or the nearest of
    /// `known`.
    pub(super) fn unknown<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Self {
        let equivalent = EQUIVALENTS.iter().find(|(property, _)| *property == name);
        let nearest =
            equivalent.map(|(_, option)| (*option).to_owned()).or_else(|| nearest(name, known));
        Self::UnknownOption { name: excerpt(name), nearest }
    }
}

impl From<ConfigError> for Error {
    fn from(error: ConfigError) -> Self {
        Error::caused_by(Code::Configuration, error)
    }
}

/// At most [`EXCERPT_CHARS_MAX`] characters of `text`, so that a hostile value cannot flood a log.
pub(super) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// Returns a "did you mean" suffix for an error message if one of `known` resembles `name`, and
/// otherwise an empty string.
pub fn did_you_mean<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> String {
    nearest(name, known).map_or(String::new(), |known| format!("; did you mean `{known}`?"))
}

fn suggestion(nearest: &Option<String>) -> String {
    match nearest {
        Some(known) => format!("; did you mean `{known}`?"),
        None => "; docs/configuration.md lists all options, and docs/migration.md maps those of \
                 other clients"
            .to_owned(),
    }
}

/// Returns the entry of `known` that is most similar to `name`, ignoring case. Returns `None` if
/// every entry needs more edits than a third of its own length. One edit is always allowed.
pub(super) fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<String> {
    if name.len() > EXCERPT_CHARS_MAX {
        return None;
    }

    let name = name.to_ascii_lowercase();
    let distance = |known: &str| strsim::levenshtein(&name, &known.to_ascii_lowercase());
    known
        .map(|candidate| (distance(candidate), candidate))
        .filter(|(distance, candidate)| *distance <= (candidate.len() / 3).max(1))
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate.to_owned())
}

const EXCERPT_CHARS_MAX: usize = 120;

/// Kafka producer properties, and the options that replace them.
const EQUIVALENTS: [(&str, &str); 15] = [
    ("batch.size", "batch.bytes"),
    ("bootstrap.servers", "url"),
    ("buffer.memory", "spool.bytes_max"),
    ("compression.type", "codec"),
    ("enable.idempotence", "idempotence"),
    ("linger.ms", "linger"),
    ("sasl.oauthbearer.assertion.file", "sasl.assertion_file"),
    ("sasl.oauthbearer.client.id", "sasl.username"),
    ("sasl.oauthbearer.extensions", "sasl.extensions"),
    ("sasl.oauthbearer.scope", "sasl.scope"),
    ("sasl.oauthbearer.token.endpoint.url", "sasl.token_url"),
    ("ssl.ca.location", "tls.ca_file"),
    ("ssl.certificate.location", "tls.certificate_file"),
    ("ssl.key.location", "tls.key_file"),
    ("ssl.truststore.location", "tls.ca_file"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dissimilar_name_is_not_suggested() {
        let known = || ["linger", "batch.bytes"].into_iter();
        assert_eq!(nearest("LINGR", known()).as_deref(), Some("linger"));
        assert_eq!(nearest("compression", known()), None);
    }

    #[test]
    fn excerpts_are_truncated_at_character_boundaries() {
        let long = "ä".repeat(500);
        assert_eq!(excerpt(&long).chars().count(), EXCERPT_CHARS_MAX + 3);
        assert_eq!(excerpt("short"), "short");
    }
}
