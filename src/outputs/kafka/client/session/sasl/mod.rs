//! The state of SASL authentication, which runs between version negotiation and the first
//! command.
//!
//! Each connection authenticates once. If the broker limits the session's lifetime (KIP-368),
//! `Event::Expiring` makes the sender replace the connection in time, so requests never interleave
//! with a re-authentication.

use std::sync::Arc;

use zeroize::Zeroizing;

use crate::outputs::kafka::client::versions::Versions;
use crate::outputs::sasl::{Credentials, Exchange, NONCE_BYTES};

/// A broker's error message is cut to this many characters.
const MESSAGE_CHARS_MAX: usize = 300;

/// The SASL parameters of a session.
#[derive(Clone, Debug)]
pub(crate) struct Authentication {
    pub credentials: Arc<Credentials>,
    /// Random bytes, fresh for each session.
    pub nonce: [u8; NONCE_BYTES],
    /// The percentage of the session's lifetime after which `Event::Expiring` is emitted. It is
    /// random, so that connections are not all renewed at once.
    pub renew_percent: u32,
}

/// A SASL authentication in progress, and the API versions to use once it succeeds.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) versions: Versions,
    pub(super) authenticate: i16,
    pub(super) exchange: Exchange,
    /// The client's first SASL message. It is held here until the broker has accepted the SASL
    /// mechanism, and is then sent.
    pub(super) first: Option<SecretMessage>,
}

/// A message with a secret, which `Debug` does not print.
pub(super) struct SecretMessage(pub(super) Zeroizing<Vec<u8>>);

impl std::fmt::Debug for SecretMessage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SecretMessage(..)")
    }
}

/// Truncates a broker's text and escapes its control characters, so that it is safe to include in
/// an error message.
pub(super) fn printable(reason: &str) -> String {
    reason.chars().take(MESSAGE_CHARS_MAX).flat_map(char::escape_debug).collect()
}

#[cfg(test)]
mod tests;
