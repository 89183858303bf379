//! The receiver's directory: all partitions, deduplication and syncing.
//!
//! The store holds the directory lock and limits the number of open files. Every call may block on
//! the disk.

use std::collections::HashMap;
use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::batch::Header;
use crate::primitives::clock::Clock;
use crate::primitives::end::End;
use crate::primitives::ids::Moment;
use crate::receiver::clean_stop::{Summaries, Summary};
use crate::receiver::dedupe::{DedupeWindow, ProducerBatch};
use crate::receiver::error::StoreError;
use crate::receiver::options::{Options, Sync};
use crate::receiver::partition::{Partition, RollPolicy, SegmentFailed};
use crate::receiver::{clean_stop, partition, recovery, storage_check};
use crate::storage::segments;
use crate::storage::segments::ends::{EndFiles, EndWriter};
use crate::storage::segments::layout;
use crate::storage::segments::layout::TopicPartition;
use crate::storage::segments::uptime::UptimeWriter;
use crate::sys::fs::file;

/// The minimum interval between checks of free disk space.
const ROOM_INTERVAL: Duration = Duration::from_millis(100);

/// At the topic limit, a new topic replaces an empty one. If none is empty, new topics are refused
/// for this long before the store looks again.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// A validated batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Incoming<'a> {
    /// The whole batch: the 61-byte Kafka batch header, followed by the records.
    pub bytes: &'a [u8],
    pub header: Header,
    /// The number of offsets that the batch occupies.
    pub record_count: u32,
    /// The deduplication key, if the producer is idempotent.
    pub producer: Option<ProducerBatch>,
}

/// The location of an accepted batch, and whether it was a duplicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Appended {
    /// The index that the store or relay uses for the partition, not its Kafka number.
    pub partition: usize,
    /// The offset of the batch's first record. In a relay, the number that `Relay::ingest` gave it.
    pub base_offset: u64,
    pub is_duplicate: bool,
}

/// Why a batch was not stored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AppendError {
    #[error("the limit of {0} topics is reached and none is empty; raise --topics-max")]
    TooManyTopics(usize),
    #[error("the batch is too large to be stored")]
    TooLarge,
    #[error("the relay's next hop takes no records")]
    NextHop,
    #[error("cannot write the batch: {0}")]
    Storage(#[from] io::Error),
}

/// A range of offsets in one partition that were appended, but may not be on disk because a write
/// or sync failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InDoubt {
    pub partition: usize,
    pub offsets: Range<u64>,
}

struct Entry {
    partition: Partition,
    dirty: bool,
    last_used: u64,
}

pub(crate) struct Store {
    root: PathBuf,
    /// The open lock file, which keeps other receivers out of the directory. It is `None` only
    /// while [`Store::reopen`] moves it to the new store.
    lock: Option<File>,
    entries: Vec<Entry>,
    by_topic: HashMap<String, usize>,
    window: DedupeWindow,
    ends: EndWriter,
    /// They are never synced, because the next one of each client says more.
    watermarks: EndWriter,
    uptime: UptimeWriter,
    clock: Clock,
    policy: RollPolicy,
    topics_max: usize,
    /// The earliest time at which to look again for an empty topic that a new one can replace.
    next_search: Moment,
    /// The topic last removed at the topic limit, until [`Store::take_forgotten`] is called.
    forgotten: Option<String>,
    reserve_bytes: u64,
    /// Whether free disk space exceeded `reserve_bytes` at the last check.
    had_room: bool,
    next_room_check: Moment,
    open_files_max: usize,
    open_files: usize,
    uses: u64,
    dirty: Vec<usize>,
    in_doubt: Vec<InDoubt>,
    /// The latest sync error, until [`Store::take_sync_error`] is called.
    sync_error: Option<io::Error>,
}

impl Store {
    /// Creates and locks the directory, and recovers each partition.
    pub(crate) fn open(options: &Options, now: Moment) -> Result<Self, StoreError> {
        let lock = lock_directory(&options.dir)?;
        if options.sync != Sync::None {
            sync_names(&options.dir).map_err(StoreError::io(&options.dir))?;
        }
        Self::read(Some(lock), options, now)
    }

    /// Discards all state and recovers it from the files, because a panic may have corrupted it.
    pub(crate) fn reopen(&mut self, options: &Options, now: Moment) -> Result<(), StoreError> {
        *self = Self::read(self.lock.take(), options, now)?;
        Ok(())
    }

