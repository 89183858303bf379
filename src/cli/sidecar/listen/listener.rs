//! The state that a listener's connections share: its configuration, credentials, queue and stop
//! signal.

use std::error::Error;
use std::io;
use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use logdrive::internals::cli::client::ClientExt;
use logdrive::internals::cli::connection::tls::explain;
use logdrive::internals::cli::sys::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::config::Acknowledge;
use super::security::{ClientCertificates, Tls, Tokens};
use super::{Listen, ListenerContext, Protocol};
use crate::parser::time::Zone;
use crate::sidecar::admission::{Refusal, Source};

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
    /// It notifies the connections only if the CAs change.
    tls: Option<watch::Sender<Tls>>,
    pub tokens: Mutex<Tokens>,
    /// See [`Listen::zone`].
    pub zone: Option<Zone>,
    /// See [`Listen::request_bytes_max`].
    pub request_bytes_max: usize,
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
            tls: config.tls()?.map(watch::Sender::new),
            tokens: Mutex::new(config.tokens()?),
            zone: config.zone()?,
            request_bytes_max: config.request_bytes_max()?,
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

    /// A broken certificate does not delay the removal of a token, nor the other way round.
    pub(crate) fn reload_credentials(&self) {
        for outcome in [self.reload_tls(), self.reload_tokens()] {
            if let Err(error) = outcome {
                self.source
                    .warn("reload", format_args!("keeping the previous credentials: {error}"));
            }
        }
    }

    fn reload_tls(&self) -> Result<(), Box<dyn Error>> {
        let (Some(tls), Some(new)) = (&self.tls, self.config.tls()?) else { return Ok(()) };
        tls.send_if_modified(|current| {
            let has_new_authorities = !new.acceptor.has_authorities_of(&current.acceptor);
            *current = new;
            has_new_authorities
        });
        Ok(())
    }

    fn reload_tokens(&self) -> Result<(), Box<dyn Error>> {
        let tokens = Tokens::reload(self.config.token_file.as_deref())?;
        *self.tokens.lock() = tokens;
        Ok(())
    }

    /// Runs `work` for a client. Returns `None` if a reload has removed the client's CA first.
    pub(crate) async fn while_trusted<T>(
        &self,
        certificates: Option<ClientCertificates>,
        peer: IpAddr,
        work: impl Future<Output = T> + Unpin,
    ) -> Option<T> {
        let Some(certificates) = certificates else { return Some(work.await) };
        tokio::select! {
            biased;
            () = certificates.distrust() => {
                let cause = "its certificate is no longer valid for `tls_client_ca`";
                self.source.refuse(Refusal::Unauthenticated, peer, cause);
                None
            }
            value = work => Some(value),
        }
    }

    /// Performs the TLS handshake, if the listener uses TLS. Returns `None` if it fails.
    pub(crate) async fn handshake<'a>(
        &self,
        socket: &'a mut TcpStream,
        peer: IpAddr,
    ) -> Option<(Box<dyn Stream + 'a>, Option<ClientCertificates>)> {
        let Some(tls) = &self.tls else { return Some((Box::new(socket), None)) };
        let tls = tls.subscribe();
        let handshaker = tls.borrow().handshaker.clone();

        match timeout(HANDSHAKE_TIMEOUT, handshaker.accept(socket)).await {
            Ok(Ok(stream)) => {
                let (_, session) = stream.get_ref();
                let chain = session.peer_certificates().map(<[_]>::to_vec);
                let certificates = chain.map(|chain| ClientCertificates { chain, tls });
                return Some((Box::new(stream), certificates));
            }
            Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                let cause = match error.downcast::<rustls::Error>() {
                    Ok(error) => explain(&error, false),
                    Err(other) => other.to_string(),
                };
                self.source.refuse(
                    Refusal::Unauthenticated,
                    peer,
                    format_args!("TLS handshake failed: {}", cause.trim_start_matches("TLS: ")),
                );
            }
            // TCP health checks connect and leave.
            Ok(Err(_)) => {}
            Err(_) => self.source.refuse(Refusal::Timeout, peer, "TLS handshake timed out"),
        }
        None
    }
}
