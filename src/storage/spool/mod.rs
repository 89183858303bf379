//! A persistent queue of compressed batches, in segment files. [`Writer`] appends and [`Reader`]
//! consumes.
//!
//! This folder may use only `primitives` and `sys`.
//!
//! A *frame* is one stored batch (in `ring`, the word means one record). A *group* is a set of
//! frames that is committed atomically, together with the ring positions that it consumed. A record
//! is *resolved* once its outcome is stored. A segment is *sealed* once no more groups will be
//! appended to it. A sealed segment whose records are all resolved is *released*: its counts move
//! to the *ledger*, and its file can be reused.
//!
//! Sequence numbers are saved before a batch is sent: in the *send log* for Kafka, and in the
//! frame's *send state* for logdrive receivers.
//!
//! ```text
//!  batcher                                              sender
//!  Writer::commit -> group copied above `committed`
//!                    `committed` raised: survives kill -9
//!  (rings store their positions)
//!  Writer::publish -----------------------------------> Reader::index      adds frames to queues
//!                                                       Reader::find, Reader::load
//!                                                       Reader::save_send_state or
//!                                                       SendLogWriter::save, then send
//!                                                       Reader::resolve_records
//!  Writer::prepare <-- free segments <-- ledger <-- released --'
//! ```
//!
//! The spool is the only retransmission buffer. While the destination keeps up, a few segments are
//! recycled and stay in the page cache. Otherwise the backlog grows up to the quota.
//!
//! # Crash recovery
//!
//! | Killed | What recovery does |
//! |---|---|
//! | While a group is copied | Ignores the partial group. Its records are still in the rings. |
//! | Before `committed` is raised | Finds the complete group and treats it as committed. |
//! | Before the rings store their positions | Takes the positions from the group. |
//! | While a send state is written | Uses the other of its two copies in the frame. |
//! | After a send log entry is saved | Resends the batch with the same sequence numbers. |
//! | After that entry is marked delivered | Resolves the rest of the batch's records. |
//! | After a frame is resolved | Skips the frame because of its state word. |
//! | After the ledger is written | Removes the segments up to `released_through`. |
//! | Before a compacted copy is renamed | Removes `copy.new`. |
//! | After that rename | Removes the segments that the copy replaces. |
//! | While a segment is recycled | Removes the file, which is released or empty. |
//! | While a segment is allocated | Removes `next.new`. |
//! | During recovery | Starts again; every step is idempotent. |
//!
//! After power loss or corruption, checksums decide which data is valid (`recovery`, `scan`).
//! `tests/every_write.rs` simulates a crash and a power loss at every write.
//!
//! # Invariants
//!
//! * The directory is private (0700), and its slot's lock is held.
//! * Files are mapped only on file systems where allocated blocks stay allocated (`store`).
//! * Truncation of a mapped file is caught and counted as damage (`sys::memory::guard`).
//! * If the disk refuses new files, the spool continues in memory (`writer`, `relocate`). The disk
//!   is retried with a backoff, and counters in the arena tell recovery which records were lost
//!   with the memory.
//!
//! What users see of each storage failure is in `docs/guarantees.md`. A directory or current
//! segment that is removed is recreated within about 2 seconds, and a crash before that loses its
//! records. After a power failure, or from a restored copy, recent records can be sent again. With
//! `spool.sync=none`, a power failure can also lose older records that were just compacted.
//!
//! # Segments
//!
//! A group is never split across commits, because its source positions cover all of it. Segments
//! are released in order, and a few of their files are kept for reuse. Segments start at
//! [`FIRST_SEGMENT_BYTES`] and grow with recent traffic and the backlog, up to
//! `spool.segment_bytes`. An idle spool removes its spare files.
//!
//! The reader indexes unresolved frames by *queue*. The sender names records by number, not by file
//! position, so frames can move at any time. Compaction relies on that. The quota counts allocated
//! blocks, so it holds across restarts.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use crate::primitives::ids::{InstanceId, SourcePosition};
use crate::storage::spool::active::Next;
use crate::storage::spool::disk::{Directory, Disk, SystemDisk};
use crate::storage::spool::ledger::{LEDGER_FILE, Ledger, LedgerFile, OutcomeCounts};
use crate::storage::spool::log::SegmentLog;
use crate::storage::spool::lost::LostRanges;
use crate::storage::spool::quarantine::Quarantine;
use crate::storage::spool::recovery::OrphanedFiles;
use crate::storage::spool::segment_state::LogPosition;
use crate::storage::spool::shared::SharedState;
use crate::sys::fs::file;

