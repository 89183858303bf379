//! A receiver inside your program. It needs the cargo feature `receiver`.
//!
//! ```no_run
//! use logdrive::receiver::{Options, Receiver};
//!
//! let receiver = Receiver::start(Options::new("127.0.0.1:9092".parse()?, "/var/lib/logs"))?;
//! let stats = receiver.shutdown(std::time::Duration::from_secs(5))?;
//! println!("{} records were stored", stats.records);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! It accepts batches from Kafka producers, and stores them in Kafka's segment format.
//!
//! ```text
//! socket -> receive_buffer -> connection -> kafka::broker -> service -> validate -> store
//!   ^                                                                  partition -> segment
//!   '---- replies <---- (sync, if acknowledgements wait for it) <-----------'
//! ```
//!
//! [`Receiver::start`] runs one on its own thread. A process may run several, each with its own
//! address and directory. With [`Options::forward`] it is a relay: it spools batches and forwards
//! them.
//!
//! Invariants:
//!
//! * A batch is acknowledged only when it is as durable as [`Sync`] requires.
//! * A duplicate within the deduplication window is acknowledged but not stored again.
//! * An invalid batch is never written, and every rejection is counted by reason.
//! * A connection's receive buffer is bounded by `connection_bytes_max`, and all buffers together
//!   by 4 GiB. An idle connection has none.
//!
//! # Failures
//!
//! After a failed write or sync, the segment is closed and the affected batches get a retriable
//! error. They leave the deduplication window, since their presence in the page cache proves
//! nothing.
//!
//! A panic while parsing rejects that batch permanently. Any other panic closes the connections and
//! reopens the store.
//!
//! # Untrusted input
//!
//! | Threat | Defence |
//! |---|---|
//! | Oversized requests | Lengths are checked first, and buffers grow only as data arrives. |
//! | Decompression bombs | A batch may expand to [`Options::batch_bytes_decompressed_max`]. |
//! | Malformed batches | Checksums, counts, offsets and lengths are validated before storing. |
//! | Slow clients | [`Options::first_frame_timeout`] and [`Options::progress_timeout`] apply. |
//! | Connection floods | [`Options::connections_max`] applies, and a limit per address if set. |
//! | Path traversal | Topic names are validated before they become file names. |
//!
//! At a connection limit, connections without a request are closed first, then idle ones.
//!
//! SASL allows one attempt per connection. A world-writable directory is refused.
//!
//! Duplicate detection takes up to 48 MiB of memory, and about 60 MiB more while the receiver stops
//! and starts. A topic that was replaced at [`Options::topics_max`] starts again at offset 0. A
//! relay replaces a topic whose latest batch has been forwarded, and forwards a late retry again.

// This folder may use the lower layers, but no ring or spool directly.

mod auth;
mod clean_stop;
mod compression;
mod connection;
mod control;
mod dedupe;
mod error;
mod event_loop;
mod forward;
mod listener;
mod options;
mod partition;
mod producer_ids;
mod reading;
mod receive_buffer;
mod recovery;
mod replies;
mod retention;
mod service;
mod sink;
mod staged;
mod stats;
pub(crate) mod status;
mod storage_check;
mod store;
mod validate;
mod warnings;

#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use mio::{Poll, Waker};

use crate::config::command::ConfigExt;
use crate::outputs::transport::host::authority;
use crate::pipeline::relay::{RejectionMode, Relay, RelayObserver};
use crate::pipeline::relay_warnings;
use crate::primitives::clock::Clock;
use crate::receiver::auth::Authenticator;
use crate::receiver::compression::CompressionThread;
use crate::receiver::control::Control;
use crate::receiver::event_loop::EventLoop;
use crate::receiver::forward::Forwarder;
use crate::receiver::reading::ReadThread;
use crate::receiver::retention::RetentionThread;
use crate::receiver::service::Service;
use crate::receiver::sink::Sink;
use crate::receiver::stats::Counters;
use crate::receiver::store::Store;
use crate::receiver::warnings::Warnings;

pub use crate::batch::Validation;
pub use crate::outputs::transport::tls::Files as TlsFiles;
pub use auth::GuardError;
pub use error::{ReceiverError, StoreError};
pub use options::{Acknowledge, Forward, Options, Sync};
pub use stats::{Forwarded, Refusal, Stats};

/// How long a dropped receiver may take to answer pending requests.
const DROP_DEADLINE: Duration = Duration::from_secs(1);

