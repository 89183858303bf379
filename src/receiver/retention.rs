//! Deletes segments that exceed the receiver's age or size limit.
//!
//! It runs on its own thread because it reads each segment before deleting it, to record the
//! deleted record numbers for `logdrive verify`. Active segments belong to the event loop, so when
//! one expires, the loop is asked to start a new one first.
//!
//! Deleting needs no free block or inode. On a full disk, the two steps that create a file, the new
//! segment and the list of deleted records, follow the deletion instead of preceding it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, Sender};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use crate::inspect::snapshot::{self, ListedFile};
use crate::inspect::survey;
use crate::inspect::survey::Owner;
use crate::log_files::{Deleted, Found, SegmentReader, layout};
use crate::primitives::clock::Clock;
use crate::primitives::ids::InstanceId;
use crate::receiver::control::Control;
use crate::receiver::options::Options;
use crate::receiver::stats;
use crate::receiver::stats::Counters;
use crate::sys::file;

/// The interval between retention checks.
const INTERVAL: Duration = Duration::from_secs(5);
/// The rate-limiting key for warnings about retention errors.
const WARNING_KIND: &str = "keeping";

/// The retention limits.
#[derive(Clone, Copy)]
struct Limits {
    age: Option<Duration>,
    bytes: Option<u64>,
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

/// The segments that one retention check has decided to delete or to close.
#[derive(Debug, Default, PartialEq, Eq)]
struct Plan {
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
        let limits = Limits { age: options.keep, bytes: options.keep_bytes };
        if limits.age.is_none() && limits.bytes.is_none() {
            return Ok(Self { stop: None, thread: None });
        }
        let dir = options.dir.clone();
        let mut retention = Retention { dir, limits, control, counters, unsaved: None };
        let clock = Clock::start();
        let (stop, stops) = mpsc::channel();
        let body = move || {
            while let Err(RecvTimeoutError::Timeout) = stops.recv_timeout(INTERVAL) {
                let now = SystemTime::UNIX_EPOCH + Duration::from_nanos(clock.wall_nanos());
                if let Err(error) = retention.apply(now) {
                    let text = || format!("cannot apply retention: {error}");
                    retention.counters.warnings.record(clock.moment(), WARNING_KIND, text);
                }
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
}

impl Retention {
    /// Runs one retention check.
    fn apply(&mut self, now: SystemTime) -> io::Result<()> {
        let closed = self.control.take_closed_segments();
        let mut files = list(&self.dir)?;
        for file in &mut files {
            file.is_last &= !closed.contains(&file.path);
        }
        let mut plan = due(files, self.limits, now);
        let deleted = self.delete(&plan.deleted);
        // Their successors can be created now, and preserve the partitions' offsets.
        plan.rolled.extend(closed);
        // Waking cannot fail while `control` keeps the descriptor open.
        let _woken = self.control.request_rolls(plan.rolled);
        deleted
    }

    fn delete(&mut self, paths: &[PathBuf]) -> io::Result<()> {
        for path in paths {
            self.record_deletion(path)?;
            match self.save() {
                Err(error) if !file::is_disk_full(&error) => return Err(error),
                Ok(()) | Err(_) => {}
            }
            let bytes = fs::metadata(path)?.len();
            fs::remove_file(path)?;
            for beside in [layout::torn_path, layout::doubt_path, layout::ahead_path] {
                file::remove_if_exists(&beside(path))?;
            }
            stats::add(&self.counters.deleted_bytes, bytes);
        }
        self.save()
    }

    /// Adds the records of the segment at `path` to the list of deleted records.
    fn record_deletion(&mut self, path: &Path) -> io::Result<()> {
        let ends = ends_in(path)?;
        let mut deleted = self.unsaved.take().map_or_else(|| Deleted::read(&self.dir), Ok)?;
        for (instance, end) in ends {
            deleted.add(InstanceId(instance), end);
        }
        self.unsaved = Some(deleted);
        Ok(())
    }

    fn save(&mut self) -> io::Result<()> {
        if let Some(deleted) = &self.unsaved {
            deleted.write(&self.dir)?;
        }
        self.unsaved = None;
        Ok(())
    }
}

fn list(dir: &Path) -> io::Result<Vec<SegmentInfo>> {
    let files = snapshot::take(&[dir.to_owned()], None).map_err(io::Error::other)?;
    let kept = |ListedFile { source, bytes, modified, .. }| {
        let written_at = modified.ok_or_else(|| io::Error::other("no modification times"))?;
        Ok(SegmentInfo { path: source.path, bytes, written_at, is_last: source.is_last })
    };
    files.into_iter().map(kept).collect()
}

/// Selects the segments to remove: those older than the age limit, and the oldest others until the
/// total is within the size limit. An active segment is closed instead, so that a later check can
/// delete it.
fn due(mut files: Vec<SegmentInfo>, limits: Limits, now: SystemTime) -> Plan {
    // Active segments go last, so that a quiet topic loses its newest data only if it must.
    files.sort_by_key(|file| (file.is_last, file.written_at));
    let mut bytes: u64 = files.iter().map(|file| file.bytes).sum();
    let mut due = Plan::default();
    for file in files {
        let age = now.duration_since(file.written_at).unwrap_or_default();
        let is_old = limits.age.is_some_and(|age_max| age > age_max);
        let is_too_much = limits.bytes.is_some_and(|bytes_max| bytes > bytes_max);
        match file.is_last {
            false if is_old || is_too_much => {
                bytes -= file.bytes;
                due.deleted.push(file.path);
            }
            true if (is_old || is_too_much) && file.bytes > 0 => {
                bytes -= file.bytes;
                due.rolled.push(file.path);
            }
            _kept => {}
        }
    }
    due
}

/// Returns, for each instance with records in the segment at `path`, its highest record number plus
/// one.
fn ends_in(path: &Path) -> io::Result<BTreeMap<[u8; 16], u64>> {
    let (mut ends, mut scratch) = (BTreeMap::new(), Vec::new());
    let mut reader = SegmentReader::open(path)?;
    while let Some(found) = reader.next_found()? {
        let Found::Batch(batch) = found else { continue };
        // An unreadable batch has no record numbers to report as deleted.
        let Ok(survey) = survey::survey(&batch.header, batch.body, &mut scratch) else { continue };
        for run in survey.runs {
            if let Owner::Ours { instance, first_record } = run.owner {
                let end = ends.entry(instance.0).or_default();
                *end = first_record.saturating_add(run.count.into()).max(*end);
            }
        }
    }
    Ok(ends)
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let due = due(files.clone(), Limits { age: age.map(Duration::from_secs), bytes }, now);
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
    }
}
