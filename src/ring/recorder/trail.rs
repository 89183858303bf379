//! Ships the *trail* of a failed request: its records in the buffers of all threads.
//!
//! The error's log call only queues the request. The batcher scans the buffers, copies the matching
//! records to a ring of its own, and flags them in their buffers so that no dump repeats them. From
//! then on they are ordinary records. A crash between a copy and its flag repeats that one record.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use crate::primitives::ids::RingId;
use crate::primitives::{clock, sort};
use crate::record::request::{Candidate, Request};
use crate::record::tag::Tag;
use crate::record::value::FieldsBuf;
use crate::record::{Reader, Severity, Verbatim, context};
use crate::ring::arena::Arena;
use crate::ring::layout::recorder::SHIPPED;
use crate::ring::recorder::{Buffer, Recorder};
use crate::ring::slice::{self, Recorded};
use crate::ring::writer::RingWriter;
use crate::sys::signal::signals;
use crate::sys::sync::mutex::Mutex;

/// The maximum number of trails that errors can request in a second, and that can be queued.
pub(super) const TRAILS_MAX: u32 = 256;
/// After a scan, the next one waits this many times as long, so that the rings keep flowing.
const PAUSE_FACTOR: u64 = 4;

/// A trail that an error has requested.
#[derive(Clone, Copy)]
pub(super) struct Wanted {
    pub(super) request: Request,
    /// The time of the error, in ticks. Later records are not shipped.
    pub(super) until: u64,
    /// The buffer of the error's thread.
    pub(super) buffer: Option<usize>,
}

/// The trails that wait for the batcher. A log call never waits for one of its locks.
#[derive(Default)]
pub(super) struct Queue {
    places: Box<[Mutex<Option<Wanted>>]>,
    is_pending: AtomicBool,
    /// The number of trails that errors have requested in the current period.
    requested: AtomicU32,
}

impl Queue {
    pub(super) fn new() -> Self {
        Self { places: (0..TRAILS_MAX).map(|_| Mutex::default()).collect(), ..Self::default() }
    }

    /// Returns `false` if the queue is full, or if `cause` is below FATAL and exceeds the rate.
    pub(super) fn push(&self, wanted: &Wanted, cause: Severity) -> bool {
        let count = |requested| (requested < TRAILS_MAX).then_some(requested + 1);
        // Relaxed: a counter.
        let counted = self.requested.try_update(Ordering::Relaxed, Ordering::Relaxed, count);
        if counted.is_err() && cause != Severity::Fatal {
            return false;
        }

        // A call that was abandoned with one of these locks would stop the batcher.
        let _blocked = signals::block_all();
        let mut places = self.places.iter().filter_map(Mutex::try_lock);
        let Some(mut place) = places.find(|place| place.is_none()) else { return false };
        *place = Some(*wanted);
        // Release: pairs with `take`.
        self.is_pending.store(true, Ordering::Release);
        true
    }

    /// Starts a new period of the rate limit.
    pub(super) fn allow_more(&self) {
        // Relaxed: a counter.
        self.requested.store(0, Ordering::Relaxed);
    }

    fn take(&self) -> Vec<Wanted> {
        // Acquire: pairs with `push`.
        if !self.is_pending.swap(false, Ordering::Acquire) {
            return Vec::new();
        }
        self.places.iter().filter_map(|place| place.lock().take()).collect()
    }
}

/// The batcher's part. All destinations share it.
#[derive(Default)]
pub(in crate::ring) struct Trails {
    writer: Option<RingWriter>,
    /// The monotonic time in nanoseconds before which only a flush causes a scan.
    paused_until: u64,
}

impl Trails {
    /// Returns the ring to which trails are copied.
    pub(in crate::ring) fn ring(&self) -> Option<RingId> {
        self.writer.as_ref().map(RingWriter::ring)
    }

    /// Copies the queued trails to a ring. `dumped` returns the position up to which a dump covers
    /// a buffer.
    pub(in crate::ring) fn ship(
        &mut self,
        arena: &Arc<Arena>,
        is_flush: bool,
        dumped: &dyn Fn(usize) -> u64,
    ) {
        let recorder = arena.recorder();
        if recorder.used() == 0 {
            recorder.buffers.trails.take();
            return;
        }

        if self.writer.is_none() {
            // The ring is obtained early, because many threads may take all others.
            self.writer = RingWriter::obtain(arena.clone());
        }

        let start = clock::monotonic_nanos();
        if !is_flush && start < self.paused_until {
            return;
        }

        let wanted = recorder.buffers.trails.take();
        let Some(writer) = &mut self.writer else { return };
        if wanted.is_empty() {
            return;
        }

        for found in Scan::new(recorder, dumped).find(&wanted) {
            let Some(record) = Verbatim::record(&found.encoded) else { continue };
            // A record that the ring refuses stays in its buffer, for a later trigger.
            if writer.push(&record).is_ok() {
                found.buffer.flag_as_shipped(found.position, found.ticks);
            }
        }

        let end = clock::monotonic_nanos();
        self.paused_until = end + (end - start) * PAUSE_FACTOR;
    }
}