    fn read(lock: Option<File>, options: &Options, now: Moment) -> Result<Self, StoreError> {
        let root = options.dir.clone();
        let mut store = Self {
            lock,
            entries: Vec::new(),
            by_topic: HashMap::new(),
            window: DedupeWindow::new(options.dedupe_producers_max, options.dedupe_batches_max),
            ends: EndWriter::new(EndFiles::ends(&root), options.ends_file_age(), u64::MAX),
            watermarks: EndWriter::new(
                EndFiles::watermarks(&root),
                options.ends_file_age(),
                options.watermark_bytes_max(),
            ),
            uptime: UptimeWriter::new(&root),
            clock: Clock::start(),
            policy: RollPolicy {
                segment_bytes: options.effective_segment_bytes(),
                segment_age: options.effective_segment_age(),
                durable: options.sync != Sync::None,
            },
            topics_max: options.topics_max,
            next_search: now,
            forgotten: None,
            reserve_bytes: options.reserve_bytes,
            had_room: true,
            next_room_check: now,
            open_files_max: options.open_files_max,
            open_files: 0,
            uses: 0,
            dirty: Vec::new(),
            in_doubt: Vec::new(),
            sync_error: None,
            root,
        };

        let mut summaries = clean_stop::read(&store.root);
        for name in layout::partitions(&store.root).map_err(StoreError::io(&store.root))? {
            let summary = summaries.remove(&name.directory_name());
            match store.recover(&name, summary, now) {
                // Only partition 0 is written to. This may be anyone's directory, as `backup-2026`.
                Err(StoreError::Io { error, .. })
                    if name.partition != 0 && error.kind() == io::ErrorKind::PermissionDenied => {}
                recovered => recovered?,
            }
        }
        Ok(store)
    }

    /// Appends a batch to partition 0 of `topic` unless it is a duplicate. `topic` must already be
    /// validated.
    pub(crate) fn append(
        &mut self,
        topic: &str,
        batch: &Incoming<'_>,
        now: Moment,
    ) -> Result<Appended, AppendError> {
        if !self.has_room(now) {
            return Err(storage_check::below_reserve(&self.root, self.reserve_bytes).into());
        }

        let index = self.index_of(topic, now)?;
        if let Some(producer) = &batch.producer
            && let Some(base_offset) = self.window.find(index, producer)
        {
            return Ok(Appended { partition: index, base_offset, is_duplicate: true });
        }

        self.make_room_for_a_file(index);
        let entry = &mut self.entries[index];
        let was_open = entry.partition.is_open();
        let appended = entry.partition.append(batch.bytes, batch.record_count, &self.policy, now);
        self.open_files =
            self.open_files + usize::from(entry.partition.is_open()) - usize::from(was_open);
        let base_offset = appended.map_err(|failed| self.record_failure(index, failed))?;

        self.mark_dirty(index);
        if let Some(producer) = &batch.producer {
            self.window.insert(index, producer, base_offset);
        }
        Ok(Appended { partition: index, base_offset, is_duplicate: false })
    }

    /// Appends the ends of instances. The next sync includes them, but no response waits for it:
    /// an end that a power failure takes is merely unknown.
    pub(crate) fn append_ends(&mut self, ends: &[End], now: Moment) -> io::Result<()> {
        if !self.has_room(now) {
            return Err(storage_check::below_reserve(&self.root, self.reserve_bytes));
        }

        let now_ms = self.clock.wall_nanos() / 1_000_000;
        for end in ends {
            let writer = if end.is_watermark() { &mut self.watermarks } else { &mut self.ends };
            writer.append(end, now_ms)?;
        }
        Ok(())
    }

    /// Notes that the receiver is able to store.
    pub(crate) fn note_uptime(&mut self) {
        let _counts_as_downtime = self.uptime.poll(self.clock.wall_ms());
    }

    /// Starts a new segment in the partition in `dir`, so that retention can delete the current
    /// one.
    pub(crate) fn start_new_segment(&mut self, dir: &Path) -> io::Result<()> {
        let found = self.entries.iter().position(|entry| entry.partition.dir() == dir);
        let Some(index) = found else { return Ok(()) };

        let partition = &mut self.entries[index].partition;
        let was_open = partition.is_open();
        let rolled = partition.start_new_segment(&self.policy);
        self.open_files -= usize::from(was_open && !partition.is_open());
        rolled.map_err(|failed| self.record_failure(index, failed))
    }

