//! One partition's directory of segments, its next offset and segment rolling.
//!
//! Offsets only increase, and no offset is used twice in a file. After an I/O error the segment is
//! abandoned and its unsynced offsets are reported to the caller.

use std::fs::DirBuilder;
use std::io;
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::batch;
use crate::batch::HEADER_BYTES;
use crate::primitives::ids::Moment;
use crate::receiver::clean_stop::Summary;
use crate::storage::segments::{Segment, layout};

/// When to start a new segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RollPolicy {
    pub segment_bytes: u64,
    pub segment_age: Duration,
    /// Whether acknowledgements wait for syncs. If so, a segment is synced before it is closed.
    pub durable: bool,
}

/// A failed write or sync of a segment. `in_doubt` holds the offsets that were appended since the
/// last successful sync, which may not be on disk.
#[derive(Debug)]
pub(crate) struct SegmentFailed {
    pub error: io::Error,
    pub in_doubt: Option<Range<u64>>,
}

/// A partition that is being appended to.
pub(crate) struct Partition {
    dir: PathBuf,
    next_offset: u64,
    active: Option<Segment>,
    /// When the active segment got its first batch, or was opened with batches in it.
    active_since: Moment,
    /// Whether a file was created whose directory entry is not durable yet.
    dir_unsynced: bool,
}

impl Partition {
    /// Returns a partition that starts a new segment at `next_offset` on its first append.
    pub(crate) fn new(dir: PathBuf, next_offset: u64) -> Self {
        Self { dir, next_offset, active: None, active_since: Moment(0), dir_unsynced: true }
    }

    /// Like [`Partition::new`], but appends to `segment` until it is full.
    pub(crate) fn in_segment(
        dir: PathBuf,
        next_offset: u64,
        segment: Segment,
        now: Moment,
    ) -> Self {
        Self { active: Some(segment), active_since: now, ..Self::new(dir, next_offset) }
    }

    /// Appends a batch of `record_count` records and returns the offset of its first.
    pub(crate) fn append(
        &mut self,
        batch: &[u8],
        record_count: u32,
        policy: &RollPolicy,
        now: Moment,
    ) -> Result<u64, SegmentFailed> {
        if self.is_full(batch.len() as u64, policy, now) {
            self.roll(policy)?;
        }

        let base_offset = self.next_offset;
        let records = base_offset..base_offset + u64::from(record_count);
        if self.may_be_empty() {
            self.active_since = now;
        }
        if self.active.is_none() {
            let created = self.create_segment(base_offset, policy);
            self.active = Some(created.map_err(|error| self.could_not_create(error))?);
            self.dir_unsynced = true;
        }

        let (header, body) = batch
            .split_first_chunk::<HEADER_BYTES>()
            .expect("only validated batches, which have a header, are stored");
        let mut header = *header;
        batch::set_leader_epoch(&mut header, 0);

        let active = self.active.as_mut().expect("created above");
        if let Err(error) = active.append(header, body, records.clone()) {
            return Err(self.fail(error));
        }

        if let Ok(header) = batch::Header::decode(&header) {
            active.mark_if_ahead(header.max_timestamp);
        }
        self.next_offset = records.end;
        Ok(base_offset)
    }

    /// Closes the active segment and creates an empty one, unless it is already empty. The new file
    /// is named after the next offset, which thus survives the deletion of all older segments.
    pub(crate) fn start_new_segment(&mut self, policy: &RollPolicy) -> Result<(), SegmentFailed> {
        // After a failed write there is no active segment, but the newest file holds records.
        if self.active.as_ref().is_some_and(|active| active.bytes() == 0) {
            return Ok(());
        }

        self.roll(policy)?;
        let created = self.create_segment(self.next_offset, policy);
        let mut segment = created.map_err(|error| self.could_not_create(error))?;
        segment.close();
        self.active = Some(segment);
        self.dir_unsynced = true;
        Ok(())
    }

    /// Makes all that was appended durable: data, and the directory entry of a new file.
    pub(crate) fn sync(&mut self) -> Result<(), SegmentFailed> {
        if let Some(active) = &mut self.active {
            let mut synced = active.sync_bytes();
            if synced.is_ok() && self.dir_unsynced {
                synced = sync_directory(&self.dir);
            }
            if let Err(error) = synced {
                active.mark_in_doubt();
                return Err(self.fail(error));
            }
            active.mark_synced();
        }
        self.dir_unsynced = false;
        Ok(())
    }

