//! A layer for `tracing`. The fields of an event and of its spans become attributes.
//!
//! ```
//! use logdrive::facade::tracing::Layer;
//! use tracing_subscriber::prelude::*;
//!
//! let client = logdrive::Client::open("stdout://?name=shop")?;
//! tracing_subscriber::registry().with(Layer::new(&client).with_env("RUST_LOG")).init();
//! let _order = tracing::info_span!("order", id = 4711).entered();
//! let _item = tracing::info_span!("item", id = 99).entered();
//! tracing::info!(target: "shop", count = 2, "reserved");
//! # Ok::<(), logdrive::Error>(())
//! ```
//!
//! ```text
//! 2026-12-31T09:30:00.373Z INFO reserved count=2 target=shop span=order:item id=99 order.id=4711
//! ```
//!
//! # Attributes
//!
//! The attribute `span` has the names of the spans, outermost first. If a field name repeats, the
//! event or else the innermost span keeps it, and the others get their span's name as a prefix. If
//! that is taken too, as in a recursion, the third span from the event has `span3.order.id`. If an
//! event has its own field `target` or `span`, ours is `tracing.target` or `tracing.span`. Events
//! that `tracing-log` bridges from `log` keep their original target.
//!
//! A span contributes its name and fields only to records that go where its own level would go.
//! With `level=info&recorder=debug`, a DEBUG span appears in the flight recorder's records, but not
//! in INFO records.
//!
//! Destinations share each record, so a DEBUG or TRACE span is omitted for all of them if the level
//! of one excludes it.
//!
//! # Beside other layers
//!
//! With `reload`, keep a clone of the client, or a reload closes it and blocks all logging threads
//! meanwhile. Also give the other layers filters, or tracing-subscriber can limit them to the most
//! verbose level of the reloadable one.
//!
//! In tracing-subscriber, an empty `Vec` of layers disables all other layers, so use `None`.
//! Add each layer with `with`, because `and_then` applies one layer's level to both.
//!
//! A layer that accepts more events than another can change that one's output, and logdrive accepts
//! everything by default. Logging or `log_enabled!` in an event's arguments can then hide the event
//! or let it pass (<https://github.com/tokio-rs/tracing/issues/2519>), and `Span::current()` can be
//! a span that the other layer ignores. To prevent that, use equal filters or one global filter,
//! such as `.with(LevelFilter::INFO)`.

mod bridged;
mod callsites;
mod fields;
mod level;
mod make_writer;
mod own_levels;
mod probe;
mod spans;
mod timing;

use std::sync::Arc;

use tracing_core::span::{Attributes, Id, Record};
use tracing_core::{Event, Interest, Level, Metadata, Subscriber, callsite};
use tracing_subscriber::filter::Filtered;
use tracing_subscriber::layer::{Context, Filter, Layer as _};
use tracing_subscriber::registry::{LookupSpan, SpanRef};

use crate::client::Client;
use crate::client::facade::TARGET;
use crate::client::facade::adapter::{Adapter, Admission, Site};
use crate::client::facade::scratch::Scratch;
use crate::client::facade::tracing::bridged::BridgedSite;
use crate::client::facade::tracing::fields::{Fields, Origin};
use crate::client::facade::tracing::own_levels::OwnLevels;
use crate::client::facade::tracing::probe::Probe;
use crate::client::facade::tracing::spans::{LayerId, SpanBuffers, SpanState};
use crate::client::facade::tracing::timing::Timing;
use crate::client::logger::adapter_api::AdapterApi;
use crate::client::logger::frameworks::Framework;
use crate::primitives::clock::monotonic_nanos;
use crate::record::Severity;
use crate::record::directives::Threshold;
use crate::record::site::label::LOGGER_NAME;
use crate::record::value::Value;

pub use level::ClientLevel;
pub use make_writer::EventWriter;

/// The event name that marks a record from the `log` crate. The `tracing-log` crate uses it when it
/// converts such a record to a `tracing` event.
const BRIDGED: &str = "log event";
/// The prefix of the default name, `event FILE:LINE`, that the `tracing` macros give to an event
/// without an explicit name.
const UNNAMED_PREFIX: &str = "event ";
/// The attribute for the target of an event that has its own field of the usual name.
const SHADOWED_TARGET: &str = "tracing.target";
/// The message of the record at a span's end, as in `tracing_subscriber::fmt`.
const END_MESSAGE: &str = "close";

/// Returns a layer with the default options: `Layer::new(client).filtered()`.
///
/// Like any layer with a per-layer filter, the result cannot be added through `reload` or to
/// `fmt().finish()`. [`Layer::with_levels`] works there too.
pub fn layer<S>(client: &Client) -> Filtered<Layer, ClientLevel, S>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    Layer::new(client).filtered()
}

