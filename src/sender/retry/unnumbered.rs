//! The retry policy for batches without sequence numbers, whose records can be resolved
//! individually.
//!
//! A failure pauses one queue on one server. If that server has accepted other batches of the queue
//! since, only the failed batch backs off. Acknowledged records are not sent again.
//!
//! Batches for logdrive receivers have sequence numbers, but use the same backoff rules through
//! `Evaluation::of_numbered`.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::outputs::session::{
    Answer, Fault, ItemError, ItemFault, Rejected, Retriable, RetryAfter, RetryHint, Scope,
};
use crate::primitives::ids::Moment;
use crate::sender::retry::bisection::Bisection;
use crate::sender::retry::breakers::{Attempt, Breakers, FailureKind};
use crate::sender::selection::Selection;
use crate::spool::{DropReason, QueueKey};

/// A relay passes at most this many consecutive rejections back to the clients that sent the
/// batches. After that, a wrong configuration is more likely than invalid records, so the relay
/// keeps the batches and retries them itself.
const RETURNED_FAILURES_MAX: u32 = 16;
/// The number of documents in a row that an Elasticsearch index may reject before the index is
/// blamed instead of the documents. Further rejected documents are then retried, not dropped.
///
/// Only documents that were already simplified count: their attributes were merged into one string
/// field, which any sound index mapping accepts.
const REJECTED_IN_A_ROW_MAX: usize = 1_000;
/// The number of bulk responses that may report an error of unknown cause for a record before it is
/// dropped as invalid. A response counts only if the index accepts other records.
const ITEM_STRIKES_MAX: u32 = 10;

/// The parameters of the search for a record that may have caused a failure.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Search {
    /// How often a failed request is retried as it is, before it is split into smaller requests to
    /// find an invalid record.
    plain_retries: u32,
    /// The number of parts that a failed request is divided into.
    parts: usize,
    /// The number of failures after which a record is dropped as invalid. A failure counts only if
    /// the request held no other record, and the server accepts other requests.
    strikes: u8,
}

/// How to search for the invalid record after the server has rejected a request as invalid: split
/// the request at once, and drop a record after few failures.
///
/// Some servers keep the valid records of a rejected request, so each retry duplicates them. A
/// split into many parts isolates the invalid record in fewer retries, and so causes fewer
/// duplicates.
const INVALID: Search = Search { plain_retries: 0, parts: 8, strikes: 2 };
/// How to search for an invalid record after a server error or a lost connection. Such errors are
/// usually unrelated to the records, so the request is first retried unchanged, and more failures
/// are needed to blame a record.
const ERROR: Search = Search { plain_retries: 1, parts: 4, strikes: 8 };

/// The retry policy's state for one batch.
#[derive(Default)]
pub(crate) struct RetryHistory {
    /// Whether the latest attempt was a probe: a test of whether the server has recovered, sent
    /// while a circuit breaker pauses the queue.
    pub(crate) is_probe: bool,
    /// Whether the server has accepted the latest attempt, which may have carried only some of the
    /// batch's records.
    pub(crate) was_accepted: bool,
    /// The maximum number of batches in a request that includes this batch. It is lowered to find
    /// the cause of a rejected request.
    pub(crate) batches_max: Option<usize>,
    bisection: Option<Bisection>,
    failures: u32,
    /// How often this batch has failed as the only batch in its request, with an error that one of
    /// its records may have caused.
    lone_failures: u32,
    /// The number of responses that have reported an error of unknown cause for some records of
    /// this batch, while the server accepted other records. At [`ITEM_STRIKES_MAX`], the failing
    /// records are dropped.
    item_strikes: u32,
    /// The number of the sender's latest send attempt at the time when this batch first failed. If
    /// an attempt with a higher number succeeds, the server works and the problem is specific to
    /// this batch.
    first_failed_after: Option<u64>,
}

impl RetryHistory {
    pub(crate) fn is_bisecting(&self) -> bool {
        self.bisection.is_some()
    }

    /// Starts to send the batch in parts and to track the outcome of each record. The next attempt
    /// sends 1/`parts` of the records, or all of them if `is_divisible` is false.
    pub(crate) fn start_bisection(
        &mut self,
        records: &Selection,
        is_divisible: bool,
        parts: usize,
    ) {
        let mut bisection = Bisection::new(records.records(), is_divisible);
        if parts > 1 {
            bisection.narrow(parts);
        }
        self.bisection = Some(bisection);
    }

    /// Returns the numbers of the records that the next attempt sends, or `None` if it simply sends
    /// the whole batch. If `is_sample` is set, only one record is chosen where possible.
    ///
    /// The returned flag is true if the records' attributes must be merged into one string field,
    /// because the index has rejected their names or types.
    pub(crate) fn select(&mut self, is_sample: bool) -> Option<(Vec<u64>, bool)> {
        let bisection = self.bisection.as_mut()?;
        bisection.select(is_sample);
        Some((bisection.selected_records(), bisection.flattens()))
    }
}

