//! Decides how long a wait for delivery lasts. It does no I/O, and reads no clock.
//!
//! [`Limits::new`] gives the time limits of an [`Occasion`], by the first row that applies. *Stall*
//! limits the time without progress. With *errors*, a destination that reports errors gets only
//! [`RETRY_TIME`] without progress. An *extended* total is not over while the server has
//! acknowledged something within [`NETWORK_EXIT`], until the end has taken [`EXTENDED_END`] in all.
//!
//! | Occasion | If | Total | Stall | Errors |
//! |---|---|---|---|---|
//! | `Timeout` | | Its timeout | | |
//! | Any other | The exit has given up already | Zero | | |
//! | `Pause` | | Its timeout | | Yes |
//! | `Signal` | | Its timeout | [`SILENCE_TIME`] | Yes |
//! | `Termination` | | Its timeout, at most `close.deadline` | | Yes |
//! | `Close`, `Exit` | `close.deadline` is set | What the exit has left of it | | |
//! | `Close`, `Exit` | A person may read the output | | | Yes |
//! | Any other | The output is local | | [`LOCAL_STALL`] | Yes |
//! | `Exit` | | What it has left of [`NETWORK_EXIT`], extended | | In a child |
//! | `Close` | | `close.deadline`, extended | | |
//! | `Collection` | | `close.deadline` | | Yes |
//! | `Framework`, `Record`, `LastRecord` | | `close.deadline` | [`NETWORK_STALL`] | Yes |
//!
//! The wait for orphans has limits of its own, in `recovery::wait`. The stop of a pipeline and that
//! of a relay wait for their own records without these rules; their modules say why.
//!
//! While records are undelivered, [`Limits::decide`] follows the first row that applies:
//!
//! | Condition | Decision |
//! |---|---|
//! | The server is failing, and the heir's exit waits at least as long as this one would | Leave |
//! | The total time is over | Give up |
//! | A descendant has ended, and its records are undelivered | Wait |
//! | The destination has stalled | Give up |
//! | Otherwise | Wait |
//!
//! A process's *heir* is an ancestor that will deliver its records (see `recovery::heir`). The two
//! rows about other processes apply only when a client or its process ends. Without
//! `close.deadline`, a close asks no more of the heir than an exit does.
//!
//! A server is failing if it has acknowledged nothing for one of these times:
//!
//! | State | Time | Request in flight |
//! |---|---|---|
//! | *Down*: every attempt to connect fails | [`RETRY_TIME`] | None |
//! | Its last answer was a retriable error | [`REFUSAL_TIME`] | None |
//! | Any other | [`SILENCE_TIME`] | The heir repeats it, which may cause duplicates |

use std::time::Duration;

use crate::config::Settings;

#[cfg(test)]
mod tests;

/// A local output that writes nothing for this long is stalled.
const LOCAL_STALL: Duration = Duration::from_secs(5);
/// For a framework's flush, a server that acknowledges nothing for this long is stalled.
const NETWORK_STALL: Duration = Duration::from_millis(500);
/// The time that a failing destination gets to recover, for example by reconnecting.
pub(crate) const RETRY_TIME: Duration = Duration::from_millis(100);
/// The longest that a silent server delays the exit, unless `close.deadline` is set.
pub const NETWORK_EXIT: Duration = Duration::from_secs(2);
/// The longest that a server which keeps acknowledging delays the close and the exit together.
pub const EXTENDED_END: Duration = Duration::from_secs(30);
/// The time that a server which answers with errors gets to accept a retry.
const REFUSAL_TIME: Duration = Duration::from_secs(1);
/// The time that a slow server gets to answer. It ends just before a default exit would give up.
const SILENCE_TIME: Duration = NETWORK_EXIT.saturating_sub(RETRY_TIME);

