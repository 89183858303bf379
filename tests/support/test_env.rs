//! Temporary directories and client configurations for one test, and helpers that read what
//! receivers stored.

use std::ffi::OsStr;
use std::fs;
use std::io::BufRead;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use logdrive::{Client, Config, Snapshot};
use tempfile::TempDir;

use crate::support::wait;

/// The temporary directories of one test. They are removed on drop.
pub struct TestEnv {
    memory: TempDir,
    disk: TempDir,
    ring_dir: PathBuf,
}

impl TestEnv {
    /// Puts rings and spools on a tmpfs if there is one, and receivers on disk.
    pub fn new() -> Self {
        let shared_memory = Path::new("/dev/shm");
        let memory = if shared_memory.is_dir() {
            TempDir::with_prefix_in("logdrive-test-", shared_memory)
        } else {
            TempDir::new()
        };
        let (memory, disk) = (memory.unwrap(), TempDir::new_in(env!("CARGO_TARGET_TMPDIR")));
        let ring_dir = memory.path().join("ring");
        Self { memory, disk: disk.unwrap(), ring_dir }
    }

    /// Like [`TestEnv::new`], with the rings in `ring_dir`.
    pub fn with_rings_in(ring_dir: PathBuf) -> Self {
        Self { ring_dir, ..Self::new() }
    }

    /// The directory of the rings, and of spools without a directory of their own.
    pub fn ring_dir(&self) -> PathBuf {
        self.ring_dir.clone()
    }

    /// A directory for spools on a disk.
    pub fn spool_dir(&self) -> PathBuf {
        self.disk.path().join("spool")
    }

    /// The directory of a receiver.
    pub fn receiver_dir(&self, number: usize) -> PathBuf {
        self.disk.path().join(format!("receiver-{number}"))
    }

    /// Returns the directory for test files on disk.
    pub fn disk(&self) -> &Path {
        self.disk.path()
    }

    /// Returns the path of a test file on disk.
    pub fn file(&self, name: &str) -> PathBuf {
        self.disk.path().join(name)
    }

    /// Returns the path of a test file on tmpfs, if there is one.
    pub fn memory_file(&self, name: &str) -> PathBuf {
        self.memory.path().join(name)
    }

    /// Returns a URL for `hosts` that uses the test's directories and short timeouts.
    pub fn url(&self, hosts: &[impl ToString], options: &str) -> String {
        self.url_with_scheme("receivers", hosts, options)
    }

    /// Like [`TestEnv::url`], with another scheme.
    pub fn url_with_scheme(&self, scheme: &str, hosts: &[impl ToString], options: &str) -> String {
        self.url_of(scheme, "lines", hosts, options)
    }

    /// Like [`TestEnv::url`], with another topic.
    pub fn url_of_topic(&self, topic: &str, hosts: &[impl ToString], options: &str) -> String {
        self.url_of("receivers", topic, hosts, options)
    }

    fn url_of(&self, scheme: &str, topic: &str, hosts: &[impl ToString], options: &str) -> String {
        let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
        let (hosts, ring) = (hosts.join(","), self.ring_dir());
        let (ring, amp) = (ring.display(), if options.is_empty() { "" } else { "&" });
        let quick = format!("ring.dir={ring}&backoff.min=5ms&backoff.max=200ms");
        // Tests send to these unreachable addresses in order to leave a spool for later adoption.
        let quick = format!("{quick}&adoption.former_hosts=127.0.0.1:1,127.0.0.1:9");
        let wake = poll_wake().map(|value| format!("&poll.wake={value}")).unwrap_or_default();
        format!("{scheme}://{hosts}/{topic}?{quick}{wake}{amp}{options}")
    }

    /// A client for `hosts`.
    pub fn client(&self, hosts: &[impl ToString], options: &str) -> Client {
        Client::start(&Config::from_url(&self.url(hosts, options)).unwrap()).unwrap()
    }

    /// Returns the slots of all client names below `root`.
    pub fn slots(&self, root: &Path) -> Vec<PathBuf> {
        slots_below(root)
    }

    /// Returns the slots in the ring directory and in `spool_dir`, and their contents.
    pub fn remaining_slots(&self, spool_dir: &Path) -> Vec<PathBuf> {
        let slots = [self.slots(&self.ring_dir()), self.slots(spool_dir)].concat();
        let inside = entries_below(slots.clone());
        [slots, inside].concat()
    }

    /// Fails if there is a slot below `root`, and lists its files.
    #[track_caller]
    pub fn assert_no_slots(&self, root: &Path) {
        let slots = self.slots(root);
        assert!(slots.is_empty(), "left behind: {slots:?} with {:?}", entries_below(slots.clone()));
    }

    /// Returns every file and directory below the ring and spool directories.
    pub fn remaining_files(&self) -> Vec<PathBuf> {
        entries_below(vec![self.ring_dir(), self.spool_dir()])
    }

