//! What limits the verdict of all services. The command and the status page both show these texts.

use logdrive::internals::cli::time::UtcMillis;
use logdrive::internals::cli::util::counted;

use crate::commands::verify::table::LISTED_MAX;
use crate::inspect::verification::findings::Findings;
use crate::inspect::verification::summary;

/// Returns a paragraph for each limit.
pub(super) fn of(findings: &Findings) -> Vec<String> {
    let mut limits = Vec::new();
    for (name, problem) in findings.unreachable() {
        limits.push(format!(
            "The receiver {name} cannot be read: {problem}\n\
             It may have held records of any service. Check its process, disk and credentials."
        ));
    }
    if let Some(first) = findings.account.damaged.first() {
        limits.push(format!(
            "Stored data is corrupt, and may have held records of any service.\n\
             Check the disk of {}.",
            first.path.display()
        ));
    }

    let pauses = findings.pauses.iter().map(summary::pause);
    limits.extend(list("Lines that were not read leave no gap:", pauses));

    if let Some(time) = findings.expired_ms.map(UtcMillis) {
        let cause = if findings.is_kafka() { "Retention or compaction" } else { "Retention" };
        limits.push(format!("{cause} has reached {time}, so earlier gaps may go unnoticed."));
    }
    if let Some(time) = findings.watermarks_expired_ms.map(UtcMillis) {
        let setting = if findings.is_kafka() { "watermarks.topic" } else { "the receivers" };
        limits.push(format!(
            "Watermarks before {time} have expired, so a run that has hung since before then may \
             be\nunlisted or have no name. Raise the retention of {setting}, or lower \
             --forget-silent."
        ));
    }
    if findings.totals.lost_earlier > 0 {
        let records = counted(findings.totals.lost_earlier, "earlier record");
        limits.push(format!("The loss of {records} was reported in this period; widen --since."));
    }

    let title = "A run that began and ended in an outage may be unknown. Check whether a job ran:";
    limits.extend(list(title, findings.outages.iter().rev().map(summary::outage)));
    limits
}

/// Returns `title` and a line for each of the first `items`, unless there are none.
fn list(title: &str, items: impl ExactSizeIterator<Item = String>) -> Option<String> {
    let count = items.len();
    let mut text = title.to_owned();
    for item in items.take(LISTED_MAX) {
        text += &format!("\n  {item}");
    }
    if count > LISTED_MAX {
        text += &format!("\n  and {} more", count - LISTED_MAX);
    }
    (count > 0).then_some(text)
}
