//! Decides which orphans to adopt and when. Scans run at startup and then periodically, since
//! another process with the same name can die at any time.
//!
//! * Every `adoption.interval`, one of the processes lists the slots (see
//!   `slots/scan_throttle.rs`). An orphan's lock is free, and the kernel grants it to only one of
//!   the processes that try.
//! * Orphans that still have an arena come first. Their rings are committed even if no further
//!   spool may be opened.
//! * At most `adoption.slots_max` adopted spools are open at a time. If more are waiting, the
//!   sender parks one that it does not need yet and recalls it later.
//! * If orphans have piled up in an outage, most are *deferred*: they stay unread until the sender
//!   connects or has to evict (see `slots/inventory/index.rs`). Adoption is not done until then, so
//!   no newer record overtakes theirs.
//! * The work is done in small steps between the batcher's rounds, so that a large orphan does not
//!   delay the client's own rings.
//!
//! Committing an orphan's rings needs space in its spool. If the disk has none, the arena moves to
//! a slot on tmpfs, and from a full tmpfs to one on disk, so both locations are searched. So are
//! the client's other names, if this destination's server had one of them. Orphans of other
//! destinations and keys are reported and left alone.

use std::collections::{HashMap, HashSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;
use std::{mem, thread};

use crate::pipeline::recovery::order::{self, Candidate};
use crate::pipeline::recovery::orphan::{AdoptError, OpenOrphan, Options};
use crate::pipeline::recovery::survey;
use crate::pipeline::shared::adoption_state::Phase;
use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::shared::warnings::Warnings;
use crate::primitives::event::Event;
use crate::primitives::ids::{InstanceId, Moment};
use crate::primitives::vec_map::{VecMap, VecSet};
use crate::primitives::warning::WarningKind;
use crate::stats::{OTHER_DESTINATION, UNREADABLE_RINGS};
use crate::storage::slots::volume::TakeoverWatch;
use crate::storage::slots::{self, Inventory, Location, Scan, ScanThrottle, SlotDirs, pointers};

/// The delay before a failed adoption is retried. The cause, such as low memory, may be temporary.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// The polling interval of a thread that does nothing but adoption.
const IDLE_PAUSE: Duration = Duration::from_millis(50);

/// How long the orphan of another worker number is left to a process that starts in its place. If
/// it were adopted first, that process would need a new number, and so a new stream.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(2);

/// A process that has run for this long defers no orphan, so that its statistics include them all.
const DEFERRAL_MAX: Duration = Duration::from_secs(60);

/// Finds the orphans of one destination, commits their ring records to their spools, and passes
/// those spools to the sender.
pub(crate) struct Adoption {
    shared: DestinationContext,
    slot_dirs: SlotDirs,
    options: Options,
    scan_throttle: ScanThrottle,
    listed_at: Option<Moment>,
    /// Whether an adoption has failed since the last scan for orphans. If so, this process does not
    /// tell the others to skip their next scan, so that one of them can try the orphan.
    has_failed: bool,
    /// How many scans for orphans had been requested when the latest scan began. That scan
    /// satisfies all of them, so only a later request from another thread forces a new scan.
    scans: u64,
    /// Orphans that still have an arena. They wait for their ring records to be committed to their
    /// spools.
    with_arena: Vec<Candidate>,
    /// Orphans that wait until fewer than `adoption.slots_max` spools are open.
    waiting: VecDeque<Candidate>,
    current: Option<(Candidate, Box<OpenOrphan>)>,
    /// Orphans that failed to be adopted or were empty, with the time of the attempt. Scans skip
    /// them for `RETRY_AFTER`.
    postponed: HashMap<InstanceId, Moment>,
    /// When the orphans of other worker numbers are adopted, if some are waiting for successors.
    successors_due: Option<Moment>,
    /// The time from which no orphan is deferred.
    deferral_end: Moment,
    /// Orphans that belong to another destination or key.
    others: VecSet<InstanceId>,
    /// Orphans that belong to another user, each with whether the warning about it is done.
    foreign: VecMap<InstanceId, bool>,
    /// Orphans found so far whose arena this version cannot read.
    unreadable: HashSet<InstanceId>,
    pointer: Option<pointers::PointerWriter>,
    /// `None` on a local disk, and after its warning.
    takeover_watch: Option<TakeoverWatch>,
    warnings: Option<Arc<Warnings>>,
}

impl Adoption {
    pub(crate) fn new(shared: DestinationContext, slot_dirs: SlotDirs, options: Options) -> Self {
        let own_dir = slot_dirs.location().spool_dir(shared.instance);
        let is_configured = shared.settings.spool.dir.is_some();
        Self {
            takeover_watch: is_configured.then(|| TakeoverWatch::new(own_dir)).flatten(),
            pointer: pointer_to(&slot_dirs, &shared),
            deferral_end: shared.clock.moment().after(DEFERRAL_MAX),
            shared,
            options,
            scan_throttle: ScanThrottle::new(&slot_dirs),
            slot_dirs,
            listed_at: None,
            has_failed: false,
            scans: 0,
            with_arena: Vec::new(),
            waiting: VecDeque::new(),
            current: None,
            postponed: HashMap::new(),
            successors_due: None,
            others: VecSet::new(),
            foreign: VecMap::new(),
            unreadable: HashSet::new(),
            warnings: None,
        }
    }

    /// Warns of the orphans of other destinations that appear after the first scan, as when a
    /// process with the previous URL ends after this one has started.
    pub(in crate::pipeline) fn warn_through(&mut self, warnings: Arc<Warnings>) {
        self.warnings = Some(warnings);
    }

    /// Takes the place of the first scan, for a caller that has just found no other slot.
    pub(crate) fn count_as_scanned(&mut self) {
        self.listed_at = Some(self.shared.clock.moment());
    }

    /// Runs adoption until the thread is told to stop. A relay, which has no batcher, uses this.
    pub(crate) fn run(&mut self) {
        while !self.shared.mailbox.threads.batcher_stops() {
            self.maintain_pointer();
            if !self.step() {
                thread::park_timeout(IDLE_PAUSE);
            }
        }
    }

    /// Lets tools find this process's slot as an orphan, even after a reboot.
    pub(crate) fn maintain_pointer(&mut self) {
        if let Some(pointer) = &mut self.pointer {
            pointer.maintain(self.shared.clock.moment());
        }
    }

    /// Does a bounded amount of adoption work, which may block on the disk. Returns true if more
    /// work is ready.
    pub(crate) fn step(&mut self) -> bool {
        if self.current.is_some() {
            self.advance();
            return true;
        }

        self.shared.mailbox.adoption.set_adopter();
        if self.with_arena.is_empty() {
            self.list_if_due();
        }

        if let Some(candidate) = self.with_arena.pop() {
            self.begin(candidate);
            return true;
        }

        self.queue_recalled();
        let has_room = self.has_room();
        self.set_wants_slot(!has_room && !self.waiting.is_empty());
        if has_room && let Some(candidate) = self.waiting.pop_front() {
            self.begin(candidate);
            return true;
        }

        if self.waiting.is_empty() && !self.shared.mailbox.adoption.is_deferring() {
            self.on_all_handed_over();
        }
        false
    }

    /// Queues the parked spools that the sender needs again, ahead of the other orphans.
    fn queue_recalled(&mut self) {
        let recalled = mem::take(&mut self.shared.mailbox.adoption.parking().recalled);
        for instance in recalled {
            let is_there = |location: &Location| location.spool_dir(instance).is_dir();
            let found = self.slot_dirs.locations().into_iter().find(is_there);
            let location = found.unwrap_or_else(|| self.slot_dirs.location());
            self.waiting.insert(self.recalled_waiting(), Candidate::new(location, instance));
        }
    }

    /// Asks the sender to park a spool, or withdraws that request.
    fn set_wants_slot(&self, wants_slot: bool) {
        let adoption = &self.shared.mailbox.adoption;
        let wanted_slot = mem::replace(&mut adoption.parking().wants_slot, wants_slot);
        if wants_slot && !wanted_slot {
            self.shared.sender.wake();
        }
    }

    /// Tells the sender that no orphan of the latest scan is left to adopt.
    fn on_all_handed_over(&self) {
        let adoption = &self.shared.mailbox.adoption;
        let was_adopting_several = adoption.set_adopting_several(false);
        if was_adopting_several {
            self.shared.sender.wake();
        }

        adoption.finish_scans(self.scans);

        let awaits_successors = self.successors_due.is_some();
        let phase = if awaits_successors { Phase::HasPredecessors } else { Phase::Done };
        if adoption.advance_to(phase) {
            self.shared.sender.wake();
        }
    }

    /// Returns the time between two scans.
    pub(crate) fn interval(&self) -> Duration {
        self.shared.settings.spool.adoption_interval
    }

    fn has_room(&self) -> bool {
        let slots_max = self.shared.settings.spool.adoption_slots_max as usize;
        self.shared.mailbox.adoption.adopted_slots() < slots_max
    }

    /// Returns how many entries at the front of `waiting` are spools that the sender closed earlier
    /// and now needs again. They are reopened before other orphans are adopted.
    fn recalled_waiting(&self) -> usize {
        let parking = self.shared.mailbox.adoption.parking();
        self.waiting.iter().take_while(|it| parking.parked.contains(&it.instance)).count()
    }

    /// Handles a failure to reopen the spool of `instance`. If the sender had closed that spool
    /// temporarily, it is told not to wait for it any longer. Otherwise this does nothing.
    fn give_up(&self, instance: InstanceId) {
        let mut parking = self.shared.mailbox.adoption.parking();
        if parking.parked.remove(&instance) {
            parking.gone.push(instance);
            self.shared.sender.wake();
        }
    }

    fn may_defer(&self, now: Moment) -> bool {
        now < self.deferral_end && !self.shared.mailbox.adoption.needs_all_orphans()
    }

    /// Scans for orphans if that was requested, if the deferred ones are needed, or if the interval
    /// has passed and no other process has just scanned.
    fn list_if_due(&mut self) {
        let now = self.shared.clock.moment();
        let interval = self.interval();
        let scans = self.shared.mailbox.adoption.scans_requested();
        let has_new_request = mem::replace(&mut self.scans, scans) != scans;
        let is_requested = has_new_request || self.successors_due.is_some_and(|due| now >= due);
        let ends_deferral = self.shared.mailbox.adoption.is_deferring() && !self.may_defer(now);
        let is_recent = self.listed_at.is_some_and(|at| now.since(at) < interval);
        if is_recent && !is_requested && !ends_deferral {
            return;
        }

        self.check_takeover();

        // The first scan is never skipped, so that the statistics include all orphans.
        let is_first = self.listed_at.replace(now).is_none();
        let is_extra = is_first || is_requested || ends_deferral;
        if !self.scan_throttle.should_scan() && !is_extra {
            return;
        }

        let earlier_foreign = self.foreign.clone();
        let has_new_others = self.list(now, is_requested);
        if !is_extra {
            self.warn_of_lasting_foreign(&earlier_foreign);
        }
        if has_new_others && !is_first {
            self.warn_of_others();
        }

        // The order of orphans is known only once they are open.
        if !is_first && self.has_several_queued() {
            self.shared.mailbox.adoption.set_adopting_several(true);
        }

        // Other processes may skip their scan only if this scan found nothing. A process that has
        // found work, has just started or is exiting may be gone before it finishes.
        let has_queued = !self.with_arena.is_empty() || !self.waiting.is_empty();
        let has_work = has_queued || self.shared.mailbox.adoption.is_deferring();
        let has_found_nothing = !has_work && self.successors_due.is_none() && !self.has_failed;
        if has_found_nothing && !is_extra {
            self.scan_throttle.record_scan();
        }
        self.has_failed = false;
    }

    fn check_takeover(&mut self) {
        let Some(text) = self.takeover_watch.as_ref().and_then(TakeoverWatch::check) else {
            return;
        };
        self.takeover_watch = None;

        if let Some(warnings) = &self.warnings {
            warnings.add(WarningKind::CrashSafety, text.clone());
        }
        self.shared.notifier.notify(Event::CrashSafetyReduced { text });
    }

    /// Raises the warnings that a survey of the other slots has newly found.
    fn warn_of_others(&self) {
        let Some(warnings) = &self.warnings else { return };
        let settings = &self.shared.settings;
        let former_roots = slots::former_roots(settings);
        warnings.extend(survey::new_warnings(settings, &former_roots, &Scan::default()));
    }

    /// Warns of the orphans of other users that were there at the `earlier` scan too. In the time
    /// between, a server that starts as root has started the workers that adopt them.
    fn warn_of_lasting_foreign(&mut self, earlier: &VecMap<InstanceId, bool>) {
        let mut is_due = false;
        for (instance, is_done) in self.foreign.iter_mut() {
            is_due |= earlier.contains_key(instance) && !mem::replace(is_done, true);
        }

        if is_due && let Some(warnings) = &self.warnings {
            let settings = &self.shared.settings;
            warnings.extend(survey::new_warnings_of_other_users(settings, &Scan::default()));
        }
    }

    /// Returns whether more than one orphan is queued, not counting recalled spools.
    fn has_several_queued(&self) -> bool {
        self.with_arena.len() + self.waiting.len() - self.recalled_waiting() > 1
    }

    /// Queues the orphans. Those of other worker numbers wait for [`SUCCESSOR_WAIT`], unless
    /// `is_urgent`. Returns whether an orphan of another destination is new.
    fn list(&mut self, now: Moment, is_urgent: bool) -> bool {
        let mut inventory = self.scan();
        if inventory.has_skipped() && !self.may_defer(now) {
            // If it stays, it can only overstate the sizes of the slots.
            let _kept = inventory.remove_index();
            self.slot_dirs = self.slot_dirs.clone().without_index();
            inventory = self.scan();
        }
        self.shared.mailbox.adoption.set_deferring(inventory.has_skipped());

        let orphans = inventory.orphans();
        let is_there = |instance: &InstanceId| orphans.iter().any(|it| it.instance == *instance);
        self.postponed.retain(|instance, at| is_there(instance) && now.since(*at) < RETRY_AFTER);

        let foreign = orphans.iter().filter(|it| slots::other_user(&it.spool_dir()).is_some());
        let is_done = |instance| self.foreign.get(&instance) == Some(&true);
        self.foreign = foreign.map(|it| (it.instance, is_done(it.instance))).collect();
        self.shared.counters.batch.slots_of_other_users.set(self.foreign.len() as u64);

        let parked = self.shared.mailbox.adoption.parking().parked.clone();
        let skipped = Vec::from_iter(self.postponed.keys().chain(parked.iter()).copied());
        let has_preference = self.shared.settings.client.behaviour.prefers_own_worker_number;
        let takes_all = is_urgent || !has_preference || orphans.is_empty();
        let worker = if takes_all { None } else { self.slot_dirs.worker(self.shared.instance) };
        let order = order::of(&inventory, &skipped, worker);

        self.with_arena = order.with_arena;
        // Recalled spools keep their place in the queue.
        self.waiting.retain(|candidate| parked.contains(&candidate.instance));
        self.waiting.extend(order.without_arena);
        let due = self.successors_due.unwrap_or(now.after(SUCCESSOR_WAIT));
        self.successors_due = order.awaits_successors.then_some(due);
        self.report_foreign(order.others)
    }

    /// Takes a new inventory of the other slots, after repairing those that were left half made.
    fn scan(&self) -> Inventory {
        let mut inventory = self.slot_dirs.scan().without(self.shared.instance);
        if slots::make_slots_of_lost_rings(&inventory) {
            inventory = self.slot_dirs.scan().without(self.shared.instance);
            // Those in the default directory are now beyond a client with `state.dir`.
            self.warn_of_others();
        }
        slots::remove_unfinished(&inventory);
        inventory
    }

    /// Reports the orphans in `others`, which are not adopted because their records are meant for
    /// another destination. Sets the `slots_elsewhere` counter to their number, and emits an event
    /// for each one that the previous scan did not find. Returns whether there was such a one.
    fn report_foreign(&mut self, others: VecSet<InstanceId>) -> bool {
        let mut has_new = false;
        for &instance in others.iter().filter(|other| !self.others.contains(other)) {
            self.shared
                .notifier
                .notify(Event::OrphanSkipped { instance, reason: OTHER_DESTINATION });
            has_new = true;
        }
        self.shared.counters.batch.slots_elsewhere.set(others.len() as u64);
        self.others = others;
        has_new
    }

    fn begin(&mut self, candidate: Candidate) {
        let Some(slot) = self.slot_dirs.adopt(&candidate.location, candidate.instance) else {
            self.give_up(candidate.instance);
            return;
        };

        let rings_to = self.slot_dirs.for_rings_at(&candidate.location, candidate.moves_rings);
        let clock = &self.shared.clock;
        match caught(|| {
            OpenOrphan::begin(slot, &self.options, clock, &rings_to, candidate.moves_rings)
        }) {
            Ok(adopting) => {
                if adopting.has_unreadable_rings() {
                    self.report_unreadable(candidate.instance);
                }
                if let Some(instance) = adopting.rings_moved_to() {
                    self.with_arena.push(Candidate::new(rings_to.location(), instance));
                }
                self.current = Some((candidate, Box::new(adopting)));
            }
            Err(failure) => self.on_failure(candidate, failure),
        }
    }

    fn report_unreadable(&mut self, instance: InstanceId) {
        if self.unreadable.insert(instance) {
            let reason = UNREADABLE_RINGS;
            self.shared.notifier.notify(Event::OrphanSkipped { instance, reason });
            self.shared.counters.batch.slots_unreadable.add(1);
        }
    }

    /// Commits the next slice of the orphan that is being recovered. After the last slice, hands
    /// the orphan's spool to the sender, or queues it if too many spools are open.
    fn advance(&mut self) {
        let Some((candidate, mut adopting)) = self.current.take() else { return };
        let counters = &self.shared.counters.batch;
        let finished = match caught(|| adopting.commit_next()) {
            Ok(true) => {
                self.current = Some((candidate, adopting));
                return;
            }
            Ok(false) => {
                let refused = adopting.refused();
                let is_damaged = adopting.has_damaged_rings();
                let unreported = adopting.unreported_refusals();
                self.shared.mailbox.losses().journal.absorb(&adopting.take_journal());

                let finished = caught(|| adopting.finish());
                if finished.is_ok() {
                    counters.adopted_refused.add(refused);
                    counters.adopted_unreported.add(unreported);
                    counters.spool_damages.add(u64::from(is_damaged));
                }
                finished
            }
            Err(failure) => Err(failure),
        };

        match finished {
            // Unknown files may keep the directory in place, so it is not reopened at every scan.
            Ok(None) => self.postpone(candidate.instance),
            // The rings are committed, so the spool is closed until there is room. Any process may
            // take it.
            Ok(Some(_closed)) if !self.has_room() => self.waiting.push_back(candidate),
            Ok(Some(source)) => {
                let instance = candidate.instance;
                let stored = source.reader.totals().stored_records;
                if !self.shared.mailbox.adoption.parking().parked.remove(&instance) {
                    self.shared.notifier.notify(Event::SlotAdopted { instance, stored });
                }
                self.shared.mailbox.adoption.give(source);
                self.shared.sender.wake();
            }
            Err(failure) => self.on_failure(candidate, failure),
        }
    }

    /// Counts a failed adoption and decides when to retry it.
    ///
    /// The orphan's file system may be full. So if the client has another root, the first error
    /// leads to an immediate retry that commits the ring records to a new spool in that other
    /// directory. In all other cases, including a panic, scans skip the slot for [`RETRY_AFTER`].
    fn on_failure(&mut self, candidate: Candidate, failure: Failure) {
        self.has_failed = true;
        let counters = &self.shared.counters.batch;
        let cause = match failure {
            Failure::Error(cause) => {
                counters.spool_errors.add(1);
                let has_other_root = self.slot_dirs.other_root(&candidate.location).is_some();
                if !candidate.moves_rings && has_other_root {
                    self.with_arena.push(Candidate { moves_rings: true, ..candidate });
                    return;
                }
                cause.to_string()
            }
            Failure::Panic => {
                counters.panics.add(1);
                "reading them panicked".to_owned()
            }
        };

        // Whoever sees the new count must find its cause.
        *counters.recovery_failure.lock() = cause;
        counters.recovery_failures.add(1);
        self.postpone(candidate.instance);
    }

    fn postpone(&mut self, instance: InstanceId) {
        self.give_up(instance);
        self.postponed.insert(instance, self.shared.clock.moment());
    }
}

fn pointer_to(
    slot_dirs: &SlotDirs,
    shared: &DestinationContext,
) -> Option<pointers::PointerWriter> {
    slot_dirs.pointer_writer().filter(|_| shared.settings.client.behaviour.leaves_traces)
}

enum Failure {
    Error(AdoptError),
    Panic,
}

/// Runs `step` and catches a panic, so that one bad slot does not stop the adoption of others.
fn caught<T>(step: impl FnOnce() -> Result<T, AdoptError>) -> Result<T, Failure> {
    // Unwind safety: the slot and all state derived from it are dropped by the panic.
    match catch_unwind(AssertUnwindSafe(step)) {
        Ok(outcome) => outcome.map_err(Failure::Error),
        Err(_panic) => Err(Failure::Panic),
    }
}
