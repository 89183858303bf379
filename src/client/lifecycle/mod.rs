//! The life of a client, from opening to the end of the process. Every binding uses it.
//!
//! In each process, a client is in one of these states:
//!
//! ```text
//!                first record                 close
//! unstarted ------------------> running ----------------> closed
//!  ^  ^                          |  ^
//!  |  '--- in a forked child ----'  | a later record
//!  |                             |  |
//!  '-- opened lazily        exit v  |
//!                                ended
//! ```
//!
//! A change of user replaces the running pipeline with another.
//!
//! * `fork_chain` holds the state, and makes each transition.
//! * `process` is one running or ended pipeline, and `direct_writers` has its local outputs.
//! * `clients` lists the clients of this process.
//! * `exit` flushes and ends them when the process exits, in a signal handler through
//!   `exit_helper`. `exit_flag` says whether that has begun.
//! * `signals` flushes them at a fatal signal, and `daemon` before the first forks, which
//!   `fork_count` counts.
//! * `termination` ends their runs before SIGTERM, SIGHUP or SIGINT kills the process.
//! * `failure` ships the flight recorders at a panic or an exit with an error.
//! * `control_watch` reads the control file while a client with a framework has no threads.
//! * `closers` are the threads that close clients in the background.
//! * `owner` is all that these know of a client. Nothing here uses `logger` or `Client`.
//!
//! `pipeline::flush` decides how long each of these steps waits.

pub(crate) mod clients;
pub(crate) mod closers;
pub(crate) mod control_watch;
mod daemon;
mod direct_writers;
pub(crate) mod exit;
mod exit_flag;
mod exit_helper;
pub(crate) mod failure;
pub(crate) mod fork_chain;
mod fork_count;
pub(crate) mod owner;
pub(crate) mod process;
pub(crate) mod signals;
mod termination;
mod topics;

use std::sync::atomic::{AtomicU32, Ordering};

/// Increments `counter` unless it has reached `max`, and returns whether it has done so.
fn increment_up_to(counter: &AtomicU32, max: u32) -> bool {
    let increment = |count| (count < max).then_some(count + 1);
    // Relaxed: the count guards no other data.
    counter.try_update(Ordering::Relaxed, Ordering::Relaxed, increment).is_ok()
}
