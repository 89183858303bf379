//! A simulated process, and the independent count of what became of its records.

use std::ops::RangeInclusive;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{Cause, DropReason, End, EndKind, Loss};

use super::store::Sent;

pub(super) const WATERMARK_MS: i64 = 15_000;
/// A spool drops its oldest records beyond this many.
const SPOOL_RECORDS_MAX: usize = 150;

#[derive(Clone, Copy, Debug)]
pub(super) struct Service {
    /// It logs at one in this many ticks.
    pub ticks_per_record: u32,
    /// How far its timestamps are from the truth, as those of a sidecar's files can be.
    pub offset_ms: i64,
    pub has_watermarks: bool,
}

pub(super) struct Logged {
    pub time_ms: i64,
    pub copies: u64,
}

pub(super) struct Run {
    pub instance: InstanceId,
    pub service: Service,
    pub logged: Vec<Logged>,
    pub refused_ms: Vec<i64>,
    pub spool: Vec<Sent>,
    dropped: Option<Loss>,
    pub untold: Vec<End>,
    next_watermark_ms: i64,
    /// When it has logged or counted the last thing that reached a receiver.
    pub heard_ms: Option<i64>,
    pub watermark_ms: Option<i64>,
    pub has_told_end: bool,
}

impl Run {
    pub(super) fn new(id: usize, service: Service, now_ms: i64) -> Self {
        let mut run = Self {
            instance: InstanceId((id as u128).to_be_bytes()),
            service,
            logged: Vec::new(),
            refused_ms: Vec::new(),
            spool: Vec::new(),
            dropped: None,
            untold: Vec::new(),
            next_watermark_ms: now_ms,
            heard_ms: None,
            watermark_ms: None,
            has_told_end: false,
        };
        run.log(now_ms);
        run.count_if_due(now_ms);
        run
    }

    pub(super) fn log(&mut self, now_ms: i64) {
        self.push(now_ms, now_ms + self.service.offset_ms, None);
        if self.spool.len() > SPOOL_RECORDS_MAX {
            let number = self.spool.remove(0).number;
            let cause = Cause::Dropped(DropReason::ALL[0]);
            let first = Loss { instance: self.instance, records: number..number, cause };
            self.dropped.get_or_insert(first).records.end += 1;
        }
    }

    pub(super) fn report_losses(&mut self, now_ms: i64) {
        if let Some(loss) = self.dropped.take() {
            self.push(now_ms, now_ms, Some(loss));
        }
    }

    fn push(&mut self, time_ms: i64, timestamp_ms: i64, report: Option<Loss>) {
        let number = self.logged.len() as u64;
        self.spool.push(Sent { instance: self.instance, number, timestamp_ms, report });
        self.logged.push(Logged { time_ms, copies: 0 });
    }

    pub(super) fn count_if_due(&mut self, now_ms: i64) {
        if self.service.has_watermarks && now_ms >= self.next_watermark_ms {
            self.next_watermark_ms = now_ms + WATERMARK_MS;
            self.state(EndKind::Open, Some(now_ms));
        }
    }

    /// Queues an end. Recovery does not know its time.
    pub(super) fn state(&mut self, kind: EndKind, time_ms: Option<i64>) {
        let mut end = End::new(self.instance, kind, "shop web1");
        end.records = self.logged.len() as u64;
        end.set_refused("ring_full", self.refused_ms.len() as u64);
        if self.service.has_watermarks {
            end.first_ms = Some(self.logged[0].time_ms);
            end.time_ms = time_ms;
        }
        self.untold.push(end);
    }

    /// Ends it as an OOM kill ends a pod without a volume.
    pub(super) fn vanish(&mut self) {
        self.spool.clear();
        self.untold.clear();
    }

    pub(super) fn within(&self, times: &RangeInclusive<i64>) -> impl Iterator<Item = &Logged> {
        self.logged.iter().filter(|record| times.contains(&record.time_ms))
    }

    pub(super) fn absent(&self, times: &RangeInclusive<i64>) -> Vec<i64> {
        self.within(times).filter(|record| record.copies == 0).map(|it| it.time_ms).collect()
    }

    pub(super) fn refused(&self, times: &RangeInclusive<i64>) -> u64 {
        self.refused_ms.iter().filter(|time_ms| times.contains(time_ms)).count() as u64
    }
}
