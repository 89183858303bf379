//! Reads the control file for a client that has a logging framework, but no background threads yet.
//!
//! The framework discards disabled calls itself, so none of them would notice a lowered level
//! filter. A thread (`logdrive-watch`) polls the file instead, until the client's threads take
//! over. It has no connection and holds no lock that a forked child needs.
//!
//! After that, the batcher wakes it for the frameworks that may block.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::client::lifecycle::exit_flag;
use crate::client::lifecycle::owner::Owner;
use crate::primitives::{clock, own_thread};
use crate::sys::process::last_thread;
use crate::sys::process::per_process::PerProcess;
use crate::sys::signal::signals;
use crate::sys::sync::mutex::Mutex;
use crate::sys::thread::{self, Thread};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time that a thread gets to end. It may be starting the client's threads.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

static WATCHES: PerProcess<Mutex<Vec<Watch>>> = PerProcess::new();

struct Watch {
    client: Weak<dyn Owner>,
    is_stopped: Arc<AtomicBool>,
    thread: Thread<()>,
}

/// Makes the thread of `client` visit the frameworks, and starts it if necessary.
pub(super) fn wake(client: Weak<dyn Owner>) {
    let _blocked = signals::block_all();
    let mut watches = WATCHES.get_or_init(Mutex::default).lock();
    watches.retain(|watch| !watch.thread.is_finished());
    if let Some(watch) = watches.iter().find(|watch| watch.client.ptr_eq(&client)) {
        watch.thread.unpark();
        return;
    }
    if exit_flag::has_begun() {
        return;
    }

    let is_stopped = Arc::new(AtomicBool::new(false));
    let body = {
        let client = client.clone();
        let is_stopped = is_stopped.clone();
        move || run(&client, &is_stopped)
    };
    // Without the thread, the command reports that the process does not answer.
    if let Ok(thread) = thread::start("logdrive-watch", body) {
        watches.push(Watch { client, is_stopped, thread });
    }
}

fn run(client: &Weak<dyn Owner>, is_stopped: &AtomicBool) {
    own_thread::mark(true);

    let mut has_threads = false;
    loop {
        if has_threads {
            std::thread::park();
        } else {
            std::thread::park_timeout(POLL_INTERVAL);
        }

        let Some(client) = client.upgrade() else { return };
        // Relaxed: `unpark` publishes it.
        if is_stopped.load(Ordering::Relaxed) || client.is_closed() {
            return;
        }

        client.poll_control();
        last_thread::check(clock::monotonic_nanos());

        has_threads = client.has_threads();
        if has_threads && !client.has_blocking_framework() {
            return;
        }
        client.follow_frameworks(true);
    }
}

/// Ends the thread of `client`, or those of all clients.
pub(super) fn stop(client: Option<&Weak<dyn Owner>>) {
    let Some(watches) = WATCHES.get() else { return };
    let is_meant = |watch: &mut Watch| client.is_none_or(|client| watch.client.ptr_eq(client));
    let blocked = signals::block_all();
    let stopped = Vec::from_iter(watches.lock().extract_if(.., is_meant));
    drop(blocked);

    for watch in stopped {
        // Relaxed: see `run`.
        watch.is_stopped.store(true, Ordering::Relaxed);
        watch.thread.unpark();
        watch.thread.join_within(STOP_TIMEOUT);
    }
}
