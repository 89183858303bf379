//! Decompresses batches, and copies out the records that a search selects.

use std::ops::{Range, RangeInclusive};

use logdrive::internals::cli::batch::{HEADER_BYTES, Header, RecordIter, RecordView};
use logdrive::internals::cli::segments::survey::{Run, SurveyError, WalkedRecord};
use logdrive::internals::cli::segments::{Piece, survey};

use crate::inspect::gaps::Span;

pub(crate) const NANOS_PER_MILLI: i64 = 1_000_000;
/// The name of the record header that has the time to the nanosecond.
pub(crate) const TIME_NAME: &[u8] = b"time_ns";
/// How many of a record's headers are searched for `time_ns`. logdrive writes at most three before
/// it: the identity header, the origin and the severity.
const TIME_HEADERS_MAX: usize = 4;
/// The memory for the selected records of one turn. Further batches are read again when needed.
const TURN_BYTES_MAX: usize = 4 << 20;

/// The conditions of a search.
pub(crate) trait Selector: Send {
    /// Returns where the encoded `records` may have a selected one. This is much faster than
    /// parsing them.
    fn places(&self, records: &[u8]) -> Places;

    /// Returns whether a record meets the conditions.
    fn selects(&mut self, record: &WalkedRecord<'_>) -> bool;

    /// Returns an equal selector for another thread.
    fn duplicate(&self) -> Box<dyn Selector>;
}

/// Where encoded records may have a selected one.
#[derive(PartialEq, Eq)]
pub(crate) enum Places {
    Anywhere,
    /// Each selected record contains one of these byte positions, which ascend.
    At(Vec<usize>),
}

impl Places {
    pub(crate) const NONE: Self = Self::At(Vec::new());

    /// Returns whether the record that occupies `bytes` may be selected.
    pub(crate) fn include(&self, bytes: Range<usize>) -> bool {
        let Self::At(positions) = self else { return true };
        let next = positions.partition_point(|position| *position < bytes.start);
        positions.get(next).is_some_and(|position| *position < bytes.end)
    }
}

/// The selected records of one batch.
pub(super) struct Selection {
    pub header: Header,
    /// The records, encoded as in the batch.
    pub records: Vec<u8>,
    pub locations: Vec<RecordLocation>,
    /// The values of the records' origin headers.
    pub origins: Vec<Box<[u8]>>,
}

/// The timestamp and location of a selected record.
pub(super) struct RecordLocation {
    /// The time in Unix nanoseconds.
    pub time: i64,
    /// The byte position in `Selection::records`.
    pub start: u32,
    /// The record's index in its batch.
    pub index: u32,
    /// The index of the record's origin in `Selection::origins`.
    pub origin: Option<u32>,
}

impl Selection {
    /// Returns the approximate size in memory.
    pub(super) fn bytes(&self) -> usize {
        let locations = self.locations.len() * size_of::<RecordLocation>();
        size_of::<Self>() + self.records.len() + locations
    }

    fn push(&mut self, record: &WalkedRecord<'_>) {
        if let Some(origin) = record.origin
            && self.origins.last().is_none_or(|last| **last != *origin.0)
        {
            self.origins.push(origin.0.into());
        }

        self.locations.push(RecordLocation {
            time: time(record.view),
            start: self.records.len() as u32,
            index: record.run.index + record.run.count,
            origin: record.origin.map(|_| self.origins.len() as u32 - 1),
        });
        self.records.extend_from_slice(record.encoded);
    }
}

/// A batch that has records to emit.
pub(super) struct Candidate {
    /// The position in its segment, and its length there.
    pub position: u64,
    pub bytes: u64,
    pub header: Header,
    pub runs: Vec<Run>,
    /// The time of the oldest record to emit, in Unix milliseconds.
    pub oldest_ms: i64,
    /// The records to emit, or `None` if they must be read again.
    pub selection: Option<Box<Selection>>,
    /// The whole batch, unless it is a part of a compressed segment.
    pub encoded: Option<Vec<u8>>,
    /// Whether the first record has a key.
    pub has_key: bool,
}

/// What some pieces of a file have yielded.
#[derive(Default)]
pub(super) struct Findings {
    pub candidates: Vec<Candidate>,
    /// The number of unreadable batches and damaged ranges.
    pub damaged: u64,
    /// The record numbers in the batches that were decompressed, whether selected or not.
    pub spans: Vec<Span>,
    /// Whether a batch was not decompressed, because it is too old.
    pub has_omitted: bool,
    /// The number of records in the batches that were not too old, whether selected or not.
    pub records: u64,
    selected_bytes: usize,
}

/// One thread's state for searching batches.
pub(super) struct Searcher {
    /// `None` selects every record.
    selector: Option<Box<dyn Selector>>,
    scratch: Vec<u8>,
}

impl Searcher {
    pub(super) fn new(selector: Option<Box<dyn Selector>>) -> Self {
        Self { selector, scratch: Vec::new() }
    }

    pub(super) fn duplicate(&self) -> Self {
        Self::new(self.selector.as_ref().map(|selector| selector.duplicate()))
    }

