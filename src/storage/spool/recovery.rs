//! Turns the files of a dead process into a usable spool.
//!
//! Recovery combines two sources:
//!
//! * The *ledger* says which segments are released. It can lag behind, but is never ahead.
//! * Each *segment header* has the instance and segment number. While a segment is being reused,
//!   its header and file name briefly disagree.
//!
//! A pure function, [`triage`], decides what to do with each file. The header takes precedence over
//! the name, unless the contents match only the name, which means that the disk has misplaced the
//! header. A file that matches neither is quarantined. Unrecognized data is never deleted, and one
//! bad file never makes recovery fail.
//!
//! Only the headers and the newest non-empty segment are read, however large the backlog. New
//! groups always go to a new segment.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::primitives::ids::InstanceId;
use crate::primitives::sort;
use crate::storage::spool::compact::Summary;
use crate::storage::spool::disk::{Directory, Disk, is_transient_error, retry_read};
use crate::storage::spool::format::{
    Address, COMMITTED, COUNT_MAX, DATA_START, SEGMENT_BYTES_MAX, SEGMENT_HEADER_BYTES,
    SegmentHeader, SegmentHeaderFault, array_at, committed_bytes, u64_at,
};
use crate::storage::spool::ledger::{LEDGER_FILE, Ledger};
use crate::storage::spool::quarantine::Quarantine;
use crate::storage::spool::relocate::COPY_FILE;
use crate::storage::spool::scan::{Sections, TailScan};
use crate::storage::spool::segment::{NEW_SEGMENT_FILE, SEGMENT_EXTENSION, Segment, segment_name};
use crate::storage::spool::segment_state::{Content, LogPosition, SegmentState};
use crate::storage::spool::types::{Report, SetAside, SetAsideReason, SpoolError};
use crate::sys::faults::{Point, crash_point};

/// The files in an orphaned spool's directory, before recovery has changed anything.
#[derive(Debug)]
pub(crate) struct OrphanedFiles {
    directory: Directory,
    files: Vec<(PathBuf, FileInfo)>,
    /// The files that are named like segments but cannot be read.
    unreadable: Vec<PathBuf>,
}

/// The segments that remain after recovery has cleaned up the directory.
#[derive(Debug)]
pub(crate) struct RecoveredSegments {
    /// The segments that may still hold pending records, oldest first.
    pub tracked: VecDeque<SegmentState>,
    /// The record and batch numbers at which the recovered data ends, and the inputs' last read
    /// positions.
    pub tail: TailScan,
    /// Number of the next segment.
    pub next_segment: u64,
    /// The total size in bytes of the segment files that recovery has kept.
    pub segment_bytes: u64,
    pub report: Report,
    /// The length to which the newest segment can be truncated, if it is undamaged.
    newest_bytes: Option<u64>,
}

impl RecoveredSegments {
    /// Truncates the newest segment after its last group. A failure only costs space.
    pub(crate) fn trim(&mut self, directory: &Directory) {
        let newest = self.tracked.back_mut().map(|tracked| &mut tracked.content);
        if let Some(Content::Closed { path, file_bytes, .. }) = newest
            && let Some(bytes) = self.newest_bytes.filter(|bytes| bytes < file_bytes)
            && directory.disk.open(path).and_then(|file| file.truncate(bytes)).is_ok()
        {
            self.segment_bytes -= *file_bytes - bytes;
            *file_bytes = bytes;
        }
    }
}

impl OrphanedFiles {
    /// Reads the name, length and header of each segment file.
    pub(crate) fn read(directory: &Directory) -> Result<OrphanedFiles, SpoolError> {
        let mut files = Vec::new();
        let mut unreadable = Vec::new();
        for path in segments(directory)? {
            match retry_read(|| read_info(&*directory.disk, &path)) {
                Ok(info) => files.push((path, info)),
                Err(error) if is_transient_error(&error) => {
                    return Err(SpoolError::io("read", path)(error));
                }
                Err(_) => unreadable.push(path),
            }
        }

        sort::by(&mut files, |left, right| left.0.cmp(&right.0));
        crash_point(Point::RecoveryRead);
        Ok(OrphanedFiles { directory: directory.clone(), files, unreadable })
    }

