//! Keeps the file of the loss journal current, and decides which drained orphans it replaces.

use std::time::Duration;

use crate::pipeline::losses::file;
use crate::pipeline::sender::backlog::selection::OWN;
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::shared::mailbox::Mailbox;
use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::primitives::ids::Moment;
use crate::storage::spool::Sync;

/// The least time between two saves, unless an orphan waits for one. A crash in between costs the
/// numbers of some lost records, but not their count, which the spools have.
const INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct JournalWriter {
    next_at: Moment,
    has_failed: bool,
}

impl JournalWriter {
    /// Saves the journal if it has changed and a save is due.
    pub(crate) fn maintain(&mut self, cx: &mut SenderContext, mailbox: &Mailbox) {
        if mailbox.losses().unsaved_version().is_none() {
            return;
        }

        let is_awaited = !self.has_failed && cx.backlog.has_drained();
        // A crash after the last acknowledgement should not repeat its report.
        let is_obsolete = !mailbox.losses().journal.has_unreported();
        if is_awaited || is_obsolete || cx.now >= self.next_at {
            self.next_at = cx.now.after(INTERVAL);
            self.save(cx, mailbox);
        }

        if mailbox.losses().unsaved_version().is_some() {
            cx.wake_by(self.next_at);
        }
    }

    /// Saves the journal in this process's slot, if it has changed. It includes the journals of the
    /// open orphans, which then keep only the totals that were reported.
    pub(crate) fn save(&mut self, cx: &mut SenderContext, mailbox: &Mailbox) {
        let losses = mailbox.losses();
        let Some(version) = losses.unsaved_version() else { return };
        let has_unreported = losses.journal.has_unreported();
        let is_durable = has_unreported && cx.settings.spool.sync != Sync::None;

        let slot = &cx.backlog.own().slot;
        let bytes = if has_unreported {
            Some(file::encode(&losses.journal, slot.instance()))
        } else {
            file::encode_reported(&losses.journal, slot.instance())
        };
        drop(losses);

        let saved = match &bytes {
            Some(bytes) => slot.save_loss_journal(bytes, is_durable),
            None => slot.remove_loss_files(),
        };
        // An outdated file only causes a repeated report.
        self.has_failed = saved.is_err() && has_unreported;
        if self.has_failed {
            return;
        }
        mailbox.losses().on_saved(version);

        for id in cx.backlog.open_spools().into_iter().filter(|id| *id != OWN) {
            let Some(SpoolHandle { slot, .. }) = cx.backlog.source(id) else { continue };
            let reported = file::encode_reported(&mailbox.losses().journal, slot.instance());
            let _reported_twice = slot.remove_loss_files();
            if let Some(bytes) = reported {
                let _reported_twice = slot.save_loss_journal(&bytes, false);
            }
        }
    }
}

/// Returns whether the files of a drained orphan are the only record of some loss.
pub(crate) fn is_needed(orphan: &SpoolHandle, mailbox: &Mailbox) -> bool {
    let losses = mailbox.losses();
    let has_unreported = losses.journal.has_unreported_of(orphan.slot.instance());
    // Another reboot would erase this process's journal, but not the orphan's backlog marker.
    let is_only_trace = has_unreported && orphan.slot.is_erased();
    is_only_trace || (!losses.is_safe() && (has_unreported || orphan.slot.has_unreported_losses()))
}
