//! `logdrive drain`: delivers the orphaned spools of a service or a directory.

mod discard;
mod missed;
mod plan;
mod report;

use std::collections::BTreeSet;
use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use logdrive::internals::cli::client::ClientExt;
use logdrive::internals::cli::config::{Adopter, ConfigExt, Destination};
use logdrive::internals::cli::slots::{Contents, FoundSlot, Owner, SlotDirs, SourcesDir};
use logdrive::internals::cli::time::Clock;
use logdrive::internals::cli::util::counted;
use logdrive::{Client, Config, InstanceId};
use serde::Serialize;

use crate::commands::drain::missed::Missed;
use crate::commands::drain::report::{Attempt, Attempts};
use crate::shared::client_kind::ClientKind;
use crate::shared::delivery::Delivery;
use crate::shared::finder::Finder;
use crate::shared::summary::Summary;
use crate::shared::{Outcome, delivery, finder};
use crate::sidecar::admission::SavedDrops;
use crate::stdio;

/// The most destinations that get their records at the same time, so that one which is down does
/// not hold up the others.
const CLIENTS_MAX: usize = 8;

/// Deliver the records that dead processes have left.
///
/// Finds the orphaned spools of a service as "top" does, sends each to the destination that it was
/// written for, with the stored options, and removes it. Credentials come from the files and
/// variables that the service used, or from --set. A path, query or header that may be secret comes
/// from LOGDRIVE_URL, if that has the same destination. Skips the spools of running processes.
///
/// With --to, sends them there instead. Records keep their topics. Those for a TLS destination are
/// sent unencrypted only with --set adoption.insecure_cleartext=true. Each destination of a client
/// has a copy of its records, so --name or --from must select one.
///
/// With --discard, gives the records up. They count as lost, and their destination gets a loss
/// report if it answers within --deadline, by default 5s. Otherwise the next run sends the report.
///
/// Exits with 0 if everything was acknowledged, 1 if records were dropped, are unreadable or remain
/// in a spool, and 2 on a usage or startup error. With just DIR and --to, those of running
/// processes are ignored. Other waiting records of the service are listed as "not selected". They
/// also cause exit code 1, unless --from, or --name with DIR and --to, has selected one
/// destination.
///
/// See docs/troubleshooting.md.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  logdrive drain --name shop
  logdrive drain --name shop --to kafka://broker:9092/app
  logdrive drain /var/lib/shop/spool --to file://./recovered.log
  logdrive drain --name shop --from kafka://mistyped:9092 --discard")]
pub(crate) struct Arguments {
    /// The value of --spool, spool.dir or state.dir. With --name, ring.dir works too.
    #[arg(required_unless_present = "name")]
    dir: Option<PathBuf>,
    /// The service's name option, or one destination's name as `logdrive spool` shows it.
    #[arg(long)]
    name: Option<String>,
    /// Drain only the spools that were written for this destination, as `logdrive spool` shows it.
    #[arg(long, value_name = "DESTINATION")]
    from: Option<String>,
    /// Drain only the spools that were written with this key, as a warning shows it, and send them
    /// with this command's credentials, even if those are another key.
    #[arg(long, value_name = "ID")]
    key: Option<String>,
    /// Send the records here instead: SCHEME://HOST:PORT,.../TOPIC?option=value, file:///PATH or
    /// stdout://. They then never reach their own destination.
    #[arg(long, value_name = "URL", required_unless_present_any = ["name", "discard"])]
    to: Option<String>,
    /// Delete the records instead of delivering them, and count them as lost.
    #[arg(long)]
    discard: bool,
    /// Set a client option; see docs/configuration.md. May be repeated.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// Stop after this time, such as 30s. Waiting records stay in the spool [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = delivery::parse_duration)]
    deadline: Option<Duration>,
    /// Print the summary as JSON on standard output.
    #[arg(long)]
    json: bool,
}

impl Arguments {
    /// Returns whether the command empties a directory into a URL, rather than finding a service's
    /// records. A name then stands for one destination.
    fn is_for_directory(&self) -> bool {
        self.dir.is_some() && self.to.is_some() && self.from.is_none()
    }

    /// Returns whether it is a failure if a running process has records to deliver.
    fn counts_running(&self) -> bool {
        self.name.is_some() || !self.is_for_directory()
    }

