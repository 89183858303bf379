//! Connects the stages and runs the background threads.
//!
//! ```text
//! Registry/RingWriter -> [rings] -> Batcher -> Workers -> [spool] -> Sender -> connections
//!                                    ^- Mailbox, FlushTracker, Counters -^
//! ```
//!
//! [`Pipeline::start`] builds the stages. The threads start with the first record, or at once if
//! there are orphans to adopt or sources besides the rings. From then on, each destination has a
//! `logdrive-batch` thread, and a network destination also a `logdrive-send` thread, until
//! [`Pipeline::begin_stop`] begins the shutdown. Writes that may block, parallel encoding, console
//! output, events, warnings and name resolution add threads as needed.
//!
//! A client has one set of rings. Every later stage exists once per destination (`branch`). The
//! *main destination* is the first one, which the client's own URL names.
//!
//! Records that are undelivered at shutdown or after a crash stay in the slot, and the next process
//! with the same name recovers them.
//!
//! A pipeline is one run, and has one user. If the process changes users, another pipeline takes
//! the new records, and the old one becomes its *predecessor* (`predecessor`).
//!
//! The files of this folder, with `threads`, `stop` and `telemetry`, start, flush, stop and observe
//! a [`Pipeline`]. The stages are in private folders, and other code sees only what this file
//! exports from them. Each stage may use those below it:
//!
//! * `recovery` adopts the slots of dead processes.
//! * `batcher` moves records from the sources to the spool.
//! * `sender` delivers the spools to the destination.
//! * `credentials` loads and renews certificates, passwords and tokens.
//! * `direct` lets a log call write its line to the local outputs itself.
//! * `encode` turns records into batches.
//! * `shared` has the state through which the threads communicate.
//! * `losses` keeps losses and the ends of instances until they are reported.
//!
//! The pipeline may use every folder of `src/` except `client` and `receiver`.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use thiserror::Error;

use crate::batch::LevelError;
use crate::config::Settings;
use crate::pipeline::batcher::source::{RecordSource, Rings};
use crate::pipeline::branch::Branch;
use crate::pipeline::control::Controlled;
use crate::pipeline::credentials::CredentialsError;
use crate::pipeline::flush::Flusher;
use crate::pipeline::log_files::LogFiles;
pub(crate) use crate::pipeline::log_files::{HeldLogFiles, rotate_on_open};
pub(crate) use crate::pipeline::predecessor::Predecessor;
use crate::pipeline::shared::prepare::{self, NewArena};
use crate::pipeline::shared::warnings::Warnings;
use crate::pipeline::stop::Stopping;
use crate::pipeline::telemetry::Telemetry;
use crate::primitives::clock::Clock;
use crate::primitives::event::Event;
use crate::primitives::ids::InstanceId;
use crate::primitives::warning::WarningKind;
use crate::ring;
use crate::ring::{Arena, Registry};
use crate::stats::Snapshot;
use crate::storage::slots;
use crate::storage::slots::{Scan, SlotDirs, SlotError};
use crate::storage::spool::SpoolError;
use crate::sys::fs::{descriptor, file};
use crate::sys::memory::mapping::Mapping;
use crate::sys::signal::signals;

mod assembly;
mod backoff;
pub(crate) mod batcher;
mod branch;
pub(crate) mod control;
pub(crate) mod credentials;
mod direct;
mod encode;
pub(crate) mod flush;
mod log_files;
mod losses;
mod predecessor;
mod preparation;
pub(crate) mod recovery;
#[cfg(feature = "receiver")]
pub(crate) mod relay;
#[cfg(feature = "receiver")]
pub(crate) mod relay_warnings;
pub(crate) mod sender;
pub(crate) mod shared;
pub(crate) mod stop;
pub(crate) mod telemetry;
mod threads;

pub(crate) use crate::pipeline::assembly::Descriptors;
pub(crate) use crate::pipeline::batcher::source;
pub(crate) use crate::pipeline::direct::{
    ConsoleLine, DirectWriter, Outcome as DirectOutcome, Switch,
};
use crate::pipeline::recovery::heir;
pub(crate) use crate::pipeline::recovery::survey;
pub use crate::pipeline::sender::Sequence;
pub(crate) use crate::pipeline::sender::load_balancer;
#[cfg(test)]
pub(crate) use crate::pipeline::threads::stepped::Stepped;