/// Sets the client's minimum severity with [`Client::set_level`]. It then rebuilds `tracing`'s
/// cache of enabled callsites, even if the level has not changed.
pub fn set_level(client: &Client, level: Severity) {
    client.set_level(level);
    callsite::rebuild_interest_cache();
}

/// A `tracing` layer that logs the events at or above the client's level. It keeps the client open.
///
/// Set its options, and then give it your filter with [`Layer::with_levels`] or
/// [`Layer::with_env`].
///
/// ```
/// use logdrive::facade::tracing::Layer;
/// use tracing_subscriber::{filter::LevelFilter, prelude::*};
///
/// let client = logdrive::Client::for_tests()?;
/// let layer = Layer::new(&client).with_location(true).with_levels(LevelFilter::INFO);
/// tracing_subscriber::registry().with(layer).init();
/// tracing::info!(status = 200, "served");
/// assert_eq!(client.logged()[0].attribute("status"), Some("200"));
/// # Ok::<(), logdrive::Error>(())
/// ```
#[derive(Debug)]
pub struct Layer {
    adapter: Adapter,
    span_attribute: &'static str,
    sends_event_names: bool,
    sends_span_ends: bool,
    id: LayerId,
    /// The client asks it for the effect of a temporary level while the layer exists.
    _probe: Arc<Probe>,
}

impl Layer {
    /// Creates a layer that only the client's `level` filters, which by default passes everything.
    pub fn new(client: &Client) -> Self {
        let probe = Arc::new(Probe::new(AdapterApi::of(client).levels()));
        AdapterApi::of(client).levels().add_framework(&(probe.clone() as Arc<dyn Framework>));
        Self {
            adapter: Adapter::new(client),
            span_attribute: "span",
            sends_event_names: false,
            sends_span_ends: false,
            id: LayerId::next(),
            _probe: probe,
        }
    }

    adapter_options!();

    /// Adds the attribute `event.name` to events such as `info!(name: "order.paid", ...)`.
    #[must_use]
    pub fn with_event_names(mut self, is_enabled: bool) -> Self {
        self.sends_event_names = is_enabled;
        self
    }

    /// Logs the record `close` at the end of each span, like `FmtSpan::CLOSE`. It has the span's
    /// level, target and final fields. `duration_ms` is the span's lifetime, and `busy_ms` the time
    /// for which it was entered.
    #[must_use]
    pub fn with_span_ends(mut self, is_enabled: bool) -> Self {
        self.sends_span_ends = is_enabled;
        self
    }

    /// Sets the name of the attribute that lists the event's enclosing spans. The default is
    /// `span`, which `format=ecs` reserves and therefore writes as `_span`.
    #[must_use]
    pub fn with_span_attribute(mut self, name: &'static str) -> Self {
        self.span_attribute = name;
        self
    }

    /// Adds a per-layer filter, so that callsites below the client's level cost no more than other
    /// disabled callsites. Other layers still receive their events.
    pub fn filtered<S>(self) -> Filtered<Self, ClientLevel, S>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
    {
        let filter = ClientLevel::new(&self.adapter.client);
        self.with_filter(filter)
    }

    /// Logs the events that pass the application's `filter`, such as an `EnvFilter`. Unlike
    /// `with_filter`, this lets `logdrive level` and the flight recorder have more events. The
    /// result can be added to a registry, to `fmt().finish()`, or through `reload`.
    ///
    /// ```
    /// use tracing_subscriber::filter::Targets;
    /// use tracing_subscriber::prelude::*;
    ///
    /// let client = logdrive::Client::open("memory://?recorder=debug")?;
    /// let filter: Targets = "info,hyper=warn".parse()?;
    /// let layer = logdrive::facade::tracing::Layer::new(&client).with_levels(filter);
    /// tracing_subscriber::registry().with(layer).init();
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn with_levels<S, F>(self, filter: F) -> impl tracing_subscriber::Layer<S>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
        F: Filter<S> + Send + Sync + 'static,
    {
        OwnLevels::new(self, Arc::new(filter))
    }

    /// Like [`Layer::with_levels`], with the targets and levels in the environment `variable`,
    /// usually `RUST_LOG`.
    ///
    /// They mean the same as to an `EnvFilter`. Directives for spans and fields are ignored, with a
    /// warning. If the variable is unset or empty, the option `level` applies, or else `info`.
    pub fn with_env<S>(self, variable: &str) -> impl tracing_subscriber::Layer<S> + use<S>
    where
        S: Subscriber + for<'a> LookupSpan<'a>,
    {
        let text = std::env::var_os(variable).unwrap_or_default();
        let targets = own_levels::parse(&self.adapter.client, variable, &text.to_string_lossy());
        self.with_levels(targets)
    }

