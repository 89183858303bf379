//! Keeps our threads out of `getaddrinfo` and the Kerberos library during a fork.
//!
//! Both have global locks and no fork handlers, so a child could inherit a held lock and hang. The
//! Kerberos library also stays closed from the exit on, because its destructors then run, and a
//! thread that uses it afterwards aborts the process.
//!
//! A *request* is a lookup or an exchange with a KDC. It holds such locks only before and after its
//! wait for the network, and does not say when that is. A fork therefore gives it a short time.
//!
//! A fork at the instant when a lookup finishes after that time is unsupported. Exit handlers that
//! were registered before the first client opened cannot log in with Kerberos, so their records may
//! stay in the spool.

use std::cell::Cell;
use std::io;
use std::marker::PhantomData;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::sys::errno;
use crate::sys::process::exit;
use crate::sys::thread::cancel;

const PAUSE: Duration = Duration::from_millis(1);
/// How long a fork or the exit waits. Only DNS or a file server keeps a thread inside that long.
const PAUSES_MAX: u32 = 1_000;
/// How long all forks together wait after a request has begun.
const REQUEST_PAUSES_MAX: usize = 250;

/// The number of threads in the Kerberos library.
static INSIDE: AtomicUsize = AtomicUsize::new(0);
/// The number of requests in progress.
static REQUESTS: AtomicUsize = AtomicUsize::new(0);
/// What is left of `REQUEST_PAUSES_MAX` for the latest request.
static REQUEST_PAUSES: AtomicUsize = AtomicUsize::new(0);
/// The number of forks in progress.
static FORKS: AtomicUsize = AtomicUsize::new(0);
static IS_EXITING: AtomicBool = AtomicBool::new(false);
/// Whether a wait has timed out and no thread has left since, so that waiting again is useless.
static IS_STUCK: AtomicBool = AtomicBool::new(false);
/// This is not a `Once`, because a child that was forked during registration would block on it.
static HAS_HANDLERS: AtomicBool = AtomicBool::new(false);

thread_local! {
    static IS_INSIDE: Cell<bool> = const { Cell::new(false) };
}

/// The calling thread's permission to use the Kerberos library. Guards may be nested.
pub(in crate::sys) struct Guard {
    is_outermost: bool,
    _not_send: PhantomData<*const ()>,
}

impl Guard {
    /// Waits until no fork is in progress. During exit, it never returns.
    pub(in crate::sys) fn acquire() -> Self {
        let is_outermost = !IS_INSIDE.get();
        enter();
        Self { is_outermost, _not_send: PhantomData }
    }

    pub(in crate::sys) fn try_acquire() -> Option<Self> {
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
        unsafe { libc::pthread_atfork(Some(before_fork), Some(after_fork), Some(reset)) };
        exit::register(at_exit);
    }
}

/// Returns the addresses of `host`. The lookup begins once no fork is in progress.
pub(crate) fn look_up(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    loop {
        // SeqCst: see `try_enter`.
        while FORKS.load(Ordering::SeqCst) > 0 {
            std::thread::sleep(PAUSE);
        }
        add_request();
        // SeqCst: as above.
        if FORKS.load(Ordering::SeqCst) == 0 {
            break;
        }
        remove_request();
    }

    let addresses = (host, port).to_socket_addrs().map(Iterator::collect);
    remove_request();
    addresses
}

/// Suspends the caller's guard while it waits for a KDC.
pub(in crate::sys) fn begin_request() {
    add_request();
    leave();
}

pub(in crate::sys) fn end_request() {
    remove_request();
    enter();
}

fn add_request() {
    // SeqCst: a fork must see the request once it sees that the thread has left.
    REQUEST_PAUSES.store(REQUEST_PAUSES_MAX, Ordering::SeqCst);
    REQUESTS.fetch_add(1, Ordering::SeqCst);
}

fn remove_request() {
    // SeqCst: see `add_request`.
    REQUESTS.fetch_sub(1, Ordering::SeqCst);
}

/// Takes one pause from the time of an unanswered request. Returns false if there is none.
fn take_request_pause() -> bool {
    let take = |left: usize| left.checked_sub(1);
    // SeqCst: see `add_request`.
    REQUESTS.load(Ordering::SeqCst) > 0
        && REQUEST_PAUSES.try_update(Ordering::SeqCst, Ordering::SeqCst, take).is_ok()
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

    // SeqCst: this and a fork each write one counter and read the other, so one sees the other.
    INSIDE.fetch_add(1, Ordering::SeqCst);
    if FORKS.load(Ordering::SeqCst) > 0 || IS_EXITING.load(Ordering::SeqCst) {
        // SeqCst: as above.
        INSIDE.fetch_sub(1, Ordering::SeqCst);
        return false;
    }
    IS_INSIDE.set(true);
    true
}

extern "C" fn before_fork() {
    // SeqCst: see `try_enter`.
    FORKS.fetch_add(1, Ordering::SeqCst);
    wait_for_threads();
}

extern "C" fn at_exit() {
    // SeqCst: see `try_enter`.
    IS_EXITING.store(true, Ordering::SeqCst);
    wait_for_threads();
}

fn wait_for_threads() {
    let _errno = errno::save();
    let _held = cancel::hold_off();

    for _ in 0..PAUSES_MAX {
        // SeqCst: see `try_enter`. Relaxed: publishes nothing.
        let is_in_use = INSIDE.load(Ordering::SeqCst) > 0 && !IS_STUCK.load(Ordering::Relaxed);
        if !is_in_use && !take_request_pause() {
            return;
        }
        std::thread::sleep(PAUSE);
    }
    // Relaxed: publishes nothing.
    IS_STUCK.store(true, Ordering::Relaxed);
}

extern "C" fn after_fork() {
    // SeqCst: see `try_enter`.
    FORKS.fetch_sub(1, Ordering::SeqCst);
}

extern "C" fn reset() {
    // Relaxed: the child has one thread.
    for counter in [&INSIDE, &REQUESTS, &FORKS] {
        counter.store(0, Ordering::Relaxed);
    }
    // Relaxed, both: as above.
    IS_EXITING.store(false, Ordering::Relaxed);
    IS_STUCK.store(false, Ordering::Relaxed);
}
