//! Paces the batcher's loss reports, and remembers their slice until it is committed.
//!
//! The reports get a slice of their own, so that their record numbers are known, and their streams
//! can stand for any topics.

use std::time::Duration;

use crate::pipeline::batcher::progress::Progress;
use crate::pipeline::losses::Written;
use crate::pipeline::shared::context::DestinationContext;
use crate::primitives::ids::Moment;
use crate::ring::Slice;

/// The minimum time between rounds of loss reports, except during a flush.
const INTERVAL: Duration = Duration::from_secs(1);

/// A slice that holds only loss reports.
pub(super) struct ReportSlice {
    ticket: u64,
    /// How many of them report refused calls. The statistics leave those out.
    pub(super) refusals: u32,
    /// The topic of each of their streams.
    pub(super) topics: Vec<String>,
}

#[derive(Default)]
pub(super) struct LossReports {
    written_at: Option<Moment>,
    uncommitted: Option<ReportSlice>,
}

impl LossReports {
    pub(super) fn is_due(&self, now: Moment) -> bool {
        self.written_at.is_none_or(|at| now.since(at) >= INTERVAL)
    }

    /// Writes a round of reports into the empty `slice`, which the caller must then submit. Returns
    /// false if the destination would not take them.
    pub(super) fn write(
        &mut self,
        slice: &mut Slice,
        progress: &Progress,
        shared: &DestinationContext,
        now: Moment,
    ) -> bool {
        let mut losses = shared.mailbox.losses();
        if !losses.can_report() {
            return false;
        }

        // Other outputs would show a key as an attribute.
        let has_keys = shared.topic_metadata.partitions_by_key();
        let Written { losses: count, refusals, topics } =
            losses.write_reports(slice, progress.next_record, shared.clock.ticks(), has_keys);
        drop(losses);

        shared.counters.records().on_loss_reports(count.into());
        self.uncommitted = Some(ReportSlice { ticket: progress.next_ticket, refusals, topics });
        self.written_at = Some(now);
        true
    }

    /// Returns the slice with this `ticket`, if it has the reports.
    pub(super) fn slice(&self, ticket: u64) -> Option<&ReportSlice> {
        self.uncommitted.as_ref().filter(|slice| slice.ticket == ticket)
    }

    /// Like [`LossReports::slice`], once that slice is committed.
    pub(super) fn take_slice(&mut self, ticket: u64) -> Option<ReportSlice> {
        self.uncommitted.take_if(|slice| slice.ticket <= ticket)
    }
}
