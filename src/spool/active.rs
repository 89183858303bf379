//! The segment that groups are appended to, and the group before it is written.
//!
//! Owns what may be committed at all: numbers that follow on, sizes that fit. Invariants:
//! * Nothing below `committed` is written again.
//! * A group counts from the one store that moves `committed`.
//! * A segment whose sync failed takes no more groups.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering;

use crate::common::ids::InstanceId;
use crate::common::ids::PartId;
use crate::common::ids::SourcePosition;
use crate::spool::format;
use crate::spool::format::Address;
use crate::spool::format::DATA_START;
use crate::spool::format::FRAME_WORDS_BYTES;
use crate::spool::format::FrameHeader;
use crate::spool::format::GROUP_HEADER_BYTES;
use crate::spool::format::GroupHeader;
use crate::spool::store::Copied;
use crate::spool::store::StoreWriter;
use crate::spool::types::Batch;
use crate::spool::types::CommitError;
use crate::spool::types::GROUP_BYTES_MAX;
use crate::spool::types::Group;
use crate::spool::writer::Next;
use crate::sys::faults::Point;
use crate::sys::faults::crash_point;

/// The segment that groups are appended to.
#[derive(Debug)]
pub(super) struct Active {
    pub(super) store: StoreWriter,
    pub(super) number: u64,
    /// Position of its first group in the stream of committed bytes.
    pub(super) start: u64,
    /// Offset behind the last committed group.
    pub(super) end: usize,
    /// Offset up to which groups are durable.
    pub(super) synced: usize,
    /// Whether it is memory, not a file.
    pub(super) is_memory: bool,
    /// Its disk failed: nothing more goes in, and what is in gets another home. Shared with the
    /// segment.
    pub(super) is_suspect: Arc<AtomicBool>,
}

impl Active {
    pub(super) fn position(&self) -> u64 {
        self.start + (self.end - DATA_START) as u64
    }

    /// Whether it is time to have the next one ready.
    pub(super) fn is_half_full(&self) -> bool {
        self.room() < self.store.len() / 2
    }

    pub(super) fn room(&self) -> usize {
        if self.is_suspect() { 0 } else { self.store.len() - self.end }
    }

    pub(super) fn is_suspect(&self) -> bool {
        // Relaxed: this thread stores it; or the reader, which waits for the next segment to begin.
        self.is_suspect.load(Ordering::Relaxed)
    }

    /// What the kernel says about its pages is not to be believed again.
    pub(super) fn give_up(&self) {
        // Release: partner is the load in `Segment::wants_home`.
        self.is_suspect.store(true, Ordering::Release);
    }

    /// Appends the group and lets it count. With `durable` it waits for the disk.
    ///
    /// Gives what [`StoreWriter::write`] gives. After an error nothing of the group counts, and the
    /// segment takes no more.
    pub(super) fn commit(
        &mut self,
        instance: InstanceId,
        group: &Group<'_>,
        plan: &Plan,
        durable: bool,
    ) -> io::Result<Option<Copied>> {
        let group_bytes = plan.header.group_bytes as usize;
        let committed = self.append(instance, group, plan).and_then(|copied| {
            crash_point(Point::GroupCopied);
            // Memory has no disk to wait for.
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
            Err(_) => self.withdraw(),
        }
        committed
    }

    /// Copies the group behind `committed`, where nobody looks.
    pub(super) fn append(
        &mut self,
        instance: InstanceId,
        group: &Group<'_>,
        plan: &Plan,
    ) -> io::Result<Option<Copied>> {
        let address = Address { instance, segment: self.number };
        let group_header = plan.header.encode(&address, self.end, &plan.positions);
        let mut at = self.end + group_header.len();
        let frames = || group.batches.iter().zip(&plan.frames);
        let encode = |(batch, frame): (&Batch<'_>, &FrameHeader)| {
            let header = frame.encode(&address, at, batch);
            at += frame.frame_bytes as usize;
            header
        };
        let headers: Vec<_> = frames().map(encode).collect();
        let mut parts: Vec<&[u8]> = vec![&group_header];
        let tail_bytes = |frame: &FrameHeader| frame.frame_bytes as usize - frame.body_end();
        let zeros = vec![0; plan.frames.iter().map(tail_bytes).max().unwrap_or(0)];
        for (header, (batch, frame)) in headers.iter().zip(frames()) {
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

    /// Data first, then `committed`: a power cut in between leaves a whole group above it.
    fn sync_appended(&mut self, group_bytes: usize) -> io::Result<()> {
        let end = self.end + group_bytes;
        self.store.sync(self.synced..end)?;
        self.store_committed(end)?;
        self.store.sync(0..DATA_START)?;
        self.synced = end;
        Ok(())
    }

    /// Makes sure that recovery does not find the group: its records are still in the rings, and
    /// will be committed elsewhere.
    ///
    /// Best effort, on a disk that has just failed. Of two groups with the same record numbers
    /// recovery takes one.
    pub(super) fn withdraw(&mut self) {
        let _ = self.store_committed(self.end);
        let _ = self.store.write(self.end, &[&[0; GROUP_HEADER_BYTES]]);
        self.give_up();
    }

    /// Makes durable what was committed since the last time.
    pub(super) fn sync_rest(&mut self) -> io::Result<()> {
        if self.is_memory || self.is_suspect() || self.synced == self.end {
            return Ok(());
        }
        let synced = self.store.sync(self.synced..self.end);
        match synced.and_then(|()| self.store.sync(0..DATA_START)) {
            Ok(()) => {
                self.synced = self.end;
                Ok(())
            }
            Err(error) => {
                self.give_up();
                Err(error)
            }
        }
    }

    pub(super) fn store_committed(&self, end: usize) -> io::Result<()> {
        self.store.store_committed(format::committed_word(end - DATA_START))
    }
}

/// A group before it is written: what may be committed at all, laid out.
pub(super) struct Plan {
    pub(super) header: GroupHeader,
    pub(super) positions: Vec<SourcePosition>,
    pub(super) frames: Vec<FrameHeader>,
}

impl Plan {
    /// Checks a group that comes at `next`, and lays it out.
    ///
    /// `unpublished` are the positions of the groups before it that a crash would leave to it.
    pub(super) fn new(
        group: &Group<'_>,
        next: &Next,
        unpublished: &[SourcePosition],
        segment_bytes: u64,
    ) -> Result<Plan, CommitError> {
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
        let frames: usize = group.batches.iter().map(format::frame_bytes).sum();
        let bytes = format::group_header_bytes(positions.len()) + frames;
        let bytes_max = GROUP_BYTES_MAX.max(segment_bytes - DATA_START as u64);
        let too_large = CommitError::TooLarge { bytes: bytes as u64, bytes_max };
        let headers: Option<Vec<FrameHeader>> = group.batches.iter().map(FrameHeader::of).collect();
        let counts = (
            u32::try_from(bytes),
            u16::try_from(group.batches.len()),
            u32::try_from(positions.len()),
            headers,
        );
        let (Ok(group_bytes), Ok(batch_count), Ok(ring_count), Some(frames)) = counts else {
            return Err(too_large);
        };
        if bytes as u64 > bytes_max {
            return Err(too_large);
        }
        let header = GroupHeader {
            group_bytes,
            batch_count,
            ring_count,
            number: next.group,
            first_record: group.first_record,
            record_count: expected - group.first_record,
            batches_before: next.batches,
        };
        Ok(Plan { header, positions, frames })
    }
}

/// The highest position per part of a source.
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
