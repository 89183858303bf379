//! A service in a container, whose rings end with it. It confirms each record that was accepted.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};

use logdrive::{Client, Severity};

use crate::support::test_env::TestEnv;
use crate::support::{process, wait};

const NAME: &str = "VERDICTS_SERVICE";
const FLUSH: &str = "flush";
const DONE: &str = "done";
/// The length of a record's random text, which makes it unique and keeps it from compressing.
const RANDOM_BYTES: usize = 4_000;

/// Not a test: for each line of its input, it flushes or logs that many records.
#[test]
fn child_process() {
    let Ok(name) = std::env::var(NAME) else { return };
    let client = Client::from_env().unwrap();
    for command in std::io::stdin().lines().map(Result::unwrap) {
        if command == FLUSH {
            client.flush(wait::TIMEOUT).unwrap();
        }
        for _ in 0..command.parse().unwrap_or(0) {
            let text = String::from_iter(
                std::iter::repeat_with(fastrand::alphanumeric).take(RANDOM_BYTES),
            );
            client.log(Severity::Info, format!("{name} {text}")).unwrap();
        }
        println!("{DONE}");
    }
}

pub struct Service {
    child: Child,
    output: BufReader<ChildStdout>,
    _files: TestEnv,
}

impl Service {
    pub fn start(name: &str, url: &str) -> Self {
        let files = TestEnv::new();
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "verdicts::service::child_process", "--nocapture"]);
        command.env(NAME, name).env("LOGDRIVE_NAME", name).env("LOGDRIVE_URL", url);
        command.env("LOGDRIVE_RING_DIR", files.ring_dir());
        if !url.contains("spool.dir") {
            command.env("LOGDRIVE_SPOOL_DIR", files.spool_dir());
        }

        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Self { child, output, _files: files }
    }

    pub fn log(&mut self, count: u64) {
        self.execute(&count.to_string());
    }

    pub fn deliver(&mut self, count: u64) {
        self.log(count);
        self.execute(FLUSH);
    }

    pub fn finish(mut self) {
        drop(self.child.stdin.take());
        assert!(self.child.wait().unwrap().success());
    }

    pub fn stop(mut self, signal: &str) {
        // Waiting would close the input, and so end the service normally.
        let _input = self.child.stdin.take();
        process::signal(self.child.id(), signal);
        assert_eq!(self.child.wait().unwrap().code(), None);
    }

    fn execute(&mut self, command: &str) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{command}").unwrap();
        assert!((&mut self.output).lines().any(|line| line.unwrap().ends_with(DONE)));
    }
}
