//! A client's rate limits, in the form that log calls read without a lock.

use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};

use once_cell::race::OnceBox;

use crate::record::limits::Limits;
use crate::record::site::label::Label;

/// The maximum number of distinct limits that a client can use in its lifetime. Log calls read them
/// without a lock, so none is freed before the client.
const SETS_MAX: usize = 1024;

pub(super) struct RateLimits {
    /// The index of the current limits in `sets` plus 1, or 0 if no call is limited.
    current: AtomicU16,
    sets: Box<[OnceBox<LimitSet>]>,
}

pub(super) struct LimitSet {
    pub(super) limits: Limits,
    /// A bit for each temporary rule that has matched a logger or call site.
    matched: AtomicU64,
}

impl LimitSet {
    /// Notes that the process has a logger or call site with this `label`.
    pub(super) fn note(&self, label: &Label<'_>) {
        // Relaxed: the bits guard no other data.
        self.matched.fetch_or(self.limits.matching_rules(label), Ordering::Relaxed);
    }

    /// Returns the selectors of the temporary rules that have matched nothing so far.
    pub(super) fn unmatched_rules(&self) -> Vec<String> {
        // Relaxed: see `note`.
        self.limits.unmatched_rules(self.matched.load(Ordering::Relaxed))
    }
}

impl RateLimits {
    pub(super) fn new() -> Self {
        Self { current: AtomicU16::new(0), sets: (0..SETS_MAX).map(|_| OnceBox::new()).collect() }
    }

    /// Returns whether any call may be limited.
    #[inline(always)]
    pub(super) fn is_on(&self) -> bool {
        // SeqCst: see `Levels::publish`.
        self.current.load(Ordering::SeqCst) != 0
    }

    /// Returns the current limits and their ID, unless no call is limited.
    #[inline(always)]
    pub(super) fn current(&self) -> Option<(u16, &LimitSet)> {
        // Acquire: pairs with `set`, which stores the limits first.
        let id = self.current.load(Ordering::Acquire);
        Some((id, self.sets.get(usize::from(id.checked_sub(1)?))?.get()?))
    }

    /// Returns whether the limits have changed, or `None` if there is no room for new ones.
    pub(super) fn set(&self, limits: &Limits) -> Option<bool> {
        let holds_limits = |place: &OnceBox<LimitSet>| {
            if place.get().is_none() {
                let set = LimitSet { limits: limits.clone(), matched: AtomicU64::new(0) };
                let _set_by_another_thread = place.set(Box::new(set));
            }
            place.get().is_some_and(|set| set.limits == *limits)
        };

        let id =
            if limits.is_off() { 0 } else { self.sets.iter().position(holds_limits)? as u16 + 1 };

        // SeqCst: see `Levels::publish`.
        Some(self.current.swap(id, Ordering::SeqCst) != id)
    }
}
