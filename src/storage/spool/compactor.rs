//! Rewrites sealed segments: copies their pending batches to a new file, and indexes that instead.
//!
//! Nothing is rewritten while a segment is only in memory, or in a file that has failed.

use std::ops::Range;
use std::path::Path;
use std::{io, mem};

use crate::primitives::sort;
use crate::storage::spool::compact::{self, CompactedFile, ThinnedFrame};
use crate::storage::spool::format::MIXED_KEYS;
use crate::storage::spool::frame::Frame;
use crate::storage::spool::index::{Entry, QueueKey};
use crate::storage::spool::indexer::Indexer;
use crate::storage::spool::log::{SegmentLog, Unavailable};
use crate::storage::spool::pending::PendingBatches;
use crate::storage::spool::relocate::COPY_FILE;
use crate::storage::spool::scan::Trust;
use crate::storage::spool::segment_state::SegmentState;

/// Compacts the segments of a spool. It borrows the whole index, because it moves batches.
pub(crate) struct SegmentCompactor<'a> {
    pub(super) log: &'a mut SegmentLog,
    pub(super) indexer: &'a mut Indexer,
    pub(super) pending: &'a mut PendingBatches,
}

impl SegmentCompactor<'_> {
    /// Rewrites a few consecutive segments as one file without their resolved records. Returns
    /// whether that freed space. Blocks on the disk.
    ///
    /// [`compact::choose`] selects the segments. With `is_urgent`, it includes those that are in
    /// the middle of being delivered. `evicted` is the number of a segment whose records were just
    /// dropped to meet the quota, and which qualifies however full it is.
    ///
    /// `thin` is called for each partly resolved batch whose records go to different partitions,
    /// with the ranges of its pending records. It returns a smaller encoding without the other
    /// records' contents, or `None` to copy the batch unchanged.
    pub(crate) fn compact(
        &mut self,
        is_urgent: bool,
        evicted: Option<u64>,
        thin: impl FnMut(&Frame, &[Range<u64>]) -> Option<ThinnedFrame>,
    ) -> bool {
        self.log.release();

        let chosen = compact::choose(&self.log.tracked, self.log.segment_bytes, is_urgent, evicted);
        if let Some(segments) = chosen
            && self.log.is_fully_on_disk()
        {
            return self.rewrite(segments, thin);
        }

        // A segment whose delivery has stalled then qualifies at the next attempt.
        for tracked in &mut self.log.tracked {
            tracked.is_changing = false;
        }
        false
    }

    /// Returns whether a compaction has replaced a segment of which a [`Frame`] was held, since the
    /// last call. Until that is dropped, the old file takes space that the quota does not count.
    pub(crate) fn take_replaced_in_use(&mut self) -> bool {
        mem::take(&mut self.log.has_replaced_in_use)
    }

    /// Rewrites the oldest segment that has uncompressed batches of keyed records and takes no more
    /// writes. Returns false if there is none. `thin` is as for [`SegmentCompactor::compact`], and
    /// is called for each such batch too.
    pub(crate) fn compress_keys(
        &mut self,
        thin: impl FnMut(&Frame, &[Range<u64>]) -> Option<ThinnedFrame>,
    ) -> bool {
        self.log.release();

        let is_wanted = |it: &SegmentState| {
            it.end.is_some() && it.has_uncompressed_keys && it.unresolved.batches > 0
        };
        let Some(at) = self.log.tracked.iter().position(is_wanted) else { return false };
        if !self.log.is_fully_on_disk() {
            return false;
        }

        self.rewrite(at..at + 1, thin);
        // Records that do not compress, or a disk without room, would fail again.
        self.log.tracked[at].has_uncompressed_keys = false;
        true
    }

    /// Rewrites the segment at index `at`, which an earlier version wrote, so that its batches have
    /// outcome tables. Returns false if that is not possible now, or was already tried.
    pub(super) fn add_tables(&mut self, at: usize) -> bool {
        let tracked = &self.log.tracked[at];
        if !tracked.lacks_tables || tracked.end.is_none() || !self.log.is_fully_on_disk() {
            return false;
        }

        self.rewrite(at..at + 1, |_, _| None);
        // A disk without room would fail again.
        self.log.tracked[at].lacks_tables = false;
        true
    }

    /// Replaces `segments` with one file of their pending batches, and returns whether it is
    /// smaller.
    fn rewrite(
        &mut self,
        segments: Range<usize>,
        thin: impl FnMut(&Frame, &[Range<u64>]) -> Option<ThinnedFrame>,
    ) -> bool {
        let at = segments.start;
        let records = self.log.records_of(segments.clone());
        let old_bytes =
            self.log.tracked.range(segments.clone()).map(SegmentState::file_bytes).sum();

        let copy = self.log.directory.path.join(COPY_FILE);
        let written = self.write_copy(&segments, &copy, thin);
        let scan = match written.and_then(|()| self.log.replace(segments, &copy)) {
            Ok(scan) => scan,
            Err(source) => {
                // Best effort: the next attempt or recovery removes it.
                let _ = self.log.directory.disk.clear(&copy);
                self.log.record_error("compact segments in", Err(source));
                return false;
            }
        };

        self.indexer.index_compacted(self.log, self.pending, at, scan, &records);
        self.log.tracked[at].file_bytes() < old_bytes
    }

    /// Writes the pending batches of `segments` to a new compacted segment at `path`.
    fn write_copy(
        &mut self,
        segments: &Range<usize>,
        path: &Path,
        mut thin: impl FnMut(&Frame, &[Range<u64>]) -> Option<ThinnedFrame>,
    ) -> io::Result<()> {
        let unavailable = |_: Unavailable| io::Error::from(io::ErrorKind::WouldBlock);
        let records = self.log.records_of(segments.clone());
        let entries = self.entries_within(&records).map_err(unavailable)?;

        let file = self.log.directory.disk.create(path)?;
        let mut file = CompactedFile::new(file, self.log.address(segments.start), records.start);
        for (key, entry) in entries {
            // The copy gets new checksums, so the old ones are verified.
            let loaded = self.pending.load(self.log, &key, &entry, Trust::Nothing);
            let Some(frame) = loaded.map_err(unavailable)? else { continue };

            let mut outcomes = None;
            let mut thinned = None;
            if entry.is_partial || frame.has_uncompressed_keys() {
                outcomes = Some(self.pending.outcomes.load(self.log, &entry).clone());
                if frame.partition() == MIXED_KEYS {
                    thinned = thin(&frame, &self.pending.unresolved(self.log, &entry));
                }
            }
            file.push(&frame, outcomes, thinned)?;
        }

        // Loading can find damage, so the counts are read afterwards.
        file.finish(self.log.tracked.range(segments.clone()), self.log.directory.is_durable)
    }

    /// Returns the pending batches of all queues within `records`, in record order.
    fn entries_within(
        &mut self,
        records: &Range<u64>,
    ) -> Result<Vec<(QueueKey, Entry)>, Unavailable> {
        let mut entries = Vec::new();
        for key in self.pending.keys() {
            let mut next = records.start;
            while let Some(entry) = self.pending.find(self.log, &key, next)?
                && entry.first_record < records.end
            {
                entries.push((key.clone(), entry));
                next = entry.records().end;
            }
        }

        sort::by_key(&mut entries, |(_, entry)| entry.first_record);
        Ok(entries)
    }
}
