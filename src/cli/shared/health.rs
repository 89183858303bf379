//! Derives the health problems of other processes from their published statistics.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use logdrive::internals::cli::slots::{FoundSlot, advice};
use logdrive::internals::cli::stats::{Condition, Problem, ProblemKind, records};

use crate::shared::figures::Figures;

/// A running process whose statistics are older than this is stopped or hung.
const SILENCE_MAX_MS: u64 = 30_000;

/// A spool whose oldest record has waited this long is not being delivered.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Adds the servers in `figures` that have no `known` condition: local outputs, and those of an
/// older logdrive version.
pub(crate) fn conditions(
    figures: &Figures,
    mut known: BTreeMap<String, Condition>,
) -> BTreeMap<String, Condition> {
    for server in &figures.receivers {
        let condition = if server.is_connected { Condition::Up } else { Condition::Down };
        known.entry(server.address.clone()).or_insert(condition);
    }
    known
}

/// Returns the problem of a process that left `slot` with `count` records, if that is one. `root`
/// is the spool root if `drain` must be told it.
pub(crate) fn exited(slot: &FoundSlot, count: u64, root: Option<&Path>) -> Option<Problem> {
    let left = if count > 0 {
        records(count)
    } else if slot.has_missing_files() {
        "missing files".to_owned()
    } else if slot.has_unreported_losses() {
        "loss reports".to_owned()
    } else if slot.unreadable_arena_bytes.is_some() {
        "rings that this version cannot read".to_owned()
    } else if slot.has_lost_rings() {
        let lost = advice::lost_rings(&[slot])?;
        return Some(Problem::new(ProblemKind::Exited, lost));
    } else {
        return None;
    };

    let advice = match slot.other_user() {
        Some(user) => {
            let command = advice::drain(Some(slot.spool_root()), &slot.name);
            format!("it belongs to user {user}; {}", advice::to_deliver_as(user, &command))
        }
        None => advice::to_deliver(&advice::drain(root, &slot.name)),
    };
    Some(Problem::new(
        ProblemKind::Exited,
        format!("exited and left a spool with {left}; {advice}"),
    ))
}

/// Returns a problem if a running process has not updated its statistics for too long.
pub(crate) fn silent(age_ms: u64) -> Option<Problem> {
    (age_ms > SILENCE_MAX_MS).then(|| {
        let seconds = age_ms / 1_000;
        let message = format!(
            "no statistics for {seconds} s: the process is stopped or hung, or its ring directory \
             is full"
        );
        Problem::new(ProblemKind::Silent, message)
    })
}

/// Returns a problem if the oldest of `count` pending records has `waited` too long. It judges a
/// process that publishes no statistics, such as a relay, by its spool.
pub(crate) fn stalled(count: u64, waited: Duration) -> Option<Problem> {
    (count > 0 && waited >= WAIT_MAX).then(|| {
        let message = format!(
            "{} waiting, the oldest for {} s; see the process's log for the cause",
            records(count),
            waited.as_secs()
        );
        Problem { delay: Some(waited), ..Problem::new(ProblemKind::Offline, message) }
    })
}
