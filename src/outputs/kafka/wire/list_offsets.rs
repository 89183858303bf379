//! ListOffsets (2), versions 1-5, the server's direction only.

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::{Reader, WireError, Writer};

/// The special timestamp that requests the offset at the end of a partition.
pub const LATEST: i64 = -1;
/// The special timestamp that requests the first offset of a partition.
pub const EARLIEST: i64 = -2;

/// A ListOffsets request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request<'a> {
    /// The requested partitions, by topic.
    pub topics: Vec<TopicWanted<'a>>,
}

/// The requested partitions of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicWanted<'a> {
    /// The name of the topic.
    pub name: &'a str,
    /// Each partition with the time to look up: [`LATEST`], [`EARLIEST`], or ms since 1970.
    pub partitions: Vec<(i32, i64)>,
}

impl<'a> Request<'a> {
    /// Reads the body.
    pub fn decode(version: i16, reader: &mut Reader<'a>) -> Result<Self, WireError> {
        let _replica_id = reader.i32()?;
        if version >= 2 {
            let _isolation_level = reader.i8()?;
        }

        let topics = reader.array(6, |reader| {
            let name = reader.string()?;
            let partitions = reader.array(12, |reader| {
                let index = reader.i32()?;
                if version >= 4 {
                    let _current_leader_epoch = reader.i32()?;
                }
                Ok((index, reader.i64()?))
            })?;
            Ok(TopicWanted { name, partitions })
        })?;
        reader.finish()?;
        Ok(Self { topics })
    }

    /// Writes the body of the response. `find` supplies the offset for each partition and time.
    pub fn encode_answer(
        &self,
        version: i16,
        writer: &mut Writer<'_>,
        mut find: impl FnMut(&str, i32, i64) -> Result<i64, ErrorCode>,
    ) {
        if version >= 2 {
            let throttle_ms = 0;
            writer.i32(throttle_ms);
        }

        writer.array(&self.topics, |writer, topic| {
            writer.string(topic.name);
            writer.array(&topic.partitions, |writer, (index, time)| {
                let found = find(topic.name, *index, *time);
                writer.i32(*index);
                writer.i16(found.err().unwrap_or(ErrorCode::None).number());
                let time_of_record = -1;
                writer.i64(time_of_record);
                writer.i64(found.unwrap_or(-1));
                if version >= 4 {
                    let leader_epoch = 0;
                    writer.i32(leader_epoch);
                }
            });
        });
    }
}
