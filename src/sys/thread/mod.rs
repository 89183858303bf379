//! Starts threads with `pthread_create` directly, so that they work in a forked child.
//!
//! The principal type is [`Thread`]. The other files deal with the stack, the locals and the end of
//! any thread. This folder may use only the rest of `sys`.
//!
//! In a program with a Rust `main`, the standard library takes a lock while a thread starts and
//! ends, for its stack overflow handler. A fork at that moment leaves the lock held in the child,
//! so no std thread could start there and the child's `close` would hang. The C library resets its
//! own locks in a child.
//!
//! A panic ends only its own thread.
//!
//! The threads use the main thread's CPU affinity, and never a real-time priority.

pub(crate) mod cancel;
pub(crate) mod local;
pub(crate) mod thread_end;
#[cfg(not(target_vendor = "apple"))]
pub(super) mod thread_stack;

use std::ffi::CString;
use std::io;
use std::mem::MaybeUninit;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::sys::os;
use crate::sys::process::per_process::PerProcess;
use crate::sys::signal::signals;
use crate::sys::sync::mutex::{Condvar, Mutex};

/// The stack size of our threads, which is the Rust standard library's default. The application's
/// default could be too small.
const STACK_BYTES: usize = 2 << 20;
/// The kernel's limit on a thread name, without the final NUL.
const NAME_BYTES_MAX: usize = 15;

static COUNTS: PerProcess<Counts> = PerProcess::new();

/// The numbers of our threads in this process.
#[derive(Default)]
struct Counts {
    /// Never less than the number that exist.
    running: AtomicUsize,
    /// Those that have begun their function, and those that have ended it.
    entered: AtomicUsize,
    left: AtomicUsize,
}

fn counts() -> &'static Counts {
    COUNTS.get_or_init(Counts::default)
}

fn running() -> &'static AtomicUsize {
    &counts().running
}

/// Counts a thread in [`Counts::running`], from before it is created until its function has ended.
struct Counted;

impl Counted {
    fn new() -> Self {
        // Relaxed: see `has_no_foreign_threads`.
        running().fetch_add(1, Ordering::Relaxed);
        Self
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        // Relaxed: see `has_no_foreign_threads`.
        running().fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns whether the caller is known to be the application's only thread.
pub(crate) fn has_no_foreign_threads() -> bool {
    // Relaxed, here and below: the count publishes nothing.
    let ours = running().load(Ordering::Relaxed);
    if os::has_at_most_threads(ours + 1) {
        return true;
    }
    // Relaxed: as above. One of our threads may have started another meanwhile.
    let now = running().load(Ordering::Relaxed);
    now > ours && os::has_at_most_threads(now + 1)
}

/// Calls `observe`, and returns its result with the number of our threads that existed throughout.
pub(in crate::sys) fn count_during<T>(observe: impl FnOnce() -> T) -> (usize, T) {
    // SeqCst, both: a thread counts only if it has entered before and not left after the call.
    let entered = counts().entered.load(Ordering::SeqCst);
    let observed = observe();
    let left = counts().left.load(Ordering::SeqCst);
    (entered.saturating_sub(left), observed)
}

/// The system's ID of the calling thread, as `ps` and debuggers show it.
pub(crate) fn current_id() -> u64 {
    os::thread_id()
}

/// The system's name of the calling thread, or an empty one if it is unavailable.
pub(crate) fn current_name(buffer: &mut [u8; 64]) -> &[u8] {
    let _errno = crate::sys::errno::save();
    buffer.fill(0);
    os::read_thread_name(buffer);
    buffer.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// A handle to a running thread. Dropping it detaches the thread.
pub struct Thread<T> {
    /// `None` once it is joined.
    id: Option<Id>,
    shared: Arc<JoinState<T>>,
}

/// A `pthread_t`, which is an integer in glibc and a pointer in musl.
#[derive(Clone, Copy)]
struct Id(libc::pthread_t);

// SAFETY: it is only ever handed to the C library, whose functions take it from any thread.
unsafe impl Send for Id {}
// SAFETY: as above.
unsafe impl Sync for Id {}

struct JoinState<T> {
    end: Mutex<Completion<T>>,
    ended: Condvar,
    handle: OnceLock<std::thread::Thread>,
}

/// Whether a thread has finished, and its result.
struct Completion<T> {
    is_finished: bool,
    /// The thread's return value. `None` while it is running, or if it panicked.
    result: Option<T>,
}

/// Signals the end of the thread when dropped, so that a panic does too.
struct CompletionGuard<'a, T>(&'a JoinState<T>);

impl<T> Drop for CompletionGuard<'_, T> {
    fn drop(&mut self) {
        self.0.end.lock().is_finished = true;
        self.0.ended.notify_all();
    }
}

struct Start {
    name: CString,
    body: Box<dyn FnOnce() + Send>,
}

/// Starts a thread that blocks all asynchronous signals. The name is cut to 15 bytes.
pub fn start<T: Send + 'static>(
    name: &str,
    body: impl FnOnce() -> T + Send + 'static,
) -> io::Result<Thread<T>> {
    super::module::pin();

    let end = Mutex::new(Completion { is_finished: false, result: None });
    let shared = Arc::new(JoinState { end, ended: Condvar::default(), handle: OnceLock::new() });
    let theirs = shared.clone();
    let counted = Counted::new();
    let body = move || {
        // Only this thread sets the handle.
        let _first = theirs.handle.set(std::thread::current());
        // SeqCst: pairs with the fence in `unpark`.
        fence(Ordering::SeqCst);

        let _completion = CompletionGuard(&theirs);
        let _counted = counted;
        let result = body();
        theirs.end.lock().result = Some(result);
    };

    let name = CString::new(&name.as_bytes()[..name.len().min(NAME_BYTES_MAX)])?;
    let start = Box::new(Start { name, body: Box::new(body) });

    // The thread inherits this mask.
    let _blocked = signals::block_all();
    // The scheduling attributes are optional, so retry without them if they are refused.
    let id = create(start, set_scheduling).or_else(|(start, _refused)| create(start, |_| {}));
    let id = id.map_err(|(_start, error)| error)?;
    Ok(Thread { id: Some(id), shared })
}

