//! Reads the next bytes of a generation and passes them to the parser.
//!
//! Every read includes the bytes before the cursor. If they differ from the fingerprint, the file
//! was truncated or overwritten, and nothing is taken from it.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::sys::FileId;

use crate::parser::emitter::Sink;
use crate::parser::{Boundary, Format, Progress, encoding};
use crate::sidecar::files::archive::{Archive, Compression};
use crate::sidecar::files::checkpoint::{Stamp, State};
use crate::sidecar::files::contents::{data_length, read_range};
use crate::sidecar::files::control::Finish;
use crate::sidecar::files::fingerprint::{Head, Mark};
use crate::sidecar::files::handles::Handles;
use crate::sidecar::files::notice::{FileLoss, Notice};
use crate::sidecar::files::parse::{Block, FileParser};
use crate::sidecar::files::table::{Generation, Table};
use crate::sidecar::files::{Now, pod, symlinks};
use crate::sidecar::kubernetes::PodMetadata;

/// The number of bytes read from one file before the next file is served. More are read if a single
/// record is longer.
const TURN_BYTES: usize = 128 << 10;
/// The maximum number of archives open for reading.
const ARCHIVES_MAX: usize = 4;
/// A rotated file that has been quiet for this long has no writer: its last line is complete.
pub(crate) const ROTATED_QUIET: Duration = Duration::from_secs(5);
/// At a shutdown that ships unterminated lines, any file that has not changed for this long counts
/// as complete. It takes the place of [`ROTATED_QUIET`].
const FINISHING_QUIET: Duration = Duration::from_millis(200);

/// The result of one call of `Reader::read`, which tells the caller how to proceed with the file.
#[derive(Debug)]
pub(crate) enum ReadResult {
    /// There is more to read.
    More,
    /// Nothing more can be consumed now.
    End,
    /// Too many archives are open, or the pod's metadata is pending.
    Deferred,
    /// The file was truncated or overwritten: its content no longer matches the saved checksums.
    Changed,
    /// An archive ended early.
    Damaged(Notice),
    Failed(io::Error),
}

impl From<io::Error> for ReadResult {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

/// The bytes of a file around its read position. Those before the position are checked against the
/// saved checksum, and those after it are parsed.
#[derive(Default)]
struct Window {
    prefix: Vec<u8>,
    bytes: Vec<u8>,
    /// The index of the cursor in `bytes`.
    cursor: usize,
    stamp: Stamp,
    /// The length of the content.
    length: u64,
    is_end: bool,
    is_archive: bool,
}

impl Window {
    fn unread(&self) -> &[u8] {
        &self.bytes[self.cursor..]
    }

    /// Returns whether the NULs at `index` of the unread bytes follow text. Otherwise they continue
    /// a hole, or are the start that a truncation leaves for a writer without O_APPEND.
    fn follows_text(&self, index: usize) -> bool {
        // One NUL may be part of a character in UTF-16.
        self.bytes[..self.cursor + index].iter().rev().take(2).any(|byte| *byte != 0)
    }
}

/// The parser's state for one generation of a log file. It is kept between reads only while there
/// are unconsumed bytes or a record is unfinished.
struct ParserState {
    progress: Progress,
    /// The file's symlink chain, resolved when the parser first needs it.
    links: OnceCell<Arc<[PathBuf]>>,
    pod: Option<Arc<PodMetadata>>,
    turn_bytes: usize,
}

struct OpenArchive {
    file: (FileId, Stamp),
    prefix: Vec<u8>,
    archive: Archive,
}

pub(crate) struct Reader {
    pub(crate) parser: FileParser,
    pub(crate) handles: Handles,
    /// Set while the sidecar shuts down.
    pub(crate) finish: Option<Finish>,
    sessions: BTreeMap<u32, Box<ParserState>>,
    archives: BTreeMap<u32, OpenArchive>,
    /// The read buffers. The first is for the file being read. The second is for the rest of the
    /// file before the last rotation, if a record spans both.
    windows: [Window; 2],
    /// What the last read has found wrong with the file's content.
    notice: Option<Notice>,
}

impl Reader {
    pub(crate) fn new(parser: FileParser, handles: Handles) -> Self {
        Self {
            parser,
            handles,
            finish: None,
            sessions: BTreeMap::new(),
            archives: BTreeMap::new(),
            windows: Default::default(),
            notice: None,
        }
    }

