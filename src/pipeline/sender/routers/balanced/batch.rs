//! A batch of the balanced router: some or all records of one spool frame.

use crate::batch::HEADER_BYTES;
use crate::pipeline::sender::backlog::selection::{OWN, Position, Selection};
use crate::pipeline::sender::backlog::{Backlog, Offer};
use crate::pipeline::sender::context::SenderContext;
use crate::pipeline::sender::routers::batch::PendingBatch;
use crate::pipeline::sender::routers::producer::Sequence;
use crate::storage::spool::{Entry, QueueKey, Unavailable};

/// With `spool.order=strict`, the most by which a batch's timestamps may be ahead of an older batch
/// that is still unacknowledged, in milliseconds. Loki refuses records that are more than an hour
/// older than the newest record of the same Loki stream.
pub(super) const REORDER_MS_MAX: i64 = 10 * 60 * 1000;

/// The timestamps of some records, in milliseconds since 1970.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) first_ms: i64,
    pub(super) max_ms: i64,
}

impl Span {
    pub(super) const EMPTY: Self = Self { first_ms: i64::MAX, max_ms: i64::MIN };

    pub(super) fn join(self, other: Self) -> Self {
        Self { first_ms: self.first_ms.min(other.first_ms), max_ms: self.max_ms.max(other.max_ms) }
    }

    pub(super) fn length_ms(self) -> i64 {
        self.max_ms.saturating_sub(self.first_ms)
    }
}

pub(super) struct BalancedBatch {
    pub(super) batch: PendingBatch,
    /// The spool frame that holds the records.
    pub(super) entry: Entry,
    pub(super) sequence: Option<Sequence>,
    /// The maximum number of batches in a request that includes this one. It is lowered to find the
    /// cause of a failed request.
    pub(super) batches_max: usize,
    /// The maximum size of such a request. It is lowered for the same purpose.
    pub(super) bytes_max: usize,
    pub(super) span: Span,
    /// The number of records that the batch had when `span` was set.
    span_records: u32,
    /// Whether `span` covers all records. Until then, it starts at the time of the first.
    pub(super) is_measured: bool,
    /// How often the batch has backed off on its own, while its queue was not paused.
    pub(super) backoffs: u32,
    /// Whether the batch has failed as a probe beyond the reordering limit.
    pub(super) was_far_probe: bool,
    /// Whether the server may have stored an earlier attempt.
    pub(super) is_in_doubt: bool,
    is_suspended: bool,
    is_divisible: Option<bool>,
}

impl BalancedBatch {
    /// Acquires the offered records.
    pub(super) fn acquire(backlog: &mut Backlog, offer: &Offer) -> Self {
        backlog.acquire(&offer.selection);
        Self::new(offer.selection.clone(), offer.entry)
    }

    /// Returns a batch without records, which stands for a synthetic probe of `queue`.
    pub(super) fn empty(queue: QueueKey) -> Self {
        let selection = Selection { spool: OWN, queue, ranges: Vec::new() };
        Self { span: Span::EMPTY, ..Self::new(selection, Entry::default()) }
    }

    fn new(selection: Selection, entry: Entry) -> Self {
        Self {
            batch: PendingBatch::new(selection),
            entry,
            sequence: None,
            batches_max: usize::MAX,
            bytes_max: usize::MAX,
            span: Span { first_ms: entry.first_ms, max_ms: entry.max_ms },
            span_records: entry.record_count,
            is_measured: false,
            backoffs: 0,
            was_far_probe: false,
            is_in_doubt: false,
            is_suspended: false,
            is_divisible: None,
        }
    }

    pub(super) fn queue(&self) -> &QueueKey {
        &self.batch.selection.queue
    }

    pub(super) fn position(&self) -> Position {
        self.batch.selection.position()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batch.selection.ranges.is_empty()
    }

    /// Estimates the stored size from the batch's share of its frame's records.
    pub(super) fn bytes(&self) -> usize {
        let share =
            u64::from(self.entry.body_bytes) * u64::from(self.batch.selection.record_count());
        HEADER_BYTES + (share / u64::from(self.entry.record_count.max(1))) as usize
    }

    /// Narrows `span` to the records that the batch has now, if it is long enough to matter.
    pub(super) fn measure(&mut self, cx: &mut SenderContext) {
        let has_changed = self.span_records != self.batch.selection.record_count();
        if self.span.length_ms() > REORDER_MS_MAX && has_changed {
            self.read_span(cx);
        }
    }

    /// Sets `span` from the times of all records, unless they cannot be read.
    pub(super) fn read_span(&mut self, cx: &mut SenderContext) {
        let selection = &self.batch.selection;
        if let Some(times) = cx.payloads.times(&mut cx.backlog, selection) {
            self.span = Span { first_ms: *times.start(), max_ms: *times.end() };
            self.span_records = selection.record_count();
            self.is_measured = true;
        }
    }

    /// Whether the batch has been sent, and has failed, although it cannot be made smaller.
    pub(super) fn has_failed_alone(&self) -> bool {
        let is_single = self.batch.selection.record_count() == 1;
        self.batch.retry.suspicion.is_isolated || (is_single && self.batch.attempts > 0)
    }

    /// Removes and returns the records from the first one that is too far ahead of the batch's
    /// start. If a request spanned hours and its response were lost, the retry would come too late.
    pub(super) fn split_off_far(&mut self, cx: &mut SenderContext) -> Option<Self> {
        if self.span.length_ms() <= REORDER_MS_MAX {
            return None;
        }

        let selection = &self.batch.selection;
        let count = cx.payloads.count_within(&mut cx.backlog, selection, REORDER_MS_MAX);
        let rest = count.map(|count| self.split_off(count));
        self.measure(cx);
        rest
    }

    pub(super) fn is_divisible(&mut self, cx: &mut SenderContext) -> bool {
        *self.is_divisible.get_or_insert_with(|| cx.is_divisible(&self.batch.selection))
    }

    /// Keeps the first `count` records, and returns the others. Each keeps its sequence number.
    pub(super) fn split_off(&mut self, count: u32) -> Self {
        let selection = self.batch.selection.split_off(count);
        let sequence = self.sequence.and_then(|it| it.after(count));
        Self { sequence, ..self.with(selection) }
    }

    /// Removes and returns the records with these ascending numbers.
    pub(super) fn extract(&mut self, records: &[u64]) -> Self {
        let selection = self.batch.selection.extract(|it| records.binary_search(&it).is_ok());
        self.with(selection)
    }

    fn with(&self, selection: Selection) -> Self {
        let batch = PendingBatch { selection, retry: self.batch.retry.clone(), ..self.batch };
        Self { batch, sequence: None, ..*self }
    }

    /// Lets the records be evicted, and their spool be parked, while the batch waits.
    ///
    /// A batch in doubt stays acquired in this process's spool, whose evictions count as unsent.
    pub(super) fn suspend(&mut self, backlog: &mut Backlog) {
        if !self.is_suspended && (self.batch.selection.spool != OWN || !self.is_in_doubt) {
            self.is_suspended = true;
            backlog.suspend(&self.batch.selection);
        }
    }

    /// Acquires the records again, and forgets those that were resolved meanwhile.
    pub(super) fn resume(&mut self, backlog: &mut Backlog) -> Result<(), Unavailable> {
        if !self.is_suspended {
            return Ok(());
        }

        let pending = backlog.resume(&self.batch.selection)?;
        if pending.record_count() != self.batch.selection.record_count() {
            self.sequence = None;
        }
        self.batch.selection = pending;
        self.is_suspended = false;
        Ok(())
    }
}
