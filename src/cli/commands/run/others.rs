//! Ends the other processes of a container, as the kernel would at the end of process 1. Their
//! rings become orphans, and their pipes end.

use std::fs;
use std::time::Duration;

use libc::{SIGKILL, SIGTERM, c_int, pid_t};

use super::events::Events;
use crate::sys::{child, forwarding};

/// How long they may take to obey SIGTERM. With `close.deadline`, it is within Docker's 10 s.
const TERM_TIMEOUT: Duration = Duration::from_secs(3);
/// How long to wait for those that have got SIGKILL. That may not have reached another user's.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// Passes on a stop request, which a shell dies of without forwarding it.
pub(super) fn terminate(events: &mut Events) {
    signal_all(SIGTERM);
    wait(events, TERM_TIMEOUT);
}

/// Returns whether any were left.
pub(super) fn kill(events: &mut Events) -> bool {
    let had_children = has_children();
    signal_all(SIGKILL);
    wait(events, KILL_TIMEOUT);
    had_children
}

/// Reaps them until all have ended, for at most `timeout`.
pub(super) fn wait(events: &mut Events, timeout: Duration) {
    events.wait_while(Some(timeout), |_| has_children());
}

/// Reaps the children that have ended, and returns whether any remain.
fn has_children() -> bool {
    while let Ok(change) = child::reap(child::ALL) {
        if change.is_none() {
            return true;
        }
    }
    false
}

fn signal_all(signal: c_int) {
    let _none_left = forwarding::send(child::ALL, signal);

    // That has skipped the processes that this one may not signal. The signal 0 only tests that.
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|it| it.file_name().to_str()?.parse::<pid_t>().ok());
    for pid in pids.filter(|pid| forwarding::send(*pid, 0).is_err()) {
        let _left_to_the_kernel = forwarding::send_to_any_user(pid, signal);
    }
}
