//! The per-destination part of a pipeline: slot, spool, threads and statistics.

use std::sync::{Arc, Weak};

use crate::common::clock::Clock;
use crate::config::Settings;
use crate::links::gate::Gate;
use crate::pipeline::account::{Account, Notice};
use crate::pipeline::assembly::{Shared, Stores};
use crate::pipeline::batcher::Batcher;
use crate::pipeline::encode::Encoder;
use crate::pipeline::intake::{self, Intake, Rings};
use crate::pipeline::pressure::Pressure;
use crate::pipeline::promises::Promises;
use crate::pipeline::threads::Threads;
use crate::pipeline::warnings::Warnings;
use crate::pipeline::workers::{self, Workers};
use crate::pipeline::{StartError, adopt, prepare, reclaim};
use crate::ring::{Arena, Registry};
use crate::sender::RejectionMode;
use crate::slots::{Roots, Slot};

/// A branch whose files exist but which is not yet connected to the rings.
pub(super) struct Prepared {
    pub(super) stores: Stores,
    pub(super) shared: Shared,
    roots: Roots,
    encoders: Vec<Encoder>,
}

pub(super) struct Branch {
    pub(super) account: Account,
    pub(super) threads: Arc<Threads>,
}

impl Prepared {
    /// Creates the slot and spool, and calls `add` between them. `pid` is the process that logs.
    pub(super) fn new(
        settings: Arc<Settings>,
        clock: Clock,
        pid: Option<u32>,
        add: &mut dyn FnMut(&Slot) -> Result<(), StartError>,
    ) -> Result<Self, StartError> {
        let roots = Roots::of(&settings);
        reclaim::run(&roots, &settings, &clock);
        let placement = prepare::placement(&settings);
        let encoder = |_| Encoder::new(settings.clone(), placement.clone(), pid);
        let encoders = (0..workers::encoder_count(&settings.batch)).map(encoder);
        let encoders = encoders.collect::<Result<_, _>>()?;
        let (stores, ()) = Stores::make(&roots, &settings, add)?;
        let shared = stores.share(settings, clock, placement, Gate::default());
        Ok(Self { stores, shared, roots, encoders })
    }

    /// Builds the stages. `others` are the sources besides the rings. The threads start immediately
    /// if there are such sources or orphans.
    pub(super) fn connect(
        self,
        (arena, registry): (&Arc<Arena>, Weak<Registry>),
        rings: Rings,
        mut others: Vec<Box<dyn Intake>>,
        warnings: Arc<Warnings>,
    ) -> Branch {
        let Self { stores, shared, roots, mut encoders } = self;
        encoders.iter_mut().for_each(|encoder| encoder.set_arena_bytes(arena.bytes()));
        let account = Account::new(&shared, arena, &stores.writer, warnings);
        let workers = Workers::new(encoders, shared.counters.clone());
        let notice = Notice::new(account.clone(), &roots, registry, workers.site_counts().clone());
        let promises = Promises::new(&shared, &stores.writer.condition(), &stores.slot);
        let starts_now = roots.has_left_slots() || !others.is_empty();
        if !others.is_empty() {
            adopt::keep_positions(&roots, &stores.adopt_options(&shared.settings));
            others.iter_mut().for_each(|intake| intake.count_in(&shared.counters));
            others.iter_mut().for_each(|intake| intake.begin(&stores.slot, shared.clock));
        }
        let (writer, sender, adoption) =
            stores.assemble(&shared, roots.clone(), Some(arena.clone()), RejectionMode::Divided);
        let (policy, notifier) = (shared.settings.spool.full, shared.notifier.clone());
        let pressure = Pressure::new(shared.instance, roots, policy, writer.options(), notifier);
        let batcher = Batcher::new(
            shared.clone(),
            intake::sources(rings, others),
            arena.clone(),
            workers,
            writer,
            pressure,
            promises,
        );
        let threads = Arc::new(Threads::new(&shared, Some((batcher, notice)), adoption, sender));
        if starts_now {
            // After a failure, the first record tries again.
            let _tried_again = threads.start();
        }
        Branch { account, threads }
    }
}
