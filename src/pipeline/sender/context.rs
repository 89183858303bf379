//! The state that the event loop shares with its router, and the outcomes that the router returns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::batch::{self, Header};
use crate::config::{Settings, writer_settings};
use crate::outputs::session::{
    Answer, BatchInfo, Fault, Outgoing, Portion, Rejected, Retriable, RetryHint, Source,
};
use crate::pipeline::sender::backlog::Backlog;
use crate::pipeline::sender::backlog::selection::{OWN, Selection};
use crate::pipeline::sender::connections::load_balancer;
use crate::pipeline::sender::connections::pool::ConnectionPool;
use crate::pipeline::sender::dead_letters::REJECTED_HEADER;
use crate::pipeline::sender::payload::{Payload, PayloadBuilder};
use crate::pipeline::sender::reporting::events::ServerError;
use crate::pipeline::sender::reporting::watermark_topic::WatermarkTopic;
use crate::pipeline::sender::routers::batch::{PendingBatch, SendAttempt, Sent};
use crate::pipeline::sender::routers::producer::Sequence;
use crate::pipeline::sender::routers::retry;
use crate::pipeline::sender::routers::retry::breakers::Observations;
use crate::pipeline::sender::routers::retry::{RetryInputs, Verdict};
use crate::pipeline::shared::topic_metadata::TopicMetadata;
use crate::primitives::ids::{LaneId, Moment};
use crate::primitives::names::STYLE_HEADER;
use crate::primitives::vec_map::VecMap;
use crate::record::json::Style;
use crate::stats::Notice;
use crate::stats::delivery::FailureCause;
use crate::storage::spool::send_log::EntryId;
use crate::storage::spool::{DropReason, Resolution};

/// The slowest link speed that the sender supports. A batch that keeps timing out gets a longer
/// acknowledgement deadline. The extension is limited to the batch's size divided by this speed.
const BYTES_PER_SECOND_MIN: usize = 2_000;

/// What the sender does when the server rejects a batch from this process's own spool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionMode {
    /// Split the batch to find the invalid records, and deliver the others.
    Split,
    /// Pass the rejection back to the client that sent the batch, which then splits it. Relays use
    /// this.
    Returned,
}

/// The final outcome of records, for the event loop to store and report.
pub(super) struct Settlement {
    pub(super) selection: Selection,
    /// The entry in the spool's send log that saves the batch's sequence numbers, if there is one.
    /// The event loop marks that entry as delivered, so this must be `None` unless the broker has
    /// appended the batch.
    pub(super) entry: Option<EntryId>,
    pub(super) resolution: Resolution,
    /// The details of the rejection, if the server has rejected the records.
    pub(super) rejection: Option<Rejection>,
}

/// The details of a rejection, for its dead letters.
pub(super) struct Rejection {
    pub(super) partition: i32,
    /// The server's reason for each record. Empty if the server did not identify the records.
    pub(super) reasons: Vec<String>,
}

/// The sender's state that its routers work with.
pub(super) struct SenderContext {
    pub(super) now: Moment,
    pub(super) settings: Arc<Settings>,
    pub(super) pool: ConnectionPool,
    pub(super) backlog: Backlog,
    pub(super) payloads: PayloadBuilder,
    pub(super) topic_metadata: Arc<TopicMetadata>,
    pub(super) rejection_mode: RejectionMode,
    /// Records that were delivered or rejected, until the event loop writes that to their spool.
    pub(super) settlements: Vec<Settlement>,
    /// The latest error of each topic, until the event loop emits it as an event.
    pub(super) errors: BTreeMap<String, ServerError>,
    /// The error of each topic whose latest batch must be retried. That batch may be all that the
    /// topic has, in which case its router does not call the topic blocked.
    pub(super) retried: VecMap<Arc<str>, String>,
    /// Messages for warnings, until the event loop adds them to the statistics.
    pub(super) notices: VecMap<Notice, String>,
    /// The router finds its leaders, and the reporter writes to it.
    pub(super) watermark_topic: Option<WatermarkTopic>,
    /// When a server first rejected a batch as too large, which lowered a topic's size limit. All
    /// such limits are forgotten `metadata.age_max` later. `None` if no limit is lowered.
    pub(super) limited_at: Option<Moment>,
    /// When the router must run again, even if no socket event occurs.
    pub(super) wake_at: Option<Moment>,
    /// The most recently allocated token. A token is a unique ID for one attempt to send a batch,
    /// and matches a response to its attempt.
    pub(super) last_token: u64,
    pub(super) retries: u64,
    pub(super) flattened: u64,
    pub(super) throttled_ms: u64,
}

