//! Reads file contents for the `reconcile` module.
//!
//! A query about an archive may require decompressing all of it. That is done in small steps
//! between reads of other files, and the query returns `Pending` until it is finished.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use logdrive::internals::cli::sys::FileId;
use memchr::memmem;

use crate::parser::encoding::Charset;
use crate::sidecar::files::archive::{Archive, Compression};
use crate::sidecar::files::checkpoint::Stamp;
use crate::sidecar::files::fingerprint::{Head, Mark};
use crate::sidecar::files::handles::Handles;
use crate::sidecar::files::holes::HOLE;
use crate::sidecar::files::listing::ListedFile;
use crate::sidecar::files::notice::unreadable;
use crate::sidecar::files::reconcile::{Contents, QueryResult, Unavailable};
use crate::sidecar::files::rules::Rule;
use crate::sidecar::files::{SECOND, fingerprint};

/// The number of bytes decompressed in one step of an inspection.
const STEP_BYTES: usize = 256 << 10;
/// An archive is inspected once it has not changed for this long.
const SETTLE_TIME: u64 = SECOND / 10;
/// An incomplete archive counts as damaged once it has not changed for this long.
const ABANDON_TIME: u64 = 3 * SECOND;
/// How far back from the end of a file to search for the start of its last line.
const LOOK_BACK_BYTES: u64 = 64 << 10;
const PADDING_BLOCK_BYTES: u64 = 512;
/// An offset that no content reaches, which asks an inspection only for the end.
const BEYOND_END: u64 = u64::MAX;

/// Replaces `out` with the bytes of `range` that exist.
pub(crate) fn read_range(file: &File, range: Range<u64>, out: &mut Vec<u8>) -> io::Result<()> {
    out.resize(range.end.saturating_sub(range.start) as usize, 0);
    let mut filled = 0;
    while filled < out.len() {
        match file.read_at(&mut out[filled..], range.start + filled as u64)? {
            0 => out.truncate(filled),
            length => filled += length,
        }
    }
    Ok(())
}

/// Reads up to `length` bytes before offset `end`.
fn before(file: &File, end: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    read_range(file, end.saturating_sub(length)..end, &mut bytes)?;
    Ok(bytes)
}

fn first_bytes(file: &File, length: u64) -> io::Result<Vec<u8>> {
    before(file, length, length)
}

/// Returns `size` without the trailing NULs that a preallocating writer has yet to fill.
pub(crate) fn data_length(file: &File, size: u64) -> io::Result<u64> {
    let mut last = [1; 4];
    file.read_at(&mut last, size.saturating_sub(4))?;
    if last != [0; 4] {
        return Ok(size);
    }

    // A binary search for the last block that is not all NULs.
    let mut low = 0;
    let mut high = size.div_ceil(PADDING_BLOCK_BYTES);
    let mut length = 0;
    while low < high {
        let middle = low.midpoint(high);
        let block = before(file, (middle + 1) * PADDING_BLOCK_BYTES, PADDING_BLOCK_BYTES)?;
        match block.iter().rposition(|byte| *byte != 0) {
            Some(at) => {
                low = middle + 1;
                length = middle * PADDING_BLOCK_BYTES + at as u64 + 1;
            }
            None => high = middle,
        }
    }

    end_of_character(file, length)
}

/// Rounds up the `offset` at which NULs begin, because in UTF-16LE a character may end with one.
fn end_of_character(file: &File, offset: u64) -> io::Result<u64> {
    let unit = Charset::detect(&first_bytes(file, 8)?, &[], None).unit_bytes();
    Ok(offset.next_multiple_of(unit as u64))
}

/// What was learned by decompressing one archive: its length, and the bytes at requested offsets.
#[derive(Default)]
struct Inspection {
    stamp: Stamp,
    /// `None` until the archive has been decompressed to its end.
    end: Option<ContentEnd>,
    /// The last `Mark::BYTES` bytes before each offset in `wanted` and before the end of the
    /// content, by offset. Their checksums show whether the archive is a copy of a known log file.
    windows: BTreeMap<u64, Vec<u8>>,
    wanted: BTreeSet<u64>,
    /// The archive's path, while the inspection is queued.
    path: Option<Arc<Path>>,
    is_used: bool,
}

struct ContentEnd {
    /// The decompressed length.
    length: u64,
    /// The error, if the archive is damaged.
    damage: Option<String>,
}

struct Job {
    id: FileId,
    archive: Archive,
    /// How many bytes of the content have been inspected.
    offset: u64,
}

/// Decompresses archives in small steps, one at a time, to find out which log content they hold.
/// Each result is cached for as long as directory scans keep asking for it.
#[derive(Default)]
pub(crate) struct Inspector {
    inspections: HashMap<FileId, Inspection>,
    queue: VecDeque<FileId>,
    job: Option<Job>,
}

impl Inspector {
    pub(crate) fn is_busy(&self) -> bool {
        self.job.is_some() || !self.queue.is_empty()
    }

