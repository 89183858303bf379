//! Encodes slices of records in parallel, and returns the resulting batches in submission order.
//!
//! With one worker, the batcher thread encodes inline. With more, each worker thread has its own
//! encoder, and finished groups wait until the earlier ones are taken. Uncompressed text always
//! uses one worker, since more would only move the bytes between caches.
//!
//! At most two slices per worker are in progress.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crossbeam_queue::ArrayQueue;

use crate::batch::Codec;
use crate::config::{BatchSettings, Format};
use crate::coordination::supervise;
use crate::pipeline::encode::{Encoder, SealedGroup, Ticket};
use crate::primitives::vec_map::VecMap;
use crate::record::volume::SiteCounts;
use crate::ring::Slice;
use crate::stats::Counters;
use crate::sys::mutex::Mutex;
use crate::sys::thread::Thread;

/// The limit on slices in progress, per worker.
const SLICES_PER_WORKER: usize = 2;
/// The maximum sleep of an idle worker. It is also woken for each slice.
const IDLE: Duration = Duration::from_millis(500);
/// If encoding a slice fails, its records are replaced by placeholder records. This is the delay
/// between attempts if encoding those fails too.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);

/// Returns how many slices may be encoded into batches in parallel, each by its own `Encoder`. This
/// is the `workers` option, or 1 for uncompressed text, which is only copied.
pub(crate) fn encoder_count(settings: &BatchSettings) -> u32 {
    let only_copies = settings.codec == Codec::None && settings.format == Format::Text;
    if only_copies { 1 } else { settings.workers }
}

/// A slice to be encoded.
struct Job {
    slice: Slice,
    ticket: Ticket,
}

/// The result of a [`Job`].
pub(crate) struct Done {
    /// The slice that was encoded, returned so that its buffer can be reused.
    pub slice: Slice,
    /// The encoded batches.
    pub group: SealedGroup,
}

struct WorkQueue {
    jobs: ArrayQueue<Job>,
    done: Mutex<VecMap<u64, Done>>,
    spare_groups: ArrayQueue<SealedGroup>,
    is_stopping: AtomicBool,
    batcher: OnceLock<std::thread::Thread>,
    counters: Arc<Counters>,
}

/// The batcher's handle to its encoders.
pub(crate) struct Workers {
    shared: Arc<WorkQueue>,
    threads: Vec<Thread<Encoder>>,
    /// The encoders of threads that have not been started yet.
    parked: Vec<Encoder>,
    /// The encoder that runs on the batcher thread if there is only one worker, or if no worker
    /// thread could be created.
    inline: Option<Encoder>,
    next: u64,
    out: usize,
    slice_bytes: usize,
    sites: Arc<SiteCounts>,
}

impl Workers {
    /// Creates one worker per encoder. The threads start with [`Workers::begin`].
    pub(crate) fn new(mut encoders: Vec<Encoder>, counters: Arc<Counters>) -> Self {
        let slots = encoders.len().max(1) * SLICES_PER_WORKER;
        let slice_bytes = encoders.first().map_or(0, Encoder::slice_bytes);
        let shared = Arc::new(WorkQueue {
            jobs: ArrayQueue::new(slots),
            done: Mutex::default(),
            spare_groups: ArrayQueue::new(slots),
            is_stopping: AtomicBool::new(false),
            batcher: OnceLock::new(),
            counters,
        });
        let sites = Arc::<SiteCounts>::default();
        encoders.iter_mut().for_each(|encoder| encoder.count_sites_in(sites.clone()));
        let inline = if encoders.len() == 1 { encoders.pop() } else { None };
        let (threads, parked) = (Vec::new(), encoders);
        Self { shared, threads, parked, inline, next: 0, out: 0, slice_bytes, sites }
    }

    /// Returns the records and bytes that the encoders have counted per call site.
    pub(crate) fn site_counts(&self) -> &Arc<SiteCounts> {
        &self.sites
    }

    /// Starts the worker threads that encode slices. Call it on the batcher thread, because the
    /// workers wake the calling thread whenever they finish a slice.
    ///
    /// If only some threads can be created, those do all the encoding. If none can, `submit`
    /// encodes each slice on the batcher thread.
    pub(crate) fn begin(&mut self) {
        // After a panic, the same thread calls this again, so the first value stays correct.
        let _same = self.shared.batcher.set(std::thread::current());
        for (index, encoder) in std::mem::take(&mut self.parked).into_iter().enumerate() {
            let shared = self.shared.clone();
            let name = format!("logdrive-work-{index}");
            let counters = self.shared.counters.clone();
            let parts = Arc::new(Mutex::new(Some(encoder)));
            let body = move |encoder: &mut Encoder| work(&shared, encoder);
            match supervise::start(&name, counters, parts.clone(), body) {
                Ok(thread) => self.threads.push(thread),
                Err(_refused) if self.threads.is_empty() => {
                    self.inline = parts.lock().take();
                    return;
                }
                Err(_refused) => return,
            }
        }
    }

