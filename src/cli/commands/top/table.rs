//! Renders the process table as lines of text.

use std::collections::{BTreeMap, BTreeSet};

use logdrive::internals::cli::record::line;
use logdrive::internals::cli::stats::{Problem, ProblemKind};
use logdrive::internals::cli::time::{Clock, UtcMillis};
use logdrive::internals::cli::util::sort;

use crate::commands::top::quota;
use crate::commands::top::row::Row;
use crate::commands::top::wrap::wrap;
use crate::shared::processes::{Process, State};
use crate::shared::{processes, units};

/// The minimum width of the name column.
const NAME_WIDTH_MIN: usize = 12;
/// The maximum number of problems listed above the table.
const PROBLEMS_MAX: usize = 6;

/// The dimensions of a terminal.
#[derive(Clone, Copy)]
pub(crate) struct Size {
    pub width: usize,
    pub height: usize,
}

/// A column after the name.
struct Column {
    title: &'static str,
    width: usize,
    /// Returns the cell of a row, given the current time in Unix milliseconds.
    cell: fn(&Row, u64) -> Cell,
}

struct Cell {
    text: String,
    /// Rows with larger keys come first.
    key: f64,
}

const COLUMNS: [Column; 9] = [
    Column { title: "PID", width: 7, cell: pid },
    Column { title: "IN/s", width: 6, cell: |row, _| rate(row.rates.map(|rates| rates.accepted)) },
    Column { title: "OUT/s", width: 6, cell: |row, _| rate(row.rates.map(|r| r.delivered)) },
    Column { title: "REFUSED", width: 7, cell: |row, _| whole(row.refused) },
    Column { title: "LOST", width: 6, cell: |row, _| whole(row.lost) },
    Column { title: "WAITING", width: 7, cell: |row, _| whole(row.process.waiting.records) },
    Column { title: "LAG", width: 7, cell: behind },
    Column { title: "SPOOL", width: 5, cell: spool },
    Column { title: "STATE", width: 8, cell: state },
];

/// The index of the sort column. 0 is the name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Order(usize);

impl Order {
    /// Returns the order by the next or previous column.
    pub(crate) fn moved(self, is_forward: bool) -> Self {
        let columns = COLUMNS.len() + 1;
        Self((self.0 + if is_forward { 1 } else { columns - 1 }) % columns)
    }
}

/// Returns the rows whose name contains `filter`, sorted by `order`.
pub(crate) fn select<'a>(rows: &'a [Row], filter: &str, order: Order) -> Vec<&'a Row> {
    let mut rows: Vec<&Row> = rows.iter().filter(|row| row.process.name.contains(filter)).collect();
    if let Some(column) = order.0.checked_sub(1) {
        let now_ms = now_ms();
        let key = |row: &Row| (COLUMNS[column].cell)(row, now_ms).key;
        sort::by(&mut rows, |one, other| key(other).total_cmp(&key(one)));
    }
    rows
}

/// The header lines and one line per row. Without a `size`, names are never shortened, and lines
/// are not wrapped.
pub(crate) fn lines(rows: &[&Row], size: Option<Size>, order: Order) -> (Vec<String>, Vec<String>) {
    let now_ms = now_ms();
    let others: usize = COLUMNS.iter().map(|column| column.width + 1).sum();
    let longest = rows.iter().map(|row| line::plain(row.process.name.as_bytes()).len()).max();
    let name_width = size
        .map_or(longest.unwrap_or(0), |size| size.width.saturating_sub(others))
        .max(NAME_WIDTH_MIN);

    let mark = |place: usize, title: &str| {
        if order.0 == place { format!("*{title}") } else { title.to_owned() }
    };
    let mut titles = format!("{:name_width$}", mark(0, "NAME"));
    for (place, Column { title, width, .. }) in COLUMNS.iter().enumerate() {
        // The mark may take the place of the space.
        titles.push_str(&format!("{:>1$}", mark(place + 1, title), width + 1));
    }

    let lines = rows.iter().map(|row| {
        let name = cut(&line::plain(row.process.name.as_bytes()), name_width);
        let mut line = format!("{name:name_width$}");
        for Column { width, cell, .. } in &COLUMNS {
            line.push_str(&format!(" {:>width$}", cell(row, now_ms).text));
        }
        line
    });

    let mut head = totals(rows, now_ms).to_vec();
    head.extend(list(&problems(rows), size));
    let changes = processes::temporary_changes(rows.iter().map(|row| &row.process));
    for change in changes.iter().take(PROBLEMS_MAX) {
        head.extend(fit(&format!("TEMPORARY {}", line::plain(change.as_bytes())), size));
    }
    head.extend([String::new(), titles]);
    (head, lines.collect())
}

