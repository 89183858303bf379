//! A logging application in a separate process, so that tests can kill it.
//!
//! The test binary re-executes itself to run only `application::child_process`, with its settings
//! in the environment. Payloads are a function of (run, thread, sequence). A [`SharedCounters`]
//! file holds each thread's count of accepted records, and survives the kill.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use logdrive::{Client, Code, Config, Severity};

use crate::support::counters::SharedCounters;
use crate::support::oracle::Accepted;
use crate::support::payload::Payloads;
use crate::support::wait;

pub const THREADS: usize = 4;

const RUN: &str = "APPLICATION_RUN";
const URL: &str = "APPLICATION_URL";
const COUNTERS: &str = "APPLICATION_COUNTERS";
const RECORDS: &str = "APPLICATION_RECORDS_PER_THREAD";
/// The variable for the close deadline in seconds, for tests that leave records to be recovered.
pub const CLOSE_SECONDS: &str = "APPLICATION_CLOSE_SECONDS";
/// The variable for a second topic, which gets a short record with every hundredth one of each
/// thread.
pub const SIDE_TOPIC: &str = "APPLICATION_SIDE_TOPIC";
/// The counter slot that counts records refused because the buffers were full.
const REFUSED_SLOT: usize = THREADS;
/// The counter slot that the test sets to make the application stop logging and close.
const STOP_SLOT: usize = THREADS + 1;
/// The counter slot for the number of adopted records delivered, written after closing.
const ADOPTED_SLOT: usize = THREADS + 2;
/// The slot that counts panics in any thread, caught or not, however the process ends.
const PANICS_SLOT: usize = THREADS + 3;
/// The slot that the test sets to make the threads fill in [`BLOCKED_SLOTS`].
const NOTE_BLOCKED_SLOT: usize = THREADS + 4;
/// The first of one slot per thread: the last record that a full spool refused, counted from 1.
const BLOCKED_SLOTS: usize = THREADS + 5;
/// The slot that the test sets to make the application stop logging, without closing.
const PAUSE_SLOT: usize = BLOCKED_SLOTS + THREADS;
const SLOTS: usize = PAUSE_SLOT + 1;

/// A running application; killed when dropped.
pub struct Application {
    child: Child,
    run: u32,
    counters: SharedCounters,
}

impl Application {
    /// Starts an application that logs to `url` until it is killed, or logs `records` per thread
    /// and closes.
    pub fn start(run: u32, url: &str, counters: &Path, records: Option<u64>) -> Self {
        Self::start_with(run, url, counters, records, &[])
    }

    /// Like [`Application::start`], with additional environment variables.
    pub fn start_with(
        run: u32,
        url: &str,
        path: &Path,
        records: Option<u64>,
        environment: &[(&str, &str)],
    ) -> Self {
        // The file does not exist on the first run.
        let _removed = std::fs::remove_file(path);
        let counters = SharedCounters::create(path, SLOTS);
        let mut command = Command::new(std::env::current_exe().unwrap());
        command
            .args(["application::child_process", "--exact", "--nocapture"])
            .stdout(Stdio::null());
        command.env(RUN, run.to_string()).env(URL, url).env(COUNTERS, path);
        command.env(RECORDS, records.unwrap_or(u64::MAX).to_string());
        command.envs(environment.iter().copied());
        Self { child: command.spawn().unwrap(), run, counters }
    }

    /// Returns the number of records accepted so far.
    pub fn accepted(&self) -> u64 {
        (0..THREADS).map(|thread| self.counters.read(thread)).sum()
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Waits for the process to exit, and returns the signal that ended it, if any.
    pub fn ended_by_signal(&mut self) -> Option<i32> {
        use std::os::unix::process::ExitStatusExt;
        self.child.wait().unwrap().signal()
    }

    /// Reads the number in the line `name: value` of the process's `file` in /proc.
    #[allow(dead_code, reason = "each test binary uses its part")]
    pub fn proc_value(&self, file: &str, name: &str) -> u64 {
        let text = std::fs::read_to_string(format!("/proc/{}/{file}", self.child.id())).unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        line.unwrap().split_whitespace().next().unwrap().parse().unwrap()
    }

    /// Counts the threads whose names start with `prefix`.
    #[allow(dead_code, reason = "each test binary uses its part")]
    pub fn count_threads(&self, prefix: &str) -> usize {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
        let names = tasks.flatten().flat_map(|it| std::fs::read_to_string(it.path().join("comm")));
        names.filter(|name| name.starts_with(prefix)).count()
    }

    /// Makes the application log nothing more until it is stopped.
    #[allow(dead_code, reason = "each test binary uses its part")]
    pub fn pause(&self) {
        self.counters.store(PAUSE_SLOT, 1);
    }

    /// Waits until `count` records were accepted.
    pub fn wait_for(&mut self, count: u64) {
        wait::until("the application logs", || {
            assert!(self.is_running(), "the application has ended");
            self.accepted() >= count
        });
    }

    /// Waits until the spool is full, and the current record of every thread has been refused.
    pub fn wait_until_blocked(&mut self) {
        self.counters.store(NOTE_BLOCKED_SLOT, 1);
        wait::until("a full spool blocks every thread", || {
            assert!(self.is_running(), "the application has ended");
            let read = |slot| self.counters.read(slot);
            (0..THREADS).all(|thread| read(BLOCKED_SLOTS + thread) > read(thread))
        });
    }

    /// Sends SIGKILL and returns the accepted records.
    pub fn kill(self) -> Accepted {
        self.kill_and_count().0
    }

    /// Like [`Application::kill`], and also returns the number of refused records.
    pub fn kill_and_count(mut self) -> (Accepted, u64) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        (self.accepted_records(true), self.counters.read(REFUSED_SLOT))
    }

