//! The sources of `logdrive sidecar`: log files, the systemd journal and network listeners.
//!
//! This folder may use every other one except `commands` and `shared`.
//!
//! Each source has a directory and feeds the batcher through `pipeline::source::RecordSource`.
//! `cli::commands::sidecar` configures and starts them. A source advances its checkpoint, or
//! acknowledges a request, only after the records are committed to the spool.
//!
//! Sidecar sources bypass the rings. A file is already a durable queue, so its read offset is
//! committed in the same group as its lines. Checkpoints must outlive slots and are copied to a
//! separate table between commit and publish. Only a dead sidecar's newest group can be ahead of
//! that table, so any process that adopts the slot saves those positions first. Network input waits
//! in memory until the commit.

pub(crate) mod admission;
pub(crate) mod files;
pub(crate) mod journal;
pub(crate) mod kubernetes;
pub(crate) mod listen;
pub(crate) mod pause;
pub(crate) mod settings;
