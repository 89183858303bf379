//! The two destinations. The verifier gets only their URL, and other software counts their records.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::process::Command;

use crate::kafka::peers::{Peer, consume};
use crate::support::peers::python;
use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, certificates, reserved_address};

/// Prints the values in the receivers' segments with kafka-python.
const PRINT_VALUES: &str = "
import pathlib, sys
from kafka.record import MemoryRecords
for directory in sys.argv[1:]:
    for path in pathlib.Path(directory).glob('*/*.log'):
        batches = MemoryRecords(path.read_bytes())
        while batch := batches.next_batch():
            for record in batch:
                print(record.value.decode())
";

pub trait Servers {
    /// Returns a URL that has at least one option.
    fn writer_url(&self) -> String;
    fn reader_url(&self) -> String;
    fn kill(&mut self);
    fn restart(&mut self);
    fn stored(&self) -> HashSet<String>;
}

pub struct Receivers {
    env: TestEnv,
    addresses: [SocketAddr; 3],
    running: Vec<ReceiverProcess>,
}

impl Receivers {
    pub fn start() -> Self {
        let env = TestEnv::new();
        certificates::write(&env.file("readers"), "verifier:secret\n");
        certificates::write(&env.file("password"), "secret");

        let addresses = [(); 3].map(|()| reserved_address());
        let mut receivers = Self { env, addresses, running: Vec::new() };
        receivers.restart();
        receivers
    }
}

impl Servers for Receivers {
    fn writer_url(&self) -> String {
        let hosts = self.addresses.map(|address| address.to_string()).join(",");
        format!("receivers://{hosts}/app?codec=none")
    }

    fn reader_url(&self) -> String {
        let login = "sasl.mechanism=plain&sasl.insecure_cleartext=true&sasl.username=verifier";
        let password = self.env.file("password");
        format!("{}&{login}&sasl.password_file={}", self.writer_url(), password.display())
    }

    fn kill(&mut self) {
        for receiver in self.running.drain(..) {
            receiver.kill();
        }
    }

    fn restart(&mut self) {
        let readers = self.env.file("readers");
        let flags = ["--sasl-readers", readers.to_str().unwrap()];
        for (index, address) in self.addresses.into_iter().enumerate() {
            let dir = self.env.receiver_dir(index);
            self.running.push(ReceiverProcess::start_at(address, &dir, &flags));
        }
    }

    fn stored(&self) -> HashSet<String> {
        let dirs = [0, 1, 2].map(|index| self.env.receiver_dir(index));
        let output = Command::new(python()).args(["-c", PRINT_VALUES]).args(dirs).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
    }
}

pub struct Kafka(Peer);

impl Kafka {
    pub fn start() -> Self {
        let mut peer = Peer::kafka("kafka-4", 1, &["broker.session.timeout.ms=20000"]);
        peer.execute("create app 3 1");
        peer.execute("create marks 2 1");
        Self(peer)
    }
}

impl Servers for Kafka {
    fn writer_url(&self) -> String {
        format!("kafka://{}/app?watermarks.topic=marks", self.0.bootstrap)
    }

    fn reader_url(&self) -> String {
        self.writer_url()
    }

    fn kill(&mut self) {
        self.0.execute("kill 1");
    }

    fn restart(&mut self) {
        self.0.execute("start 1");
        self.0.execute("await app 1");
    }

    fn stored(&self) -> HashSet<String> {
        let records = consume(&self.0.bootstrap, "app").into_iter();
        records.map(|record| String::from_utf8(record.value).unwrap()).collect()
    }
}
