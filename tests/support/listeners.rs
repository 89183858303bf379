//! A sidecar with a configuration file and a metrics endpoint.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use crate::support::sidecar::Host;
use crate::support::{http_get, reserved_address, wait};

/// The metrics endpoint of a running sidecar.
pub struct Metrics(pub SocketAddr);

impl Host {
    /// Starts the sidecar with `config` and waits until every source has tried to start.
    pub fn start_configured(&mut self, config: &str) -> Metrics {
        let (path, address) = (self.env.file("sidecar.toml"), reserved_address());
        fs::write(&path, config).unwrap();
        self.start(&["--config", path.to_str().unwrap(), "--metrics", &address.to_string()]);
        wait::until("the sidecar has started", || TcpStream::connect(address).is_ok());
        Metrics(address)
    }

    /// Starts the sidecar with one listener of this kind and its further `keys`.
    pub fn with_listener(kind: &str, keys: &str) -> (Self, SocketAddr, Metrics) {
        let (mut host, address) = (Self::new(), reserved_address());
        let metrics = host.start_configured(&format!("[[{kind}]]\nlisten = '{address}'\n{keys}"));
        (host, address, metrics)
    }
}

impl Metrics {
    /// The sum of the samples whose name or labels contain `part`.
    pub fn sum(&self, part: &str) -> usize {
        let text = http_get(self.0, "/metrics", "*/*").unwrap();
        let samples = text.lines().filter(|line| !line.starts_with('#') && line.contains(part));
        samples.map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap()).sum()
    }

    /// The response of `/ready` if it is 503.
    pub fn unready(&self) -> Option<String> {
        let (mut socket, mut response) = (TcpStream::connect(self.0).unwrap(), String::new());
        socket.write_all(b"GET /ready HTTP/1.0\r\n\r\n").unwrap();
        socket.read_to_string(&mut response).unwrap();
        response.starts_with("HTTP/1.0 503").then_some(response)
    }
}
