//! Lists the logdrive processes on this host, with their statistics, and the orphans of dead ones.
//!
//! It only reads files, and takes no locks.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{Moment, is_of_doctor};
use logdrive::internals::cli::config::Destination;
use logdrive::internals::cli::slots;
use logdrive::internals::cli::slots::{Contents, FoundSlot, Owner, StatsFileReader};
use logdrive::internals::cli::stats::{Condition, Problem};
use logdrive::internals::cli::time::Clock;
use serde_json::Value;

use crate::shared::figures::Figures;
use crate::shared::finder::Finder;
use crate::shared::published::{Control, Published, UnreadFiles};
use crate::shared::sites::Site;
use crate::shared::{health, sites};

/// How often a spool is read if its process publishes no statistics.
const SPOOL_INTERVAL: Duration = Duration::from_secs(5);

/// The state of the process that created a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    Running,
    /// The process has exited, and its spool is an orphan.
    Orphaned,
    /// The process has exited, and another one is delivering its spool.
    Adopted,
}

/// The backlog of unacknowledged records.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Waiting {
    pub records: u64,
    pub bytes: u64,
    /// The timestamp of the oldest record in Unix milliseconds, or 0.
    pub oldest_ms: u64,
    /// When that record entered the spool, in Unix milliseconds, or 0.
    pub since_ms: u64,
}

/// One destination of one client in one process.
#[derive(Clone, Debug)]
pub(crate) struct Process {
    pub name: String,
    /// The name of the client, if it has several destinations.
    pub client: Option<String>,
    /// Equal for all clients of one process. Unlike the PID, it differs between containers.
    pub token: String,
    pub instance: InstanceId,
    /// The PID in the process's own namespace.
    pub pid: Option<u32>,
    pub state: State,
    pub destination: Option<Destination>,
    pub waiting: Waiting,
    /// The process's statistics, at most a second old while it runs.
    pub figures: Figures,
    /// All of them, as it has published them.
    pub figures_json: Value,
    /// A relay publishes no statistics, and a client none before its first record.
    pub has_published: bool,
    pub unread: Option<UnreadFiles>,
    /// `None` if the process has not published it.
    pub control: Option<Control>,
    pub sites: Vec<Site>,
    /// The number of log calls that the rate limit `site.rate_max` has suppressed.
    pub suppressed: u64,
    /// The ring directory (`ring.dir`) that contains the process's slot.
    pub root: Option<PathBuf>,
    /// When the statistics were published, in Unix milliseconds.
    pub written_ms: u64,
    /// The process's current problems, most serious first.
    pub problems: Vec<Problem>,
    /// The condition of each server, by address.
    pub servers: BTreeMap<String, Condition>,
}

/// Identifies a ring directory by its device and inode. Its path is not stable, because a
/// container's directory is reached through `/proc/PID/root` of any process in that container.
pub(crate) type RootId = (u64, u64);

/// The final statistics of a process that has exited and whose spool no longer exists.
pub(crate) struct Ended {
    pub instance: InstanceId,
    pub name: String,
    /// See [`Process::client`].
    pub client: Option<String>,
    pub figures: Figures,
}

impl Ended {
    pub(crate) fn read(instance: InstanceId, name: &str, reader: &StatsFileReader) -> Self {
        let Published { client, figures, .. } = Published::read(reader);
        let client = Some(client).filter(|name| !name.is_empty());
        Self { instance, name: name.to_owned(), client, figures: figures.unwrap_or_default() }
    }
}

/// An instance's statistics file.
struct OpenStats {
    /// The client's name.
    name: String,
    root: RootId,
    reader: StatsFileReader,
}

/// Scans for processes, and keeps state between scans.
pub(crate) struct Processes {
    dirs: Vec<PathBuf>,
    /// The files stay open, so that the final statistics can be read after they are deleted.
    readers: HashMap<InstanceId, OpenStats>,
    /// The ring directories that the last scan searched, or in which it found a process.
    pub roots: BTreeMap<RootId, PathBuf>,
    /// For each spool whose process publishes no statistics: the backlog that was read from the
    /// spool's files, and when it was read.
    spools: HashMap<InstanceId, (Waiting, Moment)>,
    clock: Clock,
}

impl Processes {
    /// Scans `dirs`, or the default directories if it is empty.
    pub(crate) fn new(dirs: &[PathBuf]) -> Self {
        Self {
            dirs: dirs.to_owned(),
            readers: HashMap::new(),
            roots: BTreeMap::new(),
            spools: HashMap::new(),
            clock: Clock::start(),
        }
    }

