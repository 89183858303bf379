//! An `io::Write` whose lines become records.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fmt, io};

use crate::client::Client;
use crate::client::facade::adapter::{Adapter, Admission};
#[cfg(feature = "log")]
use crate::client::facade::log_formatter;
use crate::client::facade::upstream::Upstream;
use crate::primitives::error::Error;
use crate::record::Severity;
use crate::record::given_line::push_line;

/// Text that has no line end yet is logged when it reaches this size.
const PENDING_BYTES_MAX: usize = 1 << 20;
const UNKNOWN_LEVEL: &str = "facade::Writer does not know the levels of its lines, so the client's \
    level discards them all as INFO; use facade::log::install_formatter or Writer::with_severity";

thread_local! {
    /// The severity of the `log` record that this thread is passing to a formatter.
    pub(super) static CALL_SEVERITY: Cell<Option<Severity>> = const { Cell::new(None) };
}

/// A writer that logs the output of an existing formatter, such as `tracing_subscriber::fmt` or
/// env_logger.
///
/// A record ends with each `write` or `write!` that ends in a newline, so a multi-line event stays
/// one record.
///
/// A file or stream without a `layout` gets exactly the written bytes. Other destinations get them
/// as the message, without the newline. Writes never fail, and `flush` does not wait for the
/// network.
///
/// With the feature `tracing`, it is also a `MakeWriter` that keeps each event's level. With
/// `log`, install the formatter with `facade::log::install_formatter` to keep the levels.
/// env_logger takes the writer as `Target::Pipe(Box::new(writer))`, and fern's `chain` as a
/// `Box<dyn Write + Send>`.
///
/// ```
/// use std::io::Write;
///
/// let client = logdrive::Client::for_tests()?;
/// let mut writer = logdrive::facade::Writer::new(&client);
/// writeln!(writer, "failed\nCaused by: {}", std::io::ErrorKind::StorageFull)?;
/// assert_eq!(client.logged().len(), 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
#[non_exhaustive]
pub struct Writer {
    pub(super) adapter: Adapter,
    pub(super) line: Line,
    /// Keeps the client's `redact` option known to `install_formatter`.
    #[cfg(feature = "log")]
    _redacted: Option<std::sync::Arc<crate::record::redact::Names>>,
}

impl Writer {
    /// Creates a writer that logs at INFO, and keeps `client` open.
    pub fn new(client: &Client) -> Self {
        let advice = "lower the filter of the formatter that writes to it, or use an adapter";
        let upstream = Upstream::new("facade::Writer", advice);
        let adapter = Adapter::behind(client, upstream);
        adapter.api().formatter().announce();
        Self {
            #[cfg(feature = "log")]
            _redacted: adapter.api().options().redacted.as_ref().map(log_formatter::announce),
            adapter,
            line: Line::new(None),
        }
    }

    /// Writes to the stream (Kafka topic) `name` instead of the one in the client's URL.
    ///
    /// # Errors
    ///
    /// As for [`Client::stream`].
    pub fn with_stream(mut self, name: &str) -> Result<Self, Error> {
        self.adapter.set_stream(name)?;
        Ok(self)
    }

    /// Sets the severity of the records, which is INFO by default. Events written through
    /// `MakeWriter` or `install_formatter` use their own level instead.
    #[must_use]
    pub fn with_severity(mut self, severity: Severity) -> Self {
        self.line.severity = Some(severity);
        self
    }
}

impl io::Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.line.write(&self.adapter, bytes);
        Ok(bytes.len())
    }

    fn write_fmt(&mut self, text: fmt::Arguments<'_>) -> io::Result<()> {
        self.line.write_formatted(&self.adapter, text);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.line.finish(&self.adapter);
        Ok(())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.line.finish(&self.adapter);
    }
}

/// Collects the bytes that are written to a `Writer` until a newline completes the record.
#[derive(Debug)]
pub(super) struct Line {
    pub(super) severity: Option<Severity>,
    /// The outcome of checking the levels and the rate limit in advance, which is possible if the
    /// call site is known. `Some(Some(_))` means that the line is logged, and `Some(None)` that it
    /// is discarded. `None` means that it is checked once it is complete.
    pub(super) decision: Option<Option<Admission>>,
    pending: Vec<u8>,
}

impl Line {
    pub(super) fn new(severity: Option<Severity>) -> Self {
        Self { severity, decision: None, pending: Vec::new() }
    }

    pub(super) fn write(&mut self, adapter: &Adapter, bytes: &[u8]) {
        if bytes.ends_with(b"\n") && self.pending.is_empty() {
            return self.log(adapter, bytes);
        }
        self.pending.extend_from_slice(bytes);
        self.finish_if_complete(adapter);
    }

    /// Like one [`Line::write`] of the whole `text`, any piece of which may end in a newline.
    pub(super) fn write_formatted(&mut self, adapter: &Adapter, text: fmt::Arguments<'_>) {
        // If a value fails to format, what it has written is kept.
        let _partial = fmt::write(self, text);
        self.finish_if_complete(adapter);
    }

    fn finish_if_complete(&mut self, adapter: &Adapter) {
        if self.pending.ends_with(b"\n") || self.pending.len() >= PENDING_BYTES_MAX {
            self.finish(adapter);
        }
    }

    pub(super) fn finish(&mut self, adapter: &Adapter) {
        if !self.pending.is_empty() {
            self.log(adapter, &self.pending);
            self.pending.clear();
            self.pending.shrink_to(PENDING_BYTES_MAX);
        }
    }

    fn admit(&self, adapter: &Adapter) -> Option<Admission> {
        static HAS_WARNED: AtomicBool = AtomicBool::new(false);
        let severity = CALL_SEVERITY.get().or(self.severity);
        let may_hide_errors = severity.is_none()
            && !adapter.logger.is_enabled(Severity::Info)
            && adapter.logger.is_enabled(Severity::Error);
        // Relaxed: the flag guards no other data.
        if may_hide_errors && !HAS_WARNED.swap(true, Ordering::Relaxed) {
            adapter.client.warn_of_configuration(UNKNOWN_LEVEL.to_owned());
        }

        adapter.admit(severity.unwrap_or(Severity::Info), None)
    }

    fn log(&self, adapter: &Adapter, line: &[u8]) {
        let text = line.strip_suffix(b"\n").unwrap_or(line);
        let admission = self.decision.unwrap_or_else(|| self.admit(adapter));
        adapter.log(admission, |scratch| {
            scratch.text.push_str(&String::from_utf8_lossy(text));
            if adapter.api().options().writes_lines {
                push_line(&mut scratch.attributes, scratch.text.as_bytes(), line);
            }
        });
    }
}

impl fmt::Write for Line {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.pending.extend_from_slice(text.as_bytes());
        Ok(())
    }
}
