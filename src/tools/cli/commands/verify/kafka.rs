//! Verifies Kafka topics once, and waits for the records that are still on their way to them.

use std::time::Duration;

use crate::config::Settings;
use crate::primitives::clock::Clock;
use crate::storage::inspect::source::SourceError;
use crate::tools::cli::commands::verify::Arguments;
use crate::tools::cli::progress::Progress;
use crate::tools::consumer::verifier::{Request, Verifier};
use crate::tools::inspect::verification::Period;
use crate::tools::inspect::verification::findings::{Findings, Store};

/// The interval between checks for records that may still be in flight.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const POLLS_MAX: u32 = 20;
/// The wait ends after this many checks without new batches, which outlast a client's backoff.
const QUIET_POLLS_MAX: u32 = 6;

pub(super) fn verify(
    arguments: &Arguments,
    topics: &[Settings],
    period: Period,
    clock: Clock,
) -> Result<Findings, SourceError> {
    let name = arguments.name.as_deref();
    let request = Request { topics, period, expected: &arguments.expect, now_ms: clock.wall_ms() };
    let mut progress = Progress::start(!arguments.watch);
    let mut verifier = Verifier::read(request, &mut |read, all| progress.show(|| (read, all)))?;
    let mut judgement = verifier.judge();
    let mut quiet_polls = 0;
    for _ in 0..POLLS_MAX {
        if quiet_polls == QUIET_POLLS_MAX || judgement.named(name).all(|(of, _)| of.missing == 0) {
            break;
        }
        progress.say("waiting for records that may be in flight");
        std::thread::sleep(POLL_INTERVAL);
        quiet_polls = if verifier.refresh()? { 0 } else { quiet_polls + 1 };
        judgement = verifier.judge();
    }
    let mut findings = Findings::new(judgement, Vec::new(), name);
    findings.store = Store::Kafka { partitions: verifier.partition_count() };
    Ok(findings)
}
