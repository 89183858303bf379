//! The result as text: a table of instances, what to do next, and the verdict on the last line.

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};

use logdrive::internals::cli::time::UtcMillis;
use logdrive::internals::cli::util::{counted, sort};

use crate::commands::verify::{faults, limits};
use crate::inspect::account::{Account, Damage, InstanceAccount};
use crate::inspect::verification::findings::Findings;
use crate::inspect::verification::profile::{Ending, Profile};
use crate::inspect::verification::source::Store;
use crate::inspect::verification::{Period, summary};

/// The maximum number of gaps or damaged ranges listed. All are counted. With more instances than
/// this, those of one name that are complete share a row.
pub(super) const LISTED_MAX: usize = 20;
/// The maximum number of hosts or names in one sentence.
pub(super) const NAMED_MAX: usize = 5;
/// What is shown for an unknown name, host or time.
pub(super) const UNKNOWN: &str = "-";
const HEAD: [&str; 9] =
    ["name", "host", "last record", "instance", "end", "records", "duplicates", "lost", "missing"];
const PERIOD_HEAD: [&str; HEAD.len()] =
    ["name", "host", "last heard", "run", "state", "records", "duplicates", "lost", "missing"];
/// The columns from this one on have numbers.
const FIRST_NUMBER: usize = 5;

/// One instance, or the complete instances of one name.
type Group<'a> = Vec<(&'a InstanceAccount, &'a Profile)>;

pub(super) fn text(findings: &Findings) -> Result<String, fmt::Error> {
    let mut out = String::new();
    let account = &findings.account;
    let Account { files, batches, records, bytes, .. } = account;
    let places = match &findings.store {
        Store::Directories => vec![(files, "file"), (batches, "batch")],
        Store::Receivers { partitions } | Store::Kafka { partitions, .. } => {
            vec![(partitions, "partition"), (batches, "batch")]
        }
        Store::Export { .. } => Vec::new(),
    };
    let totals = places.into_iter().chain([(records, "record"), (bytes, "byte")]);
    let totals = Vec::from_iter(totals.map(|(count, noun)| counted(*count, noun)));
    writeln!(out, "{}", totals.join(", "))?;

    write_table(&mut out, &groups(findings), findings.period)?;
    if account.foreign_records > 0 && findings.store.is_export() {
        let records = counted(account.foreign_records, "record");
        writeln!(out, "\nother producers: {records} without an ID to verify")?;
    } else if account.foreign_batches > 0 {
        let Account { foreign_batches, foreign_records, foreign_duplicates, .. } = account;
        writeln!(
            out,
            "\nother producers: {foreign_batches} batches, {foreign_records} records, \
             {foreign_duplicates} batches repeated; their records have no numbers to verify"
        )?;
    }

    list_damage(&mut out, "damaged", &account.damaged)?;
    list_damage(&mut out, "torn end (never acknowledged)", &account.torn)?;
    list_damage(&mut out, "set aside", &account.set_aside)?;

    write_faults(&mut out, findings)?;
    write_ended_services(&mut out, findings)?;
    for paragraph in limits::of(findings) {
        writeln!(out, "\n{paragraph}")?;
    }

    if let Some(verdict) = summary::line(findings) {
        writeln!(out)?;
        if verdict.starts_with(summary::ALL_CLEAR) {
            writeln!(out, "There are {}.", summary::scope(findings))?;
        }
        writeln!(out, "{verdict}")?;
    }
    Ok(out)
}

fn write_faults(out: &mut String, findings: &Findings) -> fmt::Result {
    for (name, faults) in faults::by_name(findings) {
        for fault in faults {
            writeln!(out, "\n{}: {}", faults::service(name), fault.title)?;
            // One sentence on each line keeps the lines short, and each command in one piece.
            for sentence in fault.advice.iter().flat_map(|text| text.split_inclusive(". ")) {
                writeln!(out, "  {}", sentence.trim_end())?;
            }
        }
    }
    Ok(())
}

fn write_ended_services(out: &mut String, findings: &Findings) -> fmt::Result {
    let services = findings.services.iter();
    let ended =
        Vec::from_iter(services.filter_map(|(name, it)| Some((name, it.no_run_since_ms()?))));
    if ended.is_empty() || findings.period.is_all_time() {
        return Ok(());
    }

    writeln!(out, "\nIf these services should be running, check that they can deliver:")?;
    for (name, end_ms) in ended.iter().take(LISTED_MAX) {
        writeln!(out, "  {}: no run since {}", faults::service(name), UtcMillis(*end_ms))?;
    }
    list_rest(out, ended.len())
}

/// Returns the instances of each row, ordered by name, host and time.
fn groups(findings: &Findings) -> Vec<Group<'_>> {
    let mut instances = Vec::from_iter(findings.instances());
    sort::by_key(&mut instances, |(_, it)| (&it.name, &it.host, it.last_ms));
    let is_long = instances.len() > LISTED_MAX;

    let mut groups = Vec::new();
    for of_name in instances.chunk_by(|left, right| left.1.name == right.1.name) {
        let (complete, others): (Group<'_>, Group<'_>) =
            of_name.iter().partition(|(of, profile)| is_long && is_complete(of, profile));
        if !complete.is_empty() {
            groups.push(complete);
        }
        groups.extend(others.into_iter().map(|instance| vec![instance]));
    }
    groups
}