    /// Infers the instance without a ledger, from the newest valid header or the directory's name.
    pub(crate) fn instance(&self) -> Option<InstanceId> {
        let headers = self.files.iter().filter_map(|(_, info)| info.header.as_ref().ok());
        let newest = headers.max_by_key(|header| header.address.segment);
        let name = || InstanceId::parse(self.directory.path.file_name()?.to_str()?);
        newest.map(|header| header.address.instance).or_else(name)
    }

    /// Cleans up the directory: removes obsolete files, corrects file names and quarantines invalid
    /// files. Then scans the newest segment to find the last committed record. If the process
    /// crashes meanwhile, the next recovery reaches the same result.
    pub(crate) fn finish(
        mut self,
        instance: InstanceId,
        ledger: Option<&Ledger>,
        quarantine: &mut Quarantine,
    ) -> Result<RecoveredSegments, SpoolError> {
        let released_through = ledger.map_or(0, |ledger| ledger.released_through);
        self.reject_misplaced_headers(instance)?;
        let info: Vec<FileInfo> = self.files.iter().map(|(_, info)| info.clone()).collect();
        let triage = triage(&info, instance, released_through);

        let mut report = Report { ledger_lost: ledger.is_none(), ..Report::default() };
        for path in &self.unreadable {
            set_aside(path, SetAsideReason::Unreadable, quarantine, &mut report)?;
        }
        for (index, reason) in &triage.set_aside {
            set_aside(&self.files[*index].0, reason.clone(), quarantine, &mut report)?;
        }
        for index in &triage.free {
            remove(&self.directory, &self.files[*index].0)?;
        }
        for name in [NEW_SEGMENT_FILE, COPY_FILE] {
            remove(&self.directory, &self.directory.path.join(name))?;
        }
        crash_point(Point::RecoveryCleaned);

        let mut tracked = VecDeque::new();
        let mut segment_bytes = 0;
        for (number, path, info) in self.rename_kept(&triage)? {
            let address = Address { instance, segment: number };
            if info.header.is_err() {
                report.segments_scanned += 1;
                if scan_segment(&self.directory, &path, &address)?.tail.items == 0 {
                    set_aside(&path, SetAsideReason::Unreadable, quarantine, &mut report)?;
                    continue;
                }
            }

            segment_bytes += info.bytes;
            let committed_bytes = info.committed.map_or(info.bytes, |bytes| bytes as u64);
            let content = Content::Closed { path, file_bytes: info.bytes, committed_bytes };
            let last = info.last_segment().unwrap_or(number);
            tracked.push_back(SegmentState { last, ..SegmentState::new(number, content) });
        }

        let (tail, newest_bytes) =
            scan_tail(&self.directory, instance, &mut tracked, &mut segment_bytes, &mut report)?;
        report.segments = tracked.len();
        let next_segment = triage.next_segment;
        Ok(RecoveredSegments { tracked, tail, next_segment, segment_bytes, report, newest_bytes })
    }

    /// Detects segment headers that a faulty disk has written to the wrong file, and marks them as
    /// damaged, so that recovery uses the file name instead.
    ///
    /// A header is misplaced if the checksums of the file's data match the segment number in its
    /// name, but not the one in the header. A file that is being reused also has a name and header
    /// that disagree, but it has no data yet, so its header is trusted.
    fn reject_misplaced_headers(&mut self, instance: InstanceId) -> Result<(), SpoolError> {
        for (path, info) in &mut self.files {
            let Ok(header) = &info.header else { continue };
            let Some(segment) = info.number else { continue };
            let named = Address { instance, segment };
            let has_other_address = header.address != named
                && info.committed != Some(0)
                && is_segment_length(info.bytes);
            if !has_other_address {
                continue;
            }

            let is_valid_at = |address: &Address| {
                scan_segment(&self.directory, path, address).map(|scan| scan.tail.items > 0)
            };
            if !is_valid_at(&header.address)? && is_valid_at(&named)? {
                info.header = Err(SegmentHeaderFault::Damaged);
            }
        }
        Ok(())
    }