impl SenderContext {
    pub(super) fn wake_by(&mut self, at: Moment) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// Returns whether `at` has passed. If not, schedules a wake-up for that time.
    pub(super) fn is_due(&mut self, at: Moment) -> bool {
        if at > self.now {
            self.wake_by(at);
        }
        at <= self.now
    }

    /// Creates the value with which the load balancer reserves room on a connection for a batch of
    /// about `bytes`. It carries a new token, the unique ID of this attempt to send the batch.
    pub(super) fn reservation(&mut self, bytes: usize) -> load_balancer::BatchReservation {
        self.last_token += 1;
        load_balancer::BatchReservation { token: self.last_token, bytes: bytes as u32, records: 0 }
    }

    /// Whether a rejection of the records in `selection` is passed back to the client that sent
    /// them. Only a relay does that, and only for its own spool, not for adopted ones. Otherwise
    /// the sender searches for the invalid records itself.
    pub(super) fn is_returned(&self, selection: &Selection) -> bool {
        self.rejection_mode == RejectionMode::Returned && selection.spool == OWN
    }

    pub(super) fn is_divisible(&mut self, selection: &Selection) -> bool {
        !self.is_returned(selection) && self.payloads.is_divisible(&mut self.backlog, selection)
    }

    /// Returns the size in bytes of the largest batch that `topic` is expected to accept.
    pub(super) fn bytes_max(&self, topic: &str) -> usize {
        self.topic_metadata.batch_bytes_max(topic).min(self.settings.batch.bytes_max as usize)
    }

    /// Lowers a topic's size limit after it has rejected a batch of `bytes` as too large.
    pub(super) fn learn_limit(&mut self, topic: &str, bytes: usize) {
        self.topic_metadata.learn_refused_bytes(topic, bytes);
        self.limited_at.get_or_insert(self.now);
    }

    /// Lowers a topic's size limit after it has rejected `batch` as too large.
    ///
    /// One record says nothing about batches of others. A broker that recompresses also checks the
    /// result, so a batch that compresses unusually well, such as one with a long stack trace,
    /// counts with the size that the usual records would have.
    fn learn_from_rejected(&mut self, batch: &PendingBatch) {
        if batch.selection.record_count() == 1 {
            return;
        }
        let raw_bytes = self.payloads.raw_bytes(&mut self.backlog, &batch.selection);
        let usual_bytes = self.payloads.ratio.compressed_bytes(raw_bytes);
        self.learn_limit(&batch.selection.queue.topic, batch.sent.bytes.max(usual_bytes));
    }

    pub(super) fn settle(
        &mut self,
        selection: Selection,
        entry: Option<EntryId>,
        resolution: Resolution,
    ) {
        self.push(Settlement { selection, entry, resolution, rejection: None });
    }

    /// Queues rejected records for the event loop, which saves them as dead letters and drops them.
    pub(super) fn reject(
        &mut self,
        selection: Selection,
        reason: DropReason,
        rejection: Rejection,
    ) {
        let resolution = Resolution::Dropped(reason);
        let rejection = Some(rejection);
        self.push(Settlement { selection, entry: None, resolution, rejection });
    }

    fn push(&mut self, settlement: Settlement) {
        if !settlement.selection.ranges.is_empty() {
            self.settlements.push(settlement);
        }
    }

