//! End-to-end tests of `logdrive sidecar`: each input record arrives once, with its attributes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../../../../tests/support/mod.rs"]
mod support;

mod admission;
mod api_server;
mod authentication;
mod configuration;
mod containers;
mod diagnostics;
mod files;
mod flattening;
mod http_input;
mod kubernetes;
mod large_requests;
mod node_end;
mod orphans;
mod otlp;
mod reload;
mod shutdown;
mod syslog;
mod verdict;

use support::sidecar::Host;
