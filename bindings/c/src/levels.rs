//! The level tables, which let a log call check its severity without looking up its client.
//!
//! Each table has one byte per client, selected by some bits of the handle, and one bit per
//! severity. `LEVELS` holds the enabled severities, and `logdrive_is_enabled` reads it inline. A
//! byte of it is 0 while no client owns it. `DIRECT` and `RECORDED` hold the severities that can
//! take the fast path to the rings and to the flight recorder, respectively.

use std::sync::atomic::{AtomicU8, Ordering};

use logdrive_bindings::guard;
use logdrive_core::Severity;
use logdrive_core::internals::client::levels::Thresholds;

/// The size of the table that logdrive_levels returns.
pub const LOGDRIVE_LEVELS_COUNT: usize = 1024;
/// A logger's index in that table is (handle >> LOGDRIVE_LEVELS_SHIFT) % LOGDRIVE_LEVELS_COUNT.
pub const LOGDRIVE_LEVELS_SHIFT: usize = 11;

/// The index in the level tables that a NULL handle maps to. No client may use it.
const UNUSED: usize = 0;
/// The index in the level tables that clients share when all other entries are taken. It reports
/// every severity as enabled, so the log call itself has to check the client's level.
const SHARED: usize = LOGDRIVE_LEVELS_COUNT - 1;

static LEVELS: [AtomicU8; LOGDRIVE_LEVELS_COUNT] = [const { AtomicU8::new(0) }; _];
static DIRECT: [AtomicU8; LOGDRIVE_LEVELS_COUNT] = [const { AtomicU8::new(0) }; _];
static RECORDED: [AtomicU8; LOGDRIVE_LEVELS_COUNT] = [const { AtomicU8::new(0) }; _];

/// Returns the static table behind logdrive_is_enabled. Async-signal-safe.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_levels() -> *const u8 {
    guard::value(std::ptr::null(), || LEVELS.as_ptr().cast())
}

#[inline(always)]
fn index(handle: usize) -> usize {
    (handle >> LOGDRIVE_LEVELS_SHIFT) % LOGDRIVE_LEVELS_COUNT
}

fn bits_of(is_set: &dyn Fn(Severity) -> bool) -> u8 {
    Severity::ALL.into_iter().map(|it| u8::from(is_set(it)) << it as u8).sum()
}

/// Returns whether the client has an entry of its own in the level tables. If not, it uses the
/// shared overflow entry, which does not reflect its levels.
pub(crate) fn is_exact(handle: usize) -> bool {
    index(handle) != SHARED
}

/// Returns whether a call of this severity can take the fast path to the thread's ring. That
/// requires that the severity is enabled for every logger name and source file, and that no rate
/// limit applies.
#[inline(always)]
pub(crate) fn is_direct(handle: usize, severity: Severity) -> bool {
    // Relaxed: a filter that publishes nothing.
    u32::from(DIRECT[index(handle)].load(Ordering::Relaxed)) >> severity as u32 & 1 != 0
}

/// Returns whether calls of this severity go only to the flight recorder, whatever their logger
/// name or source file, and can take the fast path there.
#[inline(always)]
pub(crate) fn is_recorded(handle: usize, severity: Severity) -> bool {
    // Relaxed: see `is_direct`.
    u32::from(RECORDED[index(handle)].load(Ordering::Relaxed)) >> severity as u32 & 1 != 0
}

/// Reserves an entry in the level tables for a new client, and returns the client's handle.
///
/// A handle determines its entry, so this calls `next_handle` until a handle maps to a free one. If
/// a full pass over the table finds none, the client gets the shared overflow entry. The entry
/// enables every severity until [`update`] is called.
pub(crate) fn claim(mut next_handle: impl FnMut() -> usize) -> usize {
    let mut has_wrapped = false;
    loop {
        let handle = next_handle();
        let take = |old: u8| match index(handle) {
            UNUSED => None,
            SHARED => has_wrapped.then_some(u8::MAX),
            _ => (old == 0).then_some(u8::MAX),
        };
        // Relaxed: see `is_direct`.
        if LEVELS[index(handle)].fetch_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok() {
            return handle;
        }
        has_wrapped |= !is_exact(handle);
    }
}

/// Stores an open client's current levels in its entry of the level tables.
///
/// A byte of 0 in `LEVELS` marks a free entry. This never stores 0 there, because FATAL is always
/// enabled.
pub(crate) fn update(handle: usize, thresholds: Thresholds) {
    let enabled = bits_of(&|it| thresholds.lowest.allows(it));
    let (at, set) = (index(handle), |old: u8| (old != 0).then_some(enabled));
    // SeqCst: the core repeats a notification that a concurrent change has outdated.
    if is_exact(handle) && LEVELS[at].fetch_update(Ordering::SeqCst, Ordering::SeqCst, set).is_ok()
    {
        // SeqCst: as above.
        DIRECT[at].store(bits_of(&|it| thresholds.is_direct(it)), Ordering::SeqCst);
        RECORDED[at].store(bits_of(&|it| thresholds.is_recorded(it)), Ordering::SeqCst);
    }
}

/// Frees a closed client's entry in the level tables for reuse.
pub(crate) fn release(handle: usize) {
    if is_exact(handle) {
        // Relaxed: see `is_direct`.
        DIRECT[index(handle)].store(0, Ordering::Relaxed);
        RECORDED[index(handle)].store(0, Ordering::Relaxed);
        LEVELS[index(handle)].store(0, Ordering::Relaxed);
    }
}