    /// Returns what the last read has found wrong with the file's content.
    pub(crate) fn take_notice(&mut self) -> Option<Notice> {
        self.notice.take()
    }

    /// Returns the checkpoint numbers of the files with an unfinished record whose flush timeout
    /// has passed. Each timeout is reported once.
    pub(crate) fn take_due(&mut self, now: Moment) -> Vec<u32> {
        let mut due = Vec::new();
        for (number, session) in &mut self.sessions {
            if session.progress.deadline.is_some_and(|deadline| deadline <= now) {
                session.progress.deadline = None;
                due.push(*number);
            }
        }
        due
    }

    /// Returns whether generation `number` is a container log that ends in the middle of a record,
    /// which may continue in the file that follows the rotation.
    pub(crate) fn may_continue(&self, number: u32) -> bool {
        self.sessions.get(&number).is_some_and(|session| session.progress.may_continue)
    }

    /// Drops the parser states and open archives of the files that `table` no longer follows.
    pub(crate) fn sweep(&mut self, table: &Table) {
        let followed = |number: &u32| table.get(*number).filter(|known| known.is_followed());
        self.sessions.retain(|number, _| followed(number).is_some());
        self.archives.retain(|number, open| {
            followed(number).is_some_and(|known| known.saved.id == open.file.0)
        });
    }

    /// Reads the next block of the generation `known`, and emits its records to `sink`. If a record
    /// spans a rotation, `previous` is the generation before it, whose unread bytes are parsed
    /// first.
    pub(crate) fn read(
        &mut self,
        table: &mut Table,
        known: &Generation,
        previous: Option<&Generation>,
        pod: Option<Arc<PodMetadata>>,
        sink: &mut dyn Sink,
        now: Now,
    ) -> ReadResult {
        let first = previous.unwrap_or(known);
        let mut session = self.sessions.remove(&first.saved.number).unwrap_or_else(|| {
            let rotated = || table.at(&first.saved.path).filter_map(|other| other.previous).max();
            let mut progress = Progress::default();
            progress.previous = first.previous.or_else(rotated);
            Box::new(ParserState {
                progress,
                links: OnceCell::new(),
                pod: None,
                turn_bytes: TURN_BYTES,
            })
        });
        session.pod = pod;
        let (Ok(turn) | Err(turn)) = self.consume(table, known, previous, &mut session, sink, now);

        // The parser's state stays with the generation in which the next read starts.
        let has_rest = |number: u32| table.get(number).is_some_and(|it| it.unread_bytes() > 0);
        let owner =
            if has_rest(first.saved.number) { first.saved.number } else { known.saved.number };
        if has_rest(owner) || !session.progress.is_idle() {
            self.sessions.insert(owner, session);
        }
        if !matches!(turn, ReadResult::End | ReadResult::More) {
            return turn;
        }

        let mut damage = None;
        for read in previous.into_iter().chain([known]) {
            let found = self.close_archive_if_read(table, read.saved.number, now);
            damage = damage.or(found);
        }
        damage.map_or(turn, ReadResult::Damaged)
    }

    /// Completes generation `number` if it is in an archive and has no unread bytes. Returns a
    /// notice if that archive is damaged.
    fn close_archive_if_read(
        &mut self,
        table: &mut Table,
        number: u32,
        now: Now,
    ) -> Option<Notice> {
        let known = table.get(number)?;
        if known.unread_bytes() > 0 {
            return None;
        }
        let offset = known.cursor.offset;
        let mut open = self.archives.remove(&number)?;
        table.update(number, |known| known.complete(now.wall));
        self.handles.close(open.file.0);

        // Only a read past the content shows whether the archive ends properly.
        open.archive.read(offset, 1);
        let error = open.archive.damage?;
        Some(Notice::Damaged { offset, cause: error.to_string() })
    }

