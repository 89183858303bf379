//! The `logdrive` binary: the receiver, the relay, and the inspection and monitoring commands.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../../../../tests/support/mod.rs"]
mod support;

mod backlog;
mod cat_verify;
mod compression;
mod configuration_files;
mod control;
mod doctor;
mod documentation;
mod endpoints;
mod ends;
mod exports;
mod fleet;
mod health;
mod kafka;
mod live_readers;
mod local_outputs;
mod losses;
mod messages;
mod monitoring;
mod periods;
mod reading;
mod receiver;
mod references;
mod relay;
mod remote;
mod resumption;
mod retention;
mod run;
mod search;
mod server_errors;
mod spool_drain;
mod termination;
mod text;
mod topic_limit;
mod watermark_topic;
