//! Opens a blocking connection to one of a destination's servers, and drives a session over it.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use logdrive::internals::cli::config::Settings;
pub(crate) use logdrive::internals::cli::connection::Connection;
use logdrive::internals::cli::connection::session::{ConnectionInfo, Event, Session};
use logdrive::internals::cli::connection::{Keyring, Socket, SocketOptions, TIMED_OUT};

pub(crate) type Result<T> = std::result::Result<T, Box<dyn Error>>;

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
        let mut socket = Socket::connect(self.address, &options)?;
        self.keyring.prepare(self.settings, &mut socket, self.server)?;
        Ok(Connection::establish(socket, self.timeout)?)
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

            self.await_other_party(connection, session)?;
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

    fn await_other_party(&self, connection: &Connection, session: &mut dyn Session) -> Result<()> {
        let deadline = connection.now().after(self.timeout);
        while let Some(party) = session.awaited_party() {
            let now = connection.now();
            if now >= deadline {
                return Err(format!("{TIMED_OUT} {party}").into());
            }
            std::thread::sleep(session.poll_timeout().unwrap_or(deadline).since(now));
            session.handle_timeout(connection.now())?;
        }
        Ok(())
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