    /// Closes the active segment's file, after a sync if the policy requires one.
    pub(crate) fn close_file(&mut self, policy: &RollPolicy) -> Result<(), SegmentFailed> {
        if policy.durable {
            self.sync()?;
        }
        if let Some(active) = &mut self.active {
            active.close();
        }
        Ok(())
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns a summary of the active segment, if the next start can rely on one.
    pub(crate) fn summary(&self) -> Option<Summary> {
        Summary::of(self.active.as_ref()?, self.next_offset)
    }

    /// Returns the offset after the last acknowledged record. Consumers must not read beyond it.
    pub(crate) fn readable_end(&self, policy: &RollPolicy) -> u64 {
        match self.active.as_ref().and_then(Segment::unsynced) {
            Some(unsynced) if policy.durable => unsynced.start,
            Some(_) | None => self.next_offset,
        }
    }

    /// Returns whether the active segment is empty or absent. This is a quick check without disk
    /// access, so older segments may still hold records.
    pub(crate) fn may_be_empty(&self) -> bool {
        self.active.as_ref().is_none_or(|active| active.bytes() == 0)
    }

    /// Removes the directory if it holds at most one segment, which is empty. Returns whether the
    /// partition is gone. A symbolic link stays, because it configures where the topic is stored.
    pub(crate) fn remove_if_empty(&self) -> bool {
        let remove = || -> io::Result<bool> {
            if !std::fs::symlink_metadata(&self.dir)?.is_dir() {
                return Ok(false);
            }

            let entries = std::fs::read_dir(&self.dir)?.take(2).collect::<io::Result<Vec<_>>>()?;
            if let [only] = entries.as_slice()
                && only.file_name().to_str().and_then(layout::parse_segment_name).is_some()
                && only.metadata()?.len() == 0
            {
                std::fs::remove_file(only.path())?;
                // Without its segment the partition is gone, even if the directory stays.
                let _stays_empty = std::fs::remove_dir(&self.dir);
                return Ok(true);
            }
            std::fs::remove_dir(&self.dir).map(|()| true)
        };

        remove().unwrap_or_else(|_| {
            matches!(self.dir.try_exists(), Ok(false)) && !self.dir.is_symlink()
        })
    }

    pub(crate) fn is_open(&self) -> bool {
        self.active.as_ref().is_some_and(Segment::is_open)
    }

    fn is_full(&self, batch_bytes: u64, policy: &RollPolicy, now: Moment) -> bool {
        let Some(active) = &self.active else { return false };
        let is_too_large = active.bytes() + batch_bytes > policy.segment_bytes;
        let is_too_old = now.since(self.active_since) >= policy.segment_age;
        active.bytes() > 0 && (is_too_large || is_too_old)
    }

    fn roll(&mut self, policy: &RollPolicy) -> Result<(), SegmentFailed> {
        if policy.durable {
            self.sync()?;
        }
        self.active = None;
        Ok(())
    }

    /// Stops using the active segment after an I/O error, so that the next append starts a new one.
    /// Returns the error with the offsets that were not yet synced.
    fn fail(&mut self, error: io::Error) -> SegmentFailed {
        let Some(failed) = self.active.take() else {
            return SegmentFailed { error, in_doubt: None };
        };

        let in_doubt = failed.unsynced();
        let base_offset = failed.base_offset();
        // A file that may still exist keeps its name, so the next segment needs another offset.
        if !failed.abandon() && base_offset == self.next_offset {
            self.next_offset += 1;
        }
        SegmentFailed { error, in_doubt }
    }

    fn create_segment(&self, base_offset: u64, policy: &RollPolicy) -> io::Result<Segment> {
        match Segment::create(&self.dir, base_offset) {
            // The topic has replaced an empty one, or its directory was deleted by hand.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                create_directory(&self.dir, policy)?;
                Segment::create(&self.dir, base_offset)
            }
            created => created,
        }
    }

    fn could_not_create(&mut self, error: io::Error) -> SegmentFailed {
        if error.kind() == io::ErrorKind::AlreadyExists {
            self.next_offset += 1;
        }
        SegmentFailed { error, in_doubt: None }
    }
}

/// Creates a partition's directory if it does not exist.
pub(crate) fn create_directory(dir: &Path, policy: &RollPolicy) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(dir) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        // An earlier attempt may have created it and failed to sync, so sync again.
        Ok(()) | Err(_) => {}
    }
    match dir.parent() {
        Some(root) if policy.durable => sync_directory(root),
        Some(_) | None => Ok(()),
    }
}

/// Makes the entries of a directory durable.
pub(crate) fn sync_directory(dir: &Path) -> io::Result<()> {
    std::fs::File::open(dir)?.sync_all()
}
