//! Checks one period, and waits for what is still on its way.

use std::collections::BTreeSet;
use std::error::Error;
use std::io;
use std::path::Path;
use std::time::Duration;

use logdrive::InstanceId;
use logdrive::internals::cli::segments::{layout, source};
use logdrive::internals::cli::time::Clock;

use crate::commands::verify::{Arguments, on_host};
use crate::inspect::verification::findings::Findings;
use crate::inspect::verification::outages::OutageKind;
use crate::inspect::verification::profile::{Ending, Tail};
use crate::inspect::verification::verifier::Verifier;
use crate::inspect::verification::{Judgement, SILENCE_MS_MAX};
use crate::shared::progress::Progress;
use crate::shared::stored::Stored;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The most polls for records that may be in flight.
const POLLS_MAX: u32 = 20;
/// That wait ends after this many polls without new batches.
const QUIET_POLLS_MAX: u32 = 2;
/// The same for Kafka, where they must outlast a client's backoff.
const KAFKA_QUIET_POLLS_MAX: u32 = 6;

pub(super) fn run(
    arguments: &Arguments,
    stored: &Stored<'_>,
    verifier: &mut Verifier<'_>,
    clock: Clock,
) -> Result<Findings, Box<dyn Error>> {
    let mut listed_ms = clock.wall_ms();
    let period = arguments.period(listed_ms)?;
    if !period.is_all_time() {
        for dir in stored.dirs() {
            check_is_of_receiver(dir).map_err(source::error_at(dir))?;
        }
    }

    let mut progress = Progress::start(!arguments.watch);
    verifier.read(period, listed_ms, &mut |read, all| progress.show(|| (read, all)))?;

    let name = arguments.name.as_deref();
    let is_kafka = matches!(stored, Stored::Topics(_));
    let quiet_polls_max = if is_kafka { KAFKA_QUIET_POLLS_MAX } else { QUIET_POLLS_MAX };
    // With a period, the wait also gives a dead run's successor the time to recover it.
    let dead = if period.is_all_time() { on_host::dead_runs() } else { BTreeSet::new() };
    let mut polls = 0;
    let mut quiet_polls = 0;
    loop {
        let judgement = verifier.judge();
        let has_missing = judgement.named(name).any(|(of, _)| of.missing > 0);
        let may_extend = polls == 0 || !period.is_all_time();
        let awaits_runs = may_extend
            && awaits_watermark(&judgement, name, &dead, listed_ms)
            && are_up(&judgement);
        if awaits_runs {
            progress.say("waiting for idle clients to report; --until 1m avoids this");
        } else if has_missing && polls < POLLS_MAX && quiet_polls < quiet_polls_max {
            progress.say("waiting for records that may be in flight");
            polls += 1;
            quiet_polls += 1;
        } else {
            break;
        }

        std::thread::sleep(POLL_INTERVAL);
        listed_ms = clock.wall_ms();
        let has_batches =
            if awaits_runs { verifier.extend(listed_ms)? } else { verifier.refresh(listed_ms)? };
        if has_batches {
            quiet_polls = 0;
        }
    }

    let mut judgement = verifier.conclude()?;
    if !is_kafka {
        on_host::add_unheard(&mut judgement, verifier, name);
    }
    Ok(Findings::new(judgement, name))
}

/// A mount that has dropped leaves an empty directory, which would look like a quiet period.
fn check_is_of_receiver(dir: &Path) -> io::Result<()> {
    if layout::partitions(dir)?.is_empty() && !dir.join(layout::LOCK_FILE).exists() {
        return Err(io::Error::other("not a receiver's directory; check the path or its mount"));
    }
    Ok(())
}

/// Returns whether the next watermark of some run was not overdue yet at `listed_ms`.
fn awaits_watermark(
    judgement: &Judgement,
    name: Option<&str>,
    dead: &BTreeSet<InstanceId>,
    listed_ms: i64,
) -> bool {
    if !judgement.store.has_watermarks() {
        return false;
    }

    let period = judgement.period;
    let recent = listed_ms - SILENCE_MS_MAX..=period.until_ms;
    judgement.named(name).any(|(of, profile)| {
        // No watermark can complete a whole run that has lost its rings.
        let may_complete = !period.is_all_time() || profile.ending == Ending::Unknown;
        let is_open = profile.tail != Tail::Known && may_complete && !dead.contains(&of.instance);
        is_open && profile.heard_ms.is_some_and(|heard_ms| recent.contains(&heard_ms))
    })
}

fn are_up(judgement: &Judgement) -> bool {
    let last = judgement.outages.last();
    let are_down = last.is_some_and(|it| it.kind == OutageKind::ReceiversDown && it.is_ongoing());
    !are_down && judgement.servers.iter().all(|server| server.problem.is_none())
}
