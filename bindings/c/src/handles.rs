//! Handles are numbers disguised as pointers. They are never dereferenced and never reused.
//!
//! A table holds the open objects, so a closed, mistyped or foreign handle is detected by a failed
//! lookup. A handle's high bits lie outside every address space: no real pointer is mistaken for
//! one, and dereferencing one faults immediately.
//!
//! The table has no lock, which a forked child could inherit in its locked state. Each change
//! replaces it with a modified copy. Log calls bypass it through a per-thread cache (`recent` in
//! `bindings/shared`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use logdrive_bindings::recent;
use logdrive_core::internals::bindings::client::site::Handle;
use logdrive_core::internals::bindings::client::{AdapterApi, ClientExt, SharedHandle};
use logdrive_core::internals::bindings::ring::abandoned;
use logdrive_core::internals::bindings::sys::atomic_arc::AtomicArc;
use logdrive_core::internals::bindings::sys::{cancel, sanitizers, signal_stack, signals};
use logdrive_core::{Client, Code, Config, Logger, Severity};

use crate::children::Addition;
use crate::handle_bits::{LOGGER, STEP, STREAM_BITS, STREAM_SHIFT};
use crate::{children, codes, levels, stale};

/// An opaque handle to a configuration.
pub struct ConfigHandle {
    _opaque: (),
}

/// An opaque handle to a client.
pub struct ClientHandle {
    _opaque: (),
}

/// An opaque handle to one stream of a client, or to a child logger. Valid until the client is
/// closed.
pub struct LoggerHandle {
    _opaque: (),
}

#[derive(Clone)]
enum Entry {
    Config(Arc<Config>),
    Client(ClientEntry),
    Logger(Logger),
}

#[derive(Clone)]
pub(crate) struct ClientEntry {
    pub(crate) client: Client,
    /// The lowest serial number that a child logger of this client can have.
    first_child_serial: usize,
    pub(crate) sharing: Option<Arc<Sharing>>,
}

/// What makes a client the result of logdrive_open_shared.
pub(crate) struct Sharing {
    /// The URL as its first caller wrote it, or `None` for LOGDRIVE_URL. The same text gets the
    /// same client even where shared handles do not: for `memory://`, and after a fork.
    pub(crate) url: Option<String>,
    pub(crate) _shared_handle: SharedHandle,
}

/// The open objects, by handle.
#[derive(Clone, Default)]
struct Table(BTreeMap<usize, Entry>);

/// The high 16 bits of every handle, which put it above all valid addresses.
const MARK: usize = 0x1d5e << 48;

/// The process-wide table of open handles. It is `None` instead of an empty table while nothing is
/// open, so that leak checkers find no allocation at exit.
static TABLE: AtomicArc<Table> = AtomicArc::empty();
/// The number of handles issued so far.
static ISSUED: AtomicUsize = AtomicUsize::new(0);

impl Table {
    /// Returns a snapshot of the table.
    fn now() -> Arc<Table> {
        TABLE.load().unwrap_or_default()
    }

    /// Replaces the global table with a copy that `body` has modified. If another thread replaces
    /// the table first, `body` is called again with a fresh copy.
    fn change<T>(mut body: impl FnMut(&mut Table) -> Result<T, Code>) -> Result<T, Code> {
        loop {
            let current = TABLE.load();
            let mut changed = current.as_deref().cloned().unwrap_or_default();
            let outcome = body(&mut changed)?;
            let next = (!changed.0.is_empty()).then(|| Arc::new(changed));
            if TABLE.replace_if(current.as_ref(), next) {
                return Ok(outcome);
            }
        }
    }

    fn find(&self, handle: usize) -> Result<&Entry, Code> {
        self.0.get(&handle).ok_or_else(|| absent(handle))
    }

    fn logger(&self, handle: usize) -> Result<Logger, Code> {
        match self.find(handle)? {
            Entry::Logger(logger) => Ok(logger.clone()),
            Entry::Config(_) | Entry::Client(_) => Err(Code::InvalidArgument),
        }
    }

    /// Returns the handle of a shared client for which `is_match` returns true.
    fn find_shared(&self, is_match: impl Fn(&Client, &Sharing) -> bool) -> Option<usize> {
        let found = self.0.iter().find(|(_, entry)| match entry {
            Entry::Client(it) => it.sharing.as_ref().is_some_and(|how| is_match(&it.client, how)),
            Entry::Config(_) | Entry::Logger(_) => false,
        });
        found.map(|(handle, _)| *handle)
    }

