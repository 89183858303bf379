//! Keeps the application's signals away from our threads and handlers.
//!
//! SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGSYS and SIGTRAP stay unblocked. They are synchronous, so
//! blocking them would make a fault kill the process without running the host's handler. On the
//! host's own threads, only SIGXFSZ is blocked while we write files.

use std::mem::MaybeUninit;

use crate::sys::os;

/// The highest signal number on any supported system.
const SIGNAL_MAX: libc::c_int = 64;

/// Restores the calling thread's mask when dropped.
#[must_use = "the mask is restored when this is dropped"]
pub struct Blocked {
    /// `None` if the mask has not changed.
    previous: Option<libc::sigset_t>,
}

/// Blocks all asynchronous signals in the calling thread. Threads that it starts inherit the mask.
pub fn block_all() -> Blocked {
    let mut mask = MaybeUninit::<libc::sigset_t>::uninit();
    let mut previous = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: `sigfillset` initialises the set it is given.
    unsafe { libc::sigfillset(mask.as_mut_ptr()) };
    for signal in
        [libc::SIGSEGV, libc::SIGBUS, libc::SIGFPE, libc::SIGILL, libc::SIGSYS, libc::SIGTRAP]
    {
        // SAFETY: the set was initialised above and the signal's number is valid.
        unsafe { libc::sigdelset(mask.as_mut_ptr(), signal) };
    }
    // SAFETY: `mask` is initialised, `previous` has room; with valid arguments the call cannot
    // fail.
    unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, mask.as_ptr(), previous.as_mut_ptr()) };
    // SAFETY: `pthread_sigmask` wrote the previous mask.
    let (mask, previous) = unsafe { (mask.assume_init(), previous.assume_init()) };
    // SAFETY: the set is initialised.
    let has = |set: &libc::sigset_t, signal| unsafe { libc::sigismember(set, signal) } == 1;
    // The kernel never blocks these two.
    let mut signals = (1..=SIGNAL_MAX).filter(|it| ![libc::SIGKILL, libc::SIGSTOP].contains(it));
    let has_changed = signals.any(|signal| has(&mask, signal) != has(&previous, signal));
    Blocked { previous: has_changed.then_some(previous) }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        let Some(previous) = &self.previous else { return };
        // SAFETY: `previous` came from the kernel; a null pointer means that the old mask is not
        // wanted.
        unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, previous, std::ptr::null_mut()) };
    }
}

/// A guard that blocks SIGXFSZ, the signal for exceeding `RLIMIT_FSIZE`. Dropping it discards a
/// SIGXFSZ that our writes have raised, and restores the signal mask.
#[must_use = "the signal is let through when this is dropped"]
pub(crate) struct FileSizeGuard {
    /// A set with only SIGXFSZ, which is discarded on drop. `None` if that signal was already
    /// pending when the guard was created, since it may then be meant for the application.
    ours: Option<libc::sigset_t>,
    _blocked: Blocked,
}

/// Blocks SIGXFSZ in the calling thread, so that a write beyond `RLIMIT_FSIZE` fails instead of
/// killing the application. The kernel sends this signal only to the writing thread (setrlimit(2)).
pub(crate) fn block_file_size_signal() -> FileSizeGuard {
    let mut set = MaybeUninit::<libc::sigset_t>::uninit();
    let mut pending = MaybeUninit::<libc::sigset_t>::uninit();
    let mut previous = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: all three have room for what is written, and with valid arguments none of the calls
    // can fail; `set` is initialised by `sigemptyset` before it is read.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        libc::sigaddset(set.as_mut_ptr(), libc::SIGXFSZ);
        libc::sigpending(pending.as_mut_ptr());
        libc::pthread_sigmask(libc::SIG_BLOCK, set.as_ptr(), previous.as_mut_ptr());
    }
    // SAFETY: the calls above initialised all three.
    let (set, pending, previous) =
        unsafe { (set.assume_init(), pending.assume_init(), previous.assume_init()) };
    // SAFETY: `pending` is initialised and the signal's number is valid.
    let waited = unsafe { libc::sigismember(&raw const pending, libc::SIGXFSZ) } == 1;
    FileSizeGuard { ours: (!waited).then_some(set), _blocked: Blocked { previous: Some(previous) } }
}

impl Drop for FileSizeGuard {
    fn drop(&mut self) {
        if let Some(set) = &self.ours {
            os::discard_file_size_signal(set);
        }
    }
}

/// Passes a signal from our handler to the handler or default action that ours has replaced.
///
/// # Safety
/// `previous` is that action, and the other arguments are those of our running handler.
pub(super) unsafe fn forward(
    previous: &libc::sigaction,
    signal: libc::c_int,
    info: *mut libc::siginfo_t,
    context: *mut libc::c_void,
) {
    match previous.sa_sigaction {
        libc::SIG_DFL | libc::SIG_IGN => {
            // The kernel kills a process for a fault even if it ignores the signal. Returning
            // repeats a fault, but any other signal must be raised again.
            // SAFETY: restores the previous action, which has no handler.
            unsafe { libc::sigaction(signal, previous, std::ptr::null_mut()) };
            // SAFETY: the kernel passes a valid structure. A handler that chains may pass none.
            let code = unsafe { info.as_ref() }.map(|info| info.si_code);
            let is_fault = matches!(signal, libc::SIGBUS | libc::SIGSEGV);
            if !(is_fault && code.is_some_and(os::is_fault)) {
                // SAFETY: sends a signal to this thread.
                unsafe { libc::raise(signal) };
            }
        }
        handler if previous.sa_flags & libc::SA_SIGINFO != 0 => {
            type Handler = extern "C" fn(libc::c_int, *mut libc::siginfo_t, *mut libc::c_void);
            // SAFETY: the host installed it as a handler of this kind.
            unsafe { std::mem::transmute::<usize, Handler>(handler)(signal, info, context) };
        }
        handler => {
            // SAFETY: the host installed it as a handler of this kind.
            unsafe { std::mem::transmute::<usize, extern "C" fn(libc::c_int)>(handler)(signal) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sigxfsz_is_discarded_while_the_guard_is_held() {
        let held = block_file_size_signal();
        // SAFETY: the signal's number is valid; it is blocked, and taken back below.
        unsafe { libc::raise(libc::SIGXFSZ) };
        // The default action would end this process here.
        drop(held);
        let status = std::fs::read_to_string("/proc/thread-self/status").unwrap();
        let figure = |name: &str| status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        assert_eq!(u64::from_str_radix(figure("SigPnd:").trim(), 16).unwrap(), 0);
    }
}
