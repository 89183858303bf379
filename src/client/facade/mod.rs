//! The logging facades of Rust over a [`Client`]: `log` (with key-values), `tracing` (with span
//! fields), `slog`, each behind the feature of its name.
//!
//! Owns what they share: the guard that closes the client, and a thread's scratch in which a record
//! is put together, so that nothing is allocated once it is warm. Knows nothing of rings.
//! Invariant: no feedback. A record that is made while its thread makes one (a `Debug` that logs)
//! is refused and counted as `reentrant`. What dependencies log on logdrive's threads is ignored.
//!
//! Scalar values keep their types. The target (or slog's module) becomes the attribute
//! `target`, unless a record has one of its own. What is refused is counted in [`Client::stats`],
//! since none of the three has a way to tell the caller; a name that is ours (`logdrive.`) costs
//! the attribute, not the record.

use std::cell::RefCell;
use std::fmt;
use std::fmt::Write;
use std::time::Duration;

use crate::client::Client;
use crate::client::logger::Logger;
use crate::client::to_value::ToValue;
use crate::common::error::Error;
use crate::common::names::RESERVED_PREFIX;
use crate::common::own_thread;
use crate::record::Severity;
use crate::record::Structured;
use crate::record::value::{FieldsBuf, Value};
use crate::stats::Snapshot;

#[cfg(feature = "log")]
pub mod log;
#[cfg(feature = "slog")]
pub mod slog;
#[cfg(feature = "tracing")]
pub mod tracing;

/// The attribute with the target or module of a record.
const TARGET: &str = "target";
/// A thread keeps at most this much memory between two records.
const KEPT_BYTES_MAX: usize = 64 * 1024;

/// Closes the client when dropped, waiting up to `close.deadline`.
///
/// Keep it until the end of `main`: write `let _guard = ...`, because `let _ = ...` drops it
/// immediately. `std::process::exit` skips it and flushes for up to two seconds instead.
#[must_use = "dropping the guard closes the client"]
#[derive(Debug)]
pub struct Guard(Client);

impl Guard {
    /// Guards `client`.
    pub fn new(client: &Client) -> Self {
        Self(client.clone())
    }

    /// The client, to flush it or to read its figures.
    pub fn client(&self) -> &Client {
        &self.0
    }

    /// As [`Client::close`], for who wants to know whether everything arrived.
    ///
    /// # Errors
    ///
    /// `DeadlineExceeded` where something is still stored.
    pub fn close(self, deadline: Duration) -> Result<Snapshot, Error> {
        self.0.clone().close(deadline)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let client = self.0.clone();
        let deadline = client.close_deadline();
        // What is not delivered stays stored; there is nobody left to tell.
        let _stored = client.close(deadline);
    }
}

thread_local! {
    static SCRATCH: RefCell<Scratch> = RefCell::default();
}

/// Puts a record together and logs it, unless that would feed on itself.
fn log_with_scratch(logger: &Logger, severity: Severity, fill: impl FnOnce(&mut Scratch)) {
    let mut fill = Some(fill);
    let mut log = |scratch: &mut Scratch| {
        scratch.clear();
        scratch.sends_types = logger.sends_types();
        if let Some(fill) = fill.take() {
            fill(scratch);
            scratch.log(logger, severity);
        }
    };
    if own_thread::is_ours() {
        // Only a panic hook's record is the application's, and therefore a loss.
        if std::thread::panicking() {
            logger.refuse_as_reentrant();
        }
        return;
    }
    let tried = SCRATCH.try_with(|scratch| match scratch.try_borrow_mut() {
        Ok(mut scratch) => log(&mut scratch),
        Err(_borrowed) => logger.refuse_as_reentrant(),
    });
    if tried.is_err() {
        // The thread's locals are destroyed: at its end, or in an exit handler.
        log(&mut Scratch::default());
    }
}

/// One record's text and attributes.
#[derive(Default)]
struct Scratch {
    text: String,
    attributes: FieldsBuf,
    /// If not, a value has the text that its facade would print.
    sends_types: bool,
}

impl Scratch {
    fn clear(&mut self) {
        self.text.clear();
        self.text.shrink_to(KEPT_BYTES_MAX);
        if self.attributes.fields().as_bytes().len() > KEPT_BYTES_MAX {
            self.attributes = FieldsBuf::default();
        }
        self.attributes.clear();
    }

    /// Appends to the text. What a formatter that fails has written is kept.
    fn write_text(&mut self, text: fmt::Arguments<'_>) {
        let _kept = match text.as_str() {
            Some(plain) => self.text.write_str(plain),
            None => self.text.write_fmt(text),
        };
    }

    /// Adds an attribute, unless its name is reserved.
    #[inline]
    fn add(&mut self, name: &str, value: impl ToValue) {
        if let Some(scalar) = value.as_argument().filter(|_| !name.starts_with(RESERVED_PREFIX)) {
            scalar.write_field(name, true, 0, &mut self.attributes);
        }
    }

    fn has(&self, name: impl AsRef<[u8]>) -> bool {
        self.attributes.fields().get(name).is_some()
    }

    /// Adds an attribute unless there is one of that name.
    fn add_new(&mut self, name: &str, value: &str) {
        if !self.has(name) {
            self.attributes.push(name, Value::String(value.as_bytes()));
        }
    }

    fn log(&self, logger: &Logger, severity: Severity) {
        let body =
            Structured { fields: self.attributes.fields(), time: None, text: self.text.as_bytes() };
        // Refusals are counted where they happen; there is nobody to tell.
        let _counted = logger.log_fields(severity, None, body, true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    struct OnDrop<F: Fn()>(F);

    impl<F: Fn()> Drop for OnDrop<F> {
        fn drop(&mut self) {
            self.0();
        }
    }

    #[test]
    fn on_our_threads_only_the_record_of_a_panic_counts_as_refused() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::from_url("receivers://127.0.0.1:1/t").unwrap();
        config.set("ring.dir", dir.path().to_str().unwrap()).unwrap();
        let client = Client::start(&config).unwrap();
        let log = || log_with_scratch(&client, Severity::Info, |scratch| scratch.add("a", "b"));
        own_thread::mark(true);
        log();
        assert_eq!(client.stats().refused, []);
        let unwinding = std::panic::AssertUnwindSafe(|| {
            let _logs = OnDrop(log);
            std::panic::resume_unwind(Box::new(()));
        });
        assert!(std::panic::catch_unwind(unwinding).is_err());
        own_thread::mark(false);
        assert_eq!(client.stats().refused, [("reentrant", 1)]);
        log();
        assert_eq!(client.stats().refused, [("reentrant", 1)]);
        assert!(client.close(Duration::ZERO).is_err(), "the second one is stored");
    }

    #[test]
    fn a_thread_keeps_little_memory_behind_a_large_record() {
        let mut scratch = Scratch { text: "x".repeat(1 << 20), ..Scratch::default() };
        scratch.add("name", "x".repeat(1 << 20));
        scratch.clear();
        assert!(scratch.text.capacity() <= KEPT_BYTES_MAX);
        assert!(scratch.attributes.fields().is_empty());
    }
}
