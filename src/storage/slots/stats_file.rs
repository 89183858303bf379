//! The statistics file, in which a process publishes its state for tools on the same host.
//!
//! The file exists as long as the slot does. Releases that predate it ignore it.
//!
//! ```text
//! 0      first half: u64 write count, u32 text length, u32 CRC-32C of count and text, text
//! 65536  second half
//! ```
//!
//! The halves are written alternately, each with one `pwrite`. A reader therefore needs no lock and
//! finds a complete text even if the writer was killed. The file is not mapped, so truncating it
//! cannot cause a SIGBUS.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::primitives::checksum::crc32c;
use crate::primitives::ids::InstanceId;
use crate::sys::fs::descriptor::Descriptor;
use crate::sys::fs::file;
use crate::sys::fs::file::open_private;

/// The subdirectory of the application directory that holds one statistics file per slot.
pub(super) const STATS_DIR: &str = "@figures";
/// The directory that holds the final statistics files of exited processes. `logdrive metrics`
/// creates it in the root directory for arenas (`ring.dir`).
pub const ENDED_DIR: &str = "@ended";
/// The maximum number of statistics files of exited processes that are kept in [`ENDED_DIR`]. They
/// take about 2 MiB in all.
pub const ENDED_MAX: usize = 256;
const HALF_BYTES: u64 = 64 << 10;
const HEAD_BYTES: usize = 16;
/// The maximum size of the statistics text in bytes. A longer text is not written. The statistics
/// file holds the two latest versions of the text, so each must fit into one half of it.
const TEXT_BYTES_MAX: usize = HALF_BYTES as usize - HEAD_BYTES;

/// Writes this process's statistics file.
#[derive(Debug)]
pub struct StatsFileWriter {
    path: PathBuf,
    file: Option<Descriptor<File>>,
    writes: u64,
}

impl StatsFileWriter {
    /// Creates a writer for the statistics file of `instance`. The file itself is created by the
    /// first write.
    pub(super) fn new(application_dir: &Path, instance: InstanceId) -> Self {
        Self { path: path_of(application_dir, instance), file: None, writes: 0 }
    }

    /// Returns whether `text` is short enough to be written.
    pub(crate) fn fits(text: &str) -> bool {
        text.len() <= TEXT_BYTES_MAX
    }

    /// Replaces the published statistics with `text`, and recreates the file if it was deleted. On
    /// error, readers keep seeing the previous text.
    pub fn write(&mut self, text: &str) -> io::Result<()> {
        if !Self::fits(text) {
            return Err(io::ErrorKind::FileTooLarge.into());
        }

        let is_there = |file: &Descriptor<File>| file.metadata().is_ok_and(|it| it.nlink() > 0);
        let file = match self.file.take().filter(is_there) {
            Some(file) => file,
            None => {
                let file = Descriptor::at(create(&self.path)?, &self.path);
                file.get()?;
                file
            }
        };

        self.writes += 1;
        let bytes = half(self.writes, text);
        let offset = self.writes % 2 * HALF_BYTES;
        let written = file.as_last_checked()?.write_all_at(&bytes, offset);
        self.file = Some(file);
        written
    }
}

/// Reads another process's statistics file. Its content is untrusted.
#[derive(Debug)]
pub struct StatsFileReader(File);

impl StatsFileReader {
    /// Opens the statistics file of the slot whose ring directory is `ring_dir`. The open file
    /// stays readable after it is removed.
    ///
    /// Fails with `NotFound` if the process has not published statistics yet.
    pub fn open(ring_dir: &Path, instance: InstanceId) -> io::Result<Self> {
        Self::open_path(&path_of(super::files::application_dir(ring_dir), instance))
    }

    /// Opens the statistics file at `path`.
    pub fn open_path(path: &Path) -> io::Result<Self> {
        open_private(path, OpenOptions::new().read(true)).map(Self)
    }

    /// Returns whether the file was deleted, which happens when its slot is removed.
    pub fn is_removed(&self) -> bool {
        self.0.metadata().is_ok_and(|metadata| metadata.nlink() == 0)
    }

    /// Returns the latest intact statistics text. The file holds the two most recent versions, in
    /// case one is being written. Returns `None` if neither has a valid checksum.
    pub fn read(&self) -> Option<String> {
        let halves = [0, HALF_BYTES].into_iter().filter_map(|offset| self.read_half(offset));
        halves.max_by_key(|(writes, _)| *writes).map(|(_, text)| text)
    }