    /// Loads and parses the next block for [`Reader::read`], and advances the cursors past what was
    /// parsed. `Err` is the result of a read that has ended before parsing.
    fn consume(
        &mut self,
        table: &mut Table,
        known: &Generation,
        previous: Option<&Generation>,
        session: &mut ParserState,
        sink: &mut dyn Sink,
        now: Now,
    ) -> Result<ReadResult, ReadResult> {
        let bytes_max = self.parser.lines.input_bytes_max();
        self.load_windows(known, previous, session)?;
        let rule = known.rule.as_ref().ok_or(ReadResult::End)?;
        let [window, earlier] = &self.windows;
        let joined = previous.map(|_| [earlier.unread(), window.unread()].concat());
        let bytes = joined.as_deref().unwrap_or(window.unread());

        let final_at = self.final_at(known, window.stamp, now.moment);
        let boundary = self.boundary(known, session.turn_bytes, final_at, now.moment);

        let first = previous.unwrap_or(known);
        let path = &*known.saved.path;
        let offset = first.cursor.offset;
        let prefix = &window.prefix[..window.prefix.len().min(Mark::BYTES)];
        let location = first.location.as_deref().unwrap_or(path);
        let links = &|| session.links.get_or_init(|| symlinks::follow(path, location)).clone();
        let pod = session.pod.as_deref();
        let previous_bytes = bytes.len() - window.unread().len();
        let start = offset + previous_bytes as u64;
        let holes_until = holes_until(first, known, start);
        let input = Block { path, links, pod, prefix, offset, bytes, boundary, holes_until };

        let emitted = self.parser.lines.counts.emitted;
        let progress = &mut session.progress;
        let mut consumed = 0;
        let mut awaits_next_file = false;
        if window.is_end && self.has_next_file(table, known) {
            let before_next = Block { boundary: Boundary::NextFile, ..input };
            consumed = self.parser.parse(before_next, &rule.format, progress, sink, now);
            // Only two files are parsed together, so a record cannot wait for a third.
            awaits_next_file = progress.may_continue && consumed >= previous_bytes;
        }
        if !awaits_next_file && !sink.is_full() {
            consumed += self.parser.parse(input.after(consumed), &rule.format, progress, sink, now);
        }
        // An archive cannot grow, so its unfinished last record need not wait.
        if window.is_archive && window.is_end && !progress.may_continue && !sink.is_full() {
            let rest = Block { boundary: Boundary::Final, ..input.after(consumed) };
            consumed += self.parser.parse(rest, &rule.format, progress, sink, now);
        }

        let has_records = self.parser.lines.counts.emitted > emitted;
        let consumed_of_previous = consumed.min(previous_bytes);
        if let Some(previous) = previous {
            table.update(previous.saved.number, |known| {
                advance(known, earlier, consumed_of_previous, has_records, now)
            });
        }
        table.update(known.saved.number, |known| {
            advance(known, window, consumed - consumed_of_previous, has_records, now);
            known.previous = progress.previous;
        });

        let hole = self.parser.hole.take().and_then(|hole| hole.checked_sub(start));
        if let Some(offset) = hole.and_then(|index| new_hole(table, known, window, index)) {
            self.notice = Some(Notice::Cut { offset, loss: FileLoss::default() });
        } else if has_records && offset == 0 && is_misread(prefix, &rule.format) {
            self.notice = Some(Notice::UnmarkedUtf16);
        }

        // An unfinished record is parsed again when the file counts as complete.
        if window.is_end && consumed < bytes.len() && !awaits_next_file {
            progress.deadline = progress.deadline.into_iter().chain(final_at).min();
        }
        // A block without a complete record is followed by the largest one.
        session.turn_bytes = if consumed == 0 { bytes_max } else { TURN_BYTES };

        let is_stuck = consumed == 0 && boundary == Boundary::BufferFull;
        let has_ended = (window.is_end || is_stuck) && !sink.is_full();
        Ok(if has_ended { ReadResult::End } else { ReadResult::More })
    }

