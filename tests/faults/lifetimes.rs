//! Processes that live for a millisecond or for the whole test, in the shared memory of a
//! container. Every record arrives, and the dead take little more space than their records.

#![allow(unsafe_code, reason = "uses raise and ELF destructors")]

use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use logdrive::{Client, Severity};

use crate::delivered::{self, Delivered};
use crate::host::{self, HostArgs, PayloadLogger};
use crate::mount::{Kind, Mount};
use crate::row::Row;
use crate::support::counters::SharedCounters;
use crate::support::oracle::OutcomeCounts;
use crate::support::random::Random;
use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, process, reserved_address, timing, wait};

const TOPIC: &str = "lifetimes";
const OPTIONS: &str = "name=lifetimes&close.deadline=50ms";
const MIB: u64 = 1 << 20;
/// The most processes in each phase, with or without an outage.
const PHASE_RUNS_MAX: u64 = 40;
const BULK_RECORDS: u64 = 22;

/// A container's shared memory, and a receiver that starts and stops.
struct Container {
    env: TestEnv,
    url: String,
    address: std::net::SocketAddr,
    counters: SharedCounters,
    _mount: Mount,
}

impl Container {
    fn new(runs: u32, options: &str) -> Self {
        let mount = Mount::new(Kind::Tmpfs);
        let (env, address) =
            (TestEnv::with_rings_in(mount.dir().join("rings")), reserved_address());
        let url = env.url_of_topic(TOPIC, &[address], options);
        let slots = runs as usize * host::THREADS_MAX;
        let counters = SharedCounters::create(&env.memory_file("counters"), slots);
        Self { env, url, address, counters, _mount: mount }
    }

    fn dirs(&self) -> [PathBuf; 1] {
        [self.env.receiver_dir(0)]
    }

    fn receiver(&self) -> ReceiverProcess {
        ReceiverProcess::start_at(self.address, &self.dirs()[0], &[])
    }

    /// Runs a host, and returns its standard error.
    fn run(&self, seed: u64, kind: &str) -> String {
        let counters = self.env.memory_file("counters");
        let command = host::command("lifetimes::child_process", &self.url, &counters, seed, kind);
        String::from_utf8(host::run(command, 0).stderr).unwrap()
    }

    fn used_bytes(&self) -> u64 {
        let files = self.env.remaining_files().into_iter().filter_map(|path| path.metadata().ok());
        files.map(|file| file.blocks() * 512).sum()
    }

    fn check(&self, runs: u32) -> OutcomeCounts {
        delivered::assert_accounted(&self.dirs());
        let expected_records = host::accepted_records(&self.counters, runs, false);
        Delivered::read(&self.dirs(), TOPIC).check(&expected_records, 0)
    }
}

#[test]
fn mixed_lifetimes_lose_nothing_and_stay_within_the_quota() {
    let row = Row::begin("34", "mixed lifetimes in 64 MiB", 160, 16_000);
    let (mut counts, mut peak) = (OutcomeCounts::default(), 0);
    let phase_runs = row.runs().div_ceil(4).next_multiple_of(10).min(PHASE_RUNS_MAX) as u32;
    for group in 0..row.runs().div_ceil(4 * u64::from(phase_runs)) {
        let (mut random, runs) = (row.random(group), 1 + 4 * phase_runs);
        let container = Container::new(runs, OPTIONS);
        let survivor = host::client(&container.url);
        let mut logger = PayloadLogger::new(&container.counters, 0, 0);
        let first_outage = random.below(2) as u32;
        for phase in 0..4 {
            let _receiver = (phase % 2 != first_outage).then(|| container.receiver());
            for first in (1 + phase * phase_runs..).step_by(10).take(phase_runs as usize / 10) {
                logger.log(&survivor).unwrap();
                container.run(random.next(), &format!("mixed {first} {}", first + 10));
                peak = peak.max(container.used_bytes());
            }
        }
        let _receiver = container.receiver();
        survivor.close(wait::TIMEOUT).unwrap();
        container.env.drain(&container.url);
        container.env.assert_no_slots(&container.env.ring_dir());
        counts += container.check(runs);
        row.complete(4 * u64::from(phase_runs));
    }
    // This is the default limit for all processes of one user.
    assert!(peak <= 48 * MIB, "{peak} bytes");
    row.finish(&format!("at most {} MiB", peak / MIB), &counts);
}

#[test]
fn crash_loop_in_an_outage_uses_bounded_space() {
    let row = Row::begin("34", "one-line crashes in an outage", 100, 1_000);
    let runs = row.runs() as u32;
    // With arenas of a fixed size, the ones that await recovery can be told from the rest.
    let container = Container::new(runs, &format!("{OPTIONS}&ring.bytes_max=1MiB"));
    container.run(0, &format!("crashes 0 {runs}"));
    let used = container.used_bytes();
    assert!(used <= 14 * MIB + u64::from(runs) * (32 << 10), "{used} bytes");
    let _receiver = container.receiver();
    container.env.drain(&container.url);
    row.complete(runs.into());
    row.finish(&format!("{} KiB left", used >> 10), &container.check(runs));
}

