//! The identity of a file, which distinguishes it from a copy.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

/// Identifies a file on this machine for as long as it exists. All zeros means no file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct FileId(pub [u8; 16]);

impl FileId {
    /// Returns the identity of the file with this metadata.
    pub fn of(metadata: &Metadata) -> Self {
        // Inode numbers are reused, but the creation time is not, and copies do not keep it.
        // Without a creation time (tmpfs before Linux 5.18), the device number is used. That can
        // change at a reboot, in which case an original is mistaken for a copy.
        let made = metadata.created().ok();
        let made = made.and_then(|made| made.duration_since(SystemTime::UNIX_EPOCH).ok());
        let rest = made.map_or(metadata.dev(), |made| made.as_nanos() as u64);

        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&metadata.ino().to_le_bytes());
        bytes[8..].copy_from_slice(&rest.to_le_bytes());
        Self(bytes)
    }

    /// Returns the identity of `path` without following a link, or `None` if `stat` fails.
    pub(crate) fn at(path: &Path) -> Option<Self> {
        std::fs::symlink_metadata(path).ok().as_ref().map(Self::of)
    }

    /// The inode number.
    pub fn inode(self) -> u64 {
        u128::from_le_bytes(self.0) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn id(path: &Path) -> FileId {
        FileId::of(&fs::metadata(path).unwrap())
    }

    #[test]
    fn the_id_survives_a_rename_and_differs_for_a_copy() {
        let dir = tempfile::tempdir().unwrap();
        let [path, moved] = ["path", "moved"].map(|name| dir.path().join(name));
        fs::write(&path, b"bytes").unwrap();
        let original = id(&path);
        fs::rename(&path, &moved).unwrap();
        fs::write(&moved, b"others").unwrap();
        assert_eq!(id(&moved), original);
        fs::copy(&moved, &path).unwrap();
        assert_ne!(id(&path), original);
        fs::remove_file(&moved).unwrap();
        fs::copy(&path, &moved).unwrap();
        assert_ne!(id(&moved), original, "whatever number it got");
    }
}
