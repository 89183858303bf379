//! Prepares for a process's first forks, with which it may become a daemon.
//!
//! The parent of a daemon leaves by `_exit`. Its last records would wait for recovery, and a child
//! that drops its privileges cannot read them at all. So they are flushed before the fork.

use std::panic::catch_unwind;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::client::lifecycle::{clients, fork_count};
use crate::primitives::{clock, own_thread};
use crate::sys::errno;
use crate::sys::fs::file;
use crate::sys::memory::sanitizers;
use crate::sys::process::fork;
use crate::sys::process::per_process::PerProcess;
use crate::sys::thread::cancel;

/// Later forks are taken to start workers or commands, and never wait.
const FORKS_MAX: u32 = 8;
/// The time for which all those forks together may wait.
const WAIT_TIME_MAX: Duration = Duration::from_secs(1);

static WAITED_NANOS: PerProcess<AtomicU64> = PerProcess::new();
/// This is not a `Once`, because a child that was forked during registration would block on it.
static HAS_HANDLER: AtomicBool = AtomicBool::new(false);

/// Makes this process flush its clients before its first forks.
pub(super) fn register() {
    fork_count::start();
    WAITED_NANOS.get_or_init(AtomicU64::default);
    // Relaxed: the swap only elects one thread.
    if !HAS_HANDLER.swap(true, Ordering::Relaxed) {
        fork::call_before_each(before_fork);
    }
}

extern "C" fn before_fork() {
    let Some(waited_nanos) = WAITED_NANOS.get() else { return };
    if !own_thread::is_ours() && fork_count::add(FORKS_MAX) {
        let _errno = errno::save();
        let _held = cancel::hold_off();
        let _exempt = sanitizers::exempt();
        let _reported_by_the_panic_hook = catch_unwind(|| flush(waited_nanos));
    }
}

fn flush(waited_nanos: &AtomicU64) {
    // The child of any other user can deliver the records for the network itself.
    let includes_network = file::effective_user() == 0;
    clients::for_each(|client| {
        let Some(process) = client.fork_chain().running() else { return };
        let Some(flusher) = process.flusher() else { return };

        let start = clock::monotonic_nanos();
        // Relaxed, both: the time only bounds a wait.
        let waited = Duration::from_nanos(waited_nanos.load(Ordering::Relaxed));
        flusher.flush_before_fork(includes_network, WAIT_TIME_MAX.saturating_sub(waited));
        waited_nanos.fetch_add(clock::monotonic_nanos() - start, Ordering::Relaxed);

        process.registry().arena().recorder().suspend_crash_report();
    });
}
