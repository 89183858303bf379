//! Passes temporary levels to the logging frameworks of C++, which filter before a sink sees a
//! call.
//!
//! A callback takes its framework's locks. So one runs at a time, and a fork waits for it. Every
//! wait is bounded, because the waiting thread may hold a lock that the callback needs.

use std::ffi::{CStr, c_char, c_void};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use logdrive_bindings::guard;
use logdrive_core::config::Directives;
use logdrive_core::internals::bindings::client::levels::{Framework, Reach};
use logdrive_core::internals::bindings::client::{AdapterApi, level_rules};
use logdrive_core::internals::bindings::record::directives::{DirectivesExt, Origin, Threshold};
use logdrive_core::internals::bindings::sys::atomic_arc::AtomicArc;
use logdrive_core::internals::bindings::sys::sanitizers;
use logdrive_core::{Code, Logger};
use once_cell::race::OnceBox;

use crate::arguments;
use crate::handles::{self, ClientHandle};

/// The severity in a logdrive_wanted that stands for none.
pub const LOGDRIVE_WANTED_NONE: i32 = 6;

const WAIT_STEP: Duration = Duration::from_millis(1);
const WAIT_STEPS_MAX: u32 = 2000;

/// The key of a place without a framework.
const FREE: usize = usize::MAX;
/// The key of a place whose framework is being replaced.
const CLAIMED: usize = usize::MAX - 1;

/// The places of the frameworks. There are as many as the most that were added at one time.
static PLACES: OnceBox<Place> = OnceBox::new();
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

/// The owner of one framework. An exit handler removes that, perhaps in a signal handler that has
/// interrupted `malloc`. So a removal only changes the key, and the next user frees the framework.
struct Place {
    /// The address of the framework's user data, [`FREE`] or [`CLAIMED`].
    key: AtomicUsize,
    host: AtomicArc<Host>,
    next: OnceBox<Place>,
}

struct Host {
    callback: FollowCallback,
    /// The exposed address of the user data.
    user_data: usize,
    logger: AssertUnwindSafe<Logger>,
    place: AssertUnwindSafe<&'static Place>,
}

/// What `Wanted::rules` points to.
pub(crate) struct Rules<'a> {
    pub(crate) directives: &'a Directives,
    logger: &'a Logger,
}

impl Rules<'_> {
    /// Notes that the framework has this logger. `logdrive level` reports rules that match none.
    pub(crate) fn note_logger(&self, name: &[u8]) {
        let origin = Origin { logger: name, ..Origin::default() };
        AdapterApi::of(self.logger).levels().note_origin(origin);
    }
}

impl Place {
    /// Returns a place with the key [`CLAIMED`].
    fn claim() -> &'static Self {
        let mut link = &PLACES;
        loop {
            let Some(place) = link.get() else {
                let _set_by_another_thread = link.set(Box::new(Self {
                    key: AtomicUsize::new(FREE),
                    host: AtomicArc::empty(),
                    next: OnceBox::new(),
                }));
                continue;
            };
            if place.replace_key(FREE, CLAIMED) {
                return place;
            }
            link = &place.next;
        }
    }

    /// Returns `false` if the key was not `old`.
    fn replace_key(&self, old: usize, new: usize) -> bool {
        // SeqCst: a thread that sees a key also sees the host that was stored before it.
        self.key.compare_exchange(old, new, Ordering::SeqCst, Ordering::SeqCst).is_ok()
    }
}

impl Host {
    /// Returns `false` after the removal, also if the place and the user data are in use again.
    fn is_added(&self) -> bool {
        // SeqCst: see `Place::replace_key`.
        self.place.key.load(Ordering::SeqCst) == self.user_data
            && self.place.host.load().as_deref().is_some_and(|host| std::ptr::eq(host, self))
    }

    fn call(&self, directives: &Directives, recorder: Threshold) -> Reach {
        let rules = Rules { directives, logger: &self.logger };
        let lowest = AdapterApi::of(&self.logger).levels().directives().lowest();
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
        if let Some(callback) = self.callback.filter(|_| self.is_added()) {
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
        self.call(directives, AdapterApi::of(&self.logger).levels().recorder_threshold())
    }

    fn may_block(&self) -> bool {
        true
    }

    fn release(&self) {
        self.call(&Directives::default(), Threshold::OFF);
        if self.is_added() && self.place.replace_key(self.user_data, CLAIMED) {
            self.place.host.swap(None);
            self.place.replace_key(CLAIMED, FREE);
        }
    }
}

fn number(threshold: Option<Threshold>) -> i32 {
    threshold.map_or(LOGDRIVE_WANTED_NONE, |it| it.number().into())
}

/// Returns `false` if the holder has kept the lock for too long.
fn lock() -> bool {
    for _ in 0..WAIT_STEPS_MAX {
        // Acquire: pairs with `unlock`.
        let was_locked = IS_LOCKED.swap(true, Ordering::Acquire);
        if !was_locked {
            return true;
        }
        std::thread::sleep(WAIT_STEP);
    }
    false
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

/// Makes a logging framework follow `logdrive level` and the flight recorder. The sinks of the C++
/// headers call it.
///
/// `callback` runs during this call. A background thread then calls it at least once a second while
/// anything is wanted, and once more afterwards. The close of the client calls it a last time. No
/// two callbacks run at once, and none may call a function of this library but logdrive_wanted_for
/// and logdrive_decide_level.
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

        let place = Place::claim();
        let host = Arc::new(Host {
            callback,
            user_data: user_data.expose_provenance(),
            logger: AssertUnwindSafe(logger.clone()),
            place: AssertUnwindSafe(place),
        });
        place.host.swap(Some(host.clone()));
        place.replace_key(CLAIMED, host.user_data);

        AdapterApi::of(&logger).levels().add_framework(&(host as Arc<dyn Framework>));
        Ok(())
    })
}

/// Ends the calls of the callbacks with this `user_data`, and waits for one that is running.
///
/// Returns LOGDRIVE_DEADLINE_EXCEEDED if one still runs after two seconds. Keep its data then.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_remove_framework(user_data: *mut c_void) -> i32 {
    guard::blocking(|| {
        for place in std::iter::successors(PLACES.get(), |place| place.next.get()) {
            place.replace_key(user_data.addr(), FREE);
        }

        if !lock() {
            return Err(Code::DeadlineExceeded);
        }
        unlock();
        Ok(())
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

        rules.note_logger(name);
        level_rules::wanted_for(rules.directives, name).number().into()
    })
}
