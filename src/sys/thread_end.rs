//! Runs a hook at the very end of a thread, after its thread-local destructors, which may still
//! log.
//!
//! The hook is the destructor of a pthread key, of which the process has one, because those run
//! last. Rust's thread-locals are destroyed in reverse order of first use, so ours could go too
//! early.

use std::cell::Cell;
use std::panic::catch_unwind;

use crate::sys::set_once::SetOnce;

static KEY: SetOnce<libc::pthread_key_t> = SetOnce::new();

/// Runs the thread's exit hook from a thread-local destructor. This is the fallback if no pthread
/// key is available, and may run before other thread-local destructors.
struct FallbackHook(Cell<Option<fn()>>);

impl Drop for FallbackHook {
    fn drop(&mut self) {
        if let Some(hook) = self.0.get() {
            hook();
        }
    }
}

thread_local! {
    static FALLBACK_HOOK: FallbackHook = const { FallbackHook(Cell::new(None)) };
}

/// Registers `hook` to run when the calling thread ends, replacing any earlier hook.
///
/// It does not run when `main` returns or the process calls `exit`, so exit handlers can still log.
/// If the process has used all its 1,024 keys, the hook runs among the thread-local destructors.
pub(crate) fn call_at_end(hook: fn()) {
    let is_late = KEY.get().copied().or_else(create_key).is_some_and(|key| {
        // SAFETY: the key is never deleted.
        unsafe { libc::pthread_setspecific(key, hook as *const libc::c_void) == 0 }
    });
    let _destroyed = FALLBACK_HOOK.try_with(|early| early.0.set((!is_late).then_some(hook)));
}

/// Creates the process-wide pthread key whose destructor runs the hooks, or returns `None` if no
/// key is available. This uses no `Once`, because a child that was forked during the call would
/// block on it forever.
fn create_key() -> Option<libc::pthread_key_t> {
    super::module::pin();
    let mut key = 0;
    // SAFETY: `key` has room, and `end` is never unloaded.
    if unsafe { libc::pthread_key_create(&raw mut key, Some(end)) } != 0 {
        return None;
    }
    match KEY.set(Box::new(key)) {
        Ok(key) => Some(*key),
        Err(_other_was_faster) => {
            // SAFETY: the key was created above, and no other thread has seen it.
            unsafe { libc::pthread_key_delete(key) };
            KEY.get().copied()
        }
    }
}

extern "C" fn end(hook: *mut libc::c_void) {
    let _exempt = super::sanitizers::exempt();
    // SAFETY: only `call_at_end` sets the key's value, to a `fn()`, and null is never passed.
    let hook = unsafe { std::mem::transmute::<*mut libc::c_void, fn()>(hook) };
    if let Err(payload) = catch_unwind(hook) {
        // Dropping the payload could panic again, and unwind into C.
        std::mem::forget(payload);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::sync::atomic::{AtomicU32, Ordering};

    static ENDED: AtomicU32 = AtomicU32::new(0);

    struct Last;

    impl Drop for Last {
        fn drop(&mut self) {
            assert_eq!(ENDED.load(Ordering::Relaxed), 0, "before the hook");
            call_at_end(|| _ = ENDED.fetch_add(1, Ordering::Relaxed));
        }
    }

    thread_local! {
        static LAST: Cell<Option<Last>> = const { Cell::new(None) };
    }

    #[allow(clippy::disallowed_methods, reason = "a thread of the host's, whose end is waited for")]
    #[test]
    fn the_hook_runs_once_after_all_thread_local_destructors() {
        let thread = std::thread::spawn(|| {
            LAST.set(Some(Last));
            call_at_end(|| _ = ENDED.fetch_add(1, Ordering::Relaxed));
        });
        thread.join().unwrap();
        assert_eq!(ENDED.load(Ordering::Relaxed), 1);
    }
}
