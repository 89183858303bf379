//! All partitions of a receiver: where a batch goes, what is a repeat, what is durable.
//!
//! Owns the directory (by its lock), the partitions, the window of repeats and the bound on open
//! files. Must not know sockets or the protocol. Blocking: every call may wait for the disk.

use std::collections::HashMap;
use std::fs::DirBuilder;
use std::fs::File;
use std::fs::OpenOptions;
use std::fs::TryLockError;
use std::io;
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::path::PathBuf;
use std::time::Duration;

use crate::batch::Header;
use crate::common::ids::Moment;
use crate::log_files;
use crate::log_files::layout;
use crate::log_files::layout::TopicPartition;
use crate::receiver::dedupe::DedupeWindow;
use crate::receiver::dedupe::ProducerBatch;
use crate::receiver::options::Options;
use crate::receiver::options::Sync;
use crate::receiver::partition;
use crate::receiver::partition::Partition;
use crate::receiver::partition::RollPolicy;
use crate::receiver::partition::SegmentFailed;
use crate::receiver::recovery;
use crate::sys::file::FileSystem;

/// How often it is looked how much of the disk is free.
const ROOM_INTERVAL: Duration = Duration::from_millis(100);

/// After a search has found no empty topic, new topics are refused without another for this long.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// Why a receiver's directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another receiver writes there.
    #[error("{0} is in use by another receiver: give each its own directory")]
    InUse(PathBuf),
    /// Anybody could plant files there.
    #[error("{0} is writable by everyone: chmod o-w it, or use another directory")]
    WorldWritable(PathBuf),
    /// The operating system refused something.
    #[error("{path}: {error}")]
    Io {
        /// What was being opened, read or written.
        path: PathBuf,
        /// What it said.
        #[source]
        error: io::Error,
    },
}

impl StoreError {
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self + '_ {
        move |error| Self::Io { path: path.to_owned(), error }
    }
}

/// A validated batch as the store sees it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Incoming<'a> {
    /// Header and body, 61 bytes or more.
    pub bytes: &'a [u8],
    /// The header, checked.
    pub header: Header,
    /// Offsets it takes up.
    pub record_count: u32,
    /// What its producer calls it, where that is idempotent.
    pub producer: Option<ProducerBatch>,
}

/// Where a batch is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    pub partition: usize,
    pub base_offset: u64,
    pub repeat: bool,
}

/// Why a batch was not stored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AppendError {
    #[error("the limit of {0} topics is reached and none is empty; raise --topics-max")]
    TooManyTopics(usize),
    #[error("the batch is too large to be stored")]
    TooLarge,
    #[error("cannot write the batch: {0}")]
    Storage(#[from] io::Error),
}

/// Offsets that were appended but did not become durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InDoubt {
    pub partition: usize,
    pub offsets: Range<u64>,
}

struct Slot {
    partition: Partition,
    dirty: bool,
    last_used: u64,
}

/// The store of one receiver.
pub(crate) struct Store {
    root: PathBuf,
    /// None only while it is on its way to the next one, see [`Store::read_again`].
    lock: Option<File>,
    slots: Vec<Slot>,
    by_topic: HashMap<String, usize>,
    window: DedupeWindow,
    policy: RollPolicy,
    topics_max: usize,
    /// The earliest time of the next search for an empty topic.
    next_search: Moment,
    /// The topic that made room for another, until it is taken.
    forgotten: Option<String>,
    reserve_bytes: u64,
    /// Whether there is room beyond that, and when it is looked at again.
    room: (bool, Moment),
    open_files_max: usize,
    open_files: usize,
    uses: u64,
    dirty: Vec<usize>,
    in_doubt: Vec<InDoubt>,
    /// Why a sync failed last, until somebody asks.
    sync_error: Option<io::Error>,
}

impl Store {
    /// Takes the directory, creating it if need be, cuts torn tails and finds each partition's end.
    pub(crate) fn open(options: &Options, now: Moment) -> Result<Self, StoreError> {
        let lock = take_directory(&options.dir)?;
        Self::read(Some(lock), options, now)
    }

    /// Forgets everything and finds it again in the files, after a panic left nobody knows what.
    pub(crate) fn read_again(&mut self, options: &Options, now: Moment) -> Result<(), StoreError> {
        *self = Self::read(self.lock.take(), options, now)?;
        Ok(())
    }