/// The result of evaluating one attempt to send a batch. Records that are neither delivered nor
/// rejected are sent again.
#[derive(Default)]
pub(crate) struct AttemptOutcome {
    /// Whether the server has processed the request.
    pub(crate) is_acknowledged: bool,
    /// Whether all records of the batch are delivered.
    pub(crate) is_complete: bool,
    /// The delivered records, in ascending order.
    pub(crate) delivered: Vec<u64>,
    /// The server's reason for each rejected record, by record number.
    pub(crate) rejected: BTreeMap<u64, String>,
    /// The numbers of the records to count as rejected if the server reports how many it has
    /// rejected, but not which. That many records are taken from the end of the attempt, so that
    /// the totals are right.
    pub(crate) unnamed: Vec<u64>,
    /// Why the rejected records are dropped, and whether they are known to be at fault. The flag is
    /// false if the server has been failing repeatedly, and so may be at fault itself.
    pub(crate) rejection: Option<(DropReason, bool)>,
    /// The delay before this batch is retried. It does not affect the other batches of the queue.
    pub(crate) pause: Duration,
    /// The additional waiting time that the server has requested with `Retry-After`, for the
    /// statistics.
    pub(crate) throttled: Duration,
    pub(crate) is_overloaded: bool,
    /// Whether the batch must be sent again in a request with fewer batches.
    pub(crate) is_regrouped: bool,
    /// Whether the batch itself is too large for the server.
    pub(crate) is_too_large: bool,
}

/// The inputs and state for deciding the outcome of one attempt to send a batch.
pub(crate) struct Evaluation<'a> {
    pub(crate) now: Moment,
    pub(crate) wall_ms: i64,
    pub(crate) breakers: &'a mut Breakers,
    pub(crate) selection: &'a Selection,
    pub(crate) history: &'a mut RetryHistory,
    pub(crate) attempt: Attempt,
    /// The number of batches in the request, which share its outcome.
    pub(crate) batches: usize,
    pub(crate) is_divisible: bool,
    pub(crate) is_returned: bool,
    pub(crate) outcome: AttemptOutcome,
}

impl<'a> Evaluation<'a> {
    pub(crate) fn of_answer(mut self, answer: Answer) -> AttemptOutcome {
        match answer {
            Answer::Delivered(_) | Answer::Written if self.history.bisection.is_none() => {
                self.accept();
                self.outcome.is_complete = true;
            }
            Answer::Delivered(_) | Answer::Written => self.itemize(&[]),
            Answer::Itemized(errors) => self.itemize(&errors),
            Answer::Partial { rejected, .. } => {
                self.itemize(&[]);
                let delivered = self.outcome.delivered.len().saturating_sub(rejected as usize);
                self.outcome.unnamed = self.outcome.delivered.split_off(delivered);
            }
            Answer::Retriable(retriable) if retriable.hint == RetryHint::Unknown => {
                self.search(ERROR, &retriable.reason);
                self.honour_retry_after(&retriable);
            }
            Answer::Retriable(retriable) => self.back_off_after(&retriable),
            Answer::Rejected(rejected) => self.handle_rejection(&rejected),
            Answer::Regroup(batches_max) => self.regroup(batches_max),
            Answer::Renumber(_) => {}
        }
        self.outcome
    }

    /// Evaluates an attempt whose connection closed without a response.
    pub(crate) fn of_loss(mut self, reason: &str) -> AttemptOutcome {
        self.search(ERROR, reason);
        self.outcome
    }

    /// Updates the circuit breakers after the response to a batch with sequence numbers. The result
    /// only says how long to wait before a retry, and whether the server is overloaded. What
    /// happens to the records is left to [`decide`](super::decide).
    pub(crate) fn of_numbered(mut self, answer: &Answer) -> AttemptOutcome {
        match answer {
            Answer::Retriable(retriable) => self.back_off_after(retriable),
            _ => self.breakers.record_success(self.now, self.queue(), self.attempt),
        }
        self.outcome
    }

