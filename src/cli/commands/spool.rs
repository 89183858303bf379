//! `logdrive spool`: shows the content of a spool directory, and replays dead letters.

use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;

use crate::inspect::spool;
use crate::inspect::spool::{Bound, SpoolView};
use crate::primitives::clock::UtcMillis;
use crate::primitives::plural::counted;
use crate::slots;
use crate::slots::{FoundSlot, Owner};

use crate::cli::dead_letters::replay;
use crate::cli::delivery::parse_duration;
use crate::cli::target::Target;
use crate::cli::{Outcome, dead_letters, json};
use crate::primitives::stdio;

/// Inspect a spool directory, or list and replay dead letters.
///
/// Shows each spool's owner, destination and undelivered records, and those that a dead owner
/// has left in its rings and flight recorder. Read-only unless --to is given, and safe while
/// applications run.
///
/// Exits with 1 if some data is unreadable, or if a replay leaves dead letters.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  logdrive spool /var/lib/shop/spool
  logdrive spool /var/lib/shop/spool --dead-letters --to kafka://broker/app")]
pub(crate) struct Arguments {
    /// Spool directory (the value of --spool or spool.dir) [default: $LOGDRIVE_SPOOL_DIR, else
    /// $LOGDRIVE_RING_DIR, else shared memory].
    dir: Option<PathBuf>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
    /// List dead letters (permanently rejected records) by topic and reason.
    #[arg(long)]
    dead_letters: bool,
    /// Replay the dead letters to this URL, under their original topics. Records keep their time,
    /// types and ID, and are removed once acknowledged or dead-lettered again.
    #[arg(long, value_name = "URL", requires = "dead_letters")]
    to: Option<String>,
    /// Replay to this topic or index instead.
    #[arg(long, requires = "to")]
    topic: Option<String>,
    /// Stop the replay after this time without progress. Remaining dead letters are kept.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_duration)]
    deadline: Duration,
    /// Set a client option for the replay. May be repeated.
    #[arg(long = "set", value_name = "NAME=VALUE", requires = "to")]
    set: Vec<String>,
}

/// A slot, with a summary of its spool or the error that prevented reading the spool.
type Seen = (FoundSlot, Result<SpoolView, String>);

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let dir = arguments.dir.clone().unwrap_or_else(default_dir);
    if arguments.dir.is_none() && !arguments.json {
        stdio::remark(format_args!("spool directory: {}", dir.display()));
    }
    if arguments.dead_letters {
        let Some(to) = &arguments.to else { return dead_letters::list(&dir, arguments.json) };
        let options = replay::Options {
            target: Target::new(to.clone(), arguments.set.clone()),
            topic: arguments.topic.as_deref(),
            deadline: arguments.deadline,
            as_json: arguments.json,
        };
        return replay::run(&dir, &options);
    }
    // The default directory does not exist until something logs.
    let slots = if arguments.dir.is_none() && !dir.exists() { Vec::new() } else { slots_in(&dir)? };
    let mut seen = Vec::new();
    for slot in slots {
        let view = spool::read(&slot.spool_dir, slot.instance);
        // The owner may have removed the slot meanwhile.
        if slot.spool_dir.exists() {
            seen.push((slot, view.map_err(|error| error.to_string())));
        }
    }
    let text = if arguments.json { as_json(&dir, &seen)? } else { as_text(&dir, &seen)? };
    stdio::print(&text)?;
    let is_good = seen.iter().all(|(slot, view)| {
        let is_whole = view.as_ref().is_ok_and(|view| view.problems.is_empty());
        is_whole && slot.unreadable_arena_bytes.is_none()
    });
    Ok(if is_good { Outcome::Good } else { Outcome::Bad })
}

/// Where a client with this environment keeps its spool.
fn default_dir() -> PathBuf {
    let mut dirs =
        ["LOGDRIVE_SPOOL_DIR", "LOGDRIVE_RING_DIR"].into_iter().filter_map(std::env::var_os);
    dirs.find(|dir| !dir.is_empty()).map_or_else(slots::default_root, PathBuf::from)
}

/// Lists the slots under `dir`. If it looks like the wrong directory, the error suggests the right
/// one.
pub(crate) fn slots_in(dir: &Path) -> Result<Vec<FoundSlot>, Box<dyn Error>> {
    let slots_found = slots::find(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    let dir = std::path::absolute(dir)?;
    match slots::root_above(&dir).filter(|_root| slots_found.is_empty()) {
        Some(meant) => {
            let (dir, meant) = (dir.display(), meant.display());
            Err(format!("{dir} is inside a spool directory; use {meant}").into())
        }
        None => Ok(slots_found),
    }
}

fn as_text(dir: &Path, seen: &[Seen]) -> Result<String, std::fmt::Error> {
    let mut out = String::new();
    if seen.is_empty() {
        writeln!(out, "{}: no slots", dir.display())?;
    }
    for (place, (slot, view)) in seen.iter().enumerate() {
        let FoundSlot { name, instance, owner, .. } = slot;
        let owner = match owner {
            Owner::Alive => "owner alive".to_owned(),
            Owner::Dead => "owner dead".to_owned(),
            Owner::Unknown(error) => format!("owner unknown: {error}"),
        };
        let line = if place > 0 { "\n" } else { "" };
        writeln!(out, "{line}{name}/{instance}: {owner}")?;
        match view {
            Ok(view) => view_text(&mut out, view)?,
            Err(error) => writeln!(out, "  unreadable: {error}")?,
        }
        if let Some(bytes) = slot.arena_bytes {
            let content = match slot.records_in_arena() {
                Some(records) => {
                    format!("{} in it, besides those above", counted(records, "record"))
                }
                None => "records in it are not counted above".to_owned(),
            };
            writeln!(out, "  arena    {bytes} bytes; {content}")?;
        }
        if let Some(bytes) = slot.unreadable_arena_bytes {
            writeln!(out, "  rings    {bytes} bytes that this version cannot read")?;
        }
        if let Some(destination) = &slot.destination {
            writeln!(out, "  to       {destination}")?;
        }
    }
    // Unreadable dead letters are reported by --dead-letters.
    if let Ok(count @ 1..) = dead_letters::count(dir) {
        let letters = counted(count, "dead letter");
        writeln!(out, "{letters}; see `logdrive spool {} --dead-letters`", dir.display())?;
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
    #[serde(flatten)]
    spool: Option<SpoolJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a String>,
}

impl<'a> SlotJson<'a> {
    fn new((slot, view): &'a Seen) -> Self {
        Self {
            name: &slot.name,
            instance: slot.instance.to_string(),
            owner: match slot.owner {
                Owner::Alive => "alive",
                Owner::Dead => "dead",
                Owner::Unknown(_) => "unknown",
            },
            arena_bytes: slot.arena_bytes,
            arena_records: slot.records_in_arena(),
            unreadable_arena_bytes: slot.unreadable_arena_bytes,
            destination: slot.destination.as_ref().map(ToString::to_string),
            spool: view.as_ref().ok().map(SpoolJson::new),
            error: view.as_ref().err(),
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
    bound: &'a [Bound],
    problems: Vec<ProblemJson<'a>>,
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
            bound: &view.bound,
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
