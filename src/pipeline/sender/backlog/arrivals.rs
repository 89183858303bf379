//! Remembers when records entered the spool of this process.
//!
//! Lag is measured from that time. A record's own timestamp can be far in the past or the future.

use std::collections::VecDeque;
use std::time::Duration;

use crate::primitives::ids::Moment;

/// The most samples that are kept. At the limit, the resolution is halved.
const SAMPLES_MAX: usize = 1024;
/// Records that arrive within this time share a sample, until the resolution is first halved.
const RESOLUTION_MIN: Duration = Duration::from_millis(50);

/// The records below the number `end`, and above those of the previous sample, arrived at `at` or
/// within one resolution after it.
#[derive(Clone, Copy)]
struct Sample {
    end: u64,
    at: Moment,
}

#[derive(Default)]
pub(crate) struct Arrivals {
    samples: VecDeque<Sample>,
    /// The number of records that have been observed.
    records: u64,
    /// How often the resolution was halved since the spool was last empty.
    halvings: u32,
}

impl Arrivals {
    /// Notes that the spool has had `records` records by `now`.
    pub(crate) fn observe(&mut self, records: u64, now: Moment) {
        if records <= self.records {
            return;
        }

        self.records = records;
        self.push(Sample { end: records, at: now });
        while self.samples.len() >= SAMPLES_MAX {
            self.halvings += 1;
            for sample in std::mem::take(&mut self.samples) {
                self.push(sample);
            }
        }
    }

    /// Forgets the records below the number `oldest`, or all of them if it is `None`.
    pub(crate) fn forget_before(&mut self, oldest: Option<u64>) {
        let is_resolved = |sample: &mut Sample| oldest.is_none_or(|oldest| sample.end <= oldest);
        while self.samples.pop_front_if(is_resolved).is_some() {}
        if self.samples.is_empty() {
            self.halvings = 0;
        }
    }

    /// Returns when the record with this number arrived.
    pub(crate) fn of(&self, record: u64) -> Option<Moment> {
        let index = self.samples.partition_point(|sample| sample.end <= record);
        self.samples.get(index).map(|sample| sample.at)
    }

    fn push(&mut self, sample: Sample) {
        let resolution = RESOLUTION_MIN.saturating_mul(2u32.saturating_pow(self.halvings));
        match self.samples.back_mut() {
            Some(last) if sample.at.since(last.at) < resolution => last.end = sample.end,
            Some(_) | None => self.samples.push_back(sample),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_outage_is_remembered_in_bounded_memory_to_half_a_percent() {
        const SECONDS: u64 = 100_000;
        let at = |second| Moment(0).after(Duration::from_secs(second));
        let mut arrivals = Arrivals::default();
        for second in 0..SECONDS {
            arrivals.observe(second + 1, at(second));
        }
        assert!(arrivals.samples.len() < SAMPLES_MAX);
        for record in (0..SECONDS).step_by(997) {
            arrivals.forget_before(Some(record));
            let error = at(record).since(arrivals.of(record).unwrap());
            assert!(error.as_secs() < SECONDS / 200, "{record}: {error:?}");
        }
        arrivals.forget_before(None);
        arrivals.observe(SECONDS + 1, at(SECONDS));
        arrivals.observe(SECONDS + 2, at(SECONDS + 1));
        assert_eq!(arrivals.of(SECONDS + 1), Some(at(SECONDS + 1)));
    }
}
