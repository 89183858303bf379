//! A layer for `tracing`. The fields of an event and of its spans become attributes.
//!
//! ```no_run
//! use tracing_subscriber::layer::SubscriberExt;
//! use tracing_subscriber::util::SubscriberInitExt;
//!
//! let client = logdrive::Client::open("receivers://localhost:9092/app-logs?name=shop")?;
//! let layer = logdrive::facade::tracing::Layer::new(&client).with_env("RUST_LOG");
//! tracing_subscriber::registry().with(layer).init();
//! let _entered = tracing::info_span!("request", path = "/cart").entered();
//! tracing::info!(status = 200, "served"); // attributes: status, target, span, path
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The attribute `span` has the names of the spans, outermost first, joined by colons. If a field
//! name repeats, the event's value wins, then the innermost span's. Events that `tracing-log`
//! bridges from `log` keep their original target. A span contributes its name and fields only to
//! records that go where its own level would go. With `level=info&recorder=debug`, a DEBUG span
//! appears in the flight recorder's records, but not in INFO records.
//!
//! Destinations share each record, so a DEBUG or TRACE span is omitted for all of them if the level
//! of one excludes it.
//!
//! With `reload`, use `Layer::new`, since `reload` cannot add the per-layer filter of `layer()`.
//! Keep a clone of the client, or a reload closes it and blocks all logging threads meanwhile.
//!
//! A layer that accepts more events than another can change that one's output, and logdrive accepts
//! everything by default. Logging or `log_enabled!` in an event's arguments can then hide the event
//! or let it pass (<https://github.com/tokio-rs/tracing/issues/2519>), and `Span::current()` can be
//! a span that the other layer ignores. To prevent that, use equal filters or one global filter,
//! such as `.with(LevelFilter::INFO)`.

mod bridged;
mod fields;
mod level;
mod make_writer;
mod own_levels;
mod probe;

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
use crate::client::facade::tracing::probe::Probe;
use crate::client::logger::adapter_api::AdapterApi;
use crate::client::logger::frameworks::Framework;
use crate::record::directives::Threshold;
use crate::record::{Severity, value};
use crate::sys::backport;

pub use level::ClientLevel;
pub use make_writer::EventWriter;

/// The event name that marks a record from the `log` crate. The `tracing-log` crate uses it when it
/// converts such a record to a `tracing` event.
const BRIDGED: &str = "log event";
/// The prefix of the default name, `event FILE:LINE`, that the `tracing` macros give to an event
/// without an explicit name.
const UNNAMED_PREFIX: &str = "event ";

/// Returns a layer with the default options: `Layer::new(client).filtered()`.
///
/// Like any layer with a per-layer filter, the result cannot be added through `reload`. Use
/// [`Layer::new`] for that.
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
#[derive(Debug)]
pub struct Layer {
    adapter: Adapter,
    span_attribute: &'static str,
    sends_event_names: bool,
    /// The client asks it for the effect of a temporary level while the layer exists.
    _probe: Arc<Probe>,
}

