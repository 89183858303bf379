//! The shutdown of a pipeline.
//!
//! Nothing here waits with a lock held, so others can flush and read the statistics meanwhile.
//!
//! The wait for the client's own records has only a deadline, and does not use `wait_rules`. Either
//! the application has chosen that deadline, and then neither a stall nor an heir may shorten it.
//! Or the caller has already waited by those rules, and passes the time that they have left. The
//! wait for orphans does use them.

pub(super) mod ends;

use std::time::Duration;

use crate::pipeline::batcher::Batcher;
use crate::pipeline::branch::Branch;
use crate::pipeline::recovery::{survey, wait};
use crate::pipeline::sender::Sender;
use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::pipeline::shared::wait_rules::Limits;
use crate::pipeline::shared::{own_end, prepare};
use crate::pipeline::telemetry::{StatsPublisher, Telemetry};
use crate::pipeline::threads::{BatcherThread, StoppingThread};
use crate::ring::{Arena, Registry, erase};
use crate::stats::monitor::Check;
use crate::storage::slots::Scan;
use crate::storage::spool;
use crate::sys::memory::mapping::Mapping;
use crate::sys::signal::signals;

/// The time beyond the deadline that a thread gets to finish its current work. A thread that is
/// still blocked then, as on a hung disk, is abandoned, and keeps its slot until the process exits.
const GRACE: Duration = Duration::from_secs(10);
/// A batcher whose write to a file has already taken this long gets no such time.
const HUNG_WRITE: Duration = Duration::from_secs(1);

/// A pipeline that refuses new records and is about to shut down.
pub(crate) struct Stopping {
    destinations: Vec<StoppingDestination>,
    main: Telemetry,
    /// The run before this one, if that is still delivering.
    pub(super) predecessor: Option<Box<Stopping>>,
}

struct StoppingDestination {
    batcher: StoppingThread<BatcherThread>,
    sender: StoppingThread<Sender>,
    telemetry: Telemetry,
    /// Whether all of the destination's records are acknowledged or accounted for.
    is_resolved: bool,
}

/// A destination whose threads have been waited for.
struct Joined {
    telemetry: Telemetry,
    is_resolved: bool,
    /// Whether recovery had not finished.
    has_orphans: bool,
    /// `None` if a thread hangs.
    stopped: Option<Stopped>,
}

/// The spool and slot of a destination whose threads have ended.
struct Stopped {
    own: SpoolHandle,
    /// Whether the slot must stay for unreported losses or untold ends.
    must_stay: bool,
    publisher: StatsPublisher,
}

impl Stopped {
    /// Erases the raw records in the arena's file. The client must have released its own mapping,
    /// so that a late log call cannot write there.
    // Out of line, because an `Arena` would enlarge the stack frame of every close.
    #[inline(never)]
    fn erase_rings(&self, telemetry: &Telemetry) {
        // Recovery removes a file that cannot be opened now.
        let Ok(mapping) = Mapping::open(&self.own.slot.arena_path()) else { return };
        let options = prepare::ring_options(telemetry.settings(), prepare::ARENA_BYTES_MAX);
        if let Ok(arena) = Arena::open(mapping, &options) {
            erase::committed_records(&arena);
        }
    }

    /// Removes the slot or leaves it to the next run. Returns whether it is drained.
    fn close(mut self, telemetry: &Telemetry) -> bool {
        let is_drained = remove_drained(self.own, self.must_stay);

        // Only the attempt to save the spool has shown what was lost with its memory.
        if !is_drained && telemetry.read().lost_at_close > 0 {
            self.publisher.write(None);
        }
        is_drained
    }
}

impl Stopping {
    /// Closes the rings of a pipeline. Returns `None` if it is already stopping.
    pub(super) fn begin(registry: &Registry, branches: &[Branch]) -> Option<Self> {
        registry.close();

        let mut destinations = Vec::new();
        for Branch { telemetry, threads, .. } in branches {
            let (batcher, sender) = threads.stop()?;
            let telemetry = telemetry.clone();
            destinations.push(StoppingDestination {
                batcher,
                sender,
                telemetry,
                is_resolved: false,
            });
        }
        Some(Self { destinations, main: branches[0].telemetry.clone(), predecessor: None })
    }

    /// Commits the accepted records, waits for their delivery until `deadline`, and stops the
    /// threads.
    ///
    /// Returns whether all records of this client are acknowledged or counted as lost, at every
    /// destination. Orphans are delivered only while that makes progress, and do not count.
    ///
    /// Slots without undelivered records are removed. The event callback gets the queued events and
    /// is never called again.
    pub(crate) fn finish(mut self, deadline: Duration) -> bool {
        let clock = self.main.shared.clock;
        let start = clock.moment();
        let rest = || deadline.saturating_sub(clock.moment().since(start));
        let notifier = self.main.shared.notifier.clone();
        let predecessor = self.predecessor.take();

        let is_resolved = self.end(deadline, true);
        let is_predecessor_resolved = predecessor.is_none_or(|it| it.finish(rest()));
        notifier.stop(rest());
        is_resolved && is_predecessor_resolved
    }

