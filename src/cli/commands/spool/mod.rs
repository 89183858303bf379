//! `logdrive spool`: shows what waits in spools, and replays dead letters.

mod records;

use std::error::Error;
use std::fmt::Write as _;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::time::Duration;

use logdrive::internals::cli::config::Destination;
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::slots;
use logdrive::internals::cli::slots::spool::{Bound, SpoolView};
use logdrive::internals::cli::slots::{Base, Contents, FoundSlot, Owner, Scan, advice, fallback};
use logdrive::internals::cli::time::UtcMillis;
use logdrive::internals::cli::util::{counted, shell};
use serde::Serialize;

use crate::shared::dead_letters::replay;
use crate::shared::delivery::parse_duration;
use crate::shared::finder::Finder;
use crate::shared::printer::Format;
use crate::shared::target::Target;
use crate::shared::{Outcome, dead_letters, finder, json};
use crate::stdio;

/// Show waiting records, or list and replay dead letters.
///
/// Finds the spools on this host as "top" does. Shows each one's owner, destination and waiting
/// records, and those that a dead owner has left in its rings and flight recorder. Read-only unless
/// --to is given, and safe while applications run. The size of the rings is that of a sparse file,
/// which can take far less space.
///
/// Exits with 1 if some data is unreadable or missing, or if a replay leaves dead letters.
///
/// See docs/troubleshooting.md.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  logdrive spool --name shop
  logdrive spool --name shop --records
  logdrive spool /var/lib/shop/spool --dead-letters --to kafka://broker/app")]
pub(crate) struct Arguments {
    /// Search only this directory (the value of --spool, spool.dir or state.dir). For dead letters,
    /// the default is $LOGDRIVE_SPOOL_DIR, else $LOGDRIVE_STATE_DIR, else $LOGDRIVE_RING_DIR, else
    /// the default directories.
    dir: Option<PathBuf>,
    /// Show only the service with this name option, with all its destinations. With DIR and
    /// --dead-letters, list or replay only those that are listed under this name.
    #[arg(long)]
    name: Option<String>,
    /// Print the waiting records as "cat" does, without removing them.
    #[arg(long, conflicts_with = "dead_letters")]
    records: bool,
    /// Format of the records [default: line on a terminal, otherwise text].
    #[arg(long, value_enum, requires = "records", conflicts_with = "json")]
    format: Option<Format>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
    /// List dead letters (permanently rejected records) by topic and reason.
    #[arg(long)]
    dead_letters: bool,
    /// Replay the dead letters to this URL, under their original topics. Records keep their time,
    /// types and ID, and are removed once acknowledged or dead-lettered again. After a partial
    /// success in OTLP, which does not name the rejected records, all are kept.
    #[arg(long, value_name = "URL", requires = "dead_letters")]
    to: Option<String>,
    /// Replay to this topic or index instead.
    #[arg(long, requires = "to")]
    topic: Option<String>,
    /// Stop the replay after this time without progress. Remaining dead letters are kept. An
    /// interrupted replay can cause duplicates, which have the same ID.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_duration)]
    deadline: Duration,
    /// Set a client option for the replay. May be repeated.
    #[arg(long = "set", value_name = "NAME=VALUE", requires = "to")]
    set: Vec<String>,
}

