//! Waits for a listener's sockets, accepts connections within its limit, and stops gracefully.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::listener::Listener;
use super::sockets::Sockets;
use super::syslog::Datagrams;
use super::{Protocol, http, syslog};
use crate::sidecar::admission::Refusal;
use crate::{address, service};

/// Delay after a failed `accept`, typically for lack of file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// How often certificate and token files are read again.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);
/// How long open connections get to finish at shutdown.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);

/// A listener's sockets, registered with its runtime.
struct Registered {
    sockets: Arc<Sockets>,
    tcp: Option<TcpListener>,
    datagrams: Option<Datagrams>,
}

/// The task that owns a listener's connections.
pub(super) struct Server {
    listener: Arc<Listener>,
}

impl Server {
    pub(super) fn new(listener: Arc<Listener>) -> Self {
        Self { listener }
    }

    /// Tries to bind before it returns, so that the sidecar's readiness is known at start-up.
    pub(super) fn start(self) -> JoinHandle<()> {
        let mut bound = self.bind();
        tokio::spawn(async move {
            loop {
                if let Some(sockets) = bound {
                    return self.run(sockets).await;
                }
                if timeout(address::RETRY_INTERVAL, self.listener.stopping()).await.is_ok() {
                    return;
                }
                bound = self.bind();
            }
        })
    }

    fn register(&self) -> io::Result<Registered> {
        let sockets = self.listener.context.sockets.take(&self.listener.config)?;
        let tcp = sockets.tcp.as_ref().map(|tcp| TcpListener::from_std(tcp.try_clone()?));
        Ok(Registered { tcp: tcp.transpose()?, datagrams: Datagrams::of(&sockets)?, sockets })
    }

    fn bind(&self) -> Option<Registered> {
        match self.register() {
            Ok(sockets) => {
                self.listener.source.set_problem(None);
                service::info(&format!("accepting {}", self.listener.config.describe()));
                Some(sockets)
            }
            Err(error) => {
                let problem = format!("cannot listen: {}", address::explain(&error));
                self.listener.source.set_problem(Some(problem));
                None
            }
        }
    }

    async fn run(self, registered: Registered) {
        let Registered { sockets, tcp, datagrams } = registered;
        let mut connections = JoinSet::new();
        let streams = async {
            if let Some(tcp) = tcp {
                self.accept(tcp, &mut connections).await;
            }
            while connections.join_next().await.is_some() {}
        };
        let datagrams = async {
            if let Some(datagrams) = datagrams {
                datagrams.serve(&self.listener, &sockets).await;
            }
        };
        let deadline = async {
            while timeout(RELOAD_INTERVAL, self.listener.stopping()).await.is_err() {
                self.listener.reload_credentials();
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
            self.listener.source.warn(
                "shutdown",
                format_args!(
                    "closing {count} busy connections; their remaining input is not acknowledged"
                ),
            );
        }
        connections.shutdown().await;
    }

    async fn accept(&self, tcp: TcpListener, connections: &mut JoinSet<()>) {
        let limit = self.listener.config.connections_max();
        while let Some(accepted) = self.listener.until_drained(tcp.accept()).await {
            while connections.try_join_next().is_some() {}
            match accepted {
                Ok((socket, peer)) if connections.len() < limit as usize => {
                    connections.spawn(serve(self.listener.clone(), socket, peer));
                }
                Ok((_, peer)) => {
                    let cause = format_args!(
                        "the limit of {limit} connections is reached; raise `connections_max`"
                    );
                    self.listener.source.refuse(Refusal::ConnectionLimit, peer.ip(), cause);
                }
                Err(error) => {
                    self.listener.source.warn(
                        "accept",
                        format_args!("cannot accept a connection: {error}; check `ulimit -n`"),
                    );
                    sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }
}

/// Serves one accepted connection with the listener's protocol.
async fn serve(listener: Arc<Listener>, mut socket: TcpStream, peer: SocketAddr) {
    let mut peer = peer.ip().to_canonical();
    // The large futures are boxed to keep thousands of plain syslog connections small.
    if listener.config.protocol == Protocol::Syslog {
        match Box::pin(syslog::proxy::accept(&mut socket, peer, &listener)).await {
            Some(sender) => peer = sender,
            None => return,
        }
    }

    let Some((mut stream, certificates)) = Box::pin(listener.handshake(&mut socket, peer)).await
    else {
        return;
    };
    if listener.config.protocol != Protocol::Syslog {
        let requests = Box::pin(http::serve(&mut *stream, peer, &listener));
        listener.while_trusted(certificates, peer, requests).await;
        return;
    }

    let messages = Box::pin(syslog::serve(&mut *stream, peer, &listener));
    let is_confirmed = listener.while_trusted(certificates, peer, messages).await == Some(true);
    drop(stream);
    if is_confirmed {
        // If this fails, the sender sees a reset, which is safe.
        let _ = SockRef::from(&socket).set_linger(None);
    }
}