fn is_complete(of: &InstanceAccount, profile: &Profile) -> bool {
    let has_faults = of.lost > 0 || of.missing > 0 || of.beyond > 0;
    !profile.is_silent() && !profile.has_unknown_tail() && profile.refused.is_empty() && !has_faults
}

fn write_table(out: &mut String, groups: &[Group<'_>], period: Period) -> fmt::Result {
    if groups.is_empty() {
        return Ok(());
    }

    let rows = Vec::from_iter(groups.iter().map(|group| cells(group, period)));
    let head = if period.is_all_time() { HEAD } else { PERIOD_HEAD };
    let mut widths = head.map(str::len);
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }

    writeln!(out)?;
    write_row(out, &head.map(str::to_owned), &widths)?;
    for (row, group) in rows.iter().zip(groups) {
        write_row(out, row, &widths)?;
        if let [(of, profile)] = group[..] {
            write_details(out, of, profile)?;
        }
    }
    Ok(())
}

fn write_row(out: &mut String, cells: &[String], widths: &[usize]) -> fmt::Result {
    for (column, (cell, width)) in cells.iter().zip(widths.iter().copied()).enumerate() {
        let gap = if column == 0 { "" } else { "  " };
        if column < FIRST_NUMBER {
            write!(out, "{gap}{cell:<width$}")?;
        } else {
            write!(out, "{gap}{cell:>width$}")?;
        }
    }
    writeln!(out)
}

fn cells(group: &Group<'_>, period: Period) -> [String; HEAD.len()] {
    let (first, profile) = group[0];
    let known = |text: &str| if text.is_empty() { UNKNOWN } else { text }.to_owned();
    let hosts = BTreeSet::from_iter(group.iter().map(|(_, it)| &it.host)).len() as u64;
    let time_of = |it: &Profile| if period.is_all_time() { it.last_ms } else { it.heard_ms };
    let last_ms = group.iter().filter_map(|(_, it)| time_of(it)).max();
    let sum = |count: fn(&InstanceAccount) -> u64| {
        group.iter().map(|(of, _)| count(of)).fold(0, u64::saturating_add).to_string()
    };

    [
        known(&profile.name),
        if hosts == 1 { known(&profile.host) } else { counted(hosts, "host") },
        last_ms.map_or(UNKNOWN.to_owned(), |time| UtcMillis(time).to_string()),
        match group.len() {
            1 => first.instance.to_string(),
            count => counted(count as u64, if period.is_all_time() { "instance" } else { "run" }),
        },
        state(group, period).to_owned(),
        sum(|of| of.records),
        sum(|of| of.duplicates),
        sum(|of| of.lost),
        sum(|of| of.missing),
    ]
}

fn state(group: &Group<'_>, period: Period) -> &'static str {
    let is_silent = group.iter().any(|(_, profile)| profile.is_silent());
    if is_silent {
        if period.is_all_time() { "UNKNOWN" } else { "SILENT" }
    } else if group.iter().all(|(_, profile)| profile.ending == Ending::Known) {
        if period.is_all_time() { "known" } else { "ended" }
    } else if group.iter().any(|(_, profile)| profile.has_unknown_tail()) {
        "unknown"
    } else {
        "running"
    }
}

fn write_details(out: &mut String, of: &InstanceAccount, profile: &Profile) -> fmt::Result {
    for (cause, records) in &of.causes {
        writeln!(out, "  lost ({}): {}", cause.name(), counted(*records, "record"))?;
    }
    for (reason, total) in &profile.refused {
        writeln!(out, "  refused ({reason}): {}", counted(*total, "record"))?;
    }
    if of.deleted > 0 {
        writeln!(out, "  deleted by retention, or never received: {} records", of.deleted)?;
    }

    for gap in of.gaps.iter().take(LISTED_MAX) {
        writeln!(out, "  missing: records {} to {}", gap.start, gap.end - 1)?;
    }
    list_rest(out, of.gaps.len())?;

    if let Some(expected) = of.expected
        && of.beyond > 0
    {
        writeln!(out, "  {} records more than the {expected} that were expected", of.beyond)?;
    }
    if profile.is_silent() && profile.ending == Ending::RingsLost {
        writeln!(out, "  its rings were lost, as in a reboot, with any records that they held")?;
        writeln!(out, "  (or its `logdrive run` was killed, with any lines in its pipes)")?;
    }
    Ok(())
}

/// Lists the first few of `names`.
pub(super) fn some_of(names: &BTreeSet<String>) -> String {
    let first = Vec::from_iter(names.iter().take(NAMED_MAX).map(String::as_str)).join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

fn list_damage(out: &mut String, what: &str, places: &[Damage]) -> fmt::Result {
    for damage in places.iter().take(LISTED_MAX) {
        let Damage { path, position, bytes, problem } = damage;
        let path = path.display();
        writeln!(out, "{what}: {path} at {position}, {bytes} bytes: {problem}")?;
    }
    list_rest(out, places.len())
}

fn list_rest(out: &mut String, count: usize) -> fmt::Result {
    match count.saturating_sub(LISTED_MAX) {
        0 => Ok(()),
        more => writeln!(out, "  and {more} more"),
    }
}
