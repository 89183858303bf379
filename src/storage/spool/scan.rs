//! Finds the valid groups and frames in a segment that may be torn or corrupt.
//!
//! It does no I/O, so it can be fuzzed and tested without files.
//!
//! The `committed` word is a hint, and checksums decide. Below it, every valid frame counts, even
//! in a damaged group. Above it, only complete groups count, because the records of a partial group
//! are still in the rings.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use crate::primitives::ids::{PartId, SourcePosition};
use crate::storage::spool::format;
use crate::storage::spool::format::{
    ALIGNMENT, Address, DATA_START, FRAME_HEADER_BYTES, FRAME_TOPIC, FrameHeader,
    GROUP_HEADER_BYTES, GroupHeader, SEND_STATE_WORDS, array_at,
};
use crate::storage::spool::types::SendState;
use crate::sys::faults::{Canary, is_broken};

/// The bytes of a segment file, as input for a scan.
///
/// A scan never requests the outcome or send state of a valid batch. Those bytes can change after
/// the commit, so they must not be borrowed.
pub trait ScanSource {
    /// Length of the file.
    fn bytes_len(&self) -> usize;

    /// Returns the bytes of `range`, which must be within the file.
    fn bytes(&self, range: Range<usize>) -> &[u8];
}

impl ScanSource for [u8] {
    fn bytes_len(&self) -> usize {
        self.len()
    }

    fn bytes(&self, range: Range<usize>) -> &[u8] {
        &self[range]
    }
}

/// Whether a scan of a segment verifies checksums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trust {
    /// This process wrote the segment, so the scan checks lengths but skips the checksums.
    Own,
    /// The bytes may be torn or corrupt, so the scan verifies checksums as well as lengths.
    Nothing,
}

/// A valid group header or stored batch that a scan found, and its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    /// The byte offset in the segment file at which the group header or batch starts.
    pub offset: usize,
    /// Whether a group header or a batch was found, with the fields of its header.
    pub item: Item,
}

/// An item in a segment: a group header or a stored batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Item {
    /// The header that precedes the batches of one commit.
    Group(GroupHeader),
    /// The header of a stored batch.
    Frame(FrameHeader),
}

impl Found {
    /// Returns the byte offset in the segment file just after this group header or batch.
    pub fn end(&self) -> usize {
        match self.item {
            Item::Group(header) => self.offset + header.header_bytes(),
            Item::Frame(header) => self.offset + header.frame_bytes as usize,
        }
    }
}

/// Returns the first valid group header or batch in the byte `range` of a segment. Any bytes before
/// it are corrupt. `trust` says whether checksums are verified. They also cover `address`, which
/// identifies the segment.
pub fn next_item<S: ScanSource + ?Sized>(
    source: &S,
    address: &Address,
    range: Range<usize>,
    trust: Trust,
) -> Option<Found> {
    let mut offset = range.start.next_multiple_of(ALIGNMENT);
    while offset + FRAME_HEADER_BYTES <= range.end {
        let item = group_at(source, address, offset, range.end, trust)
            .map(Item::Group)
            .or_else(|| frame_at(source, address, offset, range.end, trust).map(Item::Frame));
        if let Some(item) = item {
            return Some(Found { offset, item });
        }
        offset += ALIGNMENT;
    }
    None
}

/// The byte ranges of a segment that hold committed data: everything within the data length that
/// its header page gives, and every complete group beyond that length.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sections {
    /// The byte ranges of the segment file that hold committed data, in ascending order.
    pub ranges: VecDeque<Range<usize>>,
    /// Whether the length of the committed data, as given in the segment's header page, is intact
    /// and fits in the file. If not, everything after the header page is treated as committed.
    pub committed_fits: bool,
}

