//! Shared benchmark helpers: a description of the machine, command-line options, test messages, a
//! receiver process, and CPU and memory measurements.
//!
//! Throughput benchmarks perform each run in a child process, so that its memory use and CPU time
//! do not affect the next run. The child is the same executable, and its first argument selects
//! that mode.

#![allow(dead_code, reason = "each bench uses a part of it")]

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

pub mod link;
pub mod shipping;

/// The size of the corpus: much larger than any codec's window, but smaller than the last-level
/// cache.
const CORPUS_BYTES: usize = 16 << 20;
/// `USER_HZ`, the unit of CPU time in `/proc/<pid>/stat`. It is 100 on all supported targets.
const TICKS_PER_SECOND: f64 = 100.0;

/// Returns the CPU model, core count, kernel, compiler and load average as a line to print above a
/// table of results.
pub fn machine() -> String {
    let first_line = |path: &str, start: &str| {
        let text = fs::read_to_string(path).unwrap_or_default();
        let line = text.lines().find(|line| line.starts_with(start)).unwrap_or_default();
        line.trim_start_matches(start).trim_start_matches(['\t', ' ', ':']).to_owned()
    };
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let model = first_line("/proc/cpuinfo", "model name");
    let kernel = first_line("/proc/sys/kernel/osrelease", "");
    let rustc = Command::new("rustc").arg("--version").output();
    let rustc = rustc.map_or_else(|_| "rustc unknown".into(), |out| out.stdout);
    let rustc = String::from_utf8_lossy(&rustc).trim().to_owned();
    let load = first_line("/proc/loadavg", "");
    format!("{model}, {cores} cores, Linux {kernel}, {rustc}; load average {load}")
}

/// Command-line options of the form `--name value` or `--flag`. The `--bench` flag that Cargo adds
/// is ignored.
pub struct Options {
    given: Vec<(String, String)>,
}

impl Options {
    /// Parses the command line. If an option is not in `known`, prints the known options and exits.
    pub fn read(known: &[&str]) -> Self {
        let mut given = Vec::new();
        let mut words = std::env::args().skip(1).filter(|word| word != "--bench").peekable();
        while let Some(word) = words.next() {
            let name = word.trim_start_matches("--").to_owned();
            if !known.contains(&name.as_str()) {
                eprintln!("unknown option {word}: use --{}", known.join(", --"));
                std::process::exit(2);
            }
            let value = words.next_if(|next| !next.starts_with("--")).unwrap_or_default();
            given.push((name, value));
        }
        Self { given }
    }

    /// Returns the value of the option `name`, which is empty for a flag, or `None` if the option
    /// was not given.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.given.iter().rev().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns whether the option `name` was given.
    pub fn has(&self, name: &str) -> bool {
        self.value(name).is_some()
    }

    /// Parses the option `name` as a comma-separated list, or `default` if the option was not
    /// given.
    pub fn list<T: std::str::FromStr>(&self, name: &str, default: &str) -> Vec<T> {
        let text = self.value(name).unwrap_or(default);
        let parse =
            |part: &str| part.parse().unwrap_or_else(|_| panic!("--{name} {text}: {part}?"));
        text.split(',').map(parse).collect()
    }
}

/// Returns about 16 MiB of messages, each exactly `line_bytes` long, without separators.
///
/// The text comes from the log files in `$LOGHUB`, in order, or is synthetic if there are none. A
/// long line is truncated and a short one is joined with the following lines, so every message
/// starts at the start of a line. The files hold 3.5 MB, so cycling through them adds no repetition
/// within LZ4's 64 KiB window.
pub fn corpus(line_bytes: usize) -> Vec<u8> {
    let folder = std::env::var_os("LOGHUB");
    let mut text = Vec::new();
    let mut paths: Vec<PathBuf> = folder
        .and_then(|folder| fs::read_dir(folder).ok())
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .collect();
    paths.sort();
    paths.iter().for_each(|path| text.extend(fs::read(path).unwrap_or_default()));
    if text.is_empty() {
        eprintln!("the loghub files are not there (set LOGHUB): made-up lines instead");
        text = (0..60_000).flat_map(|number| made_up_line(number).into_bytes()).collect();
    }
    let mut corpus = Vec::with_capacity(CORPUS_BYTES + line_bytes);
    let mut record = Vec::new();
    let lines = text.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
    for line in lines.cycle() {
        record.extend_from_slice(line);
        if record.len() < line_bytes {
            record.push(b' ');
            continue;
        }
        corpus.extend_from_slice(&record[..line_bytes]);
        record.clear();
        if corpus.len() >= CORPUS_BYTES {
            break;
        }
    }
    corpus
}

