//! The in-memory queue between the sources and the batcher.
//!
//! Nothing in it survives a crash. Records are numbered as they enter, and a source waits for the
//! commit of its last number before it acknowledges.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::thread::Thread;
use std::time::Duration;

use logdrive::Severity;
use logdrive::internals::cli::accounting::{
    DropReason, Moment, PartId, SourceId, SourcePosition, StreamId,
};
use logdrive::internals::cli::record::RecordView;
use logdrive::internals::cli::slots::{Slot, SourcesDir};
use logdrive::internals::cli::source::{
    Admission, EndReporter, Limits, RecordSource, Slice, StreamSet,
};
use logdrive::internals::cli::stats::Counters;
use logdrive::internals::cli::sys::Mutex;
use logdrive::internals::cli::time::Clock;
use tokio::sync::watch;

use super::drops::{DROPS_FILE, DropReports};
use super::numbers::RecordNumbers;
use super::policy::{CHUNK_BYTES, Records};
use crate::service;
use crate::sidecar::journal::Checkpoint;
use crate::sidecar::pause::{LostRequests, Outage};

/// Sources with backpressure (all but datagrams) pause while they have this many bytes in the input
/// queue. This is a soft limit: one push may exceed it.
const BACKLOG_BYTES: usize = 4 << 20;
/// The maximum bytes of syslog datagrams in the input queue. Datagrams have no backpressure, so
/// further ones are dropped. Those below WARN are already dropped at half of this limit.
const DATAGRAM_BYTES: usize = 8 << 20;
/// Minimum time between loss records.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const PART: PartId = PartId { source: SourceId::INBOX, index: 0 };

/// Where records come from, which decides what happens if they are never committed.
#[derive(Clone, Debug)]
pub(crate) enum InputKind {
    /// An HTTP or RELP request. The client sends it again unless it gets an acknowledgement.
    Request,
    /// A systemd journal entry, with its cursor. If it is not committed, the next run reads it
    /// again.
    Journal(String),
    /// Syslog over TCP, which has backpressure but no retry.
    Stream,
    /// A datagram, which has neither backpressure nor retry.
    Datagram(Severity),
}

#[derive(Default)]
struct Chunk {
    records: Slice,
    datagram_bytes: usize,
    /// The number of records in `records` that are lost unless they reach the spool, because they
    /// came over plain syslog, which has no retries.
    unrepeatable: u64,
    /// The cursor of the last journal entry that ends in this chunk.
    cursor: Option<String>,
}

#[derive(Default)]
struct State {
    chunks: VecDeque<Chunk>,
    backlog_bytes: usize,
    datagram_bytes: usize,
    /// The number of records pushed so far, which is also the sequence number of the newest one.
    pushed: u64,
    /// The number of records that are not yet in the spool and came over plain syslog, which has no
    /// retries. They are counted as dropped if the queue closes first.
    unrepeatable: u64,
    is_spool_full: bool,
    /// Whether the journal or a listener does not work.
    has_failed_source: bool,
    /// The batcher's thread, while it sleeps.
    sleeper: Option<Thread>,
}

/// The sources' end of the queue.
pub(crate) struct Queue {
    state: Mutex<State>,
    drops: Mutex<DropReports>,
    lost_requests: Mutex<LostRequests>,
    counters: OnceLock<Arc<Counters>>,
    committed: watch::Sender<u64>,
    has_room: watch::Sender<bool>,
    /// The streams that must leave the rest of the spool to other topics.
    paused: watch::Sender<StreamSet>,
    pub checkpoint: Mutex<Checkpoint>,
    pub numbers: Mutex<RecordNumbers>,
}

