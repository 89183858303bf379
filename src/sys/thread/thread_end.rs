//! Runs hooks at the very end of a thread, after its thread-local destructors, which may still
//! log.
//!
//! They run in the destructor of a pthread key, of which the process has one, because those run
//! last. Rust's thread-locals are destroyed in reverse order of first use, so ours could go too
//! early. Registering a thread-local destructor also allocates and takes the dynamic loader's lock,
//! which a thread's first record must not do.
//!
//! The portable backend uses a thread-local destructor all the same, because macOS has freed the
//! thread-locals before it runs our key's.

use std::cell::Cell;
use std::panic::catch_unwind;

use once_cell::race::OnceBox;

use crate::sys::os;

static KEY: OnceBox<libc::pthread_key_t> = OnceBox::new();

/// What a hook releases. A thread has at most one hook for each purpose, and they run in this
/// order.
#[derive(Clone, Copy)]
pub enum Purpose {
    /// A binding's cache of loggers.
    Loggers,
    /// The thread's rings and scopes.
    Rings,
    /// The thread's part in the exit of the process.
    Exit,
}

type Hook = Cell<Option<fn()>>;

/// Runs the hooks from a thread-local destructor, where no pthread key can.
struct Fallback;

impl Drop for Fallback {
    fn drop(&mut self) {
        end(std::ptr::null_mut());
    }
}

thread_local! {
    static HOOKS: [Hook; 3] = const { [const { Cell::new(None) }; _] };
    static FALLBACK: Fallback = const { Fallback };
}

/// Registers `hook` to run when the calling thread ends, replacing any earlier one for `purpose`.
///
/// It does not run when `main` returns or the process calls `exit`, so exit handlers can still log.
/// On macOS, or if the process has used all its 1,024 keys, the hook runs among the thread-local
/// destructors instead.
pub fn call_at_end(purpose: Purpose, hook: fn()) {
    HOOKS.with(|hooks| hooks[purpose as usize].set(Some(hook)));

    let has_key = os::THREAD_LOCALS_OUTLIVE_KEYS && set_key();
    if !has_key {
        let _destroyed = FALLBACK.try_with(|_registered| ());
    }
}

/// Makes the key's destructor run for the calling thread. Returns whether it will.
fn set_key() -> bool {
    let Some(key) = KEY.get().copied().or_else(create_key) else { return false };
    // SAFETY: the key is never deleted, and its value only has to be other than null.
    unsafe { libc::pthread_setspecific(key, std::ptr::dangling()) == 0 }
}

fn run_hooks() {
    HOOKS.with(|hooks| {
        for hook in hooks.iter().filter_map(Cell::take) {
            hook();
        }
    });
}

/// Creates the process-wide pthread key whose destructor runs the hooks, or returns `None` if no
/// key is available. This uses no `Once`, because a child that was forked during the call would
/// block on it forever.
fn create_key() -> Option<libc::pthread_key_t> {
    crate::sys::module::pin();
    let mut key = 0;
    // SAFETY: `key` has room, and `end` is never unloaded.
    if unsafe { libc::pthread_key_create(&raw mut key, Some(end)) } != 0 {
        return None;
    }

    match KEY.set(Box::new(key)) {
        Ok(()) => Some(key),
        Err(_other_was_faster) => {
            // SAFETY: the key was created above, and no other thread has seen it.
            unsafe { libc::pthread_key_delete(key) };
            KEY.get().copied()
        }
    }
}

extern "C" fn end(_: *mut libc::c_void) {
    let _exempt = crate::sys::memory::sanitizers::exempt();
    if let Err(payload) = catch_unwind(run_hooks) {
        // Dropping the payload could panic again, and unwind into C.
        std::mem::forget(payload);
    }
}

#[cfg(all(test, target_os = "linux", not(logdrive_posix)))]
mod tests {
    use super::*;

    use std::sync::atomic::{AtomicU32, Ordering};

    static ENDED: AtomicU32 = AtomicU32::new(0);

    struct Last;

    impl Drop for Last {
        fn drop(&mut self) {
            assert_eq!(ENDED.load(Ordering::Relaxed), 0, "before the hook");
            call_at_end(Purpose::Rings, || _ = ENDED.fetch_add(1, Ordering::Relaxed));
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
            call_at_end(Purpose::Rings, || _ = ENDED.fetch_add(1, Ordering::Relaxed));
        });
        thread.join().unwrap();
        assert_eq!(ENDED.load(Ordering::Relaxed), 1);
    }
}
