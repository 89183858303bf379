//! The `rotate.*` options: when a log file is rotated, and what the rotated files are called.

pub(super) mod archive;
pub(super) mod gzip;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use crate::local::directory;
use crate::primitives::clock::{UtcMillis, parse_rfc3339};
use crate::primitives::sort;
use crate::primitives::zone::{self, Zone};

pub(super) const GZIP: &str = ".gz";
const DAY_MS: i64 = 86_400_000;
/// The first Monday of 1970.
const MONDAY_MS: i64 = 4 * DAY_MS;

/// The `rotate.*` options, and the time zone to which intervals and periods refer.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Rotation {
    pub(crate) bytes: Option<u64>,
    pub(crate) interval: Option<Duration>,
    pub(crate) names_periods: bool,
    pub(crate) keep: Option<u32>,
    pub(crate) age: Option<Duration>,
    pub(crate) total_bytes: Option<u64>,
    pub(crate) compresses: bool,
    pub(crate) zone: Zone,
}

/// One rotated file, which may exist plain, compressed or in both forms.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rotated {
    /// The time in its name, in milliseconds since 1970. That of a period is local.
    time_ms: i64,
    /// Its position among the files of one period.
    index: u32,
    pub(super) plain: PathBuf,
}

impl Rotated {
    pub(super) fn compressed(&self) -> PathBuf {
        with_suffix(&self.plain, GZIP)
    }

    fn modified(&self) -> Option<SystemTime> {
        let metadata = fs::metadata(&self.plain).or_else(|_| fs::metadata(self.compressed()));
        metadata.ok()?.modified().ok()
    }
}

impl Rotation {
    /// Returns the start of the interval that contains a Unix time, as a local time in milliseconds
    /// since 1970. Returns `None` without `rotate.interval`.
    pub(super) fn period_of(&self, unix_ms: u64) -> Option<i64> {
        let interval_ms = self.interval?.as_millis() as i64;
        let is_weekly = self.names_periods && interval_ms % (7 * DAY_MS) == 0;
        let origin = if is_weekly { MONDAY_MS } else { 0 };
        let local_ms = self.zone.local_ms(unix_ms);
        Some(local_ms - (local_ms - origin).rem_euclid(interval_ms))
    }

    /// Returns the Unix time in milliseconds at which the interval that contains `unix_ms` ends.
    pub(super) fn end_of_period(&self, unix_ms: u64) -> Option<u64> {
        let elapsed_ms = self.zone.local_ms(unix_ms) - self.period_of(unix_ms)?;
        Some(unix_ms + self.interval?.as_millis() as u64 - elapsed_ms.cast_unsigned())
    }

    /// Returns the rotated files of the log at `path`, oldest first. Ignores files that are not
    /// named exactly as a rotation would name them.
    ///
    /// Files from the future were named under a wrong clock, and count as the oldest.
    pub(super) fn list(&self, path: &Path, now_ms: u64) -> io::Result<Vec<Rotated>> {
        let prefix = format!("{}.", path.file_name().unwrap_or_default().display());
        let mut files = Vec::new();
        for entry in fs::read_dir(directory(path))? {
            let name = entry?.file_name();
            let Some(rest) = name.to_str().and_then(|it| it.strip_prefix(&prefix)) else {
                continue;
            };
            let stamp = rest.strip_suffix(GZIP).unwrap_or(rest);
            if let Some((time_ms, index)) = self.parse(stamp) {
                files.push(Rotated {
                    time_ms,
                    index,
                    plain: with_suffix(path, &format!(".{stamp}")),
                });
            }
        }
        sort::ascending(&mut files);
        files.dedup();
        let plausible = files.partition_point(|file| !is_in_future(file, now_ms));
        files.rotate_left(plausible);
        if self.can_names_step_back() {
            sort::by_cached_key(&mut files, Rotated::modified);
        }
        Ok(files)
    }

    /// Returns whether a later file can have an earlier name, at the end of daylight saving time.
    fn can_names_step_back(&self) -> bool {
        let is_short = self.interval.is_some_and(|interval| interval < Duration::from_hours(1));
        self.names_periods && is_short && !self.zone.is_default()
    }

