//! Reads as much of a [`Source`] as a period needs, and keeps the counts for later periods.
//!
//! That is at first the batches from a minute before the period to a minute after it. If records
//! are then absent, the search widens until they are found or cannot be elsewhere: a backlog is
//! stored long after it was logged, and without watermarks, only a run's last record before the
//! period tells with which number the period begins.
//!
//! A gap may be temporary, because batches overtake each other and are not listed atomically.
//! [`Verifier::refresh`] reads what has been appended since.
//!
//! Kafka does not say which records it has removed. A gap is *unchecked*, and not missing, if it
//! follows a time of which some partition has lost records or was not read. Such a gap makes the
//! verdict for a period unknown. The period is shortened instead where these gaps are certain: in a
//! compacted topic, and if the period has no start.

use std::io;
use std::ops::Range;
use std::time::Duration;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::is_of_doctor;
use logdrive::internals::cli::segments::source::SourceError;

use crate::inspect::expired::Expired;
use crate::inspect::verification::grid::{Grid, Motion};
use crate::inspect::verification::histories::{self, Histories};
use crate::inspect::verification::profile::{Profile, Tail};
use crate::inspect::verification::source::{Source, Status, Store};
use crate::inspect::verification::tally::Tally;
use crate::inspect::verification::{
    CLOCK_LEAD_MS_MAX, Judgement, MARGIN_MS, Period, SILENCE_MS_MAX, Scope, TOLERANCE_MS, downtime,
    ends,
};

/// A search that nothing else limits ends after this much without a missing record.
const SEARCH_BYTES_MAX: u64 = 1 << 30;
/// How much is read after the period if no watermark can show that batches are late.
const LATER_BYTES: u64 = 256 << 20;
/// Ends are read from at least this long before the period, for runs whose timestamps are ahead.
const ENDS_MARGIN_MS: i64 = 3_600_000;
/// How far a receiver may have deleted ends beyond the time that it has saved.
const RETENTION_LEAD_MS_MAX: i64 = 65_000;

/// Is called with the bytes read so far and the total.
pub(crate) type Watch<'a> = &'a mut dyn FnMut(u64, u64);

/// What to verify.
#[derive(Clone, Copy, Default)]
pub(crate) struct Request<'a> {
    /// Instances with the total number of records that each one logged.
    pub expected: &'a [(InstanceId, u64)],
    /// The search widens only for the instances that may have this name.
    pub name: Option<&'a str>,
    /// For how long a silent run also counts in later periods.
    pub silence: Duration,
    pub motion: Motion,
}

pub(crate) struct Verifier<'a> {
    source: Box<dyn Source + 'a>,
    request: Request<'a>,
    /// The period that was last asked for, or `None` if counting must begin anew.
    wanted: Option<Period>,
    tally: Tally,
    expired: Expired,
    status: Status,
    extent: Extent,
    /// It is kept when counting begins anew.
    histories: Histories,
}

/// What has been read since counting began. Times are Unix milliseconds.
#[derive(Default)]
struct Extent {
    began_ms: i64,
    /// Batches are listed from `margin_ms` before `alive_ms`, and read up to `to_ms`.
    alive_ms: i64,
    margin_ms: i64,
    to_ms: i64,
    has_stopped: bool,
    /// How much the search for earlier batches has read since it last found a record.
    searched_bytes: u64,
    /// An earlier watermark may have outlasted the end of its run, which would then seem silent.
    has_ends_ms: i64,
}

impl Extent {
    fn start_ms(&self) -> i64 {
        self.alive_ms.saturating_sub(self.margin_ms)
    }

    /// Returns the time before which records may be in batches that were not listed.
    fn unlisted_ms(&self) -> i64 {
        self.start_ms().saturating_add(CLOCK_LEAD_MS_MAX)
    }
}

impl<'a> Verifier<'a> {
    pub(crate) fn new(source: Box<dyn Source + 'a>, request: Request<'a>) -> Self {
        Self {
            source,
            request,
            wanted: None,
            tally: Tally::new(Grid::new(Period::ALL_TIME, Motion::default(), 0), &[]),
            expired: Expired::default(),
            status: Status::default(),
            extent: Extent::default(),
            histories: Histories::default(),
        }
    }

