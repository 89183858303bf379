//! The ends and watermarks that a receiver was told.
//!
//! ```text
//! <dir>/ends/<creation time in ms>          the text of one `End` per line
//! <dir>/watermarks/<creation time in ms>    the same, for those that are watermarks
//! ```
//!
//! They are outside the segments, so no reader of records sees them. Files are appended to and
//! deleted whole. A line that is torn or corrupt fails its checksum, and its end is then unknown.
//!
//! Both expire with the records. Watermarks also have a size limit, because idle clients keep
//! sending them. Without them, `verify` places records in a period by their timestamps alone.

use std::fs::OpenOptions;
use std::io::{Read, Seek, SeekFrom};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::primitives::clock::unix_ms;
use crate::primitives::end::{End, TEXT_BYTES_MAX};
use crate::primitives::sort;
use crate::storage::segments::layout;
use crate::sys::fs::file;

#[cfg(feature = "receiver")]
mod writer;

#[cfg(feature = "receiver")]
pub(crate) use writer::EndWriter;

/// The most that is read of a file. Earlier versions wrote up to 1,000 lines of any length.
const FILE_BYTES_MAX: u64 = 1_000 * (TEXT_BYTES_MAX as u64 + 2);
/// A position in the directory is a file's number times this, plus a byte position in that file.
const POSITIONS_PER_FILE: u64 = FILE_BYTES_MAX.next_power_of_two();

/// One of the two directories.
#[derive(Clone)]
pub struct EndFiles(PathBuf);

impl EndFiles {
    /// Returns the files with the ends that a receiver has stored.
    pub fn ends(receiver_dir: &Path) -> Self {
        Self(receiver_dir.join("ends"))
    }

    /// Returns the files with the watermarks that a receiver has stored.
    pub fn watermarks(receiver_dir: &Path) -> Self {
        Self(receiver_dir.join("watermarks"))
    }

    /// Returns the directory of the files.
    pub fn dir(&self) -> &Path {
        &self.0
    }

    /// Calls `visit` with each end in the files that were written to within `times`. Returns when
    /// the last of them was written. An end without a time of arrival gets its file's last write.
    pub fn read(
        &self,
        times: RangeInclusive<i64>,
        visit: &mut dyn FnMut(End),
    ) -> io::Result<Option<i64>> {
        let mut newest_ms = None;
        for number in self.numbers()? {
            // A file's number is the time of its creation.
            if number.cast_signed() > *times.end() {
                break;
            }
            let Some(written_ms) = self.written_ms(number)?.filter(|it| it >= times.start()) else {
                continue;
            };
            newest_ms = Some(written_ms);
            visit_lines(&self.bytes(number, 0)?, written_ms, visit);
        }
        Ok(newest_ms)
    }

    /// Calls `visit` with each end after `position`, which starts at 0, and advances it. Skips the
    /// files that were last written before `since_ms`. Returns true if it has left further files
    /// unread, because it has read `bytes_max`.
    pub fn read_after(
        &self,
        position: &mut u64,
        since_ms: i64,
        bytes_max: u64,
        visit: &mut dyn FnMut(End),
    ) -> io::Result<bool> {
        let wanted = *position / POSITIONS_PER_FILE..u64::MAX / POSITIONS_PER_FILE;
        let mut read_bytes = 0;
        for number in self.numbers()?.into_iter().filter(|number| wanted.contains(number)) {
            if read_bytes >= bytes_max {
                return Ok(true);
            }

            *position = (*position).max(number * POSITIONS_PER_FILE);
            let Some(written_ms) = self.written_ms(number)?.filter(|it| *it >= since_ms) else {
                continue;
            };

            // The receiver may still be writing the last line.
            let bytes = self.bytes(number, *position % POSITIONS_PER_FILE)?;
            let complete = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
            visit_lines(&bytes[..complete], written_ms, visit);
            *position += complete as u64;
            read_bytes += complete as u64;
        }
        Ok(false)
    }

    /// Calls `visit` with each end in the last `count` files.
    pub fn read_newest(&self, count: usize, visit: &mut dyn FnMut(End)) -> io::Result<()> {
        let from_ms =
            self.numbers()?.iter().rev().nth(count).map_or(i64::MIN, |it| it.cast_signed());
        self.read(from_ms..=i64::MAX, visit).map(|_newest_ms| ())
    }

