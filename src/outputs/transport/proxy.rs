//! The client side of an HTTP CONNECT tunnel (RFC 9110, section 9.3.6).

use std::io::{self, IoSlice, Read};

use base64::prelude::{BASE64_STANDARD, Engine};
use mio::net::TcpStream;
use zeroize::Zeroizing;

use crate::outputs::transport::host::authority;
use crate::outputs::transport::nonblocking::{retry, send};

const RESPONSE_BYTES_MAX: usize = 16 << 10;
const HEADERS_MAX: usize = 100;

/// A CONNECT request in progress.
pub(crate) struct Tunnel {
    authority: String,
    request: Zeroizing<String>,
    written: usize,
    response: Vec<u8>,
}

impl Tunnel {
    /// Prepares a CONNECT request for `host` and `port`. `credentials` is the proxy's
    /// `user:password`.
    pub(crate) fn new(host: &str, port: u16, credentials: Option<&[u8]>) -> io::Result<Self> {
        // A broker's name comes from the cluster's metadata, unchecked.
        if !host.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(io::Error::other("the server's host name has invalid characters"));
        }

        let authority = authority(host, port);
        let start = format!("CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n");
        let request = match credentials.map(|pair| Zeroizing::new(BASE64_STANDARD.encode(pair))) {
            Some(proof) => [&start, "Proxy-Authorization: Basic ", &proof, "\r\n\r\n"].concat(),
            None => start + "\r\n",
        };
        Ok(Self { authority, request: Zeroizing::new(request), written: 0, response: Vec::new() })
    }

    /// Sends the CONNECT request and reads the response, as far as possible without blocking.
    /// Returns true once the tunnel is open.
    pub(super) fn open(&mut self, mut stream: &TcpStream) -> io::Result<bool> {
        while self.written < self.request.len() {
            let rest = [IoSlice::new(&self.request.as_bytes()[self.written..])];
            let Some(count) = retry(|| send(stream, &rest))? else { return Ok(false) };
            self.written += count;
        }

        // One byte at a time, because what follows the response belongs to the server.
        let mut byte = [0];
        loop {
            let Some(count) = retry(|| stream.read(&mut byte))? else { return Ok(false) };
            if count == 0 {
                return Err(self.failure("it closed the connection"));
            }

            let is_open = self.push(byte[0])?;
            if is_open {
                return Ok(true);
            }
        }
    }

    /// Adds `byte` to the proxy's response. Returns true if it completes a successful response, and
    /// fails if the response is invalid or a refusal.
    fn push(&mut self, byte: u8) -> io::Result<bool> {
        if self.response.len() == RESPONSE_BYTES_MAX {
            return Err(self.failure("its response is too long"));
        }
        self.response.push(byte);
        if byte != b'\n' {
            return Ok(false);
        }

        let mut rest = &self.response[..];
        loop {
            let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
            let mut response = httparse::Response::new(&mut headers);
            let parsed =
                response.parse(rest).map_err(|_| self.failure("it does not speak HTTP"))?;
            let httparse::Status::Complete(length) = parsed else { return Ok(false) };
            match response.code.unwrap_or_default() {
                100..200 => rest = &rest[length..],
                200..300 => return Ok(true),
                status @ (401 | 407) => {
                    let cause = format!("HTTP {status}; check proxy.username and its password");
                    return Err(self.failure(&cause));
                }
                status => return Err(self.failure(&format!("HTTP {status}"))),
            }
        }
    }

    fn failure(&self, cause: &str) -> io::Error {
        io::Error::other(format!("the proxy did not connect to {}: {cause}", self.authority))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many bytes the tunnel consumes before it opens.
    fn consumed(response: &str) -> Result<usize, String> {
        let mut tunnel = Tunnel::new("::1", 9, None).unwrap();
        for (at, byte) in response.bytes().enumerate() {
            if tunnel.push(byte).map_err(|error| error.to_string())? {
                return Ok(at + 1);
            }
        }
        Err("incomplete".to_owned())
    }

    #[test]
    fn a_tunnel_opens_exactly_at_the_end_of_a_successful_response() {
        for head in [
            "HTTP/1.0 200 Connection established\r\n\r\n",
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n",
        ] {
            assert_eq!(consumed(&format!("{head}hello\n")), Ok(head.len()));
        }
    }

    #[test]
    fn failures_name_the_server_and_the_cause() {
        for (response, cause) in [
            ("HTTP/1.1 403 x\r\n\r\n", "[::1]:9: HTTP 403"),
            ("HTTP/1.1 407 x\r\n\r\n", "proxy.username"),
            ("SSH-2.0\r\n", "does not speak HTTP"),
            (&"x".repeat(RESPONSE_BYTES_MAX + 1), "too long"),
        ] {
            assert!(consumed(response).unwrap_err().contains(cause), "{cause}");
        }
        assert!(Tunnel::new("a\r\nb", 1, None).is_err());
    }
}
