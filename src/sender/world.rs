//! The world as the sending side meets it: time, sockets, and when they are ready.
//!
//! In tests it is a simulation, so that hours of outages pass in milliseconds.

use std::io;
use std::io::IoSlice;
use std::net::SocketAddr;
use std::time::Duration;

use crate::common::clock::Clock;
use crate::common::ids::LaneId;
use crate::common::ids::Moment;
use crate::sys::lock;
use crate::transport::Poller;
use crate::transport::Socket;
use crate::transport::SocketOptions;
use crate::transport::tls;

/// How often the locks and the poller are checked, in case the host has closed their descriptors.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// See the module's head.
pub(crate) trait World: Send {
    /// The time.
    fn now(&self) -> Moment;

    /// The time of the wall clock, in milliseconds since 1970.
    fn wall_ms(&self) -> i64;

    /// Starts to connect. Whatever happens to the stream is an event of its `lane`.
    fn connect(
        &mut self,
        lane: LaneId,
        address: SocketAddr,
        options: &SocketOptions,
    ) -> io::Result<Box<dyn Stream>>;

    /// Drops a connection.
    fn disconnect(&mut self, stream: Box<dyn Stream>);

    /// Waits until a stream is ready, somebody wakes us, or the time is up: which lanes have
    /// something, and whether it can be read.
    fn wait(&mut self, timeout: Option<Duration>) -> io::Result<Vec<(LaneId, bool)>>;
}

/// One connection, as [`Socket`] has it; see there.
pub(crate) trait Stream: Send {
    /// The socket that it is, if it is one.
    fn socket(&mut self) -> Option<&mut Socket> {
        None
    }
    /// Encrypts all that is sent and received from now on.
    fn encrypt(&mut self, session: tls::Session);
    /// Whether the connection stands: `Ok(false)` while it is undecided.
    fn connected(&mut self) -> io::Result<bool>;
    /// Writes as much as is taken now; `None` where nothing is.
    fn send(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<Option<usize>>;
    /// Reads what is there; `None` where nothing is, 0 at the peer's end.
    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>>;
    /// Writes what encryption has to say of its own.
    fn flush(&mut self) -> io::Result<()>;
    /// Ends our side; false while that is not taken.
    fn finish(&mut self) -> io::Result<bool>;
    /// Whether both sides have ended in good order.
    fn took_all(&self) -> bool;
    /// Says farewell, where there is a word for it.
    fn close(&mut self);
}

/// The real one.
pub(crate) struct Outside {
    clock: Clock,
    poller: Poller,
    check_at: Moment,
}

impl Outside {
    /// By this clock, and with this poller.
    pub(crate) fn new(clock: Clock, poller: Poller) -> Self {
        Self { clock, poller, check_at: Moment(0) }
    }
}

impl World for Outside {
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
            // Closing would do, but for a forked child's copy. A failure changes nothing.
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

    fn encrypt(&mut self, session: tls::Session) {
        Socket::encrypt(self, session);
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

    fn took_all(&self) -> bool {
        Socket::took_all(self)
    }

    fn close(&mut self) {
        Socket::close(self);
    }
}
