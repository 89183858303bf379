//! `logdrive metrics`: a Prometheus exporter for all logdrive processes on this host.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{fs, thread};

use logdrive::internals::cli::record::line;
use logdrive::internals::cli::slots;
use logdrive::internals::cli::sys::Mutex;
use logdrive::internals::cli::sys::file::create_private_directory;
use logdrive::internals::cli::util::sort;

use crate::shared::figures::Figures;
use crate::shared::metrics::{Format, Page, Sample};
use crate::shared::processes::{Ended, Process, Processes, RootId, State};
use crate::shared::prometheus::Series;
use crate::shared::totals::Totals;
use crate::shared::{Outcome, delivery, metrics, processes, prometheus, sites, totals};
use crate::{service, stdio};

/// How often signals and exited processes are checked for.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The exporter keeps the counters of exited processes for each ring directory. Above this number
/// of directories, it forgets those that no longer exist, such as those of deleted containers.
const ROOTS_MAX: usize = 4_096;
/// The number of call sites that are exported for each client name. The busiest are chosen.
const SITES_MAX: usize = 10;
/// How often the `--textfile` is rewritten.
const TEXTFILE_INTERVAL: Duration = Duration::from_secs(10);

/// Export Prometheus metrics for all logdrive processes on this host.
///
/// The processes need no port or configuration. Those with the same name form one series, whose
/// counters include processes that have exited and survive a restart of the exporter. Covers your
/// own processes; root sees those of all users and containers.
///
/// Without --listen or --textfile, prints the metrics once.
///
/// See docs/monitoring.md.
#[derive(clap::Args)]
#[command(after_help = "Example:
  logdrive metrics --listen 127.0.0.1:9598")]
pub(crate) struct Arguments {
    /// Serve /metrics, /live, /ready and a status page on IP:PORT.
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// Write the metrics to FILE every 10 seconds, for the node exporter's textfile collector. The
    /// name must end in .prom.
    #[arg(long, value_name = "FILE", conflicts_with = "listen")]
    textfile: Option<PathBuf>,
    /// Search this state.dir, ring.dir or spool.dir instead of the defaults. May be repeated.
    #[arg(long = "dir", value_name = "DIR")]
    dirs: Vec<PathBuf>,
}

pub(crate) struct Exporter {
    processes: Processes,
    totals: BTreeMap<RootId, RootTotals>,
    /// Whether it keeps running, rather than printing once.
    is_service: bool,
}

/// The totals of one ring directory.
#[derive(Default)]
struct RootTotals {
    totals: Totals,
    /// Whether their last update failed.
    has_failed: bool,
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    // The statistics file of each process stays open.
    let _ = rlimit::increase_nofile_limit(rlimit::INFINITY);
    let is_service = arguments.listen.is_some() || arguments.textfile.is_some();
    let mut exporter = Exporter::new(&arguments.dirs, is_service);
    // Not an error: the first process to log creates the directory.
    if let Err(error) = processes::check_dirs(&arguments.dirs) {
        service::warn(&error);
    }

    if !is_service {
        stdio::print(&exporter.page().text(Format::Text))?;
        return Ok(Outcome::Good);
    }

    if arguments.dirs.is_empty() {
        // So that even the first process finds `@ended`. Otherwise it creates the directory itself.
        for root in slots::default_ring_roots() {
            let _ = create_private_directory(&root);
        }
    }
    exporter.collect();

    let stop = delivery::stop_flag()?;
    let exporter = Arc::new(Mutex::new(exporter));
    if let Some(address) = arguments.listen {
        let exporter = exporter.clone();
        metrics::serve(address, move || exporter.lock().page())?;
    }

