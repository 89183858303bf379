//! One TCP connection, non-blocking, plain or with TLS.
//!
//! It sets `TCP_NODELAY` and close-on-exec, and guards against three hazards:
//!
//! * `TCP_USER_TIMEOUT` detects a black hole while data is in flight, which otherwise takes
//!   minutes.
//! * Keepalive detects a black hole while the connection is idle.
//! * `MSG_NOSIGNAL` keeps a write to a reset socket from killing the host with SIGPIPE.

use std::io;
use std::io::{IoSlice, Read};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use mio::event::Source;
use mio::net::TcpStream;
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use socket2::{Domain, Protocol, SockRef, TcpKeepalive, Type};

use crate::outputs::transport::nonblocking::{retry, send};
#[cfg(feature = "http")]
use crate::outputs::transport::proxy::Tunnel;
use crate::outputs::transport::tls;
use crate::sys::fs::descriptor::Descriptor;
use crate::sys::os;

/// The idle time after which TCP keepalive probes begin. They repeat every [`KEEPALIVE_INTERVAL`].
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(3);
const KEEPALIVE_PROBES: u32 = 3;
/// The `TCP_USER_TIMEOUT` of accepted connections. While a response is unacknowledged, the kernel
/// sends no keepalive probes, and would retransmit to a vanished peer for 15 minutes.
#[cfg(feature = "receiver")]
const ACCEPTED_USER_TIMEOUT: Duration = Duration::from_secs(20);
/// Bytes that may wait unsent in the kernel before the socket stops being writable.
const NOT_SENT_LOW_WATER_BYTES: u32 = 1 << 20;

/// Options of a connection.
#[derive(Clone, Copy, Debug)]
pub struct SocketOptions {
    /// How long sent data may stay unacknowledged by the peer's kernel.
    pub user_timeout: Duration,
}

/// A connecting or connected socket. Dropping it closes the descriptor and writes nothing.
pub struct Socket {
    stream: Arc<Descriptor<TcpStream>>,
    tls: Option<Box<tls::Session>>,
    /// The pending CONNECT request to an HTTP proxy. It is cleared once the tunnel is open.
    #[cfg(feature = "http")]
    tunnel: Option<Box<Tunnel>>,
    /// Whether [`Socket::finish`] has closed the write side.
    is_finished: bool,
}

impl Socket {
    /// Starts a non-blocking connection attempt. Call `Socket::connected` when it becomes
    /// writable.
    pub fn connect(address: SocketAddr, options: &SocketOptions) -> io::Result<Self> {
        let socket =
            socket2::Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        let stream = Descriptor::new(TcpStream::from_std(socket.into()));
        let socket = SockRef::from(stream.get()?);
        socket.set_nonblocking(true)?;
        tune(&socket, options.user_timeout);
        let _optional = os::set_unsent_limit(&socket, NOT_SENT_LOW_WATER_BYTES);

        match socket.connect(&address.into()) {
            Ok(()) => {}
            Err(error) if error.raw_os_error() == Some(libc::EINPROGRESS) => {}
            Err(error) => return Err(with_fix(error)),
        }
        Ok(Self::new(stream))
    }

    /// Wraps an accepted connection. Responses are sent without delay, and a vanished peer is
    /// detected after about 20 s.
    #[cfg(feature = "receiver")]
    pub(crate) fn accepted(stream: TcpStream) -> Self {
        tune(&SockRef::from(&stream), ACCEPTED_USER_TIMEOUT);
        Self::new(Descriptor::new(stream))
    }

    fn new(stream: Descriptor<TcpStream>) -> Self {
        Self {
            stream: Arc::new(stream),
            tls: None,
            #[cfg(feature = "http")]
            tunnel: None,
            is_finished: false,
        }
    }

    /// Makes this a connection through an HTTP proxy: `Socket::connected` sends the CONNECT
    /// request `tunnel` before any TLS handshake.
    #[cfg(feature = "http")]
    pub(crate) fn tunnel(&mut self, tunnel: Tunnel) {
        self.tunnel = Some(Box::new(tunnel));
    }

