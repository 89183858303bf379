//! Runs the `console` blocks of a page, and compares what the commands print with the page.

use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::support;

/// The server's address in the manual. The test replaces it with one of its own.
const ADDRESS: &str = "127.0.0.1:9092";

/// The shapes of text that differs between runs: an instance ID, a time in nanoseconds, a date and
/// a time of day. `9` stands for a digit, and `f` for a hexadecimal one.
const VARYING: [&str; 5] = [
    "ffffffffffffffffffffffffffffffff",
    "9999999999999999999",
    "9999-99-99",
    "99:99:99.999",
    "99:99:99",
];

/// Returns the contents of the page's fenced blocks in `language`.
pub fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let fenced = page.split("```").skip(1).step_by(2);
    fenced.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n')).collect()
}

/// Asserts that `printed` is the text that the page shows, apart from times and IDs. In `shown`,
/// `...` stands for any text in a line, or on a line of its own for any number of lines.
pub fn assert_shown(printed: &str, shown: &str) {
    let printed_lines = Vec::from_iter(printed.lines().map(masked));
    let shown_lines = Vec::from_iter(shown.lines().map(masked));
    assert!(matches(&printed_lines, &shown_lines), "printed:\n{printed}\nthe page shows:\n{shown}");
}

fn matches(printed: &[String], shown: &[String]) -> bool {
    let Some((pattern, later)) = shown.split_first() else { return printed.is_empty() };
    if pattern == "..." {
        return (0..=printed.len()).any(|skipped| matches(&printed[skipped..], later));
    }
    let Some((line, rest)) = printed.split_first() else { return false };
    matches_line(line, pattern) && matches(rest, later)
}

/// Each `...` in `pattern` stands for any text.
fn matches_line(line: &str, pattern: &str) -> bool {
    let Some((start, later)) = pattern.split_once("...") else { return line == pattern };
    let Some(rest) = line.strip_prefix(start.trim_end()) else { return false };
    (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|rest| matches_line(rest, later))
}

/// Replaces each varying part of `line` with its shape.
fn masked(line: &str) -> String {
    let fits = |(byte, shape): (&u8, u8)| match shape {
        b'9' => byte.is_ascii_digit(),
        b'f' => byte.is_ascii_hexdigit(),
        _ => *byte == shape,
    };
    let mut bytes = line.as_bytes().to_vec();
    for shape in VARYING {
        for start in 0..=bytes.len() {
            let Some(part) = bytes.get_mut(start..start + shape.len()) else { break };
            if part.iter().zip(shape.bytes()).all(fits) {
                part.copy_from_slice(shape.as_bytes());
            }
        }
    }
    String::from_utf8(bytes).unwrap()
}

/// The state of a reader's terminal: its directory, its variables and one background job.
pub struct Terminal {
    dir: TempDir,
    rings: TempDir,
    address: String,
    assignments: String,
    job: Option<Child>,
}

impl Terminal {
    pub fn new() -> Self {
        // No other process uses this loopback address, so the port stays free.
        let [_, high, middle, low] = std::process::id().to_be_bytes();
        let listener = TcpListener::bind((Ipv4Addr::new(127, 64 | high, middle, low), 0)).unwrap();
        Self {
            dir: TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap(),
            rings: TempDir::new_in("/dev/shm").unwrap(),
            address: listener.local_addr().unwrap().to_string(),
            assignments: String::new(),
            job: None,
        }
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Saves a file in the terminal's directory, and returns its path.
    pub fn save(&self, name: &str, text: &str) -> PathBuf {
        let path = self.dir().join(name);
        std::fs::write(&path, text).unwrap();
        path
    }

    /// Runs each command of a `console` block, and checks its output.
    pub fn replay(&mut self, block: &str) {
        let block = format!("\n{}", block.replace(ADDRESS, &self.address));
        for step in block.split("\n$ ").skip(1) {
            let (command, shown) = step.split_once('\n').unwrap_or((step, ""));
            println!("$ {command}");
            assert_shown(&self.enter(command), shown);
        }
    }

    /// Runs a command, and returns its standard output and standard error.
    pub fn enter(&mut self, command: &str) -> String {
        if command.split(' ').next().is_some_and(|word| word.contains('=')) {
            self.assignments.push_str(&format!("{command}\n"));
            return String::new();
        }
        if command == "kill %1" {
            assert!(self.job.is_some(), "no job is running");
            self.kill_job();
            return String::new();
        }
        match command.strip_suffix('&') {
            Some(command) => self.start_job(command),
            None => support::succeed(&mut self.shell(&format!("{command} 2>&1"))),
        }
    }

    /// Starts a command in the background, and returns its first line.
    fn start_job(&mut self, command: &str) -> String {
        assert!(self.job.is_none(), "a job is running");
        let job = self.shell(&format!("exec {command}")).stdout(Stdio::piped()).spawn();
        let job = self.job.insert(job.unwrap());
        let mut line = String::new();
        BufReader::new(job.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        line
    }

    fn kill_job(&mut self) {
        if let Some(mut job) = self.job.take() {
            job.kill().unwrap();
            job.wait().unwrap();
        }
    }

    fn shell(&self, command: &str) -> Command {
        let setup = r#"cd "$1"; PATH=$2:$PATH"#;
        let mut shell = Command::new("bash");
        shell.args(["-c", &format!("{setup}\n{}{command}", self.assignments), "bash"]);
        shell.arg(self.dir()).arg(support::tool().parent().unwrap());
        shell.env("LOGDRIVE_RING_DIR", self.rings.path().join("rings"));
        shell
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.kill_job();
    }
}