/// Returns the text of each problem, the most serious first. Identical ones are merged, such as
/// those of several processes that cannot reach the same server.
fn problems(rows: &[&Row]) -> Vec<String> {
    let mut problems = BTreeSet::new();
    for Row { process, .. } in rows {
        problems.extend(process.problems.iter().map(|Problem { kind, message, .. }| {
            let text = match kind {
                ProblemKind::Offline => format!("UNREACHABLE {message}"),
                ProblemKind::Errors => format!("LAST ERROR {message}"),
                ProblemKind::Blocked => format!("BLOCKED {message}"),
                _ => format!("{} {}: {message}", label(*kind).to_uppercase(), process.name),
            };
            (*kind, line::plain(text.as_bytes()))
        }));
    }
    problems.into_iter().map(|(_, text)| text).collect()
}

/// Returns the lines of the first `problems`. Each is shown whole, since it ends with its fix.
/// Beyond the first, they leave half of a terminal to the table.
fn list(problems: &[String], size: Option<Size>) -> Vec<String> {
    let lines_max = size.map_or(usize::MAX, |size| size.height / 2);
    let mut lines = Vec::new();
    for (listed, problem) in problems.iter().enumerate() {
        let wrapped = fit(problem, size);
        let is_too_long = listed > 0 && lines.len() + wrapped.len() > lines_max;
        if listed == PROBLEMS_MAX || is_too_long {
            let omitted = problems.len() - listed;
            let noun = if omitted == 1 { "problem" } else { "problems" };
            lines.push(format!("and {omitted} more {noun}"));
            break;
        }
        lines.extend(wrapped);
    }
    lines
}

fn fit(text: &str, size: Option<Size>) -> Vec<String> {
    wrap(text, size.map_or(usize::MAX, |size| size.width))
}

fn label(kind: ProblemKind) -> String {
    kind.name().replace('_', " ")
}

/// Returns the two summary lines with the totals of all rows.
fn totals(rows: &[&Row], now_ms: u64) -> [String; 2] {
    let sum = |of: fn(&Row) -> f64| units::count(rows.iter().map(|row| of(row)).sum::<f64>() + 0.0);
    let once = |of: fn(&Row) -> f64| units::count(sum_of_clients(rows, of));
    let processes = BTreeSet::from_iter(rows.iter().map(|row| &row.process.token));
    let behind = rows.iter().map(|row| behind(row, now_ms).key).fold(0.0, f64::max);
    let behind = units::seconds(behind);
    let time = UtcMillis(now_ms as i64);
    let quota = quota::first_to_fill(rows, now_ms).map(|(name, seconds)| {
        format!(", quota lasts {} ({})", units::seconds(seconds), line::plain(name.as_bytes()))
    });

    [
        format!(
            "{time}  processes: {}, lag {behind}{}",
            processes.len(),
            quota.unwrap_or_default()
        ),
        format!(
            "in {}/s, out {}/s, waiting {}, refused {}, lost {}",
            once(|row| row.rates.map_or(0.0, |rates| rates.accepted)),
            once(|row| row.rates.map_or(0.0, |rates| rates.delivered)),
            once(|row| row.process.waiting.records as f64),
            sum(|row| row.refused as f64),
            sum(|row| row.lost as f64),
        ),
    ]
}

