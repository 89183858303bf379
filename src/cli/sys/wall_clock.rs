//! The synchronization status of the system clock.

use std::mem::MaybeUninit;

#[cfg(not(target_vendor = "apple"))]
use libc::adjtimex;
#[cfg(target_vendor = "apple")]
use libc::ntp_adjtime as adjtimex;

/// Whether NTP or a hypervisor keeps the clock synchronized, or `None` if the kernel does not say.
pub(crate) fn is_synchronized() -> Option<bool> {
    let mut state = MaybeUninit::<libc::timex>::zeroed();
    // SAFETY: all zero is a valid `timex`, whose `modes` of 0 asks to change nothing; it has room
    // for the answer.
    let status = unsafe { adjtimex(state.as_mut_ptr()) };
    // SAFETY: initialised above.
    let state = unsafe { state.assume_init() };
    (status >= 0).then_some(state.status & libc::STA_UNSYNC == 0)
}