/// The occasion of a wait, which determines its limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// The application has asked for a flush with this timeout.
    Timeout(Duration),
    /// A logging framework flushes its outputs, and holds up the others meanwhile.
    Framework,
    /// A log call, or a framework that flushes after each one, waits for the local outputs.
    Record,
    /// The same before the process probably dies, which should leave no undelivered records behind.
    LastRecord,
    /// The application pauses for at most this long, at a fork or between two runs.
    Pause(Duration),
    /// A signal handler waits for the local outputs for at most this long.
    Signal(Duration),
    /// A signal will kill the process after at most this long.
    Termination(Duration),
    /// The client closes without a deadline of its own.
    Close,
    /// A garbage collector closes the client, possibly in the middle of a request.
    Collection,
    /// The process exits. With `is_child`, its running parent has opened the client.
    Exit { is_child: bool },
}

impl Occasion {
    /// Returns whether the client or its process ends.
    pub(crate) fn is_end(self) -> bool {
        matches!(self, Self::Close | Self::Exit { .. } | Self::Termination(_))
    }
}

/// What the limits for a destination depend on, besides the occasion.
#[derive(Clone, Copy, Default)]
pub(crate) struct Circumstances {
    pub(crate) is_local: bool,
    /// Whether a person may read the output, who can pause for any time and can also interrupt the
    /// process.
    pub(crate) may_lead_to_pager: bool,
    pub(crate) close_deadline: Duration,
    pub(crate) is_close_deadline_set: bool,
    /// How much of its total the exit has used so far.
    pub(crate) exit_delay: Duration,
    /// How much of [`EXTENDED_END`] is used.
    pub(crate) end_delay: Duration,
    /// Whether the exit has given up on the destination, which then delays it no further.
    pub(crate) is_abandoned: bool,
}

impl Circumstances {
    /// Returns those of a destination whose exit has not begun, and that no person reads.
    pub(crate) fn of(settings: &Settings) -> Self {
        Self {
            is_local: settings.local.place.is_some(),
            close_deadline: settings.client.close_deadline,
            is_close_deadline_set: settings.client.is_close_deadline_set.0,
            ..Self::default()
        }
    }
}

/// When a wait for one destination gives up. `None` stands for no limit.
#[derive(Clone, Copy, Default)]
pub(crate) struct Limits {
    pub(crate) total: Option<Duration>,
    /// What replaces `total` while the server keeps acknowledging, if that is longer.
    pub(crate) extended: Duration,
    /// The limit on the time without progress.
    pub(crate) stall: Option<Duration>,
    /// Whether a destination that reports errors gets only [`RETRY_TIME`] without progress.
    pub(crate) heeds_errors: bool,
    /// How long the heir's exit must wait, if that is not `total`.
    pub(crate) heir_wait_min: Option<Duration>,
    /// See [`Occasion::is_end`].
    pub(crate) is_end: bool,
}

/// The state of a wait whose records are not delivered yet.
#[derive(Clone, Copy, Default)]
pub(crate) struct Progress {
    pub(crate) waited: Duration,
    pub(crate) stalled_for: Duration,
    /// Whether writes to the local output fail, or all servers are unreachable.
    pub(crate) is_failing: bool,
    /// Whether a server has answered with a retriable error, and no request is in flight.
    pub(crate) is_refused: bool,
    /// Whether some of the records are in no file, where an heir could find them.
    pub(crate) is_in_private_memory: bool,
}

/// What a process knows of its ancestors and descendants.
#[derive(Clone, Copy, Default)]
pub(crate) struct Relatives {
    /// How long the heir's exit will wait, if there is an heir.
    pub(crate) heir_wait: Option<Duration>,
    /// Whether records that a descendant has left are undelivered.
    pub(crate) has_inherited: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Wait,
    /// The heir delivers the records.
    Leave,
    /// The records stay in the spool for the next run.
    GiveUp,
}

