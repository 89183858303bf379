//! Collects what was found of one instance, and judges it for a period.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::primitives::end::{End, EndKind};
use crate::primitives::ids::InstanceId;
use crate::primitives::loss::Cause;
use crate::primitives::lost_total::LostTotal;
use crate::primitives::refused::Refused;
use crate::tools::inspect::account::InstanceAccount;
use crate::tools::inspect::ranges::{self, Ranges};
use crate::tools::inspect::verification::profile::{Ending, Profile};
use crate::tools::inspect::verification::refusals::Refusals;
use crate::tools::inspect::verification::span::Span;
use crate::tools::inspect::verification::statements::{self, Count, Statements};
use crate::tools::inspect::verification::stretches::Stretches;
use crate::tools::inspect::verification::{Period, TOLERANCE_MS, earliest};

#[derive(Default)]
pub(super) struct InstanceTally {
    pub name: String,
    pub host: String,
    /// How many records the user says that it has logged.
    pub expected: Option<u64>,
    /// The record numbers of its reports of refused log calls.
    pub refusal_reports: BTreeSet<u64>,
    refusals: Refusals,
    statements: Statements,
    batches: u64,
    received: Stretches,
    lost: BTreeMap<Cause, Ranges>,
    /// Those of `lost` whose report is dated in the period.
    reported_in_period: Ranges,
    /// The highest total and the highest end that the loss reports state for each cause.
    totals: BTreeMap<Cause, LostTotal>,
    /// The times of the first and of the last end, watermark or report that concerns it.
    first_mentioned_ms: Option<i64>,
    mentioned_ms: Option<i64>,
    /// The records that timestamps and loss reports place before the period. It never falls,
    /// because they are forgotten.
    dated_start: Option<Count>,
    /// The lowest number of a record that is not dated before the period.
    first_since: Option<u64>,
    /// The number after the last record that is not dated after the period.
    end_until: u64,
    /// The highest timestamp.
    last_ms: Option<i64>,
    /// The same, but no later than the record was stored.
    newest_ms: Option<i64>,
    /// Whether a record is dated later than it was accepted or stored.
    is_ahead: bool,
    /// The numbers from this one on are ignored.
    frozen_end: Option<u64>,
}

impl InstanceTally {
    pub(super) fn add_end(&mut self, end: &End, period: Period) {
        // Only the instance's own process is sure to have its name and host.
        let is_own = end.kind == EndKind::Exact || end.time_ms.is_some();
        if self.name.is_empty() || is_own && !end.name.is_empty() {
            self.name.clone_from(&end.name);
            self.host.clone_from(&end.host);
        }
        self.note_mention(statements::time_of(end));
        self.statements.add(end, period);
        self.refusals.add_end(end, period);
    }

    /// Adds records that were stored by `stored_ms`. Returns how many are not ignored.
    pub(super) fn add_span(&mut self, span: &Span, stored_ms: i64) -> u64 {
        let end = self.unless_frozen(span.records.end);
        if end <= span.records.start {
            return 0;
        }
        let latest_ms = stored_ms.saturating_add(TOLERANCE_MS);
        self.is_ahead |=
            span.newest_ms > latest_ms || self.statements.were_accepted_before(end, span.newest_ms);
        let newest_ms = span.newest_ms.min(latest_ms);
        self.last_ms = self.last_ms.max(Some(span.newest_ms));
        self.newest_ms = self.newest_ms.max(Some(newest_ms));
        self.first_since = self.first_since.into_iter().chain(span.first_since).min();
        self.end_until = self.end_until.max(span.end_until);
        if let Some(time_ms) = span.before_ms {
            self.place_before(Count { records: span.first_since.unwrap_or(end), time_ms });
        }
        let records = span.records.start.max(self.first_number())..end;
        self.batches += u64::from(!records.is_empty());
        self.received.add(records, newest_ms);
        end - span.records.start
    }

