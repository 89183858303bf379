//! The sender's interface to the clock and the network.
//!
//! Tests replace it with a simulation, in which hours of outages pass in milliseconds.

use std::io;
use std::io::IoSlice;
use std::net::SocketAddr;
use std::time::Duration;

use crate::outputs::transport::{Poller, Socket, SocketOptions};
use crate::primitives::clock::Clock;
use crate::primitives::ids::{LaneId, Moment};
use crate::sys::fs::lock;

/// How often the file locks and the poller are checked, in case the application has closed their
/// descriptors.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Provides time, connections and readiness events.
pub(crate) trait Runtime: Send {
    /// Returns the monotonic time.
    fn now(&self) -> Moment;

    /// Returns the wall-clock time in milliseconds since 1970.
    fn wall_ms(&self) -> i64;

    /// Starts a non-blocking connection attempt. The stream's events are reported under `lane`.
    fn connect(
        &mut self,
        lane: LaneId,
        address: SocketAddr,
        options: &SocketOptions,
    ) -> io::Result<Box<dyn Stream>>;

    /// Deregisters and closes a stream.
    fn disconnect(&mut self, stream: Box<dyn Stream>);

    /// Waits for a stream event, a wake-up or the timeout. Returns the lanes that have events, and
    /// whether each is readable.
    fn wait(&mut self, timeout: Option<Duration>) -> io::Result<Vec<(LaneId, bool)>>;
}

/// A non-blocking connection. [`Socket`] documents the methods in detail.
pub(crate) trait Stream: Send {
    /// Returns the underlying socket, or `None` for a simulated stream.
    fn socket(&mut self) -> Option<&mut Socket> {
        None
    }
    /// Returns `Ok(false)` while the connection attempt is in progress.
    fn connected(&mut self) -> io::Result<bool>;
    /// Returns the number of bytes written, or `None` if the write would block.
    fn send(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<Option<usize>>;
    /// Returns the number of bytes read, 0 at the end of the stream, or `None` if it would block.
    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>>;
    /// Writes buffered TLS records.
    fn flush(&mut self) -> io::Result<()>;
    /// Shuts down the write half. Returns false if buffered data must be written first.
    fn finish(&mut self) -> io::Result<bool>;
    /// Whether both sides have closed the connection and the peer has received every byte.
    fn is_clean_close(&self) -> bool;
    /// Sends `close_notify` on a TLS connection.
    fn close(&mut self);
}

/// The system clock and real sockets.
pub(crate) struct SystemRuntime {
    clock: Clock,
    poller: Poller,
    check_at: Moment,
}

impl SystemRuntime {
    pub(crate) fn new(clock: Clock, poller: Poller) -> Self {
        Self { clock, poller, check_at: Moment(0) }
    }
}

impl Runtime for SystemRuntime {
    fn now(&self) -> Moment {
        self.clock.moment()
    }

    fn wall_ms(&self) -> i64 {
        (self.clock.wall_nanos() / 1_000_000).cast_signed()
    }

    fn connect(
        &mut self,
        lane: LaneId,
        address: SocketAddr,
        options: &SocketOptions,
    ) -> io::Result<Box<dyn Stream>> {
        let socket = Socket::connect(address, options)?;
        self.poller.register(&socket, lane.0 as usize)?;
        Ok(Box::new(socket))
    }

    fn disconnect(&mut self, mut stream: Box<dyn Stream>) {
        if let Some(socket) = stream.socket() {
            // Closing does not deregister a socket while a forked child has a copy of it.
            let _closed_anyway = self.poller.deregister(socket);
        }
    }

    fn wait(&mut self, timeout: Option<Duration>) -> io::Result<Vec<(LaneId, bool)>> {
        let mut ready = Vec::new();
        let note = |index: usize, readable| (LaneId(index as u32), readable);
        let timeout = timeout.map_or(CHECK_INTERVAL, |timeout| timeout.min(CHECK_INTERVAL));
        self.poller.wait(Some(timeout), |event| ready.push(note(event.index, event.readable)))?;

        let now = self.now();
        if self.poller.take_reopened() || now >= self.check_at {
            self.check_at = now.after(CHECK_INTERVAL);
            lock::restore();
        }
        Ok(ready)
    }
}

impl Stream for Socket {
    fn socket(&mut self) -> Option<&mut Socket> {
        Some(self)
    }

    fn connected(&mut self) -> io::Result<bool> {
        Socket::connected(self)
    }

    fn send(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<Option<usize>> {
        Socket::send(self, pieces)
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        Socket::receive(self, buffer)
    }

    fn flush(&mut self) -> io::Result<()> {
        Socket::flush(self)
    }

    fn finish(&mut self) -> io::Result<bool> {
        Socket::finish(self)
    }

    fn is_clean_close(&self) -> bool {
        Socket::is_clean_close(self)
    }

    fn close(&mut self) {
        Socket::close(self);
    }
}
