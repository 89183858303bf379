//! Finds a process's *heir*, and the records of which it is the heir itself.
//!
//! A process offers to be an heir from its first record until its end begins. Its arena then says
//! how long its exit will wait. It has threads, which adopt its descendants' slots, and a run that
//! a verifier misses if it never ends.
//!
//! Each slot names the ancestors of its process. They thus know which orphans to wait for,
//! whether they were left to it, given up or cut off by a kill. A flush or close fails if any of
//! their records remain.
//!
//! If the heir is killed or calls `exec`, those records stay in the spool. `verify` then reports
//! its run as UNKNOWN, unless that has never reached the server.

use std::cmp::Reverse;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use crate::config::Settings;
use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::shared::flush_tracker::OutputState;
use crate::pipeline::shared::wait_rules::{
    Circumstances, Decision, Limits, Occasion, Progress, Relatives,
};
use crate::primitives::ids::Moment;
use crate::storage::inspect::{rings, spool};
use crate::storage::slots::{self, COUNTED_BYTES_MAX, Entry, Inventory, SlotDirs};
use crate::sys::process;

/// A fork server or a shell may stand between a worker and the process that has started it.
const GENERATIONS_MAX: usize = 3;
/// The least time between two lookups of one wait. Each lists the slots.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
/// How often a flush reads the files of descendants again.
const INHERITED_INTERVAL: Duration = Duration::from_millis(50);

/// Returns how long the exit of a client with these `settings` waits for each of its servers.
pub(in crate::pipeline) fn offered_wait(settings: &Settings) -> Duration {
    let servers = settings.all_destinations().filter(|it| has_relatives(it));
    let waits = servers.filter_map(|server| {
        Limits::new(Occasion::Exit { is_child: false }, &Circumstances::of(server)).total
    });
    waits.min().unwrap_or_default()
}

/// Returns whether descendants that have ended have left undelivered records to a destination with
/// these `settings`. It reads their files.
pub(in crate::pipeline) fn has_inherited_records(settings: &Settings) -> bool {
    if !has_relatives(settings) {
        return false;
    }

    let find = || SlotDirs::of(settings).scan().inherited().any(has_records);
    // Unwind safety: nothing is modified, and a corrupt slot must not keep a client from closing.
    catch_unwind(AssertUnwindSafe(find)).unwrap_or(true)
}

/// Waits until a destination has delivered the records that ended descendants have left, and
/// returns whether it has. `go_on` ends the wait by returning false.
pub(in crate::pipeline) fn wait_for_inherited(
    shared: &DestinationContext,
    limits: &Limits,
    go_on: &mut dyn FnMut() -> bool,
) -> bool {
    let tracker = &shared.flush_tracker;
    let mut decider = Decider::new(shared, limits);
    let start = shared.clock.moment();

    while has_inherited_records(&shared.settings) {
        let waited = shared.clock.moment().since(start);
        let progress = Progress {
            waited,
            stalled_for: tracker.silent_for().map_or(waited, |silence| silence.min(waited)),
            is_failing: tracker.output_state() == OutputState::Failing,
            is_refused: tracker.is_refused(),
            is_in_private_memory: false,
        };
        if decider.decide(limits, progress) != Decision::Wait || tracker.is_closed() || !go_on() {
            return false;
        }

        // Further descendants may have ended.
        shared.mailbox.adoption.request_scan();
        std::thread::sleep(INHERITED_INTERVAL);
    }
    true
}

/// A killed process leaves a slot even if all of its records are delivered.
fn has_records(slot: &Entry) -> bool {
    // No close waits for these, since not even root delivers them.
    if slots::other_user(&slot.spool_dir()).is_some() {
        return false;
    }

    // The rings come first, because recovery may be moving their records to the spool.
    if rings::waiting_records(&slot.arena_path(), slot.instance).is_some_and(|count| count > 0) {
        return true;
    }

    let mut budget_bytes = COUNTED_BYTES_MAX;
    let spool = spool::read_within(&slot.spool_dir(), slot.instance, &mut budget_bytes);
    let (spooled, is_whole) = spool.map_or((0, true), |(view, is_whole)| (view.records, is_whole));

    // Delivered segments are freed, so a spool that is too large to count is a backlog.
    let is_too_large = budget_bytes == 0 && !is_whole;
    spooled > 0 || is_too_large
}

/// Only a process itself can put its lines in order with its other output.
fn has_relatives(settings: &Settings) -> bool {
    settings.local.place.is_none() && settings.client.behaviour.has_relatives
}

/// Makes the decisions of one wait, and notes the heir to which it leaves the records.
pub(in crate::pipeline) struct Decider<'a> {
    shared: &'a DestinationContext,
    relatives: Relatives,
    /// The token of the heir in `relatives`.
    heir: Option<String>,
    next_lookup: Moment,
}

impl<'a> Decider<'a> {
    pub(in crate::pipeline) fn new(shared: &'a DestinationContext, limits: &Limits) -> Self {
        if limits.is_end {
            // An exit has several stages, between which the server or the heir may change.
            shared.mailbox.set_heir(None);
        }
        Self { shared, relatives: Relatives::default(), heir: None, next_lookup: Moment(0) }
    }

    /// Takes no lock and allocates nothing, unless the `limits` are those of an end.
    pub(in crate::pipeline) fn decide(&mut self, limits: &Limits, progress: Progress) -> Decision {
        if limits.needs_relatives(progress) && has_relatives(&self.shared.settings) {
            self.look_up_if_due();
        }

        let limits = limits.extend(self.shared.flush_tracker.silent_for());
        let decision = limits.decide(progress, self.relatives);
        if decision == Decision::Leave {
            self.shared.mailbox.set_heir(self.heir.take());
        }
        decision
    }

    fn look_up_if_due(&mut self) {
        let now = self.shared.clock.moment();
        if now < self.next_lookup {
            return;
        }
        self.next_lookup = now.after(LOOKUP_INTERVAL);

        let inventory = SlotDirs::of(&self.shared.settings).scan();
        let (heir, heir_wait) = find(&inventory).unzip();
        self.heir = heir;
        let has_inherited = inventory.inherited().next().is_some();
        self.relatives = Relatives { heir_wait, has_inherited };
    }
}

/// Returns the token and the offer of the nearest among the ancestors that wait longest.
fn find(inventory: &Inventory) -> Option<(String, Duration)> {
    let offers = process::ancestors().take(GENERATIONS_MAX).filter_map(|token| {
        let wait = inventory.arenas_of(&token).find_map(|path| rings::offered_wait(&path))?;
        Some((token, wait))
    });
    offers.min_by_key(|(_, wait)| Reverse(*wait))
}
