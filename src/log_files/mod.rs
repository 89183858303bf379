//! Segment files of Kafka record batches, used by receivers and for dead letters.
//!
//! [`layout`] names the files, [`Segment`] appends and [`SegmentReader`] reads. [`End`] finds the
//! append position after a crash, and [`Deleted`] tracks what retention removed. Record contents
//! are opaque here.

mod deleted;
pub(crate) mod layout;
mod reader;
mod segment;

pub(crate) use deleted::Deleted;
pub(crate) use reader::End;
pub use reader::{BATCH_BYTES_MAX, Found, SegmentReader, StoredBatch};
pub(crate) use segment::{Segment, open_private};
