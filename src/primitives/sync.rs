//! Selects std's atomics, or loom's when built with `--cfg loom`.
//!
//! Only code that loom checks imports them from here. Atomics inside mappings are always std's,
//! because loom's cannot be placed there.

#[cfg(loom)]
pub(crate) use loom::sync::atomic::{AtomicU8, AtomicU32, AtomicU64, Ordering, fence};
#[cfg(not(loom))]
pub(crate) use std::sync::atomic::{AtomicU8, AtomicU32, AtomicU64, Ordering, fence};