    /// Returns whether the directory has no spool of the named service, and so is taken for its
    /// ring directory. Records are never discarded outside the directory.
    fn is_ring_directory(&self) -> Result<bool, Box<dyn Error>> {
        let (Some(dir), Some(name)) = (&self.dir, &self.name) else { return Ok(false) };
        let has_spool = finder::slots_in(dir)?.iter().any(|slot| finder::has_name(slot, name));
        Ok(!has_spool && !self.discard)
    }

    fn find(&self, is_ring_directory: bool) -> Result<Vec<FoundSlot>, Box<dyn Error>> {
        match &self.dir {
            Some(dir) if is_ring_directory => Ok(Finder::from_dir(dir).slots()),
            Some(dir) => finder::slots_in(dir),
            None => Ok(Finder::for_service(self.name.as_deref()).slots()),
        }
    }

    /// Restores the selected slots that a reboot has erased, so that a client can adopt them.
    fn restore_erased(&self) {
        if self.dir.is_some() {
            return;
        }
        let finder = Finder::for_service(self.name.as_deref());
        for erased in finder.erased().iter().filter(|erased| self.selects(&erased.slot)) {
            // The slot then stays erased, which `plan::obstacle` explains.
            let _of_another_user = erased.restore();
        }
    }

    fn names(&self, slot: &FoundSlot) -> bool {
        let Some(name) = &self.name else { return true };
        if self.is_for_directory() { slot.name == *name } else { finder::has_name(slot, name) }
    }

    fn selects(&self, slot: &FoundSlot) -> bool {
        let is_from = |from: &String| {
            slot.destination_name().as_ref() == Some(from)
                || slot.destination.iter().any(|it| it.id() == *from)
        };
        let has_key = |id: &String| slot.notes.key.is_some_and(|key| key.id() == *id);
        self.names(slot)
            && self.from.as_ref().is_none_or(is_from)
            && self.key.as_ref().is_none_or(has_key)
    }

    /// Returns the name whose spools `--to` redirects, of those in `selected`. Returns `None`
    /// without `--name` and `--to`, or if several destinations are possible.
    fn redirected_name(&self, selected: &[FoundSlot]) -> Option<String> {
        let (Some(name), Some(_)) = (self.name.clone(), &self.to) else { return None };

        // `--name` selects all destinations of a service, and is also the name of its main one.
        // With `--from`, which has narrowed the selection, it stands for that one.
        let is_chosen_by_from =
            self.from.is_some() && selected.iter().any(|slot| slot.name == name);
        let is_only_name = selected.iter().all(|slot| slot.name == name);
        if is_chosen_by_from || is_only_name {
            return Some(name);
        }

        let orphans = selected.iter().filter(|slot| slot.owner == Owner::Dead);
        let with_records = orphans.filter(|slot| Contents::of(slot).records() > 0);
        let mut names = BTreeSet::from_iter(with_records.map(|slot| slot.name.clone()));
        match names.len() {
            0 => Some(name),
            1 => names.pop_first(),
            _ => None,
        }
    }
}

#[derive(Serialize)]
struct SlotsJson {
    dead: u64,
    alive: u64,
    unknown: u64,
    /// The dead ones whose rings are gone.
    lost_rings: u64,
    /// The records in the spools of the live ones.
    alive_records: u64,
}

impl SlotsJson {
    fn new(selected: &[FoundSlot], lost_rings: u64, alive_records: u64) -> Self {
        let count =
            |is: fn(&Owner) -> bool| selected.iter().filter(|it| is(&it.owner)).count() as u64;
        Self {
            dead: count(|owner| *owner == Owner::Dead),
            alive: count(|owner| *owner == Owner::Alive),
            unknown: count(|owner| matches!(owner, Owner::Unknown(_))),
            lost_rings,
            alive_records,
        }
    }
}

