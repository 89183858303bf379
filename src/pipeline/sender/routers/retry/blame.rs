//! Finds the record that makes requests fail, if the server does not name it.
//!
//! Attempts get smaller: first the request has fewer batches, and then the batch is split. There is
//! one rule of blame: a record is dropped once it has failed alone several times while the server
//! accepted others.
//!
//! A [`Rule`] has the numbers for each kind of error. While errors go away on retry, the server is
//! the suspect: requests are retried unchanged, and only [`INVALID`] counts against a record, as
//! often as [`ERROR`] otherwise would. If no other records follow, there is no proof either way,
//! and the record waits.

use std::time::Duration;

use crate::outputs::session::{Retriable, RetryHint};
use crate::pipeline::sender::routers::batch::PendingBatch;
use crate::pipeline::sender::routers::retry::breakers::Observations;
use crate::pipeline::sender::routers::retry::{RetryInputs, Verdict, cuts, reject_all};
use crate::storage::spool::DropReason;

/// How strongly a kind of error points to a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Rule {
    /// How often a failed request is retried unchanged before it is made smaller.
    plain_retries: u32,
    /// The number of parts into which a failed request or batch is divided.
    parts: u32,
    /// The number of failures after which a record is dropped.
    strikes: u32,
}

/// The server calls the request invalid. Some servers keep its valid records, so each retry
/// duplicates them. Many parts isolate the invalid record in few retries.
pub(super) const INVALID: Rule = Rule { plain_retries: 0, parts: 8, strikes: 2 };
/// A server error or a lost connection, which is usually unrelated to the records.
pub(super) const ERROR: Rule = Rule { plain_retries: 1, parts: 4, strikes: 8 };
/// An unclassified error for a batch with sequence numbers. Its strikes take over two minutes,
/// after which Kafka's Java producer gives up too (`delivery.timeout.ms`).
pub(super) const UNCLASSIFIED: Rule = Rule { plain_retries: 0, parts: 2, strikes: 20 };

/// The evidence against the records of one batch.
#[derive(Clone, Debug, Default)]
pub(in crate::pipeline::sender) struct Suspicion {
    /// How often the batch has failed with an error that a record may have caused.
    failures: u32,
    /// How many of those failures were its own, rather than those of a request with other batches.
    pub(in crate::pipeline::sender) own_failures: u32,
    /// Whether the batch has failed alone and cannot be split.
    pub(in crate::pipeline::sender) is_isolated: bool,
    /// The server must accept an attempt after this one before a failure counts as a strike.
    since: Option<u64>,
    strikes: u32,
}

impl Suspicion {
    /// Returns the suspicion against records whose neighbours the server has just stored.
    pub(super) fn beside_stored(&self) -> Self {
        Self { since: Some(0), ..self.clone() }
    }

    /// Notes that the batch is being cut. After a failure, its parts test the server for each
    /// other.
    pub(in crate::pipeline::sender) fn handle_cut(&mut self, seen: &Observations) {
        if self.failures > 0 {
            self.since.get_or_insert(seen.accepted);
            // The success of a part does not show that the error was transient.
            self.own_failures = 0;
        }
    }

    /// Counts a failure of these records alone, and returns whether they are now proven at fault.
    pub(super) fn strike(&mut self, rule: Rule, seen: &Observations) -> bool {
        let since = *self.since.get_or_insert(seen.latest);
        let accepts_others = seen.accepted > since && !seen.is_paused;
        if !accepts_others || (seen.is_erratic && rule == ERROR) {
            return false;
        }

        self.strikes += 1;
        if seen.is_erratic || rule == UNCLASSIFIED {
            // A stray success during an outage proves little, so each strike needs another.
            self.since = Some(seen.accepted);
        }
        let strikes_max = if seen.is_erratic { ERROR.strikes } else { rule.strikes };
        self.strikes >= strikes_max
    }
}

/// Returns the next step after `error`, which one of the request's records may have caused.
pub(super) fn search(
    batch: &mut PendingBatch,
    rule: Rule,
    error: Retriable,
    inputs: &RetryInputs,
) -> Verdict {
    let seen = &inputs.seen;
    let cuts = cuts(batch, inputs.is_divisible, rule.parts);
    let suspicion = &mut batch.retry.suspicion;
    // Smaller requests only add load while errors go away on retry.
    let is_noise = seen.is_erratic && rule == ERROR;
    let plain_retries = if is_noise { rule.strikes } else { rule.plain_retries };

    suspicion.failures += 1;
    if inputs.request_batches > 1 {
        if suspicion.failures <= plain_retries {
            return retry_unchanged(batch, error, inputs);
        }
        suspicion.since = Some(seen.latest);
        return Verdict::Regroup(inputs.request_batches.div_ceil(rule.parts as usize));
    }

    suspicion.own_failures += 1;
    if cuts.is_empty() {
        return blame(batch, rule, error, inputs);
    }
    if suspicion.own_failures <= plain_retries {
        return retry_unchanged(batch, error, inputs);
    }

    // The parts test the server for each other.
    batch.retry = Default::default();
    batch.retry.suspicion = Suspicion { since: Some(seen.latest), ..Suspicion::default() };
    Verdict::Split(cuts)
}

/// Handles the failure of a batch that was sent alone and cannot be split.
fn blame(batch: &mut PendingBatch, rule: Rule, error: Retriable, inputs: &RetryInputs) -> Verdict {
    let suspicion = &mut batch.retry.suspicion;
    let strikes = suspicion.strikes;
    let is_first = !suspicion.is_isolated;
    suspicion.is_isolated = true;

    if is_first {
        suspicion.since.get_or_insert(inputs.seen.latest);
    } else if suspicion.strike(rule, &inputs.seen) {
        return reject_all(batch, DropReason::Rejected, &error.reason);
    }

    if rule == INVALID && (is_first || suspicion.strikes > strikes) {
        return Verdict::Retry(Duration::ZERO, error);
    }
    if is_first {
        return retry_unchanged(batch, error, inputs);
    }
    Verdict::Retry(inputs.back_off(&mut batch.retry), error)
}

fn retry_unchanged(batch: &mut PendingBatch, error: Retriable, inputs: &RetryInputs) -> Verdict {
    // After a lost connection, the backoff of the reconnect is enough.
    let is_lost = error.hint == RetryHint::Reconnect;
    let pause = if is_lost { Duration::ZERO } else { inputs.back_off(&mut batch.retry) };
    Verdict::Retry(pause, error)
}