#[test]
fn short_jobs_share_one_quota_and_report_their_losses() {
    const JOBS: u64 = 130;
    let container = Container::new(1, &format!("{OPTIONS}&codec=none&spool.bytes_max=16MiB"));
    container.run(0, &format!("bulk 0 {JOBS}"));
    // The quota, the arenas that await recovery, and the small files of each job.
    let used = container.used_bytes();
    assert!(used <= 24 * MIB, "{used} bytes");
    // About 50 jobs were evicted, and one slot holds the losses of all of them.
    let slots = crate::support::test_env::slots_below(&container.env.ring_dir()).len();
    assert!(slots <= 95, "{slots} slots");
    let _receiver = container.receiver();
    let delivered = container.env.drain(&container.url).sender.adopted_delivered;
    container.env.assert_no_slots(&container.env.ring_dir());
    let lost = Delivered::read(&container.dirs(), TOPIC).reported_lost();
    assert!(lost > 0 && delivered + lost >= JOBS * BULK_RECORDS, "{delivered} and {lost}");
    delivered::assert_accounted(&container.dirs());
}

/// Each run evicts earlier ones, and their loss reports with them, and dies before it can send.
#[test]
fn losses_outlive_the_eviction_of_their_reports() {
    const RUNS: u64 = 8;
    let options = "name=lifetimes&codec=none&ring.full=block&ring.full_deadline=1m\
                   &spool.bytes_max=16MiB&warnings=false";
    let container = Container::new(1, options);
    (0..RUNS).for_each(|_| drop(container.run(0, "evicting 0 0")));
    let _receiver = container.receiver();
    let delivered = container.env.drain(&container.url).sender.adopted_delivered;
    container.env.assert_no_slots(&container.env.ring_dir());
    delivered::assert_accounted(&container.dirs());
    let lost = Delivered::read(&container.dirs(), TOPIC).reported_lost();
    assert!(lost > 0 && delivered + lost >= RUNS * 1_400, "{delivered} and {lost}");
}

#[test]
fn a_parent_delivers_for_a_fork_per_job() {
    let row = Row::begin("34", "a fork per job", 100, 1_000);
    let runs = 1 + row.runs() as u32;
    let container = Container::new(runs, "name=lifetimes&close.deadline=1m");
    let _receiver = container.receiver();
    assert_eq!(container.run(0, &format!("jobs 0 {runs}")), "");
    container.env.assert_no_slots(&container.env.ring_dir());
    row.complete(row.runs());
    row.finish("nothing left after the parent's exit", &container.check(runs));
}

#[test]
fn normal_exit_delivers_orphaned_spools_and_removes_all_files() {
    let container = Container::new(4, "name=lifetimes&adoption.slots_max=2&close.deadline=1m");
    container.run(0, "crashes 0 3");
    let stderr = container.run(0, "quiet 0 0");
    assert!(stderr.contains("logdrive: left 3 records in the spool"), "{stderr}");
    let _receiver = container.receiver();
    let stderr = container.run(0, "late 3 4");
    assert!(!stderr.contains("logdrive:"), "{stderr}");
    assert_eq!(container.env.remaining_files(), [""; 0].map(PathBuf::from));
    let counts = container.check(4);
    counts.assert_clean("after the exit");
    assert_eq!(counts.delivered, 6);
}

#[test]
fn timed_orphaned_spools_are_evicted_before_live_records() {
    let options = "name=lifetimes&codec=none&ring.full=block&spool.bytes_max=16MiB\
        &ring.full_deadline=1m&adoption.slots_max=4&warnings=false";
    let (env, address) = (TestEnv::new(), reserved_address());
    // All runs have one topic, because a topic with a small backlog is spared whatever its age.
    let run = |records: u64| {
        let client = host::client(&env.url(&[address], options));
        wait::until("the earlier runs are known", || client.stats().sender.adoption_done);
        (0..records).for_each(|_| client.log(Severity::Info, "x".repeat(1_000)).unwrap());
        wait::until("the rings are empty", || client.stats().bytes_in >= records * 1_000);
        client.clone().close(Duration::ZERO).unwrap_err();
        client.stats()
    };
    for _ in 0..16 {
        run(3_000);
    }
    let used = crate::support::test_env::bytes_below(&env.ring_dir().join("lifetimes"));
    let arena_bytes = arena_bytes(&env.remaining_files());
    // The quota, two segments beyond it, and what the last runs had no time to evict.
    let measured = format!("{used} bytes, {arena_bytes} in arenas");
    timing::assert_limit(used - arena_bytes <= (16 + 8 + 12) * MIB, &measured);
    let stats = run(9_000);
    assert_eq!(stats.sender.dropped, [], "{stats:?}");
    assert!(stats.sender.adopted_dropped > 0, "{stats:?}");
}

