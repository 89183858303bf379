//! Merges the call site counts that processes publish.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use logdrive::internals::cli::record::line;
use logdrive::internals::cli::util::sort;
use serde::{Deserialize, Serialize};

use crate::shared::units;

/// A place in the application's code that logs, and how much it has logged. Fields that are unknown
/// are empty or 0.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Site {
    pub logger: String,
    pub file: String,
    pub line: u32,
    pub format: String,
    pub records: u64,
    /// The total size of the records before compression.
    pub bytes: u64,
    /// The number of calls that the rate limit has suppressed.
    pub suppressed: u64,
    /// The records per second, over the last few seconds.
    pub rate: f64,
    /// The suppressed calls per second.
    pub suppressed_rate: f64,
}

impl Site {
    fn calls_per_second(&self) -> f64 {
        self.rate + self.suppressed_rate
    }

    /// Returns the text that identifies the call site: `file:line` if it is known, otherwise the
    /// logger's name, otherwise a placeholder.
    pub(crate) fn place(&self) -> String {
        if !self.file.is_empty() {
            format!("{}:{}", self.file, self.line)
        } else if !self.logger.is_empty() {
            self.logger.clone()
        } else if self.format.is_empty() {
            "(other)".to_owned()
        } else {
            "-".to_owned()
        }
    }
}

/// Sums the entries of each call site, and sorts the sites by descending rate and then bytes.
pub(crate) fn merge<'a>(sites: impl Iterator<Item = &'a Site>) -> Vec<Site> {
    let mut merged = BTreeMap::<(String, &str, &str), Site>::new();
    for site in sites {
        let Site { logger, file, line, format, .. } = site.clone();
        let empty = || Site { logger, file, line, format, ..Site::default() };
        let sum = merged.entry((site.place(), &site.logger, &site.format)).or_insert_with(empty);
        sum.records = sum.records.saturating_add(site.records);
        sum.bytes = sum.bytes.saturating_add(site.bytes);
        sum.suppressed = sum.suppressed.saturating_add(site.suppressed);
        sum.rate += site.rate;
        sum.suppressed_rate += site.suppressed_rate;
    }

    let mut sites = Vec::from_iter(merged.into_values());
    sort::by_key(&mut sites, |site| Reverse(site.bytes));
    sort::by(&mut sites, |one, other| other.calls_per_second().total_cmp(&one.calls_per_second()));
    sites
}

/// A header and a line for each of the first `limit` sites, with control characters escaped.
pub(crate) fn table(sites: &[Site], suppressed: u64, limit: usize) -> Vec<String> {
    let rows = sites.iter().take(limit).map(|site| {
        let logger = if site.logger.is_empty() { "-" } else { &site.logger };
        // Without a file, the place would repeat the logger.
        let is_only_logger = site.file.is_empty() && !site.logger.is_empty();
        let place = if is_only_logger { "-".to_owned() } else { site.place() };
        [
            units::count(site.calls_per_second()),
            units::count(site.records as f64),
            units::count(site.suppressed as f64),
            units::count(site.bytes as f64),
            line::plain(logger.as_bytes()),
            line::plain(place.as_bytes()),
            line::plain(site.format.as_bytes()),
        ]
    });

    let header = ["CALLS/s", "RECORDS", "SUPPRESSED", "BYTES", "LOGGER", "SITE", "FORMAT"]
        .map(str::to_owned);
    let rows = Vec::from_iter([header].into_iter().chain(rows));

    let [logger_width, place_width] =
        [4, 5].map(|at| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0));
    let lines = rows.iter().map(|[rate, records, suppressed, bytes, logger, place, format]| {
        let counts = format!("{rate:>7} {records:>7} {suppressed:>10} {bytes:>7}");
        format!("{counts}  {logger:logger_width$}  {place:place_width$}  {format}")
    });
    let note = (suppressed > 0).then(|| format!("suppressed by site.rate_max: {suppressed}"));
    lines.map(|line| line.trim_end().to_owned()).chain(note).collect()
}
