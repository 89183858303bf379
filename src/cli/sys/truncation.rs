//! Waits for a truncation by another process.

use std::fs::File;
use std::os::fd::AsRawFd;

/// Waits for the end of a truncation of `file` that has already changed its size. For a large file,
/// that takes a while. It may move the file's offset.
///
/// The truncation holds the inode's lock. On ext4, Btrfs and tmpfs, a search for data takes that
/// lock, and on XFS a read does.
pub(crate) fn wait_for_truncation(file: &File) {
    // SAFETY: the descriptor is open, and the call touches no memory.
    unsafe { libc::lseek(file.as_raw_fd(), 0, libc::SEEK_DATA) };
    let _ignored = std::os::unix::fs::FileExt::read_at(file, &mut [0], 0);
}
