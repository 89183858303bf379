//! The per-destination part of a pipeline: slot, spool, threads and statistics.

use std::sync::{Arc, Weak};

use crate::config::{Settings, SpoolFull};
use crate::pipeline::StartError;
use crate::pipeline::assembly::{Descriptors, Stores};
use crate::pipeline::batcher::backpressure::Backpressure;
use crate::pipeline::batcher::durability::DurabilityWarnings;
use crate::pipeline::batcher::source::{RecordSource, Rings};
use crate::pipeline::batcher::workers::{NewEncoder, Workers};
use crate::pipeline::batcher::{Batcher, source, workers};
use crate::pipeline::direct::DirectWriter;
use crate::pipeline::encode::Encoder;
use crate::pipeline::recovery::{orphan, reclaim};
use crate::pipeline::sender::RejectionMode;
use crate::pipeline::shared::context::DestinationContext;
use crate::pipeline::shared::flush_tracker::FlushTracker;
use crate::pipeline::shared::local_output::LocalOutput;
use crate::pipeline::shared::prepare::{self, TmpfsBudget};
use crate::pipeline::shared::warnings::Warnings;
use crate::pipeline::telemetry::{StatsPublisher, Telemetry};
use crate::pipeline::threads::{BatcherParts, Threads};
use crate::primitives::clock::Clock;
use crate::ring::{Arena, Registry};
use crate::stats::Counters;
use crate::storage::slots::{Fallback, Scan, Slot, SlotDirs};

/// One destination of a client that is starting. Its slot, spool and encoder exist, but it is not
/// connected to the rings yet.
pub(super) struct Prepared {
    pub(super) stores: Stores,
    pub(super) shared: DestinationContext,
    slot_dirs: SlotDirs,
    /// Whether the directories held no slot before ours.
    was_vacant: bool,
    needs_recovery: bool,
    encoder: Box<Encoder>,
    new_encoder: NewEncoder,
}

/// What the destinations of a client share during one attempt to create their files.
pub(super) struct Attempt {
    pub(super) scan: Scan,
    pub(super) descriptors: Descriptors,
    /// Set in the second attempt.
    pub(super) fallback: Option<Fallback>,
    /// Those of each destination. They outlast an attempt, which may have evicted records.
    pub(super) counters: Vec<Arc<Counters>>,
}

/// Creates further files in a new slot (see [`Stores::make`]).
type AddFiles<'a> = dyn FnMut(&Slot, Option<TmpfsBudget>) -> Result<(), StartError> + 'a;

#[derive(Clone)]
pub(super) struct Branch {
    pub(super) telemetry: Telemetry,
    pub(super) threads: Arc<Threads>,
    /// Whether the threads have work before the first record: orphans, or sources besides the
    /// rings.
    pub(super) starts_now: bool,
    pub(super) is_on_default_disk: bool,
}

impl Prepared {
    /// Creates the slot, spool and encoder of the destination `index`. `add` is called once the
    /// slot exists and before the spool does, to create further files such as the arena.
    ///
    /// `pid` is the process ID to attach to the records, or `None` if they come from other
    /// processes.
    ///
    /// This runs on the application's stack, which is only 128 KiB in a default musl thread. The
    /// steps with large temporary values are `#[inline(never)]`, so that their frames do not add
    /// up. `.ci/c-package` measures the total.
    pub(super) fn new(
        settings: Arc<Settings>,
        index: usize,
        clock: Clock,
        pid: Option<u32>,
        local_output: Option<Arc<LocalOutput>>,
        attempt: &mut Attempt,
        add: &mut AddFiles<'_>,
    ) -> Result<Self, StartError> {
        let Attempt { scan, descriptors, fallback, counters } = attempt;
        let slot_dirs = SlotDirs::of(&settings).with_former_names(scan).with_fallback(*fallback);
        let counters = counters[index].clone();
        let was_vacant = slot_dirs.inventory(scan).is_vacant();
        if !was_vacant && fallback.is_none() {
            reclaim::run(&slot_dirs, scan, &settings, &clock, &counters.batch);
        }

        out_of_line(|| {
            let topic_metadata = prepare::topic_metadata(&settings);
            let encoder = Box::new(Encoder::new(settings.clone(), topic_metadata.clone(), pid)?);
            let (stores, ()) = Stores::make(&slot_dirs, &settings, *descriptors, add)?;
            let needs_recovery = !was_vacant && slot_dirs.inventory(scan).needs_recovery();

            let tracker = FlushTracker::default();
            let shared =
                stores.share(settings, clock, topic_metadata, tracker, counters, local_output);
            let new_encoder = workers::further_encoders(&shared, pid);
            Ok(Self { stores, shared, slot_dirs, was_vacant, needs_recovery, encoder, new_encoder })
        })
    }

