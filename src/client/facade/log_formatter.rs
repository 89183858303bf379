//! Passes `log` records to a formatter that writes to a `Writer`: with their level known to the
//! `Writer`, and without the values that `redact` lists.

use std::borrow::Cow;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use ::log::kv::{self, Key, Value, VisitSource};
use ::log::{LevelFilter, Log, Metadata, Record, SetLoggerError};

use crate::client::facade::log::severity;
use crate::client::facade::writer::CALL_SEVERITY;
use crate::record::Severity;
use crate::record::redact::{Names, REDACTED, remove_echoes};

/// The `redact` option of each living `Writer` that has one. A formatter does not show its writer.
static WRITERS_NAMES: Mutex<Vec<Weak<Names>>> = Mutex::new(Vec::new());

/// Makes [`install_formatter`] apply `names`, if it is called while the result lives.
pub(super) fn announce(names: &Names) -> Arc<Names> {
    let names = Arc::new(names.clone());
    let mut known = WRITERS_NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    known.retain(|other| other.strong_count() > 0);
    known.push(Arc::downgrade(&names));
    names
}

fn announced() -> Vec<Arc<Names>> {
    let known = WRITERS_NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    known.iter().filter_map(Weak::upgrade).collect()
}

/// Installs `logger`, which writes to a [`Writer`](crate::facade::Writer), as the global logger.
/// Unlike the logger's own `init` or `apply`, this gives each record the level of its call.
///
/// fern returns both arguments from `into_log()`. With env_logger, call `build()`, and then
/// `filter()` for the level.
///
/// If the client of an existing `Writer` lists a key in `redact`, `logger` gets its value masked.
/// That also applies to the logger's other outputs.
///
/// # Errors
///
/// Fails if a global logger is already set.
pub fn install_formatter(
    logger: impl Log + 'static,
    level: LevelFilter,
) -> Result<(), SetLoggerError> {
    ::log::set_boxed_logger(Box::new(Formatter { logger, redacted: announced() }))?;
    ::log::set_max_level(level);
    Ok(())
}

struct Formatter<L> {
    logger: L,
    redacted: Vec<Arc<Names>>,
}

impl<L: Log> Formatter<L> {
    // Not inlined, so that `log` stays small for a client without `redact`.
    #[inline(never)]
    fn log_masked(&self, record: &Record<'_>) {
        let mut masked =
            MaskedPairs { redacted: &self.redacted, pairs: Vec::new(), secrets: Vec::new() };
        // A source that fails does so for the formatter too, after the same pairs.
        let _partial = record.key_values().visit(&mut masked);
        if masked.secrets.is_empty() {
            return self.logger.log(record);
        }

        let mut message = Cow::from(text_of(record.args()));
        remove_echoes(&mut message, masked.secrets.iter().map(Vec::as_slice));

        let message = String::from_utf8_lossy(&message);
        let mut copy = record.to_builder();
        self.logger.log(&copy.key_values(&masked.pairs).args(format_args!("{message}")).build());
    }
}

impl<L: Log> Log for Formatter<L> {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.logger.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        let _outer = OuterSeverity(CALL_SEVERITY.replace(Some(severity(record.level()))));
        if self.redacted.is_empty() {
            self.logger.log(record);
        } else {
            self.log_masked(record);
        }
    }

    fn flush(&self) {
        self.logger.flush();
    }
}

/// Copies a record's pairs, and sets the values of listed keys aside.
struct MaskedPairs<'a> {
    redacted: &'a [Arc<Names>],
    pairs: Vec<(Key<'a>, Value<'a>)>,
    secrets: Vec<Vec<u8>>,
}

impl<'a> VisitSource<'a> for MaskedPairs<'a> {
    fn visit_pair(&mut self, key: Key<'a>, mut value: Value<'a>) -> Result<(), kv::Error> {
        if self.redacted.iter().any(|names| names.contains(key.as_str().as_bytes())) {
            self.secrets.push(text_of(&value));
            value = Value::from(REDACTED);
        }
        self.pairs.push((key, value));
        Ok(())
    }
}

/// Unlike `to_string`, it does not panic if the value fails to format.
fn text_of(value: &dyn fmt::Display) -> Vec<u8> {
    let mut text = String::new();
    let _partial = fmt::write(&mut text, format_args!("{value}"));
    text.into_bytes()
}

/// Restores the severity when dropped, since the formatting of a value can log or panic.
struct OuterSeverity(Option<Severity>);

impl Drop for OuterSeverity {
    fn drop(&mut self) {
        CALL_SEVERITY.set(self.0);
    }
}
