//! `logdrive drain --discard`: drops the records of orphans, offers the loss reports to their
//! destinations, and leaves any that are not taken to the next run.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use logdrive::Config;
use logdrive::internals::cli::accounting::DropReason;
use logdrive::internals::cli::config::ConfigExt;
use logdrive::internals::cli::slots::{Contents, FoundSlot, Owner, discard};
use logdrive::internals::cli::util::counted;

use crate::commands::drain::report::{Attempt, Attempts};
use crate::commands::drain::{Arguments, Job, deliver, plan, report};
use crate::shared::summary::Summary;

/// How long the destinations get to take the loss reports. They are often the reason to give up.
const REPORT_DEADLINE: Duration = Duration::from_secs(5);

pub(super) fn run(
    arguments: &Arguments,
    selected: &[FoundSlot],
    jobs: &[Job<'_>],
    attempts: &mut Attempts,
) -> Result<Summary, Box<dyn Error>> {
    let settings = Arc::new(Config::from_url("stdout://")?.settings()?);
    let mut given_up = BTreeSet::new();
    let mut records = 0;
    let mut slots = 0;
    for slot in selected.iter().filter(|slot| slot.owner == Owner::Dead) {
        if let Some(why) = plan::obstacle(slot) {
            attempts.insert(slot.instance, Attempt::Failed(why));
            continue;
        }
        if slot.notes.is_discarded {
            if remove(slot, attempts).is_some() {
                let service = slot.service();
                report::remark(&format!("gave up the report of an earlier loss of {service}"));
            }
            continue;
        }

        if slot.has_missing_files() {
            let service = slot.service();
            report::remark(&format!(
                "logdrive: a spool of {service} has missing files, whose records are lost too"
            ));
        }
        match discard::drop_records(slot, &settings) {
            Ok(dropped) => {
                records += dropped.records;
                given_up.extend(dropped.instances);
            }
            // It must be gone before a client can adopt it.
            Err(_unreadable) => match remove(slot, attempts) {
                Some(removed) => records += removed,
                None => continue,
            },
        }
        slots += 1;
    }

    let deadline = arguments.deadline.unwrap_or(REPORT_DEADLINE);
    let delivered = deliver(arguments, jobs, Some(deadline), &mut Attempts::new())?;
    given_up.extend(delivered.instances);

    let mut untold = BTreeSet::new();
    for slot in arguments.find(false)?.iter().filter(|slot| given_up.contains(&slot.instance)) {
        if !slot.has_unreported_losses() {
            remove(slot, attempts);
        } else if let Err(error) = discard::leave_reports(slot) {
            attempts.insert(slot.instance, Attempt::Failed(error.to_string()));
        } else {
            untold.insert(slot.destination_name().unwrap_or_default());
        }
    }

    if slots > 0 && !arguments.json {
        let slots = counted(slots, "slot");
        let records = counted(records, "record");
        report::remark(&format!("{slots}: {records} discarded and lost"));
    }
    for destination in untold {
        report::remark(&format!(
            "logdrive: no loss report has reached {destination}; the next run sends it to its own \
             destination, unless another --discard gives it up too"
        ));
    }

    let mut summary = delivered.summary;
    summary.stored = 0;
    summary.add_dropped(DropReason::Discarded, records);
    Ok(summary)
}

/// Returns the number of records that `slot` had, or `None` if it stays.
fn remove(slot: &FoundSlot, attempts: &mut Attempts) -> Option<u64> {
    let records = Contents::of(slot).records();
    match discard::remove(slot) {
        Ok(()) => Some(records),
        Err(error) => {
            attempts.insert(slot.instance, Attempt::Failed(format!("cannot remove it: {error}")));
            None
        }
    }
}
