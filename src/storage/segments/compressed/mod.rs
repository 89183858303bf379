//! The compressed form of a closed segment.
//!
//! A batch of a few records hardly compresses by itself. A compressed segment is therefore a
//! sequence of *blocks*, each of which compresses many batches together. It replaces the original
//! under the same name, and its batches keep their offsets, producers and byte positions.
//!
//! `block` defines a block's header, `batches` its contents, and `reader` reads them.
//!
//! Readers rebuild each batch with a new length and CRC. Positions and sizes, also in the output of
//! `verify`, are those of the original. After damage, a reader searches for the next valid block.

mod batches;
mod block;
mod reader;
#[cfg(test)]
#[cfg(not(miri))]
mod tests;

pub(super) use batches::BatchesBuilder;
pub(crate) use block::Block;
pub(super) use block::Original;
pub(super) use reader::CompressedReader;
