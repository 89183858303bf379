//! Merges the call site counts that processes publish.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cli::units;
use crate::record::line;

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
}

impl Site {
    /// Returns the text that identifies the call site: `file:line` if it is known, otherwise the
    /// logger's name, otherwise a placeholder.
    pub(crate) fn place(&self) -> String {
        match (self.file.is_empty(), self.logger.is_empty()) {
            (false, _) => format!("{}:{}", self.file, self.line),
            (true, false) => self.logger.clone(),
            (true, true) if self.format.is_empty() => "(other)".to_owned(),
            (true, true) => "-".to_owned(),
        }
    }
}

/// Sums the entries of each call site, and sorts the sites by descending bytes.
pub(crate) fn merge<'a>(sites: impl Iterator<Item = &'a Site>) -> Vec<Site> {
    let mut merged = BTreeMap::<(String, &str), Site>::new();
    for site in sites {
        let empty = || Site { records: 0, bytes: 0, ..site.clone() };
        let sum = merged.entry((site.place(), &site.format)).or_insert_with(empty);
        sum.records = sum.records.saturating_add(site.records);
        sum.bytes = sum.bytes.saturating_add(site.bytes);
    }
    let mut sites = Vec::from_iter(merged.into_values());
    sites.sort_by_key(|site| Reverse(site.bytes));
    sites
}

/// A header and a line for each of the first `limit` sites, with control characters escaped.
pub(crate) fn table(sites: &[Site], suppressed: u64, limit: usize) -> Vec<String> {
    let total: f64 = sites.iter().map(|site| site.bytes as f64).sum();
    let rows = sites.iter().take(limit).map(|site| {
        let [records, bytes] = [site.records, site.bytes].map(|it| units::count(it as f64));
        let share = format!("{:.0} %", site.bytes as f64 * 100.0 / total.max(1.0));
        let [place, format] = [&site.place(), &site.format].map(|it| line::plain(it.as_bytes()));
        [records, bytes, share, place, format]
    });
    let header = ["RECORDS", "BYTES", "SHARE", "SITE", "FORMAT"].map(str::to_owned);
    let rows = Vec::from_iter([header].into_iter().chain(rows));
    let width = rows.iter().map(|row| row[3].chars().count()).max().unwrap_or(0);
    let lines = rows.iter().map(|[records, bytes, share, place, format]| {
        format!("{records:>7} {bytes:>7} {share:>5}  {place:width$}  {format}")
    });
    let note = (suppressed > 0).then(|| format!("suppressed by site.rate_max: {suppressed}"));
    lines.map(|line| line.trim_end().to_owned()).chain(note).collect()
}
