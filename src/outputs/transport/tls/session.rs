//! Non-blocking TLS for one connection, as client or server.
//!
//! It buffers at most [`TLS_BUFFER_BYTES_MAX`] encrypted bytes, plus handshake messages. Plaintext
//! counts as sent only when the kernel has accepted all of its ciphertext.

use std::io::{IoSlice, Read, Write};
use std::{fmt, io};

use mio::net::TcpStream;
#[cfg(feature = "receiver")]
use rustls::pki_types::CertificateDer;

use crate::outputs::transport::nonblocking::{retry, send};
use crate::outputs::transport::tls::TLS_BUFFER_BYTES_MAX;
use crate::outputs::transport::tls::explain::explain;

/// The TLS state of one connection.
pub(crate) struct Session {
    tls: rustls::Connection,
    /// The number of plaintext bytes that are encrypted but whose ciphertext is not yet completely
    /// written to the socket.
    encrypted: usize,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("encrypted", &self.encrypted).finish_non_exhaustive()
    }
}

/// An adapter through which rustls reads and writes the socket, without raising SIGPIPE.
struct Wire<'a>(&'a TcpStream);

impl Read for Wire<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (&mut &*self.0).read(buffer)
    }
}

impl Write for Wire<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        send(self.0, &[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        send(self.0, pieces)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Session {
    pub(super) fn new(mut tls: rustls::Connection) -> Self {
        tls.set_buffer_limit(Some(TLS_BUFFER_BYTES_MAX));
        Self { tls, encrypted: 0 }
    }

    /// Advances the handshake. Returns true once it is complete and all its messages are written.
    pub(crate) fn handshake(&mut self, stream: &TcpStream) -> io::Result<bool> {
        loop {
            let is_flushed = self.flush(stream)?;
            if !self.tls.is_handshaking() {
                return Ok(is_flushed);
            }
            if !self.fill(stream)? {
                return Ok(false);
            }
        }
    }

    /// Encrypts `pieces` and writes them without blocking, for
    /// [`Socket::send`](crate::outputs::transport::Socket::send). Returns the number of plaintext
    /// bytes sent, or `None` if the write would block. After `None`, pass the same bytes again,
    /// because they may already be encrypted and buffered.
    pub(crate) fn send(
        &mut self,
        stream: &TcpStream,
        pieces: &[IoSlice<'_>],
    ) -> io::Result<Option<usize>> {
        if self.encrypted == 0 {
            self.encrypted = self.tls.writer().write_vectored(pieces)?;
        }
        let is_flushed = self.flush(stream)?;
        Ok((is_flushed && self.encrypted > 0).then(|| std::mem::take(&mut self.encrypted)))
    }

    /// Like [`Socket::receive`](crate::outputs::transport::Socket::receive). An end without
    /// `close_notify` is an error.
    pub(crate) fn receive(
        &mut self,
        stream: &TcpStream,
        buffer: &mut [u8],
    ) -> io::Result<Option<usize>> {
        self.flush(stream)?;
        loop {
            match self.tls.reader().read(buffer) {
                Ok(count) => return Ok(Some(count)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    return Err(truncated("without a TLS close_notify"));
                }
                Err(error) => return Err(error),
            }
            if !self.fill(stream)? {
                return Ok(None);
            }
        }
    }

    /// Returns the peer's verified certificate, followed by the others that it has sent.
    #[cfg(feature = "receiver")]
    pub(super) fn peer_chain(&self) -> &[CertificateDer<'static>] {
        self.tls.peer_certificates().unwrap_or_default()
    }

    pub(crate) fn has_unwritten(&self) -> bool {
        self.tls.wants_write()
    }

    /// Writes buffered ciphertext. Returns true if none is left.
    pub(crate) fn flush(&mut self, stream: &TcpStream) -> io::Result<bool> {
        while self.tls.wants_write() {
            if retry(|| self.tls.write_tls(&mut Wire(stream)))?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Sends `close_notify`. Returns true once it is written.
    pub(crate) fn close(&mut self, stream: &TcpStream) -> io::Result<bool> {
        self.tls.send_close_notify();
        self.flush(stream)
    }

    /// Reads and decrypts available bytes. Returns false if the read would block.
    fn fill(&mut self, stream: &TcpStream) -> io::Result<bool> {
        let is_client = matches!(self.tls, rustls::Connection::Client(_));
        match retry(|| self.tls.read_tls(&mut Wire(stream)))? {
            None => return Ok(false),
            Some(0) if self.tls.is_handshaking() => {
                let fix = if is_client { "; check that this port uses TLS" } else { "" };
                return Err(truncated(&format!("during the TLS handshake{fix}")));
            }
            Some(_) => {}
        }

        if let Err(error) = self.tls.process_new_packets() {
            // Try to send the alert that explains the failure. The connection ends either way.
            let _ended_anyway = self.flush(stream);
            return Err(io::Error::new(io::ErrorKind::InvalidData, explain(&error, is_client)));
        }
        Ok(true)
    }
}

fn truncated(when: &str) -> io::Error {
    let text = format!("the peer closed the connection {when}");
    io::Error::new(io::ErrorKind::UnexpectedEof, text)
}
