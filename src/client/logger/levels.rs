//! A client's level directives and rate limit, in the forms that log calls read without a lock.
//!
//! * Below the lowest level of any directive, a call returns after one load of its level filter.
//! * From the highest level on, it takes the fast path.
//! * In between, it looks up the level of its origin in a cache.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

use once_cell::race::OnceBox;

use crate::client::level_filters::LevelFilter;
use crate::client::logger::limits::RateLimits;
use crate::record::Severity;
use crate::record::directives::{self, Directives, DirectivesExt, Origin, Threshold};
use crate::record::limits::Limits;
use crate::record::site::label::mix;
use crate::ring::epoch;

/// The maximum number of distinct sets of per-logger levels, such as `db=debug,http=warn`, that a
/// client can use in its lifetime. Log calls read these sets without a lock, so none is freed
/// before the client.
const RULE_SETS_MAX: usize = 1024;
const CACHE_ENTRIES: usize = 4096;
/// The mask that extracts the minimum severity from an entry of the level cache.
///
/// The entry's other bits are a hash of the call's logger name, module and source file, and of the
/// current level settings. Changing the settings therefore invalidates all entries.
const LEVEL_BITS: u64 = 7;

/// A flag in the 32-bit encoding of the levels that the `logdrive level` command has set. It makes
/// the encoding nonzero, since zero means that the command has set nothing.
const HAS_OVERRIDE: u32 = 1 << 31;
/// The encoding of "no default level". It is used when the `logdrive level` command sets levels
/// only for specific loggers.
const NO_LEVEL: u32 = 0xff;

/// The level thresholds with which a binding or framework can filter calls without asking the
/// client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Thresholds {
    /// The lowest severity at which a log call can have any effect. This takes into account the
    /// default and per-logger levels, destinations with their own level, and the flight recorder.
    pub lowest: Threshold,
    /// The lowest severity that an override by the `logdrive level` command enables, or `OFF` if
    /// there is no override.
    pub overridden: Threshold,
}

/// A client's level directives and rate limit. The fields that every log call reads come first, and
/// fill one cache line.
#[repr(C)]
pub(crate) struct Levels {
    lowest: AtomicU8,
    highest: AtomicU8,
    /// The lowest of the levels that are configured for individual destinations, or `OFF` if all
    /// destinations use the client's level.
    pub(super) floor: Threshold,
    /// The minimum severity that the flight recorder captures, or `OFF` if it is disabled.
    pub(super) recorder: Threshold,
    /// The lowest severity that the application's own levels enable, while the `logdrive level`
    /// command overrides them. It is `OFF` if there is no override. A call at or above this
    /// severity might be logged if the override expired.
    overridden_from: AtomicU8,
    /// The lowest severity whose calls may write to the local outputs, or wait for them.
    flushed_from: AtomicU8,
    /// A bit for each severity whose calls go to the ring without being routed, and need no wait.
    unrouted: AtomicU8,
    /// A bit for each severity whose calls go to the flight recorder without being routed.
    recorded: AtomicU8,
    /// The current level settings, packed into one word so that they change atomically.
    ///
    /// The lower 32 bits describe the levels that the application has set. The low byte is the
    /// default level, and the bits above it index the per-logger levels in the `rule_sets` field.
    /// The upper 32 bits describe, in the same form, the levels that the `logdrive level` command
    /// has set. They are zero if it has set none.
    state: AtomicU64,
    pub(super) limits: RateLimits,
    /// A copy of `lowest` and `overridden_from`, which the `logdrive level` command can lower.
    pub(super) level_filter: LevelFilter,
    /// Every distinct set of per-logger level rules that this client has used, without the default
    /// level. `state` refers to them by index.
    rule_sets: Box<[OnceBox<RuleSet>]>,
    /// A cache of the minimum severity that applies to a combination of logger name, module and
    /// source file. It is allocated when per-logger levels are first set.
    cache: OnceBox<Box<[AtomicU64]>>,
    watchers: OnceBox<Watcher>,
    /// The lowest severity whose calls wait for the local outputs, because of `flush_on` or because
    /// the process is exiting.
    awaited_from: AtomicU8,
    /// Whether all calls write their lines themselves if they can.
    are_writes_direct: AtomicBool,
}

