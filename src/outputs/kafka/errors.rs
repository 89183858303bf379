//! Kafka's error codes, and what each one in a Produce response means for the batch.
//!
//! Unlisted codes keep their numbers. An action that gives a batch new sequence numbers is only
//! ever paired with [`Fate::NotAppended`], because the broker could not detect the duplicate
//! otherwise.
//!
//! Sources: Java's `TransactionManager.canRetry` and `Sender`, librdkafka's
//! `rd_kafka_handle_Produce_error`, franz-go's `sink.handleReqRespBatch`.
//!
//! Change the list below together with [`ErrorCode::verdict`].
//!
//! # What the sender does
//!
//! Retries back off from 100 ms to 1 s, unless an item says otherwise. Limits on size and age that
//! logdrive learns from errors expire after `metadata.age_max`.
//!
//! * UNKNOWN_TOPIC_OR_PARTITION (3), LEADER_NOT_AVAILABLE (5), NOT_LEADER_OR_FOLLOWER (6),
//!   NETWORK_EXCEPTION (13), KAFKA_STORAGE_ERROR (56), 9, 72, 74, 75, 100: refreshes the metadata,
//!   and retries on the leader.
//! * REQUEST_TIMED_OUT (7), NOT_ENOUGH_REPLICAS (19, 20), a lost connection: retries on the same
//!   partition, in order.
//! * POLICY_VIOLATION (44), THROTTLING_QUOTA_EXCEEDED (89): retries, backing off from 1 s to 10 s.
//! * INVALID_TOPIC_EXCEPTION (17), TOPIC_AUTHORIZATION_FAILED (29), 21, 34, 54: suspends the topic,
//!   with one batch every 5 s.
//! * MESSAGE_TOO_LARGE (10), RECORD_LIST_TOO_LARGE (18): splits the batch, and limits the topic's
//!   batches to half its size, as measured with the topic's usual compression. If a single record
//!   is too large, drops it and leaves the limit as it is.
//! * INVALID_RECORD (87), as for a record without a key in a compacted topic: drops the records
//!   that the broker names, or finds them by halving the batch.
//! * CORRUPT_MESSAGE (2): checks the stored batch and retries once. Then as for 87.
//! * INVALID_TIMESTAMP (32): sets future timestamps to the current time, and retries. If that
//!   fails, it does so with all timestamps, then sends none, and finally proceeds as for 87. Later
//!   batches of that age are rewritten at once. The header `logdrive.time_ms` keeps the original.
//! * UNSUPPORTED_COMPRESSION_TYPE (76), UNSUPPORTED_FOR_MESSAGE_FORMAT (43): falls back to gzip and
//!   then to no compression, until the process exits, and splits batches that then exceed
//!   `batch.bytes_max`. If 43 persists, sends that topic without idempotence. If that fails too,
//!   suspends the topic.
//! * OUT_OF_ORDER_SEQUENCE_NUMBER (45), DUPLICATE_SEQUENCE_NUMBER (46): if an earlier attempt may
//!   be stored, resends the following batches, and counts the batch as delivered if one is
//!   acknowledged. Otherwise retries with new sequence numbers.
//! * UNKNOWN_PRODUCER_ID (59): retries with new sequence numbers.
//! * INVALID_PRODUCER_EPOCH (47), 49, 90, 120: retries with a new producer ID.
//! * CLUSTER_AUTHORIZATION_FAILED (31): warns, and continues without idempotence. Asks for a
//!   producer ID again every 5 minutes.
//! * UNSUPPORTED_VERSION (35): reconnects, and negotiates the versions again.
//! * UNKNOWN_SERVER_ERROR (-1), any other code: retries, backing off to 10 s. If a batch fails 20
//!   times while the broker accepts others in between, drops it. A batch that was merged from
//!   several is split instead.
//!
//! A request for a producer ID can fail too:
//!
//! * 31, 35, 42 or 43, or the broker lacks InitProducerId: warns, and continues without
//!   idempotence. After an error, asks again every 5 minutes.
//! * Any other: asks again. Records wait, and a warning names the error.
//!
//! # Duplicates and order
//!
//! docs/kafka.md lists the usual causes of duplicates. These are the rare ones:
//!
//! * The client crashes while its disk fails, or the broker revokes the producer ID.
//! * The topic is recreated, or its `max.message.bytes` is lowered, while a batch is
//!   unacknowledged.
//! * A service answers a repeated batch with error 46 instead of acknowledging it.
//!
//! The records of a key keep their order across restarts if `spool.order` is `strict`, and a single
//! process recovers all earlier runs. They can still be reordered if the broker expires the
//! producer ID, if the topic is recreated, or if the spools of 16 dead processes wait for a blocked
//! partition.
//!
//! A batch without keys that is not in the send log at a crash, or that a failing partition returns
//! to the backlog, may go to another partition. It can then follow later records there.

