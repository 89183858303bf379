//! Validates groups and appends them to the active segment.
//!
//! Invariants:
//!
//! * Groups below the segment's `committed` offset are never rewritten.
//! * A single store that raises `committed` commits a group.
//! * A segment takes no more groups after a failed write or sync.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::primitives::ids::{InstanceId, PartId, SourcePosition};
use crate::storage::spool::format;
use crate::storage::spool::format::{
    Address, DATA_START, FRAME_WORDS_BYTES, FrameHeader, GROUP_HEADER_BYTES, GroupHeader,
};
use crate::storage::spool::store::{CopiedRange, StoreWriter};
use crate::storage::spool::types::{CommitError, GROUP_BYTES_MAX, Group};
use crate::sys::faults::{Point, crash_point};

/// The numbers that the writer gives to the next segment, group of batches and record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Next {
    pub segment: u64,
    pub group: u64,
    pub record: u64,
    /// The number of batches that the instance has committed to this spool since it was created.
    pub batches: u64,
}

/// The segment that groups are appended to.
#[derive(Debug)]
pub(super) struct ActiveSegment {
    pub(super) store: StoreWriter,
    pub(super) number: u64,
    /// The total number of bytes that this process committed before it began this segment. Adding
    /// the bytes in this segment gives the position that is reported to the reader.
    pub(super) start: u64,
    /// The offset after the last committed group.
    pub(super) end: usize,
    /// The offset up to which the segment has been synced to the disk.
    pub(super) synced: usize,
    /// Whether the segment is in anonymous memory rather than in a file.
    pub(super) is_memory: bool,
    /// Set after an I/O error. The segment then takes no more groups, and the reader, which shares
    /// this flag, copies it to a new file.
    pub(super) has_failed: Arc<AtomicBool>,
}

impl ActiveSegment {
    pub(super) fn position(&self) -> u64 {
        self.start + (self.end - DATA_START) as u64
    }

    /// Whether more than half of the segment is used, so that the next one should be allocated.
    pub(super) fn is_half_full(&self) -> bool {
        self.room() < self.store.len() / 2
    }

    pub(super) fn room(&self) -> usize {
        if self.has_failed() { 0 } else { self.store.len() - self.end }
    }

    pub(super) fn has_failed(&self) -> bool {
        // Relaxed: a store by the reader only has to be seen eventually, since the reader waits for
        // the next segment to begin.
        self.has_failed.load(Ordering::Relaxed)
    }

    /// Marks the segment as failed, because its pages may never reach the disk.
    pub(super) fn mark_failed(&self) {
        // Release: pairs with the load in `Segment::needs_relocation`.
        self.has_failed.store(true, Ordering::Release);
    }

    /// Appends and commits a group of batches, and syncs it to the disk if `durable` is set.
    ///
    /// For an unmapped file, returns the written bytes, as [`StoreWriter::write`] does. After an
    /// error the group is not committed, and the segment takes no more writes.
    pub(super) fn commit(
        &mut self,
        instance: InstanceId,
        group: &Group<'_>,
        prepared: &PreparedGroup,
        durable: bool,
    ) -> io::Result<Option<CopiedRange>> {
        let group_bytes = prepared.header.group_bytes as usize;
        let committed = self.append(instance, group, prepared).and_then(|copied| {
            crash_point(Point::GroupCopied);
            // A segment in memory cannot be synced.
            if durable && !self.is_memory {
                self.sync_appended(group_bytes)?;
            } else {
                self.store_committed(self.end + group_bytes)?;
            }
            Ok(copied)
        });

        match committed {
            Ok(_) => {
                self.end += group_bytes;
                self.store.freeze(self.end);
                crash_point(Point::GroupCommitted);
            }
            Err(_) => self.roll_back(),
        }
        committed
    }

    /// Copies `group` into the segment after the committed data, where the reader does not see it
    /// yet. `prepared` holds the headers that were computed for the group.
    ///
    /// If the file is not memory-mapped, returns the written bytes, so that the reader need not
    /// read them back from the file.
    pub(super) fn append(
        &mut self,
        instance: InstanceId,
        group: &Group<'_>,
        prepared: &PreparedGroup,
    ) -> io::Result<Option<CopiedRange>> {
        let address = Address { instance, segment: self.number };
        let group_header = prepared.header.encode(&address, self.end, &prepared.positions);

        let mut frame_headers = Vec::with_capacity(prepared.frames.len());
        let mut offset = self.end + group_header.len();
        for (batch, frame) in group.batches.iter().zip(&prepared.frames) {
            frame_headers.push(frame.encode(&address, offset, batch));
            offset += frame.frame_bytes as usize;
        }

        // A frame ends with its padding and an empty outcome table.
        let tail_bytes = |frame: &FrameHeader| frame.frame_bytes as usize - frame.body_end();
        let zeros = vec![0; prepared.frames.iter().map(tail_bytes).max().unwrap_or(0)];

        let mut parts: Vec<&[u8]> = vec![&group_header];
        let frames = group.batches.iter().zip(&prepared.frames);
        for (header, (batch, frame)) in frame_headers.iter().zip(frames) {
            parts.extend([
                &header[..],
                &[0; FRAME_WORDS_BYTES],
                batch.topic.as_bytes(),
                batch.header,
                batch.body,
                &zeros[..tail_bytes(frame)],
            ]);
        }

        self.store.write(self.end, &parts)
    }

