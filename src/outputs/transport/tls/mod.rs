//! TLS for a [`Socket`](crate::outputs::transport::Socket), using rustls.
//!
//! `material` reads the certificate and key files, and `config` turns them into a [`Connector`] or
//! [`Acceptor`]. `session` encrypts one connection, with the algorithms of `provider`, and
//! `verifier` and `client_verifier` have the rules for a server's and a client's certificate.
//! Without the `tls` feature, `absent` provides the same types, which cannot be constructed.
//!
//! Invariants:
//!
//! * Only TLS 1.2 and newer are allowed.
//! * Sessions are never resumed, so every connection verifies its peer.
//! * A stream that ends without `close_notify` is an error.
//! * Dropping a session writes nothing, so a forked child cannot end its parent's connections.
//!
//! The ciphers are AES-GCM and ChaCha20-Poly1305. The key exchange is the post-quantum hybrid
//! X25519MLKEM768, or X25519, P-256 or P-384. A peer's RSA key may have up to 8,192 bits.

use thiserror::Error;

use crate::outputs::transport::private_file::Unreadable;

#[cfg(not(feature = "tls"))]
mod absent;
#[cfg(feature = "tls")]
mod bundle;
#[cfg(feature = "tls")]
mod certificate;
#[cfg(feature = "tls")]
mod client_verifier;
#[cfg(feature = "tls")]
pub(crate) mod config;
#[cfg(feature = "tls")]
mod defect;
#[cfg(feature = "tls")]
pub(crate) mod explain;
#[cfg(feature = "tls")]
mod identity;
mod material;
#[cfg(feature = "tls")]
mod pem;
#[cfg(feature = "tls")]
mod provider;
#[cfg(feature = "tls")]
mod roots;
#[cfg(feature = "tls")]
mod session;
#[cfg(test)]
mod tests;
#[cfg(feature = "tls")]
mod verifier;

#[cfg(not(feature = "tls"))]
use absent as config;
#[cfg(not(feature = "tls"))]
use absent as session;

#[cfg(feature = "receiver")]
pub(crate) use config::Acceptor;
pub(crate) use config::Connector;
pub use material::Files;
#[cfg(feature = "tls")]
pub(crate) use material::Identity;
pub(crate) use material::Material;
pub(crate) use session::Session;

/// The limit on encrypted bytes that one connection buffers.
#[cfg(feature = "tls")]
pub(crate) const TLS_BUFFER_BYTES_MAX: usize = 256 << 10;

/// What error messages call the file of trusted CA certificates.
const AUTHORITIES: &str = "CA bundle";
const CERTIFICATE: &str = "certificate";
const KEY: &str = "key";

/// What a client checks in a server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// The name, and the CA against the CA file or, without one, the system's roots.
    Full,
    /// Like `Full`, but the system's roots are trusted beside the CA file.
    WithSystemRoots,
    /// The CA against the CA file, but not the name.
    WithoutName,
    /// Nothing.
    Off,
}

/// Why TLS could not be set up. The message never contains key material.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum TlsError {
    #[error("this build of logdrive has no TLS: build it with the feature `tls`")]
    NotBuilt,
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// A certificate or key is invalid.
    #[error("the {what} cannot be used: {reason}")]
    Unusable {
        /// The item that is invalid, such as the CA bundle, the certificate or the key.
        what: &'static str,
        reason: String,
    },
    #[error("the system has no trusted certificates: set tls.ca_file")]
    NoSystemRoots,
    #[error("invalid TLS server name `{0}`: expected a DNS name or an IP address")]
    ServerName(String),
}

impl TlsError {
    #[cfg(feature = "tls")]
    fn unusable(what: &'static str) -> impl Fn(String) -> Self {
        move |reason| Self::Unusable { what, reason }
    }
}