/// A client to open, and the orphans that it is to adopt.
struct Job<'a> {
    config: Config,
    group: Vec<&'a FoundSlot>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    arguments.restore_erased();
    let is_ring_directory = arguments.is_ring_directory()?;
    let (mut selected, of_others): (Vec<_>, Vec<_>) =
        arguments.find(is_ring_directory)?.into_iter().partition(|slot| arguments.selects(slot));

    let mut to = None;
    if let Some(url) = &arguments.to {
        // A bad option is a usage error, even if there is nothing to drain.
        let config = plan::client_config(url, &arguments.set, arguments.dir.as_deref())?;
        to = Some(Destination::from(&config.settings()?));
    }

    let lost_rings = report::lost_rings(&selected, to.as_ref());
    let has_lost_files = selected.iter().any(|it| it.has_lost_spool() || it.has_missing_files());
    let redirected = arguments.redirected_name(&selected);
    if let Some(name) = &redirected {
        selected.retain(|slot| slot.name == *name);
    }

    let mut attempts = Attempts::new();
    let jobs = jobs(arguments, &selected, redirected.is_some(), &mut attempts)?;
    let mut summary = if arguments.discard {
        discard::run(arguments, &selected, &jobs, &mut attempts)?
    } else {
        deliver(arguments, &jobs, arguments.deadline, &mut attempts)?.summary
    };

    // A second search shows what is left.
    let mut after = arguments.find(is_ring_directory)?;
    after.retain(|it| arguments.selects(it) && redirected.iter().all(|name| *name == it.name));
    after.retain(|it| !(arguments.discard && it.notes.is_discarded));
    let remaining = report::remaining(&after, &attempts);
    let missed = missed::report(arguments, &selected, &after);
    // The deadline may pass before all slots are opened, so their files are counted too.
    summary.stored = summary.stored.max(remaining.records);

    let slots = SlotsJson::new(&selected, lost_rings, remaining.running_records);
    let has_unknown_owners = slots.unknown > 0;

    let is_empty = selected.is_empty() && after.is_empty() && missed == Missed::Nothing;
    if is_empty && (!arguments.json || arguments.dir.is_none()) {
        stdio::remark(format_args!("{}", nothing(arguments, &of_others)));
    }
    print_summary(arguments, &summary, slots, &attempts)?;

    let is_waiting = remaining.running_records > 0 && arguments.counts_running();
    let has_leftovers = remaining.slots > 0 || has_unknown_owners || missed == Missed::Wanted;
    let is_drained = !has_leftovers && !is_waiting;
    Ok(if is_drained && !has_lost_files { summary.outcome() } else { Outcome::Bad })
}

fn print_summary(
    arguments: &Arguments,
    summary: &Summary,
    slots: SlotsJson,
    attempts: &Attempts,
) -> Result<(), Box<dyn Error>> {
    let has_opened = attempts.values().any(|attempt| matches!(attempt, Attempt::Opened(_)));
    if arguments.json {
        stdio::print(&summary.json_with("slots", slots)?)?;
    } else if has_opened && !arguments.discard {
        stdio::remark(format_args!("{}: {}", counted(slots.dead, "slot"), summary.text()));
    }
    Ok(())
}

/// Plans the clients for the orphans in `selected`, and notes those that none can deliver. With
/// `is_chosen`, the user has selected one destination of the client for `--to`.
fn jobs<'a>(
    arguments: &Arguments,
    selected: &'a [FoundSlot],
    is_chosen: bool,
    attempts: &mut Attempts,
) -> Result<Vec<Job<'a>>, Box<dyn Error>> {
    // A client adopts every spool of its name, whichever program has written it.
    if let (Some(name), Some(_)) = (&arguments.name, &arguments.to)
        && let Some(slot) = selected.iter().find(|it| it.name != *name && it.service() != name)
    {
        let shared = slot.service();
        let problem = format!("{name} shares the spools of `{shared}` with other programs");
        return Err(format!("{problem}; to redirect them all, pass --name {shared}").into());
    }

    let mut orphans = Vec::new();
    for slot in selected.iter().filter(|slot| slot.owner == Owner::Dead) {
        let is_given =
            arguments.is_for_directory() && arguments.dir.as_deref() == Some(slot.spool_root());
        if let Some(why) = plan::obstacle(slot)
            && !is_given
        {
            attempts.insert(slot.instance, Attempt::Failed(why));
            continue;
        }
        orphans.push(slot);
    }

    // The destinations of one client have the same records, possibly redacted differently.
    let is_redirected = |slot: &FoundSlot| {
        let is_unambiguous = slot.client.is_none() || arguments.from.is_some();
        is_chosen || (arguments.name.is_none() && is_unambiguous)
    };

    let mut jobs = Vec::new();
    for group in plan::groups(&orphans, arguments.to.is_none()) {
        let config = match &arguments.to {
            Some(url) => {
                let is_route_chosen = arguments.from.is_some()
                    && !group.iter().any(|slot| plan::is_ambiguous(slot, selected));
                Ok(plan::to_url(&group, url, &arguments.set, &is_redirected, is_route_chosen)?)
            }
            None => plan::to_stored(&group, &arguments.set),
        };
        match config {
            Ok(mut config) => {
                let (service, key) = (group[0].service(), arguments.key.as_deref());
                ClientKind::Drain { service, key }.apply_to(&mut config);
                // Only relays and early releases store no settings, and both apply the aliases.
                if group.iter().all(|slot| slot.notes.settings.is_none()) {
                    config.load_environment([("LOGDRIVE_ALIASES", "true")])?;
                }
                jobs.push(Job { config, group });
            }
            Err(error) => note(attempts, &group, &Attempt::Failed(error.to_string())),
        }
    }
    Ok(jobs)
}

