//! A set of metrics, and its rendering in the Prometheus and OpenMetrics text formats.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use logdrive::internals::cli::stats::{Condition, ProblemKind};

use crate::shared::metrics::definitions::{self, Metric};
use crate::shared::metrics::table::Table;

/// The prefix of every metric name.
const PREFIX: &str = "logdrive_";
/// The suffix of every counter name.
const TOTAL: &str = "_total";

/// An exposition format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// The Prometheus text format, version 0.0.4.
    Text,
    /// OpenMetrics 1.0.
    OpenMetrics,
}

/// All metrics at one point in time.
#[derive(Default)]
pub(crate) struct Page {
    families: Vec<Family>,
    /// Why the process cannot take records, such as a source that cannot work. Any entry fails
    /// `/ready`.
    pub unready_causes: Vec<String>,
    /// The worst condition that any client sees for each server, for the status page.
    pub servers: BTreeMap<String, Condition>,
    /// The problems that the status page shows as banners, most serious first. They do not affect
    /// `/ready`.
    pub problems: BTreeSet<(ProblemKind, String)>,
    /// The temporary levels and rate limits, which the status page shows below the problems.
    pub temporary_changes: BTreeSet<String>,
    /// The client's name for each name that is one of several destinations.
    pub clients: BTreeMap<String, String>,
    /// What the status page shows in place of charts.
    pub table: Option<Table>,
}

/// A value with its label names and values, as passed to [`Page::add`].
pub(crate) struct Sample<'a> {
    pub labels: Vec<(&'a str, &'a str)>,
    pub value: f64,
}

/// All samples of one metric.
pub(crate) struct Family {
    /// The name without [`PREFIX`].
    pub name: String,
    metric: &'static Metric,
    pub values: Vec<StoredSample>,
}

/// A sample that owns its labels, as a `Page` stores it.
pub(crate) struct StoredSample {
    /// For a histogram, the suffix of the metric name: `_bucket`, `_sum` or `_count`. Otherwise
    /// empty.
    part: &'static str,
    pub labels: Vec<(String, String)>,
    pub value: f64,
}

impl Page {
    /// Adds a metric, unless it has no samples. `name` must be one of the [`definitions`].
    pub(crate) fn add<'a>(&mut self, name: &str, samples: impl IntoIterator<Item = Sample<'a>>) {
        self.add_parts(name, samples.into_iter().map(|sample| ("", sample)));
    }

    /// Like [`Page::add`], with a suffix for each sample, such as `_bucket`.
    pub(crate) fn add_parts<'a>(
        &mut self,
        name: &str,
        samples: impl IntoIterator<Item = (&'static str, Sample<'a>)>,
    ) {
        let metric = definitions::find(name);
        debug_assert!(metric.is_some(), "the metric {name} is not defined");
        let Some(metric) = metric else { return };

        let values = samples.into_iter().map(|(part, Sample { labels, value })| {
            debug_assert!(labels.iter().all(|(it, _)| metric.has_label(it)), "{name}: {labels:?}");
            let labels =
                labels.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
            StoredSample { part, labels: labels.collect(), value }
        });
        let values: Vec<StoredSample> = values.collect();
        if !values.is_empty() {
            self.families.push(Family { name: name.to_owned(), metric, values });
        }
    }

    /// Renders all metrics in `format`.
    pub(crate) fn text(&self, format: Format) -> String {
        let mut out = String::new();
        for family in &self.families {
            family.write(&mut out, format);
        }
        if format == Format::OpenMetrics {
            out.push_str("# EOF\n");
        }
        out
    }

    pub(crate) fn families(&self) -> &[Family] {
        &self.families
    }
}

impl Family {
    fn write(&self, out: &mut String, format: Format) {
        let Self { name, metric: Metric { kind, help, .. }, values } = self;
        let family = match format {
            Format::OpenMetrics => name.strip_suffix(TOTAL).unwrap_or(name),
            Format::Text => name,
        };
        let kind = kind.name();

        // Writing into a string does not fail, here and below.
        let _infallible = writeln!(out, "# HELP {PREFIX}{family} {help}");
        let _infallible = writeln!(out, "# TYPE {PREFIX}{family} {kind}");
        for StoredSample { part, labels, value } in values {
            let label = |(name, value): &(String, String)| format!("{name}=\"{}\"", escaped(value));
            let labels = labels.iter().map(label).collect::<Vec<_>>().join(",");
            let labels = if labels.is_empty() { labels } else { format!("{{{labels}}}") };
            let _infallible = writeln!(out, "{PREFIX}{name}{part}{labels} {value}");
        }
    }
}

fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_have_the_same_samples() {
        let mut page = Page::default();
        let sample = || Sample { labels: vec![("name", "a\"b\\\n")], value: 0.5 };
        page.add("retries_total", [sample()]);
        page.add("ready", []);
        let line = r#"logdrive_retries_total{name="a\"b\\\n"} 0.5"#;
        let text = page.text(Format::Text);
        assert_eq!(text.lines().nth(1), Some("# TYPE logdrive_retries_total counter"));
        assert_eq!(text.lines().skip(2).collect::<Vec<_>>(), [line]);
        let text = page.text(Format::OpenMetrics);
        assert_eq!(text.lines().nth(1), Some("# TYPE logdrive_retries counter"));
        assert_eq!(text.lines().skip(2).collect::<Vec<_>>(), [line, "# EOF"]);
    }
}
