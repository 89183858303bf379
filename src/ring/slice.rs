//! A slice holds the records of one drain in private memory, with the source positions they cover.
//!
//! Its reusable buffer contains whole frames in the ring's format. They are stored ring by ring but
//! iterated in timestamp order, so that the records of a task that moves between threads stay in
//! order.

use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeMap, BinaryHeap};

use crate::primitives::ids::{RingId, SourcePosition, StreamId};
use crate::record;
use crate::record::value::{FieldsBuf, Value};
use crate::record::{Record, context};
use crate::ring::arena::DestinationInfo;
use crate::ring::layout;
use crate::ring::layout::kind;

/// The name of the attribute that says why a record of the flight recorder was delivered.
const RECORDER_NAME: &str = "flight_recorder";

/// A ring's frames or chunk links are corrupt.
pub(super) struct Damaged;

/// The limits at which a slice is full.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The total size of the ring frames in bytes. The last record may exceed this limit.
    pub bytes: usize,
    /// The maximum number of records in a slice.
    pub records: u32,
}

pub(super) struct Walked {
    /// The number of ring bytes that were consumed, including padding.
    pub consumed: usize,
    pub next: Next,
}

/// What follows the frames that were consumed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    Anything,
    /// The first part of a record that spans chunks.
    Fragments,
    /// A context frame, or a record that refers to one.
    Context,
}

/// A buffer of encoded records on their way to the batcher. It also holds the positions up to which
/// their sources (rings or files) were read, which are committed to the spool with them.
#[derive(Debug, Default)]
pub struct Slice {
    pub(super) bytes: Vec<u8>,
    /// The start offset and ring of each run, which is a sequence of consecutive frames from one
    /// ring. The ring is `None` for records that did not come from a ring.
    runs: Vec<(usize, Option<RingId>)>,
    pub(super) records: u32,
    pub(super) oldest_ticks: Option<u64>,
    positions: Vec<SourcePosition>,
    pub(super) damaged_bytes: u64,
}

