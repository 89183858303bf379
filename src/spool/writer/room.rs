//! Allocating segments: released ones first, then new files within the quota, or memory while the
//! disk is failing.

use std::fmt::Display;
use std::io;
use std::time::Duration;

use crate::common::ids::Moment;
use crate::spool::disk::Directory;
use crate::spool::format::DATA_START;
use crate::spool::segment::FreeSegment;
use crate::spool::types::CommitError;
use crate::spool::types::Headroom;
use crate::spool::writer::Writer;
use crate::spool::writer::demand::FIRST_SEGMENT_BYTES;

/// The backoff for retrying the disk, short enough to leave memory mode within ten seconds of its
/// recovery.
pub(crate) const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);

impl Writer {
    /// Length of the next segment, unless a group needs more.
    pub(super) fn usual_bytes(&self) -> u64 {
        let backlog_bytes = self.shared.used_bytes().saturating_sub(self.unused_bytes());
        self.demand.segment_bytes(backlog_bytes).min(self.options.segment_bytes)
    }

    /// Bytes of the segments that are ready for use. Only full-sized ones are recycled.
    pub(super) fn unused_bytes(&self) -> u64 {
        let spare_bytes = self.spare.as_ref().map_or(0, FreeSegment::segment_bytes);
        spare_bytes + self.shared.free_count() as u64 * self.options.segment_bytes
    }

    /// Allocates a full-sized spare segment. Blocks on the disk.
    ///
    /// # Errors
    ///
    /// As [`Writer::commit`].
    pub fn reserve(&mut self) -> Result<(), CommitError> {
        self.spare = Some(self.next_segment(self.options.segment_bytes as usize - DATA_START)?);
        Ok(())
    }

    /// Returns a free segment with room for `group_bytes`.
    pub(super) fn next_segment(&mut self, group_bytes: usize) -> Result<FreeSegment, CommitError> {
        let needed = (DATA_START + group_bytes).next_multiple_of(DATA_START) as u64;
        if let Some(spare) = self.spare.take_if(|spare| spare.segment_bytes() >= needed) {
            return Ok(spare);
        }
        // Segments that are too small still count towards the quota. A file that cannot be removed
        // stays counted, and recovery removes it.
        if needed > self.options.segment_bytes {
            let _kept = self.discard_free();
        } else if let Some(spare) = self.spare.take() {
            let _kept = self.discard(spare);
        }
        let usual = self.usual_bytes().max(needed.next_power_of_two());
        let usual = if self.options.is_trimmed { 0 } else { usual.min(self.options.segment_bytes) };
        self.free_segment(self.within_quota(usual.max(needed), needed))
    }

    /// Shortens a segment to what the quota leaves, which is rarely a multiple of the full size,
    /// provided that it still has `needed_bytes`.
    pub(super) fn within_quota(&self, bytes: u64, needed_bytes: u64) -> u64 {
        let rest = self.allowed_bytes(bytes).saturating_sub(self.shared.used_bytes());
        let rest = rest / FIRST_SEGMENT_BYTES * FIRST_SEGMENT_BYTES;
        if rest >= needed_bytes.max(FIRST_SEGMENT_BYTES) { bytes.min(rest) } else { bytes }
    }

    /// Removes the files of all free segments. After an error, recovery removes the rest.
    pub fn discard_free(&mut self) -> io::Result<()> {
        while let Some(free) = self.spare.take().or_else(|| self.shared.take_free()) {
            self.discard(free)?;
        }
        Ok(())
    }

    pub(super) fn discard(&self, free: FreeSegment) -> io::Result<()> {
        let (is_memory, bytes) = (free.is_memory(), free.segment_bytes());
        free.remove(&*self.directory.disk)?;
        self.shared.count_removed(bytes);
        if is_memory {
            self.shared.condition().count_memory_ended(bytes);
        }
        Ok(())
    }

    /// Returns the limit on this spool's files, if the next segment has `bytes`.
    pub(super) fn allowed_bytes(&self, bytes: u64) -> u64 {
        let rest = self.options.bytes_max.saturating_sub(self.other_bytes);
        rest.max(self.least_bytes(bytes))
    }

    /// Returns the size of the active segment and the next one, which are always allowed, because a
    /// segment can be released only once it has a successor.
    fn least_bytes(&self, bytes: u64) -> u64 {
        let active = self.active.as_ref().map_or(0, |active| active.store.len() as u64);
        active.max(self.options.segment_bytes) + bytes.max(self.options.segment_bytes)
    }

    /// Returns a released segment, whose pages are still cached, or else a new one within the
    /// quota. In memory mode, the new one is anonymous memory.
    pub(super) fn free_segment(&mut self, bytes: u64) -> Result<FreeSegment, CommitError> {
        if !self.shared.condition().is_memory_mode() {
            match self.free_file(bytes) {
                Err(error @ CommitError::Io { .. }) if self.options.memory_bytes_max > 0 => {
                    self.enter_memory_mode(&error);
                }
                free_or_full => return free_or_full,
            }
        }
        let is_larger = bytes > self.options.segment_bytes;
        // Memory takes no pages until it is written to, so it need not start small.
        let full_bytes = self.within_quota(bytes.max(self.options.segment_bytes), bytes);
        match self.free_memory(full_bytes) {
            // Records were evicted to free a file, so try to use it even though the disk is
            // failing.
            Err(full @ CommitError::Full { .. }) if is_larger || self.shared.free_count() > 0 => {
                self.free_file(bytes).or(Err(full))
            }
            free_or_error => free_or_error,
        }
    }

