//! Encodes slices of records in parallel, and returns the resulting batches in submission order.
//!
//! With one worker, the batcher thread encodes inline. With more, each is a thread, and finished
//! groups wait until the earlier ones are taken. A slice borrows an encoder while it is encoded, so
//! the number of workers can change between any two slices.
//!
//! At most [`SLICES_PER_WORKER`] slices per worker are in progress.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::pipeline::batcher::scaling::{Load, Scaling};
use crate::pipeline::encode::{Encoder, SealedGroup, Ticket};
use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::shared::work_queue::WorkerThreads;
use crate::primitives::ids::Moment;
use crate::primitives::vec_map::VecMap;
use crate::record::volume::SiteCounts;
use crate::ring::Slice;
use crate::stats::Counters;
use crate::sys::faults;
use crate::sys::process::cgroup;
use crate::sys::process::cpu::CpuSample;
use crate::sys::sync::mutex::Mutex;

/// The limit on slices in progress, per worker.
const SLICES_PER_WORKER: usize = 2;
/// If encoding a slice fails, its records are replaced by placeholder records. This is the delay
/// between attempts if encoding those fails too.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);

/// Creates a further encoder, which writes the same bytes as the first.
pub(crate) type NewEncoder = Box<dyn Fn() -> Encoder + Send + Sync>;

/// Returns the source of a destination's encoders after the first, which was created with `pid`.
pub(crate) fn further_encoders(shared: &DestinationContext, pid: Option<u32>) -> NewEncoder {
    let settings = shared.settings.clone();
    let topic_metadata = shared.topic_metadata.clone();
    Box::new(move || {
        let encoder = Encoder::new(settings.clone(), topic_metadata.clone(), pid);
        encoder.expect("the first encoder had the same settings")
    })
}

/// An encoded slice.
pub(crate) struct Done {
    /// The slice that was encoded, returned so that its buffer can be reused.
    pub slice: Slice,
    /// The encoded batches.
    pub group: SealedGroup,
}

/// What the jobs of all slices share.
struct Encoders {
    /// The encoders that are not in use, at most one per worker.
    idle: Mutex<Vec<Encoder>>,
    new_encoder: NewEncoder,
    arena_bytes: usize,
    sites: Arc<SiteCounts>,
    done: Mutex<VecMap<u64, Done>>,
    counters: Arc<Counters>,
}

/// The batcher's handle to its workers.
pub(crate) struct Workers {
    threads: WorkerThreads,
    encoders: Arc<Encoders>,
    /// The option `workers`, if it is set.
    fixed: Option<usize>,
    scaling: Scaling,
    /// The last measurement of the free cores.
    sample: Option<(Moment, CpuSample)>,
    is_behind: bool,
    /// Committed groups, whose buffers the next slices reuse.
    spent: Vec<SealedGroup>,
    /// The ticket number of the slice that [`Workers::take`] returns next.
    next: u64,
    /// The number of slices that are submitted and not taken yet.
    out: usize,
    slice_bytes: usize,
}

impl Workers {
    /// Creates one worker, with the encoder `first`. Threads start with [`Workers::begin`] or
    /// later.
    pub(crate) fn new(
        shared: &DestinationContext,
        first: Encoder,
        new_encoder: NewEncoder,
        arena_bytes: usize,
    ) -> Self {
        let DestinationContext { settings, mailbox, counters, clock, .. } = shared;
        let encoders = Arc::new(Encoders {
            idle: Mutex::default(),
            new_encoder,
            arena_bytes,
            sites: mailbox.local_output().map(|it| it.sites.clone()).unwrap_or_default(),
            done: Mutex::default(),
            counters: counters.clone(),
        });

        let slice_bytes = first.slice_bytes();
        encoders.idle.lock().push(encoders.enlist(first));

        Self {
            threads: WorkerThreads::new(mailbox.work_queue().clone(), counters.clone(), *clock),
            encoders,
            fixed: settings.batch.is_workers_set.0.then_some(settings.batch.workers as usize),
            scaling: Scaling::new(clock.moment()),
            sample: None,
            is_behind: false,
            spent: Vec::new(),
            next: 0,
            out: 0,
            slice_bytes,
        }
    }

    /// Returns the records and bytes that the encoders have counted per call site.
    pub(crate) fn site_counts(&self) -> &Arc<SiteCounts> {
        &self.encoders.sites
    }

    /// Starts the workers that the option `workers` asks for.
    pub(crate) fn begin(&mut self) {
        if let Some(count) = self.fixed {
            self.resize(count);
        }
    }

    /// Records the result of draining the sources. `more` is true if records remain in them.
    pub(crate) fn on_drained(&mut self, more: bool) {
        self.is_behind = more;
    }

