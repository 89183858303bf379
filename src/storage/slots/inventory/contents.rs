//! Reads what waits in a slot. Every warning and tool that counts a slot's records asks here.

use crate::storage::inspect::spool::SpoolView;
use crate::storage::inspect::{rings, spool};
use crate::storage::slots::inventory::found::FoundSlot;

/// The most bytes of segments that one search reads for its warnings, which bounds the delay of a
/// client's start.
pub(crate) const COUNTED_BYTES_MAX: u64 = 32 << 20;

/// What waits in a slot's spool and, if its owner is dead, in its rings and flight recorder.
pub struct Contents {
    /// The spool, or why it cannot be listed. One that is gone is empty.
    pub spool: Result<SpoolView, String>,
    /// `None` unless a dead owner has left a readable arena.
    pub in_rings: Option<u64>,
    /// False if some segment is damaged, or was beyond the budget.
    pub has_all_segments: bool,
    pub(crate) has_unreadable_rings: bool,
}

impl Contents {
    /// Reads no further segment once it has used up `budget_bytes`.
    pub(crate) fn within(slot: &FoundSlot, budget_bytes: &mut u64) -> Self {
        let read = spool::read_within(&slot.spool_dir, slot.instance, budget_bytes);
        let (spool, has_all_segments) = match read {
            Ok((view, is_whole)) => (Ok(view), is_whole),
            Err(_gone) if !slot.spool_dir.exists() => (Ok(SpoolView::default()), true),
            Err(error) => (Err(error.to_string()), true),
        };

        let arena = slot.orphaned_arena();
        let in_rings = arena.as_ref().and_then(|it| rings::waiting_records(it, slot.instance));
        let has_unreadable_rings =
            slot.unreadable_arena_bytes.is_some() || (arena.is_some() && in_rings.is_none());
        Self { spool, in_rings, has_all_segments, has_unreadable_rings }
    }

    /// Reads all of the slot.
    pub fn of(slot: &FoundSlot) -> Self {
        let mut unlimited = u64::MAX;
        Self::within(slot, &mut unlimited)
    }

    /// Returns the number of records that could be read.
    pub fn records(&self) -> u64 {
        self.spool.as_ref().map_or(0, |view| view.records) + self.in_rings.unwrap_or(0)
    }

    /// Returns whether the slot has no others.
    pub fn is_exact(&self) -> bool {
        self.spool.is_ok() && self.has_all_segments && !self.has_unreadable_rings
    }
}
