//! Counts batches and ends by instance, wherever they were read.
//!
//! Add the ends first, and then the batches in approximate time order. Any order gives a sound
//! result, but only then does memory not grow with the batches.

use std::collections::{BTreeMap, HashMap};

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{Cause, End, Refused, is_of_doctor, refused};
use logdrive::internals::cli::batch;
use logdrive::internals::cli::batch::{HEADER_BYTES, Header, Origin, RecordView};
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::segments::survey;
use logdrive::internals::cli::segments::survey::{Owner, SurveyError};

use crate::inspect::account::Account;
use crate::inspect::duplicates::{ForeignBatchId, SeenRecords};
use crate::inspect::lost_bytes;
use crate::inspect::verification::collisions::Repeated;
use crate::inspect::verification::grid::Grid;
use crate::inspect::verification::instance::InstanceTally;
use crate::inspect::verification::outages::Arrivals;
use crate::inspect::verification::pauses::Pauses;
use crate::inspect::verification::profile::Profile;
use crate::inspect::verification::series::Series;
use crate::inspect::verification::source::Relevance;
use crate::inspect::verification::span::Span;
use crate::inspect::verification::totals::Totals;
use crate::inspect::verification::{Period, Scope, is_since};

/// The most instances outside the period that are kept, in case they go on. Each takes about 1 KiB.
const UNLISTED_MAX: usize = 1 << 15;

/// Where a batch was read.
#[derive(Clone, Copy)]
pub(crate) struct Place {
    /// An ID of the topic and partition.
    pub partition: usize,
    /// A time by which the batch had been stored, in Unix milliseconds.
    pub stored_ms: i64,
}

pub(crate) struct Tally {
    grid: Grid,
    totals: Series<Totals>,
    pub(super) arrivals: Arrivals,
    pub(super) pauses: Pauses,
    instances: HashMap<InstanceId, Box<InstanceTally>>,
    /// The recent batches of other producers.
    foreign: SeenRecords,
    is_frozen: bool,
    /// The time of the last test record of `doctor`, up to the period's end.
    pub(super) last_test_ms: Option<i64>,
    /// The spans of the last batch.
    spans: Vec<Span>,
    scratch: Vec<u8>,
}

impl Tally {
    /// `expected` lists instances with the total number of records that each one logged.
    pub(super) fn new(grid: Grid, expected: &[(InstanceId, u64)]) -> Self {
        let mut instances = HashMap::<_, Box<InstanceTally>>::new();
        let mut arrivals = Arrivals::default();
        for (instance, records) in expected {
            arrivals.add_expected(*instance);
            instances.entry(*instance).or_default().expected = Some(*records);
        }

        Self {
            grid,
            totals: Series::default(),
            arrivals,
            pauses: Pauses::default(),
            instances,
            foreign: SeenRecords::default(),
            is_frozen: false,
            last_test_ms: None,
            spans: Vec::new(),
            scratch: Vec::new(),
        }
    }

    pub(crate) fn period(&self) -> Period {
        self.grid.period
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.grid.now_ms
    }

    pub(super) fn set_now(&mut self, now_ms: i64) {
        self.grid.now_ms = now_ms;
    }

    /// Moves the period towards `wanted`, and forgets the details of what then precedes it.
    pub(super) fn advance(&mut self, wanted: Period, now_ms: i64) {
        self.set_now(now_ms);
        self.grid.advance(wanted);

        self.totals.take_before(self.grid.period);
        self.totals.advance(&self.grid);
        for of in self.instances.values_mut() {
            of.advance(&self.grid);
        }
    }

    /// Bounds the number of instances that neither `account` has, nor a later period will have.
    pub(super) fn forget_unlisted(&mut self, account: &Account) {
        let mut unlisted = Vec::new();
        for (instance, of) in &self.instances {
            let is_listed =
                account.instances.binary_search_by_key(instance, |it| it.instance).is_ok();
            let is_recent = is_since(of.active_ms(), self.grid.period.since_ms);
            let may_be_listed_later = is_recent && self.grid.moves_until();
            if !is_listed && !may_be_listed_later {
                unlisted.push((!of.has_ended(), of.active_ms(), *instance));
            }
        }

        // Those that have ended are forgotten first, and among them the least recently active.
        unlisted.sort_unstable();
        for (_, _, instance) in unlisted.iter().rev().skip(UNLISTED_MAX) {
            self.instances.remove(instance);
        }
    }