    /// Drops the results that nothing has asked for since the last call.
    pub(crate) fn sweep(&mut self) {
        self.inspections.retain(|_, inspection| std::mem::take(&mut inspection.is_used));
    }

    /// Decompresses the next `STEP_BYTES` of the current archive, or starts on the next queued one.
    pub(crate) fn step(&mut self, handles: &Handles) {
        if let Some(job) = self.job.take().or_else(|| self.start(handles)) {
            self.advance(job);
        }
    }

    /// Opens the next queued archive. Returns `None` if there is none or it cannot be opened. In
    /// the latter case, the next directory scan reports the error or queues the archive again.
    fn start(&mut self, handles: &Handles) -> Option<Job> {
        let id = self.queue.pop_front()?;
        let path = self.inspections.get_mut(&id)?.path.take()?;
        let file = handles.open(id, &path).ok()?;
        let compression = Compression::of(&file).ok()??;
        let archive = Archive::new(&file, compression).ok()?;
        Some(Job { id, archive, offset: 0 })
    }

    /// Decompresses the next `STEP_BYTES` of `job`, and saves the windows that end in them. Puts
    /// the job back into `self.job` if there is more to decompress.
    fn advance(&mut self, mut job: Job) {
        let Some(inspection) = self.inspections.get_mut(&job.id) else {
            // `sweep` has dropped the inspection, which cancels the job.
            return;
        };

        // The read overlaps the previous step, in which a window may begin. It skips nothing, so
        // it never has to be repeated.
        let read_start = job.offset.saturating_sub(Mark::BYTES as u64);
        let overlap_bytes = (job.offset - read_start) as usize;
        let requested_bytes = overlap_bytes + STEP_BYTES;
        let Some(bytes) = job.archive.read(read_start, requested_bytes) else { return };
        let read_end = read_start + bytes.len() as u64;

        let window_before = |offset: u64| {
            let preceding = &bytes[..(offset - read_start) as usize];
            fingerprint::suffix(preceding, Mark::BYTES).to_vec()
        };
        for &offset in inspection.wanted.range(job.offset..=read_end) {
            inspection.windows.insert(offset, window_before(offset));
        }

        let is_at_end = bytes.len() < requested_bytes;
        if is_at_end {
            inspection.windows.insert(read_end, window_before(read_end));
            let damage = job.archive.damage.map(|error| error.to_string());
            inspection.end = Some(ContentEnd { length: read_end, damage });
        } else {
            self.job = Some(Job { offset: read_end, ..job });
        }
    }

    /// Returns the result of decompressing `file`, which includes the bytes just before `offset`
    /// unless the content is shorter. If that result is not available yet, requests it and returns
    /// `Pending`.
    fn result(&mut self, file: &ListedFile, offset: u64, now: u64) -> QueryResult<&Inspection> {
        let inspection = self.inspections.entry(file.id).or_default();
        if inspection.stamp != file.stamp {
            *inspection = Inspection { stamp: file.stamp, ..Inspection::default() };
            self.job.take_if(|job| job.id == file.id);
        }
        inspection.is_used = true;

        let age = now.abs_diff(file.stamp.modified);
        if let Some(ContentEnd { length, damage }) = &inspection.end
            && (offset > *length || inspection.windows.contains_key(&offset))
        {
            return if damage.is_some() && age < ABANDON_TIME {
                Err(Unavailable::Pending)
            } else {
                Ok(inspection)
            };
        }

        inspection.wanted.insert(offset);
        let is_running = self.job.as_ref().is_some_and(|job| job.id == file.id);
        if age >= SETTLE_TIME && !is_running {
            let was_queued = inspection.path.replace(file.path.clone()).is_some();
            if !was_queued {
                self.queue.push_back(file.id);
            }
        }
        Err(Unavailable::Pending)
    }
}

/// The implementation of [`Contents`] that reads from disk. It lives for one scan.
pub(crate) struct DiskContents<'a> {
    handles: &'a Handles,
    inspector: &'a mut Inspector,
    now: u64,
    /// The file opened last, since consecutive queries usually concern the same one.
    last: Option<OpenFile>,
    /// The files that cannot be read, or not completely.
    pub(crate) failures: BTreeMap<FileId, String>,
}

struct OpenFile {
    id: FileId,
    file: Arc<File>,
    compression: Option<Compression>,
}

impl<'a> DiskContents<'a> {
    pub(crate) fn new(handles: &'a Handles, inspector: &'a mut Inspector, now: u64) -> Self {
        Self { handles, inspector, now, last: None, failures: BTreeMap::new() }
    }

    /// Opens `found`, unless it is the file opened last.
    fn open(&mut self, found: &ListedFile) -> io::Result<&OpenFile> {
        let open = match self.last.take() {
            Some(last) if last.id == found.id => last,
            _ => {
                let file = self.handles.open(found.id, &found.path)?;
                let compression = Compression::of(&file)?;
                OpenFile { id: found.id, file, compression }
            }
        };
        Ok(self.last.insert(open))
    }

