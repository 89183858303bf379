//! Resends dead letters through a relay, so that they keep their time, types and identity.
//!
//! A dead letter is removed only once it is acknowledged, or rejected again and saved as a dead
//! letter of the replay. The relay's spool is scratch space and is deleted at the end, so a failed
//! replay can be repeated with another destination or topic.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::batch::Compressor;
use logdrive::internals::cli::client::ClientExt;
use logdrive::internals::cli::config::{ConfigExt, Settings};
use logdrive::internals::cli::relay::{Discarded, Incoming, IngestError, RejectionMode, Relay};
use logdrive::internals::cli::stats::{Counters, Losses, Scope};
use logdrive::internals::cli::sys::signals;
use logdrive::internals::cli::time::Clock;
use logdrive::internals::cli::util::counted;
use logdrive::internals::cli::{slots, stats};
use logdrive::{Client, Snapshot};

use super::{batches, files, select};
use crate::inspect::catalogue::{Catalogue, Entry};
use crate::shared::summary::Summary;
use crate::shared::target::{Defaults, Target};
use crate::shared::{Outcome, delivery, json, target};
use crate::stdio;

const POLL: Duration = Duration::from_millis(20);
/// The replay's own spool and dead letters have this name. Any other selects a service's.
const DEFAULTS: Defaults = Defaults { name: "dead-letters", ..target::SHIP };

pub(crate) struct Options<'a> {
    pub target: Target,
    /// Selects the dead letters of one name, in place of the target's `name`.
    pub name: Option<&'a str>,
    /// Replaces the original topics.
    pub topic: Option<&'a str>,
    /// The longest time without progress.
    pub deadline: Duration,
    pub as_json: bool,
}

/// For each replayed batch: where its records are in the dead letter files, and the number that the
/// relay assigned to it, or `None` if the relay did not accept it.
type Sent = Vec<(Entry, Option<u64>)>;

/// The amount of dead letters that were read.
#[derive(Clone, Copy, Default)]
struct Amount {
    records: u64,
    stored_bytes: u64,
}

pub(crate) fn run(root: &Path, options: &Options<'_>) -> Result<Outcome, Box<dyn Error>> {
    if let Some(topic) = options.topic {
        Client::check_stream_name(topic)?;
    }

    // This thread writes the spool, and a file size limit must not kill it.
    let _held = signals::block_file_size_signal();
    let _lock = files::lock(root)?;

    let named = options.target.config(&DEFAULTS, None)?.settings()?.client.name;
    let name = options.name.or(Some(named.as_str()).filter(|name| *name != DEFAULTS.name));
    let found = select(root, name)?;

    let settings = Arc::new(settings(root, &options.target)?);
    let level = settings.batch.codec_level.map(u32::cast_signed);
    let mut compressor = Compressor::new(settings.batch.codec, level)?;
    let mut replay = Replay::start(settings.clone(), options.deadline)?;

    let mut claimed = Vec::new();
    let mut is_good = true;
    for letters in found {
        let sent = match files::claim(&letters) {
            Ok(catalogue) => {
                let sent = replay.send_all(&catalogue, &mut compressor, options.topic);
                sent.map(|sent| (sent, catalogue))
            }
            Err(error) => Err(error),
        };
        match sent {
            Ok(sent) => claimed.push(sent),
            Err(error) => {
                is_good = false;
                stdio::remark(format_args!("skipped: {}: {error}", letters.dir.display()));
            }
        }
    }

    let mut all = claimed.iter().flat_map(|(_, catalogue)| &catalogue.files).peekable();
    if options.topic.is_none()
        && all.peek().is_some()
        && all.all(|file| file.partition.topic != settings.topic)
    {
        let topic = &settings.topic;
        stdio::remark(format_args!(
            "replaying to the original topics; --topic {topic} overrides them"
        ));
    }

    while !replay.is_done() && replay.wait() {}

    let counters = replay.relay.counters();
    let outcomes = replay.relay.discard();
    let stats = snapshot(&counters, replay.read);
    let losses = Losses::of(&stats);
    if has_unsaved(&losses, &stats) {
        is_good = false;
        stdio::remark(format_args!(
            "kept all dead letters: some failed records could not be identified or saved"
        ));
    } else {
        for (sent, catalogue) in &claimed {
            is_good &= remove_resolved(catalogue, sent, &outcomes);
        }
    }

    let seconds = replay.clock.moment().since(replay.start).as_secs_f64();
    let summary = Summary::of(&stats, losses, seconds);
    if options.as_json {
        stdio::print(&json::line(&summary)?)?;
    } else {
        stdio::remark(format_args!("{}", summary.text()));
    }
    Ok(if is_good { summary.outcome() } else { Outcome::Bad })
}

/// Returns the client settings for a replay to `target`. The replay's own spool, and any records
/// that are rejected again, are stored under `root`.
fn settings(root: &Path, target: &Target) -> Result<Settings, Box<dyn Error>> {
    let mut config = target.config(&target::SHIP, None)?;
    let rings = config.settings()?.ring.dir.unwrap_or_else(slots::default_root);

    if fs::canonicalize(root)? != fs::canonicalize(rings).unwrap_or_default() {
        config = target.config(&target::SHIP, Some(root))?;
    }

    config.set("name", DEFAULTS.name)?;
    config.set("dead_letters.bytes_max", "1TiB")?;
    Ok(config.settings()?)
}

