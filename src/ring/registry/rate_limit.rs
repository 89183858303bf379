//! `site.rate_max`: a limit on the records of each call site per window of one second.
//!
//! A call adds 1 to its site's counter and reads no clock. A background thread ends each window: it
//! resets the counters, and logs how many calls of each site were suppressed.

use std::io::Write as _;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use crate::primitives::ids::{Moment, StreamId};
use crate::record::site::label::Label;
use crate::record::value::{FieldsBuf, Value};
use crate::record::{Record, SUPPRESSED_NAME, Severity, Structured};
use crate::sys::intern::Interner;

/// The number of buckets in the rate limiter's hash table. Each counts the log calls of one call
/// site, and is freed after a one-second window without calls. A call site that finds no free
/// bucket is not rate-limited.
const BUCKETS: usize = 8192;
/// Marks a call site whose name has not been stored, in `Bucket::name`. A name is needed only to
/// report suppressed calls, so it is stored when the site first exceeds the rate limit. This keeps
/// messages that occur once from using up the fixed space for names.
const UNNAMED: u32 = 0;
/// The value of `Bucket::name` for calls with neither a source location nor a message template.
/// Their call sites cannot be told apart, so the rate limit never suppresses them.
const UNLIMITED: u32 = u32::MAX;
const WINDOW_NANOS: u64 = 1_000_000_000;
const PROBES_MAX: usize = 32;
/// The maximum length in bytes of a call site's name in the record that reports its suppressed
/// calls. Longer names are truncated.
const NAME_BYTES_MAX: usize = 200;

/// The names of the call sites that have exceeded the rate limit. A name is the site's `file:line`
/// or, failing that, its message template. The names take at most 512 KiB of static memory, since
/// log calls must not allocate.
static NAMES: Interner<16_384> = Interner::new();

#[derive(Default)]
struct Bucket {
    /// The call site's hash, or 0 while the bucket is free. A bucket is freed after a window
    /// without calls.
    key: AtomicU64,
    /// The number of calls admitted in the current window. Concurrent calls can raise it slightly
    /// above the limit.
    calls: AtomicU64,
    /// The number of suppressed calls that no summary record has reported yet.
    unreported: AtomicU64,
    /// The call site's name for reports of suppressed calls, as its index in [`NAMES`] plus 1. It
    /// is [`UNNAMED`] until the site first exceeds the limit, and [`UNLIMITED`] if the calls cannot
    /// be attributed to one site and are therefore never suppressed.
    name: AtomicU32,
}

/// Counts the calls of each call site to enforce `site.rate_max`, for one client in one process.
pub(crate) struct RateLimiter {
    buckets: Box<[Bucket]>,
    /// The number of suppressed calls that have already been reported. The limiter reports them by
    /// logging one warning per call site at the end of each one-second window.
    reported: AtomicU64,
    /// The [`Moment`] at which the current one-second window ends and the call counts are due to be
    /// reset.
    window_end: AtomicU64,
}

impl RateLimiter {
    pub(crate) fn new(now: Moment) -> Self {
        let buckets = (0..BUCKETS).map(|_| Bucket::default()).collect();
        let window_end = AtomicU64::new(now.0 + WINDOW_NANOS);
        Self { buckets, reported: AtomicU64::new(0), window_end }
    }

    /// Returns whether the current one-second window has ended, and if so schedules the end of the
    /// next, so that only one caller gets `true`. Windows end at fixed intervals, however late this
    /// is called.
    pub(super) fn is_due(&self, now: Moment) -> bool {
        let next = |end: u64| Some(now.0 - now.0.checked_sub(end)? % WINDOW_NANOS + WINDOW_NANOS);
        // Relaxed: it only elects one thread.
        self.window_end.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next).is_ok()
    }

    /// Counts a log call from the call site whose hash is `key`. Returns whether it is within the
    /// limit of `rate_max` calls per site and one-second window. `label` describes the site for the
    /// report of suppressed calls, and is called only when the site first exceeds the limit.
    #[inline]
    pub(crate) fn admits<'a>(
        &self,
        rate_max: u64,
        key: u64,
        label: &dyn Fn() -> Label<'a>,
    ) -> bool {
        let (first, key) = (&self.buckets[(key >> 32) as usize % BUCKETS], key | 1);
        // Relaxed: counters. `NAMES` publishes its own entries.
        let is_first = first.key.load(Ordering::Relaxed) == key;
        let Some(bucket) = is_first.then_some(first).or_else(|| self.find(key)) else {
            return true;
        };
        // Relaxed: as above.
        if bucket.calls.load(Ordering::Relaxed) < rate_max
            && bucket.calls.fetch_add(1, Ordering::Relaxed) < rate_max
        {
            return true;
        }
        // Relaxed: as above.
        let mut name = bucket.name.load(Ordering::Relaxed);
        if name == UNNAMED {
            name = intern_name(&label());
            // Relaxed: as above.
            bucket.name.store(name, Ordering::Relaxed);
        }
        if name != UNLIMITED {
            // Relaxed: as above.
            bucket.unreported.fetch_add(1, Ordering::Relaxed);
        }
        name == UNLIMITED
    }

    /// Returns the bucket of `key`, claiming a free one if necessary. Returns `None` if all probed
    /// buckets belong to other call sites.
    #[cold]
    fn find(&self, key: u64) -> Option<&Bucket> {
        let probes = (0..PROBES_MAX).map(|at| &self.buckets[((key >> 32) as usize + at) % BUCKETS]);
        // Relaxed: see `admits`.
        let is_own = |bucket: &&Bucket| bucket.key.load(Ordering::Relaxed) == key;
        let take = |bucket: &&Bucket| {
            let claim = |old: u64| (old == 0 || old == key).then_some(key);
            // Relaxed: see `admits`.
            bucket.key.fetch_update(Ordering::Relaxed, Ordering::Relaxed, claim).is_ok()
        };
        probes.clone().find(is_own).or_else(|| probes.clone().find(take))
    }

    /// The number of calls that were suppressed so far.
    pub(crate) fn suppressed(&self) -> u64 {
        // Relaxed: statistics.
        let unreported = self.buckets.iter().map(|it| it.unreported.load(Ordering::Relaxed));
        self.reported.load(Ordering::Relaxed) + unreported.sum::<u64>()
    }

    /// Starts a new window, and passes a summary record for each call site with suppressed calls to
    /// `log`. If `log` returns `false`, those calls are carried over to the site's next summary.
    pub(super) fn end_window(
        &self,
        ticks: u64,
        log: &mut dyn FnMut(&Record<'_, Structured<'_>>) -> bool,
    ) {
        for bucket in &self.buckets {
            // Relaxed: see `admits`.
            let calls = bucket.calls.swap(0, Ordering::Relaxed);
            let count = bucket.unreported.swap(0, Ordering::Relaxed);
            if calls == 0 && count == 0 {
                // A call that races with this is admitted, or summarized under another name.
                // Relaxed: see `admits`.
                bucket.name.store(UNNAMED, Ordering::Relaxed);
                bucket.key.store(0, Ordering::Relaxed);
            } else if count > 0 {
                // Relaxed: see `admits`.
                let index = u16::try_from(bucket.name.load(Ordering::Relaxed).wrapping_sub(1));
                let name = index.ok().and_then(|it| NAMES.get(it)).unwrap_or(b"an unnamed site");
                let is_logged = summarize(name, count, ticks, log);
                let counter = if is_logged { &self.reported } else { &bucket.unreported };
                // Relaxed: a counter.
                counter.fetch_add(count, Ordering::Relaxed);
            }
        }
    }
}

