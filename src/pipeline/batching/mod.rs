//! Moves records from the sources to the spool: the batcher's loop, its encoder threads, and the
//! choice of linger and codec.

mod auto_codec;
pub(super) mod batcher;
pub(super) mod console;
mod direct;
mod linger;
pub(super) mod workers;
