//! Recovers the orphaned spools of other programs on this host.
//!
//! A spool is recovered if it has the destination and key of a client of the command. The command
//! starts a client under the spool's name, and closes it when everything is delivered. If a running
//! process wants the spool too, its lock decides. After `sidecar --drain-on-exit` and `run`, no
//! program will restart, so their exit waits for all such spools.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;
use std::{mem, slice, thread};

use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::client::NETWORK_EXIT;
use logdrive::internals::cli::config::{Adopter, ConfigExt, Settings};
use logdrive::internals::cli::slots;
use logdrive::internals::cli::slots::claim::{Claim, Claimant};
use logdrive::internals::cli::slots::{
    Contents, ForeignBacklog, FoundSlot, Owner, Scan, SlotDirs, advice, claim,
};
use logdrive::internals::cli::time::Clock;
use logdrive::internals::cli::util::counted;
use logdrive::{Client, Config, InstanceId};

use crate::shared::client_kind::ClientKind;
use crate::shared::finder;
use crate::shared::finder::Finder;

/// The interval between scans. An orphan is recovered only if the next scan still finds it, which
/// gives its program time to restart, and a running process time to adopt it.
const INTERVAL: Duration = Duration::from_secs(5);
/// The interval between scans at exit.
const DRAIN_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of temporary clients that deliver orphaned spools at the same time.
const CLIENTS_MAX: usize = 8;
/// How long to wait for the threads of a client that has delivered everything.
const CLOSE_DEADLINE: Duration = Duration::from_secs(1);

/// Identifies the orphaned spools that one temporary client recovers: the `name` option of the dead
/// processes, and the directory that contains their spools.
type SpoolKey = (String, PathBuf);

fn spool_key(slot: &FoundSlot) -> SpoolKey {
    (slot.name.clone(), slot.spool_root().to_owned())
}

/// The orphans to list, by what the command can do about them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Orphans {
    Deliverable,
    /// Their destination or key is another one, or their destination is unknown.
    Elsewhere,
}

/// The recovering clients and the orphans seen so far.
pub(crate) struct OrphanRecovery {
    clock: Clock,
    scanned_at: Moment,
    /// The orphaned slots that the last scan found.
    orphaned: BTreeSet<InstanceId>,
    /// The orphaned slots for which a client was already started. They are not tried again, because
    /// a second client would fail to adopt them too.
    tried: BTreeSet<InstanceId>,
    /// The spools that the last scan could not see. Each has caused a warning.
    out_of_reach: BTreeSet<SpoolKey>,
    clients: BTreeMap<SpoolKey, Client>,
    warn: fn(&str),
}

impl OrphanRecovery {
    pub(crate) fn new(warn: fn(&str)) -> Self {
        let clock = Clock::start();
        Self {
            clock,
            scanned_at: clock.moment(),
            orphaned: BTreeSet::new(),
            tried: BTreeSet::new(),
            out_of_reach: BTreeSet::new(),
            clients: BTreeMap::new(),
            warn,
        }
    }

    /// Closes finished clients and scans for orphans, at most once per [`INTERVAL`].
    pub(crate) fn poll(&mut self, outputs: impl FnOnce() -> Outputs) {
        let now = self.clock.moment();
        if now.since(self.scanned_at) < INTERVAL {
            return;
        }
        self.scanned_at = now;
        self.close_if(has_delivered);

        let outputs = outputs();
        let earlier = mem::take(&mut self.orphaned);
        let warned = mem::take(&mut self.out_of_reach);
        for (output, slot) in outputs.orphans(Orphans::Deliverable) {
            let key = spool_key(&slot);
            let is_first = slot.is_out_of_reach() && self.out_of_reach.insert(key.clone());
            if is_first && !warned.contains(&key) {
                (self.warn)(&advice::out_of_reach(&slot));
            }

            self.orphaned.insert(slot.instance);
            if earlier.contains(&slot.instance) && self.recover(output, &slot) {
                self.tried.insert(slot.instance);
            }
        }
        self.tried.retain(|instance| self.orphaned.contains(instance));
    }

    /// Closes all clients. Undelivered records stay for the next run.
    pub(crate) fn stop(self) {
        for client in self.clients.into_values() {
            let _left = client.close(Duration::ZERO);
        }
    }

