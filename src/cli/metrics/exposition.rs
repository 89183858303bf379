//! Figures with their names, labels and values: as Prometheus reads them, and for our own page.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use crate::stats::problem::ProblemKind;

/// What every name begins with.
const PREFIX: &str = "logdrive_";
/// How the name of each counter ends.
const TOTAL: &str = "_total";

/// What is measured under one name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// It only rises.
    Counter,
    /// It goes up and down.
    Gauge,
    /// Counts by upper bound, with their sum; each sample says which part it is.
    Histogram,
}

/// How figures are written down.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// Prometheus' own, version 0.0.4.
    Text,
    /// OpenMetrics 1.0.
    OpenMetrics,
}

/// All figures at one time.
#[derive(Default)]
pub(crate) struct Page {
    families: Vec<Family>,
    /// Sources that cannot work, with the cause. Any entry fails `/ready`.
    pub failed_sources: Vec<String>,
    /// The banners of the status page, most serious first. These do not affect `/ready`.
    pub problems: BTreeSet<(ProblemKind, String)>,
}

/// A figure under its labels: their names and values.
pub(crate) struct Sample<'a> {
    pub labels: Vec<(&'a str, &'a str)>,
    pub value: f64,
}

/// All figures of one name.
pub(crate) struct Family {
    /// Without what all begin with.
    pub name: String,
    kind: Kind,
    help: String,
    pub figures: Vec<Figure>,
}

/// One value, as it is kept.
pub(crate) struct Figure {
    /// What stands behind the name: the part of a histogram.
    part: &'static str,
    pub labels: Vec<(String, String)>,
    pub value: f64,
}

impl Page {
    /// Adds a name, without what all begin with, and all its figures; nothing where there are none.
    pub(crate) fn add<'a>(
        &mut self,
        name: &str,
        kind: Kind,
        help: &str,
        samples: impl IntoIterator<Item = Sample<'a>>,
    ) {
        self.add_parts(name, kind, help, samples.into_iter().map(|sample| ("", sample)));
    }

    /// The same of a histogram: `_bucket`, `_sum` and `_count` with each sample.
    pub(crate) fn add_parts<'a>(
        &mut self,
        name: &str,
        kind: Kind,
        help: &str,
        samples: impl IntoIterator<Item = (&'static str, Sample<'a>)>,
    ) {
        let figures = samples.into_iter().map(|(part, Sample { labels, value })| {
            let labels =
                labels.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
            Figure { part, labels: labels.collect(), value }
        });
        let figures: Vec<Figure> = figures.collect();
        if !figures.is_empty() {
            self.families.push(Family {
                name: name.to_owned(),
                kind,
                help: help.to_owned(),
                figures,
            });
        }
    }

    /// All of it, as it is read by others.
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

    /// The values alone.
    pub(crate) fn families(&self) -> &[Family] {
        &self.families
    }
}

impl Family {
    fn write(&self, out: &mut String, format: Format) {
        let Self { name, kind, help, figures } = self;
        let family = match format {
            Format::OpenMetrics => name.strip_suffix(TOTAL).unwrap_or(name),
            Format::Text => name,
        };
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        // Writing into a string does not fail, here and below.
        let _infallible = writeln!(out, "# HELP {PREFIX}{family} {help}");
        let _infallible = writeln!(out, "# TYPE {PREFIX}{family} {kind}");
        for Figure { part, labels, value } in figures {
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
        page.add("lost_total", Kind::Counter, "Lost.", [sample()]);
        page.add("none", Kind::Gauge, "None.", []);
        let line = r#"logdrive_lost_total{name="a\"b\\\n"} 0.5"#;
        let text = page.text(Format::Text);
        assert_eq!(text.lines().nth(1), Some("# TYPE logdrive_lost_total counter"));
        assert_eq!(text.lines().skip(2).collect::<Vec<_>>(), [line]);
        let text = page.text(Format::OpenMetrics);
        assert_eq!(text.lines().nth(1), Some("# TYPE logdrive_lost counter"));
        assert_eq!(text.lines().skip(2).collect::<Vec<_>>(), [line, "# EOF"]);
    }
}
