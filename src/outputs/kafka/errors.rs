//! Kafka's error codes, and what each one in a Produce response means for the batch.
//!
//! Owns the numbers, the names and the table of fates and actions; the actions are carried out
//! elsewhere. A code that is not in the table keeps its number. Invariant: an action that
//! renumbers a batch goes only with the fate "not appended" (I4).
//!
//! Sources: Java's `TransactionManager.canRetry` and `Sender`, librdkafka's
//! `rd_kafka_handle_Produce_error`, franz-go's `sink.handleReqRespBatch`.

use std::fmt;

macro_rules! error_codes {
    ($($variant:ident = $number:literal, $name:literal;)+) => {
        /// An error code of the protocol, as far as a producer or our receiver meets it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ErrorCode {
            $(#[doc = concat!("`", $name, "` (", $number, ").")] $variant,)+
            /// Any other number.
            Other(i16),
        }

        impl ErrorCode {
            /// Every code that has a name here, in the order of its number.
            pub const NAMED: &'static [ErrorCode] = &[$(ErrorCode::$variant,)+];

            /// The number on the wire.
            pub const fn number(self) -> i16 {
                match self {
                    $(ErrorCode::$variant => $number,)+
                    ErrorCode::Other(number) => number,
                }
            }

            /// Kafka's own name of the code; `UNLISTED` for one that is not in the table.
            pub const fn name(self) -> &'static str {
                match self {
                    $(ErrorCode::$variant => $name,)+
                    ErrorCode::Other(_) => "UNLISTED",
                }
            }
        }

        impl From<i16> for ErrorCode {
            fn from(number: i16) -> Self {
                match number {
                    $($number => ErrorCode::$variant,)+
                    other => ErrorCode::Other(other),
                }
            }
        }
    };
}

error_codes! {
    UnknownServerError = -1, "UNKNOWN_SERVER_ERROR";
    None = 0, "NONE";
    CorruptMessage = 2, "CORRUPT_MESSAGE";
    UnknownTopicOrPartition = 3, "UNKNOWN_TOPIC_OR_PARTITION";
    LeaderNotAvailable = 5, "LEADER_NOT_AVAILABLE";
    NotLeaderOrFollower = 6, "NOT_LEADER_OR_FOLLOWER";
    RequestTimedOut = 7, "REQUEST_TIMED_OUT";
    MessageTooLarge = 10, "MESSAGE_TOO_LARGE";
    NetworkException = 13, "NETWORK_EXCEPTION";
    CoordinatorLoadInProgress = 14, "COORDINATOR_LOAD_IN_PROGRESS";
    CoordinatorNotAvailable = 15, "COORDINATOR_NOT_AVAILABLE";
    NotCoordinator = 16, "NOT_COORDINATOR";
    InvalidTopic = 17, "INVALID_TOPIC_EXCEPTION";
    RecordListTooLarge = 18, "RECORD_LIST_TOO_LARGE";
    NotEnoughReplicas = 19, "NOT_ENOUGH_REPLICAS";
    NotEnoughReplicasAfterAppend = 20, "NOT_ENOUGH_REPLICAS_AFTER_APPEND";
    InvalidRequiredAcks = 21, "INVALID_REQUIRED_ACKS";
    TopicAuthorizationFailed = 29, "TOPIC_AUTHORIZATION_FAILED";
    ClusterAuthorizationFailed = 31, "CLUSTER_AUTHORIZATION_FAILED";
    InvalidTimestamp = 32, "INVALID_TIMESTAMP";
    UnsupportedSaslMechanism = 33, "UNSUPPORTED_SASL_MECHANISM";
    IllegalSaslState = 34, "ILLEGAL_SASL_STATE";
    UnsupportedVersion = 35, "UNSUPPORTED_VERSION";
    InvalidRequest = 42, "INVALID_REQUEST";
    UnsupportedForMessageFormat = 43, "UNSUPPORTED_FOR_MESSAGE_FORMAT";
    PolicyViolation = 44, "POLICY_VIOLATION";
    OutOfOrderSequenceNumber = 45, "OUT_OF_ORDER_SEQUENCE_NUMBER";
    DuplicateSequenceNumber = 46, "DUPLICATE_SEQUENCE_NUMBER";
    InvalidProducerEpoch = 47, "INVALID_PRODUCER_EPOCH";
    InvalidProducerIdMapping = 49, "INVALID_PRODUCER_ID_MAPPING";
    ConcurrentTransactions = 51, "CONCURRENT_TRANSACTIONS";
    SecurityDisabled = 54, "SECURITY_DISABLED";
    KafkaStorageError = 56, "KAFKA_STORAGE_ERROR";
    SaslAuthenticationFailed = 58, "SASL_AUTHENTICATION_FAILED";
    UnknownProducerId = 59, "UNKNOWN_PRODUCER_ID";
    ListenerNotFound = 72, "LISTENER_NOT_FOUND";
    FencedLeaderEpoch = 74, "FENCED_LEADER_EPOCH";
    UnknownLeaderEpoch = 75, "UNKNOWN_LEADER_EPOCH";
    UnsupportedCompressionType = 76, "UNSUPPORTED_COMPRESSION_TYPE";
    InvalidRecord = 87, "INVALID_RECORD";
    ThrottlingQuotaExceeded = 89, "THROTTLING_QUOTA_EXCEEDED";
    ProducerFenced = 90, "PRODUCER_FENCED";
    UnknownTopicId = 100, "UNKNOWN_TOPIC_ID";
    TransactionAbortable = 120, "TRANSACTION_ABORTABLE";
    RebootstrapRequired = 129, "REBOOTSTRAP_REQUIRED";
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name(), self.number())
    }
}

