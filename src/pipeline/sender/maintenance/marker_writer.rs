//! Gives each of the sender's slots a backlog marker while it has a backlog, so that a reboot
//! cannot erase that without a trace (see `slots::backlog_markers`). A slot on a default disk is
//! synced instead, and so is its own trace.

use std::time::Duration;

use crate::config::Settings;
use crate::pipeline::sender::backlog::selection::OWN;
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::shared::mailbox::Mailbox;
use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::primitives::end::End;
use crate::primitives::ids::Moment;
use crate::storage::slots::{self, Slot};

/// Records that have waited this long are a backlog, even if no server has failed.
const BACKLOG_LAG: Duration = Duration::from_secs(5);
/// The least time between two writes or removals.
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct MarkerWriter {
    /// Whether the client's own records get a backlog marker.
    marks_own_records: bool,
    /// Whether the client's own slot is in a default directory, and has not been synced.
    must_sync_own: bool,
    next_at: Moment,
    /// Whether there was a backlog at the last write or removal.
    had_backlog: bool,
    /// The end of this process's own pending records at that time.
    written_end: u64,
    /// Whether a write has failed since the last attempt began.
    has_failed: bool,
}

impl MarkerWriter {
    /// Returns `None` if a client with these `settings` writes no backlog markers.
    pub(crate) fn new(settings: &Settings) -> Option<Self> {
        #[cfg(test)]
        if crate::primitives::simulated::now().is_some() {
            return None;
        }
        // Even with a `spool.dir`, it may adopt a spool that is in shared memory.
        let is_needed = settings.local.place.is_none() && !settings.client.is_in_memory;
        let marks_own_records = settings.client.behaviour.leaves_traces;
        let must_sync_own = settings.spool.dir.is_none() && settings.ring.dir.is_none();
        is_needed.then(|| Self { marks_own_records, must_sync_own, ..Self::default() })
    }

    /// `lag` is the age of the oldest pending record.
    pub(in crate::pipeline::sender) fn maintain(
        &mut self,
        cx: &mut SenderContext,
        mailbox: &Mailbox,
        is_failing: bool,
        lag: Option<Duration>,
    ) {
        let has_unreported = mailbox.losses().journal.has_unreported();
        // A close writes the backlog marker too, after the sender has stopped.
        note_pending(cx.backlog.own(), has_unreported);

        let time_left = lag.map(|lag| BACKLOG_LAG.saturating_sub(lag));
        if let Some(time_left) = time_left.filter(|it| !it.is_zero()) {
            cx.wake_by(cx.now.after(time_left));
        }

        let has_untold = is_failing && mailbox.ends().untold().iter().any(End::must_be_told);
        let has_backlog = has_untold || time_left.is_some_and(|it| is_failing || it.is_zero());
        let end = cx.backlog.own().slot.pending().end;
        let is_outdated = self.has_failed || end != self.written_end;
        let has_changed = has_backlog != self.had_backlog || (has_backlog && is_outdated);
        // The other notes may change too, which is worth a check but no wake-up.
        let is_due = if has_changed {
            cx.is_due(self.next_at)
        } else {
            has_backlog && cx.now >= self.next_at
        };
        if !is_due {
            return;
        }

        self.next_at = cx.now.after(INTERVAL);
        self.had_backlog = has_backlog;
        self.written_end = end;
        self.has_failed = false;

        let keeps_records = has_backlog && self.marks_own_records;
        let own = cx.backlog.own();
        if has_untold || (keeps_records && !own.reader.is_drained()) {
            self.write_own(&mut own.slot);
        } else {
            own.slot.remove_backlog_marker();
        }

        // An orphan may have died before it had a backlog marker, and loses one only with its slot.
        for spool in cx.backlog.open_spools().into_iter().filter(|spool| *spool != OWN) {
            if let Some(orphan) = cx.backlog.source(spool).filter(|it| !it.reader.is_drained()) {
                note_pending(orphan, has_unreported);
                self.write(&mut orphan.slot);
            }
        }
    }

    /// Writes the backlog marker of the client's `own` slot, if the close leaves anything in it.
    /// `must_stay` says whether it has unreported losses or untold ends.
    pub(crate) fn on_close(mut self, own: &mut Slot, must_stay: bool, has_records: bool) {
        if must_stay || (has_records && self.marks_own_records) {
            self.write_own(own);
        }
    }

    fn write_own(&mut self, own: &mut Slot) {
        if std::mem::take(&mut self.must_sync_own) {
            // The spool reports a failing disk itself.
            let _unsynced = slots::sync_slot(own.spool_dir());
        }
        self.write(own);
    }

    /// A failure needs no warning of its own: that of the backlog says what a reboot would do.
    fn write(&mut self, slot: &mut Slot) {
        self.has_failed |= slot.write_backlog_marker().is_err();
    }
}

fn note_pending(spool: &mut SpoolHandle, has_unreported: bool) {
    let pending = spool.reader.resolved_watermark().before..spool.reader.totals().records;
    spool.slot.set_pending(pending, has_unreported);
}