impl Queue {
    /// Creates a queue and the record source through which the batcher drains it. If `is_durable`
    /// is true, the journal checkpoint is synced to disk after each write.
    pub(crate) fn new(is_durable: bool) -> (Arc<Self>, Box<dyn RecordSource>) {
        let queue = Arc::new(Self {
            state: Mutex::default(),
            drops: Mutex::default(),
            lost_requests: Mutex::default(),
            counters: OnceLock::new(),
            committed: watch::Sender::new(0),
            has_room: watch::Sender::new(true),
            paused: watch::Sender::new(StreamSet::NONE),
            numbers: Mutex::default(),
            checkpoint: Mutex::new(Checkpoint::new(is_durable)),
        });
        let drain = QueueSource {
            queue: queue.clone(),
            clock: Clock::start(),
            drained: 0,
            marked: 0,
            cursor: None,
            in_flight: VecDeque::new(),
            report: None,
            report_at: Moment(0),
            ends: None,
            outage: Outage::default(),
        };
        (queue, Box::new(drain))
    }

    /// Returns whether the queue is below its size limit. Every source except datagrams must wait
    /// for this before it pushes.
    pub(crate) fn has_room(&self) -> bool {
        *self.has_room.borrow()
    }

    /// Waits for [`Queue::has_room`].
    pub(crate) async fn room(&self) {
        // The channel cannot close while `self` holds its sender.
        let _ = self.has_room.subscribe().wait_for(|has_room| *has_room).await;
    }

    /// Returns whether the sources of `stream` must not push, because their topic is blocked and
    /// has filled its part of the spool.
    pub(crate) fn is_paused(&self, stream: StreamId) -> bool {
        self.paused.borrow().contains(stream)
    }

    /// Waits while [`Queue::is_paused`] holds.
    pub(crate) async fn resumption_of(&self, stream: StreamId) {
        // The channel cannot close while `self` holds its sender.
        let _ = self.paused.subscribe().wait_for(|paused| !paused.contains(stream)).await;
    }

    /// Waits until the record with this number is in the spool.
    pub(crate) async fn commit_of(&self, number: u64) {
        // The channel cannot close while `self` holds its sender.
        let _ = self.committed.subscribe().wait_for(|committed| *committed >= number).await;
    }

    /// Returns how many of the records pushed to this queue have been committed to the spool.
    pub(crate) fn committed(&self) -> u64 {
        *self.committed.borrow()
    }

    pub(crate) fn is_spool_full(&self) -> bool {
        self.state.lock().is_spool_full
    }

    pub(crate) fn set_spool_full(&self, is_full: bool) {
        self.state.lock().is_spool_full = is_full;
    }

    pub(crate) fn set_failed_source(&self, has_failed: bool) {
        self.state.lock().has_failed_source = has_failed;
    }

    /// Appends `records`, and returns the total number of records pushed so far, to be passed to
    /// `commit_of`. Returns `None`, and appends nothing, if a datagram does not fit.
    pub(super) fn push(&self, records: Records, kind: InputKind) -> Option<u64> {
        let mut state = self.state.lock();
        if let InputKind::Datagram(severity) = kind {
            let limit =
                if severity >= Severity::Warn { DATAGRAM_BYTES } else { DATAGRAM_BYTES / 2 };
            if state.datagram_bytes + records.bytes > limit {
                return None;
            }
        }

        for slice in records.chunks {
            state.append(slice, &kind);
        }
        if let InputKind::Journal(cursor) = kind {
            let last = state.chunks.pop_back().unwrap_or_default();
            state.chunks.push_back(Chunk { cursor: Some(cursor), ..last });
        }

        self.publish_room(&state);
        if let Some(sleeper) = state.sleeper.take() {
            sleeper.unpark();
        }
        Some(state.pushed)
    }

    fn publish_room(&self, state: &State) {
        let has_room = state.backlog_bytes < BACKLOG_BYTES;
        self.has_room.send_if_modified(|old| std::mem::replace(old, has_room) != has_room);
    }

    /// Counts lost input in the pipeline's statistics and reports it to the destination.
    pub(crate) fn count_dropped(&self, reason: DropReason, count: u64) {
        self.add_drops(reason, count, 0);
    }

    /// Does so for the unread `bytes` of files, which are estimated to have had `count` lines.
    pub(crate) fn count_lost_files(&self, count: u64, bytes: u64) {
        self.add_drops(DropReason::Unreadable, count, bytes);
    }

    fn add_drops(&self, reason: DropReason, count: u64, file_bytes: u64) {
        if count > 0
            && let Some(counters) = self.counters.get()
        {
            counters.inputs.add_dropped(reason.name(), count);
            self.drops.lock().add(reason, count, file_bytes);
        }
    }