mod active;
mod cluster_topic_id;
mod compact;
mod compactor;
mod contents;
mod disk;
mod disk_status;
pub(crate) mod format;
mod frame;
mod index;
mod indexer;
pub(crate) mod ledger;
mod log;
mod lost;
mod options;
mod outcome_cache;
pub(crate) mod outcomes;
mod pending;
mod quarantine;
mod reader;
mod recovery;
mod relocate;
mod saved_batches;
pub(crate) mod scan;
mod segment;
mod segment_state;
pub(crate) mod send_log;
mod send_log_writer;
mod shared;
mod store;
mod types;
mod unreadable;
mod writer;

pub(crate) use crate::storage::spool::cluster_topic_id::ClusterTopicId;
pub(crate) use crate::storage::spool::compact::ThinnedFrame;
pub(crate) use crate::storage::spool::disk_status::DiskStatus;
pub(crate) use crate::storage::spool::format::{MIXED_KEYS, SEGMENT_BYTES_MAX};
pub(crate) use crate::storage::spool::frame::Frame;
pub(crate) use crate::storage::spool::index::{
    ERROR_SEVERITY, Entry, QueueClass, QueueInfo, QueueKey, Queueing,
};
pub(crate) use crate::storage::spool::log::Unavailable;
pub(crate) use crate::storage::spool::options::Headroom;
pub use crate::storage::spool::options::{Options, StoreKind};
pub use crate::storage::spool::outcomes::Resolution;
pub(crate) use crate::storage::spool::pending::BatchChange;
pub(crate) use crate::storage::spool::quarantine::QUARANTINE_DIR;
pub use crate::storage::spool::reader::Reader;
pub(crate) use crate::storage::spool::recovery::is_own_file;
pub(crate) use crate::storage::spool::segment::{BLOCK_BYTES, SEGMENT_EXTENSION, occupied_bytes};
pub use crate::storage::spool::types::*;
pub(crate) use crate::storage::spool::unreadable::ResolvedWatermark;
pub(crate) use crate::storage::spool::writer::FIRST_SEGMENT_BYTES;
pub use crate::storage::spool::writer::Writer;

/// A dead process's spool that was opened for delivery, and how far that process had got in reading
/// its sources and numbering its records.
#[derive(Debug)]
pub struct Recovered {
    /// The writer, which can commit further batches under the dead process's instance ID. It must
    /// not do so if the end of the spool is corrupt ([`Report::tail_unknown`]), because record
    /// numbers could then be used twice.
    pub writer: Writer,
    /// The reader, which returns the batches that still have to be delivered.
    pub reader: Reader,
    /// The instance that wrote the spool.
    pub instance: InstanceId,
    /// How far each input, such as a ring, had been copied into the spool before the crash.
    ///
    /// The inputs may not have saved these read positions yet. Save them there before using the
    /// reader, which may free the segment that holds the only copy.
    pub positions: Vec<SourcePosition>,
    /// The number that the next committed group of batches gets.
    pub next_group: u64,
    /// The number that the next committed record gets.
    pub next_record: u64,
    /// What recovery found and quarantined.
    pub report: Report,
}

/// Creates an empty spool for a new instance in `dir`, which must be a private directory.
///
/// The caller must hold the slot's lock. Blocks on the disk. Segments are allocated later, by
/// [`Writer::prepare`] or the first commit. If the directory is missing or unwritable, the spool
/// starts in memory and moves to the disk when it can.
///
/// # Errors
///
/// Returns `Options` if an option is out of range, or `Io` if the directory cannot be used and
/// `memory_bytes_max` is 0.
pub fn create(
    dir: &Path,
    instance: InstanceId,
    options: &Options,
) -> Result<(Writer, Reader), SpoolError> {
    create_on(Arc::new(SystemDisk::default()), dir, instance, options)
}