/// A running receiver. Thread-safe. Dropping it stops it.
///
/// ```
/// use std::time::Duration;
///
/// use logdrive::receiver::{Options, Receiver};
///
/// let dir = tempfile::tempdir()?;
/// let mut options = Options::new("127.0.0.1:0".parse()?, dir.path().join("logs"));
/// options.keep_bytes = Some(10 << 30);
/// let receiver = Receiver::start(options)?;
///
/// let url = format!("receivers://{}/app?name=shop", receiver.local_addr());
/// # let url = format!("{url}&ring.dir={}/rings", dir.path().display());
/// let log = logdrive::Client::open(&url)?;
/// logdrive::info!(log, "order {} accepted", 4711);
/// log.close(Duration::from_secs(30))?;
///
/// let stats = receiver.shutdown(Duration::from_secs(5))?;
/// assert_eq!(stats.records, 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Receiver {
    local_addr: SocketAddr,
    observer: Observer,
    stopper: Stopper,
    thread: Option<JoinHandle<Result<(), ReceiverError>>>,
    /// Held so that the retention thread runs until the receiver is dropped.
    _retention: RetentionThread,
    /// Likewise for the compression thread.
    _compression: Option<CompressionThread>,
}

/// A handle for reading a receiver's statistics from any thread, even after it stops.
#[derive(Clone)]
pub struct Observer {
    counters: Arc<Counters>,
    forwarding: Option<RelayObserver>,
    clock: Clock,
}

impl Observer {
    /// Returns the statistics since startup. Does not block.
    pub fn stats(&self) -> Stats {
        let forwarding = self.forwarding.as_ref();
        let forwarded = forwarding.map(|relay| Forwarded::of(&relay.stats()));
        Stats { forwarded, ..self.counters.snapshot() }
    }
}

/// A handle for stopping a receiver or reloading its credentials from any thread.
///
/// ```
/// use std::time::Duration;
///
/// use logdrive::receiver::{Options, Receiver};
///
/// let dir = tempfile::tempdir()?;
/// let receiver = Receiver::start(Options::new("127.0.0.1:0".parse()?, dir.path().join("logs")))?;
///
/// let stopper = receiver.stopper();
/// std::thread::spawn(move || stopper.stop(Duration::from_secs(5)));
/// receiver.wait()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Stopper {
    clock: Clock,
    control: Arc<Control>,
}

impl Stopper {
    /// Starts a graceful shutdown: stops reading and answers pending requests within `deadline`.
    /// Returns immediately. Only the first call has an effect.
    pub fn stop(&self, deadline: Duration) {
        // Waking cannot fail while `control` keeps the descriptor open.
        let _woken = self.control.stop(self.clock.moment().after(deadline));
    }

    /// Reloads the certificates and users, and closes the connections that they no longer admit.
    pub fn read_again(&self) {
        // Waking cannot fail while `control` keeps the descriptor open.
        let _woken = self.control.request_reload();
    }
}

impl Receiver {
    /// Locks the directory, recovers its segments and starts serving on a new thread.
    ///
    /// Blocks while it scans each last segment that has changed since the latest clean stop.
    ///
    /// # Errors
    /// See [`ReceiverError`]. Nothing is left running on failure.
    pub fn start(mut options: Options) -> Result<Self, ReceiverError> {
        options.check().map_err(ReceiverError::Options)?;
        if options.forward.is_some() {
            // A relay has no store to sync, and such a sync would release its waiting responses.
            options.sync = Sync::None;
        }
        if options.compress && options.forward.is_some() {
            return Err(ReceiverError::Options("compression does not apply to a relay".into()));
        }
        let clock = Clock::start();
        let auth = Authenticator::new(&options, clock.moment())?;
        if let Some(name) = auth.unknown_reader() {
            let text = format!("--readers names {name:?}, who is not in the file of --sasl-users");
            return Err(ReceiverError::Options(text));
        }

        let address = options.listen;
        let listen = |error| ReceiverError::Listen { address, error };
        let listener = listener::listen(address).map_err(listen)?;
        let local_addr = listener.local_addr().map_err(listen)?;

        let poll = Poll::new()?;
        let control = Arc::new(Control::new(Waker::new(poll.registry(), event_loop::WAKE)?));
        let counters = Arc::new(Counters::new(Warnings::new(options.reports.clone())));
        let stopper = Stopper { clock, control: Arc::clone(&control) };

        let (sink, forwarding) = match &options.forward {
            Some(forward) => {
                let relay = start_relay(forward, &options, clock, local_addr, &control)?;
                let observer = relay.observer();
                let forwarder = Forwarder::new(relay, forward.acknowledge, &options);
                (Sink::Forward(Box::new(forwarder)), Some(observer))
            }
            None => {
                let store = Store::open(&options, clock.moment())?;
                (Sink::Store(Box::new(store)), None)
            }
        };

        let mut service = Service::new(sink, &options, Arc::clone(&counters));
        if options.consumers || !options.readers.is_empty() || options.sasl_readers.is_some() {
            let thread = ReadThread::start(&options.dir, control.clone(), counters.clone())?;
            service.set_read_thread(thread);
        }

        let mut compression = None;
        if options.compress {
            compression =
                Some(CompressionThread::start(&options, control.clone(), counters.clone())?);
        }
        let retention =
            RetentionThread::start(&options, Arc::clone(&control), Arc::clone(&counters))?;

        let event_loop = EventLoop::new(poll, listener, service, auth, options, clock, control)?;
        let thread = std::thread::Builder::new()
            .name("logdrive-recv".to_owned())
            .spawn(move || event_loop.run_supervised())?;
        let observer = Observer { counters, forwarding, clock };
        Ok(Self {
            local_addr,
            observer,
            stopper,
            thread: Some(thread),
            _retention: retention,
            _compression: compression,
        })
    }

