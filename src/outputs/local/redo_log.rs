//! The redo log of a log file: its writers' lock, a copy of the latest write, and receipts.
//!
//! A write is stored here before it begins, so the next writer can complete it after a crash. A
//! *receipt* lists records that are in the log file until their spool has stored that outcome, so
//! that they are not written twice. Neither depends on whether the log file is later rotated or
//! removed.
//!
//! A line that a log call writes directly is in no spool, and so has no receipt.
//!
//! Invariant: only the holder of the lock deletes the redo log, and only if it has no receipt and
//! no pending write. A writer that has written from a spool keeps a receipt until it closes, and a
//! dead one's stays until its spool is delivered.
//!
//! The redo log, and not the spool, holds the write in progress, because any writer must be able to
//! complete a torn line before it appends or rotates. The last batch of a killed process is
//! repeated if the redo log is deleted, or if [`RECEIPTS_MAX`] other processes write to the file
//! before its spool is recovered.
//!
//! # Layout
//!
//! `.redo-NAME` lies beside a log file. `NAME` is the log's name with `.` and `%` percent-encoded,
//! so that a collector's `*.log*` does not match it. Writers hold a POSIX record lock on it. A
//! write stores its lines and then the header, appends to the log file, stores its receipt, and
//! clears the pending flag. A corrupt header means that nothing is pending; another version is an
//! error. An unused receipt is all zeros. The header of a direct write has an empty receipt, which
//! is not stored in the table.
//!
//! ```text
//!      0          4  "LDJ1"
//!      4          4  Checksum of bytes 8 to 127
//!      8          8  1 while the write is pending
//!     16          8  Its offset in the log file
//!     24          8  Leading bytes of the lines that an earlier attempt has written elsewhere
//!     32          8  Index of its receipt
//!     40         16  Length and checksum of the lines, 8 bytes each
//!     56         16  The log file's inode, and its creation time in ns or else its device
//!     72         40  Its receipt
//!    128 1,024 × 64  Receipts: instance (16), first record (8), end record (8), time in ms (8)
//! 65,664         ..  The lines: up to 512 KiB and one more line
//! ```
//!
//! `rotation::copy` has the log's other hidden files, `.gzip-NAME` and `.partial-NAME`. Release
//! 0d75ea9d names the three `.NAME.logdrive`, `.NAME.logdrive-gzip` and `.NAME.logdrive-partial`,
//! with an unencoded name. A log keeps those names while the first one exists.

use std::fs::Metadata;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

use crate::outputs::local::{Companion, Deadline, LOCK_MODE_MAX, RecordId, copy_access};
use crate::primitives::checksum::crc32c;
use crate::primitives::clock;
use crate::primitives::ids::{InstanceId, Moment};
use crate::sys::fs::file_id::FileId;
use crate::sys::fs::file_lock::LockFile;

/// The magic bytes at the start of a redo log file. The last byte is the format version.
const MAGIC: [u8; 4] = *b"LDJ1";
const HEADER_BYTES: usize = 128;
/// The size of one `Receipt` (a range of written records) in the redo log file. It divides the page
/// size, so killing the process cannot leave a partly written entry.
const RECEIPT_BYTES: usize = 64;
const RECEIPT_USED_BYTES: usize = 40;
/// The number of `Receipt` entries (ranges of written records) in a redo log. When all are in use,
/// the least recently updated one is replaced.
const RECEIPTS_MAX: usize = 1024;
const LINES_OFFSET: usize = HEADER_BYTES + RECEIPTS_MAX * RECEIPT_BYTES;
/// How long a check of the descriptor is used, so that a burst of lines needs only one.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// An entry in the redo log which states that a range of one instance's records has been written to
/// the output file. It keeps a retry from writing those records twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Receipt {
    pub(super) instance: InstanceId,
    pub(super) records: Range<u64>,
    /// When records were last added to this range, in milliseconds since the Unix epoch.
    pub(super) time_ms: u64,
}

impl Receipt {
    /// Returns the index and the empty receipt of a write whose records have no numbers. Releases
    /// that store such a receipt put it where it is least likely to replace another.
    pub(super) fn unnumbered() -> (usize, Self) {
        (RECEIPTS_MAX - 1, Self { instance: InstanceId([0; 16]), records: 0..0, time_ms: 0 })
    }

    fn encode(&self) -> [u8; RECEIPT_USED_BYTES] {
        let numbers = [self.records.start, self.records.end, self.time_ms].map(u64::to_le_bytes);
        let mut bytes = [0; RECEIPT_USED_BYTES];
        bytes[..16].copy_from_slice(&self.instance.0);
        bytes[16..].copy_from_slice(numbers.as_flattened());
        bytes
    }

