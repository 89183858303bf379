//! The filters before an adapter that it can neither read nor change.

use std::sync::atomic::{AtomicU8, Ordering};

use crate::client::logger::frameworks::{Framework, Reach};
use crate::record::Severity;
use crate::record::directives::{Directives, DirectivesExt};

/// Judges those filters by the records that have passed them.
#[derive(Debug)]
pub(super) struct Upstream {
    adapter: &'static str,
    /// What the application should do to pass on more records.
    advice: &'static str,
    /// The number of the lowest severity that is known to pass. Filters rarely discard INFO.
    lowest: AtomicU8,
}

impl Upstream {
    pub(super) fn new(adapter: &'static str, advice: &'static str) -> Self {
        Self { adapter, advice, lowest: AtomicU8::new(Severity::Info as u8) }
    }

    /// Notes that records of this severity reach the adapter.
    #[inline]
    pub(super) fn passes(&self, severity: Severity) {
        // Relaxed, both: the number guards no other data.
        if (severity as u8) < self.lowest.load(Ordering::Relaxed) {
            self.lowest.fetch_min(severity as u8, Ordering::Relaxed);
        }
    }
}

impl Framework for Upstream {
    fn follow(&self, directives: &Directives) -> Reach {
        // Relaxed: see `passes`.
        let passing = self.lowest.load(Ordering::Relaxed);
        match directives.lowest() {
            Some(wanted) if wanted.number() < passing => Reach::Hidden(format!(
                "no {} record has reached {}; {}",
                wanted.name().to_uppercase(),
                self.adapter,
                self.advice
            )),
            Some(_) | None => Reach::Complete,
        }
    }
}
