//! `logdrive doctor`: checks this host and a destination, and suggests fixes.
//!
//! For syslog, it can check only the connection and its shutdown.

mod checklist;
mod empty_source;
mod http;
mod kafka;
mod local;
mod servers;
mod verdict;

use std::collections::BTreeSet;
use std::error::Error;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use empty_source::EmptySource;
use logdrive::config::ConfigError;
use logdrive::internals::cli::client::ClientExt;
use logdrive::internals::cli::config::{ConfigExt, Destination, Settings};
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::slots;
use logdrive::internals::cli::slots::{
    DISK_SPOOL_BYTES, FoundSlot, Owner, Place, Scan, SlotDirs, Volume, advice, survey, volume,
};
use logdrive::internals::cli::stats::{Notice, Problem, ProblemKind};
use logdrive::internals::cli::sys::file::FileSystem;
use logdrive::internals::cli::sys::{file, process};
use logdrive::internals::cli::time::Clock;
use logdrive::{Client, Config};

use self::servers::Check;
use crate::shared::client_kind::{ClientKind, DOCTOR_PREFIX};
use crate::shared::processes::Processes;
use crate::shared::target::{Defaults, Target};
use crate::shared::{Outcome, delivery, target};
use crate::stdio;
use crate::sys::wall_clock;

const DEFAULTS: Defaults = Defaults { name: "doctor", options: "", spool_dir: || None };
/// The placeholder URL for checks that need no destination.
const NOWHERE: &str = "receivers://localhost/doctor";
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait for the threads of the test client to stop before its files are deleted.
const CLOSE_DEADLINE: Duration = Duration::from_millis(500);
/// The free tmpfs space, in bytes, that one process may need for bursts of records. The check
/// reports a ring directory with less.
const TMPFS_FREE_BYTES_MIN: u64 = 20 << 20;
const MEBIBYTE: u64 = 1 << 20;

/// Check this host and a destination for problems that prevent delivery.
///
/// Checks the clock and the ring and spool directories. With a URL or --send, also makes an
/// authenticated request to every server, including standbys and advertised brokers. Stores nothing
/// there without --send, and leaves no files behind. Suggests fixes for common failures.
///
/// Also lists the problems of the processes on this host, as `top` shows them; with a URL, of those
/// that send there. One that cannot deliver there fails the check.
///
/// Prints a note for each open step of the production checklist in docs/deployment.md.
///
/// Exits with 1 if a check fails. Notes do not change the exit code.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  logdrive doctor --send
  logdrive doctor kafka://broker:9092/app --send")]
pub(crate) struct Arguments {
    /// Destination URL, with the options that the application uses.
    url: Option<String>,
    /// Send a test record and wait for its acknowledgement, to check write permission. Without a
    /// URL, the destinations are those that an application finds in its variables, such as
    /// LOGDRIVE_URL.
    #[arg(long)]
    send: bool,
    /// Set a client option. May be repeated.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// Timeout for each server, and for --send.
    #[arg(long, value_name = "DURATION", default_value = "10s",
          value_parser = delivery::parse_duration)]
    within: Duration,
}

impl Arguments {
    fn checks_servers(&self) -> bool {
        self.url.is_some() || self.send
    }

    fn config(&self) -> Result<Config, Box<dyn Error>> {
        if self.send && self.url.is_none() {
            let config = target::of_environment(&self.set)?;
            return Ok(config.ok_or("--send has no destination; pass a URL, or set LOGDRIVE_URL")?);
        }

        let url = self.url.clone().unwrap_or(NOWHERE.to_owned());
        Target::new(url, self.set.clone()).config_with_destinations(&DEFAULTS, None)
    }

    /// Returns the settings that the application has. `checked` is the result of `config`, which
    /// without a URL or `--send` has a placeholder for the destination of the variables.
    fn application_settings(&self, checked: &Config) -> Result<Settings, ConfigError> {
        if !self.checks_servers()
            && let Ok(Some(config)) = target::of_environment(&self.set)
            && let Ok(settings) = config.settings()
        {
            return Ok(settings);
        }
        checked.settings()
    }
}

/// The results of the checks, in order.
#[derive(Default)]
struct Findings {
    text: String,
    is_ill: bool,
    /// The servers whose check was inconclusive. With `--send`, each gets its own test record.
    doubted: BTreeSet<(String, u16)>,
}

impl Findings {
    fn good(&mut self, what: impl AsRef<str>) {
        self.add("good", what.as_ref());
    }