    /// Like [`Stopping::finish`], but for use at process exit.
    ///
    /// It does not wait for orphaned spools, because the exit handler has already done so. It also
    /// does not wait for the event callback, and sends warnings to standard error, because the
    /// language runtime or the data that the callbacks use may be gone.
    pub(crate) fn finish_at_exit(mut self, deadline: Duration) {
        if let Some(predecessor) = self.predecessor.take() {
            predecessor.finish_at_exit(deadline);
        }

        self.main.warnings.use_stderr();
        self.end(deadline, false);
    }

    fn end(mut self, deadline: Duration, awaits_recovery: bool) -> bool {
        // The final ledger is written on the application's thread, which must not get SIGXFSZ.
        let _held_back = signals::block_file_size_signal();
        let clock = self.main.shared.clock;
        let start = clock.moment();
        let rest = &|| deadline.saturating_sub(clock.moment().since(start));

        self.flush(rest, awaits_recovery);

        for StoppingDestination { telemetry, batcher, .. } in &self.destinations {
            telemetry.shared.mailbox.threads.stop_batcher();
            batcher.wake();
        }

        let mut joined = Vec::new();
        for destination in self.destinations {
            let telemetry = destination.telemetry.clone();
            let is_resolved = destination.is_resolved;
            let has_orphans = destination.runs() && !wait::are_orphans_delivered(&telemetry.shared);
            let stopped = destination.join(rest);
            joined.push(Joined { telemetry, is_resolved, has_orphans, stopped });
        }

        // A thread that hangs may still use the arena.
        if joined.iter().all(|it| it.stopped.is_some()) {
            self.main.arena.release();

            // All destinations share the arena's file.
            let mut stopped = joined.iter().filter_map(|it| it.stopped.as_ref());
            if let Some(staying) = stopped.find(|it| it.must_stay || !it.own.reader.is_drained()) {
                staying.erase_rings(&self.main);
            }
        }

        let mut is_complete = true;
        for Joined { telemetry, is_resolved, has_orphans, stopped } in joined {
            let is_drained = match stopped {
                Some(stopped) => stopped.close(&telemetry),
                None => false,
            };
            let is_resolved = is_resolved && is_drained;
            telemetry.shared.flush_tracker.close(is_resolved);
            if has_orphans {
                warn_of_unread_orphans(&telemetry);
            }
            if has_orphans || telemetry.shared.counters.batch.slots_of_other_users.value() > 0 {
                warn_of_other_users(&telemetry);
            }
            telemetry.warn(Check::Final { has_backlog: true });
            is_complete &= is_resolved;
        }
        is_complete
    }

    /// Flushes all destinations concurrently, so that an unreachable destination does not delay the
    /// others. `rest` returns the time left until the deadline. If `awaits_recovery` is set, the
    /// call also waits for the delivery of orphaned spools.
    fn flush(&mut self, rest: &dyn Fn() -> Duration, awaits_recovery: bool) {
        let has_rings = self.main.arena.current().has_rings();
        let requests = Vec::from_iter(self.destinations.iter().map(|it| it.request_flush()));
        for (destination, request) in self.destinations.iter_mut().zip(requests) {
            destination.is_resolved = match request {
                Some(request) => destination.wait(request, rest()),
                // Without threads, any records stay in the slot.
                None => !has_rings,
            };
        }

        for destination in self.destinations.iter_mut().filter(|it| it.is_resolved) {
            if !destination.runs() {
                continue;
            }

            if rest().is_zero() {
                continue;
            }

            let shared = &destination.telemetry.shared;
            if awaits_recovery {
                let limits = Limits { total: Some(rest()), ..Limits::default() };
                let _warned_of_later = wait::for_orphans_at_end(shared, &limits, &mut || true);
            }

            // Losses during the flush and the recovery are reported in new records. If the orphans
            // have taken all the time, another flush would fail although it has nothing to deliver.
            let may_flush_again = awaits_recovery && !rest().is_zero();
            if may_flush_again || shared.mailbox.losses().journal.has_unreported() {
                destination.is_resolved =
                    destination.request_flush().is_some_and(|it| destination.wait(it, rest()));
            }
        }
    }
}

impl StoppingDestination {
    fn runs(&self) -> bool {
        matches!(self.batcher, StoppingThread::Running(_))
    }

    /// Returns the ID of a new flush request, or `None` if the threads have never started.
    fn request_flush(&self) -> Option<u64> {
        if !self.runs() {
            return None;
        }
        let request = self.telemetry.shared.flush_tracker.request();
        self.batcher.wake();
        Some(request)
    }

    fn wait(&self, request: u64, deadline: Duration) -> bool {
        self.telemetry.shared.flush_tracker.wait(request, deadline)
    }

