//! The status page: problems and charts of the last hour, without scripts or external files.

use std::collections::{BTreeMap, VecDeque};

use jiff::Timestamp;
use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::stats::{Condition, ProblemKind};
use logdrive::internals::cli::sys::host_name;
use logdrive::internals::cli::util::sort;

use crate::shared::metrics::exposition::StoredSample;
use crate::shared::metrics::history::History;
use crate::shared::metrics::plot::{Line, escaped};
use crate::shared::metrics::{Page, plot};

/// The maximum number of lines in one chart. Those with the largest values are drawn.
const LINES_MAX: usize = 8;
/// The maximum number of problems shown as banners on the page. The most serious are shown.
const BANNERS_MAX: usize = 20;
const LOST: &str = "records_lost_total";
const OF_RECEIVERS: &str = "receiver_bytes_total";
/// The metrics in which each destination of a client counts its own copy of a record.
const OF_COPIES: [&str; 2] = ["records_accepted_total", "records_delivered_total"];
const STYLE: &str = include_str!("web.css");

/// How a metric's samples are converted into the values that a chart draws.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shown {
    /// The samples are drawn unchanged, as for a gauge.
    Level,
    /// A counter's increase per second.
    Rate,
    /// Like `Rate`, summed over all labels.
    TotalRate,
    /// A counter's increase from one sample to the next. The line is omitted if the counter never
    /// increased.
    Events,
}

/// What a chart shows.
struct Chart {
    title: &'static str,
    shown: Shown,
    /// The name of each metric to draw, and the text that describes it in the legend.
    metrics: &'static [(&'static str, &'static str)],
}

const CHARTS: &[Chart] = &[
    Chart {
        title: "Records per second",
        shown: Shown::TotalRate,
        metrics: &[
            ("records_accepted_total", "accepted"),
            ("records_delivered_total", "delivered"),
            ("received_records_total", "received"),
            ("forwarded_records_total", "forwarded"),
        ],
    },
    Chart {
        title: "Lag in seconds",
        shown: Shown::Level,
        metrics: &[("oldest_record_age_seconds", "oldest waiting record")],
    },
    Chart {
        title: "Seconds since the last record",
        shown: Shown::Level,
        metrics: &[("newest_record_age_seconds", "")],
    },
    Chart {
        title: "Refused and lost records",
        shown: Shown::Events,
        metrics: &[
            ("records_refused_total", "refused"),
            (LOST, "lost"),
            ("refused_total", "refused"),
        ],
    },
    Chart {
        title: "Records per second by name",
        shown: Shown::Rate,
        metrics: &[("records_accepted_total", "accepted")],
    },
    Chart {
        title: "Bytes per second by destination",
        shown: Shown::Rate,
        metrics: &[(OF_RECEIVERS, "")],
    },
    Chart {
        title: "Backlog in bytes",
        shown: Shown::Level,
        metrics: &[("spool_bytes", "in the spool"), ("files_unread_bytes", "unread in files")],
    },
    Chart {
        title: "Free disk space in bytes",
        shown: Shown::Level,
        metrics: &[("disk_free_bytes", "free")],
    },
];

/// Returns the name of the chart line that a sample of the metric `name` belongs to, which is made
/// of the sample's label values. Returns `None` if no chart shows the metric.
pub(crate) fn line_of(name: &str, stored: &StoredSample) -> Option<String> {
    let is_drawn = CHARTS.iter().flat_map(|chart| chart.metrics).any(|(drawn, _)| *drawn == name);
    if !is_drawn {
        return None;
    }

    Some(match stored.labels.as_slice() {
        // A server's bytes are summed over all clients.
        [.., (_, address)] if name == OF_RECEIVERS => address.clone(),
        labels => {
            let values: Vec<&str> = labels.iter().map(|(_, value)| value.as_str()).collect();
            values.join(" ")
        }
    })
}