    /// Starts or ends workers as the load requires, unless their number is fixed.
    pub(crate) fn adapt(&mut self, now: Moment) {
        if self.fixed.is_some() {
            return;
        }

        let workers = self.threads.count().max(1);
        let load = Load { workers, is_behind: self.is_behind, effort: self.threads.effort() };
        let wanted = self.scaling.decide(now, load, || free_cores(&mut self.sample, now));
        if wanted != workers {
            self.resize(wanted);
        }
    }

    /// Changes the number of workers, and frees the memory of those that end. If the system refuses
    /// threads, fewer workers do all the encoding.
    pub(super) fn resize(&mut self, count: usize) {
        if count > 1 {
            self.threads.resize(count);
        }
        // A single thread would only move the work to another core.
        if count == 1 || self.threads.count() == 1 {
            self.threads.resize(0);
        }

        self.encoders.idle.lock().truncate(self.threads.count().max(1));
        self.spent.truncate(self.slices_max());
    }

    /// Returns how many uncompressed bytes of records the batcher should collect for the next
    /// slice.
    pub(crate) fn slice_bytes(&self) -> usize {
        self.slice_bytes
    }

    /// Returns how many slices may be in progress.
    pub(crate) fn slices_max(&self) -> usize {
        (self.threads.count() * SLICES_PER_WORKER).max(1)
    }

    /// Returns whether another slice may be submitted.
    pub(crate) fn has_room(&self) -> bool {
        self.out < self.slices_max()
    }

    /// Returns whether no slice is in progress: `take` has returned the result of every submitted
    /// one.
    pub(crate) fn is_idle(&self) -> bool {
        self.out == 0
    }

    /// Hands a slice of records to a worker, which wakes the calling thread when it is done.
    /// [`Workers::has_room`] must be true, and `ticket.number` must be one more than in the
    /// previous call, starting at 0.
    pub(crate) fn submit(&mut self, slice: Slice, ticket: Ticket) {
        self.out += 1;
        let encoders = Arc::clone(&self.encoders);
        let spent = self.spent.pop();
        let batcher = (self.threads.count() > 0).then(std::thread::current);

        self.threads.submit(Box::new(move || {
            encoders.encode(slice, ticket, spent);
            if let Some(batcher) = batcher {
                batcher.unpark();
            }
        }));
    }

    /// Returns the encoded batches of the next slice in submission order, or `None` if that slice
    /// is not finished yet.
    pub(crate) fn take(&mut self) -> Option<Done> {
        let done = self.encoders.done.lock().remove(&self.next)?;
        self.next += 1;
        self.out -= 1;
        self.slice_bytes = done.group.slice_bytes;
        Some(done)
    }

    /// Hands the buffers of a committed group back for reuse.
    pub(crate) fn recycle(&mut self, group: SealedGroup) {
        if self.spent.len() < self.slices_max() {
            self.spent.push(group);
        }
    }
}

/// Returns the average number of free cores since the measurement `last`, and replaces that.
fn free_cores(last: &mut Option<(Moment, CpuSample)>, now: Moment) -> f64 {
    let sample = CpuSample::read(Path::new(cgroup::SYSTEM_ROOT));
    let free = last.as_ref().map_or(0.0, |(at, it)| sample.free_cores_since(it, now.since(*at)));
    *last = Some((now, sample));
    faults::pretended_free_cores().unwrap_or(free)
}

impl Encoders {
    fn enlist(&self, mut encoder: Encoder) -> Encoder {
        encoder.set_arena_bytes(self.arena_bytes);
        encoder.count_sites_in(self.sites.clone());
        encoder
    }

    /// Encodes `slice`, with the buffers of `spent`, and adds the result to `self.done`.
    fn encode(&self, slice: Slice, ticket: Ticket, spent: Option<SealedGroup>) {
        let idle = self.idle.lock().pop();
        let mut encoder = idle.unwrap_or_else(|| self.enlist((self.new_encoder)()));
        if let Some(group) = spent {
            encoder.recycle(group);
        }

        let group = self.encode_or_replace(&mut encoder, &slice, ticket);
        self.idle.lock().push(encoder);
        self.done.lock().insert(ticket.number, Done { slice, group });
    }

    /// Encodes a slice. If that fails because of a bug or lack of memory, each record is replaced
    /// by an ERROR record which says that it was unreadable. Dropping the records instead would
    /// leave a gap in the record numbers. Encoding the replacements is retried until it succeeds.
    fn encode_or_replace(
        &self,
        encoder: &mut Encoder,
        slice: &Slice,
        ticket: Ticket,
    ) -> SealedGroup {
        // Unwind safety: the encoder clears its builders at the start of each slice.
        if let Ok(Ok(group)) = catch_unwind(AssertUnwindSafe(|| encoder.encode(slice, ticket))) {
            return group;
        }

        loop {
            self.counters.batch.panics.add(1);
            let encoded = catch_unwind(AssertUnwindSafe(|| encoder.encode_lost(slice, ticket)));
            if let Ok(Ok(group)) = encoded {
                return group;
            }
            std::thread::sleep(PAUSE_AFTER_FAILURE);
        }
    }
}