    fn handshake(&mut self) -> io::Result<bool> {
        #[cfg(feature = "http")]
        if let Some(tunnel) = &mut self.tunnel {
            if !tunnel.open(self.stream.get()?)? {
                return Ok(false);
            }
            self.tunnel = None;
        }
        self.tls.as_mut().map_or(Ok(true), |tls| tls.handshake(self.stream.get()?))
    }

    /// Starts TLS. Call it before sending or receiving anything.
    pub(crate) fn encrypt(&mut self, session: tls::Session) {
        self.tls = Some(Box::new(session));
    }

    #[cfg(feature = "receiver")]
    pub(crate) fn tls(&self) -> Option<&tls::Session> {
        self.tls.as_deref()
    }

    #[cfg(feature = "receiver")]
    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.stream.get()?.local_addr()
    }

    /// Advances the connection attempt, including any proxy tunnel and TLS handshake. Returns
    /// `Ok(false)` while that is in progress; call it again at the next socket event.
    pub(crate) fn connected(&mut self) -> io::Result<bool> {
        let stream = self.stream.get()?;
        if let Some(error) = stream.take_error()? {
            return Err(with_fix(error));
        }
        match stream.peer_addr() {
            Ok(_) => self.handshake(),
            Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns whether the TCP connection is established, and behind a proxy its tunnel.
    pub(crate) fn has_reached_server(&self) -> bool {
        #[cfg(feature = "http")]
        if self.tunnel.is_some() {
            return false;
        }
        self.stream.get().is_ok_and(|stream| stream.peer_addr().is_ok())
    }

    /// Writes `pieces` without blocking. Returns the number of bytes written, or `Ok(None)` if the
    /// write would block. The next call must then start with the same bytes, because TLS may have
    /// encrypted them already.
    pub(crate) fn send(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<Option<usize>> {
        let stream = self.stream.get()?;
        match &mut self.tls {
            Some(tls) => tls.send(stream, pieces),
            None => retry(|| send(stream, pieces)),
        }
    }

    /// Reads into `buffer` without blocking. Returns the number of bytes read, 0 at the end of the
    /// stream, or `Ok(None)` if the read would block. With TLS, an end without `close_notify` is an
    /// error.
    pub(crate) fn receive(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        let mut stream = self.stream.get()?;
        let Some(tls) = &mut self.tls else { return retry(|| stream.read(buffer)) };
        let received = tls.receive(stream, buffer);

        let has_ended = match &received {
            Ok(count) => *count == Some(0),
            Err(error) => error.kind() == io::ErrorKind::UnexpectedEof,
        };
        // A TLS peer responds to our close_notify, which precedes our FIN, and its own
        // close_notify precedes its FIN. `is_clean_close` needs the outcome of both FINs, and the
        // socket becomes readable again when that is known.
        if has_ended && self.is_finished && stream.peer_addr().is_ok() {
            return Ok(None);
        }
        received
    }

    /// Writes buffered TLS records, as far as that is possible without blocking.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        #[cfg(feature = "http")]
        if self.tunnel.is_some() {
            // The ClientHello must wait for the proxy's response.
            return Ok(());
        }
        match &mut self.tls {
            // `get` costs a system call, and the sender flushes each connection in every pass.
            Some(tls) if tls.has_unwritten() => tls.flush(self.stream.get()?).map(drop),
            Some(_) | None => Ok(()),
        }
    }

    /// Sends `close_notify` on a TLS connection. Drop the socket afterwards.
    pub(crate) fn close(&mut self) {
        if let Some(tls) = &mut self.tls {
            // The connection ends either way. After a failure, the peer sees it as truncated.
            let _ended_anyway = self.stream.get().and_then(|stream| tls.close(stream));
        }
    }

    /// Shuts down the write half, while reading remains possible. Returns false if `close_notify`
    /// cannot be written yet; call it again then.
    pub(crate) fn finish(&mut self) -> io::Result<bool> {
        let stream = self.stream.get()?;
        if let Some(tls) = &mut self.tls
            && !tls.close(stream)?
        {
            return Ok(false);
        }
        stream.shutdown(Shutdown::Write)?;
        self.is_finished = true;
        Ok(true)
    }

    /// Returns whether the connection has closed cleanly: the peer's kernel has acknowledged our
    /// FIN, and with it every byte, and the peer has sent its own FIN afterwards.
    pub(crate) fn is_clean_close(&self) -> bool {
        let Ok(stream) = self.stream.get() else { return false };
        // Linux reports no peer address once both sides have closed. If the peer closed first, our
        // FIN is still unacknowledged, and the address is reported.
        // macOS answers with `EINVAL`, and does not wait for that acknowledgement.
        let Err(error) = stream.peer_addr() else { return false };
        let is_closed = matches!(error.raw_os_error(), Some(libc::ENOTCONN | libc::EINVAL));

        is_closed && matches!(stream.take_error(), Ok(None))
    }

    /// Returns the descriptor to register with the poller.
    pub(crate) fn source(&self) -> &Arc<Descriptor<TcpStream>> {
        &self.stream
    }
}

/// Watches `stream` for reading and writing, edge-triggered.
pub(crate) fn register(
    registry: &Registry,
    stream: &Descriptor<TcpStream>,
    token: Token,
) -> io::Result<()> {
    let interest = Interest::READABLE | Interest::WRITABLE;
    SourceFd(&stream.get()?.as_raw_fd()).register(registry, token, interest)
}

/// Sets `TCP_NODELAY`, keepalive and `TCP_USER_TIMEOUT`, and ignores failures. WSL 1, for example,
/// lacks `TCP_USER_TIMEOUT`. The protocols' own deadlines still detect a dead peer.
fn tune(socket: &socket2::Socket, user_timeout: Duration) {
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_IDLE)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(KEEPALIVE_PROBES);
    let _optional = socket.set_tcp_nodelay(true);
    let _optional = socket.set_tcp_keepalive(&keepalive);
    let _optional = os::set_user_timeout(socket, user_timeout);
}

