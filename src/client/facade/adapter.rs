//! The code that all framework adapters share: their stream, their options, and protection from
//! recursive logging.
//!
//! A record that is logged while its thread assembles another, as by a `Debug` implementation that
//! logs, is refused as `reentrant`. Records that dependencies log on logdrive's own threads are
//! ignored.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::client::Client;
use crate::client::ext::ClientExt;
use crate::client::facade::TARGET;
use crate::client::facade::scratch::{Scratch, with_scratch};
use crate::client::facade::upstream::Upstream;
use crate::client::logger::Logger;
use crate::client::logger::adapter_api::{AdapterApi, Call};
use crate::client::logger::frameworks::Framework;
use crate::client::logger::route::Route;
use crate::primitives::error::{Code, Error};
use crate::primitives::own_thread;
use crate::record::alias::FullNames;
use crate::record::directives::Origin;
#[cfg(any(feature = "log", feature = "tracing"))]
use crate::record::directives::Threshold;
use crate::record::site::label::LOGGER_NAME;
use crate::record::tag::{SiteTag, Tag};
use crate::record::{Severity, Structured};
use crate::stats::monitor::Check;

pub(super) const FILE: &str = "code.file.path";
pub(super) const LINE: &str = "code.line.number";
const THREAD: &str = "thread";
#[cfg(any(feature = "log", feature = "tracing"))]
const LOWERED: &str = "logdrive has lowered the maximum level of log or tracing, so calls that your \
    filter discards evaluate and format their arguments";

#[derive(Clone, Debug)]
pub(super) struct Adapter {
    pub(super) client: Client,
    pub(super) logger: Logger,
    pub(super) sends_location: bool,
    pub(super) sends_thread: bool,
    /// Whether a record's target is passed as its logger.
    pub(super) sends_logger: bool,
    has_warned_of_close: Arc<AtomicBool>,
    /// The filters before the adapter, unless it can examine them.
    pub(super) upstream: Option<Arc<Upstream>>,
}

/// What becomes of a record, given the application's own levels in its framework.
#[cfg(any(feature = "log", feature = "tracing"))]
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Passes,
    /// They discard it, but a temporary level enables it.
    Overridden,
    /// They discard it, but the flight recorder wants it.
    Recorded,
    Discarded,
}

/// The level that the application has given a target. It may have raised that because of the
/// target's noise, or because of its secrets.
#[cfg(any(feature = "log", feature = "tracing"))]
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnLevel {
    Ordinary,
    /// It is above INFO, unlike that of other targets.
    Quiet,
    Off,
}

/// The call site of a record, as the logging framework reports it.
#[derive(Clone, Copy)]
pub(super) struct Site<'a> {
    pub(super) target: &'a str,
    pub(super) module: Option<&'a str>,
    pub(super) file: Option<&'a str>,
    pub(super) line: Option<u32>,
}

impl<'a> Site<'a> {
    pub(super) fn origin(self) -> Origin<'a> {
        let module = self.module.unwrap_or_default().as_bytes();
        let file = self.file.unwrap_or_default().as_bytes();
        Origin { logger: self.target.as_bytes(), module, file }
    }
}

/// The outcome of filtering a record that has not been discarded so far.
#[derive(Clone, Copy, Debug)]
pub(super) enum Admission {
    /// The record has passed the per-logger levels and the rate limit, and goes to this stream.
    Routed(Route, SiteTag),
    /// The call site is unknown, so the per-logger levels and the rate limit have not been checked.
    /// They are checked when the assembled record is logged, using the logger name and source
    /// location in its attributes, if any.
    Pending(Severity),
}

