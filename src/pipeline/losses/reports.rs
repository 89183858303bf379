//! Turns an entry of the journal into the records that report it, and back.

use std::ops::Range;
use std::sync::Arc;

use crate::pipeline::losses::Written;
use crate::pipeline::losses::journal::{Key, LossCount, Subject};
use crate::primitives::ids::{InstanceId, STREAMS_MAX, StreamId};
use crate::primitives::loss::{self, Loss};
use crate::primitives::lost_total::{self, LostTotal};
use crate::primitives::refused::{self, Refused};
use crate::record::{Record, Severity};
use crate::ring::{Refusal, Slice};
use crate::stats::health::records;

/// The most ranges in one report. Its header then has 4 KiB, which destinations accept.
const RANGES_PER_REPORT: usize = 256;

/// What the reports of one stream have in common. The encoder keeps the streams apart, but not the
/// order of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) topic: Arc<str>,
    /// Whether they report refused calls.
    pub(super) is_refusal: bool,
}

/// What a stored report says.
pub(crate) struct Reported {
    pub(super) key: Key,
    pub(super) loss_count: LossCount,
}

impl Reported {
    /// Reads a record of `writer`, whose headers `header` looks up. Returns `None` if it is no
    /// report.
    pub(crate) fn read<'a>(
        header: &dyn Fn(&str) -> Option<&'a [u8]>,
        writer: InstanceId,
    ) -> Option<Self> {
        let listed = Loss::all_from_header(header(loss::HEADER_NAME)?, writer);
        let mut loss_count = LossCount::default();

        if let Some(refused) = header(refused::HEADER_NAME).and_then(Refused::parse) {
            let reason = Refusal::ALL.into_iter().find(|it| it.name() == refused.reason)?;
            loss_count.total = refused.total;
            return Some(Self { key: (refused.instance, Subject::Refused(reason)), loss_count });
        }

        if let Some(lost) = header(lost_total::HEADER_NAME).and_then(LostTotal::parse) {
            loss_count.total = lost.total;
            loss_count.end = lost.end;
        }

        for loss in &listed {
            loss_count.ranges.insert(loss.records.clone());
            loss_count.end = loss_count.end.max(loss.records.end);
        }

        let first = listed.first()?;
        Some(Self { key: (first.instance, Subject::Lost(first.cause)), loss_count })
    }
}

/// Appends reports to a slice.
pub(super) struct ReportWriter<'a> {
    slice: &'a mut Slice,
    /// The instance whose spool will store the reports.
    reporter: InstanceId,
    first_record: u64,
    ticks: u64,
    has_keys: bool,
    /// The target of each stream.
    targets: Vec<Target>,
    /// The stream of the entry that is being written.
    stream: StreamId,
    refusals: u32,
}

impl<'a> ReportWriter<'a> {
    /// `first_record` is the number that the first record of the empty `slice` will get.
    pub(super) fn new(
        slice: &'a mut Slice,
        reporter: InstanceId,
        first_record: u64,
        ticks: u64,
        has_keys: bool,
    ) -> Self {
        let targets = Vec::new();
        let stream = StreamId(0);
        Self { slice, reporter, first_record, ticks, has_keys, targets, stream, refusals: 0 }
    }

    /// Returns what was written, and the target of each stream.
    pub(super) fn finish(self) -> (Written, Vec<Target>) {
        let topics = self.targets.iter().map(|target| target.topic.to_string()).collect();
        let losses = self.slice.records() - self.refusals;
        (Written { losses, refusals: self.refusals, topics }, self.targets)
    }

    /// Returns the stream for `target`. If there are too many, that is one with another topic.
    fn stream_of(&mut self, target: Target) -> StreamId {
        let same_kind = self.targets.iter().position(|it| it.is_refusal == target.is_refusal);
        // The last stream is kept for the other kind.
        let shared = same_kind.filter(|_| self.targets.len() >= STREAMS_MAX - 1);
        if let Some(index) = self.targets.iter().position(|it| *it == target).or(shared) {
            return StreamId(index as u16);
        }
        self.targets.push(target);
        StreamId(self.targets.len() as u16 - 1)
    }

    pub(super) fn write(
        &mut self,
        topic: &Arc<str>,
        (instance, subject): Key,
        loss_count: &LossCount,
    ) {
        let is_refusal = matches!(subject, Subject::Refused(_));
        self.stream = self.stream_of(Target { topic: topic.clone(), is_refusal });

        let LossCount { total, end, .. } = *loss_count;
        match subject {
            Subject::Refused(reason) => {
                self.write_refused(&Refused { instance, reason: reason.name().to_owned(), total });
            }
            Subject::Lost(cause) => {
                let lost = LostTotal { instance, cause, total, end };
                let ranges = Vec::from_iter(loss_count.ranges.iter());
                if ranges.is_empty() {
                    self.write_lost(&lost, &[]);
                }
                for ranges in ranges.chunks(RANGES_PER_REPORT) {
                    self.write_lost(&lost, ranges);
                }
            }
        }
    }

    fn write_refused(&mut self, refused: &Refused) {
        let Refused { instance, reason, total } = refused;
        let count = records(*total);
        let body = format!("logdrive: {instance} has refused {count} in total ({reason})");
        let no_range = refused::loss_header(self.reporter);
        self.refusals += 1;
        self.push(&body, &no_range, refused::HEADER_NAME, &refused.to_string());
    }

    fn write_lost(&mut self, lost: &LostTotal, ranges: &[Range<u64>]) {
        let LostTotal { instance, cause, total, .. } = *lost;
        let name = cause.name();
        let mut header = Vec::new();
        for records in ranges {
            Loss { instance, records: records.clone(), cause }.append_to_header(&mut header);
        }

        let count: u64 = ranges.iter().map(|range| range.end - range.start).sum();
        // `verify` has only this text in a log store, so it bounds the numbers of all lost records.
        let last = ranges.last().map_or(0, |range| range.end).max(lost.end).checked_sub(1);
        let which = match (ranges, last) {
            ([only], _) if lost.end == 0 => format!("{count} records from number {}", only.start),
            ([first, ..], Some(last)) => {
                format!("{count} records from number {} to {last}", first.start)
            }
            (_, Some(last)) => format!("records up to number {last}"),
            (_, None) => "records".to_owned(),
        };
        if ranges.is_empty() {
            Loss { instance, records: 0..0, cause }.append_to_header(&mut header);
        }

        let mut body = format!("logdrive: {which} of {instance} were lost ({name})");
        if total > count {
            body += &format!(", {total} in total");
        }

        self.push(&body, &header, lost_total::HEADER_NAME, &lost.to_string());
    }

    fn push(&mut self, body: &str, ranges: &[u8], total_name: &str, total: &str) {
        // A compacted topic takes no record without a key, and keeps only one for each key.
        let number = self.first_record + u64::from(self.slice.records());
        let key = format!("logdrive-{}-{number}", self.reporter);
        self.slice.push(&Record {
            severity: Severity::Error,
            stream: self.stream,
            ticks: self.ticks,
            key: self.has_keys.then_some(key.as_bytes()),
            attributes: &[(loss::HEADER_NAME, ranges), (total_name, total.as_bytes())],
            body: body.as_bytes(),
        });
    }
}
