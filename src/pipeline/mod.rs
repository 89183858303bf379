//! Connects the stages and runs the background threads.
//!
//! ```text
//! Registry/Producer -> [rings] -> Batcher -> Workers -> [spool] -> Sender -> lanes
//!                                    ^---- Handover, Gate, Counters ----^
//! ```
//!
//! [`Pipeline::start`] builds the stages, the first record starts the threads, and
//! [`Pipeline::begin_stop`] ends them. `logdrive-batch` and `logdrive-send` always run; workers,
//! console output and name resolution add threads as needed.
//!
//! Records that are undelivered at shutdown stay in the slot. The next process with the same name
//! recovers them (`adopt`).

use std::io;
use std::sync::Arc;

use thiserror::Error;

use crate::batch::LevelError;
use crate::common::clock::Clock;
use crate::common::ids::InstanceId;
use crate::config::Settings;
use crate::links::gate::Gate;
use crate::pipeline::account::Account;
use crate::pipeline::account::Notice;
use crate::pipeline::assembly::Shared;
use crate::pipeline::assembly::Stores;
use crate::pipeline::batcher::Batcher;
use crate::pipeline::encode::Encoder;
use crate::pipeline::intake::Intake;
use crate::pipeline::intake::Rings;
use crate::pipeline::pressure::Pressure;
use crate::pipeline::promises::Promises;
use crate::pipeline::recovery::Recovery;
use crate::pipeline::stop::FlushRequest;
use crate::pipeline::stop::Stopping;
use crate::pipeline::threads::Threads;
use crate::pipeline::workers::Workers;
use crate::ring::Arena;
use crate::ring::Registry;
use crate::sender::Refusals;
use crate::sender::credentials::CredentialsError;
use crate::slots;
use crate::slots::Roots;
use crate::slots::SlotError;
use crate::spool::SpoolError;
use crate::stats::Snapshot;
use crate::sys::mapping::Mapping;
use crate::sys::signals;

pub(crate) mod account;
pub(crate) mod adopt;
pub(crate) mod adoption;
pub(crate) mod assembly;
mod batcher;
mod bottleneck;
mod console;
pub(crate) mod encode;
pub(crate) mod exit;
mod headroom;
pub(crate) mod intake;
mod linger;
mod mapping;
pub(crate) mod prepare;
mod pressure;
mod promises;
mod reclaim;
pub(crate) mod recovery;
mod refusals;
pub(crate) mod relay;
pub(crate) mod stop;
mod template;
mod threads;
mod warnings;
mod workers;

pub(crate) use crate::ring::Refusal;
pub(crate) use crate::sender::dead_letters::ACTIVE_SEGMENT;
pub(crate) use crate::sender::dead_letters::DEAD_LETTERS_DIR;
pub(crate) use crate::sender::dead_letters::REJECTED_HEADER;

