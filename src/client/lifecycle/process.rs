//! One pipeline of a client, in the process that started it.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use crate::client::flush::Flushes;
use crate::client::lifecycle::topics::Topics;
use crate::pipeline::flush::Flusher;
use crate::pipeline::telemetry::Telemetry;
use crate::pipeline::{DirectWriter, Pipeline};
use crate::primitives::error::{Code, Error};
use crate::ring::{Arena, Registry};
use crate::storage::slots;
use crate::sys::fs::{descriptor, file};
use crate::sys::signal::signals;
use crate::sys::sync::mutex::Mutex;

/// The time that a drained run gets to tell its end. The next run's batcher waits meanwhile.
const PREDECESSOR_STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// A client's rings in one process, and the pipeline that delivers their records.
pub(crate) struct ProcessState {
    registry: Arc<Registry>,
    /// `None` for a `memory://` client, as are the next two.
    pipeline: Option<Mutex<Pipeline>>,
    flusher: Option<Arc<Flusher>>,
    direct_writer: Option<Arc<DirectWriter>>,
    pub(crate) flushes: Flushes,
    /// The effective user ID with which the run began, or with which it has to continue.
    user: AtomicU32,
    /// Whether the run began without descriptors, and wants a successor once there are some.
    awaits_descriptors: AtomicBool,
    /// Whether the run wants a successor once the process gives up its default disk.
    may_leave_disk: AtomicBool,
}

impl ProcessState {
    pub(super) fn new(pipeline: Pipeline, direct_writer: Arc<DirectWriter>) -> Self {
        Self {
            user: AtomicU32::new(file::effective_user()),
            awaits_descriptors: AtomicBool::new(pipeline.lacks_descriptors()),
            may_leave_disk: AtomicBool::new(pipeline.is_on_default_disk()),
            direct_writer: Some(direct_writer),
            registry: pipeline.registry().clone(),
            flusher: Some(pipeline.flusher()),
            pipeline: Some(Mutex::new(pipeline)),
            flushes: Flushes::default(),
        }
    }

    /// Creates a state whose records stay in `arena`.
    pub(super) fn without_pipeline(arena: Arc<Arena>) -> Self {
        Self {
            registry: Arc::new(Registry::new(arena)),
            flusher: None,
            direct_writer: None,
            pipeline: None,
            user: AtomicU32::new(file::effective_user()),
            awaits_descriptors: AtomicBool::new(false),
            may_leave_disk: AtomicBool::new(false),
            flushes: Flushes::default(),
        }
    }

    /// Returns the registry of this process's rings.
    #[inline(always)]
    pub(crate) fn registry(&self) -> &Registry {
        &self.registry
    }

    pub(crate) fn flusher(&self) -> Option<&Arc<Flusher>> {
        self.flusher.as_ref()
    }

    pub(super) fn direct_writer(&self) -> Option<&Arc<DirectWriter>> {
        self.direct_writer.as_ref()
    }

    /// Locks the pipeline, if there is one. Do not block while holding the lock.
    pub(crate) fn pipeline(&self) -> Option<MutexGuard<'_, Pipeline>> {
        Some(self.pipeline.as_ref()?.lock())
    }

    /// Returns the statistics and warnings of each destination, the main one first.
    pub(crate) fn all_telemetry(&self) -> Vec<Telemetry> {
        self.pipeline().map(|pipeline| pipeline.all_telemetry()).unwrap_or_default()
    }

    /// Adds the streams that the arena lacks. They get the same IDs as in `topics`, since both
    /// lists grow in the same order and have the same limit.
    pub(super) fn add_streams(&self, topics: &Topics) {
        for topic in topics.iter() {
            self.registry.arena().add_stream(topic);
        }
    }

    /// Notes that the process ends normally, so that recovery does not report a crash, and no
    /// descendant relies on it any more.
    pub(super) fn mark_normal_end(&self) {
        self.registry.arena().withdraw_offer();
        self.registry.arena().recorder().mark_ended();
    }

    /// Starts the background threads, opens the current log files, and recovers what dead processes
    /// have left.
    pub(super) fn reopen(&self) -> Result<(), Error> {
        let blocked = signals::block_all();
        let reopened = self.direct_writer.as_ref().map_or(Ok(()), |writer| writer.reopen());
        let has_threads = self.registry.start();
        if let Some(pipeline) = self.pipeline() {
            pipeline.request_recovery();
        }
        drop(blocked);

        if let Some(flusher) = self.flusher() {
            flusher.wait_for_orphans();
        }

        reopened.map_err(|error| Error::caused_by(Code::Io, error))?;
        if has_threads { Ok(()) } else { Err(Code::Starting.into()) }
    }

    /// Returns whether another run could use files where this one cannot. Async-signal-safe in the
    /// usual case.
    pub(super) fn is_outdated(&self) -> bool {
        // Relaxed, all: they guard no data.
        let has_changed_user = self.user.load(Ordering::Relaxed) != file::effective_user();
        let awaits_descriptors = self.awaits_descriptors.load(Ordering::Relaxed);
        let leaves_disk = self.may_leave_disk.load(Ordering::Relaxed) && slots::has_given_up_disk();
        has_changed_user || leaves_disk || awaits_descriptors && !descriptor::are_used_up()
    }

    /// Makes the run continue with the files that it has.
    pub(super) fn continue_without_successor(&self) {
        // Relaxed, all: see `is_outdated`.
        self.user.store(file::effective_user(), Ordering::Relaxed);
        self.awaits_descriptors.store(false, Ordering::Relaxed);
        self.may_leave_disk.store(false, Ordering::Relaxed);
        if let Some(pipeline) = self.pipeline() {
            pipeline.accept_user();
        }
    }

    /// Leaves new records to the next run, and keeps delivering the accepted ones.
    pub(super) fn make_way(&self) {
        self.registry.begin_close();
        self.mark_normal_end();
    }

    /// Ends the previous run, if it has nothing left to deliver.
    pub(super) fn stop_drained_predecessor(&self) {
        // The lock is released before waiting.
        let stopping = self.pipeline().and_then(|mut it| it.stop_drained_predecessor());
        if let Some(stopping) = stopping {
            let _stays_stored = stopping.finish(PREDECESSOR_STOP_TIMEOUT);
        }
    }

    /// Refuses further records, waits up to `deadline` for delivery, and stops the background
    /// threads. Returns whether all accepted records were acknowledged or counted as lost.
    pub(super) fn stop(&self, deadline: Duration) -> bool {
        self.registry.close();
        self.mark_normal_end();

        // The lock is released before waiting.
        let stopping = self.pipeline().and_then(|mut pipeline| {
            if !deadline.is_zero() {
                // Children may have ended since the last scan. `finish` waits for their records.
                pipeline.request_recovery();
            }
            pipeline.begin_stop()
        });
        match stopping {
            Some(stopping) => stopping.finish(deadline),
            None => !self.flusher().is_some_and(|flusher| flusher.has_left_records()),
        }
    }

    /// Like [`ProcessState::stop`], for a pipeline that the exit handler has flushed.
    pub(super) fn stop_at_exit(&self, deadline: Duration) {
        let stopping = self.pipeline().and_then(|mut pipeline| pipeline.begin_stop());
        if let Some(stopping) = stopping {
            stopping.finish_at_exit(deadline);
        }
    }
}