/// Builds a call site's name from `label` and stores it in `NAMES`. Returns its index there plus 1,
/// to be kept in [`Bucket::name`]. Returns `UNLIMITED` if `label` identifies no call site, and an
/// index without a name if `NAMES` is full.
#[cold]
fn intern_name(label: &Label<'_>) -> u32 {
    if !label.is_site() {
        return UNLIMITED;
    }
    let mut buffer = [0; NAME_BYTES_MAX];
    let mut rest = &mut buffer[..];
    let (file, mut digits) = (label.origin.file, itoa::Buffer::new());
    let pieces: [&[u8]; 3] = if label.has_location() {
        let end_of_path = &file[file.len().saturating_sub(NAME_BYTES_MAX - ":4294967295".len())..];
        [end_of_path, b":", digits.format(label.line).as_bytes()]
    } else if label.name().is_empty() {
        [label.template, b"", b""]
    } else {
        [label.name(), b": ", label.template]
    };
    let _truncated = pieces.iter().try_for_each(|piece| rest.write_all(piece));
    let length = NAME_BYTES_MAX - rest.len();
    NAMES.intern(&buffer[..length]).map_or(UNLIMITED - 1, |index| u32::from(index) + 1)
}

fn summarize(
    name: &[u8],
    count: u64,
    ticks: u64,
    log: &mut dyn FnMut(&Record<'_, Structured<'_>>) -> bool,
) -> bool {
    let (site, plural) = (String::from_utf8_lossy(name), if count == 1 { "" } else { "s" });
    let text = format!("logdrive: site.rate_max suppressed {count} record{plural} from {site}");
    let mut fields = FieldsBuf::default();
    fields.push_as_string(SUPPRESSED_NAME.as_bytes(), Value::Unsigned(count));
    fields.push("suppressed", Value::Unsigned(count));
    fields.push("site", Value::String(site.as_bytes()));
    let body = Structured { fields: fields.fields(), time: None, text: text.as_bytes() };
    let (severity, stream) = (Severity::Warn, StreamId(0));
    log(&Record { severity, stream, ticks, key: None, attributes: &[], body })
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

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
        let label = || Label { template: b"late", ..Label::default() };
        let rng = &mut fastrand::Rng::with_seed(1);
        assert!((0..8 * BUCKETS).all(|_| limiter.admits(1, rng.u64(..), &label)));
        (0..2).for_each(|_| limiter.end_window(0, &mut |_| unreachable!()));
        assert_eq!([(); 3].map(|()| limiter.admits(1, 7, &label)), [true, false, false]);
    }

    #[test]
    fn concurrent_calls_are_admitted_or_counted_and_a_failed_summary_is_retried() {
        let limiter = RateLimiter::new(Moment(0));
        let label = || Label { template: b"busy", ..Label::default() };
        let admitted = || (0..500).filter(|_| limiter.admits(100, 7, &label)).count();
        assert!(limiter.admits(100, 7, &label));
        let admitted: usize = std::thread::scope(|scope| {
            [(); 4].map(|()| scope.spawn(admitted)).map(|it| it.join().unwrap()).iter().sum()
        });
        assert_eq!((admitted, limiter.suppressed()), (99, 1901));
        let mut counts = Vec::new();
        for has_room in [false, true, true] {
            limiter.end_window(0, &mut |summary| {
                counts.push(summary.body.fields.get("suppressed") == Some(Value::Unsigned(1901)));
                has_room
            });
        }
        assert_eq!((counts, limiter.suppressed()), (vec![true; 2], 1901));
    }
}