impl Layer {
    /// Creates a layer without a per-layer filter, which can be added or replaced through `reload`.
    pub fn new(client: &Client) -> Self {
        let probe = Arc::new(Probe::new(AdapterApi::of(client).levels()));
        AdapterApi::of(client).levels().add_framework(&(probe.clone() as Arc<dyn Framework>));
        Self {
            adapter: Adapter::new(client),
            span_attribute: "span",
            sends_event_names: false,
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
    /// `with_filter`, this lets `logdrive level` and the flight recorder have more events.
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
        own_levels::combine(self, Arc::new(filter))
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
        let metadata = event.metadata();
        self.adapter.log(Some(admission), |scratch| {
            let origin = match metadata.name() {
                BRIDGED => Origin::Bridged { sends_location: self.adapter.sends_location },
                _ => Origin::Event,
            };
            event.record(&mut Fields { scratch, origin });
            scratch.add_new(TARGET, metadata.target());
            if origin == Origin::Event {
                self.adapter.add_location(scratch, metadata.file(), metadata.line());
                if self.sends_event_names && !metadata.name().starts_with(UNNAMED_PREFIX) {
                    scratch.add_new("event.name", metadata.name());
                }
            }
            scratch.is_detached = !event.is_contextual()
                && (event.is_root() || event.parent() != context.current_span().id());
            if let Some(innermost) = context.event_span(event) {
                self.add_spans(scratch, admission, &innermost, passes);
                if self.adapter.api().levels().recorder_threshold() != Threshold::OFF
                    && let Some(request) = request_span(&innermost)
                {
                    scratch.tag = scratch.tag.in_span(request.id().into_u64());
                }
            }
        });
    }

    /// Returns whether any record may include `span`.
    fn is_enabled<S: for<'a> LookupSpan<'a>>(&self, span: &SpanRef<'_, S>) -> bool {
        let metadata = span.metadata();
        let levels = self.adapter.api().levels();
        levels.keeps_span(severity(*metadata.level()), site(metadata).origin())
    }

    /// Stores `values` in the span's extensions, replacing earlier values of the same name.
    fn store<S: for<'a> LookupSpan<'a>>(&self, span: Option<SpanRef<'_, S>>, values: &Record<'_>) {
        let Some(span) = span.filter(|span| self.is_enabled(span)) else { return };
        let sends_types = self.adapter.api().options().sends_types;
        let scratch = &mut Scratch { sends_types, ..Scratch::default() };
        // Values are formatted before the extensions are locked, because formatting can log or read
        // this span.
        values.record(&mut Fields { scratch, origin: Origin::Span });
        let mut extensions = span.extensions_mut();
        if let Some(earlier) = extensions.get_mut::<SpanFields>() {
            earlier.add_to(scratch);
        }
        extensions.replace(SpanFields(scratch.attributes.fields().as_bytes().into()));
    }

    fn add_spans<S: for<'a> LookupSpan<'a>>(
        &self,
        scratch: &mut Scratch,
        admission: Admission,
        inner: &SpanRef<'_, S>,
        passes: &dyn Fn(&Metadata<'_>) -> bool,
    ) {
        let is_visible = |span: &SpanRef<'_, S>| {
            let metadata = span.metadata();
            self.adapter.shows_span(admission, severity(*metadata.level()), site(metadata))
                && passes(metadata)
        };
        let mut visible = inner.scope().filter(is_visible).peekable();
        if visible.peek().is_some() && !scratch.has(self.span_attribute) {
            let names = backport::from_fn(|f| {
                let spans = inner.scope().from_root().filter(is_visible);
                spans.enumerate().try_for_each(|(at, span)| {
                    f.write_str(if at == 0 { "" } else { ":" })?;
                    f.write_str(span.name())
                })
            });
            scratch.add(self.span_attribute, format_args!("{names}"));
        }
        for span in visible {
            if let Some(fields) = span.extensions().get::<SpanFields>() {
                fields.add_to(scratch);
            }
        }
    }
}

/// A span's encoded fields, which are stored in its extensions.
struct SpanFields(Box<[u8]>);

impl SpanFields {
    /// Adds the span's fields to `scratch`, except for names that it already has.
    fn add_to(&self, scratch: &mut Scratch) {
        for (name, value) in value::Fields::parse(&self.0).unwrap_or_default() {
            if !scratch.has(name) {
                scratch.attributes.push(name, value);
            }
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
        self.store(context.span(id), &Record::new(attributes.values()));
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        self.store(context.span(id), values);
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

fn site<'a>(metadata: &Metadata<'a>) -> Site<'a> {
    let (module, file, line) = (metadata.module_path(), metadata.file(), metadata.line());
    Site { target: metadata.target(), module, file, line }
}

fn severity(level: Level) -> Severity {
    match level {
        Level::ERROR => Severity::Error,
        Level::WARN => Severity::Warn,
        Level::INFO => Severity::Info,
        Level::DEBUG => Severity::Debug,
        Level::TRACE => Severity::Trace,
    }
}
