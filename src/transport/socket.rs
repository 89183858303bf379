//! One TCP connection, non-blocking, plain or with TLS.
//!
//! Owns the socket options that the measured hazards ask for: `TCP_USER_TIMEOUT` (a black hole with
//! data in flight is otherwise not noticed for minutes), keepalive (a black hole while idle),
//! `TCP_NODELAY`, close-on-exec, and `MSG_NOSIGNAL` on every write (a plain `writev` to a reset
//! socket kills the host).

use std::io;
use std::io::IoSlice;
use std::io::Read;
use std::net::Shutdown;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use mio::net::TcpStream;
use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use socket2::Domain;
use socket2::Protocol;
use socket2::SockRef;
use socket2::TcpKeepalive;
use socket2::Type;

use crate::sys::descriptor::Descriptor;
use crate::sys::os;
#[cfg(feature = "http")]
use crate::transport::proxy::Tunnel;
use crate::transport::tls;

/// Probes an idle connection after this long, then every [`KEEPALIVE_INTERVAL`].
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(3);
const KEEPALIVE_PROBES: u32 = 3;
/// How long an accepted connection lasts whose peer vanished with an answer on its way: while one
/// is, the kernel sends no probes, and repeats the answer for a quarter of an hour.
const ACCEPTED_USER_TIMEOUT: Duration = Duration::from_secs(20);
/// Bytes that may wait unsent in the kernel before the socket stops being writable.
const NOT_SENT_LOW_WATER_BYTES: u32 = 1 << 20;

/// Options of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SocketOptions {
    /// How long sent data may stay unacknowledged by the peer's kernel.
    pub user_timeout: Duration,
}

/// A connecting or connected socket. Dropping it closes the descriptor and writes nothing.
pub(crate) struct Socket {
    stream: Arc<Descriptor<TcpStream>>,
    tls: Option<Box<tls::Session>>,
    /// Present until the proxy has connected.
    #[cfg(feature = "http")]
    tunnel: Option<Box<Tunnel>>,
    /// Whether [`Socket::finish`] has closed the write side.
    is_finished: bool,
}

impl Socket {
    /// Starts to connect; never blocks. Readiness to write says that it is decided, see
    /// [`Socket::connected`].
    pub(crate) fn connect(address: SocketAddr, options: &SocketOptions) -> io::Result<Self> {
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

    /// Takes over a connection that a listener accepted: small answers leave at once, and a peer
    /// that vanished is noticed after about 20 s, whether it is silent or has an answer on its way.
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

    /// Treats the peer as a proxy: [`Socket::connected`] opens `tunnel` before the TLS handshake.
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

    /// Encrypts all that is sent and received from now on; before the first byte of either.
    pub(crate) fn encrypt(&mut self, session: tls::Session) {
        self.tls = Some(Box::new(session));
    }

    /// Our own address.
    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.stream.get()?.local_addr()
    }

    /// Whether the connection stands, with TLS's handshake where there is one: `Ok(false)` while it
    /// is undecided, an error when it failed. To be asked again whenever the socket is ready.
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

    /// Writes as much of `pieces` as the kernel takes now; `Ok(None)` where it takes nothing. Then
    /// the next call must begin with the same bytes: TLS may have encrypted them already.
    pub(crate) fn send(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<Option<usize>> {
        let stream = self.stream.get()?;
        match &mut self.tls {
            Some(tls) => tls.send(stream, pieces),
            None => retry(|| send(stream, pieces)),
        }
    }

    /// Reads what is there; `Ok(None)` where nothing is, `Ok(Some(0))` at the peer's end. With TLS
    /// an end that the peer did not announce is an error.
    pub(crate) fn receive(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        let mut stream = self.stream.get()?;
        let Some(tls) = &mut self.tls else { return retry(|| stream.read(buffer)) };
        let received = tls.receive(stream, buffer);
        let has_ended = match &received {
            Ok(count) => *count == Some(0),
            Err(error) => error.kind() == io::ErrorKind::UnexpectedEof,
        };
        // A TLS peer responds to our close_notify, which precedes our FIN, and its own
        // close_notify precedes its FIN. `took_all` needs the outcome of both FINs, and the socket
        // becomes readable again when that is known.
        if has_ended && self.is_finished && stream.peer_addr().is_ok() {
            return Ok(None);
        }
        received
    }

    /// Writes what TLS has to say of its own, as far as the kernel takes it now.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        #[cfg(feature = "http")]
        if self.tunnel.is_some() {
            // The ClientHello must wait for the proxy's response.
            return Ok(());
        }
        match &mut self.tls {
            Some(tls) => tls.flush(self.stream.get()?).map(drop),
            None => Ok(()),
        }
    }

    /// Says farewell where the protocol has a word for it; the socket is to be dropped then.
    pub(crate) fn close(&mut self) {
        if let Some(tls) = &mut self.tls {
            // The connection ends either way; without it the peer takes it for a broken one.
            let _ended_anyway = self.stream.get().and_then(|stream| tls.close(stream));
        }
    }

    /// Ends our side: nothing more comes, and the peer's last words can still be read. False while
    /// the kernel does not take TLS's own farewell; then it is to be called again.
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

    /// Whether both sides have ended in good order: the peer's kernel has acknowledged our end,
    /// and with it every byte before, and the peer has ended after that.
    pub(crate) fn took_all(&self) -> bool {
        let Ok(stream) = self.stream.get() else { return false };
        // Linux names no peer of a connection that is closed on both sides. One that the peer
        // closed first still waits for its acknowledgement, and has a peer.
        let has_peer = stream.peer_addr();
        matches!(stream.take_error(), Ok(None))
            && has_peer.is_err_and(|error| error.kind() == io::ErrorKind::NotConnected)
    }

    /// What readiness is watched on.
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
    registry.register(&mut SourceFd(&stream.get()?.as_raw_fd()), token, interest)
}

/// One `sendmsg`, which raises no signal.
pub(super) fn send(stream: &TcpStream, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
    SockRef::from(stream).send_vectored_with_flags(pieces, libc::MSG_NOSIGNAL)
}

/// Sets the options that the kernel accepts; WSL 1, for example, lacks `TCP_USER_TIMEOUT`. The
/// protocols' own deadlines still detect a dead peer.
fn tune(socket: &socket2::Socket, user_timeout: Duration) {
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_IDLE)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(KEEPALIVE_PROBES);
    let _optional = socket.set_tcp_nodelay(true);
    let _optional = socket.set_tcp_keepalive(&keepalive);
    let _optional = os::set_user_timeout(socket, user_timeout);
}

/// `None` where the call would block; interrupted ones are made again.
pub(super) fn retry(mut call: impl FnMut() -> io::Result<usize>) -> io::Result<Option<usize>> {
    loop {
        match call() {
            Ok(count) => return Ok(Some(count)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

/// Adds the usual fix to the error of a connection attempt.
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

    /// Calls `ready` until it yields something; the deadline makes a hang a failure.
    fn wait_for<T>(mut ready: impl FnMut() -> Option<T>) -> T {
        for _ in 0..10_000 {
            if let Some(value) = ready() {
                return value;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        panic!("the condition did not come true within 10 s");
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
    fn an_accepted_connection_does_not_outlive_a_peer_that_owes_an_acknowledgement() {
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
