//! Hooks into a normal process exit.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::sys::{errno, stderr};

static LAST_HANDLER: OnceLock<fn()> = OnceLock::new();
static WARNS_OF_LATE_RECORDS: AtomicBool = AtomicBool::new(false);

/// An ELF destructor that runs `LAST_HANDLER` at exit. Destructors with a lower priority run later,
/// and priorities up to 100 are reserved for the system. With priority 100, this one therefore runs
/// after the exit handlers and destructors of everything that links to this library.
// SAFETY: the section holds pointers to functions without arguments, and this one cannot unwind.
#[cfg_attr(target_os = "linux", unsafe(link_section = ".fini_array.00100"))]
#[used]
static DESTRUCTOR: extern "C" fn() = run_last_handler;

extern "C" fn run_last_handler() {
    if let Some(handler) = LAST_HANDLER.get() {
        handler();
    }
}

/// Registers `handler` with `atexit`, and `last_handler` to run after all the application's exit
/// handlers and destructors. Call it once.
///
/// A failure is ignored, because undelivered records then stay stored for the next process.
pub(crate) fn register(handler: extern "C" fn(), last_handler: fn()) {
    // A linker takes only the referenced objects from a static library.
    std::hint::black_box(&DESTRUCTOR);
    let _first = LAST_HANDLER.set(last_handler);
    // SAFETY: the handler cannot unwind, and the C library runs it before unloading its library.
    unsafe { libc::atexit(handler) };
}

/// Enables the warning that [`warn_refused_after_exit`] prints. The exit handler calls this after
/// stopping the background threads, which normally issue warnings.
pub(crate) fn warn_of_late_records() {
    // Relaxed: publishes nothing.
    WARNS_OF_LATE_RECORDS.store(true, Ordering::Relaxed);
}

/// Prints a warning for the first record that is refused because the exit handler closed its
/// client.
#[cold]
pub(crate) fn warn_refused_after_exit() {
    // Relaxed: only elects one thread.
    if WARNS_OF_LATE_RECORDS.swap(false, Ordering::Relaxed) {
        let _errno = errno::save();
        let _no_other_channel = stderr::write(
            b"logdrive: refused records that were logged after the exit flush; stop the threads \
              that log before the process exits\n",
        );
    }
}
