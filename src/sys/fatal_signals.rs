//! Runs hooks around the handling of the signals that usually end a process.
//!
//! Our handler takes over the mask and flags of the application's, so that one runs as it would
//! without ours.

use std::mem::MaybeUninit;
use std::ptr;

use libc::{c_int, c_void, siginfo_t};

use crate::sys::set_once::SetOnce;
use crate::sys::{errno, signal_stack, signals};

const SIGNALS: [c_int; 6] =
    [libc::SIGSEGV, libc::SIGILL, libc::SIGFPE, libc::SIGABRT, libc::SIGTERM, libc::SIGINT];

/// Which of the signals get a handler. SIGABRT always does.
#[derive(Clone, Copy)]
pub(crate) struct Selection {
    /// SIGSEGV, SIGILL and SIGFPE.
    pub(crate) faults: bool,
    /// SIGTERM and SIGINT.
    pub(crate) stop_requests: bool,
}

/// The functions that run before and after the application's handler, with the asynchronous signals
/// blocked. They must not panic.
pub(crate) struct Hooks {
    /// Gets the number of the signal if that means a crash.
    pub(crate) before: fn(Option<u8>),
    pub(crate) after: fn(),
}

static HOOKS: SetOnce<Hooks> = SetOnce::new();
/// The action that each of [`SIGNALS`] had before our handler was installed.
static PREVIOUS: [SetOnce<libc::sigaction>; SIGNALS.len()] = [const { SetOnce::new() }; _];

/// Returns the name of `signal` if it means a crash.
pub(crate) fn crash_name(signal: u64) -> Option<&'static str> {
    match c_int::try_from(signal).ok()? {
        libc::SIGSEGV => Some("SIGSEGV"),
        libc::SIGILL => Some("SIGILL"),
        libc::SIGFPE => Some("SIGFPE"),
        libc::SIGABRT => Some("SIGABRT"),
        _ => None,
    }
}

/// Makes the selected signals call `hooks`. Ignored signals stay ignored. Each handler is installed
/// at most once.
pub(crate) fn install(hooks: Hooks, selection: Selection) {
    super::module::pin();
    let _installed_before = HOOKS.set(Box::new(hooks));
    for (signal, saved) in SIGNALS.into_iter().zip(&PREVIOUS) {
        let is_selected = match signal {
            libc::SIGSEGV | libc::SIGILL | libc::SIGFPE => selection.faults,
            libc::SIGABRT => true,
            _ => selection.stop_requests,
        };
        if is_selected {
            install_for(signal, saved);
        }
    }
}

fn install_for(signal: c_int, saved: &SetOnce<libc::sigaction>) {
    let Some(previous) = action_of(signal) else { return };
    if previous.sa_sigaction == libc::SIG_IGN || saved.set(Box::new(previous)).is_err() {
        return;
    }
    let handler: extern "C" fn(c_int, *mut siginfo_t, *mut c_void) = handle;
    let mut action = previous;
    action.sa_sigaction = handler as usize;
    action.sa_flags |= libc::SA_SIGINFO;
    if previous.sa_sigaction == libc::SIG_DFL {
        // After a stack overflow, only the alternate stack has room.
        action.sa_flags |= libc::SA_ONSTACK;
    }
    // SAFETY: `action` is initialised, and its handler is never unloaded. A failure changes
    // nothing.
    unsafe { libc::sigaction(signal, &raw const action, ptr::null_mut()) };
}

extern "C" fn handle(signal: c_int, info: *mut siginfo_t, context: *mut c_void) {
    let crash = crash_name(signal as u64).map(|_| signal as u8);
    run(|hooks| (hooks.before)(crash));
    let index = SIGNALS.iter().position(|known| *known == signal);
    if let Some(previous) = index.and_then(|index| PREVIOUS[index].get()) {
        let is_fault = crash.is_some() && signal != libc::SIGABRT;
        let removed = if is_fault { remove_abort_handler() } else { None };
        // SAFETY: the arguments are this handler's own, and `previous` came from the kernel.
        unsafe { signals::forward(previous, signal, info, context) };
        if let Some(ours) = &removed {
            // SAFETY: the action came from the kernel, and its handler is never unloaded.
            unsafe { libc::sigaction(libc::SIGABRT, ours, ptr::null_mut()) };
        }
    }
    run(|hooks| (hooks.after)());
}

/// Gives SIGABRT its previous action if it has ours, and returns ours.
///
/// The application's handler of a fault may call `abort`, as Rust's does after a stack overflow. A
/// second handler may not fit on the signal stack, and its fault would restart the first for ever.
fn remove_abort_handler() -> Option<libc::sigaction> {
    let index = SIGNALS.iter().position(|known| *known == libc::SIGABRT)?;
    let previous = PREVIOUS[index].get()?;
    let handler: extern "C" fn(c_int, *mut siginfo_t, *mut c_void) = handle;
    let ours = action_of(libc::SIGABRT).filter(|it| it.sa_sigaction == handler as usize)?;
    // SAFETY: the action came from the kernel.
    unsafe { libc::sigaction(libc::SIGABRT, previous, ptr::null_mut()) };
    Some(ours)
}

fn action_of(signal: c_int) -> Option<libc::sigaction> {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: only queries the current action, and `action` has room for it.
    if unsafe { libc::sigaction(signal, ptr::null(), action.as_mut_ptr()) } != 0 {
        return None;
    }
    // SAFETY: all zeros is a valid `sigaction`, and the call has filled it in.
    Some(unsafe { action.assume_init() })
}

fn run(call: impl FnOnce(&Hooks)) {
    if let Some(hooks) = HOOKS.get() {
        let _errno = errno::save();
        let _blocked = signals::block_all();
        signal_stack::with_room(|| call(hooks));
    }
}
