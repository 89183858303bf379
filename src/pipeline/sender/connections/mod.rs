//! The connections to a destination's servers.
//!
//! The [`ConnectionPool`](pool::ConnectionPool) opens, reads, writes and closes them as the
//! `load_balancer` decides. It may use `payload` and `outputs`, but no router.
//!
//! # Failover
//!
//! Each batch goes to the server with the fewest unacknowledged bytes, weighted by latency. If a
//! server refuses batches or connections, closes them, or violates the protocol, its batches go to
//! another one immediately. One that stops responding gets nothing new after half of
//! `acknowledgement.deadline`, and fails over at the deadline. A failed server is probed with one
//! connection and backoff, and regains its share with its first acknowledgement.
//!
//! Each standby gets records only while all hosts before it are failing, which includes refusing
//! all topics. Traffic returns as soon as a preferred host acknowledges a batch. Connections to a
//! host that discovery has removed drain before they close.
//!
//! A failure affects only its own connection while others to the same address work. If a receiver
//! refuses batches, its connection stays open and backs off. Closing it would make `leastconn` send
//! new connections to that very receiver. The connection regains its share at its first
//! acknowledgement. If batches are refused on all connections, the client opens up to four more
//! before it closes any.
//!
//! During an outage, a client can have three times its `lanes` to relays that wait.

pub(super) mod connection;
pub(super) mod encoders;
pub(crate) mod hosts;
pub(crate) mod load_balancer;
pub(super) mod pool;
pub(super) mod runtime;
