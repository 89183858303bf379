//! `site.rate_max`: a limit on the records of each call site per period.
//!
//! A call adds 1 to its site's counter and reads no clock. A background thread ends a *window* each
//! second: it resets the counters whose period is over, and logs the summaries of suppressed calls
//! that are due. Most suppressed calls of a registered site reach only its suppression counter.
//!
//! Each site and severity takes one of [`BUCKETS`] while it is active, and further sites are not
//! limited. A crash loses the counts since the last summary. The rules for users are in the
//! option's entry.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU8, AtomicU16, AtomicU64, Ordering};

use crate::primitives::ids::{Moment, StreamId};
use crate::record::limits::Rate;
use crate::record::site::label::Label;
use crate::record::tag::SiteTag;
use crate::record::value::{FieldsBuf, Value};
use crate::record::{Record, SUPPRESSED_NAME, Severity, Structured};
use crate::ring::registry::suppression;
use crate::ring::registry::suppression::{Owner, Ticket};
use crate::sys::sync::mutex::Mutex;

/// The number of buckets in the rate limiter's hash table. Each counts the log calls of one call
/// site, and is freed after a period without calls. A call site that finds no free bucket is not
/// rate-limited.
const BUCKETS: usize = 8192;
const WINDOW_NANOS: u64 = 1_000_000_000;
const PROBES_MAX: usize = 32;
/// The fewest windows between two summaries of a site. A longer period replaces it.
const SUMMARY_INTERVAL_MIN: u16 = 60;
/// A summary is longer than most records, so it waits until it stands for this many, or for
/// `WAITED_INTERVALS_MAX`.
const SUMMARY_CALLS_MIN: u64 = 10;
const WAITED_INTERVALS_MAX: u16 = 10;

static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// A call site as the limiter sees it.
#[derive(Clone, Copy)]
pub(crate) struct LimitedSite<'a, 'l> {
    /// A hash that identifies the site.
    pub(crate) key: u64,
    /// The severity of the call, which is part of `key`.
    pub(crate) severity: Severity,
    /// Identifies the client's current limits, and is not 0.
    pub(crate) limits_id: u16,
    /// Looks up the site's rate. It is called once for each set of limits.
    pub(crate) rate: &'a dyn Fn() -> Rate,
    /// Describes the site. It is called when the site first exceeds its rate.
    pub(crate) label: &'a dyn Fn() -> Label<'l>,
    /// Lets further calls like this one skip the limiter if it is suppressed. Only a call of a
    /// registered site has one.
    pub(crate) ticket: Option<Ticket>,
}

#[derive(Default)]
struct Bucket {
    /// The call site's hash, or 0 while the bucket is free.
    key: AtomicU64,
    /// The site's [`Rate`]: its count in the low half, then its seconds, and then the ID of the
    /// limits that it comes from.
    rate: AtomicU64,
    /// The number of calls admitted in the current period. Concurrent calls can raise it slightly
    /// above the limit.
    calls: AtomicU64,
    /// The number of suppressed calls that no summary record has reported yet.
    unreported: AtomicU64,
    /// The number of windows that have ended in the current period.
    age: AtomicU16,
    /// The [`SiteTag`]. It is set only when the site exceeds its rate, so that messages which occur
    /// once do not use up the tags.
    site: AtomicU16,
    /// The number of the site's [`Severity`]. It is set with `site`.
    severity: AtomicU8,
    /// The number of windows that must still end before the next summary.
    pause: AtomicU16,
    /// The number of windows that have ended while calls were `unreported`.
    waited: AtomicU16,
}

impl Bucket {
    #[cold]
    fn look_up_rate(&self, site: LimitedSite<'_, '_>) -> u64 {
        let Rate { count, seconds } = (site.rate)();
        let rate = u64::from(site.limits_id) << 48 | u64::from(seconds) << 32 | u64::from(count);
        // Relaxed: the word is self-contained.
        self.rate.store(rate, Ordering::Relaxed);
        rate
    }

    /// Ends a window. Returns the number of calls that the current period has admitted.
    fn end_window(&self) -> u64 {
        // Relaxed, all: counters.
        self.pause.store(self.pause.load(Ordering::Relaxed).saturating_sub(1), Ordering::Relaxed);
        if self.age.fetch_add(1, Ordering::Relaxed).saturating_add(1) < self.period() {
            return self.calls.load(Ordering::Relaxed);
        }

        // Relaxed, both: as above.
        self.age.store(0, Ordering::Relaxed);
        self.calls.swap(0, Ordering::Relaxed)
    }