    /// Renames each file in `triage.keep` to match its segment number, and returns the number, new
    /// path and details of each. Files first get a temporary name, in case two have each other's
    /// names.
    fn rename_kept(&self, triage: &Triage) -> Result<Vec<(u64, PathBuf, FileInfo)>, SpoolError> {
        let mut kept = Vec::new();
        let mut misnamed = Vec::new();
        for (number, index) in &triage.keep {
            let (path, info) = &self.files[*index];
            let right = self.directory.path.join(segment_name(*number));
            if *path != right {
                // The temporary name ends in .seg, so recovery finds the file after a crash.
                let between = format!("moving-{}", segment_name(*number));
                let between = self.directory.path.join(between);
                rename(&self.directory, path, &between)?;
                misnamed.push((between, right.clone()));
            }
            kept.push((*number, right, info.clone()));
        }

        for (between, right) in misnamed {
            rename(&self.directory, &between, &right)?;
        }
        Ok(kept)
    }
}

/// Finds the last committed record by scanning segments from the newest backwards, until one has
/// valid data. Segments that were never written to are removed.
///
/// Also returns the length to which the newest file can be truncated, if any, for
/// [`RecoveredSegments::newest_bytes`].
fn scan_tail(
    directory: &Directory,
    instance: InstanceId,
    tracked: &mut VecDeque<SegmentState>,
    segment_bytes: &mut u64,
    report: &mut Report,
) -> Result<(TailScan, Option<u64>), SpoolError> {
    let mut index = tracked.len();
    let mut tail_unknown = false;
    while index > 0 {
        index -= 1;
        let Content::Closed { path, file_bytes, .. } = &tracked[index].content else { continue };
        let address = Address { instance, segment: tracked[index].number };
        let SegmentScan { sections, tail, is_trimmable } = scan_segment(directory, path, &address)?;
        report.segments_scanned += 1;
        tail_unknown |= tail.tail_unknown;

        if tail.items > 0 {
            let is_trimmable = is_trimmable && !tail_unknown && index + 1 == tracked.len();
            let end = sections.ranges.back().filter(|_| is_trimmable).map(|last| last.end);
            let bytes = end.map(|end| end.next_multiple_of(DATA_START) as u64);
            return Ok((TailScan { tail_unknown, ..tail }, bytes));
        }

        if sections.ranges.is_empty() {
            // The segment was activated, but the process died before its first group.
            remove(directory, path)?;
            *segment_bytes -= file_bytes;
            tracked.remove(index);
        }
    }
    Ok((TailScan { tail_unknown, ..TailScan::default() }, None))
}

/// What a scan of a whole segment file has found.
struct SegmentScan {
    /// The byte ranges that hold committed data.
    sections: Sections,
    /// The group, record and batch numbers that follow that data.
    tail: TailScan,
    /// Whether the file can safely be truncated after that data.
    is_trimmable: bool,
}

fn scan_segment(
    directory: &Directory,
    path: &Path,
    address: &Address,
) -> Result<SegmentScan, SpoolError> {
    let opened = retry_read(|| Segment::open(directory, path.to_owned(), *address));
    let segment = Arc::new(opened.map_err(SpoolError::io("open", path))?);
    let bytes = retry_read(|| segment.load(0..segment.view.len()));
    let bytes = bytes.map_err(SpoolError::io("read", path))?;

    let sections = Sections::of(&bytes, address, segment.committed());
    let mut tail = TailScan::of(&bytes, address, &sections);

    let summary = Summary::read(&bytes);
    let is_trimmable = summary.is_none() && !segment.is_dead();
    if let Some(Summary { end, .. }) = summary {
        let LogPosition { group: next_group, record: next_record, batches } = end;
        tail = TailScan { items: 1, next_group, next_record, batches, ..TailScan::default() };
    } else {
        // Only the summary knew how many records were omitted after the last frame.
        tail.tail_unknown |= segment.compacted().is_some();
    }

    Ok(SegmentScan { sections, tail, is_trimmable })
}