    /// Calls `stop`, which closes the command's own clients, and delivers all orphans within
    /// `close.deadline`, or within `extended` while they are acknowledged. Returns the result of
    /// `stop`.
    pub(crate) fn drain<T>(
        mut self,
        outputs: &Outputs,
        extended: Duration,
        stop: impl FnOnce() -> T,
    ) -> T {
        let start = self.clock.moment();
        let mut until = start.after(outputs.close_deadline());
        let mut delivered = 0;
        self.tried.clear();

        // The clients work while the command's own stop, which can take all of the time. Those
        // adopt and report the orphans of their names themselves.
        for (output, slot) in outputs.orphans(Orphans::Deliverable) {
            if slot.name != output.settings.client.name {
                self.recover(output, &slot);
            }
        }
        let outcome = stop();

        loop {
            let counts = self.clients.values().map(|it| it.stats().sender.adopted_delivered);
            let earlier = mem::replace(&mut delivered, counts.sum());
            if delivered > earlier {
                let next_due = self.clock.moment().after(NETWORK_EXIT);
                until = until.max(next_due.min(start.after(extended)));
            }

            // Without a connection, a client may still have the ends of its runs to tell.
            self.close_if(|client| has_delivered(client) && !is_cut_off(client));
            if self.clock.moment() >= until {
                break;
            }

            for (output, slot) in outputs.orphans(Orphans::Deliverable) {
                self.recover(output, &slot);
            }
            if self.clients.is_empty() {
                break;
            }
            thread::sleep(DRAIN_INTERVAL);
        }

        self.stop();
        outcome
    }

    fn close_if(&mut self, is_done: fn(&Client) -> bool) {
        for (_, client) in self.clients.extract_if(.., |_, it| is_done(it)) {
            // A slot adopted since the check is orphaned again, and a later scan finds it.
            let _rest = client.close(CLOSE_DEADLINE);
        }
    }

    /// Starts a temporary client that adopts `slot`, and the other orphans of its [`SpoolKey`].
    /// Returns false if another client has to finish first, or if the slot is given up or out of
    /// reach.
    fn recover(&mut self, output: &Output, slot: &FoundSlot) -> bool {
        let key = spool_key(slot);
        let is_busy = self.clients.contains_key(&key) || self.clients.len() >= CLIENTS_MAX;
        if is_busy || self.tried.contains(&slot.instance) || slot.is_out_of_reach() {
            return false;
        }

        match output.start_client(slot) {
            Ok(client) => {
                self.clients.insert(key, client);
                true
            }
            Err(error) => {
                (self.warn)(&format!("cannot recover orphaned spools: {error}"));
                self.tried.insert(slot.instance);
                false
            }
        }
    }
}

/// A client of the command, which is the template for temporary clients.
struct Output {
    config: Config,
    settings: Settings,
    adopter: Adopter,
    /// The directory in which orphans are searched.
    rings: PathBuf,
}

impl Output {
    fn of(config: Config) -> Option<Self> {
        // The command has validated its configuration.
        let settings = config.settings().ok()?;
        let rings = settings.ring.dir.clone().unwrap_or_else(slots::default_root);
        Some(Self { adopter: Adopter::from(&settings), config, settings, rings })
    }

    /// Returns whether `orphan` was written for this output. Its name is not the command's, so
    /// nothing else shows that its records belong here.
    fn takes(&self, orphan: &FoundSlot) -> bool {
        let client = Claimant::in_place_of(orphan.label(), Some(&self.adopter));
        claim::claim(orphan.label(), client) == Claim::Ours
    }

    fn start_client(&self, orphan: &FoundSlot) -> Result<Client, Box<dyn Error>> {
        let mut config = self.config.clone();
        ClientKind::Temporary.apply_to(&mut config);
        config.set("name", &orphan.name)?;
        if orphan.spool_root() != self.rings {
            config.set("spool.dir", &orphan.spool_root().to_string_lossy())?;
        }
        // Rings whose spool is gone are found only by a client with their ring directory.
        if !orphan.spool_dir.exists() && orphan.ring_root() != self.rings {
            config.set("ring.dir", &orphan.ring_root().to_string_lossy())?;
        }
        Ok(Client::start(&config)?)
    }
}

/// Selects the orphans that the command is to deliver, and the output for each.
pub(crate) struct Outputs {
    all: Vec<Output>,
    /// The only `name` whose orphans count.
    service: Option<String>,
}

impl Outputs {
    /// Selects the orphans of `service`, or else all. `configs` are those of the command's clients.
    pub(crate) fn of(configs: impl IntoIterator<Item = Config>, service: Option<&str>) -> Self {
        let all = configs.into_iter().filter_map(Output::of).collect();
        Self { all, service: service.map(str::to_owned) }
    }

    /// Lists the selected orphans that still wait for delivery.
    pub(crate) fn undelivered(&self) -> Vec<FoundSlot> {
        self.orphans(Orphans::Deliverable).into_iter().map(|(_, slot)| slot).collect()
    }

    /// Returns a scan that skips the indexed orphans of the command's own clients. The oldest of
    /// those stand for the rest.
    fn scan(&self) -> Scan {
        let scan = Scan::default();
        for destination in self.all.iter().flat_map(|it| it.settings.all_destinations()) {
            let _has_read_the_index = SlotDirs::of(destination).inventory(&scan);
        }
        scan
    }

    fn close_deadline(&self) -> Duration {
        self.all.iter().map(|it| it.settings.client.close_deadline).max().unwrap_or_default()
    }

