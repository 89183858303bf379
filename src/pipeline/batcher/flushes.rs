//! The batcher's part of a flush: it finds the batch that the flush must wait for.

use crate::pipeline::batcher::progress::Progress;
use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::shared::flush_tracker::FlushTracker;

/// A flush in progress. It only waits for the records that were accepted before it began, so it
/// completes even if the application keeps logging.
struct Flush {
    request: u64,
    /// How many slices must have been committed in total for all of the flush's records to be in
    /// the spool. It is `None` while some of those records have not been handed to the encoders.
    ticket: Option<u64>,
    /// The same without the loss reports.
    drained_ticket: Option<u64>,
    /// Whether losses from before the flush still wait for their reports to be written.
    awaits_reports: bool,
}

#[derive(Default)]
pub(super) struct Flushes {
    current: Option<Flush>,
    /// The ID of the latest request whose records are all in the spool.
    pub(super) served: u64,
}

impl Flushes {
    pub(super) fn is_in_progress(&self) -> bool {
        self.current.is_some()
    }

    /// Returns whether a flush waits for records that have not been handed to the encoders yet.
    pub(super) fn awaits_records(&self) -> bool {
        self.current.as_ref().is_some_and(|flush| flush.drained_ticket.is_none())
    }

    pub(super) fn awaits_reports(&self) -> bool {
        self.current.as_ref().is_some_and(|flush| flush.awaits_reports)
    }

    pub(super) fn on_reports_written(&mut self) {
        if let Some(flush) = &mut self.current {
            flush.awaits_reports = false;
        }
    }

    /// Returns whether a flush waits to begin. It takes the place of one that only waits for the
    /// destination to accept loss reports, which may last for a whole outage.
    pub(super) fn is_requested(&self, tracker: &FlushTracker) -> bool {
        let latest = match &self.current {
            None => self.served,
            Some(flush) if flush.drained_ticket.is_some() && flush.awaits_reports => flush.request,
            Some(_) => return false,
        };
        tracker.requested() > latest
    }

    pub(super) fn begin(&mut self, request: u64, awaits_reports: bool) {
        self.current = Some(Flush { request, ticket: None, drained_ticket: None, awaits_reports });
    }

    /// Notes that the encoders have all records that were accepted before the flush.
    pub(super) fn on_drained(&mut self, progress: &Progress) {
        if let Some(flush) = &mut self.current {
            flush.drained_ticket = Some(progress.next_ticket);
        }
    }

    /// Advances the flush in progress. Returns its request once its records and loss reports are
    /// in the spool.
    pub(super) fn advance(
        &mut self,
        progress: &Progress,
        shared: &DestinationContext,
    ) -> Option<u64> {
        let flush = self.current.as_mut()?;
        let is_stored = flush.drained_ticket.is_some_and(|it| it <= progress.committed_tickets);
        if is_stored {
            shared.flush_tracker.on_stored(flush.request);
        }

        if flush.awaits_reports {
            // Until the records are resolved, one of them may still show that a topic works.
            let is_resolved = is_stored && progress.last_batch <= shared.flush_tracker.resolved();
            let losses = shared.mailbox.losses();
            let is_futile = is_resolved && losses.has_no_taker();
            flush.awaits_reports = losses.journal.has_unreported() && !is_futile;
        }

        if flush.ticket.is_none() && flush.drained_ticket.is_some() && !flush.awaits_reports {
            flush.ticket = Some(progress.next_ticket);
        }
        if flush.ticket? > progress.committed_tickets {
            return None;
        }

        self.served = flush.request;
        self.current = None;
        Some(self.served)
    }
}
