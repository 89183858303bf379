//! One thread (`logdrive-idle`) that takes over the local outputs without records, so that their
//! own threads can end. An application may have a file for each of hundreds of tenants.
//!
//! It polls their rings and does their periodic work, so a log call never has to start a thread. An
//! output gets its threads back before anything is written to it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::pipeline::threads::Threads;
use crate::primitives::own_thread;
use crate::sys::process::per_process::PerProcess;
use crate::sys::sync::mutex::Mutex;
use crate::sys::thread::Thread;

/// Up to this many outputs keep their threads. A daemon may be forbidden to start any later.
const KEPT_MAX: usize = 2;
/// How often the thread looks for outputs that have become idle.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time that the thread gets to end. It may be blocked on a disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

static MEMBERS: PerProcess<Mutex<Members>> = PerProcess::new();

#[derive(Default)]
struct Members {
    outputs: Vec<Weak<Threads>>,
    thread: Option<Thread<()>>,
    /// The number of threads that have been told to end.
    ended: u64,
}

fn members() -> &'static Mutex<Members> {
    MEMBERS.get_or_init(Mutex::default)
}

/// Adds an output whose threads have started. The caller has blocked signals.
pub(crate) fn join(threads: &Arc<Threads>) {
    let mut members = members().lock();
    members.outputs.retain(|other| other.strong_count() > 0);
    members.outputs.push(Arc::downgrade(threads));

    if members.outputs.len() > KEPT_MAX && members.thread.is_none() {
        let ended = members.ended;
        // Without it, the outputs keep their threads.
        members.thread = own_thread::start("logdrive-idle", move || run(ended)).ok();
    }
}

/// Removes an output that is stopping, and ends the thread after the last one.
pub(crate) fn leave(threads: &Threads) {
    let mut members = members().lock();
    members.outputs.retain(|other| other.strong_count() > 0 && other.as_ptr() != threads);
    if !members.outputs.is_empty() {
        return;
    }

    let Some(thread) = members.thread.take() else { return };
    members.ended += 1;
    drop(members);
    thread.unpark();
    thread.join_within(STOP_TIMEOUT);
}

fn run(ended: u64) {
    let mut outputs = Vec::new();
    loop {
        let members = members().lock();
        if members.ended != ended {
            return;
        }
        outputs.clone_from(&members.outputs);
        drop(members);

        let mut pause = CHECK_INTERVAL;
        for threads in outputs.iter().filter_map(Weak::upgrade) {
            pause = pause.min(threads.poll_idle().unwrap_or(pause));
        }
        std::thread::park_timeout(pause);
    }
}
