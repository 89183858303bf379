//! The destination for which an inventory is taken.

use std::sync::Arc;

use crate::config::{Adopter, Service};
use crate::storage::slots::Program;
use crate::storage::slots::inventory::claim::{Claim, Claimant, claim};
use crate::storage::slots::inventory::entry::Entry;

/// Owns what a [`Claimant`] refers to.
#[derive(Clone, Debug, Default)]
pub(in crate::storage::slots) struct Searcher {
    /// The name of its own slots.
    pub(crate) name: String,
    /// Describes the destination. It is recorded in new slots, and determines which orphans may be
    /// adopted. `None` for tools that only inspect slots.
    pub(crate) adopter: Option<Arc<Adopter>>,
    /// All destinations of the client. `None` if it adopts only slots of its own name.
    pub(crate) service: Option<Arc<Service>>,
    /// `None` if the client has a `name`.
    pub(crate) program: Option<Program>,
    pub(crate) has_state_dir: bool,
    /// Whether it reads even the orphans that its `index` would let it skip.
    pub(crate) ignores_index: bool,
}

impl Searcher {
    pub(super) fn claimant(&self) -> Claimant<'_> {
        Claimant {
            name: &self.name,
            adopter: self.adopter.as_deref(),
            service: self.service.as_deref(),
            program: self.program.as_ref(),
        }
    }

    pub(crate) fn claim(&self, slot: &Entry) -> Claim {
        claim(slot.label(), self.claimant())
    }
}