type Seen = (FoundSlot, Contents);

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let dir = arguments.dir.clone().unwrap_or_else(default_dir);
    if arguments.dead_letters {
        return run_dead_letters(arguments, &dir);
    }

    let name = arguments.name.as_deref();
    let finder = arguments.dir.is_none().then(|| default_finder(name));
    if name.is_none() && dir != slots::default_root() {
        announce(arguments, &dir);
    }

    let all = match &finder {
        Some(finder) => finder.slots(),
        None => slots_below(&dir)?,
    };
    let (slots, of_others): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|slot| name.is_none_or(|name| finder::has_name(slot, name)));
    if slots.is_empty() {
        if let Some(others) = finder::other_names(&of_others) {
            stdio::remark(format_args!("No spool has this --name; {others}."));
        }
        if let Some(finder) = &finder {
            stdio::remark(format_args!("{}", finder.explain_nothing(name)));
        }
    }

    if arguments.records {
        let usual = if io::stdout().is_terminal() { Format::Line } else { Format::Text };
        let format = if arguments.json { Format::Json } else { arguments.format.unwrap_or(usual) };
        return records::print(slots, format);
    }

    let seen = Vec::from_iter(slots.into_iter().filter_map(read));
    if arguments.json {
        stdio::print(&as_json(&dir, &seen)?)?;
    } else {
        let mut roots = finder.as_ref().map_or_else(|| Base::of_dir(&dir).roots(), Finder::roots);
        roots.retain(|root| name.is_none_or(|name| has_directory_of(root, name)));
        let slots = if seen.is_empty() {
            format!("{}: no slots\n", dir.display())
        } else {
            as_text(arguments.dir.as_deref(), &seen)?
        };
        stdio::print(&(slots + &dead_letters_text(&roots)?))?;
    }

    let is_good = seen.iter().all(|(slot, contents)| {
        let is_whole = contents.spool.is_ok() && contents.has_all_segments;
        let is_gone = slot.has_lost_spool() || slot.has_missing_files();
        is_whole && slot.unreadable_arena_bytes.is_none() && !is_gone
    });
    Ok(if is_good { Outcome::Good } else { Outcome::Bad })
}

/// Lists the slots of `dir`. A default directory also has those that have fallen back into it.
fn slots_below(dir: &Path) -> Result<Vec<FoundSlot>, Box<dyn Error>> {
    let mut found = finder::slots_in(dir)?;
    for root in fallback::roots_in(&Scan::default(), dir) {
        found.extend(slots::find(&root).unwrap_or_default());
    }
    Ok(found)
}

/// Returns where to search if the user has passed no directory.
fn default_finder(name: Option<&str>) -> Finder {
    match finder::spool_variable() {
        Some(root) if name.is_none() => Finder::in_dirs(&[root]),
        Some(_) | None => Finder::for_service(name),
    }
}

/// Names the directory in which the search begins, unless the user has passed it.
fn announce(arguments: &Arguments, dir: &Path) {
    if arguments.dir.is_none() && !arguments.json {
        stdio::remark(format_args!("spool directory: {}", dir.display()));
    }
}

fn run_dead_letters(arguments: &Arguments, dir: &Path) -> Result<Outcome, Box<dyn Error>> {
    let name = arguments.name.as_deref();
    if name.is_some() && arguments.dir.is_none() {
        // The default directory need not be that service's.
        let fix = "`logdrive spool --name NAME` shows it";
        return Err(format!("--dead-letters with --name needs the spool directory; {fix}").into());
    }

    let dir = &root_of_dead_letters(dir);
    announce(arguments, dir);
    let Some(to) = &arguments.to else { return dead_letters::list(dir, name, arguments.json) };
    let options = replay::Options {
        target: Target::new(to.clone(), arguments.set.clone()),
        name,
        topic: arguments.topic.as_deref(),
        deadline: arguments.deadline,
        as_json: arguments.json,
    };
    replay::run(dir, &options)
}

/// Returns the first root for `dir` that has dead letters, and remarks on any others.
fn root_of_dead_letters(dir: &Path) -> PathBuf {
    let mut roots = Base::of_dir(dir).roots();
    roots.retain(|root| dead_letters::count(root).is_ok_and(|count| count > 0));

    for other in roots.iter().skip(1) {
        stdio::remark(format_args!("{} has dead letters too", other.display()));
    }
    roots.into_iter().next().unwrap_or_else(|| dir.to_owned())
}

/// Reads the spool of `slot`. Returns `None` if its owner has removed it meanwhile.
fn read(slot: FoundSlot) -> Option<Seen> {
    let contents = Contents::of(&slot);
    // Rings and backlog markers can outlive their spool.
    let is_left = slot.spool_dir.exists() || slot.orphaned_arena().is_some();
    (is_left || slot.has_lost_spool()).then_some((slot, contents))
}

