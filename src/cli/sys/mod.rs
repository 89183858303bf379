//! Safe wrappers around the system calls that only the command makes.
//!
//! All of the package's unsafe code is here, and every block states why it is sound. This is the
//! lowest layer.
#![allow(unsafe_code)]

pub(crate) mod allocator;
pub(crate) mod at_start;
pub(crate) mod child;
pub(crate) mod directory;
pub(crate) mod forwarding;
pub(crate) mod pipe;
pub(crate) mod truncation;
pub(crate) mod wall_clock;