fn set_aside(
    path: &Path,
    reason: SetAsideReason,
    quarantine: &mut Quarantine,
    report: &mut Report,
) -> Result<(), SpoolError> {
    let path = quarantine.take(path).map_err(SpoolError::io("quarantine", path))?;
    report.set_aside.push(SetAside { path, reason });
    Ok(())
}

/// The names of a spool's files other than its segments, in the order in which they are removed.
/// The ledger goes last, so that the record counts stay correct after a crash in between.
const OTHER_FILES: [&str; 3] = [NEW_SEGMENT_FILE, COPY_FILE, LEDGER_FILE];

/// Removes every file of a spool except the quarantine and the lock. The ledger goes last, so that
/// the counts stay correct after a crash in between.
pub(crate) fn remove_files(directory: &Directory) -> Result<(), SpoolError> {
    let listed = directory.disk.list(&directory.path);
    let listed = listed.map_err(SpoolError::io("list", &directory.path))?;
    let others = OTHER_FILES.map(|name| directory.path.join(name));
    let segments = listed.iter().filter(|path| is_segment(path));
    for path in segments.chain(others.iter().filter(|path| listed.contains(path))) {
        remove(directory, path)?;
    }
    crash_point(Point::SpoolRemoved);
    Ok(())
}

/// Whether `path` names a segment, ledger or temporary file of a spool. The quarantine directory
/// does not count.
pub(crate) fn is_own_file(path: &Path) -> bool {
    is_segment(path) || OTHER_FILES.iter().any(|name| path.file_name().is_some_and(|n| n == *name))
}

pub(super) fn segments(directory: &Directory) -> Result<Vec<PathBuf>, SpoolError> {
    let listed = directory.disk.list(&directory.path);
    let mut paths = listed.map_err(SpoolError::io("list", &directory.path))?;
    paths.retain(|path| is_segment(path));
    Ok(paths)
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == SEGMENT_EXTENSION)
}

fn read_info(disk: &dyn Disk, path: &Path) -> io::Result<FileInfo> {
    let mut start = [0; HEAD_BYTES];
    let file = disk.open(path)?;
    let bytes = file.bytes_len()?;
    let length = usize::try_from(bytes).unwrap_or(usize::MAX).min(HEAD_BYTES);
    file.read_exact_at(&mut start[..length], 0)?;

    let stem = path.file_stem().and_then(|stem| stem.to_str());
    let digits = stem.filter(|stem| stem.len() == 20 && stem.bytes().all(|b| b.is_ascii_digit()));
    Ok(FileInfo {
        number: digits.and_then(|digits| digits.parse().ok()),
        bytes,
        header: SegmentHeader::decode(&array_at(&start, 0)),
        committed: committed_bytes(u64_at(&start, COMMITTED)),
    })
}

fn rename(directory: &Directory, from: &Path, to: &Path) -> Result<(), SpoolError> {
    directory.disk.rename(from, to).map_err(SpoolError::io("rename", from))
}

fn remove(directory: &Directory, path: &Path) -> Result<(), SpoolError> {
    directory.disk.clear(path).map_err(SpoolError::io("remove", path))
}

/// The number of bytes that recovery reads from the start of each segment file: the header, and the
/// 8-byte length of the committed data that follows it.
const HEAD_BYTES: usize = COMMITTED + 8;
const _: () = assert!(SEGMENT_HEADER_BYTES <= COMMITTED);

/// The name, length and header of a `.seg` file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct FileInfo {
    /// The segment number in the file's name, if the name is well-formed.
    number: Option<u64>,
    bytes: u64,
    header: Result<SegmentHeader, SegmentHeaderFault>,
    /// The length in bytes of the committed data, as stored in the file's header page, or `None` if
    /// that stored length is corrupt.
    committed: Option<usize>,
}

