//! Threads of ours, started by the C library alone.
//!
//! The standard library's threads take a lock of its own while they begin and end (the table by
//! which its handler of stack overflows knows them, in programs whose `main` is Rust's). Where a
//! process forks at such a moment, that lock stays taken in the child for ever, and no thread that
//! the standard library starts there gets to its work: the child's `close` would hang. The C
//! library puts its own locks right in a child.
//!
//! Knows nothing of what the threads do. Invariant: a body's panic ends its thread and nothing
//! else.

use std::ffi::CString;
use std::io;
use std::mem::MaybeUninit;
use std::panic::AssertUnwindSafe;
use std::panic::catch_unwind;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::sync::atomic::fence;
use std::time::Duration;

use crate::sys::mutex::Condvar;
use crate::sys::mutex::Mutex;
use crate::sys::os;

/// Bytes of a thread's stack, as the standard library has it: the host's limit may be any.
const STACK_BYTES: usize = 2 << 20;
/// Of a name, without the NUL at its end: the kernel takes no more.
const NAME_BYTES_MAX: usize = 15;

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

/// A thread that was started. Dropping it lets the thread run on.
pub(crate) struct Thread<T> {
    /// None where it was joined.
    id: Option<Id>,
    shared: Arc<Shared<T>>,
}

/// What the C library knows a thread by: a number in glibc, a pointer in musl.
#[derive(Clone, Copy)]
struct Id(libc::pthread_t);

// SAFETY: it is only ever handed to the C library, whose functions take it from any thread.
unsafe impl Send for Id {}
// SAFETY: as above.
unsafe impl Sync for Id {}

struct Shared<T> {
    end: Mutex<End<T>>,
    ended: Condvar,
    handle: OnceLock<std::thread::Thread>,
}

/// What a body left.
struct End<T> {
    has_come: bool,
    /// None where it panicked.
    result: Option<T>,
}

/// Tells of the end, whether it is a return or a panic.
struct Ending<'a, T>(&'a Shared<T>);

impl<T> Drop for Ending<'_, T> {
    fn drop(&mut self) {
        self.0.end.lock().has_come = true;
        self.0.ended.notify_all();
    }
}

struct Start {
    name: CString,
    body: Box<dyn FnOnce() + Send>,
}

/// Starts a thread of that name (15 bytes of it are used).
///
/// # Errors
///
/// What `pthread_create` says.
pub(crate) fn start<T: Send + 'static>(
    name: &str,
    body: impl FnOnce() -> T + Send + 'static,
) -> io::Result<Thread<T>> {
    super::module::pin();
    let end = Mutex::new(End { has_come: false, result: None });
    let shared = Arc::new(Shared { end, ended: Condvar::default(), handle: OnceLock::new() });
    let theirs = shared.clone();
    let body = move || {
        // Nobody else sets it.
        let _first = theirs.handle.set(std::thread::current());
        // SeqCst: partner is the fence in `unpark`.
        fence(Ordering::SeqCst);
        let _ending = Ending(&theirs);
        let result = body();
        theirs.end.lock().result = Some(result);
    };
    let name = CString::new(&name.as_bytes()[..name.len().min(NAME_BYTES_MAX)])?;
    let start = Box::new(Start { name, body: Box::new(body) });
    // What the system may refuse is nothing that the thread cannot do without.
    let id = create(start, set_apart).or_else(|(start, _refused)| create(start, |_| {}));
    let id = id.map_err(|(_start, error)| error)?;
    Ok(Thread { id: Some(id), shared })
}

/// Lets a thread run as ordinary ones do, wherever it is started: the first record may come from a
/// thread that spins on a core of its own, or with a priority that leaves no time for others, and
/// both are inherited.
fn set_apart(attributes: *mut libc::pthread_attr_t) {
    if matches!(os::scheduling_policy(), libc::SCHED_FIFO | libc::SCHED_RR) {
        // SAFETY: the attributes are initialised, and say SCHED_OTHER.
        unsafe { libc::pthread_attr_setinheritsched(attributes, libc::PTHREAD_EXPLICIT_SCHED) };
    }
    set_cores(attributes);
}

