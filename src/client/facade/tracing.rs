//! The facade `tracing`: a layer whose events have their fields and their spans' as attributes.
//!
//! ```no_run
//! use tracing_subscriber::layer::SubscriberExt;
//! use tracing_subscriber::util::SubscriberInitExt;
//!
//! let client = logdrive::Client::open("receivers://localhost:9092/app-logs")?;
//! let _guard = logdrive::facade::Guard::new(&client);
//! tracing_subscriber::registry().with(logdrive::facade::tracing::layer(&client)).init();
//! let _entered = tracing::info_span!("request", path = "/cart").entered();
//! tracing::info!(status = 200, "served"); // attributes: status, target, span, path
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The names of the spans travel as attribute `span`, outermost first, joined by colons. Where a
//! name occurs more than once, the event's own value counts, then that of the innermost span. What
//! `tracing-log` bridges from the crate `log` has the target that it had there.

use std::fmt;

use tracing_core::Event;
use tracing_core::Field;
use tracing_core::Interest;
use tracing_core::Level;
use tracing_core::LevelFilter;
use tracing_core::Metadata;
use tracing_core::Subscriber;
use tracing_core::callsite;
use tracing_core::field::Visit;
use tracing_core::span::Attributes;
use tracing_core::span::Id;
use tracing_core::span::Record;
use tracing_subscriber::filter::Filtered;
use tracing_subscriber::layer::Context;
use tracing_subscriber::layer::Filter;
use tracing_subscriber::layer::Layer as _;
use tracing_subscriber::registry::LookupSpan;

use crate::client::Client;
use crate::client::facade::Scratch;
use crate::client::facade::TARGET;
use crate::client::facade::log_with_scratch;
use crate::client::to_value::Bytes;
use crate::record::{Severity, value};

/// The attribute with the names of the spans.
const SPAN: &str = "span";
/// The field with an event's text.
const MESSAGE: &str = "message";
/// The name of all events that `tracing-log` makes; where they come from stands in fields that
/// begin with `log.`.
const BRIDGED: &str = "log event";
const BRIDGED_TARGET: &str = "log.target";
const BRIDGED_PREFIX: &str = "log.";

/// A layer that logs to the topic of the client's URL what the client's level lets pass.
///
/// Events below that level cost what a disabled event of `tracing` costs, and other layers still
/// get them; see [`set_level`]. The layer keeps the client open until it is closed by hand or by a
/// [`Guard`](crate::client::facade::Guard).
pub fn layer<S>(client: &Client) -> Filtered<Layer, ClientLevel, S>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    Layer { client: client.clone() }.with_filter(ClientLevel { client: client.clone() })
}

/// [`Client::set_level`], for callsites met already too: `tracing` caches what is enabled.
pub fn set_level(client: &Client, level: Severity) {
    client.set_level(level);
    callsite::rebuild_interest_cache();
}

/// Makes records of events; see [`layer`].
#[derive(Debug)]
pub struct Layer {
    client: Client,
}

/// Disables the callsites below the client's level; see [`layer`].
#[derive(Debug)]
pub struct ClientLevel {
    client: Client,
}

// tracing-subscriber keeps each per-layer filter's last verdict in a thread-local, until an event
// consumes it. A query without an event, such as `log_enabled!`, leaves a stale "disabled" that
// discards the next event (tokio-rs/tracing#2519).
impl<S> Filter<S> for ClientLevel {
    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        // A verdict that is never "disabled" cannot go stale. `on_event` checks the level.
        true
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        if metadata.is_span() || self.client.is_enabled(severity(*metadata.level())) {
            // With `always`, the filters of other layers would not refresh their verdicts.
            Interest::sometimes()
        } else {
            Interest::never()
        }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        // Spans of every level are wanted: their fields belong to events of any level.
        None
    }
}

/// A span's encoded fields, kept with it.
#[derive(Default)]
struct SpanFields(Box<[u8]>);

impl SpanFields {
    /// Adds the fields whose names are not there yet.
    fn add_to(&self, scratch: &mut Scratch) {
        for (name, value) in value::Fields::parse(&self.0).unwrap_or_default() {
            if !scratch.has(name) {
                scratch.attributes.push(name, value);
            }
        }
    }

