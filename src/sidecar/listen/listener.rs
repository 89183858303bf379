//! One listener: binds its sockets, accepts connections within its limit, and stops gracefully.

use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::config::{Acknowledge, Address};
use super::security::Credentials;
use super::syslog::Datagrams;
use super::{Listen, ListenerContext, Protocol, http, syslog};
use crate::primitives::{address, service};
use crate::sidecar::admission::{Refusal, Source};
use crate::sidecar::time::Zone;
use crate::sys::mutex::Mutex;

/// The first bytes of a TLS handshake.
pub(super) const TLS_RECORD: [u8; 2] = [0x16, 0x03];
const ACCEPT_BACKLOG: u32 = 4_096;
/// Delay after a failed `accept`, typically for lack of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often certificate and token files are read again.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);
/// How long open connections get to finish at shutdown.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);
/// At shutdown, a socket that is silent for this long counts as drained.
const SHUTDOWN_QUIET: Duration = Duration::from_millis(50);
/// Frees the connections of peers that vanished.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(60)).with_interval(Duration::from_secs(10));

/// A connection, with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

type Sockets = (Option<TcpListener>, Option<Datagrams>);

pub(super) struct Listener {
    pub config: Listen,
    pub source: Arc<Source>,
    pub context: Arc<ListenerContext>,
    pub credentials: Mutex<Credentials>,
    /// See [`Listen::zone`].
    pub zone: Option<Zone>,
    address: Address,
    is_stopping: watch::Sender<bool>,
}

impl Listener {
    pub(crate) fn new(
        config: Listen,
        context: Arc<ListenerContext>,
    ) -> Result<Self, Box<dyn Error>> {
        let policy = config.policy(Some(&context.client), context.limits)?;
        if config.ack == Acknowledge::Delivered && config.protocol != Protocol::Syslog {
            context.queue.numbers.lock().enable();
        }
        Ok(Self {
            source: Source::new(config.name(), policy, context.queue.clone()),
            credentials: Mutex::new(Credentials::read(&config)?),
            zone: config.zone()?,
            address: config.address()?,
            is_stopping: watch::Sender::new(false),
            config,
            context,
        })
    }

    /// Tries to bind before it returns, so that the sidecar's readiness is known at start-up.
    pub(crate) fn start(self: Arc<Self>) -> JoinHandle<()> {
        let mut bound = self.bind();
        tokio::spawn(async move {
            loop {
                if let Some(sockets) = bound {
                    return self.run(sockets).await;
                }
                if timeout(address::RETRY_INTERVAL, self.stopping()).await.is_ok() {
                    return;
                }
                bound = self.bind();
            }
        })
    }

    pub(crate) fn stop(&self) {
        self.is_stopping.send_replace(true);
    }

    pub(crate) async fn stopping(&self) {
        // The channel cannot close while `self` holds its sender.
        let _ = self.is_stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }

    /// Waits for `input`. Returns `None` if the listener is stopping and nothing more arrives.
    pub(crate) async fn until_drained<T>(&self, input: impl Future<Output = T>) -> Option<T> {
        let quiet = async {
            self.stopping().await;
            sleep(SHUTDOWN_QUIET).await;
        };
        tokio::select! {
            biased;
            value = input => Some(value),
            () = quiet => None,
        }
    }

    /// Waits until the record `number` may be acknowledged.
    pub(crate) async fn confirmation_of(&self, number: u64) {
        self.context.queue.commit_of(number).await;
        if self.config.ack == Acknowledge::Delivered {
            self.context.delivery_of(number).await;
        }
    }

    /// Counts the confirmed records at these queue positions that the destination rejected.
    /// Returns `None` if the sender should retry.
    pub(crate) fn count_rejected(&self, positions: Range<u64>) -> Option<u64> {
        if self.config.ack != Acknowledge::Delivered {
            return Some(0);
        }
        let numbers: Vec<u64> = {
            let known = self.context.queue.numbers.lock();
            positions.map(|position| known.get(position)).collect::<Option<_>>()?
        };
        self.context.client.count_rejected(&numbers)
    }

    pub(crate) fn reload_credentials(&self) {
        match Credentials::read(&self.config) {
            Ok(credentials) => *self.credentials.lock() = credentials,
            Err(error) => self
                .source
                .warn("reload", format_args!("keeping the previous credentials: {error}")),
        }
    }

    fn bind(&self) -> Option<Sockets> {
        let sockets = self.open_sockets();
        self.source.set_problem(
            sockets
                .as_ref()
                .err()
                .map(|error| format!("cannot listen: {}", address::explain(error))),
        );
        sockets.ok().inspect(|_| service::info(&format!("accepting {}", self.config.describe())))
    }

