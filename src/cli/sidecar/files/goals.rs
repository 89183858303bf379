//! The ends that the files had at one scan, until the spool has everything before them.

use std::collections::BTreeMap;

use crate::sidecar::files::table::{Generation, Table};

/// Offsets by checkpoint number.
pub(super) struct Goals(BTreeMap<u32, u64>);

impl Goals {
    pub(super) fn of<'a>(generations: impl Iterator<Item = &'a Generation>) -> Self {
        let behind = generations.filter(|known| is_before(known, known.saved.end.offset));
        Self(behind.map(|known| (known.saved.number, known.saved.end.offset)).collect())
    }

    /// Does not wait for the rest of `known`, which is an unfinished record.
    pub(super) fn stop_at_cursor(&mut self, known: &Generation) {
        if let Some(goal) = self.0.get_mut(&known.saved.number) {
            *goal = known.cursor.offset.min(*goal);
        }
    }

    /// Forgets the goals that are reached, and returns whether all are.
    pub(super) fn check(&mut self, table: &Table) -> bool {
        self.0.retain(|number, goal| table.get(*number).is_some_and(|it| is_before(it, *goal)));
        self.0.is_empty()
    }
}

fn is_before(known: &Generation, goal: u64) -> bool {
    known.saved.committed.offset < goal && (known.is_followed() || !known.is_committed())
}