impl Slice {
    /// Empties the slice and keeps its memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.runs.clear();
        self.positions.clear();
        self.records = 0;
        self.oldest_ticks = None;
        self.damaged_bytes = 0;
    }

    /// Notes that the records appended next come from `ring`, or from no ring if it is `None`.
    /// Returns the slice's current size in bytes and its record count, to which [`Slice::truncate`]
    /// can roll back.
    pub(super) fn begin_run(&mut self, ring: Option<RingId>) -> (usize, u32) {
        // An empty previous run is dropped.
        self.runs.pop_if(|(start, _)| *start == self.bytes.len());
        if self.runs.last().is_none_or(|(_, last)| *last != ring) {
            self.runs.push((self.bytes.len(), ring));
        }
        (self.bytes.len(), self.records)
    }

    /// Rolls the slice back to a size in bytes and a record count, such as [`Slice::begin_run`]
    /// returns. The source read positions in the slice are not changed.
    pub(super) fn truncate(&mut self, (bytes, records): (usize, u32)) {
        self.bytes.truncate(bytes);
        self.runs.retain(|(start, _)| *start < bytes);
        self.records = records;
        if records == 0 {
            self.oldest_ticks = None;
        }
    }

    /// Filters the records at the end of the slice, removing those that the destination's level
    /// excludes. `known` is the size in bytes and the record count of the leading part, which is
    /// left as it is.
    ///
    /// The filtered records also lose the flag [`StreamId::BELOW_LEVEL`], which marks those that
    /// only a more verbose destination wants.
    pub(super) fn select(&mut self, known: (usize, u32), destination_info: &DestinationInfo) {
        let (mut at, mut end, mut records) = (known.0, known.0, known.1);
        while let Some(head) = self.bytes[at..].first_chunk() {
            let (_, bytes) = layout::frame_parts(u64::from_le_bytes(*head));
            let (record, next) = (at + head.len(), at + head.len() + layout::aligned(bytes));
            // A record without a head is kept, and becomes a placeholder.
            let is_selected = self.bytes[record..next].first_chunk_mut().is_none_or(|head| {
                let word = u64::from_le_bytes(*head);
                *head = (word & !(u64::from(StreamId::BELOW_LEVEL) << 16)).to_le_bytes();
                destination_info.selects(word)
            });
            if is_selected {
                if end < at {
                    self.bytes.copy_within(at..next, end);
                }
                (end, records) = (end + next - at, records + 1);
            }
            at = next;
        }
        self.truncate((end, records));
    }

    /// Validates and counts the ring frames that were just copied to `self.bytes[start..]`.
    ///
    /// It stops at `limits`, at padding, or at a frame that cannot be copied as it is, and removes
    /// the bytes from there on. The result says how far the ring's read position advances.
    ///
    /// The bytes are untrusted. A frame that is cut off or has an unexpected kind is `Damaged`.
    pub(super) fn walk(&mut self, start: usize, limits: Limits) -> Result<Walked, Damaged> {
        let mut at = start;
        loop {
            if at == self.bytes.len()
                || at >= limits.bytes.max(start + 1)
                || self.records >= limits.records
            {
                self.bytes.truncate(at);
                return Ok(Walked { consumed: at - start, next: Next::Anything });
            }
            let rest = &self.bytes[at..];
            let Some(head) = rest.first_chunk::<{ layout::FRAME_HEAD_BYTES }>() else {
                self.bytes.truncate(at);
                return Err(Damaged);
            };
            let (kind, bytes) = layout::frame_parts(u64::from_le_bytes(*head));
            let frame = layout::FRAME_HEAD_BYTES.saturating_add(layout::aligned(bytes));
            match kind {
                kind::WHOLE if frame <= rest.len() => {
                    self.count_record(at);
                    at += frame;
                }
                kind::PAD if frame <= rest.len() => {
                    self.bytes.truncate(at);
                    return Ok(Walked { consumed: at - start + frame, next: Next::Anything });
                }
                kind::FIRST => {
                    self.bytes.truncate(at);
                    return Ok(Walked { consumed: at - start, next: Next::Fragments });
                }
                _ if kind == kind::CONTEXT || kind::context_offset(kind).is_some() => {
                    self.bytes.truncate(at);
                    return Ok(Walked { consumed: at - start, next: Next::Context });
                }
                _damaged => {
                    self.bytes.truncate(at);
                    return Err(Damaged);
                }
            }
        }
    }

    /// Appends the records of `chunk[from..]`, each with the context that it refers to. `chunk` is
    /// a copy of a chunk's payload from its start, and `marker` has encoded attributes for every
    /// record.
    ///
    /// Stops at `limits` or at a record that spans chunks. The bytes are untrusted.
    pub(super) fn push_in_context(
        &mut self,
        chunk: &[u8],
        from: usize,
        marker: &[u8],
        limits: Limits,
    ) -> Result<Walked, Damaged> {
        let mut at = from;
        while at < chunk.len() && self.bytes.len() < limits.bytes && self.records < limits.records {
            let (kind, payload) = frame_at(chunk, at).ok_or(Damaged)?;
            match kind {
                kind::FIRST => return Ok(Walked { consumed: at - from, next: Next::Fragments }),
                kind::PAD | kind::CONTEXT => {}
                kind::WHOLE => self.push_extended(payload, [marker, &[]])?,
                _ => {
                    let context = context_of(&chunk[..at], kind).ok_or(Damaged)?;
                    self.push_extended(payload, [marker, context])?;
                }
            }
            at += layout::FRAME_HEAD_BYTES + layout::aligned(payload.len());
        }
        Ok(Walked { consumed: at - from, next: Next::Anything })
    }

    /// Appends a frame with the encoded `record`, and adds the encoded `fields` to its context. A
    /// record of the flight recorder that has already been shipped is skipped.
    fn push_extended(&mut self, record: &[u8], fields: [&[u8]; 2]) -> Result<(), Damaged> {
        let (head, body) = record.split_first_chunk().ok_or(Damaged)?;
        if !fields[0].is_empty() && is_shipped(record) {
            return Ok(());
        }
        let head = unrecorded(*head);
        let start = self.bytes.len();
        let record_at = start + layout::FRAME_HEAD_BYTES;
        self.bytes.resize(record_at, 0);
        context::write_extended(head, body, fields, &mut self.bytes);
        let bytes = self.bytes.len() - record_at;
        let frame_head = layout::frame_head(kind::WHOLE, bytes).to_le_bytes();
        self.bytes[start..record_at].copy_from_slice(&frame_head);
        self.bytes.resize(record_at + layout::aligned(bytes), 0);
        self.count_record(start);
        Ok(())
    }

    /// Appends the records of `block[from..]`, where `block` was copied from the flight recorder
    /// buffer with the index `buffer`. Each gets the attribute `flight_recorder` with the value
    /// `cause`, the reason for its delivery, such as "error" or "crash".
    ///
    /// Stops at `limits`, and returns how many bytes were consumed.
    pub(super) fn push_recorded(
        &mut self,
        buffer: usize,
        block: &[u8],
        from: usize,
        cause: &str,
        limits: Limits,
    ) -> Result<usize, Damaged> {
        let marker = recorder_marker(cause);
        self.begin_run(Some(RingId(u32::MAX - buffer as u32)));
        let walked = self.push_in_context(block, from, marker.fields().as_bytes(), limits)?;
        if walked.next == Next::Fragments { Err(Damaged) } else { Ok(walked.consumed) }
    }

    /// Counts the record in the ring frame at offset `at`, and saves its timestamp if it is the
    /// slice's first.
    pub(super) fn count_record(&mut self, at: usize) {
        self.records += 1;
        if self.oldest_ticks.is_none() {
            self.oldest_ticks = ticks_of(&self.bytes[at + layout::FRAME_HEAD_BYTES..]);
        }
    }

    /// Appends a record that did not come from a ring, such as a loss report.
    pub fn push(&mut self, record: &Record<'_, impl record::Body>) {
        self.begin_run(None);
        let bytes = record.encoded_bytes();
        self.bytes.extend_from_slice(&layout::frame_head(layout::kind::WHOLE, bytes).to_le_bytes());
        record.encode(|piece| self.bytes.extend_from_slice(piece));
        self.bytes.resize(self.bytes.len() + layout::aligned(bytes) - bytes, 0);
        self.records += 1;
        self.oldest_ticks.get_or_insert(record.ticks);
    }

    /// Appends a record that the sidecar has read from its input. `wall_nanos` is the record's own
    /// timestamp in Unix nanoseconds, if known.
    ///
    /// `record.ticks` must be the time at which it was read. The batching delay (`linger`) counts
    /// from then.
    pub fn push_read(&mut self, record: &Record<'_, impl record::Body>, wall_nanos: Option<u64>) {
        let start = self.bytes.len() + layout::FRAME_HEAD_BYTES;
        self.push(record);
        if let Some(wall_nanos) = wall_nanos {
            record::set_wall_time(&mut self.bytes[start..], wall_nanos);
        }
    }

    /// Appends the records of `other`, which must not come from rings. `ticks` is the clock time at
    /// which they were read, and becomes `oldest_ticks` if the slice has none yet.
    pub fn append(&mut self, other: &Slice, ticks: u64) {
        self.begin_run(None);
        self.bytes.extend_from_slice(&other.bytes);
        self.records += other.records;
        self.oldest_ticks.get_or_insert(ticks);
    }

    /// Adds a position up to which a record source, such as a ring or a file, has been read. The
    /// spool stores it in the same commit as this slice's records.
    pub fn note(&mut self, position: SourcePosition) {
        self.positions.push(position);
    }

    /// Returns the total size of the slice's ring frames in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the number of records in the slice.
    pub fn records(&self) -> u32 {
        self.records
    }

    /// Returns whether the slice has no records.
    pub fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Returns the timestamp of the first record, which is approximately the oldest, as a raw clock
    /// reading (ticks). Returns `None` if the slice is empty.
    pub fn oldest_ticks(&self) -> Option<u64> {
        self.oldest_ticks
    }

    /// Returns the positions up to which the sources of these records, such as rings or files, were
    /// read. Once the slice is committed to the spool, the sources may discard the data below them.
    pub fn positions(&self) -> &[SourcePosition] {
        &self.positions
    }

    /// Returns the number of bytes that were skipped as corrupt.
    pub fn damaged_bytes(&self) -> u64 {
        self.damaged_bytes
    }

    /// Iterates over the encoded records in timestamp order, preserving the order within each ring.
    pub fn encoded_records(&self) -> impl Iterator<Item = &[u8]> {
        // A single run needs no merge. That is the usual case under load, so it must be cheap.
        let mut unmerged = records_in(&self.bytes);
        let mut merged = (self.runs.len() > 1).then(|| self.merged_records());
        std::iter::from_fn(move || match &mut merged {
            Some(merged) => merged.next(),
            None => unmerged.next(),
        })
    }

    fn merged_records(&self) -> impl Iterator<Item = &[u8]> {
        let rings = self.runs_by_ring().into_values();
        let mut rings: Vec<_> =
            rings.map(|runs| runs.into_iter().flat_map(records_in).peekable()).collect();
        let firsts = rings.iter_mut().enumerate();
        let firsts = firsts.filter_map(|(ring, records)| Some((merge_key(records.peek()?), ring)));
        let mut next: BinaryHeap<_> = firsts.map(Reverse).collect();
        std::iter::from_fn(move || {
            let mut soonest = next.peek_mut()?;
            let Reverse((turn, ring)) = &mut *soonest;
            let records = &mut rings[*ring];
            let record = records.next();
            match records.peek() {
                Some(following) => *turn = merge_key(following),
                None => drop(PeekMut::pop(soonest)),
            }
            record
        })
    }

    fn runs_by_ring(&self) -> BTreeMap<Option<RingId>, Vec<&[u8]>> {
        let mut rings = BTreeMap::<_, Vec<_>>::new();
        let ends = self.runs.iter().skip(1).map(|(start, _)| *start).chain([self.bytes.len()]);
        for ((start, ring), end) in self.runs.iter().zip(ends) {
            rings.entry(*ring).or_default().push(&self.bytes[*start..end]);
        }
        rings
    }
}

