//! The PROXY protocol, versions 1 and 2, by which a load balancer names the client of a connection.
//!
//! A listener believes the header only with `proxy_protocol = true`, since any sender can write
//! one. Otherwise it removes the header and warns, so that the messages after it stay intact.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use proxy_header::{Error, ParseConfig, ProxyHeader};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::sidecar::admission::Refusal;
use crate::sidecar::listen::listener::{HANDSHAKE_TIMEOUT, Listener};

/// The size limit of a header. Only its extensions can take it beyond 232 bytes.
const HEADER_BYTES_MAX: usize = 4 << 10;
const MISSING: &str = "the connection does not start with a PROXY protocol header; enable that in \
                       the load balancer, or remove `proxy_protocol`";

struct Header {
    bytes: usize,
    /// `None` for the load balancer's own connections, such as health checks.
    client: Option<IpAddr>,
}

impl Header {
    fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let config = ParseConfig { include_tlvs: false, ..ParseConfig::default() };
        let (header, bytes) = ProxyHeader::parse(bytes, config)?;
        let client = header.proxied_address().map(|address| address.source.ip().to_canonical());
        Ok(Self { bytes, client })
    }

    /// Returns the address that the input after this header is attributed to.
    fn sender(&self, peer: IpAddr, listener: &Listener) -> IpAddr {
        if listener.config.proxy_protocol {
            return self.client.unwrap_or(peer);
        }
        listener.source.warn(
            "proxy",
            format_args!(
                "ignoring a PROXY protocol header from {peer}; set `proxy_protocol = true` to use \
                 the sender's address"
            ),
        );
        peer
    }
}

/// Reads the header at the start of a connection from `peer`, and returns the sender's address.
/// Returns `None` if the connection must be closed.
pub(in crate::sidecar::listen) async fn accept(
    socket: &mut TcpStream,
    peer: IpAddr,
    listener: &Listener,
) -> Option<IpAddr> {
    let is_required = listener.config.proxy_protocol;
    // A plain sender may stay silent for as long as it likes.
    let has_handshake = is_required || listener.config.tls_certificate.is_some();
    let limit = if has_handshake { HANDSHAKE_TIMEOUT } else { Duration::MAX };

    match listener.until_drained(timeout(limit, read(socket, is_required))).await? {
        Ok(Ok(Some(header))) => return Some(header.sender(peer, listener)),
        Ok(Ok(None)) => return Some(peer),
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
            listener.source.refuse(Refusal::Malformed, peer, error);
        }
        Ok(Err(_reset)) => {}
        Err(_) => listener.source.refuse(Refusal::Timeout, peer, "the handshake timed out"),
    }
    None
}

/// Consumes the header and nothing after it. Returns `None` if the peer leaves without a byte, as
/// a health check does, or if no header is required and the first bytes are not a whole one.
async fn read(socket: &mut TcpStream, is_required: bool) -> io::Result<Option<Header>> {
    // An idle connection must not hold a buffer.
    socket.peek(&mut [0]).await?;

    let mut buffer = vec![0; HEADER_BYTES_MAX];
    let mut consumed = 0;
    loop {
        let end = consumed + socket.peek(&mut buffer[consumed..]).await?;
        if end == 0 {
            return Ok(None);
        }

        match Header::parse(&buffer[..end]) {
            Ok(header) => {
                socket.read_exact(&mut buffer[..header.bytes.saturating_sub(consumed)]).await?;
                return Ok(Some(header));
            }
            Err(_) if !is_required => return Ok(None),
            Err(Error::BufferTooShort) if consumed < end && end < HEADER_BYTES_MAX => {
                socket.read_exact(&mut buffer[consumed..end]).await?;
                consumed = end;
            }
            Err(_) => return Err(io::Error::new(io::ErrorKind::InvalidData, MISSING)),
        }
    }
}

/// Returns the sender's address and the message of a UDP datagram from `peer`. The header is
/// optional, because nginx sends it only with the first datagram of a session.
pub(super) fn unwrap_datagram<'a>(
    datagram: &'a [u8],
    peer: IpAddr,
    listener: &Listener,
) -> (IpAddr, &'a [u8]) {
    match Header::parse(datagram) {
        Ok(header) => (header.sender(peer, listener), &datagram[header.bytes..]),
        Err(_) => (peer, datagram),
    }
}