    /// Sends a batch on the lane where the load balancer has reserved room for `attempt`.
    pub(super) fn transmit(
        &mut self,
        attempt: SendAttempt,
        batch: &mut PendingBatch,
        payload: Payload,
        sequence: Option<Sequence>,
        info: BatchInfo<'_>,
    ) {
        let SendAttempt { lane, token } = attempt;
        let mut header = payload.header();
        let body_bytes = payload.body().len() as u32;
        let records = batch.selection.record_count();
        let request_bytes_max = batch.request_bytes_max;
        let skipped = payload.records_before(&batch.selection);
        // The payload of an HTTP request may be the whole frame that has the records.
        let bytes = match payload.record_count() {
            all if all > records => info.bytes,
            _ => payload.bytes(),
        };

        let Sequence { producer_id, epoch, next } = sequence.unwrap_or(Sequence::NONE);
        batch::bind(&mut header, payload.body_crc(), body_bytes, producer_id, epoch, next);
        batch.sent = match Header::decode(&header) {
            Ok(decoded) => Sent {
                bytes,
                raw_bytes: payload.raw_bytes(),
                codec: Some(decoded.codec),
                first_ms: decoded.base_timestamp,
                max_ms: decoded.max_timestamp,
            },
            Err(_) => Sent { bytes, ..Sent::default() },
        };
        batch.attempts += 1;
        self.retries += u64::from(batch.attempts > 1);

        let reservation = load_balancer::BatchReservation { token, bytes: bytes as u32, records };
        self.pool.balancer.resize(lane, reservation);
        if self.settings.target.scheme.is_numbered {
            self.extend_deadline(lane, batch.losses, bytes);
        }

        let BatchInfo { topic, partition, batches_max, .. } = info;
        let flattening = batch.encoding.flattening;
        let style = self.document_style(&batch.selection);
        // A synthetic probe has one record, which is in no spool.
        let portion = Portion { skipped, records: records.max(1), request_bytes_max };
        let source = self.source_of(&batch.selection);
        let batch = Outgoing {
            topic,
            partition,
            token,
            header,
            body_bytes,
            batches_max,
            flattening,
            style,
            portion,
            source,
        };
        self.pool.send(self.now, lane, batch, payload);
    }

    /// Extends the deadline of a batch of `bytes` that has had `losses` unanswered attempts.
    ///
    /// A batch that the server may already have cannot be split. In case the link has become too
    /// slow for it, its deadline doubles with each lost attempt after the first.
    fn extend_deadline(&mut self, lane: LaneId, losses: u32, bytes: usize) {
        let factor = 2u32.saturating_pow(losses.saturating_sub(1)) - 1;
        let wanted = self.settings.acknowledgement_deadline().saturating_mul(factor);
        let longest = Duration::from_secs((bytes / BYTES_PER_SECOND_MIN) as u64);

        let extra = self.pool.balancer.extend_deadline(lane, wanted.min(longest));
        if let Some(session) = self.pool.session(lane) {
            session.extend_timeout(extra);
        }
    }

    /// Builds the dead letter of records that the server has rejected for `reason`. Returns `None`
    /// if they cannot be read.
    pub(super) fn dead_letter(&mut self, selection: &Selection, reason: &str) -> Option<Payload> {
        let note = (REJECTED_HEADER, reason.as_bytes());
        let letter = self.payloads.annotate(&mut self.backlog, selection, note)?;
        if !self.settings.target.scheme.makes_documents {
            return Some(letter);
        }

        let style = self.document_style(selection).to_header();
        Some(letter.with_new_header(STYLE_HEADER, style.as_bytes()).unwrap_or(letter))
    }

    fn source_of(&mut self, selection: &Selection) -> Source {
        if !self.settings.target.scheme.makes_documents {
            return Source::default();
        }
        let line = self.backlog.source(selection.spool).and_then(|it| it.slot.writer_settings());
        Source {
            worker: line.and_then(writer_settings::worker).unwrap_or(0),
            is_other_topic: *selection.queue.topic != *self.settings.topic,
        }
    }

    /// Returns the style in which the process that logged `selection` would have sent it.
    fn document_style(&mut self, selection: &Selection) -> Style {
        let own = self.settings.batch.document_style();
        if selection.spool == OWN || !self.settings.target.scheme.makes_documents {
            return own;
        }
        let line = self.backlog.source(selection.spool).and_then(|it| it.slot.writer_settings());
        line.and_then(writer_settings::document_style).unwrap_or(own)
    }