    /// Finds the batches that have selected records and do not lie wholly outside `times`, in Unix
    /// milliseconds.
    pub(super) fn search(&mut self, pieces: Vec<Piece>, times: &RangeInclusive<i64>) -> Findings {
        let mut findings = Findings::default();
        for piece in pieces {
            match piece {
                Piece::Batch { position, header, bytes } => {
                    let next = findings.candidates.len();
                    self.add(position, &header, &bytes[HEADER_BYTES..], times, &mut findings);
                    if let Some(candidate) = findings.candidates.get_mut(next) {
                        candidate.encoded = Some(bytes);
                    }
                }
                Piece::Block { block, .. } if block.header.latest_ms < *times.start() => {
                    findings.has_omitted = true;
                }
                Piece::Block { block, positions } => {
                    let Some(batches) = block.decompress() else {
                        findings.damaged += 1;
                        continue;
                    };
                    for (position, header, body) in batches.within(positions) {
                        self.add(position, header, body, times, &mut findings);
                    }
                }
                Piece::Damaged(_) | Piece::Torn(_) => findings.damaged += 1,
            }
        }
        findings
    }

    fn add(
        &mut self,
        position: u64,
        header: &Header,
        body: &[u8],
        times: &RangeInclusive<i64>,
        findings: &mut Findings,
    ) {
        if header.max_timestamp < *times.start() {
            findings.has_omitted = true;
            return;
        }

        findings.records += u64::try_from(header.record_count).unwrap_or(0);
        match self.examine(position, header, body, &mut findings.spans) {
            // The header has only the first timestamp, which need not be the oldest.
            Ok(Some(mut candidate)) if candidate.oldest_ms <= *times.end() => {
                findings.selected_bytes += candidate.selection.as_ref().map_or(0, |it| it.bytes());
                if findings.selected_bytes > TURN_BYTES_MAX {
                    candidate.selection = None;
                }
                findings.candidates.push(candidate);
            }
            Ok(_) => {}
            Err(_) => findings.damaged += 1,
        }
    }

    fn examine(
        &mut self,
        position: u64,
        header: &Header,
        body: &[u8],
        spans: &mut Vec<Span>,
    ) -> Result<Option<Candidate>, SurveyError> {
        let records = survey::uncompressed(header, body, &mut self.scratch)?;
        Span::collect(header, records, spans)?;

        let bytes = (HEADER_BYTES + header.body_bytes()) as u64;
        let first = RecordIter::new(header, records).next().transpose()?;
        let has_key = first.is_some_and(|record| record.key.is_some());
        let candidate = |runs, oldest_ms, selection| Candidate {
            position,
            bytes,
            header: *header,
            runs,
            oldest_ms,
            selection,
            encoded: None,
            has_key,
        };

        let Some(selector) = &mut self.selector else {
            let survey = survey::walk(header, records, |_| {})?;
            return Ok(survey.oldest_ms.map(|oldest_ms| candidate(survey.runs, oldest_ms, None)));
        };
        let places = selector.places(records);
        if places == Places::NONE {
            return Ok(None);
        }

        let mut bytes = 0..0;
        let (runs, selection) = select(header, records, |record| {
            bytes = bytes.end..bytes.end + record.encoded.len();
            places.include(bytes.clone()) && selector.selects(record)
        })?;
        let oldest = selection.locations.iter().map(|location| location.time).min();
        let oldest_ms = oldest.map(|oldest| oldest.div_euclid(NANOS_PER_MILLI));
        Ok(oldest_ms.map(|oldest_ms| candidate(runs, oldest_ms, Some(Box::new(selection)))))
    }

    /// Returns the selected records of a batch.
    pub(super) fn select(
        &mut self,
        header: &Header,
        body: &[u8],
    ) -> Result<Selection, SurveyError> {
        let records = survey::uncompressed(header, body, &mut self.scratch)?;
        let selector = &mut self.selector;
        let selects =
            |record: &WalkedRecord<'_>| selector.as_mut().is_none_or(|it| it.selects(record));
        let (_runs, selection) = select(header, records, selects)?;
        Ok(selection)
    }
}

fn select(
    header: &Header,
    records: &[u8],
    mut selects: impl FnMut(&WalkedRecord<'_>) -> bool,
) -> Result<(Vec<Run>, Selection), SurveyError> {
    let mut selection = Selection {
        header: *header,
        records: Vec::new(),
        locations: Vec::new(),
        origins: Vec::new(),
    };
    let survey = survey::walk(header, records, |record| {
        if selects(record) {
            selection.push(record);
        }
    })?;
    Ok((survey.runs, selection))
}

/// Returns the record's time in Unix nanoseconds, at the best available precision.
fn time(record: &RecordView<'_>) -> i64 {
    let exact = record.headers().take(TIME_HEADERS_MAX).find(|(name, _)| *name == TIME_NAME);
    let exact = exact.and_then(|(_, value)| std::str::from_utf8(value?).ok()?.parse().ok());

    // An application attribute may have the same name, so check it against the timestamp.
    let is_right = |exact: &i64| exact.div_euclid(NANOS_PER_MILLI) == record.timestamp_ms;
    exact.filter(is_right).unwrap_or(record.timestamp_ms.saturating_mul(NANOS_PER_MILLI))
}