/// A record that belongs to a trail.
struct Found<'a> {
    buffer: Buffer<'a>,
    position: u64,
    ticks: u64,
    /// With its context, as a ring takes it.
    encoded: Vec<u8>,
}

/// Finds out which request a recorded call belongs to.
pub(super) struct Examiner {
    marker: FieldsBuf,
    reader: Reader,
    /// The latest record with its context, as a ring takes it.
    encoded: Vec<u8>,
}

impl Examiner {
    pub(super) fn new() -> Self {
        let marker = slice::recorder_marker("error");
        Self { marker, reader: Reader::default(), encoded: Vec::new() }
    }

    /// Returns `None` if the record is damaged.
    pub(super) fn examine(&mut self, recorded: &Recorded<'_>) -> Option<Candidate<'_>> {
        let (head, body) = recorded.record.split_first_chunk()?;
        let fields = [self.marker.fields().as_bytes(), recorded.context];
        self.encoded.clear();
        context::write_extended(slice::unrecorded(*head), body, fields, &mut self.encoded);
        let view = self.reader.read(&self.encoded).ok()?;
        Some(Candidate::new(view.fields(), Tag::of_record(recorded.record)))
    }
}

/// One search of the buffers.
struct Scan<'a> {
    recorder: Recorder<'a>,
    dumped: &'a dyn Fn(usize) -> u64,
    examiner: Examiner,
    found: Vec<Found<'a>>,
}

impl<'a> Scan<'a> {
    fn new(recorder: Recorder<'a>, dumped: &'a dyn Fn(usize) -> u64) -> Self {
        Self { recorder, dumped, examiner: Examiner::new(), found: Vec::new() }
    }

    /// Returns the records of the `wanted` trails that are not yet shipped, oldest first.
    fn find(mut self, wanted: &[Wanted]) -> Vec<Found<'a>> {
        let mut has_records = vec![false; wanted.len()];
        for index in 0..self.recorder.used() {
            self.search(index, &mut |record, ticks| {
                let mut is_selected = false;
                for (trail, has_records) in wanted.iter().zip(&mut has_records) {
                    let is_included = ticks <= trail.until && trail.request.includes(record);
                    *has_records |= is_included;
                    is_selected |= is_included;
                }
                is_selected
            });
        }

        // An application may put the ID only on its errors. Such an error gets its thread's
        // records.
        let mut fallbacks = vec![None; self.recorder.used()];
        for (trail, has_records) in wanted.iter().zip(has_records) {
            if has_records || !trail.request.may_lack_records() {
                continue;
            }
            if let Some(until) = trail.buffer.and_then(|index| fallbacks.get_mut(index)) {
                *until = Some(trail.until).max(*until);
            }
        }
        for (index, until) in fallbacks.into_iter().enumerate() {
            if let Some(until) = until {
                self.search(index, &mut |record, ticks| ticks <= until && record.is_anonymous());
            }
        }

        sort::by_key(&mut self.found, |found| (found.ticks, found.buffer.at, found.position));
        self.found.dedup_by_key(|found| (found.buffer.at, found.position));
        self.found
    }

    /// Passes each record of a buffer and its time to `selects`, and keeps those that it selects.
    fn search(&mut self, index: usize, selects: &mut dyn FnMut(&Candidate<'_>, u64) -> bool) {
        let buffer = self.recorder.buffer(index);
        // A dump delivers the records below this position.
        let dumped = if buffer.is_handed_over() { u64::MAX } else { (self.dumped)(index) };

        buffer.for_each_record(&mut |position, recorded| {
            let time = slice::ticks_of(recorded.record).unwrap_or_default();
            let Some(candidate) = self.examiner.examine(&recorded) else { return };

            let is_selected = selects(&candidate, time & !SHIPPED);
            let is_shipped = time & SHIPPED != 0 || position < dumped;
            if is_selected && !is_shipped {
                let encoded = self.examiner.encoded.clone();
                self.found.push(Found { buffer, position, ticks: time, encoded });
            }
        });
    }
}
