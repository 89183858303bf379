//! Lets `logdrive drain` send the loss reports that a sidecar could not write to its full spool.
//!
//! Their file stays as it is, because it belongs to the sidecar, which may be running again. A
//! repeated report is harmless.

use logdrive::internals::cli::accounting::SourcePosition;
use logdrive::internals::cli::slots::{Slot, SourcesDir};
use logdrive::internals::cli::source::{EndReporter, Limits, RecordSource, Slice};
use logdrive::internals::cli::time::Clock;

use super::drops::{DROPS_FILE, DropReports};

/// The source of those reports.
pub(crate) struct SavedDrops {
    reports: DropReports,
    clock: Clock,
    /// `None` once the batcher has taken the reports.
    ends: Option<EndReporter>,
}

impl SavedDrops {
    /// Returns `None` if `sources` has no reports.
    pub(crate) fn load(sources: &SourcesDir) -> Option<Self> {
        let mut reports = DropReports::default();
        reports.load(sources.path().join(DROPS_FILE));
        (!reports.is_empty()).then(|| Self { reports, clock: Clock::start(), ends: None })
    }
}

impl RecordSource for SavedDrops {
    fn begin(&mut self, _slot: &Slot, clock: Clock) {
        self.clock = clock;
    }

    fn set_end_reporter(&mut self, reporter: EndReporter) {
        self.ends = Some(reporter);
    }

    fn drain(&mut self, slice: &mut Slice, _limits: Limits) -> bool {
        if let Some(ends) = self.ends.take() {
            let ticks = self.clock.ticks();
            slice.append(&self.reports.report(ticks, &ends), ticks);
        }
        false
    }

    fn seal(&mut self, _slice: &mut Slice) {}

    fn release(&mut self, _positions: &[SourcePosition], _next_record: u64) {}

    fn has_reached_mark(&self) -> bool {
        self.ends.is_none()
    }
}