    /// Adds a finding that is not a failure but could be improved.
    fn note(&mut self, what: impl AsRef<str>) {
        self.add("note", what.as_ref());
    }

    fn bad(&mut self, what: impl AsRef<str>) {
        self.is_ill = true;
        self.add("BAD ", what.as_ref());
    }

    fn add(&mut self, word: &str, what: &str) {
        // A server's text may contain terminal escape sequences.
        self.text.push_str(&format!("{word}  {}\n", line::plain(what.as_bytes())));
    }

    fn append(&mut self, other: Self) {
        self.text.push_str(&other.text);
        self.is_ill |= other.is_ill;
        self.doubted.extend(other.doubted);
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let config = arguments.config()?;
    config.check()?;

    let mut findings = Findings::default();
    check_clock(&mut findings);

    let mut is_stopping = None;
    let additional = config.additional_destinations()?;
    let main = (if additional.is_empty() { "" } else { "main" }, config.main_destination());
    for (name, mut config) in [main].into_iter().chain(additional) {
        if !name.is_empty() {
            findings.text.push_str(&format!("\ndestination {name}\n"));
        }
        // Before they are split, this would remove the destinations of the environment.
        target::prepare(&mut config)?;
        findings.append(check_destination(config, arguments, &mut is_stopping)?);
    }

    for note in checklist::notes(&arguments.application_settings(&config)?) {
        findings.note(note);
    }
    if !arguments.checks_servers() {
        findings.note(how_to_check_servers());
    }

    stdio::print(&findings.text)?;
    Ok(if findings.is_ill { Outcome::Bad } else { Outcome::Good })
}

fn how_to_check_servers() -> &'static str {
    if matches!(target::of_environment(&[]), Ok(Some(_))) {
        "no server was checked; add --send to check the destination that the variables name"
    } else {
        "no server was checked; pass the application's URL, or set LOGDRIVE_URL and add --send"
    }
}

fn check_destination(
    config: Config,
    arguments: &Arguments,
    is_stopping: &mut Option<Arc<AtomicBool>>,
) -> Result<Findings, Box<dyn Error>> {
    let settings = config.settings()?;
    let mut findings = Findings::default();

    check_directories(&mut findings, &settings);
    check_name(&mut findings, &settings);
    check_locks(&mut findings, &settings);
    if let Some(place) = &settings.local.place {
        local::check(&mut findings, place);
    } else if arguments.checks_servers() {
        describe_request(&mut findings, &settings);
        let check = Check { settings: &settings, timeout: arguments.within, sends: arguments.send };
        if let Err(error) = check.run(&mut findings) {
            findings.bad(error.to_string());
        }
        if !settings.target.tls {
            findings.note("connections are not encrypted; add +tls to the URL scheme to use TLS");
        }
        if !arguments.send {
            findings.note("no record was written; add --send to test write permission");
        }
    }

    check_processes(&mut findings, &settings, arguments.checks_servers());

    let configs = if findings.doubted.is_empty() {
        vec![Ok(config)]
    } else {
        findings.doubted.iter().map(|host| config.for_host(host.clone())).collect()
    };

    // Until a client has files to delete, a signal may simply end the command.
    let is_stopping = match is_stopping {
        Some(flag) => flag,
        None => is_stopping.insert(delivery::stop_flag()?),
    };
    for config in configs {
        if let Err(error) = check_client(&mut findings, config?, arguments, is_stopping) {
            findings.bad(format!("cannot open a client: {error}"));
        }
    }
    Ok(findings)
}