/// Generates the builder methods `with_stream`, `with_location` and `with_thread` for a logging
/// framework adapter. The type must have a field named `adapter`.
macro_rules! adapter_options {
    () => {
        /// Makes this adapter log to the stream (Kafka topic) `name` instead of the one in the
        /// client's URL.
        ///
        /// # Errors
        ///
        /// As for [`Client::stream`].
        pub fn with_stream(mut self, name: &str) -> Result<Self, crate::Error> {
            self.adapter.set_stream(name)?;
            Ok(self)
        }

        /// Sets whether each record gets the source location of its log call, as the attributes
        /// `code.file.path` and `code.line.number`. The default is `false`.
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
            sends_location: AdapterApi::of(client).options().shows_location,
            sends_thread: false,
            sends_logger: AdapterApi::of(client).options().full_names == FullNames::Instead,
            has_warned_of_close: Arc::default(),
            upstream: None,
        }
    }

    /// Creates an adapter behind filters that it cannot examine.
    pub(super) fn behind(client: &Client, upstream: Upstream) -> Self {
        let upstream = Arc::new(upstream);
        AdapterApi::of(client).levels().add_framework(&(upstream.clone() as Arc<dyn Framework>));
        Self { upstream: Some(upstream), ..Self::new(client) }
    }

    #[inline]
    pub(super) fn api(&self) -> AdapterApi<'_> {
        AdapterApi::of(&self.logger)
    }

    pub(super) fn set_stream(&mut self, name: &str) -> Result<(), Error> {
        self.logger = self.client.stream(name)?;
        Ok(())
    }

    /// Returns whether the client's levels enable this severity for at least one logger.
    #[cfg(feature = "slog")]
    pub(super) fn is_enabled(&self, severity: Severity) -> bool {
        self.logger.is_enabled(severity)
    }

    #[cfg(feature = "log")]
    #[inline]
    pub(super) fn is_enabled_for(&self, severity: Severity, site: Site<'_>) -> bool {
        self.logger.is_enabled(severity)
            && self.api().levels().is_enabled_for(severity, site.origin())
    }

    /// Returns whether the record with this `admission` may include a span from `site`.
    #[cfg(feature = "tracing")]
    pub(super) fn shows_span(
        &self,
        admission: Admission,
        severity: Severity,
        site: Site<'_>,
    ) -> bool {
        let route = match admission {
            Admission::Routed(route, _) => route,
            // The record may go to every destination.
            Admission::Pending(severity) => Route::from_parts(severity, self.api().stream_id().0),
        };
        self.api().levels().shows_span(route, severity, site.origin())
    }

    /// Checks a record against the client's levels and rate limit before it is formatted. Returns
    /// `None` if the record is to be discarded.
    ///
    /// If `site` is `None`, only the severity is checked. The result is then `Admission::Pending`,
    /// which defers the other checks until the record is logged.
    #[inline]
    pub(super) fn admit(&self, severity: Severity, site: Option<Site<'_>>) -> Option<Admission> {
        if !self.logger.is_enabled(severity) {
            return None;
        }

        if let Some(upstream) = &self.upstream {
            upstream.passes(severity);
        }

        let Some(site) = site.filter(|_| !own_thread::is_ours()) else {
            return Some(Admission::Pending(severity));
        };

        let line = site.line.unwrap_or(0);
        let call = Call { origin: site.origin(), line, ..Call::default() };
        let route = self.api().route(severity, call)?;
        Some(Admission::Routed(route, SiteTag::new(site.origin(), line, b"")))
    }

    /// Judges a record that the application's own levels discard. `lowest` is the lowest of those.
    #[cfg(any(feature = "log", feature = "tracing"))]
    pub(super) fn judge_hidden(
        &self,
        severity: Severity,
        site: Site<'_>,
        lowest: Threshold,
        own: impl FnOnce() -> OwnLevel,
    ) -> Verdict {
        let levels = self.api().levels();
        let (of_rule, default) = match levels.override_parts() {
            Some((rules, default)) => (rules.threshold(site.origin()), default),
            None => (None, None),
        };
        if of_rule.is_some_and(|threshold| threshold.allows(severity)) {
            return Verdict::Overridden;
        }

        let is_overridden = of_rule.is_none() && default.is_some_and(|it| it.allows(severity));
        if !is_overridden && !levels.recorded_behind(lowest).allows(severity) {
            return Verdict::Discarded;
        }

        match own() {
            OwnLevel::Ordinary | OwnLevel::Quiet if is_overridden => Verdict::Overridden,
            OwnLevel::Ordinary => Verdict::Recorded,
            OwnLevel::Quiet | OwnLevel::Off => Verdict::Discarded,
        }
    }

    /// Like [`Adapter::admit`], for a record that has got this `verdict`.
    #[cfg(any(feature = "log", feature = "tracing"))]
    pub(super) fn admit_judged(
        &self,
        verdict: Verdict,
        severity: Severity,
        site: Site<'_>,
    ) -> Option<Admission> {
        match verdict {
            Verdict::Passes | Verdict::Overridden => self.admit(severity, Some(site)),
            Verdict::Recorded => self.admit_recorded(severity, site),
            Verdict::Discarded => None,
        }
    }

    #[cfg(any(feature = "log", feature = "tracing"))]
    fn admit_recorded(&self, severity: Severity, site: Site<'_>) -> Option<Admission> {
        if own_thread::is_ours() {
            return None;
        }

        let line = site.line.unwrap_or(0);
        let call = Call { origin: site.origin(), line, template: b"", is_hidden: true };
        let route = self.api().route(severity, call)?;

        // Relaxed, both: the flag guards no other data.
        let has_warned = &self.client.shared.has_warned_of_recorder;
        let is_new =
            !has_warned.load(Ordering::Relaxed) && !has_warned.swap(true, Ordering::Relaxed);
        if is_new && let Some(telemetry) = self.client.telemetry() {
            telemetry.warnings.add_for_recorder(LOWERED);
        }

        Some(Admission::Routed(route, SiteTag::new(site.origin(), line, b"")))
    }

    /// Logs a record whose text and attributes `fill` writes to the given buffers. `admission` is
    /// the result of checking the levels and the rate limit with `admit`. If it is `None`, the
    /// record was filtered out, and this does nothing.
    pub(super) fn log(&self, admission: Option<Admission>, mut fill: impl FnMut(&mut Scratch)) {
        let Some(admission) = admission else { return };
        if own_thread::is_ours() {
            // On logdrive's threads, only a panic hook's record comes from the application, so only
            // that is counted.
            if std::thread::panicking() {
                self.api().refuse_as_reentrant();
            }
            return;
        }

        let outcome = with_scratch(|scratch| {
            scratch.sends_types = self.api().options().sends_types;
            scratch.tag = match admission {
                Admission::Routed(_, site) => site.into(),
                Admission::Pending(_) => Tag::default(),
            };

            fill(scratch);
            if self.sends_thread {
                add_thread(scratch);
            }
            #[cfg(feature = "opentelemetry")]
            super::trace_context::add_ids(scratch);

            let fields = scratch.attributes.fields();
            let body = Structured { fields, time: None, text: scratch.text.as_bytes() };
            let (route, tag) = match admission {
                Admission::Routed(route, _) => (Some(route), scratch.tag),
                Admission::Pending(severity) => {
                    (self.api().route_fields(severity, fields), Tag::default())
                }
            };
            let Some(route) = route else { return Ok(()) };
            self.api().write_unreserved(route, body, tag)
        });

        match outcome {
            None => self.api().refuse_as_reentrant(),
            Some(Err(Code::Closed)) => self.warn_of_close(),
            // The logger has counted a refusal, and the client will warn of it.
            Some(_) => {}
        }

        // The process may be about to abort, and these frameworks have no FATAL for `flush_on`.
        if std::thread::panicking() {
            let _stored = self.client.flush_local();
        }
    }

    /// Adds the record's target or module, unless it has an attribute of that name.
    #[inline(always)]
    pub(super) fn add_target(&self, scratch: &mut Scratch, target: &str) {
        // Each call is compiled for its constant name.
        if self.sends_logger {
            scratch.add_new(LOGGER_NAME, target);
        } else {
            scratch.add_new(TARGET, target);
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
        if let Some(line) = line
            && !scratch.has(LINE)
        {
            scratch.add(LINE, line);
        }
    }

    /// Warns once that a record was logged after the client was closed. A closed client has no
    /// thread that would report the refusal later.
    #[cold]
    fn warn_of_close(&self) {
        // Relaxed: the flag guards no other data.
        if !self.has_warned_of_close.swap(true, Ordering::Relaxed) {
            for destination in self.client.all_telemetry() {
                destination.warn(Check::Final { has_backlog: false });
            }
        }
    }
}

fn add_thread(scratch: &mut Scratch) {
    if scratch.has(THREAD) {
        return;
    }

    let thread = std::thread::current();
    match thread.name() {
        Some(name) => scratch.add(THREAD, name),
        None => scratch.add(THREAD, format_args!("{:?}", thread.id())),
    }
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
        let mut config = Config::from_url("receivers://127.0.0.1:1/t?warnings=false").unwrap();
        config.set("ring.dir", dir.path().to_str().unwrap()).unwrap();
        let client = Client::start(&config).unwrap();
        let adapter = Adapter::new(&client);
        let log = || adapter.log(adapter.admit(Severity::Info, None), |it| it.add("a", "b"));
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
