//! Measures one throughput run: threads log records of a fixed size, and the run ends when all
//! records are acknowledged.

use std::fmt;
use std::net::SocketAddr;
use std::process::Command;
use std::str::FromStr;
use std::time::{Duration, Instant};

use logdrive::{Client, Config, Severity};

use super::{corpus, cpu_seconds, private_mib};

/// A timeout that is much longer than any normal run, so that a stuck run fails with a message.
const DEADLINE: Duration = Duration::from_secs(60);

/// The workload and client settings of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct Load {
    /// The length of each message in bytes.
    pub bytes: usize,
    /// The name of the compression codec, such as `lz4` or `none`.
    pub codec: String,
    /// The number of threads that log.
    pub threads: usize,
    /// The number of threads that compress batches.
    pub workers: usize,
    /// The total number of records across all threads.
    pub records: usize,
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bytes, codec, threads, workers, records } = self;
        write!(f, "{bytes} {codec} {threads} {workers} {records}")
    }
}

impl FromStr for Load {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split(' ');
        let mut next = || words.next().ok_or(format!("{text:?} has five words"));
        let number = |text: &str| text.parse().map_err(|_| format!("{text:?} is no number"));
        Ok(Self {
            bytes: number(next()?)?,
            codec: next()?.to_owned(),
            threads: number(next()?)?,
            workers: number(next()?)?,
            records: number(next()?)?,
        })
    }
}

/// The time and resources that a run used.
#[derive(Clone, Debug, Default)]
pub struct Used {
    /// The time from the first log call to the last acknowledgement.
    pub seconds: f64,
    /// The user and system CPU time of the client's process during the run.
    pub cpu_seconds: f64,
    /// The resident memory of the process just after the last log call, excluding the corpus, arena
    /// and spool.
    pub memory_mib: f64,
    /// The compression ratio: message bytes divided by bytes on the wire. It is 0 if not measured.
    pub ratio: f64,
}

impl Used {
    /// Prints the measurements as one line, which [`Used::from_child`] parses in the parent
    /// process.
    pub fn print(&self) {
        let Self { seconds, cpu_seconds, memory_mib, ratio } = self;
        println!("used {seconds} {cpu_seconds} {memory_mib} {ratio}");
    }

    /// Runs `command` and parses the measurements that it prints.
    pub fn from_child(command: &mut Command) -> Self {
        let output = command.output().expect("a run can be started");
        let text = String::from_utf8_lossy(&output.stdout);
        let line = text.lines().find_map(|line| line.strip_prefix("used "));
        let line = line.unwrap_or_else(|| {
            panic!("a run failed: {text}{}", String::from_utf8_lossy(&output.stderr))
        });
        let numbers: Vec<f64> = line.split(' ').filter_map(|word| word.parse().ok()).collect();
        let [seconds, cpu_seconds, memory_mib, ratio] = numbers[..] else {
            panic!("a run printed {line:?}")
        };
        Self { seconds, cpu_seconds, memory_mib, ratio }
    }
}

/// Calls `log` once per record, spread over `load.threads` threads, and then calls `finish`.
/// Returns the time and resources that this took.
///
/// `log` receives a message and must block until the producer has accepted it.
fn measure(load: &Load, log: impl Fn(&[u8]) + Sync, finish: impl FnOnce()) -> Used {
    let corpus = corpus(load.bytes);
    let lines = corpus.len() / load.bytes;
    let cpu_before = cpu_seconds("self");
    #[allow(clippy::disallowed_methods, reason = "a benchmark reads the clock by its nature")]
    let start = Instant::now();
    std::thread::scope(|scope| {
        for thread in 0..load.threads {
            let (corpus, log) = (&corpus, &log);
            let first = lines * thread / load.threads;
            let count = load.records / load.threads;
            let work = move || {
                let (front, back) = corpus.split_at(first * load.bytes);
                let lines = back.chunks_exact(load.bytes).chain(front.chunks_exact(load.bytes));
                lines.cycle().take(count).for_each(log);
            };
            let started = std::thread::Builder::new().spawn_scoped(scope, work);
            drop(started.expect("a thread can be started"));
        }
    });
    let memory_mib = private_mib() - corpus.len() as f64 / f64::from(1 << 20);
    finish();
    Used {
        seconds: start.elapsed().as_secs_f64(),
        cpu_seconds: cpu_seconds("self") - cpu_before,
        memory_mib,
        ratio: 0.0,
    }
}

/// Opens a client for `load` and delivers one warm-up record, so that the client is connected and
/// its background threads are running. `extra` holds more URL options, each starting with `&`.
fn client(load: &Load, address: SocketAddr, extra: &str) -> Client {
    let url = format!(
        "receivers://{address}/bench?codec={}&workers={}&name=bench-{}&ring.full=block&\
         ring.full_deadline=60s&spool.full=block{extra}",
        load.codec,
        load.workers,
        std::process::id()
    );
    let config = Config::from_url(&url).expect("the URL is right");
    let client = Client::start(&config).expect("the client opens");
    client.log(Severity::Info, "warm").expect("the ring is empty");
    client.flush(DEADLINE).expect("the receiver answers");
    client
}

/// Sends `load` to the receiver at `address`. Panics if a record is not acknowledged.
pub fn run(load: &Load, address: SocketAddr, extra: &str) -> Used {
    let client = client(load, address, extra);
    let used = measure(
        load,
        |line| client.log(Severity::Info, line).expect("a full ring waits"),
        || client.flush(DEADLINE).expect("everything is acknowledged in time"),
    );
    let stats = client.stats();
    let expected = (load.records / load.threads * load.threads + 1) as u64;
    assert_eq!(stats.sender.delivered, expected, "{stats}");
    let closed = client.close(DEADLINE);
    assert!(closed.is_ok(), "everything was acknowledged, so closing is quick");
    Used { ratio: stats.bytes_in as f64 / stats.sender.bytes_wire.max(1) as f64, ..used }
}
