//! Collects what was found of one instance, and judges it for a period.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::primitives::end::{End, EndKind};
use crate::primitives::ids::InstanceId;
use crate::primitives::loss::Cause;
use crate::primitives::lost_total::LostTotal;
use crate::primitives::refused::Refused;
use crate::tools::inspect::account::InstanceAccount;
use crate::tools::inspect::ranges::{self, Ranges};
use crate::tools::inspect::stretches::{Stretch, Stretches};
use crate::tools::inspect::verification::grid::Grid;
use crate::tools::inspect::verification::losses::Losses;
use crate::tools::inspect::verification::profile::{Ending, GapStart, Profile};
use crate::tools::inspect::verification::refusals::Refusals;
use crate::tools::inspect::verification::series::{Series, Summary};
use crate::tools::inspect::verification::source::Relevance;
use crate::tools::inspect::verification::span::Span;
use crate::tools::inspect::verification::statements::{self, Count, Statements};
use crate::tools::inspect::verification::{Period, Scope, TOLERANCE_MS, earliest};

/// The records whose timestamps are in one interval.
#[derive(Clone, Copy)]
struct Dated {
    /// The lowest number, with the timestamp of that record.
    first: Count,
    /// The number after the highest, with the timestamp of the record before it.
    end: Count,
    batches: u64,
}

