//! Deletes segments that exceed the receiver's age or size limit.
//!
//! It runs on its own thread because it reads each segment before deleting it, to record the
//! deleted record numbers for `logdrive verify`. Active segments belong to the event loop, so when
//! one expires, the loop is asked to start a new one first.
//!
//! Deleting needs no free block or inode. On a full disk, the two steps that create a file, the new
//! segment and the list of deleted records, follow the deletion instead of preceding it.
//!
//! The ends of instances are deleted after the segments that may hold their records.
//!
//! A file or directory that cannot be read or deleted is reported, and holds up no other.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, Sender};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use crate::primitives::clock::{Clock, unix_ms};
use crate::primitives::end::WATERMARK_INTERVAL;
use crate::receiver::control::Control;
use crate::receiver::options::Options;
use crate::receiver::stats;
use crate::receiver::stats::Counters;
use crate::storage::inspect::snapshot::ListedFile;
use crate::storage::inspect::source::SourceError;
use crate::storage::inspect::survey::Owner;
use crate::storage::inspect::{snapshot, source, survey};
use crate::storage::segments::ends::EndFiles;
use crate::storage::segments::{Deleted, Found, RecordRanges, SegmentReader, layout};
use crate::sys::fs::file;

/// The interval between retention checks.
const INTERVAL: Duration = Duration::from_secs(5);
/// Without a deletion, the time that retention has reached is saved once it has advanced this far.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// Watermarks outlast that time by this much, so that each client's last one before it remains.
const WATERMARK_MARGIN: Duration =
    SAVE_INTERVAL.saturating_add(WATERMARK_INTERVAL.saturating_mul(2));
/// The rate-limiting key for warnings about retention errors.
const WARNING_KIND: &str = "keeping";

/// The retention limits.
#[derive(Clone, Copy)]
struct Limits {
    age: Option<Duration>,
    bytes: Option<u64>,
    /// An active segment that was not written for this long gets no more batches.
    segment_age: Duration,
}

/// A segment that retention considers.
#[derive(Clone, Debug, PartialEq, Eq)]
struct SegmentInfo {
    path: PathBuf,
    bytes: u64,
    written_at: SystemTime,
    /// Whether this is the partition's active segment.
    is_last: bool,
}

impl SegmentInfo {
    fn of(file: ListedFile, now: SystemTime) -> Self {
        let ListedFile { source, bytes, modified, .. } = file;
        let written_at = modified.unwrap_or(now);
        Self { path: source.path, bytes, written_at, is_last: source.is_last }
    }
}

/// The segments that one retention check has decided to delete or to close.
#[derive(Debug, Default, PartialEq, Eq)]
struct Due {
    deleted: Vec<PathBuf>,
    /// Active segments that must be closed so that they can be deleted.
    rolled: Vec<PathBuf>,
}

