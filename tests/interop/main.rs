//! Tests against third-party software. Run `make setup` once, then `make interop`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../support/mod.rs"]
mod support;

mod browser;
mod elasticsearch;
mod flume;
mod kafka;
mod kubernetes;
mod producers;
mod proxy;
mod recipes;
mod sidecar;
mod solr;
mod syslog;
mod tls_producer;
mod verdicts;
