//! One thing that is wrong with a process, as every warning and tool reports it.

use std::time::Duration;

use crate::stats::blocked::BlockedQueue;

/// The category of a [`Problem`], most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// The process no longer updates its statistics. Only other processes can see this.
    Silent,
    /// No server is reachable.
    Offline,
    /// The spool is nearly full.
    Full,
    /// The spool fell back to memory.
    NoDisk,
    /// A topic or partition cannot be delivered.
    Blocked,
    /// Servers respond with errors, or have recently rejected records.
    Errors,
    /// The backlog does not move, and no server says why.
    Stalled,
    /// Records were recently refused or dropped.
    Losing,
    /// A sidecar's source cannot work.
    Source,
    /// Records flow, but a margin is gone.
    Degraded,
    /// A crash or restart would lose records.
    Unsafe,
    /// The process left records behind. Only other processes can see this. It comes last because
    /// those records can wait, unlike the problems of a running process.
    Exited,
}

impl ProblemKind {
    /// Every kind.
    pub const ALL: [Self; 12] = [
        Self::Silent,
        Self::Offline,
        Self::Full,
        Self::NoDisk,
        Self::Blocked,
        Self::Errors,
        Self::Stalled,
        Self::Losing,
        Self::Source,
        Self::Degraded,
        Self::Unsafe,
        Self::Exited,
    ];

    /// The stable name in statistics files, JSON output and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Exited => "exited",
            Self::Silent => "silent",
            Self::Offline => "offline",
            Self::Full => "full",
            Self::NoDisk => "no_disk",
            Self::Blocked => "blocked",
            Self::Errors => "errors",
            Self::Stalled => "stalled",
            Self::Losing => "losing",
            Self::Source => "source",
            Self::Degraded => "degraded",
            Self::Unsafe => "unsafe",
        }
    }
}

/// A fault that affects delivery or durability.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// What is wrong.
    pub kind: ProblemKind,
    /// The cause, and the fix if one is known. May contain a server's text.
    pub message: String,
    /// For a problem that delays delivery, how long it has lasted. `None` for the others.
    pub delay: Option<Duration>,
    /// Set for [`ProblemKind::Blocked`].
    pub queue: Option<BlockedQueue>,
}

impl Problem {
    /// Creates a problem with its description.
    pub fn new(kind: ProblemKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), delay: None, queue: None }
    }

    pub(super) fn delaying(kind: ProblemKind, message: String, delay: Duration) -> Self {
        Self { delay: Some(delay), ..Self::new(kind, message) }
    }

    /// Describes a queue that cannot be delivered.
    pub fn blocked(queue: &BlockedQueue) -> Self {
        let message = format!("{queue}: {}", queue.cause);
        let problem = Self::delaying(ProblemKind::Blocked, message, queue.blocked_for);
        Self { queue: Some(queue.clone()), ..problem }
    }

    /// Returns the message with its consequence, for output that does not show the kind.
    pub fn sentence(&self) -> String {
        let Self { kind, message, delay, .. } = self;
        match (kind, delay) {
            (ProblemKind::Offline, _) => format!("destination unreachable: {message}"),
            (ProblemKind::Degraded, _) => format!("degraded: {message}"),
            (ProblemKind::Blocked, _) => format!("cannot deliver to {message}"),
            (ProblemKind::Errors | ProblemKind::Stalled, Some(_)) => {
                format!("cannot deliver: {message}")
            }
            _ => message.clone(),
        }
    }
}
