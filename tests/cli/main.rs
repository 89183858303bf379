//! The `logdrive` binary: the receiver, the relay, and the inspection and monitoring commands.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../support/mod.rs"]
mod support;

mod control;
mod doctor;
mod endpoints;
mod health;
mod live_readers;
mod local;
mod manual;
mod messages;
mod monitoring;
mod receiver;
mod receiver_tools;
mod relay;
mod server_errors;
mod tools;
mod topic_limit;