    /// Returns the length of the site's period, in windows.
    fn period(&self) -> u16 {
        // Relaxed: see `look_up_rate`.
        (self.rate.load(Ordering::Relaxed) >> 32) as u16
    }

    fn summary_interval(&self) -> u16 {
        self.period().max(SUMMARY_INTERVAL_MIN)
    }

    /// Returns whether a recent summary prevents another.
    fn is_paused(&self) -> bool {
        // Relaxed: a counter.
        self.pause.load(Ordering::Relaxed) > 0
    }

    /// Counts a window in which `count` calls were unreported. Returns whether their summary is
    /// due.
    fn await_summary(&self, count: u64) -> bool {
        // Relaxed, both: a counter.
        let waited = self.waited.load(Ordering::Relaxed).saturating_add(1);
        self.waited.store(waited, Ordering::Relaxed);
        let is_overdue = waited / self.summary_interval() >= WAITED_INTERVALS_MAX;
        !self.is_paused() && (count >= SUMMARY_CALLS_MIN || is_overdue)
    }

    fn start_pause(&self) {
        // Relaxed, both: counters.
        self.pause.store(self.summary_interval(), Ordering::Relaxed);
        self.waited.store(0, Ordering::Relaxed);
    }

    /// A call that races with this is admitted, or summarized under another name.
    fn free(&self) {
        // Relaxed, all: see `RateLimiter::admits`.
        self.site.store(0, Ordering::Relaxed);
        self.age.store(0, Ordering::Relaxed);
        // Relaxed, both: as above.
        self.rate.store(0, Ordering::Relaxed);
        self.key.store(0, Ordering::Relaxed);
    }

    fn site(&self) -> SiteTag {
        // Relaxed: see `RateLimiter::admits`.
        SiteTag(self.site.load(Ordering::Relaxed))
    }

    fn severity(&self) -> Severity {
        // Relaxed: see `RateLimiter::admits`.
        Severity::from_number(self.severity.load(Ordering::Relaxed)).unwrap_or(Severity::Warn)
    }
}

/// Counts the calls of each call site to enforce `site.rate_max`, for one client in one process.
pub(crate) struct RateLimiter {
    /// Identifies the limiter as the owner of suppression counters.
    id: u64,
    buckets: Box<[Bucket]>,
    /// The number of each site's suppressed calls that summary records have reported. Log calls
    /// never lock it.
    reported: Mutex<HashMap<SiteTag, u64>>,
    /// The [`Moment`] at which the current window ends.
    window_end: AtomicU64,
}

impl RateLimiter {
    pub(crate) fn new(now: Moment) -> Self {
        let buckets = (0..BUCKETS).map(|_| Bucket::default()).collect();
        let window_end = AtomicU64::new(now.0 + WINDOW_NANOS);
        // Relaxed: only uniqueness matters.
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        suppression::start_window();
        Self { id, buckets, reported: Mutex::default(), window_end }
    }

    /// Returns whether the current one-second window has ended, and if so schedules the end of the
    /// next, so that only one caller gets `true`. Windows end at fixed intervals, however late this
    /// is called.
    pub(super) fn is_due(&self, now: Moment) -> bool {
        let next = |end: u64| Some(now.0 - now.0.checked_sub(end)? % WINDOW_NANOS + WINDOW_NANOS);
        // Relaxed: it only elects one thread.
        self.window_end.try_update(Ordering::Relaxed, Ordering::Relaxed, next).is_ok()
    }

    pub(super) fn window_end(&self) -> Moment {
        // Relaxed: it only bounds a sleep.
        Moment(self.window_end.load(Ordering::Relaxed))
    }

    /// Counts a log call of `site`, and returns whether it is within the site's rate.
    #[inline]
    pub(crate) fn admits(&self, site: LimitedSite<'_, '_>) -> bool {
        let first = (site.key >> 32) as usize % BUCKETS;
        let key = site.key | 1;
        // Relaxed: counters. The table of tags publishes its own entries.
        let is_first = self.buckets[first].key.load(Ordering::Relaxed) == key;
        let found = if is_first { Some(first) } else { self.find(key) };
        let Some(index) = found else { return true };
        let bucket = &self.buckets[index];

        // Relaxed: as above.
        let mut rate = bucket.rate.load(Ordering::Relaxed);
        if (rate >> 48) as u16 != site.limits_id {
            rate = bucket.look_up_rate(site);
        }

        let count = u64::from(rate as u32);
        // Relaxed: as above.
        let has_room = || bucket.calls.load(Ordering::Relaxed) < count;
        if count == 0 || (has_room() && bucket.calls.fetch_add(1, Ordering::Relaxed) < count) {
            return true;
        }

        if bucket.site() == SiteTag::default() {
            // Relaxed, both: as above.
            bucket.severity.store(site.severity as u8, Ordering::Relaxed);
            bucket.site.store(SiteTag::of_label(&(site.label)()).0, Ordering::Relaxed);
        }
        // Relaxed: as above.
        bucket.unreported.fetch_add(1, Ordering::Relaxed);
        if let Some(ticket) = site.ticket {
            ticket.open_counter(Owner { limiter: self.id, bucket: index as u64 });
        }
        false
    }

