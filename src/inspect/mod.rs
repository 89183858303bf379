//! Read-only views of stored data, used by `logdrive cat`, `verify` and `spool`.
//!
//! * [`source`] lists the batches in receiver directories, and [`survey`] finds their producers.
//! * `snapshot` lists files and their lengths, so that live directories can be read.
//! * [`catalogue`] and [`records`] read records in logging order, without duplicates.
//! * `timeline` searches them, reads them in time order and follows growing files.
//! * [`account`] checks that no record is missing, and `collisions` that duplicates are equal.
//! * `gaps` finds the records that are absent from what a search has read.
//! * [`spool`] reports the backlog of a spool, and `rings` that of a dead process's arena.
//!
//! Nothing here modifies a file, and all input is untrusted.

pub mod account;
pub mod catalogue;
mod collisions;
mod damage;
pub(crate) mod duplicates;
pub(crate) mod gaps;
pub mod ranges;
pub mod records;
#[cfg(feature = "cli")]
pub(crate) mod rings;
pub(crate) mod scanner;
pub(crate) mod snapshot;
pub mod source;
pub mod spool;
pub mod survey;
pub(crate) mod timeline;

/// File and directory names in a receiver's directory.
pub mod layout {
    pub use crate::primitives::names::{TOPIC_BYTES_MAX, is_topic as check_topic};
    pub use crate::segments::layout::{
        LOCK_FILE, SegmentFile, TopicPartition, doubt_path, parse_segment_name, partitions,
        segment_name, segments, torn_path,
    };
}

/// Reads the batches of one segment file.
pub mod segment {
    pub use crate::segments::{BATCH_BYTES_MAX, Found, SegmentReader, StoredBatch};
}

#[cfg(test)]
mod live_tests;
#[cfg(test)]
mod tests;