    /// Syncs all appended batches. Returns the offsets that failed to become durable since the last
    /// call. They are removed from the deduplication window, so that a retry is stored again.
    pub(crate) fn sync(&mut self) -> Vec<InDoubt> {
        for index in std::mem::take(&mut self.dirty) {
            let entry = &mut self.entries[index];
            entry.dirty = false;
            let was_open = entry.partition.is_open();
            let synced = entry.partition.sync();
            self.open_files -= usize::from(was_open && !entry.partition.is_open());
            if let Err(failed) = synced {
                self.sync_error = Some(self.record_failure(index, failed));
            }
        }

        if let Err(error) = self.ends.sync() {
            self.sync_error = Some(error);
        }
        std::mem::take(&mut self.in_doubt)
    }

    /// Saves a summary of each active segment that is synced, so that the next start need not scan
    /// it, and releases the directory.
    pub(crate) fn close(mut self) -> io::Result<()> {
        let _counts_as_downtime = self.uptime.write(self.clock.wall_ms());

        let mut by_index = Vec::from_iter(self.entries.iter().map(|it| it.partition.summary()));
        self.window.visit(|index, batch, offset| {
            if let Some(summary) = &mut by_index[index] {
                summary.add(batch, offset);
            }
        });

        let mut summaries = Summaries::new();
        for (entry, summary) in self.entries.iter().zip(by_index) {
            if let Some(summary) = summary
                && let Some(name) = entry.partition.dir().file_name()
            {
                summaries.insert(name.to_string_lossy().into_owned(), summary);
            }
        }
        clean_stop::write(&self.root, &summaries)
    }

    /// Returns the latest sync error since the last call.
    pub(crate) fn take_sync_error(&mut self) -> Option<io::Error> {
        self.sync_error.take()
    }

    /// The empty topic that the last append removed to make room for a new one.
    pub(crate) fn take_forgotten(&mut self) -> Option<String> {
        self.forgotten.take()
    }

