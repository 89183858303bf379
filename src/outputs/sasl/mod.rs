//! The messages of the SASL mechanisms, without Kafka's framing or any I/O.
//!
//! [`Exchange`] is the client for PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and GSSAPI, and
//! [`Users`] the server for PLAIN. Secrets are held only by [`Secret`] and [`Users`], which neither
//! print them nor leave them in freed memory. No error contains a secret, and server messages have
//! a size limit.

use thiserror::Error;
use zeroize::Zeroizing;

mod exchange;
mod gssapi;
#[cfg(feature = "tls")]
mod scram;
mod secret;
#[cfg(feature = "receiver")]
mod users;

pub(crate) use exchange::{Credentials, Exchange};
pub(crate) use gssapi::{Gssapi, Initiator, Login};
#[cfg(feature = "tls")]
pub(crate) use scram::Hash;
pub(crate) use secret::Secret;
#[cfg(feature = "http")]
pub(in crate::outputs) use secret::joined;
#[cfg(feature = "receiver")]
pub(crate) use users::{Users, UsersError};

/// The name of the PLAIN mechanism, which is the only one that the receiver supports.
pub(crate) const PLAIN: &str = "PLAIN";

/// The number of random bytes in a client's SCRAM nonce.
pub(crate) const NONCE_BYTES: usize = 18;

/// What the client does next during SASL authentication.
#[derive(PartialEq, Eq)]
pub(crate) enum Step {
    Send(Zeroizing<Vec<u8>>),
    /// The next message comes from [`Exchange::poll`].
    Wait,
    Done,
}

/// Why the exchange failed. The connection must be closed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[cfg_attr(feature = "tls", expect(unreachable_pub, reason = "exported only without SCRAM"))]
pub enum SaslError {
    #[error("this build of logdrive has no SCRAM: build it with the feature `tls`")]
    #[cfg(not(feature = "tls"))]
    NotBuilt,
    /// A message is malformed or unexpected.
    #[error("malformed SASL message from the server: {0}")]
    Malformed(&'static str),
    /// The server's SCRAM iteration count is too low to be safe, or too high to compute quickly.
    #[error("the server requests {0} iterations of SCRAM; expected 4096 to 65536")]
    Iterations(u32),
    /// The server has sent a SCRAM error.
    #[error("the server refused the authentication")]
    Refused,
    /// The server has failed to prove that it knows the password.
    #[error("the server's SCRAM signature is invalid")]
    ServerProof,
    #[error("Kerberos: {0}")]
    Kerberos(String),
}
