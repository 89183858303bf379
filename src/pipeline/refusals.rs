//! Generates records that report refused log calls, based on the counters in an arena.
//!
//! The arena also stores how many refusals the committed reports cover. After a crash, the process
//! that recovers the arena reports the rest.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::pipeline::context::DestinationContext;
use crate::primitives::ids::{InstanceId, Moment, StreamId};
use crate::primitives::loss;
use crate::primitives::refused::{self, Refused};
use crate::record::{Record, Severity};
use crate::ring::{Arena, Refusal, Slice};
use crate::stats::Counters;
use crate::stats::health::records;

/// The interval between reads of the refusal counters. A flush reads them too.
const INTERVAL: Duration = Duration::from_secs(1);
/// No periodic report of refused log calls is generated while this many such reports are
/// undelivered, so that they do not fill the spool in an outage. Reports carry running totals, so
/// the next one includes the calls that were refused meanwhile.
const PERIODIC_PENDING_MAX: usize = 64;
/// The hard limit on undelivered reports of refused log calls. A flush normally generates a report
/// even while periodic reports are suspended, but not once this limit is reached.
const PENDING_MAX: usize = 1_024;

/// Returns the reasons for refusing a log call that are reported to the destination. They are the
/// ones caused by a lack of capacity.
///
/// Invalid calls are left out for compatibility: a report is an extra record, which would break
/// existing programs that check how many records arrive. Calls after `close` cannot be reported.
fn reasons() -> impl Iterator<Item = Refusal> {
    [Refusal::RingFull, Refusal::TooManyThreads, Refusal::SpoolFull, Refusal::Starting].into_iter()
}

/// Appends an ERROR record to `slice` that reports refused log calls. `refused` says which instance
/// refused them, why, and how many in total. `reporter` is the instance whose spool will store the
/// record, and `ticks` is the record's timestamp.
fn push(slice: &mut Slice, refused: &Refused, reporter: InstanceId, ticks: u64) {
    let (Refused { instance, reason, total }, value) = (refused, refused.to_string());
    let records = records(*total);
    let body = format!("logdrive: {instance} has refused {records} in total ({reason})");
    slice.push(&Record {
        severity: Severity::Error,
        stream: StreamId(0),
        ticks,
        key: None,
        attributes: &[
            (loss::HEADER_NAME, &refused::loss_header(reporter)),
            (refused::HEADER_NAME, value.as_bytes()),
        ],
        body: body.as_bytes(),
    });
}

/// The refusals that a dead process did not report.
pub(super) struct Unreported {
    arena: Arc<Arena>,
    destination: usize,
    totals: Vec<(Refusal, u64)>,
    /// The number of refused log calls that no earlier report covers.
    pub(super) count: u64,
}

impl Unreported {
    pub(super) fn of(arena: &Arc<Arena>, destination: usize) -> Self {
        let (mut totals, mut count) = (Vec::new(), 0u64);
        for (reason, total) in reasons().map(|reason| (reason, arena.refused(reason))) {
            let new = total.saturating_sub(arena.progress(destination).reported_refusals(reason));
            totals.extend((new > 0).then_some((reason, total)));
            count = count.saturating_add(new);
        }
        Self { arena: arena.clone(), destination, totals, count }
    }

    /// Appends records to `slice` that report the log calls that the dead process refused, one for
    /// each reason. Once the reports are marked as committed, further calls append nothing.
    ///
    /// `reporter` is the instance whose spool will store the records, and `ticks` is their
    /// timestamp.
    pub(super) fn report(&self, slice: &mut Slice, reporter: InstanceId, ticks: u64) {
        for &(reason, total) in &self.totals {
            let (instance, reason) = (
                self.arena.destination_infos()[self.destination].instance,
                reason.name().to_owned(),
            );
            push(slice, &Refused { instance, reason, total }, reporter, ticks);
        }
    }

    pub(super) fn on_committed(&mut self) {
        for (reason, total) in self.totals.drain(..) {
            self.arena.progress(self.destination).store_reported_refusals(reason, total);
        }
    }
}

#[derive(Clone, Copy, Default)]
struct Count {
    /// The number of log calls that the current arena had refused for one reason, when its counter
    /// was last read.
    seen: u64,
    /// The number of refused log calls that previous arenas counted. The counter restarts at 0 when
    /// the arena is replaced, for example because its file was deleted.
    before: u64,
    is_due: bool,
}

