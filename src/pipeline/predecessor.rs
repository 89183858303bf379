//! The run that a pipeline has replaced, until it has delivered its records.
//!
//! After a change of user, no other process can deliver them before the program's next start. So
//! the run keeps its threads through any outage, and works with the files that it has open. Each
//! flush and the stop of its successor include it.

use std::sync::Arc;

use crate::pipeline::branch::Branch;
use crate::pipeline::flush::{FlushRequest, Flusher};
use crate::pipeline::recovery::wait;
use crate::pipeline::stop::Stopping;
use crate::ring::Registry;

pub(crate) struct Predecessor {
    registry: Arc<Registry>,
    branches: Vec<Branch>,
    flusher: Arc<Flusher>,
    /// Made once the rings refuse new calls.
    last_flush: Option<FlushRequest>,
}

impl Predecessor {
    pub(super) fn new(registry: Arc<Registry>, branches: Vec<Branch>) -> Self {
        let flusher = Flusher::new(&branches, &[]);
        Self { registry, branches, flusher, last_flush: None }
    }

    pub(super) fn branches(&self) -> &[Branch] {
        &self.branches
    }

    pub(super) fn flusher(&self) -> Arc<Flusher> {
        self.flusher.clone()
    }

    /// Returns whether the run's own records and those of its orphans are delivered. The first call
    /// never does, which gives the log calls in progress time to finish.
    pub(super) fn poll_drained(&mut self) -> bool {
        if !self.registry.arena().is_closed() {
            return false;
        }
        let Some(flush) = &self.last_flush else {
            self.last_flush = Some(self.flusher.request());
            return false;
        };

        let has_orphans = |branch: &Branch| {
            branch.threads.are_running() && !wait::are_orphans_delivered(&branch.telemetry.shared)
        };
        flush.is_complete() && !self.branches.iter().any(has_orphans)
    }

    pub(super) fn begin_stop(self) -> Option<Stopping> {
        Stopping::begin(&self.registry, &self.branches)
    }
}
