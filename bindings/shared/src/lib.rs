//! Code shared by the C binding (`bindings/c`) and the Java binding (`bindings/java/native`).
//!
//! `guard` catches panics, `client` holds an open client, and `recent` caches loggers per thread.
//! Each binding defines its own handles.

pub mod client;
pub mod guard;
pub mod recent;
