//! The retry policy. A protocol classifies a response as an [`Answer`], and the functions here
//! decide what follows, without I/O.
//!
//! A record is dropped only if the server identifies it as invalid, forbids a retry while it
//! accepts a probe ([`finality`]), or fails it when sent alone while accepting others ([`blame`]).
//! [`decide`] returns one [`Verdict`] for every output. The circuit [`breakers`] only observe the
//! answers, and pause queues.

mod blame;
pub(crate) mod breakers;
mod finality;
mod items;

use std::time::Duration;

use crate::batch::{Codec, Times};
use crate::outputs::session::{
    Answer, Fault, Rejected, Retriable, RetryHint, Scope, SequenceError,
};
use crate::pipeline::backoff::{Backoff, Limits, RETRY};
use crate::pipeline::sender::routers::batch::{Encoding, PendingBatch};
use crate::primitives::vec_map::VecMap;
use crate::storage::spool::DropReason;
use blame::Suspicion;
use breakers::{FailureKind, Observation, Observations};

/// The pause before a retry after the server has denied access. It is long, because only a change
/// of the server's configuration can help.
pub(crate) const DENIED_PAUSE: Duration = Duration::from_secs(5);
const THROTTLED: Limits = Limits { shortest: Duration::from_secs(1), longest: PAUSE_MAX };
const UNKNOWN_ERROR: Limits = Limits { shortest: RETRY.shortest, longest: PAUSE_MAX };
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A relay passes at most this many consecutive rejections back to the clients that sent the
/// batches. After that, a wrong configuration is more likely than invalid records, so the relay
/// keeps the batches and retries them itself.
const RETURNED_FAILURES_MAX: u32 = 16;
/// Kafka's timestamp of a record that has none.
pub(crate) const NO_TIME: i64 = -1;
/// The age in milliseconds above which replaced timestamps count as outdated.
///
/// Rejected timestamps are replaced with the current time. If the retry is rejected too, the
/// replacements may simply have become too old in the meantime. Above this age, they are therefore
/// replaced once more.
const REWRITTEN_AGE_MAX_MS: i64 = 1_000;
/// The number of attempts after which the sender stops replacing a batch's rejected timestamps with
/// the current time, and omits them instead. On a slow link, the replacements could otherwise be
/// too old on every arrival, and the batch would be retried forever.
const REWRITES_MAX: u32 = 8;

/// What `decide` needs to know in addition to the batch and the server's response.
#[derive(Default)]
pub(crate) struct RetryInputs {
    /// Whether the batch has sequence numbers. The server then answers each batch on its own, and
    /// appends all of its records or none.
    pub(crate) is_numbered: bool,
    /// Whether the batch may be split between any two records, rather than only between spool
    /// frames.
    pub(crate) is_divisible: bool,
    /// Whether the server may have appended an earlier attempt without acknowledging it.
    pub(crate) is_in_doubt: bool,
    /// Whether a relay passes a rejection back to the client that sent the batch.
    pub(crate) is_returned: bool,
    /// Whether the attempt has tested a server on which the batch's queue is paused.
    pub(crate) is_probe: bool,
    /// Whether a rejection that forbids a retry would be final.
    pub(crate) is_final: bool,
    /// The number of batches that share the answer, unless they have sequence numbers.
    pub(crate) request_batches: usize,
    pub(crate) seen: Observations,
    /// The backoff of the circuit breakers, if the router has them. A batch then backs off only if
    /// they do not pause its whole queue.
    pub(crate) breaker_backoff: Option<Limits>,
    pub(crate) wall_ms: i64,
}

impl RetryInputs {
    /// Returns the batch's next pause. It needs none while it waits for its queue's probes.
    fn back_off(&self, state: &mut RetryState) -> Duration {
        if self.seen.is_paused {
            return Duration::ZERO;
        }
        state.backoff.next_ceiling(self.breaker_backoff.unwrap_or(RETRY))
    }

    /// Like `back_off`, for a failure that pauses the queue unless other batches succeed.
    fn back_off_if_outlier(&self, state: &mut RetryState) -> Duration {
        if state.is_outlier(&self.seen) { self.back_off(state) } else { Duration::ZERO }
    }
}

/// The retry policy's state for one batch.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetryState {
    backoff: Backoff,
    /// Whether the server has reported a checksum error.
    was_corrupt: bool,
    /// The sender's latest attempt at the time of the batch's first failure.
    first_failed_after: Option<u64>,
    pub(crate) suspicion: Suspicion,
}