    /// Applies the levels and the rate limit to `event`.
    fn admit(&self, event: &Event<'_>) -> Option<Admission> {
        let metadata = event.metadata();
        let severity = severity(*metadata.level());
        if metadata.name() != BRIDGED {
            return self.adapter.admit(severity, Some(site(metadata)));
        }

        if !self.adapter.logger.is_enabled(severity) {
            return None;
        }
        self.adapter.admit(severity, Some(BridgedSite::of(event).site()))
    }

    /// Logs `event`, with those of its spans that the application's filter `passes`.
    fn log<S: Subscriber + for<'a> LookupSpan<'a>>(
        &self,
        event: &Event<'_>,
        admission: Admission,
        context: &Context<'_, S>,
        passes: &dyn Fn(&Metadata<'_>) -> bool,
    ) {
        self.adapter.log(Some(admission), |scratch| {
            self.add_event(scratch, event);

            let has_other_parent = !event.is_contextual()
                && (event.is_root() || event.parent() != context.current_span().id());
            scratch.is_detached = has_other_parent;

            if let Some(innermost) = context.event_span(event) {
                self.add_spans(scratch, admission, &innermost, passes);
            }
        });
    }

    fn add_event(&self, scratch: &mut Scratch, event: &Event<'_>) {
        let metadata = event.metadata();
        if metadata.name() == BRIDGED {
            let Adapter { sends_location, sends_logger, .. } = self.adapter;
            let origin = Origin::Bridged { sends_location, sends_logger };
            event.record(&mut Fields { scratch, origin });
            return self.adapter.add_target(scratch, metadata.target());
        }

        event.record(&mut Fields { scratch, origin: Origin::Event });
        // Each call is compiled for its constant name.
        if self.adapter.sends_logger {
            add_event_target(scratch, LOGGER_NAME, metadata.target());
        } else {
            add_event_target(scratch, TARGET, metadata.target());
        }

        self.adapter.add_location(scratch, metadata.file(), metadata.line());
        if self.sends_event_names && !metadata.name().starts_with(UNNAMED_PREFIX) {
            scratch.add_new("event.name", metadata.name());
        }
    }

    /// Like [`Layer::log`], for the end of `span`.
    fn log_end<S: for<'a> LookupSpan<'a>>(
        &self,
        span: &SpanRef<'_, S>,
        admission: Admission,
        passes: &dyn Fn(&Metadata<'_>) -> bool,
    ) {
        let metadata = span.metadata();
        let timing = span.extensions().get::<SpanState>().and_then(|state| state.timing);

        self.adapter.log(Some(admission), |scratch| {
            scratch.text.push_str(END_MESSAGE);
            if let Some(timing) = timing {
                timing.add_to(scratch, monotonic_nanos());
            }
            self.adapter.add_target(scratch, metadata.target());
            self.adapter.add_location(scratch, metadata.file(), metadata.line());

            // The span has been left, so the thread's OpenTelemetry context is that of another.
            scratch.is_detached = true;
            self.add_spans(scratch, admission, span, passes);
        });
    }

    /// Stores the state of a new span. `is_passed` is the verdict of the application's filter.
    fn begin_span<S: for<'a> LookupSpan<'a>>(
        &self,
        span: &SpanRef<'_, S>,
        attributes: &Attributes<'_>,
        is_passed: bool,
    ) {
        self.store(span, &Record::new(attributes.values()), &|state| {
            if is_passed {
                state.passed_by = Some(self.id);
            }
            if self.sends_span_ends {
                state.timing = Some(Timing::new(monotonic_nanos()));
            }
        });
    }

    /// Adds `values` to the state of `span`, and applies `change` to it. This does nothing if no
    /// record may include the span.
    fn store<S: for<'a> LookupSpan<'a>>(
        &self,
        span: &SpanRef<'_, S>,
        values: &Record<'_>,
        change: &dyn Fn(&mut SpanState),
    ) {
        let metadata = span.metadata();
        let api = self.adapter.api();
        let level = severity(*metadata.level());
        let may_be_shown =
            self.is_always_shown(level) || api.levels().keeps_span(level, site(metadata).origin());
        if !may_be_shown {
            return;
        }

        SpanBuffers::with(&mut |buffers| {
            let scratch = &mut buffers.fields;
            scratch.sends_types = api.options().sends_types;
            // Values are formatted before the extensions are locked, because formatting can log or
            // read this span.
            values.record(&mut Fields { scratch, origin: Origin::Span });

            let mut extensions = span.extensions_mut();
            let mut state = extensions.remove::<SpanState>().unwrap_or_default();
            state.update(scratch);
            change(&mut state);
            extensions.insert(state);
        });
    }

    /// Calls `change` with the span's timing and the current time, if this layer logs its end.
    fn update_timing<S: Subscriber + for<'a> LookupSpan<'a>>(
        &self,
        id: &Id,
        context: &Context<'_, S>,
        change: fn(&mut Timing, u64),
    ) {
        if self.sends_span_ends
            && let Some(span) = context.span(id)
            && let Some(state) = span.extensions_mut().get_mut::<SpanState>()
            && let Some(timing) = &mut state.timing
        {
            change(timing, monotonic_nanos());
        }
    }

    /// A quick check that the client's levels let every record include a span of this `level`.
    #[inline]
    fn is_always_shown(&self, level: Severity) -> bool {
        level >= Severity::Info && !self.adapter.api().needs_origin(level)
    }

    /// Returns whether the application's filter is known to have passed the span at its creation.
    fn has_passed(&self, state: Option<&SpanState>) -> bool {
        state.is_some_and(|state| state.passed_by == Some(self.id))
    }

    fn add_spans<S: for<'a> LookupSpan<'a>>(
        &self,
        scratch: &mut Scratch,
        admission: Admission,
        innermost: &SpanRef<'_, S>,
        passes: &dyn Fn(&Metadata<'_>) -> bool,
    ) {
        SpanBuffers::with(&mut |buffers| {
            let mut inherit = |span: &SpanRef<'_, S>| {
                let metadata = span.metadata();
                let level = severity(*metadata.level());
                let is_shown = self.is_always_shown(level)
                    || self.adapter.shows_span(admission, level, site(metadata));
                if !is_shown {
                    return;
                }

                let extensions = span.extensions();
                let state = extensions.get();
                if self.has_passed(state) {
                    return buffers.inherit(span.name(), state, scratch, self.span_attribute);
                }

                // The application's filter may lock them too.
                drop(extensions);
                if passes(metadata) {
                    let extensions = span.extensions();
                    buffers.inherit(span.name(), extensions.get(), scratch, self.span_attribute);
                }
            };

            inherit(innermost);
            for outer in std::iter::successors(innermost.parent(), SpanRef::parent) {
                inherit(&outer);
            }
            buffers.add_to(scratch, self.span_attribute);
        });

        if self.adapter.api().levels().recorder_threshold() != Threshold::OFF
            && let Some(request) = request_span(innermost)
        {
            scratch.tag = scratch.tag.in_span(request.id().into_u64());
        }
    }
}

impl<S> tracing_subscriber::Layer<S> for Layer
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        self.adapter.api().levels().note_origin(site(metadata).origin());
        // Makes the filters of other layers refresh their verdicts; see `ClientLevel`.
        Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        probe::on_question(metadata);
        true
    }

    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        if let Some(span) = context.span(id) {
            self.begin_span(&span, attributes, true);
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        if let Some(span) = context.span(id) {
            self.store(&span, values, &|_| {});
        }
    }