    fn free_memory(&mut self, bytes: u64) -> Result<FreeSegment, CommitError> {
        self.check_quota(bytes)?;
        let bytes_max = self.options.memory_bytes_max.max(self.least_bytes(bytes));
        let used_bytes = self.shared.condition().memory_bytes();
        if used_bytes + bytes > bytes_max {
            return Err(CommitError::Full { used_bytes, bytes_max });
        }
        let free = FreeSegment::in_memory(bytes)
            .map_err(|source| CommitError::Io { action: "allocate memory", source })?;
        self.shared.count_created(bytes);
        self.shared.condition().count_memory_created(bytes);
        Ok(free)
    }

    fn free_file(&mut self, bytes: u64) -> Result<FreeSegment, CommitError> {
        while bytes <= self.options.segment_bytes
            && let Some(free) = self.shared.take_free()
        {
            if free.has_its_name(&*self.directory.disk) {
                return Ok(free);
            }
            let _gone = self.discard(free);
        }
        self.check_quota(bytes)?;
        self.check_headroom(bytes)?;
        let free = FreeSegment::create(&self.directory, bytes)
            .map_err(|source| CommitError::Io { action: "allocate a segment", source })?;
        self.shared.count_created(bytes);
        Ok(free)
    }

    fn check_quota(&self, bytes: u64) -> Result<(), CommitError> {
        let bytes_max = self.allowed_bytes(bytes);
        let used_bytes = self.shared.used_bytes();
        if used_bytes.saturating_add(bytes) > bytes_max {
            return Err(CommitError::Full { used_bytes, bytes_max });
        }
        Ok(())
    }

    /// Fails if a new file would leave too little free space. For one of the two essential segments
    /// that is an I/O error, which causes memory mode; otherwise the spool counts as full.
    fn check_headroom(&self, bytes: u64) -> Result<(), CommitError> {
        let Headroom { free_bytes_min, is_strict } = self.options.headroom;
        let used_bytes = self.shared.used_bytes();
        let in_files = used_bytes.saturating_sub(self.shared.condition().memory_bytes());
        let is_needed = in_files + bytes <= self.least_bytes(bytes);
        if free_bytes_min == 0 || is_needed && !is_strict {
            return Ok(());
        }
        // If the free space is unknown, let the allocation decide.
        let Directory { disk, path, .. } = &self.directory;
        let free_bytes = disk.free_bytes(path).unwrap_or(u64::MAX);
        if free_bytes >= free_bytes_min.saturating_add(bytes) {
            Ok(())
        } else if is_needed {
            let source = io::ErrorKind::StorageFull.into();
            Err(CommitError::Io { action: "allocate a segment", source })
        } else {
            Err(CommitError::Full { used_bytes, bytes_max: used_bytes })
        }
    }

    pub(super) fn enter_memory_mode(&mut self, why: &dyn Display) {
        if self.options.memory_bytes_max > 0 {
            self.shared.condition().enter_memory_mode(why);
            // The directory may have been removed, and must be synced again once it is recreated.
            self.has_durable_way = false;
        }
    }

    /// Leaves memory mode if a file can be allocated, and otherwise backs off.
    pub(super) fn try_disk(&mut self, now: Moment) {
        let retry_at = *self.retry_at.get_or_insert_with(|| now.after(self.retry_pause));
        if now < retry_at {
            return;
        }
        // An existing spare segment is reused, because the reader can re-enter memory mode when it
        // fails to relocate a segment.
        if let Some(dir) = self.shared.take_home() {
            self.directory.path = dir;
        }
        let mut spare = self.spare.take();
        let disk = &*self.directory.disk;
        if let Some(lost) = spare.take_if(|spare| !spare.has_its_name(disk)) {
            let _gone = self.discard(lost);
        }
        match spare.map_or_else(|| self.free_file(self.options.segment_bytes), Ok) {
            Ok(free) => {
                self.spare = Some(free);
                self.retry_at = None;
                self.retry_pause = RETRY_PAUSE_MIN;
                self.has_durable_way = false;
                self.shared.condition().leave_memory_mode();
                if self.active.as_ref().is_some_and(|a| a.is_memory || a.is_suspect()) {
                    // Sealing the segment lets the reader relocate it. A failure re-enters memory
                    // mode.
                    let _ = self.roll(0);
                }
            }
            Err(_) => {
                self.retry_at = Some(now.after(self.retry_pause));
                self.retry_pause = (self.retry_pause * 2).min(RETRY_PAUSE_MAX);
            }
        }
    }
}