    /// Returns an unused name for the log at `path`, whose last line was written at `written_ms`.
    /// `files` is the result of [`Rotation::list`].
    pub(super) fn next_name(
        &self,
        path: &Path,
        files: &[Rotated],
        written_ms: u64,
        now_ms: u64,
    ) -> PathBuf {
        if let Some(period) = self.period_of(written_ms).filter(|_| self.names_periods) {
            let last = files.iter().filter(|file| file.time_ms == period).map(|it| it.index).max();
            let index = last.map_or(0, |last| last.saturating_add(1));
            return with_suffix(path, &format!(".{}", self.period_stamp(period, index)));
        }
        // Names ascend even if the clock steps back a little.
        let newest = files.last().filter(|file| !is_in_future(file, now_ms));
        let mut time_ms = written_ms.min(now_ms).cast_signed();
        time_ms = time_ms.max(newest.map_or(0, |file| file.time_ms + 1));
        with_suffix(path, &format!(".{}", time_stamp(time_ms)))
    }

    /// Returns the time and index in the `stamp` of a name.
    fn parse(&self, stamp: &str) -> Option<(i64, u32)> {
        if stamp.ends_with('Z') {
            let (day, hour) = stamp.split_once('T')?;
            let nanos = parse_rfc3339(format!("{day}T{}", hour.replace('-', ":")).as_bytes())?;
            let time_ms = (nanos / 1_000_000).cast_signed();
            return (time_stamp(time_ms) == stamp).then_some((time_ms, 0));
        }
        let (period, index) = stamp.split_once('.').unwrap_or((stamp, "0"));
        let period = zone::parse_local_ms(self.period_format(), period)?;
        let index = index.parse().ok()?;
        (self.names_periods && self.period_stamp(period, index) == stamp).then_some((period, index))
    }

    /// Returns the shortest `strftime` format that tells the periods apart.
    fn period_format(&self) -> &'static str {
        match self.interval.map_or(0, |interval| interval.as_millis()) {
            ms if ms.is_multiple_of(86_400_000) => "%Y-%m-%d",
            ms if ms.is_multiple_of(3_600_000) => "%Y-%m-%dT%H",
            ms if ms.is_multiple_of(60_000) => "%Y-%m-%dT%H-%M",
            _ => "%Y-%m-%dT%H-%M-%S",
        }
    }

    fn period_stamp(&self, local_ms: i64, index: u32) -> String {
        let mut stamp = String::new();
        let nanos = i128::from(local_ms) * 1_000_000;
        let _format_is_valid = Zone::default().write(&mut stamp, self.period_format(), nanos);
        if index > 0 { format!("{stamp}.{index}") } else { stamp }
    }
}

/// A day's margin covers local times, and the differences between the clocks of several writers.
fn is_in_future(file: &Rotated, now_ms: u64) -> bool {
    file.time_ms > now_ms.cast_signed() + DAY_MS
}

fn time_stamp(unix_ms: i64) -> String {
    UtcMillis(unix_ms).to_string().replace(':', "-")
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_the_repeated_hour_are_listed_in_the_order_of_writing() {
        let dir = tempfile::tempdir().unwrap();
        let names = ["app.log.2026-10-25T02-50", "app.log.2026-10-25T02-00.1"];
        for (minutes, name) in (0..).zip(names) {
            let modified = SystemTime::UNIX_EPOCH + Duration::from_mins(minutes);
            fs::File::create(dir.path().join(name)).unwrap().set_modified(modified).unwrap();
        }
        let rotation = Rotation {
            interval: Some(Duration::from_mins(10)),
            names_periods: true,
            zone: Zone::load("Europe/Berlin").unwrap(),
            ..Rotation::default()
        };
        let files = rotation.list(&dir.path().join("app.log"), 1_800_000_000_000).unwrap();
        let found = Vec::from_iter(files.into_iter().map(|file| file.plain));
        assert_eq!(found, names.map(|name| dir.path().join(name)));
    }
}