    for poll in (0..TEXTFILE_INTERVAL.as_millis() / POLL_INTERVAL.as_millis()).cycle() {
        let due_textfile = if poll == 0 { arguments.textfile.as_deref() } else { None };
        exporter.lock().poll(due_textfile)?;

        // Relaxed: a signal flag publishes no other data.
        if stop.load(Ordering::Relaxed) {
            break;
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(Outcome::Good)
}

/// Replaces the file atomically, so that readers never see a partial text.
fn replace(path: &Path, text: &str) -> Result<(), String> {
    let fresh = path.with_extension("prom.new");
    fs::write(&fresh, text)
        .and_then(|()| fs::rename(&fresh, path))
        .map_err(|error| format!("cannot write --textfile {}: {error}", path.display()))
}

/// Adds the record and byte counts of the busiest call sites, and the number of rate-limited log
/// calls. They are gauges because they cover only running processes, and so fall when one exits.
fn add_sites(page: &mut Page, by_name: &BTreeMap<&str, Vec<&Process>>) {
    let mut busiest = Vec::new();
    for (name, processes) in by_name {
        let mut by_logger = processes::busiest_sites(processes.iter().copied());
        // No label tells apart the loggers that share a line, and each series must be unique.
        for site in by_logger.iter_mut().filter(|site| !site.file.is_empty()) {
            site.logger.clear();
        }

        let mut sites = sites::merge(by_logger.iter());
        // The order by rate would change the set of series at every scrape.
        sort::by_key(&mut sites, |site| std::cmp::Reverse(site.bytes));
        for site in sites.into_iter().take(SITES_MAX) {
            // The metrics may be printed on a terminal.
            let place = line::plain(site.place().as_bytes());
            let format = line::plain(site.format.as_bytes());
            busiest.push((*name, place, format, site));
        }
    }

    let samples = |value: fn(&sites::Site) -> u64| {
        busiest.iter().map(move |(name, place, format, site)| Sample {
            labels: vec![("name", *name), ("site", place), ("format", format)],
            value: value(site) as f64,
        })
    };
    page.add("site_records", samples(|site| site.records));
    page.add("site_bytes", samples(|site| site.bytes));

    let suppressed = by_name.iter().map(|(name, processes)| Sample {
        labels: vec![("name", *name)],
        value: processes::suppressed(processes.iter().copied()) as f64,
    });
    page.add("suppressed_records", suppressed);
}

/// Says which names are destinations of one client, so that a sum can count its records once.
fn add_clients(page: &mut Page, clients: BTreeMap<String, String>) {
    let samples = clients.iter().map(|(name, client)| Sample {
        labels: vec![("name", name), ("client", client)],
        value: 1.0,
    });
    page.add("destination_of", samples);
    page.clients = clients;
}

impl Exporter {
    pub(crate) fn new(dirs: &[PathBuf], is_service: bool) -> Self {
        Self { processes: Processes::new(dirs), totals: BTreeMap::new(), is_service }
    }

    /// Collects the counters that exited processes have left, and rewrites `textfile`, if any.
    fn poll(&mut self, textfile: Option<&Path>) -> Result<(), String> {
        if let Some(path) = textfile {
            return replace(path, &self.page().text(Format::Text));
        }
        if self.has_waiting() {
            self.collect();
        }
        Ok(())
    }

    fn has_waiting(&self) -> bool {
        let works = |id| self.totals.get(id).is_some_and(|it| !it.has_failed);
        self.processes.roots.iter().any(|(id, root)| works(id) && totals::has_waiting(root))
    }

    /// Scans for processes, adds the final counters of those that have exited to `self.totals`, and
    /// returns the remaining processes.
    fn collect(&mut self) -> Vec<Process> {
        let mut listed = self.processes.refresh();
        let roots = self.processes.roots.clone();
        if self.totals.len() > ROOTS_MAX {
            self.totals.retain(|id, _| roots.contains_key(id));
        }
        for id in roots.keys() {
            self.totals.entry(*id).or_default();
        }

        for (id, RootTotals { totals, has_failed }) in &mut self.totals {
            let mut take_gone = || {
                let gone = self.processes.take_gone(Some(*id));
                listed.retain(|one| gone.iter().all(|ended| ended.instance != one.instance));
                gone
            };
            let Some(root) = roots.get(id) else {
                for ended in take_gone() {
                    totals.add(ended);
                }
                continue;
            };

            let result = totals.update(root, self.is_service, take_gone);
            if let Err(error) = &result
                && self.is_service
                && !*has_failed
            {
                service::warn(&format!(
                    "cannot keep totals in {}: {error}; counters may miss short-lived processes and \
                     fall when the exporter restarts",
                    root.display()
                ));
            }
            *has_failed = result.is_err();
        }
        listed
    }

    pub(crate) fn page(&mut self) -> Page {
        let processes = self.collect();
        let exiting = self.processes.exiting(&processes);

        let mut ended = BTreeMap::<&str, Vec<&Figures>>::new();
        let totals = self.totals.values().flat_map(|it| &it.totals.names);
        for (name, stats) in totals.chain(exiting.iter().map(|one| (&one.name, &one.figures))) {
            ended.entry(name).or_default().push(stats);
        }

        let mut by_name = BTreeMap::<&str, Vec<&Process>>::new();
        by_name.extend(ended.keys().map(|name| (*name, Vec::new())));
        for process in &processes {
            by_name.entry(&process.name).or_default().push(process);
        }

        let series = by_name.iter().map(|(name, processes)| {
            Self::series(name, processes, ended.remove(name).unwrap_or_default())
        });
        let mut page = prometheus::of_clients(&series.collect::<Vec<_>>());

        let states = [(State::Running, "running"), (State::Orphaned, "left")];
        let counts = by_name.iter().flat_map(|(name, processes)| {
            states.map(|(state, word)| Sample {
                labels: vec![("name", *name), ("state", word)],
                value: processes.iter().filter(|one| one.state == state).count() as f64,
            })
        });
        page.add("processes", counts);

        let left = by_name.iter().map(|(name, processes)| {
            let left = processes.iter().filter(|one| one.state == State::Orphaned);
            let value = left.map(|one| one.waiting.records).sum::<u64>() as f64;
            Sample { labels: vec![("name", *name)], value }
        });
        page.add("left_records", left);

        add_sites(&mut page, &by_name);
        add_clients(&mut page, self.clients(&processes, &exiting));
        page.temporary_changes = processes::temporary_changes(&processes);
        page
    }

    /// Returns the client's name for each name that is one of several destinations.
    fn clients(&self, processes: &[Process], exiting: &[Ended]) -> BTreeMap<String, String> {
        let ended = self.totals.values().flat_map(|it| it.totals.clients.clone());
        let exiting = exiting.iter().map(|one| (&one.name, &one.client));
        let listed = processes.iter().map(|one| (&one.name, &one.client));
        let current = exiting.chain(listed);
        let current = current.filter_map(|(name, client)| Some((name.clone(), client.clone()?)));
        ended.chain(current).collect()
    }

    fn series<'a>(name: &'a str, processes: &[&'a Process], ended: Vec<&'a Figures>) -> Series<'a> {
        let (running, dead): (Vec<&Process>, Vec<&Process>) =
            processes.iter().partition(|one| one.state == State::Running);
        let owed = processes.iter().filter(|one| one.state != State::Adopted);
        let oldest = owed.map(|one| one.waiting.since_ms).filter(|at| *at > 0).min();
        Series {
            label: ("name", name),
            servers: running.iter().flat_map(|one| one.servers.clone()).collect(),
            running: running.into_iter().map(|one| &one.figures).collect(),
            ended: dead.into_iter().map(|one| &one.figures).chain(ended).collect(),
            waiting_since_ms: oldest.unwrap_or_default(),
            problems: processes.iter().flat_map(|one| &one.problems).collect(),
        }
    }
}