use std::fmt;

macro_rules! error_codes {
    ($($variant:ident = $number:literal, $name:literal;)+) => {
        /// The Kafka error codes that a producer or our receiver needs to distinguish.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ErrorCode {
            $(#[doc = concat!("`", $name, "` (", $number, ").")] $variant,)+
            /// A Kafka error code that has no variant of its own in `ErrorCode`.
            Other(i16),
        }

        impl ErrorCode {
            /// Every `ErrorCode` variant except `Other`, in ascending order of Kafka's numeric
            /// code.
            pub const NAMED: &'static [ErrorCode] = &[$(ErrorCode::$variant,)+];

            /// Returns the code's number in Kafka's protocol.
            pub const fn number(self) -> i16 {
                match self {
                    $(ErrorCode::$variant => $number,)+
                    ErrorCode::Other(number) => number,
                }
            }

            /// Returns Kafka's name for the code, or `UNLISTED`.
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
    ReplicaNotAvailable = 9, "REPLICA_NOT_AVAILABLE";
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
    /// Formats the code, with an explanation for operators if its name is not enough.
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

    /// Whether this response to InitProducerId means that the client may not use idempotence, or
    /// that the service lacks it. Asking again soon would get the same response.
    pub(crate) const fn denies_producer_id(self) -> bool {
        matches!(
            self,
            Self::ClusterAuthorizationFailed
                | Self::UnsupportedVersion
                | Self::InvalidRequest
                | Self::UnsupportedForMessageFormat
        )
    }
}

/// Whether the broker appended a batch to its log in the attempt that a response answers. An
/// earlier attempt may have appended it regardless, which the sender tracks per batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fate {
    NotAppended,
    PossiblyAppended,
    Appended,
}

/// What the producer should do after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Count the batch as delivered.
    Acknowledge,
    /// Send the same bytes to the same partition again, after a backoff.
    RetrySame {
        /// Whether to refresh the metadata first, because the leader may have changed.
        refresh_metadata: bool,
    },
    /// Retry with a longer backoff, because the service is overloaded.
    Throttle,
    /// Retry after a backoff. The error does not show whether the broker or the batch is the cause,
    /// so the batch is dropped only if it keeps failing for minutes while others succeed.
    Suspect,
    /// The broker reports that the batch is corrupt. Verify the stored copy and send it once more.
    /// If the broker rejects it again, treat it as a batch that contains invalid records.
    VerifyChecksum,
    /// Split the batch in two, and remember the lower size limit.
    Split,
    /// Rebuild the batch without the records that the response names.
    DropRecords,
    /// The broker does not accept the records' timestamps. Rebuild the batch with timestamps that
    /// are limited to or replaced by the current time, or as a last resort with none.
    ClampTimestamps,
    /// The broker does not accept the compression codec. Rebuild the batch with another one, and
    /// remember not to use the refused codec for this cluster.
    ReencodeCodec,
    /// The broker expected a different sequence number. An earlier batch may have failed, so what
    /// to do with this batch depends on the outcomes of the producer's other batches in flight.
    ResolveOutOfOrder,
    /// The broker has forgotten the producer: start a new epoch, and give the batches new sequence
    /// numbers.
    BumpEpoch,
    /// The producer ID is invalid: request a new one, and give the batches new sequence numbers.
    NewProducerId,
    /// The client is not authorized to use idempotence. Send batches without a producer ID, and
    /// request a new ID later.
    DropIdempotence,
    /// Continue without idempotence for this topic.
    DropTopicIdempotence,
    /// Negotiate the API versions again, on a new connection.
    Renegotiate,
    /// The topic cannot be written until its configuration or permissions change. Report the error,
    /// keep the topic's batches and retry occasionally.
    StopTopic,
    /// No topic can be written until the configuration changes. Report the error, keep the batches
    /// and retry occasionally.
    StopTarget,
}

/// What a Kafka error code in a Produce response implies: whether the broker has stored the batch,
/// and what the sender should do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Verdict {
    pub fate: Fate,
    pub action: Action,
}

/// The facts about a batch and its response on which the meaning of some codes depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErrorContext {
    /// Whether the batch that was sent is compressed.
    pub is_compressed: bool,
    /// Whether the batch has a producer ID and sequence numbers.
    pub is_numbered: bool,
}