    /// Places records before the period, unless their timestamp is older than it can be.
    fn place_before(&mut self, dated: Count) {
        let latest_ms = dated.time_ms.saturating_add(TOLERANCE_MS);
        let is_plausible = self.statements.start().is_none_or(|start| start.time_ms <= latest_ms)
            && self.first_since.is_none_or(|first| dated.records <= first);
        if is_plausible {
            self.dated_start = self.dated_start.max(Some(dated));
            self.received.forget_below(dated.records);
        }
    }

    /// Adds `records` that a report at `time_ms` declares as lost.
    pub(super) fn add_loss(
        &mut self,
        cause: Cause,
        records: Range<u64>,
        time_ms: i64,
        period: Period,
    ) {
        let count = self.unless_frozen(records.end).saturating_sub(records.start);
        if count == 0 {
            return;
        }
        self.lost.entry(cause).or_default().add(records.start, count);
        if period.contains(time_ms) {
            self.reported_in_period.add(records.start, count);
        }
        self.note_report(records.end, time_ms, period);
    }

    pub(super) fn add_total(&mut self, mut lost: LostTotal, time_ms: i64, period: Period) {
        lost.end = self.unless_frozen(lost.end);
        let known = self.totals.entry(lost.cause).or_insert(lost);
        known.total = known.total.max(lost.total);
        known.end = known.end.max(lost.end);
        self.note_report(lost.end, time_ms, period);
    }

    /// Adds the total of refused calls that a report at `time_ms` states.
    pub(super) fn add_refused(&mut self, refused: Refused, time_ms: i64, period: Period) {
        self.refusals.add_report(refused.reason, refused.total, time_ms, period);
        self.note_mention(time_ms);
    }

    fn note_mention(&mut self, time_ms: i64) {
        self.first_mentioned_ms = earliest(self.first_mentioned_ms, Some(time_ms));
        self.mentioned_ms = self.mentioned_ms.max(Some(time_ms));
    }

    fn note_report(&mut self, end: u64, time_ms: i64, period: Period) {
        self.note_mention(time_ms);
        if time_ms < period.since_ms {
            // The records that follow may be much older than the report.
            let dated = Count { records: end, time_ms: i64::MIN };
            self.dated_start = self.dated_start.max(Some(dated));
        }
    }

    /// From now on, records can fill gaps but cannot create new ones.
    pub(super) fn freeze(&mut self) {
        self.frozen_end = Some(self.found_end().max(self.stated_end()));
    }

    fn unless_frozen(&self, end: u64) -> u64 {
        self.frozen_end.map_or(end, |frozen| frozen.min(end))
    }

    /// Returns the numbers that were found more than once, as disjoint ranges in ascending order.
    pub(super) fn repeated(&self) -> Vec<Range<u64>> {
        Ranges::of(self.received.repeated().iter().cloned()).coverage().covered
    }

    /// Returns the last count that precedes the period.
    fn start(&self) -> Option<Count> {
        self.statements.start().max(self.dated_start)
    }

    fn first_number(&self) -> u64 {
        self.start().map_or(0, |start| start.records)
    }

    /// Returns the number after the last record that was received or reported as lost.
    fn found_end(&self) -> u64 {
        let listed = self.lost.values().filter_map(|lost| Some(lost.coverage().covered.pop()?.end));
        let unlisted = self.totals.values().map(|total| total.end);
        listed.chain(unlisted).fold(self.received.end(), u64::max)
    }

    /// Returns how many record numbers the instance is known to have used.
    fn stated_end(&self) -> u64 {
        self.statements.records.max(self.expected_end().unwrap_or(0))
    }

    /// Returns how many record numbers the instance should have used, or `None` if the caller did
    /// not say how many records it logged.
    ///
    /// A record that reports refused log calls also takes a number. The client's `accepted` count
    /// includes such a report only if it was lost, so the other reports are added here.
    fn expected_end(&self) -> Option<u64> {
        let expected = self.expected?;
        let lost = Vec::from_iter(self.lost.values().flat_map(|lost| lost.coverage().covered));
        let is_kept = |number: &&u64| !lost.iter().any(|range| range.contains(*number));
        Some(expected.saturating_add(self.refusal_reports.iter().filter(is_kept).count() as u64))
    }

