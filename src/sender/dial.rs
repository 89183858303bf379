//! Prepares new connections.

use crate::common::ids::Moment;
use crate::config::Settings;
use crate::outputs::sasl::NONCE_BYTES;
use crate::outputs::session::Opening;
use crate::sender::connection::ConnectionError;
use crate::sender::credentials::Keyring;
use crate::sender::world::Stream;
#[cfg(feature = "http")]
use crate::transport::proxy::Tunnel;

impl Keyring {
    /// Adds the tunnel and TLS to a stream that has started to connect.
    pub(crate) fn prepare(
        &self,
        settings: &Settings,
        stream: &mut dyn Stream,
        server: (&str, u16),
    ) -> Result<(), ConnectionError> {
        #[cfg(feature = "http")]
        if settings.proxy.url.is_some()
            && let Some(socket) = stream.socket()
        {
            let credentials = self.http.proxy.as_ref().map(|pair| pair.expose());
            socket.tunnel(Tunnel::new(server.0, server.1, credentials)?);
        }
        if let Some(connector) = &self.connector {
            let name = settings.tls.server_name.as_deref().unwrap_or(server.0);
            stream.encrypt(connector.start(name)?);
        }
        Ok(())
    }

    /// The parameters of a session on an established connection.
    pub(crate) fn opening<'a>(
        &'a self,
        now: Moment,
        (host, port): (&'a str, u16),
    ) -> Result<Opening<'a>, ConnectionError> {
        let (credentials, mut nonce) = (self.sasl.as_ref(), [0; NONCE_BYTES]);
        if credentials.is_some() {
            getrandom::fill(&mut nonce).map_err(|_| ConnectionError::NoRandom)?;
        }
        Ok(Opening { now, host, port, credentials, headers: &self.http.headers, nonce })
    }
}
