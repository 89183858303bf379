//! Produce (0), versions 3-12: append record batches.
//!
//! A client never copies batches: [`RequestHead`] writes the bytes in front of each one, and
//! [`request_tail`] follows the last. A server borrows the batches from the frame.

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::{ApiKey, EncodeError, Reader, RequestHeader, WireError, Writer};

const API: ApiKey = ApiKey::Produce;

/// The fields of a Produce request, without the bytes of its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestHead<'a> {
    /// An ID that the response echoes, so that it can be matched with this request.
    pub correlation_id: i32,
    /// Identifies the client in the broker's logs and quotas.
    pub client_id: &'a str,
    /// The acknowledgement to wait for: -1 for all in-sync replicas, 1 for the leader only, or 0
    /// for no response.
    pub acks: i16,
    /// How long the broker may wait for replicas.
    pub timeout_ms: i32,
    /// The batches: at least one, grouped by topic, at most one per partition.
    pub batches: &'a [BatchHead<'a>],
}

/// Destination and size of one batch of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHead<'a> {
    /// The name of the destination topic.
    pub topic: &'a str,
    /// The index of the destination partition.
    pub partition: i32,
    /// The length of the batch, including its 61-byte header.
    pub batch_bytes: u32,
}

impl RequestHead<'_> {
    /// Appends the request to `out`, leaving out the batches themselves so that they need not be
    /// copied. Returns the offset in `out` at which each batch belongs. The caller must send each
    /// batch at its offset, and `request_tail` after the last one.
    pub fn encode(&self, version: i16, out: &mut Vec<u8>) -> Result<Vec<usize>, EncodeError> {
        let mut writer = Writer::frame(out);
        RequestHeader {
            api_key: API.number(),
            api_version: version,
            correlation_id: self.correlation_id,
            client_id: Some(self.client_id),
        }
        .encode(&mut writer);
        let transactional_id = None;
        writer.nullable_string(transactional_id);
        writer.i16(self.acks);
        writer.i32(self.timeout_ms);

        let topics = self.batches.chunk_by(|one, next| one.topic == next.topic);
        writer.length(Some(topics.clone().count()));
        let mut positions = Vec::with_capacity(self.batches.len());
        'topics: for batches in topics {
            writer.string(batches[0].topic);
            writer.length(Some(batches.len()));
            for batch in batches {
                writer.i32(batch.partition);
                writer.length(Some(batch.batch_bytes as usize));
                positions.push(writer.position());

                // `request_tail` ends the last partition and the last topic.
                let is_last_batch = positions.len() == self.batches.len();
                if is_last_batch {
                    break 'topics;
                }
                writer.no_tags();
            }
            writer.no_tags();
        }

        let bytes: u64 = self.batches.iter().map(|batch| u64::from(batch.batch_bytes)).sum();
        writer.finish(bytes + request_tail(version).len() as u64)?;
        Ok(positions)
    }
}

/// Returns the bytes that follow the last batch of a Produce request. In flexible versions these
/// are the empty tagged fields of the partition, topic and request; otherwise there are none.
pub const fn request_tail(version: i16) -> &'static [u8] {
    if API.is_flexible(version) { &[0, 0, 0] } else { &[] }
}

/// A Produce request as a server decodes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// The transactional ID, or `None` for a producer without transactions.
    pub transactional_id: Option<&'a str>,
    /// The acknowledgement to wait for: -1 for all in-sync replicas, 1 for the leader only, or 0
    /// for no response.
    pub acks: i16,
    /// How long the broker may wait for replicas.
    pub timeout_ms: i32,
    /// The batches to append, by topic.
    pub topics: Vec<TopicData<'a>>,
}

/// The batches that a Produce request appends to one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicData<'a> {
    /// The topic name, which is not validated.
    pub name: &'a str,
    /// The batches to append, by partition.
    pub partitions: Vec<PartitionData<'a>>,
}

/// The batch that a Produce request appends to one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionData<'a> {
    /// The index of the partition, which is not validated.
    pub index: i32,
    /// The record batch, borrowed from the request's bytes and not validated.
    pub records: Option<&'a [u8]>,
}

impl<'a> Request<'a> {
    /// Reads the body.
    pub fn decode(version: i16, reader: &mut Reader<'a>) -> Result<Self, WireError> {
        reader.set_flexible(API.is_flexible(version));
        let request = Self {
            transactional_id: reader.nullable_string()?,
            acks: reader.i16()?,
            timeout_ms: reader.i32()?,
            topics: reader.array(3, |reader| {
                let name = reader.string()?;
                let partitions = reader.array(6, |reader| {
                    let partition =
                        PartitionData { index: reader.i32()?, records: reader.nullable_bytes()? };
                    reader.skip_tags()?;
                    Ok(partition)
                })?;
                reader.skip_tags()?;
                Ok(TopicData { name, partitions })
            })?,
        };
        reader.skip_tags()?;
        reader.finish()?;
        Ok(request)
    }
}

