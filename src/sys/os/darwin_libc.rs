//! The Darwin counterparts of the items in `linux_libc`.

use std::ffi::CStr;
use std::ops::Range;

pub(crate) use libc::__error as errno_location;

/// Darwin's `CLOCK_MONOTONIC` has only microseconds.
pub(crate) const MONOTONIC_CLOCK: libc::clockid_t = libc::CLOCK_UPTIME_RAW;
pub(crate) const PTHREAD_CANCEL_DISABLE: libc::c_int = 0;

/// The lowest `si_code` of a signal that a process sent.
const SI_USER: libc::c_int = 0x10001;

/// Returns whether a signal with this `si_code` is a fault, as opposed to sent by a process.
pub fn is_fault(code: libc::c_int) -> bool {
    (1..SI_USER).contains(&code)
}

pub(crate) fn set_thread_name(name: &CStr) {
    // SAFETY: `name` is NUL-terminated.
    unsafe { libc::pthread_setname_np(name.as_ptr()) };
}

pub(crate) fn thread_id() -> u64 {
    let mut id = 0;
    // SAFETY: the thread is alive and `id` is writable.
    unsafe { libc::pthread_threadid_np(libc::pthread_self(), &raw mut id) };
    id
}

pub(crate) fn thread_stack() -> Option<Range<usize>> {
    // SAFETY: the thread is alive.
    let end = unsafe { libc::pthread_get_stackaddr_np(libc::pthread_self()) }.addr();
    // SAFETY: as above.
    let bytes = unsafe { libc::pthread_get_stacksize_np(libc::pthread_self()) };
    Some(end.checked_sub(bytes)?..end)
}

pub(crate) fn read_thread_name(buffer: &mut [u8; 64]) {
    // SAFETY: the thread is alive and `buffer` has the given length.
    unsafe {
        libc::pthread_getname_np(libc::pthread_self(), buffer.as_mut_ptr().cast(), buffer.len())
    };
}

/// Returns a number that distinguishes this process from an earlier one with the same PID: its
/// start time in microseconds, or 0 if that is unavailable.
pub(crate) fn run_id() -> u64 {
    // SAFETY: the structure consists of integers.
    let mut info = unsafe { std::mem::zeroed::<libc::proc_bsdinfo>() };
    let buffer = (&raw mut info).cast();
    let bytes = size_of::<libc::proc_bsdinfo>() as libc::c_int;
    // SAFETY: `buffer` has `bytes` writable bytes.
    unsafe { libc::proc_pidinfo(libc::getpid(), libc::PROC_PIDTBSDINFO, 0, buffer, bytes) };
    info.pbi_start_tvsec * 1_000_000 + info.pbi_start_tvusec
}

/// Returns the unit of the block counts in `status`.
pub(crate) fn block_bytes(status: &libc::statfs) -> u64 {
    status.f_bsize.into()
}
