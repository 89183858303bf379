//! A layer behind the application's own filter, which `logdrive level` and the flight recorder can
//! look past.

use std::any::TypeId;

use tracing_core::span::{Attributes, Id, Record};
use tracing_core::{Event, Interest, Level, LevelFilter, Metadata, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::{LookupSpan, SpanRef};

use crate::client::Client;
use crate::client::facade::adapter::{OwnLevel, Site, Verdict};
use crate::client::facade::tracing::bridged::BridgedSite;
use crate::client::facade::tracing::callsites::{Callsites, SharedFilter, lowest_of};
use crate::client::facade::tracing::probe::{self, ANY_TARGET};
use crate::client::facade::tracing::{BRIDGED, Layer, severity, site};

/// Returns the filter for the `text` of an environment `variable` such as `RUST_LOG`.
pub(super) fn parse(client: &Client, variable: &str, text: &str) -> Targets {
    let mut valid = Vec::new();
    for directive in text.split(',').map(str::trim).filter(|it| !it.is_empty()) {
        if directive.contains('[') || directive.parse::<Targets>().is_err() {
            client.warn_of_configuration(format!(
                "{variable}: ignoring {directive:?}; pass an EnvFilter to Layer::with_levels for \
                 more than targets and levels"
            ));
        } else {
            // To an `EnvFilter`, `db=` means the same as `db`.
            valid.push(directive.trim_end_matches('='));
        }
    }

    if !valid.is_empty()
        && let Ok(targets) = valid.join(",").parse()
    {
        return targets;
    }

    let has_level = client.fork_chain().settings().client.is_level_set.0;
    Targets::new().with_default(if has_level { Level::TRACE } else { Level::INFO })
}

/// Applies the application's filter to each event and span.
pub(super) struct OwnLevels<S> {
    layer: Layer,
    own: SharedFilter<S>,
    callsites: Callsites<S>,
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> OwnLevels<S> {
    pub(super) fn new(layer: Layer, own: SharedFilter<S>) -> Self {
        let callsites = Callsites::new(&layer.adapter.client, own.clone());
        Self { layer, own, callsites }
    }

    fn judge(&self, event: &Event<'_>, site: Site<'_>, context: &Context<'_, S>) -> Verdict {
        let level = *event.metadata().level();
        let is_enabled = match event.metadata().name() {
            BRIDGED => self.own.enabled(&probe::metadata(site.target, level), context),
            _ => self.own.enabled(event.metadata(), context),
        };
        if !is_enabled {
            return self.judge_hidden(level, site, context);
        }

        if self.own.event_enabled(event, context) { Verdict::Passes } else { Verdict::Discarded }
    }

    fn judge_hidden(&self, level: Level, site: Site<'_>, context: &Context<'_, S>) -> Verdict {
        let enables = |target, level| self.own.enabled(&probe::metadata(target, level), context);
        self.layer.adapter.judge_hidden(severity(level), site, lowest_of(&self.own), || {
            if !enables(site.target, Level::ERROR) {
                OwnLevel::Off
            } else if !enables(site.target, Level::INFO) && enables(ANY_TARGET, Level::INFO) {
                OwnLevel::Quiet
            } else {
                OwnLevel::Ordinary
            }
        })
    }

    /// Returns whether a record of this `level` and `verdict` includes `span`. One that the
    /// application hides appears only in records that are as verbose.
    fn shows(
        &self,
        span: &Metadata<'_>,
        level: Level,
        verdict: Verdict,
        context: &Context<'_, S>,
    ) -> bool {
        let levels = self.layer.adapter.api().levels();
        let is_as_verbose = verdict != Verdict::Passes && *span.level() <= level;
        self.own.enabled(span, context)
            || is_as_verbose
            || levels.override_enables(severity(*span.level()), site(span).origin())
    }

    fn log(&self, event: &Event<'_>, site: Site<'_>, context: &Context<'_, S>) {
        let level = *event.metadata().level();
        let verdict = self.judge(event, site, context);
        if let Some(admission) = self.layer.adapter.admit_judged(verdict, severity(level), site) {
            let shows = |span: &Metadata<'_>| self.shows(span, level, verdict, context);
            self.layer.log(event, admission, context, &shows);
        }
    }

    fn log_end(&self, span: &SpanRef<'_, S>, context: &Context<'_, S>) {
        let level = *span.metadata().level();
        let site = site(span.metadata());
        let has_passed = self.layer.has_passed(span.extensions().get());
        let verdict = if has_passed || self.own.enabled(span.metadata(), context) {
            Verdict::Passes
        } else {
            self.judge_hidden(level, site, context)
        };

        if let Some(admission) = self.layer.adapter.admit_judged(verdict, severity(level), site) {
            self.layer.log_end(span, admission, &|span| self.shows(span, level, verdict, context));
        }
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> tracing_subscriber::Layer<S> for OwnLevels<S> {
    fn on_layer(&mut self, subscriber: &mut S) {
        self.callsites.register(subscriber);
    }

    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        self.callsites.interest(metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        self.callsites.max_level_hint()
    }

    fn enabled(&self, metadata: &Metadata<'_>, context: Context<'_, S>) -> bool {
        self.layer.enabled(metadata, context)
    }

    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let is_passed = self.own.enabled(attributes.metadata(), &context);
        self.own.on_new_span(attributes, id, context.clone());
        if let Some(span) = context.span(id) {
            self.layer.begin_span(&span, attributes, is_passed);
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        self.own.on_record(id, values, context.clone());
        self.layer.on_record(id, values, context);
    }

    fn on_enter(&self, id: &Id, context: Context<'_, S>) {
        self.own.on_enter(id, context.clone());
        self.layer.on_enter(id, context);
    }

    fn on_exit(&self, id: &Id, context: Context<'_, S>) {
        self.own.on_exit(id, context.clone());
        self.layer.on_exit(id, context);
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        if self.layer.sends_span_ends
            && let Some(span) = context.span(&id)
        {
            self.log_end(&span, &context);
        }
        self.own.on_close(id, context);
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        match event.metadata().name() {
            BRIDGED => self.log(event, BridgedSite::of(event).site(), &context),
            _ => self.log(event, site(event.metadata()), &context),
        }
    }

    #[allow(unsafe_code, reason = "a subscriber finds per-layer filters only through this method")]
    unsafe fn downcast_raw(&self, id: TypeId) -> Option<*const ()> {
        // SAFETY: the result is that of a layer within `self`, so it is valid for as long.
        let found = unsafe { self.callsites.filtered()?.downcast_raw(id) }?;
        self.callsites.note_found();
        Some(found)
    }
}
