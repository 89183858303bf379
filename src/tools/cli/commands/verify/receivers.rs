//! Verifies the directories of receivers once, and waits for what is still on its way to them.

use std::io;
use std::path::Path;
use std::time::Duration;

use crate::primitives::clock::Clock;
use crate::storage::inspect::source::{self, SourceError};
use crate::storage::segments::layout;
use crate::tools::cli::commands::verify::{Arguments, on_host};
use crate::tools::cli::progress::Progress;
use crate::tools::inspect::verification::directories::{Request, Verifier};
use crate::tools::inspect::verification::findings::Findings;
use crate::tools::inspect::verification::{Judgement, Period, SILENCE_MS_MAX, downtime};

/// The interval between checks for records that may still be in flight.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of checks for records that may still be in flight. `QUIET_POLLS_MAX` ends the
/// wait earlier, after that many consecutive checks in which no file has grown.
const POLLS_MAX: u32 = 50;
const QUIET_POLLS_MAX: u32 = 5;
/// The interval between checks for watermarks.
const WATERMARK_POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn verify(
    arguments: &Arguments,
    period: Period,
    clock: Clock,
) -> Result<Findings, SourceError> {
    if !period.is_all_time() {
        for dir in &arguments.sources {
            check_is_of_receiver(dir).map_err(source::error_at(dir))?;
        }
    }
    let name = arguments.name.as_deref();
    let request = Request { dirs: &arguments.sources, period, expected: &arguments.expect, name };
    let mut progress = Progress::start(!arguments.watch);
    let mut listed_ms = clock.wall_ms();
    let mut verifier = Verifier::read(request, &mut |read, all| progress.show(|| (read, all)))?;
    let mut judgement = verifier.judge()?;
    while awaits_watermark(&judgement, name, listed_ms) && are_up(arguments, clock)? {
        progress.say("waiting for idle clients to report; --until 1m avoids this");
        std::thread::sleep(WATERMARK_POLL_INTERVAL);
        listed_ms = clock.wall_ms();
        verifier.refresh()?;
        judgement = verifier.judge()?;
    }
    let mut quiet_polls = 0;
    for _ in 0..POLLS_MAX {
        if quiet_polls == QUIET_POLLS_MAX || judgement.named(name).all(|(of, _)| of.missing == 0) {
            break;
        }
        std::thread::sleep(POLL_INTERVAL);
        quiet_polls = if verifier.refresh()? { 0 } else { quiet_polls + 1 };
        judgement = verifier.judge()?;
    }
    verifier.add_damage(&mut judgement)?;
    if arguments.strict || name.is_some() {
        on_host::add_unheard(&mut judgement, &verifier, name);
    }
    let downtimes = downtime::of(&arguments.sources, clock.wall_ms())?;
    Ok(Findings::new(judgement, downtimes, name))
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
    let recent = listed_ms - SILENCE_MS_MAX..=judgement.period.until_ms;
    let silent = judgement.named(name).filter(|(_, profile)| profile.is_silent);
    let mut times = silent.filter_map(|(_, profile)| profile.heard_ms);
    !judgement.period.is_all_time() && times.any(|heard_ms| recent.contains(&heard_ms))
}

fn are_up(arguments: &Arguments, clock: Clock) -> Result<bool, SourceError> {
    let downtimes = downtime::of(&arguments.sources, clock.wall_ms())?;
    Ok(downtimes.last().is_none_or(|last| last.end < i64::MAX))
}