struct RuleSet {
    rules: Directives,
    /// A bit for each rule that has matched a logger or call site, as part of a temporary change.
    matched: AtomicU64,
}

struct Watcher {
    notify: AssertUnwindSafe<Box<dyn Fn(Thresholds) + Send + Sync>>,
    next: OnceBox<Watcher>,
}

/// What the precomputed thresholds are derived from.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Inputs {
    /// A value of `Levels::state`.
    state: u64,
    is_limited: bool,
    /// The lowest severity whose calls may write to the local outputs, or wait for them.
    flushed: Option<Severity>,
}

impl Levels {
    pub(super) fn new(
        directives: &Directives,
        floor: Option<Severity>,
        recorder: Option<Severity>,
        level_filter: LevelFilter,
    ) -> Self {
        let levels = Self {
            lowest: AtomicU8::new(0),
            highest: AtomicU8::new(0),
            floor: floor.map_or(Threshold::OFF, Threshold::from),
            recorder: recorder.map_or(Threshold::OFF, Threshold::from),
            overridden_from: AtomicU8::new(0),
            flushed_from: AtomicU8::new(Threshold::OFF.number()),
            state: AtomicU64::new(0),
            unrouted: AtomicU8::new(0),
            recorded: AtomicU8::new(0),
            limits: RateLimits::new(),
            level_filter,
            rule_sets: (0..RULE_SETS_MAX).map(|_| OnceBox::new()).collect(),
            cache: OnceBox::new(),
            watchers: OnceBox::new(),
            awaited_from: AtomicU8::new(Threshold::OFF.number()),
            are_writes_direct: AtomicBool::new(false),
        };

        levels.set_directives(directives);
        levels.publish();
        levels
    }

    #[inline(always)]
    pub(super) fn has_recorder(&self) -> bool {
        self.recorder != Threshold::OFF
    }

    /// Returns whether this severity passes the default level and every per-logger rule, so that a
    /// call is enabled wherever it comes from.
    #[inline(always)]
    pub(super) fn always_enables(&self, severity: Severity) -> bool {
        // Relaxed: a filter; threads may see a change a moment later.
        severity as u8 >= self.highest.load(Ordering::Relaxed)
    }

