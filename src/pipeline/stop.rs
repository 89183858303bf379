//! The end of a pipeline, and the waiting that leads to it.
//!
//! Nothing here holds a lock while it waits: others may flush and look at the figures meanwhile.

use std::sync::Arc;
use std::time::Duration;

use crate::links::gate::Gate;
use crate::pipeline::account::Account;
use crate::pipeline::assembly::Shared;
use crate::pipeline::recovery::Recovery;
use crate::pipeline::threads::BatcherThread;
use crate::pipeline::threads::Ended;
use crate::ring::Registry;
use crate::sender::Sender;
use crate::stats::monitor::Check;
use crate::sys::signals;

/// How long a thread may take beyond the deadline to put down what it has in hand. One that hangs
/// in a call, on a disk that does not answer, is left behind then, with its slot, which waits for
/// the end of the process.
const GRACE: Duration = Duration::from_secs(10);

/// A flush that was asked for.
pub(crate) struct FlushRequest {
    gate: Arc<Gate>,
    /// None where nothing was ever logged.
    number: Option<u64>,
}

impl FlushRequest {
    /// Asks for everything accepted so far to be sealed; the batcher is to be woken behind it.
    pub(super) fn new(gate: &Arc<Gate>) -> Self {
        Self { gate: gate.clone(), number: Some(gate.request()) }
    }

    /// There is nothing to seal.
    pub(super) fn of_nothing(gate: &Arc<Gate>) -> Self {
        Self { gate: gate.clone(), number: None }
    }

    /// Waits until everything accepted before the request is acknowledged or accounted for; false
    /// where `deadline` passes first.
    pub(crate) fn wait(&self, deadline: Duration) -> bool {
        self.number.is_none_or(|number| self.gate.wait(number, deadline))
    }

    /// Returns whether the pipeline has stopped, so that the result can no longer change.
    pub(crate) fn is_final(&self) -> bool {
        self.gate.is_closed()
    }
}

/// A pipeline that takes no more records.
pub(crate) struct Stopping {
    pub(super) threads: (Ended<BatcherThread>, Ended<Sender>),
    pub(super) registry: Arc<Registry>,
    pub(super) shared: Shared,
    pub(super) account: Account,
}

impl Stopping {
    /// Commits what was accepted, waits for it until `deadline`, ends the threads.
    ///
    /// True where everything of this run was acknowledged or accounted for; the slot is gone then.
    /// Then the event callback is told what is left, and never called again.
    pub(crate) fn finish(self, deadline: Duration) -> bool {
        let (clock, notifier) = (self.shared.clock, self.shared.notifier.clone());
        let start = clock.moment();
        let is_resolved = self.end(deadline, true);
        notifier.stop(deadline.saturating_sub(clock.moment().since(start)));
        is_resolved
    }

    /// Like [`Stopping::finish`], after the exit flush has waited for recovery. It leaves the
    /// callbacks alone, because their runtime or their data may be gone.
    pub(super) fn finish_at_exit(self, deadline: Duration) {
        self.account.warnings.use_stderr();
        self.end(deadline, false);
    }

    fn end(self, deadline: Duration, awaits_recovery: bool) -> bool {
        // The last account of the spool is stored on the host's thread.
        let _held_back = signals::hold_back_file_size();
        let (gate, account) = (self.shared.gate.clone(), self.account.clone());
        let is_resolved = self.end_threads(deadline, awaits_recovery);
        gate.close(is_resolved);
        account.warn(Check::Final { has_backlog: true });
        is_resolved
    }

    fn end_threads(self, deadline: Duration, awaits_recovery: bool) -> bool {
        let (batcher, sender) = self.threads;
        let arena = self.registry.arena();
        let start = self.shared.clock.moment();
        // Without threads nothing is ever resolved: there is nothing, or it stays in the slot.
        let runs = matches!(batcher, Ended::Running(_));
        let flush = || {
            let request = FlushRequest::new(&self.shared.gate);
            batcher.wake();
            request
        };
        let mut is_resolved = if runs { flush().wait(deadline) } else { !arena.has_rings() };
        if runs && is_resolved && awaits_recovery {
            let rest = deadline.saturating_sub(self.shared.clock.moment().since(start));
            Recovery { shared: Some(self.shared.clone()) }.wait(rest);
            // What was given up on the way there is reported in-band; the batcher may have begun
            // to, behind what was waited for.
            let rest = deadline.saturating_sub(self.shared.clock.moment().since(start));
            is_resolved = flush().wait(rest);
        }
        self.shared.handover.stop_batcher();
        batcher.wake();
        let rest = || deadline.saturating_sub(self.shared.clock.moment().since(start)) + GRACE;
        let ended = batcher.join_within(rest());
        let Some((batcher, mut notice)) = ended.and_then(|thread| thread.batcher) else {
            self.shared.handover.stop_sender();
            self.shared.sender.wake();
            return false;
        };
        let (mut writer, is_empty) = batcher.into_writer();
        if !is_empty {
            // Nobody commits here any more. What cannot be synced the reader writes to another
            // file.
            let _ = writer.sync_rest();
        }
        let writer = is_empty.then_some(writer);
        self.shared.handover.stop_sender();
        self.shared.sender.wake();
        let sender = sender.join_within(rest());
        // Adopted meanwhile, and not with the sender yet: for others, however long a logger keeps
        // the rest of us in memory.
        drop(self.shared.handover.take());
        let Some(sender) = sender else { return false };
        if runs {
            // The last word, for whoever has opened it.
            notice.write(None);
        }
        let Some(mut own) = sender.into_own() else { return false };
        let is_accounted = is_resolved && !self.shared.handover.losses().is_news();
        if is_accounted
            && own.reader.is_drained()
            && let Some(writer) = &writer
        {
            // Losses were reported, too. Where the disk takes no ledger, this alone tells it.
            arena.store_ended(writer.next_record(), own.reader.ended_records().doubtful);
        }
        self.account.arena.release();
        // Counted as damaged by us, left for the next process: more waiting would not help.
        let is_doubtful = own.reader.is_doubtful();
        own.writer = writer;
        match own.remove_drained() {
            Ok(is_gone) => (is_gone || is_doubtful) && is_resolved,
            // Everything is resolved; what could not be removed is removed by the next process.
            Err(_kept) => is_resolved,
        }
    }
}