    /// Reads what `period` needs, except what was read for an earlier one. Moving limits are
    /// rounded down, and the period is shortened to the times that retention has not reached.
    pub(crate) fn read(
        &mut self,
        period: Period,
        now_ms: i64,
        watch: Watch<'_>,
    ) -> Result<(), SourceError> {
        self.source.reconnect();
        if self.can_advance_to(period) {
            self.wanted = Some(period);
            self.tally.advance(period, now_ms);
            self.tally.pauses.forget_before(self.silence_start_ms());
            self.tally.arrivals.forget_before(self.silence_start_ms());
            if let Err(failure) = self.refresh(now_ms) {
                if failure.error.kind() == io::ErrorKind::InvalidData {
                    self.wanted = None;
                }
                return Err(failure);
            }
            if !self.status.is_outdated {
                return Ok(());
            }
        }

        self.wanted = None;
        self.begin(period, period.since_ms, now_ms, watch)?;
        if let Some(since_ms) = self.start_after_removals() {
            self.begin(period, since_ms, now_ms, watch)?;
        }
        self.widen(watch)?;
        if period.is_all_time() {
            self.tally.freeze();
        }
        self.wanted = Some(period);
        Ok(())
    }

    /// A limit that is a time of day jumps once a day, and the clock can be set back.
    fn can_advance_to(&self, period: Period) -> bool {
        let Some(last) = self.wanted else { return false };
        let Motion { moves_since, moves_until } = self.request.motion;
        let follows = |old_ms, new_ms, moves| new_ms == old_ms || (moves && new_ms > old_ms);
        follows(last.since_ms, period.since_ms, moves_since)
            && follows(last.until_ms, period.until_ms, moves_until)
    }

    /// Discards all counts, and reads the part of `period` from `since_ms` on.
    fn begin(
        &mut self,
        period: Period,
        since_ms: i64,
        now_ms: i64,
        watch: Watch<'_>,
    ) -> Result<(), SourceError> {
        self.source.rewind();
        self.expired = Expired::default();
        self.status = self.source.status(&mut self.expired, now_ms)?;

        let mut grid = Grid::new(period, self.request.motion, now_ms);
        if !period.is_all_time() {
            grid.period.since_ms = since_ms.max(self.expired.before_ms.unwrap_or(since_ms));
        }
        self.tally = Tally::new(grid, self.request.expected);

        let last_ms = if grid.moves_until() { i64::MAX } else { period.until_ms };
        let expired_ms = self.expired.before_ms.unwrap_or(i64::MIN);
        let has_ends_ms = expired_ms.saturating_add(RETENTION_LEAD_MS_MAX);
        self.extent = Extent {
            began_ms: now_ms,
            alive_ms: self.alive_ms(),
            margin_ms: MARGIN_MS,
            to_ms: last_ms.saturating_add(MARGIN_MS),
            has_ends_ms: has_ends_ms.min(now_ms - SILENCE_MS_MAX),
            ..Extent::default()
        };

        // Read the ends before listing the batches, because an instance tells its end last.
        self.read_ends()?;
        self.source.list(self.extent.start_ms())?;
        self.scan(watch).map(|_bytes| ())
    }

    /// Reads what has been appended. Returns whether there were new batches.
    pub(crate) fn refresh(&mut self, now_ms: i64) -> Result<bool, SourceError> {
        self.tally.set_now(now_ms);
        if !self.tally.period().is_all_time() {
            self.read_ends()?;
        }
        self.source.list(self.extent.start_ms())?;

        let watch = &mut |_read, _all| {};
        let bytes = self.scan(watch)?;
        self.widen(watch)?;
        Ok(bytes > 0)
    }

    /// Like [`Verifier::refresh`], but a check of whole runs is also extended up to now. It must
    /// not follow a refresh, which ignores the newer records.
    pub(crate) fn extend(&mut self, now_ms: i64) -> Result<bool, SourceError> {
        if !self.tally.period().is_all_time() {
            return self.refresh(now_ms);
        }

        self.tally.unfreeze();
        self.read_ends()?;
        let has_batches = self.refresh(now_ms)?;
        self.tally.freeze();
        Ok(has_batches)
    }

