//! The outcome of a record, and the per-record outcomes of a stored batch (frame) whose records are
//! not all resolved at once.
//!
//! A frame stores every outcome in its outcome table. Earlier versions gave most frames none, and
//! stored an approximation in the send state, which errs towards sending a record again.

use std::ops::Range;

use crate::storage::spool::format::{
    OUTCOMES_PER_WORD, STATE_DELIVERED, STATE_DROPPED, STATE_STORED, STATE_UNCONFIRMED,
    outcome_states, outcome_word,
};
use crate::storage::spool::ledger::OutcomeCounts;
use crate::storage::spool::{DropReason, SplitProgress};

/// A flag in [`SplitProgress::rewrite`] that is set if a batch's records were delivered out of
/// order. It means that [`SplitProgress::time_ms`] holds a bitmap instead of a time.
///
/// The range of records that may still be pending is divided into up to 64 equal blocks, with one
/// bit each. A clear bit means that every record of the block is delivered.
const SPARSE: u16 = 1 << 7;
/// An in-memory outcome code that stands in for a rejection when the rejected record is unknown.
///
/// A send state saves only how many records of a batch were rejected, not which. When it is read
/// back, the same number of records at the start of the batch get this code, which keeps the totals
/// right. The code is never written to a file.
const REJECTED_PLACEHOLDER: u8 = u8::MAX;

/// The final outcome of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// The destination acknowledged the record.
    Delivered,
    /// The record was sent, but whether it arrived cannot be known.
    Unconfirmed,
    /// The record was discarded for the given reason.
    Dropped(DropReason),
}

impl Resolution {
    /// Returns the `STATE_*` value that represents this outcome in a segment.
    pub(super) fn state(self) -> u8 {
        match self {
            Self::Delivered => STATE_DELIVERED,
            Self::Unconfirmed => STATE_UNCONFIRMED,
            Self::Dropped(reason) => STATE_DROPPED + reason as u8,
        }
    }
}

/// The state (a `STATE_*` value) of each record of a stored batch.
#[derive(Clone, Debug)]
pub(crate) struct Outcomes {
    first_record: u64,
    states: Vec<u8>,
    unresolved: u64,
}

impl Outcomes {
    /// Creates the outcomes for `records`, all of which are pending.
    pub(super) fn new(records: Range<u64>) -> Self {
        Self::of(records.start, vec![STATE_STORED; (records.end - records.start) as usize])
    }

    fn of(first_record: u64, states: Vec<u8>) -> Self {
        let unresolved = states.iter().filter(|state| **state == STATE_STORED).count() as u64;
        Self { first_record, states, unresolved }
    }

    /// Decodes `table`, the bytes after a batch in its segment that hold the outcome of each
    /// record. `records` is the range of the batch's record numbers.
    pub(crate) fn from_table(records: Range<u64>, table: &[u8]) -> Self {
        let words = table.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
        let firsts = records.clone().step_by(OUTCOMES_PER_WORD);
        let mut states: Vec<u8> =
            firsts.zip(words).flat_map(|(first, word)| outcome_states(first, word)).collect();
        states.resize((records.end - records.start) as usize, STATE_STORED);
        Self::of(records.start, states)
    }

    /// Rebuilds the outcome of each of a batch's `records` from `part`, the progress that was saved
    /// in its send state. That progress is only approximate, so a delivered record may come back as
    /// pending, and is then sent again.
    pub(crate) fn from_part(records: Range<u64>, part: SplitProgress) -> Self {
        let count = (records.end - records.start) as u32;
        let first = part.first.min(count.saturating_sub(1));

        let is_sparse = part.rewrite & SPARSE != 0 && part.count > 0;
        let is_unresolved = |offset: u32| {
            if !is_sparse || offset == 0 {
                return true;
            }
            let block = offset / part.count.div_ceil(i64::BITS);
            offset < part.count && (part.time_ms >> block) & 1 == 1
        };

        let states = (0..count).map(|index| match index.checked_sub(first) {
            None if index < part.rejected => REJECTED_PLACEHOLDER,
            Some(offset) if is_unresolved(offset) => STATE_STORED,
            None | Some(_) => STATE_DELIVERED,
        });
        Self::of(records.start, states.collect())
    }

