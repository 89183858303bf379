//! `logdrive run`. Its work as process 1 is tested in containers, by `tests/deployment`.

#![cfg(target_os = "linux")]

mod console;
mod filters;
mod kills;
mod records;
mod service;
mod signals;
mod transparency;

use std::fs;
use std::net::SocketAddr;
use std::process::{Child, Command, ExitStatus, Output, Stdio};

use serde_json::Value;

use crate::support::test_env::{self, TestEnv};
use crate::support::{ReceiverProcess, reserved_address, wait};

const LOGDRIVE: &str = env!("CARGO_BIN_EXE_logdrive");

/// A receiver, and a working directory for programs that send to it.
struct Host {
    env: TestEnv,
    address: SocketAddr,
    receiver: Option<ReceiverProcess>,
}

impl Host {
    fn new() -> Self {
        let mut host = Self::in_outage();
        host.start_receiver();
        host
    }

    fn in_outage() -> Self {
        Self { env: TestEnv::new(), address: reserved_address(), receiver: None }
    }

    fn start_receiver(&mut self) {
        let dir = self.env.receiver_dir(0);
        self.receiver = Some(ReceiverProcess::start_at(self.address, &dir, &[]));
    }

    /// Starts `program` with default signal dispositions, and with only the test's variables.
    fn command(&self, program: &str) -> Command {
        let mut command = Command::new("env");
        command.args(["--default-signal", program]).current_dir(self.env.disk()).env_clear();
        command.env("PATH", std::env::var_os("PATH").unwrap()).env("LOGDRIVE", LOGDRIVE);
        command.env("LOGDRIVE_URL", self.env.url(&[self.address], "close.deadline=1m"));
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs a shell's `script` under `logdrive run`.
    fn wrapped(&self, flags: &[&str], script: &str) -> Command {
        let mut command = self.command("--");
        command.args([LOGDRIVE, "run"]).args(flags).args(["--", "sh", "-c", script]);
        command
    }

    fn run(&self, flags: &[&str], script: &str) -> Output {
        self.wrapped(flags, script).output().unwrap()
    }

    /// Waits until a script has written a line to the file `name`, and returns it.
    fn line_in(&self, name: &str) -> String {
        let read = || fs::read_to_string(self.env.file(name)).unwrap_or_default();
        wait::until(name, || read().ends_with('\n'));
        read().trim_end().to_owned()
    }

    fn records(&self) -> Vec<Value> {
        let json = test_env::cat(&[self.env.receiver_dir(0)], &["--format", "json"]);
        text(&json).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    fn messages(&self) -> Vec<String> {
        self.records().iter().map(|record| field(record, "value").to_owned()).collect()
    }

    fn last_record(&self) -> Value {
        self.records().pop().unwrap()
    }

    fn verdict(&self) -> String {
        let (_, json) =
            test_env::run("verify", &[self.env.receiver_dir(0)], &["--strict", "--json"]);
        field(&serde_json::from_slice(&json).unwrap(), "verdict").to_owned()
    }
}

/// Returns a field or an attribute, or an empty text if there is none.
fn field<'a>(record: &'a Value, name: &str) -> &'a str {
    record[name].as_str().or(record["attributes"][name].as_str()).unwrap_or_default()
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).unwrap()
}

/// Returns a field of `/proc/PID/stat`, counted from the state, or an empty text after its end.
fn stat(pid: &str, index: usize) -> String {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let fields = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
    fields.split(' ').nth(index).unwrap_or_default().to_owned()
}

fn await_exit(child: &mut Child) -> ExitStatus {
    wait::until("it has ended", || child.try_wait().unwrap().is_some());
    child.wait().unwrap()
}