    /// Returns the current processes, sorted by name and instance.
    pub(crate) fn refresh(&mut self) -> Vec<Process> {
        let finder =
            if self.dirs.is_empty() { Finder::on_host() } else { Finder::in_dirs(&self.dirs) };
        self.roots = finder.ring_roots().filter_map(|root| Some((root_id(&root)?, root))).collect();

        let mut slots = finder.slots();
        slots.retain(|slot| !is_of_doctor(slot.instance));
        let processes: Vec<Process> = slots.iter().map(|slot| self.process(slot)).collect();

        let listed: BTreeSet<InstanceId> = processes.iter().map(|one| one.instance).collect();
        self.spools.retain(|instance, _| listed.contains(instance));

        // A slot without statistics is hidden if its process publishes others. It is a second
        // client, or a spool adopted from an older version.
        let speaks = |one: &Process| one.state == State::Running && one.has_published;
        let speakers: BTreeSet<_> = processes.iter().filter(|one| speaks(one)).map(owner).collect();
        let is_silent = |one: &Process| one.state == State::Running && !one.has_published;
        let is_wanted = |one: &Process| !(is_silent(one) && speakers.contains(&owner(one)));
        processes.into_iter().filter(is_wanted).collect()
    }

    /// Returns a spool's backlog. The result is cached, since reading a large spool is slow.
    fn read_spool(&mut self, slot: &FoundSlot) -> Waiting {
        let now = self.clock.moment();
        let (waiting, read_at) =
            self.spools.entry(slot.instance).or_insert_with(|| (waiting_in(slot), now));
        if now.since(*read_at) >= SPOOL_INTERVAL {
            *waiting = waiting_in(slot);
            *read_at = now;
        }
        *waiting
    }

    /// Returns the final statistics of the processes whose statistics file was deleted, and stops
    /// tracking them. If `root` is given, only processes in that ring directory are considered.
    pub(crate) fn take_gone(&mut self, root: Option<RootId>) -> Vec<Ended> {
        let gone = self.readers.extract_if(|_, stats| {
            root.is_none_or(|root| root == stats.root) && stats.reader.is_removed()
        });
        gone.map(|(instance, stats)| Ended::read(instance, &stats.name, &stats.reader)).collect()
    }

    /// Returns the latest statistics of the processes that an earlier scan found but that are
    /// missing from `listed`, the result of the latest scan. These are exiting, and `take_gone` has
    /// not returned them yet.
    pub(crate) fn exiting(&self, listed: &[Process]) -> Vec<Ended> {
        let listed: BTreeSet<InstanceId> = listed.iter().map(|one| one.instance).collect();
        let exiting = self.readers.iter().filter(|(instance, _)| !listed.contains(instance));
        exiting
            .map(|(instance, stats)| Ended::read(*instance, &stats.name, &stats.reader))
            .collect()
    }

    /// Reads the statistics file of `slot`, and keeps it open.
    fn read_published(&mut self, slot: &FoundSlot) -> Published {
        // The file is reopened each time, since it may have been recreated.
        if let Ok(reader) = StatsFileReader::open(&slot.ring_dir, slot.instance)
            && let Some(root) = slots::root_above(&slot.ring_dir)
            && let Some(id) = root_id(root)
        {
            self.roots.entry(id).or_insert_with(|| root.to_owned());
            self.readers
                .insert(slot.instance, OpenStats { name: slot.name.clone(), root: id, reader });
        }

        let known = self.readers.get(&slot.instance);
        known.map(|stats| Published::read(&stats.reader)).unwrap_or_default()
    }

    fn process(&mut self, slot: &FoundSlot) -> Process {
        let FoundSlot { name, instance, .. } = slot;
        let published = self.read_published(slot);
        let owner = slot.owner_name.clone().unwrap_or_default();
        let state = match &slot.owner {
            Owner::Dead => State::Orphaned,
            _lives if !published.owner.is_empty() && published.owner != owner => State::Adopted,
            Owner::Alive | Owner::Unknown(_) => State::Running,
        };

        let waiting = match (state, &published.figures) {
            (State::Orphaned, _) | (_, None) => {
                let waiting = self.read_spool(slot);
                let known =
                    Some(published.waiting_since_ms).filter(|at| *at > 0 && waiting.records > 0);
                Waiting { since_ms: known.unwrap_or(waiting.since_ms), ..waiting }
            }
            (State::Running | State::Adopted, Some(figures)) => Waiting {
                records: figures.stored,
                bytes: figures.stored_bytes,
                oldest_ms: figures.oldest_ms,
                since_ms: published.waiting_since_ms,
            },
        };

        let problems = match (state, &published.figures) {
            (State::Running, None) => {
                let now = Duration::from_nanos(self.clock.wall_nanos());
                let waited = now.saturating_sub(Duration::from_millis(waiting.since_ms));
                health::stalled(waiting.records, waited).into_iter().collect()
            }
            (State::Running, Some(_)) => {
                let age_ms =
                    self.clock.wall_ms().cast_unsigned().saturating_sub(published.written_ms);
                health::silent(age_ms).into_iter().chain(published.problems).collect()
            }
            (State::Orphaned, _) => {
                let root = (!self.dirs.is_empty()).then(|| slot.spool_root());
                health::exited(slot, waiting.records, root).into_iter().collect()
            }
            (State::Adopted, _) => Vec::new(),
        };

        let has_published = published.figures.is_some();
        let figures = published.figures.unwrap_or_default();
        let named = if published.owner.is_empty() { &owner } else { &published.owner };
        Process {
            name: name.clone(),
            client: slot.client.clone(),
            token: if named.is_empty() { instance.to_string() } else { named.clone() },
            instance: *instance,
            pid: named.split(' ').next().and_then(|pid| pid.parse().ok()),
            state,
            destination: slot.destination.clone(),
            waiting,
            servers: health::conditions(&figures, published.servers),
            figures,
            figures_json: published.figures_json,
            has_published,
            unread: published.unread,
            control: published.control,
            sites: published.sites,
            suppressed: published.suppressed,
            root: slots::root_above(&slot.ring_dir).map(Path::to_owned),
            written_ms: published.written_ms,
            problems,
        }
    }
}

