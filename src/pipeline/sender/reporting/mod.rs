//! Makes the sender's results known: losses and end markers to the destination, and statistics and
//! events to the application.
//!
//! The principal types are [`Reporter`] and [`Statistics`](statistics::Statistics), which run in
//! the sender's loop. They may use the sender's other folders, except `maintenance`.

mod ack_forecast;
mod end_sender;
pub(super) mod events;
pub(super) mod statistics;
pub(super) mod watermark_topic;
pub(super) mod withdrawal;

use std::sync::Arc;

use crate::config::Settings;
use crate::outputs::session::Event;
use crate::pipeline::losses::{Observation, Reported};
use crate::pipeline::sender::backlog::selection::{OWN, Selection};
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::routers::Router;
use crate::pipeline::shared::flush_tracker::{FlushTracker, OutputState};
use crate::pipeline::shared::mailbox::Mailbox;
use crate::pipeline::shared::notifier::Notifier;
use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::primitives::ids::LaneId;
use crate::primitives::loss::{Cause, Loss};
use crate::primitives::vec_map::VecMap;
use crate::ring::Arena;
use crate::stats::ReceiverStats;
use crate::stats::blocked::BlockedQueue;
use crate::storage::spool::{DropReason, Resolution};
use end_sender::EndSender;
use events::EventEmitter;
use withdrawal::{Withdrawal, Withdrawals};

/// What the batcher must know in order to write loss reports. A change wakes it.
#[derive(Default, PartialEq, Eq)]
struct Readiness {
    can_report: bool,
    has_unreported: bool,
    has_no_taker: bool,
}

/// Passes losses to the journal and to events, looks after the loss reports, and tells the ends.
pub(super) struct Reporter {
    mailbox: Arc<Mailbox>,
    flush_tracker: Arc<FlushTracker>,
    /// A relay has no records of its own, and so writes no loss reports.
    is_relay: bool,
    end_sender: EndSender,
    withdrawals: Withdrawals,
    readiness: Readiness,
    events: EventEmitter,
    /// The losses of this iteration, whose events wait for its statistics.
    new_losses: Vec<Loss>,
}

impl Reporter {
    /// `arena` is that of a client, with the index of this destination.
    pub(super) fn new(
        settings: &Settings,
        mailbox: Arc<Mailbox>,
        flush_tracker: Arc<FlushTracker>,
        notifier: Notifier,
        arena: Option<&(Arc<Arena>, usize)>,
    ) -> Self {
        Self {
            end_sender: EndSender::new(settings, &mailbox, arena),
            mailbox,
            flush_tracker,
            is_relay: arena.is_none(),
            withdrawals: Withdrawals::default(),
            readiness: Readiness::default(),
            events: EventEmitter::new(notifier),
            new_losses: Vec::new(),
        }
    }

    pub(super) fn tell_ends(&mut self, cx: &mut SenderContext) {
        let progress = self.mailbox.ends().progress();
        self.end_sender.tell(cx, &self.mailbox);
        self.end_sender.save(cx, &self.mailbox);
        if self.mailbox.ends().progress() != progress {
            self.flush_tracker.wake_watcher();
        }
    }

    /// Takes over the ends of the `drained` orphans, which are about to be removed.
    pub(super) fn take_over_ends(&mut self, cx: &mut SenderContext, drained: &[SpoolHandle]) {
        self.end_sender.take_over(cx, &self.mailbox, drained);
    }

    pub(super) fn observe(&mut self, cx: &mut SenderContext, lane: LaneId, event: &Event) {
        self.end_sender.observe(cx, lane, event);
    }

    pub(super) fn journal_losses(&mut self, cx: &mut SenderContext) {
        self.new_losses.extend(cx.backlog.journal_losses());
    }

    /// Returns the rejected `reports` in `selection` to the journal. Returns whether the loss of
    /// their records must be reported in turn.
    pub(super) fn take_back(&mut self, selection: &Selection, reports: &[Reported]) -> bool {
        if self.is_relay {
            return false;
        }
        self.mailbox.losses().take_back(&selection.queue.topic, own_record(selection), reports)
    }

