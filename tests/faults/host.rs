//! Custom host applications. The test binary re-executes itself to run one test, with its arguments
//! in the environment, and is killed if it hangs.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use logdrive::{Client, Code, Config, Severity};

use crate::support::counters::SharedCounters;
use crate::support::oracle::Accepted;
use crate::support::payload::Payloads;

const URL: &str = "FAULTS_HOST_URL";
const COUNTERS: &str = "FAULTS_HOST_COUNTERS";
const SEED: &str = "FAULTS_HOST_SEED";
const KIND: &str = "FAULTS_HOST_KIND";
/// The variable that overrides [`seconds_max`].
pub const SECONDS_MAX: &str = "FAULTS_HOST_SECONDS_MAX";

/// The maximum number of threads in a run, each with one counter slot.
pub const THREADS_MAX: usize = 8;

/// The arguments of a host process.
pub struct HostArgs {
    pub url: String,
    pub counters: SharedCounters,
    pub seed: u64,
    /// A test-specific mode.
    pub kind: String,
}

/// Returns the command that runs the test at path `test` as a host.
pub fn command(test: &str, url: &str, counters: &Path, seed: u64, kind: &str) -> Command {
    let mut command = Command::new("timeout");
    let seconds = seconds_max().to_string();
    command.args(["--signal=KILL", &seconds]).arg(std::env::current_exe().unwrap());
    command.args([test, "--exact", "--nocapture", "--test-threads=1"]);
    command.env(URL, url).env(COUNTERS, counters).env(KIND, kind).env(SEED, seed.to_string());
    command.stdout(Stdio::null());
    command
}

/// Returns the time after which a host counts as hung. It is generous enough for a busy machine.
pub fn seconds_max() -> u32 {
    std::env::var(SECONDS_MAX).map_or(600, |seconds| seconds.parse().unwrap())
}

/// Runs a host, and asserts that its exit code is `expected`.
pub fn run(mut command: Command, expected: i32) -> Output {
    let output = command.stderr(Stdio::piped()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(expected), "{:?}: {text}", output.status);
    output
}

/// Returns this process's arguments, or `None` if it is not a host.
pub fn args() -> Option<HostArgs> {
    Some(HostArgs {
        url: std::env::var(URL).ok()?,
        counters: SharedCounters::open(&PathBuf::from(std::env::var_os(COUNTERS)?)),
        seed: std::env::var(SEED).ok()?.parse().ok()?,
        kind: std::env::var(KIND).ok()?,
    })
}

/// Opens a client for `url`.
pub fn client(url: &str) -> Client {
    Client::start(&Config::from_url(url).unwrap()).unwrap()
}

/// Logs the payloads of one thread, and counts those that are accepted.
pub struct PayloadLogger<'a> {
    counters: &'a SharedCounters,
    slot: usize,
    texts: Payloads,
    sequence: u64,
}

impl<'a> PayloadLogger<'a> {
    pub fn new(counters: &'a SharedCounters, run: u32, thread: u16) -> Self {
        let slot = run as usize * THREADS_MAX + thread as usize;
        Self { counters, slot, texts: Payloads::new(run, thread), sequence: 0 }
    }

    /// Logs the next record, every second one as a statement. Retries while the buffers are full or
    /// the client is starting, and returns any other error.
    pub fn log(&mut self, client: &Client) -> Result<(), Code> {
        let text = str::from_utf8(self.texts.text(self.sequence)).unwrap();
        let (begin, end) = text.split_at(text.len() / 2);
        loop {
            let logged = match self.sequence % 2 {
                0 => client.log(Severity::Info, text),
                _ => logdrive::log!(client, Severity::Info, "{}{end}", begin, end = end),
            };
            match logged {
                Ok(()) => break,
                Err(Code::RingFull | Code::SpoolFull | Code::Starting) => std::thread::yield_now(),
                Err(code) => return Err(code),
            }
        }
        self.sequence += 1;
        self.counters.store(self.slot, self.sequence);
        Ok(())
    }
}

/// Returns the accepted records of runs `0..runs`.
pub fn accepted_records(
    counters: &SharedCounters,
    runs: u32,
    may_have_uncounted: bool,
) -> Vec<Accepted> {
    let by_thread = |run: u32| {
        let first = run as usize * THREADS_MAX;
        (first..first + THREADS_MAX).map(|slot| counters.read(slot)).collect()
    };
    (0..runs).map(|run| Accepted { run, by_thread: by_thread(run), may_have_uncounted }).collect()
}
