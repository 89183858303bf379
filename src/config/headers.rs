//! Custom HTTP headers: their syntax, and values that come from files and variables.
//!
//! Neither `Debug` nor an error shows a value.
//!
//! The name of a header decides how it is treated. A [credential](is_credential) needs TLS or
//! `sasl.insecure_cleartext=true`. A header that [selects a tenant](selects_tenant) is read only
//! once, so that a reload cannot redirect spooled records.

use std::fmt;
use std::path::PathBuf;

use zeroize::Zeroizing;

use crate::config::quoting;
use crate::outputs::request::CustomHeader;
use crate::outputs::sasl::Secret;
use crate::outputs::transport::private_file;

pub(super) const HEADERS_MAX: usize = 32;
const VALUE_BYTES_MAX: usize = 16 << 10;

/// Headers that control framing or the connection.
const RESERVED: &[&str] = &[
    "accept-encoding",
    "connection",
    "content-encoding",
    "content-length",
    "expect",
    "proxy-authorization",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Whether a header or query parameter of this name holds a credential.
pub(crate) fn is_credential(name: &str) -> bool {
    let words = ["auth", "cookie", "honeycomb-team", "key", "passw", "secret", "token"];
    name == "sig" || contains_any(name, &words)
}

/// Guesses from a header's name whether it selects the tenant, account or index in which a server
/// stores records, as `X-Scope-OrgID` does.
pub(super) fn selects_tenant(name: &str) -> bool {
    let words = ["account", "data", "host", "index", "org", "project", "stream", "tenant", "user"];
    contains_any(name, &words) && !is_credential(name)
}

fn contains_any(name: &str, words: &[&str]) -> bool {
    let name = name.to_ascii_lowercase();
    words.iter().any(|word| name.contains(word))
}

/// Where a secret is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SecretSource {
    File(PathBuf),
    Variable(String),
}

impl SecretSource {
    /// Reads one line, without its line ending.
    pub(crate) fn read(&self) -> Result<Secret, String> {
        let bytes = match self {
            Self::File(path) => private_file::read(path).map_err(|error| error.to_string())?,
            Self::Variable(name) => std::env::var(name)
                .map(|value| Zeroizing::new(value.into_bytes()))
                .map_err(|_| format!("{self} is not set, or not UTF-8"))?,
        };

        let line = bytes.strip_suffix(b"\n").unwrap_or(&bytes);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if line.is_empty() || !is_value(line) {
            return Err(format!(
                "{self} must hold one line of 1 to {VALUE_BYTES_MAX} bytes without control characters"
            ));
        }
        Ok(Secret::copy_of(line))
    }
}

impl fmt::Display for SecretSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "the file {}", path.display()),
            Self::Variable(name) => {
                write!(f, "the environment variable `{}`", quoting::variable(name))
            }
        }
    }
}

/// A header whose value is a literal, optionally followed by a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeaderTemplate {
    pub(super) name: String,
    pub(super) literal: Secret,
    pub(super) source: Option<SecretSource>,
}

impl HeaderTemplate {
    pub(super) fn literal(name: &str, value: &str) -> Option<Self> {
        let is_reserved = RESERVED.iter().any(|reserved| name.eq_ignore_ascii_case(reserved));
        if !is_name(name) || is_reserved || !is_value(value.as_bytes()) {
            return None;
        }

        Some(Self {
            name: name.to_owned(),
            literal: Secret::copy_of(value.as_bytes()),
            source: None,
        })
    }

    fn parse(name: &str, value: &str) -> Option<Self> {
        if value.is_empty() {
            return None;
        }
        let Some((literal, reference)) = value.split_once("${") else {
            return Self::literal(name, value);
        };

        let reference = reference.strip_suffix('}').filter(|rest| !rest.contains("${"))?;
        let source = match reference.split_once(':')? {
            ("file", path) => SecretSource::File(std::path::absolute(path).ok()?),
            ("env", name) if is_name(name) => SecretSource::Variable(name.to_owned()),
            _ => return None,
        };
        Some(Self { source: Some(source), ..Self::literal(name, literal)? })
    }

    pub(super) fn is_named(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }

    /// If this header selects a tenant, reads its value from the file or variable now and keeps it.
    /// A later credential reload then cannot send spooled records to another tenant.
    pub(super) fn pin_tenant(&mut self) -> Result<(), String> {
        if selects_tenant(&self.name) {
            self.literal = self.read()?.value;
            self.source = None;
        }
        Ok(())
    }

    /// Reads the current value.
    pub(crate) fn read(&self) -> Result<CustomHeader, String> {
        let name = self.name.clone();
        let literal = self.literal.expose();
        let secret = self.source.as_ref().map(SecretSource::read).transpose()?;
        let value = [literal, secret.as_ref().map_or(&[], Secret::expose)].concat();
        let value = Secret::new(Zeroizing::new(value));

        let mut secrets = Vec::from_iter(secret);
        if is_credential(&name) {
            // A server may quote the token without its scheme.
            let token = value.expose().splitn(2, |byte| *byte == b' ').last();
            secrets.extend(token.map(Secret::copy_of));
        }
        Ok(CustomHeader { name, value, secrets })
    }
}

/// Parses a list of headers such as `Name:value,Name:value`, or returns `None` if it is invalid. A
/// comma starts a new header only if `Name:` or `Name=` follows it, so values may contain commas.
pub(super) fn parse(text: &str) -> Option<Vec<HeaderTemplate>> {
    if text.contains(char::is_control) {
        return None;
    }

    let mut pairs: Vec<(&str, String)> = Vec::new();
    for part in text.split(',') {
        match part.split_once([':', '=']).filter(|(name, _)| is_name(name.trim())) {
            Some((name, value)) => pairs.push((name.trim(), value.to_owned())),
            None => {
                let (_, value) = pairs.last_mut()?;
                value.push(',');
                value.push_str(part);
            }
        }
    }

    let mut headers: Vec<HeaderTemplate> = Vec::new();
    for (name, value) in pairs {
        if headers.len() == HEADERS_MAX || headers.iter().any(|header| header.is_named(name)) {
            return None;
        }
        headers.push(HeaderTemplate::parse(name, value.trim())?);
    }
    Some(headers)
}

/// A token by RFC 9110, section 5.6.2.
fn is_name(name: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    (1..=256).contains(&name.len()) && name.bytes().all(is_legal)
}

fn is_value(value: &[u8]) -> bool {
    value.len() <= VALUE_BYTES_MAX && !value.iter().any(u8::is_ascii_control)
}
