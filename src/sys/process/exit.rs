//! Hooks into a normal process exit.

use std::ffi::{c_int, c_void};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::sys::errno;
use crate::sys::fs::stderr;

static FIRST_HANDLER: OnceLock<extern "C" fn()> = OnceLock::new();
static LAST_HANDLER: OnceLock<extern "C" fn()> = OnceLock::new();
static IS_FINALIZING: AtomicBool = AtomicBool::new(false);
static WARNS_OF_LATE_RECORDS: AtomicBool = AtomicBool::new(false);

/// An ELF destructor without a priority. It runs before the C library calls the exit handlers that
/// this library still has registered, which it does as part of finalizing the library.
// SAFETY: the section holds pointers to functions without arguments, and this one cannot unwind.
#[cfg_attr(target_os = "linux", unsafe(link_section = ".fini_array"))]
#[used]
static FIRST_DESTRUCTOR: extern "C" fn() = begin_finalizing;

/// An ELF destructor that runs `LAST_HANDLER`. Destructors with a lower priority run later, and
/// priorities up to 100 are reserved for the system. With priority 100, this one therefore runs
/// after the exit handlers and destructors of everything that links to this library.
// SAFETY: the section holds pointers to functions without arguments, and this one cannot unwind.
#[cfg_attr(target_os = "linux", unsafe(link_section = ".fini_array.00100"))]
#[used]
static LAST_DESTRUCTOR: extern "C" fn() = run_last_handler;

extern "C" fn begin_finalizing() {
    // Relaxed: the exiting thread writes and reads it.
    IS_FINALIZING.store(true, Ordering::Relaxed);
}

extern "C" fn run_last_handler() {
    if let Some(handler) = LAST_HANDLER.get() {
        handler();
    }
}

/// Returns whether the exit has reached the finalization of libraries. Depending on the link order,
/// other libraries have then already destroyed their static data.
pub(crate) fn is_finalizing() -> bool {
    // Relaxed: see `begin_finalizing`.
    IS_FINALIZING.load(Ordering::Relaxed)
}

/// Registers `handler` with `atexit`. During exit, it then runs as soon as the current exit handler
/// has returned.
///
/// A failure is ignored, because undelivered records then stay stored for the next process.
pub(crate) fn register(handler: extern "C" fn()) {
    // SAFETY: the handler cannot unwind, and the C library runs it before unloading its library.
    unsafe { libc::atexit(handler) };
}

/// Registers `handler` to get the exit status, before the handlers that were registered earlier. It
/// has an effect only with glibc, since no other C library tells a handler the status.
pub(crate) fn register_for_status(handler: extern "C" fn(c_int, *mut c_void)) {
    #[cfg(all(target_env = "gnu", not(miri)))]
    {
        unsafe extern "C" {
            fn on_exit(handler: extern "C" fn(c_int, *mut c_void), data: *mut c_void) -> c_int;
        }
        // Unlike `atexit`, it does not run or forget the handler when its library is unloaded.
        crate::sys::module::pin();
        // SAFETY: the handler cannot unwind, ignores its argument, and stays loaded.
        unsafe { on_exit(handler, std::ptr::null_mut()) };
    }
    #[cfg(not(all(target_env = "gnu", not(miri))))]
    let _never_called = handler;
}

/// Registers `handler` to run before all the application's exit handlers and static destructors.
/// Call it whenever a client is opened.
///
/// glibc's `exit` first runs the thread-local destructors of its thread. Only on the main thread do
/// they mean that the process ends, so nothing runs if another thread exits, or without glibc.
pub(crate) fn register_first(handler: extern "C" fn()) {
    let _first = FIRST_HANDLER.set(handler);
    #[cfg(all(target_env = "gnu", not(miri)))]
    main_thread::watch();
}

#[cfg(all(target_env = "gnu", not(miri)))]
mod main_thread {
    use std::cell::Cell;
    use std::ffi::{c_int, c_void};

    use crate::sys::weak::weak;
    use crate::sys::{module, os};

    /// An ELF constructor, for a process that opens its clients on other threads.
    // SAFETY: the section holds pointers to functions, and this one cannot unwind.
    #[unsafe(link_section = ".init_array")]
    #[used]
    static CONSTRUCTOR: extern "C" fn() = at_load;

    thread_local! {
        static IS_CHECKED: Cell<bool> = const { Cell::new(false) };
    }

    extern "C" fn at_load() {
        // The destructor would keep a plugin loaded that never opens a client.
        if module::is_permanent() {
            watch();
        }
    }

    /// Registers the thread-local destructor, if the caller is the main thread.
    pub(super) fn watch() {
        type Register = unsafe extern "C" fn(Destructor, *mut c_void, *const c_void) -> c_int;
        type Destructor = extern "C" fn(*mut c_void);
        if IS_CHECKED.replace(true) || os::thread_id() != u64::from(std::process::id()) {
            return;
        }

        // A linker takes only the referenced objects from a static library.
        let module = std::hint::black_box(&raw const CONSTRUCTOR).cast();
        if let Some(register) = weak!("__cxa_thread_atexit_impl", Register) {
            // SAFETY: the destructor cannot unwind, and glibc keeps the module with it loaded.
            unsafe { register(at_end, std::ptr::null_mut(), module) };
        }
    }

    extern "C" fn at_end(_: *mut c_void) {
        if let Some(handler) = super::FIRST_HANDLER.get() {
            handler();
        }
    }
}

/// Registers `handler` to run after all the application's exit handlers and destructors. Call it
/// once.
pub(crate) fn register_last(handler: extern "C" fn()) {
    // A linker takes only the referenced objects from a static library.
    std::hint::black_box([&FIRST_DESTRUCTOR, &LAST_DESTRUCTOR]);
    let _first = LAST_HANDLER.set(handler);
}

/// Enables the warning that [`warn_refused_after_exit`] prints. The exit handler calls this before
/// it stops the background threads, which normally issue warnings.
pub(crate) fn warn_of_late_records() {
    // Relaxed: publishes nothing.
    WARNS_OF_LATE_RECORDS.store(true, Ordering::Relaxed);
}

/// Prints a warning for the first record that is refused as closed during exit.
#[cold]
pub(crate) fn warn_refused_after_exit() {
    // Relaxed: only elects one thread.
    if WARNS_OF_LATE_RECORDS.swap(false, Ordering::Relaxed) {
        let _errno = errno::save();
        let _no_other_channel = stderr::write(
            b"logdrive: refused a record during exit (closed): the client is closed\n",
        );
    }
}