fn create_on(
    disk: Arc<dyn Disk>,
    dir: &Path,
    instance: InstanceId,
    options: &Options,
) -> Result<(Writer, Reader), SpoolError> {
    options.check()?;
    let directory = Directory::new(disk, dir, options);
    let ledger = empty_ledger(instance, false);
    let shared = SharedState::new(0, 0, 0);

    let ledger_file = match create_files(&directory, &ledger) {
        Ok(file) => Some(file),
        Err(error) if options.memory_bytes_max > 0 => {
            shared.disk_status().enter_memory_mode(&error);
            None
        }
        Err(error) => return Err(error),
    };

    let quarantine = Quarantine::of(&directory, options.bytes_max);
    let ledger = (ledger_file, ledger);
    let log = SegmentLog::new(directory, options, shared, ledger, quarantine, VecDeque::new());
    Ok(start(log, options, 1, LogPosition::default()))
}

fn create_files(directory: &Directory, ledger: &Ledger) -> Result<LedgerFile, SpoolError> {
    let dir = &directory.path;
    directory.disk.check_directory(dir).map_err(SpoolError::io("use the directory", dir))?;
    let ledger_file = LedgerFile::create(directory, ledger)
        .map_err(SpoolError::io("create the ledger in", dir))?;
    directory.sync().map_err(SpoolError::io("sync", dir))?;
    Ok(ledger_file)
}

/// Opens the spool of a dead process for delivery. The caller must hold the lock of its slot.
///
/// Reads only the headers and the newest segment, however large the backlog. Blocks on the disk.
/// Existing segments may differ in size from `options`. If they exceed `bytes_max`, commits fail
/// until enough are released.
///
/// # Errors
///
/// `NotASpool` if the instance cannot be identified, `Options`, or `Io`. Corrupt or unrecognized
/// files are not errors: they are quarantined and reported.
pub fn recover(dir: &Path, options: &Options) -> Result<Recovered, SpoolError> {
    let disk = Arc::new(SystemDisk::default());
    let recovered = recover_on(disk.clone(), dir, options)?;

    // Segments are opened when they are sent, and a daemon may have dropped its privileges by then.
    if file::effective_user() == 0 {
        disk.keep(recovery::segments(recovered.writer.directory())?);
    }
    Ok(recovered)
}

fn recover_on(disk: Arc<dyn Disk>, dir: &Path, options: &Options) -> Result<Recovered, SpoolError> {
    options.check()?;
    disk.make_directory(dir).map_err(SpoolError::io("use the directory", dir))?;
    let directory = Directory::new(disk, dir, options);
    let mut quarantine = Quarantine::of(&directory, options.bytes_max);

    let unrecovered = OrphanedFiles::read(&directory)?;
    let found = LedgerFile::open(&directory).map_err(SpoolError::io("open the ledger in", dir))?;
    let ledger = found.as_ref().map(|(_, ledger)| ledger);
    let instance = ledger
        .map(|ledger| ledger.instance)
        .or_else(|| unrecovered.instance())
        .ok_or_else(|| SpoolError::NotASpool { path: dir.to_owned() })?;

    let mut ordered = unrecovered.finish(instance, ledger, &mut quarantine)?;
    if options.is_trimmed {
        ordered.trim(&directory);
    }

    let (ledger_file, ledger) = match found {
        Some((file, ledger)) => (Some(file), ledger),
        None => match replace_ledger(&directory, instance, &mut quarantine, &mut ordered.report) {
            Ok((file, ledger)) => (Some(file), ledger),
            // A full disk must not prevent recovery of the rings. Without segments, the ledger file
            // has no sequence numbers or counts to store, so it can be omitted.
            Err(SpoolError::Io { source, .. })
                if ordered.tracked.is_empty() && is_full(&source) =>
            {
                (None, empty_ledger(instance, true))
            }
            Err(error) => return Err(error),
        },
    };

    let end = LogPosition {
        group: ordered.tail.next_group.max(ledger.next_group),
        record: ordered.tail.next_record.max(ledger.records),
        batches: ordered.tail.batches.max(ledger.batches),
    };
    let has_no_numbers = ledger.account_unknown && ordered.tail.items == 0;
    ordered.report.tail_unknown = ordered.tail.tail_unknown || has_no_numbers;

    let shared = SharedState::new(end.record, end.batches, ordered.segment_bytes);
    let ledger = (ledger_file, ledger);
    let log = SegmentLog::new(directory, options, shared, ledger, quarantine, ordered.tracked);
    let (writer, reader) = start(log, options, ordered.next_segment, end);
    Ok(Recovered {
        writer,
        reader,
        instance,
        positions: ordered.tail.positions,
        next_group: end.group,
        next_record: end.record,
        report: ordered.report,
    })
}

