//! Keeps the sender's files in order: the spools within their quota, the slot in place, and the
//! loss journal and the backlog markers current.
//!
//! The principal type is [`Maintenance`], which runs in the sender's loop. It may use the sender's
//! other folders.

pub(super) mod deferral;
mod journal_writer;
pub(super) mod marker_writer;
pub(super) mod quota;

use std::sync::Arc;
use std::time::Duration;

use crate::config::Settings;
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::reporting::Reporter;
use crate::pipeline::sender::routers::Router;
use crate::pipeline::shared::mailbox::Mailbox;
use crate::pipeline::shared::space;
use crate::pipeline::shared::space::{Compaction, Decision, Eviction, Loads, Occasion};
use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::primitives::ids::Moment;
use crate::stats::Counters;
use crate::stats::blocked::BlockedQueue;
use deferral::Deferral;
use journal_writer::JournalWriter;
use marker_writer::MarkerWriter;
use quota::Compactor;

/// The pause between attempts to repair a failing disk.
const REPAIR_PAUSE: Duration = Duration::from_millis(250);
/// How long eviction waits for the orphans that existed at startup. The rings fill meanwhile.
const ORPHANS_WAIT_MAX: Duration = Duration::from_secs(1);

pub(super) struct Maintenance {
    mailbox: Arc<Mailbox>,
    counters: Arc<Counters>,
    compactor: Compactor,
    deferral: Deferral,
    /// `None` in a relay, which has no records of its own and so reports nothing.
    journal_writer: Option<JournalWriter>,
    marker_writer: Option<MarkerWriter>,
    /// When to next check whether a failing spool disk works again.
    repair_at: Moment,
    /// When eviction no longer waits for orphans, once it has begun to.
    orphans_due: Option<Moment>,
}

impl Maintenance {
    pub(super) fn new(
        settings: &Settings,
        mailbox: Arc<Mailbox>,
        counters: Arc<Counters>,
        is_relay: bool,
    ) -> Self {
        Self {
            mailbox,
            counters,
            compactor: Compactor::default(),
            deferral: Deferral::default(),
            journal_writer: (!is_relay).then(JournalWriter::default),
            marker_writer: if is_relay { None } else { MarkerWriter::new(settings) },
            repair_at: Moment(0),
            orphans_due: None,
        }
    }

    /// Evicts records if the batcher has given an occasion for it, and the policy says so.
    pub(super) fn evict(&mut self, cx: &mut SenderContext, router: &mut Router) {
        let occasion = self.mailbox.take_occasion();
        if occasion == Occasion::Routine {
            return;
        }

        let blocked = router.blocked(cx);
        self.update_loads(cx, router, &blocked);
        let eviction = self.decide_space(cx, occasion).eviction;
        if eviction == Eviction::None {
            return;
        }

        // The oldest records may be in an orphan that is not open yet.
        self.mailbox.adoption.request_all_orphans();
        if !deferral::compress_any(cx) && !self.awaits_orphans(cx, &eviction) {
            router.requeue_unsent(cx);
            quota::apply(&mut cx.backlog, &eviction);
        }

        // What the batcher has seen meanwhile is outdated. It asks again if it still has no room.
        self.mailbox.take_occasion();
    }

    /// Returns whether `eviction` could take this process's records only because older ones are not
    /// adopted yet.
    fn awaits_orphans(&mut self, cx: &SenderContext, eviction: &Eviction) -> bool {
        let takes_own = matches!(eviction, Eviction::MakeRoom { .. });
        takes_own
            && !cx.backlog.has_predecessors()
            && cx.now < *self.orphans_due.get_or_insert(cx.now.after(ORPHANS_WAIT_MAX))
    }

