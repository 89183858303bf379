//! The credentials of one moment, and how a new connection uses them.

use std::io;
use std::sync::Arc;

use crate::config::Settings;
use crate::outputs::request::CustomHeader;
use crate::outputs::sasl::{Credentials, NONCE_BYTES, Secret};
use crate::outputs::session::ConnectionInfo;
use crate::outputs::transport::Socket;
#[cfg(feature = "http")]
use crate::outputs::transport::proxy::Tunnel;
use crate::outputs::transport::tls::Connector;
use crate::primitives::ids::Moment;

const NO_RANDOM: &str = "cannot get random bytes from the operating system";

/// The credentials for new connections.
#[derive(Clone, Debug, Default)]
pub struct Keyring {
    /// The TLS connector, or `None` if TLS is off.
    pub connector: Option<Connector>,
    /// The SASL credentials, or `None` if SASL is off.
    pub sasl: Option<Arc<Credentials>>,
    /// The custom headers of HTTP requests.
    pub headers: Vec<CustomHeader>,
    /// The proxy's `user:password`.
    pub proxy: Option<Secret>,
}

impl Keyring {
    /// Adds the proxy tunnel and TLS, where configured, to a socket that has started to connect.
    pub fn prepare(
        &self,
        settings: &Settings,
        socket: &mut Socket,
        server: (&str, u16),
    ) -> io::Result<()> {
        #[cfg(feature = "http")]
        if settings.proxy.route.proxy_for(server.0, server.1).is_some() {
            let credentials = self.proxy.as_ref().map(|pair| pair.expose());
            socket.tunnel(Tunnel::new(server.0, server.1, credentials)?);
        }
        if let Some(connector) = &self.connector {
            let name = settings.tls.server_name.as_deref().unwrap_or(server.0);
            socket.encrypt(connector.start(name).map_err(io::Error::other)?);
        }
        Ok(())
    }

    /// Returns the parameters for starting a protocol session on an established connection.
    pub fn connection_info<'a>(
        &'a self,
        now: Moment,
        (host, port): (&'a str, u16),
    ) -> io::Result<ConnectionInfo<'a>> {
        let credentials = self.sasl.as_ref();
        let mut nonce = [0; NONCE_BYTES];
        if credentials.is_some() {
            getrandom::fill(&mut nonce).map_err(|_| io::Error::other(NO_RANDOM))?;
        }
        Ok(ConnectionInfo { now, host, port, credentials, headers: &self.headers, nonce })
    }
}