fn arena_bytes(files: &[PathBuf]) -> u64 {
    let arenas = files.iter().map(PathBuf::as_path).filter(|path: &&Path| path.ends_with("arena"));
    arenas.map(|path| path.metadata().unwrap().len()).sum()
}

/// Not a test: the child process of the tests above.
#[test]
fn child_process() {
    let Some(HostArgs { url, counters, seed, kind }) = host::args() else { return };
    let words = Vec::from_iter(kind.split(' '));
    let runs = words[1].parse::<u32>().unwrap()..words[2].parse().unwrap();
    let log = |client: &Client, run| PayloadLogger::new(&counters, run, 0).log(client).unwrap();
    match words[0] {
        "mixed" => {
            let (client, mut random) = (host::client(&url), Random::new(seed));
            let children = runs.map(|run| {
                let random = Random::new(random.next());
                process::fork(|| {
                    log_then_exit(&client, PayloadLogger::new(&counters, run, 0), random)
                })
            });
            for child in Vec::from_iter(children) {
                let status = process::status_of(child);
                assert!(status == 0 || status == libc::SIGKILL, "status {status:#x}");
            }
        }
        "crashes" => runs.for_each(|run| {
            process::wait_for(process::fork(|| {
                let client = host::client(&url);
                log(&client, run);
                std::mem::forget(client);
                true
            }));
        }),
        "bulk" => runs.for_each(|_| {
            process::wait_for(process::fork(|| {
                let client = host::client(&url);
                (0..BULK_RECORDS).for_each(|_| client.log(Severity::Info, [b'x'; 10_000]).unwrap());
                std::mem::forget(client);
                true
            }));
        }),
        "evicting" => process::wait_for(process::fork(|| {
            let client = host::client(&url);
            wait::until("the earlier runs are known", || client.stats().sender.adoption_done);
            (0..1_400).for_each(|_| client.log(Severity::Info, [b'x'; 10_000]).unwrap());
            wait::until("the rings are empty", || client.stats().bytes_in >= 14_000_000);
            std::mem::forget(client);
            true
        })),
        "jobs" => {
            let client = CLIENT.get_or_init(|| host::client(&url));
            log(client, 0);
            for run in runs.skip(1) {
                process::wait_for(process::fork(|| {
                    log(client, run);
                    true
                }));
                // The pace of 50 jobs a second.
                std::thread::sleep(Duration::from_millis(20));
            }
        }
        "quiet" => drop(CLIENT.set(host::client(&url))),
        "late" => {
            log(CLIENT.get_or_init(|| host::client(&url)), runs.start);
            assert!(LATE.set((counters, runs.start)).is_ok());
        }
        unknown => panic!("unknown kind {unknown}"),
    }
}

/// Logs for up to 100 ms, and ends in one of five ways.
fn log_then_exit(client: &Client, mut logger: PayloadLogger<'_>, mut random: Random) -> bool {
    for _ in 0..[0, 0, 1, 10][random.below(4) as usize] {
        (0..random.below(30)).for_each(|_| logger.log(client).unwrap());
        std::thread::sleep(Duration::from_millis(10));
    }
    logger.log(client).unwrap();
    match random.below(5) {
        0 => std::process::exit(0),
        1 => panic!("{}", Command::new("true").exec()),
        // SAFETY: ends the process at once.
        2 => _ = unsafe { libc::raise(libc::SIGKILL) },
        3 => drop(client.clone().close(Duration::from_millis(20))),
        _leaves_by_exit => {}
    }
    true
}

static CLIENT: OnceLock<Client> = OnceLock::new();
static LATE: OnceLock<(SharedCounters, u32)> = OnceLock::new();

/// An application's destructor, which runs after the exit flush.
#[used]
#[unsafe(link_section = ".fini_array")]
static DESTRUCTOR: extern "C" fn() = log_in_a_destructor;
/// One that runs even after the library's own destructor.
#[used]
#[unsafe(link_section = ".fini_array.00099")]
static LAST_DESTRUCTOR: extern "C" fn() = log_after_finalization;

extern "C" fn log_in_a_destructor() {
    if let Some((client, (counters, run))) = CLIENT.get().zip(LATE.get()) {
        PayloadLogger::new(counters, *run, 1).log(client).unwrap();
    }
}

extern "C" fn log_after_finalization() {
    if let Some((client, (counters, run))) = CLIENT.get().zip(LATE.get()) {
        PayloadLogger::new(counters, *run, 2).log(client).unwrap();
    }
}
