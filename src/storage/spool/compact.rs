//! Compaction: replaces consecutive segments that take no more writes by one file with their
//! unresolved frames.
//!
//! The copy is written under a temporary name, synced unless `spool.sync` is `none`, and renamed
//! over the first segment. Its header names the last segment that it replaces, so recovery removes
//! any that a crash has left. Its [`Summary`] accounts for the omitted records. Record order and
//! the ledger do not change.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use crate::primitives::checksum;
use crate::storage::spool::disk::DiskFile;
use crate::storage::spool::format::{
    Address, COMMITTED, Compacted, DATA_START, FRAME_SEND_STATES, FRAME_TOPIC, FrameHeader,
    SegmentHeader, u64_at,
};
use crate::storage::spool::frame::Frame;
use crate::storage::spool::ledger::{COPY_BYTES, Ledger, OutcomeCounts};
use crate::storage::spool::lost::LostRanges;
use crate::storage::spool::outcomes::Outcomes;
use crate::storage::spool::scan::ScanSource;
use crate::storage::spool::segment::SegmentBytes;
use crate::storage::spool::segment_state::{LogPosition, SegmentState};
use crate::storage::spool::{BATCH_HEADER_BYTES, Batch, format, ledger};

/// The fixed cost in bytes of a compacted segment file: its header page and its trailing `Summary`,
/// rounded up.
const OVERHEAD_BYTES: u64 = 8 << 10;
/// One compaction reads at most this many full segments, which bounds the sender's pause.
const SEGMENTS_MAX: u64 = 8;
const RANGE_BYTES: usize = 16;

/// Chooses consecutive segments to compact, and returns their indices in `tracked`. Returns `None`
/// if compaction would free too little space. `segment_bytes` is the size of a full segment.
///
/// Three kinds of segment qualify:
///
/// * A segment of at most a quarter of the full size.
/// * A segment of which at most half is still pending. Unless `is_urgent` is set, it must not be in
///   the middle of being delivered.
/// * The segment with the number `evicted`, whose records were just dropped to meet the quota.
pub(super) fn choose(
    tracked: &VecDeque<SegmentState>,
    segment_bytes: u64,
    is_urgent: bool,
    evicted: Option<u64>,
) -> Option<Range<usize>> {
    let is_candidate = |it: &SegmentState| {
        let is_small = it.file_bytes() <= segment_bytes / 4;
        let is_sparse = 2 * it.live_bytes() <= it.file_bytes() && (is_urgent || !it.is_changing);
        let is_evicted = evicted == Some(it.number);
        it.end.is_some() && (is_small || is_sparse || is_evicted)
    };

    for start in 0..tracked.len() {
        let mut end = start;
        let mut live_bytes = 0;
        let mut summary_bytes = 0;
        let mut file_bytes = 0;
        let mut has_evicted = false;
        for next in tracked.range(start..).take_while(|it| is_candidate(it)) {
            let is_full = live_bytes + next.live_bytes() > segment_bytes / 2
                || file_bytes >= SEGMENTS_MAX * segment_bytes;
            if end > start && is_full {
                break;
            }

            end += 1;
            live_bytes += next.live_bytes();
            file_bytes += next.file_bytes();
            summary_bytes += next.unresolved.batches * RANGE_BYTES as u64;
            has_evicted |= evicted == Some(next.number);
        }

        let gain = file_bytes.saturating_sub(live_bytes + summary_bytes + OVERHEAD_BYTES);
        if gain >= segment_bytes / 4 || (has_evicted && gain > 0) {
            return Some(start..end);
        }
    }

    None
}

/// The trailer of a compacted segment file. Compaction leaves out resolved records, so the trailer
/// counts them by outcome, and lists the record ranges that the file still contains.
#[derive(Debug, Default)]
pub(super) struct Summary {
    /// The number of the first record in the segments that were compacted.
    pub(super) first_record: u64,
    /// The position after the last record in the segments that were compacted.
    pub(super) end: LogPosition,
    pub(super) counts: OutcomeCounts,
    pub(super) lost: LostRanges,
    /// The record ranges of the copied batches, in order. A batch that is listed here but missing
    /// from the file counts as damaged.
    pub(super) kept: Vec<Range<u64>>,
}