/// Returns whether `root` has a directory of the service `name`, or seems to have one of its
/// destinations.
fn has_directory_of(root: &Path, name: &str) -> bool {
    let mut entries = std::fs::read_dir(root).into_iter().flatten().flatten();
    entries.any(|entry| finder::may_belong_to(&entry.file_name().to_string_lossy(), name))
}

/// Where a client with this environment keeps its spool.
fn default_dir() -> PathBuf {
    finder::spool_variable().or_else(finder::ring_variable).unwrap_or_else(slots::default_root)
}

/// Describes the slots that are in `dir`, or that a search has found.
fn as_text(dir: Option<&Path>, seen: &[Seen]) -> Result<String, std::fmt::Error> {
    let mut out = String::new();
    for (place, (slot, contents)) in seen.iter().enumerate() {
        let owner = match &slot.owner {
            Owner::Alive => "owner alive".to_owned(),
            Owner::Dead => "owner dead".to_owned(),
            Owner::Unknown(error) => format!("owner unknown: {error}"),
        };

        let gap = if place > 0 { "\n" } else { "" };
        writeln!(out, "{gap}{}/{}: {owner}", line::plain(slot.name.as_bytes()), slot.instance)?;
        match &contents.spool {
            Ok(view) => view_text(&mut out, view)?,
            Err(error) => writeln!(out, "  unreadable: {error}")?,
        }

        slot_text(&mut out, slot, contents)?;
        if dir.is_none() {
            writeln!(out, "  in       {}", finder::shown(slot.spool_root()))?;
        }
        if slot.owner == Owner::Dead {
            writeln!(out, "  deliver  {}", advice::drain(dir, &slot.name))?;
        }
    }
    Ok(out)
}

/// Describes what a slot has besides its spool.
fn slot_text(out: &mut String, slot: &FoundSlot, contents: &Contents) -> std::fmt::Result {
    if let Some(bytes) = slot.arena_bytes {
        let content = match contents.in_rings {
            Some(records) => format!("{} in them, besides those above", counted(records, "record")),
            None => "records in them are not counted above".to_owned(),
        };
        writeln!(out, "  rings    {bytes} bytes; {content}")?;
    }
    if let Some(bytes) = slot.unreadable_arena_bytes {
        writeln!(out, "  rings    {bytes} bytes that this version cannot read")?;
    }

    if slot.has_lost_rings()
        && let Some(lost) = advice::lost_rings(&[slot])
    {
        writeln!(out, "  lost     {}", line::plain(lost.as_bytes()))?;
    }
    if slot.has_missing_files() {
        let advice = "mount or restore them, or else `drain` reports their records as lost";
        writeln!(out, "  missing  files of this spool; {advice}")?;
    }
    if slot.has_unreported_losses() {
        writeln!(out, "  lost     some records; their loss reports wait for the destination")?;
    }

    if let Some(program) = &slot.notes.program {
        writeln!(out, "  program  {}", program.name())?;
    }
    if let Some(destination) = slot.destination_name() {
        writeln!(out, "  to       {destination}")?;
    }
    Ok(())
}

fn dead_letters_text(roots: &[PathBuf]) -> Result<String, std::fmt::Error> {
    let mut out = String::new();
    for root in roots {
        // Unreadable dead letters are reported by --dead-letters.
        if let Ok(count @ 1..) = dead_letters::count(root) {
            let letters = counted(count, "dead letter");
            let root = root.to_string_lossy();
            writeln!(
                out,
                "{letters}; see `logdrive spool {} --dead-letters`",
                shell::quoted(&root)
            )?;
        }
    }
    Ok(out)
}