impl Sections {
    /// Finds the byte ranges of a segment that hold committed data.
    ///
    /// `committed` is the data length from the segment's header page, which must be a multiple of
    /// [`ALIGNMENT`], or `None` if it is corrupt. Complete groups beyond that length also count,
    /// because the writer may have crashed just before it updated the length.
    pub fn of<S: ScanSource + ?Sized>(
        source: &S,
        address: &Address,
        committed: Option<usize>,
    ) -> Sections {
        let end = source.bytes_len() - source.bytes_len() % ALIGNMENT;
        let mut ranges = VecDeque::new();
        let room = end.saturating_sub(DATA_START);
        let Some(committed) = committed.filter(|committed| *committed <= room) else {
            ranges.push_back(DATA_START..end.max(DATA_START));
            return Sections { ranges, committed_fits: false };
        };

        let stored_end = DATA_START + committed;
        let committed_end =
            straddling_group_end(source, address, stored_end, end).unwrap_or(stored_end);
        if committed > 0 {
            ranges.push_back(DATA_START..committed_end);
        }

        let mut offset = committed_end;
        while offset < end {
            match whole_group_at(source, address, offset, end) {
                Some(group_end) => {
                    ranges.push_back(offset..group_end);
                    offset = group_end;
                }
                None => offset += ALIGNMENT,
            }
        }
        Sections { ranges, committed_fits: true }
    }
}

/// Where the data in a recovered spool ends, as found by scanning its newest segment: the next
/// group, record and batch numbers, and the last read positions of the sources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TailScan {
    /// The number of valid group headers and batches that the scan found.
    pub items: usize,
    /// How far each input, such as a ring or a file, had been copied into the spool.
    pub positions: Vec<SourcePosition>,
    /// Number of the group that comes next.
    pub next_group: u64,
    /// Number of the record that comes next.
    pub next_record: u64,
    /// The total number of batches that were committed to the spool, up to the end of the scanned
    /// segment.
    pub batches: u64,
    /// Whether the end of the segment is corrupt. If so, records numbered `next_record` or higher
    /// may have existed, and those numbers must not be reused.
    pub tail_unknown: bool,
}

impl TailScan {
    /// Scans the committed `sections` of a segment to find where the log ends.
    pub fn of<S: ScanSource + ?Sized>(
        source: &S,
        address: &Address,
        sections: &Sections,
    ) -> TailScan {
        let mut tail = TailScan { tail_unknown: !sections.committed_fits, ..TailScan::default() };
        let mut positions = BTreeMap::<PartId, u64>::new();

        for section in &sections.ranges {
            let mut offset = section.start;
            while let Some(found) = next_item(source, address, offset..section.end, Trust::Nothing)
            {
                offset = found.end().min(section.end);
                tail.items += 1;
                match found.item {
                    Item::Group(header) => {
                        tail.add_group(&header);
                        let bytes = source.bytes(found.offset..found.end());
                        for SourcePosition { part, place } in header.positions(bytes) {
                            let highest = positions.entry(part).or_default();
                            *highest = place.max(*highest);
                        }
                    }
                    Item::Frame(header) => tail.add_frame(&header),
                }
            }
            tail.tail_unknown |= offset < section.end;
        }

        tail.positions =
            positions.into_iter().map(|(part, place)| SourcePosition { part, place }).collect();
        tail
    }

    fn add_group(&mut self, header: &GroupHeader) {
        self.next_group = self.next_group.max(header.number + 1);
        self.next_record = self.next_record.max(header.first_record + header.record_count);
        let batches = header.batches_before + u64::from(header.batch_count);
        self.batches = self.batches.max(batches);
    }

    fn add_frame(&mut self, header: &FrameHeader) {
        let next_record = header.first_record + u64::from(header.record_count);
        if next_record > self.next_record {
            // The header of this batch's group is unreadable.
            self.next_record = next_record;
            self.next_group += 1;
            self.batches += 1;
        }
    }
}

/// A valid send state, and where it is saved.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SendStateCopy {
    /// Which of the batch's two places holds it: 0 or 1.
    pub place: usize,
    /// The write counter, which may wrap.
    pub generation: u32,
    pub send_state: SendState,
}