impl ErrorCode {
    /// Returns what this code in a Produce response means for the batch, and what to do next.
    pub const fn verdict(self, context: ErrorContext) -> Verdict {
        use Action::*;
        use Fate::*;
        const SAME: Action = RetrySame { refresh_metadata: false };
        const SAME_REFRESHED: Action = RetrySame { refresh_metadata: true };

        let (fate, action) = match self {
            ErrorCode::None => (Appended, Acknowledge),
            // With acks=all, the leader appends a batch and then waits for its replicas. If it
            // loses the partition meanwhile, it returns one of these errors, and the next leader
            // may have the batch.
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::ReplicaNotAvailable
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
            // Kafka never returns POLICY_VIOLATION for a batch; Azure Event Hubs does when it is
            // busy.
            ErrorCode::ThrottlingQuotaExceeded | ErrorCode::PolicyViolation => {
                (NotAppended, Throttle)
            }
            ErrorCode::CorruptMessage => (NotAppended, VerifyChecksum),
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => (NotAppended, Split),
            ErrorCode::InvalidRecord => (NotAppended, DropRecords),
            ErrorCode::InvalidTimestamp => (NotAppended, ClampTimestamps),
            ErrorCode::UnsupportedCompressionType | ErrorCode::UnsupportedForMessageFormat => {
                (NotAppended, self.refused_format(context))
            }
            ErrorCode::OutOfOrderSequenceNumber => (NotAppended, ResolveOutOfOrder),
            // Like every error, this one does not say that the replicas have the batch.
            ErrorCode::DuplicateSequenceNumber => (NotAppended, ResolveOutOfOrder),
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

    /// Chooses the action after the broker has refused a batch's codec or message format.
    ///
    /// UNSUPPORTED_FOR_MESSAGE_FORMAT is ambiguous: Azure Event Hubs returns it for an unsupported
    /// codec, and Kafka for sequence numbers on a topic with an old message format. So a compressed
    /// batch changes its codec first, and only an uncompressed one gives up idempotence.
    const fn refused_format(self, context: ErrorContext) -> Action {
        if context.is_compressed {
            Action::ReencodeCodec
        } else if matches!(self, Self::UnsupportedForMessageFormat) && context.is_numbered {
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

    const CONTEXT: ErrorContext = ErrorContext { is_compressed: true, is_numbered: true };
    const SAME: Action = RetrySame { refresh_metadata: false };
    const SAME_REFRESHED: Action = RetrySame { refresh_metadata: true };

    /// The expected verdict for each error code number, according to the clients that the module
    /// documentation cites.
    const TABLE: &[(i16, Fate, Action)] = &[
        (0, Appended, Acknowledge),
        (-1, PossiblyAppended, Suspect),
        (2, NotAppended, VerifyChecksum),
        (3, PossiblyAppended, SAME_REFRESHED),
        (5, NotAppended, SAME_REFRESHED),
        (6, PossiblyAppended, SAME_REFRESHED),
        (7, PossiblyAppended, SAME),
        (9, PossiblyAppended, SAME_REFRESHED),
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
        (45, NotAppended, ResolveOutOfOrder),
        (46, NotAppended, ResolveOutOfOrder),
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
        // Codes that no Produce response should have, and an unassigned one.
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
    fn each_error_code_has_the_expected_verdict() {
        for (number, fate, action) in TABLE {
            let code = ErrorCode::from(*number);
            assert_eq!(code.verdict(CONTEXT), Verdict { fate: *fate, action: *action }, "{code}");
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
    fn a_refused_format_changes_the_codec_then_drops_idempotence_then_stops_the_topic() {
        let plain = ErrorContext { is_compressed: false, ..CONTEXT };
        let unnumbered = ErrorContext { is_numbered: false, ..plain };
        let code = ErrorCode::UnsupportedForMessageFormat;
        let actions = [CONTEXT, plain, unnumbered].map(|of| code.verdict(of).action);
        assert_eq!(actions, [ReencodeCodec, DropTopicIdempotence, StopTopic]);
        // A batch without a codec cannot be refused for one.
        assert_eq!(ErrorCode::UnsupportedCompressionType.verdict(plain).action, StopTopic);
    }

    #[test]
    fn only_a_batch_that_was_not_appended_gets_new_sequence_numbers() {
        for code in ErrorCode::NAMED {
            let Verdict { fate, action } = code.verdict(CONTEXT);
            let keeps_sequence =
                matches!(action, Acknowledge | RetrySame { .. } | Throttle | Suspect);
            assert!(keeps_sequence || fate == NotAppended, "{code}");
        }
    }
}