    /// Makes the application close and exit, and returns the accepted records.
    pub fn stop(self) -> Accepted {
        self.ask_to_stop();
        self.finish()
    }

    /// Asks the application to stop logging, close and exit.
    pub fn ask_to_stop(&self) {
        self.counters.store(STOP_SLOT, 1);
    }

    /// Waits for a successful exit, and returns the accepted records.
    pub fn finish(self) -> Accepted {
        self.finish_and_count().0
    }

    /// Like [`Application::finish`], and also returns the number of adopted records delivered.
    pub fn finish_and_count(mut self) -> (Accepted, u64) {
        wait::until("the application ends", || !self.is_running());
        assert!(self.child.wait().unwrap().success());
        (self.accepted_records(false), self.counters.read(ADOPTED_SLOT))
    }

    pub fn signal(&self, name: &str) {
        crate::support::process::signal(self.child.id(), name);
    }

    fn accepted_records(&self, may_have_uncounted: bool) -> Accepted {
        assert_eq!(self.counters.read(PANICS_SLOT), 0, "panics in the application");
        let mut by_thread = self.counters.read_all();
        by_thread.truncate(THREADS);
        Accepted { run: self.run, by_thread, may_have_uncounted }
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        // Both calls fail if the process has already exited.
        let _killed = self.child.kill();
        let _reaped = self.child.wait();
    }
}

/// The application's main function. It does nothing unless its variables are set.
#[allow(dead_code, reason = "each test binary uses its part")]
pub fn run() {
    run_with(&[]);
}

/// Like [`run`], with `options` in addition to those of the URL.
pub fn run_with(options: &[(&str, &str)]) {
    let Ok(run) = std::env::var(RUN) else { return };
    let run = run.parse().unwrap();
    let records: u64 = std::env::var(RECORDS).unwrap().parse().unwrap();
    let path = std::env::var_os(COUNTERS).unwrap();
    let counters = SharedCounters::open(Path::new(&path));
    count_panics(SharedCounters::open(Path::new(&path)));
    let mut config = Config::from_url(&std::env::var(URL).unwrap()).unwrap();
    for (key, value) in options {
        config.set(key, value).unwrap();
    }
    if let Some(value) = crate::support::test_env::poll_wake() {
        config.set("poll.wake", &value).unwrap();
    }
    let client = Client::start(&config).unwrap();
    std::thread::scope(|scope| {
        for thread in 0..THREADS {
            let (client, counters) = (&client, &counters);
            scope.spawn(move || log_all(client, counters, run, thread, records));
        }
    });
    let close_seconds = std::env::var(CLOSE_SECONDS).map(|text| text.parse().unwrap());
    let deadline =
        close_seconds.as_ref().map_or(wait::TIMEOUT, |seconds| Duration::from_secs(*seconds));
    let stats = match client.close(deadline) {
        Err(error) if close_seconds.is_ok() && error.code() == Code::DeadlineExceeded => return,
        closed => closed.unwrap(),
    };
    assert_eq!((stats.panics, stats.malformed), (0, 0), "{stats:?}");
    counters.store(ADOPTED_SLOT, stats.sender.adopted_delivered);
}

/// Counts panics in the shared file. The library catches those of its threads, and its own count is
/// lost if the process exits early.
fn count_panics(counters: SharedCounters) {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        counters.add(PANICS_SLOT, 1);
        print(panic);
    }));
}

/// Returns whether the spool has caused a refusal. Rings also fill while the batcher is preempted.
fn is_spool_full(client: &Client, refusal: Code) -> bool {
    refusal == Code::SpoolFull || client.stats().spool_full > 0
}

fn log_all(client: &Client, counters: &SharedCounters, run: u32, thread: usize, records: u64) {
    let mut texts = Payloads::new(run, thread as u16);
    let side = std::env::var(SIDE_TOPIC).ok().map(|topic| client.stream(&topic).unwrap());
    for sequence in 0..records {
        if counters.read(PAUSE_SLOT) != 0 {
            wait::until("the test stops the application", || counters.read(STOP_SLOT) != 0);
        }
        if counters.read(STOP_SLOT) != 0 {
            return;
        }
        let text = texts.text(sequence);
        loop {
            match client.log(Severity::Info, text) {
                Ok(()) => break,
                Err(code @ (Code::RingFull | Code::SpoolFull)) => {
                    counters.add(REFUSED_SLOT, 1);
                    if counters.read(NOTE_BLOCKED_SLOT) != 0 && is_spool_full(client, code) {
                        counters.store(BLOCKED_SLOTS + thread, sequence + 1);
                    }
                }
                Err(Code::Starting) => std::thread::yield_now(),
                Err(code) => panic!("{code}"),
            }
        }
        counters.store(thread, sequence + 1);
        if let Some(side) = side.as_ref().filter(|_| sequence % 100 == 0) {
            // Only accepted records get a number, and those are checked for gaps.
            let _refused = side.log(Severity::Info, "side");
        }
    }
}