    fn decode(bytes: &[u8]) -> Self {
        let records = number(bytes, 16)..number(bytes, 24);
        Self { instance: InstanceId(array(bytes, 0)), records, time_ms: number(bytes, 32) }
    }
}

/// Describes the latest write to the output file. It is saved in the redo log before the write
/// begins, so that the write can be completed after a crash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Intent {
    pub(super) is_pending: bool,
    /// The identity of the output file that the lines are appended to.
    pub(super) file: FileId,
    /// The position in the output file at which the write starts, in bytes.
    pub(super) offset: u64,
    /// How many bytes at the start of the saved lines to leave out, because an interrupted attempt
    /// has already written them.
    pub(super) skipped: u64,
    /// The range of records that the output file contains once this write completes.
    pub(super) receipt: Receipt,
    /// The entry of the redo log's table in which `receipt` is stored once the write completes.
    pub(super) index: u64,
    /// The length in bytes of the lines to write, of which the redo log holds a copy.
    pub(super) length: u64,
    /// The CRC-32C of the redo log's copy of the lines.
    pub(super) crc: u64,
}

impl Intent {
    fn encode(&self) -> [u8; HEADER_BYTES] {
        let Self { offset, skipped, index, length, crc, .. } = *self;
        let numbers = [u64::from(self.is_pending), offset, skipped, index, length, crc];
        let numbers = numbers.map(u64::to_le_bytes);

        let mut header = [0; HEADER_BYTES];
        header[..4].copy_from_slice(&MAGIC);
        header[8..56].copy_from_slice(numbers.as_flattened());
        header[56..72].copy_from_slice(&self.file.0);
        header[72..][..RECEIPT_USED_BYTES].copy_from_slice(&self.receipt.encode());

        let crc = crc32c(&header[8..]);
        header[4..8].copy_from_slice(&crc.to_le_bytes());
        header
    }

    fn decode(header: &[u8]) -> Option<Self> {
        let [is_pending, offset, skipped, index, length, crc] =
            [8, 16, 24, 32, 40, 48].map(|at| number(header, at));
        let is_valid = header[..4] == MAGIC
            && array(header, 4) == crc32c(&header[8..HEADER_BYTES]).to_le_bytes()
            && index < RECEIPTS_MAX as u64
            && skipped <= length;
        if !is_valid {
            return None;
        }

        let is_pending = is_pending != 0;
        let file = FileId(array(header, 56));
        let receipt = Receipt::decode(&header[72..]);
        Some(Self { is_pending, file, offset, skipped, receipt, index, length, crc })
    }
}

/// The redo log of a log file. This hidden file holds a copy of the latest write and the
/// ranges of records already written, so that a crash neither loses nor duplicates lines.
pub(super) struct RedoLog {
    lock: LockFile,
    /// An in-memory copy of the start of the redo log file: the latest `Intent`, followed by the
    /// table of `Receipt` entries (ranges of written records). It is empty while it is not needed.
    head: Vec<u8>,
    /// The latest `Intent`, as far as this process knows.
    intent: Option<Intent>,
    /// Until when the descriptor counts as checked.
    checked_until: Moment,
    /// The log file's owner, group and mode when they were last copied.
    copied_access: Option<[u32; 3]>,
}

