//! The state that a listener's connections share: its configuration, credentials, queue and stop
//! signal.

use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::config::Acknowledge;
use super::security::Credentials;
use super::{Listen, ListenerContext, Protocol};
use crate::sys::sync::mutex::Mutex;
use crate::tools::sidecar::admission::{Refusal, Source};
use crate::tools::sidecar::time::Zone;

/// The first bytes of a TLS handshake.
pub(super) const TLS_RECORD: [u8; 2] = [0x16, 0x03];
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// At shutdown, a socket that is silent for this long counts as drained.
const SHUTDOWN_QUIET: Duration = Duration::from_millis(50);

/// A connection, with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(super) struct Listener {
    pub config: Listen,
    pub source: Arc<Source>,
    pub context: Arc<ListenerContext>,
    pub credentials: Mutex<Credentials>,
    /// See [`Listen::zone`].
    pub zone: Option<Zone>,
    is_stopping: watch::Sender<bool>,
}

impl Listener {
    pub(crate) fn new(
        config: Listen,
        context: Arc<ListenerContext>,
    ) -> Result<Self, Box<dyn Error>> {
        let policy = config.policy(&context.client, context.limits)?;
        if config.ack == Acknowledge::Delivered && config.protocol != Protocol::Syslog {
            context.queue.numbers.lock().enable();
        }

        Ok(Self {
            source: Source::new(config.name(), policy, context.queue.clone()),
            credentials: Mutex::new(config.credentials()?),
            zone: config.zone()?,
            is_stopping: watch::Sender::new(false),
            config,
            context,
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

    /// Waits until the first `number` records of the input queue may be acknowledged to the client:
    /// until they are in the spool or, with `ack = "delivered"`, the destination has responded.
    pub(crate) async fn confirmation_of(&self, number: u64) {
        self.context.queue.commit_of(number).await;
        if self.config.ack == Acknowledge::Delivered {
            self.context.delivery_of(number).await;
        }
    }

    /// Returns how many of the records at `positions` in the input queue the destination rejected.
    /// Call it after `confirmation_of`. Returns `None` if some may have been dropped or their
    /// outcome is unknown, so that the client should retry.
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
        match self.config.credentials() {
            Ok(credentials) => *self.credentials.lock() = credentials,
            Err(error) => self
                .source
                .warn("reload", format_args!("keeping the previous credentials: {error}")),
        }
    }

    /// Performs the TLS handshake, if the listener uses TLS. Returns `None` if it fails.
    pub(crate) async fn handshake<'a>(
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
