//! Counts log calls with stale or null handles, and warns of them.
//!
//! A closed client has neither statistics nor a callback any more, so the counts are process-wide
//! and the warnings go to standard error.

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use logdrive_core::internals::bindings::client::AdapterApi;
use logdrive_core::internals::bindings::sys::{cancel, signal_stack, stderr};
use logdrive_core::{Client, Code};

use crate::children;

/// Holds the longest warning. It is on the stack, because the caller may be a signal handler.
const WARNING_BYTES_MAX: usize = 256;

static AFTER_CLOSE: Calls = Calls::new("logdrive: refused", "because the client was closed");
static AFTER_FREE: Calls = Calls::new(
    "logdrive: child loggers that were freed long ago have logged",
    "and may have lost their names and fields",
);
static WITHOUT_LOGGER: Calls = Calls::new(
    "logdrive: refused",
    "because the logger is null: it is unset, or its client or stream could not be opened",
);
static IS_SILENT: AtomicBool = AtomicBool::new(false);

/// The calls with one kind of stale handle, and the words around their number in a warning.
struct Calls {
    count: AtomicU64,
    before: &'static str,
    after: &'static str,
}

impl Calls {
    const fn new(before: &'static str, after: &'static str) -> Self {
        Self { count: AtomicU64::new(0), before, after }
    }

    /// Counts a call, and warns if the count is a power of ten.
    #[cold]
    fn add(&self) {
        // Relaxed: neither value publishes anything.
        let count = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        if 10_u64.pow(count.ilog10()) != count || IS_SILENT.load(Ordering::Relaxed) {
            return;
        }

        let _held = cancel::hold_off();
        let Self { before, after, .. } = self;
        let noun = if count == 1 { "record" } else { "records" };
        let mut buffer = [0; WARNING_BYTES_MAX];
        let mut rest = buffer.as_mut_slice();
        let _fits = writeln!(rest, "{before} {count} {noun} so far, {after}");

        let length = WARNING_BYTES_MAX - rest.len();
        let text = str::from_utf8(&buffer[..length]).unwrap_or_default();
        let _no_other_channel = stderr::write_within(text, Duration::ZERO);
    }
}

/// Applies the option `warnings` of a client that opens. The latest client decides, because a stale
/// handle no longer leads to its own.
pub(crate) fn follow_options(client: &Client) {
    let is_silent = !AdapterApi::of(client).options().warns;
    // Relaxed: publishes nothing.
    IS_SILENT.store(is_silent, Ordering::Relaxed);
}

/// Counts a log call that ended with `outcome` if its `handle` is stale, and otherwise tells the
/// table of child loggers that the handle is in use. `is_open` looks a handle up.
#[inline(always)]
pub(crate) fn check(handle: usize, outcome: Result<(), Code>, is_open: fn(usize) -> bool) {
    if outcome == Err(Code::Closed) {
        report_closed(handle, is_open);
    } else if handle == 0 {
        report_null();
    } else if children::is_child(handle) && outcome != Err(Code::InvalidArgument) {
        check_child(handle);
    }
}

// Not inlined, because every slow call inlines `check`, and only child loggers need this.
#[inline(never)]
fn check_child(handle: usize) {
    signal_stack::with_room(|| {
        if !children::note_use(handle) {
            AFTER_FREE.add();
        }
    });
}

#[cold]
fn report_null() {
    signal_stack::with_room(|| WITHOUT_LOGGER.add());
}

#[cold]
fn report_closed(handle: usize, is_open: fn(usize) -> bool) {
    signal_stack::with_room(|| {
        // A client that the exit has closed stays in the table, and has its own warning.
        if !is_open(handle) {
            AFTER_CLOSE.add();
        }
    });
}
