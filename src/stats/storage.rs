//! Why a client's records are not in the files that its options ask for.

use std::path::PathBuf;

/// The causes that the messages about crash safety give. Each is empty if it is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorageErrors {
    /// The directory of the spools.
    pub spool_root: PathBuf,
    /// Why the spool has last fallen back to private memory.
    pub spool: String,
    /// Why the rings are in private memory, with the directory.
    pub rings: String,
    /// The whole message, if shared memory has taken the place of `state.dir`.
    pub fallback: Option<String>,
}