/// The main thread's cores are those of the process, as `taskset` and containers set them. Only a
/// thread that left them asks for them: a filter that forbids `sched_setaffinity` (systemd's
/// `@resources`) may end the process for the call.
#[cfg(target_env = "gnu")]
fn set_cores(attributes: *mut libc::pthread_attr_t) {
    let (Some(main), Some(own)) = (cores_of(std::process::id()), cores_of(0)) else { return };
    // SAFETY: both sets are whole.
    if !unsafe { libc::CPU_EQUAL(&main, &own) } {
        // SAFETY: the attributes are initialised; the set is copied.
        unsafe {
            libc::pthread_attr_setaffinity_np(attributes, size_of_val(&main), &raw const main)
        };
    }
}

/// musl has no attribute for them: a thread stays on those that it inherits.
#[cfg(not(target_env = "gnu"))]
fn set_cores(_attributes: *mut libc::pthread_attr_t) {}

/// Where a thread may run, 0 for the calling one.
#[cfg(target_env = "gnu")]
fn cores_of(thread: u32) -> Option<libc::cpu_set_t> {
    // SAFETY: a set of bits, all of which may be zero.
    let mut cores = unsafe { std::mem::zeroed::<libc::cpu_set_t>() };
    let thread = libc::pid_t::try_from(thread).ok()?;
    // SAFETY: `cores` has room for so many bytes.
    let code = unsafe { libc::sched_getaffinity(thread, size_of_val(&cores), &raw mut cores) };
    (code == 0).then_some(cores)
}

/// With the start given back where the system refuses the thread.
fn create(
    start: Box<Start>,
    set: impl FnOnce(*mut libc::pthread_attr_t),
) -> Result<Id, (Box<Start>, io::Error)> {
    let mut attributes = MaybeUninit::<libc::pthread_attr_t>::uninit();
    // SAFETY: has room for the attributes; glibc's cannot fail, and what it says is looked at
    // below.
    let code = unsafe { libc::pthread_attr_init(attributes.as_mut_ptr()) };
    if code != 0 {
        return Err((start, io::Error::from_raw_os_error(code)));
    }
    set(attributes.as_mut_ptr());
    // SAFETY: they were initialised; where the size is refused the default stays.
    unsafe { libc::pthread_attr_setstacksize(attributes.as_mut_ptr(), STACK_BYTES) };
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
        // SAFETY: made by `into_raw` above, and no thread got it.
        let start = unsafe { Box::from_raw(argument) };
        return Err((start, io::Error::from_raw_os_error(code)));
    }
    // SAFETY: written by the call that succeeded.
    Ok(Id(unsafe { id.assume_init() }))
}

extern "C" fn enter(argument: *mut libc::c_void) -> *mut libc::c_void {
    // SAFETY: the box that `create` gave away, to this thread alone.
    let start = unsafe { Box::from_raw(argument.cast::<Start>()) };
    os::set_thread_name(&start.name);
    // Unwind safety: who joins it is told that there is no result. The panic was reported by its
    // hook.
    if let Err(payload) = catch_unwind(AssertUnwindSafe(start.body)) {
        // Its own drop might panic, out of C.
        std::mem::forget(payload);
    }
    std::ptr::null_mut()
}

impl<T> Thread<T> {
    /// As [`Thread::join`], but a thread that has not ended after `patience` is left to itself.
    pub(crate) fn join_within(self, patience: Duration) -> Option<T> {
        let end = self.shared.end.lock();
        let end = self.shared.ended.wait_timeout_while(end, patience, |end| !end.has_come);
        let has_come = end.has_come;
        drop(end);
        if has_come { self.join() } else { None }
    }

    /// Waits for its end; none where its body panicked.
    pub(crate) fn join(mut self) -> Option<T> {
        if let Some(id) = self.id.take() {
            // SAFETY: a thread of ours that was neither joined nor detached. The code says nothing
            // else then.
            unsafe { libc::pthread_join(id.0, std::ptr::null_mut()) };
        }
        self.shared.end.lock().result.take()
    }

    /// Ends its `std::thread::park`, or the next one. What was stored before is seen by it.
    pub(crate) fn unpark(&self) {
        // SeqCst: partner is the fence in `start`. Either its handle is seen here, or the thread
        // has not looked at anything yet and will see what was stored before.
        fence(Ordering::SeqCst);
        if let Some(handle) = self.shared.handle.get() {
            handle.unpark();
        }
    }
}

