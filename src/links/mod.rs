//! State shared between the background threads: flush requests, adopted spools, losses, topic
//! metadata and events.
//!
//! Each file covers one subject, and `supervise` restarts a thread after a panic. Nothing here
//! depends on the batcher or the sender, so both can use it.

pub(crate) mod gate;
pub(crate) mod handover;
pub(crate) mod losses;
pub(crate) mod notifier;
pub(crate) mod placement;
pub(crate) mod supervise;
pub(crate) mod topic_loads;