/// Reads a slot's backlog from its files.
fn waiting_in(slot: &FoundSlot) -> Waiting {
    let contents = Contents::of(slot);
    let records = contents.records();
    let view = contents.spool.unwrap_or_default();
    let oldest_ms = view.oldest_ms.unwrap_or_default().try_into().unwrap_or_default();

    let since_ms = if records == 0 {
        0
    } else if view.records == 0 {
        estimate_arrival(&slot.spool_dir, slot.in_arena_since_ms().unwrap_or_default())
    } else {
        estimate_arrival(&slot.spool_dir, oldest_ms)
    };
    Waiting { records, bytes: view.bytes, oldest_ms, since_ms }
}

/// Estimates when a record with the timestamp `time_ms` entered the spool in `dir`. That is not
/// stored, but cannot be before the spool was created, nor in the future.
fn estimate_arrival(dir: &Path, time_ms: u64) -> u64 {
    let created = fs::metadata(dir).and_then(|it| it.created().or_else(|_| it.modified())).ok();
    let created = created.and_then(|at| at.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    let created_ms = created.as_millis() as u64;
    let is_future = time_ms > Clock::start().wall_nanos() / 1_000_000;
    if is_future { created_ms } else { time_ms.max(created_ms) }
}

/// The call sites of the running ones among `processes`, by descending rate.
pub(crate) fn busiest_sites<'a>(processes: impl IntoIterator<Item = &'a Process>) -> Vec<Site> {
    let running = processes.into_iter().filter(|process| process.state == State::Running);
    sites::merge(running.flat_map(|process| &process.sites))
}

/// Returns the total number of log calls that the rate limit `site.rate_max` has suppressed in
/// those of `processes` that are running.
pub(crate) fn suppressed<'a>(processes: impl IntoIterator<Item = &'a Process>) -> u64 {
    let running = processes.into_iter().filter(|process| process.state == State::Running);
    running.fold(0, |sum, process| sum.saturating_add(process.suppressed))
}

/// Returns a line for each name with a temporary level or rate limit in a running process.
pub(crate) fn temporary_changes<'a>(
    processes: impl IntoIterator<Item = &'a Process>,
) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for process in processes.into_iter().filter(|process| process.state == State::Running) {
        if let Some(Control::On(status)) = &process.control
            && !status.temporary.is_empty()
        {
            lines.insert(format!("{}: {}", process.name, status.temporary.join(" ")));
        }
    }
    lines
}

/// Fails if a `--dir` cannot be listed, which would otherwise look like an idle host.
pub(crate) fn check_dirs(dirs: &[PathBuf]) -> Result<(), String> {
    for dir in dirs {
        if let Err(error) = fs::read_dir(dir) {
            let dir = dir.display();
            return Err(format!("cannot read --dir {dir}: {error}; pass a ring.dir or spool.dir"));
        }
    }
    Ok(())
}

fn owner(process: &Process) -> (String, Option<u32>) {
    (process.name.clone(), process.pid)
}

pub(crate) fn root_id(root: &Path) -> Option<RootId> {
    fs::metadata(root).ok().map(|metadata| (metadata.dev(), metadata.ino()))
}

#[cfg(test)]
mod tests {
    use logdrive::internals::cli::slots::SlotDirs;

    use super::*;

    #[test]
    fn stale_statistics_are_not_healthy() {
        let dir = tempfile::tempdir().unwrap();
        let roots = SlotDirs::new(Some(dir.path()), None, "shop");
        let slot = roots.create().unwrap();
        let mut writer = roots.stats_writer(slot.instance());
        let mut kinds = |age_ms: u64, members: &str| {
            let written_ms = Clock::start().wall_nanos() / 1_000_000 - age_ms;
            writer.write(&format!(r#"{{"written_ms":{written_ms},{members}}}"#)).unwrap();
            let process = Processes::new(&[dir.path().to_owned()]).refresh().remove(0);
            Vec::from_iter(process.problems.iter().map(|problem| problem.kind.name()))
        };
        assert_eq!(kinds(0, r#""figures":{},"problems":[]"#), [""; 0]);
        assert_eq!(kinds(31_000, r#""figures":{},"problems":[]"#), ["silent"]);
        assert_eq!(kinds(0, r#""figures":{},"problems":[{"kind":"newer"}]"#), ["errors"]);
    }
}