    /// Returns whether the directives enable `severity` for `origin`. `hash` identifies the origin
    /// in the cache, and `origin` is called only on a cache miss.
    #[inline]
    pub(super) fn enables<'a>(
        &self,
        severity: Severity,
        hash: u64,
        origin: &dyn Fn() -> Origin<'a>,
    ) -> bool {
        // Acquire: pairs with `set_directives`, which stores the rule set first.
        let state = self.state.load(Ordering::Acquire);
        let Some(cache) = self.cache.get() else {
            return effective_default(state).allows(severity);
        };

        let tag = mix(hash, state) & !LEVEL_BITS;
        let entry = &cache[(tag >> 32) as usize % CACHE_ENTRIES];
        // Relaxed: an entry is self-contained.
        let mut cached = entry.load(Ordering::Relaxed);
        if cached & !LEVEL_BITS != tag {
            cached = tag | u64::from(self.level_of(state, origin()));
            // Relaxed: as above.
            entry.store(cached, Ordering::Relaxed);
        }

        severity as u64 >= cached & LEVEL_BITS
    }

    #[cold]
    fn level_of(&self, state: u64, origin: Origin<'_>) -> u8 {
        let threshold = directives::most_specific(&mut self.all_rules(state), origin);
        self.note_origin(origin);
        threshold.unwrap_or(effective_default(state)).number()
    }

    /// Notes that the process has a logger or call site with this `origin`, so that the temporary
    /// rules that match it are known to have an effect.
    pub(super) fn note_origin(&self, origin: Origin<'_>) {
        if let Some(set) = self.override_set() {
            // Relaxed: the bits guard no other data.
            set.matched.fetch_or(set.rules.matching_rules(origin), Ordering::Relaxed);
        }
    }

    /// Returns the names in the temporary rules that have matched nothing so far.
    pub(super) fn unmatched_rules(&self) -> Vec<String> {
        let Some(set) = self.override_set() else { return Vec::new() };
        // Relaxed: see `note_origin`.
        let matched = set.matched.load(Ordering::Relaxed);
        let unmatched = set.rules.rules().enumerate().filter(|(at, _)| matched >> at & 1 == 0);
        unmatched.map(|(_, (selector, _))| selector.to_owned()).collect()
    }

    fn override_set(&self) -> Option<&RuleSet> {
        // Acquire: see `enables`.
        self.rule_set(override_half(self.state.load(Ordering::Acquire))?)
    }

    /// Returns whether there is a temporary level, and the application's own directives enable
    /// `severity` for `origin`.
    pub(super) fn enables_without_override(&self, severity: Severity, origin: Origin<'_>) -> bool {
        // Acquire: see `enables`.
        let state = self.state.load(Ordering::Acquire);
        let own = || self.rules(state as u32).and_then(|rules| rules.threshold(origin));
        override_half(state).is_some() && own().unwrap_or(default_level(state)).allows(severity)
    }

    /// Returns whether a discarded call of this severity must check for a change. That is so if the
    /// `logdrive level` command has lowered the level filter, or if the application's own levels
    /// would enable the severity once the temporary ones have expired.
    #[inline]
    pub(super) fn checks_for_change(&self, severity: Severity) -> bool {
        severity as u8 >= self.level_filter.checked_from()
    }

    /// Returns whether the `logdrive level` command has lowered the level filter.
    pub(super) fn is_filter_lowered(&self) -> bool {
        // Relaxed, both: see `always_enables`.
        let lowest = self.lowest.load(Ordering::Relaxed);
        !self.level_filter.has(lowest, self.overridden_from.load(Ordering::Relaxed))
    }

    /// Returns a lowered level filter to the client's levels.
    pub(super) fn restore_filter(&self) {
        if self.is_filter_lowered() {
            self.publish();
        }
    }

    /// Returns a bit for each severity whose calls go to the flight recorder if `is_recorded`, or
    /// else to the ring, wherever they come from. Read the epoch first.
    pub(super) fn unrouted(&self, is_recorded: bool) -> u8 {
        let severities = if is_recorded { &self.recorded } else { &self.unrouted };
        // Relaxed: the epoch orders it.
        severities.load(Ordering::Relaxed)
    }

    /// Returns `false` without any change if the client has used too many different limits.
    pub(super) fn set_limits(&self, limits: &Limits) -> bool {
        let has_changed = self.limits.set(limits);
        if has_changed == Some(true) {
            self.publish();
        }
        has_changed.is_some()
    }

    /// Returns whether a call of this severity may write to the local outputs, or wait for them.
    #[inline(always)]
    pub(super) fn may_flush(&self, severity: Severity) -> bool {
        // Relaxed: see `always_enables`.
        severity as u8 >= self.flushed_from.load(Ordering::Relaxed)
    }

    /// Takes calls of `severity` and above off the fast path, so that they can wait.
    pub(super) fn flush_from(&self, severity: Severity) {
        // SeqCst: see `update_thresholds`.
        if self.awaited_from.fetch_min(severity as u8, Ordering::SeqCst) > severity as u8 {
            self.update_thresholds(false);
        }
    }

    /// Undoes [`Levels::flush_from`] for calls below `severity`, or for all if it is `None`.
    pub(super) fn flush_only_from(&self, severity: Option<Severity>) {
        let threshold = severity.map_or(Threshold::OFF, Threshold::from);
        // SeqCst: see `update_thresholds`.
        self.awaited_from.store(threshold.number(), Ordering::SeqCst);
        self.update_thresholds(false);
    }

    pub(super) fn are_writes_direct(&self) -> bool {
        // Relaxed: see `always_enables`.
        self.are_writes_direct.load(Ordering::Relaxed)
    }

    /// Takes all calls off the fast path, so that they can write their lines, or undoes that.
    pub(super) fn set_writes_direct(&self, are_direct: bool) {
        // SeqCst: see `update_thresholds`.
        if self.are_writes_direct.swap(are_direct, Ordering::SeqCst) != are_direct {
            self.update_thresholds(false);
        }
    }

    /// Returns the application's own default level.
    #[cfg(any(feature = "log", feature = "tracing"))]
    pub(super) fn own_default(&self) -> Threshold {
        // Relaxed: no rules are read.
        default_level(self.state.load(Ordering::Relaxed))
    }

    /// Returns the application's own directives, without the `logdrive level` override.
    pub(super) fn directives(&self) -> Directives {
        // Acquire: see `enables`.
        self.decode(self.state.load(Ordering::Acquire) as u32)
    }

    /// Returns the per-logger rules and the default level that the `logdrive level` command has
    /// set, or `None` if no such override is in effect.
    pub(super) fn override_parts(&self) -> Option<(&Directives, Option<Threshold>)> {
        // Acquire: see `enables`.
        let half = override_half(self.state.load(Ordering::Acquire))?;
        Some((self.rules(half)?, Threshold::from_number(half as u8)))
    }

    /// Returns whether the `logdrive level` command has set a rule that matches this source file.
    pub(super) fn overrides_file(&self, file: &[u8]) -> bool {
        let origin = Origin { file, ..Origin::default() };
        self.override_parts().is_some_and(|(rules, _)| rules.threshold(origin).is_some())
    }

    /// Returns whether the `logdrive level` command has enabled `severity` for `origin`.
    pub(super) fn override_enables(&self, severity: Severity, origin: Origin<'_>) -> bool {
        let threshold =
            self.override_parts().and_then(|(rules, default)| rules.threshold(origin).or(default));
        threshold.is_some_and(|threshold| threshold.allows(severity))
    }

    /// Returns the default and per-logger levels that the `logdrive level` command has set. The
    /// result is empty if it has set none.
    pub(super) fn override_directives(&self) -> Directives {
        // Acquire: see `enables`.
        let half = override_half(self.state.load(Ordering::Acquire));
        half.map(|half| self.decode(half)).unwrap_or_default()
    }

    fn decode(&self, half: u32) -> Directives {
        let rules = self.rules(half).cloned().unwrap_or_default();
        rules.with_default(Threshold::from_number(half as u8))
    }

    /// Replaces the application's per-logger level rules, and its default level if `directives` has
    /// one. Returns `false` without any change if the client would then have used more than
    /// [`RULE_SETS_MAX`] distinct sets of rules.
    pub(super) fn set_directives(&self, directives: &Directives) -> bool {
        let Some(index) = self.intern(directives) else { return false };
        self.change(&|state| {
            let level = directives.default_threshold().unwrap_or(default_level(state));
            let overridden = state >> 32 << 32;
            overridden | u64::from(index) << 8 | u64::from(level.number())
        });
        true
    }

    /// Applies the temporary levels that an operator has set with the `logdrive level` command.
    /// They take precedence over the application's levels, and `None` removes them.
    ///
    /// Returns `false` without any change if the client would then have used more than
    /// `RULE_SETS_MAX` distinct sets of per-logger levels.
    pub(super) fn set_override(&self, directives: Option<&Directives>) -> bool {
        let half = match directives {
            Some(directives) => {
                let Some(index) = self.intern(directives) else { return false };
                let level =
                    directives.default_threshold().map_or(NO_LEVEL, |it| it.number().into());
                HAS_OVERRIDE | index << 8 | level
            }
            None => 0,
        };

        self.change(&|state| u64::from(half) << 32 | u64::from(state as u32));
        true
    }

    /// Stores the per-logger levels of `directives` in `self.rule_sets`, unless an equal set is
    /// already there, and returns the index of that entry. Returns `None` if the set is new and all
    /// entries are in use.
    fn intern(&self, directives: &Directives) -> Option<u32> {
        let rules = directives.without_default();
        if rules.rules().len() > 0 && self.cache.get().is_none() {
            let entries = (0..CACHE_ENTRIES).map(|_| AtomicU64::new(0)).collect();
            let _set_by_another_thread = self.cache.set(Box::new(entries));
        }

        let holds_rules = |slot: &OnceBox<RuleSet>| {
            if slot.get().is_none() {
                let set = RuleSet { rules: rules.clone(), matched: AtomicU64::new(0) };
                let _set_by_another_thread = slot.set(Box::new(set));
            }
            slot.get().is_some_and(|set| set.rules == rules)
        };
        self.rule_sets.iter().position(holds_rules).map(|index| index as u32)
    }

    /// Replaces the default level and keeps the rules.
    pub(super) fn set_default(&self, level: Severity) {
        self.change(&|state| state & !0xff | level as u64);
    }

    /// Calls `notify` now and after each change of the levels, on the thread that makes the change.
    pub(super) fn watch(&self, notify: Box<dyn Fn(Thresholds) + Send + Sync>) {
        let mut watcher =
            Box::new(Watcher { notify: AssertUnwindSafe(notify), next: OnceBox::new() });
        let mut link = &self.watchers;
        while let Err(returned) = link.set(watcher) {
            watcher = returned;
            link = link.get().map_or(link, |other| &other.next);
        }

        self.publish();
    }

    fn rules(&self, half: u32) -> Option<&Directives> {
        Some(&self.rule_set(half)?.rules)
    }

    fn rule_set(&self, half: u32) -> Option<&RuleSet> {
        self.rule_sets.get((half & !HAS_OVERRIDE) as usize >> 8)?.get()
    }

    /// Iterates over the per-logger levels, as pairs of a name and a level. The application's come
    /// first, then those set by the `logdrive level` command. `state` is a value loaded from
    /// `self.state`, and holds the indexes of both sets.
    fn all_rules(&self, state: u64) -> impl Iterator<Item = (&str, Threshold)> {
        let half = override_half(state);
        let temporary = half.and_then(|half| self.rules(half));
        let has_default = half.is_some_and(|half| half & 0xff != NO_LEVEL);
        let stays = move |(selector, threshold): &(&str, Threshold)| {
            temporary.is_none_or(|rules| !rules.displaces(has_default, selector, *threshold))
        };

        let own = self.rules(state as u32).into_iter().flat_map(Directives::rules);
        own.filter(stays).chain(temporary.into_iter().flat_map(Directives::rules))
    }

    fn lowest_of(&self, half: u32) -> Threshold {
        let default = Threshold::from_number(half as u8).unwrap_or(Threshold::OFF);
        self.rules(half).and_then(Directives::lowest).map_or(default, |it| it.min(default))
    }

    fn change(&self, next: &dyn Fn(u64) -> u64) {
        // SeqCst: see `update_thresholds`.
        let old = self.state.try_update(Ordering::SeqCst, Ordering::SeqCst, |it| Some(next(it)));
        if old.is_ok_and(|old| old != next(old)) {
            self.publish();
        }
    }

    /// Updates the precomputed thresholds that log calls read, and runs the callbacks that
    /// were registered with `watch`. Call this after changing the levels or the rate limit.
    fn publish(&self) {
        self.update_thresholds(true);
    }

    /// Updates the thresholds, and runs the callbacks if the levels may have changed. Callbacks can
    /// run the application's code, which a handler of the exit or of a signal must not do.
    ///
    /// There is no lock. If another thread changes one of the inputs meanwhile, the computation
    /// repeats, so that stale values never remain.
    fn update_thresholds(&self, has_new_levels: bool) {
        let mut published: Option<Inputs> = None;
        loop {
            let inputs = self.read_inputs();
            if published == Some(inputs) {
                return;
            }

            let thresholds = self.store_thresholds(inputs);
            epoch::advance();

            let has_changed_meanwhile = published.is_some_and(|it| it.state != inputs.state);
            if has_new_levels || has_changed_meanwhile {
                for watcher in std::iter::successors(self.watchers.get(), |it| it.next.get()) {
                    (watcher.notify.0)(thresholds);
                }
            }
            published = Some(inputs);
        }
    }

    fn read_inputs(&self) -> Inputs {
        let is_limited = self.limits.is_on();
        // SeqCst: the stores must precede the next load, which notices a concurrent change.
        let awaited = Severity::from_number(self.awaited_from.load(Ordering::SeqCst));
        // SeqCst: as above.
        let are_direct = self.are_writes_direct.load(Ordering::SeqCst);
        let flushed = if are_direct { Some(Severity::Trace) } else { awaited };
        // SeqCst: as above.
        let state = self.state.load(Ordering::SeqCst);
        Inputs { state, is_limited, flushed }
    }

    /// Computes and stores what log calls read. Returns what the watchers get.
    fn store_thresholds(&self, Inputs { state, is_limited, flushed }: Inputs) -> Thresholds {
        let default = effective_default(state);
        let highest = self.all_rules(state).fold(default, |highest, (_, it)| highest.max(it));
        let own = self.lowest_of(state as u32);
        let overridden = override_half(state).map(|half| self.lowest_of(half));
        let overridden_from = if overridden.is_some() { own } else { Threshold::OFF };
        let overridden = overridden.unwrap_or(Threshold::OFF);
        let flushed_from = flushed.map_or(Threshold::OFF, Threshold::from);

        // Calls that only the override disables must still reach `Logger::enables`, which starts
        // the threads that expire the override.
        let shipped = own.min(overridden).min(self.floor);
        // The C library takes a client without any enabled severity for a closed one.
        let lowest = shipped.min(self.recorder).min(Severity::Fatal.into());

        let unrouted = bits_of(|severity| {
            // An error also triggers the delivery of the recorder's records.
            let triggers_recorder = self.has_recorder() && severity >= Severity::Error;
            let waits = flushed.is_some_and(|from| severity >= from);
            highest.allows(severity) && !is_limited && !triggers_recorder && !waits
        });
        // A logger whose level is `off` does not reach the recorder either.
        let recorded = bits_of(|severity| {
            lowest.allows(severity) && !shipped.allows(severity) && highest != Threshold::OFF
        });

        // SeqCst, all: see `read_inputs`.
        self.lowest.store(lowest.number(), Ordering::SeqCst);
        self.overridden_from.store(overridden_from.number(), Ordering::SeqCst);
        self.highest.store(highest.number(), Ordering::SeqCst);
        // SeqCst, all: as above.
        self.flushed_from.store(flushed_from.number(), Ordering::SeqCst);
        self.unrouted.store(unrouted, Ordering::SeqCst);
        self.recorded.store(recorded, Ordering::SeqCst);
        let disables_calls = !highest.allows(Severity::Trace);
        self.level_filter.set(lowest.number(), overridden_from.number(), disables_calls);

        Thresholds { lowest, overridden }
    }
}

fn bits_of(is_set: impl Fn(Severity) -> bool) -> u8 {
    Severity::ALL.into_iter().map(|severity| u8::from(is_set(severity)) << severity as u8).sum()
}

fn override_half(state: u64) -> Option<u32> {
    Some((state >> 32) as u32).filter(|half| *half != 0)
}

fn effective_default(state: u64) -> Threshold {
    let overridden = override_half(state).and_then(|half| Threshold::from_number(half as u8));
    overridden.unwrap_or(default_level(state))
}

fn default_level(state: u64) -> Threshold {
    Threshold::from_number(state as u8).unwrap_or(Severity::Trace.into())
}