    fn read(lock: Option<File>, options: &Options, now: Moment) -> Result<Self, StoreError> {
        let root = options.dir.clone();
        let mut store = Self {
            lock,
            slots: Vec::new(),
            by_topic: HashMap::new(),
            window: DedupeWindow::new(options.dedupe_producers_max, options.dedupe_batches_max),
            policy: RollPolicy {
                segment_bytes: options.effective_segment_bytes(),
                segment_age: options.effective_segment_age(),
                durable: options.sync != Sync::None,
            },
            topics_max: options.topics_max,
            next_search: now,
            forgotten: None,
            reserve_bytes: options.reserve_bytes,
            room: (true, now),
            open_files_max: options.open_files_max,
            open_files: 0,
            uses: 0,
            dirty: Vec::new(),
            in_doubt: Vec::new(),
            sync_error: None,
            root,
        };
        for name in layout::partitions(&store.root).map_err(StoreError::io(&store.root))? {
            store.recover(&name, now)?;
        }
        Ok(store)
    }

    /// Appends a batch to partition 0 of `topic`, a checked name; or finds that it is a repeat.
    pub(crate) fn append(
        &mut self,
        topic: &str,
        batch: &Incoming<'_>,
        now: Moment,
    ) -> Result<Placed, AppendError> {
        if !self.has_room(now) {
            let (dir, reserve) = (self.root.display(), self.reserve_bytes);
            let text = format!(
                "{dir} has less free space than the reserve of {reserve} bytes; delete data or \
                 lower --reserve"
            );
            return Err(io::Error::other(text).into());
        }
        let index = self.slot_of(topic, now)?;
        if let Some(producer) = &batch.producer
            && let Some(base_offset) = self.window.find(index, producer)
        {
            return Ok(Placed { partition: index, base_offset, repeat: true });
        }
        self.make_room_for_a_file(index);
        let slot = &mut self.slots[index];
        let was_open = slot.partition.is_open();
        let appended = slot.partition.append(batch.bytes, batch.record_count, &self.policy, now);
        self.open_files =
            self.open_files + usize::from(slot.partition.is_open()) - usize::from(was_open);
        let base_offset = appended.map_err(|failed| self.note_failure(index, failed))?;
        self.mark_dirty(index);
        if let Some(producer) = &batch.producer {
            self.window.insert(index, producer, base_offset);
        }
        Ok(Placed { partition: index, base_offset, repeat: false })
    }

    /// Goes on in another file of the partition in `dir`, so that its last one can be deleted.
    pub(crate) fn renew(&mut self, dir: &Path) -> io::Result<()> {
        let found = self.slots.iter().position(|slot| slot.partition.dir() == dir);
        let Some(index) = found else { return Ok(()) };
        let partition = &mut self.slots[index].partition;
        let was_open = partition.is_open();
        let renewed = partition.renew(&self.policy);
        self.open_files -= usize::from(was_open && !partition.is_open());
        renewed.map_err(|failed| self.note_failure(index, failed))
    }

    /// Makes everything appended so far durable. What could not be made so since the last call is
    /// returned, and forgotten by the window of repeats, so that a retry is stored anew.
    pub(crate) fn sync(&mut self) -> Vec<InDoubt> {
        for index in std::mem::take(&mut self.dirty) {
            let slot = &mut self.slots[index];
            slot.dirty = false;
            let was_open = slot.partition.is_open();
            let synced = slot.partition.sync();
            self.open_files -= usize::from(was_open && !slot.partition.is_open());
            if let Err(failed) = synced {
                self.sync_error = Some(self.note_failure(index, failed));
            }
        }
        std::mem::take(&mut self.in_doubt)
    }

    /// Why a sync failed since the last call, if one did.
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

    /// Where the files of partition 0 of `topic` are, and where what may be read ends. None where
    /// nothing was ever stored.
    pub(crate) fn files_of(&self, topic: &str) -> Option<(&Path, u64)> {
        let partition = &self.slots[*self.by_topic.get(topic)?].partition;
        Some((partition.dir(), partition.readable_end(&self.policy)))
    }

    /// Whether [`Store::sync`] has anything to do or to report.
    pub(crate) fn needs_sync(&self) -> bool {
        !self.dirty.is_empty() || !self.in_doubt.is_empty()
    }

    /// Whether more is free on the disk than is to stay free. A disk that does not say has room.
    fn has_room(&mut self, now: Moment) -> bool {
        if self.reserve_bytes > 0 && now >= self.room.1 {
            let free = FileSystem::of(&self.root).map_or(u64::MAX, |system| system.free_bytes);
            self.room = (free > self.reserve_bytes, now.after(ROOM_INTERVAL));
        }
        self.room.0
    }

