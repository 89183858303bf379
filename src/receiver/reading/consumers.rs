//! Serves Fetch and ListOffsets requests.
//!
//! Consumer groups are not supported, so subscribing fails with `GROUP_AUTHORIZATION_FAILED`, and
//! each consumer tracks its own offset. It can seek by time. By default, it sees only synced
//! records.

use std::task::Poll;

use crate::outputs::kafka::errors::ErrorCode;
use crate::outputs::kafka::wire::fetch::{PartitionFound, PartitionWanted, Request};
use crate::outputs::kafka::wire::list_offsets;
use crate::outputs::kafka::wire::list_offsets::EARLIEST;
use crate::receiver::reading::damage::KnownDamage;
use crate::receiver::reading::fetch;
use crate::receiver::reading::fetch::PositionIndex;
use crate::receiver::reading::job::Job;
use crate::receiver::reading::time_index::TimeIndex;

/// The maximum number of searches by timestamp in one ListOffsets request. Any further ones are
/// answered with the partition's earliest offset.
const TIMES_MAX: usize = 32;
/// The size limit of the records in one response. A single batch may exceed it.
const ANSWER_BYTES_MAX: usize = 1 << 20;
const OFFSET_OUT_OF_RANGE: ErrorCode = ErrorCode::Other(1);

/// Answers the Fetch and ListOffsets requests of Kafka consumers, and caches the file positions of
/// offsets and timestamps for them.
#[derive(Default)]
pub(super) struct Consumers {
    positions: PositionIndex,
    times: TimeIndex,
}

impl Consumers {
    pub(super) fn forget_positions(&mut self) {
        self.positions.forget_positions();
        self.times = TimeIndex::default();
    }

    pub(super) fn damage(&mut self) -> &mut KnownDamage {
        &mut self.positions.damage
    }

    /// Answers a Fetch request with the records of each requested partition. Returns `Pending` if
    /// the search for an offset is unfinished; call again to continue it.
    pub(super) fn fetch(&mut self, job: &Job, request: &Request<'_>) -> Poll<Vec<PartitionFound>> {
        let bytes_max = usize::try_from(request.bytes_max).unwrap_or(0).min(ANSWER_BYTES_MAX);
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut is_searching = false;
        for topic in &request.topics {
            for wanted in &topic.partitions {
                let room = bytes_max.saturating_sub(bytes);
                // Run one search at a time, however often the request names a partition.
                let room = (!is_searching && (bytes == 0 || room > 0)).then_some(room);
                let answer = self.find(job, topic.name, wanted, room, &mut is_searching);
                let answer = answer.unwrap_or_else(|e| PartitionFound::failed(wanted.index, e));
                bytes += answer.records.len();
                found.push(answer);
            }
        }

        let has_failed = found.iter().any(|answer| answer.error != ErrorCode::None);
        if is_searching && bytes == 0 && !has_failed { Poll::Pending } else { Poll::Ready(found) }
    }

    fn find(
        &mut self,
        job: &Job,
        topic: &str,
        wanted: &PartitionWanted,
        room: Option<usize>,
        is_searching: &mut bool,
    ) -> Result<PartitionFound, ErrorCode> {
        let Some((dir, end)) = job.files(topic, wanted.index)? else {
            return match wanted.offset {
                0 => Ok(PartitionFound { start: 0, end: 0, ..nothing(wanted.index) }),
                _other => Err(OFFSET_OUT_OF_RANGE),
            };
        };

        let mut found = PartitionFound { end: end.cast_signed(), ..nothing(wanted.index) };
        let offset = u64::try_from(wanted.offset).map_err(|_| OFFSET_OUT_OF_RANGE)?;
        let Some(room) = room else { return Ok(found) };
        if offset == end {
            return Ok(found);
        }

        let bytes_max = room.min(usize::try_from(wanted.bytes_max).unwrap_or(0));
        let piece = self.positions.read(dir, offset, end, bytes_max);
        let piece = piece.map_err(|_| ErrorCode::KafkaStorageError)?;
        if !(piece.start..end).contains(&offset) {
            return Err(OFFSET_OUT_OF_RANGE);
        }

        *is_searching |= piece.is_searching;
        found.start = piece.start.cast_signed();
        found.records = piece.records;
        Ok(found)
    }

    /// Answers a ListOffsets request with one offset or error for each partition, in request order.
    /// Returns `Pending` if a search by timestamp is unfinished; call again to continue it.
    pub(super) fn offsets(
        &mut self,
        job: &Job,
        request: &list_offsets::Request<'_>,
    ) -> Poll<Vec<Result<i64, ErrorCode>>> {
        let mut found = Vec::new();
        let mut searches = 0;
        for topic in &request.topics {
            for &(partition, time) in &topic.partitions {
                let is_search = time >= 0;
                if is_search {
                    searches += 1;
                }
                let time = if is_search && searches > TIMES_MAX { EARLIEST } else { time };

                found.push(match self.offset(job, topic.name, partition, time) {
                    Ok(Poll::Pending) => return Poll::Pending,
                    Ok(Poll::Ready(offset)) => Ok(offset.cast_signed()),
                    Err(error) => Err(error),
                });
            }
        }
        Poll::Ready(found)
    }

    /// Returns the offset in one partition that corresponds to `time`, which is a timestamp in Unix
    /// milliseconds or one of Kafka's special values [`EARLIEST`] and `LATEST`.
    fn offset(
        &mut self,
        job: &Job,
        topic: &str,
        partition: i32,
        time: i64,
    ) -> Result<Poll<u64>, ErrorCode> {
        let Some((dir, end)) = job.files(topic, partition)? else {
            return Ok(Poll::Ready(0));
        };

        let offset = match time {
            0.. => self.times.offset_at(dir, time.cast_unsigned(), end),
            EARLIEST => fetch::start_of(dir, end).map(Poll::Ready),
            _latest => Ok(Poll::Ready(end)),
        };
        offset.map_err(|_| ErrorCode::KafkaStorageError)
    }
}

fn nothing(index: i32) -> PartitionFound {
    PartitionFound::failed(index, ErrorCode::None)
}
