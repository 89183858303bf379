//! Ends the process once only our threads are left, as it would have ended without them.
//!
//! The application's last thread may call `pthread_exit`, or a seccomp filter may kill it. Our
//! threads block all asynchronous signals, so only SIGKILL could then end the process. The check
//! needs `/proc`, and fails if the process has two copies of the library.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::sys::fs::file::read_short_text;
use crate::sys::thread;

/// The least time between two checks, however many threads ask for them.
const INTERVAL_NANOS: u64 = 500_000_000;
/// The fields of `/proc/self/stat`, counted from the one after the program's name.
const STATE_FIELD: usize = 0;
const THREADS_FIELD: usize = 17;
const EXIT_STATUS_FIELD: usize = 49;

static DUE_NANOS: AtomicU64 = AtomicU64::new(0);
static IS_EXITING: AtomicBool = AtomicBool::new(false);

/// A process whose main thread has ended.
struct WithoutMainThread {
    /// The number of threads that still run.
    threads: usize,
    /// The status of the main thread, in the format of `wait`.
    status: libc::c_int,
}

/// Begins to end the process if the application has no thread left. Only our threads call this.
pub(crate) fn check(now_nanos: u64) {
    // Relaxed: the time only saves system calls.
    if now_nanos < DUE_NANOS.load(Ordering::Relaxed) {
        return;
    }
    // Relaxed: as above.
    DUE_NANOS.store(now_nanos + INTERVAL_NANOS, Ordering::Relaxed);

    // The link belongs to the main thread, so one call rules out the usual case.
    if Path::new("/proc/self/root").exists() {
        return;
    }

    let (ours, stat) = thread::count_during(|| read_short_text("/proc/self/stat"));
    let Some(process) = stat.as_deref().and_then(parse) else { return };
    if process.threads > ours {
        return;
    }

    if libc::WIFSIGNALED(process.status) {
        die_of(libc::WTERMSIG(process.status));
    } else {
        begin_exit();
    }
}

/// Returns `None` while the main thread runs.
fn parse(stat: &str) -> Option<WithoutMainThread> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let fields = Vec::from_iter(after_name.split_whitespace());
    if *fields.get(STATE_FIELD)? != "Z" {
        return None;
    }

    // The kernel counts the main thread until all have ended.
    let threads = fields.get(THREADS_FIELD)?.parse::<usize>().ok()?.checked_sub(1)?;
    let status = fields.get(EXIT_STATUS_FIELD)?.parse().ok()?;
    Some(WithoutMainThread { threads, status })
}

fn die_of(signal: libc::c_int) {
    // SAFETY: neither call touches memory. A filter kills with SIGSYS, which our threads never
    // block.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}

/// Calls `exit`, as the C library does for the last thread. That needs a thread of its own, because
/// the exit handlers wait for the caller.
fn begin_exit() {
    // Relaxed, both: the flag only elects one thread.
    if IS_EXITING.swap(true, Ordering::Relaxed) {
        return;
    }

    // SAFETY: only our threads are left, and only one of them gets here.
    let exit = || unsafe { libc::exit(0) };
    if thread::start::<()>("logdrive-exit", exit).is_err() {
        // Relaxed: as above.
        IS_EXITING.store(false, Ordering::Relaxed);
    }
}