    /// Returns whether `known` is rotated, and the generation after it has content that is ready
    /// to be parsed together with the rest of `known`.
    fn has_next_file(&self, table: &Table, known: &Generation) -> bool {
        // Waiting archives must leave room to open their successors.
        let takes_last_room =
            self.archives.contains_key(&known.saved.number) && self.archives.len() >= ARCHIVES_MAX;
        if !known.is_rotated || takes_last_room {
            return false;
        }

        let readable =
            table.at(&known.saved.path).filter(|it| it.is_followed() && it.location.is_some());
        let later = readable.filter(|other| other.saved.rank > known.saved.rank);
        let Some(next) = later.min_by_key(|other| other.saved.rank) else { return false };

        // Its saved end may be older than a stall of this process.
        let size = || Some(self.handles.get(next.saved.id)?.metadata().ok()?.len());
        next.cursor.offset == 0 && (next.unread_bytes() > 0 || size() > Some(0))
    }

    /// Returns what the end of the block of `known`, loaded for a turn of `turn_bytes`, means to
    /// the parser at `now`.
    fn boundary(
        &self,
        known: &Generation,
        turn_bytes: usize,
        final_at: Option<Moment>,
        now: Moment,
    ) -> Boundary {
        let [window, _] = &self.windows;
        if !window.is_end {
            let is_largest = turn_bytes >= self.parser.lines.input_bytes_max();
            return if is_largest { Boundary::BufferFull } else { Boundary::More };
        }

        if final_at.is_some_and(|at| at <= now) {
            return Boundary::Final;
        }

        let is_finishing = self.finish == Some(Finish::CompleteLines);
        Boundary::EndOfFile { flush: is_finishing || is_of_removed_container(known) }
    }

    /// Returns when `known`, whose file now has `stamp`, will count as complete if it stays quiet.
    /// Returns `None` if it may grow at any time.
    fn final_at(&self, known: &Generation, stamp: Stamp, now: Moment) -> Option<Moment> {
        let quiet = if self.finish == Some(Finish::Everything) {
            FINISHING_QUIET
        } else if known.is_rotated {
            ROTATED_QUIET
        } else {
            return None;
        };
        let changed_at = if stamp == known.saved.stamp { known.changed_at } else { now };
        Some(changed_at.after(quiet))
    }

    /// Loads the next block of `known`, and all that is left of `previous`.
    fn load_windows(
        &mut self,
        known: &Generation,
        previous: Option<&Generation>,
        session: &mut ParserState,
    ) -> Result<(), ReadResult> {
        let bytes_max = self.parser.lines.input_bytes_max();
        if let Some(previous) = previous
            && (self.load(previous, 1, bytes_max).is_err() || !self.windows[1].is_end)
        {
            session.progress.may_continue = false;
            return Err(ReadResult::Deferred);
        }
        self.load(known, 0, session.turn_bytes)
    }