    /// Returns whether the timestamps say when records were accepted, or are all that there is.
    fn uses_timestamps(&self) -> bool {
        !self.is_ahead || self.statements.heard_ms.is_none()
    }

    /// Returns the numbers of the records that may have been logged in the period.
    fn numbers(&self) -> Range<u64> {
        let first = self.first_number();
        let Statements { within, after, .. } = self.statements;
        let mut end = after.map_or(self.found_end().max(self.stated_end()), |after| after.records);
        let certain = first.max(self.end_until).max(within.map_or(0, |within| within.records));
        if self.uses_timestamps()
            && let Some(later) = self.received.first_from(certain)
        {
            end = end.min(later);
        }
        first..end.max(first)
    }

    /// Returns whether the instance began after `period`. One that has left no time of its own is
    /// placed where it was first mentioned.
    fn is_later(&self, period: Period) -> bool {
        let first_ms = match self.statements.first_ms {
            None if self.last_ms.is_some() => return self.numbers().end == 0,
            None => self.first_mentioned_ms,
            first_ms => first_ms,
        };
        first_ms > Some(period.until_ms)
    }

    /// Returns whether the instance has ended or fallen silent before `period`.
    fn is_past(&self, period: Period, alive_ms: i64) -> bool {
        // The instance under which a sidecar counts lost files goes on after each of its ends.
        if self.statements.ended_before >= Some(self.found_end().max(self.stated_end())) {
            return self.statements.heard_ms < Some(period.since_ms);
        }
        self.heard_ms() < Some(alive_ms)
            && self.mentioned_ms < Some(period.since_ms)
            && !self.statements.has_doubt
            && self.expected.is_none()
            && !period.is_all_time()
    }

    /// Returns the time of its last record or watermark.
    fn heard_ms(&self) -> Option<i64> {
        self.statements.heard_ms.max(self.newest_ms.filter(|_| self.uses_timestamps()))
    }

    /// Returns the result, or `None` if the instance has nothing to do with `period`. Its records
    /// below `expired_end` have expired. It may have run if it was heard of since `alive_ms`.
    pub(super) fn judge(
        &self,
        instance: InstanceId,
        period: Period,
        alive_ms: i64,
        expired_end: u64,
    ) -> Option<(InstanceAccount, Profile)> {
        if period.since_ms > period.until_ms || self.is_later(period) {
            return None;
        }
        let is_past = self.is_past(period, alive_ms);
        let numbers = if is_past { u64::MAX..u64::MAX } else { self.numbers() };
        let absent = ranges::without(std::slice::from_ref(&numbers), self.received.ranges());
        let account = self.account(instance, &numbers, &absent, expired_end);
        let mut profile = self.profile(&account, numbers.start, period);
        if is_past {
            return (profile.lost_earlier > 0).then_some((account, profile));
        }
        profile.is_silent = profile.ending != Ending::Known
            && profile.heard_ms <= Some(period.until_ms)
            || self.statements.has_damage;
        profile.missing_after_ms = account.gaps.first().map(|gap| self.time_before(gap.start));
        let mut until_ms = period.until_ms;
        if account.lost > 0 || account.missing > 0 {
            let first = absent.iter().find(|gap| gap.end > expired_end);
            until_ms = until_ms.min(first.map_or(i64::MIN, |gap| self.time_before(gap.start)));
        }
        if profile.is_silent {
            until_ms = until_ms.min(profile.heard_ms.unwrap_or(i64::MIN));
        }
        if !profile.refused.is_empty() || self.statements.has_damage {
            until_ms = i64::MIN;
        }
        profile.complete_until_ms = until_ms.max(period.since_ms);
        let has_records = [account.batches, account.lost, account.missing] != [0; 3];
        let is_present = match period.is_all_time() {
            true => profile.is_silent,
            false => {
                profile.heard_ms >= Some(period.since_ms)
                    || profile.is_silent
                        && (self.statements.has_doubt || profile.heard_ms >= Some(alive_ms))
            }
        };
        let has_findings = !profile.refused.is_empty() || profile.lost_earlier > 0;
        let is_listed = has_records || is_present || has_findings || self.expected.is_some();
        is_listed.then_some((account, profile))
    }

