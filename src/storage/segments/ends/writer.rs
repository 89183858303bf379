//! Appends to a receiver's files of ends or of watermarks.

use std::collections::HashSet;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::time::Duration;

use super::EndFiles;
use crate::primitives::end::End;
use crate::storage::segments::{layout, open_private};
use crate::sys::fs::file;

/// A file of this size gets no more lines.
pub(super) const FILE_BYTES: u64 = 256 << 10;

/// The most files that wait for a sync. Older ones have long been written back.
const UNSYNCED_MAX: usize = 100;

/// The file that is being appended to.
#[derive(Default)]
struct ActiveFile {
    number: u64,
    bytes: u64,
    /// Its ends, without their times of arrival.
    texts: HashSet<String>,
    /// Whether its last line may be incomplete.
    is_torn: bool,
}

/// Appends to one of the two directories. It never continues a file of an earlier process.
pub(crate) struct EndWriter {
    files: EndFiles,
    /// A file that is this old gets no more lines, so that retention can delete it.
    file_age: Duration,
    /// The limit on the size of all files.
    bytes_max: u64,
    active: Option<ActiveFile>,
    unsynced: Vec<u64>,
    /// The newest file whose name is durable.
    named: Option<u64>,
}

impl EndWriter {
    pub(crate) fn new(files: EndFiles, file_age: Duration, bytes_max: u64) -> Self {
        Self { files, file_age, bytes_max, active: None, unsynced: Vec::new(), named: None }
    }

    /// Appends `end`, unless the active file has it. A client tells it on each of its connections.
    pub(crate) fn append(&mut self, end: &End, now_ms: u64) -> io::Result<()> {
        let has_room = |active: &ActiveFile| {
            let age = Duration::from_millis(now_ms.saturating_sub(active.number));
            active.bytes < FILE_BYTES && age < self.file_age
        };
        let active = match self.active.take().filter(has_room) {
            Some(active) => active,
            None => self.next_file(now_ms)?,
        };
        let path = self.files.path(active.number);
        let mut file = open_private(&path, OpenOptions::new().append(true).create(true))?;
        let active = self.active.insert(active);

        let text = end.to_string();
        if active.texts.contains(&text) {
            return Ok(());
        }

        let stamped = End { received_ms: Some(now_ms.cast_signed()), ..end.clone() };
        let line = format!("{}{stamped}\n", if active.is_torn { "\n" } else { "" });
        active.is_torn = true;
        file.write_all(line.as_bytes())?;
        active.is_torn = false;
        active.bytes += line.len() as u64;
        active.texts.insert(text);

        if self.unsynced.last() != Some(&active.number) {
            self.unsynced.drain(..self.unsynced.len().saturating_sub(UNSYNCED_MAX));
            self.unsynced.push(active.number);
        }
        Ok(())
    }

    /// Names a new file, and deletes the oldest ones if it would exceed the size limit.
    fn next_file(&self, now_ms: u64) -> io::Result<ActiveFile> {
        DirBuilder::new().recursive(true).mode(0o700).create(self.files.dir())?;
        let numbers = self.files.numbers()?;
        let files_max = usize::try_from(self.bytes_max / FILE_BYTES).unwrap_or(usize::MAX).max(2);
        for number in numbers.iter().rev().skip(files_max - 1) {
            file::remove_if_exists(&self.files.path(*number))?;
        }

        let number = numbers.last().map_or(now_ms, |last| now_ms.max(last.saturating_add(1)));
        Ok(ActiveFile { number, ..ActiveFile::default() })
    }

    pub(crate) fn needs_sync(&self) -> bool {
        !self.unsynced.is_empty()
    }

    pub(crate) fn sync(&mut self) -> io::Result<()> {
        if !self.needs_sync() {
            return Ok(());
        }

        let newest = self.unsynced.last().copied();
        for number in std::mem::take(&mut self.unsynced) {
            if let Some(file) = layout::unless_deleted(File::open(self.files.path(number)))? {
                file.sync_data()?;
            }
        }

        if self.named != newest {
            file::sync_directory(self.files.dir())?;
            self.files.dir().parent().map_or(Ok(()), file::sync_directory)?;
            self.named = newest;
        }
        Ok(())
    }
}
