//! The errors of all sources of credentials.

use std::io;

use thiserror::Error;

use super::command::CommandError;
#[cfg(not(feature = "tls"))]
use crate::outputs::sasl::SaslError;
use crate::outputs::transport::private_file::Unreadable;
use crate::outputs::transport::tls::TlsError;

/// Why credentials could not be loaded. The message never contains a secret.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum CredentialsError {
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error("the environment variable `{0}` of sasl.password_variable is not set, or not UTF-8")]
    NoVariable(String),
    #[error("invalid secret from {0}: the first line must have 1 to 16384 bytes without NUL")]
    NoSecret(&'static str),
    /// The secret value of a configured HTTP header, or the proxy password, cannot be read. The
    /// first field says which of the two, and the second gives the cause.
    #[error("{0}: {1}")]
    Http(&'static str, String),
    #[error("sasl.token_command: {0}")]
    Command(#[from] CommandError),
    /// An issuer is unreachable or refuses. The text names it and the cause.
    #[error("{0}")]
    Issuer(String),
    #[error("{0} has not responded yet")]
    Silent(&'static str),
    #[error("cannot start the credential reload thread: {0}")]
    NoThread(io::Error),
    #[error("reading the credentials panicked")]
    Panicked,
    /// This build lacks the SASL mechanism.
    #[cfg(not(feature = "tls"))]
    #[error(transparent)]
    Sasl(#[from] SaslError),
}
