//! SASL authentication, between version negotiation and the first command.
//!
//! Each connection authenticates once. If the broker limits the session's lifetime (KIP-368),
//! [`Event::Expiring`] makes the driver replace the connection in time, so requests never
//! interleave with a re-authentication.

use std::sync::Arc;
use std::time::Duration;

use zeroize::Zeroizing;

use crate::common::ids::Moment;
use crate::outputs::kafka::client::error::SessionError;
use crate::outputs::kafka::client::event::Event;
use crate::outputs::kafka::client::session::Kind;
use crate::outputs::kafka::client::session::Phase;
use crate::outputs::kafka::client::session::Session;
use crate::outputs::kafka::client::versions;
use crate::outputs::kafka::client::versions::Versions;
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::ApiKey;
use crate::outputs::kafka::wire::api_versions::ApiRange;
use crate::outputs::kafka::wire::sasl_authenticate;
use crate::outputs::kafka::wire::sasl_handshake;
use crate::outputs::sasl::Credentials;
use crate::outputs::sasl::Exchange;
use crate::outputs::sasl::NONCE_BYTES;
use crate::outputs::sasl::Step;

/// Our SaslHandshake versions. After version 0, messages would have no Kafka header.
const HANDSHAKE: (i16, i16) = (1, 1);
/// Our SaslAuthenticate versions. Version 0 reports no session lifetime.
const AUTHENTICATE: (i16, i16) = (0, 2);
/// A broker's error message is cut to this many characters.
const MESSAGE_CHARS_MAX: usize = 300;

/// The SASL parameters of a session.
#[derive(Clone, Debug)]
pub(crate) struct Authentication {
    pub credentials: Arc<Credentials>,
    /// Random bytes, fresh for each session.
    pub nonce: [u8; NONCE_BYTES],
    /// The percentage of the session's lifetime after which [`Event::Expiring`] is emitted. It is
    /// random, so that connections are not all renewed at once.
    pub renew_percent: u32,
}

/// An authentication in progress, and the versions to use after it.
#[derive(Debug)]
pub(super) struct Pending {
    versions: Versions,
    authenticate: i16,
    exchange: Exchange,
    /// The first message, which is sent once the broker has accepted the mechanism.
    first: Option<SecretMessage>,
}

/// A message with a secret, which `Debug` does not print.
pub(super) struct SecretMessage(Zeroizing<Vec<u8>>);

impl std::fmt::Debug for SecretMessage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secretly(..)")
    }
}

impl Session {
    /// Starts the SASL handshake, or makes the session ready if there are no credentials.
    pub(super) fn authenticate(
        &mut self,
        now: Moment,
        versions: Versions,
        offered: &[ApiRange],
    ) -> Result<(), SessionError> {
        let Some(authentication) = &self.options.authentication else {
            self.phase = Phase::Ready(versions);
            self.events.push_back(Event::Ready);
            return Ok(());
        };
        let common =
            |api, ours| versions::highest_common(offered, api, ours).ok_or(SessionError::NoSasl);
        let handshake = common(ApiKey::SaslHandshake, HANDSHAKE)?;
        let authenticate = common(ApiKey::SaslAuthenticate, AUTHENTICATE)?;
        let Authentication { credentials, nonce, .. } = authentication;
        let mechanism = credentials.mechanism();
        let (exchange, first) = Exchange::start(credentials, nonce);
        let first = Some(SecretMessage(first));
        let pending = Pending { versions, authenticate, exchange, first };
        self.phase = Phase::Authenticating(Box::new(pending));
        let request = sasl_handshake::Request { mechanism };
        self.queue_request(now, handshake, Kind::SaslHandshake, |writer| request.encode(writer))?;
        Ok(())
    }

    /// Handles the SaslHandshake response.
    pub(super) fn handle_sasl_handshake(
        &mut self,
        now: Moment,
        response: &sasl_handshake::Response<'_>,
    ) -> Result<(), SessionError> {
        let Phase::Authenticating(pending) = &mut self.phase else { return Ok(()) };
        if response.error != ErrorCode::None {
            return Err(SessionError::MechanismRefused {
                offered: printable(&response.mechanisms.join(", ")),
            });
        }
        match pending.first.take() {
            Some(SecretMessage(first)) => self.send_sasl(now, &first),
            None => Ok(()),
        }
    }

    /// Handles a SaslAuthenticate response.
    pub(super) fn handle_sasl_step(
        &mut self,
        now: Moment,
        response: &sasl_authenticate::Response<'_>,
    ) -> Result<(), SessionError> {
        if response.error != ErrorCode::None {
            let reason = response.error_message.unwrap_or("no reason given");
            return Err(SessionError::AuthenticationFailed { reason: printable(reason) });
        }
        let Phase::Authenticating(pending) = &mut self.phase else { return Ok(()) };
        match pending.exchange.answer(response.message)? {
            Step::Send(message) => self.send_sasl(now, &message),
            Step::Done => {
                self.phase = Phase::Ready(pending.versions);
                self.events.push_back(Event::Ready);
                let lifetime = u64::try_from(response.session_lifetime_ms).unwrap_or(0);
                if let Some(authentication) = &self.options.authentication
                    && lifetime > 0
                {
                    let percent = u64::from(authentication.renew_percent.min(100));
                    let renew = Duration::from_millis(lifetime / 100 * percent);
                    self.expires_at = Some(now.after(renew));
                }
                Ok(())
            }
        }
    }

    fn send_sasl(&mut self, now: Moment, message: &[u8]) -> Result<(), SessionError> {
        let Phase::Authenticating(pending) = &self.phase else { return Ok(()) };
        let version = pending.authenticate;
        let request = sasl_authenticate::Request { message };
        self.queue_request(now, version, Kind::SaslAuthenticate, |writer| {
            request.encode(version, writer)
        })?;
        Ok(())
    }
}

/// Truncates and escapes a broker's text for use in our messages.
fn printable(reason: &str) -> String {
    reason.chars().take(MESSAGE_CHARS_MAX).flat_map(char::escape_debug).collect()
}

#[cfg(test)]
mod tests;
