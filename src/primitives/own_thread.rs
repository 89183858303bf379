//! Marks logdrive's own threads, so that the logging adapters can ignore records from them.
//!
//! Otherwise any dependency that logs its own activity would cause a feedback loop.

use std::cell::Cell;
use std::io;

use crate::sys::thread;
use crate::sys::thread::Thread;

thread_local! {
    static IS_OURS: Cell<bool> = const { Cell::new(false) };
}

/// Starts a thread that is marked as logdrive's own, so that the `log`, `tracing` and `slog`
/// adapters ignore what it logs. Its name is cut to 15 bytes.
pub(crate) fn start<T: Send + 'static>(
    name: &str,
    body: impl FnOnce() -> T + Send + 'static,
) -> io::Result<Thread<T>> {
    thread::start(name, move || {
        mark(true);
        body()
    })
}

/// Sets whether the calling thread counts as logdrive's own. The logging adapters ignore records
/// from such threads.
pub(crate) fn mark(is_ours: bool) {
    IS_OURS.set(is_ours);
}

/// Whether the calling thread is marked as logdrive's own, so that the logging adapters must ignore
/// its records to avoid a feedback loop.
pub(crate) fn is_ours() -> bool {
    // The value has no destructor, so it stays readable while the thread exits.
    IS_OURS.get()
}
