//! The ends of instances that a destination's sender has yet to tell its receivers.
//!
//! ```text
//! close: the client's own end ---.              .--> the slot, for the next process
//! sender: a drained orphan's -----+--> Ends ---+
//! relay: its producers' ---------'              '--> the receivers, or `watermarks.topic`
//! ```
//!
//! An end is no record, so it takes no room in a spool and never appears among the logs. Receivers
//! have a request for it, and other servers get it only in `watermarks.topic`.
//!
//! Ends that could not be sent are saved in the slot, which then stays even without records.
//! Whoever removes a drained orphan takes its ends into its own slot, so an outage leaves one such
//! slot, with up to [`UNTOLD_MAX`](crate::primitives::end::UNTOLD_MAX) ends. Saved ends are
//! discarded if the destination does not support them.

use crate::primitives::end::{End, UNTOLD_MAX};

/// Whether a destination takes ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum PeerSupport {
    /// No server has answered yet.
    #[default]
    Unknown,
    /// At least one server does.
    Supported,
    /// `watermarks.topic` is missing or forbidden, and has taken nothing so far. Ends are kept in
    /// case that changes, but nothing waits for them.
    Refused,
    /// The output's protocol has no request for ends, or no server has advertised it so far.
    Unsupported,
}

#[derive(Debug, Default)]
pub(crate) struct Ends {
    pub peer_support: PeerSupport,
    untold: Vec<End>,
    /// The unsent watermarks, oldest first. Those of an outage later show when its losses were.
    watermarks: Vec<End>,
    /// Whether some of them are in no slot, so that a crash would forget them.
    has_unsaved: bool,
    /// Whether the sender has found that it cannot tell them now.
    is_stuck: bool,
    /// How often ends were saved or told.
    progress: u64,
}

impl Ends {
    /// Adds an end that the sender must save until it is told.
    pub(crate) fn add(&mut self, end: &End) {
        self.add_transient(end);
        self.has_unsaved = true;
    }

    /// Adds an end that a crash may forget, because the next process can find it out again.
    pub(crate) fn add_transient(&mut self, end: &End) {
        end.add_to(&mut self.untold);
        self.is_stuck = false;
    }

    /// Queues `watermark`, in place of the oldest if there are too many. Returns false if the
    /// destination takes none.
    pub(crate) fn add_watermark(&mut self, watermark: End) -> bool {
        if self.peer_support == PeerSupport::Unsupported {
            return false;
        }
        if self.watermarks.len() >= UNTOLD_MAX {
            self.watermarks.remove(0);
        }
        self.watermarks.push(watermark);
        true
    }

    pub(crate) fn has_watermarks(&self) -> bool {
        !self.watermarks.is_empty()
    }

    pub(crate) fn take_watermarks(&mut self) -> Vec<End> {
        std::mem::take(&mut self.watermarks)
    }

    pub(crate) fn untold(&self) -> &[End] {
        &self.untold
    }

    #[cfg(feature = "receiver")]
    pub(crate) fn has_room_for(&self, count: usize) -> bool {
        self.untold.len() + count <= UNTOLD_MAX || self.peer_support == PeerSupport::Refused
    }

    /// Removes the ends that a receiver has stored, unless more was learned about them since.
    pub(crate) fn on_told(&mut self, told: &[End]) {
        self.untold.retain(|end| !told.contains(end));
        self.has_unsaved &= !self.untold.is_empty();
        self.progress += 1;
    }

    /// Forgets all ends, because the destination takes none.
    pub(crate) fn discard(&mut self) {
        self.untold.clear();
        self.has_unsaved = false;
        self.progress += 1;
    }

    pub(crate) fn has_unsaved(&self) -> bool {
        self.has_unsaved
    }

    /// Notes that the slot has the ends in `saved`.
    pub(crate) fn on_saved(&mut self, saved: &[End]) {
        self.has_unsaved &= self.untold != saved;
        self.progress += 1;
    }

    pub(crate) fn set_stuck(&mut self, is_stuck: bool) {
        self.is_stuck = is_stuck;
    }

    /// Returns whether waiting would not get any further end told.
    pub(crate) fn is_settled(&self) -> bool {
        self.untold.is_empty() || self.is_stuck || self.peer_support == PeerSupport::Unsupported
    }

    /// Returns a number that changes whenever ends are saved or told.
    pub(crate) fn progress(&self) -> u64 {
        self.progress
    }
}