struct Replay {
    relay: Relay,
    makes_documents: bool,
    clock: Clock,
    start: Moment,
    deadline: Duration,
    is_stopping: Arc<AtomicBool>,
    read: Amount,
    /// The numbers that the relay assigned to the batches whose outcome may still be unknown.
    pending: Vec<u64>,
    /// The number of records that were sent or dropped so far.
    resolved: u64,
    /// When that number last changed.
    resolved_at: Moment,
}

impl Replay {
    fn start(settings: Arc<Settings>, deadline: Duration) -> Result<Self, Box<dyn Error>> {
        let is_stopping = delivery::stop_flag()?;
        let clock = Clock::start();
        let makes_documents = settings.target.scheme.makes_documents;
        let relay = Relay::start(settings, clock, RejectionMode::Split, || {})?;

        let start = clock.moment();
        Ok(Self {
            relay,
            makes_documents,
            clock,
            start,
            deadline,
            is_stopping,
            read: Amount::default(),
            pending: Vec::new(),
            resolved: 0,
            resolved_at: start,
        })
    }

    fn send_all(
        &mut self,
        catalogue: &Catalogue,
        compressor: &mut Compressor,
        topic: Option<&str>,
    ) -> Result<Sent, Box<dyn Error>> {
        let mut sent = Sent::new();
        batches::for_each(catalogue, compressor, self.makes_documents, |entry, batch| {
            let number = self.send(&Incoming { topic: topic.unwrap_or(batch.topic), ..batch });
            self.pending.extend(number);
            sent.push((*entry, number));
            Ok(())
        })?;
        Ok(sent)
    }

    fn send(&mut self, batch: &Incoming<'_>) -> Option<u64> {
        self.read.records += u64::from(batch.header.record_count.cast_unsigned());
        self.read.stored_bytes += batch.body.len() as u64;

        loop {
            match self.relay.ingest(&[*batch]) {
                Err(IngestError::Unavailable(_)) if self.wait() => {}
                result => return result.ok(),
            }
        }
    }

    /// Sleeps briefly. Returns false after a signal or the deadline.
    fn wait(&mut self) -> bool {
        let now = self.clock.moment();
        let resolved = stats::sent_or_lost(&self.stats().sender);
        if resolved != self.resolved {
            self.resolved = resolved;
            self.resolved_at = now;
        }

        // Relaxed: a signal handler sets the flag, and publishes nothing else.
        if self.is_stopping.load(Ordering::Relaxed) || now.since(self.resolved_at) >= self.deadline
        {
            return false;
        }

        self.relay.maintain(now);
        thread::sleep(POLL);
        true
    }

    /// Returns whether every batch was delivered or dropped, including those that an interrupted
    /// earlier replay left in its spool.
    fn is_done(&mut self) -> bool {
        while let Some(&number) = self.pending.last()
            && self.relay.progress().of(number).is_some()
        {
            self.pending.pop();
        }

        let sender = self.stats().sender;
        self.pending.is_empty() && sender.adoption_done && sender.adopted_slots == 0
    }

    fn stats(&self) -> Snapshot {
        snapshot(&self.relay.counters(), self.read)
    }
}

/// Removes from the dead letter files the records that the replay has delivered or saved as new
/// dead letters. Returns whether no record remains in those files.
fn remove_resolved(catalogue: &Catalogue, sent: &Sent, outcomes: &Discarded) -> bool {
    let mut by_file = vec![(files::Remaining::new(), false); catalogue.files.len()];
    for (entry, number) in sent {
        let (remaining, has_progress) = &mut by_file[entry.file];
        for (offset, index) in (0..entry.count).zip(entry.index..) {
            if number.is_some_and(|number| outcomes.is_resolved(number, offset)) {
                *has_progress = true;
                continue;
            }

            let ranges = remaining.entry(entry.position).or_default();
            let start = ranges.pop_if(|last| last.end == index).map_or(index, |last| last.start);
            ranges.insert(ranges.partition_point(|range| range.start < start), start..index + 1);
        }
    }

    let mut is_complete = true;
    for (file, (remaining, has_progress)) in catalogue.files.iter().zip(by_file) {
        let count: usize = remaining.values().flatten().map(ExactSizeIterator::len).sum();
        let needs_rewrite = has_progress || count == 0;
        let rewritten = if needs_rewrite { files::retain(&file.path, &remaining) } else { Ok(()) };

        let cause = match rewritten {
            Ok(()) if count == 0 => continue,
            Ok(()) => format!("{} not replayed", counted(count as u64, "dead letter")),
            Err(error) => format!("cannot remove the replayed records: {error}"),
        };
        stdio::remark(format_args!("{}: {cause}", file.path.display()));
        is_complete = false;
    }
    is_complete
}

fn snapshot(counters: &Counters, read: Amount) -> Snapshot {
    let mut stats = counters.snapshot();
    stats.accepted = read.records;
    stats.bytes_in = read.stored_bytes;
    stats
}

/// Returns whether the replay lost records, that is, neither delivered them nor saved them as new
/// dead letters.
fn has_unsaved(losses: &Losses, stats: &Snapshot) -> bool {
    let mut own = losses.iter().filter(|(kind, _)| kind.scope == Scope::ThisRun);
    stats.dead_letters_lost > 0 || own.any(|(kind, _)| !kind.reason.is_rejection())
}