    /// Saves the loss journal, and removes, parks and compacts spools, as far as that is due.
    pub(super) fn maintain_spools(
        &mut self,
        cx: &mut SenderContext,
        router: &mut Router,
        reporter: &mut Reporter,
    ) {
        self.deferral.maintain(cx);

        reporter.journal_losses(cx);
        if let Some(writer) = &mut self.journal_writer {
            writer.maintain(cx, &self.mailbox);
        }

        self.remove_drained(cx, router, reporter);
        let compaction = self.decide_space(cx, Occasion::Routine).compaction;
        cx.backlog.rotate(|reader| {
            if compaction != Compaction::None {
                quota::compact_all(reader);
            }
        });
        let delivered_bytes = router.delivered_bytes(cx);
        if let Some(at) = self.compactor.run(cx.now, &mut cx.backlog, delivered_bytes, compaction) {
            cx.wake_by(at);
        }

        if cx.backlog.own().reader.compactor().take_replaced_in_use() {
            // The window may have borrowed frames of the old file, which would stay mapped.
            router.requeue_unsent(cx);
            cx.wake_by(cx.now);
        }
    }

    /// Deletes the adopted spools that have no pending records left, once their losses are safe.
    fn remove_drained(
        &mut self,
        cx: &mut SenderContext,
        router: &mut Router,
        reporter: &mut Reporter,
    ) {
        let reports_losses = self.journal_writer.is_some();
        let is_needed = |orphan: &SpoolHandle| {
            reports_losses && journal_writer::is_needed(orphan, &self.mailbox)
        };
        let drained = cx.backlog.take_drained(is_needed);
        reporter.take_over_ends(cx, &drained);
        for source in drained {
            router.release(cx, &source.slot);
            if source.remove_drained().is_err() {
                self.counters.batch.spool_errors.add(1);
            }
            self.mailbox.adoption.on_adopted_closed();
        }

        if self.mailbox.adoption.has_unexamined() && cx.backlog.is_indexed() {
            self.mailbox.adoption.on_examined();
        }
    }

    /// Repairs the slot if its files were deleted or its disk has failed.
    pub(super) fn maintain_slot(&mut self, cx: &mut SenderContext) {
        if self.mailbox.take_slot_repair_request() {
            self.recreate_slot(cx);
        }

        if !cx.backlog.own().reader.is_fully_on_disk() && cx.is_due(self.repair_at) {
            self.repair_at = cx.now.after(REPAIR_PAUSE);
            cx.wake_by(self.repair_at);
            cx.backlog.own().slot.maintain();
        }
    }

    fn recreate_slot(&mut self, cx: &mut SenderContext) {
        self.repair_at = Moment(0);
        self.mailbox.losses().on_file_lost();

        let own = cx.backlog.own();
        own.slot.maintain();
        own.reader.handle_removed_files();
    }

    /// Updates the sender's half of the inventory.
    pub(super) fn update_loads(
        &mut self,
        cx: &mut SenderContext,
        router: &Router,
        blocked: &[BlockedQueue],
    ) {
        let loads = Loads {
            queues: cx.backlog.loads(|topic| blocked.iter().any(|it| it.topic == topic)),
            is_complete: cx.backlog.is_complete(),
            is_online: router.is_online(cx),
            is_crowded: cx.backlog.own().reader.is_crowded(),
        };
        if loads.is_online {
            self.mailbox.adoption.request_all_orphans();
        }
        self.mailbox.inventory().loads = loads;
    }

    fn decide_space(&mut self, cx: &mut SenderContext, occasion: Occasion) -> Decision {
        let mut inventory = self.mailbox.inventory();
        inventory.loads.is_crowded = cx.backlog.own().reader.is_crowded();
        space::decide(&inventory, occasion)
    }

    /// Writes or removes the backlog markers. `lag` is the age of the oldest pending record.
    pub(super) fn maintain_markers(
        &mut self,
        cx: &mut SenderContext,
        is_failing: bool,
        lag: Option<Duration>,
    ) {
        if let Some(writer) = &mut self.marker_writer {
            writer.maintain(cx, &self.mailbox, is_failing, lag);
        }
    }

    /// Saves the loss journal before the sender exits.
    pub(super) fn save_journal(&mut self, cx: &mut SenderContext) {
        if let Some(writer) = &mut self.journal_writer {
            writer.save(cx, &self.mailbox);
        }
    }

    pub(super) fn take_marker_writer(&mut self) -> Option<MarkerWriter> {
        self.marker_writer.take()
    }
}
