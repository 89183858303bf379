//! The clocks that the standard library lacks, and the state of the system clock.
//!
//! `tsc` reads the counter that log calls store as their time. This folder may use only the rest of
//! `sys`.

pub(crate) mod tsc;
pub(crate) mod uptime;