/// Renders the page. `page` is the newest sample of `history`, taken at `wall_nanos`.
pub(crate) fn render(history: &History, page: &Page, wall_nanos: u64) -> String {
    let now = Timestamp::from_nanosecond(wall_nanos.into()).unwrap_or_default();
    let title = format!("logdrive on {}", escaped(&host_name().unwrap_or_default()));

    let has_data =
        |chart: &&Chart| chart.metrics.iter().any(|(name, _)| history.lines(name).next().is_some());
    let mut charts: String = CHARTS
        .iter()
        .filter(has_data)
        .map(|chart| plot::draw(chart.title, history.times(), now, &lines(chart, history, page)))
        .collect();
    if charts.is_empty() {
        charts.push_str("<p>No logdrive processes found.</p>");
    }

    let content = match &page.table {
        Some(table) => table.html(),
        None => format!("<main>{charts}</main>"),
    };
    let note = if page.table.is_some() { "Times" } else { "Up to one hour of history; times" };
    let time = now.strftime("%F %T UTC");
    let status = status(page);
    format!(
        "<!DOCTYPE html><html lang=\"en\"><head><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width\">\
         <meta http-equiv=\"refresh\" content=\"3\"><title>{title}</title><style>{STYLE}</style>\
         </head><body><h1>{title} <small>{time}</small></h1>{status}{content}\
         <p><small>{note} are in UTC. Prometheus metrics are at \
         <a href=\"/metrics\">/metrics</a>.</small></p></body></html>"
    )
}

/// A banner for each problem, and the state of each receiver and source.
fn status(page: &Page) -> String {
    let mut html = String::new();
    for (kind, text) in page.problems.iter().take(BANNERS_MAX) {
        let class = if *kind == ProblemKind::Degraded { " class=\"degraded\"" } else { "" };
        html += &format!("<p role=\"alert\"{class}>{}</p>", escaped(text));
    }
    if let omitted @ 1.. = page.problems.len().saturating_sub(BANNERS_MAX) {
        html += &format!("<p role=\"alert\">and {omitted} more problems</p>");
    }
    for change in page.temporary_changes.iter().take(BANNERS_MAX) {
        html += &format!(
            "<p role=\"alert\" class=\"degraded\">Temporary change of {}</p>",
            escaped(change)
        );
    }

    // A server that refuses one topic is connected too, and must not look healthy.
    let is_flowing = page.problems.iter().all(|(kind, _)| *kind == ProblemKind::Degraded);
    let up_class = if is_flowing { "up" } else { "neutral" };
    let server_badge = |(address, condition): (&String, &Condition)| match condition {
        Condition::Up if is_local(address) => badge(up_class, address, "working"),
        Condition::Up => badge(up_class, address, "connected"),
        Condition::Idle | Condition::Removed => badge("neutral", address, condition.name()),
        Condition::Degraded => badge("degraded", address, condition.name()),
        Condition::Down => badge("down", address, condition.name()),
    };
    let outputs = page.servers.iter().filter(|(address, _)| is_local(address)).map(server_badge);
    let servers = page.servers.iter().filter(|(address, _)| !is_local(address)).map(server_badge);

    let mut sources = BTreeMap::<&str, bool>::new();
    let families = page.families().iter().filter(|family| family.name == "source_up");
    for stored in families.flat_map(|family| &family.values) {
        let name = stored.labels.last().map_or("", |(_, value)| value);
        *sources.entry(name).or_default() |= stored.value > 0.0;
    }
    let sources = sources.into_iter().map(|(name, is_up)| {
        if is_up { badge(up_class, name, "working") } else { badge("down", name, "failed") }
    });

    for (title, badges) in [
        ("Servers", String::from_iter(servers)),
        ("Files and console", outputs.collect()),
        ("Sources", sources.collect()),
        ("Lost records", lost_badges(page)),
    ] {
        if !badges.is_empty() {
            html += &format!("<p><b>{title}</b>{badges}</p>");
        }
    }
    html
}

/// The total of each name that has lost records. The chart has only the losses of its period.
fn lost_badges(page: &Page) -> String {
    let mut totals = BTreeMap::<&str, f64>::new();
    let families = page.families().iter().filter(|family| family.name == LOST);
    for stored in families.flat_map(|family| &family.values).filter(|it| it.value > 0.0) {
        let name = stored.labels.first().map_or("", |(_, value)| value);
        // A sidecar's or relay's first destination has an empty label.
        let name = if name.is_empty() { "main" } else { name };
        *totals.entry(name).or_default() += stored.value;
    }

    totals.iter().map(|(name, total)| badge("down", name, &total.to_string())).collect()
}

/// Returns whether an address in the statistics is that of a file or a standard stream.
fn is_local(address: &str) -> bool {
    address.starts_with('/') || matches!(address, "stdout" | "stderr")
}