/// Gives the new thread normal scheduling and the process's CPU set. It would otherwise inherit
/// those of the first thread that logs, which may be real-time or spin on a dedicated core.
fn set_scheduling(attributes: *mut libc::pthread_attr_t) {
    if matches!(os::scheduling_policy(), libc::SCHED_FIFO | libc::SCHED_RR) {
        // glibc takes whatever is not set explicitly from the calling thread, despite the defaults.
        // SAFETY: the attributes are initialised, and all zeros is the parameter for priority 0.
        unsafe {
            libc::pthread_attr_setinheritsched(attributes, libc::PTHREAD_EXPLICIT_SCHED);
            libc::pthread_attr_setschedpolicy(attributes, libc::SCHED_OTHER);
            libc::pthread_attr_setschedparam(attributes, &std::mem::zeroed());
        }
    }

    #[cfg(target_env = "gnu")]
    if let Some(cores) = main_affinity() {
        // SAFETY: the attributes are initialised; the set is copied.
        unsafe {
            libc::pthread_attr_setaffinity_np(attributes, size_of_val(&cores), &raw const cores)
        };
    }
}

/// Returns the main thread's CPU affinity, which is the one that `taskset` and containers
/// configure.
///
/// Returns `None` if the calling thread already has that affinity, because a seccomp filter (such
/// as systemd's for `@resources`) may kill the process for calling `sched_setaffinity`.
#[cfg(target_os = "linux")]
fn main_affinity() -> Option<libc::cpu_set_t> {
    let (main, own) = (affinity_of(std::process::id())?, affinity_of(0)?);
    // SAFETY: both sets are initialised.
    (!unsafe { libc::CPU_EQUAL(&main, &own) }).then_some(main)
}

/// Returns the CPU set of a thread; 0 is the calling thread.
#[cfg(target_os = "linux")]
fn affinity_of(thread: u32) -> Option<libc::cpu_set_t> {
    // SAFETY: all zeros is a valid, empty set.
    let mut cores = unsafe { std::mem::zeroed::<libc::cpu_set_t>() };
    let thread = libc::pid_t::try_from(thread).ok()?;
    // SAFETY: `cores` has the given size.
    let code = unsafe { libc::sched_getaffinity(thread, size_of_val(&cores), &raw mut cores) };
    (code == 0).then_some(cores)
}

