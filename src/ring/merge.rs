//! Merges the rings by time, so that a record follows those of all calls that returned before it.
//!
//! Rings cannot be read at one moment, so a *round* reads all tails twice. The records below the
//! first readings are *due*. Whatever was published before one of them was stamped lies below the
//! second readings. The round merges up to those, and ends with its last due record. Any other
//! record that it takes is stamped no later than a due one, so the same holds for it.
//!
//! A round lasts for as many slices as it needs. Its end depends on no clock, so a record with a
//! wrong time waits for one round at most. Event times that callers supply play no part.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::primitives::ids::RingId;
use crate::ring::arena::Arena;
use crate::ring::chain::Chunk;
use crate::ring::lane::{Lane, Transfer};
use crate::ring::layout;
use crate::ring::position::SingleWriterAtomic;
use crate::ring::slice::{Damaged, Run};

/// How far one ring was read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReadState {
    pub(super) position: u64,
    /// The chunk that was read last, or `None` if the search must start from the oldest one.
    pub(super) chunk: Option<Chunk>,
    /// The read position that was last added to a slice, to be committed to the spool with it. A
    /// new position is added only once reading has advanced beyond this one.
    pub(super) sealed: u64,
}

/// The two readings of each ring's tail, by ring. Both are empty between rounds.
#[derive(Clone, Default)]
pub(super) struct Round {
    due: Vec<u64>,
    ends: Vec<u64>,
}

impl Round {
    pub(super) fn is_over(&self) -> bool {
        self.ends.is_empty()
    }

    /// Takes the first readings, and returns whether any record is due.
    pub(super) fn find_due(&mut self, arena: &Arena, reads: &[ReadState]) -> bool {
        self.due.clear();
        self.due.extend(tails(arena));
        let position = |ring: usize| reads.get(ring).map_or(0, |read| read.position);
        self.due.iter().enumerate().any(|(ring, due)| *due > position(ring))
    }

    /// Takes the second readings, which starts the round.
    pub(super) fn begin(&mut self, arena: &Arena) {
        self.ends.extend(tails(arena));
        self.due.resize(self.ends.len(), 0);
        for (end, due) in self.ends.iter_mut().zip(&self.due) {
            // A truncated file reads as zeros.
            *end = (*end).max(*due);
        }
    }

    fn is_due(&self, lane: &Lane) -> bool {
        lane.position < self.due[lane.ring.0 as usize]
    }
}

/// Returns the position up to which each ring has published records.
pub(super) fn tails(arena: &Arena) -> impl Iterator<Item = u64> {
    let tail = |ring| arena.ring_word(RingId(ring), layout::RING_TAIL_AT).load_acquire();
    (0..arena.rings_used()).map(tail)
}

/// The buffers of a merge.
#[derive(Default)]
pub(super) struct Merger {
    lanes: Vec<Lane>,
    /// The ticks of each waiting lane's next record, and the lane's index.
    waiting: BinaryHeap<Reverse<(u64, usize)>>,
    /// The number of waiting lanes that have a due record.
    due_lanes: usize,
}

impl Merger {
    /// Continues `round` until it is over or the slice is full, and advances `reads`.
    ///
    /// `late_ring` is the ring that gets the flight recorder's records. They are older than those
    /// of earlier drains, so the slice must still merge them.
    pub(super) fn drain(
        &mut self,
        round: &mut Round,
        reads: &mut [ReadState],
        late_ring: Option<RingId>,
        transfer: &mut Transfer<'_>,
    ) {
        let before = transfer.slice.checkpoint();
        self.open(round, reads, transfer);
        self.merge(round, late_ring, transfer);

        if transfer.arena.is_lost() {
            // The file was truncated, so the copies may contain zeros instead of records.
            transfer.slice.roll_back(before);
            for lane in &mut self.lanes {
                skip_damage(lane, transfer);
            }
            self.due_lanes = 0;
        }

        for lane in self.lanes.drain(..) {
            let read = &mut reads[lane.ring.0 as usize];
            read.position = lane.position;
            read.chunk = lane.chunk;
        }
        if self.due_lanes == 0 {
            round.ends.clear();
        }
    }

    fn open(&mut self, round: &Round, reads: &[ReadState], transfer: &mut Transfer<'_>) {
        self.lanes.clear();
        self.waiting.clear();
        self.due_lanes = 0;

        for ((ring, read), end) in (0..).map(RingId).zip(reads).zip(&round.ends) {
            if read.position >= *end {
                continue;
            }

            let mut lane = Lane::new(ring, read.position, read.chunk, *end);
            match lane.seek(transfer) {
                Ok(Some(ticks)) => self.waiting.push(Reverse((ticks, self.lanes.len()))),
                Ok(None) => {}
                Err(Damaged) => skip_damage(&mut lane, transfer),
            }
            self.due_lanes += usize::from(round.is_due(&lane));
            self.lanes.push(lane);
        }
    }

    fn merge(&mut self, round: &Round, late_ring: Option<RingId>, transfer: &mut Transfer<'_>) {
        let mut current = self.waiting.pop();
        while let Some(Reverse((_, index))) = current
            && self.due_lanes > 0
            && !transfer.is_full()
        {
            let lane = &mut self.lanes[index];
            self.due_lanes -= usize::from(round.is_due(lane));

            let until = self.waiting.peek().map_or(u64::MAX, |Reverse((ticks, _))| *ticks);
            let end = if self.due_lanes > 0 { lane.end } else { round.due[lane.ring.0 as usize] };
            let is_late = late_ring == Some(lane.ring);
            transfer.slice.begin_run(if is_late { Run::Trails } else { Run::Rings });
            let next = lane.copy_run(transfer, until, end).unwrap_or_else(|Damaged| {
                skip_damage(lane, transfer);
                None
            });
            self.due_lanes += usize::from(round.is_due(lane));

            // The lane has stopped for a sooner one, or else the loop ends.
            current = match next.zip(self.waiting.peek_mut()) {
                Some((ticks, mut soonest)) => {
                    Some(std::mem::replace(&mut *soonest, Reverse((ticks, index))))
                }
                None => None,
            };
            current = current.or_else(|| self.waiting.pop());
        }
    }
}

#[cold]
fn skip_damage(lane: &mut Lane, transfer: &mut Transfer<'_>) {
    let damaged_bytes = &mut transfer.slice.damaged_bytes;
    *damaged_bytes = damaged_bytes.saturating_add(lane.end - lane.position);
    lane.position = lane.end;
}
