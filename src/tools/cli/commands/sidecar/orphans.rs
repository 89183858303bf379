//! Recovers the orphaned spools of other programs on this host.
//!
//! A spool is recovered if it has the same destination as a pipeline and no live process has its
//! name. The sidecar starts a client under that name, which adopts the spool, and closes it when
//! everything is delivered.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::config::{Adopter, Settings};
use crate::primitives::clock::Clock;
use crate::primitives::ids::Moment;
use crate::storage::slots;
use crate::storage::slots::{FoundSlot, Owner};
use crate::sys::backport;
use crate::{Client, Config, InstanceId};

use crate::tools::cli::commands::sidecar::events;
use crate::tools::cli::commands::sidecar::setup::ClientSetup;
use crate::tools::service;

/// The interval between scans. An orphan is recovered only if the next scan still finds it, which
/// gives its program time to restart.
const INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of temporary clients that deliver orphaned spools at the same time.
const CLIENTS_MAX: usize = 8;
/// How long to wait for the threads of a client that has delivered everything.
const CLOSE_DEADLINE: Duration = Duration::from_secs(1);

/// Identifies the orphaned spools that one temporary client recovers: the `name` option of the dead
/// processes, and the directory that contains their spools.
type SpoolKey = (String, PathBuf);

/// The recovering clients and the orphans seen so far.
pub(crate) struct OrphanRecovery {
    clock: Clock,
    scanned_at: Moment,
    /// The orphaned slots that the last scan found.
    orphaned: BTreeSet<InstanceId>,
    /// The orphaned slots for which a client was already started. They are not tried again, because
    /// a second client would fail to adopt them too.
    tried: BTreeSet<InstanceId>,
    clients: BTreeMap<SpoolKey, Client>,
}

impl OrphanRecovery {
    pub(crate) fn new() -> Self {
        let clock = Clock::start();
        Self {
            clock,
            scanned_at: clock.moment(),
            orphaned: BTreeSet::new(),
            tried: BTreeSet::new(),
            clients: BTreeMap::new(),
        }
    }

    /// Closes finished clients and scans for orphans, at most once per [`INTERVAL`].
    pub(crate) fn poll(&mut self, setups: &[&ClientSetup]) {
        let now = self.clock.moment();
        if now.since(self.scanned_at) < INTERVAL {
            return;
        }
        self.scanned_at = now;

        let is_done = |_: &SpoolKey, client: &mut Client| {
            let sender = client.stats().sender;
            sender.adoption_done && sender.adopted_slots == 0
        };
        for (_, client) in backport::extract_if(&mut self.clients, .., is_done) {
            // A slot adopted since the check is orphaned again, and a later scan finds it.
            let _rest = client.close(CLOSE_DEADLINE);
        }

        let output = |setup: &&ClientSetup| {
            // The setups were validated when they were read.
            let config = setup.config().ok()?;
            let settings = config.settings().ok()?;
            Some((config, settings))
        };
        let outputs: Vec<(Config, Settings)> = setups.iter().filter_map(output).collect();
        let own: Vec<&str> = outputs.iter().map(|(_, one)| one.client.name.as_str()).collect();

        let mut orphaned = BTreeSet::new();
        for (config, settings) in &outputs {
            if let Err(error) = self.scan(config, settings, &own, &mut orphaned) {
                service::warn(&format!("cannot recover orphaned spools: {error}"));
            }
        }
        self.tried.retain(|instance| orphaned.contains(instance));
        self.orphaned = orphaned;
    }

    /// Closes all clients. Undelivered records stay for the next run.
    pub(crate) fn stop(self) {
        for client in self.clients.into_values() {
            let _left = client.close(Duration::ZERO);
        }
    }

    /// Finds the orphaned spools whose destination matches `settings` and adds them to `orphaned`.
    /// Starts a temporary client for those that the previous scan found too. Skips the client names
    /// in `own`, because the sidecar's pipelines adopt those spools themselves.
    fn scan(
        &mut self,
        config: &Config,
        settings: &Settings,
        own: &[&str],
        orphaned: &mut BTreeSet<InstanceId>,
    ) -> Result<(), Box<dyn Error>> {
        let adopter = Adopter::from(settings);
        let rings = settings.ring.dir.clone().unwrap_or_else(slots::default_root);
        // The directory does not exist if no program has logged yet.
        let found = slots::find_by_rings(&rings, Path::new("/")).unwrap_or_default();
        let living = Vec::from_iter(found.iter().filter(|slot| slot.owner != Owner::Dead));

        let is_served = |orphan: &FoundSlot| {
            own.contains(&orphan.name.as_str())
                || living.iter().any(|slot| slot.is_of_application_of(orphan))
        };
        let is_ours = |slot: &&FoundSlot| {
            slot.owner == Owner::Dead
                && !is_served(slot)
                && slot.destination.as_ref().is_some_and(|destination| adopter.takes(destination))
        };

        for slot in found.iter().filter(is_ours) {
            orphaned.insert(slot.instance);
            let place = slots::root_above(&slot.spool_dir).unwrap_or(&rings).to_owned();
            let key = (slot.name.clone(), place);
            let is_due =
                self.orphaned.contains(&slot.instance) && !self.tried.contains(&slot.instance);
            if !is_due || self.clients.contains_key(&key) || self.clients.len() >= CLIENTS_MAX {
                continue;
            }
            self.tried.insert(slot.instance);

            let mut config = config.clone();
            config.make_temporary();
            config.set("name", &slot.name)?;
            if key.1 != rings {
                config.set("spool.dir", &key.1.to_string_lossy())?;
            }
            config.on_event(|event| events::log(event, None));
            self.clients.insert(key, Client::start(&config)?);
        }
        Ok(())
    }
}
