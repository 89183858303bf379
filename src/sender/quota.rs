//! Frees space in a spool that nears its quota. It compacts first, and evicts unresolved records
//! only if that is not enough.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::batch::DecompressedBatch;
use crate::batch::merge::Merger;
use crate::primitives::ids::Moment;
use crate::sender::backlog::Backlog;
use crate::sender::selection::{OWN, Selection, SpoolId};
use crate::spool::{DropReason, Frame, QueueKey, Reader, Resolution, ThinnedFrame};

/// How long to wait after a compaction attempt that found nothing to compact. The wait ends early
/// once as many bytes as fit in a segment have been delivered.
const IDLE_AFTER: Duration = Duration::from_millis(250);
/// The factor by which compaction is attempted more often while the batcher urgently needs space.
/// Normally, an attempt is due each time one segment size of data has been delivered.
const URGENT_ATTEMPTS: u64 = 16;

/// Compacts the spools while more than half of their quota is used, so that the space of delivered
/// records does not cause other records to be evicted or refused.
#[derive(Default)]
pub(super) struct Compactor {
    next_at: Moment,
    /// The total number of bytes that had been delivered when compaction was last attempted.
    last_delivered_bytes: u64,
}

impl Compactor {
    /// Performs one compaction step if one is due. `delivered_bytes` is the total delivered so far.
    /// Returns when to call this again, or `None` if no compaction is needed.
    ///
    /// Segments whose records are still being delivered are skipped, unless `is_urgent` is set.
    pub(super) fn run(
        &mut self,
        now: Moment,
        backlog: &mut Backlog,
        delivered_bytes: u64,
        is_urgent: bool,
    ) -> Option<Moment> {
        let own = &backlog.own().reader;
        let (is_crowded, segment_bytes) = (own.is_crowded(), own.segment_bytes());
        let step = if is_urgent { segment_bytes / URGENT_ATTEMPTS } else { segment_bytes };
        if is_crowded
            && (now >= self.next_at || delivered_bytes >= self.last_delivered_bytes + step)
        {
            self.last_delivered_bytes = delivered_bytes;
            self.next_at =
                if compact_any(backlog, is_urgent) { now } else { now.after(IDLE_AFTER) };
        }
        (is_crowded && backlog.queues().next().is_some()).then_some(self.next_at)
    }
}

/// Compacts a spool until nothing more can be gained.
pub(super) fn compact_all(reader: &mut Reader) {
    while reader.compact(true, None, thin) {}
}

fn compact_any(backlog: &mut Backlog, is_urgent: bool) -> bool {
    let mut spools = spools_in_quota(backlog).into_iter();
    spools.any(|id| backlog.reader(id).is_some_and(|reader| reader.compact(is_urgent, None, thin)))
}

/// Returns the open spools that count towards this process's spool quota, oldest first. An adopted
/// spool does not count if it is on another file system, or if this process has fallen back to
/// keeping new segments in memory.
fn spools_in_quota(backlog: &mut Backlog) -> Vec<SpoolId> {
    let mut spools = backlog.open_spools();
    let is_memory_mode = backlog.own().reader.is_memory_mode();
    spools.retain(|id| *id == OWN || !is_memory_mode && backlog.is_beside_own(*id));
    spools
}

/// Frees some space in a full spool under `spool.full=drop_oldest`. One call may not free enough,
/// in which case the batcher asks the sender for space again.
///
/// Compaction is tried first. Next, records are evicted from the oldest segment, but only from
/// queues that are at least half as large as the largest one, and not while they are being sent. As
/// a last resort, the whole oldest segment is dropped.
pub(super) fn make_space(backlog: &mut Backlog) {
    if compact_any(backlog, true) {
        return;
    }
    let Some(segments) = sealed_segments(backlog) else { return };
    if backlog.own().reader.is_fully_on_disk() {
        let large = large_queues(backlog);
        let (adopted, own) = segments.split_at(segments.partition_point(|it| it.0 != OWN));
        // Short runs leave small segments, and one of those would not make room.
        let wanted_bytes = backlog.own().reader.segment_bytes() / 4;
        let outcome = match evict(backlog, adopted, &large, wanted_bytes) {
            // Parked spools are older than ours.
            Eviction::Nothing if backlog.recall_queues(|key| large.contains(key)) => return,
            Eviction::Nothing => evict(backlog, own, &large, 0),
            outcome @ (Eviction::Freed | Eviction::NoRoomToCompact) => outcome,
        };
        if outcome == Eviction::Freed {
            return;
        }
    }
    if let Some((id, segment, records)) = segments.into_iter().next() {
        drop_segment(backlog, id, segment, records);
    }
}

/// Evicts about `bytes` from adopted spools. Called when they and this process's spool together
/// exceed the quota.
pub(super) fn shrink_adopted(backlog: &mut Backlog, bytes: u64) {
    let mut segments = sealed_segments(backlog).unwrap_or_default();
    segments.retain(|it| it.0 != OWN);
    let large = large_queues(backlog);
    evict(backlog, &segments, &large, bytes);
}