    pub(super) fn count_refused(&self, reason: &'static str) {
        if let Some(counters) = self.counters.get() {
            counters.inputs.add_refused(reason);
        }
    }

    /// Makes the time before `now` unknown to `verify`, because a request with records of that time
    /// was refused for good.
    pub(crate) fn note_lost_request(&self, now: u64) {
        self.lost_requests.lock().add(now);
    }

    /// Finishes the accounting after the batcher has stopped: counts uncommitted plain syslog
    /// messages as dropped, saves the drop counts for the next run and unlocks the journal
    /// checkpoint. Returns the number of records that never reached the spool.
    pub(crate) fn close(&self) -> u64 {
        let (pushed, lost) = {
            let state = self.state.lock();
            (state.pushed, state.unrepeatable)
        };
        if lost > 0 {
            service::warn(&format!(
                "dropped {lost} syslog messages at shutdown: they could not be written to the spool"
            ));
            self.count_dropped(DropReason::Overflow, lost);
        }

        if let Err(error) = self.drops.lock().save() {
            service::warn(&format!("cannot save drop counts for the next run: {error}"));
        }
        // Releases the lock for the next pipeline of this name.
        *self.checkpoint.lock() = Checkpoint::default();
        pushed - self.committed()
    }
}

impl State {
    fn append(&mut self, records: Slice, kind: &InputKind) {
        let count = u64::from(records.records());
        let bytes = records.bytes();
        let has_room = |last: &mut Chunk| last.records.bytes() + bytes <= CHUNK_BYTES;
        let mut chunk = match self.chunks.pop_back_if(has_room) {
            Some(mut last) => {
                last.records.append(&records, 0);
                last
            }
            None => Chunk { records, ..Chunk::default() },
        };

        if let InputKind::Datagram(_) = kind {
            chunk.datagram_bytes += bytes;
            self.datagram_bytes += bytes;
        } else {
            self.backlog_bytes += bytes;
        }
        if let InputKind::Datagram(_) | InputKind::Stream = kind {
            chunk.unrepeatable += count;
            self.unrepeatable += count;
        }
        self.pushed += count;
        self.chunks.push_back(chunk);
    }
}

/// A chunk that the batcher has taken but not committed.
struct InFlight {
    /// The sequence number of its last record.
    last: u64,
    /// How many of its records the client would not send again.
    unrepeatable: u64,
}

/// The batcher's end of the queue.
struct QueueSource {
    queue: Arc<Queue>,
    clock: Clock,
    /// The number of records handed to the batcher so far.
    drained: u64,
    /// The number of records that had been pushed when the current flush began. The flush waits
    /// until `drained` reaches it.
    marked: u64,
    /// The cursor of the newest journal entry handed to the batcher, until a slice is sealed with
    /// it.
    cursor: Option<String>,
    in_flight: VecDeque<InFlight>,
    /// The sequence number of the newest queued loss report. `None` once it is in the spool.
    report: Option<u64>,
    report_at: Moment,
    ends: Option<EndReporter>,
    outage: Outage,
}

impl QueueSource {
    fn report_outage(&mut self) {
        let is_failing = self.queue.state.lock().has_failed_source;
        if let Some(pause) = self.outage.observe(is_failing, self.clock.wall_nanos())
            && let Some(ends) = &self.ends
        {
            pause.tell(ends);
        }
    }

    fn report_lost_requests(&self) {
        if let Some(ends) = &self.ends
            && let Some(pause) = self.queue.lost_requests.lock().take_unstated()
        {
            pause.tell(ends);
        }
    }

    /// Queues loss reports for the input dropped since the last report. Does nothing while an
    /// earlier report has not reached the spool.
    fn report_drops(&mut self) {
        if self.report.is_some() {
            return;
        }
        let Some(ends) = &self.ends else { return };
        let reports = self.queue.drops.lock().report(self.clock.ticks(), ends);
        if !reports.is_empty() {
            let mut state = self.queue.state.lock();
            state.append(reports, &InputKind::Request);
            self.report = Some(state.pushed);
        }
    }
}