    /// Returns the handle of the stream's logger that `handle` was derived from. A handle that is
    /// not a child logger's is returned unchanged.
    fn root_of(&self, handle: usize) -> Result<usize, Code> {
        if !children::is_child(handle) {
            return Ok(handle);
        }
        if let Ok(child) = children::get(handle) {
            return Ok(child.root);
        }

        let owner = self.0.iter().find(|(client, entry)| match entry {
            Entry::Client(it) => children::belongs_to(handle, **client, it.first_child_serial),
            Entry::Config(_) | Entry::Logger(_) => false,
        });
        let (client, _) = owner.ok_or(Code::Closed)?;
        Ok(client | LOGGER | handle & STREAM_BITS)
    }

    /// Looks up a stream's logger or a child logger. An evicted child stands for its stream's.
    fn logger_or_child(&self, handle: usize) -> Result<Logger, Code> {
        match children::get(handle) {
            Ok(child) => Ok(child.logger.clone()),
            Err(_evicted_or_no_child) => self.logger(self.root_of(handle)?),
        }
    }

    fn config(&self, handle: *const ConfigHandle) -> Result<&Arc<Config>, Code> {
        match self.find(handle.addr())? {
            Entry::Config(config) => Ok(config),
            Entry::Client(_) | Entry::Logger(_) => Err(Code::InvalidArgument),
        }
    }
}

/// Returns the error for a handle that is not in the table: closed if it was once issued, and
/// otherwise invalid.
fn absent(handle: usize) -> Code {
    // Relaxed: the call that returned the handle had already incremented the counter.
    let given = ISSUED.load(Ordering::Relaxed);
    let number = (handle ^ MARK) / STEP;
    let is_logger = (handle & !STREAM_BITS) % STEP == LOGGER;
    let was_given = (handle.is_multiple_of(STEP) || is_logger) && (1..=given).contains(&number);
    if was_given { Code::Closed } else { Code::InvalidArgument }
}

/// Returns a new, unique handle.
fn next_handle() -> usize {
    // Relaxed: only uniqueness matters.
    MARK | ((ISSUED.fetch_add(1, Ordering::Relaxed) + 1) * STEP)
}

/// Stores a configuration and returns its handle.
pub(crate) fn add_config(config: Config) -> Result<*mut ConfigHandle, Code> {
    let handle = next_handle();
    let entry = Entry::Config(Arc::new(config));
    Table::change(|table| {
        table.0.insert(handle, entry.clone());
        Ok(())
    })?;
    Ok(std::ptr::without_provenance_mut(handle))
}

/// Returns a snapshot of a configuration.
pub(crate) fn config(handle: *const ConfigHandle) -> Result<Arc<Config>, Code> {
    Table::now().config(handle).cloned()
}

/// Modifies a configuration atomically. The outer error reports an invalid handle, and the inner
/// one comes from `body`. Nothing changes in either case.
///
/// `body` is called again if another thread changes the handle table at the same time.
pub(crate) fn change_config<E>(
    handle: *const ConfigHandle,
    mut body: impl FnMut(&mut Config) -> Result<(), E>,
) -> Result<Result<(), E>, Code> {
    Table::change(|table| {
        let mut config = Config::clone(table.config(handle)?);
        let outcome = body(&mut config);
        if outcome.is_ok() {
            table.0.insert(handle.addr(), Entry::Config(Arc::new(config)));
        }
        Ok(outcome)
    })
}

pub(crate) fn remove_config(handle: *const ConfigHandle) -> Result<(), Code> {
    Table::change(|table| {
        table.config(handle)?;
        table.0.remove(&handle.addr());
        Ok(())
    })
}

/// Returns the handle of the shared client that was opened with this `url`, if there is one.
pub(crate) fn shared_client(url: Option<&str>) -> Option<*mut ClientHandle> {
    let handle = Table::now().find_shared(|_, sharing| sharing.url.as_deref() == url)?;
    Some(std::ptr::without_provenance_mut(handle))
}

