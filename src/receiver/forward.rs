//! The part of a relay that spools batches for the *next hop*, the server that it forwards to.
//!
//! A duplicate gets the same response as the original batch. If the original was dropped, the
//! duplicate is forwarded as a new batch.
//!
//! With `spool.sync=batch`, batches are *staged* until the end of the event loop's turn, and then
//! committed together. No response for them is sent before that.
//!
//! A producer must wait for the outcome of each batch that the relay has accepted, or the batch
//! would be duplicated. While the next hop takes nothing, the relay therefore *defers* new batches:
//! it refuses them with a retriable error, so that they can go to another relay.
//!
//! Each batch is resolved independently. A rejected batch is not split while its producer waits,
//! because the producer would split it too and resend delivered parts. While the next hop has not
//! answered, notices keep the producer from timing out. Withdrawing the relay's copy would not do,
//! because the next hop may already have it.
//!
//! A relay that acknowledges from its spool keeps only 512 end-of-run markers. If more clients exit
//! while the next hop is down, their records arrive, but `verify` can say `UNKNOWN` for them.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::batch::{HEADER_BYTES, Header};
use crate::outputs::kafka::errors::ErrorCode;
use crate::pipeline::relay;
use crate::pipeline::relay::{DropCause, IngestError, Progress, Relay};
use crate::primitives::end::End;
use crate::primitives::ids::Moment;
use crate::primitives::warning::WarningKind;
use crate::receiver::dedupe::{DedupeWindow, ProducerBatch};
use crate::receiver::options::{Acknowledge, Options};
use crate::receiver::staged::{Commit, Staged, StagedBatch};
use crate::receiver::store::{AppendError, Appended, Incoming};
use crate::stats::blocked::BlockedQueue;
use crate::stats::{Counters, losses};

/// How long a relay's pending records may make no progress before it warns.
const STALL_WARNING_AFTER: Duration = Duration::from_secs(1);
/// The interval at which a relay checks its files and collects its warnings.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a topic may make no progress before its new batches are deferred. It is shorter than
/// the time after which a producer with default options replaces a waiting connection.
const DEFER_AFTER: Duration = Duration::from_secs(4);
/// How long a relay is not ready after its spool has refused a batch.
const SPOOL_RETRY_AFTER: Duration = Duration::from_secs(5);
/// A stalled topic takes one batch as a probe after this time, which then doubles up to the
/// maximum. The pending batches may be the cause of the stall, and only another batch can show
/// that.
const PROBE_INTERVAL_MIN: Duration = Duration::from_secs(8);
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(600);
/// The interval at which a topic's batches are sampled to observe its progress.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// How long a producer waits for the next hop to have its ends. It is enough after that if the
/// relay has saved them.
const ENDS_WAIT: Duration = Duration::from_millis(250);

/// Deduplicates incoming batches and passes them to the relay's spool.
pub(crate) struct Forwarder {
    relay: Relay,
    acknowledge: Acknowledge,
    staged: Staged,
    window: DedupeWindow,
    topics: HashMap<String, Topic>,
    topics_max: usize,
    counters: Arc<Counters>,
    /// `None` until the progress is first observed.
    last_progress: Option<Observed>,
    /// It is kept until the spool takes a batch or has had time to make room.
    spool_failure: Option<SpoolFailure>,
    /// The progress of the ends when [`Forwarder::take_ends_progress`] was last called.
    ends_progress: u64,
    check_at: Moment,
}

/// The number of records that were sent or lost, and since when it has been that.
#[derive(Clone, Copy)]
struct Observed {
    resolved: u64,
    since: Moment,
}

/// Why the spool refused a batch, and when.
struct SpoolFailure {
    cause: String,
    at: Moment,
}

struct Topic {
    /// The number that identifies this topic in the deduplication window, where it takes the place
    /// of a partition index.
    index: usize,
    /// The number that `Relay::ingest` gave to this topic's latest batch, or `None` before the
    /// first.
    last_batch: Option<u64>,
    /// The numbers and arrival times of some pending batches, none of which a later one has passed.
    samples: VecDeque<(u64, Moment)>,
    /// The number of batches that were accepted as probes since the topic stalled.
    probes: u32,
}

impl Topic {
    /// Whether a sample has been pending for [`DEFER_AFTER`], and all later ones are pending too.
    fn is_stalled(&mut self, progress: Progress<'_>, now: Moment) -> bool {
        let resolved = self.samples.iter().rposition(|(number, _)| progress.of(*number).is_some());
        if let Some(index) = resolved {
            self.samples.drain(..=index);
            self.probes = 0;
        }
        self.samples.front().is_some_and(|(_, at)| now.since(*at) >= DEFER_AFTER)
    }

