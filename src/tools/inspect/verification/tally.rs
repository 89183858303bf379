//! Counts batches and ends by instance, wherever they were read.
//!
//! Add the ends first, and then the batches in approximate time order. Any order gives a sound
//! result, but only then does memory not grow with the batches.

use std::collections::HashMap;

use crate::batch::origin::Origin;
use crate::batch::{self, HEADER_BYTES, Header, RecordView};
use crate::primitives::end::End;
use crate::primitives::ids::InstanceId;
use crate::primitives::loss::Cause;
use crate::primitives::refused::{self, Refused};
use crate::record::line;
use crate::tools::inspect::account::Account;
use crate::tools::inspect::duplicates::{ForeignBatchId, SeenRecords};
use crate::tools::inspect::expired::Expired;
use crate::tools::inspect::survey::{self, Owner, SurveyError};
use crate::tools::inspect::verification::collisions::Repeated;
use crate::tools::inspect::verification::instance::InstanceTally;
use crate::tools::inspect::verification::span::Span;
use crate::tools::inspect::verification::{Judgement, Period};

/// Where a batch was read.
#[derive(Clone, Copy)]
pub(crate) struct Place {
    /// An ID of the topic and partition.
    pub partition: usize,
    /// A time by which the batch had been stored, in Unix milliseconds.
    pub stored_ms: i64,
}

pub(crate) struct Tally {
    period: Period,
    alive_ms: i64,
    /// The counts of all that was read. It has no instances.
    totals: Account,
    instances: HashMap<InstanceId, Box<InstanceTally>>,
    /// The recent batches of other producers.
    foreign: SeenRecords,
    is_frozen: bool,
    /// The spans of the last batch.
    spans: Vec<Span>,
    scratch: Vec<u8>,
}

impl Tally {
    /// `expected` lists instances with the total number of records that each one logged.
    pub(crate) fn new(period: Period, expected: &[(InstanceId, u64)]) -> Self {
        let mut instances = HashMap::<_, Box<InstanceTally>>::new();
        for (instance, records) in expected {
            instances.entry(*instance).or_default().expected = Some(*records);
        }
        Self {
            period,
            alive_ms: period.since_ms,
            totals: Account::default(),
            instances,
            foreign: SeenRecords::default(),
            is_frozen: false,
            spans: Vec::new(),
            scratch: Vec::new(),
        }
    }

    /// An instance without an end that was heard of since `time_ms` may have run in the period.
    pub(super) fn assume_alive_since(&mut self, time_ms: i64) {
        self.alive_ms = time_ms;
    }

    pub(crate) fn period(&self) -> Period {
        self.period
    }

    /// Returns whether anything was found of `instance`, in the period or not.
    pub(crate) fn knows(&self, instance: InstanceId) -> bool {
        self.instances.contains_key(&instance)
    }

    fn instance(&mut self, instance: InstanceId) -> Option<&mut InstanceTally> {
        match self.is_frozen {
            true => self.instances.get_mut(&instance).map(Box::as_mut),
            false => Some(self.instances.entry(instance).or_default()),
        }
    }

    pub(crate) fn add_end(&mut self, end: &End) {
        let period = self.period;
        if let Some(of) = self.instance(end.instance) {
            of.add_end(end, period);
        }
    }

    /// Adds a batch. If it cannot be read, its records stay missing.
    pub(crate) fn add_batch(
        &mut self,
        header: &Header,
        body: &[u8],
        place: Place,
    ) -> Result<(), SurveyError> {
        let mut scratch = std::mem::take(&mut self.scratch);
        let mut foreign_records = 0;
        self.spans.clear();
        survey::walk(header, survey::uncompressed(header, body, &mut scratch)?, |record| {
            match record.run.owner {
                Owner::Ours { instance, first_record } => {
                    let number = first_record.saturating_add(record.run.count.into());
                    self.add_record(record.view, instance, number);
                }
                Owner::Foreign => foreign_records += 1,
            }
        })?;
        self.scratch = scratch;
        let mut records = 0;
        for span in &self.spans {
            if let Some(of) = self.instances.get_mut(&span.instance) {
                records += of.add_span(span, place.stored_ms);
            }
        }
        if foreign_records > 0 && !self.is_frozen {
            records += foreign_records;
            self.add_foreign(header, foreign_records, place);
        }
        if records > 0 || !self.is_frozen {
            self.totals.batches += 1;
            self.totals.records += records;
            self.totals.bytes += (HEADER_BYTES + header.body_bytes()) as u64;
        }
        Ok(())
    }

    /// Returns the spans of the batch that was added last.
    pub(super) fn spans(&self) -> &[Span] {
        &self.spans
    }