/// Returns the attribute that says why a record of the flight recorder is delivered.
pub(super) fn recorder_marker(cause: &str) -> FieldsBuf {
    let mut marker = FieldsBuf::default();
    marker.push(RECORDER_NAME, Value::String(cause.as_bytes()));
    marker
}

/// Returns a record's header without the flag that sends it to the flight recorder.
pub(super) fn unrecorded(mut head: [u8; record::HEAD_BYTES]) -> [u8; record::HEAD_BYTES] {
    head[3] &= !((StreamId::RECORDED >> 8) as u8);
    head
}

fn is_shipped(record: &[u8]) -> bool {
    ticks_of(record).is_some_and(|ticks| ticks & layout::recorder::SHIPPED != 0)
}

/// A record in a block of the flight recorder.
pub(super) struct Recorded<'a> {
    /// The offset of `record` in the block.
    pub(super) at: usize,
    pub(super) record: &'a [u8],
    /// The encoded attributes that it inherits from a context frame.
    pub(super) context: &'a [u8],
}

/// Iterates over the records of a block of the flight recorder, up to any damage.
pub(super) fn recorded_in(block: &[u8]) -> impl Iterator<Item = Recorded<'_>> {
    let mut from = 0;
    std::iter::from_fn(move || {
        loop {
            let (kind, record) = frame_at(block, from)?;
            let at = from + layout::FRAME_HEAD_BYTES;
            from = at + layout::aligned(record.len());
            let context = match kind {
                kind::PAD | kind::CONTEXT => continue,
                kind::WHOLE => &[],
                _ => context_of(&block[..at], kind)?,
            };
            return Some(Recorded { at, record, context });
        }
    })
}