/// Why a pipeline was not started; nothing is left running.
#[derive(Debug, Error)]
pub enum StartError {
    /// No slot could be made.
    #[error(transparent)]
    Slot(#[from] SlotError),
    /// No spool could be made.
    #[error(transparent)]
    Spool(#[from] SpoolError),
    /// Certificates, passwords or tokens cannot be used.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// The codec's level is out of its range.
    #[error(transparent)]
    Level(#[from] LevelError),
    /// The system refused a thread, a descriptor or memory.
    #[error("cannot {action}: {source}")]
    Io {
        /// What was tried.
        action: &'static str,
        /// What the system said.
        source: io::Error,
    },
}

impl StartError {
    fn io(action: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, source }
    }
}

/// See the module's head.
pub(crate) struct Pipeline {
    registry: Arc<Registry>,
    shared: Shared,
    account: Account,
    threads: Arc<Threads>,
}

/// Refuses directories that the user chose and that we can never have.
pub(crate) fn check_places(settings: &Settings) -> Result<(), StartError> {
    let chosen = [("ring.dir", &settings.ring.dir), ("spool.dir", &settings.spool.dir)];
    let chosen = chosen.map(|(option, dir)| (option, dir.as_deref()));
    Ok(slots::check_chosen(chosen, &settings.client.name)?)
}

/// Whether there is a place for a slot: makes an empty one and removes it. Starts nothing.
pub(crate) fn probe(settings: &Settings) -> Result<(), StartError> {
    let _held_back = signals::hold_back_file_size();
    check_places(settings)?;
    let slot = Roots::of(settings).create()?;
    // One that cannot be removed is empty, and removed by the next process of the name.
    let _left_behind = slot.remove();
    Ok(())
}

/// Rings that no thread drains and no other process finds.
pub(crate) fn private_arena(settings: &Settings) -> Result<Arena, StartError> {
    let options = prepare::ring_options(
        settings,
        settings.ring.bytes_max.unwrap_or(prepare::ARENA_BYTES_MAX),
    );
    let arena = Arena::create(InstanceId([0; 16]), &options, Mapping::anonymous);
    arena.map_err(StartError::io("map the rings"))
}

impl Pipeline {
    /// Makes the slot, maps the arena, opens the spool. Touches the disk, not the network.
    ///
    /// Threads start with the first record (see `threads`), or now where the name has left slots or
    /// there are sources beside the rings. Where this fails nothing is left behind.
    pub(crate) fn start(
        settings: Arc<Settings>,
        clock: Clock,
        mut others: Vec<Box<dyn Intake>>,
    ) -> Result<Self, StartError> {
        let _held_back = signals::hold_back_file_size();
        let roots = Roots::of(&settings);
        reclaim::run(&roots, &settings, &clock);
        let placement = prepare::placement(&settings);
        // What others have logged is not of this process.
        let pid = others.is_empty().then(std::process::id);
        let (stores, (mut encoders, arena, ring)) = Stores::make(&roots, &settings, |slot| {
            let encoder = |_| Encoder::new(settings.clone(), placement.clone(), pid);
            let encoders = 0..workers::encoder_count(&settings.batch);
            let encoders = encoders.map(encoder).collect::<Result<Vec<_>, _>>()?;
            let (arena, ring) = prepare::make_arena(slot, &settings)?;
            if let Some(list) = &settings.batch.redact {
                arena.store_redact(list);
            }
            Ok((encoders, Arc::new(arena), ring))
        })?;
        let shared = stores.share(settings, clock, placement, Gate::default());
        encoders.iter_mut().for_each(|encoder| encoder.set_arena_bytes(arena.bytes()));
        let account = Account::new(&shared, &arena, &stores.writer);
        let notice = Notice::new(account.clone(), &roots);
        let rings = Rings::new(
            arena.clone(),
            ring,
            stores.slot.arena_path(),
            clock,
            shared.handover.clone(),
            shared.sender.clone(),
            shared.notifier.clone(),
        );
        let promises = Promises::new(&shared, &stores.writer.condition(), &stores.slot);
        let starts_now = roots.has_left_slots() || !others.is_empty();
        if !others.is_empty() {
            adopt::keep_positions(&roots, &stores.adopt_options(&shared.settings));
            others.iter_mut().for_each(|intake| intake.count_in(&shared.counters));
            others.iter_mut().for_each(|intake| intake.begin(&stores.slot, clock));
        }
        let (writer, sender, adoption) =
            stores.assemble(&shared, roots.clone(), Some(arena.clone()), Refusals::Divided);
        let (policy, notifier) = (shared.settings.spool.full, shared.notifier.clone());
        let pressure = Pressure::new(shared.instance, roots, policy, writer.options(), notifier);
        let batcher = Batcher::new(
            shared.clone(),
            intake::sources(rings, others),
            arena.clone(),
            Workers::new(encoders, shared.counters.clone()),
            writer,
            pressure,
            promises,
        );
        let threads = Arc::new(Threads::new(&shared, Some((batcher, notice)), adoption, sender));
        if starts_now {
            // Where they cannot be started now, the first record tries again.
            let _tried_again = threads.start();
        }
        Ok(Self {
            registry: Arc::new(Registry::with_starter(arena, threads.starter())),
            shared,
            account,
            threads,
        })
    }

    /// Hands each thread its producer.
    #[inline(always)]
    pub(crate) fn registry(&self) -> &Arc<Registry> {
        &self.registry
    }

    /// Asks for everything accepted so far to be sealed.
    ///
    /// The request is waited for without the pipeline.
    pub(crate) fn request_flush(&self) -> FlushRequest {
        if self.registry.arena().has_rings() {
            // Where they cannot be started, the wait ends with its deadline.
            let _tried_again = self.threads.start();
        } else if self.threads.are_parked() {
            return FlushRequest::of_nothing(&self.shared.gate);
        }
        let request = FlushRequest::new(&self.shared.gate);
        self.threads.wake_batcher();
        request
    }

    /// Asks for a scan for orphans, such as children that have ended since the last one.
    pub(crate) fn request_recovery(&self) -> Recovery {
        let is_needed = !self.threads.are_parked()
            || Roots::of(&self.shared.settings).has_left_slots() && self.threads.start().is_ok();
        self.shared.handover.request_scan();
        Recovery { shared: is_needed.then(|| self.shared.clone()) }
    }

    /// Whether all left slots were looked at, so that `stored` includes them.
    pub(crate) fn adoption_done(&self) -> bool {
        // Without threads there was nothing to adopt.
        self.threads.are_parked() || self.shared.counters.sender().adoption_done
    }

    /// Refuses new records from now on; the rest of the end takes its time and is
    /// [`Stopping::finish`]. None where it was begun before.
    pub(crate) fn begin_stop(&mut self) -> Option<Stopping> {
        self.registry.close();
        let threads = self.threads.stop()?;
        Some(Stopping {
            threads,
            registry: self.registry.clone(),
            shared: self.shared.clone(),
            account: self.account(),
        })
    }

    /// Returns a handle to the metrics and warnings that needs no lock on the pipeline.
    pub(crate) fn account(&self) -> Account {
        self.account.clone()
    }

    /// The figures as they are now.
    pub(crate) fn snapshot(&self) -> Snapshot {
        let mut snapshot = self.account.read();
        // As the sender said it in one breath with `stored`: asked for again it may be true of more
        // than these figures.
        snapshot.sender.adoption_done |= self.threads.are_parked();
        snapshot
    }
}
