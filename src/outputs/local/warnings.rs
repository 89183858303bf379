//! The faults of a log file that do not stop its lines, on their way to the application.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::primitives::clock;
use crate::primitives::ids::Moment;
use crate::sys::sync::mutex::Mutex;

/// The minimum time between two warnings of the same fault.
const INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    NoRedoLog,
    NotReopened,
    NotRotated,
    PatternTaken,
    NotDeleted,
    NotCompressed,
}

/// A handle to the pending warnings of one output. It holds at most one for each [`Fault`].
#[derive(Clone, Default)]
pub(super) struct FileWarnings(Arc<Mutex<Vec<Entry>>>);

struct Entry {
    fault: Fault,
    warned_at: Moment,
    pending: Option<String>,
}

impl Fault {
    fn consequence(self) -> &'static str {
        match self {
            Self::NoRedoLog => "the file is not rotated, and a crash can repeat its last lines",
            Self::NotReopened => "writing to the file that had this name before",
            Self::NotRotated => "appending to it, and trying again later",
            Self::PatternTaken => "rotated files stay beside the log meanwhile",
            Self::NotDeleted | Self::NotCompressed => "trying again later",
        }
    }
}

impl FileWarnings {
    /// Queues a warning, unless there was a recent one for this fault. The lack of a redo log is a
    /// property of the set-up, and is reported only once.
    pub(super) fn add(&self, fault: Fault, error: &io::Error) {
        let now = Moment(clock::monotonic_nanos());
        let mut entries = self.0.lock();
        if fault != Fault::NoRedoLog {
            entries.retain(|it| it.fault != fault || now.since(it.warned_at) < INTERVAL);
        }
        if entries.iter().all(|entry| entry.fault != fault) {
            let message = format!("{error}; {}", fault.consequence());
            entries.push(Entry { fault, warned_at: now, pending: Some(message) });
        }
    }

    pub(super) fn take(&self) -> Vec<String> {
        self.0.lock().iter_mut().filter_map(|entry| entry.pending.take()).collect()
    }
}