impl RecordSource for QueueSource {
    fn begin(&mut self, slot: &Slot, clock: Clock) {
        self.clock = clock;
        let sources = SourcesDir::of(slot);
        self.queue.drops.lock().load(sources.path().join(DROPS_FILE));
        self.queue.checkpoint.lock().begin(sources, slot.instance());
    }

    fn count_in(&mut self, counters: &Arc<Counters>) {
        self.queue.counters.get_or_init(|| counters.clone());
    }

    fn set_end_reporter(&mut self, reporter: EndReporter) {
        self.ends = Some(reporter);
    }

    fn drain(&mut self, slice: &mut Slice, limits: Limits) -> bool {
        let mut state = self.queue.state.lock();
        state.sleeper = None;
        while slice.bytes() < limits.bytes
            && slice.records() < limits.records
            && let Some(chunk) = state.chunks.pop_front()
        {
            state.datagram_bytes -= chunk.datagram_bytes;
            state.backlog_bytes -= chunk.records.bytes() - chunk.datagram_bytes;
            self.cursor = chunk.cursor.or(self.cursor.take());

            if !chunk.records.is_empty() {
                let start = self.drained;
                self.drained += u64::from(chunk.records.records());
                self.queue.numbers.lock().drain(start..self.drained, slice.records());
                let unrepeatable = chunk.unrepeatable;
                self.in_flight.push_back(InFlight { last: self.drained, unrepeatable });
                slice.append(&chunk.records, self.clock.ticks());
            }
        }

        self.queue.publish_room(&state);
        !state.chunks.is_empty()
    }

    fn awaits_commit(&self) -> bool {
        !self.in_flight.is_empty()
    }

    fn seal(&mut self, slice: &mut Slice) {
        let stream_of = |bytes| RecordView::parse(bytes).map(|one| one.stream).unwrap_or_default();
        self.queue.numbers.lock().seal(slice.encoded_records().map(stream_of));
        slice.note(SourcePosition { part: PART, place: self.drained });
        if let Some(cursor) = self.cursor.take() {
            self.queue.checkpoint.lock().seal(&cursor, slice);
        }
    }

    fn on_numbers_assigned(&mut self, batches: &mut dyn Iterator<Item = (StreamId, Range<u64>)>) {
        self.queue.numbers.lock().commit(batches);
    }

    fn release(&mut self, positions: &[SourcePosition], _next_record: u64) {
        self.queue.checkpoint.lock().commit(positions);
        for (_, committed) in SourcePosition::of_source(positions, SourceId::INBOX) {
            while let Some(chunk) = self.in_flight.pop_front_if(|chunk| chunk.last <= committed) {
                self.queue.state.lock().unrepeatable -= chunk.unrepeatable;
            }

            if self.report.take_if(|report| *report <= committed).is_some() {
                self.queue.drops.lock().commit();
            }
            self.queue.committed.send_replace(committed);
        }
    }

    fn mark(&mut self) {
        self.report_drops();
        self.report_lost_requests();
        self.marked = self.queue.state.lock().pushed;
    }

    fn has_reached_mark(&self) -> bool {
        self.drained >= self.marked
    }

    fn waiting_records(&mut self) -> u64 {
        self.queue.state.lock().pushed - self.drained
    }

    fn maintain(&mut self, now: Moment) {
        if now >= self.report_at {
            self.report_at = now.after(REPORT_INTERVAL);
            self.report_drops();
            self.report_outage();
            self.report_lost_requests();
            // Retried every interval, and logged if it still fails at shutdown.
            let _ = self.queue.drops.lock().save();
        }
    }

    fn set_admission(&mut self, Admission { closed, .. }: Admission) {
        // If all streams are closed, the queue is not drained, and its own limits apply.
        let paused = if closed == StreamSet::ALL { StreamSet::NONE } else { closed };
        self.queue.paused.send_if_modified(|old| std::mem::replace(old, paused) != paused);
    }

    fn may_sleep(&mut self) -> bool {
        let mut state = self.queue.state.lock();
        state.sleeper = Some(thread::current());
        state.chunks.is_empty()
    }
}
