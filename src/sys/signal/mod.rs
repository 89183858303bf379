//! Signal masks, handlers and stacks.
//!
//! `signal_handlers` installs every handler, and `signals` keeps the application's signals away
//! from our threads. This folder may use only the rest of `sys`.

pub(crate) mod signal_handlers;
pub(crate) mod signal_stack;
pub(crate) mod signals;
pub(crate) mod stack_canary;