/// Generates records that tell the destination how many log calls this process has refused.
///
/// The reports get a slice of their own, so that their record numbers are known in advance. In a
/// slice with other records, the encoder could change their order.
pub(super) struct Reporter {
    /// The original arena. Use [`Arena::current`], since it may have been replaced.
    arena: Arc<Arena>,
    destination: usize,
    counters: Arc<Counters>,
    counts: [Count; Refusal::ALL.len()],
    checked_at: Option<Moment>,
    /// The reports of refused log calls that are not in the spool yet. Each entry has the report's
    /// record number, the reason for the refusals, and how many calls the arena had refused for
    /// that reason when the report was made.
    uncommitted: VecDeque<(u64, Refusal, u64)>,
}

impl Reporter {
    pub(super) fn new(arena: Arc<Arena>, shared: &DestinationContext) -> Self {
        let (destination, counters) = (shared.destination, shared.counters.clone());
        let (counts, uncommitted) = Default::default();
        Self { arena, destination, counters, counts, checked_at: None, uncommitted }
    }

    /// Reads the arena's counters of refused log calls, and marks a report as due for each counter
    /// that has grown. It does so once per `INTERVAL`, or immediately if `is_flush` is set.
    ///
    /// The periodic reads stop once the client is closing. Closing only waits for the records up to
    /// its last flush, so a report made after that might stay undelivered.
    pub(super) fn poll(&mut self, now: Moment, is_flush: bool) {
        let arena = self.arena.current();
        let is_due = self.checked_at.is_none_or(|at| now.since(at) >= INTERVAL);
        if !is_flush && (!is_due || arena.is_closed()) {
            return;
        }
        self.checked_at = Some(now);
        let mut reports = self.counters.refusal_reports.lock();
        if reports.pending.len() >= if is_flush { PENDING_MAX } else { PERIODIC_PENDING_MAX } {
            return;
        }
        for reason in reports.to_repeat.drain(..) {
            self.counts[reason].is_due = true;
        }
        for reason in reasons() {
            let (count, seen) = (&mut self.counts[reason as usize], arena.refused(reason));
            if seen < count.seen {
                count.before = count.before.saturating_add(std::mem::take(&mut count.seen));
            }
            let reported = arena.progress(self.destination).reported_refusals(reason);
            count.is_due |= seen > count.seen.max(reported);
            count.seen = seen;
        }
    }

    pub(super) fn is_due(&self) -> bool {
        self.counts.iter().any(|count| count.is_due)
    }

    /// Appends a report to `slice` for each reason for which log calls were refused since the last
    /// report. `slice` must be empty, and its first record will get the record number
    /// `first_record`.
    pub(super) fn report(&mut self, slice: &mut Slice, first_record: u64, ticks: u64, now: Moment) {
        let instance = self.arena.destination_infos()[self.destination].instance;
        let mut reports = self.counters.refusal_reports.lock();
        for (reason, count) in Refusal::ALL.into_iter().zip(&mut self.counts) {
            if std::mem::take(&mut count.is_due) {
                let number = first_record + u64::from(slice.records());
                reports.pending.insert(number, reason as usize);
                self.uncommitted.push_back((number, reason, count.seen));
                let (reason, total) =
                    (reason.name().into(), count.before.saturating_add(count.seen));
                push(slice, &Refused { instance, reason, total }, instance, ticks);
            }
        }
        self.checked_at = Some(now);
    }

    /// Notes that all records with a number below `next_record` are now in the spool. Returns how
    /// many of the newly committed records are reports of refused log calls.
    ///
    /// The closure `is_in_file` tells whether the spool is writing to its files, as opposed to
    /// memory. Only then are the refusals marked as reported in the arena. A report in memory would
    /// be lost in a crash, so recovery must be able to repeat it.
    pub(super) fn on_committed(&mut self, next_record: u64, is_in_file: impl Fn() -> bool) -> u64 {
        let count = self.uncommitted.partition_point(|(number, ..)| *number < next_record);
        for (_, reason, total) in self.uncommitted.drain(..count).filter(|_| is_in_file()) {
            self.arena.current().progress(self.destination).store_reported_refusals(reason, total);
        }
        count as u64
    }
}