    /// Decides what to do with a batch for Kafka after the broker's `answer`.
    ///
    /// `is_in_doubt` means that the server may have appended an earlier attempt without
    /// acknowledging it.
    pub(super) fn decide_retry(
        &mut self,
        lane: LaneId,
        batch: &mut PendingBatch,
        answer: Answer,
        is_in_doubt: bool,
    ) -> Verdict {
        let is_failure = !matches!(answer, Answer::Delivered(_) | Answer::Written);
        let accepted = if is_failure { self.pool.acknowledged_batches(lane) } else { 0 };
        let inputs = RetryInputs {
            is_numbered: true,
            is_divisible: matches!(answer, Answer::Rejected(_))
                && self.is_divisible(&batch.selection),
            is_in_doubt,
            seen: Observations { accepted, latest: accepted, ..Observations::default() },
            wall_ms: if is_failure { self.pool.wall_ms() } else { 0 },
            ..RetryInputs::default()
        };
        self.decide_with(batch, answer, &inputs)
    }

    /// Returns the retry policy's verdict. Also remembers any size limit, refused codec or
    /// throttling that the answer reveals.
    pub(super) fn decide_with(
        &mut self,
        batch: &mut PendingBatch,
        answer: Answer,
        inputs: &RetryInputs,
    ) -> Verdict {
        if retry::is_too_large(&answer, inputs) {
            self.learn_from_rejected(batch);
        }
        if matches!(answer, Answer::Delivered(_) | Answer::Written)
            && let Some(raw_bytes) = batch.sent.raw_bytes
        {
            let records = batch.selection.record_count();
            self.payloads.ratio.observe(records, raw_bytes, batch.sent.bytes);
        }

        let verdict = retry::decide(batch, answer, inputs);
        let topic = &batch.selection.queue.topic;
        match verdict.retried_error() {
            Some(error) => self.retried.insert(topic.clone(), error.to_owned()),
            None => self.retried.remove(topic),
        };

        match &verdict {
            Verdict::Rewrite(encoding) if encoding.codec != batch.encoding.codec => {
                let refused = &mut self.payloads.refused_codecs;
                refused.extend(batch.sent.codec.filter(|codec| !refused.contains(codec)));
            }
            Verdict::Retry(pause, _) if inputs.is_numbered && verdict.is_overloaded() => {
                self.throttled_ms += pause.as_millis() as u64;
            }
            _ => {}
        }
        verdict
    }

    /// If `answer` is an error, records it in the server's statistics and emits an event. There is
    /// no event if a first attempt fails with an error that a backoff or a metadata refresh
    /// normally resolves.
    pub(super) fn report_answer(&mut self, lane: LaneId, batch: &PendingBatch, answer: &Answer) {
        let Some(reason) = answer.reason() else { return };
        let is_routine = batch.attempts == 1
            && matches!(
                answer,
                Answer::Retriable(Retriable {
                    hint: RetryHint::Backoff | RetryHint::RefreshMetadata,
                    ..
                })
            );

        let mut reason = reason.to_owned();
        if let Answer::Rejected(Rejected { fault: Fault::Size, .. }) = answer
            && batch.selection.record_count() == 1
            && let bytes @ 1.. = self.payloads.raw_bytes(&mut self.backlog, &batch.selection)
        {
            reason += &format!("; the record has {bytes} bytes");
        }

        let topic = &batch.selection.queue.topic;
        let is_page = matches!(answer, Answer::WebPage);
        let cause = if is_page { FailureCause::WebPage } else { FailureCause::ErrorResponse };
        self.pool.record_response(lane, cause, topic, &reason);
        if !is_routine {
            self.emit_error(lane, topic, reason);
        }
    }

    /// Records an error response in the server's statistics, and emits an event.
    pub(super) fn report_error(&mut self, lane: LaneId, topic: &str, reason: &str) {
        self.pool.record_response(lane, FailureCause::ErrorResponse, topic, reason);
        self.emit_error(lane, topic, reason.to_owned());
    }

    fn emit_error(&mut self, lane: LaneId, topic: &str, reason: String) {
        if let Some(connection) = self.pool.connection(lane) {
            let address = self.pool.label(connection.target);
            self.errors.insert(topic.to_owned(), ServerError { address, reason });
        }
    }
}
