//! Applies the compaction and eviction that
//! [`space::decide`](crate::pipeline::shared::space::decide) decides.

use std::ops::Range;
use std::time::Duration;

use crate::batch::merge::Merger;
use crate::batch::{Codec, DecompressedBatch};
use crate::pipeline::sender::backlog::Backlog;
use crate::pipeline::sender::backlog::selection::{OWN, Selection, SpoolId};
use crate::pipeline::shared::space::{Compaction, Eviction, Victim};
use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::primitives::ids::Moment;
use crate::primitives::loss::{Cause, Loss};
use crate::storage::spool::{
    DropReason, Frame, QueueInfo, QueueKey, Reader, Resolution, ThinnedFrame,
};

/// How long to wait after a compaction attempt that found nothing to compact. The wait ends early
/// once as many bytes as fit in a segment have been delivered.
const IDLE_AFTER: Duration = Duration::from_millis(250);
/// The factor by which compaction is attempted more often while the batcher urgently needs space.
/// Normally, an attempt is due each time one segment size of data has been delivered.
const URGENT_ATTEMPTS: u64 = 16;

/// Paces compaction, which frees the space of delivered records so that it does not cause other
/// records to be evicted or refused.
#[derive(Default)]
pub(crate) struct Compactor {
    next_at: Moment,
    /// The total number of bytes that had been delivered when compaction was last attempted.
    last_delivered_bytes: u64,
}

impl Compactor {
    /// Performs one compaction step if one is due. `delivered_bytes` is the total delivered so far.
    /// Returns when to call this again, or `None` if no compaction is needed.
    pub(crate) fn run(
        &mut self,
        now: Moment,
        backlog: &mut Backlog,
        delivered_bytes: u64,
        compaction: Compaction,
    ) -> Option<Moment> {
        let segment_bytes = backlog.own().reader.segment_bytes();
        let step_bytes = match compaction {
            Compaction::None => return None,
            Compaction::Background => segment_bytes,
            Compaction::Urgent => segment_bytes / URGENT_ATTEMPTS,
        };

        if now >= self.next_at || delivered_bytes >= self.last_delivered_bytes + step_bytes {
            self.last_delivered_bytes = delivered_bytes;
            let has_compacted = compact_any(backlog, compaction == Compaction::Urgent);
            self.next_at = if has_compacted { now } else { now.after(IDLE_AFTER) };
        }
        backlog.queues().next().map(|_| self.next_at)
    }
}

/// Compacts a spool until nothing more can be gained.
pub(crate) fn compact_all(reader: &mut Reader) {
    while reader.compactor().compact(true, None, thin) {}
}

fn compact_any(backlog: &mut Backlog, is_urgent: bool) -> bool {
    for id in spools_in_quota(backlog) {
        let Some(reader) = backlog.reader(id) else { continue };
        if reader.compactor().compact(is_urgent, None, thin) {
            return true;
        }
    }
    false
}

/// Returns the open spools that count towards this process's spool quota, oldest first. An adopted
/// spool does not count if it is on another file system, or if this process has fallen back to
/// keeping new segments in memory.
pub(crate) fn spools_in_quota(backlog: &mut Backlog) -> Vec<SpoolId> {
    let mut spools = backlog.open_spools();
    let is_memory_mode = backlog.own().reader.is_memory_mode();
    spools.retain(|id| *id == OWN || (!is_memory_mode && backlog.is_beside_own(*id)));
    spools
}

pub(crate) fn apply(backlog: &mut Backlog, eviction: &Eviction) {
    match eviction {
        Eviction::MakeRoom { victims, bytes } => make_room(backlog, victims, *bytes),
        Eviction::ShrinkAdopted { victims, bytes } => {
            let mut segments = sealed_segments(backlog).unwrap_or_default();
            segments.retain(|it| it.spool != OWN);
            evict(backlog, &segments, victims, *bytes);
        }
        // A client shrinks the orphans that it has not adopted before its sender exists.
        Eviction::None | Eviction::ShrinkOrphans { .. } => {}
    }
}

/// Frees some space in a full spool. One call may not free enough, in which case the batcher asks
/// the sender for space again.
///
/// Compaction is tried first. Next, the oldest records of `victims` are evicted, but not while they
/// are being sent. As a last resort, the whole oldest segment is dropped.
fn make_room(backlog: &mut Backlog, victims: &[Victim], bytes: u64) {
    if compact_any(backlog, true) {
        return;
    }

    let Some(segments) = sealed_segments(backlog) else { return };
    if backlog.own().reader.is_fully_on_disk() {
        let (adopted, own) = segments.split_at(segments.partition_point(|it| it.spool != OWN));
        let mut outcome = evict(backlog, adopted, victims, bytes);
        if outcome == Outcome::Nothing {
            // Parked spools are older than ours.
            let has_evictable = |key: &QueueKey, queue: &QueueInfo| {
                let mut victims = victims.iter().filter(|it| it.queue == *key);
                victims.any(|it| !it.spares_errors || queue.error_bytes < queue.bytes)
            };
            if backlog.recall_queues(has_evictable) {
                return;
            }
            outcome = evict(backlog, own, victims, 0);
        }
        if outcome == Outcome::Freed {
            return;
        }
    }

    if let Some(Segment { spool, number, records }) = segments.into_iter().next() {
        drop_segment(backlog, spool, number, records);
    }
}

