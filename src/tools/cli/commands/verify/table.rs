//! The result as text: a table of instances, what to do next, and the verdict on the last line.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

use crate::primitives::clock::UtcMillis;
use crate::primitives::plural::counted;
use crate::primitives::shell;
use crate::tools::inspect::account::{Account, Damage, InstanceAccount};
use crate::tools::inspect::verification::findings::Findings;
use crate::tools::inspect::verification::profile::{Ending, Profile};
use crate::tools::inspect::verification::source::Store;
use crate::tools::inspect::verification::{Period, summary};

/// The maximum number of gaps or damaged ranges listed. All are counted. With more instances than
/// this, those of one name that are complete share a row.
const LISTED_MAX: usize = 20;
/// The maximum number of hosts or names in one sentence.
const NAMED_MAX: usize = 5;
/// What is shown for an unknown name, host or time.
pub(super) const UNKNOWN: &str = "-";
const HEAD: [&str; 9] =
    ["name", "host", "last record", "instance", "end", "records", "duplicates", "lost", "missing"];
const PERIOD_HEAD: [&str; HEAD.len()] =
    ["name", "host", "last heard", "run", "state", "records", "duplicates", "lost", "missing"];
/// The columns from this one on have numbers.
const FIRST_NUMBER: usize = 5;
const WHY_UNKNOWN: &str = "An end is unknown while its process is still running, if it was killed or \
    could not deliver\nand nobody has recovered it, or if the client or receiver is too old.\n\
    To check running processes, give a period, such as --since 1h --until 1m.";
const WHY_SILENT: &str = "A run falls silent if it was killed and nobody has recovered it, or if it \
    cannot deliver.\nSo does an idle one if the client or receiver is too old, or its clock is behind.";
const WHY_MISSING_IN_KAFKA: &str = "A run numbers the records of all its topics together, so pass \
    the URL of each.\nMissing records may also be waiting: run `logdrive spool` on their host.";
const WHY_UNCHECKED: &str = "Absent records may be much older than the period, if their run was \
    idle.\nAn earlier --since finds them, unless retention has deleted them.";
const WHY_REFUSED_IN_KAFKA: &str = "Kafka is not told when a call was refused, so the count includes \
    the first report after the period.";
const WHY_UNKNOWN_IN_KAFKA: &str = "Kafka is not told when a run ends or is idle, so a loss after \
    its last record leaves no gap.\nTo find it, set watermarks.topic in the clients' URL and in \
    this one.";

/// One instance, or the complete instances of one name.
type Group<'a> = Vec<(&'a InstanceAccount, &'a Profile)>;