    fn read_ends(&mut self) -> Result<(), SourceError> {
        let ends_ms = self.alive_ms().saturating_sub(ENDS_MARGIN_MS).min(self.silence_start_ms());
        // Whole runs need old watermarks only for retention and outages, and outside receivers for
        // names.
        let counts_watermarks =
            !self.tally.period().is_all_time() || self.status.store.needs_watermark_topic();
        let recent_ms = self.extent.began_ms - SILENCE_MS_MAX;

        self.source.read_ends(ends_ms, &mut |end, relevance| {
            // Its arrival must neither begin nor interrupt an outage.
            if is_of_doctor(end.instance) {
                return;
            }

            self.tally.arrivals.add(end);
            // What expires later has been counted by then.
            if self.wanted.is_none() {
                self.expired.add_end(end);
            }
            if counts_watermarks || !end.is_watermark() || ends::time_of(end) >= recent_ms {
                self.tally.add_end(end, relevance);
            }
        })
    }

    /// Reads the listed batches up to the end of the extent, and returns their size.
    fn scan(&mut self, watch: Watch<'_>) -> Result<u64, SourceError> {
        let later_bytes_max = if self.status.store.has_watermarks() { 0 } else { LATER_BYTES };
        let mut bytes = 0;
        let mut later_bytes = 0;

        self.extent.has_stopped = false;
        while !self.extent.has_stopped
            && let Some(step) = self.source.read(&mut self.tally)?
        {
            bytes += step.bytes;
            watch(bytes, bytes.saturating_add(self.source.unread_bytes()));
            if step.reached_ms > self.extent.to_ms {
                later_bytes += step.bytes;
            }
            self.extent.has_stopped = later_bytes > later_bytes_max;
        }

        // Retention updates its list before it deletes a segment, so the list is read last.
        self.status = self.source.status(&mut self.expired, self.tally.now_ms())?;
        self.histories.update(&self.status, self.tally.now_ms());
        Ok(bytes)
    }

