//! The retry policy. A protocol classifies a response as an [`Answer`], and the functions here
//! decide what follows, without I/O.
//!
//! A record is dropped only if the server identifies it as invalid, forbids a retry, or fails it
//! when sent alone while accepting others. This file covers batches with sequence numbers, which
//! are appended whole or not at all. [`unnumbered`] covers batches without them.

pub(super) mod bisection;
pub(super) mod breakers;
pub(super) mod unnumbered;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::batch::{Codec, Times};
use crate::outputs::session::{
    Answer, Fault, Rejected, Retriable, RetryHint, Scope, SequenceError,
};
use crate::sender::backoff::{Limits, RETRY};
use crate::sender::batch::{Encoding, PendingBatch};
use crate::spool::DropReason;

/// The pause before a retry after the server has denied access. It is long, because only a change
/// of the server's configuration can help.
pub(super) const DENIED_PAUSE: Duration = Duration::from_secs(5);
const THROTTLED: Limits = Limits { shortest: Duration::from_secs(1), longest: PAUSE_MAX };
const UNKNOWN_ERROR: Limits = Limits { shortest: RETRY.shortest, longest: PAUSE_MAX };
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A batch is treated as invalid after failing this often with an unclassified error while the
/// server accepted other batches. That takes over two minutes, after which Kafka's Java producer
/// gives up too (`delivery.timeout.ms`).
const SUSPICIONS_MAX: u32 = 20;
/// Kafka's timestamp of a record that has none.
pub(super) const NO_TIME: i64 = -1;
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
pub(super) struct RetryInputs {
    /// Whether the batch may be split between any two records, rather than only between spool
    /// frames.
    pub(super) is_divisible: bool,
    /// Whether the server may have appended an earlier attempt without acknowledging it.
    pub(super) is_in_doubt: bool,
    /// The number of batches that the server has accepted so far.
    pub(super) accepted: u64,
    pub(super) wall_ms: i64,
}

/// What to do with a batch that has sequence numbers, once the server has responded to it.
#[derive(Debug)]
pub(super) enum Verdict {
    /// The server has appended the batch, at this offset if the server reports one.
    Delivered(Option<i64>),
    /// The batch was written, and the server sends no acknowledgements.
    Unconfirmed,
    /// Send the same bytes again after this delay. The second field describes the error.
    Retry(Duration, Retriable),
    /// Send the same records in another encoding.
    Rewrite(Encoding),
    /// Split the batch after this many records, and send the two parts in order.
    Split(u32),
    /// Drop the records in the map, which gives the server's reason for each record number, and
    /// send the others.
    Reject(DropReason, BTreeMap<u64, String>),
    /// The server has refused the batch's producer ID or sequence numbers, so the batch may need
    /// new ones.
    Renumber(SequenceError),
}

pub(super) fn is_too_large(answer: &Answer) -> bool {
    matches!(answer, Answer::Rejected(Rejected { fault: Fault::Size, .. }))
}

/// Decides what to do after the response to a batch with sequence numbers. Changes nothing but the
/// batch's retry state.
pub(super) fn decide(batch: &mut PendingBatch, answer: Answer, inputs: &RetryInputs) -> Verdict {
    match answer {
        Answer::Delivered(offset) => Verdict::Delivered(offset),
        Answer::Written => Verdict::Unconfirmed,
        Answer::Renumber(cause) => Verdict::Renumber(cause),
        Answer::Retriable(retriable) => after_error(batch, retriable, inputs),
        Answer::Rejected(rejected) => after_rejection(batch, rejected, inputs),
        Answer::Itemized(_) | Answer::Partial { .. } | Answer::Regroup(_) => retry(String::new()),
    }
}

/// Returns the verdict that retries a batch that the server has not appended.
fn retry(reason: String) -> Verdict {
    let retriable = Retriable {
        may_be_stored: false,
        ..Retriable::new(RetryHint::Backoff, Scope::Topic, reason)
    };
    Verdict::Retry(RETRY.shortest, retriable)
}

fn after_error(batch: &mut PendingBatch, retriable: Retriable, inputs: &RetryInputs) -> Verdict {
    let state = &mut batch.retry;
    let pause = match retriable.hint {
        RetryHint::Backoff | RetryHint::RefreshMetadata | RetryHint::Reconnect => {
            state.backoff.next_ceiling(RETRY)
        }
        RetryHint::Denied => DENIED_PAUSE,
        RetryHint::Throttled => state.backoff.next_ceiling(THROTTLED),
        RetryHint::Unknown => {
            // A failing server accepts nothing, so the error counts against the batch only if
            // others were accepted since its last error.
            state.suspicions += u32::from(state.accepted.is_some_and(|it| inputs.accepted > it));
            state.accepted = state.accepted.max(Some(inputs.accepted));
            if state.suspicions >= SUSPICIONS_MAX {
                return bisect(batch, false, DropReason::Rejected, &retriable.reason);
            }
            state.backoff.next_ceiling(UNKNOWN_ERROR)
        }
    };
    Verdict::Retry(pause, retriable)
}