pub(super) fn text(findings: &Findings) -> Result<String, fmt::Error> {
    let mut out = String::new();
    let account = &findings.account;
    let Account { files, batches, records, bytes, .. } = account;
    let sources = match &findings.store {
        Store::Directories => (files, "file"),
        Store::Receivers { partitions } | Store::Kafka { partitions, .. } => {
            (partitions, "partition")
        }
    };
    let totals = [sources, (batches, "batch"), (records, "record"), (bytes, "byte")];
    writeln!(out, "{}", totals.map(|(count, noun)| counted(*count, noun)).join(", "))?;

    write_table(&mut out, &groups(findings), findings.period)?;
    if account.foreign_batches > 0 {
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

    if findings.is_kafka() {
        write_kafka_advice(&mut out, findings)?;
    }
    if findings.store.has_watermarks() {
        write_advice(&mut out, findings)?;
    }
    write_limits(&mut out, findings)?;

    if let Some(verdict) = summary::line(findings) {
        writeln!(out)?;
        if verdict == summary::ALL_CLEAR {
            writeln!(out, "There are {}.", summary::scope(findings))?;
        }
        writeln!(out, "{verdict}")?;
    }
    Ok(out)
}

/// Says what the verdict does not cover.
fn write_limits(out: &mut String, findings: &Findings) -> fmt::Result {
    for (name, problem) in findings.unreachable() {
        writeln!(out, "\nThe receiver {name} cannot be read: {problem}")?;
    }

    if !findings.pauses.is_empty() {
        writeln!(out, "\nLines that a sidecar has not read leave no gap:")?;
    }
    for pause in findings.pauses.iter().take(LISTED_MAX) {
        writeln!(out, "  {}", summary::pause(pause))?;
    }
    list_rest(out, findings.pauses.len())?;

    if let Some(time) = findings.expired_ms.map(UtcMillis) {
        let cause = if findings.is_kafka() { "Retention or compaction" } else { "Retention" };
        writeln!(out, "\n{cause} has reached {time}, so earlier gaps may go unnoticed.")?;
    }
    if findings.lost_earlier() > 0 {
        let records = counted(findings.lost_earlier(), "earlier record");
        writeln!(out, "\nThe loss of {records} was reported in this period; widen --since.")?;
    }

    if !findings.downtimes.is_empty() {
        writeln!(out, "\nReceivers may not know of a run that began and ended in an outage:")?;
    }
    for times in findings.downtimes.iter().rev().take(LISTED_MAX) {
        writeln!(out, "  {}", summary::downtime(times))?;
    }
    list_rest(out, findings.downtimes.len())
}

/// Returns the instances of each row, ordered by name, host and time.
fn groups(findings: &Findings) -> Vec<Group<'_>> {
    let mut instances = Vec::from_iter(findings.instances());
    instances.sort_by_key(|(_, it)| (&it.name, &it.host, it.last_ms));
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
    !profile.is_silent && profile.refused.is_empty() && !has_faults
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
    let is_silent = group.iter().any(|(_, profile)| profile.is_silent);
    if period.is_all_time() {
        return if is_silent { "UNKNOWN" } else { "known" };
    }

    if is_silent {
        "SILENT"
    } else if group.iter().all(|(_, profile)| profile.ending == Ending::Known) {
        "ended"
    } else if group.iter().any(|(_, profile)| profile.has_unknown_tail) {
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
    if profile.is_silent && profile.ending == Ending::RingsLost {
        writeln!(out, "  its rings were lost, as in a reboot, with any records that they held")?;
    }
    Ok(())
}

/// Says why ends are unknown or records are missing, and where to look for the records.
fn write_advice(out: &mut String, findings: &Findings) -> fmt::Result {
    let is_unexplained = |profile: &Profile| profile.is_silent && profile.ending == Ending::Unknown;
    let mut hosts_by_name = BTreeMap::<&str, BTreeSet<String>>::new();
    for (of, profile) in findings.instances() {
        // A run that has not even a loss at the receivers was found on this host.
        let is_unheard = profile.is_silent && of.records == 0 && of.lost == 0;
        if is_unexplained(profile) || of.missing > 0 || is_unheard {
            let hosts = hosts_by_name.entry(&profile.name).or_default();
            if !profile.host.is_empty() {
                hosts.insert(profile.host.clone());
            }
        }
    }

    if hosts_by_name.is_empty() {
        return Ok(());
    }

    writeln!(out)?;
    if findings.account.missing() > 0 && !findings.is_kafka() {
        writeln!(out, "Missing records may be in a spool, or in another receiver's directory.")?;
    }
    if findings.instances().any(|(_, profile)| is_unexplained(profile)) {
        writeln!(out, "{}", if findings.period.is_all_time() { WHY_UNKNOWN } else { WHY_SILENT })?;
    }
    if findings.instances().any(|(_, profile)| profile.is_still_silent) {
        writeln!(out, "A run that is gone for good counts until --forget-silent has passed.")?;
    }

    for (name, hosts) in hosts_by_name {
        let hosts = if hosts.is_empty() { "its host".to_owned() } else { some_of(&hosts) };
        let name = shell::flag("--name", if name.is_empty() { "NAME" } else { name });
        writeln!(
            out,
            "On {hosts}, run `logdrive spool {name}`, and then `logdrive drain {name}`."
        )?;
    }
    writeln!(
        out,
        "If they find nothing, the spool was erased, as by a reboot, or drained elsewhere."
    )
}

fn write_kafka_advice(out: &mut String, findings: &Findings) -> fmt::Result {
    if findings.account.missing() > 0 {
        writeln!(out, "\n{WHY_MISSING_IN_KAFKA}")?;
    }
    if findings.unchecked() > 0 && findings.expired_ms.is_none() {
        writeln!(out, "\n{WHY_UNCHECKED}")?;
    }
    if findings.store.has_watermarks() {
        if findings.instances().any(|(_, it)| it.is_silent && !it.has_watermarks) {
            writeln!(out, "\nEach client needs watermarks.topic, and the right to write to it.")?;
        }
        return Ok(());
    }

    if findings.refused() > 0 && !findings.period.is_all_time() {
        writeln!(out, "\n{WHY_REFUSED_IN_KAFKA}")?;
    }
    if findings.silent() > 0 || findings.unknown_tails() > 0 {
        writeln!(out, "\n{WHY_UNKNOWN_IN_KAFKA}")?;
    }
    if findings.silent() > 0 {
        writeln!(out, "To check only for gaps, give a period, such as --since 1h --until 1m.")?;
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