/// Opens a client under a unique name, so that it adopts no spool and its files can be deleted.
fn check_client(
    findings: &mut Findings,
    mut config: Config,
    arguments: &Arguments,
    is_stopping: &AtomicBool,
) -> Result<(), Box<dyn Error>> {
    let nonce = getrandom::u64().map_err(|error| error.to_string())?;
    config.rename(&format!("{DOCTOR_PREFIX}{nonce:016x}"))?;
    config.set("level", "trace")?;
    ClientKind::Temporary.apply_to(&mut config);
    ClientKind::Doctor.apply_to(&mut config);

    // A client connects as soon as it starts. Without a URL, it gets a listener of ours.
    let sink = (!arguments.checks_servers()).then(|| TcpListener::bind("127.0.0.1:0"));
    let sink = sink.transpose()?;
    if let Some(sink) = &sink {
        config.set("url", &format!("receivers://{}/doctor", sink.local_addr()?))?;
    }
    if !arguments.send {
        config.set("topic.auto_create", "false")?;
    }

    let SlotDirs { ring, spool, name, .. } = SlotDirs::of(&config.settings()?);
    let missing: BTreeSet<&Path> =
        ring.ancestors().chain(spool.ancestors()).filter(|dir| !dir.exists()).collect();

    let checked = open_and_check(findings, &config, arguments, is_stopping);

    for dir in [ring.join(&name), spool.join(&name)].iter().filter(|dir| dir.exists()) {
        if let Err(error) = fs::remove_dir_all(dir) {
            findings.note(format!("cannot delete {}: {error}", dir.display()));
        }
    }
    for dir in missing.iter().rev() {
        // This fails if another process has started to use the directory.
        let _in_use = fs::remove_dir(dir);
    }
    checked
}

/// Opens a client, checks it and closes it.
fn open_and_check(
    findings: &mut Findings,
    config: &Config,
    arguments: &Arguments,
    is_stopping: &AtomicBool,
) -> Result<(), Box<dyn Error>> {
    let client = Client::start_with(config, vec![Box::new(EmptySource)])?;
    check_crash_safety(findings, &config.settings()?, &client.main_health().problems);
    if arguments.send {
        send(findings, &client, arguments.within, is_stopping);
    }

    let _undelivered = client.clone().close(CLOSE_DEADLINE);
    if arguments.send
        && let Some(refusal) = client.main_health().notices.get(&Notice::NoWatermarks)
    {
        findings.bad(refusal);
    }
    Ok(())
}

/// For an HTTP output, adds a note with the payload format and request path that follow from the
/// URL. Query parameters are listed without their values, which may be secret.
fn describe_request(findings: &mut Findings, settings: &Settings) {
    let Some(api) = settings.target.scheme.api else { return };
    let topic = &settings.topic;
    let request = &settings.http.request;
    let payload = (api.probe.describe)(topic);
    let path = request.path.clone().unwrap_or_else(|| api.path(topic));

    let names = request.query.split('&').filter_map(|pair| Some(pair.split_once('=')?.0));
    let names = Vec::from_iter(names).join(", ");
    let query = if names.is_empty() { names } else { format!(", with query parameters [{names}]") };
    findings.note(format!("sending {payload} to {path}{query}"));
}

fn check_clock(findings: &mut Findings) {
    match wall_clock::is_synchronized() {
        Some(true) => findings.good("clock is NTP-synchronized"),
        Some(false) | None => findings.note(
            "clock is not NTP-synchronized, so timestamps may be wrong; run chrony or \
             systemd-timesyncd on the host",
        ),
    }
}

/// Checks the ring and spool directories and their free space.
fn check_directories(findings: &mut Findings, settings: &Settings) {
    let slot_dirs = SlotDirs::of(settings);
    let rings = slot_dirs.ring.clone();
    let has_lasting_rings = settings.has_rings_in_state_dir() || has_container_rings(&slot_dirs);
    let Some(system) = file_system(&rings) else {
        let option = settings.option_for(Some(&rings), "ring.dir");
        return findings
            .bad(format!("cannot access {}; set {option} to another directory", rings.display()));
    };

    let place = rings.display();
    let free = system.free_bytes / MEBIBYTE;
    if system.free_bytes < TMPFS_FREE_BYTES_MIN {
        let advice = if has_lasting_rings {
            "free some space or enlarge the volume"
        } else {
            "use --shm-size=256m in Docker, or an emptyDir with medium: Memory in Kubernetes"
        };
        findings.bad(format!(
            "rings in {place}: only {free} MiB free, {} MiB needed; {advice}",
            TMPFS_FREE_BYTES_MIN / MEBIBYTE
        ));
    } else if system.is_tmpfs() || has_lasting_rings {
        findings.good(format!("rings in {place}: {free} MiB free"));
    } else {
        findings.note(format!(
            "rings in {place}: not on tmpfs, so log calls may stall; set ring.dir to a tmpfs"
        ));
    }

    check_spool_root(findings, settings, &slot_dirs);
}

