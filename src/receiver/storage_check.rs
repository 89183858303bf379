//! Finds out whether a receiver can store, also while it gets no batches.
//!
//! A load balancer sends nothing to a receiver that is not ready, so no batch would show that it
//! has recovered. A test write does. It is made only after a failure or while the disk looks full.

use std::fs::OpenOptions;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use crate::primitives::ids::Moment;
use crate::receiver::options::{Options, Sync};
use crate::storage::segments;
use crate::sys::fs::file::FileSystem;

/// The minimum interval between two checks.
const INTERVAL: Duration = Duration::from_millis(500);
/// The least size of a test write. A receiver with less room would fail again at once.
const TEST_BYTES_MIN: u64 = 64 << 10;
const TEST_FILE: &str = "test-write";

pub(crate) struct StorageCheck {
    root: PathBuf,
    reserve_bytes: u64,
    syncs: bool,
    /// The directory and size of the latest failed write, until a test write succeeds there.
    failed: Option<(PathBuf, u64)>,
    not_before: Moment,
}

impl StorageCheck {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            failed: None,
            root: options.dir.clone(),
            reserve_bytes: options.reserve_bytes,
            syncs: options.sync != Sync::None,
            not_before: Moment(0),
        }
    }

    /// Schedules a check because `bytes` could not be written to `partition`, which may be on
    /// another disk, or elsewhere if it is `None`.
    pub(crate) fn record_failure(&mut self, partition: Option<&Path>, bytes: usize) {
        let dir = partition.filter(|dir| dir.is_dir()).unwrap_or(&self.root);
        self.failed = Some((dir.to_owned(), bytes as u64));
    }

    /// Returns when the next check is due.
    pub(crate) fn poll_timeout(&self) -> Moment {
        self.not_before
    }

    /// Returns the result of a check if one is due.
    pub(crate) fn poll(&mut self, now: Moment) -> Option<io::Result<()>> {
        if now < self.not_before {
            return None;
        }
        self.not_before = now.after(INTERVAL);
        Some(self.check())
    }

    fn check(&mut self) -> io::Result<()> {
        check_reserve(&self.root, self.reserve_bytes)?;

        let is_full = |disk: FileSystem| disk.total_bytes > 0 && disk.free_bytes < TEST_BYTES_MIN;
        if self.failed.is_none() && FileSystem::of(&self.root).is_ok_and(is_full) {
            self.record_failure(None, 0);
        }

        if let Some((dir, bytes)) = &self.failed {
            // The partition may have been removed since.
            let dir = if dir.is_dir() { dir } else { &self.root };
            self.test_write(dir, TEST_BYTES_MIN.max(*bytes))?;
        }
        self.failed = None;
        Ok(())
    }

    fn test_write(&self, dir: &Path, bytes: u64) -> io::Result<()> {
        let path = dir.join(TEST_FILE);
        let mut file = segments::open_private(&path, OpenOptions::new().write(true).create(true))?;
        fs::remove_file(&path)?;
        io::copy(&mut io::repeat(1).take(bytes), &mut file)?;
        if self.syncs { file.sync_data() } else { Ok(()) }
    }
}

/// Fails if the disk of `root` is known to have no more than `reserve_bytes` free.
pub(crate) fn check_reserve(root: &Path, reserve_bytes: u64) -> io::Result<()> {
    if reserve_bytes > 0 && FileSystem::of(root).is_ok_and(|it| it.free_bytes <= reserve_bytes) {
        return Err(below_reserve(root, reserve_bytes));
    }
    Ok(())
}

pub(crate) fn below_reserve(root: &Path, reserve_bytes: u64) -> io::Error {
    io::Error::other(format!(
        "{} has less free space than the reserve of {reserve_bytes} bytes; delete data or lower \
         --reserve",
        root.display()
    ))
}
