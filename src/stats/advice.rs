//! The messages about lost and refused records, each with its remedy.

use crate::primitives::loss::DropReason;
use crate::ring::Refusal;
use crate::stats::Snapshot;
use crate::stats::delivery::{Delivery, FailureCause};
use crate::stats::health::{self, records};
use crate::stats::losses::{LossKind, LossReason, Losses, Scope};
use crate::stats::problem::{Problem, ProblemKind};

const SPOOL_FULL: &str = "the spool is full; raise spool.bytes_max";

/// Describes the losses of one destination.
pub(super) struct LossAdvice<'a> {
    pub stats: &'a Snapshot,
    pub losses: &'a Losses,
    pub delivery: &'a Delivery,
}

impl LossAdvice<'_> {
    /// Returns a message that `count` records were lost, and what to do about it.
    pub(super) fn describe(&self, kind: LossKind, count: u64) -> String {
        let advice =
            if kind.reason.is_rejection() { &self.rejection() } else { for_loss(kind.reason) };
        format!("{}: {advice}", dropped(kind, count))
    }

    pub(super) fn problem(&self, kind: LossKind, count: u64) -> Problem {
        match self.delivery.error_responses() {
            // The server's text comes first, because `top` cuts lines at the terminal's width.
            Some(error) if kind.reason.is_rejection() => {
                Problem::new(ProblemKind::Errors, format!("{error}; {}", dropped(kind, count)))
            }
            _ => Problem::new(ProblemKind::Losing, self.describe(kind, count)),
        }
    }

    fn rejection(&self) -> String {
        if let Some(failure) = self.delivery.failure(FailureCause::ClosedPipe) {
            return failure.message.clone();
        }

        let unsaved = self.stats.dead_letters_lost;
        let remedy = if unsaved == 0 {
            "see `logdrive spool --dead-letters`"
        } else if self.losses.dead_letters(unsaved) == 0 {
            "they are not saved, and cannot be replayed"
        } else {
            "`logdrive spool --dead-letters` has only some of the rejected records"
        };

        let error = self.delivery.error_responses().or_else(|| health::cause(&self.stats.sender));
        match error {
            Some(error) => format!("the destination rejected them; {remedy}; last error: {error}"),
            None => format!("the destination rejected them; {remedy}"),
        }
    }
}

/// Returns the cause of a loss, and what to do about it.
pub fn for_loss(reason: LossReason) -> &'static str {
    match reason {
        LossReason::Dropped(DropReason::Rejected | DropReason::TooLarge) => {
            "the destination rejected them; see `logdrive spool --dead-letters`"
        }
        LossReason::Dropped(DropReason::Quota | DropReason::InDoubt) => SPOOL_FULL,
        LossReason::Dropped(DropReason::Overflow) => {
            "syslog input found no buffer space; send it with RELP"
        }
        LossReason::Dropped(DropReason::Discarded) => "`logdrive drain --discard` was run",
        LossReason::Dropped(DropReason::Unreadable)
        | LossReason::Damaged
        | LossReason::RingTruncated => {
            "ring or spool files are damaged; check ring.dir and the disk"
        }
        LossReason::AtClose => "they were only in memory; check ring.dir and spool.dir",
        LossReason::Unknown => "the loss reports and `logdrive verify` name the cause",
    }
}

fn dropped(kind: LossKind, count: u64) -> String {
    let owner = match kind.scope {
        Scope::ThisRun => "",
        Scope::EarlierRun => " of an earlier run",
    };
    format!("dropped {}{owner} ({})", records(count), kind.reason.name())
}

/// Returns a message that `count` records were refused, and what to do about it.
pub(super) fn describe_refusals(reason: &str, count: u64) -> String {
    format!("refused {} ({reason}): {}", records(count), for_refusal(reason))
}

/// Returns the cause of a refusal, and what to do about it.
pub fn for_refusal(reason: &str) -> &'static str {
    match Refusal::ALL.into_iter().find(|refusal| refusal.name() == reason) {
        Some(Refusal::RingFull) => {
            "the ring buffers are full; raise ring.bytes_max or set ring.full=block"
        }
        Some(Refusal::TooLarge) => "raise record.bytes_max",
        Some(Refusal::Closed) => "the client is closed",
        Some(Refusal::Reentrant) => "they were logged from inside another log call",
        Some(Refusal::TooManyThreads) => "raise ring.threads_max",
        Some(Refusal::Invalid) => {
            "a call had an invalid argument or attribute name, or its formatter failed"
        }
        Some(Refusal::SpoolFull) => SPOOL_FULL,
        Some(Refusal::Starting) => {
            "the client was still starting, or could not create its files or threads"
        }
        // A sidecar's listeners have reasons of their own.
        None => "see the client's metrics",
    }
}
