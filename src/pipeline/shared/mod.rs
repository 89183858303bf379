//! State shared between the background threads: flush requests, adopted spools, spool space, topic
//! metadata, events, warnings and the workers' jobs.
//!
//! Each thread has a [`DestinationContext`](context::DestinationContext). Each file covers one
//! subject: `prepare` sizes the arena and the spool, and `supervise` restarts a thread after a
//! panic. Of the pipeline, this folder may use only `losses`, so that every stage can use it.

pub(crate) mod adoption_state;
pub(crate) mod advice;
pub(crate) mod context;
pub(crate) mod flush_tracker;
pub(crate) mod leave;
pub(crate) mod local_output;
pub(crate) mod mailbox;
pub(crate) mod notifier;
pub(super) mod own_end;
pub(crate) mod prepare;
pub(super) mod ring_budget;
pub(crate) mod space;
pub(crate) mod spool_handle;
pub(crate) mod supervise;
mod thread_flags;
pub(crate) mod topic_metadata;
pub(crate) mod wait_rules;
pub(super) mod warnings;
pub(crate) mod work_queue;