    fn read_half(&self, offset: u64) -> Option<(u64, String)> {
        let mut head = [0; HEAD_BYTES];
        self.0.read_exact_at(&mut head, offset).ok()?;
        let (writes, rest) = head.split_first_chunk::<8>()?;
        let (length, crc) = rest.split_first_chunk::<4>()?;
        let length = u32::from_le_bytes(*length) as usize;
        if length > TEXT_BYTES_MAX {
            return None;
        }

        let mut text = vec![0; length];
        self.0.read_exact_at(&mut text, offset + HEAD_BYTES as u64).ok()?;
        let writes = u64::from_le_bytes(*writes);
        let text = String::from_utf8(text).ok()?;
        (checksum(writes, &text).to_le_bytes() == crc).then_some((writes, text))
    }
}

/// Removes the statistics file of a removed slot, and the directory if it is then empty.
pub(super) fn remove(application_dir: &Path, instance: InstanceId) {
    let path = path_of(application_dir, instance);
    if let Some(ended) = ended_path(application_dir, instance) {
        // On failure the file is removed below.
        let _ = std::fs::rename(&path, ended);
    }

    // A leftover file is harmless, since it belongs to no slot.
    let _left = file::remove_if_exists(&path);
    if let Some(dir) = path.parent() {
        let _has_others = std::fs::remove_dir(dir);
    }
}

/// Returns the path at which a metrics exporter expects the final statistics of `instance`. Returns
/// `None` if no exporter has created `ENDED_DIR`, or if that directory is full.
fn ended_path(application_dir: &Path, instance: InstanceId) -> Option<PathBuf> {
    let dir = application_dir.with_file_name(ENDED_DIR);
    let name = application_dir.file_name()?;
    let has_room = std::fs::symlink_metadata(&dir).ok()?.is_dir()
        && std::fs::read_dir(&dir).ok()?.nth(ENDED_MAX).is_none();
    has_room.then(|| dir.join(format!("{instance}.{}", name.display())))
}

fn path_of(application_dir: &Path, instance: InstanceId) -> PathBuf {
    application_dir.join(STATS_DIR).join(instance.to_string())
}

fn create(path: &Path) -> io::Result<File> {
    if let Some(dir) = path.parent() {
        file::create_private_directory(dir)?;
    }
    open_private(path, OpenOptions::new().write(true).create(true))
}

fn half(writes: u64, text: &str) -> Vec<u8> {
    let mut half = Vec::with_capacity(HEAD_BYTES + text.len());
    half.extend_from_slice(&writes.to_le_bytes());
    half.extend_from_slice(&(text.len() as u32).to_le_bytes());
    half.extend_from_slice(&checksum(writes, text).to_le_bytes());
    half.extend_from_slice(text.as_bytes());
    half
}

fn checksum(writes: u64, text: &str) -> u32 {
    crc32c(&[&writes.to_le_bytes(), text.as_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::slots::SlotDirs;

    #[test]
    fn the_newest_complete_text_is_read_even_after_the_file_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let slot_dirs = SlotDirs::new(Some(dir.path()), None, "test");
        let slot = slot_dirs.create().unwrap();
        let (instance, ring_dir) =
            (slot.instance(), slot_dirs.location().ring_dir(slot.instance()));
        let mut writer = slot_dirs.stats_writer(instance);
        assert!(StatsFileReader::open(&ring_dir, instance).is_err());
        writer.write("one").unwrap();
        let reader = StatsFileReader::open(&ring_dir, instance).unwrap();
        assert_eq!((reader.read().as_deref(), reader.is_removed()), (Some("one"), false));
        writer.write("two, longer").unwrap();
        writer.write("3").unwrap();
        assert_eq!(reader.read().as_deref(), Some("3"));
        // Simulate a crash during the next write, which overwrites "two, longer".
        let path = path_of(&dir.path().join("test"), instance);
        let file = OpenOptions::new().write(true).open(&path).unwrap();
        file.write_all_at(&half(4, "four")[..18], 0).unwrap();
        assert_eq!(reader.read().as_deref(), Some("3"));
        writer.write(&"x".repeat(TEXT_BYTES_MAX + 1)).unwrap_err();
        assert_eq!(reader.read().as_deref(), Some("3"));
        slot.remove().unwrap();
        assert!(!dir.path().join("test").exists(), "it goes with its slot");
        assert_eq!((reader.read().as_deref(), reader.is_removed()), (Some("3"), true));
        writer.write("five").unwrap();
        assert_eq!(reader.read().as_deref(), Some("3"), "the new file is another one");
    }
}
