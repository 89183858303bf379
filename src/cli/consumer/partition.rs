//! The read position in one partition, and the batches that were fetched from it.
//!
//! Kafka assigns offsets without gaps, so an absent offset proves that retention or compaction has
//! removed a record. Such a record is taken to be no later than the next batch that remains.
//! Between two batches of a receiver, it proves damage.

use std::ops::Range;

use logdrive::internals::cli::batch;
use logdrive::internals::cli::batch::{
    CONTROL, Header, LENGTH_OVERHEAD_BYTES, LOG_APPEND_TIME, RecordIter,
};
use logdrive::internals::cli::segments::source::SourceFile;
use logdrive::internals::cli::segments::{Piece, survey};
use logdrive::internals::cli::time::Clock;

use crate::consumer::failure::Failure;
use crate::consumer::mirror::{Mirrors, Part};

/// Reading stops after this much in consecutive batches that are later than wanted.
const LATER_BYTES_MAX: u64 = 1 << 20;

/// Offsets that were read before earlier ones, and the state at their end.
struct ReadAhead {
    offsets: Range<i64>,
    mirrors: Mirrors,
}

pub(super) struct Partition {
    pub source: SourceFile,
    clock: Clock,
    pub is_of_receiver: bool,
    /// Batches after this time are not wanted.
    pub until_ms: i64,
    later_bytes: u64,
    has_earlier_records: bool,
    is_compacted: bool,
    /// The offset at which reading began.
    began_at: i64,
    /// The offset to fetch next.
    next: i64,
    /// The offset at which reading stops.
    end: i64,
    /// What follows `next` but was read already, in descending order.
    ahead: Vec<ReadAhead>,
    mirrors: Mirrors,
    /// The fetched batches. Their positions are offsets.
    pieces: Vec<Piece>,
    read_bytes: u64,
    /// The times of the last three batches.
    recent_ms: [i64; 3],
    /// The time of the latest batch that follows removed records.
    removed_until_ms: Option<i64>,
    /// When removed records were noticed that no batch has followed yet.
    noticed_ms: Option<i64>,
}

impl Partition {
    /// Starts at the offset `requested`. The oldest record that Kafka still has is at `log_start`.
    pub(super) fn new(source: SourceFile, log_start: i64, requested: i64, clock: Clock) -> Self {
        let preceding = preceding_offset(requested);
        let mut partition = Self {
            source,
            clock,
            is_of_receiver: false,
            until_ms: i64::MAX,
            later_bytes: 0,
            has_earlier_records: preceding > log_start,
            is_compacted: false,
            began_at: preceding.max(log_start),
            next: preceding,
            end: 0,
            ahead: Vec::new(),
            mirrors: Mirrors::default(),
            pieces: Vec::new(),
            read_bytes: 0,
            recent_ms: [i64::MIN; 3],
            removed_until_ms: None,
            noticed_ms: None,
        };
        partition.skip_removed_before(log_start);
        partition
    }

    /// Goes back to an earlier start, as for [`Partition::new`]. No batch is returned twice.
    pub(super) fn reach_back(&mut self, log_start: i64, requested: i64) {
        let preceding = preceding_offset(requested);
        self.has_earlier_records = preceding.min(self.began_at) > log_start;
        if preceding.max(log_start) >= self.began_at {
            return;
        }

        if self.began_at < self.next {
            let mirrors = std::mem::take(&mut self.mirrors);
            self.ahead.push(ReadAhead { offsets: self.began_at..self.next, mirrors });
        }
        self.removed_until_ms = self.removed_until_ms.max(self.noticed_ms.take());
        self.recent_ms = [i64::MIN; 3];
        self.began_at = preceding.max(log_start);
        self.next = preceding;
        self.skip_removed_before(log_start);
    }

    /// Returns whether it has records before the offset at which reading began.
    pub(super) fn has_earlier_records(&self) -> bool {
        self.has_earlier_records
    }

    /// Returns whether compaction has removed records among those that were fetched.
    pub(super) fn is_compacted(&self) -> bool {
        self.is_compacted
    }

    pub(super) fn next_offset(&self) -> i64 {
        self.next
    }

    /// Sets the offset at which reading stops.
    pub(super) fn set_end(&mut self, end: i64) -> Result<(), Failure> {
        if end < self.end {
            return Err(Failure::Fatal(format!(
                "its end has moved back from offset {} to {end}, so Kafka has lost records",
                self.end
            )));
        }
        self.end = end;
        Ok(())
    }

    /// Handles the fact that Kafka has no records before `offset`. If any of them were unread, it
    /// moves past them, notes the time of their removal, and returns true.
    pub(super) fn skip_removed_before(&mut self, offset: i64) -> bool {
        let has_skipped = offset > self.next;
        if has_skipped {
            self.next = offset;
            self.notice_removal();
        }
        has_skipped
    }

    fn notice_removal(&mut self) {
        self.mirrors = Mirrors::default();
        self.noticed_ms = Some(self.clock.wall_ms());
    }

    /// Returns the time up to which Kafka may have removed records, in Unix milliseconds.
    pub(super) fn removed_until_ms(&self) -> Option<i64> {
        self.removed_until_ms.max(self.noticed_ms)
    }

    pub(super) fn needs_fetch(&self) -> bool {
        self.pieces.is_empty() && self.next < self.end && !self.has_stopped_early()
    }

    pub(super) fn has_stopped_early(&self) -> bool {
        self.next < self.end && self.later_bytes >= LATER_BYTES_MAX
    }

    pub(super) fn take_pieces(&mut self) -> Vec<Piece> {
        std::mem::take(&mut self.pieces)
    }

