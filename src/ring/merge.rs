//! Merges the rings by time, so that a record follows those of all calls that returned before it.
//!
//! Rings cannot be read at one moment, so a *round* reads all tails twice. The records below the
//! first readings are *due*. Whatever was published before one of them was stamped lies below the
//! second readings. The round merges up to those, and ends with its last due record. Any other
//! record that it takes is stamped no later than a due one, so the same holds for it.
//!
//! A round lasts for as many slices as it needs. Its end depends on no clock, so a record with a
//! wrong time waits for one round at most. Event times that callers supply play no part.
//!
//! The stamps come from the processor's counter, which must agree between cores and advance between
//! the two calls. That was tested only on an Intel Xeon. An Arm processor may read its counter
//! early, and so swap two calls that were made under one mutex.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::primitives::ids::RingId;
use crate::ring::arena::Arena;
use crate::ring::chain::Chunk;
use crate::ring::copier::{Copier, Transfer};
use crate::ring::layout;
use crate::ring::position::SingleWriterAtomic;
use crate::ring::slice::{Damaged, Origin};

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

    fn is_due(&self, copier: &Copier) -> bool {
        copier.position < self.due[copier.ring.0 as usize]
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
    copiers: Vec<Copier>,
    /// The ticks of each waiting copier's next record, and the copier's index.
    waiting: BinaryHeap<Reverse<(u64, usize)>>,
    /// The number of waiting copiers that have a due record.
    due_copiers: usize,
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
            for copier in &mut self.copiers {
                skip_damage(copier, transfer);
            }
            self.due_copiers = 0;
        }

        for copier in self.copiers.drain(..) {
            let read = &mut reads[copier.ring.0 as usize];
            read.position = copier.position;
            read.chunk = copier.chunk;
        }
        if self.due_copiers == 0 {
            round.ends.clear();
        }
    }

    fn open(&mut self, round: &Round, reads: &[ReadState], transfer: &mut Transfer<'_>) {
        self.copiers.clear();
        self.waiting.clear();
        self.due_copiers = 0;

        for ((ring, read), end) in (0..).map(RingId).zip(reads).zip(&round.ends) {
            if read.position >= *end {
                continue;
            }

            let mut copier = Copier::new(ring, read.position, read.chunk, *end);
            match copier.seek(transfer) {
                Ok(Some(ticks)) => self.waiting.push(Reverse((ticks, self.copiers.len()))),
                Ok(None) => {}
                Err(Damaged) => skip_damage(&mut copier, transfer),
            }
            self.due_copiers += usize::from(round.is_due(&copier));
            self.copiers.push(copier);
        }
    }

    fn merge(&mut self, round: &Round, late_ring: Option<RingId>, transfer: &mut Transfer<'_>) {
        let mut current = self.waiting.pop();
        while let Some(Reverse((_, index))) = current
            && self.due_copiers > 0
            && !transfer.is_full()
        {
            let copier = &mut self.copiers[index];
            self.due_copiers -= usize::from(round.is_due(copier));

            let until = self.waiting.peek().map_or(u64::MAX, |Reverse((ticks, _))| *ticks);
            let end =
                if self.due_copiers > 0 { copier.end } else { round.due[copier.ring.0 as usize] };
            let is_late = late_ring == Some(copier.ring);
            transfer.slice.begin_section(if is_late { Origin::Trails } else { Origin::Rings });
            let next = copier.copy_until(transfer, until, end).unwrap_or_else(|Damaged| {
                skip_damage(copier, transfer);
                None
            });
            self.due_copiers += usize::from(round.is_due(copier));

            // The copier has stopped for a sooner one, or else the loop ends.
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
fn skip_damage(copier: &mut Copier, transfer: &mut Transfer<'_>) {
    let damaged_bytes = &mut transfer.slice.damaged_bytes;
    *damaged_bytes = damaged_bytes.saturating_add(copier.end - copier.position);
    copier.position = copier.end;
}