impl RetryState {
    /// Whether the server has accepted other batches of the queue since this one first failed.
    fn is_outlier(&self, seen: &Observations) -> bool {
        self.first_failed_after.is_some_and(|attempt| seen.accepted > attempt)
    }
}

/// What to do with a batch once the server has responded to it.
#[derive(Debug)]
pub(crate) enum Verdict {
    /// The server has stored the batch, at this offset if it reports one.
    Delivered(Option<i64>),
    /// The batch was written, and the server sends no acknowledgements.
    Unconfirmed,
    /// The server has stored all but this many records, which it does not name.
    Partial(u32),
    /// Send the same bytes again after this delay. The second field describes the error.
    Retry(Duration, Retriable),
    /// Send the batch again in a request with at most this many batches.
    Regroup(usize),
    /// Send the same records in another encoding.
    Rewrite(Encoding),
    /// Cut the batch after each of these ascending record counts, and send the parts in order.
    Split(Vec<u32>),
    /// Each list of record numbers has its own verdict.
    Divide(Vec<(Vec<u64>, Verdict)>),
    /// Drop the records in the map, which gives the server's reason for each record number, and
    /// send the others.
    Reject(DropReason, VecMap<u64, String>),
    /// The server has refused the batch's producer ID or sequence numbers, so the batch may need
    /// new ones.
    Renumber(SequenceError),
}

impl Verdict {
    /// Whether the server has processed the batch.
    pub(crate) fn is_acknowledged(&self) -> bool {
        matches!(self, Self::Delivered(_) | Self::Unconfirmed | Self::Partial(_) | Self::Divide(_))
    }

    /// Returns the error because of which records are sent again unchanged, if there are any.
    pub(crate) fn retried_error(&self) -> Option<&str> {
        match self {
            Self::Retry(_, retriable) => Some(&retriable.reason),
            Self::Divide(parts) => parts.iter().find_map(|(_, verdict)| verdict.retried_error()),
            _ => None,
        }
    }

    /// Whether the server has asked the client to slow down.
    pub(crate) fn is_overloaded(&self) -> bool {
        match self {
            Self::Retry(_, retriable) => retriable.hint == RetryHint::Throttled,
            Self::Divide(parts) => parts.iter().any(|(_, verdict)| verdict.is_overloaded()),
            _ => false,
        }
    }
}

/// Whether `answer` shows that a batch with sequence numbers exceeds its topic's size limit.
pub(crate) fn is_too_large(answer: &Answer, inputs: &RetryInputs) -> bool {
    inputs.is_numbered && matches!(answer, Answer::Rejected(Rejected { fault: Fault::Size, .. }))
}

/// Returns what an answer shows about the server, for the circuit breakers. Call it before
/// [`decide`].
pub(crate) fn observe(batch: &PendingBatch, answer: &Answer, inputs: &RetryInputs) -> Observation {
    let state = &batch.retry;
    let observation = match answer {
        Answer::Delivered(_) | Answer::Written | Answer::Partial { .. } | Answer::WebPage => {
            let has_failed = state.suspicion.own_failures > 0;
            if has_failed { Observation::Recovered } else { Observation::Accepted }
        }
        Answer::Itemized(errors) => items::observe(batch, errors, inputs),
        Answer::Retriable(retriable) if may_blame_record(retriable, inputs) => {
            Observation::Failed(FailureKind::Suspect)
        }
        Answer::Retriable(_) => Observation::Failed(FailureKind::Unavailable),
        Answer::Regroup(_) => Observation::Nothing,
        Answer::Renumber(_) => Observation::Accepted,
        Answer::Rejected(_) if inputs.is_numbered => Observation::Accepted,
        Answer::Rejected(rejected) => match rejected.fault {
            Fault::Unretriable if inputs.is_final => Observation::FinalRejection,
            Fault::Unretriable => return Observation::Failed(FailureKind::Unretriable),
            Fault::Checksum => Observation::Nothing,
            Fault::Size | Fault::Records | Fault::Times | Fault::Codec => {
                Observation::Failed(FailureKind::Suspect)
            }
        },
    };

    // A batch that is known to be special says nothing about the rest of its queue.
    let Observation::Failed(kind) = observation else { return observation };
    let is_isolated = kind == FailureKind::Suspect && state.suspicion.is_isolated;
    let is_special = state.is_outlier(&inputs.seen) || is_isolated;
    if is_special && !inputs.seen.is_paused { Observation::Nothing } else { observation }
}

