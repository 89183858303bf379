//! The events of a session. They own their data, so they outlive the buffer of the response.

use std::time::Duration;

use crate::outputs::kafka::client::error::SessionError;
use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::{ApiKey, metadata, produce};
use crate::primitives::sort;

/// An event that a Kafka session reports to the code that performs its I/O.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// The receiver has answered the Ends request that has this token.
    EndsAnswered {
        token: u64,
        is_stored: bool,
    },
    /// The broker has answered the Produce request with ends that has this token.
    EndsProduced {
        token: u64,
        answer: Answer,
    },
    /// The SASL session will expire soon. The caller should drain this connection and open another.
    Expiring,
    HeartbeatAnswered,
    /// A relay has the unanswered batches, and waits for its next hop.
    Held,
    Metadata(ClusterView),
    Produced(Produced),
    /// The broker has issued a producer ID.
    ProducerId {
        producer_id: i64,
        producer_epoch: i16,
    },
    /// The broker has refused a producer ID. After CLUSTER_AUTHORIZATION_FAILED, continue without
    /// idempotence; otherwise retry after a backoff.
    ProducerIdFailed(ErrorCode),
    /// The handshake is complete, so the session accepts requests.
    Ready,
}

/// The outcome of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Produced {
    /// The batch's [`ProduceRequest::token`](super::ProduceRequest::token).
    pub token: u64,
    pub outcome: Outcome,
    /// The throttle time in the broker's response, or zero. It is reported with only one batch per
    /// response. The session pauses its own output if necessary, so the caller need not.
    pub throttle: Duration,
}

/// How a batch's request ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The broker has returned a result for the batch. [`ErrorCode::verdict`] says what its error
    /// code means.
    Answered(Answer),
    /// The response covered other batches of the request, but not this one.
    Omitted,
    /// The batch was written with acks=0, so no response follows.
    Unconfirmed,
}

/// A broker's response for one batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub error: ErrorCode,
    /// Offset of the batch's first record; -1 for unknown.
    pub base_offset: i64,
    /// The invalid records, if the broker names them.
    pub record_errors: Vec<RecordFault>,
    /// The broker's error message.
    pub message: Option<String>,
    /// The partition's current leader, if the broker names it. It applies only if its epoch is
    /// newer.
    pub current_leader: Option<Leader>,
}

/// A record that the broker has rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordFault {
    /// The record's index in the batch, which is not checked against the record count.
    pub index: u32,
    pub message: Option<String>,
}

/// A new leader that a Produce response names (KIP-951).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub broker_id: i32,
    pub epoch: i32,
    /// The leader's address, if the response includes it.
    pub broker: Option<BrokerView>,
}

/// The brokers and the requested topics from a Metadata response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClusterView {
    /// The cluster ID, which Kafka 0.10.1 and later report.
    pub cluster_id: Option<String>,
    /// All live brokers.
    pub brokers: Vec<BrokerView>,
    pub topics: Vec<TopicView>,
}

/// A broker's ID and advertised address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BrokerView {
    pub id: i32,
    /// A host name or address, which is not validated.
    pub host: String,
    pub port: u16,
}

/// The metadata of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TopicView {
    pub name: String,
    /// The topic ID (Kafka 2.8 and later), which changes when the topic is recreated.
    pub id: Option<[u8; 16]>,
    /// The topic's error code. UNKNOWN_TOPIC_OR_PARTITION and LEADER_NOT_AVAILABLE can be
    /// temporary. An invalid name or a denied topic needs a configuration change.
    pub error: ErrorCode,
    /// The topic's partitions, sorted by index.
    pub partitions: Vec<PartitionView>,
}

/// The metadata of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartitionView {
    pub index: i32,
    /// The leader's broker ID, or `None` if the partition has no leader.
    pub leader: Option<i32>,
    /// The epoch of the partition's leader, or -1 if unknown.
    pub leader_epoch: i32,
    /// The partition's error code. REPLICA_NOT_AVAILABLE does not prevent writing.
    pub error: ErrorCode,
}

impl ClusterView {
    /// Validates and copies a Metadata response.
    pub(super) fn from_wire(response: &metadata::Response<'_>) -> Result<Self, SessionError> {
        let brokers = response
            .brokers
            .iter()
            .map(|broker| broker_view(broker.node_id, broker.host, broker.port));
        Ok(Self {
            cluster_id: response.cluster_id.map(str::to_owned),
            brokers: brokers.collect::<Option<_>>().ok_or(impossible("a port out of range"))?,
            topics: response.topics.iter().map(topic_view).collect::<Result<_, _>>()?,
        })
    }
}

impl Answer {
    /// Returns the error code and the broker's error message as one string.
    ///
    /// A broker can send a message for the batch and one for each invalid record. If all invalid
    /// records have the same message, it is used. Otherwise the batch's message is used.
    pub(crate) fn reason(&self) -> String {
        let mut of_records = self.record_errors.iter().map(|fault| &fault.message);
        let first = of_records.next().filter(|first| of_records.all(|other| other == *first));
        match first.and_then(Option::as_ref).or(self.message.as_ref()) {
            Some(message) => format!("{}: {message}", self.error),
            None => self.error.explained(),
        }
    }

    /// Validates and copies one partition of a Produce response.
    pub(super) fn from_wire(
        outcome: &produce::PartitionOutcome<'_>,
        endpoints: &[produce::NodeEndpoint<'_>],
    ) -> Result<Self, SessionError> {
        let record_errors = outcome.record_errors.iter().map(|fault| {
            let index = u32::try_from(fault.batch_index).ok()?;
            Some(RecordFault { index, message: fault.message.map(str::to_owned) })
        });
        let negative_index =
            SessionError::InvalidResponse { api: ApiKey::Produce, reason: "negative record index" };

        Ok(Self {
            error: outcome.error,
            base_offset: outcome.base_offset,
            record_errors: record_errors.collect::<Option<_>>().ok_or(negative_index)?,
            message: outcome.error_message.map(str::to_owned),
            current_leader: outcome.current_leader.map(|hint| Leader {
                broker_id: hint.leader_id,
                epoch: hint.leader_epoch,
                broker: endpoints
                    .iter()
                    .find(|endpoint| endpoint.node_id == hint.leader_id)
                    .and_then(|leader| broker_view(leader.node_id, leader.host, leader.port)),
            }),
        })
    }
}

fn topic_view(topic: &metadata::Topic<'_>) -> Result<TopicView, SessionError> {
    let mut partitions = Vec::with_capacity(topic.partitions.len());
    for partition in &topic.partitions {
        if partition.index < 0 {
            return Err(impossible("negative partition index"));
        }
        partitions.push(PartitionView {
            index: partition.index,
            leader: (partition.leader_id >= 0).then_some(partition.leader_id),
            leader_epoch: partition.leader_epoch,
            error: partition.error,
        });
    }

    sort::by_key(&mut partitions, |partition| partition.index);
    if partitions.windows(2).any(|pair| pair[0].index == pair[1].index) {
        return Err(impossible("duplicate partition"));
    }

    let id = Some(topic.id).filter(|id| *id != metadata::NO_TOPIC_ID);
    Ok(TopicView { name: topic.name.to_owned(), id, error: topic.error, partitions })
}

fn broker_view(id: i32, host: &str, port: i32) -> Option<BrokerView> {
    Some(BrokerView { id, host: host.to_owned(), port: u16::try_from(port).ok()? })
}

fn impossible(reason: &'static str) -> SessionError {
    SessionError::InvalidResponse { api: ApiKey::Metadata, reason }
}