    fn ask<T>(
        &mut self,
        found: &ListedFile,
        question: impl FnOnce(&File, Option<Compression>) -> io::Result<T>,
    ) -> QueryResult<T> {
        let answer = self.open(found).and_then(|open| question(&open.file, open.compression));
        answer.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Unavailable::Pending,
            io::ErrorKind::UnexpectedEof if self.is_young(found) => Unavailable::Pending,
            _ => {
                self.failures.insert(found.id, unreadable(&error));
                Unavailable::Failed
            }
        })
    }

    fn is_young(&self, found: &ListedFile) -> bool {
        self.now.abs_diff(found.stamp.modified) < ABANDON_TIME
    }

    /// Returns whether the file is compressed. Unlike [`Contents::is_compressed`], it fails if no
    /// decoder can be created, for example because the format is not supported.
    fn is_archive(&mut self, found: &ListedFile) -> QueryResult<bool> {
        self.ask(found, |file, compression| {
            Ok(compression.map(|kind| Archive::new(file, kind)).transpose()?.is_some())
        })
    }
}

fn length_of(file: &File) -> io::Result<u64> {
    data_length(file, file.metadata()?.len())
}

fn mark_at(file: &File, offset: u64) -> io::Result<Mark> {
    Ok(Mark::new(offset, &before(file, offset, Mark::BYTES as u64)?))
}

impl Contents for DiskContents<'_> {
    fn is_compressed(&mut self, found: &ListedFile) -> QueryResult<bool> {
        self.ask(found, |_, compression| Ok(compression.is_some()))
    }

    fn prefix(&mut self, found: &ListedFile) -> QueryResult<Vec<u8>> {
        let is_young = self.is_young(found);
        self.ask(found, |file, compression| {
            let Some(compression) = compression else {
                return first_bytes(file, length_of(file)?.min(Head::BYTES as u64));
            };
            let mut archive = Archive::new(file, compression)?;
            let prefix = archive.read(0, Head::BYTES).unwrap_or_default().to_vec();
            match archive.damage {
                Some(error) if is_young || prefix.is_empty() => Err(io::Error::new(
                    io::ErrorKind::UnexpectedEof,
                    format!("the archive is damaged: {error}"),
                )),
                _ => Ok(prefix),
            }
        })
    }

    fn end(&mut self, found: &ListedFile) -> QueryResult<Mark> {
        if !self.is_archive(found)? {
            return self.ask(found, |file, _| mark_at(file, length_of(file)?));
        }

        let inspection = self.inspector.result(found, BEYOND_END, self.now)?;
        if let Some(ContentEnd { damage: Some(damage), .. }) = &inspection.end {
            self.failures.insert(found.id, format!("the archive is damaged: {damage}"));
        }
        let last = inspection.windows.last_key_value();
        last.map(|(end, window)| Mark::new(*end, window)).ok_or(Unavailable::Pending)
    }

    fn contains(&mut self, found: &ListedFile, mark: Mark) -> QueryResult<bool> {
        if mark.offset == 0 {
            return Ok(true);
        }

        if !self.is_archive(found)? {
            let window =
                self.ask(found, |file, _| before(file, mark.offset, Mark::BYTES as u64))?;
            let is_whole = window.len() as u64 == mark.offset.min(Mark::BYTES as u64);
            return Ok(is_whole && mark.matches(&window));
        }

        let inspection = self.inspector.result(found, mark.offset, self.now)?;
        Ok(inspection.windows.get(&mark.offset).is_some_and(|window| mark.matches(window)))
    }

    fn last_line_end(&mut self, found: &ListedFile, rule: &Rule) -> QueryResult<Mark> {
        self.ask(found, |file, _| {
            let length = length_of(file)?;
            // An even offset is the start of a code unit in every encoding.
            let start = length.saturating_sub(LOOK_BACK_BYTES) & !1;
            let bytes = before(file, length, length - start)?;
            let prefix = first_bytes(file, Mark::BYTES as u64)?;

            let last =
                Charset::detect(&prefix, &bytes, rule.format.encoding).line_ends(&bytes).last();
            let fallback = if start == 0 { 0 } else { length & !1 };
            mark_at(file, last.map_or(fallback, |at| start + at as u64))
        })
    }

    fn last_hole(&mut self, found: &ListedFile, range: Range<u64>) -> QueryResult<Option<Mark>> {
        self.ask(found, |file, compression| {
            if compression.is_some() {
                return Ok(None);
            }

            let mut bytes = Vec::new();
            read_range(file, range.clone(), &mut bytes)?;
            let Some(inside) = memmem::rfind(&bytes, HOLE) else { return Ok(None) };

            let last_data = bytes[..inside].iter().rposition(|byte| *byte != 0);
            let start = range.start + last_data.map_or(0, |at| at as u64 + 1);
            Ok(Some(mark_at(file, end_of_character(file, start)?)?))
        })
    }
}
