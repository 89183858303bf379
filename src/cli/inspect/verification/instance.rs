//! Collects what was found of one instance, and judges it for a period. The parent module has a
//! worked example.

use std::collections::BTreeSet;
use std::ops::Range;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{Cause, End, EndKind, LostTotal, Refused};

use crate::inspect::account::InstanceAccount;
use crate::inspect::ranges::{self, Ranges};
use crate::inspect::stretches::{Stretch, Stretches};
use crate::inspect::verification::ends::{self, Count, InstanceEnds};
use crate::inspect::verification::grid::Grid;
use crate::inspect::verification::losses::ReportedLosses;
use crate::inspect::verification::profile::{Ending, GapStart, Profile, Tail};
use crate::inspect::verification::refusals::Refusals;
use crate::inspect::verification::series::{Series, Summary};
use crate::inspect::verification::source::Relevance;
use crate::inspect::verification::span::Span;
use crate::inspect::verification::{Period, Scope, TOLERANCE_MS, earliest, is_after, is_since};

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
    servers: Vec<u32>,
    /// How many records the user says that it has logged.
    pub expected: Option<u64>,
    /// The record numbers of its reports of refused log calls.
    pub refusal_reports: BTreeSet<u64>,
    refusals: Refusals,
    ends: InstanceEnds,
    relevance: Relevance,
    received: Stretches,
    /// The numbers that were found again, once for each time.
    repeated: Vec<Range<u64>>,
    /// How many of those ranges were found before the period last advanced.
    old_repeated: usize,
    dates: Series<Dated>,
    losses: ReportedLosses,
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
    /// An export may lack the records that were logged before this time, although they are stored.
    pub exported_from_ms: Option<i64>,
    /// The duplicates in the period that an export has counted.
    pub counted_duplicates: u64,
}

impl InstanceTally {
    pub(super) fn add_end(&mut self, end: &End, relevance: Relevance, grid: &Grid) {
        // Only the instance's own process is sure to have its name and host.
        let is_own = end.kind == EndKind::Exact || end.time_ms.is_some();
        if self.name.is_empty() || (is_own && !end.name.is_empty()) {
            self.name.clone_from(&end.name);
            self.host.clone_from(&end.host);
        }

        if self.servers.is_empty() {
            self.servers.clone_from(&end.servers);
        }

        self.note_mention(ends::time_of(end));
        self.relevance = self.relevance.max(relevance);
        self.ends.add(end, grid);
        self.refusals.add_end(end, grid);
    }

