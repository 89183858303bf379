//! The fixed credentials by which a server may tell one tenant from another, and their hash.
//!
//! | Credential | Part of the key |
//! |---|---|
//! | A header that holds a credential, or comes from a file or variable | Its value |
//! | A credential in the query | Its value |
//! | `sasl.token_file` | The token |
//! | A user name with a password, however they are sent | Only the name |
//! | What an issuer renews, such as an OAuth token or an AWS role | Nothing |
//!
//! A slot stores `SALT VALUES`, or `SALT VALUES PATHS` if a file holds a part. All are hexadecimal.
//! `VALUES` is the lower half of the SipHash-2-4 of the sorted parts, keyed with the salt. In
//! `PATHS`, each file's path replaces its content, so that a key that is rotated in its file stays
//! the same. Changing how they are computed would prevent the adoption of existing slots.

use std::fmt;
use std::hash::Hasher;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use zeroize::Zeroizing;

use crate::config::destination::Destination;
use crate::config::headers::{HeaderTemplate, SecretSource, is_credential};
use crate::config::percent::decode;
use crate::config::route::basic_user;
use crate::config::settings::Settings;
use crate::outputs::sasl::Secret;
use crate::primitives::sort;

/// The key of a destination, as it was when the client was opened.
#[derive(Clone, Debug)]
pub(crate) struct TenantKey {
    pub(crate) hash: KeyHash,
    /// `None` for the key of another process, of which only the hash is known.
    parts: Option<Vec<Part>>,
}

/// What a slot stores of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyHash {
    salt: u64,
    values: u32,
    paths: Option<u32>,
}

/// One credential. Both texts begin with its name.
#[derive(Clone, Debug)]
struct Part {
    value: Secret,
    /// Set if a file holds the value.
    path: Option<Secret>,
}

impl TenantKey {
    /// Returns the key of the `destination` that has these `settings`, if it has one.
    pub(super) fn of(settings: &Settings, destination: &Destination) -> Option<Self> {
        let mut parts = http_parts(settings);
        parts.extend(sasl_part(settings));
        if parts.is_empty() {
            return None;
        }

        // Slots that lie together share a salt, so that one command can select those of one key.
        let dir = settings.spool.dir.as_ref().or(settings.ring.dir.as_ref());
        let place = format!("{dir:?} {} {}", settings.client.name, destination.id());
        let salt = siphash(0, vec![place.as_bytes()]);
        Some(Self { hash: KeyHash::of(&parts, salt), parts: Some(parts) })
    }

    /// Returns whether `stored` is the hash of this key, or of an earlier content of its files.
    /// Returns true if that cannot be known.
    pub(crate) fn matches(&self, stored: KeyHash) -> bool {
        let own = match &self.parts {
            _ if self.hash.salt == stored.salt => self.hash,
            Some(parts) => KeyHash::of(parts, stored.salt),
            None => return true,
        };
        own.values == stored.values || (own.paths.is_some() && own.paths == stored.paths)
    }
}

impl From<KeyHash> for TenantKey {
    fn from(hash: KeyHash) -> Self {
        Self { hash, parts: None }
    }
}

impl KeyHash {
    fn of(parts: &[Part], salt: u64) -> Self {
        let hash = |text: fn(&Part) -> &Secret| {
            siphash(salt, parts.iter().map(|part| text(part).expose()).collect()) as u32
        };
        let has_file = parts.iter().any(|part| part.path.is_some());
        Self {
            salt,
            values: hash(|part| &part.value),
            paths: has_file.then(|| hash(|part| part.path.as_ref().unwrap_or(&part.value))),
        }
    }

    /// Parses what `Display` has written. Returns `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        let salt = u64::from_str_radix(words.next()?, 16).ok()?;
        let values = u32::from_str_radix(words.next()?, 16).ok()?;
        let paths = words.next().map(|word| u32::from_str_radix(word, 16)).transpose().ok()?;
        Some(Self { salt, values, paths })
    }

    /// Returns the text by which messages and `drain --key` name the key.
    pub fn id(self) -> String {
        format!("{:08x}", self.paths.unwrap_or(self.values))
    }
}

impl fmt::Display for KeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x} {:08x}", self.salt, self.values)?;
        self.paths.iter().try_for_each(|paths| write!(f, " {paths:08x}"))
    }
}

impl Part {
    fn new(name: &str, value: &[u8], file: Option<&Path>) -> Self {
        let text =
            |rest: &[u8]| Secret::new(Zeroizing::new([name.as_bytes(), b":", rest].concat()));
        Self { value: text(value), path: file.map(|path| text(path.as_os_str().as_bytes())) }
    }
}

fn http_parts(settings: &Settings) -> Vec<Part> {
    let headers = &settings.http.templates;
    let query = settings.http.request.query.split('&').filter_map(|pair| pair.split_once('='));

    // Such a user's name is in the destination's route, so the password adds nothing.
    let names = headers.iter().map(|header| header.name.as_str());
    let has_user = names.chain(query.clone().map(|(name, _)| name)).any(is_user);
    let counts = |name: &str| !has_user || !is_password(name);

    let mut parts = Vec::new();
    for header in headers.iter().filter(|header| counts(&header.name)) {
        parts.extend(header_part(header));
    }
    for (name, value) in query.filter(|(name, _)| is_credential(name) && counts(name)) {
        let value = Zeroizing::new(decode(value).unwrap_or_else(|_| value.to_owned()));
        parts.push(Part::new(&format!("?{name}"), value.as_bytes(), None));
    }
    parts
}

fn is_user(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.ends_with("user") || name.ends_with("username")
}

fn is_password(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.contains("passw") || name == "x-clickhouse-key"
}

