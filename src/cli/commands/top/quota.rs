//! Estimates how long the quota of a spool lasts during an outage.

use std::collections::BTreeMap;

use logdrive::internals::cli::stats::FULL_PERCENT;

use crate::commands::top::row::Row;
use crate::shared::processes::Waiting;

/// A younger backlog has too few batches for an average.
const AGE_MS_MIN: u64 = 1_000;

/// The spools that share a quota.
#[derive(Default)]
struct Usage {
    quota_bytes: u64,
    used_bytes: u64,
    bytes_per_second: f64,
}

impl Usage {
    /// Returns `None` unless the spools grow, and are not full yet.
    fn seconds_left(&self) -> Option<f64> {
        let full_bytes = self.quota_bytes as f64 * FULL_PERCENT as f64 / 100.0;
        let room_bytes = full_bytes - self.used_bytes as f64;
        let is_filling = room_bytes > 0.0 && self.bytes_per_second > 0.0;
        is_filling.then(|| room_bytes / self.bytes_per_second)
    }
}

/// Returns the name whose spools will be full first, and the seconds until then.
pub(super) fn first_to_fill<'a>(rows: &[&'a Row], now_ms: u64) -> Option<(&'a str, f64)> {
    let mut usages = BTreeMap::<_, Usage>::new();
    for Row { process, rates, .. } in rows.iter().copied() {
        // Each container has its own directory, and so its own quota.
        let usage = usages.entry((process.name.as_str(), &process.root)).or_default();
        usage.quota_bytes = usage.quota_bytes.max(process.figures.spool_bytes_max);
        usage.used_bytes = usage.used_bytes.saturating_add(process.waiting.bytes);

        if let Some(rates) = rates
            && process.problems.iter().any(|problem| problem.delay.is_some())
        {
            // The latest rate is 0 between two bursts, and the average is slow to follow a rise.
            let average = average_growth(&process.waiting, now_ms);
            usage.bytes_per_second += rates.waiting_bytes.max(average);
        }
    }

    let times = usages.iter().filter_map(|((name, _), usage)| Some((*name, usage.seconds_left()?)));
    times.min_by(|one, other| one.1.total_cmp(&other.1))
}

/// Returns the bytes per second with which a backlog has built up.
fn average_growth(waiting: &Waiting, now_ms: u64) -> f64 {
    let age_ms = now_ms.saturating_sub(waiting.since_ms).max(AGE_MS_MIN);
    waiting.bytes as f64 * 1e3 / age_ms as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_lasts_until_the_spool_counts_as_full() {
        let seconds_left = |used_bytes, bytes_per_second| {
            Usage { quota_bytes: 1_000, used_bytes, bytes_per_second }.seconds_left()
        };
        assert_eq!(seconds_left(300, 20.0), Some(30.0));
        assert_eq!(seconds_left(300, 0.0), None);
        assert_eq!(seconds_left(950, 20.0), None);
    }

    #[test]
    fn a_backlog_has_grown_since_its_oldest_record() {
        let waiting = Waiting { bytes: 600, since_ms: 10_000, ..Waiting::default() };
        assert_eq!(average_growth(&waiting, 40_000), 20.0);
    }
}