/// Adds advice on what to check to the error of a failed connection attempt.
fn with_fix(error: io::Error) -> io::Error {
    let fix = match error.kind() {
        io::ErrorKind::ConnectionRefused => "that the server is running",
        io::ErrorKind::HostUnreachable
        | io::ErrorKind::NetworkUnreachable
        | io::ErrorKind::TimedOut => "the firewall",
        _ => return error,
    };
    io::Error::new(error.kind(), format!("{error}; check the address and {fix}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    const OPTIONS: SocketOptions = SocketOptions { user_timeout: Duration::from_secs(5) };

    /// Calls `ready` until it returns a value, and fails the test after a deadline.
    fn wait_for<T>(mut ready: impl FnMut() -> Option<T>) -> T {
        for _ in 0..60_000 {
            if let Some(value) = ready() {
                return value;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        panic!("the condition did not come true within a minute");
    }

    #[test]
    fn pieces_arrive_in_order_and_a_closed_peer_is_an_error_not_a_signal() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut socket = Socket::connect(listener.local_addr().unwrap(), &OPTIONS).unwrap();
        let (mut peer, _) = listener.accept().unwrap();
        wait_for(|| socket.connected().unwrap().then_some(()));
        let pieces = [IoSlice::new(b"head "), IoSlice::new(b"body")];
        assert_eq!(wait_for(|| socket.send(&pieces).unwrap()), 9);
        let mut received = [0; 9];
        peer.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"head body");
        SockRef::from(&peer).set_linger(Some(Duration::ZERO)).unwrap();
        drop(peer);
        let error = wait_for(|| socket.send(&pieces).err());
        assert!(matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset));
    }

    #[test]
    fn an_accepted_connection_has_a_tcp_user_timeout() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let _peer = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (stream, _) = listener.accept().unwrap();
        let socket = Socket::accepted(TcpStream::from_std(stream));
        let timeout = SockRef::from(socket.stream.get().unwrap()).tcp_user_timeout().unwrap();
        assert_eq!(timeout, Some(ACCEPTED_USER_TIMEOUT));
    }

    #[test]
    fn a_refused_connection_is_reported() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        // The local port of a connection refuses others, and no parallel test can take it.
        let holder = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let address = holder.local_addr().unwrap();
        let outcome = Socket::connect(address, &OPTIONS);
        let error = match outcome {
            Err(error) => error,
            Ok(mut socket) => wait_for(|| socket.connected().err()),
        };
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
