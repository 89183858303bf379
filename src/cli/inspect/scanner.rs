//! Scans the batches of several receiver directories in approximate time order, and follows growing
//! files.
//!
//! Each partition is read in stored order. The partition whose last batches are oldest is read
//! next, so all partitions advance in time together. A rescan finds appended data, new files and
//! partitions, and files recreated under an old name. Nothing is decompressed here.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use logdrive::internals::cli::segments::snapshot::ListedFile;
use logdrive::internals::cli::segments::source::SourceError;
use logdrive::internals::cli::segments::{Piece, SegmentReader, layout, snapshot, source};

/// One call of `Scanner::read` stops after this many bytes or `TURN_BATCHES` batches. Each call
/// opens a file, so it should read enough to make that cost small.
const TURN_BYTES: u64 = 1 << 20;
const TURN_BATCHES: usize = 256;
/// The fewest batches by which a partition's time is judged. Their median is used, because a
/// partition would wait for all others after one record from the future.
const TURN_BATCHES_MIN: usize = 3;
/// The maximum number of compressed segments that stay open between two turns. Their readers know
/// where the blocks are. Other files are closed, so that retention can free their space.
const OPEN_FILES_MAX: usize = 64;

/// Consecutive pieces of one file.
pub(crate) struct Turn {
    /// The index of the file in `Scanner::files`.
    pub file: usize,
    /// The position of the first piece in that file, or 0 if the source has no files.
    pub position: u64,
    pub pieces: Vec<Piece>,
    /// The time up to which every partition had been read before, in Unix milliseconds.
    pub time: i64,
}

/// A listed file and the read position in it.
pub(crate) struct ScannedFile {
    pub listed: ListedFile,
    /// An ID for the file's topic. It stays the same when the directories are listed again.
    pub topic: usize,
    /// An ID for the file's topic and partition. It is the same in every directory, and stays the
    /// same when the directories are listed again.
    pub partition: usize,
    position: u64,
    /// Whether all that was listed of the file has been read or skipped.
    is_finished: bool,
    /// Where reading was when the rest was skipped, since the last listing.
    skipped_at: Option<u64>,
    /// The Kafka offset after the last record that was read from the file, or `None` if the rest of
    /// the file was skipped.
    next_offset: Option<u64>,
    /// The incomplete batch at the end of an active segment, once it is reached.
    pub torn: Option<Range<u64>>,
}

impl ScannedFile {
    fn dir(&self) -> Option<&Path> {
        self.listed.source.path.parent()
    }