/// A Produce response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response<'a> {
    /// The outcomes, by topic.
    pub topics: Vec<TopicOutcome<'a>>,
    /// How long the broker throttles the client for exceeding a quota, in ms.
    pub throttle_ms: i32,
    /// The addresses of the leaders that the partitions name (since version 10).
    pub node_endpoints: Vec<NodeEndpoint<'a>>,
}

/// The outcomes of one topic's batches in a Produce response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicOutcome<'a> {
    /// The name of the topic.
    pub name: &'a str,
    /// The outcomes, by partition.
    pub partitions: Vec<PartitionOutcome<'a>>,
}

/// The outcome of one partition's batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionOutcome<'a> {
    /// The index of the partition.
    pub index: i32,
    /// The error code, which is NONE if the batch was appended.
    pub error: ErrorCode,
    /// Offset of the first record; -1 for unknown.
    pub base_offset: i64,
    /// The time of the append if the topic uses LogAppendTime, otherwise -1.
    pub log_append_time_ms: i64,
    /// First offset that the log still has (since version 5); -1 for unknown.
    pub log_start_offset: i64,
    /// The invalid records (since version 8).
    pub record_errors: Vec<RecordError<'a>>,
    /// The broker's error message (since version 8).
    pub error_message: Option<&'a str>,
    /// The partition's current leader (since version 10).
    pub current_leader: Option<LeaderHint>,
}

/// A record that the broker has rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordError<'a> {
    /// The record's index in the batch.
    pub batch_index: i32,
    /// The broker's reason.
    pub message: Option<&'a str>,
}

/// A partition's current leader (KIP-951).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderHint {
    /// The broker ID of the leader.
    pub leader_id: i32,
    /// The leader's epoch. The hint applies only if this is newer than the known one.
    pub leader_epoch: i32,
}

/// The address of a broker (KIP-951).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeEndpoint<'a> {
    /// The broker's ID.
    pub node_id: i32,
    /// Host name or address.
    pub host: &'a str,
    /// The broker's port, which is not validated.
    pub port: i32,
    /// The broker's rack, if it has one.
    pub rack: Option<&'a str>,
}

impl<'a> Response<'a> {
    /// Writes the body.
    pub fn encode(&self, version: i16, writer: &mut Writer<'_>) {
        writer.set_flexible(API.is_flexible(version));
        writer.array(&self.topics, |writer, topic| {
            writer.string(topic.name);
            writer.array(&topic.partitions, |writer, outcome| outcome.encode(version, writer));
            writer.no_tags();
        });
        writer.i32(self.throttle_ms);
        if version >= 10 && !self.node_endpoints.is_empty() {
            writer.one_tag(NODE_ENDPOINTS_TAG, |writer| {
                writer.array(&self.node_endpoints, NodeEndpoint::encode);
            });
        } else {
            writer.no_tags();
        }
    }

    /// Reads the body.
    pub fn decode(version: i16, reader: &mut Reader<'a>) -> Result<Self, WireError> {
        reader.set_flexible(API.is_flexible(version));
        let mut response = Self {
            topics: reader.array(3, |reader| {
                let name = reader.string()?;
                let partitions =
                    reader.array(22, |reader| PartitionOutcome::decode(version, reader))?;
                reader.skip_tags()?;
                Ok(TopicOutcome { name, partitions })
            })?,
            throttle_ms: reader.i32()?,
            node_endpoints: Vec::new(),
        };

        reader.tags(|tag, value| {
            if version >= 10 && tag == NODE_ENDPOINTS_TAG {
                response.node_endpoints = value.array(11, NodeEndpoint::decode)?;
            }
            Ok(())
        })?;
        reader.finish()?;
        Ok(response)
    }
}

impl<'a> PartitionOutcome<'a> {
    /// Returns an outcome that reports `error` for partition number `index`, without offsets or
    /// other details.
    pub fn failed(index: i32, error: ErrorCode) -> Self {
        Self {
            index,
            error,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
            record_errors: Vec::new(),
            error_message: None,
            current_leader: None,
        }
    }

    fn encode(&self, version: i16, writer: &mut Writer<'_>) {
        writer.i32(self.index);
        writer.i16(self.error.number());
        writer.i64(self.base_offset);
        writer.i64(self.log_append_time_ms);
        if version >= 5 {
            writer.i64(self.log_start_offset);
        }
        if version >= 8 {
            writer.array(&self.record_errors, |writer, error| {
                writer.i32(error.batch_index);
                writer.nullable_string(error.message);
                writer.no_tags();
            });
            writer.nullable_string(self.error_message);
        }

        match self.current_leader {
            Some(leader) if version >= 10 => writer.one_tag(CURRENT_LEADER_TAG, |writer| {
                writer.i32(leader.leader_id);
                writer.i32(leader.leader_epoch);
                writer.no_tags();
            }),
            Some(_) | None => writer.no_tags(),
        }
    }