fn made_up_line(number: u64) -> String {
    let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
    format!(
        "2026-11-20 11:{:02}:{:02} INFO dfs.DataNode$PacketResponder: Received block blk_{mixed} \
         of size {number} from /10.250.{}.{}\n",
        number / 60 % 60,
        number % 60,
        mixed % 256,
        mixed / 256 % 256
    )
}

/// Returns the `logdrive` command: the prebuilt one in `$BIN`, or else the one that Cargo has built
/// with this benchmark.
pub fn command() -> Command {
    Command::new(std::env::var_os("BIN").unwrap_or(env!("CARGO_BIN_EXE_logdrive").into()))
}

/// A receiver that runs in a child process and stores its files on tmpfs, if available. Dropping
/// this value kills the process and deletes the files.
pub struct Receiver {
    child: Child,
    dir: PathBuf,
    /// The address that the receiver listens on.
    pub address: SocketAddr,
}

/// The totals of a receiver process over its lifetime.
pub struct Received {
    /// The number of records that the receiver stored.
    pub records: u64,
    /// User and system CPU time, in seconds.
    pub cpu_seconds: f64,
}

impl Receiver {
    /// Starts `command` with the arguments of `logdrive receive` and waits until it listens.
    pub fn start(mut command: Command, validate: &str) -> Self {
        let root = if fs::exists("/dev/shm").unwrap_or(false) { "/dev/shm" } else { "/tmp" };
        let dir = PathBuf::from(format!("{root}/logdrive-bench-{}", std::process::id()));
        let mut child = command
            .args(["receive", "--listen", "127.0.0.1:0", "--validate", validate, "--dir"])
            .arg(&dir)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the receiver can be started");
        let mut line = String::new();
        let out = child.stdout.as_mut().expect("it was piped");
        BufReader::new(out).read_line(&mut line).expect("its output can be read");
        let address = line.trim().strip_prefix("listening on ").and_then(|text| text.parse().ok());
        let address = address.unwrap_or_else(|| panic!("the receiver said {line:?}"));
        Self { child, dir, address }
    }

    /// Stops the receiver with SIGTERM and returns its totals.
    pub fn stop(mut self) -> Received {
        let cpu_seconds = cpu_seconds(&self.child.id().to_string());
        let id = self.child.id().to_string();
        let told = Command::new("kill").args(["-TERM", &id]).status();
        assert!(told.is_ok_and(|status| status.success()), "the receiver is still there");
        let mut text = String::new();
        let err = self.child.stderr.as_mut().expect("it was piped");
        err.read_to_string(&mut text).expect("its summary can be read");
        let number = text.strip_prefix("received ").and_then(|rest| rest.split(' ').next());
        let records = number.and_then(|number| number.parse().ok());
        let records = records.unwrap_or_else(|| panic!("the receiver said {text:?}"));
        Received { records, cpu_seconds }
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        // Ignore errors: the process may already have exited, and the directory may not exist.
        let _ended = self.child.kill();
        let _reaped = self.child.wait();
        let _removed = fs::remove_dir_all(&self.dir);
    }
}

/// Returns the user and system CPU time of `process` (a PID or `self`) in seconds, with a
/// resolution of 10 ms. Threads that have exited are included.
pub fn cpu_seconds(process: &str) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    // The process name may contain any character, so count fields from its closing parenthesis:
    // utime and stime are the 12th and 13th after it.
    let behind_name = stat.rsplit(')').next().unwrap_or_default();
    let words = behind_name.split_whitespace().skip(11).take(2);
    words.filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / TICKS_PER_SECOND
}

/// Returns the resident memory of this process in MiB, excluding shared memory. Arenas and spool
/// segments on tmpfs count as shared memory.
pub fn private_mib() -> f64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kib = |name: &str| {
        let line = status.lines().find(|line| line.starts_with(name)).unwrap_or_default();
        line.split_whitespace().nth(1).and_then(|kib| kib.parse::<f64>().ok()).unwrap_or(0.0)
    };
    (kib("RssAnon:") + kib("RssFile:")) / 1024.0
}

/// Sorts `values` in place and returns their median, or NaN if there are none.
pub fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