impl ErrorCode {
    /// The code, with what it means for who runs the application where its name does not say it.
    pub fn explained(self) -> String {
        let meaning = match self {
            Self::KafkaStorageError => "the server cannot store records; check its disk",
            Self::UnknownTopicOrPartition => {
                "the topic does not exist; create it or check its name"
            }
            Self::InvalidTopic => "the topic name is invalid",
            Self::TopicAuthorizationFailed => {
                "this user may not write to the topic; check its ACLs"
            }
            Self::NotEnoughReplicas | Self::NotEnoughReplicasAfterAppend => {
                "fewer replicas are in sync than min.insync.replicas requires"
            }
            _ => return self.to_string(),
        };
        format!("{self}: {meaning}")
    }
}

/// Whether this attempt appended the batch. An earlier attempt may have, whatever this one says:
/// the sender tracks that per batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fate {
    /// It certainly has not.
    NotAppended,
    /// It may have: send the same bytes again.
    PossiblyAppended,
    /// It has.
    Appended,
}

/// What to do with a batch, or beyond it, after an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Delivered: release its space.
    Acknowledge,
    /// Send the same bytes to the same partition again, after a backoff.
    RetrySame {
        /// Ask for metadata first: the leader may be another broker.
        refresh_metadata: bool,
    },
    /// The service asks for less: the same bytes to the same partition, after ever longer pauses.
    Throttle,
    /// The broker or the batch is at fault, the answer does not say which: the same bytes after
    /// pauses that grow. The batch is given up only where the broker took others for minutes
    /// meanwhile.
    Suspect,
    /// Check our own CRC of the batch: if it is right, send the same bytes once more, then look for
    /// the guilty records; else quarantine at once.
    VerifyChecksum,
    /// Split it in two and remember the lower limit.
    Split,
    /// Write the batch again without the records that the answer names.
    DropRecords,
    /// Write the batch again with the times of the records that the answer names clamped to now.
    ClampTimestamps,
    /// Write the batch again with another codec and remember it for the cluster.
    ReencodeCodec,
    /// The sequences are neither the next ones nor remembered: what is in doubt decides.
    AskEarlier,
    /// The sequence has a gap: drain, bump the epoch, renumber what was not appended.
    BumpEpoch,
    /// The producer id is of no use any more: drain, ask for a new one, renumber.
    NewProducerId,
    /// Go on without idempotence, and ask for it again later.
    DropIdempotence,
    /// Go on without idempotence in this topic.
    DropTopicIdempotence,
    /// Ask for the broker's versions anew, on a new connection.
    Renegotiate,
    /// Nothing can be written to this topic now: keep its batches, recheck slowly, tell the user.
    StopTopic,
    /// Nothing can be written to this target until its configuration changes: tell the user.
    StopTarget,
}

/// Fate and action of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Verdict {
    /// Whether the broker has the batch.
    pub fate: Fate,
    /// What to do.
    pub action: Action,
}

