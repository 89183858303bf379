//! Why a request to Kafka has failed, and whether to repeat it.

use logdrive::internals::cli::kafka::{ErrorCode, WireError};

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// A restart or a change of leader may be the cause.
    #[error("{0}")]
    Retriable(String),
    #[error("{0}")]
    Fatal(String),
}

impl Failure {
    /// Fails unless `code` is NONE.
    pub(super) fn check(code: ErrorCode) -> Result<(), Self> {
        match code {
            ErrorCode::None => Ok(()),
            ErrorCode::TopicAuthorizationFailed => Err(Self::Fatal(format!(
                "{code}: this user may not read the topic; grant Read access to it, or start a \
                 receiver with --readers, --sasl-readers or --consumers"
            ))),
            ErrorCode::InvalidTopic | ErrorCode::UnsupportedCompressionType => {
                Err(Self::Fatal(code.explained()))
            }
            ErrorCode::UnknownTopicOrPartition => {
                Err(Self::Retriable("the topic does not exist; check its name".to_owned()))
            }
            _ => Err(Self::Retriable(code.to_string())),
        }
    }

    pub(super) fn in_partition(self, index: usize) -> Self {
        match self {
            Self::Retriable(cause) => Self::Retriable(format!("partition {index}: {cause}")),
            Self::Fatal(cause) => Self::Fatal(format!("partition {index}: {cause}")),
        }
    }
}

impl From<WireError> for Failure {
    fn from(error: WireError) -> Self {
        Self::Fatal(format!("a broker's response is malformed: {error}"))
    }
}