/// Decides what to do after the response to a batch. Changes nothing but the batch's retry state.
pub(crate) fn decide(batch: &mut PendingBatch, answer: Answer, inputs: &RetryInputs) -> Verdict {
    if matches!(answer, Answer::Retriable(_) | Answer::Rejected(_) | Answer::Itemized(_)) {
        batch.retry.first_failed_after.get_or_insert(inputs.seen.latest);
    }

    match answer {
        Answer::Delivered(offset) => Verdict::Delivered(offset),
        Answer::Written => Verdict::Unconfirmed,
        Answer::WebPage => Verdict::Partial(0),
        Answer::Partial { rejected, .. } => Verdict::Partial(rejected),
        Answer::Itemized(errors) => items::decide(batch, &errors, inputs),
        Answer::Regroup(batches_max) => Verdict::Regroup(batches_max),
        Answer::Renumber(cause) => Verdict::Renumber(cause),
        Answer::Retriable(retriable) if may_blame_record(&retriable, inputs) => {
            blame::search(batch, blame::ERROR, retriable, inputs)
        }
        Answer::Retriable(retriable) => after_error(batch, retriable, inputs),
        Answer::Rejected(rejected) if inputs.is_numbered => {
            after_rejection(batch, rejected, inputs)
        }
        Answer::Rejected(rejected) => after_rejected_request(batch, rejected, inputs),
    }
}

/// Whether one record may have made its whole request fail with this error.
fn may_blame_record(retriable: &Retriable, inputs: &RetryInputs) -> bool {
    !inputs.is_numbered && matches!(retriable.hint, RetryHint::Unknown | RetryHint::Reconnect)
}

/// Describes the error of a batch that the server has not stored.
fn refusal(reason: String) -> Retriable {
    Retriable { may_be_stored: false, ..Retriable::new(RetryHint::Backoff, Scope::Topic, reason) }
}

fn after_error(batch: &mut PendingBatch, retriable: Retriable, inputs: &RetryInputs) -> Verdict {
    let state = &mut batch.retry;
    if retriable.hint == RetryHint::Unknown
        && state.suspicion.strike(blame::UNCLASSIFIED, &inputs.seen)
    {
        return bisect(batch, false, DropReason::Rejected, &retriable.reason);
    }

    let pause = match retriable.hint {
        _ if inputs.breaker_backoff.is_some() => inputs.back_off_if_outlier(state),
        RetryHint::Backoff | RetryHint::RefreshMetadata | RetryHint::Reconnect => {
            state.backoff.next_ceiling(RETRY)
        }
        RetryHint::Denied => DENIED_PAUSE,
        RetryHint::Throttled => state.backoff.next_ceiling(THROTTLED),
        RetryHint::Unknown => state.backoff.next_ceiling(UNKNOWN_ERROR),
    };
    Verdict::Retry(pause, retriable)
}

/// Handles the rejection of a request, which does not show which of its batches is the cause.
fn after_rejected_request(
    batch: &mut PendingBatch,
    rejected: Rejected,
    inputs: &RetryInputs,
) -> Verdict {
    let Rejected { fault, reason, .. } = rejected;
    let may_return = inputs.is_returned && inputs.seen.failures < RETURNED_FAILURES_MAX;

    match fault {
        Fault::Checksum => reject_all(batch, DropReason::Rejected, &reason),
        Fault::Unretriable if inputs.is_final => reject_all(batch, DropReason::Rejected, &reason),
        Fault::Unretriable => Verdict::Retry(Duration::ZERO, refusal(reason)),
        // A server that calls every single record too large is misconfigured.
        Fault::Size if !inputs.is_probe || may_return => {
            bisect(batch, inputs.is_divisible, DropReason::TooLarge, &reason)
        }
        _ if may_return && inputs.request_batches == 1 => {
            reject_all(batch, DropReason::Rejected, &reason)
        }
        Fault::Size | Fault::Records | Fault::Times | Fault::Codec => {
            // Some servers keep the valid records of a rejected request.
            let error = Retriable::new(RetryHint::Unknown, Scope::Topic, reason);
            blame::search(batch, blame::INVALID, error, inputs)
        }
    }
}