/// The reason why a pipeline could not start. No threads or files are left behind.
#[derive(Debug, Error)]
#[cfg_attr(not(feature = "receiver"), expect(unreachable_pub, reason = "only a relay returns it"))]
pub enum StartError {
    /// The slot could not be created.
    #[error(transparent)]
    Slot(#[from] SlotError),
    /// The spool could not be created.
    #[error(transparent)]
    Spool(#[from] SpoolError),
    /// Certificates, passwords or tokens cannot be used.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// The configured compression level is out of range for the codec.
    #[error(transparent)]
    Level(#[from] LevelError),
    /// The log file can never be written.
    #[error(transparent)]
    Output(io::Error),
    /// A thread, file descriptor or mapping could not be created.
    #[error("cannot {action}: {source}")]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The underlying error.
        source: io::Error,
    },
}

impl StartError {
    fn io(action: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, source }
    }
}

/// The rings of one client in one process, and the stages that deliver their records.
pub(crate) struct Pipeline {
    registry: Arc<Registry>,
    /// The threads and statistics of each destination. The first is the *main destination*, the one
    /// that the client's own URL names.
    branches: Vec<Branch>,
    /// Whether the rings have no file, because the process had used up its descriptors.
    lacks_descriptors: bool,
    predecessor: Option<Predecessor>,
}

/// What a pipeline starts with, besides its settings.
pub(crate) struct StartOptions {
    /// Sources of records besides the rings, such as a sidecar's files. They feed the main
    /// destination.
    pub(crate) others: Vec<Box<dyn RecordSource>>,
    pub(crate) descriptors: Descriptors,
    /// The run that the new one replaces.
    pub(crate) predecessor: Option<Predecessor>,
}

impl StartOptions {
    /// Describes a pipeline that has only its rings, and replaces none.
    pub(crate) fn new(descriptors: Descriptors) -> Self {
        Self { others: Vec::new(), descriptors, predecessor: None }
    }
}

/// Rejects configured directories and log files that can never be used.
pub(crate) fn check_dirs(settings: &Settings) -> Result<(), StartError> {
    let chosen = [("ring.dir", &settings.ring.dir), ("spool.dir", &settings.spool.dir)];
    slots::check_chosen(chosen.map(|(option, dir)| (option, dir.as_deref())), settings)?;
    if let Some(place) = settings.local.place.as_ref()
        && settings.client.behaviour.opens_log_files_at_start
    {
        place.check().map_err(StartError::Output)?;
    }
    settings.destinations.iter().try_for_each(|destination| check_dirs(destination))
}

/// Checks that a slot can be created, by creating and removing an empty one.
pub(crate) fn probe(settings: &Settings) -> Result<(), StartError> {
    let _held_back = signals::block_file_size_signal();
    check_dirs(settings)?;
    let slot = SlotDirs::of(settings).create()?;
    // If the removal fails, the next process with this name removes the empty slot.
    let _left_behind = slot.remove();
    Ok(())
}

/// Creates an arena in private memory, without files or a batcher, for a client that captures its
/// records in memory instead of delivering them.
pub(crate) fn private_arena(settings: &Settings) -> Result<Arena, StartError> {
    let options = prepare::ring_options(
        settings,
        settings.ring.bytes_max.unwrap_or(prepare::ARENA_BYTES_MAX),
    );
    let destination_infos = [ring::DestinationInfo::plain(InstanceId([0; 16]))];
    let bytes = prepare::recorder_bytes(settings);
    let arena = Arena::create_for(&destination_infos, bytes, &options, Mapping::anonymous);
    arena.map_err(StartError::io("map the rings"))
}

impl Pipeline {
    /// Creates the slots, the arena and the spools. It accesses the disk, but not the network, and
    /// a failure leaves no files behind.
    ///
    /// The background threads start immediately if there are other sources or orphans to adopt.
    /// Otherwise the first record starts them (see `threads`).
    ///
    /// `direct` has the settings and the local outputs, and `former_roots` is the result of
    /// [`survey::at_open`].
    pub(crate) fn start(
        direct: &DirectWriter,
        clock: Clock,
        former_roots: &[PathBuf],
        options: StartOptions,
    ) -> Result<Self, StartError> {
        let _held_back = signals::block_file_size_signal();
        let mut pipeline = Self::build(direct, clock, former_roots, options)?;

        // A successor's batcher ends the predecessor, even if no further record comes.
        let is_successor = pipeline.predecessor.is_some();
        let mut started = Ok(());
        for branch in pipeline.branches.iter().filter(|branch| branch.starts_now || is_successor) {
            started = started.and(branch.threads.start());
        }

        // Any other pipeline tries again at its first record.
        if is_successor && let Err(error) = started {
            pipeline.predecessor = None;
            if let Some(stopping) = pipeline.begin_stop() {
                stopping.finish(Duration::ZERO);
            }
            return Err(StartError::io("start a thread")(error));
        }
        Ok(pipeline)
    }

