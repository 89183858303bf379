//! The true end of a thread: behind the destructors of its locals, which may still log.
//!
//! A key of the C library's, whose destructors run last. The standard library's thread-locals are
//! destroyed in the reverse order of their first use, ours among them. Invariant: one key per
//! process.

use std::cell::Cell;
use std::panic::catch_unwind;

use crate::sys::set_once::SetOnce;

static KEY: SetOnce<libc::pthread_key_t> = SetOnce::new();

/// The hook where the system has no key left.
struct Early(Cell<Option<fn()>>);

impl Drop for Early {
    fn drop(&mut self) {
        if let Some(hook) = self.0.get() {
            hook();
        }
    }
}

thread_local! {
    static EARLY: Early = const { Early(Cell::new(None)) };
}

/// Has `hook` called when the calling thread ends; a second call replaces the first one's. Never
/// called in the main thread where `main` returns or somebody calls `exit`, so that exit handlers
/// come before it, too. Where the system has no key left (a process has 1,024), it is called among
/// the destructors.
pub(crate) fn call_at_end(hook: fn()) {
    let is_late = KEY.get().copied().or_else(create_key).is_some_and(|key| {
        // SAFETY: the key is never deleted.
        unsafe { libc::pthread_setspecific(key, hook as *const libc::c_void) == 0 }
    });
    let _destroyed = EARLY.try_with(|early| early.0.set((!is_late).then_some(hook)));
}

/// No `Once` here: a child that is forked while another thread is in it would wait for ever.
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
            // SAFETY: made above, and nobody has seen it.
            unsafe { libc::pthread_key_delete(key) };
            KEY.get().copied()
        }
    }
}

extern "C" fn end(hook: *mut libc::c_void) {
    // SAFETY: only `call_at_end` stores something there, and that is a `fn()`; null is never
    // passed.
    let hook = unsafe { std::mem::transmute::<*mut libc::c_void, fn()>(hook) };
    if let Err(payload) = catch_unwind(hook) {
        // Its own drop might panic, out of C.
        std::mem::forget(payload);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::sync::atomic::AtomicU32;
    use std::sync::atomic::Ordering;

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
    fn the_hook_is_called_once_and_behind_all_destructors() {
        let thread = std::thread::spawn(|| {
            LAST.set(Some(Last));
            call_at_end(|| _ = ENDED.fetch_add(1, Ordering::Relaxed));
        });
        thread.join().unwrap();
        assert_eq!(ENDED.load(Ordering::Relaxed), 1);
    }
}
