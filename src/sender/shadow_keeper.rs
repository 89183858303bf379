//! Gives this process's slot a shadow while it has a backlog, so that a reboot cannot erase that
//! without a trace (see `slots::shadows`).

use std::time::Duration;

use crate::config::Settings;
use crate::coordination::mailbox::Mailbox;
use crate::primitives::end::End;
use crate::primitives::ids::Moment;
use crate::sender::context::SenderContext;

/// Records that have waited this long are a backlog, even if no server has failed.
const BACKLOG_LAG: Duration = Duration::from_secs(5);
/// The least time between two writes or removals.
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct ShadowKeeper {
    next_at: Moment,
    /// Whether the slot had a backlog at the last write or removal.
    had_backlog: bool,
}

impl ShadowKeeper {
    /// Returns `None` if a client with these `settings` needs no shadow.
    pub(super) fn new(settings: &Settings) -> Option<Self> {
        #[cfg(all(test, feature = "receiver"))]
        if crate::primitives::simulated::now().is_some() {
            return None;
        }
        let is_needed = settings.spool.dir.is_none()
            && settings.local.place.is_none()
            && !settings.client.is_in_memory;
        is_needed.then(Self::default)
    }

    /// `lag` is the age of the oldest pending record.
    pub(super) fn maintain(
        &mut self,
        cx: &mut SenderContext,
        mailbox: &Mailbox,
        is_failing: bool,
        lag: Option<Duration>,
    ) {
        let has_unreported = mailbox.losses().journal.has_unreported();
        let own = cx.backlog.own();
        let resolved = (!has_unreported).then(|| own.reader.resolved_watermark().before);
        own.slot.set_pending(resolved, own.reader.totals().records);
        let has_records = !cx.settings.client.is_temporary && !cx.backlog.own().reader.is_drained();
        let time_left = lag.map(|lag| BACKLOG_LAG.saturating_sub(lag));
        let is_late = time_left.is_some_and(|it| it.is_zero());
        let has_backlog = match is_failing {
            true => has_records || mailbox.ends().untold().iter().any(End::has_records),
            false => has_records && is_late,
        };
        if let Some(time_left) = time_left.filter(|_| has_records && !is_late) {
            cx.wake_by(cx.now.after(time_left));
        }
        // The notes may change during an outage, which is worth a check but no wake-up.
        let is_due = match has_backlog == self.had_backlog {
            true => has_backlog && cx.now >= self.next_at,
            false => cx.is_due(self.next_at),
        };
        if !is_due {
            return;
        }
        self.next_at = cx.now.after(INTERVAL);
        self.had_backlog = has_backlog;
        let slot = &mut cx.backlog.own().slot;
        if has_backlog {
            slot.write_shadow();
        } else {
            slot.remove_shadow();
        }
    }
}