/// Drops the oldest segments of an orphan that no sender has adopted, until about `bytes` are free.
/// Returns the dropped records. The spool must be indexed.
///
/// The batches in the send log are kept, since they must be resent unchanged. If that log cannot be
/// read, nothing is dropped.
pub(crate) fn evict_orphan(orphan: &mut SpoolHandle, bytes: u64) -> Vec<Loss> {
    let instance = orphan.slot.instance();
    let reader = &mut orphan.reader;
    let Some(saved) = reader.take_saved_batches() else { return Vec::new() };
    let in_flight = Vec::from_iter(saved.into_iter().flat_map(|(_, _, batch)| batch.records));
    let wanted_bytes = reader.used_bytes().saturating_sub(bytes);

    let mut losses = Vec::new();
    for (segment, records) in reader.sealed_segments() {
        for (records, reason) in drop_unsent(reader, records, &in_flight) {
            losses.push(Loss { instance, records, cause: Cause::Dropped(reason) });
        }
        reader.compactor().compact(true, Some(segment), thin);
        if let Some(writer) = &mut orphan.writer {
            // A file that stays is removed by the next recovery.
            let _kept = writer.discard_free();
        }
        if reader.used_bytes() <= wanted_bytes {
            break;
        }
    }
    losses
}

/// Drops the frames within `records` that have no record in `in_flight`.
fn drop_unsent(
    reader: &mut Reader,
    records: Range<u64>,
    in_flight: &[Range<u64>],
) -> Vec<(Range<u64>, DropReason)> {
    let mut dropped = Vec::new();
    for key in Vec::from_iter(reader.queues().map(|(key, _)| key.clone())) {
        let mut next = records.start;
        while let Ok(Some(entry)) = reader.find(&key, next)
            && entry.first_record < records.end
        {
            next = entry.records().end;
            if in_flight.iter().any(|it| it.start < next && entry.first_record < it.end) {
                continue;
            }

            let Ok(Some(frame)) = reader.load(&key, &entry) else { continue };
            let may_be_sent = frame.send_state().is_some();
            let reason = if may_be_sent { DropReason::InDoubt } else { DropReason::Quota };
            let ranges = reader.resolve_records(&key, entry.records(), Resolution::Dropped(reason));
            dropped.extend(ranges.into_iter().map(|records| (records, reason)));
        }
    }
    dropped
}

/// A segment that takes no more writes.
struct Segment {
    spool: SpoolId,
    number: u64,
    records: Range<u64>,
}

#[derive(PartialEq, Eq)]
enum Outcome {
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
        for (number, records) in reader.sealed_segments() {
            segments.push(Segment { spool: id, number, records });
        }
    }
    Some(segments)
}

/// Drops the records of `victims` from one segment after another, and compacts each segment. Stops
/// once at least one segment has been freed and the freed space reaches `wanted_bytes`.
fn evict(
    backlog: &mut Backlog,
    segments: &[Segment],
    victims: &[Victim],
    mut wanted_bytes: u64,
) -> Outcome {
    let mut outcome = Outcome::Nothing;
    for Segment { spool: id, number: segment, records } in segments {
        let is_first =
            |it: &Reader| it.sealed_segments().first().is_some_and(|(first, _)| first == segment);
        let Some(reader) = backlog.reader(*id) else { continue };
        let was_first = is_first(reader);
        let used_bytes = reader.used_bytes();

        let mut bytes = 0;
        for victim in victims {
            bytes += backlog.evict(*id, victim, records.clone());
        }

        let Some(reader) = backlog.reader(*id) else { continue };
        if bytes == 0 {
            continue;
        }

        let is_released = was_first && !is_first(reader);
        if reader.compactor().compact(true, Some(*segment), thin) || is_released {
            outcome = Outcome::Freed;
            let freed_bytes = used_bytes.saturating_sub(reader.used_bytes()).max(bytes);
            wanted_bytes = wanted_bytes.saturating_sub(freed_bytes);
            if wanted_bytes == 0 {
                break;
            }
        } else if bytes >= reader.segment_bytes() / 8 {
            return if outcome == Outcome::Freed { outcome } else { Outcome::NoRoomToCompact };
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
    for key in keys.iter() {
        let victim = Victim { queue: key.clone(), spares_errors: false };
        backlog.evict(spool, &victim, records.clone());
    }
    for queue in keys {
        let in_doubt = Selection { spool, queue, ranges: vec![records.clone()] };
        backlog.resolve(&in_doubt, Resolution::Dropped(DropReason::InDoubt), true);
    }

    if let Some(reader) = backlog.reader(spool) {
        reader.release();
    }
}

/// Rebuilds a partly delivered spool frame (a stored batch with records for several partitions) so
/// that it holds only the pending records in `unresolved`. Returns `None` if that fails or does not
/// make the frame smaller.
fn thin(frame: &Frame, unresolved: &[Range<u64>]) -> Option<ThinnedFrame> {
    thin_with(None, frame, unresolved)
}

/// Like [`thin`], with `codec` instead of the frame's own, if it is given.
pub(crate) fn thin_with(
    codec: Option<Codec>,
    frame: &Frame,
    unresolved: &[Range<u64>],
) -> Option<ThinnedFrame> {
    if !frame.is_intact() {
        return None;
    }
    let unpacked = DecompressedBatch::new(&frame.header(), frame.body()).ok()?;
    if unpacked.record_count() != frame.record_count() {
        return None;
    }

    let index = |record: u64| (record - frame.first_record()) as u32;
    let kept: Vec<_> = unresolved.iter().map(|it| index(it.start)..index(it.end)).collect();
    let mut merger = Merger::default();
    if !merger.push_sparse(&unpacked, &kept) {
        return None;
    }
    let merged = merger.seal(codec.unwrap_or(unpacked.header().codec))?;

    let records = unresolved.first()?.start..unresolved.last()?.end;
    let is_smaller = merged.body.len() < frame.body().len();
    is_smaller.then_some(ThinnedFrame { records, header: merged.sealed.header, body: merged.body })
}
