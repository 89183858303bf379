//! Tells a `Writer` the level of the `log` record that a formatter is writing to it.

use ::log::{LevelFilter, Log, Metadata, Record, SetLoggerError};

use crate::client::facade::log::severity;
use crate::client::facade::writer::CALL_SEVERITY;
use crate::record::Severity;

/// Installs `logger`, which writes to a [`Writer`](crate::facade::Writer), as the global logger.
/// Unlike the logger's own `init` or `apply`, this gives each record the level of its call.
///
/// fern returns both arguments from `into_log()`. With env_logger, call `build()`, and then
/// `filter()` for the level.
///
/// # Errors
///
/// Fails if a global logger is already set.
pub fn install_formatter(
    logger: impl Log + 'static,
    level: LevelFilter,
) -> Result<(), SetLoggerError> {
    ::log::set_boxed_logger(Box::new(Formatter(logger)))?;
    ::log::set_max_level(level);
    Ok(())
}

struct Formatter<L>(L);

impl<L: Log> Log for Formatter<L> {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.0.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        let _outer = OuterSeverity(CALL_SEVERITY.replace(Some(severity(record.level()))));
        self.0.log(record);
    }

    fn flush(&self) {
        self.0.flush();
    }
}

/// Restores the severity when dropped, since the formatting of a value can log or panic.
struct OuterSeverity(Option<Severity>);

impl Drop for OuterSeverity {
    fn drop(&mut self) {
        CALL_SEVERITY.set(self.0);
    }
}