    /// Encodes the outcomes of `records` for the table that follows the batch in its segment. The
    /// table consists of 64-bit words with 12 outcomes each. Returns the index of the first word
    /// that must be overwritten, and the new words from there on.
    pub(super) fn table_words(&self, records: &Range<u64>) -> (usize, Vec<u64>) {
        let Range { start, end } = self.indices(records);
        let words = start / OUTCOMES_PER_WORD..end.div_ceil(OUTCOMES_PER_WORD);
        let encode = |word: usize| {
            let first = word * OUTCOMES_PER_WORD;
            let states = &self.states[first..self.states.len().min(first + OUTCOMES_PER_WORD)];
            outcome_word(self.first_record + first as u64, states)
        };
        (words.start, words.map(encode).collect())
    }

    /// Returns the range of the batch's record numbers.
    pub(crate) fn records(&self) -> Range<u64> {
        self.first_record..self.first_record + self.states.len() as u64
    }

    /// Returns the number of records that have no outcome yet.
    pub(crate) fn unresolved_count(&self) -> u64 {
        self.unresolved
    }

    /// Returns the common state of the records that `saved` leaves unresolved, if they have one.
    pub(super) fn common_state_beyond(&self, saved: &Self) -> Option<u8> {
        let pairs = self.states.iter().zip(&saved.states);
        let mut states = pairs.filter(|(_, saved)| **saved == STATE_STORED).map(|(it, _)| *it);
        let first = states.next()?;
        states.all(|state| state == first).then_some(first)
    }

    /// Whether a table can hold these outcomes. It cannot count a rejection without its record.
    pub(super) fn fit_a_table(&self) -> bool {
        !self.states.contains(&REJECTED_PLACEHOLDER)
    }

    /// Whether every record is resolved with `state`.
    pub(super) fn are_all(&self, state: u8) -> bool {
        self.unresolved == 0 && self.states.iter().all(|it| *it == state)
    }

    /// Returns the ranges within `records` that have no outcome yet.
    pub(crate) fn unresolved(&self, records: &Range<u64>) -> impl Iterator<Item = Range<u64>> {
        self.ranges_by_state(records)
            .filter(|(_, state)| *state == STATE_STORED)
            .map(|(records, _)| records)
    }

    /// Sets `state` as the outcome of the pending records within `records`, and returns their
    /// ranges.
    pub(super) fn resolve(&mut self, records: &Range<u64>, state: u8) -> Vec<Range<u64>> {
        let resolved: Vec<Range<u64>> = self.unresolved(records).collect();
        for records in &resolved {
            let indices = self.indices(records);
            self.unresolved -= indices.len() as u64;
            self.states[indices].fill(state);
        }
        resolved
    }

    /// Returns a copy that covers only `records`.
    pub(super) fn slice(&self, records: &Range<u64>) -> Self {
        Self::of(records.start, self.states[self.indices(records)].to_vec())
    }

    /// Counts the resolved records.
    pub(super) fn counts(&self) -> OutcomeCounts {
        let mut counts = OutcomeCounts::default();
        for (records, state) in
            self.ranges_by_state(&self.records()).filter(|it| it.1 != STATE_STORED)
        {
            let state = if state == REJECTED_PLACEHOLDER { STATE_DROPPED } else { state };
            counts.count(state, records.end - records.start);
        }
        counts
    }

    /// Returns the ranges of dropped records with their reasons. Rejections that were read back
    /// from a send state are left out, because it saves only how many records were rejected, not
    /// which.
    pub(super) fn dropped(&self) -> impl Iterator<Item = (Range<u64>, DropReason)> {
        self.ranges_by_state(&self.records()).filter_map(|(records, state)| {
            let number = state.checked_sub(STATE_DROPPED)?;
            let reason = DropReason::ALL.get(usize::from(number))?;
            Some((records, *reason))
        })
    }

    fn indices(&self, records: &Range<u64>) -> Range<usize> {
        let index = |record: u64| record.saturating_sub(self.first_record) as usize;
        index(records.start).min(self.states.len())..index(records.end).min(self.states.len())
    }

    /// Splits `records` into ranges of consecutive records with the same state.
    fn ranges_by_state(
        &self,
        records: &Range<u64>,
    ) -> impl Iterator<Item = (Range<u64>, u8)> + use<'_> {
        let indices = self.indices(records);
        let mut next = self.first_record + indices.start as u64;
        self.states[indices].chunk_by(|one, other| one == other).map(move |alike| {
            let start = next;
            next += alike.len() as u64;
            (start..next, alike[0])
        })
    }
}