    fn add_record(&mut self, record: &RecordView<'_>, instance: InstanceId, number: u64) {
        // In a compacted batch, the numbers can also jump without an identity header.
        let is_next = self.spans.last().is_some_and(|span| span.records.end == number);
        if !is_next || batch::identity(record).is_some() {
            self.spans.push(Span::new(instance, number));
            // Nearly every batch repeats the origin.
            if let Some(of) = self.instance(instance)
                && let Some(origin) = Origin::of(record)
                && (of.name.as_bytes() != origin.name() || of.host.as_bytes() != origin.host())
            {
                of.name = line::plain(origin.name());
                of.host = line::plain(origin.host());
            }
        }
        if let Some(span) = self.spans.last_mut() {
            span.push(record.timestamp_ms, self.period);
        }
        if record.headers().any(|(name, _)| name == survey::LOSS_NAME) {
            self.add_losses(record, instance);
            self.add_refusals(record, instance, number);
        }
    }

    fn add_losses(&mut self, report: &RecordView<'_>, reporter: InstanceId) {
        let period = self.period;
        for loss in survey::losses(report, reporter) {
            if let Some(of) = self.instance(loss.instance) {
                let records = loss.first_record..loss.first_record.saturating_add(loss.count);
                of.add_loss(Cause::from_number(loss.cause), records, report.timestamp_ms, period);
            }
            self.name_after(loss.instance, reporter);
        }
        if let Some(lost) = survey::lost_total(report)
            && let Some(of) = self.instance(lost.instance)
        {
            of.add_total(lost, report.timestamp_ms, period);
            self.name_after(lost.instance, reporter);
        }
    }

    /// Adds the total that `report` states, if any. It has this `number` in `reporter`.
    fn add_refusals(&mut self, report: &RecordView<'_>, reporter: InstanceId, number: u64) {
        let header = report.headers().find(|(name, _)| *name == refused::HEADER_NAME.as_bytes());
        let refused = header.and_then(|(_, value)| Refused::parse(value?));
        let Some(refused) = refused.filter(|_| !self.is_frozen) else { return };
        self.instances.entry(reporter).or_default().refusal_reports.insert(number);
        let instance = refused.instance;
        let of = self.instances.entry(instance).or_default();
        of.add_refused(refused, report.timestamp_ms, self.period);
        self.name_after(instance, reporter);
    }

    /// A client reports only the losses of its own name and host.
    fn name_after(&mut self, instance: InstanceId, reporter: InstanceId) {
        if instance != reporter
            && let [Some(of), Some(by)] = self.instances.get_disjoint_mut([&instance, &reporter])
            && of.name.is_empty()
        {
            of.name.clone_from(&by.name);
            of.host.clone_from(&by.host);
        }
    }

    fn add_foreign(&mut self, header: &Header, records: u64, place: Place) {
        self.totals.foreign_batches += 1;
        let id = ForeignBatchId::of(header, 0, place.partition);
        if id.is_none_or(|id| self.foreign.is_fresh(id)) {
            self.totals.foreign_records += records;
        } else {
            self.totals.foreign_duplicates += 1;
        }
    }

    /// From now on, batches can fill gaps but cannot create new ones. Without a period, that is
    /// what ends the wait for batches that have been overtaken.
    pub(crate) fn freeze(&mut self) {
        self.is_frozen = true;
        for of in self.instances.values_mut() {
            of.freeze();
        }
    }

    pub(super) fn repeated(&self) -> Repeated {
        let all = self.instances.iter().map(|(instance, of)| (*instance, of.repeated()));
        all.filter(|(_, repeated)| !repeated.is_empty()).collect()
    }

    /// Returns the gaps that may have begun before `time_ms`, as expired.
    pub(crate) fn absent_before(&self, time_ms: i64) -> Expired {
        let mut expired = Expired::default();
        for (instance, of) in &self.instances {
            expired.add(*instance, of.absent_before(time_ms));
        }
        expired
    }

    /// Returns the result so far. It lists no files and no damage.
    pub(crate) fn judge(&self, expired: &Expired) -> Judgement {
        let mut account = self.totals.clone();
        let mut profiles = Vec::new();
        let mut instances = Vec::from_iter(&self.instances);
        instances.sort_unstable_by_key(|(instance, _)| **instance);
        for (instance, of) in instances {
            account.records = account.records.saturating_sub(of.refusal_reports.len() as u64);
            if let Some((of, profile)) =
                of.judge(*instance, self.period, self.alive_ms, expired.end_of(*instance))
            {
                account.instances.push(of);
                profiles.push(profile);
            }
        }
        let expired_ms = expired.before_ms.filter(|time_ms| *time_ms >= self.period.since_ms);
        Judgement { period: self.period, expired_ms, account, profiles }
    }
}