    fn on_enter(&self, id: &Id, context: Context<'_, S>) {
        self.update_timing(id, &context, Timing::enter);
    }

    fn on_exit(&self, id: &Id, context: Context<'_, S>) {
        self.update_timing(id, &context, Timing::exit);
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        if self.sends_span_ends
            && let Some(span) = context.span(&id)
        {
            let metadata = span.metadata();
            let admission = self.adapter.admit(severity(*metadata.level()), Some(site(metadata)));
            let Some(admission) = admission else { return };
            self.log_end(&span, admission, &|_| true);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let Some(admission) = self.admit(event) else { return };
        self.log(event, admission, &context, &|_| true);
    }
}

/// Returns the span that stands for a request. The outermost one may be that of a server or a
/// connection, so one with `request` in its name comes first.
fn request_span<'a, S: LookupSpan<'a>>(innermost: &SpanRef<'a, S>) -> Option<SpanRef<'a, S>> {
    const WORD: &[u8] = b"request";
    let is_request = |span: &SpanRef<'a, S>| {
        span.name().as_bytes().windows(WORD.len()).any(|part| part.eq_ignore_ascii_case(WORD))
    };
    innermost.scope().filter(is_request).last().or_else(|| innermost.scope().last())
}

#[inline]
fn site<'a>(metadata: &Metadata<'a>) -> Site<'a> {
    Site {
        target: metadata.target(),
        module: metadata.module_path(),
        file: metadata.file(),
        line: metadata.line(),
    }
}

#[inline]
fn severity(level: Level) -> Severity {
    match level {
        Level::ERROR => Severity::Error,
        Level::WARN => Severity::Warn,
        Level::INFO => Severity::Info,
        Level::DEBUG => Severity::Debug,
        Level::TRACE => Severity::Trace,
    }
}

/// Adds an event's `target` as `name`, or under another name if the event has such a field.
#[inline(always)]
fn add_event_target(scratch: &mut Scratch, name: &str, target: &str) {
    if scratch.has(name) {
        scratch.add_new(SHADOWED_TARGET, target);
    } else {
        scratch.add_scalar(name, Value::String(target.as_bytes()));
    }
}