/// Returns the current send state of the batch at `offset` of the segment `address`, or `None` if
/// it has no valid one.
///
/// `words` holds the batch's two places for a send state, which are written alternately.
pub(crate) fn newest_send_state(
    address: &Address,
    offset: usize,
    words: &[[u64; SEND_STATE_WORDS]; 2],
) -> Option<SendStateCopy> {
    let copies = [0, 1].map(|place| {
        let (generation, send_state) = format::decode_send_state(address, offset, &words[place])?;
        Some(SendStateCopy { place, generation, send_state })
    });

    match copies {
        // Serial-number comparison: the generation may wrap.
        [Some(first), Some(second)] => {
            let lead = second.generation.wrapping_sub(first.generation).cast_signed();
            Some(if lead > 0 { second } else { first })
        }
        [first, second] => first.or(second),
    }
}

/// Whether a scan skips checksum verification, which it does for data that this process wrote.
fn skips_checksums(trust: Trust) -> bool {
    trust == Trust::Own || is_broken(Canary::Checksum)
}

fn group_at<S: ScanSource + ?Sized>(
    source: &S,
    address: &Address,
    offset: usize,
    end: usize,
    trust: Trust,
) -> Option<GroupHeader> {
    let start =
        array_at::<GROUP_HEADER_BYTES>(source.bytes(offset..offset + GROUP_HEADER_BYTES), 0);
    let header = GroupHeader::decode(&start, end - offset)?;
    let bytes = source.bytes(offset..offset + header.header_bytes());
    let good = skips_checksums(trust) || GroupHeader::is_intact(address, offset, bytes);
    good.then_some(header)
}

fn frame_at<S: ScanSource + ?Sized>(
    source: &S,
    address: &Address,
    offset: usize,
    end: usize,
    trust: Trust,
) -> Option<FrameHeader> {
    let start =
        array_at::<FRAME_HEADER_BYTES>(source.bytes(offset..offset + FRAME_HEADER_BYTES), 0);
    let header = FrameHeader::decode(&start, end - offset)?;
    let rest = source.bytes(offset + FRAME_TOPIC..offset + header.body_end());
    let topic = &rest[..usize::from(header.topic_bytes)];
    let good = skips_checksums(trust) || FrameHeader::is_intact(address, offset, &start, rest);
    (good && std::str::from_utf8(topic).is_ok()).then_some(header)
}

/// Returns the end offset of a complete group that starts before `committed_end` and ends after it,
/// if there is one. `source` holds the segment `address`, and is read up to the offset `end`.
///
/// `committed_end` is where the segment's header page says that the committed data ends. A group
/// that crosses it shows that this value is left over from an earlier use of the file.
fn straddling_group_end<S: ScanSource + ?Sized>(
    source: &S,
    address: &Address,
    committed_end: usize,
    end: usize,
) -> Option<usize> {
    let mut offset = DATA_START;
    while offset < committed_end {
        let group = group_at(source, address, offset, end, Trust::Nothing);
        let next = offset + group.map_or(ALIGNMENT, |header| header.group_bytes as usize);
        if next > committed_end {
            return whole_group_at(source, address, offset, end);
        }
        offset = next.max(offset + ALIGNMENT);
    }
    None
}

/// Returns the end offset of the group at `offset`, or `None` unless its header and all its batches
/// are intact and lie before `end`.
fn whole_group_at<S: ScanSource + ?Sized>(
    source: &S,
    address: &Address,
    offset: usize,
    end: usize,
) -> Option<usize> {
    let header = group_at(source, address, offset, end, Trust::Nothing)?;
    let group_end = offset + header.group_bytes as usize;
    if group_end > end {
        return None;
    }

    let mut at = offset + header.header_bytes();
    for _ in 0..header.batch_count {
        if at + FRAME_HEADER_BYTES > group_end {
            return None;
        }
        at += frame_at(source, address, at, group_end, Trust::Nothing)?.frame_bytes as usize;
    }
    (at == group_end).then_some(group_end)
}
