//! The threads (`logdrive-close`) that close clients in the background. The exit joins them.

use std::time::Duration;

use crate::sys::process::per_process::PerProcess;
use crate::sys::signal::signals;
use crate::sys::sync::mutex::Mutex;
use crate::sys::thread::{self, Thread};

/// The time that a flushed client gets to close, which includes delivering orphaned spools.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

static CLOSERS: PerProcess<Mutex<Closers>> = PerProcess::new();

#[derive(Default)]
struct Closers {
    /// The threads that have not been joined.
    threads: Vec<Thread<()>>,
    /// Whether the exit has taken the threads. Nobody would join a later one.
    is_stopped: bool,
}

fn closers() -> &'static Mutex<Closers> {
    CLOSERS.get_or_init(Mutex::default)
}

/// Runs `close` on a new thread. During exit it does nothing, since the exit flushes the client.
/// Returns false if the thread cannot be started.
pub(crate) fn start(close: impl FnOnce() + Send + 'static) -> bool {
    let _blocked = signals::block_all();
    let mut closers = closers().lock();
    if closers.is_stopped {
        return true;
    }

    for finished in closers.threads.extract_if(.., |closer| closer.is_finished()) {
        finished.join();
    }

    let Ok(closer) = thread::start("logdrive-close", close) else { return false };
    closers.threads.push(closer);
    true
}

/// Joins the threads once the exit has begun. Clients that they have not closed stay open.
pub(super) fn stop() {
    let mut closers = closers().lock();
    closers.is_stopped = true;
    let threads = std::mem::take(&mut closers.threads);
    drop(closers);
    for closer in threads {
        closer.join_within(CLOSE_TIMEOUT * 2);
    }
}