fn check_spool_root(findings: &mut Findings, settings: &Settings, slot_dirs: &SlotDirs) {
    let dir = &slot_dirs.spool;
    let Some(system) = file_system(dir) else {
        let dir = dir.display();
        return findings.bad(format!("cannot access {dir}; set spool.dir to another directory"));
    };

    let is_in_memory = settings.spool.dir.is_none() && system.is_tmpfs();
    if is_in_memory {
        let cause = match slot_dirs.place {
            Some(Place::SharedMemory(reason)) => format!(", because {}", reason.text()),
            Some(Place::StateDirectory | Place::Container | Place::Host) | None => String::new(),
        };
        findings.note(format!(
            "the spool is in memory{cause}; a reboot or the end of a pod erases it, so set \
             state.dir to a persistent directory or a volume, unless the server is a relay"
        ));
    } else if slot_dirs.place == Some(Place::Container) {
        findings.note(
            "the spool is in the container's own file system, which its removal erases; set \
             state.dir to a volume, unless the server is a relay",
        );
    }

    if !is_in_memory || settings.spool.bytes_max.is_some() {
        compare_quota(findings, settings, dir, &system);
    }
}

/// Returns whether the rings are in a container's own file system by default.
fn has_container_rings(slot_dirs: &SlotDirs) -> bool {
    slot_dirs.is_on_default_disk() && slot_dirs.ring == slot_dirs.spool
}

/// Checks the directories of the application's `name`, which the test client does not use.
fn check_name(findings: &mut Findings, settings: &Settings) {
    for root in configured_roots(settings) {
        let dir = root.join(&settings.client.name);
        if let Some(user) = slots::other_user(&dir)
            && file::check_creatable(&dir).is_err()
        {
            let dir = dir.display();
            findings.bad(format!("cannot open a client: {dir} belongs to user {user}"));
        }
    }
}

/// Compares the spool quota with the size and free space of the file system that holds `dir`. If
/// the spool fills the file system, new batches are kept in memory, where a crash loses them.
fn compare_quota(findings: &mut Findings, settings: &Settings, dir: &Path, system: &FileSystem) {
    let place = format!("spool in {}: {} MiB free", dir.display(), system.free_bytes / MEBIBYTE);
    let volume = Volume::new(system, settings);
    let quota = match settings.spool.bytes_max {
        Some(bytes) => bytes,
        // On tmpfs the automatic quota follows the free space at run time.
        None if system.is_tmpfs() => return findings.good(place),
        None => volume.spool_bytes(settings.spool.segment_bytes),
    };

    let text = format!("{place}, quota {} MiB", quota / MEBIBYTE);
    if quota > volume.total_bytes {
        let size = volume.total_bytes / MEBIBYTE;
        findings.bad(format!(
            "{text}, but the volume has only {size} MiB; lower spool.bytes_max or enlarge it"
        ));
    } else if quota > volume.available_bytes {
        findings.note(format!(
            "{text}: an outage can fill the volume; free some space or lower spool.bytes_max"
        ));
    } else if settings.spool.bytes_max.is_none() && quota < DISK_SPOOL_BYTES {
        findings.note(format!("{text}, limited by the volume; enlarge it for longer outages"));
    } else {
        findings.good(text);
    }
}

/// Notes a network file system on which a run holds no lock that we can see, although it has not
/// closed its client. Whether it was killed or runs elsewhere cannot be known from here.
fn check_locks(findings: &mut Findings, settings: &Settings) {
    let may_run = |slot: &FoundSlot| {
        slot.owner == Owner::Dead && slot.owner_name.as_deref().and_then(process::pid_in).is_some()
    };

    for root in configured_roots(settings) {
        let is_remote = FileSystem::of(root).is_ok_and(|system| system.is_remote());
        if is_remote && slots::find(root).unwrap_or_default().iter().any(may_run) {
            findings.note(format!(
                "{} is on a network file system, and a run there was killed or is on a host or \
                 container whose locks are not visible here; {}",
                root.display(),
                volume::SEPARATE_LOCKS_ADVICE
            ));
        }
    }
}

fn configured_roots(settings: &Settings) -> BTreeSet<&PathBuf> {
    settings.ring.dir.iter().chain(&settings.spool.dir).collect()
}

/// Returns the file system of `dir`, or of its nearest existing ancestor.
fn file_system(dir: &Path) -> Option<FileSystem> {
    let dir: PathBuf = std::path::absolute(dir).ok()?;
    dir.ancestors().find_map(|dir| FileSystem::of(dir).ok())
}