impl<T> Drop for Thread<T> {
    fn drop(&mut self) {
        if let Some(id) = self.id.take() {
            // SAFETY: as in `join`; nobody will ask for it any more.
            unsafe { libc::pthread_detach(id.0) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::sync::atomic::AtomicBool;

    #[test]
    fn a_result_comes_back_from_a_thread_with_its_name() {
        let thread = start("logdrive-a-name-that-is-long", || {
            std::fs::read_to_string("/proc/thread-self/comm").unwrap()
        });
        assert_eq!(thread.unwrap().join().unwrap(), "logdrive-a-name\n");
    }

    #[test]
    fn a_panic_leaves_no_result_and_no_dead_process() {
        let thread = start("test", || assert!(std::process::id() == 0, "on purpose")).unwrap();
        assert_eq!(thread.join(), None);
    }

    #[test]
    fn a_thread_that_hangs_is_left_behind() {
        let (end, may_end) = std::sync::mpsc::channel::<()>();
        let thread = start("test", move || may_end.recv()).unwrap();
        assert_eq!(thread.join_within(Duration::from_millis(1)), None);
        end.send(()).unwrap();
        let thread = start("test", || 5).unwrap();
        assert_eq!(thread.join_within(Duration::from_secs(60)), Some(5));
    }

    /// The scheduling policy and the cores of the calling thread.
    fn place() -> (String, String) {
        let read =
            |file: &str| std::fs::read_to_string(format!("/proc/thread-self/{file}")).unwrap();
        let (stat, status) = (read("stat"), read("status"));
        // The 41st field, of which the name in parentheses is the second.
        let policy = stat.rsplit_once(')').unwrap().1.split_whitespace().nth(38).unwrap();
        let cores = status.lines().find(|line| line.starts_with("Cpus_allowed:")).unwrap();
        (policy.to_owned(), cores.to_owned())
    }

    #[allow(clippy::disallowed_methods, reason = "a thread of the host's, whose end is waited for")]
    #[test]
    fn threads_of_a_spinning_one_are_ordinary_ones() {
        let everywhere = place();
        let host = std::thread::spawn(|| {
            // SAFETY: a set of bits, and a structure of numbers.
            let (mut core, mut priority) = unsafe { std::mem::zeroed::<(_, libc::sched_param)>() };
            // SAFETY: the first core; the set has room for it.
            unsafe { libc::CPU_SET(0, &mut core) };
            // SAFETY: of the calling thread, from a whole set.
            assert_eq!(unsafe { libc::sched_setaffinity(0, size_of_val(&core), &core) }, 0);
            priority.sched_priority = 1;
            // SAFETY: of the calling thread. Only the superuser may.
            unsafe { libc::sched_setscheduler(0, libc::SCHED_FIFO, &priority) };
            (place(), start("test", place).unwrap().join().unwrap())
        });
        let (pinned, ours) = host.join().unwrap();
        assert_ne!(pinned, everywhere, "one core of several, or the policy");
        assert_eq!(ours, everywhere);
    }

    /// Refuses `sched_setaffinity` to the calling thread and those that it starts.
    fn forbid_setting_cores() {
        let [load, equal, end] = [
            libc::BPF_LD | libc::BPF_W | libc::BPF_ABS,
            libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K,
            libc::BPF_RET | libc::BPF_K,
        ];
        let step = |code: u32, jt, jf, k| libc::sock_filter { code: code as u16, jt, jf, k };
        let refusal = libc::SECCOMP_RET_ERRNO | libc::EPERM as u32;
        let mut steps = [
            // The call's number is the first word of what a filter sees.
            step(load, 0, 0, 0),
            step(equal, 0, 1, libc::SYS_sched_setaffinity as u32),
            step(end, 0, 0, refusal),
            step(end, 0, 0, libc::SECCOMP_RET_ALLOW),
        ];
        let filter = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
        // SAFETY: numbers alone; without new privileges anybody may set a filter.
        assert_eq!(unsafe { libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) }, 0);
        let mode = libc::SECCOMP_MODE_FILTER;
        // SAFETY: the filter is whole, and copied by the kernel.
        assert_eq!(unsafe { libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const filter) }, 0);
    }

    #[allow(clippy::disallowed_methods, reason = "a thread of the host's, whose end is waited for")]
    #[test]
    fn an_ordinary_thread_starts_others_without_setting_their_cores() {
        let host = std::thread::spawn(|| {
            forbid_setting_cores();
            let start = Box::new(Start { name: CString::default(), body: Box::new(|| {}) });
            create(start, set_apart).map(|_id| ()).map_err(|(_start, error)| error)
        });
        host.join().unwrap().expect("no call that a filter refuses");
    }

    #[test]
    fn what_was_stored_before_an_unpark_is_seen() {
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