/// The retention thread. Dropping this handle stops it.
pub(crate) struct RetentionThread {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl RetentionThread {
    /// Starts the thread, unless no retention limit is set.
    pub(crate) fn start(
        options: &Options,
        control: Arc<Control>,
        counters: Arc<Counters>,
    ) -> io::Result<Self> {
        let limits = Limits {
            age: options.keep,
            bytes: options.keep_bytes,
            segment_age: options.effective_segment_age(),
        };
        if limits.age.is_none() && limits.bytes.is_none() {
            return Ok(Self { stop: None, thread: None });
        }

        let dir = options.dir.clone();
        let mut retention = Retention {
            dir,
            limits,
            control,
            counters,
            unsaved: None,
            deleted_until: None,
            saved_until: None,
            undeletable: HashMap::new(),
        };

        let clock = Clock::start();
        let (stop, stops) = mpsc::channel();
        let body = move || {
            while let Err(RecvTimeoutError::Timeout) = stops.recv_timeout(INTERVAL) {
                let now = SystemTime::UNIX_EPOCH + Duration::from_nanos(clock.wall_nanos());
                let failure = describe(&retention.apply(now));
                if let Some(text) = failure.clone() {
                    retention.counters.warnings.record(clock.moment(), WARNING_KIND, || text);
                }
                retention.counters.set_retention_failure(failure);
            }
        };
        let thread = std::thread::Builder::new().name("logdrive-keep".to_owned()).spawn(body)?;
        Ok(Self { stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for RetentionThread {
    fn drop(&mut self) {
        drop(self.stop.take());
        // A panic in the thread is harmless: it only leaves segments undeleted.
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

/// The state of the retention thread.
struct Retention {
    dir: PathBuf,
    limits: Limits,
    control: Arc<Control>,
    counters: Arc<Counters>,
    /// The list of deleted records, while the disk has no room for it. If the receiver ends before
    /// it is saved, `verify` reports those records as missing.
    unsaved: Option<Deleted>,
    /// When the newest segment that was due for deletion had last been written.
    deleted_until: Option<SystemTime>,
    /// The time that retention had reached when that was last put into the list.
    saved_until: Option<SystemTime>,
    /// The records of the segments that the last check could not remove, so that a retry need not
    /// read them again.
    undeletable: HashMap<PathBuf, RecordRanges>,
}

impl Retention {
    /// Runs one retention check, and returns what it had to skip.
    fn apply(&mut self, now: SystemTime) -> Vec<SourceError> {
        let closed = self.control.take_closed_segments();
        let mut failures = Vec::new();
        let listed = snapshot::take_readable(&self.dir, |error| failures.push(error));
        let mut files: Vec<_> = listed.into_iter().map(|it| SegmentInfo::of(it, now)).collect();
        for file in &mut files {
            file.is_last &= !closed.contains(&file.path);
        }

        // Segments that could not be listed or deleted still need their ends.
        let horizon = ends_horizon(&files, self.limits, self.deleted_until, now);
        if let Some(horizon) = horizon
            && failures.is_empty()
            && let Err(error) = self.delete_ends(horizon)
        {
            failures.push(source::error_at(&self.dir)(error));
        }

        let mut segments_due = due(files.clone(), self.limits, now);
        let is_due = |file: &&SegmentInfo| segments_due.deleted.contains(&file.path);
        let newest_due = files.iter().filter(is_due).map(|file| file.written_at).max();
        self.deleted_until = self.deleted_until.max(newest_due);

        let mut known = std::mem::take(&mut self.undeletable);
        for path in &segments_due.deleted {
            if let Err(failure) = self.delete(path, known.remove(path)) {
                failures.push(failure);
            }
        }

        if let Err(failure) = self.advance(now) {
            failures.push(failure);
        }
        if let Err(failure) = self.save() {
            failures.push(failure);
        }

        // Their successors can be created now, and preserve the partitions' offsets.
        segments_due.rolled.extend(closed);
        // Waking cannot fail while `control` keeps the descriptor open.
        let _woken = self.control.request_rolls(segments_due.rolled);
        failures
    }

    fn delete_ends(&self, horizon: SystemTime) -> io::Result<()> {
        EndFiles::ends(&self.dir).delete_before(unix_ms(horizon))?;
        let earlier_ms = horizon.checked_sub(WATERMARK_MARGIN).map_or(0, unix_ms);
        EndFiles::watermarks(&self.dir).delete_before(earlier_ms)
    }

    /// Puts the time that the age limit has reached into the list, once there is a list. Another
    /// receiver may have deleted all records up to that time, and may then have been retired.
    fn advance(&mut self, now: SystemTime) -> Result<(), SourceError> {
        let Some(until) = self.limits.age.and_then(|age| now.checked_sub(age)) else {
            return Ok(());
        };

        let step = SAVE_INTERVAL.min(self.limits.segment_age);
        let is_due = self.saved_until.is_none_or(|saved| saved + step <= until);
        if is_due && Deleted::path(&self.dir).exists() {
            let mut deleted = self.take_list()?;
            deleted.before_ms = deleted.before_ms.max(Some(unix_ms(until)));
            self.unsaved = Some(deleted);
            self.saved_until = Some(until);
        }
        Ok(())
    }

    fn take_list(&mut self) -> Result<Deleted, SourceError> {
        match self.unsaved.take() {
            Some(list) => Ok(list),
            None => Deleted::read(&self.dir).map_err(source::error_at(&Deleted::path(&self.dir))),
        }
    }

    /// Deletes the segment at `path`. `known` are its records, if an earlier attempt has read them.
    fn delete(&mut self, path: &Path, known: Option<RecordRanges>) -> Result<(), SourceError> {
        let bytes = fs::metadata(path).map_err(source::error_at(path))?.len();
        let records = match known {
            Some(records) => records,
            None => records_in(path).map_err(source::error_at(path))?,
        };

        let before = self.take_list()?;
        let mut after = before.clone();
        after.add(records.clone());
        after.before_ms = after.before_ms.max(self.deleted_until.map(unix_ms));
        self.unsaved = Some(after);

        let removed = match self.save() {
            Err(failure) if !file::is_disk_full(&failure.error) => Err(failure),
            Ok(()) | Err(_) => fs::remove_file(path).map_err(source::error_at(path)),
        };
        if removed.is_err() {
            self.unsaved = Some(before);
            self.undeletable.insert(path.to_owned(), records);
            return removed;
        }

        stats::add(&self.counters.deleted_bytes, bytes);
        for beside in [layout::torn_path(path), layout::doubt_path(path), layout::ahead_path(path)]
        {
            file::remove_if_exists(&beside).map_err(source::error_at(&beside))?;
        }
        Ok(())
    }

    fn save(&mut self) -> Result<(), SourceError> {
        if let Some(deleted) = &self.unsaved {
            deleted.write(&self.dir).map_err(source::error_at(&Deleted::path(&self.dir)))?;
        }
        self.unsaved = None;
        Ok(())
    }
}

fn describe(failures: &[SourceError]) -> Option<String> {
    let (first, others) = failures.split_first()?;
    Some(match others.len() {
        0 => format!("cannot apply retention to {first}"),
        more => format!("cannot apply retention to {first}, and to {more} more"),
    })
}

/// Selects the segments to remove: those older than the age limit, and the oldest others until the
/// total is within the size limit. An active segment is closed instead, so that a later check can
/// delete it.
fn due(mut files: Vec<SegmentInfo>, limits: Limits, now: SystemTime) -> Due {
    let age_of = |file: &SegmentInfo| now.duration_since(file.written_at).unwrap_or_default();
    // Segments that still take batches go last, so that a quiet topic loses its newest data only if
    // it must.
    files.sort_by_key(|file| (file.is_last && age_of(file) < limits.segment_age, file.written_at));

    let mut bytes: u64 = files.iter().map(|file| file.bytes).sum();
    let mut due = Due::default();
    for file in files {
        let age = age_of(&file);
        let is_old = limits.age.is_some_and(|age_max| age > age_max);
        let is_too_much = limits.bytes.is_some_and(|bytes_max| bytes > bytes_max);
        if !is_old && !is_too_much {
            continue;
        }

        bytes -= file.bytes;
        if !file.is_last {
            due.deleted.push(file.path);
        } else if file.bytes > 0 {
            due.rolled.push(file.path);
        }
    }
    due
}

/// Returns the time before which ends have expired: retention has passed it, and none of `files`
/// was begun by then.
fn ends_horizon(
    files: &[SegmentInfo],
    limits: Limits,
    deleted_until: Option<SystemTime>,
    now: SystemTime,
) -> Option<SystemTime> {
    let passed = limits.age.and_then(|age| now.checked_sub(age)).max(deleted_until)?;
    let oldest = files.iter().filter(|file| file.bytes > 0).map(|file| file.written_at).min();
    match oldest {
        Some(written_at) => Some(written_at.checked_sub(limits.segment_age)?.min(passed)),
        None => Some(passed),
    }
}

/// Returns the records that the segment at `path` holds or reports as lost.
fn records_in(path: &Path) -> io::Result<RecordRanges> {
    let mut records = RecordRanges::new();
    let mut add = |instance, first: u64, count: u64| {
        let end = first.saturating_add(count);
        let ranges = records.entry(instance).or_default();
        match ranges.last_mut() {
            Some(last) if last.end == first => last.end = end,
            Some(_) | None => ranges.push(first..end),
        }
    };

    let mut scratch = Vec::new();
    let mut reader = SegmentReader::open(path)?;
    while let Some(found) = reader.next_found()? {
        let Found::Batch(batch) = found else { continue };
        // An unreadable batch has no record numbers to report as deleted.
        let visited = survey::visit(&batch.header, batch.body, &mut scratch, |record, _, _| {
            // Nothing else explains the lost records that this report does not list.
            if let Some(lost) = survey::lost_total(record).filter(|lost| lost.end > 0) {
                add(lost.instance, 0, lost.end);
            }
        });
        let Ok(survey) = visited else { continue };

        for run in survey.runs {
            if let Owner::Ours { instance, first_record } = run.owner {
                add(instance, first_record, run.count.into());
            }
        }
        for loss in survey.losses {
            add(loss.instance, loss.first_record, loss.count);
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ends_outlast_the_segments_that_may_hold_their_records() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let horizon = |age: Option<u64>, deleted_until: Option<u64>, written_at, bytes| {
            let (age, segment_age) = (age.map(Duration::from_secs), Duration::from_secs(10));
            let written_at = at(written_at);
            let files = [SegmentInfo { path: PathBuf::new(), bytes, written_at, is_last: true }];
            let limits = Limits { age, bytes: None, segment_age };
            ends_horizon(&files, limits, deleted_until.map(at), at(1_000))
        };
        assert_eq!(horizon(Some(100), None, 990, 1), Some(at(900)));
        assert_eq!(horizon(Some(100), None, 905, 1), Some(at(895)));
        assert_eq!(horizon(Some(100), None, 500, 0), Some(at(900)));
        assert_eq!(horizon(None, None, 990, 1), None, "no limit has been reached");
        assert_eq!(horizon(None, Some(950), 990, 1), Some(at(950)));
    }

    #[test]
    fn closed_segments_are_deleted_before_active_ones_are_closed() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_000);
        let file = |name: &str, age, bytes, is_last| SegmentInfo {
            path: PathBuf::from(name),
            bytes,
            written_at: now - Duration::from_secs(age),
            is_last,
        };
        let files = vec![
            file("a-0/1", 300, 10, false),
            file("a-0/2", 20, 10, false),
            file("a-0/3", 1, 10, true),
            file("quiet-0/1", 400, 10, true),
            file("renewed-0/2", 500, 0, true),
        ];
        let due_of = |age: Option<u64>, bytes| {
            let age = age.map(Duration::from_secs);
            let due = due(files.clone(), Limits { age, bytes, segment_age: Duration::MAX }, now);
            let names = |paths: &[PathBuf]| -> Vec<String> {
                paths.iter().map(|path| path.display().to_string()).collect()
            };
            (names(&due.deleted), names(&due.rolled))
        };
        let (old, quiet) = (vec!["a-0/1".to_owned()], vec!["quiet-0/1".to_owned()]);
        assert_eq!(due_of(Some(100), None), (old.clone(), quiet.clone()));
        assert_eq!(due_of(None, Some(30)), (old.clone(), vec![]));
        assert_eq!(due_of(None, Some(40)), (vec![], vec![]));
        let both = vec!["a-0/1".to_owned(), "a-0/2".to_owned()];
        assert_eq!(due_of(None, Some(15)), (both, quiet));
        let limits = Limits { age: None, bytes: Some(30), segment_age: Duration::from_secs(350) };
        assert_eq!(
            due(files, limits, now),
            Due { deleted: vec![], rolled: vec!["quiet-0/1".into()] }
        );
    }
}
