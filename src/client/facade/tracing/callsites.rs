//! Disables the callsites that neither the application's filter nor logdrive wants.
//!
//! Only a per-layer filter can do that without affecting other layers. tracing-subscriber panics if
//! one is added to `fmt().finish()` or through `reload`, so there the callsites are left enabled.

use std::any::type_name;
use std::sync::{Arc, OnceLock};

use tracing_core::{Interest, LevelFilter, Metadata, Subscriber};
use tracing_subscriber::Registry;
use tracing_subscriber::filter::Filtered;
use tracing_subscriber::layer::{Context, Filter, Identity, Layer};
use tracing_subscriber::registry::LookupSpan;

use crate::client::Client;
use crate::client::facade::tracing::{ClientLevel, probe, severity, site};
use crate::client::logger::adapter_api::AdapterApi;
use crate::record::directives::Threshold;

pub(super) type SharedFilter<S> = Arc<dyn Filter<S> + Send + Sync>;

/// Returns the lowest severity that `filter` is known to enable.
pub(super) fn lowest_of<S>(filter: &SharedFilter<S>) -> Threshold {
    let level = filter.max_level_hint().and_then(LevelFilter::into_level);
    level.map_or(Threshold::OFF, |level| severity(level).into())
}

/// Returns whether `S` consists of layers on a [`Registry`], and so supports per-layer filters.
/// The only other way to ask is a method that panics. A wrong `false` costs only speed.
fn supports_filters<S>() -> bool {
    type_name::<S>().trim_end_matches('>').ends_with(type_name::<Registry>())
}

/// Answers the subscriber's questions about callsites. It sees no event or span.
pub(super) struct Callsites<S> {
    filtered: Filtered<Identity, Wanted<S>, S>,
    is_registered: bool,
    /// Set once the subscriber has found the per-layer filter, which `reload` hides from it.
    found: OnceLock<()>,
    /// The maximum level before this layer came. The hint of an unregistered filter also limits the
    /// other layers, so it must not be lower.
    level_of_others: OnceLock<LevelFilter>,
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Callsites<S> {
    pub(super) fn new(client: &Client, own: SharedFilter<S>) -> Self {
        let wanted = Wanted { of_client: ClientLevel::new(client), own };
        let filtered = Filtered::new(Identity::new(), wanted);
        Self {
            filtered,
            is_registered: false,
            found: OnceLock::new(),
            level_of_others: OnceLock::new(),
        }
    }

    /// Registers the per-layer filter, if possible. A reload does not call this.
    pub(super) fn register(&mut self, subscriber: &mut S) {
        if supports_filters::<S>() {
            self.filtered.on_layer(subscriber);
            self.is_registered = true;
        }
    }

    /// Returns the layer with the per-layer filter, if the subscriber supports that.
    pub(super) fn filtered(&self) -> Option<&impl Layer<S>> {
        supports_filters::<S>().then_some(&self.filtered)
    }

    pub(super) fn note_found(&self) {
        self.found.get_or_init(|| ());
    }

    pub(super) fn interest(&self, metadata: &'static Metadata<'static>) -> Interest {
        if self.is_registered {
            return self.filtered.register_callsite(metadata);
        }

        let interest = self.filtered.filter().callsite_enabled(metadata);
        // `never` would apply to all layers, while `always` leaves the decision to them.
        if interest.is_never() { Interest::always() } else { interest }
    }

    pub(super) fn max_level_hint(&self) -> Option<LevelFilter> {
        let wanted = self.filtered.filter().max_level_hint()?;
        if self.is_registered {
            // The subscriber would apply the hint of a hidden filter to its unfiltered layers.
            return Some(if self.found.get().is_some() { wanted } else { LevelFilter::TRACE });
        }

        Some(wanted.max(*self.level_of_others.get_or_init(LevelFilter::current)))
    }
}

struct Wanted<S> {
    of_client: ClientLevel,
    own: SharedFilter<S>,
}

impl<S> Wanted<S> {
    /// Returns the lowest severity that a temporary level or the flight recorder wants.
    fn lowest_hidden(&self) -> Threshold {
        AdapterApi::of(&self.of_client.client).levels().lowest_hidden(lowest_of(&self.own))
    }
}

impl<S> Filter<S> for Wanted<S> {
    fn enabled(&self, metadata: &Metadata<'_>, context: &Context<'_, S>) -> bool {
        self.of_client.enabled(metadata, context)
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        AdapterApi::of(&self.of_client.client).levels().note_origin(site(metadata).origin());

        if self.own.callsite_enabled(metadata).is_never()
            && !self.lowest_hidden().allows(severity(*metadata.level()))
        {
            return Interest::never();
        }

        Filter::<S>::callsite_enabled(&self.of_client, metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        let own = self.own.max_level_hint().unwrap_or(LevelFilter::TRACE);
        let wanted = own.max(probe::lowest_level(self.lowest_hidden()).into());
        Filter::<S>::max_level_hint(&self.of_client).min(Some(wanted))
    }
}