/// Drops the records of an orphaned spool that no sender has adopted, to free its space. The loss
/// is saved in the spool, so that the process that adopts it later can report it.
///
/// Batches that may already have been sent are not dropped. If the spool's send log lists any Kafka
/// batch, or cannot be read, nothing is dropped.
pub(crate) fn evict_orphan(reader: &mut Reader) {
    while reader.index() {}
    if reader.take_saved_batches().is_none_or(|saved| !saved.is_empty()) {
        return;
    }
    while let Some(frame) = reader.next() {
        if frame.send_state().is_none() {
            reader.resolve(&frame, Resolution::Dropped(DropReason::Quota));
        }
    }
    reader.release();
}

/// A segment that takes no more writes: its spool, its segment number and its record numbers.
type Segment = (SpoolId, u64, Range<u64>);

#[derive(PartialEq, Eq)]
enum Eviction {
    Nothing,
    Freed,
    /// Records were evicted, but the disk has no room to rewrite the segment's remaining records.
    NoRoomToCompact,
}

/// Returns the segments that take no more writes, from all open spools that share the quota, oldest
/// first. Returns `None` while an adopted spool is still being indexed, because its records must be
/// evicted first.
fn sealed_segments(backlog: &mut Backlog) -> Option<Vec<Segment>> {
    let mut segments = Vec::new();
    for id in spools_in_quota(backlog) {
        let Some(reader) = backlog.reader(id) else { continue };
        if id != OWN && !reader.is_indexed() {
            return None;
        }
        segments.extend(reader.sealed_segments().into_iter().map(|it| (id, it.0, it.1)));
    }
    Some(segments)
}

/// Returns the queues that hold at least half as many bytes as the largest queue.
fn large_queues(backlog: &Backlog) -> Vec<QueueKey> {
    let mut sizes: BTreeMap<QueueKey, u64> = BTreeMap::new();
    backlog.queues().for_each(|(key, it)| *sizes.entry(key.clone()).or_default() += it.bytes);
    let largest = sizes.values().copied().max().unwrap_or(0);
    sizes.into_iter().filter(|(_, bytes)| 2 * bytes >= largest).map(|(key, _)| key).collect()
}

/// Drops the records of `queues` from one segment after another, and compacts each segment. Stops
/// once at least one segment has been freed and the freed space reaches `wanted_bytes`.
fn evict(
    backlog: &mut Backlog,
    segments: &[Segment],
    queues: &[QueueKey],
    mut wanted_bytes: u64,
) -> Eviction {
    let mut outcome = Eviction::Nothing;
    for (id, segment, records) in segments {
        let is_first =
            |it: &Reader| it.sealed_segments().first().is_some_and(|it| it.0 == *segment);
        let Some(reader) = backlog.reader(*id) else { continue };
        let (was_first, used_bytes) = (is_first(reader), reader.used_bytes());
        let bytes: u64 = queues.iter().map(|key| backlog.evict(*id, key, records.clone())).sum();
        let Some(reader) = backlog.reader(*id).filter(|_| bytes > 0) else { continue };
        let is_released = was_first && !is_first(reader);
        if reader.compact(true, Some(*segment), thin) || is_released {
            outcome = Eviction::Freed;
            let freed_bytes = used_bytes.saturating_sub(reader.used_bytes()).max(bytes);
            wanted_bytes = wanted_bytes.saturating_sub(freed_bytes);
            if wanted_bytes == 0 {
                break;
            }
        } else if bytes >= reader.segment_bytes() / 8 {
            return if outcome == Eviction::Freed { outcome } else { Eviction::NoRoomToCompact };
        }
    }
    outcome
}

/// Drops all records of a spool's oldest segment, including those in flight, and frees the segment.
fn drop_segment(backlog: &mut Backlog, spool: SpoolId, segment: u64, records: Range<u64>) {
    if !backlog.reader(spool).is_some_and(|reader| reader.would_release(segment)) {
        return;
    }
    let keys = backlog.keys();
    for key in &keys {
        backlog.evict(spool, key, records.clone());
    }
    for queue in keys {
        let claimed = Selection { spool, queue, ranges: vec![records.clone()] };
        backlog.resolve(&claimed, Resolution::Dropped(DropReason::InDoubt), true);
    }
    backlog.reader(spool).into_iter().for_each(Reader::release);
}

/// Rebuilds a partly delivered spool frame (a stored batch with records for several partitions) so
/// that it holds only the pending records in `unresolved`. Returns `None` if that fails or does not
/// make the frame smaller.
fn thin(frame: &Frame, unresolved: &[Range<u64>]) -> Option<ThinnedFrame> {
    let unpacked =
        frame.is_intact().then(|| DecompressedBatch::new(&frame.header(), frame.body()))?.ok()?;
    let index = |record: u64| (record - frame.first_record()) as u32;
    let kept: Vec<_> = unresolved.iter().map(|it| index(it.start)..index(it.end)).collect();
    let mut merger = Merger::default();
    let is_whole = unpacked.record_count() == frame.record_count();
    let merged = (is_whole && merger.push_sparse(&unpacked, &kept)).then_some(&mut merger)?;
    let merged = merged.seal(unpacked.header().codec)?;
    let records = unresolved.first()?.start..unresolved.last()?.end;
    let is_smaller = merged.body.len() < frame.body().len();
    is_smaller.then_some(ThinnedFrame { records, header: merged.sealed.header, body: merged.body })
}