    /// Returns the bound address.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Returns the statistics since startup. Does not block.
    pub fn stats(&self) -> Stats {
        self.observer.stats()
    }

    /// Returns a handle for reading statistics.
    pub fn observer(&self) -> Observer {
        self.observer.clone()
    }

    /// Returns a handle for stopping the receiver from another thread.
    pub fn stopper(&self) -> Stopper {
        self.stopper.clone()
    }

    /// Stops reading, answers pending requests within `deadline`, syncs all files and returns the
    /// final statistics.
    ///
    /// # Errors
    /// Returns the error that stopped the receiver earlier, if any.
    pub fn shutdown(self, deadline: Duration) -> Result<Stats, ReceiverError> {
        self.stopper.stop(deadline);
        self.wait()
    }

    /// Blocks until the receiver is stopped by a [`Stopper`] or fails.
    ///
    /// # Errors
    /// Returns the error that stopped the receiver.
    pub fn wait(mut self) -> Result<Stats, ReceiverError> {
        self.join()?;
        Ok(self.stats())
    }

    fn join(&mut self) -> Result<(), ReceiverError> {
        match self.thread.take().map(JoinHandle::join) {
            Some(Ok(ended)) => ended,
            Some(Err(_panic)) => Err(ReceiverError::Panicked),
            None => Ok(()),
        }
    }
}

fn start_relay(
    forward: &Forward,
    options: &Options,
    clock: Clock,
    local: SocketAddr,
    control: &Arc<Control>,
) -> Result<Relay, ReceiverError> {
    let mut settings =
        forward.config.settings().map_err(|error| ReceiverError::Options(error.to_string()))?;
    let mut hosts = settings.target.hosts.iter();
    if let Some((host, port)) =
        hosts.find(|(host, port)| listener::is_reached_by(local, host, *port))
    {
        let address = authority(host, *port);
        let text = format!("cannot forward to {address}: that is this receiver's own address");
        return Err(ReceiverError::Options(text));
    }

    settings.spool.dir.get_or_insert_with(|| options.dir.clone());
    relay_warnings::enable(&mut settings);

    let refusals = match forward.acknowledge {
        Acknowledge::Delivered => RejectionMode::Returned,
        Acknowledge::Stored => {
            // An acknowledged batch must survive a crash, so disable the memory fallback. A full
            // disk then rejects batches.
            settings.spool.memory_bytes_max = Some(0);
            if !forward.config.is_set("spool.sync") {
                settings.spool.sync = Sync::Batch;
            }
            RejectionMode::Split
        }
    };

    let control = Arc::clone(control);
    // Waking cannot fail while `control` keeps the descriptor open.
    let on_progress = move || drop(control.wake());
    Ok(Relay::start(Arc::new(settings), clock, refusals, on_progress)?)
}

impl Drop for Receiver {
    fn drop(&mut self) {
        if self.thread.is_some() {
            self.stopper.stop(DROP_DEADLINE);
            // `drop` cannot return the error. Callers that need it use `shutdown`.
            let _outcome = self.join();
        }
    }
}