fn view_text(out: &mut String, view: &SpoolView) -> std::fmt::Result {
    let SpoolView { segments, segment_bytes, batches, records, bytes, .. } = view;
    let oldest =
        view.oldest_ms.map_or(String::new(), |time| format!(", oldest {}", UtcMillis(time)));
    writeln!(out, "  waiting  {records} records in {batches} batches, {bytes} bytes{oldest}")?;
    writeln!(out, "  files    {}, {segment_bytes} bytes", counted(*segments, "segment"))?;

    for bound in &view.bound {
        let Bound { topic, partition, producer_id, epoch, .. } = bound;
        let Bound { first_sequence, last_sequence, batches, .. } = bound;
        writeln!(
            out,
            "  bound    {batches} batches: {topic}-{partition}, producer id {producer_id}, \
             epoch {epoch}, sequences {first_sequence} to {last_sequence}"
        )?;
    }

    if view.quarantined > 0 {
        writeln!(out, "  damaged  {} files in quarantine", view.quarantined)?;
    }
    for (path, problem) in &view.problems {
        writeln!(out, "  problem  {}: {problem}", path.display())?;
    }
    Ok(())
}

fn as_json(dir: &Path, seen: &[Seen]) -> std::io::Result<String> {
    let slots = seen.iter().map(SlotJson::new).collect();
    json::line(&DirectoryJson { dir: dir.display().to_string(), slots })
}

#[derive(Serialize)]
struct DirectoryJson<'a> {
    dir: String,
    slots: Vec<SlotJson<'a>>,
}

#[derive(Serialize)]
struct SlotJson<'a> {
    name: &'a str,
    instance: String,
    owner: &'static str,
    arena_bytes: Option<u64>,
    arena_records: Option<u64>,
    unreadable_arena_bytes: Option<u64>,
    destination: Option<String>,
    /// The spool root.
    dir: String,
    lost_rings: bool,
    missing_files: bool,
    unreported_losses: bool,
    #[serde(flatten)]
    spool: Option<SpoolJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a String>,
}

impl<'a> SlotJson<'a> {
    fn new((slot, contents): &'a Seen) -> Self {
        Self {
            name: &slot.name,
            instance: slot.instance.to_string(),
            owner: match slot.owner {
                Owner::Alive => "alive",
                Owner::Dead => "dead",
                Owner::Unknown(_) => "unknown",
            },
            arena_bytes: slot.arena_bytes,
            arena_records: contents.in_rings,
            unreadable_arena_bytes: slot.unreadable_arena_bytes,
            destination: slot.destination.as_ref().map(Destination::id),
            dir: slot.spool_root().display().to_string(),
            lost_rings: slot.has_lost_rings(),
            missing_files: slot.has_missing_files(),
            unreported_losses: slot.has_unreported_losses(),
            spool: contents.spool.as_ref().ok().map(SpoolJson::new),
            error: contents.spool.as_ref().err(),
        }
    }
}

#[derive(Serialize)]
struct SpoolJson<'a> {
    segments: u64,
    segment_bytes: u64,
    batches: u64,
    records: u64,
    bytes: u64,
    oldest: Option<i64>,
    quarantined: u64,
    bound: Vec<BoundJson<'a>>,
    problems: Vec<ProblemJson<'a>>,
}

#[derive(Serialize)]
struct BoundJson<'a> {
    topic: &'a str,
    partition: i32,
    producer_id: i64,
    epoch: i16,
    first_sequence: i32,
    last_sequence: i32,
    batches: u64,
}

impl<'a> From<&'a Bound> for BoundJson<'a> {
    fn from(bound: &'a Bound) -> Self {
        Self {
            topic: &bound.topic,
            partition: bound.partition,
            producer_id: bound.producer_id,
            epoch: bound.epoch,
            first_sequence: bound.first_sequence,
            last_sequence: bound.last_sequence,
            batches: bound.batches,
        }
    }
}

impl<'a> SpoolJson<'a> {
    fn new(view: &'a SpoolView) -> Self {
        Self {
            segments: view.segments,
            segment_bytes: view.segment_bytes,
            batches: view.batches,
            records: view.records,
            bytes: view.bytes,
            oldest: view.oldest_ms,
            quarantined: view.quarantined,
            bound: view.bound.iter().map(BoundJson::from).collect(),
            problems: view
                .problems
                .iter()
                .map(|(path, problem)| ProblemJson { path: path.display().to_string(), problem })
                .collect(),
        }
    }
}

#[derive(Serialize)]
struct ProblemJson<'a> {
    path: String,
    problem: &'a str,
}