fn badge(class: &str, name: &str, state: &str) -> String {
    format!(" <span class=\"{class}\">{}: {state}</span>", escaped(name))
}

/// The lines of a chart that have the largest values, by name.
fn lines(chart: &Chart, history: &History, page: &Page) -> Vec<Line> {
    let times = history.times();
    let mut lines = Vec::new();
    for (index, (metric, word)) in chart.metrics.iter().enumerate() {
        let mut of_figure: Vec<Line> = history
            .lines(metric)
            .map(|(labels, values)| {
                let client = page.clients.get(labels).filter(|_| OF_COPIES.contains(metric));
                let labels = client.map_or(labels, String::as_str);
                let name = match (labels.trim(), *word) {
                    ("", only) | (only, "") => only.to_owned(),
                    (labels, word) => format!("{labels}: {word}"),
                };

                let values = match chart.shown {
                    Shown::Level => values.iter().copied().collect(),
                    Shown::Rate | Shown::TotalRate => rates(times, values),
                    Shown::Events => rises(values),
                };
                let sum = match chart.shown {
                    Shown::Events => values.iter().filter(|value| !value.is_nan()).sum(),
                    _last => values.last().copied().unwrap_or(f64::NAN),
                };
                Line { name, values, sum, colour: history.number_of(labels).unwrap_or(index) }
            })
            .collect();

        if OF_COPIES.contains(metric) {
            of_figure = merge_namesakes(of_figure);
        }
        if chart.shown == Shown::TotalRate {
            of_figure = total(word, index, times.len(), &of_figure).into_iter().collect();
        }
        lines.extend(of_figure);
    }

    lines.retain(|line| chart.shown != Shown::Events || line.sum > 0.0);
    sort::by(&mut lines, |one, other| other.sum.max(-1.0).total_cmp(&one.sum.max(-1.0)));
    lines.truncate(LINES_MAX);
    sort::by(&mut lines, |one, other| one.name.cmp(&other.name));
    lines
}

/// Replaces the lines of one name by their maximum. The destination with the lowest level has all
/// records of its client.
fn merge_namesakes(lines: Vec<Line>) -> Vec<Line> {
    let mut merged: Vec<Line> = Vec::new();
    for line in lines {
        let Some(known) = merged.iter_mut().find(|known| known.name == line.name) else {
            merged.push(line);
            continue;
        };
        known.sum = known.sum.max(line.sum);
        for (known, value) in known.values.iter_mut().zip(line.values) {
            *known = known.max(value);
        }
    }
    merged
}

/// Returns a line whose `count` values are the sums of `lines` at each sample time, or `None` if
/// `lines` is empty.
fn total(name: &str, colour: usize, count: usize, lines: &[Line]) -> Option<Line> {
    if lines.is_empty() {
        return None;
    }

    let sum_at = |place| {
        let values = lines.iter().map(|line: &Line| line.values[place]);
        let values: Vec<f64> = values.filter(|value: &f64| !value.is_nan()).collect();
        values.into_iter().reduce(|sum, value| sum + value).unwrap_or(f64::NAN)
    };
    let values: Vec<f64> = (0..count).map(sum_at).collect();
    let sum = *values.last()?;
    Some(Line { name: name.to_owned(), values, sum, colour })
}

/// Returns a counter's increase. A decrease means that it was reset.
fn rise(before: f64, now: f64) -> f64 {
    if now < before { now } else { now - before }
}

/// Returns a counter's increase per second between samples.
fn rates(times: &VecDeque<Moment>, values: &VecDeque<f64>) -> Vec<f64> {
    let pairs = values.iter().zip(values.iter().skip(1));
    let pauses = times.iter().zip(times.iter().skip(1));
    let rates = pairs.zip(pauses).map(|((before, now), (earlier, later))| {
        rise(*before, *now) / later.since(*earlier).as_secs_f64().max(1e-3)
    });
    std::iter::once(f64::NAN).chain(rates).collect()
}