    /// Joins the destination's threads and returns its spool and slot, or `None` if a thread hangs.
    /// `rest` returns the time left until the deadline for closing.
    fn join(self, rest: &dyn Fn() -> Duration) -> Option<Stopped> {
        let runs = self.runs();
        let shared = &self.telemetry.shared;
        let output = shared.mailbox.local_output().map(|local| &local.output);

        let is_hung = output.is_some_and(|it| it.blocked_for() >= HUNG_WRITE);
        let grace = if is_hung { Duration::ZERO } else { GRACE };
        let thread = self.batcher.join_within(rest() + grace);
        let is_abandoned = thread.is_none();
        let ended = thread.and_then(|thread| thread.batcher);
        let end = ended.as_ref().map(|parts| parts.batcher.end());
        let ended = ended.map(|parts| (last_writer(parts.batcher), parts.publisher));

        // Records that remain in the rings have no numbers yet.
        let is_all_committed = ended.as_ref().is_some_and(|(writer, _)| writer.is_some());
        let end = end.filter(|_| is_all_committed);

        shared.counters.records().on_batcher_stopped();
        if self.telemetry.arena.current().is_lost() {
            own_end::tell_of_damage(shared);
        }
        if runs {
            ends::tell_at_close(shared, end.as_ref(), rest());
        }

        shared.mailbox.threads.stop_sender();
        shared.sender.wake();
        if is_abandoned {
            // The batcher may still write to the spool. The sender's state has the slot's lock.
            std::mem::forget(self.sender);
            return None;
        }
        let (writer, mut publisher) = ended?;

        let sender = self.sender.join_within(rest() + GRACE);
        // This unlocks orphans that the sender has not taken, even if a logger keeps this state
        // alive.
        drop(shared.mailbox.adoption.take());
        if let Some(output) = output {
            output.abandon();
        }

        let mut sender = sender?;
        if runs {
            publisher.write(None);
        }
        let marker_writer = sender.take_marker_writer();
        let mut own = sender.into_own()?;

        if self.is_resolved
            && !shared.mailbox.losses().journal.has_unreported()
            && own.reader.is_drained()
            && let Some(writer) = &writer
        {
            // If the ledger cannot be written, only the arena tells recovery that nothing is
            // missing.
            let progress = self.telemetry.arena.current().progress(shared.destination);
            progress.store_resolved_watermark(
                writer.next_record(),
                own.reader.resolved_watermark().doubtful,
            );
        }

        if writer.is_some() {
            own.slot.close_rings_on_drop();
        }
        own.writer = writer;

        let has_untold = ends::note_untold(shared, end.as_ref(), &mut own.slot);
        let has_records = runs && (own.writer.is_none() || !own.reader.is_drained());
        let must_stay = has_untold || shared.mailbox.losses().journal.has_unreported();
        if let Some(marker_writer) = marker_writer {
            marker_writer.on_close(&mut own.slot, must_stay, has_records);
        }
        Some(Stopped { own, must_stay, publisher })
    }
}

/// The usual warning of a backlog covers only the records that have reached the sender.
fn warn_of_unread_orphans(telemetry: &Telemetry) {
    let settings = telemetry.settings();
    if settings.client.warnings && telemetry.read().sender.stored == 0 {
        telemetry.warnings.extend(Vec::from_iter(survey::unread_backlog(settings)));
    }
}

/// A short run of root ends before adoption would warn of these records.
fn warn_of_other_users(telemetry: &Telemetry) {
    let scan = Scan::default();
    telemetry.warnings.extend(survey::new_warnings_of_other_users(telemetry.settings(), &scan));
}

/// Takes the spool's writer from a batcher that has stopped. Returns `None` if the rings still hold
/// uncommitted records. Without the writer, the slot is not removed, so a later process can recover
/// them.
fn last_writer(batcher: Batcher) -> Option<spool::Writer> {
    let (mut writer, is_empty) = batcher.into_writer();
    if !is_empty {
        // If the sync fails, the spool's reader copies the unsynced data to another file.
        let _ = writer.sync_rest();
    }
    is_empty.then_some(writer)
}

/// Removes the client's slot if its spool is drained, and returns whether no deliverable records
/// remain. The result is also true if deleting the files fails.
///
/// With `must_stay`, the slot is kept, so that the next process reports its losses or tells its
/// ends.
fn remove_drained(mut own: SpoolHandle, must_stay: bool) -> bool {
    if must_stay && let Some(mut writer) = own.writer.take() {
        // If the sync fails, the spool's reader copies the unsynced data to another file.
        let _ = writer.sync_rest();
        drop(writer);
        let is_drained = own.reader.is_drained();
        return own.remove_drained().is_ok() && is_drained;
    }

    // Unreadable records are counted as damaged and left for the next process, since waiting would
    // not help.
    let has_unreadable_records = own.reader.has_unreadable_records();
    match own.remove_drained() {
        Ok(is_gone) => is_gone || has_unreadable_records,
        // The next process removes the files that stay.
        Err(_) => true,
    }
}
