//! The description of damage that verification reports.

use std::ops::Range;
use std::path::{Path, PathBuf};

/// A damaged byte range of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub path: PathBuf,
    /// The byte position at which the range starts.
    pub position: u64,
    /// The length of the range.
    pub bytes: u64,
    /// A description of the damage.
    pub problem: String,
}

impl Damage {
    pub(crate) const INVALID: &str = "invalid header or CRC";
    pub(crate) const TORN: &str = "the file ends within a batch";
    pub(crate) const SET_ASIDE: &str = "truncated during recovery";

    pub(crate) fn at(path: &Path, positions: Range<u64>, problem: String) -> Self {
        let bytes = positions.end.saturating_sub(positions.start);
        Self { path: path.to_owned(), position: positions.start, bytes, problem }
    }
}
