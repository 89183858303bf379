//! The parts of Kafka's protocol that a producer and a small receiver need.
//!
//! [`wire`] encodes and decodes messages. [`client`] is a producer's connection, and [`output`]
//! adapts it to the sender. [`server`] lists the requests that the receiver supports. [`errors`]
//! classifies error codes, and [`murmur2`] maps keys to partitions. Record batches are opaque here,
//! apart from their 61-byte header.

#[cfg(feature = "receiver")]
pub(crate) mod broker;
pub(crate) mod client;
pub(crate) mod errors;
pub(crate) mod murmur2;
pub(crate) mod output;
pub(crate) mod server;
pub mod wire;
