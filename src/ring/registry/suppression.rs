//! *Suppression counters*: the shortcut for calls that `site.rate_max` suppresses.
//!
//! Once a logger's call of a registered site is suppressed, so is each further one until the window
//! ends or the epoch changes. The limiter then opens a counter, to which those calls add 1 without
//! being routed. At the end of the window it collects the count, and frees the counter.
//!
//! The counters are one static table, so a call needs neither its client nor any state of its
//! thread, and a close frees nothing that it reads. A call that finds no counter is routed as
//! usual.
//!
//! Invariants:
//!
//! * A count leaves a counter only for the bucket that owns it, when its limiter collects it.
//! * The count shares a word with the version of the other fields. A call is thus counted only if
//!   what it has compared is still there.
//! * No operation waits for another, so each is safe in a signal handler and in a forked child.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::record::Severity;
use crate::record::site::SiteId;
use crate::ring::epoch;

/// The number of places at which the search for a counter can start.
const PLACES: usize = 4096;
/// The number of counters that a search visits at most.
const PROBES_MAX: usize = 8;

static COUNTERS: [SuppressionCounter; PLACES + PROBES_MAX] =
    [const { SuppressionCounter::new() }; _];
/// Rises by `epoch::STEP` whenever any limiter starts a window, and is 0 until the first does. The
/// epoch itself would also send every logged call of the process down the slow path.
static WINDOWS: AtomicU64 = AtomicU64::new(0);

/// What decides, together with the levels and the limits, whether a call is suppressed.
#[derive(Clone, Copy)]
pub(crate) struct Call {
    /// The logger's key, which implies its client and its name.
    pub(crate) logger: u64,
    pub(crate) site: SiteId,
    pub(crate) severity: Severity,
}

impl Call {
    /// Returns `true` if the call is known to be suppressed, and has then counted it.
    #[inline(always)]
    pub(crate) fn suppress(self) -> bool {
        // Relaxed: a counter with this value was opened after an acquiring load of it.
        let windows = WINDOWS.load(Ordering::Relaxed);
        if windows == 0 {
            return false;
        }

        let stamp = self.stamp(epoch::peek(), windows);
        for counter in self.probes() {
            let state = counter.state();
            if state.is_open() && counter.is_for(self, stamp) {
                return counter.add_call(state);
            }
            std::hint::cold_path();
            // A counter behind a free one is not found, and its calls then open the free one.
            if state.is_free() {
                break;
            }
        }
        false
    }

    /// Both numbers only rise, so their sum never recurs. Its low bits are free for the severity.
    #[inline(always)]
    fn stamp(self, epoch: u64, windows: u64) -> u64 {
        epoch.wrapping_add(windows) | self.severity as u64
    }

    #[inline(always)]
    fn probes(self) -> &'static [SuppressionCounter] {
        // Sites differ in their lowest 16 bits, and so may the keys of loggers.
        let mixed = self.logger.rotate_left(16) ^ self.site.to_bits();
        let place = mixed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - PLACES.ilog2());
        &COUNTERS[place as usize..][..PROBES_MAX]
    }
}

/// A call that is about to be routed, with the epoch and the window for which the result holds.
#[derive(Clone, Copy)]
pub(crate) struct Ticket {
    call: Call,
    stamp: u64,
}

impl Ticket {
    /// Call this before reading the levels, the limits or a limiter.
    pub(crate) fn new(call: Call) -> Self {
        let epoch = epoch::current();
        // Acquire: pairs with `start_window`.
        let windows = WINDOWS.load(Ordering::Acquire);
        Self { call, stamp: call.stamp(epoch.value, windows) }
    }

    /// Opens a counter for calls like this one, which `owner` has suppressed, if there is room.
    pub(super) fn open_counter(self, owner: Owner) {
        for counter in self.call.probes() {
            let state = counter.state();
            // Rewriting it would send the calls of other threads here too.
            if state.is_open() && counter.is_for(self.call, self.stamp) {
                return;
            }
            if state.is_free() || (state.is_open() && counter.is_inherited(self.stamp)) {
                return counter.rewrite(state, state.without_count(), self, owner);
            }
            if state.is_open() && counter.owner() == owner && counter.is_of(self.call.logger) {
                return counter.rewrite(state, state, self, owner);
            }
        }
    }
}

/// The bucket of a limiter to which a counter belongs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) limiter: u64,
    pub(super) bucket: u64,
}

/// Makes all counters stale. Call this after a limiter has reset its buckets.
pub(super) fn start_window() {
    // Release: pairs with `Ticket::new`.
    WINDOWS.fetch_add(epoch::STEP, Ordering::Release);
}

