//! Ranges of lost records, their causes, and the header of a loss report.
//!
//! The numbers of the causes are stored on disk and sent to consumers, so they must never be
//! reassigned.

use std::ops::Range;

use crate::primitives::ids::InstanceId;

/// Name of the header of a record that reports a loss.
pub const HEADER_NAME: &str = "logdrive.loss";
/// The length of a `logdrive.loss` header value with one range of records. It holds the first
/// record's number (u64), the count (u64) and the cause (u32), all big-endian, then the instance
/// ID.
pub const HEADER_BYTES: usize = 36;

/// The length of each additional range in a `logdrive.loss` header value: the first record's number
/// (u64) and the count (u64).
const RANGE_BYTES: usize = 16;

/// The maximum number of `DropReason` variants. The spool's on-disk totals have one counter for
/// each.
pub(crate) const DROP_REASONS_MAX: usize = 16;
/// The numeric code of [`Cause::Damaged`]. Lower codes are reserved for drop reasons.
const DAMAGED: u32 = DROP_REASONS_MAX as u32;

/// Why records were dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum DropReason {
    /// The destination rejected them permanently.
    Rejected = 0,
    /// They exceed the destination's size limit.
    TooLarge = 1,
    /// They were evicted from a full spool.
    Quota = 2,
    /// Like `Quota`, but they had been sent without a response, so they may have arrived.
    InDoubt = 3,
    /// They became unreadable after being committed, because the file was truncated or its disk
    /// failed.
    Unreadable = 4,
    /// A sidecar had no buffer space for input whose sender does not retry.
    Overflow = 5,
    /// A user has given them up, with `logdrive drain --discard`.
    Discarded = 6,
}

impl DropReason {
    /// Every reason, in the order of its number.
    pub const ALL: [DropReason; 7] = [
        DropReason::Rejected,
        DropReason::TooLarge,
        DropReason::Quota,
        DropReason::InDoubt,
        DropReason::Unreadable,
        DropReason::Overflow,
        DropReason::Discarded,
    ];

    /// Returns the name that statistics and events use.
    pub const fn name(self) -> &'static str {
        match self {
            DropReason::Rejected => "rejected",
            DropReason::TooLarge => "too_large",
            DropReason::Quota => "quota",
            DropReason::InDoubt => "in_doubt",
            DropReason::Unreadable => "unreadable",
            DropReason::Overflow => "overflow",
            DropReason::Discarded => "discarded",
        }
    }
}

/// Why records were lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// They were dropped for this reason.
    Dropped(DropReason),
    /// Their stored bytes were corrupt or missing.
    Damaged,
    /// A numeric code that this version does not know, for example from a newer version.
    Unknown(u32),
}

impl Cause {
    /// Returns the cause with this [`Cause::name`], if this version knows it.
    pub fn from_name(name: &str) -> Option<Self> {
        let mut causes = DropReason::ALL.map(Self::Dropped).into_iter().chain([Self::Damaged]);
        causes.find(|cause| cause.name() == name)
    }

    /// Returns the cause for a numeric code that was stored on disk or in a loss report.
    pub fn from_number(number: u32) -> Self {
        match DropReason::ALL.get(number as usize) {
            Some(reason) => Cause::Dropped(*reason),
            None if number == DAMAGED => Cause::Damaged,
            None => Cause::Unknown(number),
        }
    }

    /// Returns the numeric code that represents this cause on disk and in loss reports.
    pub fn number(self) -> u32 {
        match self {
            Cause::Dropped(reason) => reason as u32,
            Cause::Damaged => DAMAGED,
            Cause::Unknown(number) => number,
        }
    }

    /// Returns the name that statistics and events use.
    pub fn name(self) -> &'static str {
        match self {
            Cause::Dropped(reason) => reason.name(),
            Cause::Damaged => "damaged",
            Cause::Unknown(_) => "unknown",
        }
    }
}

/// Consecutive records that were lost for one cause.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The instance that logged them.
    pub instance: InstanceId,
    /// Their numbers within the instance.
    pub records: Range<u64>,
    /// Why they were lost.
    pub cause: Cause,
}

impl Loss {
    /// Returns the number of records.
    pub fn count(&self) -> u64 {
        self.records.end - self.records.start
    }

    /// Extends this loss by an adjacent or overlapping one with the same instance and cause.
    /// Returns false if `other` is not such a loss.
    pub fn merge(&mut self, other: &Loss) -> bool {
        let ours = &self.records;
        let theirs = &other.records;
        let touches = (self.instance, self.cause) == (other.instance, other.cause)
            && ours.start <= theirs.end
            && theirs.start <= ours.end;
        if touches {
            self.records = ours.start.min(theirs.start)..ours.end.max(theirs.end);
        }
        touches
    }

