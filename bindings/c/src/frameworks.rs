//! Passes temporary levels to the logging frameworks of C++, which filter before a sink sees a
//! call.
//!
//! A callback takes its framework's locks. So one runs at a time, and a fork waits for it. Every
//! wait is bounded, because the waiting thread may hold a lock that the callback needs.

use std::ffi::{CStr, c_char, c_void};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use logdrive_bindings::guard;
use logdrive_core::config::Directives;
use logdrive_core::internals::client::Inlet;
use logdrive_core::internals::client::levels::{Framework, Reach};
use logdrive_core::internals::record::directives::{Origin, Threshold};
use logdrive_core::internals::sys::sanitizers;
use logdrive_core::{Code, Logger};

use crate::arguments;
use crate::handles::{self, ClientHandle};

/// The severity in a logdrive_wanted that stands for none.
pub const LOGDRIVE_WANTED_NONE: i32 = 6;

const WAIT_STEP: Duration = Duration::from_millis(1);
const WAIT_STEPS_MAX: u32 = 2000;

/// The frameworks that have been added. It is `None` instead of empty, for leak checkers.
static HOSTS: ArcSwapOption<Vec<Arc<Host>>> = ArcSwapOption::const_empty();
/// The lock that a thread holds while it runs a callback or forks.
static IS_LOCKED: AtomicBool = AtomicBool::new(false);
static IS_LOCKED_FOR_FORK: AtomicBool = AtomicBool::new(false);
static HAS_FORK_HANDLERS: AtomicBool = AtomicBool::new(false);

/// The lowest severities that a client wants from a framework. Valid only during the callback.
#[repr(C)]
pub struct Wanted {
    /// The library's sizeof(logdrive_wanted). Do not read members beyond it.
    pub struct_size: u64,
    /// The level that `logdrive level` has set for all loggers.
    pub default_severity: i32,
    /// The lowest level that it has set, also in a rule.
    pub lowest_severity: i32,
    /// The level of the flight recorder.
    pub recorder_severity: i32,
    /// The lowest level in the client's own directives.
    pub own_severity: i32,
    /// For logdrive_wanted_for.
    pub rules: *const c_void,
}

/// Lowers a framework's levels, or restores them. Returns NULL, or a text that says which filter
/// still hides the temporary level. That text must stay valid until the next call. Must not throw.
pub type FollowCallback =
    Option<unsafe extern "C" fn(wanted: *const Wanted, user_data: *mut c_void) -> *const c_char>;

struct Host {
    callback: FollowCallback,
    /// The exposed address of the user data.
    user_data: usize,
    logger: AssertUnwindSafe<Logger>,
    is_removed: AtomicBool,
}

/// What `Wanted::rules` points to.
struct Rules<'a> {
    directives: &'a Directives,
    logger: &'a Logger,
}

impl Host {
    fn call(&self, directives: &Directives, recorder: Threshold) -> Reach {
        let rules = Rules { directives, logger: &self.logger };
        let lowest = Inlet::of(&self.logger).levels().directives().lowest();
        let wanted = Wanted {
            struct_size: size_of::<Wanted>() as u64,
            default_severity: number(directives.default_threshold()),
            lowest_severity: number(directives.lowest()),
            recorder_severity: number(Some(recorder)),
            own_severity: lowest.map_or(0, |it| it.number().into()),
            rules: (&raw const rules).cast(),
        };
        if !lock() {
            return Reach::Pending;
        }
        let mut reach = Reach::Complete;
        // Relaxed: the lock orders it.
        if let Some(callback) = self.callback.filter(|_| !self.is_removed.load(Ordering::Relaxed)) {
            let user_data = std::ptr::with_exposed_provenance_mut(self.user_data);
            let mut reason = std::ptr::null();
            // SAFETY: the function and its data are valid until they are removed.
            sanitizers::call_host(|| reason = unsafe { callback(&raw const wanted, user_data) });
            if !reason.is_null() {
                // SAFETY: the text is valid until the next call, which the lock prevents.
                reach = Reach::Hidden(unsafe { CStr::from_ptr(reason) }.to_string_lossy().into());
            }
        }
        unlock();
        reach
    }
}

impl Framework for Host {
    fn follow(&self, directives: &Directives) -> Reach {
        self.call(directives, Inlet::of(&self.logger).levels().recorder_threshold())
    }

    fn may_block(&self) -> bool {
        true
    }

    fn release(&self) {
        self.call(&Directives::default(), Threshold::OFF);
        remove(self.user_data);
    }
}

fn number(threshold: Option<Threshold>) -> i32 {
    threshold.map_or(LOGDRIVE_WANTED_NONE, |it| it.number().into())
}