    fn decode(version: i16, reader: &mut Reader<'a>) -> Result<Self, WireError> {
        let mut outcome = Self::failed(reader.i32()?, reader.i16()?.into());
        outcome.base_offset = reader.i64()?;
        outcome.log_append_time_ms = reader.i64()?;
        if version >= 5 {
            outcome.log_start_offset = reader.i64()?;
        }
        if version >= 8 {
            outcome.record_errors = reader.array(6, |reader| {
                let error =
                    RecordError { batch_index: reader.i32()?, message: reader.nullable_string()? };
                reader.skip_tags()?;
                Ok(error)
            })?;
            outcome.error_message = reader.nullable_string()?;
        }

        reader.tags(|tag, value| {
            if version >= 10 && tag == CURRENT_LEADER_TAG {
                outcome.current_leader =
                    Some(LeaderHint { leader_id: value.i32()?, leader_epoch: value.i32()? });
            }
            Ok(())
        })?;
        Ok(outcome)
    }
}

impl<'a> NodeEndpoint<'a> {
    fn encode(writer: &mut Writer<'_>, endpoint: &Self) {
        writer.i32(endpoint.node_id);
        writer.string(endpoint.host);
        writer.i32(endpoint.port);
        writer.nullable_string(endpoint.rack);
        writer.no_tags();
    }

    fn decode(reader: &mut Reader<'a>) -> Result<Self, WireError> {
        let endpoint = Self {
            node_id: reader.i32()?,
            host: reader.string()?,
            port: reader.i32()?,
            rack: reader.nullable_string()?,
        };
        reader.skip_tags()?;
        Ok(endpoint)
    }
}

/// Tag of the leader hint in a partition's outcome.
const CURRENT_LEADER_TAG: u32 = 0;

/// The number of the tagged (optional) field in a Produce response that lists the hosts and ports
/// of the partitions' current leaders.
const NODE_ENDPOINTS_TAG: u32 = 0;

#[cfg(test)]
mod tests {
    use super::*;

    /// The request of the golden vectors: accepted by librdkafka's mock and by Kafka's own classes.
    const HEAD: RequestHead<'static> = RequestHead {
        correlation_id: 7,
        client_id: "sdk",
        acks: -1,
        timeout_ms: 10_000,
        batches: &[BatchHead { topic: "logs", partition: 3, batch_bytes: 92 }],
    };

    const GOLDEN_V8: &[u8] = b"\x00\x00\x00\x87\x00\x00\x00\x08\x00\x00\x00\x07\x00\x03sdk\xff\xff\
        \xff\xff\x00\x00\x27\x10\x00\x00\x00\x01\x00\x04logs\x00\x00\x00\x01\x00\x00\x00\x03\
        \x00\x00\x00\x5c";

    const GOLDEN_V9: &[u8] = b"\x00\x00\x00\x80\x00\x00\x00\x09\x00\x00\x00\x07\x00\x03sdk\x00\x00\
        \xff\xff\x00\x00\x27\x10\x02\x05logs\x02\x00\x00\x00\x03\x5d";

    #[test]
    fn heads_and_tails_match_the_golden_vectors() {
        for (version, golden, tail) in [(8, GOLDEN_V8, &[][..]), (9, GOLDEN_V9, &[0, 0, 0])] {
            let mut out = Vec::new();
            HEAD.encode(version, &mut out).unwrap();
            assert_eq!(out, golden, "version {version}");
            assert_eq!(request_tail(version), tail);
        }
    }

    #[test]
    fn a_server_borrows_the_batch_from_the_frame() {
        for version in 3..=12 {
            let batch = [0x5a; 92];
            let mut frame = Vec::new();
            HEAD.encode(version, &mut frame).unwrap();
            frame.extend_from_slice(&batch);
            frame.extend_from_slice(request_tail(version));
            let (size, body) = frame.split_first_chunk::<4>().unwrap();
            assert_eq!(u32::from_be_bytes(*size) as usize, body.len(), "version {version}");
            let mut reader = Reader::new(body);
            let header = RequestHeader::decode(&mut reader).unwrap();
            assert_eq!((header.api_version, header.correlation_id), (version, 7));
            let request = Request::decode(version, &mut reader).unwrap();
            let records = request.topics[0].partitions[0].records.unwrap();
            assert_eq!(records, batch);
            assert!(body.as_ptr_range().contains(&records.as_ptr()), "borrowed, not copied");
        }
    }
}