    /// Counts a probe and returns true if one is due.
    fn start_probe_if_due(&mut self, now: Moment) -> bool {
        let interval = PROBE_INTERVAL_MIN.saturating_mul(2u32.saturating_pow(self.probes));
        let interval = interval.min(PROBE_INTERVAL_MAX);
        let is_due = self.samples.back().is_some_and(|(_, at)| now.since(*at) >= interval);
        if is_due {
            self.probes += 1;
        }
        is_due
    }

    fn record(&mut self, number: u64, now: Moment) {
        self.last_batch = Some(number);
        if self.samples.back().is_none_or(|(_, at)| now.since(*at) >= SAMPLE_INTERVAL) {
            // The second sample proves a stall as well as the first.
            if self.samples.get(1).is_some_and(|(_, at)| now.since(*at) >= DEFER_AFTER) {
                self.samples.pop_front();
            }
            self.samples.push_back((number, now));
        }
    }
}

impl Forwarder {
    pub(crate) fn new(relay: Relay, acknowledge: Acknowledge, options: &Options) -> Self {
        Self {
            counters: relay.counters(),
            last_progress: None,
            spool_failure: None,
            ends_progress: 0,
            check_at: Moment(0),
            relay,
            acknowledge,
            staged: Staged::default(),
            window: DedupeWindow::new(options.dedupe_producers_max, options.dedupe_batches_max),
            topics: HashMap::new(),
            topics_max: options.topics_max,
        }
    }

    /// Returns whether a batch is acknowledged to its producer only after the downstream server has
    /// acknowledged it.
    pub(crate) fn holds(&self) -> bool {
        self.acknowledge == Acknowledge::Delivered
    }

    /// Returns whether a response may have to wait for [`Forwarder::answer_for`].
    pub(crate) fn delays_responses(&self) -> bool {
        self.holds() || self.relay.syncs_each_commit()
    }

    /// Spools or stages a batch unless it is a duplicate. `topic` must already be validated.
    /// `may_defer` says that its producer is a logdrive client, which retries for as long as it
    /// takes.
    pub(crate) fn append(
        &mut self,
        topic: &str,
        batch: &Incoming<'_>,
        may_defer: bool,
        now: Moment,
    ) -> Result<Appended, AppendError> {
        let index = self.index_of(topic)?;
        if let Some(producer) = &batch.producer
            && let Some(base_offset) = self.find_original(topic, index, producer)
        {
            return Ok(Appended { partition: index, base_offset, is_duplicate: true });
        }

        if may_defer && self.holds() && self.defers(topic, now) {
            return Err(AppendError::NextHop);
        }

        // After a failure, each batch is tried alone. A small one may still fit, and a producer
        // with `acks=0` learns of a refusal only while its request is handled.
        let stages = self.relay.syncs_each_commit() && self.spool_failure.is_none();
        let base_offset = if stages {
            self.staged.push(topic, batch, &self.relay)
        } else {
            self.commit_alone(topic, batch, now)?
        };
        Ok(Appended { partition: index, base_offset, is_duplicate: false })
    }

    /// Returns the number of the batch that `producer` repeats, unless that was dropped.
    fn find_original(
        &mut self,
        topic: &str,
        index: usize,
        producer: &ProducerBatch,
    ) -> Option<u64> {
        let stored = self.window.find(index, producer).filter(|number| !self.was_dropped(*number));
        stored.or_else(|| self.staged.add_duplicate(topic, producer))
    }

    fn commit_alone(
        &mut self,
        topic: &str,
        batch: &Incoming<'_>,
        now: Moment,
    ) -> Result<u64, AppendError> {
        debug_assert!(self.staged.is_empty(), "it would take the number of a staged batch");
        let body = &batch.bytes[HEADER_BYTES..];
        let incoming = relay::Incoming { topic, key: None, header: &batch.header, body };
        let number =
            self.relay.ingest(&[incoming]).map_err(|error| self.on_refused(&error, now))?;

        self.spool_failure = None;
        self.on_stored(topic, &batch.header, number, now);
        Ok(number)
    }

    /// Returns whether `placed` is a batch that waits for [`Forwarder::commit_staged`], or a
    /// duplicate of one.
    pub(crate) fn is_staged(&self, placed: &Appended) -> bool {
        placed.base_offset >= self.relay.next_number()
    }

    pub(crate) fn has_full_group(&self) -> bool {
        self.staged.is_full()
    }