    /// Returns how many uncompressed bytes of records the batcher should collect for the next
    /// slice.
    pub(crate) fn slice_bytes(&self) -> usize {
        self.inline.as_ref().map_or(self.slice_bytes, Encoder::slice_bytes)
    }

    /// Returns whether another slice may be submitted.
    pub(crate) fn has_room(&self) -> bool {
        if self.inline.is_some() { self.out == 0 } else { self.out < self.shared.jobs.capacity() }
    }

    /// Returns whether no slice is in progress: `take` has returned the result of every submitted
    /// one.
    pub(crate) fn is_idle(&self) -> bool {
        self.out == 0
    }

    /// Hands a slice of records to an encoder. [`Workers::has_room`] must be true, and
    /// `ticket.number` must be one more than in the previous call, starting at 0.
    pub(crate) fn submit(&mut self, slice: Slice, ticket: Ticket) {
        self.out += 1;
        if let Some(encoder) = &mut self.inline {
            let done = run(&self.shared, encoder, Job { slice, ticket });
            self.shared.finish(done);
            return;
        }
        let pushed = self.shared.jobs.push(Job { slice, ticket });
        debug_assert!(pushed.is_ok(), "the queue holds as many jobs as may be out");
        for thread in &self.threads {
            thread.unpark();
        }
    }

    /// Returns the encoded batches of the next slice in submission order, or `None` if that slice
    /// is not finished yet.
    pub(crate) fn take(&mut self) -> Option<Done> {
        let done = self.shared.done.lock().remove(&self.next)?;
        self.next += 1;
        self.out -= 1;
        self.slice_bytes = done.group.slice_bytes;
        Some(done)
    }

    /// Hands the buffers of a committed group back for reuse. With several worker threads,
    /// whichever looks for work next takes them.
    pub(crate) fn recycle(&mut self, group: SealedGroup) {
        match &mut self.inline {
            Some(encoder) => encoder.recycle(group),
            // If the queue is full, there are enough spare buffers and these are freed.
            None => drop(self.shared.spare_groups.push(group)),
        }
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        // Release: pairs with the load in `work`.
        self.shared.is_stopping.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            thread.unpark();
            // Panics are caught and counted inside the worker, so the result is not needed.
            let _encoder = thread.join();
        }
    }
}

impl WorkQueue {
    fn finish(&self, done: Done) {
        self.done.lock().insert(done.group.ticket.number, done);
    }
}

fn work(shared: &WorkQueue, encoder: &mut Encoder) {
    // Acquire: pairs with the store in `drop`.
    while !shared.is_stopping.load(Ordering::Acquire) {
        while let Some(group) = shared.spare_groups.pop() {
            encoder.recycle(group);
        }
        match shared.jobs.pop() {
            Some(job) => {
                let done = run(shared, encoder, job);
                shared.finish(done);
                if let Some(batcher) = shared.batcher.get() {
                    batcher.unpark();
                }
            }
            None => std::thread::park_timeout(IDLE),
        }
    }
}

/// Encodes a slice. If that fails because of a bug or lack of memory, each record is replaced by an
/// ERROR record which says that it was unreadable. Dropping the records instead would leave a gap
/// in the record numbers. Encoding the replacements is retried until it succeeds.
fn run(shared: &WorkQueue, encoder: &mut Encoder, job: Job) -> Done {
    let Job { slice, ticket } = job;
    // Unwind safety: the encoder clears its builders at the start of each slice.
    let encoded = catch_unwind(AssertUnwindSafe(|| encoder.encode(&slice, ticket)));
    if let Ok(Ok(group)) = encoded {
        return Done { slice, group };
    }
    loop {
        shared.counters.batch.panics.add(1);
        let encoded = catch_unwind(AssertUnwindSafe(|| encoder.encode_lost(&slice, ticket)));
        if let Ok(Ok(group)) = encoded {
            return Done { slice, group };
        }
        std::thread::sleep(PAUSE_AFTER_FAILURE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uncompressed_text_uses_a_single_encoder() {
        let count = |codec, format| {
            encoder_count(&BatchSettings { codec, format, workers: 3, ..BatchSettings::default() })
        };
        assert_eq!(count(Codec::None, Format::Text), 1);
        assert_eq!(count(Codec::None, Format::Json), 3);
        assert_eq!(count(Codec::Lz4, Format::Text), 3);
    }
}