    /// New values replace earlier ones of the same name.
    fn update(&mut self, client: &Client, values: &Record<'_>) {
        let scratch = &mut Scratch { sends_types: client.sends_types(), ..Scratch::default() };
        values.record(&mut Fields { scratch, has_text: false, is_bridged: false });
        self.add_to(scratch);
        self.0 = scratch.attributes.fields().as_bytes().into();
    }
}

impl<S> tracing_subscriber::Layer<S> for Layer
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        let mut fields = SpanFields::default();
        fields.update(&self.client, &Record::new(attributes.values()));
        // Not `insert`, which panics if a second client's layer has been here.
        span.extensions_mut().replace(fields);
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        let mut extensions = span.extensions_mut();
        if let Some(fields) = extensions.get_mut::<SpanFields>() {
            fields.update(&self.client, values);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let metadata = event.metadata();
        let severity = severity(*metadata.level());
        if !self.client.is_enabled(severity) {
            return;
        }
        log_with_scratch(&self.client, severity, |scratch| {
            let is_bridged = metadata.name() == BRIDGED;
            event.record(&mut Fields { scratch, has_text: true, is_bridged });
            scratch.add_new(TARGET, metadata.target());
            let Some(innermost) = context.event_span(event) else { return };
            if !scratch.has(SPAN) {
                let names = fmt::from_fn(|f| {
                    innermost.scope().from_root().enumerate().try_for_each(|(at, span)| {
                        f.write_str(if at == 0 { "" } else { ":" })?;
                        f.write_str(span.name())
                    })
                });
                scratch.add(SPAN, format_args!("{names}"));
            }
            for span in innermost.scope() {
                if let Some(fields) = span.extensions().get::<SpanFields>() {
                    fields.add_to(scratch);
                }
            }
        });
    }
}

/// Takes fields as attributes; an event's `message` as its text.
struct Fields<'a> {
    scratch: &'a mut Scratch,
    has_text: bool,
    is_bridged: bool,
}

/// Where a field's value goes.
enum Place {
    Text,
    Attribute(&'static str),
    Nowhere,
}

impl Fields<'_> {
    fn place(&self, field: &Field) -> Place {
        match field.name() {
            MESSAGE if self.has_text => Place::Text,
            BRIDGED_TARGET if self.is_bridged => Place::Attribute(TARGET),
            name if self.is_bridged && name.starts_with(BRIDGED_PREFIX) => Place::Nowhere,
            name => Place::Attribute(name),
        }
    }

    fn take(&mut self, field: &Field, value: fmt::Arguments<'_>) {
        match self.place(field) {
            Place::Text => self.scratch.write_text(value),
            Place::Attribute(name) => self.scratch.add(name, value),
            Place::Nowhere => {}
        }
    }
}

macro_rules! scalars {
    ($($method:ident $type:ty),+) => {$(
        fn $method(&mut self, field: &Field, value: $type) {
            match self.place(field) {
                Place::Attribute(name) => self.scratch.add(name, value),
                Place::Text | Place::Nowhere => self.record_debug(field, &value),
            }
        }
    )+};
}

impl Visit for Fields<'_> {
    scalars!(record_i64 i64, record_u64 u64, record_i128 i128, record_u128 u128, record_bool bool);

    fn record_f64(&mut self, field: &Field, value: f64) {
        match self.place(field) {
            Place::Attribute(name) if self.scratch.sends_types => self.scratch.add(name, value),
            _ => self.record_debug(field, &value),
        }
    }

    fn record_bytes(&mut self, field: &Field, value: &[u8]) {
        match self.place(field) {
            Place::Attribute(name) if self.scratch.sends_types => {
                self.scratch.add(name, Bytes(value))
            }
            _ => {
                // A closure is a visitor with tracing's default text for bytes.
                let mut untyped =
                    |field: &Field, text: &dyn fmt::Debug| self.record_debug(field, text);
                untyped.record_bytes(field, value);
            }
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.take(field, format_args!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match self.place(field) {
            Place::Text => self.scratch.text.push_str(value),
            Place::Attribute(name) => self.scratch.add(name, value),
            Place::Nowhere => {}
        }
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.take(field, format_args!("{value}"));
    }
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