/// Stores a client and returns its handle. A shared client that is already stored keeps its handle.
pub(crate) fn add_client(
    client: Client,
    sharing: Option<Sharing>,
) -> Result<*mut ClientHandle, Code> {
    let handle = levels::claim(next_handle);
    let core = client.clone();
    let first_child_serial = children::next_serial();
    let entry = ClientEntry { client, first_child_serial, sharing: sharing.map(Arc::new) };

    let stored = Table::change(|table| {
        if let Some(known) = table.find_shared(|other, _| other.is_same(&core)) {
            return Ok(known);
        }
        table.0.insert(handle, Entry::Client(entry.clone()));
        Ok(handle)
    })?;
    if stored != handle {
        levels::release(handle);
        return Ok(std::ptr::without_provenance_mut(stored));
    }

    let control = AdapterApi::of(&core).levels();
    control.link_filter(levels::index(handle) as u16);
    control.watch(Box::new(move |thresholds| {
        // Once the client is closed, its entry in the level tables may belong to another client.
        if Table::now().find(handle).is_ok() {
            levels::update(handle, thresholds);
        }
    }));
    Ok(std::ptr::without_provenance_mut(handle))
}

pub(crate) fn client(handle: *const ClientHandle) -> Result<Client, Code> {
    match Table::now().find(handle.addr())? {
        Entry::Client(entry) => Ok(entry.client.clone()),
        Entry::Config(_) | Entry::Logger(_) => Err(Code::InvalidArgument),
    }
}

/// Takes a client and its loggers out of the table.
pub(crate) fn remove_client(handle: *const ClientHandle) -> Result<ClientEntry, Code> {
    let owner = handle.addr();
    let entry = Table::change(|table| match table.find(owner)? {
        Entry::Client(client) => {
            let client = client.clone();
            table.0.retain(|handle, _| handle / STEP != owner / STEP);
            Ok(client)
        }
        Entry::Config(_) | Entry::Logger(_) => Err(Code::InvalidArgument),
    })?;

    levels::release(owner);
    children::remove_all(owner);
    Ok(entry)
}

/// Returns the handle for a client's logger. The same stream always gets the same handle.
pub(crate) fn add_logger(
    owner: *const ClientHandle,
    logger: &Logger,
) -> Result<*mut LoggerHandle, Code> {
    let owner = owner.addr();
    let handle = owner | LOGGER | usize::from(AdapterApi::of(logger).stream_id().0) << STREAM_SHIFT;

    Table::change(|table| {
        // The client may have been closed since its logger was made.
        table.find(owner)?;
        let logger = AdapterApi::with_handle(logger.clone(), Handle(handle as u64));
        table.0.insert(handle, Entry::Logger(logger));
        Ok(())
    })?;
    Ok(std::ptr::without_provenance_mut(handle))
}

/// Stores the logger that `derive` creates from `parent`, and returns its handle.
pub(crate) fn add_child(
    parent: *const LoggerHandle,
    addition: Addition<'_>,
    derive: &dyn Fn(&Logger) -> Logger,
) -> Result<*mut LoggerHandle, Code> {
    let table = Table::now();
    let root = table.root_of(parent.addr())?;
    let create = || Ok(derive(&table.logger_or_child(parent.addr())?));
    let handle = children::add(root, parent.addr(), addition, create)?;

    // A concurrent close may have missed the child.
    if let Err(code) = Table::now().find(root) {
        children::remove(handle);
        return Err(code);
    }
    Ok(std::ptr::without_provenance_mut(handle))
}

/// Given a child logger, returns the handle of the stream's logger that it was derived from, or
/// NULL if its client is closed. Any other handle is returned unchanged.
pub(crate) fn root_of(handle: *const LoggerHandle) -> *mut LoggerHandle {
    let root = Table::now().root_of(handle.addr()).unwrap_or(0);
    std::ptr::without_provenance_mut(root)
}

/// Returns whether the client of a logger is in the table.
pub(crate) fn is_open(logger: usize) -> bool {
    let table = Table::now();
    table.root_of(logger).is_ok_and(|root| table.find(root).is_ok())
}

pub(crate) fn free_child(handle: *const LoggerHandle) -> Result<(), Code> {
    if !children::is_child(handle.addr()) {
        return Err(Code::InvalidArgument);
    }
    children::free(handle.addr())
}

/// Runs `body` with the logger behind a handle. Every log call outside the fast path passes here.
#[inline(always)]
pub(crate) fn with_logger<T>(
    handle: *const LoggerHandle,
    body: impl FnOnce(&Logger) -> Result<T, Code>,
) -> Result<T, Code> {
    let handle = handle.addr();
    abandoned::recover();
    let _exempt = sanitizers::exempt();
    signal_stack::with_room(move || recent::with_logger(handle as u64, || look_up(handle), body))
}

