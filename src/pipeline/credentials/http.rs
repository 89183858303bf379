//! Blocking HTTP requests, for issuers and `doctor`.
//!
//! An issuer is another server than the destination. It shares the proxy and `tls.ca_file`, but the
//! system's roots count too, and no option weakens its verification. Redirects are not followed,
//! because they would take a secret elsewhere.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use zeroize::Zeroizing;

use super::error::CredentialsError;
use super::reader::SecretReader;
use crate::config::{HttpUrl, Settings};
use crate::outputs::http::{Response, percent};
use crate::outputs::sasl::Secret;
use crate::outputs::transport::blocking::Connection;
use crate::outputs::transport::proxy::Tunnel;
use crate::outputs::transport::route::Route;
use crate::outputs::transport::tls::{Connector, Verification};
use crate::outputs::transport::{Socket, SocketOptions};
use crate::sys::process::gate;

/// The content type of the result of [`form`].
pub(super) const FORM: &str = "application/x-www-form-urlencoded";
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The time limit for connecting to one address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const ADDRESSES_MAX: usize = 16;

pub(super) struct Request<'a> {
    pub method: &'a str,
    pub url: &'a HttpUrl,
    /// The headers besides `Host`, `User-Agent`, `Content-Length` and `Connection`.
    pub headers: &'a [(&'a str, &'a [u8])],
    pub body: &'a [u8],
}

impl Request<'_> {
    fn encode(&self) -> Result<Zeroizing<Vec<u8>>, String> {
        let start = format!(
            "{} {} HTTP/1.1\r\nHost: {}\r\nUser-Agent: logdrive\r\nContent-Length: {}\r\n\
             Connection: close\r\n",
            self.method,
            self.url.target,
            self.url.authority(),
            self.body.len(),
        );

        let mut pieces = vec![start.as_bytes()];
        for (name, value) in self.headers {
            if value.iter().any(u8::is_ascii_control) {
                return Err(format!("the value for {name} contains a control character"));
            }
            pieces.extend([name.as_bytes(), b": ", value, b"\r\n"]);
        }
        pieces.extend([b"\r\n", self.body]);
        Ok(Zeroizing::new(pieces.concat()))
    }
}

/// Makes each request on a connection of its own, and reads its files anew for each.
pub(super) struct HttpClient {
    secrets: SecretReader,
    route: Route,
}

impl HttpClient {
    /// Fails if the CA file cannot be read. Invalid contents only fail the requests that need them.
    pub(super) fn new(settings: &Settings) -> Result<Self, CredentialsError> {
        let secrets = SecretReader::new(settings);
        if let Err(error @ CredentialsError::Unreadable(_)) = secrets.authorities() {
            return Err(error);
        }
        Ok(Self { secrets, route: settings.proxy.route.clone() })
    }

    /// For an endpoint on this host's link, which a proxy cannot reach.
    #[cfg(feature = "tls")]
    pub(super) fn without_proxy(self) -> Self {
        Self { route: Route::default(), ..self }
    }

    /// Returns the response, whatever its status. An error does not repeat the URL.
    pub(super) fn send(&self, request: &Request<'_>) -> Result<Response, String> {
        let bytes = request.encode()?;
        let mut connection = self.connect(request.url)?;
        connection.set_timeout(RESPONSE_TIMEOUT);
        exchange(&mut connection, &bytes).map_err(|error| error.to_string())
    }

    fn connect(&self, url: &HttpUrl) -> Result<Connection, String> {
        let proxy = self.proxy_for(url);
        let (host, port) = proxy.unwrap_or((&url.host, url.port));
        let addresses = gate::look_up(host, port);
        let addresses = addresses.map_err(|error| format!("cannot resolve {host}: {error}"))?;

        let mut causes = Vec::new();
        for address in addresses.into_iter().take(ADDRESSES_MAX) {
            let cause = match self.connect_to(address, url) {
                Ok(connection) => return Ok(connection),
                Err(error) if proxy.is_some() => format!("via the proxy {host}: {error}"),
                Err(error) => error.to_string(),
            };
            if !causes.contains(&cause) {
                causes.push(cause);
            }
        }
        Err(causes.join(", "))
    }

    fn connect_to(&self, address: SocketAddr, url: &HttpUrl) -> io::Result<Connection> {
        let options = SocketOptions { user_timeout: RESPONSE_TIMEOUT };
        let mut socket = Socket::connect(address, &options)?;
        if self.proxy_for(url).is_some() {
            let login = self.secrets.proxy().map_err(io::Error::other)?.value;
            socket.tunnel(Tunnel::new(&url.host, url.port, login.as_ref().map(Secret::expose))?);
        }
        if url.is_tls {
            let connector = self.connector().map_err(io::Error::other)?;
            socket.encrypt(connector.start(&url.host).map_err(io::Error::other)?);
        }
        Connection::establish(socket, CONNECT_TIMEOUT)
    }

    fn proxy_for(&self, url: &HttpUrl) -> Option<(&str, u16)> {
        // A secret for this host must not leave it.
        if url.is_loopback() { None } else { self.route.proxy_for(&url.host, url.port) }
    }

    fn connector(&self) -> Result<Connector, CredentialsError> {
        let authorities = self.secrets.authorities()?;
        Ok(Connector::new(&authorities.value, Verification::WithSystemRoots)?)
    }
}

/// Writes a complete `request`, and returns the final response.
pub fn exchange(connection: &mut Connection, request: &[u8]) -> io::Result<Response> {
    connection.write(request)?;

    let mut received = Zeroizing::new(Vec::new());
    while received.len() < RESPONSE_BYTES_MAX {
        let bytes = Zeroizing::new(connection.read()?);
        received.extend_from_slice(&bytes);
        while let Some((response, length)) =
            Response::parse(&received, bytes.is_empty()).map_err(io::Error::other)?
        {
            if response.status >= 200 {
                return Ok(response);
            }
            received.drain(..length);
        }
        if bytes.is_empty() {
            return Err(io::Error::other("the server closed the connection"));
        }
    }
    Err(io::Error::other(format!("the response exceeds {RESPONSE_BYTES_MAX} bytes")))
}

/// Encodes the names and values of a form.
pub(super) fn form(fields: &[(&str, &[u8])]) -> Secret {
    let values = Vec::from_iter(fields.iter().map(|(_, value)| escape(value)));
    let mut pieces = Vec::new();
    for ((name, _), value) in fields.iter().zip(&values) {
        pieces.extend([name.as_bytes(), b"=", value.expose(), b"&"]);
    }
    pieces.pop();
    Secret::new(Zeroizing::new(pieces.concat()))
}

/// Percent-encodes all but the unreserved characters of RFC 3986.
pub(super) fn escape(value: &[u8]) -> Secret {
    Secret::new(Zeroizing::new(percent::escape(value).into_bytes()))
}