/// What the clients of some jobs have done.
#[derive(Default)]
struct Delivered {
    summary: Summary,
    /// The clients' own instances.
    instances: Vec<InstanceId>,
}

fn deliver(
    arguments: &Arguments,
    jobs: &[Job<'_>],
    deadline: Option<Duration>,
    attempts: &mut Attempts,
) -> Result<Delivered, Box<dyn Error>> {
    let is_stopping = delivery::stop_flag()?;
    let clock = Clock::start();
    let start = clock.moment();
    let mut delivered = Delivered::default();

    // Returns how many records the client has left undelivered.
    let mut finish = |client: Client| {
        let used = clock.moment().since(start);
        delivered.instances.extend(InstanceId::parse(&client.stats().instance));
        let time_left = deadline.map(|deadline| deadline.saturating_sub(used));
        let summary = Delivery::start(client, None, is_stopping.clone()).within(time_left).finish();

        let stored = summary.stored;
        delivered.summary.add(summary);
        stored
    };

    for together in jobs.chunks(if arguments.to.is_some() { 1 } else { CLIENTS_MAX }) {
        let mut clients = Vec::new();
        for Job { config, group } in together {
            note(attempts, group, &Attempt::Opened(Adopter::from(&config.settings()?)));
            match Client::start(config) {
                Ok(client) => clients.push((config, client)),
                Err(error) if arguments.to.is_some() => return Err(error.into()),
                Err(error) => note(attempts, group, &Attempt::Failed(error.to_string())),
            }
        }

        for (config, client) in clients {
            // In an outage, the client for the reports would only leave one more orphan.
            if finish(client) == 0
                && let Some(client) = start_with_saved_drops(config)
            {
                finish(client);
            }
        }
    }
    Ok(delivered)
}

/// Starts a client that sends the loss reports which a sidecar of its name has saved, if any.
fn start_with_saved_drops(config: &Config) -> Option<Client> {
    let sources = SourcesDir::below(&SlotDirs::of(&config.settings().ok()?));
    let drops = SavedDrops::load(&sources)?;

    // A source needs room on the disk. Without that, the reports wait for the next sidecar.
    Client::start_with(config, vec![Box::new(drops)]).ok()
}

fn note(attempts: &mut Attempts, group: &[&FoundSlot], attempt: &Attempt) {
    attempts.extend(group.iter().map(|slot| (slot.instance, attempt.clone())));
}

/// Explains why no slot is selected. The arguments have excluded `of_others`.
fn nothing(arguments: &Arguments, of_others: &[FoundSlot]) -> String {
    let place = arguments.dir.as_ref().map(|dir| format!(" in {}", dir.display()));
    let mut text = format!("nothing to drain: no orphaned spool{}", place.unwrap_or_default());
    let orphans = of_others.iter().filter(|slot| slot.owner == Owner::Dead);
    if let Some(others) = finder::other_names(orphans) {
        let flags = match (&arguments.from, &arguments.key) {
            (None, None) => "--name",
            (Some(_), None) => "--name and --from",
            (None, Some(_)) => "--name and --key",
            (Some(_), Some(_)) => "--name, --from and --key",
        };
        text = format!("{text} has this {flags}; {others}");
    }
    if arguments.dir.is_none() {
        let name = arguments.name.as_deref();
        text = format!("{text}\n{}", Finder::for_service(name).explain_nothing(name));
    }
    text
}
