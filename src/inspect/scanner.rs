//! Scans the batches of several receiver directories in approximate time order, and follows growing
//! files.
//!
//! Each partition is read in stored order. The partition whose last batch is oldest is read next,
//! so all partitions advance in time together. A rescan finds appended data, new files and
//! partitions, and files recreated under an old name. One file is open at a time.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::inspect::snapshot::{self, ListedFile};
use crate::inspect::source;
use crate::inspect::source::SourceError;
use crate::log_files::Found;

/// One call of `Scanner::read` stops after this many bytes or `TURN_BATCHES` batches. Each call
/// opens a file, so it should read enough to make that cost small.
const TURN_BYTES: u64 = 1 << 20;
const TURN_BATCHES: u32 = 256;

/// A listed file and the read position in it.
pub(crate) struct ScannedFile {
    pub listed: ListedFile,
    /// An ID for the file's topic. It stays the same when the directories are listed again.
    pub topic: usize,
    /// An ID for the file's topic and partition. It is the same in every directory, and stays the
    /// same when the directories are listed again.
    pub partition: usize,
    position: u64,
    /// The Kafka offset after the last record that was read from the file, or `None` if the rest of
    /// the file was skipped.
    next_offset: Option<u64>,
}

impl ScannedFile {
    fn dir(&self) -> Option<&Path> {
        self.listed.source.path.parent()
    }
}

/// Reads the batches of several receiver directories in approximate time order. It keeps a read
/// position for each segment file, so it can continue when the files grow.
pub(crate) struct Scanner {
    dirs: Vec<PathBuf>,
    topic: Option<String>,
    files: Vec<ScannedFile>,
    /// The partitions that remain to be read, with the one furthest behind on top. Each item holds
    /// the latest timestamp read from the partition and the index in `files` of its current file.
    turns: BinaryHeap<Reverse<(i64, usize)>>,
    /// Maps topic names and partition directory names to the IDs that `ScannedFile` uses for them.
    numbers: HashMap<String, usize>,
    /// Whether records were deleted before they were read.
    has_skipped: bool,
}

impl Scanner {
    /// Lists the segment files in `dirs` and returns a scanner at their start. If `topic` is given,
    /// other topics are skipped.
    ///
    /// # Errors
    ///
    /// When a directory cannot be listed.
    pub(crate) fn of(dirs: &[PathBuf], topic: Option<&str>) -> Result<Self, SourceError> {
        let mut scanner = Self {
            dirs: dirs.to_owned(),
            topic: topic.map(str::to_owned),
            files: Vec::new(),
            turns: BinaryHeap::new(),
            numbers: HashMap::new(),
            has_skipped: false,
        };
        scanner.list(snapshot::take(dirs, topic)?);
        Ok(scanner)
    }

    /// Returns the files of the latest listing.
    pub(crate) fn files(&self) -> &[ScannedFile] {
        &self.files
    }

    /// Skips the files that were last modified before `time`.
    pub(crate) fn skip_older(&mut self, time: SystemTime) {
        for file in &mut self.files {
            if file.listed.modified.is_some_and(|modified| modified < time) {
                (file.position, file.next_offset) = (file.listed.bytes, None);
            }
        }
    }

    /// Returns whether records were deleted before they were read, since the last call.
    pub(crate) fn take_skipped(&mut self) -> bool {
        std::mem::take(&mut self.has_skipped)
    }

    /// Returns the bytes read so far and the total size of the latest listing.
    pub(crate) fn progress(&self) -> (u64, u64) {
        let sum = |bytes: fn(&ScannedFile) -> u64| self.files.iter().map(bytes).sum();
        (sum(|file| file.position), sum(|file| file.listed.bytes))
    }

    /// Lists the directories again. A missing directory is ignored, since it may reappear.
    ///
    /// # Errors
    ///
    /// When a directory or file cannot be read.
    pub(crate) fn rescan(&mut self) -> Result<(), SourceError> {
        let mut found = Vec::new();
        for dir in &self.dirs {
            match snapshot::take(std::slice::from_ref(dir), self.topic.as_deref()) {
                Err(error) if error.error.kind() == io::ErrorKind::NotFound => {}
                files => found.extend(files?),
            }
        }
        self.list(found);
        Ok(())
    }

