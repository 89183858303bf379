//! Shares one client among all adapters with the same configuration.
//!
//! Frameworks create and destroy their outputs freely, on each reload of a configuration or plugin.
//! None of that may wait for the network, or leave a client behind. So a client that has lost its
//! last handle *lingers*: a thread (`logdrive-close`) closes it once its records are delivered or
//! a close would have given up, unless it is shared again first.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::client::ext::ClientExt;
use crate::client::lifecycle::closers::{self, CLOSE_TIMEOUT};
use crate::client::lifecycle::exit;
use crate::client::logger::Logger;
use crate::client::{Client, Start};
use crate::config::{Config, Settings};
use crate::pipeline::flush::Occasion;
use crate::primitives::error::{Code, Error};
use crate::sys::process::per_process::PerProcess;
use crate::sys::sync::mutex::Mutex;

/// The maximum number of lingering clients. A further one is closed at once, and leaves its backlog
/// in the spool.
const LINGERING_MAX: usize = 16;

static CLIENTS: PerProcess<Mutex<Clients>> = PerProcess::new();

#[derive(Default)]
struct Clients {
    in_use: Vec<Weak<Shared>>,
    lingering: Vec<Lingering>,
    next_ticket: u64,
}

struct Lingering {
    /// Identifies this period of lingering, and so the thread that may close the client.
    ticket: u64,
    client: Client,
}

/// A client with at least one handle.
struct Shared {
    client: Client,
}

/// One adapter's use of a shared client. See [`Client::lease`].
///
/// Dropping the last handle closes the client in the background, without waiting.
pub struct SharedHandle {
    shared: Arc<Shared>,
    logger: Logger,
}

fn clients() -> &'static Mutex<Clients> {
    CLIENTS.get_or_init(Mutex::default)
}

impl SharedHandle {
    pub(crate) fn take(config: &Config, start: Start, stream: Option<&str>) -> Result<Self, Error> {
        let settings = config.settings()?;

        // These are dropped after the lock is released, because dropping the last one takes it.
        let mut in_use = Vec::new();
        let mut clients = clients().lock();
        clients.in_use.retain(|shared| shared.strong_count() > 0);
        in_use.extend(clients.in_use.iter().filter_map(Weak::upgrade));

        for shared in &in_use {
            if let Some(logger) = logger_of(&shared.client, &settings, stream)? {
                return Ok(Self { shared: shared.clone(), logger });
            }
        }

        for index in 0..clients.lingering.len() {
            if let Some(logger) = logger_of(&clients.lingering[index].client, &settings, stream)? {
                let client = clients.lingering.remove(index).client;
                return Ok(clients.share(client, logger));
            }
        }

        if let Some(stream) = stream {
            Client::check_stream_name(stream)?;
        }
        let client = Client::start_as(config, start)?;
        let logger = stream.map_or(Ok(Logger::clone(&client)), |stream| client.stream(stream))?;
        Ok(clients.share(client, logger))
    }

    /// Returns the shared client.
    pub fn client(&self) -> &Client {
        &self.shared.client
    }

    /// Returns the logger of the stream that the handle was taken for.
    pub fn logger(&self) -> &Logger {
        &self.logger
    }

    /// Flushes as [`Client::flush_unless_stalled`] does, and drops the handle. If it is the last
    /// one and the flush has succeeded, the client is closed when this returns.
    ///
    /// Returns whether the flush has succeeded.
    pub fn release(self, go_on: impl FnMut() -> bool) -> bool {
        let is_flushed = self.client().flush_unless_stalled(go_on);
        if !is_flushed || exit::has_begun() {
            return is_flushed;
        }

        if self.stop_sharing_if_last() {
            let _reported_as_a_warning = self.client().clone().close(CLOSE_TIMEOUT);
        }
        true
    }

    /// Gives up the handle as [`Client::close_interruptibly`] would close a client of its own. If
    /// there are other handles, the client is only flushed.
    ///
    /// # Errors
    ///
    /// As for [`Client::close_checked`].
    pub fn close(
        self,
        deadline: Option<Duration>,
        mut go_on: impl FnMut() -> bool,
    ) -> Result<(), Error> {
        let client = self.client();
        if self.stop_sharing_if_last() {
            return client.clone().close_interruptibly(deadline, go_on);
        }

        let occasion = deadline.map_or(Occasion::Close, Occasion::Timeout);
        if !client.fork_chain().flush(occasion, &mut go_on) {
            return Err(client.timeout_error());
        }
        client.check_drops()
    }

    /// Returns whether this is the client's only handle. If so, no further one can be taken.
    fn stop_sharing_if_last(&self) -> bool {
        let mut clients = clients().lock();
        // New handles are made only under the lock.
        let is_last = Arc::strong_count(&self.shared) == 1;
        if is_last {
            clients.in_use.retain(|other| other.as_ptr() != Arc::as_ptr(&self.shared));
        }
        is_last
    }
}

impl Clients {
    fn share(&mut self, client: Client, logger: Logger) -> SharedHandle {
        let shared = Arc::new(Shared { client });
        self.in_use.push(Arc::downgrade(&shared));
        SharedHandle { shared, logger }
    }

    /// Keeps `client` for a later handle, and starts the thread that closes it otherwise. Returns
    /// false if the caller must close it.
    fn linger(&mut self, client: &Client) -> bool {
        let ticket = self.next_ticket;
        self.next_ticket += 1;

        // During exit it stays open for the exit flush, which all clients share.
        if !exit::has_begun() {
            if self.lingering.len() >= LINGERING_MAX {
                return false;
            }
            let client = client.clone();
            if !closers::start(move || close_unless_shared(&client, ticket)) {
                return false;
            }
        }

        self.lingering.push(Lingering { ticket, client: client.clone() });
        true
    }

    fn position_of(&self, ticket: u64) -> Option<usize> {
        self.lingering.iter().position(|lingering| lingering.ticket == ticket)
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if self.client.is_closed() {
            return;
        }

        let has_pipeline = self.client.process().is_some_and(|it| it.flusher().is_some());
        let may_linger = has_pipeline || exit::has_begun();
        let lingers = may_linger && clients().lock().linger(&self.client);
        if !lingers {
            let _reported_as_a_warning = self.client.clone().close(Duration::ZERO);
        }
    }
}

/// Returns the logger for `stream` if `client` is open, has these `settings`, and has room for the
/// stream.
fn logger_of(
    client: &Client,
    settings: &Settings,
    stream: Option<&str>,
) -> Result<Option<Logger>, Error> {
    // Each test reads only the records of its own `memory://` client.
    let is_suitable = !client.is_closed()
        && !settings.client.is_in_memory
        && client.fork_chain().settings().is_interchangeable_with(settings);
    if !is_suitable {
        return Ok(None);
    }

    match stream.map_or(Ok(Logger::clone(client)), |stream| client.stream(stream)) {
        Err(error) if error.code() == Code::TooManyStreams => Ok(None),
        result => result.map(Some),
    }
}

/// The body of a `logdrive-close` thread.
fn close_unless_shared(client: &Client, ticket: u64) {
    let mut lingers = || !exit::has_begun() && clients().lock().position_of(ticket).is_some();
    let request = client.request_flush();
    let is_flushed = request.is_none_or(|request| request.wait(Occasion::Close, &mut lingers));

    let mut clients = clients().lock();
    let Some(index) = clients.position_of(ticket) else { return };
    if exit::has_begun() {
        return;
    }

    clients.lingering.remove(index);
    drop(clients);

    let timeout = if is_flushed { CLOSE_TIMEOUT } else { Duration::ZERO };
    let _reported_as_a_warning = client.clone().close(timeout);
}
