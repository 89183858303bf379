//! The result as the table of the status page.

use logdrive::internals::cli::time::UtcMillis;
use logdrive::internals::cli::util::sort;

use crate::commands::verify::faults::Fault;
use crate::commands::verify::table::UNKNOWN;
use crate::commands::verify::{faults, limits};
use crate::inspect::verification::counts::Counts;
use crate::inspect::verification::findings::{Findings, Verdict};
use crate::inspect::verification::summary;
use crate::shared::metrics::table::{Row, Table};

const HEAD: &[&str] = &["Service", "State", "Complete up to", "Runs", "Live", "Lost", "Missing"];
/// The classes of rows, in the order in which they are shown.
const CLASSES: [&str; 4] = ["down", "degraded", "neutral", "up"];

pub(super) fn without_result() -> Table {
    Table { caption: "There is no result yet".to_owned(), ..Table::default() }
}

/// `line` is the verdict, which a banner shows unless it is complete.
pub(super) fn table(findings: &Findings, line: &str) -> Table {
    let mut faults = faults::by_name(findings);
    let mut rows = Vec::new();
    for (name, counts) in &findings.services {
        let faults = faults.remove(name.as_str()).unwrap_or_default();
        rows.push(row(name, counts, faults, findings));
    }
    sort::by_key(&mut rows, |row| CLASSES.iter().position(|class| *class == row.class));

    let [since, until] = [findings.period.since_ms, findings.period.until_ms].map(UtcMillis);
    let caption = match findings.verdict() {
        Verdict::Complete => format!("From {since}, {line}"),
        Verdict::Incomplete | Verdict::Lost | Verdict::Empty | Verdict::Unknown => {
            format!("From {since} to {until}, for {}", summary::coverage(findings))
        }
    };
    Table { caption, notes: limits::of(findings), head: HEAD, rows }
}

fn row(name: &str, counts: &Counts, faults: Vec<Fault>, findings: &Findings) -> Row {
    let no_run = counts.no_run_since_ms().map(|it| format!("no run since {}", UtcMillis(it)));
    let (class, state) = match (findings.verdict_of(counts), &no_run) {
        (Verdict::Incomplete, _) => ("down", "NOT complete"),
        (Verdict::Lost, _) => ("down", "LOST"),
        (Verdict::Unknown, _) => ("degraded", "UNKNOWN"),
        (Verdict::Complete | Verdict::Empty, Some(text)) => ("neutral", text.as_str()),
        (Verdict::Complete, None) if counts.live_runs > 0 => ("up", "complete"),
        (Verdict::Complete | Verdict::Empty, None) => ("neutral", "no run"),
    };

    let until_ms = findings.complete_until_ms_of(counts);
    let is_checked = counts.is_in_period() && until_ms != findings.period.since_ms;
    let until = if is_checked { UtcMillis(until_ms).to_string() } else { UNKNOWN.to_owned() };

    let cells = vec![
        if name.is_empty() { UNKNOWN } else { name }.to_owned(),
        state.to_owned(),
        until,
        counts.runs.to_string(),
        counts.live_runs.to_string(),
        counts.lost.saturating_add(counts.refused).to_string(),
        counts.missing.to_string(),
    ];
    let details = faults.into_iter().map(|it| (it.title, it.advice.join("\n"))).collect();
    Row { class, cells, details }
}
