//! Notices that a receiver has lost its directory, which can take whole runs and leave no gap.
//!
//! A directory is recognized by the times at which its receiver started. Retention keeps those,
//! whereas an address can pass to another receiver.

use std::ops::Range;

use logdrive::internals::cli::time::UtcMillis;

use crate::inspect::verification::MARGIN_MS;
use crate::inspect::verification::source::{Server, Status};

/// The most directories that are remembered although they are absent.
const ABSENT_MAX: usize = 1_024;

/// When the receiver of one directory was up.
#[derive(Clone)]
pub(crate) struct History {
    /// Its place in the source, which a replacement takes over.
    pub number: usize,
    pub name: String,
    pub uptime: Vec<Range<i64>>,
}

impl History {
    fn created_ms(&self) -> Option<i64> {
        self.uptime.first().map(|times| times.start)
    }

    /// The oldest times are discarded eventually, and a power failure can take the latest.
    fn continues(&self, earlier: &Self) -> bool {
        let mut known = earlier.uptime.first().into_iter().chain(earlier.uptime.last());
        known.any(|known| self.uptime.iter().any(|times| times.start == known.start))
    }
}

/// Returns the receivers that began with an empty directory after `since_ms`, and well after the
/// oldest one. They were either added or wiped.
pub(super) fn new_receivers(histories: &[History], since_ms: i64) -> Vec<String> {
    let oldest_ms = histories.iter().filter_map(History::created_ms).min().unwrap_or(since_ms);
    let new_ms = since_ms.max(oldest_ms.saturating_add(MARGIN_MS));

    let new = histories.iter().filter(|it| super::is_since(it.created_ms(), new_ms));
    new.map(|history| history.name.clone()).collect()
}

struct Seen {
    history: History,
    /// The time up to which it may have stored records.
    until_ms: i64,
    is_gone: bool,
}

/// The directories that were read, beginning with the most recent.
#[derive(Default)]
pub(super) struct Histories {
    seen: Vec<Seen>,
}

impl Histories {
    pub(super) fn update(&mut self, status: &Status, now_ms: i64) {
        let mut absent = std::mem::take(&mut self.seen);
        for history in status.histories.iter().filter(|it| !it.uptime.is_empty()) {
            if let Some(index) = absent.iter().position(|it| history.continues(&it.history)) {
                absent.remove(index);
            }
            self.seen.push(Seen { history: history.clone(), until_ms: now_ms, is_gone: false });
        }

        // A receiver that does not answer may still have them.
        for seen in absent.iter_mut().filter(|it| !it.is_gone && !status.is_partial()) {
            seen.is_gone = true;
            let successor = status.histories.iter().find(|it| it.number == seen.history.number);
            if let Some(successor) = successor {
                let started_ms = successor.created_ms().unwrap_or(now_ms);
                seen.until_ms = seen.until_ms.max(started_ms);
            }
        }

        absent.truncate(ABSENT_MAX);
        self.seen.extend(absent);
    }

    /// Gives a problem to each receiver that has lost what it stored from `since_ms` on.
    pub(super) fn report(&self, since_ms: i64, servers: &mut Vec<Server>) {
        for seen in self.seen.iter().filter(|it| it.is_gone && it.until_ms >= since_ms) {
            let name = &seen.history.name;
            let problem = format!("what it stored before {} is gone", UtcMillis(seen.until_ms));
            if let Some(server) = servers.iter_mut().find(|server| server.name == *name) {
                server.problem.get_or_insert(problem);
            } else {
                servers.push(Server { name: name.clone(), problem: Some(problem) });
            }
        }
    }
}
