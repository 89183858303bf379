//! The table that `logdrive_is_enabled` reads inline: a byte per client, with a bit per severity.
//!
//! Some bits of a handle select the byte. It is 0 while no client owns it. Further tables have the
//! severities that can take the fast path, to the rings or to the flight recorder.

use std::sync::atomic::{AtomicU8, Ordering};

use logdrive_bindings::guard;
use logdrive_core::Severity;
use logdrive_core::internals::client::levels::Thresholds;

/// The size of the table that logdrive_levels returns.
pub const LOGDRIVE_LEVELS_COUNT: usize = 1024;
/// A logger's index in that table is (handle >> LOGDRIVE_LEVELS_SHIFT) % LOGDRIVE_LEVELS_COUNT.
pub const LOGDRIVE_LEVELS_SHIFT: usize = 11;

/// The index that a NULL handle maps to, which no client may use.
const UNUSED: usize = 0;
/// For clients that find no free byte. It enables everything, and leaves the check to the call.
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

/// Returns whether the tables have the client's actual levels.
fn is_exact(handle: usize) -> bool {
    index(handle) != SHARED
}

/// Returns whether a call is enabled for every origin, and has no rate limit.
#[inline(always)]
pub(crate) fn is_direct(handle: usize, severity: Severity) -> bool {
    // Relaxed: a filter that publishes nothing.
    u32::from(DIRECT[index(handle)].load(Ordering::Relaxed)) >> severity as u32 & 1 != 0
}

/// Returns whether a call goes to the flight recorder for every origin.
#[inline(always)]
pub(crate) fn is_recorded(handle: usize, severity: Severity) -> bool {
    // Relaxed: see `is_direct`.
    u32::from(RECORDED[index(handle)].load(Ordering::Relaxed)) >> severity as u32 & 1 != 0
}

/// Takes new handles until one maps to a free byte, or to the shared byte for the second time. The
/// byte enables every severity until [`update`] is called.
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

/// Copies the levels of an open client. Its byte is never 0, because the default level enables
/// FATAL.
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

/// Frees the byte of a closed client.
pub(crate) fn release(handle: usize) {
    if is_exact(handle) {
        // Relaxed: see `is_direct`.
        DIRECT[index(handle)].store(0, Ordering::Relaxed);
        RECORDED[index(handle)].store(0, Ordering::Relaxed);
        LEVELS[index(handle)].store(0, Ordering::Relaxed);
    }
}
