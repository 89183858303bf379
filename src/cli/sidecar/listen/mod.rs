//! Network sources: HTTP, OTLP and syslog. The listeners of one destination share a thread.
//!
//! An acknowledgement means that the records are spooled. With `ack = "delivered"`, it also waits
//! for the destination. Syslog and RELP cannot tell a sender that a record was rejected, so such
//! records are acknowledged too. Plain TCP is confirmed by a clean close, and otherwise reset.

mod budget;
mod config;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz;
mod http;
mod listener;
pub(crate) mod otlp;
mod security;
mod server;
mod sockets;
pub(crate) mod syslog;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use budget::Budget;
pub(crate) use config::{Listen, Protocol};
use listener::Listener;
use logdrive::Client;
use server::Server;
pub(crate) use sockets::{SocketPool, probe_address};
use tokio::runtime;
use tokio::runtime::Runtime;
use tokio::sync::{Mutex, MutexGuard};
use tokio::task::JoinHandle;

use crate::sidecar::admission::{Queue, RecordLimits, Source};

/// Memory for HTTP request bodies, apart from one large OTLP request.
const BODIES_BYTES: usize = 8 << 20;
/// Memory for incomplete syslog messages.
const FRAGMENTS_BYTES: usize = 16 << 20;
/// The longest wait for one flush with `ack = "delivered"`.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(30);

/// The state that the listeners of one destination share.
struct ListenerContext {
    client: Client,
    queue: Arc<Queue>,
    limits: RecordLimits,
    sockets: Arc<SocketPool>,
    bodies: Budget,
    fragments: Budget,
    /// The read buffer that all connections share. Its fair lock also lets only one connection at a
    /// time decode and queue its input, which bounds memory.
    turn: Mutex<Vec<u8>>,
    /// How many of the input queue's records are known to be delivered. The lock is held during the
    /// flush that updates it, so that only one flush runs at a time.
    delivered: Arc<Mutex<u64>>,
}

impl ListenerContext {
    /// Waits, in order of arrival, until the caller may push to the queue.
    async fn take_turn(&self) -> MutexGuard<'_, Vec<u8>> {
        let turn = self.turn.lock().await;
        self.queue.room().await;
        turn
    }

    /// Waits until the destination has responded to the first `number` records of the input queue,
    /// which must already be in the spool.
    async fn delivery_of(&self, number: u64) {
        loop {
            let mut delivered = self.delivered.clone().lock_owned().await;
            if *delivered >= number {
                return;
            }

            let client = self.client.clone();
            let committed = self.queue.committed();
            tokio::task::spawn_blocking(move || {
                if client.flush(FLUSH_TIMEOUT).is_ok() {
                    *delivered = committed;
                }
            });
        }
    }
}

/// The running listeners of one destination. Dropping it stops them gracefully.
pub(crate) struct Listeners {
    context: Arc<ListenerContext>,
    /// Started with the first listener.
    runtime: Option<Runtime>,
    running: Vec<(Arc<Listener>, JoinHandle<()>)>,
}

impl Listeners {
    pub(crate) fn new(
        client: Client,
        queue: Arc<Queue>,
        limits: RecordLimits,
        sockets: Arc<SocketPool>,
    ) -> Self {
        let context = ListenerContext {
            client,
            queue,
            limits,
            sockets,
            bodies: Budget::new(BODIES_BYTES),
            fragments: Budget::new(FRAGMENTS_BYTES),
            turn: Mutex::default(),
            delivered: Arc::default(),
        };
        Self { context: Arc::new(context), runtime: None, running: Vec::new() }
    }

    /// Starts and stops listeners to match `configs`. Unchanged ones keep their connections.
    ///
    /// A listener that cannot bind reports that through its source and keeps trying.
    pub(crate) fn configure(&mut self, configs: &[Listen]) -> Result<(), Box<dyn Error>> {
        self.stop_all_except(configs);
        for config in configs {
            if let Some((listener, _)) = self.running.iter().find(|(one, _)| one.config == *config)
            {
                listener.reload_credentials();
                continue;
            }

            let runtime = match &mut self.runtime {
                Some(runtime) => runtime,
                none => none.insert(
                    runtime::Builder::new_multi_thread()
                        .worker_threads(1)
                        .thread_name("logdrive-listen")
                        .enable_all()
                        .build()?,
                ),
            };

            let _context = runtime.enter();
            let listener = Arc::new(Listener::new(config.clone(), self.context.clone())?);
            self.running.push((listener.clone(), Server::new(listener).start()));
        }
        Ok(())
    }

    pub(crate) fn sources(&self) -> impl Iterator<Item = Arc<Source>> {
        self.running.iter().map(|(listener, _)| listener.source.clone())
    }

    /// Returns the listeners that could not bind their address yet.
    pub(crate) fn unbound(&self) -> impl Iterator<Item = &Listen> {
        let listeners = self.running.iter().map(|(listener, _)| listener);
        listeners.filter(|one| one.source.problem().is_some()).map(|one| &one.config)
    }

    /// Stops accepting input, after a grace period for input that is on its way.
    pub(crate) fn stop(&mut self) {
        self.stop_all_except(&[]);
    }

    /// Stops the listeners that are not in `kept`.
    pub(crate) fn stop_all_except(&mut self, kept: &[Listen]) {
        let Some(runtime) = &self.runtime else { return };
        let stopped: Vec<_> =
            self.running.extract_if(.., |(one, _)| !kept.contains(&one.config)).collect();
        // All are told first, so that their grace periods overlap.
        for (listener, _) in &stopped {
            listener.stop();
        }
        for (_, task) in stopped {
            // A panic has already been printed.
            let _ = runtime.block_on(task);
        }
    }
}

impl Drop for Listeners {
    fn drop(&mut self) {
        self.stop();
        if let Some(runtime) = self.runtime.take() {
            // A flush may still be waiting for an unreachable destination.
            runtime.shutdown_background();
        }
    }
}