impl FileInfo {
    /// If the file is a compacted copy of several segments, returns the number of the last one.
    fn last_segment(&self) -> Option<u64> {
        Some(self.header.ok()?.compacted?.last_segment)
    }
}

/// What recovery does with each segment file. Files are identified by their index in the list that
/// was passed to `triage`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Triage {
    /// The files that may hold pending records, as a map from segment number to file index.
    keep: BTreeMap<u64, usize>,
    /// The files to remove, as indices into the list of files found. Their segments were already
    /// freed, or were replaced by a compacted segment.
    free: Vec<usize>,
    /// The files to move to the `quarantine/` directory, each as its index in the list of files
    /// found, with the reason.
    set_aside: Vec<(usize, SetAsideReason)>,
    /// A segment number above all that were found.
    next_segment: u64,
}

/// Decides which of the segment `files` to keep, remove or quarantine, without any I/O.
/// `released_through` is the number of the last segment that the ledger lists as freed.
fn triage(files: &[FileInfo], instance: InstanceId, released_through: u64) -> Triage {
    let mut triage = Triage { next_segment: released_through + 1, ..Triage::default() };
    for (index, file) in files.iter().enumerate() {
        let number = match identify(file, instance, released_through) {
            Ok(number) => number,
            Err(reason) => {
                triage.set_aside.push((index, reason));
                continue;
            }
        };

        triage.next_segment = triage.next_segment.max(number + 1);
        if number <= released_through {
            triage.free.push(index);
            continue;
        }

        let duplicate = match triage.keep.get(&number) {
            // Of two files with the same header, the one with the matching name is the original.
            Some(other) if file.number == Some(number) => {
                let other = *other;
                triage.keep.insert(number, index);
                other
            }
            Some(_) => index,
            None => {
                triage.keep.insert(number, index);
                continue;
            }
        };
        triage.set_aside.push((duplicate, SetAsideReason::Duplicate(number)));
    }

    // A compaction was interrupted before it had removed the segments that it replaces.
    let mut covered_through = 0;
    triage.keep.retain(|number, index| {
        let is_covered = *number <= covered_through;
        if is_covered {
            triage.free.push(*index);
        } else {
            covered_through = files[*index].last_segment().unwrap_or(*number);
        }
        !is_covered
    });
    triage.next_segment = triage.next_segment.max(covered_through + 1);
    triage
}

/// Returns the file's segment number, or the reason to quarantine it. `released_through` is the
/// number of the last segment that the ledger lists as freed. Files up to that number may have a
/// torn header, because they were being reused.
fn identify(
    file: &FileInfo,
    instance: InstanceId,
    released_through: u64,
) -> Result<u64, SetAsideReason> {
    let countable = |number: &u64| (1..COUNT_MAX).contains(number);
    let named = file.number.filter(countable);
    let header = match file.header {
        Ok(header) => header,
        Err(SegmentHeaderFault::Version(version)) => {
            return Err(SetAsideReason::OtherVersion(version));
        }
        Err(SegmentHeaderFault::Damaged) => {
            return match named {
                // The process died while rewriting the header of a released segment for reuse.
                Some(number) if number <= released_through => Ok(number),
                // Frame checksums cover the segment's address, so trying the name is safe.
                Some(number) if is_segment_length(file.bytes) => Ok(number),
                Some(_) => Err(SetAsideReason::Length(file.bytes)),
                None => Err(SetAsideReason::Name),
            };
        }
    };

    if header.address.instance != instance {
        return Err(SetAsideReason::OtherInstance(header.address.instance));
    }
    if !is_segment_length(file.bytes) {
        return Err(SetAsideReason::Length(file.bytes));
    }
    if !countable(&header.address.segment) {
        return Err(SetAsideReason::Name);
    }
    Ok(header.address.segment)
}

fn is_segment_length(bytes: u64) -> bool {
    (DATA_START as u64..=SEGMENT_BYTES_MAX).contains(&bytes)
}
