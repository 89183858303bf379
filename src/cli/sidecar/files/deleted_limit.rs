//! How much disk space the deleted files of a glob may hold until they are read.

use std::fs::File;

use logdrive::internals::cli::config::parse_bytes;
use logdrive::internals::cli::sys::file::FileSystem;

/// With `auto`, this share of the disk stays free. A kubelet evicts pods below 15% or 10%.
const FREE_PERCENT: u64 = 20;
/// With `auto`, this share is allowed on any disk. A kubelet lets images fill it to 85%, and an
/// ordinary rotation must lose nothing there.
const ALLOWED_PERCENT: u64 = 1;

/// The value of `deleted_bytes_max`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum DeletedLimit {
    Bytes(u64),
    /// As much as the disk can spare.
    Auto,
}

impl DeletedLimit {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text == "auto" {
            return Ok(Self::Auto);
        }

        parse_bytes(text).map(Self::Bytes).ok_or_else(|| {
            format!("invalid deleted_bytes_max `{text}`: use a size such as `1GiB`, or `auto`")
        })
    }

    /// Returns the limit for deleted files that now hold `held_bytes` on the disk of `file`.
    pub(crate) fn bytes(self, file: &File, held_bytes: u64) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes,
            // A disk that cannot be measured is no reason for a loss.
            Self::Auto => FileSystem::of_file(file).map_or(u64::MAX, |it| spare(it, held_bytes)),
        }
    }
}

fn spare(disk: FileSystem, held_bytes: u64) -> u64 {
    let percent = disk.total_bytes / 100;
    let room = disk.free_bytes.saturating_add(held_bytes);
    let beyond_reserve = room.saturating_sub(percent * FREE_PERCENT);
    beyond_reserve.max(percent * ALLOWED_PERCENT)
}

#[cfg(test)]
mod tests {
    use logdrive::internals::cli::sys::file::FileSystemKind;

    use super::*;

    #[test]
    fn a_fifth_of_the_disk_stays_free_but_a_hundredth_is_always_allowed() {
        for (total_bytes, free_bytes, held_bytes, expected) in [
            (1000, 700, 100, 600),
            (1000, 150, 300, 250),
            (1000, 150, 5, 10),
            // A file system without a size reports 0 for both.
            (0, 0, 300, 300),
        ] {
            let disk = FileSystem { kind: FileSystemKind::Ext, free_bytes, total_bytes };
            assert_eq!(spare(disk, held_bytes), expected, "{disk:?}");
        }
    }
}
