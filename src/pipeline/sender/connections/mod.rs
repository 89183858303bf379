//! The connections to a destination's servers.
//!
//! The [`ConnectionPool`](pool::ConnectionPool) opens, reads, writes and closes them as the
//! `load_balancer` decides. It may use `payload` and `outputs`, but no router.

mod addresses;
pub(super) mod connection;
pub(super) mod encoders;
pub(crate) mod hosts;
pub(crate) mod load_balancer;
pub(super) mod pool;
pub(super) mod runtime;