    /// Builds a pipeline for a simulation, which steps the threads of each destination itself.
    #[cfg(test)]
    pub(crate) fn stepped(settings: Arc<Settings>, clock: Clock) -> (Arc<Arena>, Vec<Stepped>) {
        let direct = DirectWriter::new(settings, clock);
        let pipeline = Self::build(&direct, clock, &[], StartOptions::new(Descriptors::Required))
            .expect("the directories are usable");
        let stepped = pipeline.branches.iter().map(Stepped::new).collect();
        (pipeline.telemetry().arena, stepped)
    }

    fn build(
        direct: &DirectWriter,
        clock: Clock,
        former_roots: &[PathBuf],
        options: StartOptions,
    ) -> Result<Self, StartError> {
        let StartOptions { mut others, descriptors, predecessor } = options;
        let settings = direct.settings.clone();
        // Records from other sources or from pipes were not logged by this process.
        let pid =
            (others.is_empty() && !settings.client.behaviour.reads_pipes).then(std::process::id);
        let scan = Scan::default();
        let mut of_earlier_runs = survey::new_warnings(&settings, former_roots, &scan);
        // Root may be about to become the user of those records, so adoption warns it later.
        if file::effective_user() != 0 {
            of_earlier_runs.extend(survey::new_warnings_of_other_users(&settings, &scan));
        }
        let (mut prepared, NewArena { arena, options, .. }) =
            preparation::prepare_branches(direct, clock, pid, scan, descriptors)?;
        let lacks_descriptors = arena.is_private() && descriptor::are_used_up();
        let arena = Arc::new(arena);

        let main = prepared[0].shared.clone();
        // All destinations share one event thread and one warning thread.
        for branch in &mut prepared {
            branch.shared.notifier = main.notifier.clone();
        }
        let warnings = Warnings::new(&settings, main.counters);
        warnings.extend(of_earlier_runs);
        if let Some(text) = survey::new_warning_of_missing_volume(&settings) {
            warnings.add(WarningKind::CrashSafety, text.clone());
            main.notifier.notify(Event::CrashSafetyReduced { text });
        }

        let contexts = Vec::from_iter(prepared.iter().map(|it| it.shared.clone()));
        let log_files = LogFiles::open(&settings, &contexts);
        let paths = prepared.iter().map(|it| (it.shared.clone(), it.stores.slot.arena_path()));
        let rings = Rings::open(arena.clone(), options, clock, paths.collect());

        let mut branches = Vec::new();
        let registry = Arc::new_cyclic(|registry| {
            branches.extend(prepared.into_iter().zip(rings).map(|(prepared, rings)| {
                let others = std::mem::take(&mut others);
                prepared.connect(&arena, registry.clone(), rings, others, warnings.clone(), direct)
            }));
            let threads = Vec::from_iter(branches.iter().map(|branch| branch.threads.clone()));
            let first = arena.clone();
            let earlier_lines = predecessor.as_ref().map(Predecessor::flusher);
            let offered_wait = heir::offered_wait(&settings);
            let starter = Box::new(move || {
                if let Some(flusher) = &earlier_lines {
                    flusher.flush_before_successor();
                }
                log_files.on_record();
                if threads.iter().all(|threads| threads.are_unstarted()) {
                    // The first record may come long after the arena's creation, when the error in
                    // the first tick rate has added up.
                    first.store_time_anchor(clock.calibrate());
                }
                first.current().recorder().mark_running();

                let is_started = threads.iter().all(|threads| threads.start().is_ok());
                if is_started {
                    first.current().offer_wait(offered_wait);
                }
                is_started
            });
            Registry::with_starter(arena, starter)
        });
        Ok(Self { registry, branches, lacks_descriptors, predecessor })
    }

    pub(crate) fn lacks_descriptors(&self) -> bool {
        self.lacks_descriptors
    }

    /// Returns whether any spool is on a disk that no option names.
    pub(crate) fn is_on_default_disk(&self) -> bool {
        self.branches.iter().any(|branch| branch.is_on_default_disk)
    }