    /// Syncs the group that was just appended, and only then updates and syncs the segment's
    /// committed length. A power loss in between leaves a complete group beyond that length, which
    /// recovery accepts.
    fn sync_appended(&mut self, group_bytes: usize) -> io::Result<()> {
        let end = self.end + group_bytes;
        self.store.sync(self.synced..end)?;
        self.store_committed(end)?;
        self.store.sync(0..DATA_START)?;
        self.synced = end;
        Ok(())
    }

    /// Erases a failed group, so that recovery does not find it. Its records are still in the
    /// rings, and will be committed to another segment.
    ///
    /// This is best effort, since the disk has just failed. If recovery finds two groups with the
    /// same record numbers, it uses one.
    pub(super) fn roll_back(&mut self) {
        let _ = self.store_committed(self.end);
        let _ = self.store.write(self.end, &[&[0; GROUP_HEADER_BYTES]]);
        self.mark_failed();
    }

    /// Syncs the groups that were committed since the last sync.
    pub(super) fn sync_rest(&mut self) -> io::Result<()> {
        if self.is_memory || self.has_failed() || self.synced == self.end {
            return Ok(());
        }

        let synced = self.store.sync(self.synced..self.end);
        match synced.and_then(|()| self.store.sync(0..DATA_START)) {
            Ok(()) => {
                self.synced = self.end;
                Ok(())
            }
            Err(error) => {
                self.mark_failed();
                Err(error)
            }
        }
    }

    pub(super) fn store_committed(&self, end: usize) -> io::Result<()> {
        self.store.store_committed(format::committed_word(end - DATA_START))
    }
}

/// What is written to a segment besides a group's batches: the group's header, the read positions
/// of its sources, and one header per batch.
pub(super) struct PreparedGroup {
    pub(super) header: GroupHeader,
    pub(super) positions: Vec<SourcePosition>,
    pub(super) frames: Vec<FrameHeader>,
}

impl PreparedGroup {
    /// Validates `group` and computes its headers. Fails if the group is too large, or if its
    /// record numbers do not directly follow those of the previous group.
    ///
    /// `unpublished` holds the read positions from earlier commits that the sources, such as rings,
    /// may not have saved themselves yet. The new header repeats them, so that recovery finds all
    /// positions in the newest group.
    pub(super) fn new(
        group: &Group<'_>,
        next: &Next,
        unpublished: &[SourcePosition],
        segment_bytes: u64,
    ) -> Result<PreparedGroup, CommitError> {
        let mut expected = next.record;
        let misnumbered = |expected, found| Err(CommitError::Misnumbered { expected, found });
        if group.first_record != expected || group.batches.is_empty() {
            return misnumbered(expected, group.first_record);
        }
        for batch in group.batches {
            if batch.first_record != expected || batch.record_count == 0 {
                return misnumbered(expected, batch.first_record);
            }
            expected += u64::from(batch.record_count);
        }

        let positions = merge(unpublished, group.positions);
        let frames_bytes: usize = group.batches.iter().map(format::frame_bytes).sum();
        let bytes = format::group_header_bytes(positions.len()) + frames_bytes;
        let bytes_max = GROUP_BYTES_MAX.max(segment_bytes - DATA_START as u64);
        let too_large = || CommitError::TooLarge { bytes: bytes as u64, bytes_max };
        if bytes as u64 > bytes_max {
            return Err(too_large());
        }

        // Each length must also fit in its header field.
        let group_bytes = u32::try_from(bytes).map_err(|_| too_large())?;
        let batch_count = u16::try_from(group.batches.len()).map_err(|_| too_large())?;
        let ring_count = u32::try_from(positions.len()).map_err(|_| too_large())?;
        let frames: Option<Vec<FrameHeader>> = group.batches.iter().map(FrameHeader::of).collect();
        let frames = frames.ok_or_else(too_large)?;

        let header = GroupHeader {
            group_bytes,
            batch_count,
            ring_count,
            number: next.group,
            first_record: group.first_record,
            record_count: expected - group.first_record,
            batches_before: next.batches,
        };
        Ok(PreparedGroup { header, positions, frames })
    }
}

/// Merges two lists of input read positions. If both have a position for the same ring or file, the
/// higher one is used.
fn merge(earlier: &[SourcePosition], later: &[SourcePosition]) -> Vec<SourcePosition> {
    if earlier.is_empty() {
        return later.to_vec();
    }

    let mut highest = BTreeMap::<PartId, u64>::new();
    for SourcePosition { part, place } in earlier.iter().chain(later) {
        let entry = highest.entry(*part).or_default();
        *entry = (*entry).max(*place);
    }
    highest.into_iter().map(|(part, place)| SourcePosition { part, place }).collect()
}