/// Handles the rejection of a batch with sequence numbers.
fn after_rejection(batch: &mut PendingBatch, rejected: Rejected, inputs: &RetryInputs) -> Verdict {
    let rewritten = match rejected.fault {
        Fault::Size => {
            return bisect(batch, inputs.is_divisible, DropReason::TooLarge, &rejected.reason);
        }
        // The retry verifies the stored bytes, so a second error is not caused by our disk.
        Fault::Checksum if !batch.retry.was_corrupt => {
            batch.retry.was_corrupt = true;
            return Verdict::Retry(RETRY.shortest, refusal(rejected.reason));
        }
        Fault::Times => {
            next_times(batch, inputs.wall_ms).map(|times| Encoding { times, ..batch.encoding })
        }
        Fault::Codec => next_codec(batch).map(|it| Encoding { codec: Some(it), ..batch.encoding }),
        Fault::Checksum | Fault::Records | Fault::Unretriable => None,
    };
    if let Some(encoding) = rewritten {
        return Verdict::Rewrite(encoding);
    }

    let records: Vec<u64> = batch.selection.records().collect();
    let numbered = |(index, reason): (u32, String)| Some((*records.get(index as usize)?, reason));
    let named: VecMap<u64, String> = rejected.records.into_iter().filter_map(numbered).collect();
    let first_named = named.keys().next();
    match first_named.filter(|_| inputs.is_divisible) {
        // Resend the records before the first invalid one. The response shows whether an earlier
        // attempt appended the whole batch.
        Some(first) if inputs.is_in_doubt && *first != records[0] => {
            Verdict::Split(vec![records.partition_point(|record| record < first) as u32])
        }
        Some(_) => Verdict::Reject(DropReason::Rejected, named),
        None => bisect(batch, inputs.is_divisible, DropReason::Rejected, &rejected.reason),
    }
}

/// Returns the decision to split a rejected batch in half, in order to isolate the invalid records.
/// If it cannot be split, returns the decision to drop its records with `reason` and `message`.
fn bisect(batch: &PendingBatch, is_divisible: bool, reason: DropReason, message: &str) -> Verdict {
    let cuts = cuts(batch, is_divisible, 2);
    if cuts.is_empty() { reject_all(batch, reason, message) } else { Verdict::Split(cuts) }
}

fn reject_all(batch: &PendingBatch, reason: DropReason, message: &str) -> Verdict {
    Verdict::Reject(reason, batch.selection.records().map(|it| (it, message.into())).collect())
}

/// Returns the number of records in the first half of a batch that is to be split, or `None` if it
/// cannot be split.
pub(crate) fn halve(batch: &PendingBatch, is_divisible: bool) -> Option<u32> {
    cuts(batch, is_divisible, 2).pop()
}

/// Returns the record counts after which to cut a batch into at most `parts` parts. The result is
/// empty if the batch cannot be split.
///
/// A batch that was merged from several spool frames, or parts of frames, is cut between them. Any
/// other batch is cut only if `is_divisible` is set.
fn cuts(batch: &PendingBatch, is_divisible: bool, parts: u32) -> Vec<u32> {
    let selection = &batch.selection;
    let ranges = selection.ranges.len();
    if ranges > 1 {
        let parts = ranges.min(parts as usize);
        return (1..parts).map(|part| selection.count_in(ranges * part / parts)).collect();
    }

    if !is_divisible {
        return Vec::new();
    }
    let records = selection.record_count();
    let step = records.div_ceil(parts).max(1);
    (step..records).step_by(step as usize).collect()
}

/// Returns the codec to try after the server has refused the last one: first gzip, which is the
/// most widely supported, and then no compression.
fn next_codec(batch: &PendingBatch) -> Option<Codec> {
    match batch.sent.codec? {
        Codec::Snappy | Codec::Lz4 | Codec::Zstd => Some(Codec::Gzip),
        Codec::Gzip => Some(Codec::None),
        Codec::None => None,
    }
}

