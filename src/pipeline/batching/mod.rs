//! Moves records from the sources to the spool: the batcher's loop, its workers, and the choice
//! of linger, codec and number of workers.

mod auto_codec;
pub(super) mod batcher;
pub(super) mod console;
mod direct;
mod linger;
mod scaling;
pub(super) mod workers;
