//! Why a session ended, and why a command was refused.

use std::time::Duration;

use thiserror::Error;

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::ApiKey;
use crate::outputs::kafka::wire::EncodeError;
use crate::outputs::kafka::wire::WireError;
use crate::outputs::kafka::wire::frame::FrameError;
use crate::outputs::sasl::SaslError;

/// Why the connection is of no use any more: close it, and treat what is in flight as in doubt.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum SessionError {
    /// The bytes cannot be cut into frames.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// A response is not what its request calls for.
    #[error("malformed response to {api:?}: {source}")]
    Malformed {
        /// The request that it answers.
        api: ApiKey,
        /// What is wrong.
        source: WireError,
    },
    /// Metadata was refused. Once no broker answers, the hosts of the URL are asked again.
    #[error("the metadata request failed: {0}")]
    MetadataRefused(ErrorCode),
    /// A response is too short for a correlation id.
    #[error("a response without a correlation id")]
    NoCorrelationId,
    /// A response to nothing, or not in the order of the requests.
    #[error("received response {received}, expected {}", Due(*expected))]
    UnexpectedResponse {
        /// The correlation id that came.
        received: i32,
        /// The one that was due; none if no request waits for a response.
        expected: Option<i32>,
    },
    /// A response is well-formed and cannot be true.
    #[error("invalid response to {api:?}: {reason}")]
    ImpossibleAnswer {
        /// The request that it answers.
        api: ApiKey,
        /// What cannot be.
        reason: &'static str,
    },
    /// A response did not come in time.
    #[error("no response to {api:?} within {timeout:?}")]
    RequestTimedOut {
        /// The request.
        api: ApiKey,
        /// The time that it had.
        timeout: Duration,
    },
    /// The broker does not speak a request that a producer needs, or in no version of ours.
    #[error("the broker supports no compatible version of {api:?}")]
    NotSupported {
        /// The request.
        api: ApiKey,
    },
    /// The broker offers no usable version of a SASL request.
    #[error("the server does not offer SASL; remove sasl.mechanism or enable SASL on the server")]
    NoSasl,
    /// The broker does not have the mechanism that we authenticate with.
    #[error("the broker does not support this sasl.mechanism; use one of: {offered}")]
    MechanismRefused {
        /// Those that it has, in its own words.
        offered: String,
    },
    /// The broker does not believe that we are who we say.
    #[error("the broker refused the authentication: {words}; check the sasl.* credentials")]
    AuthenticationFailed {
        /// Why, in its own words.
        words: String,
    },
    /// The mechanism's own messages went wrong.
    #[error(transparent)]
    Sasl(#[from] SaslError),
    /// A request of ours cannot be expressed.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The broker refused to tell which requests it speaks.
    #[error("the broker refused ApiVersions: {0}")]
    Refused(ErrorCode),
}

/// Why a command was not carried out; the session goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum CommandError {
    /// Versions are not negotiated yet: wait for `Event::Ready`.
    #[error("the session is not ready")]
    NotReady,
    /// The session has ended with an error.
    #[error("the session has ended")]
    Ended,
    /// The broker does not offer this request; without InitProducerId there is no idempotence.
    #[error("the broker does not offer {0:?}")]
    NotOffered(ApiKey),
    /// As many requests wait for their response as a session keeps.
    #[error("{0} requests are unanswered, which is the limit")]
    TooManyRequests(usize),
    /// The request cannot be expressed.
    #[error(transparent)]
    Encode(#[from] EncodeError),
}

/// The correlation id that was due, in words.
struct Due(Option<i32>);

impl std::fmt::Display for Due {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Some(correlation_id) => write!(f, "{correlation_id}"),
            None => f.write_str("none"),
        }
    }
}