/// Returns how to change a batch's timestamps after the server has rejected them, or `None` if
/// there is nothing left to try.
///
/// First, timestamps in the future are lowered to the current time. Next, all are set to the
/// current time. Finally they are omitted, in case the local clock is wrong.
fn next_times(batch: &PendingBatch, now_ms: i64) -> Option<Times> {
    match batch.encoding.times {
        Times::Kept if batch.sent.max_ms > now_ms => Some(Times::AtMost(now_ms)),
        Times::All(NO_TIME) => None,
        Times::All(time_ms)
            if now_ms - time_ms <= REWRITTEN_AGE_MAX_MS || batch.attempts > REWRITES_MAX =>
        {
            Some(Times::All(NO_TIME))
        }
        Times::Kept | Times::AtMost(_) | Times::All(_) => Some(Times::All(now_ms)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pipeline::sender::backlog::selection::{OWN, Selection};
    use crate::storage::spool::{QueueClass, QueueKey};

    fn facts() -> RetryInputs {
        RetryInputs { is_numbered: true, is_divisible: true, ..RetryInputs::default() }
    }

    fn split(verdict: Verdict) -> Vec<u32> {
        let Verdict::Split(cuts) = verdict else { panic!("{verdict:?}") };
        cuts
    }

    /// A batch of the records from 10 on, in frames of these sizes.
    fn batch(frames: &[u64]) -> PendingBatch {
        let next = |end: &mut u64, size| Some(std::mem::replace(end, *end + size)..*end);
        let queue = QueueKey { topic: "lines".into(), class: QueueClass::Plain };
        PendingBatch::new(Selection {
            spool: OWN,
            queue,
            ranges: frames.iter().scan(10, next).collect(),
        })
    }

    fn rejection(fault: Fault, named: &[u32]) -> Answer {
        let records = named.iter().map(|index| (*index, "named".to_owned())).collect();
        Answer::Rejected(Rejected { fault, records, reason: "batch".to_owned() })
    }

    fn rejected(verdict: Verdict) -> (DropReason, Vec<u64>) {
        let Verdict::Reject(reason, records) = verdict else { panic!("{verdict:?}") };
        (reason, records.keys().copied().collect())
    }

    #[test]
    fn a_large_batch_is_split_between_frames_first_and_only_one_record_is_dropped() {
        let verdict = |frames| decide(&mut batch(frames), rejection(Fault::Size, &[]), &facts());
        assert_eq!(split(verdict(&[1, 9])), [1]);
        assert_eq!(split(verdict(&[9])), [5]);
        assert_eq!(rejected(verdict(&[1])), (DropReason::TooLarge, vec![10]));
    }

    #[test]
    fn an_invalid_request_is_regrouped_and_then_its_batch_is_split_into_eight() {
        let verdict = |request_batches| {
            let inputs = RetryInputs { is_numbered: false, request_batches, ..facts() };
            decide(&mut batch(&[24]), rejection(Fault::Records, &[]), &inputs)
        };
        assert!(matches!(verdict(20), Verdict::Regroup(3)));
        assert_eq!(split(verdict(1)), [3, 6, 9, 12, 15, 18, 21]);
    }

    #[test]
    fn named_records_are_dropped_unless_the_batch_may_be_appended() {
        let answer = || rejection(Fault::Records, &[2, 4, 99]);
        let verdict = decide(&mut batch(&[3, 3]), answer(), &facts());
        assert_eq!(rejected(verdict), (DropReason::Rejected, vec![12, 14]));
        let in_doubt = RetryInputs { is_in_doubt: true, ..facts() };
        assert_eq!(split(decide(&mut batch(&[3, 3]), answer(), &in_doubt)), [2]);
    }

    #[test]
    fn retries_back_off_to_one_second() {
        let mut batch = batch(&[1]);
        let pauses = [(); 6].map(|()| {
            let retriable = Retriable::new(RetryHint::Backoff, Scope::Topic, String::new());
            match decide(&mut batch, Answer::Retriable(retriable), &facts()) {
                Verdict::Retry(pause, _) => pause.as_millis(),
                other => panic!("{other:?}"),
            }
        });
        assert_eq!(pauses, [100, 200, 400, 800, 1_000, 1_000]);
    }

    #[test]
    fn unknown_errors_drop_a_batch_only_while_the_server_accepts_others() {
        for (others, is_dropped) in [(0, false), (1, true)] {
            let mut batch = batch(&[1]);
            let mut verdicts = (0..100).map(|attempt| {
                let retriable = Retriable::new(RetryHint::Unknown, Scope::Topic, String::new());
                let accepted = attempt * others;
                let seen = Observations { accepted, latest: accepted, ..Observations::default() };
                let inputs = RetryInputs { seen, ..facts() };
                decide(&mut batch, Answer::Retriable(retriable), &inputs)
            });
            let dropped_at = verdicts.position(|verdict| matches!(verdict, Verdict::Reject(..)));
            assert_eq!(dropped_at, is_dropped.then_some(20));
        }
    }
}