    /// Notes that it logs to the topics that are read, whatever its ends have said.
    pub(super) fn include(&mut self) {
        self.relevance = Relevance::TheseTopics;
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
            span.newest_ms > latest_ms || self.ends.were_accepted_before(end, span.newest_ms);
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
        self.ends.advance(grid);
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
        let fits_ends = self.ends.start(period).is_none_or(|it| it.time_ms <= latest_ms);
        let precedes_later = later.is_none_or(|later| dated.records <= later.first.records);
        if fits_ends && precedes_later {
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

    pub(super) fn add_lost_file_bytes(&mut self, total: u64, time_ms: i64, grid: &Grid) {
        self.losses.add_file_bytes(total, time_ms, grid);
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

    /// Returns the time of the last record, end, watermark or report that concerns it.
    pub(super) fn active_ms(&self) -> Option<i64> {
        self.mentioned_ms.max(self.newest_ms)
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ends.final_count().is_some()
    }

    /// From now on, records can fill gaps but cannot create new ones.
    pub(super) fn freeze(&mut self) {
        self.frozen_end = Some(self.known_end());
    }

    pub(super) fn unfreeze(&mut self) {
        self.frozen_end = None;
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
        self.ends.start(period).max(self.dated_start(period)).map_or(0, |it| it.records)
    }

    /// Returns the number after the last record that was received or reported as lost.
    fn found_end(&self) -> u64 {
        self.received.end().max(self.losses.end())
    }

    /// Returns how many record numbers the instance is known to have used.
    fn stated_end(&self) -> u64 {
        self.ends.records.max(self.expected_end().unwrap_or(0))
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
        !self.is_ahead || self.ends.heard_ms.is_none()
    }

    /// Returns the numbers of the records that may have been logged in the period.
    fn numbers(&self, period: Period) -> Range<u64> {
        let first = self.first_number(period);
        let mut end = match self.ends.first_after(period) {
            Some(after) => after.records,
            None => self.known_end(),
        };

        // The records below `certain` were logged by the end of the period.
        let mut certain = first;
        if let Some(dated) = self.dates.sum(|start_ms| start_ms <= period.until_ms) {
            certain = certain.max(dated.end.records);
        }
        if let Some(counted) = self.ends.last_within(period) {
            certain = certain.max(counted.records);
        }

        // So the next stored record is dated later. Absent ones before it may be of the period.
        if self.uses_timestamps()
            && let Some(later) = self.received.first_from(certain)
        {
            end = end.min(later);
        }
        first..end.max(first)
    }

    /// Returns whether the instance began after `period`.
    fn is_later(&self, period: Period) -> bool {
        if let Some(first_ms) = self.ends.first_ms {
            return first_ms > period.until_ms;
        }

        let has_records = self.last_ms.is_some();
        if has_records {
            return self.numbers(period).end == 0;
        }

        // It has left no time of its own, so it is placed where another process first mentioned it.
        is_after(self.first_mentioned_ms, period)
    }

    /// Returns whether the instance has ended before the period, or has been silent for too long.
    fn is_past(&self, scope: &Scope<'_>) -> bool {
        let period = scope.period;
        // An end is final only if no record and no watermark follows it. The instance under which a
        // sidecar counts lost files goes on after each of its ends.
        if let Some(count) = self.ends.final_count_before(period)
            && count >= self.known_end()
        {
            return !is_since(self.ends.heard_ms, period.since_ms);
        }

        let is_mentioned = is_since(self.mentioned_ms, period.since_ms);
        let is_asked_for = self.expected.is_some() || period.is_all_time();
        !self.may_have_run(scope) && !is_mentioned && !is_asked_for
    }

    fn may_have_run(&self, scope: &Scope<'_>) -> bool {
        self.was_alive(scope) || self.is_remembered(scope)
    }

    /// Returns whether its next watermark was not yet overdue at the start of the period.
    fn was_alive(&self, scope: &Scope<'_>) -> bool {
        is_since(self.heard_ms(), scope.alive_ms) || self.ends.has_doubt(scope.period)
    }

    /// Returns whether it has no end, and its last watermark is too recent to be forgotten.
    fn is_remembered(&self, scope: &Scope<'_>) -> bool {
        self.ends.is_open_since(scope.remembered_ms, scope.period)
    }

    fn logs_elsewhere(&self) -> bool {
        self.relevance == Relevance::OtherTopics && self.expected.is_none()
    }

    /// Returns when it was last heard of, if it has ended before the period and is not forgotten.
    pub(super) fn earlier_end_ms(&self, scope: &Scope<'_>) -> Option<i64> {
        if !self.has_ended() || self.logs_elsewhere() {
            return None;
        }
        let earlier = scope.remembered_ms..scope.period.since_ms;
        self.heard_ms().filter(|heard_ms| earlier.contains(heard_ms))
    }

    /// Returns the time of its last record or watermark.
    fn heard_ms(&self) -> Option<i64> {
        self.ends.heard_ms.max(self.newest_ms.filter(|_| self.uses_timestamps()))
    }

    /// Returns the result, or `None` if the instance has nothing to do with the period.
    pub(super) fn judge(
        &self,
        instance: InstanceId,
        scope: &Scope<'_>,
    ) -> Option<(InstanceAccount, Profile)> {
        let period = scope.period;
        if self.logs_elsewhere() || period.since_ms > period.until_ms || self.is_later(period) {
            return None;
        }

        // A past run has no numbers in the period, but its loss may have been reported in it.
        if self.is_past(scope) {
            let numbers = u64::MAX..u64::MAX;
            let account = self.account(instance, &numbers, &[], &[]);
            let profile = self.profile(&account, numbers.start, scope);
            return (profile.lost_earlier > 0).then_some((account, profile));
        }

        // Which numbers belong to the period?
        let numbers = self.numbers(period);

        // What became of them?
        let mut absent = ranges::without(std::slice::from_ref(&numbers), self.received.ranges());
        let expired = self.expired(instance, &absent, scope);
        let mut account = self.account(instance, &numbers, &absent, &expired);
        let mut profile = self.profile(&account, numbers.start, scope);
        if scope.is_partial {
            // The receiver that could not be read may have them.
            profile.unchecked = std::mem::take(&mut account.missing);
            account.gaps.clear();
        }

        let mut unexplained = account.gaps.first();
        let may_be_removed = scope.removed_before_ms.is_some() && !period.is_all_time();
        if account.deleted > 0 && (may_be_removed || scope.store.is_export()) {
            // Neither Kafka nor an export lists what it has removed, so they may as well be lost.
            profile.unchecked = account.deleted;
            unexplained = absent.first();
        }
        profile.first_gap = unexplained.map(|gap| self.gap_start(gap.start, period));

        // Can there be more?
        profile.tail = self.tail(&profile, scope);

        ranges::take(&mut absent, &expired);
        profile.complete_until_ms = self.complete_until_ms(&profile, absent.first(), period);
        self.is_listed(&account, &profile, scope).then_some((account, profile))
    }

    /// The first rule that applies decides.
    fn tail(&self, profile: &Profile, scope: &Scope<'_>) -> Tail {
        // Damaged rings have lost records without numbers, which no later count reveals.
        if self.ends.has_damage(scope.period) {
            return Tail::Silent;
        }
        if profile.ending == Ending::Known || profile.is_live {
            return Tail::Known;
        }
        // Only an end completes a whole run that has stopped, whatever the reason for its absence.
        if scope.period.is_all_time() {
            return Tail::Silent;
        }

        // An end can go to any partition, and so can expire before the watermarks of its run.
        if let Some(removed_ms) = scope.ends_removed_before_ms
            && profile.ending == Ending::Unknown
            && !is_since(self.active_ms(), removed_ms)
        {
            return Tail::Expired;
        }
        // A client with `watermarks.topic` writes to it as soon as it has delivered a record.
        if scope.store.needs_watermark_topic() && self.ends.kind.is_none() {
            return Tail::Unreported;
        }

        if self.is_remembered(scope) && !self.was_alive(scope) {
            return Tail::StillSilent;
        }
        Tail::Silent
    }

    /// Returns whether there is anything to say about it for the period.
    fn is_listed(&self, account: &InstanceAccount, profile: &Profile, scope: &Scope<'_>) -> bool {
        let counts = [account.batches, account.lost, account.missing, profile.unchecked];
        let has_records = counts.iter().any(|count| *count > 0);
        let has_findings = !profile.refused.is_empty() || profile.lost_earlier > 0;
        if has_records || has_findings || self.expected.is_some() {
            return true;
        }

        let may_have_more = profile.tail != Tail::Known;
        if scope.period.is_all_time() {
            return may_have_more;
        }

        // An idle run shows that its service was running.
        let was_running = is_since(profile.heard_ms, scope.period.since_ms);
        was_running || (may_have_more && self.may_have_run(scope))
    }

    /// Returns [`Profile::complete_until_ms`], given the first records that are lost or missing.
    fn complete_until_ms(
        &self,
        profile: &Profile,
        gap: Option<&Range<u64>>,
        period: Period,
    ) -> i64 {
        let heard_ms = profile.heard_ms.unwrap_or(period.since_ms);
        // The time must not advance with the start of the period.
        if profile.tail == Tail::StillSilent {
            return heard_ms;
        }
        // These have no time, so they may concern any part of the period.
        if profile.unchecked > 0 || !profile.refused.is_empty() || self.ends.has_damage(period) {
            return period.since_ms;
        }

        let mut until_ms = period.until_ms;
        if let Some(gap) = gap {
            until_ms = until_ms.min(self.time_before(gap.start, period));
        }
        if profile.tail != Tail::Known {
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
        if let Some(time_ms) = scope.removed_before_ms.max(self.exported_from_ms) {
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
        let start = self.ends.start(period).map(|start| start.time_ms);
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

    fn profile(&self, account: &InstanceAccount, first: u64, scope: &Scope<'_>) -> Profile {
        let period = scope.period;
        let ending = self.ending(account, period);
        let is_live = if period.is_all_time() {
            ending == Ending::Unknown && self.heard_ms() > Some(scope.running_ms)
        } else {
            is_after(self.heard_ms(), period)
        };

        let after_ms = self.ends.first_after(period).map(|after| after.time_ms);
        Profile {
            name: self.name.clone(),
            host: self.host.clone(),
            servers: self.servers.clone(),
            last_ms: self.last_ms,
            ending,
            refused: self.refusals.counts(period, after_ms),
            heard_ms: self.heard_ms(),
            has_watermarks: self.ends.heard_ms.is_some(),
            is_live,
            logged: Some(self.known_end().saturating_sub(self.refusal_reports.len() as u64)),
            lost_earlier: self.losses.earlier(first, period),
            lost_file_bytes: self.losses.file_bytes(period),
            complete_until_ms: period.until_ms,
            ..Profile::default()
        }
    }

    fn ending(&self, account: &InstanceAccount, period: Period) -> Ending {
        // A process that was restored from a snapshot can go on after its copy has ended.
        let has_gone_on = self.ends.final_count().is_none_or(|count| self.known_end() > count);
        match self.ends.kind {
            Some(EndKind::Damaged) if period.is_all_time() || self.ends.has_damage(period) => {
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
            duplicates: ranges::count_within(&self.repeated, numbers) + self.counted_duplicates,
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