    /// Commits the staged batches, and returns each with its outcome. Later batches reuse the
    /// numbers of those that were refused.
    pub(super) fn commit_staged(
        &mut self,
        now: Moment,
    ) -> Vec<(StagedBatch, Result<(), AppendError>)> {
        let Commit { batches, stored, error } = self.staged.commit(&mut self.relay);

        let mut outcomes = Vec::with_capacity(batches.len());
        for (index, batch) in batches.into_iter().enumerate() {
            let outcome = match &error {
                // Only the first is too large. The others were not tried.
                Some(IngestError::TooLarge) if index > stored => {
                    Err(io::Error::other("an earlier batch was too large").into())
                }
                Some(error) if index >= stored => Err(self.on_refused(error, now)),
                Some(_) | None => {
                    self.on_stored(&batch.topic, &batch.header, batch.number, now);
                    Ok(())
                }
            };
            outcomes.push((batch, outcome));
        }
        outcomes
    }

    /// Forgets the staged batches. Their producers have had no response, and so send them again.
    pub(crate) fn discard_staged(&mut self) {
        self.staged = Staged::default();
    }

    fn on_stored(&mut self, topic: &str, header: &Header, number: u64, now: Moment) {
        let Some(known) = self.topics.get_mut(topic) else { return };
        known.record(number, now);

        if let Some(producer) = ProducerBatch::of(header) {
            self.window.insert(known.index, &producer, number);
        }
    }

    fn on_refused(&mut self, error: &IngestError, now: Moment) -> AppendError {
        match error {
            IngestError::TooLarge => AppendError::TooLarge,
            IngestError::Unavailable(error) => {
                let cause = error.to_string();
                self.spool_failure = Some(SpoolFailure { cause: cause.clone(), at: now });
                AppendError::Storage(io::Error::other(cause))
            }
        }
    }

    /// Passes `ends` on. Returns whether they are safe, or until when to wait for that.
    /// `waits_until` is the time that an earlier call has returned for the same request.
    pub(crate) fn append_ends(
        &self,
        ends: &[End],
        waits_until: Option<Moment>,
        now: Moment,
    ) -> Result<bool, Moment> {
        if ends.iter().all(End::is_watermark) {
            self.relay.ingest_watermarks(ends);
            return Ok(true);
        }

        if waits_until.is_none() && !self.relay.ingest_ends(ends) {
            return Ok(false);
        }

        let waiting = self.relay.ends();
        let is_waiting = |end: &End| waiting.untold().iter().any(|it| it.instance == end.instance);
        let is_told = !ends.iter().any(is_waiting);
        let is_safe = is_told || !waiting.has_unsaved();
        let needs_no_wait = !self.holds() || waiting.is_settled();
        let is_done = is_told || (is_safe && needs_no_wait);

        let until = waits_until.unwrap_or(now.after(ENDS_WAIT));
        if is_done || now >= until { Ok(is_safe) } else { Err(until) }
    }

    /// Returns whether ends were saved or told since the last call.
    pub(crate) fn take_ends_progress(&mut self) -> bool {
        let progress = self.relay.ends().progress();
        std::mem::replace(&mut self.ends_progress, progress) != progress
    }

    /// Whether new batches of `topic` would only wait here.
    fn defers(&mut self, topic: &str, now: Moment) -> bool {
        if self.counters.is_offline() {
            return true;
        }
        let Some(known) = self.topics.get_mut(topic) else { return false };
        if !known.is_stalled(self.relay.progress(), now) {
            return false;
        }

        // The other partitions of the topic would take them.
        let is_of_partition = |it: &BlockedQueue| it.topic == topic && it.partition.is_some();
        if self.counters.blocked(now).iter().any(is_of_partition) {
            return false;
        }

        let is_probe = known.start_probe_if_due(now);
        !is_probe
    }

    /// Returns why the relay cannot take batches now, if it cannot.
    pub(crate) fn unready_cause(&mut self, now: Moment) -> Option<String> {
        // Only a batch can show that the spool works again, and none comes while the relay is not
        // ready.
        self.spool_failure.take_if(|failure| now.since(failure.at) >= SPOOL_RETRY_AFTER);
        if let Some(SpoolFailure { cause, .. }) = &self.spool_failure {
            return Some(format!("cannot spool records: {cause}"));
        }

        let is_cut_off = self.holds() && self.counters.is_offline();
        is_cut_off.then(|| "cannot reach the next hop".to_owned())
    }

    /// Preallocates and syncs spool segments, so that `append` rarely has to wait for the disk.
    pub(crate) fn maintain(&mut self, now: Moment) {
        self.relay.maintain(now);
    }

