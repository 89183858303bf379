//! What of several receivers' directories is not read yet: by rising time, and on as files grow.
//!
//! Every partition is read in the order in which it was stored, always that one next whose last
//! batch is the oldest, so that all of them come to the same time together. Another look finds what
//! was appended, new files and partitions, and files that were made anew under an old name. Keeps
//! one file open at a time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::path::PathBuf;
use std::time::SystemTime;

use crate::inspect::snapshot::{self, ListedFile};
use crate::inspect::source;
use crate::inspect::source::SourceError;
use crate::log_files::Found;

/// Read of a partition before another one has its turn, for opening a file has its cost: so many
/// bytes or batches.
const TURN_BYTES: u64 = 1 << 20;
const TURN_BATCHES: u32 = 256;

/// A file, and how far it was read.
pub(crate) struct UnreadFile {
    /// The file.
    pub listed: ListedFile,
    /// The number of its topic; it stays the same at every look.
    pub topic: usize,
    /// The number of its partition; it stays the same at every look.
    pub partition: usize,
    position: u64,
    /// The offset after the last record that was read; `None` if records were passed over.
    next_offset: Option<u64>,
}

impl UnreadFile {
    fn dir(&self) -> Option<&Path> {
        self.listed.source.path.parent()
    }
}

/// See the module's head.
pub(crate) struct Unread {
    dirs: Vec<PathBuf>,
    topic: Option<String>,
    files: Vec<UnreadFile>,
    /// The next file of each partition, by the time of what was read last of it.
    turns: BinaryHeap<Reverse<(i64, usize)>>,
    /// Numbers of topics and of partitions.
    numbers: HashMap<String, usize>,
    /// Whether records were deleted before they were read.
    has_skipped: bool,
}

impl Unread {
    /// All of `dirs`, or what is of `topic` in them.
    ///
    /// # Errors
    ///
    /// When a directory cannot be listed.
    pub(crate) fn of(dirs: &[PathBuf], topic: Option<&str>) -> Result<Self, SourceError> {
        let mut unread = Self {
            dirs: dirs.to_owned(),
            topic: topic.map(str::to_owned),
            files: Vec::new(),
            turns: BinaryHeap::new(),
            numbers: HashMap::new(),
            has_skipped: false,
        };
        unread.list(snapshot::take(dirs, topic)?);
        Ok(unread)
    }

    /// The files of the last look.
    pub(crate) fn files(&self) -> &[UnreadFile] {
        &self.files
    }

    /// Takes files for read that nobody has written to since `time`.
    pub(crate) fn pass_over_older(&mut self, time: SystemTime) {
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

    /// How many bytes were read, and how many there were at the last look.
    pub(crate) fn progress(&self) -> (u64, u64) {
        let sum = |bytes: fn(&UnreadFile) -> u64| self.files.iter().map(bytes).sum();
        (sum(|file| file.position), sum(|file| file.listed.bytes))
    }

    /// Looks for what has come since all was read. A directory that is away may come again.
    ///
    /// # Errors
    ///
    /// When a directory or file cannot be read.
    pub(crate) fn look_again(&mut self) -> Result<(), SourceError> {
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
            let file = UnreadFile { listed, topic, partition, position, next_offset };
            // Records can be both written and deleted between two looks.
            let is_first = self.files.last().is_none_or(|before| before.dir() != file.dir());
            if is_first && let Some(Some(offset)) = read_until.get(&file.dir()) {
                self.has_skipped |= file.listed.base_offset() > Some(*offset);
            }
            self.files.push(file);
        }
        let begins = |at: usize| at == 0 || !self.is_followed(at - 1);
        self.turns = (0..self.files.len())
            .filter(|at| begins(*at))
            .map(|at| Reverse((i64::MIN, at)))
            .collect();
    }

    fn number(&mut self, name: &str) -> usize {
        let next = self.numbers.len();
        *self.numbers.entry(name.to_owned()).or_insert(next)
    }

    /// Whether another file of the same partition comes behind this one.
    fn is_followed(&self, at: usize) -> bool {
        let dir = |at: usize| self.files.get(at).and_then(UnreadFile::dir);
        dir(at) == dir(at + 1)
    }

    /// Up to which time every partition was read; none where nothing is left.
    pub(crate) fn time(&self) -> Option<i64> {
        self.turns.peek().map(|Reverse((time, _))| *time)
    }

    /// Calls `visit` with the index of a file, the file, and what stands next in it, several times.
    ///
    /// # Errors
    ///
    /// When a file cannot be read.
    pub(crate) fn read(
        &mut self,
        mut visit: impl FnMut(usize, &UnreadFile, &Found<'_>),
    ) -> Result<(), SourceError> {
        let Some(Reverse((mut time, at))) = self.turns.pop() else { return Ok(()) };
        let is_followed = self.is_followed(at);
        let file = &mut self.files[at];
        // One batch of each, before much of any: there may be thousands.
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
                // Its rest may be on its way.
                Found::Torn { .. } if !is_followed => return Ok(()),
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
        if is_followed {
            self.turns.push(Reverse((time, at + 1)));
        }
        Ok(())
    }
}
