//! Keeps our threads out of the Kerberos library during a fork, and from the exit on.
//!
//! The library has global locks and no fork handlers, so a child could inherit a held lock and
//! hang. Its destructors run at exit, and a thread that uses it afterwards aborts the process.
//!
//! A thread that waits for a KDC holds no such lock, and counts as outside meanwhile. But a request
//! begins with `getaddrinfo`, whose locks a child would inherit too, and the library does not say
//! when that is over. An unanswered request therefore gets a short time.

use std::cell::Cell;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::sys::errno;
use crate::sys::process::exit;

const PAUSE: Duration = Duration::from_millis(1);
/// How long a fork or the exit waits. Only DNS or a file server keeps a thread inside that long.
const PAUSES_MAX: u32 = 1_000;
/// How long all forks together wait after a request to a KDC has begun.
const REQUEST_PAUSES_MAX: usize = 250;

/// The number of threads in the library.
static INSIDE: AtomicUsize = AtomicUsize::new(0);
/// The number of requests to a KDC in progress.
static REQUESTS: AtomicUsize = AtomicUsize::new(0);
/// What is left of `REQUEST_PAUSES_MAX` for the latest request.
static REQUEST_PAUSES: AtomicUsize = AtomicUsize::new(0);
/// The number of forks and exits in progress.
static CLOSERS: AtomicUsize = AtomicUsize::new(0);
/// Whether a wait has timed out and no thread has left since, so that waiting again is useless.
static IS_STUCK: AtomicBool = AtomicBool::new(false);
/// This is not a `Once`, because a child that was forked during registration would block on it.
static HAS_HANDLERS: AtomicBool = AtomicBool::new(false);

thread_local! {
    static IS_INSIDE: Cell<bool> = const { Cell::new(false) };
}

/// The calling thread's permission to use the library. Guards may be nested.
pub(super) struct Guard {
    is_outermost: bool,
    _not_send: PhantomData<*const ()>,
}

impl Guard {
    /// Waits until no fork is in progress. During exit, it never returns.
    pub(super) fn acquire() -> Self {
        let is_outermost = !IS_INSIDE.get();
        enter();
        Self { is_outermost, _not_send: PhantomData }
    }

    pub(super) fn try_acquire() -> Option<Self> {
        let is_outermost = !IS_INSIDE.get();
        if try_enter() { Some(Self { is_outermost, _not_send: PhantomData }) } else { None }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if self.is_outermost {
            leave();
        }
    }
}

/// Registers the handlers for fork and exit. Handlers run in reverse order, so call it before
/// registering one that flushes, which may need a login.
pub(crate) fn register_handlers() {
    // Relaxed: only elects one thread.
    if !HAS_HANDLERS.swap(true, Ordering::Relaxed) {
        // SAFETY: the handlers cannot unwind, and the child's only writes atomics.
        unsafe { libc::pthread_atfork(Some(close), Some(reopen), Some(reset)) };
        exit::register(close);
    }
}

/// Suspends the caller's guard while it waits for a KDC.
pub(super) fn begin_request() {
    // SeqCst: `close` must see the request once it sees that the thread has left.
    REQUEST_PAUSES.store(REQUEST_PAUSES_MAX, Ordering::SeqCst);
    REQUESTS.fetch_add(1, Ordering::SeqCst);
    leave();
}

pub(super) fn end_request() {
    // SeqCst: see `begin_request`.
    REQUESTS.fetch_sub(1, Ordering::SeqCst);
    enter();
}

/// Takes one pause from the time of an unanswered request. Returns false if there is none.
fn take_request_pause() -> bool {
    let take = |left: usize| left.checked_sub(1);
    // SeqCst: see `begin_request`.
    REQUESTS.load(Ordering::SeqCst) > 0
        && REQUEST_PAUSES.fetch_update(Ordering::SeqCst, Ordering::SeqCst, take).is_ok()
}

fn enter() {
    while !try_enter() {
        std::thread::sleep(PAUSE);
    }
}

fn leave() {
    if IS_INSIDE.replace(false) {
        // SeqCst: see `try_enter`.
        INSIDE.fetch_sub(1, Ordering::SeqCst);
        // Relaxed: publishes nothing.
        IS_STUCK.store(false, Ordering::Relaxed);
    }
}

fn try_enter() -> bool {
    if IS_INSIDE.get() {
        return true;
    }

    // SeqCst: this and `close` each write one counter and read the other, so one sees the other.
    INSIDE.fetch_add(1, Ordering::SeqCst);
    if CLOSERS.load(Ordering::SeqCst) > 0 {
        // SeqCst: as above.
        INSIDE.fetch_sub(1, Ordering::SeqCst);
        return false;
    }
    IS_INSIDE.set(true);
    true
}

extern "C" fn close() {
    let _errno = errno::save();
    // SeqCst: see `try_enter`.
    CLOSERS.fetch_add(1, Ordering::SeqCst);

    for _ in 0..PAUSES_MAX {
        // SeqCst: as above. Relaxed: publishes nothing.
        let is_in_use = INSIDE.load(Ordering::SeqCst) > 0 && !IS_STUCK.load(Ordering::Relaxed);
        if !is_in_use && !take_request_pause() {
            return;
        }
        std::thread::sleep(PAUSE);
    }
    // Relaxed: publishes nothing.
    IS_STUCK.store(true, Ordering::Relaxed);
}

extern "C" fn reopen() {
    // SeqCst: see `try_enter`.
    CLOSERS.fetch_sub(1, Ordering::SeqCst);
}

extern "C" fn reset() {
    // Relaxed: the child has one thread.
    for counter in [&INSIDE, &REQUESTS, &CLOSERS] {
        counter.store(0, Ordering::Relaxed);
    }
    // Relaxed: as above.
    IS_STUCK.store(false, Ordering::Relaxed);
}