    fn recover(&mut self, name: &TopicPartition, now: Moment) -> Result<(), StoreError> {
        let index = self.slots.len();
        let dir = self.root.join(name.directory_name());
        let partition = recovery::recover(&dir, now, |producer, base_offset| {
            self.window.insert(index, &producer, base_offset);
        })?;
        self.slots.push(Slot { partition, dirty: false, last_used: 0 });
        if name.partition == 0 {
            self.by_topic.insert(name.topic.clone(), index);
        }
        Ok(())
    }

    fn slot_of(&mut self, topic: &str, now: Moment) -> Result<usize, AppendError> {
        if let Some(index) = self.by_topic.get(topic) {
            return Ok(*index);
        }
        let name = TopicPartition { topic: topic.to_owned(), partition: 0 };
        let dir = self.root.join(name.directory_name());
        let slot = Slot { partition: Partition::new(dir, 0), dirty: false, last_used: self.uses };
        let index = if self.by_topic.len() < self.topics_max {
            partition::create_directory(slot.partition.dir(), &self.policy)?;
            self.slots.push(slot);
            self.slots.len() - 1
        } else {
            let index = self.forget_empty_topic(now)?;
            // Its first append creates the directory.
            self.slots[index] = slot;
            index
        };
        self.by_topic.insert(name.topic, index);
        Ok(index)
    }

    /// Removes the longest unused topic that has no records, and returns its slot.
    ///
    /// This happens only at the limit, because it resets the offsets that consumers have stored.
    fn forget_empty_topic(&mut self, now: Moment) -> Result<usize, AppendError> {
        let full = AppendError::TooManyTopics(self.topics_max);
        if now < self.next_search {
            return Err(full);
        }
        let mut candidates: Vec<(&String, usize)> =
            self.by_topic.iter().map(|(topic, index)| (topic, *index)).collect();
        candidates.retain(|(_, index)| self.slots[*index].partition.may_be_empty());
        candidates.sort_by_key(|(_, index)| self.slots[*index].last_used);
        let removed = |(_, index): &(_, usize)| self.slots[*index].partition.remove_if_empty();
        let Some((topic, index)) = candidates.into_iter().find(removed) else {
            self.next_search = now.after(SEARCH_INTERVAL);
            return Err(full);
        };
        let topic = topic.clone();
        self.by_topic.remove(&topic);
        self.forgotten = Some(topic);
        self.open_files -= usize::from(self.slots[index].partition.is_open());
        self.dirty.retain(|dirty| *dirty != index);
        self.window.forget_from(index, 0);
        Ok(index)
    }

    /// Closes the longest unused file if `index` needs one more than is allowed.
    fn make_room_for_a_file(&mut self, index: usize) {
        self.uses += 1;
        self.slots[index].last_used = self.uses;
        if self.slots[index].partition.is_open() || self.open_files < self.open_files_max {
            return;
        }
        let open = self.slots.iter().enumerate().filter(|(_, slot)| slot.partition.is_open());
        let Some((oldest, _)) = open.min_by_key(|(_, slot)| slot.last_used) else { return };
        let closed = self.slots[oldest].partition.close_file(&self.policy);
        self.open_files -= 1;
        if let Err(failed) = closed {
            self.sync_error = Some(self.note_failure(oldest, failed));
        }
    }

    fn mark_dirty(&mut self, index: usize) {
        let slot = &mut self.slots[index];
        if !slot.dirty {
            slot.dirty = true;
            self.dirty.push(index);
        }
    }

    fn note_failure(&mut self, index: usize, failed: SegmentFailed) -> io::Error {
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
        let open = self.slots.iter().filter(|slot| slot.partition.is_open()).count();
        assert_eq!(open, self.open_files);
        open
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        // Closing alone would leave the lock to a child that was forked meanwhile, until it calls
        // exec. If this fails, closing is what is left.
        let _unlocked = self.lock.as_ref().map(File::unlock);
    }
}

/// Creates the directory if need be and locks it for this receiver alone.
///
/// The lock is `flock`: it excludes a second receiver of the same process too, and dies with us.
fn take_directory(root: &Path) -> Result<File, StoreError> {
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
    let lock = log_files::open_private(&path, OpenOptions::new().write(true).create(true))
        .map_err(StoreError::io(&path))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(StoreError::InUse(root.to_owned())),
        Err(TryLockError::Error(error)) => Err(StoreError::Io { path, error }),
    }
}
