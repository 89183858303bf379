//! `logdrive verify`: checks that receiver directories hold every record that was logged.

use std::error::Error;
use std::fmt::Write as _;

use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use crate::inspect::account::{Account, Damage, InstanceAccount};
use crate::primitives::ids::InstanceId;
use crate::primitives::plural::counted;
use crate::primitives::refused::Refused;
use crate::segments::Deleted;

use crate::cli::progress::Progress;
use crate::cli::{Outcome, json, wrong_dir};
use crate::primitives::stdio;

/// The maximum number of gaps or damaged ranges listed. All are counted.
const LISTED_MAX: usize = 20;
/// The interval between checks for records that may still be in flight.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of checks for records that may still be in flight. `QUIET_POLLS_MAX` ends the
/// wait earlier, after that many consecutive checks in which no file has grown.
const POLLS_MAX: u32 = 50;
const QUIET_POLLS_MAX: u32 = 5;

/// Check receivers' data for missing, duplicate and corrupt records.
///
/// Pass the directories of all receivers, since each holds only part of the data. They may be
/// running: records in flight get about 5 s to arrive, and then show as missing. Reported losses
/// and refused log calls are listed by cause; records deleted by retention do not count as missing.
/// Records missing after an instance's last stored one are detected only with --expect. Duplicates
/// with different contents count as corrupt.
///
/// Exits with 0 if records exist, none is corrupt and every gap is explained, otherwise 1.
#[derive(clap::Args)]
#[command(after_help = "Example:
  logdrive verify receiver1/logs receiver2/logs")]
pub(crate) struct Arguments {
    /// Receiver data directories.
    #[arg(required = true, value_name = "DIR")]
    dirs: Vec<PathBuf>,
    /// Total records of a client instance: `instance` and `accepted` from its statistics after
    /// closing. May be repeated.
    #[arg(long, value_name = "INSTANCE:RECORDS", value_parser = parse_expected)]
    expect: Vec<(InstanceId, u64)>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let mut progress = Progress::start(true);
    let watch = |read, all| progress.show(|| (read, all));
    let (mut polls, mut quiet_polls) = (0, 0);
    let wait = |has_grown| {
        (polls, quiet_polls) = (polls + 1, if has_grown { 0 } else { quiet_polls + 1 });
        std::thread::sleep(POLL_INTERVAL);
        polls < POLLS_MAX && quiet_polls < QUIET_POLLS_MAX
    };
    let (account, refused) = Account::awaiting(&arguments.dirs, &arguments.expect, watch, wait)?;
    drop(progress);
    let text = match arguments.json {
        true => json::line(&AccountJson::new(&account, &refused))?,
        false => as_table(&account, &refused)?,
    };
    stdio::print(&text)?;
    wrong_dir::warn_of_renamed(&arguments.dirs);
    if account.files == 0 {
        wrong_dir::explain(&arguments.dirs, None);
    }
    if account.batches == 0 {
        let mut deleted = arguments.dirs.iter().flat_map(|dir| Deleted::read(dir));
        let cause = match deleted.any(|deleted| !deleted.instances().is_empty()) {
            true => "no records remain after deletion by retention",
            false => "no record was found",
        };
        stdio::remark(format_args!("logdrive: {cause}: nothing was verified"));
    }
    Ok(if account.is_complete() { Outcome::Good } else { Outcome::Bad })
}

fn parse_expected(text: &str) -> Result<(InstanceId, u64), String> {
    let parts = text.split_once(':');
    parts
        .and_then(|(instance, records)| Some((InstanceId::parse(instance)?, records.parse().ok()?)))
        .ok_or_else(|| {
            "expected INSTANCE:RECORDS, where INSTANCE is 32 lower-case hexadecimal digits"
                .to_owned()
        })
}

fn total(refused: &[Refused]) -> u64 {
    refused.iter().map(|refused| refused.total).fold(0, u64::saturating_add)
}

/// Returns the entries of `refused` that belong to `instance`. `refused` must be sorted by
/// instance.
fn refused_by(refused: &[Refused], instance: InstanceId) -> &[Refused] {
    let rest = &refused[refused.partition_point(|it| it.instance < instance)..];
    &rest[..rest.partition_point(|it| it.instance == instance)]
}

fn as_table(account: &Account, refused: &[Refused]) -> Result<String, std::fmt::Error> {
    let mut out = String::new();
    let Account { files, batches, records, bytes, .. } = account;
    let totals = [(files, "file"), (batches, "batch"), (records, "record"), (bytes, "byte")];
    writeln!(out, "{}", totals.map(|(count, noun)| counted(*count, noun)).join(", "))?;
    if !account.instances.is_empty() {
        let head = ["instance", "batches", "records", "duplicates", "lost", "missing"];
        let [instance, columns @ ..] = head;
        write!(out, "\n{instance:<32}")?;
        for column in columns {
            write!(out, " {column:>12}")?;
        }
        writeln!(out)?;
    }
    for of in &account.instances {
        write!(out, "{}", of.instance)?;
        for number in [of.batches, of.records, of.duplicates, of.lost, of.missing] {
            write!(out, " {number:>12}")?;
        }
        writeln!(out)?;
        for (cause, records) in &of.causes {
            writeln!(out, "  lost ({}): {records} records", cause.name())?;
        }
        for Refused { reason, total, .. } in refused_by(refused, of.instance) {
            writeln!(out, "  refused ({reason}): {}", counted(*total, "record"))?;
        }
        if of.deleted > 0 {
            writeln!(out, "  deleted by retention, or never received: {} records", of.deleted)?;
        }
        for gap in of.gaps.iter().take(LISTED_MAX) {
            writeln!(out, "  missing: records {} to {}", gap.start, gap.end - 1)?;
        }
        list_rest(&mut out, of.gaps.len())?;
        match (of.expected, of.beyond) {
            (None, _) => {
                writeln!(out, "  end unknown: use --expect to detect missing records at the end")?
            }
            (Some(expected), 0) => writeln!(out, "  end known: {expected} records in all")?,
            (Some(expected), more) => {
                writeln!(out, "  {more} records more than the {expected} that were expected")?;
            }
        }
    }
    if account.foreign_batches > 0 {
        let Account { foreign_batches, foreign_records, foreign_duplicates, .. } = account;
        writeln!(
            out,
            "\nother producers: {foreign_batches} batches, {foreign_records} records, \
             {foreign_duplicates} batches repeated"
        )?;
    }
    list_damage(&mut out, "damaged", &account.damaged)?;
    list_damage(&mut out, "torn end (never acknowledged)", &account.torn)?;
    list_damage(&mut out, "set aside", &account.set_aside)?;
    write_verdict(&mut out, account, total(refused))?;
    Ok(out)
}

