//! The options of a spool.

use std::path::Path;

use crate::storage::spool::format::{DATA_START, SEGMENT_BYTES_MAX};
use crate::storage::spool::types::SpoolError;
use crate::sys::fs::file::{FileSystem, FileSystemKind, Sync};

/// The size limits and durability of a spool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Full size of a segment file: a multiple of 4096 from 64 KiB to 1 GiB. Default 4 MiB.
    pub segment_bytes: u64,
    /// The limit on the total size of this spool's segments. It must allow at least two segments.
    pub bytes_max: u64,
    /// When data is synced. A process crash loses nothing with any setting; a power loss can.
    pub sync: Sync,
    /// Whether segment files are mapped or written with `pwrite`. With `None`, the choice depends
    /// on the file system.
    pub store: Option<StoreKind>,
    /// The limit in bytes on in-memory segments while the disk is failing, although two segments
    /// are always allowed. With 0, commits fail instead.
    pub memory_bytes_max: u64,
    /// The space to leave free on the file system.
    pub headroom: Headroom,
    /// Whether to keep segment files as small as possible, instead of preallocating space for later
    /// commits. This is meant for orphaned spools. Recovery truncates the newest segment to its
    /// contents, and a new segment is only as large as its first commit needs.
    pub is_trimmed: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 4 << 20,
            bytes_max: 64 << 20,
            sync: Sync::None,
            store: None,
            memory_bytes_max: 16 << 20,
            headroom: Headroom::default(),
            is_trimmed: false,
        }
    }
}

impl Options {
    pub(super) fn check(&self) -> Result<(), SpoolError> {
        let refuse = |name, value, allowed| Err(SpoolError::Options { name, value, allowed });
        let segment_bytes = self.segment_bytes;
        if !(64 << 10..=SEGMENT_BYTES_MAX).contains(&segment_bytes)
            || !segment_bytes.is_multiple_of(DATA_START as u64)
        {
            let allowed = "a multiple of 4096 from 65536 to 1073741824";
            return refuse("segment_bytes", segment_bytes, allowed);
        }

        // One segment is written while the previous one is read.
        if self.bytes_max / segment_bytes < 2 {
            return refuse("bytes_max", self.bytes_max, "at least two segments");
        }
        Ok(())
    }
}

/// The space that a spool leaves free for other users of its file system. The default is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Headroom {
    /// The number of bytes to leave free. The spool counts as full if a new segment would leave
    /// less. Its first two segments, which it needs to make progress, are exempt unless `is_strict`
    /// is set.
    pub free_bytes_min: u64,
    /// Whether even the spool's first two segments must leave the required space free. If this is
    /// set and the disk has too little space for them, the spool keeps them in memory instead.
    pub is_strict: bool,
}

/// Whether segment files are accessed through a memory mapping or with `pread` and `pwrite`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreKind {
    /// The files are memory-mapped.
    Mapped,
    /// The files are written with `pwrite`, which reports a failure as an error instead of a
    /// signal.
    File,
}

impl StoreKind {
    /// Chooses how to write segments in `dir`: `Mapped` on file systems where a write to allocated
    /// blocks cannot run out of space (tmpfs, ext and XFS), and `File` on all others.
    pub fn suited_to(dir: &Path) -> StoreKind {
        // The directory may not exist yet, so use its nearest existing ancestor.
        let system = dir.ancestors().find_map(|dir| FileSystem::of(dir).ok());
        match system.map(|system| system.kind) {
            Some(FileSystemKind::Tmpfs | FileSystemKind::Ext | FileSystemKind::Xfs) => {
                StoreKind::Mapped
            }
            Some(FileSystemKind::Btrfs | FileSystemKind::Overlay | FileSystemKind::Other(_))
            | None => StoreKind::File,
        }
    }

    /// Returns the name of this kind in the configuration and the statistics.
    pub const fn name(self) -> &'static str {
        match self {
            StoreKind::Mapped => "mmap",
            StoreKind::File => "file",
        }
    }
}
