//! A blocking connection with a deadline, over the client's own proxy and TLS code.

use std::error::Error;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::time::Duration;

use crate::config::Settings;
use crate::outputs::session::{ConnectionInfo, Event, Session};
use crate::outputs::transport::{Poller, Socket, SocketOptions};
use crate::pipeline::credentials::Keyring;
use crate::primitives::clock::Clock;
use crate::primitives::ids::Moment;

pub(crate) type Result<T> = std::result::Result<T, Box<dyn Error>>;

const READ_BYTES: usize = 16 << 10;
const TIMED_OUT: &str = "timed out waiting for";

/// One address of a server, and how to connect to it.
pub(crate) struct Probe<'a> {
    pub settings: &'a Settings,
    pub keyring: &'a Keyring,
    pub server: (&'a str, u16),
    pub address: SocketAddr,
    pub timeout: Duration,
}

impl Probe<'_> {
    pub(crate) fn connect(&self) -> Result<Connection> {
        let options = SocketOptions { user_timeout: self.settings.transport.tcp_user_timeout };
        let (mut poller, mut socket) = (Poller::new()?, Socket::connect(self.address, &options)?);
        poller.register(&socket, 0)?;
        self.keyring.prepare(self.settings, &mut socket, self.server)?;
        let clock = Clock::start();
        let deadline = clock.moment().after(self.timeout);
        let mut connection = Connection { socket, poller, clock, deadline };
        let what = "the connection; check the address, the firewall and whether the port uses TLS";
        connection.wait(what, |socket| Ok(socket.connected()?.then_some(())))?;
        Ok(connection)
    }

    pub(crate) fn connection_info(&self, connection: &Connection) -> Result<ConnectionInfo<'_>> {
        Ok(self.keyring.connection_info(connection.now(), self.server)?)
    }

    /// Drives `session` until it has an event.
    pub(crate) fn next_event(
        &self,
        connection: &mut Connection,
        session: &mut dyn Session,
    ) -> Result<Event> {
        loop {
            if let Some(event) = session.poll_event() {
                return Ok(event);
            }
            while let Some(transmit) = session.poll_transmit() {
                connection.write(&transmit.head)?;
            }
            let bytes = connection.read().map_err(|error| self.mismatch(error))?;
            if bytes.is_empty() {
                return Err(self.mismatch("the server closed the connection"));
            }
            session.handle_bytes(connection.now(), &bytes)?;
        }
    }

    /// Builds the error for a response that is missing or cannot be parsed. It suggests checking
    /// the protocol, TLS and credentials, unless `cause` already has advice after a semicolon.
    pub(crate) fn mismatch(&self, cause: impl std::fmt::Display) -> Box<dyn Error> {
        let cause = cause.to_string();
        if cause.contains("; ") {
            return cause.into();
        }
        let protocol = self.settings.target.scheme.protocol;
        let is_silent = cause.starts_with(TIMED_OUT);
        let otherwise = if is_silent { "the server may be overloaded; if it is not, " } else { "" };
        format!(
            "{cause}; {otherwise}check that this port speaks {protocol}, and whether it requires \
             +tls or credentials"
        )
        .into()
    }
}

pub(crate) struct Connection {
    socket: Socket,
    poller: Poller,
    clock: Clock,
    deadline: Moment,
}

impl Connection {
    pub(crate) fn now(&self) -> Moment {
        self.clock.moment()
    }

    /// Moves the deadline to `timeout` from now.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.deadline = self.now().after(timeout);
    }

    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let sent = self.wait("the server to read", |it| it.send(&[IoSlice::new(bytes)]))?;
            bytes = &bytes[sent..];
        }
        Ok(())
    }

    /// Waits for data from the server and returns it. An empty result means that the server has
    /// closed the connection.
    pub(crate) fn read(&mut self) -> io::Result<Vec<u8>> {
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

    pub(crate) fn shutdown(&mut self) -> io::Result<()> {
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
