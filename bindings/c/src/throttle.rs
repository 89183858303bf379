//! The state changes behind LOGDRIVE_ONCE, LOGDRIVE_EVERY_N and LOGDRIVE_EVERY_MS.

use std::time::Duration;

use logdrive_bindings::guard;
use logdrive_core::statement::Throttle;

/// Returns 1 for the first call with `state` and every `n`-th after it, or only for the first if
/// `n` is 0. Otherwise returns 0. Normally called by LOGDRIVE_EVERY_N.
///
/// # Safety
/// `state` is NULL, or starts as 0 and is accessed only by this function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_every_n(state: *mut u64, n: u64) -> i32 {
    guard::value(0, || {
        // SAFETY: promised by the caller. `Throttle` is an `AtomicU64`.
        let throttle = unsafe { state.cast::<Throttle>().as_ref() };
        throttle.is_some_and(|throttle| throttle.every_n(n)).into()
    })
}

/// Returns 1 if `ms` milliseconds have passed since it last did with `state`, and otherwise 0.
/// Normally called by LOGDRIVE_EVERY_MS.
///
/// # Safety
/// As for logdrive_every_n.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_every_ms(state: *mut u64, ms: u64) -> i32 {
    guard::value(0, || {
        // SAFETY: as above.
        let throttle = unsafe { state.cast::<Throttle>().as_ref() };
        throttle.is_some_and(|throttle| throttle.every(Duration::from_millis(ms))).into()
    })
}