/// Removes the spool's files if every record has a final outcome. Otherwise tries to write any
/// in-memory segments to files, and returns false.
///
/// The quarantine, the lock file and the directory are left for the slot's owner to remove. A crash
/// during removal leaves a spool that recovers as drained.
///
/// # Errors
///
/// Returns `Io` if a file cannot be removed or the ledger cannot be written.
pub(crate) fn remove_drained(mut writer: Writer, mut reader: Reader) -> Result<bool, SpoolError> {
    while reader.index() {}
    if !writer.is_published() || !reader.is_drained() {
        // If the sync fails, the segment is copied to a new file below.
        let _ = writer.sync_rest();
        drop(writer);
        reader.persist();
        return Ok(false);
    }

    let directory = writer.directory();
    if !directory.exists() || directory.is_denied() {
        // The directory was never created, has been removed, or is left to its owner's next run.
        return Ok(true);
    }

    reader.release_all()?;
    recovery::remove_files(directory)?;
    Ok(true)
}

/// Builds the writer and the reader of a created or recovered spool. `end` holds the numbers that
/// the next group, record and batch get, and `segment` is the number of the next segment.
fn start(log: SegmentLog, options: &Options, segment: u64, end: LogPosition) -> (Writer, Reader) {
    let next = Next { segment, group: end.group, record: end.record, batches: end.batches };
    let directory = log.directory.clone();
    let shared = Arc::clone(&log.shared);
    let writer = Writer::new(directory, log.ledger.instance, options.clone(), shared, next);
    (writer, Reader::new(log, end))
}

/// Replaces a missing or unreadable ledger file with one whose counts are marked as unknown. An
/// unreadable file is quarantined.
fn replace_ledger(
    directory: &Directory,
    instance: InstanceId,
    quarantine: &mut Quarantine,
    report: &mut Report,
) -> Result<(LedgerFile, Ledger), SpoolError> {
    // A blank ledger was being created when its process died, and is not worth keeping.
    if directory.has(LEDGER_FILE) && !LedgerFile::is_blank(directory).unwrap_or(false) {
        let path = directory.path.join(LEDGER_FILE);
        let path = quarantine.take(&path).map_err(SpoolError::io("quarantine", &path))?;
        report.set_aside.push(SetAside { path, reason: SetAsideReason::Unreadable });
    }

    let ledger = empty_ledger(instance, true);
    let file = LedgerFile::create(directory, &ledger)
        .map_err(SpoolError::io("create the ledger in", &directory.path))?;
    Ok((file, ledger))
}

fn is_full(error: &std::io::Error) -> bool {
    matches!(error.kind(), std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded)
}

fn empty_ledger(instance: InstanceId, account_unknown: bool) -> Ledger {
    Ledger {
        instance,
        released_through: 0,
        next_group: 0,
        records: 0,
        batches: 0,
        counts: OutcomeCounts::default(),
        lost: LostRanges::default(),
        account_unknown,
    }
}

#[cfg(test)]
mod tests;