    /// Withdraws the loss reports that keep waiting for a blocked topic.
    pub(super) fn withdraw_reports(&mut self, cx: &mut SenderContext, router: &mut Router) {
        if self.is_relay || !self.withdrawals.is_search_due(cx.now) {
            return;
        }

        let mut causes = VecMap::new();
        if self.flush_tracker.output_state() != OutputState::Failing {
            causes.clone_from(&cx.retried);
            for queue in router.blocked(cx) {
                causes.insert(queue.topic.into(), queue.cause);
            }
        }

        let is_flushing = self.flush_tracker.awaits_outcomes();
        let due = self.withdrawals.search(cx, &causes, is_flushing);
        for Withdrawal { selection, reports, cause } in due {
            router.requeue_unsent(cx);
            let topic = &selection.queue.topic;
            self.mailbox.add_warning(format!(
                "topic {topic} does not take a loss report ({cause}); the report is kept beside the \
                 spool and sent again later"
            ));
            self.withdraw(cx, &selection, &reports);
        }
    }

    /// Returns the `reports` in `selection` to the journal. Their record numbers are reported as
    /// rejected, which explains the gap to readers. The application has lost nothing, so there is
    /// no dead letter and no event.
    fn withdraw(&mut self, cx: &mut SenderContext, selection: &Selection, reports: &[Reported]) {
        self.journal_losses(cx);

        let topic = &selection.queue.topic;
        let mut losses = self.mailbox.losses();
        losses.on_withdrawal(topic);
        losses.take_back(topic, own_record(selection), reports);
        drop(losses);

        let backlog = &mut cx.backlog;
        let earlier_losses = backlog.earlier_losses.clone();
        backlog.resolve(selection, Resolution::Dropped(DropReason::Rejected), true);
        backlog.earlier_losses = earlier_losses;
        let others = backlog.journal_losses().into_iter();
        self.new_losses
            .extend(others.filter(|it| it.cause != Cause::Dropped(DropReason::Rejected)));
    }

    /// Tells the batcher which topics can be expected to take loss reports.
    pub(super) fn observe_output(
        &mut self,
        cx: &mut SenderContext,
        is_online: bool,
        is_failing: bool,
        blocked: &[BlockedQueue],
    ) {
        self.end_sender.set_failing(cx, is_failing);
        let waiting = Vec::from_iter(cx.backlog.queues().map(|(key, _)| &key.topic));
        cx.retried.retain(|topic, _| waiting.contains(&topic));

        if self.is_relay {
            return;
        }

        let retried = cx.retried.keys().map(|topic| &**topic);
        let blocked = Vec::from_iter(blocked.iter().map(|it| it.topic.as_str()).chain(retried));
        let mut losses = self.mailbox.losses();
        losses.observe(&Observation {
            now: cx.now,
            is_reachable: !is_failing,
            may_test: cx.backlog.is_complete() && (waiting.is_empty() || is_online),
            waiting: &waiting,
            blocked: &blocked,
        });
        let readiness = Readiness {
            can_report: losses.can_report(),
            has_unreported: losses.journal.has_unreported(),
            has_no_taker: losses.has_no_taker(),
        };
        drop(losses);

        let may_get_stuck =
            !waiting.is_empty() && (readiness.has_unreported || !blocked.is_empty());
        if may_get_stuck && !is_failing {
            cx.wake_by(cx.now.after(withdrawal::INTERVAL));
        }
        if readiness != self.readiness {
            self.readiness = readiness;
            self.mailbox.wake_batcher();
        }
    }

    /// Returns whether the application has a callback for events.
    pub(super) fn wants_events(&self) -> bool {
        self.events.is_wanted()
    }

    /// Emits events for the errors, losses and changes of `receivers` since the last call.
    pub(super) fn emit_events(&mut self, cx: &mut SenderContext, receivers: &[ReceiverStats]) {
        for (topic, error) in std::mem::take(&mut cx.errors) {
            self.events.emit_error(cx.now, topic, error);
        }
        for loss in std::mem::take(&mut self.new_losses) {
            self.events.emit_loss(loss);
        }
        self.events.emit_receiver_changes(receivers);
    }
}

/// Returns the number of the first record of `selection`, if that is in this process's spool.
fn own_record(selection: &Selection) -> Option<u64> {
    (selection.spool == OWN).then_some(selection.position().1)
}