    fn queue(&self) -> &'a QueueKey {
        &self.selection.queue
    }

    fn bisection(&mut self) -> &mut Bisection {
        let new = || Bisection::new(self.selection.records(), self.is_divisible);
        self.history.bisection.get_or_insert_with(new)
    }

    fn is_paused(&self) -> bool {
        self.breakers.is_paused(self.queue(), self.attempt.server)
    }

    fn record_failure(&mut self, kind: FailureKind) {
        self.breakers.record_failure(self.now, self.queue(), self.attempt, kind);
    }

    /// Whether the server works for the failing batch's queue in general. It does if it has
    /// accepted an attempt of that queue that started after the batch's first failure.
    fn others_succeed(&mut self) -> bool {
        let since = *self.history.first_failed_after.get_or_insert(self.breakers.attempts());
        self.breakers.accepted(self.queue(), self.attempt.server) > since
    }

    /// Marks the attempt as acknowledged, and reports the success to the circuit breakers. If the
    /// same records have failed before, it also reports that failure as transient.
    fn accept(&mut self) {
        (self.outcome.is_acknowledged, self.history.was_accepted) = (true, true);
        self.breakers.record_success(self.now, self.queue(), self.attempt);
        let was_transient = match &mut self.history.bisection {
            Some(bisection) => bisection.record_success(),
            None => self.history.lone_failures > 0,
        };
        if was_transient {
            self.breakers.record_transient();
        }
    }

    /// Records a failure and returns the delay before this batch is retried. If other batches of
    /// the queue succeed, only this batch backs off. Otherwise the failure counts against the
    /// queue's circuit breaker, and the delay is zero.
    fn back_off(&mut self, kind: FailureKind) -> Duration {
        self.history.failures += 1;
        self.breakers.is_failing = true;
        let others_succeed = self.others_succeed();
        if self.history.is_probe || !others_succeed {
            self.record_failure(kind);
        }
        if others_succeed {
            self.breakers.backoff(self.history.failures - 1)
        } else {
            Duration::ZERO
        }
    }

    fn back_off_after(&mut self, retriable: &Retriable) {
        self.outcome.is_overloaded = retriable.hint == RetryHint::Throttled;
        self.outcome.pause = self.back_off(FailureKind::Unavailable);
        self.honour_retry_after(retriable);
    }

    fn honour_retry_after(&mut self, retriable: &Retriable) {
        let delay = match retriable.retry_after {
            None => return,
            Some(RetryAfter::Delay(delay)) => delay,
            Some(RetryAfter::UnixTime(time)) => {
                time.saturating_sub(Duration::from_millis(self.wall_ms.unsigned_abs()))
            }
        };
        let (queue, server) = (self.queue(), self.attempt.server);
        // A queue that stays over its own limit must not keep the whole server paused.
        let is_repeated = self.breakers.failures(queue, server) > 1 && self.is_paused();
        self.outcome.throttled = match retriable.scope == Scope::Topic && is_repeated {
            true => self.breakers.delay_probe(self.now, queue, server, delay),
            false => self.breakers.throttle(self.now, server, delay),
        };
    }

    fn limit_requests(&mut self, batches_max: usize) {
        self.history.batches_max = self.history.batches_max.into_iter().chain([batches_max]).min();
    }

    fn regroup(&mut self, batches_max: usize) {
        self.limit_requests(batches_max);
        self.outcome.is_regrouped = true;
    }

    /// Marks the records of the current attempt as rejected, so that they are dropped. `is_proven`
    /// means that they are known to be at fault, rather than the server. Otherwise they are dropped
    /// only if their dead letters can be written.
    fn reject_selected(&mut self, message: &str, reason: DropReason, is_proven: bool) {
        for index in self.bisection().selected.clone() {
            let record = self.bisection().resolve(index);
            self.outcome.rejected.insert(record, message.to_owned());
        }
        self.outcome.rejection = Some((reason, is_proven));
    }

    fn handle_rejection(&mut self, rejected: &Rejected) {
        let failures = self.breakers.failures(self.queue(), self.attempt.server);
        let (is_probe, message) = (self.history.is_probe, &rejected.reason);
        match rejected.fault {
            Fault::Checksum => self.reject_selected(message, DropReason::Rejected, true),
            Fault::Unretriable => {
                self.record_failure(FailureKind::Unretriable);
                if is_probe && self.breakers.is_flowing(self.queue()) {
                    // Another server accepts this queue, so the record is retried there.
                    return;
                }
                self.breakers.enter_slow_start(self.queue());
                if !self.is_returned || failures < RETURNED_FAILURES_MAX {
                    self.reject_selected(message, DropReason::Rejected, failures == 0);
                }
            }
            Fault::Size if self.batches > 1 => self.regroup(self.batches / 2),
            // A server that calls every single record too large is misconfigured.
            Fault::Size if !is_probe => {
                self.outcome.is_too_large = self.bisection().narrow(2);
                if !self.outcome.is_too_large {
                    self.record_failure(FailureKind::Suspect);
                    self.reject_selected(message, DropReason::TooLarge, true);
                }
            }
            fault if self.is_returned && self.batches == 1 && failures < RETURNED_FAILURES_MAX => {
                let reason =
                    if fault == Fault::Size { DropReason::TooLarge } else { DropReason::Rejected };
                self.record_failure(FailureKind::Suspect);
                self.reject_selected(message, reason, true);
            }
            _invalid => self.search(INVALID, message),
        }
    }

    /// Handles a failure that an invalid record may have caused, by making later attempts smaller:
    /// first fewer batches per request, then fewer records of this batch, until one record fails
    /// alone. `search` says how soon and into how many parts to split, and `reason` is the server's
    /// error message.
    fn search(&mut self, search: Search, reason: &str) {
        if self.history.failures >= search.plain_retries {
            self.limit_requests(self.batches.div_ceil(search.parts));
        }
        self.history.lone_failures += u32::from(self.batches == 1);
        let divides = self.batches == 1 && self.history.lone_failures > search.plain_retries;
        let attempts = self.breakers.attempts();
        if divides && self.bisection().record_failure(search.parts, attempts) {
            return self.handle_suspect(search, reason);
        }
        // The next attempt is smaller, so the batch itself need not wait.
        self.back_off(FailureKind::Suspect);
    }

    /// Handles a record that has failed again when sent alone. The failure counts against the
    /// record only if the server accepts other records. After `search.strikes` such failures, or
    /// more if the servers have been unreliable, the record is dropped. Until then, it is retried.
    fn handle_suspect(&mut self, search: Search, reason: &str) {
        self.breakers.is_failing = true;
        let is_paused = self.is_paused();
        if is_paused {
            self.record_failure(FailureKind::Suspect);
        }
        let accepted = self.breakers.accepted(self.queue(), self.attempt.server);
        let is_erratic = self.breakers.is_erratic();
        let (ends_round, suspicion) = (self.bisection().ends_round(), self.bisection().suspicion());
        if is_paused || accepted <= suspicion.since || is_erratic && search == ERROR {
            let failures = suspicion.failures;
            self.outcome.pause = self.breakers.backoff(failures.into());
            return;
        }
        suspicion.strikes += 1;
        if is_erratic {
            // A stray success during an outage proves little.
            suspicion.since = accepted;
        }
        let (strikes, search) = (suspicion.strikes, if is_erratic { ERROR } else { search });
        if strikes >= search.strikes {
            self.reject_selected(reason, DropReason::Rejected, true);
        } else if search == ERROR && ends_round {
            self.outcome.pause = self.breakers.backoff(strikes.into());
        }
    }

    /// Applies the per-record results of a response. Records without an error count as delivered.
    fn itemize(&mut self, errors: &[ItemError]) {
        let (flattens, selected) = (self.bisection().flattens(), self.bisection().selected.clone());
        if errors.len() < selected.len() {
            self.accept();
            self.history.first_failed_after = Some(0);
        }
        let others_succeed = self.others_succeed() && !self.is_paused();
        let (now, server) = (self.now, self.attempt.server);
        let fits_none = flattens
            && !others_succeed
            && self.breakers.record_rejected(now, self.queue(), server, errors.len())
                > REJECTED_IN_A_ROW_MAX;
        let fault_of = |error: &ItemError| match error.fault {
            ItemFault::Mapping if fits_none => ItemFault::Unknown,
            ItemFault::FieldLimit if flattens => ItemFault::Unknown,
            ItemFault::FieldLimit => ItemFault::Mapping,
            fault => fault,
        };
        let worst = errors.iter().max_by_key(|error| fault_of(error));
        let is_strike = others_succeed && worst.map(fault_of) == Some(ItemFault::Unknown);
        self.history.item_strikes += u32::from(is_strike);
        let is_proven = is_strike && self.history.item_strikes >= ITEM_STRIKES_MAX;
        let (mut kept, mut errors) = (0, errors.iter().peekable());
        for (position, index) in (0..).zip(selected.iter().copied()) {
            let own = errors.next_if(|error| error.index == position);
            let bisection = self.bisection();
            match (if bisection.is_divisible { own } else { worst }).map(|it| (fault_of(it), it)) {
                None => {
                    let record = bisection.resolve(index);
                    self.outcome.delivered.push(record);
                }
                Some((ItemFault::Mapping, _)) if !flattens => bisection.flatten(index),
                Some((fault, error))
                    if fault == ItemFault::Mapping || fault == ItemFault::Unknown && is_proven =>
                {
                    let record = bisection.resolve(index);
                    self.outcome.rejected.insert(record, error.reason.clone());
                }
                Some(_) => kept += 1,
            }
        }
        self.outcome.rejection = Some((DropReason::Rejected, true));
        let has_progressed = kept < selected.len();
        if has_progressed {
            (self.history.failures, self.outcome.is_acknowledged) = (1, true);
        }
        let Some(worst) = worst.map(fault_of).filter(|_| kept > 0) else { return };
        self.outcome.is_overloaded = worst == ItemFault::Overloaded;
        self.outcome.pause = match worst {
            _ if has_progressed => self.breakers.backoff(1),
            ItemFault::Unknown => self.back_off(FailureKind::Suspect),
            _ => self.back_off(FailureKind::ItemsUnavailable),
        };
    }
}
