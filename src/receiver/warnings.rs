//! Rate-limited warnings for the receiver's operator.
//!
//! Each kind is sent immediately, then at most once a minute with a count. Sending never blocks: if
//! the channel is full, the warning is retried in the next interval.

use std::collections::BTreeMap;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use crate::primitives::ids::Moment;
use crate::sys::sync::mutex::Mutex;

/// The minimum interval between two warnings of one kind.
const INTERVAL: Duration = Duration::from_secs(60);
/// How many different causes of one kind of warning get their own rate limit. Any further causes
/// share one limit.
const CAUSES_MAX: usize = 8;

/// The warning channel and its rate limits.
#[derive(Default)]
pub(crate) struct Warnings {
    to: Option<SyncSender<String>>,
    /// The rate limit for each combination of warning kind and cause.
    kinds: Mutex<BTreeMap<(&'static str, String), RateLimit>>,
}

struct RateLimit {
    /// The text of the latest occurrence.
    text: String,
    /// The number of occurrences since the last warning was sent.
    pending: u64,
    /// The earliest time for the next warning.
    next: Moment,
}

impl Warnings {
    /// Returns a rate limiter that sends warnings to the channel `to`, or discards them if it is
    /// `None`.
    pub(crate) fn new(to: Option<SyncSender<String>>) -> Self {
        Self { to, kinds: Mutex::default() }
    }

    /// Records an occurrence of `kind`. `text` should give the problem, its cause and the remedy.
    pub(crate) fn record(&self, now: Moment, kind: &'static str, text: impl FnOnce() -> String) {
        self.record_cause(now, kind, "", text);
    }

    /// Like [`Warnings::record`], but with a separate rate limit for each `cause`. Digits in
    /// `cause` are ignored, so "1 bytes" and "22 bytes" share a limit.
    pub(crate) fn record_cause(
        &self,
        now: Moment,
        kind: &'static str,
        cause: &str,
        text: impl FnOnce() -> String,
    ) {
        let Some(to) = &self.to else { return };
        let mut kinds = self.kinds.lock();
        let mut key = (kind, cause.replace(char::is_numeric, ""));
        if !kinds.contains_key(&key) {
            kinds.retain(|_, known| known.pending > 0 || now < known.next);
            if kinds.keys().filter(|(known, _)| *known == kind).count() >= CAUSES_MAX {
                key = (kind, String::new());
            }
        }

        let first = RateLimit { text: String::new(), pending: 0, next: now };
        let limit = kinds.entry(key).or_insert(first);
        limit.text = text();
        limit.pending += 1;
        limit.send_if_due(now, to);
    }

    /// Returns whether a warning of this kind would be sent now. Use it to skip a costly diagnosis.
    pub(crate) fn is_due(&self, now: Moment, kind: &'static str) -> bool {
        self.to.is_some()
            && self.kinds.lock().get(&(kind, String::new())).is_none_or(|kind| kind.next <= now)
    }

    /// Sends the suppressed warnings whose interval has passed.
    pub(crate) fn send_due(&self, now: Moment) {
        let Some(to) = &self.to else { return };
        for limit in self.kinds.lock().values_mut() {
            limit.send_if_due(now, to);
        }
    }

    /// Returns when [`Warnings::send_due`] next has a warning to send.
    pub(crate) fn poll_timeout(&self) -> Option<Moment> {
        let kinds = self.kinds.lock();
        kinds.values().filter(|kind| kind.pending > 0).map(|kind| kind.next).min()
    }
}

impl RateLimit {
    fn send_if_due(&mut self, now: Moment, to: &SyncSender<String>) {
        if self.pending == 0 || now < self.next {
            return;
        }

        let text = match self.pending {
            1 => self.text.clone(),
            count => format!("{} (repeated {count} times)", self.text),
        };
        self.next = now.after(INTERVAL);
        if to.try_send(text).is_ok() {
            self.pending = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn causes_are_rate_limited_separately_up_to_a_bound() {
        let (to, logged) = mpsc::sync_channel(100);
        let warnings = Warnings::new(Some(to));
        let record = |second: u64, cause: &str| {
            warnings.record_cause(Moment(second * SECOND), "tls", cause, || cause.to_owned());
        };
        for cause in ["unknown CA", "1 bytes", "unknown CA", "22 bytes"] {
            record(0, cause);
        }
        assert_eq!(Vec::from_iter(logged.try_iter()), ["unknown CA", "1 bytes"]);
        (1..50).for_each(|length| record(1, &"x".repeat(length)));
        assert_eq!(2 + logged.try_iter().count(), CAUSES_MAX + 1);
        record(61, "expired");
        assert_eq!(Vec::from_iter(logged.try_iter()), ["expired"]);
    }

    #[test]
    fn each_kind_is_sent_immediately_then_once_a_minute_with_a_count() {
        let (to, told) = mpsc::sync_channel(1);
        let warnings = Warnings::new(Some(to));
        let said = || told.try_iter().collect::<Vec<_>>();
        let record = |second: u64, kind, text: &str| {
            warnings.record(Moment(second * SECOND), kind, || text.to_owned());
        };
        record(0, "disk", "full");
        assert_eq!(said(), ["full"]);
        record(1, "password", "wrong");
        assert_eq!(said(), ["wrong"]);
        assert_eq!(warnings.poll_timeout(), None);
        (2..50).for_each(|second| record(second, "disk", "still full"));
        assert!(!warnings.is_due(Moment(59 * SECOND), "disk"));
        warnings.send_due(Moment(59 * SECOND));
        assert!(said().is_empty());
        assert_eq!(warnings.poll_timeout(), Some(Moment(60 * SECOND)));
        warnings.send_due(Moment(60 * SECOND));
        assert_eq!(said(), ["still full (repeated 48 times)"]);
        assert_eq!(warnings.poll_timeout(), None);
        // If the channel is full, the warning waits another minute and its count keeps growing.
        record(200, "password", "wrong");
        record(200, "disk", "full");
        assert_eq!(said(), ["wrong"]);
        record(201, "disk", "full");
        warnings.send_due(Moment(260 * SECOND));
        assert_eq!(said(), ["full (repeated 2 times)"]);
    }
}