fn check_crash_safety(findings: &mut Findings, settings: &Settings, problems: &[Problem]) {
    let is_hazard = |kind| matches!(kind, ProblemKind::Unsafe | ProblemKind::NoDisk);
    let hazards: Vec<_> = problems.iter().filter(|problem| is_hazard(problem.kind)).collect();
    if let Some(message) = volume::missing_volume(settings) {
        findings.note(message);
    } else if hazards.is_empty() {
        findings.good(if has_container_rings(&SlotDirs::of(settings)) {
            "accepted records survive kill -9, and a restart of this container"
        } else if !settings.has_rings_in_state_dir() {
            "accepted records survive kill -9, as long as shared memory lasts"
        } else if settings.spool.dir == settings.ring.dir {
            "accepted records survive kill -9, and a container's stop if state.dir is on a volume"
        } else {
            "accepted records survive kill -9, and a container's stop if both state.dir and \
             spool.dir are on a volume"
        });
    }
    for problem in hazards {
        findings.bad(&problem.message);
    }
}

/// Reports what a new connection cannot show, such as another topic that is blocked.
fn check_processes(findings: &mut Findings, settings: &Settings, has_url: bool) {
    if has_url {
        for warning in survey::warnings(settings, &slots::former_roots(settings)) {
            findings.note(warning.message);
        }
    } else {
        // The readable backlogs of other users are among the processes below.
        let roots = Vec::from_iter(configured_roots(settings).into_iter().cloned());
        let unreadable = slots::find_unreadable(&Scan::default(), &roots, None);
        for (_, message) in advice::of_other_users(&unreadable) {
            findings.note(message);
        }
    }

    let destination = has_url.then(|| Destination::from(settings).id());
    for process in Processes::new(settings.ring.dir.as_slice()).refresh() {
        if has_url && process.destination.as_ref().map(Destination::id) != destination {
            continue;
        }

        let pid = process.pid.map(|pid| format!(" (PID {pid})")).unwrap_or_default();
        for problem in &process.problems {
            let text = format!("process {}{pid}: {}", process.name, problem.sentence());
            if has_url && problem.delay.is_some() {
                findings.bad(text);
            } else {
                findings.note(text);
            }
        }
    }
}

fn send(findings: &mut Findings, client: &Client, timeout: Duration, is_stopping: &AtomicBool) {
    client.info("logdrive doctor: test record");

    let clock = Clock::start();
    let deadline = clock.moment().after(timeout);
    let mut flushed = client.flush(POLL_INTERVAL);
    // Relaxed: the flag guards no data.
    while flushed.is_err() && clock.moment() < deadline && !is_stopping.load(Ordering::Relaxed) {
        flushed = client.flush(POLL_INTERVAL);
    }

    let stats = client.stats();
    match flushed {
        _ if stats.lost_total() > 0 => {
            findings
                .bad(format!("the test record was rejected: {}", stats.sender.delivery_errors()));
        }
        Ok(()) if stats.accepted == 0 => findings.bad("the test record was not logged"),
        Ok(()) => findings.good("the test record was acknowledged"),
        Err(_) => {
            let cause = client.main_health().obstacles();
            let cause = cause.as_deref().unwrap_or("no response; try a longer --within");
            findings.bad(format!("the test record was not acknowledged in {timeout:?}: {cause}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use logdrive::internals::cli::sys::file::FileSystemKind;

    use super::*;

    #[test]
    fn the_quota_is_compared_with_the_volume() {
        let dir = tempfile::tempdir().unwrap();
        let finding = |quota: &str| {
            let url =
                format!("{NOWHERE}?spool.dir={}&spool.bytes_max={quota}", dir.path().display());
            let settings = Config::from_url(&url).unwrap().settings().unwrap();
            let (free_bytes, total_bytes) = (40 * MEBIBYTE, 80 * MEBIBYTE);
            let system = FileSystem { kind: FileSystemKind::Ext, free_bytes, total_bytes };
            let mut findings = Findings::default();
            compare_quota(&mut findings, &settings, Path::new("d"), &system);
            findings.text
        };
        assert_eq!(finding("32MiB"), "good  spool in d: 40 MiB free, quota 32 MiB\n");
        assert!(finding("0").starts_with("note  spool in d: 40 MiB free, quota 30 MiB, limited"));
        assert!(finding("64MiB").starts_with("note  spool in d: 40 MiB free, quota 64 MiB: an"));
        assert!(finding("1GiB").starts_with("BAD   spool in d: 40 MiB free, quota 1024 MiB, but"));
    }
}
