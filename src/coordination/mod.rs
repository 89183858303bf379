//! State shared between the background threads: flush requests, adopted spools, losses, ends,
//! spool space, topic metadata, events and the workers' jobs.
//!
//! Each file covers one subject, and `supervise` restarts a thread after a panic. Nothing here
//! depends on the batcher or the sender, so both can use it.

pub(crate) mod ends;
pub(crate) mod flush_tracker;
pub(crate) mod leave;
pub(crate) mod losses;
pub(crate) mod mailbox;
pub(crate) mod notifier;
pub(crate) mod space;
pub(crate) mod supervise;
pub(crate) mod topic_metadata;
pub(crate) mod work_queue;