impl Limits {
    /// Applies the module's first table.
    pub(crate) fn new(occasion: Occasion, of: &Circumstances) -> Self {
        let none = Self { is_end: occasion.is_end(), ..Self::default() };
        let total = |total| Self { total: Some(total), ..none };
        let extended = EXTENDED_END.saturating_sub(of.end_delay);

        match occasion {
            Occasion::Timeout(timeout) => total(timeout),
            _ if of.is_abandoned => total(Duration::ZERO),
            Occasion::Pause(timeout) => Self { heeds_errors: true, ..total(timeout) },
            // A blocked console thus delays only the first of many signals.
            Occasion::Signal(timeout) => {
                Self { stall: Some(SILENCE_TIME), heeds_errors: true, ..total(timeout) }
            }
            Occasion::Termination(timeout) => {
                Self { heeds_errors: true, ..total(timeout.min(of.close_deadline)) }
            }
            Occasion::Close | Occasion::Exit { .. } if of.is_close_deadline_set => {
                total(of.close_deadline.saturating_sub(of.exit_delay))
            }
            Occasion::Close | Occasion::Exit { .. } if of.may_lead_to_pager => {
                Self { heeds_errors: true, ..none }
            }
            _ if of.is_local => Self { stall: Some(LOCAL_STALL), heeds_errors: true, ..none },
            Occasion::Exit { is_child } => {
                let rest = NETWORK_EXIT.saturating_sub(of.exit_delay).min(extended);
                Self { extended, heeds_errors: is_child, heir_wait_min: Some(rest), ..total(rest) }
            }
            // A destructor closes the client of each C++ child that returns from `main`.
            Occasion::Close => Self {
                extended,
                heir_wait_min: Some(NETWORK_EXIT.min(of.close_deadline)),
                ..total(of.close_deadline)
            },
            Occasion::Collection => Self { heeds_errors: true, ..total(of.close_deadline) },
            Occasion::Framework | Occasion::Record | Occasion::LastRecord => {
                Self { stall: Some(NETWORK_STALL), heeds_errors: true, ..total(of.close_deadline) }
            }
        }
    }

    /// Returns the limits for a further wait, once `elapsed` of these is used.
    pub(crate) fn after(&self, elapsed: Duration) -> Self {
        let total = self.total.map(|total| total.saturating_sub(elapsed));
        Self { total, extended: self.extended.saturating_sub(elapsed), ..*self }
    }

    /// Returns the present limits, if the latest acknowledgement was `silent_for` ago.
    pub(crate) fn extend(&self, silent_for: Option<Duration>) -> Self {
        if silent_for.is_none_or(|silence| silence >= NETWORK_EXIT) {
            return *self;
        }
        Self { total: self.total.map(|total| total.max(self.extended)), ..*self }
    }

    /// Applies the module's second table.
    pub(crate) fn decide(&self, progress: Progress, relatives: Relatives) -> Decision {
        let heir_wait_min = self.heir_wait_min.or(self.total).unwrap_or(Duration::MAX);
        let is_heir_patient = relatives.heir_wait >= Some(heir_wait_min);
        let may_leave = self.is_end && is_heir_patient && !progress.is_in_private_memory;

        if may_leave && progress.is_server_failing() {
            Decision::Leave
        } else if self.total.is_some_and(|total| progress.waited >= total) {
            Decision::GiveUp
        } else if self.is_end && relatives.has_inherited {
            Decision::Wait
        } else if self.has_stalled(progress) {
            Decision::GiveUp
        } else {
            Decision::Wait
        }
    }

    /// Returns whether [`Limits::decide`] depends on the relatives, which are costly to look up.
    pub(crate) fn needs_relatives(&self, progress: Progress) -> bool {
        self.is_end && (progress.is_server_failing() || self.has_stalled(progress))
    }

    pub(crate) fn has_stalled(&self, progress: Progress) -> bool {
        let is_overdue = self.stall.is_some_and(|stall| progress.stalled_for >= stall);
        is_overdue || (self.heeds_errors && progress.is_down())
    }
}

impl Progress {
    pub(crate) fn is_down(self) -> bool {
        self.is_failing && self.stalled_for >= RETRY_TIME
    }

    fn is_server_failing(self) -> bool {
        let patience = if self.is_refused { REFUSAL_TIME } else { SILENCE_TIME };
        self.is_down() || self.stalled_for >= patience
    }
}
