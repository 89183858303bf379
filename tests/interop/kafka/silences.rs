//! Real lines reach Apache Kafka exactly once through silences, changing rates
//! and kills.

use std::fs;
use std::io::{BufRead, BufReader, Lines, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use logdrive::{Client, Severity};

use crate::kafka::chaos::{DEADLINE, wait_until};
use crate::kafka::peers::{LONG_SESSION, Peer, consume};
use crate::support::scale::scaled;
use crate::support::test_env::{TestEnv, assert_same_lines};
use crate::support::{lines, wait};

const URL: &str = "SILENCES_URL";
const DIR: &str = "SILENCES_DIR";
/// A batcher that polls wakes at least five times in this period.
const SLEEP: Duration = Duration::from_millis(600);
/// The period of a paced application's calls.
const TICK: Duration = Duration::from_millis(10);

/// A process that logs lines on request. It is killed when dropped.
struct Application {
    child: Child,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Application {
    fn start(url: &str, dir: &Path) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "kafka::silences::child_process", "--nocapture"]);
        command.env(URL, url).env(DIR, dir);

        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let answers = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, answers }
    }

    /// Returns once `count` lines are accepted, from the one with the index `next` on.
    fn log(&mut self, severity: &str, next: &mut usize, count: usize) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{severity} {next} {count}").unwrap();
        assert!(self.answers.any(|line| line.unwrap().ends_with("logged")));
        *next += count;
    }

    /// Logs `rate` lines a second for several lingers, or more slowly on a busy machine.
    fn log_steadily(&mut self, next: &mut usize, rate: usize) {
        for _ in 0..40 {
            self.log("info", next, rate * TICK.as_millis() as usize / 1000);
            std::thread::sleep(TICK);
        }
    }

    fn await_sleep(&self) {
        wait::within(DEADLINE, "the batcher stops polling", || {
            let before = self.batcher_wake_ups();
            std::thread::sleep(SLEEP);
            before.is_some() && self.batcher_wake_ups() == before
        });
    }

    fn batcher_wake_ups(&self) -> Option<u64> {
        let tasks = fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
        let mut statuses = tasks.flat_map(|it| fs::read_to_string(it?.path().join("status")));
        let status = statuses.find(|status| status.contains("logdrive-batch"))?;

        let count = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
        count?.trim().parse().ok()
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

fn all_lines(dir: &Path) -> Vec<Vec<u8>> {
    let files = lines::files(dir);
    files.iter().flat_map(|file| lines::lines_of(&fs::read(file).unwrap())).collect()
}

/// Returns a broker, and the URL of its topic.
fn start_broker(env: &TestEnv, partitions: u32) -> (Peer, String) {
    let mut kafka = Peer::kafka("kafka-4", 1, &[LONG_SESSION]);
    kafka.execute(&format!("create silences {partitions} 1"));
    let url = format!(
        "kafka://{}/silences?name=silences&ring.full=block&ring.full_deadline=60s\
         &ring.dir={}",
        kafka.bootstrap,
        env.ring_dir().display()
    );
    (kafka, url)
}

#[test]
fn a_client_that_sleeps_delivers_each_line_once() {
    let env = TestEnv::new();
    let (kafka, url) = start_broker(&env, 1);
    let lines = all_lines(env.disk());
    let runs = scaled(3, 12) as usize;
    let burst = lines.len() / runs / 2;

    let mut next = 0;
    for run in 0..runs {
        let mut application = Application::start(&url, env.disk());
        application.log("info", &mut next, burst);
        application.await_sleep();

        application.log(if run % 2 == 0 { "info" } else { "error" }, &mut next, 1);
        wait_until(|| consume(&kafka.bootstrap, "silences").len() >= next);
        application.await_sleep();

        // The kill follows at once, and finds the lines in the rings, the spool and the network.
        application.log("info", &mut next, burst - 1);
    }

    recover_and_check(&kafka, &url, &lines, next);
}

#[test]
fn a_client_whose_rate_changes_delivers_each_line_once() {
    let env = TestEnv::new();
    let (mut kafka, url) = start_broker(&env, 6);
    let mut rates = [100, 10_000, 50_000, 1000];

    let mut next = 0;
    for run in 0..scaled(4, 12) {
        // Every other run leaves a backlog of all sizes of batches, some of them in flight.
        let has_outage = run % 2 == 1;
        let mut application = Application::start(&url, env.disk());
        application.log_steadily(&mut next, 10_000);
        if has_outage {
            kafka.execute("freeze 1");
        }
        for rate in rates {
            application.log_steadily(&mut next, rate);
        }

        // Each run is killed at another rate.
        drop(application);
        rates.rotate_left(1);
        if has_outage {
            kafka.execute("thaw 1");
        }
    }

    recover_and_check(&kafka, &url, &all_lines(env.disk()), next);
}

/// Checks that the topic gets exactly `count` records, which go through `lines` in a cycle.
fn recover_and_check(kafka: &Peer, url: &str, lines: &[Vec<u8>], count: usize) {
    let client = Client::open(url).unwrap();
    wait_until(|| client.adoption_done() && client.stats().sender.stored == 0);
    client.close(DEADLINE).unwrap();

    let consumed = consume(&kafka.bootstrap, "silences");
    let mut found = Vec::from_iter(consumed.into_iter().map(|record| record.value));
    let mut expected = Vec::from_iter(lines.iter().cycle().take(count).cloned());
    // A run's lines may overtake those that it recovers.
    found.sort();
    expected.sort();
    assert_same_lines(&found, &expected);
}

/// Not a test: the application that is killed. Without its variables it does nothing.
#[test]
fn child_process() {
    let Ok(url) = std::env::var(URL) else { return };
    let lines = all_lines(Path::new(&std::env::var(DIR).unwrap()));
    let client = Client::open(&url).unwrap();

    for request in std::io::stdin().lines() {
        let request = request.unwrap();
        let words = Vec::from_iter(request.split(' '));
        let severity: Severity = words[0].parse().unwrap();
        let first: usize = words[1].parse().unwrap();
        let count: usize = words[2].parse().unwrap();

        for index in first..first + count {
            client.log(severity, &lines[index % lines.len()]).unwrap();
        }
        println!("logged");
    }
}
