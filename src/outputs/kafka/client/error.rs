//! Why a session ended, and why a command was refused.

use std::time::Duration;

use thiserror::Error;

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::frame::FrameError;
use crate::outputs::kafka::wire::{ApiKey, EncodeError, WireError};
use crate::outputs::sasl::SaslError;

/// An error that ends a session. The connection must be closed, and it is unknown whether the
/// broker has stored the batches in flight.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum SessionError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("malformed response to {api:?}: {source}")]
    Malformed { api: ApiKey, source: WireError },
    /// The broker has failed a Metadata request as a whole. If no broker provides metadata, the
    /// sender bootstraps from the URL's hosts again.
    #[error("the metadata request failed: {0}")]
    MetadataRefused(ErrorCode),
    #[error("a response without a correlation id")]
    NoCorrelationId,
    /// A response is unsolicited or out of order.
    #[error("received response {received}, expected {}", Due(*expected))]
    UnexpectedResponse {
        /// The correlation ID of the response.
        received: i32,
        /// The oldest unanswered request's correlation ID, if there is one.
        expected: Option<i32>,
    },
    /// A response is well-formed, but its contents are invalid.
    #[error("invalid response to {api:?}: {reason}")]
    InvalidResponse { api: ApiKey, reason: &'static str },
    #[error("no response to {api:?} within {timeout:?}")]
    RequestTimedOut { api: ApiKey, timeout: Duration },
    #[error("the broker supports no compatible version of {api:?}")]
    NotSupported { api: ApiKey },
    /// The broker offers no usable version of a SASL request.
    #[error("the server does not offer SASL; remove sasl.mechanism or enable SASL on the server")]
    NoSasl,
    #[error("the broker does not support this sasl.mechanism; use one of: {offered}")]
    MechanismRefused {
        /// The names of the SASL mechanisms that the broker supports, for the error message.
        offered: String,
    },
    #[error("the broker refused the authentication: {reason}; check the sasl.* credentials")]
    AuthenticationFailed {
        /// The broker's error message.
        reason: String,
    },
    #[error(transparent)]
    Sasl(#[from] SaslError),
    #[error(transparent)]
    Encode(#[from] EncodeError),
    #[error("the broker refused ApiVersions: {0}")]
    Refused(ErrorCode),
}

/// Why a session refused to queue a request. The session is unaffected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum CommandError {
    /// Versions are not negotiated yet: wait for `Event::Ready`.
    #[error("the session is not ready")]
    NotReady,
    /// The session has ended with an error.
    #[error("the session has ended")]
    Ended,
    /// The broker does not support this API. Without InitProducerId, idempotence is unavailable.
    #[error("the broker does not offer {0:?}")]
    NotOffered(ApiKey),
    #[error("{0} requests are unanswered, which is the limit")]
    TooManyRequests(usize),
    #[error(transparent)]
    Encode(#[from] EncodeError),
}

/// Displays the correlation ID that the next response should have, if any, in an error message.
struct Due(Option<i32>);

impl std::fmt::Display for Due {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Some(correlation_id) => write!(f, "{correlation_id}"),
            None => f.write_str("none"),
        }
    }
}
