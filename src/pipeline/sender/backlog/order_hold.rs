//! Decides whether a queue may send while orphans that may have older records are being adopted.
//!
//! With `spool.order=strict`, nothing is sent to Kafka, HTTP or OTLP until the orphans found at
//! startup are known. HTTP and OTLP also wait while a later scan opens several orphans.

use std::time::Duration;

use crate::config::Settings;
use crate::pipeline::sender::options;
use crate::pipeline::shared::adoption_state::{AdoptionState, Phase};
use crate::primitives::ids::Moment;
use crate::storage::spool::QueueClass;

/// The hold on keyed records ends if the destination is reachable and has taken no record of an
/// orphan for this long. The batches in flight are then blocked, which must not stop other
/// partitions.
const STALLED_AFTER: Duration = Duration::from_secs(3);

/// How many records of orphans had been delivered at some time.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    pub(super) delivered: u64,
    pub(super) at: Moment,
}

/// The queues that wait for the orphans that existed at startup.
enum Held {
    All,
    /// An orphan cannot be opened, because every open spool has a batch in flight, which must be
    /// resent before the spool can be parked. Those batches and the records without keys are sent.
    Keyed(Progress),
    None,
}

pub(super) struct OrderHold {
    held: Held,
    /// The phase when the sender last took the adopted spools.
    phase: Phase,
    /// Whether the orphans of a later scan are sent only together. A store with a time window would
    /// refuse an older one after it has accepted a newer one.
    awaits_whole_scans: bool,
}

impl OrderHold {
    pub(super) fn new(settings: &Settings) -> Self {
        let keeps_order = options::keeps_order(settings);
        Self {
            held: if keeps_order { Held::All } else { Held::None },
            phase: Phase::Scanning,
            awaits_whole_scans: keeps_order && settings.target.scheme.is_serial,
        }
    }

    /// Returns whether a queue of this `class` may send.
    pub(super) fn may_send(&self, class: QueueClass, adoption: &AdoptionState) -> bool {
        let is_held = match self.held {
            Held::All => true,
            Held::Keyed(_) => class == QueueClass::Keyed,
            Held::None => false,
        };
        let awaits_orphans = self.awaits_whole_scans && adoption.expects_orphans();
        !is_held && !awaits_orphans
    }

    /// Returns whether the backlog has taken all orphans that existed at startup.
    pub(super) fn is_adoption_done(&self) -> bool {
        self.phase == Phase::Done
    }

    pub(super) fn has_predecessors(&self) -> bool {
        self.phase >= Phase::HasPredecessors
    }

    /// Call it before the adopted spools are taken, so that they include all those of `phase`.
    pub(super) fn on_phase(&mut self, phase: Phase) {
        self.phase = phase;
        let last_held = match self.held {
            Held::All => Phase::Scanning,
            Held::Keyed(_) | Held::None => Phase::HasPredecessors,
        };
        if phase > last_held {
            self.held = Held::None;
        }
    }

    /// Notes that an orphan waits to be opened, and that no open spool can be parked.
    pub(super) fn on_no_room(&mut self, progress: Progress) {
        if matches!(self.held, Held::All) {
            self.held = Held::Keyed(progress);
        }
    }

    /// Ends a hold on keyed records that has stalled. Returns when to call this again.
    pub(super) fn poll(&mut self, latest: Progress, is_online: bool) -> Option<Moment> {
        let Held::Keyed(progress) = &mut self.held else { return None };
        if !is_online || latest.delivered != progress.delivered {
            *progress = latest;
        }

        let end = progress.at.after(STALLED_AFTER);
        if latest.at >= end {
            self.held = Held::None;
        }
        Some(end)
    }
}