/// Returns `false` if the holder has kept the lock for too long.
fn lock() -> bool {
    (0..WAIT_STEPS_MAX).any(|_| {
        // Acquire: pairs with `unlock`.
        let was_locked = IS_LOCKED.swap(true, Ordering::Acquire);
        if was_locked {
            std::thread::sleep(WAIT_STEP);
        }
        !was_locked
    })
}

fn unlock() {
    // Release: pairs with `lock`.
    IS_LOCKED.store(false, Ordering::Release);
}

extern "C" fn before_fork() {
    guard::value((), || {
        if lock() {
            // Relaxed, here and below: the lock orders it.
            IS_LOCKED_FOR_FORK.store(true, Ordering::Relaxed);
        }
    });
}

extern "C" fn in_parent() {
    guard::value((), || {
        // Relaxed: see `before_fork`.
        if IS_LOCKED_FOR_FORK.swap(false, Ordering::Relaxed) {
            unlock();
        }
    });
}

extern "C" fn in_child() {
    guard::value((), || {
        // Relaxed: see `before_fork`.
        IS_LOCKED_FOR_FORK.store(false, Ordering::Relaxed);
        unlock();
    });
}

fn change_hosts(change: impl Fn(&mut Vec<Arc<Host>>)) {
    HOSTS.rcu(|hosts| {
        let mut hosts = hosts.as_deref().cloned().unwrap_or_default();
        change(&mut hosts);
        (!hosts.is_empty()).then(|| Arc::new(hosts))
    });
}

/// Prevents further calls with `user_data`.
fn remove(user_data: usize) {
    change_hosts(|hosts| {
        for host in hosts.extract_if(.., |host| host.user_data == user_data) {
            // Relaxed: see `Host::call`.
            host.is_removed.store(true, Ordering::Relaxed);
        }
    });
}

/// Makes a logging framework follow `logdrive level` and the flight recorder. The sinks of the C++
/// headers call it.
///
/// `callback` runs during this call. A background thread then calls it at least once a second while
/// anything is wanted, and once more afterwards. The close of the client calls it a last time. No
/// two callbacks run at once, and none may call a function of this library but logdrive_wanted_for.
///
/// # Safety
/// `callback` and `user_data` can be used from any thread, until logdrive_remove_framework.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_add_framework(
    client: *mut ClientHandle,
    callback: FollowCallback,
    user_data: *mut c_void,
) -> i32 {
    guard::blocking(|| {
        callback.ok_or(Code::InvalidArgument)?;
        let logger = Logger::clone(&*handles::client(client)?);
        // Relaxed: the swap only elects one thread.
        if !HAS_FORK_HANDLERS.swap(true, Ordering::Relaxed) {
            // SAFETY: the handlers cannot unwind, and the C library forgets them at an unload.
            unsafe { libc::pthread_atfork(Some(before_fork), Some(in_parent), Some(in_child)) };
        }
        let host = Arc::new(Host {
            callback,
            user_data: user_data.expose_provenance(),
            logger: AssertUnwindSafe(logger.clone()),
            is_removed: AtomicBool::new(false),
        });
        change_hosts(|hosts| hosts.push(host.clone()));
        Inlet::of(&logger).levels().add_framework(&(host as Arc<dyn Framework>));
        Ok(())
    })
}

/// Ends the calls of the callbacks with this `user_data`, and waits for one that is running.
///
/// Returns LOGDRIVE_DEADLINE_EXCEEDED if one still runs after two seconds. Keep its data then.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_remove_framework(user_data: *mut c_void) -> i32 {
    guard::blocking(|| {
        remove(user_data.addr());
        lock().then(unlock).ok_or(Code::DeadlineExceeded)
    })
}

/// Returns the lowest severity that `logdrive level` wants from a framework's logger, or
/// LOGDRIVE_WANTED_NONE. A rule for a source file counts for every logger.
///
/// # Safety
/// `wanted` is the argument of the running callback, and `name` points to `length` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn logdrive_wanted_for(
    wanted: *const Wanted,
    name: *const c_char,
    length: usize,
) -> i32 {
    guard::value(LOGDRIVE_WANTED_NONE, || {
        let _exempt = sanitizers::exempt();
        // SAFETY: promised by the caller.
        let rules = unsafe { wanted.as_ref().and_then(|it| it.rules.cast::<Rules<'_>>().as_ref()) };
        // SAFETY: promised by the caller.
        let (Some(rules), Ok(name)) = (rules, unsafe { arguments::bytes(name, length) }) else {
            return LOGDRIVE_WANTED_NONE;
        };
        let origin = Origin { logger: name, ..Origin::default() };
        Inlet::of(rules.logger).levels().note_origin(origin);
        number(rules.directives.threshold(origin)).min(number(rules.directives.lowest_of_paths()))
    })
}
