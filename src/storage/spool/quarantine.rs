//! Keeps corrupt and unrecognized data in the spool's `quarantine/` directory instead of deleting
//! it.
//!
//! Whole files are moved, which takes no space. Corrupt byte ranges are copied before their segment
//! is reused, as `<segment>-<offset>.bytes`, up to a limit.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::storage::spool::disk::{Directory, Disk};

pub(crate) const QUARANTINE_DIR: &str = "quarantine";

/// The limit on the total size of the corrupt data that is copied out of segments and kept for
/// inspection. It is enough for several whole segments.
const BYTES_MAX: u64 = 64 << 20;

/// How many names (`NAME`, `NAME.1`, `NAME.2` and so on) are tried for a file that is put into the
/// `quarantine/` directory. If all are taken, the operation fails.
const SAME_NAME_MAX: u32 = 1000;

/// A spool's `quarantine/` subdirectory, where corrupt or unrecognized data is kept for inspection
/// instead of being deleted. It is created when it is first needed.
#[derive(Debug)]
pub(crate) struct Quarantine {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    bytes_left: u64,
}

impl Quarantine {
    /// Returns a handle to the `quarantine/` subdirectory of `spool`, which keeps corrupt data for
    /// inspection. Corrupt bytes are copied there only while its total size stays within both
    /// [`BYTES_MAX`] and a quarter of the spool's quota, `spool_bytes_max`.
    pub(crate) fn of(spool: &Directory, spool_bytes_max: u64) -> Self {
        let disk = Arc::clone(&spool.disk);
        let dir = spool.path.join(QUARANTINE_DIR);

        let files = disk.list(&dir).unwrap_or_default();
        let bytes = |path: &PathBuf| disk.open(path).and_then(|file| file.bytes_len()).ok();
        let used: u64 = files.iter().filter_map(bytes).sum();
        Self { disk, dir, bytes_left: BYTES_MAX.min(spool_bytes_max / 4).saturating_sub(used) }
    }

    /// Moves a file into the quarantine, and returns its new path.
    pub(crate) fn take(&mut self, path: &Path) -> io::Result<PathBuf> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let target = self.free_path(&name)?;
        self.disk.rename(path, &target)?;
        Ok(target)
    }

    /// Saves a copy of the bytes at `offset` of segment `number`, unless that would exceed the
    /// limit.
    pub(crate) fn keep(&mut self, number: u64, offset: usize, bytes: &[u8]) -> io::Result<()> {
        let Some(bytes_left) = self.bytes_left.checked_sub(bytes.len() as u64) else {
            return Ok(());
        };

        let path = self.free_path(&format!("{number:020}-{offset}.bytes"))?;
        self.disk.create(&path)?.write_all_at(bytes, 0)?;
        self.bytes_left = bytes_left;
        Ok(())
    }

    fn free_path(&self, name: &str) -> io::Result<PathBuf> {
        self.disk.make_directory(&self.dir)?;
        (0..SAME_NAME_MAX)
            .map(|n| self.dir.join(if n == 0 { name.to_owned() } else { format!("{name}.{n}") }))
            .find(|path| !self.disk.exists(path).unwrap_or(true))
            .ok_or_else(|| io::Error::other(format!("{SAME_NAME_MAX} files named {name}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    use crate::storage::spool::disk::SystemDisk;
    use crate::storage::spool::options::Options;

    #[test]
    fn quarantined_files_are_not_overwritten_and_copies_are_limited() {
        let dir = tempfile::tempdir().unwrap();
        let spool =
            Directory::new(Arc::new(SystemDisk::default()), dir.path(), &Options::default());
        let mut quarantine = Quarantine::of(&spool, 400);
        for content in ["first", "second"] {
            let path = dir.path().join("odd.seg");
            fs::write(&path, content).unwrap();
            let target = quarantine.take(&path).unwrap();
            assert_eq!(fs::read_to_string(target).unwrap(), content);
            assert!(!path.exists());
        }
        quarantine.keep(3, 4096, &[1; 60]).unwrap();
        quarantine.keep(4, 4096, &[2; 41]).unwrap();
        let kept = dir.path().join(QUARANTINE_DIR).join("00000000000000000003-4096.bytes");
        assert_eq!(fs::read(kept).unwrap(), [1; 60]);
        assert_eq!(fs::read_dir(dir.path().join(QUARANTINE_DIR)).unwrap().count(), 3);
        assert_eq!(Quarantine::of(&spool, 400).bytes_left, 400 / 4 - 60 - 11);
    }
}
