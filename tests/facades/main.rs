//! The `log`, `tracing` and `slog` adapters against a real receiver: contents, kills and
//! reentrancy.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../support/mod.rs"]
mod support;

mod conservation;
mod contents;
mod dependencies;
mod differential;
mod dropping;
mod example;
mod global;
mod macros;
mod masking;
mod options;
mod reentrance;
mod spans;