    fn list(&mut self, found: Vec<ListedFile>) {
        let earlier = std::mem::take(&mut self.files);
        let known: HashMap<_, _> = earlier.iter().map(|it| (&it.listed.source.path, it)).collect();
        let read_until: HashMap<_, _> =
            earlier.iter().map(|it| (it.dir(), it.next_offset)).collect();
        for listed in found {
            let known = known.get(&listed.source.path);
            let known = known.filter(|known| listed.continues(&known.listed, known.position));
            let (position, next_offset) =
                known.map_or((0, listed.base_offset()), |it| (it.position, it.next_offset));
            let topic = self.number(&listed.source.partition.topic);
            let partition = self.number(&listed.source.partition.directory_name());
            let file = ScannedFile { listed, topic, partition, position, next_offset };
            // Records can be both written and deleted between two listings.
            let is_first = self.files.last().is_none_or(|before| before.dir() != file.dir());
            if is_first && let Some(Some(offset)) = read_until.get(&file.dir()) {
                self.has_skipped |= file.listed.base_offset() > Some(*offset);
            }
            self.files.push(file);
        }
        let begins = |at: usize| at == 0 || !self.has_next_segment(at - 1);
        self.turns = (0..self.files.len())
            .filter(|at| begins(*at))
            .map(|at| Reverse((i64::MIN, at)))
            .collect();
    }

    fn number(&mut self, name: &str) -> usize {
        let next = self.numbers.len();
        *self.numbers.entry(name.to_owned()).or_insert(next)
    }

    /// Returns whether the file at index `at` is followed by a later segment of the same partition.
    fn has_next_segment(&self, at: usize) -> bool {
        let dir = |at: usize| self.files.get(at).and_then(ScannedFile::dir);
        dir(at) == dir(at + 1)
    }

    /// Returns the timestamp, in Unix milliseconds, up to which every partition has been read.
    /// Returns `None` if all listed data has been read.
    pub(crate) fn time(&self) -> Option<i64> {
        self.turns.peek().map(|Reverse((time, _))| *time)
    }

    /// Reads up to about `TURN_BYTES` from the partition that is furthest behind in time. Calls
    /// `visit` for each batch or damaged range, with the file that contains it and that file's
    /// index in `files`.
    ///
    /// # Errors
    ///
    /// When a file cannot be read.
    pub(crate) fn read(
        &mut self,
        mut visit: impl FnMut(usize, &ScannedFile, &Found<'_>),
    ) -> Result<(), SourceError> {
        let Some(Reverse((mut time, at))) = self.turns.pop() else { return Ok(()) };
        let has_next_segment = self.has_next_segment(at);
        let file = &mut self.files[at];
        // There may be thousands of partitions, so read only one batch of each at first.
        let mut batches = if time == i64::MIN { 1 } else { TURN_BATCHES };
        let turn_ends = file.position + TURN_BYTES;
        let has_unread = file.position < file.listed.bytes;
        let mut reader = if has_unread { file.listed.open()? } else { None };
        match &mut reader {
            Some(reader) => {
                reader.seek(file.position).map_err(source::error_at(&file.listed.source.path))?;
            }
            None if has_unread => (self.has_skipped, file.next_offset) = (true, None),
            None => {}
        }
        while let Some(reader) = &mut reader {
            let found = reader.next_found().map_err(source::error_at(&file.listed.source.path))?;
            let Some(found) = found else { break };
            match &found {
                Found::Batch(batch) => {
                    file.position = batch.end();
                    let count = batch.header.record_count.into();
                    file.next_offset =
                        batch.header.base_offset.saturating_add(count).try_into().ok();
                    time = time.max(batch.header.max_timestamp);
                }
                // The receiver may still be writing the rest of this batch.
                Found::Torn { .. } if !has_next_segment => return Ok(()),
                Found::Damaged { position, bytes } | Found::Torn { position, bytes } => {
                    file.position = position + bytes;
                }
            }
            visit(at, file, &found);
            batches -= 1;
            if batches == 0 || file.position >= turn_ends {
                self.turns.push(Reverse((time, at)));
                return Ok(());
            }
        }
        if has_next_segment {
            self.turns.push(Reverse((time, at + 1)));
        }
        Ok(())
    }
}
