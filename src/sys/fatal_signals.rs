//! Runs hooks around the handling of the signals that usually end a process.
//!
//! Our handler takes over the mask and flags of the application's, so that one runs as it would
//! without ours.

use std::mem::MaybeUninit;
use std::ptr;

use libc::{c_int, c_void, siginfo_t};

use crate::sys::set_once::SetOnce;
use crate::sys::{errno, signal_stack, signals};

const SIGNALS: [c_int; 4] = [libc::SIGSEGV, libc::SIGABRT, libc::SIGTERM, libc::SIGINT];

/// The functions that run before and after the application's handler, with the asynchronous signals
/// blocked. They must not panic.
pub(crate) struct Hooks {
    pub(crate) before: fn(),
    pub(crate) after: fn(),
}

static HOOKS: SetOnce<Hooks> = SetOnce::new();
/// The action that each of [`SIGNALS`] had before our handler was installed.
static PREVIOUS: [SetOnce<libc::sigaction>; SIGNALS.len()] = [const { SetOnce::new() }; _];

/// Makes SIGABRT, SIGTERM and SIGINT call `hooks`, and also SIGSEGV if `includes_sigsegv` is set.
/// Ignored signals stay ignored. Each handler is installed at most once.
pub(crate) fn install(hooks: Hooks, includes_sigsegv: bool) {
    super::module::pin();
    let _installed_before = HOOKS.set(Box::new(hooks));
    for (signal, saved) in SIGNALS.into_iter().zip(&PREVIOUS) {
        if signal != libc::SIGSEGV || includes_sigsegv {
            install_for(signal, saved);
        }
    }
}

fn install_for(signal: c_int, saved: &SetOnce<libc::sigaction>) {
    let mut previous = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: only queries the current action, and `previous` has room for it.
    if unsafe { libc::sigaction(signal, ptr::null(), previous.as_mut_ptr()) } != 0 {
        return;
    }
    // SAFETY: all zeros is a valid `sigaction`, and the call has filled it in.
    let previous = unsafe { previous.assume_init() };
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
    run(|hooks| hooks.before);
    let index = SIGNALS.iter().position(|known| *known == signal);
    if let Some(previous) = index.and_then(|index| PREVIOUS[index].get()) {
        // SAFETY: the arguments are this handler's own, and `previous` came from the kernel.
        unsafe { signals::forward(previous, signal, info, context) };
    }
    run(|hooks| hooks.after);
}

fn run(select: fn(&Hooks) -> fn()) {
    if let Some(hooks) = HOOKS.get() {
        let _errno = errno::save();
        let _blocked = signals::block_all();
        signal_stack::with_room(select(hooks));
    }
}
