//! A sidecar process and the receiver that it delivers to.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, cat, reserved_address, wait};

/// A host with a receiver, and a sidecar when it is started.
pub struct Host {
    pub env: TestEnv,
    pub address: SocketAddr,
    pub receiver: Option<ReceiverProcess>,
    pub sidecar: Option<Child>,
}

impl Host {
    pub fn new() -> Self {
        let (env, address) = (TestEnv::new(), reserved_address());
        let mut host = Self { env, address, receiver: None, sidecar: None };
        host.start_receiver();
        host
    }

    pub fn start_receiver(&mut self) {
        let dir = self.env.receiver_dir(0);
        self.receiver = Some(ReceiverProcess::start_at(self.address, &dir, &[]));
    }

    pub fn url(&self) -> String {
        self.env.url_of_topic("logs", &[self.address], "")
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["sidecar", "--to", &self.url(), "--spool"]).arg(self.env.spool_dir());
        command.args(arguments);
        // The variable would override a configuration file.
        if !arguments.contains(&"--config") {
            command.env("LOGDRIVE_CLOSE_DEADLINE", "1m");
        }
        command
    }

    /// Starts a sidecar. Any previous one must have been killed.
    pub fn start(&mut self, arguments: &[&str]) {
        self.sidecar.take().into_iter().for_each(|mut killed| drop(killed.wait()));
        let started = self.command(arguments).stderr(Stdio::inherit()).spawn().unwrap();
        self.sidecar = Some(started);
    }

    pub fn signal(&self, signal: &str) {
        crate::support::process::signal(self.sidecar.as_ref().unwrap().id(), signal);
    }

    /// Stops the sidecar with SIGTERM and expects success.
    pub fn stop(&mut self) {
        crate::support::process::terminate(self.sidecar.as_ref().unwrap().id());
        assert!(self.sidecar.take().unwrap().wait().unwrap().success());
    }

    /// Returns the delivered records as JSON objects.
    pub fn records(&self) -> Vec<serde_json::Value> {
        let dir = self.env.receiver_dir(0);
        let lines = cat(&["--format", "json", dir.to_str().unwrap()]);
        lines.iter().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Waits for `count` records and returns the texts of all records.
    pub fn texts(&self, count: usize) -> Vec<String> {
        wait::until(&format!("{count} records arrive"), || self.records().len() >= count);
        let text = |record: &serde_json::Value| record["value"].as_str().unwrap().to_owned();
        self.records().iter().map(text).collect()
    }

    /// Waits for the record with this text and returns it.
    pub fn record(&self, text: &str) -> serde_json::Value {
        self.record_with("value", text)
    }

    pub fn record_with(&self, field: &str, text: &str) -> serde_json::Value {
        let find = || self.records().into_iter().find(|record| record[field] == text);
        wait::until(&format!("{text:?} arrives"), || find().is_some());
        find().unwrap()
    }

    pub fn log(&self, name: &str) -> PathBuf {
        let dir = self.env.file("logs");
        std::fs::create_dir_all(&dir).unwrap();
        dir.join(name)
    }

    pub fn pattern(&self) -> String {
        self.log("*.log").to_str().unwrap().to_owned()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Some(mut sidecar) = self.sidecar.take() {
            let _ended = (sidecar.kill(), sidecar.wait());
        }
    }
}