/// Frees the counters of `limiter`, and passes the bucket and the count of each to `add`.
pub(super) fn collect(limiter: u64, mut add: impl FnMut(usize, u64)) {
    for counter in &COUNTERS {
        while let Some((state, bucket)) = counter.owned_by(limiter) {
            // A counter that is being rewritten stays with its writer.
            let next = if state.is_open() { state.freed() } else { state.without_count() };
            if counter.replace(state, next) {
                add(bucket, state.count());
                break;
            }
        }
    }
}

/// Like [`collect`], but leaves the counters as they are.
pub(super) fn inspect(limiter: u64, mut add: impl FnMut(usize, u64)) {
    for counter in &COUNTERS {
        if let Some((state, bucket)) = counter.owned_by(limiter)
            && counter.state().has_version_of(state)
        {
            add(bucket, state.count());
        }
    }
}

/// The count in the lower half. The upper half is its version, whose two highest bits say
/// whether the counter is open, being rewritten, or free.
#[derive(Clone, Copy)]
struct State(u64);

impl State {
    const OPEN: u64 = 1 << 63;
    const REWRITING: u64 = 1 << 62;
    const PHASE: u64 = Self::OPEN | Self::REWRITING;
    const COUNT: u64 = u32::MAX as u64;
    const VERSION_STEP: u64 = Self::COUNT + 1;

    #[inline(always)]
    fn is_free(self) -> bool {
        self.0 & Self::PHASE == 0
    }

    #[inline(always)]
    fn is_open(self) -> bool {
        self.0 & Self::OPEN != 0
    }

    #[inline(always)]
    fn has_version_of(self, other: Self) -> bool {
        self.without_count().0 == other.without_count().0
    }

    #[inline(always)]
    fn count(self) -> u64 {
        self.0 & Self::COUNT
    }

    #[inline(always)]
    fn without_count(self) -> Self {
        Self(self.0 & !Self::COUNT)
    }

    fn freed(self) -> Self {
        Self(self.without_count().0 & !Self::PHASE)
    }

    /// Returns the next version, which is being rewritten and has the same count.
    fn rewriting(self) -> Self {
        Self(self.0.wrapping_add(Self::VERSION_STEP) & !Self::PHASE | Self::REWRITING)
    }
}

/// Each has a cache line, so that floods from different sites do not slow each other.
///
/// All fields but `state` are read and written with relaxed ordering. They change only while the
/// state says so, and an exchange of the state confirms what was read.
#[repr(align(64))]
struct SuppressionCounter {
    state: AtomicU64,
    logger: AtomicU64,
    site: AtomicU64,
    stamp: AtomicU64,
    limiter: AtomicU64,
    bucket: AtomicU64,
}

impl SuppressionCounter {
    const fn new() -> Self {
        Self {
            state: AtomicU64::new(0),
            logger: AtomicU64::new(0),
            site: AtomicU64::new(0),
            stamp: AtomicU64::new(0),
            limiter: AtomicU64::new(0),
            bucket: AtomicU64::new(0),
        }
    }

    #[inline(always)]
    fn state(&self) -> State {
        // Acquire: pairs with `rewrite`.
        State(self.state.load(Ordering::Acquire))
    }

    #[inline(always)]
    fn is_of(&self, logger: u64) -> bool {
        // Relaxed: see `SuppressionCounter`.
        self.logger.load(Ordering::Relaxed) == logger
    }

    #[inline(always)]
    fn is_for(&self, call: Call, stamp: u64) -> bool {
        // Relaxed, both: see `SuppressionCounter`.
        self.is_of(call.logger)
            && self.site.load(Ordering::Relaxed) == call.site.to_bits()
            && self.stamp.load(Ordering::Relaxed) == stamp
    }

    /// Returns whether the counter is the copy of one in an ancestor, which reports its count
    /// itself.
    fn is_inherited(&self, stamp: u64) -> bool {
        // Relaxed: see `SuppressionCounter`.
        epoch::generation_of(self.stamp.load(Ordering::Relaxed)) != epoch::generation_of(stamp)
    }

    fn owner(&self) -> Owner {
        // Relaxed, both: see `SuppressionCounter`.
        let limiter = self.limiter.load(Ordering::Relaxed);
        let bucket = self.bucket.load(Ordering::Relaxed);
        Owner { limiter, bucket }
    }

    /// Returns the state and the bucket, if the counter belongs to `limiter`.
    fn owned_by(&self, limiter: u64) -> Option<(State, usize)> {
        let state = self.state();
        let owner = self.owner();
        (!state.is_free() && owner.limiter == limiter).then_some((state, owner.bucket as usize))
    }

