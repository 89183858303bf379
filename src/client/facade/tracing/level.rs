//! The per-layer filter that follows the client's level.

use std::sync::atomic::{AtomicBool, Ordering};

use tracing_core::{Interest, LevelFilter, Metadata, callsite};
use tracing_subscriber::layer::{Context, Filter};

use crate::client::Client;
use crate::client::facade::tracing::severity;
use crate::client::logger::adapter_api::AdapterApi;

/// A `tracing` filter that hides events and spans below the client's level from logdrive's layer.
/// The subscriber's other layers still receive them.
///
/// ```
/// use logdrive::facade::tracing::{ClientLevel, Layer};
/// use tracing_subscriber::{Registry, filter::Filtered, prelude::*};
///
/// let client = logdrive::Client::open("memory://?level=warn")?;
/// let layer: Filtered<Layer, ClientLevel, Registry> = Layer::new(&client).filtered();
/// tracing_subscriber::registry().with(layer).init();
/// assert!(!tracing::enabled!(tracing::Level::INFO));
/// # Ok::<(), logdrive::Error>(())
/// ```
#[derive(Debug)]
pub struct ClientLevel {
    pub(super) client: Client,
}

impl ClientLevel {
    pub(super) fn new(client: &Client) -> Self {
        // Relaxed, here and below: the flags guard no other data.
        if !client.shared.is_watched.swap(true, Ordering::Relaxed) {
            // The first call is not a change, and the caller may hold a lock of the subscriber.
            let is_change = AtomicBool::new(false);
            AdapterApi::of(client).levels().watch(Box::new(move |_| {
                // Relaxed: as above.
                if is_change.swap(true, Ordering::Relaxed) {
                    refresh_caches();
                }
            }));
        }
        Self { client: client.clone() }
    }
}

fn refresh_caches() {
    let before = log_level(LevelFilter::current());
    callsite::rebuild_interest_cache();
    // A subscriber's `init` copies the level hint to the `log` crate, but only once.
    if log::max_level() == before {
        log::set_max_level(log_level(LevelFilter::current()));
    }
}

/// The corresponding levels of `tracing` and `log`, from the least to the most verbose.
const LEVELS: [(LevelFilter, log::LevelFilter); 5] = [
    (LevelFilter::ERROR, log::LevelFilter::Error),
    (LevelFilter::WARN, log::LevelFilter::Warn),
    (LevelFilter::INFO, log::LevelFilter::Info),
    (LevelFilter::DEBUG, log::LevelFilter::Debug),
    (LevelFilter::TRACE, log::LevelFilter::Trace),
];

fn log_level(level: LevelFilter) -> log::LevelFilter {
    LEVELS.iter().find(|(it, _)| *it == level).map_or(log::LevelFilter::Off, |(_, it)| *it)
}

// tracing-subscriber keeps each per-layer filter's last verdict in a thread-local, until an event
// consumes it. A query without an event, such as `log_enabled!`, leaves a stale "disabled" that
// discards the next event (tokio-rs/tracing#2519).
impl<S> Filter<S> for ClientLevel {
    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        // A verdict that is never "disabled" cannot go stale. The layer checks the level.
        true
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        if self.client.is_enabled(severity(*metadata.level())) {
            // With `always`, the filters of other layers would not refresh their verdicts.
            Interest::sometimes()
        } else {
            Interest::never()
        }
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        let levels = LEVELS.iter().filter_map(|(filter, _)| filter.into_level());
        Some(levels.rev().find(|level| self.client.is_enabled(severity(*level))).into())
    }
}