    /// Deletes the files that were last written before `horizon_ms`.
    pub fn delete_before(&self, horizon_ms: i64) -> io::Result<()> {
        for number in self.numbers()? {
            if self.written_ms(number)?.is_some_and(|written_ms| written_ms < horizon_ms) {
                file::remove_if_exists(&self.path(number))?;
            } else if number.cast_signed() >= horizon_ms {
                break;
            }
        }
        Ok(())
    }

    fn path(&self, number: u64) -> PathBuf {
        self.0.join(format!("{number:020}"))
    }

    /// Lists the files, oldest first, and ignores other entries.
    fn numbers(&self) -> io::Result<Vec<u64>> {
        let mut numbers = Vec::new();
        if !self.0.is_dir() {
            return Ok(numbers);
        }

        for entry in fs::read_dir(&self.0)? {
            let entry = entry?;
            let number = entry.file_name().to_str().and_then(|name| name.parse().ok());
            numbers.extend(number.filter(|number| self.path(*number) == entry.path()));
        }
        sort::ascending(&mut numbers);
        Ok(numbers)
    }

    /// Returns when a file was last written, or `None` if it has been deleted.
    fn written_ms(&self, number: u64) -> io::Result<Option<i64>> {
        let modified = fs::metadata(self.path(number)).and_then(|metadata| metadata.modified());
        Ok(layout::unless_deleted(modified)?.map(unix_ms))
    }

    /// Returns the content of a file from byte `start` on, which is empty if it has been deleted.
    fn bytes(&self, number: u64, start: u64) -> io::Result<Vec<u8>> {
        let opened = file::open_private(&self.path(number), OpenOptions::new().read(true));
        let mut bytes = Vec::new();
        if let Some(mut file) = layout::unless_deleted(opened)? {
            file.seek(SeekFrom::Start(start))?;
            file.take(FILE_BYTES_MAX.saturating_sub(start)).read_to_end(&mut bytes)?;
        }
        Ok(bytes)
    }
}

fn visit_lines(bytes: &[u8], written_ms: i64, visit: &mut dyn FnMut(End)) {
    for mut end in String::from_utf8_lossy(bytes).lines().filter_map(End::parse) {
        end.received_ms.get_or_insert(written_ms);
        visit(end);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::writer::FILE_BYTES;
    use super::*;
    use crate::primitives::end::EndKind;
    use crate::primitives::ids::InstanceId;

    const AGE: Duration = Duration::from_secs(1);

    fn end(id: u64) -> End {
        End::new(InstanceId(u128::from(id).to_be_bytes()), EndKind::Exact, "shop web1")
    }

    fn ids(files: &EndFiles) -> Vec<u128> {
        let mut ids = Vec::new();
        let mut add = |end: End| ids.push(u128::from_be_bytes(end.instance.0));
        files.read(0..=i64::MAX, &mut add).unwrap();
        ids
    }

    #[test]
    fn a_torn_line_costs_no_other_and_a_repeated_end_is_stored_once() {
        let dir = tempfile::tempdir().unwrap();
        let files = EndFiles::ends(dir.path());
        fs::create_dir(files.dir()).unwrap();
        fs::write(files.path(6), format!("{}\n{}", end(1), &end(2).to_string()[..60])).unwrap();
        let mut writer = EndWriter::new(files.clone(), AGE, u64::MAX);
        writer.append(&end(3), 6).unwrap();
        writer.append(&end(3), 8).unwrap();
        writer.sync().unwrap();
        assert_eq!(ids(&files), [1, 3]);
        let text = fs::read_to_string(dir.path().join("ends/00000000000000000007")).unwrap();
        assert!(text.ends_with(" shop web1 - - 6\n"), "{text}");
    }

    #[test]
    fn only_a_size_limit_deletes_the_oldest_files() {
        for (bytes_max, first) in [(u64::MAX, 0), (3 * FILE_BYTES, 147)] {
            let dir = tempfile::tempdir().unwrap();
            let files = EndFiles::ends(dir.path());
            let mut writer = EndWriter::new(files.clone(), AGE, bytes_max);
            for second in 0..150 {
                writer.append(&end(second), 1_000 * second).unwrap();
            }
            assert_eq!(ids(&files), Vec::from_iter(first..150));
        }
    }
}