    /// Returns whether anything was found of `instance`, in the period or not.
    pub(crate) fn knows(&self, instance: InstanceId) -> bool {
        self.instances.contains_key(&instance)
    }

    pub(super) fn instance(&mut self, instance: InstanceId) -> Option<&mut InstanceTally> {
        if is_of_doctor(instance) {
            None
        } else if self.is_frozen {
            self.instances.get_mut(&instance).map(Box::as_mut)
        } else {
            Some(self.instances.entry(instance).or_default())
        }
    }

    pub(super) fn add_end(&mut self, end: &End, relevance: Relevance) {
        let grid = self.grid;
        if end.is_pause() {
            if relevance != Relevance::OtherTopics {
                self.pauses.add(end);
            }
        } else if let Some(of) = self.instance(end.instance) {
            of.add_end(end, relevance, &grid);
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
        let mut test_records = 0;
        self.spans.clear();
        survey::walk(header, survey::uncompressed(header, body, &mut scratch)?, |record| {
            match record.run.owner {
                Owner::Ours { instance, .. } if is_of_doctor(instance) => test_records += 1,
                Owner::Ours { instance, first_record } => {
                    let number = first_record.saturating_add(record.run.count.into());
                    self.add_record(record.view, instance, number);
                }
                Owner::Foreign => foreign_records += 1,
            }
        })?;
        self.scratch = scratch;

        if test_records > 0 && header.max_timestamp <= self.grid.period.until_ms {
            self.last_test_ms = self.last_test_ms.max(Some(header.max_timestamp));
        }
        // A store with only a test record is empty, and not complete.
        if test_records > 0 && test_records == header.record_count {
            return Ok(());
        }

        let bytes = (HEADER_BYTES + header.body_bytes()) as u64;
        let mut totals = Totals { batches: 1, bytes, ..Totals::default() };
        for span in &self.spans {
            if let Some(of) = self.instances.get_mut(&span.instance) {
                totals.records += of.add_span(span, place.stored_ms, &self.grid);
            }
        }

        if foreign_records > 0 && !self.is_frozen {
            totals.records += foreign_records;
            totals.foreign_batches = 1;
            let is_fresh = match ForeignBatchId::of(header, 0, place.partition) {
                Some(id) => self.foreign.is_fresh(id),
                None => true,
            };
            if is_fresh {
                totals.foreign_records = foreign_records;
            } else {
                totals.foreign_duplicates = 1;
            }
        }

        if totals.records > 0 || !self.is_frozen {
            self.totals.add(header.max_timestamp, totals, &self.grid);
        }
        Ok(())
    }

    pub(super) fn grid(&self) -> Grid {
        self.grid
    }

    /// Adds to the amount of data that was read, for a source without batches.
    pub(super) fn add_totals(&mut self, totals: Totals) {
        self.totals.add(self.grid.period.since_ms, totals, &self.grid);
    }

    /// Returns the spans of the batch that was added last.
    pub(super) fn spans(&self) -> &[Span] {
        &self.spans
    }

    fn add_record(&mut self, record: &RecordView<'_>, instance: InstanceId, number: u64) {
        let time_ms = record.timestamp_ms;
        let interval_ms = self.grid.interval_of(time_ms);
        // In a compacted batch, the numbers can also jump without an identity header.
        let is_next = self.spans.last().is_some_and(|span| span.records.end == number);
        if !is_next || batch::identity(record).is_some() {
            self.spans.push(Span::new(instance, number, time_ms, interval_ms));
            // Nearly every batch repeats the origin.
            if let Some(of) = self.instance(instance)
                && let Some(origin) = Origin::of(record)
                && (of.name.as_bytes() != origin.name() || of.host.as_bytes() != origin.host())
            {
                of.name = line::plain(origin.name());
                of.host = line::plain(origin.host());
            }
        } else if let Some(span) = self.spans.last_mut()
            && span.interval_ms != interval_ms
        {
            span.is_continued = true;
            self.spans.push(Span::new(instance, number, time_ms, interval_ms));
        }

        if let Some(span) = self.spans.last_mut() {
            span.push(time_ms);
        }
        if record.headers().any(|(name, _)| name == survey::LOSS_NAME) {
            self.add_losses(record, instance);
            self.add_refusals(record, instance, number);
        }
    }

    fn add_losses(&mut self, report: &RecordView<'_>, reporter: InstanceId) {
        let grid = self.grid;
        for loss in survey::losses(report, reporter) {
            if let Some(of) = self.instance(loss.instance) {
                let records = loss.first_record..loss.first_record.saturating_add(loss.count);
                of.add_loss(Cause::from_number(loss.cause), records, report.timestamp_ms, &grid);
            }
            self.name_after(loss.instance, reporter);
        }

        if let Some(lost) = survey::lost_total(report)
            && let Some(of) = self.instance(lost.instance)
        {
            of.add_total(lost, report.timestamp_ms, &grid);
            if let Some(total) = lost_bytes::total(report) {
                of.add_lost_file_bytes(total, report.timestamp_ms, &grid);
            }
            self.name_after(lost.instance, reporter);
        }
    }

    /// Adds the total that `report` states, if any. It has this `number` in `reporter`.
    fn add_refusals(&mut self, report: &RecordView<'_>, reporter: InstanceId, number: u64) {
        if self.is_frozen {
            return;
        }
        let header = report.headers().find(|(name, _)| *name == refused::HEADER_NAME.as_bytes());
        if let Some(refused) = header.and_then(|(_, value)| Refused::parse(value?)) {
            self.add_refused(refused, (reporter, number), report.timestamp_ms);
        }
    }

    /// Adds a total of refused calls, given the instance and the number of its report.
    pub(super) fn add_refused(&mut self, refused: Refused, id: (InstanceId, u64), time_ms: i64) {
        let (reporter, number) = id;
        self.instances.entry(reporter).or_default().refusal_reports.insert(number);
        let instance = refused.instance;
        let of = self.instances.entry(instance).or_default();
        of.add_refused(refused, time_ms, &self.grid);
        self.name_after(instance, reporter);
    }

    /// A client reports only the losses of its own name and host.
    pub(super) fn name_after(&mut self, instance: InstanceId, reporter: InstanceId) {
        if instance != reporter
            && let [Some(of), Some(by)] = self.instances.get_disjoint_mut([&instance, &reporter])
            && of.name.is_empty()
        {
            of.name.clone_from(&by.name);
            of.host.clone_from(&by.host);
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

    pub(super) fn unfreeze(&mut self) {
        self.is_frozen = false;
        for of in self.instances.values_mut() {
            of.unfreeze();
        }
    }

    /// Returns the numbers that were found again since the period last advanced.
    pub(super) fn repeated(&self) -> Repeated {
        let all = self.instances.iter().map(|(instance, of)| (*instance, of.repeated()));
        all.filter(|(_, repeated)| !repeated.is_empty()).collect()
    }

    /// Returns [`super::Judgement::earlier_ends`].
    pub(super) fn earlier_ends(&self, scope: &Scope<'_>) -> BTreeMap<String, i64> {
        let mut ends = BTreeMap::new();
        for of in self.instances.values() {
            if let Some(end_ms) = of.earlier_end_ms(scope) {
                let last_ms = ends.entry(of.name.clone()).or_insert(end_ms);
                *last_ms = end_ms.max(*last_ms);
            }
        }
        ends
    }

    /// Returns the instances of the period in ascending order, and the profile of each.
    pub(super) fn judge(&self, scope: &Scope<'_>) -> (Account, Vec<Profile>) {
        let mut account = self.totals.sum(|_| true).unwrap_or_default().account();
        let mut profiles = Vec::new();
        let mut instances = Vec::from_iter(&self.instances);
        instances.sort_unstable_by_key(|(instance, _)| **instance);

        for (instance, of) in instances {
            account.records = account.records.saturating_sub(of.refusal_reports.len() as u64);
            if let Some((of, profile)) = of.judge(*instance, scope) {
                account.instances.push(of);
                profiles.push(profile);
            }
        }
        (account, profiles)
    }
}
