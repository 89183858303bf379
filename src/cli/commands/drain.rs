//! `logdrive drain`: delivers the orphaned spools in a directory.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use serde::Serialize;

use crate::config::{Adopter, ConfigError, Destination};
use crate::primitives::clock::Clock;
use crate::primitives::plural::counted;
use crate::slots::{FoundSlot, Owner};
use crate::{Client, Config, inspect, slots};

use crate::cli::commands::spool;
use crate::cli::delivery::Delivery;
use crate::cli::summary::Summary;
use crate::cli::target::Target;
use crate::cli::{Outcome, delivery, target};
use crate::primitives::stdio;

/// Deliver the records that dead processes left in a spool directory.
///
/// Sends every orphaned spool to URL, whatever its original destination, then removes it. Records
/// keep their topics. Skips the spools of running processes. Records spooled for a TLS destination
/// are sent unencrypted only with --set adoption.insecure_cleartext=true. Of a client with
/// several destinations, sends only the spools for URL, unless --name selects another.
///
/// Exits with 0 if everything was acknowledged, 1 if records were dropped, are unreadable or remain
/// in the spool, and 2 on a usage or startup error.
#[derive(clap::Args)]
#[command(after_help = "Example:
  logdrive drain /var/lib/shop/spool --to kafka://broker:9092/app")]
pub(crate) struct Arguments {
    /// Spool directory (the value of --spool or spool.dir).
    dir: PathBuf,
    #[command(flatten)]
    target: Target,
    /// Drain only the spools with this name, as `logdrive spool` shows it.
    #[arg(long)]
    name: Option<String>,
    /// Stop after this time, such as 30s. Undelivered records stay spooled [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = delivery::parse_duration)]
    deadline: Option<Duration>,
    /// Print the summary as JSON on standard output.
    #[arg(long)]
    json: bool,
}

/// Counts of slots that are skipped because their process is running or its state is unknown.
struct LeftAlone {
    alive: u64,
    unknown: u64,
}

#[derive(Serialize)]
struct SlotsJson {
    dead: u64,
    alive: u64,
    unknown: u64,
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let is_selected = |slot: &FoundSlot| arguments.name.as_ref().is_none_or(|it| *it == slot.name);
    let (slots_before, of_others): (Vec<_>, Vec<_>) =
        spool::slots_in(&arguments.dir)?.into_iter().partition(is_selected);
    let left_alone = name_left_alone(&slots_before);
    let mut orphans = BTreeMap::new();
    for slot in slots_before.iter().filter(|slot| slot.owner == Owner::Dead) {
        *orphans.entry(slot.name.as_str()).or_insert(0u64) += 1;
    }
    // All configurations are validated before any client starts, so a bad option is a usage error.
    let config = arguments.target.config(&target::SHIP, Some(&arguments.dir))?;
    let configs: Vec<Config> = orphans
        .keys()
        .map(|name| of_name(&config, name, &slots_before, arguments.name.is_some()))
        .collect::<Result<_, _>>()?;
    let is_stopping = delivery::stop_flag()?;
    let clock = Clock::start();
    let start = clock.moment();
    let mut summary = Summary::default();
    for config in &configs {
        let used = clock.moment().since(start);
        let time_left = arguments.deadline.map(|deadline| deadline.saturating_sub(used));
        let delivery =
            Delivery::start(Client::start(config)?, None, is_stopping.clone()).within(time_left);
        summary.add(delivery.finish());
    }
    let mut slots_after = slots::find(&arguments.dir)?;
    slots_after.retain(is_selected);
    let undrained = report_undrained(&slots_after, &Adopter::new(&config.settings()?))?;
    // The deadline may pass before all slots are opened, so their files are counted too.
    summary.stored = summary.stored.max(undrained.records);
    let slots: u64 = orphans.values().sum();
    if arguments.json {
        let counts =
            SlotsJson { dead: slots, alive: left_alone.alive, unknown: left_alone.unknown };
        stdio::print(&summary.json_with("slots", counts)?)?;
    } else if slots == 0 {
        let dir = arguments.dir.display();
        let hint = other_names(&of_others);
        stdio::remark(format_args!("nothing to drain: no orphaned spool in {dir}{hint}"));
    } else {
        stdio::remark(format_args!("{}: {}", counted(slots, "slot"), summary.text()));
    }
    let is_drained = undrained.slots == 0 && left_alone.unknown == 0;
    Ok(if is_drained { summary.outcome() } else { Outcome::Bad })
}