    /// Notes that the run continues as the present user, so that it warns once it needs more files.
    pub(crate) fn accept_user(&self) {
        for branch in &self.branches {
            branch.telemetry.accept_user();
        }
    }

    /// Returns a handle through which a successor flushes and ends this run. Returns `None` while
    /// this run has a predecessor itself.
    pub(crate) fn as_predecessor(&self) -> Option<Predecessor> {
        let new = || Predecessor::new(self.registry.clone(), self.branches.clone());
        self.predecessor.is_none().then(new)
    }

    /// Begins the stop of the predecessor, if it has delivered everything. The caller must then run
    /// [`Stopping::finish`].
    pub(crate) fn stop_drained_predecessor(&mut self) -> Option<Stopping> {
        self.predecessor.take_if(Predecessor::poll_drained)?.begin_stop()
    }

    /// Returns the registry that gives each thread its ring.
    #[inline(always)]
    pub(crate) fn registry(&self) -> &Arc<Registry> {
        &self.registry
    }

    /// Registers the client whose level and rate limit commands such as `logdrive level` may change
    /// at run time. The batcher polls a file for such changes (see `control`).
    pub(crate) fn control(&self, client: Weak<dyn Controlled>) {
        self.branches[0].telemetry.controlled.get_or_init(|| client);
    }

    /// Names the ancestor from which this forked process has inherited the client.
    pub(crate) fn set_opener(&self, pid: u32) {
        for branch in &self.branches {
            branch.telemetry.opener_pid.get_or_init(|| pid);
        }
    }

    /// Returns whether the background threads of the client's first destination were started.
    pub(crate) fn has_threads(&self) -> bool {
        !self.branches[0].threads.are_unstarted()
    }

    /// Creates the handle through which callers flush the pipeline without holding its lock.
    pub(crate) fn flusher(&self) -> Arc<Flusher> {
        Flusher::new(&self.branches, self.predecessor.as_ref().map_or(&[], Predecessor::branches))
    }

    /// Requests a scan for orphans, such as child processes that have exited since the last scan.
    /// It starts the threads of a destination that has orphans.
    pub(crate) fn request_recovery(&self) {
        for Branch { telemetry: Telemetry { shared, .. }, threads, .. } in &self.branches {
            if threads.are_unstarted() && slots::has_orphans(&shared.settings) {
                let _stay_stored = threads.start();
            }
            shared.mailbox.adoption.request_scan();
        }
    }

    /// Returns whether all destinations have adopted the orphans found at startup, so that the
    /// `stored` statistic includes their records.
    pub(crate) fn adoption_done(&self) -> bool {
        // Without threads there was nothing to adopt.
        self.branches.iter().all(|Branch { telemetry, threads, .. }| {
            threads.are_unstarted() || telemetry.shared.counters.sender().adoption_done
        })
    }

    /// Starts refusing records. The caller must then run [`Stopping::finish`], which blocks.
    /// Returns `None` if the pipeline is already stopping.
    pub(crate) fn begin_stop(&mut self) -> Option<Stopping> {
        let mut stopping = Stopping::begin(&self.registry, &self.branches)?;
        stopping.predecessor =
            self.predecessor.take().and_then(Predecessor::begin_stop).map(Box::new);
        Some(stopping)
    }

    /// Returns a handle to the statistics and warnings of the client's first destination. The
    /// caller can use it after releasing the mutex that guards the pipeline.
    pub(crate) fn telemetry(&self) -> Telemetry {
        self.branches[0].telemetry.clone()
    }

    /// Returns a handle to the statistics and warnings of each destination. The first is the one
    /// that [`Pipeline::telemetry`] returns.
    pub(crate) fn all_telemetry(&self) -> Vec<Telemetry> {
        self.branches.iter().map(|branch| branch.telemetry.clone()).collect()
    }

    /// Returns the current statistics of the client's first destination.
    pub(crate) fn snapshot(&self) -> Snapshot {
        self.snapshot_of(0)
    }

    /// Returns the current statistics of the destination with this index.
    pub(crate) fn snapshot_of(&self, destination: usize) -> Snapshot {
        let Branch { telemetry, threads, .. } = &self.branches[destination];
        let mut snapshot = telemetry.read();
        // Without threads there is nothing to adopt. Otherwise the flag keeps the value that the
        // sender published together with `stored`.
        snapshot.sender.adoption_done |= threads.are_unstarted();
        snapshot
    }
}