    /// Reads earlier and later batches for as long as absent records may be among them.
    fn widen(&mut self, watch: Watch<'_>) -> Result<(), SourceError> {
        let name = self.request.name;
        let mut absent_before = 0;
        while self.status.has_earlier || self.extent.has_stopped {
            let judgement = self.judge();
            let counts = judgement.named(name).map(|(of, it)| of.missing.max(it.unchecked));
            let absent = counts.fold(0, u64::saturating_add);
            if absent < absent_before {
                self.extent.searched_bytes = 0;
            }
            absent_before = absent;

            let needs_later =
                absent > 0 || judgement.named(name).any(|(_, profile)| self.needs_later(profile));
            let needs_earlier =
                judgement.named(name).any(|(_, profile)| self.needs_earlier(profile));
            if needs_earlier {
                self.extent.margin_ms = self.extent.margin_ms.saturating_mul(2);
                self.source.list(self.extent.start_ms())?;
                self.extent.searched_bytes += self.scan(watch)?;
            } else if self.extent.has_stopped && needs_later && !self.status.is_partial() {
                let margin_ms = self.extent.to_ms - judgement.period.until_ms;
                self.extent.to_ms = self.extent.to_ms.saturating_add(margin_ms);
                self.scan(watch)?;
            } else {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether only a later record can show that this run was still running.
    fn needs_later(&self, profile: &Profile) -> bool {
        // Without watermarks, that holds for every ended run, so `LATER_BYTES` limits the search.
        self.status.store.has_watermarks() && profile.tail != Tail::Known && !profile.has_watermarks
    }

    /// Returns whether a gap of this run may be in batches that were not listed.
    fn needs_earlier(&self, profile: &Profile) -> bool {
        let Some(gap) = profile.first_gap else { return false };
        if !self.status.has_earlier || self.status.is_partial() || self.extent.start_ms() <= 0 {
            return false;
        }

        let was_logged_earlier = gap.logged_after_ms < self.extent.unlisted_ms();
        // A server searches by timestamps, and those of a sidecar can be of any age.
        let is_dated_earlier = gap.dated_after_ms < self.extent.unlisted_ms();
        let may_search = self.extent.searched_bytes < SEARCH_BYTES_MAX;
        match self.status.store {
            Store::Directories => was_logged_earlier,
            Store::Receivers { .. } => was_logged_earlier || (is_dated_earlier && may_search),
            Store::Kafka { .. } | Store::Export { .. } => {
                (was_logged_earlier || is_dated_earlier) && may_search
            }
        }
    }

    /// Returns the later start that a period in Kafka should have, if any.
    fn start_after_removals(&self) -> Option<i64> {
        let period = self.tally.period();
        let since_ms = match period.since_ms {
            0 => self.status.removed_before_ms?,
            _ => self.status.compacted_before_ms?,
        };

        let judgement = self.judge();
        let has_removals = judgement.profiles.iter().any(|profile| profile.unchecked > 0);
        // A later start would hide them.
        let has_losses =
            judgement.instances().any(|(of, it)| of.lost > 0 || it.refused_total() > 0);
        let fits = (period.since_ms..period.until_ms).contains(&since_ms);
        (fits && has_removals && !has_losses).then_some(since_ms)
    }

    /// Returns [`Scope::alive_ms`].
    fn alive_ms(&self) -> i64 {
        let period = self.tally.period();
        if !self.status.store.has_watermarks() {
            return period.since_ms;
        }
        downtime::start_of_uptime(&self.downtimes(), SILENCE_MS_MAX, period.since_ms)
    }

    fn silence_start_ms(&self) -> i64 {
        let silence_ms = self.request.silence.as_millis().try_into().unwrap_or(i64::MAX);
        let period = self.tally.period();
        period.until_ms.saturating_sub(silence_ms).min(period.since_ms)
    }

    fn downtimes(&self) -> Vec<Range<i64>> {
        downtime::of(&self.status.uptimes, self.tally.now_ms())
    }

    /// Returns whether anything was read of `instance`.
    pub(crate) fn knows(&self, instance: InstanceId) -> bool {
        self.tally.knows(instance)
    }

    /// Returns the result so far. It lists no files and no damage.
    pub(crate) fn judge(&self) -> Judgement {
        let Self { status, extent, tally, expired, .. } = self;
        let period = tally.period();
        let has_unlisted = status.has_earlier && status.store.is_kafka();
        let unlisted_ms = has_unlisted.then_some(extent.unlisted_ms());
        // The watermarks of a run that is not overdue yet will show whether it is running.
        let due_ms = tally.now_ms() - SILENCE_MS_MAX;
        // A run that has just been killed must not pass because its clock was a little ahead.
        let running_ms = extent.began_ms.saturating_add(TOLERANCE_MS);
        let scope = Scope {
            period,
            running_ms: if status.store.has_watermarks() { running_ms } else { i64::MAX },
            alive_ms: self.alive_ms(),
            remembered_ms: self.silence_start_ms().max(extent.has_ends_ms),
            expired,
            removed_before_ms: status.removed_before_ms.max(unlisted_ms),
            is_partial: status.is_partial(),
            store: status.store,
            ends_removed_before_ms: status.ends_removed_before_ms.map(|it| it.min(due_ms)),
        };
        let (account, profiles) = tally.judge(&scope);

        let kept_ms = status.ends_removed_before_ms.unwrap_or(extent.has_ends_ms);
        let may_hide_runs = !period.is_all_time() && kept_ms > self.silence_start_ms();

        // A whole run may be gone without leaving a gap.
        let reached_ms = expired.before_ms.max(status.removed_before_ms);
        let is_shortened = self.wanted.is_some_and(|wanted| wanted.since_ms < period.since_ms);
        let expired_ms = reached_ms.filter(|time_ms| *time_ms >= period.since_ms);
        Judgement {
            store: status.store,
            servers: status.servers.clone(),
            period,
            expired_ms: expired_ms.or(is_shortened.then_some(period.since_ms)),
            watermarks_expired_ms: may_hide_runs.then_some(kept_ms),
            has_test_record: tally.last_test_ms >= Some(period.since_ms),
            outages: tally.arrivals.outages(&self.downtimes(), kept_ms, tally.now_ms(), &scope),
            new_receivers: histories::new_receivers(&status.histories, period.since_ms),
            earlier_ends: tally.earlier_ends(&scope),
            pauses: tally.pauses.within(period, self.silence_start_ms()),
            account,
            profiles,
        }
    }

    /// Returns the result with the files and their damage. This compares the new duplicates.
    pub(crate) fn conclude(&mut self) -> Result<Judgement, SourceError> {
        let mut judgement = self.judge();
        self.source.add_damage(&self.tally, &mut judgement.account)?;
        self.histories.report(judgement.period.since_ms, &mut judgement.servers);
        self.tally.forget_unlisted(&judgement.account);
        Ok(judgement)
    }
}