    /// Encodes this loss as the value of a loss report's `logdrive.loss` header.
    pub fn to_header(&self) -> [u8; HEADER_BYTES] {
        let mut value = [0; HEADER_BYTES];
        value[..8].copy_from_slice(&self.records.start.to_be_bytes());
        value[8..16].copy_from_slice(&self.count().to_be_bytes());
        value[16..20].copy_from_slice(&self.cause.number().to_be_bytes());
        value[20..].copy_from_slice(&self.instance.0);
        value
    }

    /// Decodes the first range of lost records in a `logdrive.loss` header value, or returns `None`
    /// if the value is too short. `reporter` is the instance that wrote the loss report.
    ///
    /// A value without an instance ID refers to the reporter's own records. See also
    /// [`Loss::all_from_header`].
    pub fn from_header(value: &[u8], reporter: InstanceId) -> Option<Self> {
        let (first, rest) = value.split_first_chunk()?;
        let (count, rest) = rest.split_first_chunk()?;
        let (cause, rest) = rest.split_first_chunk()?;

        let first = u64::from_be_bytes(*first);
        Some(Self {
            instance: rest.first_chunk().map_or(reporter, |other| InstanceId(*other)),
            records: first..first.saturating_add(u64::from_be_bytes(*count)),
            cause: Cause::from_number(u32::from_be_bytes(*cause)),
        })
    }

    /// Appends this loss to the `logdrive.loss` header value in `value`. That must be empty, or
    /// hold losses with the same instance and cause.
    pub(crate) fn append_to_header(&self, value: &mut Vec<u8>) {
        let bytes = if value.is_empty() { HEADER_BYTES } else { RANGE_BYTES };
        value.extend_from_slice(&self.to_header()[..bytes]);
    }

    /// Decodes all ranges of lost records in a `logdrive.loss` header value. `reporter` is the
    /// instance that wrote the loss report, which is assumed if the value names none.
    pub fn all_from_header(value: &[u8], reporter: InstanceId) -> Vec<Self> {
        let Some(first) = Self::from_header(value, reporter) else { return Vec::new() };
        let (words, _) = value.get(HEADER_BYTES..).unwrap_or_default().as_chunks();
        let more = words.as_chunks().0.iter().map(|range| {
            let [start, count] = range.map(u64::from_be_bytes);
            Self { records: start..start.saturating_add(count), ..first.clone() }
        });
        std::iter::once(first.clone()).chain(more).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loss(records: Range<u64>, cause: Cause) -> Loss {
        Loss { instance: InstanceId([1; 16]), records, cause }
    }

    #[test]
    fn a_report_of_a_loss_has_these_bytes() {
        let lost = loss(7..15, Cause::Damaged);
        let value = lost.to_header();
        let expected =
            [&[0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0, 0, 16], &[1; 16][..]];
        assert_eq!(value[..], expected.concat());
        let reporter = InstanceId([2; 16]);
        assert_eq!(Loss::from_header(&value, reporter), Some(lost.clone()));
        let own = Loss { instance: reporter, ..lost };
        assert_eq!(Loss::from_header(&value[..20], reporter), Some(own));
        assert_eq!(Loss::from_header(&value[..19], reporter), None);
    }

    #[test]
    fn causes_keep_their_numbers() {
        let names = [0, 1, 2, 3, 4, 5, 6, 7, 16].map(|number| Cause::from_number(number).name());
        let expected = [
            "rejected",
            "too_large",
            "quota",
            "in_doubt",
            "unreadable",
            "overflow",
            "discarded",
            "unknown",
            "damaged",
        ];
        assert_eq!(names, expected);
        assert!((0..20).all(|number| Cause::from_number(number).number() == number));
    }

    #[test]
    fn only_adjacent_or_overlapping_losses_with_the_same_cause_are_merged() {
        let mut merged = loss(10..20, Cause::Damaged);
        assert!(merged.merge(&loss(20..25, Cause::Damaged)));
        assert!(merged.merge(&loss(5..12, Cause::Damaged)));
        assert_eq!(merged.records, 5..25);
        let other = InstanceId([2; 16]);
        assert!(!merged.merge(&loss(26..27, Cause::Damaged)));
        assert!(!merged.merge(&loss(10..20, Cause::Dropped(DropReason::Quota))));
        assert!(!merged.merge(&Loss { instance: other, ..merged.clone() }));
    }
}