    /// Counts a call, unless the count is full or the version is no longer that of `seen`.
    #[inline(always)]
    fn add_call(&self, seen: State) -> bool {
        let mut state = seen;
        loop {
            if state.count() == State::COUNT {
                std::hint::cold_path();
                return false;
            }

            let next = state.0 + 1;
            // Release: the fields were read before any later rewrite. Relaxed: nothing is read.
            let exchanged =
                self.state.compare_exchange(state.0, next, Ordering::Release, Ordering::Relaxed);
            let Err(current) = exchanged else { return true };

            std::hint::cold_path();
            state = State(current);
            if !state.has_version_of(seen) {
                return false;
            }
        }
    }

    fn replace(&self, seen: State, next: State) -> bool {
        // AcqRel: orders all accesses of the fields around the change. Relaxed: nothing is read.
        self.state.compare_exchange(seen.0, next.0, Ordering::AcqRel, Ordering::Relaxed).is_ok()
    }

    /// Opens the counter for `ticket` with the count of `kept`, unless its state is no longer
    /// `seen`.
    fn rewrite(&self, seen: State, kept: State, ticket: Ticket, owner: Owner) {
        if !self.replace(seen, kept.rewriting()) {
            return;
        }

        // Relaxed, all: see `SuppressionCounter`.
        self.logger.store(ticket.call.logger, Ordering::Relaxed);
        self.site.store(ticket.call.site.to_bits(), Ordering::Relaxed);
        self.stamp.store(ticket.stamp, Ordering::Relaxed);
        // Relaxed, both: as above.
        self.limiter.store(owner.limiter, Ordering::Relaxed);
        self.bucket.store(owner.bucket, Ordering::Relaxed);

        // Release: pairs with `state`. It is no store, because the count may have been collected.
        self.state.fetch_xor(State::REWRITING | State::OPEN, Ordering::Release);
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    /// Returns a ticket of a logger and an owner that no other test has.
    fn fixture(number: u64) -> (Ticket, Owner) {
        start_window();
        let site = SiteId::from_bits(0x80_0000).unwrap();
        let call = Call { logger: u64::MAX - number, site, severity: Severity::Info };
        (Ticket::new(call), Owner { limiter: u64::MAX - number, bucket: 7 })
    }

    fn open(ticket: Ticket, owner: Owner) -> &'static SuppressionCounter {
        ticket.open_counter(owner);
        let is_opened =
            |it: &&SuppressionCounter| it.state().is_open() && it.is_for(ticket.call, ticket.stamp);
        ticket.call.probes().iter().find(is_opened).unwrap()
    }

    fn collected(owner: Owner) -> u64 {
        let mut sum = 0;
        collect(owner.limiter, |bucket, count| {
            assert_eq!(bucket as u64, owner.bucket);
            sum += count;
        });
        sum
    }

    #[test]
    fn a_call_is_not_counted_in_a_counter_that_has_changed_since_it_looked() {
        let (ticket, owner) = fixture(0);
        let counter = open(ticket, owner);
        let seen = counter.state();
        assert!(counter.add_call(seen));
        assert!(counter.add_call(seen), "another count is no change");
        assert_eq!(collected(owner), 2);
        assert!(!counter.add_call(seen));
        open(ticket, owner);
        assert!(!counter.add_call(seen));
        assert_eq!(collected(owner), 0);
    }

    #[test]
    fn a_stale_counter_is_renewed_with_its_count() {
        let (ticket, owner) = fixture(1);
        let counter = open(ticket, owner);
        assert!(counter.add_call(counter.state()));
        for _ in 0..2 * PROBES_MAX {
            start_window();
            open(Ticket::new(ticket.call), owner);
        }
        assert_eq!(collected(owner), 1);
    }

    #[test]
    fn a_full_count_leaves_the_call_to_the_limiter() {
        let (ticket, owner) = fixture(2);
        let counter = open(ticket, owner);
        counter.state.fetch_add(State::COUNT, Ordering::Relaxed);
        assert!(!counter.add_call(counter.state()));
        assert_eq!(collected(owner), State::COUNT);
    }

    #[test]
    fn the_count_of_a_counter_that_is_being_rewritten_is_collected() {
        let (ticket, owner) = fixture(3);
        let counter = open(ticket, owner);
        assert!(counter.add_call(counter.state()));
        assert!(counter.replace(counter.state(), counter.state().rewriting()));
        assert_eq!(collected(owner), 1);
        assert!(!counter.state().is_free());
        assert!(counter.replace(counter.state(), counter.state().freed()));
    }
}