    /// Lists the selected orphans of the `wanted` kind, except those of other users.
    fn orphans(&self, wanted: Orphans) -> Vec<(&Output, FoundSlot)> {
        let mut orphans = BTreeMap::new();
        for output in &self.all {
            let found = Finder::in_dirs(slice::from_ref(&output.rings)).slots_of(&self.scan());
            let (dead, mut running): (Vec<_>, Vec<_>) =
                found.into_iter().partition(|slot| slot.owner == Owner::Dead);

            // A process that is delivering some orphans may have parked others, which have no lock.
            // Taking one would reorder the records of a key.
            running.retain(|slot| slot.notes.is_adopted || wanted == Orphans::Elsewhere);

            for orphan in dead {
                if self.selects(output, &orphan)
                    && output.takes(&orphan) == (wanted == Orphans::Deliverable)
                    && orphan.other_user().is_none()
                    && !running.iter().any(|slot| claim::may_adopt(slot, &orphan))
                {
                    orphans.entry(orphan.instance).or_insert((output, orphan));
                }
            }
        }
        orphans.into_values().collect()
    }

    fn selects(&self, output: &Output, orphan: &FoundSlot) -> bool {
        // A fallback root in our own directory is that of an instance with a `state.dir`.
        let is_apart = orphan.ring_root().parent() == Some(&output.rings);
        self.service.as_ref().is_none_or(|name| orphan.service() == name && !is_apart)
    }

    /// Lists the selected backlogs that the command cannot deliver, because of their user.
    pub(crate) fn of_other_users(&self) -> Vec<ForeignBacklog> {
        let scan = self.scan();
        let mut backlogs = Vec::new();
        for Output { rings, settings, .. } in &self.all {
            let service = self.service.as_deref();
            backlogs.extend(slots::find_foreign(&scan, slice::from_ref(rings), service));
            // Other names in the spool directory are not this command's concern.
            let own = Some(settings.client.name.as_str());
            backlogs.extend(slots::find_foreign(&scan, settings.spool.dir.as_slice(), own));
        }

        let mut seen = BTreeSet::new();
        backlogs.retain(|backlog| seen.insert(backlog.key()));
        backlogs
    }

    /// Returns false only if `backlog` is known to be for another destination than the command's.
    pub(crate) fn may_take(&self, backlog: &ForeignBacklog) -> bool {
        backlog.orphan.as_ref().is_none_or(|orphan| self.has_destination_of(orphan))
    }

    fn has_destination_of(&self, orphan: &FoundSlot) -> bool {
        self.all.iter().any(|it| it.takes(orphan))
    }

    /// Lists the orphans that have records for another destination or key.
    pub(crate) fn of_other_destinations(&self) -> Vec<FoundSlot> {
        let orphans = self.orphans(Orphans::Elsewhere).into_iter().map(|(_, slot)| slot);
        let own = orphans.filter(|it| !self.has_destination_of(it));
        own.filter(|slot| Contents::of(slot).records() > 0).collect()
    }
}

fn has_delivered(client: &Client) -> bool {
    let sender = client.stats().sender;
    sender.adoption_done && sender.adopted_slots == 0
}

fn is_cut_off(client: &Client) -> bool {
    let servers = client.stats().sender.receivers;
    !servers.is_empty() && servers.iter().all(|it| !it.is_connected && !it.last_failure.is_empty())
}

/// Describes an orphan of [`Outputs::of_other_destinations`]. `command` is the caller.
pub(crate) fn describe_other_destination(slot: &FoundSlot, command: &str) -> String {
    let records = counted(Contents::of(slot).records(), "record");
    let name = &slot.name;
    let dir = finder::shown(&slot.spool_dir);
    let (or_key, and_key) =
        if slot.notes.key.is_some() { (" or key", " and key") } else { ("", "") };
    format!(
        "leaving {records} of {name} for another destination{or_key} in {dir}; run `logdrive \
         drain`, or give {command} that program's URL{and_key}"
    )
}

/// Describes an orphan of [`Outputs::undelivered`], and returns whether it may have records.
/// Otherwise only its end is untold, which the verifier reports.
pub(crate) fn describe_undelivered(slot: &FoundSlot) -> (String, bool) {
    if slot.is_out_of_reach() {
        return (advice::out_of_reach(slot), true);
    }

    let name = &slot.name;
    let dir = finder::shown(&slot.spool_dir);
    let contents = Contents::of(slot);
    if !contents.is_exact() || !slot.spool_dir.exists() {
        return (format!("cannot read the records of {name} in {dir}; see `logdrive spool`"), true);
    }

    let count = contents.records();
    let what = if count == 0 { "the final counts".to_owned() } else { counted(count, "record") };
    let fix = "check the destination or raise close.deadline";
    (format!("cannot deliver {what} of {name} from {dir}; {fix}"), count > 0)
}