    /// Returns the index of the bucket of `key`, obtaining a free one if necessary. Returns `None`
    /// if all probed buckets belong to other call sites.
    #[cold]
    fn find(&self, key: u64) -> Option<usize> {
        let probes = (0..PROBES_MAX).map(|at| ((key >> 32) as usize + at) % BUCKETS);
        // Relaxed: see `admits`.
        let is_own = |index: &usize| self.buckets[*index].key.load(Ordering::Relaxed) == key;
        if let Some(index) = probes.clone().find(is_own) {
            return Some(index);
        }

        for index in probes {
            let obtain = |old: u64| (old == 0 || old == key).then_some(key);
            let word = &self.buckets[index].key;
            // Relaxed: see `admits`.
            if word.try_update(Ordering::Relaxed, Ordering::Relaxed, obtain).is_ok() {
                return Some(index);
            }
        }
        None
    }

    /// Returns the number of each site's calls that were suppressed so far.
    pub(crate) fn suppressed(&self) -> HashMap<SiteTag, u64> {
        let mut counts = self.reported.lock().clone();
        for bucket in &self.buckets {
            // Relaxed: statistics.
            if let count @ 1.. = bucket.unreported.load(Ordering::Relaxed) {
                *counts.entry(bucket.site()).or_default() += count;
            }
        }

        // Counts move from the suppression counters to the buckets, so in this order none is read
        // twice.
        suppression::inspect(self.id, |index, count| {
            if count > 0 {
                *counts.entry(self.buckets[index].site()).or_default() += count;
            }
        });
        counts
    }

    /// Starts a new window, and passes the summary records that are due to `log`. All are due if
    /// the window `is_last`. If `log` returns `false`, the next window tries again.
    pub(super) fn end_window(
        &self,
        ticks: u64,
        is_last: bool,
        log: &mut dyn FnMut(&Record<'_, Structured<'_>>) -> bool,
    ) {
        suppression::collect(self.id, |index, count| {
            // Relaxed: see `admits`.
            self.buckets[index].unreported.fetch_add(count, Ordering::Relaxed);
        });

        for bucket in &self.buckets {
            let calls = bucket.end_window();
            // Relaxed: see `admits`.
            let count = bucket.unreported.swap(0, Ordering::Relaxed);
            if count == 0 {
                if calls == 0 && !bucket.is_paused() {
                    bucket.free();
                }
                continue;
            }

            let is_due = bucket.await_summary(count) || is_last;
            if is_due && summarize(bucket, count, ticks, log) {
                bucket.start_pause();
                *self.reported.lock().entry(bucket.site()).or_default() += count;
            } else {
                // Relaxed: a counter.
                bucket.unreported.fetch_add(count, Ordering::Relaxed);
            }
        }

        // A call that was suppressed before its bucket was reset may open a suppression counter at
        // any time.
        suppression::start_window();
    }
}

impl Drop for RateLimiter {
    fn drop(&mut self) {
        suppression::collect(self.id, |_, _| ());
    }
}

/// Returns a site's `file:line`, or else its logger name and template.
fn name_of(site: SiteTag) -> String {
    let label = site.label().unwrap_or_default();
    let [logger, file, template] = label.texts().map(String::from_utf8_lossy);
    match (logger.is_empty(), template.is_empty()) {
        _ if label.has_location() => format!("{file}:{}", label.line),
        (false, false) => format!("{logger}: {template}"),
        (false, true) => logger.into_owned(),
        (true, false) => template.into_owned(),
        (true, true) => "an unnamed site".to_owned(),
    }
}

