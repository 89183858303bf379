//! The ranges of an instance's lost records and their causes, as the ledger stores them.
//!
//! Adjacent ranges with the same cause are merged. Beyond [`RANGES_MAX`] ranges the oldest is
//! forgotten, and its records are only counted.

use std::ops::Range;

use crate::primitives::loss::{Cause, DropReason, Loss};

pub(crate) const RANGES_MAX: usize = 64;

/// Ranges of lost records, ordered by when each was added or last extended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LostRanges(Vec<Loss>);

impl LostRanges {
    /// Adds a range, and merges it with adjacent ones that have the same cause.
    pub(crate) fn add(&mut self, mut loss: Loss) {
        if loss.records.is_empty() {
            return;
        }
        self.0.retain(|known| !loss.merge(known));
        if self.0.len() == RANGES_MAX {
            self.0.remove(0);
        }
        self.0.push(loss);
    }

    /// Removes the range that equals `loss`, if there is one, so that it is not reported twice.
    pub(crate) fn forget(&mut self, loss: &Loss) {
        self.0.retain(|known| known != loss);
    }

    pub(crate) fn extend(&mut self, others: &LostRanges) {
        for loss in others.iter() {
            self.add(loss.clone());
        }
    }

    /// Returns the first dropped range within `records`, and its reason.
    pub(super) fn first_dropped_in(&self, records: Range<u64>) -> Option<(Range<u64>, DropReason)> {
        let parts = self.iter().filter_map(|loss| {
            let Cause::Dropped(reason) = loss.cause else { return None };
            let part = loss.records.start.max(records.start)..loss.records.end.min(records.end);
            (!part.is_empty()).then_some((part, reason))
        });
        parts.min_by_key(|(part, _)| part.start)
    }

    /// Iterates from the oldest range to the newest.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Loss> {
        self.0.iter()
    }
}

impl IntoIterator for LostRanges {
    type Item = Loss;
    type IntoIter = std::vec::IntoIter<Loss>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::ops::Range;

    use crate::primitives::ids::InstanceId;
    use crate::primitives::loss::Cause;

    fn lost(records: Range<u64>) -> Loss {
        Loss { instance: InstanceId([1; 16]), records, cause: Cause::Damaged }
    }

    #[test]
    fn a_loss_is_merged_with_all_adjacent_ranges() {
        let mut ranges = LostRanges::default();
        [10..20, 30..40, 5..5, 20..30].into_iter().for_each(|records| ranges.add(lost(records)));
        assert_eq!(ranges.into_iter().collect::<Vec<_>>(), [lost(10..40)]);
    }

    #[test]
    fn the_oldest_ranges_are_forgotten() {
        let mut ranges = LostRanges::default();
        (0..1000).for_each(|number| ranges.add(lost(2 * number..2 * number + 1)));
        let first = 2 * (1000 - RANGES_MAX as u64);
        assert_eq!(ranges.iter().count(), RANGES_MAX);
        assert_eq!(ranges.iter().next(), Some(&lost(first..first + 1)));
    }
}
