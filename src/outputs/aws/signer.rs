//! The keys, and the signature of a canonical request.

use ring::{digest, hmac};

use crate::outputs::sasl::{Secret, joined};
use crate::primitives::clock::UtcMillis;

pub(super) const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// An access key. Each part has only visible ASCII characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Keys {
    pub(crate) id: String,
    pub(crate) secret: Secret,
    /// The session token of a temporary key.
    pub(crate) token: Option<Secret>,
}

/// Where a signature is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SigningScope {
    pub(crate) region: String,
    /// Whether `region` also applies to a host whose name has another.
    pub(crate) is_region_fixed: bool,
    pub(crate) service: String,
}

/// Signs with one access key.
#[derive(Clone, Debug)]
pub struct Signer {
    pub(crate) keys: Keys,
    pub(crate) scope: SigningScope,
    /// Returns the time in Unix milliseconds.
    pub(crate) clock: fn() -> i64,
}

impl Signer {
    /// Returns the current time, in the form `20261120T111555Z`.
    pub(super) fn stamp(&self) -> String {
        let time = UtcMillis((self.clock)()).to_string().replace(['-', ':'], "");
        format!("{time:.15}Z")
    }

    /// Returns the text that names the key and the scope of a signature.
    pub(super) fn credential(&self, stamp: &str) -> String {
        format!("{}/{}", self.keys.id, self.scope_at(stamp))
    }

    /// Returns the signature of the canonical request that consists of `lines`.
    pub(super) fn sign(&self, stamp: &str, lines: [&[u8]; 6]) -> String {
        let scope = self.scope_at(stamp);
        let request = zeroize::Zeroizing::new(lines.join(&b'\n'));
        let text = format!("{ALGORITHM}\n{stamp}\n{scope}\n{}", sha256(&request));

        let secret = joined(&[b"AWS4", self.keys.secret.expose()]);
        let mut key = hmac::Key::new(hmac::HMAC_SHA256, &secret);
        for part in scope.split('/') {
            key = hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
        }
        hex::encode(hmac::sign(&key, text.as_bytes()).as_ref())
    }

    fn scope_at(&self, stamp: &str) -> String {
        format!("{stamp:.8}/{}/{}/aws4_request", self.scope.region, self.scope.service)
    }
}

impl PartialEq for Signer {
    fn eq(&self, other: &Self) -> bool {
        self.keys == other.keys && self.scope == other.scope
    }
}

impl Eq for Signer {}

pub(super) fn sha256(bytes: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, bytes).as_ref())
}