impl Summary for Dated {
    fn merge(&mut self, other: &Self) {
        self.first = self.first.min(other.first);
        self.end = self.end.max(other.end);
        self.batches += other.batches;
    }
}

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
    relevance: Relevance,
    received: Stretches,
    /// The numbers that were found again, once for each time.
    repeated: Vec<Range<u64>>,
    /// How many of those ranges were found before the period last advanced.
    old_repeated: usize,
    dates: Series<Dated>,
    losses: Losses,
    /// The times of the first and of the last end, watermark or report that concerns it.
    first_mentioned_ms: Option<i64>,
    mentioned_ms: Option<i64>,
    /// The records that timestamps place before the period. It never falls, because they are
    /// forgotten.
    dated_start: Option<Count>,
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
    pub(super) fn add_end(&mut self, end: &End, relevance: Relevance, grid: &Grid) {
        // Only the instance's own process is sure to have its name and host.
        let is_own = end.kind == EndKind::Exact || end.time_ms.is_some();
        if self.name.is_empty() || (is_own && !end.name.is_empty()) {
            self.name.clone_from(&end.name);
            self.host.clone_from(&end.host);
        }

        self.note_mention(statements::time_of(end));
        self.relevance = self.relevance.max(relevance);
        self.statements.add(end, grid);
        self.refusals.add_end(end, grid);
    }

    /// Adds records that were stored by `stored_ms`. Returns how many are not ignored.
    pub(super) fn add_span(&mut self, span: &Span, stored_ms: i64, grid: &Grid) -> u64 {
        let end = self.unless_frozen(span.records.end);
        if end <= span.records.start {
            return 0;
        }

        self.relevance = Relevance::TheseTopics;
        let latest_ms = stored_ms.saturating_add(TOLERANCE_MS);
        self.is_ahead |=
            span.newest_ms > latest_ms || self.statements.were_accepted_before(end, span.newest_ms);
        let newest_ms = span.newest_ms.min(latest_ms);
        self.last_ms = self.last_ms.max(Some(span.newest_ms));
        self.newest_ms = self.newest_ms.max(Some(newest_ms));

        let first = Count { records: span.records.start, time_ms: span.first_ms };
        let last = Count { records: end, time_ms: span.last_ms };
        if span.interval_ms < grid.period.since_ms {
            self.place_before(last, grid.period);
        }

        let records = first.records.max(self.first_number(grid.period))..end;
        let batches = u64::from(!records.is_empty() && !span.is_continued);
        self.dates.add(span.interval_ms, Dated { first, end: last, batches }, grid);

        let stretch = Stretch { records, first_ms: span.first_ms, last_ms: newest_ms };
        for repeated in self.received.add(stretch) {
            match self.repeated[self.old_repeated..].last_mut() {
                Some(known) if known.end == repeated.start => known.end = repeated.end,
                Some(_) | None => self.repeated.push(repeated),
            }
        }
        end - span.records.start
    }

    /// Forgets the details of what precedes the period of `grid`.
    pub(super) fn advance(&mut self, grid: &Grid) {
        self.statements.advance(grid);
        self.refusals.advance(grid);
        for dated in self.dates.take_before(grid.period) {
            // If its last records are mixed with those of the next interval, only the first counts.
            self.place_before(dated.first, grid.period);
            self.place_before(dated.end, grid.period);
            self.dates.add(i64::MIN, Dated { batches: 0, ..dated }, grid);
        }
        self.dates.advance(grid);

        let first = self.first_number(grid.period);
        self.received.forget_below(first);
        self.repeated.retain(|records| records.end > first);
        self.old_repeated = self.repeated.len();
        self.losses.advance(grid, first);
        if self.expected.is_none() {
            self.refusal_reports.retain(|number| *number >= first);
        }
    }

    /// Places records before `period`, unless their timestamp is older than it can be.
    fn place_before(&mut self, dated: Count, period: Period) {
        let latest_ms = dated.time_ms.saturating_add(TOLERANCE_MS);
        let later = self.dates.sum(|start_ms| start_ms >= period.since_ms);
        let fits_statements =
            self.statements.start(period).is_none_or(|it| it.time_ms <= latest_ms);
        let precedes_later = later.is_none_or(|later| dated.records <= later.first.records);
        if fits_statements && precedes_later {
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
        grid: &Grid,
    ) {
        let records = records.start..self.unless_frozen(records.end);
        if !records.is_empty() {
            self.losses.add(cause, records, time_ms, grid);
            self.note_mention(time_ms);
        }
    }

    pub(super) fn add_total(&mut self, mut lost: LostTotal, time_ms: i64, grid: &Grid) {
        lost.end = self.unless_frozen(lost.end);
        self.losses.add_total(lost, time_ms, grid);
        self.note_mention(time_ms);
    }

    /// Adds the total of refused calls that a report at `time_ms` states.
    pub(super) fn add_refused(&mut self, refused: Refused, time_ms: i64, grid: &Grid) {
        self.refusals.add_report(refused.reason, refused.total, time_ms, grid);
        self.note_mention(time_ms);
    }

    fn note_mention(&mut self, time_ms: i64) {
        self.first_mentioned_ms = earliest(self.first_mentioned_ms, Some(time_ms));
        self.mentioned_ms = self.mentioned_ms.max(Some(time_ms));
    }

    /// Returns the time of the last record, statement or report that concerns it.
    pub(super) fn active_ms(&self) -> Option<i64> {
        self.mentioned_ms.max(self.newest_ms)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.statements.final_count().is_some()
    }

    /// From now on, records can fill gaps but cannot create new ones.
    pub(super) fn freeze(&mut self) {
        self.frozen_end = Some(self.known_end());
    }

    fn unless_frozen(&self, end: u64) -> u64 {
        self.frozen_end.map_or(end, |frozen| frozen.min(end))
    }

    /// Returns the numbers that were newly found again, as disjoint ranges in ascending order.
    pub(super) fn repeated(&self) -> Vec<Range<u64>> {
        Ranges::of(self.repeated[self.old_repeated..].iter().cloned()).coverage().covered
    }

    /// Returns the records that timestamps and loss reports place before `period`.
    fn dated_start(&self, period: Period) -> Option<Count> {
        // The records that follow a loss may be much older than its report.
        let undated = |records| Count { records, time_ms: i64::MIN };
        self.dated_start.max(self.losses.end_before(period).map(undated))
    }

    fn first_number(&self, period: Period) -> u64 {
        self.statements.start(period).max(self.dated_start(period)).map_or(0, |it| it.records)
    }

    /// Returns the number after the last record that was received or reported as lost.
    fn found_end(&self) -> u64 {
        self.received.end().max(self.losses.end())
    }

    /// Returns how many record numbers the instance is known to have used.
    fn stated_end(&self) -> u64 {
        self.statements.records.max(self.expected_end().unwrap_or(0))
    }

    /// Returns the number after the last record that was found or stated.
    fn known_end(&self) -> u64 {
        self.found_end().max(self.stated_end())
    }

    /// Returns how many record numbers the instance should have used, or `None` if the caller did
    /// not say how many records it logged.
    ///
    /// A record that reports refused log calls also takes a number. The client's `accepted` count
    /// includes such a report only if it was lost, so the other reports are added here.
    fn expected_end(&self) -> Option<u64> {
        let expected = self.expected?;
        let lost = self.losses.listed();
        let is_kept = |number: &&u64| !lost.iter().any(|range| range.contains(*number));
        Some(expected.saturating_add(self.refusal_reports.iter().filter(is_kept).count() as u64))
    }

    /// Returns whether the timestamps say when records were accepted, or are all that there is.
    fn uses_timestamps(&self) -> bool {
        !self.is_ahead || self.statements.heard_ms.is_none()
    }

    /// Returns the numbers of the records that may have been logged in the period.
    fn numbers(&self, period: Period) -> Range<u64> {
        let first = self.first_number(period);
        let after = self.statements.first_after(period);
        let mut end = after.map_or(self.known_end(), |after| after.records);

        let dated = self.dates.sum(|start_ms| start_ms <= period.until_ms).map(|it| it.end);
        let within = dated.max(self.statements.last_within(period));
        let certain = first.max(within.map_or(0, |within| within.records));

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
            None if self.last_ms.is_some() => return self.numbers(period).end == 0,
            None => self.first_mentioned_ms,
            first_ms => first_ms,
        };
        first_ms > Some(period.until_ms)
    }

    /// Returns whether the instance has ended before the period, or has been silent for too long.
    fn is_past(&self, scope: &Scope<'_>) -> bool {
        let period = scope.period;
        // The instance under which a sidecar counts lost files goes on after each of its ends.
        if self.statements.final_count_before(period) >= Some(self.known_end()) {
            return self.statements.heard_ms < Some(period.since_ms);
        }

        let may_have_run =
            self.was_alive(scope) || self.statements.is_open_since(scope.remembered_ms, period);
        let is_mentioned = self.mentioned_ms >= Some(period.since_ms);
        let is_asked_for = self.expected.is_some() || period.is_all_time();
        !may_have_run && !is_mentioned && !is_asked_for
    }

    /// Returns whether its next watermark was not yet overdue at the start of the period.
    fn was_alive(&self, scope: &Scope<'_>) -> bool {
        self.heard_ms() >= Some(scope.alive_ms) || self.statements.has_doubt(scope.period)
    }

    /// Returns the time of its last record or watermark.
    fn heard_ms(&self) -> Option<i64> {
        self.statements.heard_ms.max(self.newest_ms.filter(|_| self.uses_timestamps()))
    }

    /// Returns the result, or `None` if the instance has nothing to do with the period.
    pub(super) fn judge(
        &self,
        instance: InstanceId,
        scope: &Scope<'_>,
    ) -> Option<(InstanceAccount, Profile)> {
        let period = scope.period;
        let is_elsewhere = self.relevance == Relevance::OtherTopics && self.expected.is_none();
        if is_elsewhere || period.since_ms > period.until_ms || self.is_later(period) {
            return None;
        }

        let is_past = self.is_past(scope);
        let numbers = if is_past { u64::MAX..u64::MAX } else { self.numbers(period) };
        let mut absent = ranges::without(std::slice::from_ref(&numbers), self.received.ranges());
        let expired = self.expired(instance, &absent, scope);
        let mut account = self.account(instance, &numbers, &absent, &expired);
        let mut profile = self.profile(&account, numbers.start, period);
        if is_past {
            return (profile.lost_earlier > 0).then_some((account, profile));
        }

        if scope.is_partial {
            profile.unchecked = std::mem::take(&mut account.missing);
            account.gaps.clear();
        }
        let mut unexplained = account.gaps.first();
        if scope.removed_before_ms.is_some() && account.deleted > 0 && !period.is_all_time() {
            profile.unchecked = account.deleted;
            unexplained = absent.first();
        }
        profile.first_gap = unexplained.map(|gap| self.gap_start(gap.start, period));

        let is_present = self.judge_silence(&mut profile, scope);
        ranges::take(&mut absent, &expired);
        profile.complete_until_ms = self.complete_until_ms(&profile, absent.first(), period);

        let counts = [account.batches, account.lost, account.missing, profile.unchecked];
        let has_records = counts.iter().any(|count| *count > 0);
        let has_findings = !profile.refused.is_empty() || profile.lost_earlier > 0;
        let is_listed = has_records || is_present || has_findings || self.expected.is_some();
        is_listed.then_some((account, profile))
    }

    /// Notes in `profile` whether it is silent. Returns whether it may have run in the period.
    fn judge_silence(&self, profile: &mut Profile, scope: &Scope<'_>) -> bool {
        let period = scope.period;
        let is_heard_later = profile.heard_ms > Some(period.until_ms);
        let has_open_tail = profile.ending != Ending::Known && !is_heard_later;
        let is_silent = has_open_tail || self.statements.has_damage(period);
        if period.is_all_time() {
            profile.is_silent = is_silent;
            return is_silent;
        }

        let was_alive = self.was_alive(scope);
        profile.is_silent = is_silent && scope.has_watermarks;
        profile.has_unknown_tail = is_silent && !scope.has_watermarks;
        profile.is_still_silent =
            is_silent && !was_alive && self.statements.is_open_since(scope.remembered_ms, period);

        let is_heard_since_start = profile.heard_ms >= Some(period.since_ms);
        is_heard_since_start || (is_silent && was_alive) || profile.is_still_silent
    }

    /// Returns [`Profile::complete_until_ms`], given the first records that are lost or missing.
    fn complete_until_ms(
        &self,
        profile: &Profile,
        gap: Option<&Range<u64>>,
        period: Period,
    ) -> i64 {
        let heard_ms = profile.heard_ms.unwrap_or(period.since_ms);
        if profile.is_still_silent {
            return heard_ms;
        }
        if profile.unchecked > 0
            || !profile.refused.is_empty()
            || self.statements.has_damage(period)
        {
            return period.since_ms;
        }

        let mut until_ms = period.until_ms;
        if let Some(gap) = gap {
            until_ms = until_ms.min(self.time_before(gap.start, period));
        }
        if profile.is_silent || profile.has_unknown_tail {
            until_ms = until_ms.min(heard_ms);
        }
        until_ms.max(period.since_ms)
    }

    /// Returns ranges that cover those of the `absent` records that retention may explain.
    fn expired(
        &self,
        instance: InstanceId,
        absent: &[Range<u64>],
        scope: &Scope<'_>,
    ) -> Vec<Range<u64>> {
        if let Some(time_ms) = scope.removed_before_ms {
            let is_early = |gap: &&Range<u64>| self.time_before(gap.start, scope.period) < time_ms;
            return absent.iter().take_while(is_early).cloned().collect();
        }

        if absent.is_empty() {
            return Vec::new();
        }
        let first_kept = self.received.first_from(0).unwrap_or(u64::MAX);
        scope.expired.records_of(instance, first_kept, scope.period.since_ms)
    }

    /// Returns the latest time that is known to precede the `absent` record.
    fn time_before(&self, absent: u64, period: Period) -> i64 {
        let start = self.statements.start(period).map(|start| start.time_ms);
        let dated_start = self.dated_start(period).map(|start| start.time_ms);
        let dated = self.received.time_before(absent).or(dated_start);
        start.max(dated.filter(|_| !self.is_ahead)).unwrap_or(i64::MIN)
    }

    fn gap_start(&self, absent: u64, period: Period) -> GapStart {
        let before = self.dates.before(period).filter(|it| it.end.records <= absent);
        let dated_ms = self.received.time_before(absent).or(before.map(|it| it.end.time_ms));
        GapStart {
            logged_after_ms: self.time_before(absent, period),
            dated_after_ms: dated_ms.unwrap_or(i64::MIN),
        }
    }

    fn profile(&self, account: &InstanceAccount, first: u64, period: Period) -> Profile {
        let after_ms = self.statements.first_after(period).map(|after| after.time_ms);
        Profile {
            name: self.name.clone(),
            host: self.host.clone(),
            last_ms: self.last_ms,
            ending: self.ending(account, period),
            refused: self.refusals.counts(period, after_ms),
            heard_ms: self.heard_ms(),
            has_watermarks: self.statements.heard_ms.is_some(),
            lost_earlier: self.losses.earlier(first, period),
            complete_until_ms: period.until_ms,
            ..Profile::default()
        }
    }

    fn ending(&self, account: &InstanceAccount, period: Period) -> Ending {
        // A process that was restored from a snapshot can go on after its copy has ended.
        let has_gone_on = Some(self.known_end()) > self.statements.final_count();
        match self.statements.kind {
            Some(EndKind::Damaged)
                if period.is_all_time() || self.statements.has_damage(period) =>
            {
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
        expired: &[Range<u64>],
    ) -> InstanceAccount {
        let mut gaps = absent.to_vec();
        let mut causes = self.losses.take_listed(&mut gaps);
        let deleted = ranges::take(&mut gaps, expired);
        self.losses.take_unlisted(&mut gaps, &mut causes);
        causes.retain(|_, records| *records > 0);

        let batches: u64 = self.dates.iter().map(|dated| dated.batches).sum();
        let found = numbers.end - numbers.start - ranges::count(absent);
        let reports = self.refusal_reports.range(numbers.clone()).count() as u64;
        InstanceAccount {
            instance,
            batches: if found > 0 { batches.max(1) } else { 0 },
            records: found.saturating_sub(reports),
            duplicates: ranges::count_within(&self.repeated, numbers),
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