/// Sums a figure over all clients. Each destination has its own copy of a record, so a client with
/// several counts as the one whose figure is largest.
fn sum_of_clients(rows: &[&Row], of: fn(&Row) -> f64) -> f64 {
    let mut clients = BTreeMap::<(&str, &str), BTreeMap<&str, f64>>::new();
    for row in rows {
        let Process { name, client, token, .. } = &row.process;
        let destinations = clients.entry((token, client.as_ref().unwrap_or(name))).or_default();
        *destinations.entry(name).or_default() += of(row);
    }
    let largest = clients.into_values().map(|it| it.into_values().fold(0.0, f64::max));
    largest.fold(0.0, |sum, figure| sum + figure)
}

fn now_ms() -> u64 {
    Clock::start().wall_nanos() / 1_000_000
}

/// Shortens a name in the middle, because related services often differ only at the end.
fn cut(text: &str, width: usize) -> String {
    match text.chars().count().saturating_sub(width) {
        0 => text.to_owned(),
        excess => text
            .chars()
            .take(width / 2)
            .chain(['~'])
            .chain(text.chars().skip(width / 2 + excess + 1))
            .collect(),
    }
}

fn pid(row: &Row, _now_ms: u64) -> Cell {
    match row.process.pid {
        Some(pid) => Cell { text: pid.to_string(), key: f64::from(pid) },
        None => Cell { text: "-".to_owned(), key: 0.0 },
    }
}

fn rate(rate: Option<f64>) -> Cell {
    match rate {
        Some(rate) => Cell { text: units::count(rate), key: rate },
        None => Cell { text: "-".to_owned(), key: -1.0 },
    }
}

fn whole(value: u64) -> Cell {
    Cell { text: units::count(value as f64), key: value as f64 }
}

fn behind(row: &Row, now_ms: u64) -> Cell {
    let since_ms = row.process.waiting.since_ms;
    let waits_for = if since_ms == 0 { 0 } else { now_ms.saturating_sub(since_ms) };
    let seconds = waits_for as f64 / 1e3;
    Cell { text: units::seconds(seconds), key: seconds }
}

fn spool(row: &Row, _now_ms: u64) -> Cell {
    match row.process.figures.spool_bytes_max {
        0 => Cell { text: "-".to_owned(), key: -1.0 },
        bytes_max => {
            let percent = row.process.waiting.bytes as f64 * 100.0 / bytes_max as f64;
            Cell { text: format!("{percent:.0} %"), key: percent }
        }
    }
}

fn state(row: &Row, _now_ms: u64) -> Cell {
    match row.process.problems.first() {
        Some(Problem { kind, .. }) => {
            Cell { text: label(*kind), key: (ProblemKind::ALL.len() - *kind as usize) as f64 }
        }
        None if row.process.state == State::Orphaned => {
            Cell { text: label(ProblemKind::Exited), key: 0.0 }
        }
        None => Cell { text: "ok".to_owned(), key: 0.0 },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_state_fits_into_its_column_on_80_columns() {
        let widths = COLUMNS.map(|column| column.width);
        assert!(NAME_WIDTH_MIN + widths.iter().sum::<usize>() + widths.len() <= 80);
        for kind in ProblemKind::ALL {
            assert!(label(kind).len() <= widths[widths.len() - 1], "{kind:?}");
        }
    }

    #[test]
    fn problems_are_listed_whole_and_leave_room_for_the_table() {
        let problems = vec!["the spool is full; raise the limit".to_owned(); 3];
        let lines = list(&problems, Some(Size { width: 20, height: 6 }));
        assert_eq!(lines, ["the spool is full;", "  raise the limit", "and 2 more problems"]);
        assert_eq!(list(&problems, None), problems);
    }
}