/// What some of the codes depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Circumstances {
    /// Whether the batch that was sent is compressed.
    pub is_compressed: bool,
    /// Whether it has a producer id and sequences.
    pub is_numbered: bool,
    /// The answer's log start offset; -1 for unknown.
    pub log_start_offset: i64,
}

impl ErrorCode {
    /// What this code in a Produce response means.
    pub const fn verdict(self, circumstances: Circumstances) -> Verdict {
        use Action::*;
        use Fate::*;
        const SAME: Action = RetrySame { refresh_metadata: false };
        const SAME_REFRESHED: Action = RetrySame { refresh_metadata: true };
        let (fate, action) = match self {
            ErrorCode::None | ErrorCode::DuplicateSequenceNumber => (Appended, Acknowledge),
            // With acks=all a batch is appended, then waits for the replicas: where the broker
            // loses the partition meanwhile, that is the answer, and the next leader may have the
            // batch.
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::KafkaStorageError
            | ErrorCode::NetworkException => (PossiblyAppended, SAME_REFRESHED),
            ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend => {
                (PossiblyAppended, SAME)
            }
            ErrorCode::LeaderNotAvailable
            | ErrorCode::ListenerNotFound
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::UnknownTopicId => (NotAppended, SAME_REFRESHED),
            ErrorCode::NotEnoughReplicas => (NotAppended, SAME),
            // Kafka never answers a batch with 44; Azure Event Hubs does where it is too busy.
            ErrorCode::ThrottlingQuotaExceeded | ErrorCode::PolicyViolation => {
                (NotAppended, Throttle)
            }
            ErrorCode::CorruptMessage => (NotAppended, VerifyChecksum),
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => (NotAppended, Split),
            ErrorCode::InvalidRecord => (NotAppended, DropRecords),
            ErrorCode::InvalidTimestamp => (NotAppended, ClampTimestamps),
            ErrorCode::UnsupportedCompressionType | ErrorCode::UnsupportedForMessageFormat => {
                (NotAppended, self.refused_format(circumstances))
            }
            ErrorCode::OutOfOrderSequenceNumber => (NotAppended, AskEarlier),
            // Without a log start offset the broker cannot tell "forgotten" from "never known".
            ErrorCode::UnknownProducerId if circumstances.log_start_offset == -1 => {
                (NotAppended, SAME)
            }
            ErrorCode::UnknownProducerId => (NotAppended, BumpEpoch),
            ErrorCode::InvalidProducerEpoch
            | ErrorCode::InvalidProducerIdMapping
            | ErrorCode::ProducerFenced
            | ErrorCode::TransactionAbortable => (NotAppended, NewProducerId),
            ErrorCode::ClusterAuthorizationFailed => (NotAppended, DropIdempotence),
            ErrorCode::UnsupportedVersion => (NotAppended, Renegotiate),
            ErrorCode::InvalidTopic | ErrorCode::TopicAuthorizationFailed => {
                (NotAppended, StopTopic)
            }
            ErrorCode::InvalidRequiredAcks
            | ErrorCode::IllegalSaslState
            | ErrorCode::SecurityDisabled => (NotAppended, StopTarget),
            ErrorCode::UnknownServerError
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
            | ErrorCode::UnsupportedSaslMechanism
            | ErrorCode::InvalidRequest
            | ErrorCode::ConcurrentTransactions
            | ErrorCode::SaslAuthenticationFailed
            | ErrorCode::RebootstrapRequired
            | ErrorCode::Other(_) => (PossiblyAppended, Suspect),
        };
        Verdict { fate, action }
    }

