//! Locks, cells and notifications for sharing state between threads.
//!
//! [`Mutex`](mutex::Mutex) is the usual choice. The lock-free types serve signal handlers and
//! forked children. This folder may use only the rest of `sys`.

pub(crate) mod atomic_arc;
pub(crate) mod event_count;
pub(crate) mod mutex;
pub(crate) mod sleeper;