    fn advance_past(&mut self, piece: &Piece) {
        self.position = piece.end();
        match piece {
            Piece::Batch { header, .. } => {
                let end = header.base_offset.saturating_add(header.record_count.into());
                self.next_offset = end.try_into().ok();
            }
            Piece::Block { block, .. } => self.next_offset = Some(block.header.next_offset),
            Piece::Damaged(_) | Piece::Torn(_) => {}
        }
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
    /// The open compressed segments, by their index in `files`.
    readers: HashMap<usize, SegmentReader>,
    /// Whether records were deleted before they were read.
    has_skipped: bool,
    newest_vanished: Option<SystemTime>,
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
            readers: HashMap::new(),
            has_skipped: false,
            newest_vanished: None,
        };
        scanner.list(snapshot::take(dirs, topic)?);
        Ok(scanner)
    }

    /// Returns the files of the latest listing.
    pub(crate) fn files(&self) -> &[ScannedFile] {
        &self.files
    }

    /// Skips the files that were last modified before `time`, except those with records from the
    /// future. Returns whether there are any.
    pub(crate) fn skip_older(&mut self, time: SystemTime) -> bool {
        let mut has_skipped = false;
        for file in &mut self.files {
            let is_old = file.listed.modified.is_some_and(|modified| modified < time);
            if !file.is_finished && is_old && !layout::ahead_path(&file.listed.source.path).exists()
            {
                file.skipped_at = Some(file.position);
                file.position = file.listed.bytes;
                file.is_finished = true;
                file.next_offset = None;
                has_skipped = true;
            }
        }
        has_skipped
    }

    /// Skips the batches at the start of each file that have no record from `time_ms` on, by their
    /// headers. Call it before reading.
    ///
    /// # Errors
    ///
    /// When a file cannot be read.
    pub(crate) fn skip_leading(&mut self, time_ms: i64) -> Result<(), SourceError> {
        for file in self.files.iter_mut().filter(|file| !file.is_finished) {
            file.listed.walk_outlines(|outline| {
                let is_older = outline.latest_ms < time_ms;
                if is_older {
                    file.position = outline.end;
                    file.next_offset = Some(outline.next_offset);
                }
                is_older
            })?;
        }
        Ok(())
    }

    /// Undoes [`Scanner::skip_older`]. Call it before [`Scanner::rescan`].
    pub(crate) fn restore_skipped(&mut self) {
        for file in &mut self.files {
            if let Some(position) = file.skipped_at.take() {
                file.position = position;
                file.is_finished = false;
            }
        }
    }

    /// Returns the last write among the files that were read, and then deleted or truncated.
    pub(crate) fn newest_vanished(&self) -> Option<SystemTime> {
        self.newest_vanished
    }

    /// Returns whether records were deleted before they were read, since the last call.
    pub(crate) fn take_skipped(&mut self) -> bool {
        std::mem::take(&mut self.has_skipped)
    }

    /// Returns the bytes read so far and the total size of the latest listing.
    pub(crate) fn progress(&self) -> (u64, u64) {
        let sum = |bytes: fn(&ScannedFile) -> u64| self.files.iter().map(bytes).sum();
        (sum(|file| file.position.min(file.listed.bytes)), sum(|file| file.listed.bytes))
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
        self.readers.clear();
        let earlier = std::mem::take(&mut self.files);
        let mut vanished: HashMap<_, _> =
            earlier.iter().map(|it| (&it.listed.source.path, it)).collect();
        let read_until: HashMap<_, _> =
            earlier.iter().map(|it| (it.dir(), it.next_offset)).collect();

        for listed in found {
            let known = vanished.get(&listed.source.path).copied();
            let known = known.filter(|known| listed.continues(&known.listed, known.position));
            if known.is_some() {
                vanished.remove(&listed.source.path);
            }

            let position = known.map_or(0, |it| it.position);
            let next_offset = known.map_or(listed.base_offset(), |it| it.next_offset);
            let is_finished =
                known.is_some_and(|it| it.is_finished && listed.is_unchanged(&it.listed));
            let topic = self.number(&listed.source.partition.topic);
            let partition = self.number(&listed.source.partition.directory_name());
            let file = ScannedFile {
                listed,
                topic,
                partition,
                position,
                is_finished,
                skipped_at: None,
                next_offset,
                torn: None,
            };

            // Records can be both written and deleted between two listings.
            let is_first = self.files.last().is_none_or(|before| before.dir() != file.dir());
            if is_first && let Some(Some(offset)) = read_until.get(&file.dir()) {
                self.has_skipped |= file.listed.base_offset() > Some(*offset);
            }
            self.files.push(file);
        }

        for file in vanished.values().filter(|file| file.position > 0) {
            self.newest_vanished = self.newest_vanished.max(file.listed.modified);
        }

        let begins_partition = |at: usize| at == 0 || !self.has_next_segment(at - 1);
        self.turns = (0..self.files.len())
            .filter(|at| begins_partition(*at))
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

    /// Reads about `TURN_BYTES` from the partition that is furthest behind in time. Returns `None`
    /// if all listed data has been read.
    ///
    /// # Errors
    ///
    /// When a file cannot be read.
    pub(crate) fn read(&mut self) -> Result<Option<Turn>, SourceError> {
        while let Some(Reverse((time, at))) = self.turns.pop() {
            // There may be thousands of partitions, so read little of each at first.
            let batches_max = if time == i64::MIN { TURN_BATCHES_MIN } else { TURN_BATCHES };
            let mut pieces = Vec::new();
            let position = self.files[at].position;
            let has_more = self.read_pieces(at, batches_max, &mut pieces)?;

            let reached = median_time(&pieces).map_or(time, |median| median.max(time));
            if has_more {
                self.turns.push(Reverse((reached, at)));
            } else if self.has_next_segment(at) {
                self.turns.push(Reverse((reached, at + 1)));
            }
            if !pieces.is_empty() {
                return Ok(Some(Turn { file: at, position, pieces, time }));
            }
        }
        Ok(None)
    }

    /// Reads one turn's `pieces` of the file at index `at`. Returns whether it may have more.
    fn read_pieces(
        &mut self,
        at: usize,
        batches_max: usize,
        pieces: &mut Vec<Piece>,
    ) -> Result<bool, SourceError> {
        let Some(mut reader) = self.reader_of(at)? else { return Ok(false) };
        let has_next_segment = self.has_next_segment(at);
        let file = &mut self.files[at];
        let turn_ends = file.position + TURN_BYTES;

        loop {
            let piece = reader.next_piece().map_err(source::error_at(&file.listed.source.path))?;
            let Some(piece) = piece else {
                file.is_finished = true;
                return Ok(false);
            };

            // The receiver may still be writing the rest of this batch.
            if matches!(piece, Piece::Torn(_)) && !has_next_segment {
                file.torn = Some(file.position..piece.end());
                return Ok(false);
            }

            file.advance_past(&piece);
            pieces.push(piece);
            if reader.ends_before(file.position) {
                file.is_finished = true;
                return Ok(false);
            }
            if reader.is_compressed() {
                if self.readers.len() < OPEN_FILES_MAX {
                    self.readers.insert(at, reader);
                }
                return Ok(true);
            }
            let is_long = file.position >= turn_ends && pieces.len() >= TURN_BATCHES_MIN;
            if is_long || pieces.len() >= batches_max {
                return Ok(true);
            }
        }
    }

    /// Returns a reader at the unread part of the file at index `at`, or `None` if there is none.
    fn reader_of(&mut self, at: usize) -> Result<Option<SegmentReader>, SourceError> {
        if let Some(reader) = self.readers.remove(&at) {
            return Ok(Some(reader));
        }

        let file = &mut self.files[at];
        if file.is_finished || file.listed.bytes == 0 {
            return Ok(None);
        }

        let Some(mut reader) = file.listed.open()? else {
            self.has_skipped = true;
            file.next_offset = None;
            return Ok(None);
        };
        reader.seek(file.position).map_err(source::error_at(&file.listed.source.path))?;
        Ok(Some(reader))
    }
}

/// Returns the typical time of the batches in `pieces`, or `None` if they are too few to tell.
fn median_time(pieces: &[Piece]) -> Option<i64> {
    let mut times = Vec::new();
    for piece in pieces {
        match piece {
            Piece::Batch { header, .. } => times.push(header.base_timestamp),
            Piece::Block { block, .. } => return Some(block.header.median_ms),
            Piece::Damaged(_) | Piece::Torn(_) => {}
        }
    }

    times.sort_unstable();
    (times.len() >= TURN_BATCHES_MIN).then(|| times[times.len() / 2])
}
