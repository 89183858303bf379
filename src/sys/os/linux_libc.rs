//! Names and constants of glibc and musl that differ on Darwin.

use std::ffi::CStr;

pub(crate) use libc::__errno_location as errno_location;

pub(crate) use crate::sys::thread::thread_stack::find as thread_stack;

pub(crate) const MONOTONIC_CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;
pub(crate) const PTHREAD_CANCEL_DISABLE: libc::c_int = 1;

/// Returns whether a signal with this `si_code` is a fault, as opposed to sent by a process.
pub fn is_fault(code: libc::c_int) -> bool {
    code > 0
}

/// Names the calling thread. Failure is harmless.
pub(crate) fn set_thread_name(name: &CStr) {
    // SAFETY: the thread is alive and `name` is NUL-terminated.
    unsafe { libc::pthread_setname_np(libc::pthread_self(), name.as_ptr()) };
}

pub(crate) fn thread_id() -> u64 {
    // SAFETY: the call has no arguments and cannot fail. Old C libraries have no `gettid`.
    unsafe { libc::syscall(libc::SYS_gettid) as u64 }
}

/// Writes the NUL-terminated name of the calling thread to `buffer`, which is left unchanged if
/// that fails.
pub(crate) fn read_thread_name(buffer: &mut [u8; 64]) {
    // SAFETY: the kernel writes at most 16 bytes.
    unsafe { libc::prctl(libc::PR_GET_NAME, buffer.as_mut_ptr()) };
}

/// Returns a number that is the same for all libraries in this process and, with high probability,
/// differs from that of an earlier process with the same PID.
pub(crate) fn run_id() -> u64 {
    // SAFETY: the result is null or points to 16 bytes that live as long as the process.
    let random = unsafe { (libc::getauxval(libc::AT_RANDOM) as *const [u8; 16]).as_ref() };
    // The bytes also seed the stack protector, so only a short hash of them is exposed.
    random.map_or(0, |bytes| twox_hash::XxHash32::oneshot(0, bytes).into())
}

/// Returns the unit of the block counts in `status`. `f_bsize` is only the preferred size of a
/// transfer, which is 1 MiB on virtiofs.
pub(crate) fn block_bytes(status: &libc::statfs) -> u64 {
    status.f_frsize as u64
}
