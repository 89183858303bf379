//! Keeps the application's signals away from our threads and handlers.
//!
//! SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGSYS and SIGTRAP stay unblocked. They are synchronous, so
//! blocking them would make a fault kill the process without running the host's handler. On the
//! host's own threads, only SIGXFSZ is blocked while we write files.

use std::io;
use std::mem::MaybeUninit;

use crate::sys::os;
use crate::sys::signal::signal_handlers;

/// The highest signal number on any supported system.
pub const SIGNAL_MAX: libc::c_int = 64;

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

    // The kernel never blocks these two.
    let mut signals = (1..=SIGNAL_MAX).filter(|it| ![libc::SIGKILL, libc::SIGSTOP].contains(it));
    let has_changed = signals.any(|signal| has(&mask, signal) != has(&previous, signal));
    Blocked { previous: has_changed.then_some(previous) }
}

impl Blocked {
    /// Returns whether the thread had blocked any signal before, as it does in a signal handler.
    pub(crate) fn had_blocked_any(&self) -> bool {
        self.previous.is_none_or(|previous| (1..=SIGNAL_MAX).any(|signal| has(&previous, signal)))
    }
}

/// Discards the signal that comes with the `error` of a write. The caller has blocked it.
pub(crate) fn discard_raised_with(error: &io::Error) {
    let signal = match error.kind() {
        io::ErrorKind::BrokenPipe => libc::SIGPIPE,
        io::ErrorKind::FileTooLarge => libc::SIGXFSZ,
        _ => return,
    };

    os::discard_signal(&set_of(signal), signal);
}

fn set_of(signal: libc::c_int) -> libc::sigset_t {
    let mut set = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: `sigemptyset` initialises the set, and `sigaddset` checks the signal's number.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        libc::sigaddset(set.as_mut_ptr(), signal);
        set.assume_init()
    }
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
pub struct FileSizeGuard {
    /// A set with only SIGXFSZ, which is discarded on drop. `None` if that signal was already
    /// pending when the guard was created, since it may then be meant for the application.
    ours: Option<libc::sigset_t>,
    _blocked: Blocked,
}

/// Blocks SIGXFSZ in the calling thread, so that a write beyond `RLIMIT_FSIZE` fails instead of
/// killing the application. The kernel sends this signal only to the writing thread (setrlimit(2)).
pub fn block_file_size_signal() -> FileSizeGuard {
    let mut set = MaybeUninit::<libc::sigset_t>::uninit();
    let mut previous = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: both have room for what is written, and with valid arguments none of the calls
    // can fail; `set` is initialised by `sigemptyset` before it is read.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        libc::sigaddset(set.as_mut_ptr(), libc::SIGXFSZ);
        libc::pthread_sigmask(libc::SIG_BLOCK, set.as_ptr(), previous.as_mut_ptr());
    }

    // SAFETY: the calls above initialised both.
    let (set, previous) = unsafe { (set.assume_init(), previous.assume_init()) };

    // Only a signal that was already blocked can be pending.
    let waited = has(&previous, libc::SIGXFSZ) && is_pending(libc::SIGXFSZ);
    FileSizeGuard { ours: (!waited).then_some(set), _blocked: Blocked { previous: Some(previous) } }
}

impl Drop for FileSizeGuard {
    fn drop(&mut self) {
        if let Some(set) = &self.ours {
            os::discard_signal(set, libc::SIGXFSZ);
        }
    }
}

/// How likely it is that the calling thread runs a signal handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InHandler {
    No,
    /// A signal is blocked, or has a handler that does not block it.
    Possibly,
    /// That signal is one that asks a process to end, and the application handles it.
    Probably,
}

/// Judges by the signal mask and actions whether the calling thread runs a signal handler.
/// Async-signal-safe.
pub(crate) fn in_handler() -> InHandler {
    const STOP_REQUESTS: [libc::c_int; 5] =
        [libc::SIGTERM, libc::SIGINT, libc::SIGHUP, libc::SIGQUIT, libc::SIGALRM];
    let mask = current_mask();
    let blocks_any = (1..=SIGNAL_MAX).any(|signal| has(&mask, signal));
    let mut verdict = if blocks_any { InHandler::Possibly } else { InHandler::No };

    for signal in STOP_REQUESTS {
        let Some(action) = action_of(signal) else { continue };
        let is_default =
            action.sa_sigaction == libc::SIG_DFL || signal_handlers::is_stand_in(&action);
        // A one-shot action keeps its flags when it has been used.
        let is_used = is_default && action.sa_flags & libc::SA_RESETHAND != 0;
        let has_handler = !is_default && action.sa_sigaction != libc::SIG_IGN;
        if is_used || (has_handler && has(&mask, signal)) {
            return InHandler::Probably;
        }
        if has_handler && action.sa_flags & libc::SA_NODEFER != 0 {
            verdict = InHandler::Possibly;
        }
    }
    verdict
}

/// Like [`in_handler`] with the result `Probably`, but also for the handler of a crash.
pub(crate) fn is_probably_in_handler() -> bool {
    let is_being_handled = |signal| {
        let has_handler = |action: libc::sigaction| action.sa_sigaction != libc::SIG_DFL;
        is_blocked(signal) && action_of(signal).is_some_and(has_handler)
    };

    [libc::SIGSEGV, libc::SIGABRT].into_iter().any(is_being_handled)
        || in_handler() == InHandler::Probably
}

/// Unblocks `signal` in the calling thread.
pub(super) fn unblock(signal: libc::c_int) {
    // SAFETY: the set is initialised, and a null pointer means that the old mask is not wanted.
    unsafe { libc::pthread_sigmask(libc::SIG_UNBLOCK, &set_of(signal), std::ptr::null_mut()) };
}

pub(in crate::sys) fn is_blocked(signal: libc::c_int) -> bool {
    has(&current_mask(), signal)
}

pub(in crate::sys) fn is_pending(signal: libc::c_int) -> bool {
    let mut pending = MaybeUninit::<libc::sigset_t>::zeroed();
    // SAFETY: `pending` has room for the result, and all zeros is a valid set.
    let pending = unsafe {
        libc::sigpending(pending.as_mut_ptr());
        pending.assume_init()
    };
    has(&pending, signal)
}

/// Returns the installed action of `signal`.
pub fn action_of(signal: libc::c_int) -> Option<libc::sigaction> {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: only queries the current action, and `action` has room for it.
    if unsafe { libc::sigaction(signal, std::ptr::null(), action.as_mut_ptr()) } != 0 {
        return None;
    }
    // SAFETY: all zeros is a valid `sigaction`, and the call has filled it in.
    Some(unsafe { action.assume_init() })
}

/// Returns the signals that this thread blocks.
pub fn current_mask() -> libc::sigset_t {
    let mut mask = MaybeUninit::<libc::sigset_t>::zeroed();
    // SAFETY: without a new set the call only reads the mask, and all zeros is a valid set.
    unsafe {
        libc::pthread_sigmask(libc::SIG_BLOCK, std::ptr::null(), mask.as_mut_ptr());
        mask.assume_init()
    }
}

fn has(set: &libc::sigset_t, signal: libc::c_int) -> bool {
    // SAFETY: the set is initialised.
    unsafe { libc::sigismember(set, signal) == 1 }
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
