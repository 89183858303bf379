//! Finds the records that are absent from the batches that a search has read.
//!
//! It looks only at the first record of most batches, and so does not know whether a loss report
//! explains a gap. `verification` does.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{End, is_of_doctor};
use logdrive::internals::cli::batch;
use logdrive::internals::cli::batch::{Header, Origin, RecordError, RecordIter};
use logdrive::internals::cli::segments::source::SourceError;
use logdrive::internals::cli::segments::survey::Owner;
use logdrive::internals::cli::segments::{EndFiles, source, survey};

use crate::inspect::expired::Expired;
use crate::inspect::ranges;
use crate::inspect::stretches::{Stretch, Stretches};

/// The maximum number of stretches over all instances. Each takes about 80 bytes.
const STRETCHES_MAX: usize = 1 << 19;
/// The most files of ends that are read in a directory. They hold about 100,000 ends.
const END_FILES_MAX: usize = 48;

/// Consecutive records of one instance in one batch.
pub(crate) struct Span {
    instance: InstanceId,
    origin: Option<Box<[u8]>>,
    stretch: Stretch,
}

/// Consecutive records that are absent, although retention has not deleted them.
pub(crate) struct Gap {
    pub instance: InstanceId,
    /// The value of the instance's origin header.
    pub origin: Option<Box<[u8]>>,
    pub records: Range<u64>,
    /// The time of the record before the gap, in Unix milliseconds.
    pub after_ms: Option<i64>,
    /// The time of the record that follows the gap.
    pub before_ms: Option<i64>,
}

/// The record numbers that were read.
#[derive(Default)]
pub(crate) struct Numbers {
    instances: BTreeMap<InstanceId, Seen>,
    /// How many record numbers an instance has used, if the receivers were told that.
    ends: BTreeMap<InstanceId, u64>,
    stretches: usize,
    /// The time before which batches were not read, in Unix milliseconds.
    omitted_before: Option<i64>,
    has_overflowed: bool,
}

#[derive(Default)]
struct Seen {
    origin: Option<Box<[u8]>>,
    stretches: Stretches,
}

impl Span {
    /// Adds the spans of a batch, given its uncompressed `records`.
    pub(crate) fn collect(
        header: &Header,
        records: &[u8],
        spans: &mut Vec<Self>,
    ) -> Result<(), RecordError> {
        let Some(first) = RecordIter::new(header, records).next().transpose()? else {
            return Ok(());
        };

        if let Some(identity) = batch::identity(&first)
            && identity.record_count == header.record_count.cast_unsigned()
        {
            let end = identity.first_record.saturating_add(identity.record_count.into());
            let stretch = Stretch {
                records: identity.first_record..end,
                first_ms: first.timestamp_ms,
                last_ms: header.max_timestamp,
            };
            let origin = Origin::of(&first).map(|origin| origin.0.into());
            spans.push(Self { instance: identity.instance, origin, stretch });
            return Ok(());
        }

        // A relay has merged several batches, or another producer has written this one.
        survey::walk(header, records, |record| {
            let Owner::Ours { instance, first_record } = record.run.owner else { return };
            let time_ms = record.view.timestamp_ms;
            if record.run.count == 0 {
                let records = first_record..first_record;
                let stretch = Stretch { records, first_ms: time_ms, last_ms: time_ms };
                let origin = record.origin.map(|origin| origin.0.into());
                spans.push(Self { instance, origin, stretch });
            }
            if let Some(Self { stretch, .. }) = spans.last_mut() {
                stretch.records.end = stretch.records.end.saturating_add(1);
                stretch.last_ms = time_ms;
            }
        })?;
        Ok(())
    }
}

impl Gap {
    fn overlaps(&self, times: &RangeInclusive<i64>) -> bool {
        self.after_ms.is_none_or(|after| after <= *times.end())
            && self.before_ms.is_none_or(|before| before >= *times.start())
    }
}

impl Numbers {
    /// Reads the ends in `dirs`. Call it before listing their files, because an instance tells its
    /// end after its records.
    ///
    /// # Errors
    /// When the ends cannot be read.
    pub(crate) fn with_ends(dirs: &[PathBuf]) -> Result<Self, SourceError> {
        let mut numbers = Self::default();
        let mut add = |end: End| {
            let known = numbers.ends.entry(end.instance).or_default();
            *known = end.records.max(*known);
            // All its records may be elsewhere.
            let origin = Some(Origin::encode(&end.name, &end.host).as_bytes().into());
            numbers
                .instances
                .insert(end.instance, Seen { origin, stretches: Stretches::default() });
        };

        for dir in dirs {
            EndFiles::ends(dir)
                .read_newest(END_FILES_MAX, &mut add)
                .map_err(source::error_at(dir))?;
        }
        Ok(numbers)
    }

    pub(crate) fn add(&mut self, span: Span) {
        if self.has_overflowed {
            return;
        }

        let seen = self.instances.entry(span.instance).or_default();
        if seen.origin.is_none() {
            seen.origin = span.origin;
        }

        self.stretches -= seen.stretches.len();
        seen.stretches.add(span.stretch);
        self.stretches += seen.stretches.len();
        self.has_overflowed = self.stretches > STRETCHES_MAX;
    }

    /// Notes that batches from before `time_ms` were not read.
    pub(crate) fn omit_before(&mut self, time_ms: i64) {
        self.omitted_before = self.omitted_before.max(Some(time_ms));
    }

    pub(crate) fn has_omitted(&self) -> bool {
        self.omitted_before.is_some()
    }

    /// Returns the gaps that may have had records within `times`, or `None` if there were too many
    /// to remember. `dirs` are the directories that were read.
    ///
    /// # Errors
    /// When a directory's list of deleted records cannot be read.
    pub(crate) fn gaps(
        &self,
        dirs: &[PathBuf],
        times: &RangeInclusive<i64>,
    ) -> Result<Option<Vec<Gap>>, SourceError> {
        if self.has_overflowed {
            return Ok(None);
        }

        let expired = Expired::read(dirs, self.omitted_before.unwrap_or(i64::MIN))?;
        let mut gaps = Vec::new();
        for (instance, Seen { origin, stretches }) in &self.instances {
            if is_of_doctor(*instance) {
                continue;
            }

            // A search that ends at some time has not read the last records.
            let is_read_to_end = *times.end() == i64::MAX;
            let told = if is_read_to_end { self.ends.get(instance) } else { None };
            let end = stretches.end().max(told.copied().unwrap_or(0));

            let kept = expired.end_of(*instance)..end;
            for records in ranges::without(&[kept], stretches.ranges()) {
                let gap = Gap {
                    instance: *instance,
                    origin: origin.clone(),
                    after_ms: stretches.time_before(records.start),
                    before_ms: stretches.time_after(records.start),
                    records,
                };
                // The records that follow an old one may be among those that were not read.
                if gap.after_ms >= self.omitted_before && gap.overlaps(times) {
                    gaps.push(gap);
                }
            }
        }
        Ok(Some(gaps))
    }
}
