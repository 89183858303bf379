//! Tracks records that the process that wrote them cannot read back.
//!
//! A failing disk may recover before the next process reads the same files. These records are
//! therefore reported as lost only when their segment is released. Until then, a recovering process
//! can still deliver or report them.

use std::collections::VecDeque;
use std::ops::Range;

/// The record number up to which an instance has resolved its records, with the exceptions to that.
///
/// It is saved in the arena. If a record is missing from the spool after a crash, recovery uses it
/// to tell whether the record was already resolved or is lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvedWatermark {
    /// All records below this number are resolved, except for any that could not be read back from
    /// the disk.
    ///
    /// The number stops at the first lost record whose loss is not saved in a file. After a crash,
    /// recovery then finds that record missing and reports the loss.
    pub before: u64,
    /// The smallest range of record numbers that includes every record that could not be read back
    /// from the disk. Records in this range never count as resolved.
    pub doubtful: Range<u64>,
}

impl ResolvedWatermark {
    /// Divides `records`, which recovery did not find in the spool, into resolved and lost ones. A
    /// resolved record can be missing because its segment was only in memory, for example. Returns
    /// the number of resolved records, and the ranges of the lost ones.
    pub fn split(&self, records: Range<u64>) -> (u64, Vec<Range<u64>>) {
        let clamp = |record: u64| record.clamp(records.start, records.end);
        let before = clamp(self.before);
        let doubtful = clamp(self.doubtful.start).min(before)..clamp(self.doubtful.end).min(before);

        let lost = [doubtful, before..records.end].into_iter();
        let lost: Vec<_> = lost.filter(|range| !range.is_empty()).collect();
        let count: u64 = lost.iter().map(|range| range.end - range.start).sum();
        (records.end - records.start - count, lost)
    }
}

/// The records that could not be read back and are not yet reported as lost.
#[derive(Debug, Default)]
pub(crate) struct UnreadableRanges {
    /// The number of the segment in which a read last failed, until the reader has worked out which
    /// records were affected.
    failed_segment: Option<u64>,
    /// The unreadable record ranges that are not yet reported as lost, each with the number of its
    /// segment.
    unreported: VecDeque<(u64, Range<u64>)>,
    /// The smallest range that contains every record that has ever been unreadable. It never
    /// shrinks.
    pub envelope: Range<u64>,
}

impl UnreadableRanges {
    /// Records a failed read of `segment`.
    pub(crate) fn record_failed_read(&mut self, segment: u64) {
        self.failed_segment = Some(segment);
    }

    /// Attributes the missing `records` to the read that failed last, and returns true. Each failed
    /// read is used only once. If none is left, returns false, because the records are missing for
    /// another reason.
    pub(crate) fn try_attribute(&mut self, records: &Range<u64>) -> bool {
        let Some(segment) = self.failed_segment.take() else { return false };

        let known = std::mem::replace(&mut self.envelope, records.clone());
        if !known.is_empty() {
            self.envelope = known.start.min(records.start)..known.end.max(records.end);
        }
        self.unreported.push_back((segment, records.clone()));
        true
    }

    /// Removes and returns the next range of unreadable records whose segment has been freed, with
    /// that segment's number. Those records are now permanently lost. `released_through` is the
    /// number of the last freed segment.
    pub(crate) fn next_lost(&mut self, released_through: u64) -> Option<(u64, Range<u64>)> {
        self.unreported.pop_front_if(|(segment, _)| *segment <= released_through)
    }

    /// Whether no read failure is outstanding: either no read has failed, or all affected records
    /// have been reported as lost.
    pub(crate) fn is_none(&self) -> bool {
        self.failed_segment.is_none() && self.unreported.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many of `records` had an outcome, and the bounds of the lost ranges.
    fn split(before: u64, doubtful: Range<u64>, records: Range<u64>) -> (u64, Vec<(u64, u64)>) {
        let (ended, lost) = ResolvedWatermark { before, doubtful }.split(records);
        (ended, lost.into_iter().map(|range| (range.start, range.end)).collect())
    }

    #[test]
    fn each_missing_record_is_either_resolved_or_lost() {
        assert_eq!(split(0, 0..0, 10..20), (0, vec![(10, 20)]), "nothing is known");
        assert_eq!(split(15, 0..0, 10..20), (5, vec![(15, 20)]));
        assert_eq!(split(20, 0..0, 10..20), (10, vec![]));
        assert_eq!(split(99, 12..14, 10..20), (8, vec![(12, 14)]), "in doubt");
        assert_eq!(split(16, 12..14, 10..20), (4, vec![(12, 14), (16, 20)]));
        assert_eq!(
            split(13, 12..18, 10..20),
            (2, vec![(12, 13), (13, 20)]),
            "doubt beyond what ended"
        );
        assert_eq!(split(99, 0..99, 10..20), (0, vec![(10, 20)]));
        assert_eq!(split(99, 30..40, 10..20), (10, vec![]), "doubt elsewhere");
        for before in 0..12 {
            for start in 0..12 {
                for end in start..12 {
                    let (ended, lost) = split(before, start..end, 3..9);
                    let mut is_lost = [false; 12];
                    for record in lost.into_iter().flat_map(|(start, end)| start..end) {
                        assert!(!std::mem::replace(&mut is_lost[record as usize], true), "twice");
                    }
                    for record in 3..9 {
                        let expected = record >= before || (start..end).contains(&record);
                        assert_eq!(is_lost[record as usize], expected, "{before} {start}..{end}");
                    }
                    assert_eq!(ended, 6 - is_lost.iter().filter(|lost| **lost).count() as u64);
                }
            }
        }
    }

    #[test]
    fn missing_records_count_as_unreadable_only_after_a_failed_read() {
        let mut unreadable = UnreadableRanges::default();
        assert!(
            !unreadable.try_attribute(&(1..2)) && unreadable.is_none(),
            "a gap that another cause has"
        );
        unreadable.record_failed_read(7);
        assert!(!unreadable.is_none(), "which records these are is still to be told");
        assert!(
            unreadable.try_attribute(&(5..8)) && !unreadable.try_attribute(&(8..9)),
            "the first gap behind them"
        );
        assert_eq!(unreadable.envelope, 5..8);
        unreadable.record_failed_read(9);
        assert!(unreadable.try_attribute(&(20..21)));
        assert_eq!(unreadable.envelope, 5..21, "what an adopter must not take for ended");
    }

    #[test]
    fn unreadable_records_are_lost_only_when_their_segment_is_released() {
        let mut unreadable = UnreadableRanges::default();
        for (segment, records) in [(7, 5..8), (9, 20..21)] {
            unreadable.record_failed_read(segment);
            assert!(unreadable.try_attribute(&records));
        }
        assert_eq!(unreadable.next_lost(6), None);
        assert_eq!(unreadable.next_lost(8), Some((7, 5..8)));
        assert_eq!(unreadable.next_lost(8), None);
        assert!(!unreadable.is_none());
        assert_eq!(unreadable.next_lost(9), Some((9, 20..21)));
        assert!(unreadable.is_none());
        assert_eq!(unreadable.envelope, 5..21, "for ever");
    }
}
