//! What the adapters share: their stream, their options, and protection from feedback.
//!
//! A record that is logged while its thread assembles another (a `Debug` that logs) is refused as
//! `reentrant`. What dependencies log on logdrive's own threads is ignored.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::client::Client;
use crate::client::facade::scratch::{Scratch, with_scratch};
use crate::client::logger::Logger;
use crate::common::error::{Code, Error};
use crate::common::own_thread;
use crate::record::{Severity, Structured};

pub(super) const FILE: &str = "code.file.path";
pub(super) const LINE: &str = "code.line.number";
const THREAD: &str = "thread";

#[derive(Clone, Debug)]
pub(super) struct Adapter {
    /// Keeps the client open, which a `Logger` does not.
    pub(super) client: Client,
    logger: Logger,
    pub(super) sends_location: bool,
    pub(super) sends_thread: bool,
    has_warned_of_close: Arc<AtomicBool>,
}

/// The builder methods of a type with the field `adapter`.
macro_rules! adapter_options {
    () => {
        /// Writes to another stream (Kafka topic) than that of the client's URL.
        ///
        /// # Errors
        ///
        /// As for [`Client::stream`].
        pub fn with_stream(mut self, name: &str) -> Result<Self, crate::Error> {
            self.adapter.set_stream(name)?;
            Ok(self)
        }

        /// Adds the attributes `code.file.path` and `code.line.number`.
        #[must_use]
        pub fn with_location(mut self, is_enabled: bool) -> Self {
            self.adapter.sends_location = is_enabled;
            self
        }

        /// Adds the attribute `thread`: the name of the calling thread, or else its ID.
        #[must_use]
        pub fn with_thread(mut self, is_enabled: bool) -> Self {
            self.adapter.sends_thread = is_enabled;
            self
        }
    };
}

impl Adapter {
    pub(super) fn new(client: &Client) -> Self {
        Self {
            client: client.clone(),
            logger: Logger::clone(client),
            sends_location: false,
            sends_thread: false,
            has_warned_of_close: Arc::default(),
        }
    }

    pub(super) fn set_stream(&mut self, name: &str) -> Result<(), Error> {
        self.logger = self.client.stream(name)?;
        Ok(())
    }

    #[inline]
    pub(super) fn is_enabled(&self, severity: Severity) -> bool {
        self.logger.is_enabled(severity)
    }

    /// Logs the record that `fill` assembles.
    pub(super) fn log(&self, severity: Severity, mut fill: impl FnMut(&mut Scratch)) {
        if !self.is_enabled(severity) {
            return;
        }
        if own_thread::is_ours() {
            // Only a panic hook's record is the application's, and therefore a loss.
            if std::thread::panicking() {
                self.logger.refuse_as_reentrant();
            }
            return;
        }
        let outcome = with_scratch(|scratch| {
            scratch.sends_types = self.logger.sends_types();
            fill(scratch);
            if self.sends_thread {
                add_thread(scratch);
            }
            #[cfg(feature = "opentelemetry")]
            add_trace_context(scratch);
            let (fields, text) = (scratch.attributes.fields(), scratch.text.as_bytes());
            self.logger.log_fields(severity, None, Structured { fields, time: None, text }, true)
        });
        match outcome {
            None => self.logger.refuse_as_reentrant(),
            Some(Err(Code::Closed)) => self.warn_of_close(),
            // The logger has counted a refusal, and the client will warn of it.
            Some(_) => {}
        }
    }

    pub(super) fn add_location(
        &self,
        scratch: &mut Scratch,
        file: Option<&str>,
        line: Option<u32>,
    ) {
        if !self.sends_location {
            return;
        }
        if let Some(file) = file {
            scratch.add_new(FILE, file);
        }
        if let Some(line) = line.filter(|_| !scratch.has(LINE)) {
            scratch.add(LINE, line);
        }
    }

    /// A closed client has no thread that would report the refusal.
    #[cold]
    fn warn_of_close(&self) {
        // Relaxed: the flag guards no other data.
        if !self.has_warned_of_close.swap(true, Ordering::Relaxed) {
            self.client.finish_exit_flush(true);
        }
    }
}

fn add_thread(scratch: &mut Scratch) {
    let thread = std::thread::current();
    match thread.name() {
        _ if scratch.has(THREAD) => {}
        Some(name) => scratch.add(THREAD, name),
        None => scratch.add(THREAD, format_args!("{:?}", thread.id())),
    }
}

/// tracing-opentelemetry activates a span's context when the span is entered. Asking that layer
/// instead would start the span, after which its parent can no longer be set.
#[cfg(feature = "opentelemetry")]
fn add_trace_context(scratch: &mut Scratch) {
    use opentelemetry::trace::TraceContextExt;

    if scratch.is_detached {
        return;
    }
    opentelemetry::Context::map_current(|context| {
        let span = context.span();
        let ids = span.span_context();
        if ids.is_valid() && !scratch.has("trace_id") {
            scratch.add("trace_id", format_args!("{:032x}", ids.trace_id()));
            if !scratch.has("span_id") {
                scratch.add("span_id", format_args!("{:016x}", ids.span_id()));
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
        let adapter = Adapter::new(&client);
        let log = || adapter.log(Severity::Info, |scratch| scratch.add("a", "b"));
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
}
