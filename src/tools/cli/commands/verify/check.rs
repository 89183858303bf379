//! Checks one period, and waits for what is still on its way.

use std::error::Error;
use std::io;
use std::path::Path;
use std::time::Duration;

use crate::primitives::clock::Clock;
use crate::storage::inspect::source::{self};
use crate::storage::segments::layout;
use crate::tools::cli::commands::verify::{Arguments, on_host};
use crate::tools::cli::progress::Progress;
use crate::tools::cli::stored::Stored;
use crate::tools::inspect::verification::findings::Findings;
use crate::tools::inspect::verification::outages::OutageKind;
use crate::tools::inspect::verification::profile::Tail;
use crate::tools::inspect::verification::verifier::Verifier;
use crate::tools::inspect::verification::{Judgement, SILENCE_MS_MAX};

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
    let mut polls = 0;
    let mut quiet_polls = 0;
    loop {
        let judgement = verifier.judge();
        let has_missing = judgement.named(name).any(|(of, _)| of.missing > 0);
        if awaits_watermark(&judgement, name, listed_ms) && are_up(&judgement) {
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
        if verifier.refresh(listed_ms)? {
            quiet_polls = 0;
        }
    }

    let mut judgement = verifier.conclude()?;
    if !is_kafka && (arguments.strict || name.is_some()) {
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
fn awaits_watermark(judgement: &Judgement, name: Option<&str>, listed_ms: i64) -> bool {
    if judgement.period.is_all_time() || !judgement.store.has_watermarks() {
        return false;
    }

    let recent = listed_ms - SILENCE_MS_MAX..=judgement.period.until_ms;
    let open = judgement.named(name).filter(|(_, profile)| profile.tail != Tail::Known);
    let mut times = open.filter_map(|(_, profile)| profile.heard_ms);
    times.any(|heard_ms| recent.contains(&heard_ms))
}

fn are_up(judgement: &Judgement) -> bool {
    let last = judgement.outages.last();
    let are_down = last.is_some_and(|it| it.kind == OutageKind::ReceiversDown && it.is_ongoing());
    !are_down && judgement.servers.iter().all(|server| server.problem.is_none())
}
