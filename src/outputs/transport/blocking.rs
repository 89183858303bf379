//! A blocking connection with a deadline, over the client's own proxy and TLS code.

use std::io::{self, IoSlice};
use std::time::Duration;

use crate::outputs::transport::{Poller, Socket};
use crate::primitives::clock::Clock;
use crate::primitives::ids::Moment;

const READ_BYTES: usize = 16 << 10;
/// The start of the error for a missed deadline.
pub const TIMED_OUT: &str = "timed out waiting for";

/// A socket whose reads and writes wait until a deadline.
pub struct Connection {
    socket: Socket,
    poller: Poller,
    clock: Clock,
    deadline: Moment,
}

impl Connection {
    /// Waits until `socket` is connected. `timeout` also covers the later calls.
    pub fn establish(socket: Socket, timeout: Duration) -> io::Result<Self> {
        let mut poller = Poller::new()?;
        poller.register(&socket, 0)?;
        let clock = Clock::start();
        let deadline = clock.moment().after(timeout);

        let mut connection = Self { socket, poller, clock, deadline };
        let what = "the connection; check the address, the firewall and whether the port uses TLS";
        connection.wait(what, |socket| Ok(socket.connected()?.then_some(())))?;
        Ok(connection)
    }

    /// Returns the time on the clock of the deadline.
    pub fn now(&self) -> Moment {
        self.clock.moment()
    }

    /// Moves the deadline to `timeout` from now.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.deadline = self.now().after(timeout);
    }

    /// Writes all of `bytes`.
    pub fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let sent = self.wait("the server to read", |it| it.send(&[IoSlice::new(bytes)]))?;
            bytes = &bytes[sent..];
        }
        Ok(())
    }

    /// Waits for data from the server and returns it. An empty result means that the server has
    /// closed the connection.
    pub fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut buffer = vec![0; READ_BYTES];
        let count = self.wait("a response", |socket| {
            socket.flush()?;
            match socket.receive(&mut buffer) {
                // Many servers close without TLS's close_notify.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(Some(0)),
                received => received,
            }
        })?;
        buffer.truncate(count);
        Ok(buffer)
    }

    /// Closes the sending direction.
    pub fn shutdown(&mut self) -> io::Result<()> {
        self.wait("the server to read", |socket| Ok(socket.finish()?.then_some(())))
    }

    fn wait<T>(
        &mut self,
        what: &str,
        mut attempt: impl FnMut(&mut Socket) -> io::Result<Option<T>>,
    ) -> io::Result<T> {
        while self.now() < self.deadline {
            if let Some(value) = attempt(&mut self.socket)? {
                return Ok(value);
            }
            self.poller.wait(Some(self.deadline.since(self.now())), drop)?;
        }
        Err(io::Error::other(format!("{TIMED_OUT} {what}")))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.socket.close();
    }
}