    fn open_sockets(&self) -> io::Result<Sockets> {
        let address = match &self.address {
            Address::Unix { path, mode } => return Ok((None, Some(Datagrams::unix(path, *mode)?))),
            Address::Network(address) => *address,
        };
        // UDP would bypass the encryption and authentication of a TLS listener.
        let has_udp =
            self.config.protocol == Protocol::Syslog && self.config.tls_certificate.is_none();
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        // Accepted sockets inherit these options. A zero linger makes every close a reset, even
        // after a crash, so that the sender does not assume success. `serve` restores the clean
        // close once all input is confirmed.
        let _optional = socket.set_nodelay(true);
        let _optional = SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE);
        if self.config.protocol == Protocol::Syslog {
            SockRef::from(&socket).set_linger(Some(Duration::ZERO))?;
        }
        socket.bind(address)?;
        let datagrams = has_udp.then(|| Datagrams::udp(address)).transpose()?;
        Ok((Some(socket.listen(ACCEPT_BACKLOG)?), datagrams))
    }

    async fn run(self: Arc<Self>, (tcp, datagrams): Sockets) {
        let mut connections = JoinSet::new();
        let streams = async {
            if let Some(tcp) = tcp {
                self.accept(tcp, &mut connections).await;
            }
            while connections.join_next().await.is_some() {}
        };
        let datagrams = async {
            if let Some(datagrams) = datagrams {
                datagrams.serve(&self).await;
            }
        };
        let deadline = async {
            while timeout(RELOAD_INTERVAL, self.stopping()).await.is_err() {
                self.reload_credentials();
            }
            sleep(SHUTDOWN_GRACE).await;
        };
        tokio::select! {
            biased;
            () = deadline => {}
            _ = async { tokio::join!(streams, datagrams) } => {}
        }
        if !connections.is_empty() {
            let count = connections.len();
            self.source.warn(
                "shutdown",
                format_args!(
                    "closing {count} busy connections; their remaining input is not acknowledged"
                ),
            );
        }
        connections.shutdown().await;
    }

    async fn accept(self: &Arc<Self>, tcp: TcpListener, connections: &mut JoinSet<()>) {
        let limit = self.config.connections_max();
        while let Some(accepted) = self.until_drained(tcp.accept()).await {
            while connections.try_join_next().is_some() {}
            match accepted {
                Ok((socket, peer)) if connections.len() < limit as usize => {
                    connections.spawn(self.clone().serve(socket, peer));
                }
                Ok((_, peer)) => {
                    let cause = format_args!(
                        "the limit of {limit} connections is reached; raise `connections_max`"
                    );
                    self.source.refuse(Refusal::ConnectionLimit, peer.ip(), cause);
                }
                Err(error) => {
                    self.source.warn(
                        "accept",
                        format_args!("cannot accept a connection: {error}; check `ulimit -n`"),
                    );
                    sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }

    async fn serve(self: Arc<Self>, mut socket: TcpStream, peer: SocketAddr) {
        let peer = peer.ip().to_canonical();
        // The large futures are boxed to keep thousands of plain syslog connections small.
        let Some(mut stream) = Box::pin(self.handshake(&mut socket, peer)).await else { return };
        if self.config.protocol != Protocol::Syslog {
            return Box::pin(http::serve(&mut *stream, peer, &self)).await;
        }
        let is_confirmed = syslog::serve(&mut *stream, peer, &self).await;
        drop(stream);
        if is_confirmed {
            // If this fails, the sender sees a reset, which is safe.
            let _ = SockRef::from(&socket).set_linger(None);
        }
    }

    async fn handshake<'a>(
        &self,
        socket: &'a mut TcpStream,
        peer: IpAddr,
    ) -> Option<Box<dyn Stream + 'a>> {
        let Some(acceptor) = self.credentials.lock().tls.clone() else {
            return Some(Box::new(socket));
        };
        match timeout(HANDSHAKE_TIMEOUT, acceptor.accept(socket)).await {
            Ok(Ok(stream)) => return Some(Box::new(stream)),
            Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                self.source.refuse(
                    Refusal::Unauthenticated,
                    peer,
                    format_args!("TLS handshake failed: {error}"),
                );
            }
            // TCP health checks connect and leave.
            Ok(Err(_)) => {}
            Err(_) => self.source.refuse(Refusal::Timeout, peer, "TLS handshake timed out"),
        }
        None
    }
}