    /// Reads up to `length` bytes after the read position of `known` into `windows[slot]`, along
    /// with the bytes needed to verify its checksums. Fails with `Changed` if they do not match.
    fn load(&mut self, known: &Generation, slot: usize, length: usize) -> Result<(), ReadResult> {
        let location = known.location.as_deref().ok_or(ReadResult::End)?;
        let file = self.handles.keep(known.saved.id, location)?;
        let stamp = Stamp::of(&file.metadata()?);
        let compression = Compression::of(&file)?;
        let head = &known.saved.head;

        let start = known.cursor.offset.saturating_sub(Mark::BYTES as u64);
        let end = known.cursor.offset + length as u64;

        let window = &mut self.windows[slot];
        if let Some(compression) = compression {
            if stamp != known.saved.stamp {
                return Err(ReadResult::Changed);
            }
            let open = open_archive(&mut self.archives, known, &file, compression)?;
            let bytes = open.archive.read(start, (end - start) as usize).ok_or(ReadResult::More)?;
            bytes.clone_into(&mut window.bytes);
            window.prefix.clone_from(&open.prefix);
            let reached = start + window.bytes.len() as u64;
            window.length = if reached < end { reached } else { known.saved.end.offset };
        } else {
            window.length = data_length(&file, stamp.size)?;
            let available = window.length.max(known.cursor.offset);
            read_range(&file, start..end.min(available), &mut window.bytes)?;

            // Read the prefix last, so that it reveals a truncation during the read above.
            let is_past_head =
                usize::from(head.length) == Head::BYTES && start > Head::BYTES as u64;
            let prefix_bytes = if is_past_head { Mark::BYTES } else { Head::BYTES };
            read_range(&file, 0..window.length.min(prefix_bytes as u64), &mut window.prefix)?;
            let shared = &window.bytes[..window.bytes.len().min(prefix_bytes)];
            if start == 0 && !window.prefix.starts_with(shared) {
                return Err(ReadResult::Changed);
            }
        }

        window.cursor = (known.cursor.offset - start) as usize;
        window.stamp = stamp;
        window.is_archive = compression.is_some();
        window.is_end = window.length <= end;

        let is_same =
            window.bytes.get(..window.cursor).is_some_and(|before| known.cursor.matches(before))
                && window.length >= head.length.into()
                && head.overlaps(&window.prefix);
        if is_same { Ok(()) } else { Err(ReadResult::Changed) }
    }
}

/// Returns whether `known` is a container's live log and was deleted. Its last record cannot grow,
/// and a crash would lose it while it waits for the flush timeout.
fn is_of_removed_container(known: &Generation) -> bool {
    let path = &known.saved.path;
    known.is_deleted && known.location.as_ref() == Some(path) && pod::is_container_path(path)
}

fn is_misread(prefix: &[u8], format: &Format) -> bool {
    format.encoding.is_none() && encoding::looks_like_utf16(prefix)
}

/// Returns [`Block::holes_until`] for an input that begins in `first`, and has the unread bytes of
/// `known` from the offset `start` on.
fn holes_until(first: &Generation, known: &Generation, start: u64) -> u64 {
    let limit = |generation: &Generation| generation.holes_until.unwrap_or_default();
    match limit(known).saturating_sub(known.cursor.offset) {
        0 => limit(first),
        unread => start + unread,
    }
}

/// Returns the file offset of the hole at `index` of the unread bytes of `window`, unless no line
/// is missing there, or that has been reported. `known` is the file's state before the read.
fn new_hole(table: &Table, known: &Generation, window: &Window, index: u64) -> Option<u64> {
    let hole = known.cursor.offset + index;
    let is_new = hole >= table.get(known.saved.number)?.holes_known_until;
    (is_new && window.follows_text(index as usize)).then_some(hole)
}

fn open_archive<'a>(
    archives: &'a mut BTreeMap<u32, OpenArchive>,
    known: &Generation,
    file: &File,
    compression: Compression,
) -> Result<&'a mut OpenArchive, ReadResult> {
    let number = known.saved.number;
    let identity = (known.saved.id, known.saved.stamp);
    let open = match archives.remove(&number).filter(|open| open.file == identity) {
        Some(open) => open,
        None if archives.len() >= ARCHIVES_MAX => return Err(ReadResult::Deferred),
        None => {
            let mut archive = Archive::new(file, compression)?;
            let prefix = archive.read(0, Head::BYTES).unwrap_or_default().to_vec();
            OpenArchive { file: identity, prefix, archive }
        }
    };
    Ok(archives.entry(number).or_insert(open))
}

fn advance(known: &mut Generation, window: &Window, consumed: usize, has_records: bool, now: Now) {
    if known.saved.stamp != window.stamp || known.saved.end.offset != window.length {
        known.saved.stamp = window.stamp;
        known.set_end(Mark { offset: window.length, ..known.saved.end });
        known.saved.state = State::Active;
        known.changed_at = now.moment;
    }
    known.extend_head(&window.prefix, now.wall);

    if consumed > 0 {
        let offset = known.cursor.offset + consumed as u64;
        known.cursor = Mark::new(offset, &window.bytes[..window.cursor + consumed]);
        if has_records {
            known.emitted = offset;
        }
    }
}
