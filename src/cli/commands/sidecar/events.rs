//! Pipeline events as lines of the sidecar's log.

use logdrive::{Event, Snapshot};

use crate::service::{error, info, warn};

/// Logs `event`. `stats` supplies the cause of a connection failure.
pub(super) fn log(event: &Event, stats: Option<&Snapshot>) {
    match event {
        Event::ReceiverUp { address } => info(&format!("connected to {address}")),
        Event::ReceiverDown { address } => {
            let mut receivers = stats.into_iter().flat_map(|stats| &stats.sender.receivers);
            let failed =
                receivers.find(|one| one.address == *address && !one.last_failure.is_empty());
            let cause = failed.map(|one| format!(": {}", one.last_failure)).unwrap_or_default();
            warn(&format!("cannot reach {address}{cause}; spooling and retrying"));
        }
        Event::ServerError { address, topic, reason } => {
            warn(&format!("{address} returned an error for topic {topic}: {reason}"));
        }
        Event::Loss { count, cause, .. } => error(&format!("lost {count} records ({cause})")),
        Event::SpoolFull => warn(
            "the spool is full: inputs are paused and datagrams may be dropped; check the \
             destination or raise spool.bytes_max",
        ),
        Event::SpoolHasRoom => info("the spool has free space again: inputs resumed"),
        Event::CrashSafetyReduced { text } => warn(text),
        Event::SlotAdopted { stored: 0, .. } => {}
        Event::SlotAdopted { stored, .. } => {
            info(&format!("recovered {stored} waiting records from an earlier run"))
        }
        Event::OrphanSkipped { instance, reason } => warn(&format!(
            "cannot recover the spool of run {instance} ({reason}); see `logdrive spool`"
        )),
        // `Event` is not exhaustive for other crates.
        _ => warn(&format!("{event:?}")),
    }
}