    /// Opens a client for `url`, lets it deliver all orphaned spools, and closes it.
    pub fn drain(&self, url: &str) -> Snapshot {
        let client = Client::start(&Config::from_url(url).unwrap()).unwrap();
        wait::until("everything that was left is delivered", || {
            let sender = client.stats().sender;
            sender.adoption_done && sender.adopted_slots == 0 && sender.stored == 0
        });
        let stats = client.close(wait::TIMEOUT).unwrap();
        assert_eq!(stats.panics, 0, "panics during recovery: {stats:?}");
        stats
    }
}

/// Returns the slots of all client names below `root`, in both the current and the first release's
/// layout.
pub fn slots_below(root: &Path) -> Vec<PathBuf> {
    let below = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten().map(|e| e.path());
    let names = below(root.to_owned());
    let slots = names.flat_map(|name| below(name.join("@slots")).chain(below(name)));
    // Skip the `@` directories and the marker files of orphan scans.
    let is_other = |path: &Path| path.file_name().is_some_and(|name| name.as_bytes()[0] == b'@');
    slots.filter(|slot| !is_other(slot) && slot.is_dir()).collect()
}

/// Every file and directory below these directories.
fn entries_below(mut dirs: Vec<PathBuf>) -> Vec<PathBuf> {
    let mut found = Vec::new();
    while let Some(dir) = dirs.pop() {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        for path in entries.map(|entry| entry.path()) {
            dirs.extend(path.is_dir().then(|| path.clone()));
            found.push(path);
        }
    }
    found
}

/// Returns the total size of the files below `dir`.
pub fn bytes_below(dir: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    entries
        .flatten()
        .map(|entry| match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => bytes_below(&entry.path()),
            Ok(metadata) => metadata.len(),
            Err(_vanished) => 0,
        })
        .sum()
}

/// Returns the output of `logdrive cat` for these directories.
pub fn cat(dirs: &[PathBuf], arguments: &[&str]) -> Vec<u8> {
    let (code, out) = run("cat", dirs, arguments);
    assert_eq!(code, Some(0), "cat");
    out
}

/// The lines that `logdrive cat` prints of these directories.
pub fn cat_lines(dirs: &[PathBuf]) -> Vec<Vec<u8>> {
    let out = cat(dirs, &[]);
    assert!(out.is_empty() || out.ends_with(b"\n"), "the output ends with a newline");
    // Unlike the slice's own `split`, this one is fast without optimisation.
    BufRead::split(&out[..], b'\n').map(Result::unwrap).collect()
}

/// The number of reports of refused calls in these directories.
pub fn refusal_reports(dirs: &[PathBuf]) -> u64 {
    let json = String::from_utf8(cat(dirs, &["--format", "json"])).unwrap();
    json.matches("logdrive.refused").count() as u64
}

/// Fails unless `found` equals `expected`, and shows the first difference.
pub fn assert_same_lines(found: &[Vec<u8>], expected: &[Vec<u8>]) {
    let first = found.iter().zip(expected).position(|(found, expected)| found != expected);
    let Some(at) = first else { return assert_eq!(found.len(), expected.len(), "lines") };
    let show = |lines: &[Vec<u8>]| {
        let around = &lines[at.saturating_sub(1)..lines.len().min(at + 2)];
        around.iter().map(|line| line.escape_ascii().to_string()).collect::<Vec<_>>()
    };
    let (found_around, expected_around) = (show(found), show(expected));
    panic!(
        "{} lines, {} expected; at {at} {found_around:#?} instead of {expected_around:#?}",
        found.len(),
        expected.len()
    );
}

/// Fails unless `logdrive verify` finds records, and none that is corrupt or absent without a
/// report. Returns its JSON output.
pub fn verify(dirs: &[PathBuf]) -> String {
    let (code, out) = run("verify", dirs, &["--json"]);
    let text = String::from_utf8(out).unwrap();
    let has_verdict = |verdict: &&str| text.contains(&format!(r#""verdict":"{verdict}""#));
    let verdict = ["complete", "lost", "unknown"].into_iter().find(has_verdict);
    assert!(verdict.is_some() && code == verdict.map(verify_status), "verify says {text}");
    text
}

/// Returns the exit status of `logdrive verify` for a `verdict` of its JSON output.
pub fn verify_status(verdict: &str) -> i32 {
    match verdict {
        "complete" => 0,
        "lost" | "incomplete" => 1,
        "unknown" | "empty" => 3,
        _ => panic!("{verdict} is no verdict"),
    }
}

/// Runs a `logdrive` subcommand on `dirs`, and returns its exit code and standard output.
pub fn run(command: &str, dirs: &[PathBuf], arguments: &[&str]) -> (Option<i32>, Vec<u8>) {
    let output = Command::new(env!("CARGO_BIN_EXE_logdrive"))
        // `verify` would otherwise find the slots of other programs on this host.
        .envs((command == "verify").then_some(("LOGDRIVE_RING_DIR", "/nonexistent")))
        .arg(command)
        .args(dirs)
        .args(arguments.iter().map(OsStr::new))
        .output()
        .unwrap();
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    (output.status.code(), output.stdout)
}

/// Returns the value of `poll.wake` for this run of a suite. `Config::from_url` does not read it.
pub fn poll_wake() -> Option<String> {
    std::env::var("LOGDRIVE_POLL_WAKE").ok()
}