impl Summary {
    /// Encodes this trailer for the compacted segment `address`: a checksum, the outcome counts of
    /// the omitted records, and the record range of each batch in the file.
    ///
    /// The counts are encoded as a `Ledger`. Its field for the write counter holds `first_record`.
    fn encode(&self, address: &Address) -> Vec<u8> {
        let account = Ledger {
            instance: address.instance,
            released_through: address.segment,
            next_group: self.end.group,
            records: self.end.record,
            batches: self.end.batches,
            counts: self.counts,
            lost: self.lost.clone(),
            account_unknown: false,
        };

        let mut bytes = ledger::encode(self.first_record, &account).to_vec();
        for records in &self.kept {
            bytes.extend(records.start.to_le_bytes());
            bytes.extend(records.end.to_le_bytes());
        }

        let crc = checksum::crc32c(&bytes).to_le_bytes();
        [&crc[..], &bytes].concat()
    }

    /// Reads the summary at the end of a compacted segment, whose entire file is in `bytes`.
    /// Returns `None` if the segment is not compacted or the summary is corrupt.
    ///
    /// The summary's offset is tried both from the header and from the length of the committed
    /// data, so that corruption of one of them is tolerated.
    pub(super) fn read(bytes: &SegmentBytes) -> Option<Self> {
        let by_header = bytes.segment.compacted().map(|it| it.summary_offset as usize);
        let by_committed = bytes.segment.committed().map(|it| DATA_START + it);
        let file_end = bytes.bytes_len();

        for start in [by_header, by_committed].into_iter().flatten() {
            if !(DATA_START..=file_end).contains(&start) {
                continue;
            }
            let summary = Self::decode(bytes.bytes(start..file_end), &bytes.segment.address);
            if summary.is_some() {
                return summary;
            }
        }
        None
    }

    /// Returns `None` unless `bytes` is an intact and consistent summary of the segment `address`.
    fn decode(bytes: &[u8], address: &Address) -> Option<Self> {
        let (crc, rest) = bytes.split_first_chunk::<4>()?;
        let (copy, ranges) = rest.split_first_chunk::<COPY_BYTES>()?;
        let (first_record, account) = ledger::decode(copy)?;
        if u32::from_le_bytes(*crc) != checksum::crc32c(rest) {
            return None;
        }
        if account.instance != address.instance || account.released_through != address.segment {
            return None;
        }

        let ranges = ranges.as_chunks::<RANGE_BYTES>().0.iter();
        let summary = Self {
            first_record,
            end: LogPosition {
                group: account.next_group,
                record: account.records,
                batches: account.batches,
            },
            counts: account.counts,
            lost: account.lost,
            kept: ranges.map(|it| u64_at(it, 0)..u64_at(it, 8)).collect(),
        };

        if !summary.is_ordered() {
            return None;
        }
        if summary.record_count()? != summary.end.record - first_record {
            return None;
        }
        Some(summary)
    }

    /// Whether the kept ranges are in order, do not overlap, and lie within the replaced segments.
    fn is_ordered(&self) -> bool {
        let mut next = self.first_record;
        for records in &self.kept {
            if records.start < next || records.end < records.start {
                return false;
            }
            next = records.end;
        }
        next <= self.end.record
    }

    /// Returns the number of omitted and kept records, or `None` if it overflows. The ranges must
    /// be ordered.
    fn record_count(&self) -> Option<u64> {
        let OutcomeCounts { delivered, unconfirmed, dropped, damaged } = self.counts;
        let mut total: u64 = self.kept.iter().map(|it| it.end - it.start).sum();
        for count in [delivered, unconfirmed, damaged].into_iter().chain(dropped) {
            total = total.checked_add(count)?;
        }
        Some(total)
    }
}

/// A smaller replacement for a batch of which only some records are resolved, written during
/// compaction. It omits the contents of the resolved records. Only batches whose records may go to
/// different partitions (`MIXED_KEYS`) are reduced in this way.
pub(crate) struct ThinnedFrame {
    /// The record numbers that the reduced batch covers: from the first to the last pending record
    /// of the original batch.
    pub(crate) records: Range<u64>,
    pub(crate) header: [u8; BATCH_HEADER_BYTES],
    pub(crate) body: Vec<u8>,
}

/// A compacted segment that is being written.
pub(super) struct CompactedFile {
    file: Box<dyn DiskFile>,
    address: Address,
    end: usize,
    summary: Summary,
}