/// Creates a thread that runs `start`, after `set` has adjusted its attributes. On failure, `start`
/// is returned with the error, so that the caller can try again.
fn create(
    start: Box<Start>,
    set: impl FnOnce(*mut libc::pthread_attr_t),
) -> Result<Id, (Box<Start>, io::Error)> {
    let mut attributes = MaybeUninit::<libc::pthread_attr_t>::uninit();
    // SAFETY: `attributes` has room for the result, and the return code is checked below.
    let code = unsafe { libc::pthread_attr_init(attributes.as_mut_ptr()) };
    if code != 0 {
        return Err((start, io::Error::from_raw_os_error(code)));
    }

    set(attributes.as_mut_ptr());
    let stack_bytes = STACK_BYTES
        + super::module::thread_local_bytes()
        + crate::sys::memory::sanitizers::extra_stack_bytes();
    // SAFETY: the attributes are initialised. If the size is refused, the default stays.
    unsafe { libc::pthread_attr_setstacksize(attributes.as_mut_ptr(), stack_bytes) };

    let argument = Box::into_raw(start);
    let mut id = MaybeUninit::uninit();
    // SAFETY: `id` has room, the attributes are initialised; `enter` owns the argument if this
    // succeeds.
    let code = unsafe {
        libc::pthread_create(id.as_mut_ptr(), attributes.as_ptr(), enter, argument.cast())
    };
    // SAFETY: initialised above, and not used again.
    unsafe { libc::pthread_attr_destroy(attributes.as_mut_ptr()) };

    if code != 0 {
        // SAFETY: the pointer came from `into_raw` above, and no thread has received it.
        let start = unsafe { Box::from_raw(argument) };
        return Err((start, io::Error::from_raw_os_error(code)));
    }
    // SAFETY: written by the call that succeeded.
    Ok(Id(unsafe { id.assume_init() }))
}

extern "C" fn enter(argument: *mut libc::c_void) -> *mut libc::c_void {
    let _exempt = crate::sys::memory::sanitizers::exempt();
    crate::sys::memory::valgrind::keep_thread_reachable();
    crate::sys::memory::reserve::forgo();
    // SAFETY: `create` has passed ownership of this box to this thread.
    let start = unsafe { Box::from_raw(argument.cast::<Start>()) };
    os::set_thread_name(&start.name);
    // Only glibc has a thread attribute for the CPU affinity.
    #[cfg(all(target_os = "linux", not(target_env = "gnu")))]
    if let Some(cores) = main_affinity() {
        // SAFETY: `cores` has the given size. After a failure the inherited affinity stays.
        unsafe { libc::sched_setaffinity(0, size_of_val(&cores), &raw const cores) };
    }

    // SeqCst: see `count_during`.
    counts().entered.fetch_add(1, Ordering::SeqCst);
    // Unwind safety: `join` returns no result, and the panic hook has reported the panic.
    if let Err(payload) = catch_unwind(AssertUnwindSafe(start.body)) {
        // Dropping the payload could panic again, and unwind into C.
        std::mem::forget(payload);
    }
    // SeqCst: see `count_during`.
    counts().left.fetch_add(1, Ordering::SeqCst);
    std::ptr::null_mut()
}

impl<T> Thread<T> {
    /// Returns whether the thread's function has ended, so that [`Thread::join`] returns at once.
    pub(crate) fn is_finished(&self) -> bool {
        self.shared.end.lock().is_finished
    }

    /// Like [`Thread::join`], but detaches the thread if it has not ended within `timeout`.
    pub(crate) fn join_within(self, timeout: Duration) -> Option<T> {
        let end = self.shared.end.lock();
        let end = self.shared.ended.wait_timeout_while(end, timeout, |end| !end.is_finished);
        let is_finished = end.is_finished;
        drop(end);
        if is_finished { self.join() } else { None }
    }

    /// Waits for the thread to end. Returns `None` if it panicked.
    pub(crate) fn join(mut self) -> Option<T> {
        if let Some(id) = self.id.take() {
            // SAFETY: the thread was neither joined nor detached, so the call cannot fail.
            unsafe { libc::pthread_join(id.0, std::ptr::null_mut()) };
        }
        self.shared.end.lock().result.take()
    }

    /// Wakes the thread from its current or next `std::thread::park`. It then sees all earlier
    /// stores.
    pub(crate) fn unpark(&self) {
        // SeqCst: pairs with the fence in `start`. Either the handle is visible here, or the thread
        // has not run its body yet and will see the earlier stores.
        fence(Ordering::SeqCst);
        if let Some(handle) = self.shared.handle.get() {
            handle.unpark();
        }
    }
}