impl RedoLog {
    /// Opens the redo log, and creates it if it is missing. All other methods need its lock.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        LockFile::open(path).map(Self::over)
    }

    /// Like [`RedoLog::open`], but returns `None` instead of waiting for another thread.
    pub(super) fn try_open(path: &Path) -> Option<Self> {
        LockFile::try_open(path).map(Self::over)
    }

    fn over(lock: LockFile) -> Self {
        Self { lock, head: Vec::new(), intent: None, checked_until: Moment(0), copied_access: None }
    }

    /// Waits for the lock, and reads what other writers have changed.
    pub(super) fn lock(&mut self) -> io::Result<()> {
        self.lock.lock()?;
        self.read_changes()
    }

    /// Takes the lock if it is free by the `deadline`. The caller must just have checked another
    /// of its descriptors, and must then read what it needs of other writers' changes.
    pub(super) fn try_lock(&mut self, deadline: Deadline) -> bool {
        deadline.retry(|| self.lock_if_free().then_some(())).is_some()
    }

    fn lock_if_free(&mut self) -> bool {
        let now = Moment(clock::monotonic_nanos());
        if now >= self.checked_until {
            if !self.exists() && !self.reopen() {
                return false;
            }
            self.checked_until = now.after(CHECK_INTERVAL);
        }
        self.lock.try_lock()
    }

    fn reopen(&mut self) -> bool {
        self.head.clear();
        self.intent = None;
        self.copied_access = None;
        self.lock.try_reopen()
    }

    /// Returns whether the lock that was just taken excludes others, given the `Intent` that was
    /// then read. The last writer may have emptied and deleted the file a moment before.
    pub(super) fn is_in_use(&mut self) -> bool {
        let is_in_use = self.intent.is_some() || self.exists();
        if !is_in_use {
            self.checked_until = Moment(0);
        }
        is_in_use
    }

    /// Reads only the latest `Intent`, which is all that a write without a receipt needs.
    pub(super) fn read_intent(&mut self) -> io::Result<()> {
        let mut header = [0; HEADER_BYTES];
        self.lock.file_as_last_checked()?.read_at(&mut header, 0)?;
        check_version(&header)?;
        self.intent = Intent::decode(&header);
        if !self.head.starts_with(&header) {
            // The next `Intent` would make the outdated receipts look current.
            self.head.clear();
        }
        Ok(())
    }

    /// Like [`RedoLog::lock`], but also notices which receipts other writers have erased.
    pub(super) fn lock_and_reload(&mut self) -> io::Result<()> {
        self.lock.lock()?;
        self.read_head()
    }

    /// Returns whether the file is still open and not deleted. This needs no lock.
    pub(super) fn exists(&self) -> bool {
        self.lock.exists()
    }

    /// Reads the latest `Intent` and the receipts, if they have changed.
    pub(super) fn read_changes(&mut self) -> io::Result<()> {
        let file = self.lock.file_as_last_checked()?;
        // Every write changes the header before it changes a receipt. Erasing one does not, but an
        // erased receipt matches no record that anyone will write.
        let mut header = [0; HEADER_BYTES];
        let is_unchanged = file.read_exact_at(&mut header, 0).is_ok()
            && self.head.starts_with(&header)
            && self.intent().is_some_and(|intent| !intent.is_pending);
        if is_unchanged { Ok(()) } else { self.read_head() }
    }

    pub(super) fn read_head(&mut self) -> io::Result<()> {
        let file = self.lock.file_as_last_checked()?;
        // It may be a new file.
        self.copied_access = None;

        self.head.clear();
        self.head.resize(LINES_OFFSET, 0);
        let length = file.metadata()?.len().min(LINES_OFFSET as u64) as usize;
        file.read_exact_at(&mut self.head[..length], 0)?;
        self.intent = Intent::decode(&self.head);
        check_version(&self.head)
    }

    pub(super) fn unlock(&mut self) {
        self.lock.unlock();
    }

    /// Releases the lock after a write that has not waited.
    pub(super) fn unlock_as_last_checked(&mut self) {
        self.lock.unlock_as_last_checked();
    }

    /// Fails if the application has closed the descriptor. Call it after anything that may wait.
    pub(super) fn check(&self) -> io::Result<()> {
        self.lock.file().map(drop)
    }

    /// Gives this redo log the owner and permissions of the output file, because it holds a copy of
    /// that file's lines. `log` is the output file's metadata.
    pub(super) fn copy_access(&mut self, log: &Metadata) -> io::Result<()> {
        let access = Some([log.uid(), log.gid(), log.mode()]);
        if self.copied_access != access {
            copy_access(self.lock.file_as_last_checked()?, self.lock.path(), log, LOCK_MODE_MAX);
            self.copied_access = access;
        }
        Ok(())
    }

    pub(super) fn intent(&self) -> Option<Intent> {
        self.intent.clone()
    }

    /// Returns the lines of a pending write, or `None` if a power loss has corrupted them.
    pub(super) fn lines(&self, intent: &Intent) -> io::Result<Option<Vec<u8>>> {
        let file = self.lock.file_as_last_checked()?;
        if intent.length > file.metadata()?.len().saturating_sub(LINES_OFFSET as u64) {
            return Ok(None);
        }
        let mut lines = vec![0; intent.length as usize];
        file.read_exact_at(&mut lines, LINES_OFFSET as u64)?;
        Ok((u64::from(crc32c(&lines)) == intent.crc).then_some(lines))
    }

    /// Finds the `Receipt` (a range of written records) for a write that starts with the record
    /// `first`. Returns its index in the redo log's table, and the receipt.
    ///
    /// A receipt matches if it contains `first` or ends just before it. If none matches, the result
    /// is an empty range at `first`, with the index of an entry to overwrite. `obsolete` is the end
    /// of a range that is no longer needed. That range's entry is preferred, and otherwise the
    /// oldest entry is chosen.
    pub(super) fn receipt(&self, first: RecordId, obsolete: Option<RecordId>) -> (usize, Receipt) {
        let (instance, number) = first;
        if let Some(last) = self.intent() {
            let index = last.index as usize;
            let receipt = Receipt::decode(&self.head[HEADER_BYTES + index * RECEIPT_BYTES..]);
            // Usually this continues the latest write, which saves the search.
            if receipt.instance == instance && receipt.records.end == number {
                return (index, receipt);
            }
        }

        let table = self.head[HEADER_BYTES..].as_chunks::<RECEIPT_BYTES>().0.iter().enumerate();
        let decode =
            |(index, bytes): (usize, &[u8; RECEIPT_BYTES])| (index, Receipt::decode(bytes));
        let own = table.clone().filter(|(_, bytes)| bytes.starts_with(&instance.0)).map(decode);
        let covering = own.filter(|(_, it)| (it.records.start..=it.records.end).contains(&number));
        if let Some(found) = covering.max_by_key(|(_, it)| it.records.end) {
            return found;
        }

        let rank = |it: &Receipt| (Some((it.instance, it.records.end)) != obsolete, it.time_ms);
        let oldest = table.map(decode).min_by_key(|(_, it)| rank(it));
        let index = oldest.map_or(0, |(index, _)| index);
        (index, Receipt { instance, records: number..number, time_ms: 0 })
    }

    /// Copies the `lines` of the next write into the redo log, and returns an `Intent` that
    /// describes the write. No other write may be pending. `receipt` is the range of written
    /// records to store in table entry `index` once the write completes.
    ///
    /// The caller sets the intent's file and offset and passes it to `save`, which makes the write
    /// pending.
    pub(super) fn stage(&self, lines: &[u8], index: usize, receipt: Receipt) -> io::Result<Intent> {
        self.lock.file_as_last_checked()?.write_all_at(lines, LINES_OFFSET as u64)?;
        Ok(Intent {
            is_pending: true,
            file: FileId::default(),
            offset: 0,
            skipped: 0,
            receipt,
            index: index as u64,
            length: lines.len() as u64,
            crc: crc32c(lines).into(),
        })
    }

    pub(super) fn save(&mut self, intent: &Intent) -> io::Result<()> {
        self.intent = Some(intent.clone());
        self.store(0, &intent.encode())
    }

    /// Completes a write: stores the range of records that is now in the log file, and marks the
    /// write as no longer pending.
    pub(super) fn commit(&mut self, intent: Intent) -> io::Result<()> {
        self.check()?;
        if !intent.receipt.records.is_empty() {
            let offset = HEADER_BYTES + intent.index as usize * RECEIPT_BYTES;
            self.store(offset, &intent.receipt.encode())?;
        }
        self.save(&Intent { is_pending: false, ..intent })
    }

    /// Erases the receipts of `end`'s instance that cover only records before `end`. The spool must
    /// have the outcomes of all those records.
    pub(super) fn erase_receipts(&mut self, end: RecordId) -> io::Result<()> {
        let (instance, number) = end;
        for offset in (HEADER_BYTES..LINES_OFFSET).step_by(RECEIPT_BYTES) {
            let receipt = Receipt::decode(&self.head[offset..]);
            if receipt.instance == instance && receipt.records.end <= number {
                self.store(offset, &[0; RECEIPT_USED_BYTES])?;
            }
        }
        Ok(())
    }

    /// Returns whether a write is pending or a receipt is left.
    pub(super) fn is_needed(&self) -> bool {
        // Without the file of release 0.1, running writers would disagree on the name.
        Companion::has_former_name(self.lock.path())
            || self.is_pending()
            || self.head[HEADER_BYTES..].iter().any(|byte| *byte != 0)
    }

    pub(super) fn is_pending(&self) -> bool {
        self.intent().is_some_and(|intent| intent.is_pending)
    }

    /// Discards the copy of the latest write, unless that is pending.
    pub(super) fn discard_lines(&self) -> io::Result<()> {
        if self.is_pending() {
            return Ok(());
        }
        self.lock.file_as_last_checked()?.set_len(LINES_OFFSET as u64)
    }

    /// Deletes a redo log that is not needed.
    pub(super) fn remove(self) -> io::Result<()> {
        // Writers that have the file open notice the missing header. It also leaves no lines in a
        // file that this process may not delete.
        self.lock.file_as_last_checked()?.set_len(0)?;
        self.lock.remove()
    }

    fn store(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()> {
        if let Some(copy) = self.head.get_mut(offset..offset + bytes.len()) {
            copy.copy_from_slice(bytes);
        }
        self.lock.file_as_last_checked()?.write_all_at(bytes, offset as u64)
    }
}

fn check_version(header: &[u8]) -> io::Result<()> {
    if header[..3] == MAGIC[..3] && header[3] != MAGIC[3] {
        return Err(io::Error::other("a newer version of logdrive has written it"));
    }
    Ok(())
}

fn array<const BYTES: usize>(bytes: &[u8], at: usize) -> [u8; BYTES] {
    bytes[at..].first_chunk().copied().expect("the field lies within its entry")
}

fn number(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(array(bytes, at))
}