    /// Returns the time up to which it was fetched. The median ignores one batch from the future.
    pub(super) fn reached_ms(&self) -> i64 {
        let mut times = self.recent_ms;
        times.sort_unstable();
        times[1]
    }

    pub(super) fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    /// Estimates the size of the remaining batches.
    pub(super) fn unread_bytes(&self) -> u64 {
        let record_bytes = self.read_bytes as f64 / (self.next - self.began_at).max(1) as f64;
        (record_bytes * (self.end - self.next) as f64) as u64
    }

    /// Takes the complete batches among the `records` of a Fetch response.
    pub(super) fn add(&mut self, mut records: &[u8]) -> Result<(), Failure> {
        while self.next < self.end
            && let Some(bytes) = split_batch(&mut records)
        {
            self.add_batch(bytes).map_err(|cause| {
                Failure::Fatal(format!("the batch at offset {} is unreadable: {cause}", self.next))
            })?;
        }
        Ok(())
    }

    fn add_batch(&mut self, bytes: &[u8]) -> Result<(), Box<dyn std::error::Error>> {
        let mut header = Header::decode_unchecked(bytes)?;
        let (head, body) = bytes.split_first_chunk().ok_or("it has no header")?;
        let offsets = i64::from(header.last_offset_delta) + 1;
        let is_compacted = offsets != i64::from(header.record_count);
        let checksum = batch::verify_crc(head, body);
        if is_compacted {
            // Nothing else confirms where the batch ends.
            checksum?;
        }

        let end = header.base_offset.saturating_add(offsets);
        if end <= self.next {
            return Ok(());
        }

        let follows_gap = header.base_offset > self.next;
        if !self.is_of_receiver {
            self.skip_removed_before(header.base_offset);
            self.is_compacted |= is_compacted || follows_gap;
        } else if is_compacted || follows_gap {
            self.pieces.push(Piece::Damaged(header.base_offset.cast_unsigned()));
        }
        if self.was_read(&header, body, end) {
            return Ok(());
        }

        self.next = end;
        self.read_bytes += bytes.len() as u64;
        if checksum.is_err() {
            self.pieces.push(Piece::Damaged(end.cast_unsigned()));
            return Ok(());
        }

        if header.attributes & CONTROL == 0 && header.record_count > 0 {
            self.note_time(&header);
            if header.attributes & LOG_APPEND_TIME != 0 {
                header.max_timestamp = latest_record_ms(&header, body);
            }
            self.note_lateness(&header, bytes.len());

            let mut restored = None;
            if !is_compacted && !self.is_of_receiver {
                restored = self.mirrors.restore(&header, body, Part::All);
            }
            let (header, bytes) = restored.unwrap_or_else(|| (header, bytes.to_vec()));
            self.push(header, bytes);
        }

        if is_compacted && !self.is_of_receiver {
            self.notice_removal();
        }
        Ok(())
    }

    fn push(&mut self, header: Header, bytes: Vec<u8>) {
        let position = header.base_offset.cast_unsigned();
        self.pieces.push(Piece::Batch { position, header, bytes });
    }

    /// Returns whether the batch before the offset `end` was read ahead. If so, skips what was.
    fn was_read(&mut self, header: &Header, body: &[u8], end: i64) -> bool {
        while let Some(ahead) = self.ahead.pop_if(|ahead| end > ahead.offsets.start) {
            self.note_time(header);
            // These records had no numbers when they were read first.
            if end <= ahead.offsets.end
                && let Some((header, bytes)) = self.mirrors.restore(header, body, Part::Continued)
            {
                self.push(header, bytes);
                self.ahead.push(ahead);
                self.next = end;
                return true;
            }
            self.next = self.next.max(ahead.offsets.end);
            self.mirrors = ahead.mirrors;
        }
        end <= self.next
    }

    fn note_lateness(&mut self, header: &Header, bytes: usize) {
        // Timestamps from the future must not end the read.
        let time_ms = header.base_timestamp.min(header.max_timestamp);
        if time_ms <= self.until_ms {
            self.later_bytes = 0;
        } else if time_ms <= self.clock.wall_ms() {
            self.later_bytes += bytes as u64;
        }
    }

    fn note_time(&mut self, header: &Header) {
        if let Some(noticed_ms) = self.noticed_ms.take() {
            let until_ms = header.max_timestamp.min(noticed_ms);
            self.removed_until_ms = self.removed_until_ms.max(Some(until_ms));
        }
        self.recent_ms.rotate_left(1);
        // Compaction can replace the base timestamp with the time at which to delete tombstones.
        self.recent_ms[2] = header.base_timestamp.min(header.max_timestamp);
    }
}

/// Returns the offset before `requested`. Reading starts there, because that shows whether earlier
/// records were removed.
fn preceding_offset(requested: i64) -> i64 {
    requested.saturating_sub(1).max(0)
}

/// Removes the first batch from `records`, if it is complete.
fn split_batch<'a>(records: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = records.get(..LENGTH_OVERHEAD_BYTES)?.last_chunk()?;
    records.split_off(..LENGTH_OVERHEAD_BYTES + u32::from_be_bytes(*length) as usize)
}

/// With `LogAppendTime`, the header has the broker's time, but the records keep their own. If they
/// are unreadable, whoever parses the batch reports that.
fn latest_record_ms(header: &Header, body: &[u8]) -> i64 {
    let mut scratch = Vec::new();
    let records = survey::uncompressed(header, body, &mut scratch).unwrap_or_default();
    let times = RecordIter::new(header, records).flatten().map(|record| record.timestamp_ms);
    times.max().unwrap_or(header.max_timestamp)
}
