//! A mock of the Kubernetes API server, whose requests the test answers one by one.

use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

use crate::support::certificates::{self, Authority};
use crate::support::wait;

pub struct ApiServer {
    listener: TcpListener,
    tls: Arc<ServerConfig>,
}

impl ApiServer {
    /// Listens on `ip`, and writes a service account's files to `credentials`.
    #[allow(deprecated, reason = "it is independent of our provider")]
    pub fn start(ip: IpAddr, credentials: &Path) -> Self {
        let authority = Authority::new("cluster");
        certificates::write(&credentials.join("ca.crt"), &authority.pem());
        certificates::write(&credentials.join("token"), "first\n");
        let issued = authority.issue(&ip.to_string());
        let chain = vec![CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap()];
        let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ServerConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        let tls = builder.with_no_client_auth().with_single_cert(chain, key);
        let listener = TcpListener::bind((ip, 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        Self { listener, tls: Arc::new(tls.unwrap()) }
    }

    pub fn address(&self) -> SocketAddr {
        self.listener.local_addr().unwrap()
    }

    /// Waits for the next request, whose head must contain `expected`.
    pub fn request(&self, expected: &str) -> Exchange {
        let mut accepted = None;
        wait::until(expected, || {
            accepted = self.listener.accept().ok();
            accepted.is_some()
        });
        let (socket, _) = accepted.unwrap();
        socket.set_nonblocking(false).unwrap();
        socket.set_read_timeout(Some(wait::TIMEOUT)).unwrap();
        let mut stream = StreamOwned::new(ServerConnection::new(self.tls.clone()).unwrap(), socket);
        let lines = BufReader::new(&mut stream).lines().map(Result::unwrap);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
        assert!(head.starts_with("GET /api/v1/pods?fieldSelector=spec.nodeName%3Dnode-1"));
        assert!(head.contains(expected), "{head}");
        Exchange(stream)
    }

    /// Answers a list with `pods`, and returns the watch that follows.
    pub fn list_and_watch(&self, pods: &[Value]) -> Exchange {
        self.list_at_and_watch("0", pods)
    }

    /// Does so for a list that asks for the resource `version`.
    pub fn list_at_and_watch(&self, version: &str, pods: &[Value]) -> Exchange {
        self.request(&format!("node-1&resourceVersion={version} ")).list(pods);
        self.request("watch=true&allowWatchBookmarks=true&resourceVersion=7 ").respond(200)
    }

    /// Waits for a list of the pods that have not finished.
    pub fn request_unfinished(&self) -> Exchange {
        self.request("node-1%2Cstatus.phase%21%3DSucceeded%2Cstatus.phase%21%3DFailed&")
    }
}

pub struct Exchange(StreamOwned<ServerConnection, TcpStream>);

impl Exchange {
    pub fn respond(mut self, status: u16) -> Self {
        self.write(&format!("HTTP/1.1 {status} Status\r\nTransfer-Encoding: chunked\r\n\r\n"));
        self
    }

    pub fn list(self, pods: &[Value]) {
        let mut list = self.respond(200);
        let items = (!pods.is_empty()).then_some(pods);
        list.send(&json!({"metadata": {"resourceVersion": "7"}, "items": items}).to_string());
        list.end();
    }

    pub fn throttle(mut self, seconds: u64) {
        self.write(&format!("HTTP/1.1 429 Status\r\nRetry-After: {seconds}\r\n\r\n"));
    }

    /// Sends an event in two chunks, as a proxy may.
    pub fn event(&mut self, kind: &str, object: &Value) {
        let line = format!("{}\n", json!({"type": kind, "object": object}));
        let (first, second) = line.split_at(line.len() / 2);
        self.send(first);
        self.send(second);
    }

    pub fn send(&mut self, chunk: &str) {
        self.write(&format!("{:x}\r\n{chunk}\r\n", chunk.len()));
    }

    pub fn end(mut self) {
        self.send("");
    }

    fn write(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).unwrap();
        self.0.flush().unwrap();
    }
}