    /// What to change where the format of a batch is refused: Azure Event Hubs means the codec also
    /// with 43, a topic of Kafka's old format means the numbers.
    const fn refused_format(self, circumstances: Circumstances) -> Action {
        if circumstances.is_compressed {
            Action::ReencodeCodec
        } else if matches!(self, Self::UnsupportedForMessageFormat) && circumstances.is_numbered {
            Action::DropTopicIdempotence
        } else {
            Action::StopTopic
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Action::*;
    use super::Fate::*;
    use super::*;

    const CALM: Circumstances =
        Circumstances { is_compressed: true, is_numbered: true, log_start_offset: 0 };
    const SAME: Action = RetrySame { refresh_metadata: false };
    const SAME_REFRESHED: Action = RetrySame { refresh_metadata: true };

    /// Row by row what the sources above do; the numbers are the protocol's.
    const TABLE: &[(i16, Fate, Action)] = &[
        (0, Appended, Acknowledge),
        (-1, PossiblyAppended, Suspect),
        (2, NotAppended, VerifyChecksum),
        (3, PossiblyAppended, SAME_REFRESHED),
        (5, NotAppended, SAME_REFRESHED),
        (6, PossiblyAppended, SAME_REFRESHED),
        (7, PossiblyAppended, SAME),
        (10, NotAppended, Split),
        (13, PossiblyAppended, SAME_REFRESHED),
        (17, NotAppended, StopTopic),
        (18, NotAppended, Split),
        (19, NotAppended, SAME),
        (20, PossiblyAppended, SAME),
        (21, NotAppended, StopTarget),
        (29, NotAppended, StopTopic),
        (31, NotAppended, DropIdempotence),
        (32, NotAppended, ClampTimestamps),
        (34, NotAppended, StopTarget),
        (35, NotAppended, Renegotiate),
        (43, NotAppended, ReencodeCodec),
        (44, NotAppended, Throttle),
        (45, NotAppended, AskEarlier),
        (46, Appended, Acknowledge),
        (47, NotAppended, NewProducerId),
        (49, NotAppended, NewProducerId),
        (54, NotAppended, StopTarget),
        (56, PossiblyAppended, SAME_REFRESHED),
        (59, NotAppended, BumpEpoch),
        (72, NotAppended, SAME_REFRESHED),
        (74, NotAppended, SAME_REFRESHED),
        (75, NotAppended, SAME_REFRESHED),
        (76, NotAppended, ReencodeCodec),
        (87, NotAppended, DropRecords),
        (89, NotAppended, Throttle),
        (90, NotAppended, NewProducerId),
        (100, NotAppended, SAME_REFRESHED),
        (120, NotAppended, NewProducerId),
        // Codes that no Produce response should have, and one that nobody knows.
        (14, PossiblyAppended, Suspect),
        (15, PossiblyAppended, Suspect),
        (16, PossiblyAppended, Suspect),
        (33, PossiblyAppended, Suspect),
        (42, PossiblyAppended, Suspect),
        (51, PossiblyAppended, Suspect),
        (58, PossiblyAppended, Suspect),
        (129, PossiblyAppended, Suspect),
        (999, PossiblyAppended, Suspect),
    ];

    #[test]
    fn every_row_of_the_table_holds() {
        for (number, fate, action) in TABLE {
            let code = ErrorCode::from(*number);
            assert_eq!(code.verdict(CALM), Verdict { fate: *fate, action: *action }, "{code}");
        }
    }

    #[test]
    fn the_table_has_every_named_code_and_numbers_map_back() {
        for code in ErrorCode::NAMED {
            assert!(TABLE.iter().any(|(number, ..)| *number == code.number()), "{code}");
            assert_eq!(ErrorCode::from(code.number()), *code);
        }
        assert_eq!(TABLE.len(), ErrorCode::NAMED.len() + 1);
        assert_eq!(ErrorCode::from(999), ErrorCode::Other(999));
    }

    #[test]
    fn an_unknown_producer_without_a_log_start_is_only_a_retry() {
        let unknown = Circumstances { log_start_offset: -1, ..CALM };
        assert_eq!(ErrorCode::UnknownProducerId.verdict(unknown).action, SAME);
    }

    #[test]
    fn a_format_that_is_refused_is_first_the_codec_then_the_numbers_then_the_topic() {
        let plain = Circumstances { is_compressed: false, ..CALM };
        let unnumbered = Circumstances { is_numbered: false, ..plain };
        let code = ErrorCode::UnsupportedForMessageFormat;
        let actions = [CALM, plain, unnumbered].map(|of| code.verdict(of).action);
        assert_eq!(actions, [ReencodeCodec, DropTopicIdempotence, StopTopic]);
        // A batch without a codec cannot be refused for one.
        assert_eq!(ErrorCode::UnsupportedCompressionType.verdict(plain).action, StopTopic);
    }

    #[test]
    fn only_a_batch_that_was_not_appended_is_bound_anew() {
        for code in ErrorCode::NAMED {
            let Verdict { fate, action } = code.verdict(CALM);
            let same_binding =
                matches!(action, Acknowledge | RetrySame { .. } | Throttle | Suspect);
            assert!(same_binding || fate == NotAppended, "{code}");
        }
    }
}