/// Names the orphans among the `slots` that `--name` has excluded, since it may be misspelled.
fn other_names(slots: &[FoundSlot]) -> String {
    let orphans = slots.iter().filter(|slot| slot.owner == Owner::Dead);
    let names = BTreeSet::from_iter(orphans.map(|slot| slot.name.as_str()));
    if names.is_empty() {
        return String::new();
    }
    format!(" has this --name; there are some of {}", Vec::from_iter(names).join(", "))
}

/// Returns the configuration of a client that adopts the orphaned spools of the application `name`
/// and sends them to the URL in `config`. It does so by listing their original hosts in
/// `adoption.former_hosts`. Spools that were written for another HTTP request path or tenant are
/// not redirected.
///
/// The spools of a client with several destinations are redirected only if the user selected them
/// with `--name` (`is_named`). Each holds a copy of the same records, possibly redacted
/// differently.
fn of_name(
    config: &Config,
    name: &str,
    slots: &[FoundSlot],
    is_named: bool,
) -> Result<Config, ConfigError> {
    let mut config = config.clone();
    config.set("name", name)?;
    let of_name = slots.iter().filter(|slot| slot.name == name && slot.owner == Owner::Dead);
    let settings = config.settings()?;
    let own = Destination::of(&settings);
    let destinations = of_name
        .filter(|slot| is_named || slot.client.is_none())
        .filter_map(|slot| slot.destination.as_ref())
        .filter(|destination| !is_other_route(destination, &own));
    let named = settings.spool.adoption_former_hosts.iter();
    let places: BTreeSet<&str> =
        destinations.flat_map(Destination::places).chain(named).map(String::as_str).collect();
    config.set("adoption.former_hosts", &Vec::from_iter(places).join(","))?;
    Ok(config)
}

fn is_other_route(left: &Destination, own: &Destination) -> bool {
    left.route().is_some() && left.route() != own.route()
}

/// The number of orphaned spools that remain after draining, and of the records in them.
#[derive(Default)]
struct Undrained {
    slots: u64,
    records: u64,
}

/// Prints a line for each orphaned spool that is not empty after draining, and returns the totals.
fn report_undrained(slots: &[FoundSlot], adopter: &Adopter) -> Result<Undrained, Box<dyn Error>> {
    let mut undrained = Undrained::default();
    for slot in slots.iter().filter(|slot| slot.owner == Owner::Dead) {
        let view = inspect::spool::read(&slot.spool_dir, slot.instance)?;
        let has_rings = slot.arena_bytes.or(slot.unreadable_arena_bytes).is_some();
        if view.batches > 0 || has_rings || !view.problems.is_empty() {
            undrained.slots += 1;
            undrained.records += view.records;
            let (place, records) = (slot.spool_dir.display(), view.records);
            let why = why_undrained(slot, adopter);
            stdio::remark(format_args!("not drained: {place}: {records} records{why}"));
        }
    }
    Ok(undrained)
}

fn why_undrained(slot: &FoundSlot, adopter: &Adopter) -> String {
    if let Some(left) = &slot.destination
        && is_other_route(left, adopter.destination())
        && !adopter.takes(left)
        && !adopter.is_downgrade(left)
    {
        return format!(
            " for another request path or tenant; to send them here, add --set \
             adoption.former_hosts={}",
            left.places().join(",")
        );
    }
    if let Some(left) = slot.destination.as_ref().filter(|_| slot.client.is_some())
        && !adopter.takes(left)
        && !adopter.is_downgrade(left)
    {
        return format!(" for {left}; to send them here, add --name {}", slot.name);
    }
    let bared = slot.destination.as_ref().filter(|destination| adopter.is_downgrade(destination));
    match (bared, slot.unreadable_arena_bytes) {
        (Some(destination), _) => {
            format!(" for {destination}: use a TLS URL, or --set adoption.insecure_cleartext=true")
        }
        (None, Some(bytes)) => {
            format!(", and rings of {bytes} bytes that this version cannot read")
        }
        (None, None) => "; run `logdrive spool` for details".to_owned(),
    }
}

fn name_left_alone(slots: &[FoundSlot]) -> LeftAlone {
    let mut left_alone = LeftAlone { alive: 0, unknown: 0 };
    for slot in slots {
        let place = slot.spool_dir.display();
        match &slot.owner {
            Owner::Dead => {}
            Owner::Alive => {
                left_alone.alive += 1;
                stdio::remark(format_args!("skipped: {place}: its process is running"));
            }
            Owner::Unknown(error) => {
                left_alone.unknown += 1;
                stdio::remark(format_args!(
                    "skipped: {place}: cannot determine whether its process is running: {error}"
                ));
            }
        }
    }
    left_alone
}
