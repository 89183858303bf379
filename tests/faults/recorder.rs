//! The flight recorder, killed while it overwrites its buffers and while it ships them.

use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Stdio};

use logdrive::Client;
use logdrive::internals::sys::faults::Point;

use crate::row::Row;
use crate::support::oracle::Tally;
use crate::support::site::Site;
use crate::support::wait;
use crate::support::witness::Witness;

const THREADS: usize = 2;
const URL: &str = "RECORDER_URL";
const WITNESS: &str = "RECORDER_WITNESS";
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
    let witness = Witness::open(std::env::var(WITNESS).unwrap().as_ref());
    let client = Client::open(&url).unwrap();
    std::thread::scope(|scope| {
        for thread in (0..THREADS).filter(|_| every > 0) {
            let (client, witness) = (&client, &witness);
            scope.spawn(move || {
                for number in 0_u64.. {
                    logdrive::debug!(client, "{} {} {}", thread, number, padding(number).as_str());
                    witness.store(thread, number + 1);
                    if (number + 1) % every == 0 {
                        client.error("failed");
                    }
                }
            });
        }
    });
    client.close(wait::PATIENCE).unwrap();
}

struct Run {
    site: Site,
    url: String,
    witness: Witness,
}

impl Run {
    fn new() -> Self {
        let site = Site::new();
        let (log, rings) = (site.memory_file("app.log"), site.ring_dir());
        let options = "level=info&recorder=debug&linger=1ms&batch.records_max=100&warnings=false";
        let url = format!("file://{}?ring.dir={}&{options}", log.display(), rings.display());
        Self { witness: Witness::create(&site.memory_file("witness"), THREADS), site, url }
    }

    fn start(&self, error_every: u64, crash_at: Option<String>) -> Child {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["recorder::child_process", "--exact", "--nocapture"]).stdout(Stdio::null());
        command.env(URL, &self.url).env(WITNESS, self.site.memory_file("witness"));
        command.env(ERROR_EVERY, error_every.to_string());
        command.envs(crash_at.map(|at| ("LOGDRIVE_CRASH_AT", at))).spawn().unwrap()
    }

    /// Recovers the rest. Each thread's last records must be there, and one report of the crash.
    fn judge(self, pid: u32) -> Tally {
        self.site.drain(&self.url);
        let text = std::fs::read_to_string(self.site.memory_file("app.log")).unwrap();
        let (mut tally, mut seen) = (Tally::default(), BTreeSet::new());
        for line in text.lines().filter(|line| line.contains(" DEBUG ")) {
            let words = Vec::from_iter(line.split(' '));
            let (thread, number) = (words[2].parse::<usize>().unwrap(), words[3].parse().unwrap());
            let is_marked = words[5].starts_with("flight_recorder=");
            tally.garbage += u64::from(words[4] != padding(number) || !is_marked);
            tally.phantoms += u64::from(number > self.witness.read(thread));
            tally.duplicates += u64::from(!seen.insert((thread, number)));
        }
        for (thread, end) in self.witness.read_all().into_iter().enumerate() {
            let last = end.saturating_sub(KEPT_MIN)..end;
            tally.missing +=
                last.filter(|number| !seen.contains(&(thread, *number))).count() as u64;
        }
        let reports = Vec::from_iter(text.lines().filter(|line| line.contains(" FATAL ")));
        assert!(
            reports.len() == 1 && reports[0].ends_with(&format!("crashed_pid={pid}")),
            "{reports:?}"
        );
        self.site.assert_no_slots(&self.site.ring_dir());
        Tally { delivered: seen.len() as u64, ..tally }
    }
}

#[test]
fn killed_during_an_overwrite() {
    let row = Row::begin("39", "flight recorder killed while it overwrites", 8, 2_000);
    let mut tally = Tally::default();
    for number in 0..row.runs() {
        let (run, records) = (Run::new(), 2_000 + row.random(number).below(5_000));
        let mut child = run.start(u64::MAX, None);
        wait::until("the buffers wrap", || run.witness.read_all().iter().all(|it| *it > records));
        child.kill().and_then(|()| child.wait()).unwrap();
        tally += run.judge(child.id());
        row.complete(1);
    }
    row.finish("the last records of each thread", &tally);
}

#[test]
fn killed_during_a_dump_and_again_during_recovery() {
    const POINTS: [Point; 3] = [Point::GroupCopied, Point::GroupCommitted, Point::RingsReleased];
    let row = Row::begin("40", "flight recorder killed while it ships", 6, 1_000);
    let mut tally = Tally::default();
    for number in 0..row.runs() {
        let (run, mut random) = (Run::new(), row.random(number));
        let point = POINTS[number as usize % POINTS.len()].name();
        let mut child = run.start(1_000, Some(format!("{point}:{}", 2 + random.below(8))));
        assert_eq!(child.wait().unwrap().signal(), Some(9));
        // It may finish before it reaches the point.
        let crash_at = format!("{}:{}", Point::GroupCommitted.name(), 1 + random.below(4));
        run.start(0, Some(crash_at)).wait().unwrap();
        tally += run.judge(child.id());
        row.complete(1);
    }
    row.finish("none twice", &tally);
}
