//! Turns an entry of the journal into the records that report it.

use std::ops::Range;

use crate::coordination::losses::journal::{Key, Subject, Tally};
use crate::primitives::ids::{InstanceId, StreamId};
use crate::primitives::loss::{self, Loss};
use crate::primitives::lost_total::{self, LostTotal};
use crate::primitives::refused::{self, Refused};
use crate::record::{Record, Severity};
use crate::ring::Slice;
use crate::stats::health::records;

/// The most ranges in one report. Its header then has 4 KiB, which destinations accept.
const RANGES_PER_REPORT: usize = 256;

/// Appends reports to a slice.
pub(super) struct ReportWriter<'a> {
    pub(super) slice: &'a mut Slice,
    /// The instance whose spool will store the reports.
    pub(super) reporter: InstanceId,
    pub(super) ticks: u64,
}

impl ReportWriter<'_> {
    pub(super) fn write(&mut self, (instance, subject): Key, tally: &Tally) {
        let Tally { total, end, .. } = *tally;
        match subject {
            Subject::Refused(reason) => {
                self.write_refused(&Refused { instance, reason: reason.name().to_owned(), total });
            }
            Subject::Lost(cause) => {
                let lost = LostTotal { instance, cause, total, end };
                let ranges = Vec::from_iter(tally.ranges.iter());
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
        let mut body = match ranges.first() {
            Some(Range { start, .. }) => {
                format!(
                    "logdrive: {count} records from number {start} of {instance} were lost ({name})"
                )
            }
            None => {
                Loss { instance, records: 0..0, cause }.append_to_header(&mut header);
                format!("logdrive: records of {instance} were lost ({name})")
            }
        };
        if total > count {
            body += &format!(", {total} in total");
        }
        self.push(&body, &header, lost_total::HEADER_NAME, &lost.to_string());
    }

    fn push(&mut self, body: &str, ranges: &[u8], total_name: &str, total: &str) {
        self.slice.push(&Record {
            severity: Severity::Error,
            stream: StreamId(0),
            ticks: self.ticks,
            key: None,
            attributes: &[(loss::HEADER_NAME, ranges), (total_name, total.as_bytes())],
            body: body.as_bytes(),
        });
    }
}