    /// Returns the end of the last gap that may have begun before `time_ms`, or 0.
    pub(super) fn absent_before(&self, time_ms: i64) -> u64 {
        let absent = ranges::without(&[self.numbers()], self.received.ranges());
        let early = absent.iter().take_while(|gap| self.time_before(gap.start) < time_ms);
        early.last().map_or(0, |gap| gap.end)
    }

    /// Returns the latest time that is known to precede the `absent` record.
    fn time_before(&self, absent: u64) -> i64 {
        let start = self.statements.start().map(|start| start.time_ms);
        let dated = self.received.time_before(absent).or(self.dated_start.map(|it| it.time_ms));
        start.max(dated.filter(|_| !self.is_ahead)).unwrap_or(i64::MIN)
    }

    fn profile(&self, account: &InstanceAccount, first: u64, period: Period) -> Profile {
        let reported = self.reported_in_period.coverage().covered;
        Profile {
            name: self.name.clone(),
            host: self.host.clone(),
            last_ms: self.last_ms,
            ending: self.ending(account, period),
            refused: self.refusals.counts(),
            heard_ms: self.heard_ms(),
            is_ahead: self.is_ahead,
            has_watermarks: self.statements.heard_ms.is_some(),
            lost_earlier: ranges::count_within(&reported, &(0..first)),
            complete_until_ms: period.until_ms,
            ..Profile::default()
        }
    }

    fn ending(&self, account: &InstanceAccount, period: Period) -> Ending {
        // A process that was restored from a snapshot can go on after its copy has ended.
        let has_gone_on = self.found_end().max(self.stated_end()) > self.statements.records;
        match self.statements.kind {
            Some(EndKind::Damaged) if period.is_all_time() || self.statements.has_damage => {
                Ending::RingsLost
            }
            _ if account.expected.is_some() && account.beyond == 0 => Ending::Known,
            Some(EndKind::Exact) if !has_gone_on => Ending::Known,
            Some(EndKind::Cut) => Ending::RingsLost,
            Some(EndKind::Exact | EndKind::Open | EndKind::Damaged) | None => Ending::Unknown,
        }
    }

    /// Explains the `absent` ones among `numbers`.
    fn account(
        &self,
        instance: InstanceId,
        numbers: &Range<u64>,
        absent: &[Range<u64>],
        expired_end: u64,
    ) -> InstanceAccount {
        let mut gaps = absent.to_vec();
        let mut causes = BTreeMap::new();
        for (cause, lost) in &self.lost {
            let rest = ranges::without(&gaps, lost.coverage().covered);
            causes.insert(*cause, ranges::count(&gaps) - ranges::count(&rest));
            gaps = rest;
        }
        let deleted = ranges::take_oldest(&mut gaps, u64::MAX, expired_end);
        // Lost records of which the reports state only the count are taken to be the oldest.
        let mut totals = Vec::from_iter(self.totals.values());
        totals.sort_by_key(|total| total.end);
        for LostTotal { cause, total, end, .. } in totals {
            let listed = self.lost.get(cause).map_or(0, |lost| lost.coverage().unique);
            let unlisted = ranges::take_oldest(&mut gaps, total.saturating_sub(listed), *end);
            *causes.entry(*cause).or_default() += unlisted;
        }
        causes.retain(|_, records| *records > 0);
        let found = numbers.end - numbers.start - ranges::count(absent);
        let reports = self.refusal_reports.range(numbers.clone()).count() as u64;
        InstanceAccount {
            instance,
            batches: if found > 0 { self.batches } else { 0 },
            records: found.saturating_sub(reports),
            duplicates: ranges::count_within(self.received.repeated(), numbers),
            lost: causes.values().sum(),
            causes: causes.into_iter().collect(),
            deleted,
            missing: ranges::count(&gaps),
            gaps,
            expected: self.expected,
            beyond: self.expected_end().map_or(0, |end| self.found_end().saturating_sub(end)),
        }
    }
}