/// Returns the kind and payload of the frame at offset `at`, or `None` if it is cut off.
fn frame_at(chunk: &[u8], at: usize) -> Option<(u32, &[u8])> {
    let (head, rest) = chunk.get(at..)?.split_first_chunk()?;
    let (kind, bytes) = layout::frame_parts(u64::from_le_bytes(*head));
    Some((kind, &rest.get(..layout::aligned(bytes))?[..bytes]))
}

/// Returns the encoded attributes that a frame of this `kind` refers to, among the `earlier` frames
/// of its chunk.
fn context_of(earlier: &[u8], kind: u32) -> Option<&[u8]> {
    let at = kind::context_offset(kind)?.checked_sub(layout::FRAME_HEAD_BYTES)?;
    let (found, fields) = frame_at(earlier, at)?;
    (found == kind::CONTEXT).then_some(fields)
}

/// Iterates over the records in a sequence of whole frames.
fn records_in(mut frames: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (head, tail) = frames.split_first_chunk::<{ layout::FRAME_HEAD_BYTES }>()?;
        let (_, bytes) = layout::frame_parts(u64::from_le_bytes(*head));
        let record = tail.get(..bytes)?;
        frames = tail.get(layout::aligned(bytes)..).unwrap_or_default();
        Some(record)
    })
}

/// Returns the sort key for merging the records of different rings: the timestamp, then the
/// record's address in the slice. The address breaks ties in the order of reading, which keeps a
/// thread's records in order if it has moved to another ring.
fn merge_key(record: &&[u8]) -> (u64, usize) {
    (ticks_of(record).unwrap_or_default(), record.as_ptr().addr())
}

/// Returns the timestamp of an encoded record as a raw clock reading (ticks), or `None` if the
/// record is too short to have one.
pub(crate) fn ticks_of(record: &[u8]) -> Option<u64> {
    let ticks = record.get(record::HEAD_BYTES - 8..)?.first_chunk::<8>()?;
    Some(u64::from_le_bytes(*ticks))
}
