//! The state of SASL authentication, which runs between version negotiation and the first
//! command.
//!
//! Each connection authenticates once. If the broker limits the session's lifetime (KIP-368),
//! `Event::Expiring` makes the sender replace the connection in time, so requests never interleave
//! with a re-authentication.

use std::sync::Arc;
use std::time::Duration;

use crate::outputs::kafka::client::versions::Versions;
use crate::outputs::sasl::{Credentials, Exchange, NONCE_BYTES};
use crate::primitives::ids::Moment;

/// A broker's error message is cut to this many characters.
const MESSAGE_CHARS_MAX: usize = 300;
/// The bounds of the pause between two polls for a message that another thread computes.
const POLL_PAUSE_MIN: Duration = Duration::from_millis(1);
const POLL_PAUSE_MAX: Duration = Duration::from_millis(100);

/// The SASL parameters of a session.
#[derive(Clone, Debug)]
pub(crate) struct Authentication {
    pub credentials: Arc<Credentials>,
    /// The server's host name.
    pub host: String,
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
    /// Set while the broker waits for a message that `exchange` does not have yet.
    pub(super) wait: Option<Wait>,
}

/// When to poll an exchange again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    since: Moment,
    pub(super) poll_at: Moment,
}

impl Wait {
    /// The pauses grow with the wait, so that a hanging KDC causes few wake-ups.
    pub(super) fn after(earlier: Option<Self>, now: Moment) -> Self {
        let since = earlier.map_or(now, |wait| wait.since);
        let pause = (now.since(since) / 4).clamp(POLL_PAUSE_MIN, POLL_PAUSE_MAX);
        Self { since, poll_at: now.after(pause) }
    }
}

/// Truncates a broker's text and escapes its control characters, so that it is safe to include in
/// an error message.
pub(super) fn printable(reason: &str) -> String {
    reason.chars().take(MESSAGE_CHARS_MAX).flat_map(char::escape_debug).collect()
}

#[cfg(test)]
mod tests;