fn header_part(header: &HeaderTemplate) -> Option<Part> {
    let name = header.name.to_ascii_lowercase();
    let (value, file) = match &header.source {
        None if !is_credential(&name) => return None,
        None | Some(SecretSource::Variable(_)) => (header.read().ok()?.value, None),
        Some(SecretSource::File(path)) => {
            (read_file(path, || Some(header.read().ok()?.value)), Some(path.as_path()))
        }
    };

    let user = basic_user(value.expose());
    Some(Part::new(&name, user.as_deref().unwrap_or(value.expose()), file))
}

fn sasl_part(settings: &Settings) -> Option<Part> {
    let sasl = &settings.sasl;
    if !sasl.has_secret() || sasl.token_url.is_some() {
        return None;
    }
    if let Some(user) = &sasl.username {
        return Some(Part::new("@user", user.as_bytes(), None));
    }

    let path = sasl.token_file.as_deref()?;
    let token = read_file(path, || SecretSource::File(path.to_owned()).read().ok());
    Some(Part::new("@token", token.expose(), Some(path)))
}

/// Returns what `read` gets from the file at `path`. Otherwise the path takes its place, as for a
/// file that appears later, or a pipe, which can be read only once.
fn read_file(path: &Path, read: impl FnOnce() -> Option<Secret>) -> Secret {
    let content = if path.is_file() { read() } else { None };
    content.unwrap_or_else(|| Secret::copy_of(path.as_os_str().as_bytes()))
}

/// The result does not depend on the order of the `texts`, none of which has a NUL.
fn siphash(salt: u64, mut texts: Vec<&[u8]>) -> u64 {
    #[expect(deprecated, reason = "its replacement may change from one Rust release to the next")]
    let mut hasher = std::hash::SipHasher::new_with_keys(salt, 0);

    sort::ascending(&mut texts);
    for text in texts {
        hasher.write(text);
        hasher.write(b"\0");
    }
    hasher.finish()
}

#[cfg(all(feature = "http", feature = "tls"))]
#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::config::{Adopter, Config};

    fn key(url: &str) -> Option<TenantKey> {
        Adopter::from(&Config::from_url(url).unwrap().settings().unwrap()).key
    }

    /// The two clients have different names, and so different salts.
    fn is_same(earlier: &str, later: &str) -> bool {
        let stored = key(&format!("https://h/t?name=a&{earlier}")).unwrap().hash;
        key(&format!("https://h/t?name=b&{later}")).unwrap().matches(stored)
    }

    #[test]
    fn a_key_is_what_may_select_a_tenant() {
        let login = "sasl.mechanism=PLAIN&sasl.password_variable";
        for (earlier, later, expected) in [
            ("http.headers=X-Api-Key:a", "http.headers=x-api-key:a", true),
            ("http.headers=X-Api-Key:a", "http.headers=X-Api-Key:b", false),
            ("http.headers=Key:a,Token:b", "http.headers=Token:b,Key:a", true),
            ("http.headers=X-Sign:${env:PATH}", "http.headers=X-Sign:${env:PATH}", true),
            ("http.headers=X-Sign:${env:PATH}", "http.headers=X-Sign:${env:CARGO}", false),
            ("api_key=a", "api_key=b", false),
            ("api_key=a&user=u&password=p", "api_key=a&user=u&password=q", true),
            // `u:p` and `u:q`.
            ("http.headers=Auth:Basic dTpw", "http.headers=Auth:Basic dTpx", true),
            // `a:` and `b:`, which have the key in place of a user.
            ("http.headers=Auth:Basic YTo=", "http.headers=Auth:Basic Yjo=", false),
            (&format!("{login}=P&sasl.username=u"), &format!("{login}=Q&sasl.username=u"), true),
            (&format!("{login}=P&sasl.username=u"), &format!("{login}=P&sasl.username=v"), false),
        ] {
            assert_eq!(is_same(earlier, later), expected, "{earlier}, then {later}");
        }
    }

    #[test]
    fn renewed_credentials_and_ordinary_headers_are_no_key() {
        for options in [
            "http.headers=X-Scope-OrgID:a,X-Env:b",
            "http.headers=X-ClickHouse-User:u,X-ClickHouse-Key:p",
            "sasl.mechanism=OAUTHBEARER&sasl.token_command=true",
            "sasl.mechanism=OAUTHBEARER&sasl.token_url=https://i/token&sasl.username=u\
             &sasl.password_variable=P",
        ] {
            assert!(key(&format!("https://h/t?{options}")).is_none(), "{options}");
        }
    }

    #[test]
    fn a_key_stays_the_same_if_its_file_changes_or_moves_but_not_both() {
        let dir = tempfile::tempdir().unwrap();
        for option in ["sasl.mechanism=OAUTHBEARER&sasl.token_file=@", "http.headers=Key:${file:@}"]
        {
            let in_file = |name: &str, content: &str| {
                let path = dir.path().join(name);
                fs::write(&path, content).unwrap();
                let option = option.replace('@', path.to_str().unwrap());
                key(&format!("https://h/t?{option}")).unwrap()
            };

            let stored = in_file("a", "old").hash;
            assert!(in_file("a", "new").matches(stored), "{option}");
            assert!(in_file("b", "old").matches(stored), "{option}");
            assert!(!in_file("b", "new").matches(stored), "{option}");
        }
    }

    #[test]
    fn the_golden_hash_is_read_and_matched() {
        let line = "0123456789abcdef 82a02b6f";
        let stored = KeyHash::parse(line).unwrap();
        assert_eq!(stored.to_string(), line);
        assert!(key("https://h/t?http.headers=X-Api-Key:production").unwrap().matches(stored));
    }
}
