//! TLS and authentication with real processes and sockets: bad peers get nothing, credentials
//! rotate under load, and no secret is printed.
//!
//! `TEST_FACTOR` scales the counts; see tests/support/scale.rs.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../support/mod.rs"]
mod support;

mod authentication;
mod aws;
mod bad_peers;
mod bad_server;
mod openssl;
mod private_certificates;
mod readers;
mod removed_ca;
mod rotation;
mod secrets;
mod tokens;
mod unreadable;

use support::tls::{bundle, path_string, start, tls_arguments};

/// Returns a record's text. Each contains `payload`, which tests search for in raw bytes.
fn line(number: u64) -> String {
    format!("payload {number} of a record")
}

fn expected(count: u64) -> Vec<Vec<u8>> {
    (0..count).map(|number| line(number).into_bytes()).collect()
}
