//! Fetch (1), versions 4-11, the server's direction only.
//!
//! librdkafka writes record batches of magic 2 only if the peer advertises this API.

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::{Reader, WireError, Writer};

/// A Fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// How long the response may wait for records, in ms.
    pub wait_ms_max: i32,
    /// The limit on record bytes in the response, which a single batch may exceed.
    pub bytes_max: i32,
    /// The requested partitions, by topic.
    pub topics: Vec<TopicWanted<'a>>,
}

/// The requested partitions of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicWanted<'a> {
    /// The name of the topic.
    pub name: &'a str,
    /// The partitions to read from.
    pub partitions: Vec<PartitionWanted>,
}

/// The request for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionWanted {
    /// The index of the partition.
    pub index: i32,
    /// The offset of the first record to return.
    pub offset: i64,
    /// Like [`Request::bytes_max`], for this partition.
    pub bytes_max: i32,
}

/// The response for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionFound {
    /// The index of the partition.
    pub index: i32,
    /// The error code, which is NONE if the partition could be read.
    pub error: ErrorCode,
    /// The log start offset; -1 if unknown.
    pub start: i64,
    /// The high watermark; -1 if unknown.
    pub end: i64,
    /// The fetched data, as a sequence of complete record batches.
    pub records: Vec<u8>,
}

impl PartitionFound {
    /// Returns a response with only an error.
    pub fn failed(index: i32, error: ErrorCode) -> Self {
        Self { index, error, start: -1, end: -1, records: Vec::new() }
    }
}

impl<'a> Request<'a> {
    /// Reads the body.
    pub fn decode(version: i16, reader: &mut Reader<'a>) -> Result<Self, WireError> {
        let _replica_id = reader.i32()?;
        let wait_ms_max = reader.i32()?;
        let _bytes_min = reader.i32()?;
        let bytes_max = reader.i32()?;
        let _isolation_level = reader.i8()?;
        if version >= 7 {
            let _session_id = reader.i32()?;
            let _session_epoch = reader.i32()?;
        }

        let topics = reader.array(6, |reader| {
            Ok(TopicWanted {
                name: reader.string()?,
                partitions: reader.array(16, |reader| decode_partition(version, reader))?,
            })
        })?;

        if version >= 7 {
            let _forgotten_topics = reader.array(6, |reader| {
                reader.string()?;
                reader.array(4, Reader::i32).map(|_| ())
            })?;
        }
        if version >= 11 {
            let _rack = reader.string()?;
        }
        reader.finish()?;
        Ok(Self { wait_ms_max, bytes_max, topics })
    }

    /// Writes the body of the response. `find` supplies the data of each partition.
    pub fn encode_answer(
        &self,
        version: i16,
        writer: &mut Writer<'_>,
        mut find: impl FnMut(&str, &PartitionWanted) -> PartitionFound,
    ) {
        let throttle_ms = 0;
        writer.i32(throttle_ms);
        if version >= 7 {
            let no_session = 0;
            writer.i16(ErrorCode::None.number());
            writer.i32(no_session);
        }

        writer.array(&self.topics, |writer, topic| {
            writer.string(topic.name);
            writer.array(&topic.partitions, |writer, wanted| {
                let found = find(topic.name, wanted);
                writer.i32(found.index);
                writer.i16(found.error.number());
                let high_watermark = found.end;
                let last_stable_offset = found.end;
                writer.i64(high_watermark);
                writer.i64(last_stable_offset);
                if version >= 5 {
                    writer.i64(found.start);
                }
                let aborted_transactions = None;
                writer.length(aborted_transactions);
                if version >= 11 {
                    let preferred_read_replica = -1;
                    writer.i32(preferred_read_replica);
                }
                writer.bytes(&found.records);
            });
        });
    }
}

fn decode_partition(version: i16, reader: &mut Reader<'_>) -> Result<PartitionWanted, WireError> {
    let index = reader.i32()?;
    if version >= 9 {
        let _current_leader_epoch = reader.i32()?;
    }
    let offset = reader.i64()?;
    if version >= 5 {
        let _log_start_offset = reader.i64()?;
    }
    Ok(PartitionWanted { index, offset, bytes_max: reader.i32()? })
}
