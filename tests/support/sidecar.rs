//! A sidecar process and the receiver that it delivers to.

use std::io::Write;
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

    /// Appends a line to a container's log. `pod` is its directory: `NAMESPACE_NAME_UID`.
    pub fn write_pod_log(&self, pod: &str, text: &str) {
        let dir = self.log("pods").join(pod).join("app");
        std::fs::create_dir_all(&dir).unwrap();
        let file = std::fs::File::options().append(true).create(true).open(dir.join("0.log"));
        let line = format!("2026-01-01T00:00:00.0Z stdout F {text}\n");
        file.unwrap().write_all(line.as_bytes()).unwrap();
    }

    /// Has `pod` log `text`, and returns the attributes with which that arrives.
    pub fn pod_attributes(&self, pod: &str, text: &str) -> serde_json::Value {
        self.write_pod_log(pod, text);
        self.record(text)["attributes"].clone()
    }

    /// Has `pod` log until a line arrives with this attribute.
    pub fn await_pod_attribute(&self, pod: &str, name: &str, value: &str) {
        let mut count = 0;
        wait::until(&format!("{pod} has {name}={value}"), || {
            count += 1;
            self.pod_attributes(pod, &format!("{pod} {value} {count}"))[name] == value
        });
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