    /// Checks the spool if that is due, and returns what the operator must know.
    pub(crate) fn check(&mut self, now: Moment) -> Vec<String> {
        if now < self.check_at {
            return Vec::new();
        }
        self.check_at = now.after(CHECK_INTERVAL);

        let mut warnings = self.relay.check(now);
        // This replaces a warning below that would speak of a risk to the records.
        let is_due = self.holds() && warnings.iter().any(|it| it.kind == WarningKind::CrashSafety);
        let disk_failure = self.relay.describe_disk_failure().filter(|_| is_due);

        warnings.retain(|warning| match warning.kind {
            // `obstacle` describes these.
            WarningKind::Outage | WarningKind::Resumed => false,
            // A producer that still waits has its own copy.
            WarningKind::Dropped | WarningKind::Undelivered | WarningKind::CrashSafety => {
                !self.holds()
            }
            WarningKind::Refused | WarningKind::Configuration | WarningKind::Degraded => true,
        });
        warnings.into_iter().map(|warning| warning.message).chain(disk_failure).collect()
    }

    /// Describes why forwarding is stalled, if pending records made no progress for
    /// [`STALL_WARNING_AFTER`].
    pub(crate) fn obstacle(&mut self, now: Moment) -> Option<String> {
        let stats = self.counters.sender();
        let resolved = losses::sent_or_lost(&stats);
        let stored = stats.stored;
        let stalled = self.last_progress.filter(|last| stored > 0 && last.resolved == resolved);
        let Some(Observed { since, .. }) = stalled else {
            self.last_progress = Some(Observed { resolved, since: now });
            return None;
        };
        if now.since(since) < STALL_WARNING_AFTER {
            return None;
        }

        let errors = stats.delivery_errors();
        let cause = if errors.is_empty() { "no acknowledgement yet" } else { &errors };
        Some(format!("cannot forward to the next hop, {stored} records waiting: {cause}"))
    }

    /// Returns the response for the committed batch `placed`: `Ok` if it may be acknowledged, or
    /// the Kafka error code for its producer if it was dropped. Returns `None` while it is pending.
    pub(crate) fn answer_for(&self, placed: &Appended) -> Option<Result<(), ErrorCode>> {
        if !self.holds() {
            return Some(Ok(()));
        }

        let outcome = self.relay.progress().of(placed.base_offset)?;
        Some(outcome.map_err(|reason| match reason {
            DropCause::TooLarge => ErrorCode::MessageTooLarge,
            DropCause::Rejected => ErrorCode::InvalidRecord,
            DropCause::NoRoom | DropCause::Damaged | DropCause::Forgotten => {
                ErrorCode::KafkaStorageError
            }
        }))
    }

    /// Stops the relay, and returns true if no batch remains undelivered. Batches that are not
    /// delivered within `deadline` stay in the spool for the next relay with the same `name`.
    pub(crate) fn stop(self, deadline: Duration) -> bool {
        self.relay.stop(deadline)
    }

    /// Returns whether the relay dropped the batch with this `number`, and its producer may know
    /// that. A later batch with the same sequence numbers must then be forwarded, not treated as a
    /// duplicate: a producer resends a batch that was damaged in the relay's spool, and reuses the
    /// sequence numbers of one that was rejected.
    fn was_dropped(&self, number: u64) -> bool {
        match self.relay.progress().of(number) {
            Some(Err(DropCause::Damaged)) => true,
            // Unless the producer saw the rejection, the same sequences mean a duplicate.
            Some(Err(_)) => self.holds(),
            Some(Ok(())) | None => false,
        }
    }

    fn index_of(&mut self, topic: &str) -> Result<usize, AppendError> {
        if let Some(known) = self.topics.get(topic) {
            return Ok(known.index);
        }

        let index = if self.topics.len() < self.topics_max {
            self.topics.len()
        } else {
            self.forget_idle_topic().ok_or(AppendError::TooManyTopics(self.topics_max))?
        };
        self.topics.insert(
            topic.to_owned(),
            Topic { index, last_batch: None, samples: VecDeque::new(), probes: 0 },
        );
        Ok(index)
    }

    /// Makes room for a new topic by forgetting the least recently used one whose latest batch is
    /// delivered or dropped. Returns its index for reuse, or `None` if there is no such topic.
    fn forget_idle_topic(&mut self) -> Option<usize> {
        let is_idle = |topic: &Topic| {
            topic.last_batch.is_none_or(|number| self.relay.progress().of(number).is_some())
        };
        let unstaged = self.topics.iter().filter(|(name, _)| !self.staged.has_topic(name));
        let idle = unstaged.filter(|(_, topic)| is_idle(topic));
        let (name, _) = idle.min_by_key(|(_, topic)| topic.last_batch)?;
        let name = name.clone();

        let index = self.topics.remove(&name)?.index;
        self.window.forget_from(index, 0);
        Some(index)
    }
}