impl<T> Drop for Thread<T> {
    fn drop(&mut self) {
        if let Some(id) = self.id.take() {
            // SAFETY: as in `join`, and the ID is not used again.
            unsafe { libc::pthread_detach(id.0) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::sync::atomic::AtomicBool;

    #[test]
    fn a_thread_has_its_name_and_join_returns_its_result() {
        let thread = start("logdrive-a-name-that-is-long", || {
            std::fs::read_to_string("/proc/thread-self/comm").unwrap()
        });
        assert_eq!(thread.unwrap().join().unwrap(), "logdrive-a-name\n");
    }

    #[test]
    fn a_panic_ends_only_its_thread_and_join_returns_none() {
        let thread = start("test", || std::panic::resume_unwind(Box::new("on purpose"))).unwrap();
        assert_eq!(thread.join(), None::<()>);
    }

    #[test]
    fn join_within_detaches_a_thread_that_hangs() {
        let (end, may_end) = std::sync::mpsc::channel::<()>();
        let thread = start("test", move || may_end.recv()).unwrap();
        assert_eq!(thread.join_within(Duration::from_millis(1)), None);
        end.send(()).unwrap();
        let thread = start("test", || 5).unwrap();
        assert_eq!(thread.join_within(Duration::from_secs(60)), Some(5));
    }

    /// Returns the scheduling policy and the CPU affinity of the calling thread.
    fn scheduling() -> (String, String) {
        let read =
            |file: &str| std::fs::read_to_string(format!("/proc/thread-self/{file}")).unwrap();
        let (stat, status) = (read("stat"), read("status"));
        // The 41st field, of which the name in parentheses is the second.
        let policy = stat.rsplit_once(')').unwrap().1.split_whitespace().nth(38).unwrap();
        let cores = status.lines().find(|line| line.starts_with("Cpus_allowed:")).unwrap();
        (policy.to_owned(), cores.to_owned())
    }

    #[allow(clippy::disallowed_methods, reason = "an application's thread, which is joined")]
    #[test]
    fn new_threads_do_not_inherit_real_time_scheduling_or_affinity() {
        let everywhere = scheduling();
        let host = std::thread::spawn(|| {
            // SAFETY: a set of bits, and a structure of numbers.
            let (mut core, mut priority) = unsafe { std::mem::zeroed::<(_, libc::sched_param)>() };
            // SAFETY: `CPU_SET` checks that the set has room for the current core.
            unsafe { libc::CPU_SET(libc::sched_getcpu().try_into().unwrap(), &mut core) };
            // SAFETY: of the calling thread, from a whole set.
            assert_eq!(unsafe { libc::sched_setaffinity(0, size_of_val(&core), &core) }, 0);
            priority.sched_priority = 1;
            // SAFETY: of the calling thread. Only the superuser may.
            unsafe {
                libc::pthread_setschedparam(libc::pthread_self(), libc::SCHED_FIFO, &priority)
            };
            (scheduling(), start("test", scheduling).unwrap().join().unwrap())
        });
        let (pinned, ours) = host.join().unwrap();
        // An ordinary user with a single core can change neither setting.
        if std::thread::available_parallelism().unwrap().get() > 1 {
            assert_ne!(pinned, everywhere);
        }
        assert_eq!(ours, everywhere);
    }

    #[cfg(target_env = "gnu")]
    #[test]
    fn affinity_is_not_set_if_the_caller_has_that_of_the_main_thread() {
        let mut attributes = MaybeUninit::<libc::pthread_attr_t>::uninit();
        // SAFETY: `attributes` has room for the result.
        assert_eq!(unsafe { libc::pthread_attr_init(attributes.as_mut_ptr()) }, 0);
        set_scheduling(attributes.as_mut_ptr());

        // SAFETY: the attributes are initialised, and `cores` has the given size.
        let count = unsafe {
            let mut cores = std::mem::zeroed::<libc::cpu_set_t>();
            let bytes = size_of_val(&cores);
            libc::pthread_attr_getaffinity_np(attributes.as_ptr(), bytes, &raw mut cores);
            libc::CPU_COUNT(&cores)
        };
        // Without an affinity, glibc reports every possible core, and makes no call to set one.
        assert_eq!(count, libc::CPU_SETSIZE);
    }

    #[test]
    fn stores_before_an_unpark_are_visible_to_the_thread() {
        for _ in 0..200 {
            let is_over = Arc::new(AtomicBool::new(false));
            let seen = is_over.clone();
            let thread = start("test", move || {
                while !seen.load(Ordering::Relaxed) {
                    std::thread::park();
                }
            });
            let thread = thread.unwrap();
            is_over.store(true, Ordering::Relaxed);
            thread.unpark();
            assert_eq!(thread.join(), Some(()));
        }
    }
}