fn summarize(
    bucket: &Bucket,
    count: u64,
    ticks: u64,
    log: &mut dyn FnMut(&Record<'_, Structured<'_>>) -> bool,
) -> bool {
    let site = name_of(bucket.site());
    let plural = if count == 1 { "" } else { "s" };
    let text = format!("logdrive: site.rate_max suppressed {count} record{plural} from {site}");

    let mut fields = FieldsBuf::default();
    fields.push_as_string(SUPPRESSED_NAME.as_bytes(), Value::Unsigned(count));
    fields.push("suppressed", Value::Unsigned(count));
    fields.push("site", Value::String(site.as_bytes()));

    let body = Structured { fields: fields.fields(), time: None, text: text.as_bytes() };
    let severity = bucket.severity();
    log(&Record { severity, stream: StreamId(0), ticks, key: None, attributes: &[], body })
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    fn admits(limiter: &RateLimiter, key: u64, count: u32, seconds: u16) -> bool {
        let label = &|| Label { template: b"busy", ..Label::default() };
        let rate = &|| Rate { count, seconds };
        let severity = Severity::Info;
        limiter.admits(LimitedSite { key, severity, limits_id: 1, rate, label, ticket: None })
    }

    fn suppressed(limiter: &RateLimiter) -> u64 {
        limiter.suppressed().values().sum()
    }

    #[test]
    fn a_rate_per_minute_lasts_sixty_windows() {
        let limiter = RateLimiter::new(Moment(0));
        let mut admitted = Vec::new();
        for window in 0..62 {
            if admits(&limiter, 7, 2, 60) {
                admitted.push(window);
            }
            limiter.end_window(0, false, &mut |_| true);
        }
        assert_eq!(admitted, [0, 1, 60, 61]);
    }

    /// Returns the seconds and counts of the summaries of a site that is limited to one record per
    /// `period`. It logs `calls` records every `interval` seconds, and closes after `seconds`.
    fn summaries(period: u16, calls: u32, interval: u32, seconds: u32) -> Vec<(u32, u64)> {
        let limiter = RateLimiter::new(Moment(0));
        let mut summaries = Vec::new();
        for second in 0..seconds {
            for _ in 0..if second % interval == 0 { calls } else { 0 } {
                admits(&limiter, 7, 1, period);
            }
            limiter.end_window(0, second + 1 == seconds, &mut |summary| {
                assert_eq!(summary.severity, Severity::Info);
                let Some(Value::Unsigned(count)) = summary.body.fields.get("suppressed") else {
                    panic!("no count");
                };
                summaries.push((second, count));
                true
            });
        }
        summaries
    }

    #[test]
    fn a_site_is_summarized_at_most_once_a_minute_and_for_enough_calls() {
        assert_eq!(summaries(1, 101, 1, 130), [(0, 100), (60, 6000), (120, 6000), (129, 900)]);
        assert_eq!(summaries(1, 21, 30, 80), [(0, 20), (60, 40)], "bursts");
        assert_eq!(summaries(60, 1, 1, 20), [(10, 10), (19, 9)], "a health check");
        assert_eq!(summaries(3600, 20, 1, 200), [(0, 19), (199, 3980)], "once per period");
        assert_eq!(
            summaries(60, 2, 1000, 700),
            [(599, 1)],
            "a single call waits, but not for ever"
        );
    }

    #[test]
    fn windows_end_on_a_fixed_schedule() {
        let limiter = RateLimiter::new(Moment(0));
        let is_due = |millis: &u64| limiter.is_due(Moment(millis * 1_000_000));
        let times = [999, 1090, 1100, 2000, 5500, 5600, 6000];
        assert_eq!(Vec::from_iter(times.into_iter().filter(is_due)), [1090, 2000, 5500, 6000]);
    }

    #[test]
    fn buckets_of_idle_call_sites_are_freed_for_a_busy_one() {
        let limiter = RateLimiter::new(Moment(0));
        let rng = &mut fastrand::Rng::with_seed(1);
        assert!((0..8 * BUCKETS).all(|_| admits(&limiter, rng.u64(..), 1, 1)));
        (0..2).for_each(|_| limiter.end_window(0, false, &mut |_| unreachable!()));
        assert_eq!([(); 3].map(|()| admits(&limiter, 7, 1, 1)), [true, false, false]);
    }

    #[test]
    fn concurrent_calls_are_admitted_or_counted_and_a_failed_summary_is_retried() {
        let limiter = RateLimiter::new(Moment(0));
        let admitted = || (0..500).filter(|_| admits(&limiter, 7, 100, 1)).count();
        assert!(admits(&limiter, 7, 100, 1));
        let admitted: usize = std::thread::scope(|scope| {
            [(); 4].map(|()| scope.spawn(admitted)).map(|it| it.join().unwrap()).iter().sum()
        });
        assert_eq!((admitted, suppressed(&limiter)), (99, 1901));
        let mut counts = Vec::new();
        for has_room in [false, true, true] {
            limiter.end_window(0, false, &mut |summary| {
                counts.push(summary.body.fields.get("suppressed") == Some(Value::Unsigned(1901)));
                has_room
            });
        }
        assert_eq!((counts, suppressed(&limiter)), (vec![true; 2], 1901));
    }
}
