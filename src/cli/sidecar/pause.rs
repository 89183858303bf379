//! A time whose input the sidecar may not have read. `primitives::end` describes how it is sent.

use std::time::Duration;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{End, EndKind, WATERMARK_INTERVAL};
use logdrive::internals::cli::source::EndReporter;

/// A source that is behind for less than this has no pause.
pub(crate) const LAG_MAX: Duration = Duration::from_secs(5);
/// The end of a pause that lasts until the next run.
pub(crate) const UNTIL_NEXT_RUN: u64 = u64::MAX;
/// How long before its request a record is assumed to have been written. OpenTelemetry's SDKs
/// collect a batch for up to 5 s, and try to send it for up to 30 s.
const BATCH_AGE_MAX: Duration = Duration::from_secs(35);
const NANOS_PER_MILLI: u64 = 1_000_000;

/// Its times are Unix nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    pub(crate) id: InstanceId,
    pub(crate) from: u64,
    pub(crate) until: u64,
    /// Whether its input has been read after all.
    pub(crate) is_withdrawn: bool,
}

impl Pause {
    pub(crate) fn new(from: u64, until: u64) -> Self {
        let mut random = u128::from(from).to_be_bytes();
        // The client got its own ID the same way, so this does not fail.
        let _ = getrandom::fill(&mut random);
        Self { id: End::pause_id(InstanceId(random)), from, until, is_withdrawn: false }
    }

    /// Returns whether a pause that still lasts `now` should be stated again.
    pub(crate) fn is_outdated(&self, now: u64) -> bool {
        Duration::from_nanos(now.abs_diff(self.until)) >= WATERMARK_INTERVAL
    }

    /// Returns the marker of a pause that goes on, which covers the time until the next one.
    pub(crate) fn ongoing(self) -> Self {
        let lead = WATERMARK_INTERVAL + LAG_MAX;
        Self { until: self.until.saturating_add(lead.as_nanos() as u64), ..self }
    }

    pub(crate) fn tell(&self, reporter: &EndReporter) {
        let kind = if self.is_withdrawn { EndKind::Exact } else { EndKind::Cut };
        let mut end = reporter.create(self.id, kind);
        // The clock may have been set back.
        end.first_ms = Some((self.from.min(self.until) / NANOS_PER_MILLI).cast_signed());
        if self.until != UNTIL_NEXT_RUN {
            end.time_ms = Some((self.from.max(self.until) / NANOS_PER_MILLI).cast_signed());
        }
        reporter.tell(&end);
    }
}

/// The pause of a journal or listener that does not work. It is never withdrawn.
#[derive(Default)]
pub(crate) struct Outage {
    since: Option<u64>,
    stated: Option<Pause>,
}

impl Outage {
    /// Returns the pause if it has to be stated `now`.
    pub(crate) fn observe(&mut self, is_failing: bool, now: u64) -> Option<Pause> {
        if !is_failing {
            *self = Self::default();
            return None;
        }

        let since = *self.since.get_or_insert(now);
        let has_lasted = Duration::from_nanos(now.abs_diff(since)) >= LAG_MAX;
        self.stated = match self.stated {
            None if has_lasted => Some(Pause::new(since, now)),
            Some(pause) if pause.is_outdated(now) => Some(Pause { until: now, ..pause }),
            None | Some(_) => return None,
        };
        self.stated.map(Pause::ongoing)
    }
}

/// The pauses for requests that were refused and will not be sent again. Their records cannot be
/// counted, because the requests were not decoded.
#[derive(Default)]
pub(crate) struct LostRequests {
    latest: Option<Pause>,
    is_stated: bool,
}

impl LostRequests {
    /// Extends the latest pause to `now`, or begins another if that one is stated and long past.
    pub(crate) fn add(&mut self, now: u64) {
        let from = now.saturating_sub(BATCH_AGE_MAX.as_nanos() as u64);
        self.latest = Some(match self.latest {
            Some(pause) if !self.is_stated || (from..=now).contains(&pause.until) => {
                Pause { until: now.max(pause.until), ..pause }
            }
            Some(_) | None => Pause::new(from, now),
        });
        self.is_stated = false;
    }

    /// Returns the pause if it has changed since the last call.
    pub(crate) fn take_unstated(&mut self) -> Option<Pause> {
        let was_stated = std::mem::replace(&mut self.is_stated, true);
        self.latest.filter(|_| !was_stated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parser::time::SECOND;

    #[test]
    fn an_outage_is_stated_while_it_lasts_unless_it_is_brief() {
        let mut outage = Outage::default();
        let mut stated = Vec::new();
        for second in 0..60 {
            stated.extend(outage.observe(matches!(second, 1..4 | 10..35), second * SECOND));
        }
        let times = Vec::from_iter(stated.iter().map(|it| it.from / SECOND..it.until / SECOND));
        assert_eq!(times, [10..35, 10..50]);
        assert!(stated.iter().all(|pause| pause.id == stated[0].id));
    }

    #[test]
    fn lost_requests_share_a_pause_unless_they_are_far_apart() {
        let mut lost = LostRequests::default();
        let stated = [100, 110, 200].map(|second| {
            lost.add(second * SECOND);
            lost.take_unstated().unwrap()
        });
        assert_eq!(lost.take_unstated(), None);

        let times = stated.map(|it| it.from / SECOND..it.until / SECOND);
        assert_eq!(times, [65..100, 65..110, 165..200]);
        assert!(stated[0].id == stated[1].id && stated[1].id != stated[2].id);
    }
}