impl CompactedFile {
    /// Starts writing a compacted segment to the empty `file`. `first_record` is the number of the
    /// first record in the segments that it will replace.
    pub(super) fn new(file: Box<dyn DiskFile>, address: Address, first_record: u64) -> Self {
        let summary = Summary { first_record, ..Summary::default() };
        Self { file, address, end: DATA_START, summary }
    }

    /// Appends the batch `frame` to the file, with its send state and the `outcomes` of its
    /// individual records. If `thinned` is given, that reduced version of the batch, which omits
    /// resolved records, is written in place of the original.
    pub(super) fn push(
        &mut self,
        frame: &Frame,
        mut outcomes: Option<Outcomes>,
        thinned: Option<ThinnedFrame>,
    ) -> io::Result<()> {
        let header = frame.header();
        let mut batch = Batch {
            topic: frame.topic(),
            partition: frame.partition(),
            severity_max: frame.severity_max(),
            batch_number: frame.batch_number(),
            first_record: frame.first_record(),
            record_count: frame.record_count(),
            max_timestamp: frame.max_timestamp(),
            header: &header,
            body: frame.body(),
            body_crc: frame.body_crc(),
        };

        let mut records = frame.records();
        if let Some(thinned) = &thinned
            && let Some(outcomes) = &mut outcomes
        {
            // The summary counts the resolved records that are cut off at either end.
            records = thinned.records.clone();
            self.summary.counts.add(&outcomes.counts());
            *outcomes = outcomes.slice(&records);
            self.summary.counts.subtract(&outcomes.counts());

            batch.first_record = records.start;
            batch.record_count = (records.end - records.start) as u32;
            batch.header = &thinned.header;
            batch.body = &thinned.body;
            batch.body_crc = checksum::crc32c(batch.body);
        }

        let mut frame_header = FrameHeader::of(&batch).ok_or(io::ErrorKind::InvalidData)?;
        if outcomes.as_ref().is_some_and(|outcomes| !outcomes.fit_a_table()) {
            frame_header = frame_header.without_table();
        }

        let mut bytes = frame_header.encode(&self.address, self.end, &batch).to_vec();
        bytes.resize(FRAME_TOPIC, 0);
        bytes.extend([batch.topic.as_bytes(), batch.header, batch.body].concat());
        bytes.resize(frame_header.frame_bytes as usize, 0);

        if let Some(send_state) = frame.send_state() {
            let words = format::encode_send_state(&self.address, self.end, 1, &send_state);
            put_words(&mut bytes[FRAME_SEND_STATES[0]..], &words);
        }
        if frame_header.has_table
            && let Some(outcomes) = outcomes
        {
            let table_offset = bytes.len() - frame_header.table_bytes();
            let (_, words) = outcomes.table_words(&records);
            put_words(&mut bytes[table_offset..], &words);
        }

        self.file.write_all_at(&bytes, self.end as u64)?;
        self.end += bytes.len();
        self.summary.kept.push(records);
        Ok(())
    }

    /// Completes the file with its header and with a trailer that counts the omitted records.
    /// `replaced` lists the segments that were compacted into this file.
    ///
    /// Without `is_durable` the file is not synced, which would stop all delivery for that long.
    pub(super) fn finish<'a>(
        mut self,
        replaced: impl Iterator<Item = &'a SegmentState>,
        is_durable: bool,
    ) -> io::Result<()> {
        let mut last_segment = self.address.segment;
        for tracked in replaced {
            self.summary.counts.add(&tracked.counts);
            self.summary.lost.extend(&tracked.lost);
            self.summary.end = tracked.end.unwrap_or_default();
            last_segment = tracked.last;
        }

        let summary = self.summary.encode(&self.address);
        self.file.write_all_at(&summary, self.end as u64)?;

        let header = SegmentHeader {
            address: self.address,
            segment_bytes: (self.end + summary.len()) as u64,
            compacted: Some(Compacted { last_segment, summary_offset: self.end as u64 }),
        };
        let mut page = header.encode().to_vec();
        page.resize(DATA_START, 0);
        put_words(&mut page[COMMITTED..], &[format::committed_word(self.end - DATA_START)]);
        self.file.write_all_at(&page, 0)?;

        if is_durable { self.file.sync() } else { Ok(()) }
    }
}

fn put_words(bytes: &mut [u8], words: &[u64]) {
    let targets = bytes.as_chunks_mut().0.iter_mut();
    for (target, word) in targets.zip(words) {
        *target = word.to_le_bytes();
    }
}
