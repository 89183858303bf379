//! Safe wrappers around the operating system: mappings, files, locks, threads and the CPU clock.
//!
//! Each file wraps one facility, and `os` has what differs between systems. All of the crate's
//! unsafe code is here or in `ring`, and every block states why it is sound. This is the lowest
//! layer, and may use no other.
#![allow(unsafe_code)]

pub(crate) mod downcast;
pub(crate) mod errno;
pub(crate) mod faults;
pub(crate) mod fs;
pub(crate) mod gssapi;
pub(crate) mod lookup_error;
pub(crate) mod memory;
mod module;
pub(crate) mod os;
pub(crate) mod process;
pub(crate) mod sieve;
pub(crate) mod signal;
pub(crate) mod sync;
pub(crate) mod thread;
pub(crate) mod time;
mod weak;