    /// The topics that have a partition 0.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &str> {
        self.by_topic.keys().map(String::as_str)
    }

    /// Returns the directory of partition 0 of `topic` and its readable end offset, or `None` for
    /// an unknown topic.
    pub(crate) fn files_of(&self, topic: &str) -> Option<(&Path, u64)> {
        let partition = &self.entries[*self.by_topic.get(topic)?].partition;
        Some((partition.dir(), partition.readable_end(&self.policy)))
    }

    /// Whether [`Store::sync`] has anything to do or to report.
    pub(crate) fn needs_sync(&self) -> bool {
        !self.dirty.is_empty() || !self.in_doubt.is_empty() || self.ends.needs_sync()
    }

    /// Returns whether free disk space exceeds `reserve_bytes`. Returns true if it is unknown.
    fn has_room(&mut self, now: Moment) -> bool {
        if self.reserve_bytes > 0 && now >= self.next_room_check {
            self.had_room = storage_check::check_reserve(&self.root, self.reserve_bytes).is_ok();
            self.next_room_check = now.after(ROOM_INTERVAL);
        }
        self.had_room
    }

    fn recover(
        &mut self,
        name: &TopicPartition,
        summary: Option<Summary>,
        now: Moment,
    ) -> Result<(), StoreError> {
        let index = self.entries.len();
        let dir = self.root.join(name.directory_name());
        let partition = recovery::recover(&dir, summary, now, |producer, base_offset| {
            self.window.insert(index, &producer, base_offset);
        })?;

        self.entries.push(Entry { partition, dirty: false, last_used: 0 });
        if name.partition == 0 {
            self.by_topic.insert(name.topic.clone(), index);
        }
        Ok(())
    }

    fn index_of(&mut self, topic: &str, now: Moment) -> Result<usize, AppendError> {
        if let Some(index) = self.by_topic.get(topic) {
            return Ok(*index);
        }

        let name = TopicPartition { topic: topic.to_owned(), partition: 0 };
        let dir = self.root.join(name.directory_name());
        let entry = Entry { partition: Partition::new(dir, 0), dirty: false, last_used: self.uses };
        let index = if self.by_topic.len() < self.topics_max {
            partition::create_directory(entry.partition.dir(), &self.policy)?;
            self.entries.push(entry);
            self.entries.len() - 1
        } else {
            let index = self.forget_empty_topic(now)?;
            // Its first append creates the directory.
            self.entries[index] = entry;
            index
        };
        self.by_topic.insert(name.topic, index);
        Ok(index)
    }

    /// Makes room for a new topic by removing the least recently used one that has no records.
    /// Returns its index in `entries` for reuse.
    ///
    /// This is done only at the topic limit, because the removed topic restarts at offset 0 if it
    /// returns, which invalidates the offsets that consumers have saved.
    fn forget_empty_topic(&mut self, now: Moment) -> Result<usize, AppendError> {
        let full = AppendError::TooManyTopics(self.topics_max);
        if now < self.next_search {
            return Err(full);
        }

        let mut candidates: Vec<(&String, usize)> =
            self.by_topic.iter().map(|(topic, index)| (topic, *index)).collect();
        candidates.retain(|(_, index)| self.entries[*index].partition.may_be_empty());
        candidates.sort_by_key(|(_, index)| self.entries[*index].last_used);

        let mut removed = None;
        for (topic, index) in candidates {
            if self.entries[index].partition.remove_if_empty() {
                removed = Some((topic.clone(), index));
                break;
            }
        }
        let Some((topic, index)) = removed else {
            self.next_search = now.after(SEARCH_INTERVAL);
            return Err(full);
        };

        self.by_topic.remove(&topic);
        self.forgotten = Some(topic);
        self.open_files -= usize::from(self.entries[index].partition.is_open());
        self.dirty.retain(|dirty| *dirty != index);
        self.window.forget_from(index, 0);
        Ok(index)
    }

    /// Marks the partition at `index` as used. If opening its segment file would exceed
    /// `open_files_max`, closes the file of the least recently used partition.
    fn make_room_for_a_file(&mut self, index: usize) {
        self.uses += 1;
        self.entries[index].last_used = self.uses;
        if self.entries[index].partition.is_open() || self.open_files < self.open_files_max {
            return;
        }

        let open = self.entries.iter().enumerate().filter(|(_, entry)| entry.partition.is_open());
        let Some((oldest, _)) = open.min_by_key(|(_, entry)| entry.last_used) else { return };
        let closed = self.entries[oldest].partition.close_file(&self.policy);
        self.open_files -= 1;
        if let Err(failed) = closed {
            self.sync_error = Some(self.record_failure(oldest, failed));
        }
    }

    fn mark_dirty(&mut self, index: usize) {
        let entry = &mut self.entries[index];
        if !entry.dirty {
            entry.dirty = true;
            self.dirty.push(index);
        }
    }

    fn record_failure(&mut self, index: usize, failed: SegmentFailed) -> io::Error {
        if let Some(offsets) = failed.in_doubt
            && self.policy.durable
        {
            self.window.forget_from(index, offsets.start);
            self.in_doubt.push(InDoubt { partition: index, offsets });
        }
        failed.error
    }

    #[cfg(test)]
    pub(crate) fn open_files(&self) -> usize {
        let open = self.entries.iter().filter(|entry| entry.partition.is_open()).count();
        assert_eq!(open, self.open_files);
        open
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        // Unlock explicitly, because a forked child would otherwise hold the lock until it calls
        // exec. If this fails, closing the file is the fallback.
        let _unlocked = self.lock.as_ref().map(File::unlock);
    }
}

/// Makes the path of `root` and the names of its partitions durable. This receiver may just have
/// created the former, and an earlier one may have left the latter unsynced.
fn sync_names(root: &Path) -> io::Result<()> {
    let root = root.canonicalize()?;
    file::sync_directory(&root)?;
    file::sync_parents(&root)
}

/// Creates the directory if necessary and locks it exclusively.
///
/// `flock` also excludes a second receiver in the same process, and is released when the process
/// dies.
fn lock_directory(root: &Path) -> Result<File, StoreError> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(root);
    let created = created.map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => io::ErrorKind::NotADirectory.into(),
        _ => error,
    });
    created.map_err(StoreError::io(root))?;

    let mode = std::fs::metadata(root).map_err(StoreError::io(root))?.permissions().mode();
    if mode & 0o002 != 0 {
        return Err(StoreError::WorldWritable(root.to_owned()));
    }

    let path = root.join(layout::LOCK_FILE);
    let lock = segments::open_private(&path, OpenOptions::new().write(true).create(true))
        .map_err(StoreError::io(&path))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(StoreError::InUse(root.to_owned())),
        Err(TryLockError::Error(error)) => Err(StoreError::Io { path, error }),
    }
}