fn write_verdict(out: &mut String, account: &Account, refused: u64) -> std::fmt::Result {
    let (missing, damaged, lost) = (account.missing(), account.damaged.len(), account.lost());
    let rest = "and reported; no others are missing";
    match (account.is_complete(), lost, refused) {
        (true, 0, 0) => writeln!(out, "\ncomplete: nothing missing, nothing damaged"),
        (true, _, 0) => writeln!(out, "\n{lost} records were LOST, {rest}"),
        (true, 0, _) => writeln!(out, "\n{refused} records were REFUSED, {rest}"),
        (true, ..) => writeln!(out, "\n{lost} records were LOST and {refused} REFUSED, {rest}"),
        // An empty result is explained on standard error instead.
        (false, ..) if account.batches + missing == 0 && damaged == 0 => Ok(()),
        (false, ..) => {
            writeln!(out, "\nNOT complete: {missing} records missing, {damaged} places damaged")
        }
    }
}

fn list_damage(out: &mut String, what: &str, places: &[Damage]) -> std::fmt::Result {
    for damage in places.iter().take(LISTED_MAX) {
        let Damage { path, position, bytes, problem } = damage;
        let path = path.display();
        writeln!(out, "{what}: {path} at {position}, {bytes} bytes: {problem}")?;
    }
    list_rest(out, places.len())
}

fn list_rest(out: &mut String, count: usize) -> std::fmt::Result {
    match count.saturating_sub(LISTED_MAX) {
        0 => Ok(()),
        more => writeln!(out, "  and {more} more"),
    }
}

#[derive(Serialize)]
struct AccountJson<'a> {
    complete: bool,
    missing: u64,
    refused: u64,
    files: u64,
    batches: u64,
    records: u64,
    bytes: u64,
    foreign: ForeignJson,
    instances: Vec<InstanceJson<'a>>,
    damaged: Vec<DamageJson<'a>>,
    torn: Vec<DamageJson<'a>>,
    set_aside: Vec<DamageJson<'a>>,
}

impl<'a> AccountJson<'a> {
    fn new(account: &'a Account, refused: &'a [Refused]) -> Self {
        Self {
            complete: account.is_complete(),
            missing: account.missing(),
            refused: total(refused),
            files: account.files,
            batches: account.batches,
            records: account.records,
            bytes: account.bytes,
            foreign: ForeignJson {
                batches: account.foreign_batches,
                records: account.foreign_records,
                duplicates: account.foreign_duplicates,
            },
            instances: account.instances.iter().map(|it| InstanceJson::new(it, refused)).collect(),
            damaged: account.damaged.iter().map(DamageJson::new).collect(),
            torn: account.torn.iter().map(DamageJson::new).collect(),
            set_aside: account.set_aside.iter().map(DamageJson::new).collect(),
        }
    }
}

#[derive(Serialize)]
struct ForeignJson {
    batches: u64,
    records: u64,
    duplicates: u64,
}

#[derive(Serialize)]
struct InstanceJson<'a> {
    instance: String,
    batches: u64,
    records: u64,
    duplicates: u64,
    lost: u64,
    #[serde(serialize_with = "json::object")]
    causes: Vec<(&'static str, u64)>,
    #[serde(serialize_with = "json::object")]
    refused: Vec<(&'a str, u64)>,
    deleted: u64,
    missing: u64,
    gaps: Vec<GapJson>,
    expected: Option<u64>,
    beyond: u64,
}

impl<'a> InstanceJson<'a> {
    fn new(account: &InstanceAccount, refused: &'a [Refused]) -> Self {
        let refused = refused_by(refused, account.instance).iter();
        Self {
            instance: account.instance.to_string(),
            batches: account.batches,
            records: account.records,
            duplicates: account.duplicates,
            lost: account.lost,
            causes: account.causes.iter().map(|(cause, count)| (cause.name(), *count)).collect(),
            refused: refused.map(|it| (it.reason.as_str(), it.total)).collect(),
            deleted: account.deleted,
            missing: account.missing,
            gaps: account
                .gaps
                .iter()
                .map(|gap| GapJson { first: gap.start, count: gap.end - gap.start })
                .collect(),
            expected: account.expected,
            beyond: account.beyond,
        }
    }
}

#[derive(Serialize)]
struct GapJson {
    first: u64,
    count: u64,
}

#[derive(Serialize)]
struct DamageJson<'a> {
    path: String,
    position: u64,
    bytes: u64,
    problem: &'a str,
}

impl<'a> DamageJson<'a> {
    fn new(damage: &'a Damage) -> Self {
        Self {
            path: damage.path.display().to_string(),
            position: damage.position,
            bytes: damage.bytes,
            problem: &damage.problem,
        }
    }
}