    /// Returns why the spool has begun in memory, if it should be on a disk that no option names.
    pub(super) fn default_disk_failure(&self) -> Option<String> {
        let disk = self.stores.writer.disk_status();
        let has_failed = self.slot_dirs.is_on_default_disk() && disk.is_memory_mode();
        has_failed.then(|| disk.why_memory_mode())
    }

    /// Builds this destination's batcher, which reads from `rings`, and its sender. Returns the
    /// handles to the destination's threads and statistics.
    ///
    /// `others` are further sources of records, such as a sidecar's files.
    pub(super) fn connect(
        self,
        arena: &Arc<Arena>,
        registry: Weak<Registry>,
        rings: Rings,
        mut others: Vec<Box<dyn RecordSource>>,
        warnings: Arc<Warnings>,
        direct: &DirectWriter,
    ) -> Branch {
        let Self { stores, shared, slot_dirs, was_vacant, needs_recovery, encoder, new_encoder } =
            self;
        let telemetry = Telemetry::new(&shared, arena, &stores.writer, warnings.clone());
        let workers = Workers::new(&shared, *encoder, new_encoder, arena.bytes());
        let publisher = StatsPublisher::new(
            telemetry.clone(),
            &slot_dirs,
            registry,
            workers.site_counts().clone(),
        );
        let durability =
            DurabilityWarnings::new(&shared, &stores.writer.disk_status(), &stores.slot);

        let is_on_default_disk = slot_dirs.is_on_default_disk();
        let starts_now = needs_recovery || !others.is_empty();
        if !others.is_empty() {
            orphan::keep_positions(&slot_dirs, &stores.adopt_options(&shared.settings));
            for source in &mut others {
                source.count_in(&shared.counters);
                source.set_end_reporter(super::source::EndReporter::new(shared.clone()));
            }
            for source in &mut others {
                source.begin(&stores.slot, shared.clock);
            }
        }

        let (writer, sender, mut adoption) =
            stores.assemble(&shared, slot_dirs.clone(), Some(arena.clone()), RejectionMode::Split);
        adoption.warn_through(warnings);
        if was_vacant {
            adoption.count_as_scanned();
        }

        let backpressure = Backpressure::new(shared.instance, slot_dirs, shared.notifier.clone());
        let mut parts = out_of_line(|| {
            let batcher = Batcher::new(
                shared.clone(),
                source::with_rings(rings, others),
                arena.clone(),
                workers,
                writer,
                backpressure,
                durability,
            );
            Box::new(BatcherParts { batcher, publisher })
        });
        if needs_recovery && shared.settings.spool.full != SpoolFull::DropOldest {
            // A process of a crash loop may log all its records before its batcher runs.
            parts.batcher.admit();
        }

        let resumption = direct.resumption(shared.destination);
        let threads = Arc::new(Threads::new(&shared, Some(parts), adoption, sender, resumption));
        Branch { telemetry, threads, starts_now, is_on_default_disk }
    }
}

/// Runs a `step` that has large temporary values in a stack frame of its own.
// Not inlined, so that those values are not on the stack while recovery runs.
#[inline(never)]
fn out_of_line<T>(step: impl FnOnce() -> T) -> T {
    step()
}
