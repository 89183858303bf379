//! A real OpenSearch node (tests/peers/setup.sh).

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use serde_json::Value;

use crate::support::peers::peer_dir;
use crate::support::wait;

/// A start can take over a minute while other tests run Kafka brokers.
const START_TIMEOUT: Duration = Duration::from_secs(240);

/// A node of OpenSearch; killed when dropped.
pub struct Node {
    pub address: SocketAddr,
    process: Child,
}

impl Node {
    /// Starts a node with its data in `dir`.
    pub fn start(address: SocketAddr, dir: &Path) -> Self {
        let libraries = peer_dir("opensearch").join("opensearch/libs/*");
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/peers/OpenSearchNode.java");
        let (ip, port) = (address.ip().to_string(), address.port().to_string());
        let mut command = Command::new("java");
        command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
        command.args(["-Xmx256m", "-cp"]).arg(libraries).arg(source).args([ip, port]).arg(dir);
        let log_path = dir.join("node.log");
        let log = File::create(&log_path).unwrap();
        let process = command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
        let mut node = Self { address, process };
        wait::within(START_TIMEOUT, "the node answers", || {
            if let Some(status) = node.process.try_wait().unwrap() {
                panic!("the node has ended with {status}: {:?}", fs::read_to_string(&log_path));
            }
            TcpStream::connect(address).is_ok() && node.ask("GET /", "")["version"].is_object()
        });
        node
    }

    pub fn ask(&self, request: &str, body: &str) -> Value {
        let mut socket = TcpStream::connect(self.address).unwrap();
        let length = body.len();
        let kind = "Content-Type: application/json";
        let head = format!("{request} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{kind}\r\n");
        write!(socket, "{head}Content-Length: {length}\r\n\r\n{body}").unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).unwrap();
        serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap_or_default()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ended = (self.process.kill(), self.process.wait());
    }
}
