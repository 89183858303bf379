//! Lets a language runtime release its global lock while a log call waits.
//!
//! Whether a call will wait is known only inside it, and releasing such a lock for every call would
//! cost more than the call itself.

use once_cell::race::OnceBox;

use crate::primitives::own_thread;

/// A function that calls its argument once. The calling thread holds none of logdrive's locks.
type WaitHook = fn(wait: &mut (dyn FnMut() + Send));

static HOOK: OnceBox<WaitHook> = OnceBox::new();

/// Makes the application's log calls wait inside `hook`, for room in a ring or for their output.
/// Only the first call has an effect.
pub fn set_wait_hook(hook: WaitHook) {
    let _already_set = HOOK.set(Box::new(hook));
}

pub(super) fn is_set() -> bool {
    HOOK.get().is_some()
}

/// Runs `wait`, inside the hook if there is one.
pub(super) fn run(mut wait: impl FnMut() + Send) {
    match HOOK.get() {
        Some(hook) if !own_thread::is_ours() => hook(&mut wait),
        Some(_) | None => wait(),
    }
}
