//! Finds the times at which all receivers were down. They cannot know of a run within such a time.

use std::ops::Range;

use logdrive::internals::cli::segments::uptime;

/// Returns those times since the first receiver started, in order, given when each one was up. The
/// last one ends at `i64::MAX` if they are still down at `now_ms`.
pub(crate) fn of(receivers: &[Vec<Range<i64>>], now_ms: i64) -> Vec<Range<i64>> {
    let mut uptimes = Vec::new();
    for mut own in receivers.iter().cloned() {
        // The last line of a running receiver lags behind.
        if let Some(last) = own.last_mut().filter(|it| it.end >= now_ms - uptime::PAUSE_MS_MAX) {
            last.end = last.end.max(now_ms);
        }
        uptimes.extend(own);
    }
    uptimes.sort_unstable_by_key(|times| times.start);

    let mut downtimes = Vec::new();
    let mut up_until_ms = uptimes.first().map_or(now_ms, |first| first.start);
    for times in uptimes {
        if times.start > up_until_ms {
            downtimes.push(up_until_ms..times.start);
        }
        up_until_ms = up_until_ms.max(times.end);
    }
    if up_until_ms < now_ms {
        downtimes.push(up_until_ms..i64::MAX);
    }
    downtimes
}

/// Returns the time from which receivers were up for `uptime_ms` until `until_ms`.
pub(super) fn start_of_uptime(downtimes: &[Range<i64>], uptime_ms: i64, until_ms: i64) -> i64 {
    let mut start_ms = until_ms.saturating_sub(uptime_ms);
    for times in downtimes.iter().rev().filter(|times| times.start < until_ms) {
        if times.end > start_ms {
            start_ms -= times.end.min(until_ms) - times.start;
        }
    }
    start_ms
}

#[cfg(test)]
mod tests {
    use logdrive::internals::testing::segments::UptimeWriter;

    use super::*;

    #[test]
    fn receivers_that_have_just_started_one_after_another_had_no_outage() {
        let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let dirs = roots.each_ref().map(|root| root.path().to_owned());
        UptimeWriter::new(&dirs[0]).write(1_000).unwrap();
        UptimeWriter::new(&dirs[1]).write(1_015).unwrap();
        let uptimes = dirs.map(|dir| uptime::read(&dir).unwrap());
        assert_eq!(of(&uptimes, 1_200), []);
        assert_eq!(of(&uptimes, 9_000).pop(), Some(1_015..i64::MAX));
    }
}
