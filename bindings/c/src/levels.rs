//! The level table, which lets a log call check its severity without looking up its client.
//!
//! It has one byte per client, selected by some bits of the handle, and one bit per enabled
//! severity. `logdrive_is_enabled` reads it inline. A byte is 0 while no client owns it. The core
//! stores the table beside its level filters, where `logdrive level` can reach it.

use logdrive_bindings::guard;
use logdrive_core::Severity;
use logdrive_core::internals::bindings::client::levels::{
    TABLE_ENTRIES, Thresholds, table, update_table,
};

/// The size of the table that logdrive_levels returns.
pub const LOGDRIVE_LEVELS_COUNT: usize = 1024;
/// A logger's index in that table is (handle >> LOGDRIVE_LEVELS_SHIFT) % LOGDRIVE_LEVELS_COUNT.
pub const LOGDRIVE_LEVELS_SHIFT: usize = 11;

/// The index in the level table that a NULL handle maps to. No client may use it.
const UNUSED: usize = 0;
/// The index in the level table that clients share when all other entries are taken. It reports
/// every severity as enabled, so the log call itself has to check the client's level.
const SHARED: usize = LOGDRIVE_LEVELS_COUNT - 1;

const _: () = assert!(LOGDRIVE_LEVELS_COUNT == TABLE_ENTRIES);

/// Returns the static table behind logdrive_is_enabled. Async-signal-safe.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_levels() -> *const u8 {
    guard::value(std::ptr::null(), || table().as_ptr().cast())
}

#[inline(always)]
pub(crate) fn index(handle: usize) -> usize {
    (handle >> LOGDRIVE_LEVELS_SHIFT) % LOGDRIVE_LEVELS_COUNT
}

fn bits_of(is_set: &dyn Fn(Severity) -> bool) -> u8 {
    Severity::ALL.into_iter().map(|it| u8::from(is_set(it)) << it as u8).sum()
}

/// Returns whether the client has an entry of its own in the level table. If not, it uses the
/// shared overflow entry, which does not reflect its levels.
pub(crate) fn is_exact(handle: usize) -> bool {
    index(handle) != SHARED
}

/// Reserves an entry in the level table for a new client, and returns the client's handle.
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
        if update_table(index(handle), take) {
            return handle;
        }
        has_wrapped |= !is_exact(handle);
    }
}

/// Stores an open client's current levels in its entry of the level table.
///
/// A byte of 0 marks a free entry. This never stores 0 there, because FATAL is always
/// enabled.
pub(crate) fn update(handle: usize, thresholds: Thresholds) {
    let enabled = bits_of(&|it| thresholds.lowest.allows(it));
    if is_exact(handle) {
        update_table(index(handle), |old| (old != 0).then_some(enabled));
    }
}

/// Frees a closed client's entry in the level table for reuse.
pub(crate) fn release(handle: usize) {
    if is_exact(handle) {
        update_table(index(handle), |_| Some(0));
    }
}