/// Returns a counter's increase from each sample to the next. A counter that was missing (NaN) in
/// the previous sample counts from 0.
fn rises(values: &VecDeque<f64>) -> Vec<f64> {
    let known = |value: &f64| if value.is_nan() { 0.0 } else { *value };
    let pairs = values.iter().zip(values.iter().skip(1));
    let rises =
        pairs.map(|(before, now)| if now.is_nan() { 0.0 } else { rise(known(before), *now) });
    std::iter::once(0.0).chain(rises).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::metrics::Sample;

    #[test]
    fn rates_handle_counter_resets_and_missing_samples() {
        let times = VecDeque::from([0, 2, 4, 6].map(|second| Moment(second * 1_000_000_000)));
        let rates = rates(&times, &VecDeque::from([10.0, 20.0, 4.0, f64::NAN]));
        assert!(rates[0].is_nan() && rates[3].is_nan());
        assert_eq!(rates[1..3], [5.0, 2.0]);
        let late = VecDeque::from([f64::NAN, 3.0, 5.0, f64::NAN]);
        assert_eq!(rises(&late), [0.0, 3.0, 2.0, 0.0]);
    }

    #[test]
    fn a_process_keeps_its_colour_across_charts_and_ranks() {
        let mut history = History::default();
        for names in [&["shop"][..], &["audit", "shop"]] {
            let mut page = Page::default();
            for metric in ["spool_bytes", "records_accepted_total"] {
                let sample = |name: &&'static str| Sample {
                    labels: vec![("name", *name)],
                    value: name.len() as f64,
                };
                page.add(metric, names.iter().map(sample));
            }
            history.add(Moment(0), &page, line_of);
        }
        let colours = |name: &str| -> Vec<usize> {
            let all = CHARTS.iter().flat_map(|chart| lines(chart, &history, &Page::default()));
            all.filter(|line| line.name.starts_with(name)).map(|line| line.colour).collect()
        };
        assert_eq!([colours("shop"), colours("audit")], [[0, 0], [1, 1]]);
    }

    #[test]
    fn a_record_counts_once_whatever_its_destinations() {
        let (mut history, mut page) = (History::default(), Page::default());
        for second in [0, 1] {
            page = Page::default();
            let rates = [("audit", 1.0), ("shop", 5.0), ("shop-console", 20.0)];
            let samples = rates.map(|(name, rate)| Sample {
                labels: vec![("name", name)],
                value: rate * second as f64,
            });
            page.add("records_accepted_total", samples);
            history.add(Moment(second * 1_000_000_000), &page, line_of);
        }
        page.clients.insert("shop-console".to_owned(), "shop".to_owned());
        let all = CHARTS.iter().flat_map(|chart| lines(chart, &history, &page));
        let shown = Vec::from_iter(all.map(|line| format!("{} {}", line.name, line.sum)));
        assert_eq!(shown, ["accepted 21", "audit: accepted 1", "shop: accepted 20"]);
    }

    #[test]
    fn files_and_the_console_are_not_listed_as_receivers() {
        let mut page = Page::default();
        for address in ["/var/log/app.log", "stderr"] {
            page.servers.insert(address.to_owned(), Condition::Up);
        }
        let html = status(&page);
        assert!(html.contains("stderr: working") && !html.contains("Servers"), "{html}");
    }

    #[test]
    fn a_quiet_topic_is_not_drawn_as_lag() {
        let mut page = Page::default();
        let sample = Sample { labels: vec![("topic", "shop")], value: 70.0 };
        page.add("newest_record_age_seconds", [sample]);
        let mut history = History::default();
        history.add(Moment(0), &page, line_of);
        let html = render(&history, &page, 0);
        assert!(html.contains("<h2>Seconds since the last record") && !html.contains("Lag"));
    }

    #[test]
    fn client_names_are_escaped_in_html() {
        let mut history = History::default();
        let name = "<script>alert(\"1\")</script>&amp;";
        for second in 0..3 {
            let mut page = Page::default();
            let labels = vec![("name", name)];
            page.add("spool_bytes", [Sample { labels, value: 7.0 }]);
            history.add(Moment(second), &page, line_of);
        }
        let mut page = Page::default();
        page.problems.insert((ProblemKind::Errors, name.to_owned()));
        page.temporary_changes.insert(name.to_owned());
        page.servers.insert("a".to_owned(), Condition::Up);
        let html = render(&history, &page, 0);
        assert!(html.contains("<span class=\"neutral\">a: connected"), "{html}");
        assert!(!html.contains("<script") && html.contains("Temporary change of &lt;"), "{html}");
        let escaped = "&lt;script&gt;alert(&quot;1&quot;)&lt;/script&gt;&amp;amp;";
        assert!(html.contains(escaped), "{html}");
    }
}
