//! The flight recorder, killed while it overwrites its buffers and while it ships them.

use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Stdio};

use logdrive::Client;
use logdrive::internals::testing::sys::faults::Point;

use crate::row::Row;
use crate::support::counters::SharedCounters;
use crate::support::oracle::OutcomeCounts;
use crate::support::test_env::TestEnv;
use crate::support::wait;

const THREADS: usize = 2;
const URL: &str = "RECORDER_URL";
const COUNTERS: &str = "RECORDER_COUNTERS";
/// Each thread logs an error after so many records. With 0 it logs nothing, and only recovers.
const ERROR_EVERY: &str = "RECORDER_ERROR_EVERY";
/// The buffer holds at least this many of the records below.
const KEPT_MIN: u64 = 150;

/// Varies in length and content, so that parts of two records never form a third.
fn padding(number: u64) -> String {
    format!("{:x}", number.wrapping_mul(0x9e37_79b9)).repeat(1 + number as usize % 17)
}

/// Not a test: the child process of the tests below.
#[test]
fn child_process() {
    let Ok(url) = std::env::var(URL) else { return };
    let every: u64 = std::env::var(ERROR_EVERY).unwrap().parse().unwrap();
    let counters = SharedCounters::open(std::env::var(COUNTERS).unwrap().as_ref());
    let client = Client::open(&url).unwrap();
    std::thread::scope(|scope| {
        for thread in (0..THREADS).filter(|_| every > 0) {
            let (client, counters) = (&client, &counters);
            scope.spawn(move || {
                for number in 0..u64::MAX {
                    logdrive::debug!(client, "{} {} {}", thread, number, padding(number).as_str());
                    counters.store(thread, number + 1);
                    if (number + 1) % every == 0 {
                        client.error("failed");
                    }
                }
            });
        }
    });
    client.close(wait::TIMEOUT).unwrap();
}

struct Run {
    env: TestEnv,
    url: String,
    counters: SharedCounters,
}

impl Run {
    fn new() -> Self {
        let env = TestEnv::new();
        let (log, rings) = (env.memory_file("app.log"), env.ring_dir());
        let options = "level=info&recorder=debug&linger=1ms&batch.records_max=100&warnings=false";
        let url = format!("file://{}?ring.dir={}&{options}", log.display(), rings.display());
        Self { counters: SharedCounters::create(&env.memory_file("counters"), THREADS), env, url }
    }

    fn start(&self, error_every: u64, crash_at: Option<String>) -> Child {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["recorder::child_process", "--exact", "--nocapture"]).stdout(Stdio::null());
        command.env(URL, &self.url).env(COUNTERS, self.env.memory_file("counters"));
        command.env(ERROR_EVERY, error_every.to_string());
        command.envs(crash_at.map(|at| ("LOGDRIVE_CRASH_AT", at))).spawn().unwrap()
    }

    /// Recovers the rest. Each thread's last records must be there, and one report of the crash.
    fn check(self, pid: u32) -> OutcomeCounts {
        self.env.drain(&self.url);
        let text = std::fs::read_to_string(self.env.memory_file("app.log")).unwrap();
        let (mut counts, mut seen) = (OutcomeCounts::default(), BTreeSet::new());
        for line in text.lines().filter(|line| line.contains(" DEBUG ")) {
            let words = Vec::from_iter(line.split(' '));
            let (thread, number) = (words[2].parse::<usize>().unwrap(), words[3].parse().unwrap());
            let is_marked = words[5].starts_with("flight_recorder=");
            counts.corrupted += u64::from(words[4] != padding(number) || !is_marked);
            counts.phantoms += u64::from(number > self.counters.read(thread));
            counts.duplicates += u64::from(!seen.insert((thread, number)));
        }
        for (thread, end) in self.counters.read_all().into_iter().enumerate() {
            let last = end.saturating_sub(KEPT_MIN)..end;
            counts.missing +=
                last.filter(|number| !seen.contains(&(thread, *number))).count() as u64;
        }
        let reports =
            Vec::from_iter(text.lines().filter(|line| line.contains(" WARN logdrive: process ")));
        assert!(
            reports.len() == 1 && reports[0].ends_with(&format!("crashed_pid={pid}")),
            "{reports:?}"
        );
        self.env.assert_no_slots(&self.env.ring_dir());
        OutcomeCounts { delivered: seen.len() as u64, ..counts }
    }
}

#[test]
fn last_records_survive_a_kill_during_an_overwrite() {
    let row = Row::begin("39", "flight recorder killed while it overwrites", 8, 2_000);
    let mut counts = OutcomeCounts::default();
    for number in 0..row.runs() {
        let (run, records) = (Run::new(), 2_000 + row.random(number).below(5_000));
        let mut child = run.start(u64::MAX, None);
        wait::until("the buffers wrap", || run.counters.read_all().iter().all(|it| *it > records));
        child.kill().and_then(|()| child.wait()).unwrap();
        counts += run.check(child.id());
        row.complete(1);
    }
    row.finish("the last records of each thread", &counts);
}

#[test]
fn kills_during_dump_and_recovery_cause_no_duplicates() {
    const POINTS: [Point; 3] = [Point::GroupCopied, Point::GroupCommitted, Point::RingsReleased];
    let row =
        Row::begin_cases("40", "flight recorder killed while it ships", 6, 1_000, POINTS.len());
    let mut counts = OutcomeCounts::default();
    for number in 0..row.runs() {
        let (run, mut random) = (Run::new(), row.random(number));
        let point = POINTS[number as usize % POINTS.len()].name();
        let mut child = run.start(1_000, Some(format!("{point}:{}", 2 + random.below(8))));
        assert_eq!(child.wait().unwrap().signal(), Some(9));
        // It may finish before it reaches the point.
        let crash_at = format!("{}:{}", Point::GroupCommitted.name(), 1 + random.below(4));
        run.start(0, Some(crash_at)).wait().unwrap();
        counts += run.check(child.id());
        row.complete(1);
    }
    row.finish("none twice", &counts);
}