/// Runs `body` with the logger behind `handle`, if `severity` is enabled.
///
/// `body` returns an outer error for invalid arguments, which this function counts as a refused
/// record. Its inner result is that of the log call, which counts its own refusals.
#[inline(always)]
pub(crate) fn log(
    handle: *const LoggerHandle,
    severity: i32,
    body: impl FnOnce(&Logger, Severity) -> Result<Result<(), Code>, Code>,
) -> Result<(), Code> {
    let outcome = with_logger(handle, |logger| {
        let checked = codes::severity(severity).and_then(|severity| {
            if logger.is_enabled(severity) { body(logger, severity) } else { Ok(Ok(())) }
        });
        // A thread's cache can still hold the logger of a closed client.
        checked.unwrap_or_else(|code| match AdapterApi::of(logger).refuse_as_invalid() {
            Err(Code::Closed) => Err(Code::Closed),
            _ => Err(code),
        })
    });
    stale::check(handle.addr(), outcome, is_open);
    outcome
}

/// Returns the handle with which a call makes its fast attempt, without looking up the `Logger`.
#[inline(always)]
pub(crate) fn fast(handle: *const LoggerHandle) -> Handle {
    Handle(handle.addr() as u64)
}

/// Finds a logger in the table, and remembers it for the thread's next call.
#[cold]
fn look_up(handle: usize) -> Result<Logger, Code> {
    // This allocates, so a handler must not leave it with `siglongjmp`.
    let _blocked = signals::block_all();
    // Evicting a closed client from the cache closes its file descriptors.
    let _held = cancel::hold_off();
    let table = Table::now();
    let logger = table.logger_or_child(handle)?;

    // Freed children that are still in use must not evict each other.
    let is_freed = children::is_child(handle) && !children::exists(handle);
    let is_open = |known: u64| {
        let known = known as usize;
        if !children::is_child(known) {
            table.0.contains_key(&known)
        } else if is_freed {
            table.root_of(known).is_ok()
        } else {
            children::exists(known)
        }
    };

    drop(recent::remember(handle as u64, &logger, is_open));
    Ok(logger)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn closed_handles_are_distinguished_from_invalid_ones() {
        let config = add_config(Config::new()).unwrap();
        assert!(super::config(config).is_ok());
        assert_eq!(client(config.cast()).err(), Some(Code::InvalidArgument));
        assert_eq!(remove_config(config), Ok(()));
        assert_eq!(remove_config(config), Err(Code::Closed));
        for foreign in
            [0usize, 1, 4096, MARK, MARK | 1, usize::MAX, config.addr() + 1, config.addr() << 1]
        {
            let foreign: *const ConfigHandle = std::ptr::without_provenance(foreign);
            assert_eq!(super::config(foreign).err(), Some(Code::InvalidArgument), "{foreign:?}");
            let logger = with_logger(foreign.cast(), |_| Ok(()));
            assert_eq!(logger, Err(Code::InvalidArgument), "{foreign:?}");
        }
    }

    #[test]
    fn concurrent_table_and_configuration_changes_are_not_lost() {
        let shared = add_config(Config::new()).unwrap().addr();
        std::thread::scope(|scope| {
            for thread in 0..4 {
                scope.spawn(move || {
                    let shared: *const ConfigHandle = std::ptr::without_provenance(shared);
                    let own =
                        [("linger", "7ms"), ("codec", "zstd"), ("workers", "3"), ("name", "n")];
                    let (name, value) = own[thread];
                    change_config(shared, |config| config.set(name, value)).unwrap().unwrap();
                    for _ in 0..200 {
                        let handle = add_config(Config::new()).unwrap();
                        assert!(super::config(handle).is_ok());
                        assert_eq!(remove_config(handle), Ok(()));
                        assert_eq!(remove_config(handle), Err(Code::Closed));
                    }
                });
            }
        });
        let shared: *const ConfigHandle = std::ptr::without_provenance(shared);
        change_config(shared, |config| config.set("url", "receivers://h/t")).unwrap().unwrap();
        let config = super::config(shared).unwrap();
        let settings = logdrive_core::internals::bindings::config::settings_of(&config).unwrap();
        assert_eq!(settings.batch.workers, 3);
        assert_eq!(settings.batch.linger, Duration::from_millis(7));
        assert_eq!(settings.client.name, "n");
    }
}
