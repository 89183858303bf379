//! A real search server (tests/peers/setup.sh), and requests to it.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command};
use std::time::Duration;

use serde_json::Value;

use crate::support::peers::peer_dir;
use crate::support::{REPOSITORY, wait};

/// A start can take over a minute while other tests run Kafka brokers.
const START_TIMEOUT: Duration = Duration::from_secs(240);

/// A server's process; killed when dropped.
pub struct Node {
    pub address: SocketAddr,
    process: Child,
}

impl Node {
    /// Starts a node of OpenSearch with its data in `dir`.
    pub fn start(address: SocketAddr, dir: &Path) -> Self {
        let libraries = peer_dir("opensearch").join("opensearch/libs/*");
        let source = Path::new(REPOSITORY).join("tests/peers/OpenSearchNode.java");
        let (ip, port) = (address.ip().to_string(), address.port().to_string());
        let mut command = java();
        command.args(["-Xmx256m", "-cp"]).arg(libraries).arg(source).args([ip, port]).arg(dir);
        Self::launch(command, address, dir, |node| node.ask("GET /", "")["version"].is_object())
    }

    /// Runs `command` with its log in `dir`, and waits until it listens and `is_ready`.
    pub fn launch(
        mut command: Command,
        address: SocketAddr,
        dir: &Path,
        is_ready: impl Fn(&Self) -> bool,
    ) -> Self {
        let log_path = dir.join("node.log");
        let log = File::create(&log_path).unwrap();
        let process = command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap();
        let mut node = Self { address, process };
        wait::within(START_TIMEOUT, "the node answers", || {
            if let Some(status) = node.process.try_wait().unwrap() {
                panic!("the node has ended with {status}: {:?}", fs::read_to_string(&log_path));
            }
            TcpStream::connect(address).is_ok() && is_ready(&node)
        });
        node
    }

    pub fn ask(&self, request: &str, body: &str) -> Value {
        let mut socket = TcpStream::connect(self.address).unwrap();
        let length = body.len();
        let kind = "Content-Type: application/json";
        let head = format!("{request} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{kind}\r\n");
        write!(socket, "{head}Content-Length: {length}\r\n\r\n{body}").unwrap();
        let mut answer = Vec::new();
        socket.read_to_end(&mut answer).unwrap();

        let (head, body) = split_at_text(&answer, "\r\n\r\n");
        let is_chunked = head.to_ascii_lowercase().contains("transfer-encoding: chunked");
        let body = if is_chunked { join_chunks(body) } else { body.to_vec() };
        serde_json::from_slice(&body).unwrap_or_default()
    }
}

/// Returns a command for a JVM that starts with little CPU time.
pub fn java() -> Command {
    let mut command = Command::new("java");
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
    command
}

/// Returns the text before the first `separator`, and the bytes after it.
fn split_at_text<'a>(bytes: &'a [u8], separator: &str) -> (&'a str, &'a [u8]) {
    let at = bytes.windows(separator.len()).position(|it| it == separator.as_bytes()).unwrap();
    (str::from_utf8(&bytes[..at]).unwrap(), &bytes[at + separator.len()..])
}

fn join_chunks(mut body: &[u8]) -> Vec<u8> {
    let mut joined = Vec::new();
    while !body.is_empty() {
        let (size, rest) = split_at_text(body, "\r\n");
        let (chunk, rest) = rest.split_at(usize::from_str_radix(size, 16).unwrap());
        joined.extend_from_slice(chunk);
        body = &rest["\r\n".len()..];
    }
    joined
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ended = (self.process.kill(), self.process.wait());
    }
}