fn after_rejection(batch: &mut PendingBatch, rejected: Rejected, inputs: &RetryInputs) -> Verdict {
    let rewritten = match rejected.fault {
        Fault::Size => {
            return bisect(batch, inputs.is_divisible, DropReason::TooLarge, &rejected.reason);
        }
        // The retry verifies the stored bytes, so a second error is not caused by our disk.
        Fault::Checksum if !std::mem::replace(&mut batch.retry.was_corrupt, true) => {
            return retry(rejected.reason);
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
    let named: BTreeMap<u64, String> = rejected.records.into_iter().filter_map(numbered).collect();
    match named.keys().next().filter(|_| inputs.is_divisible) {
        // Resend the records before the first invalid one. The response shows whether an earlier
        // attempt appended the whole batch.
        Some(first) if inputs.is_in_doubt && *first != records[0] => {
            Verdict::Split(records.partition_point(|record| record < first) as u32)
        }
        Some(_) => Verdict::Reject(DropReason::Rejected, named),
        None => bisect(batch, inputs.is_divisible, DropReason::Rejected, &rejected.reason),
    }
}

/// Returns the decision to split a rejected batch in half, in order to isolate the invalid records.
/// If it cannot be split, returns the decision to drop its records with `reason` and `message`.
fn bisect(batch: &PendingBatch, is_divisible: bool, reason: DropReason, message: &str) -> Verdict {
    halve(batch, is_divisible).map_or_else(
        || {
            Verdict::Reject(
                reason,
                batch.selection.records().map(|it| (it, message.into())).collect(),
            )
        },
        Verdict::Split,
    )
}

/// Returns the number of records in the first half of a batch that is to be split, or `None` if it
/// cannot be split.
///
/// A batch that was merged from several spool frames, or parts of frames, is split between two of
/// them. Any other batch is split only if `is_divisible` is set.
pub(super) fn halve(batch: &PendingBatch, is_divisible: bool) -> Option<u32> {
    match (batch.selection.ranges.len(), batch.selection.record_count()) {
        (ranges @ 2.., _) => Some(batch.selection.count_in(ranges / 2)),
        (_, records @ 2..) if is_divisible => Some(records.div_ceil(2)),
        _ => None,
    }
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
    use crate::sender::selection::{OWN, Selection};
    use crate::spool::{QueueClass, QueueKey};

    const FACTS: RetryInputs =
        RetryInputs { is_divisible: true, is_in_doubt: false, accepted: 0, wall_ms: 0 };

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
        (reason, records.into_keys().collect())
    }

    #[test]
    fn a_large_batch_is_split_between_frames_first_and_only_one_record_is_dropped() {
        let verdict = |frames| decide(&mut batch(frames), rejection(Fault::Size, &[]), &FACTS);
        assert!(matches!(verdict(&[1, 9]), Verdict::Split(1)));
        assert!(matches!(verdict(&[9]), Verdict::Split(5)));
        assert_eq!(rejected(verdict(&[1])), (DropReason::TooLarge, vec![10]));
    }

    #[test]
    fn named_records_are_dropped_unless_the_batch_may_be_appended() {
        let answer = || rejection(Fault::Records, &[2, 4, 99]);
        let verdict = decide(&mut batch(&[3, 3]), answer(), &FACTS);
        assert_eq!(rejected(verdict), (DropReason::Rejected, vec![12, 14]));
        let in_doubt = RetryInputs { is_in_doubt: true, ..FACTS };
        assert!(matches!(decide(&mut batch(&[3, 3]), answer(), &in_doubt), Verdict::Split(2)));
    }

    #[test]
    fn retries_back_off_to_one_second() {
        let mut batch = batch(&[1]);
        let pauses = [(); 6].map(|()| {
            let retriable = Retriable::new(RetryHint::Backoff, Scope::Topic, String::new());
            match decide(&mut batch, Answer::Retriable(retriable), &FACTS) {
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
                let inputs = RetryInputs { accepted: attempt * others, ..FACTS };
                decide(&mut batch, Answer::Retriable(retriable), &inputs)
            });
            let dropped_at = verdicts.position(|verdict| matches!(verdict, Verdict::Reject(..)));
            assert_eq!(dropped_at, is_dropped.then_some(SUSPICIONS_MAX as usize));
        }
    }
}
