//! Says which records `drain` has not delivered, and why.

use std::collections::{BTreeSet, HashMap};

use logdrive::InstanceId;
use logdrive::internals::cli::config::{Adopter, Destination, KeyHash};
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::slots::claim::{Claim, Claimant, claim};
use logdrive::internals::cli::slots::{Contents, FoundSlot, Owner, advice};
use logdrive::internals::cli::util::{counted, shell, sort};

use crate::commands::drain::plan::{is_ambiguous, is_other_route, of_other_user};
use crate::shared::finder;
use crate::stdio;

/// What `drain` has done about an orphan.
#[derive(Clone)]
pub(super) enum Attempt {
    /// It has opened a client with this rule for adoption.
    Opened(Adopter),
    /// It could not, for this reason.
    Failed(String),
}

pub(super) type Attempts = HashMap<InstanceId, Attempt>;

/// What is left of the selected slots.
#[derive(Default)]
pub(super) struct Remaining {
    /// The number of orphans that are not empty.
    pub(super) slots: u64,
    /// The number of records in them.
    pub(super) records: u64,
    /// The number of records that running processes have yet to deliver.
    pub(super) running_records: u64,
}

/// Warns of the `slots` whose rings are gone or may be stale, and returns the number of the
/// former. `to` is where they are redirected.
pub(super) fn lost_rings(slots: &[FoundSlot], to: Option<&Destination>) -> u64 {
    let lost = Vec::from_iter(slots.iter().filter(|slot| slot.has_lost_rings()));
    let by_service = sort::groups(lost.clone(), FoundSlot::service);
    for message in by_service.iter().filter_map(|lost| advice::lost_rings_sent_to(lost, to)) {
        remark(&format!("logdrive: {message}"));
    }

    let of_another_boot = slots.iter().filter(|slot| slot.has_rings_of_another_boot());
    for service in BTreeSet::from_iter(of_another_boot.map(FoundSlot::service)) {
        remark(&format!("logdrive: {}", advice::rings_of_another_boot(service)));
    }
    lost.len() as u64
}

/// Prints a line for each of the `slots` that is running or not empty, and returns the totals.
pub(super) fn remaining(slots: &[FoundSlot], attempts: &Attempts) -> Remaining {
    let mut remaining = Remaining::default();
    for slot in slots {
        let place = finder::shown(&slot.spool_dir);
        let contents = Contents::of(slot);
        let records = contents.records();
        match &slot.owner {
            Owner::Alive => {
                remaining.running_records += records;
                let pid = slot.owner_name.as_deref().and_then(|owner| owner.split(' ').next());
                let pid = pid.unwrap_or("-");
                let records = counted(records, "record");
                remark(&format!(
                    "skipped: {place}: its process is running (PID {pid}) and has {records} to \
                     deliver; see `logdrive top`, or stop it first"
                ));
            }
            Owner::Unknown(error) => remark(&format!(
                "skipped: {place}: cannot determine whether its process is running: {error}"
            )),
            Owner::Dead => {
                let attempt = attempts.get(&slot.instance);
                // A slot without records may still have loss reports to deliver.
                let is_untried = matches!(attempt, Some(Attempt::Failed(_)));
                let is_empty = records == 0 && contents.is_exact() && slot.arena_bytes.is_none();
                if is_empty && !is_untried {
                    continue;
                }

                remaining.slots += 1;
                remaining.records += records;
                let why = why_undrained(slot, attempt, slots);
                remark(&format!("not drained: {place}: {records} records{why}"));
            }
        }
    }
    remaining
}

fn why_undrained(slot: &FoundSlot, attempt: Option<&Attempt>, slots: &[FoundSlot]) -> String {
    if let (Some(Attempt::Opened(_)), Some(user)) = (attempt, slot.other_user()) {
        return format!(": {}", of_other_user(user));
    }

    let claim_of =
        |adopter| claim(slot.label(), Claimant::in_place_of(slot.label(), Some(adopter)));
    match (attempt, &slot.destination) {
        (Some(Attempt::Failed(why)), _) => return format!(": {why}"),
        (Some(Attempt::Opened(adopter)), _) if claim_of(adopter) == Claim::OtherKey => {
            let id = slot.notes.key.map(KeyHash::id).unwrap_or_default();
            return format!(
                " for another key; use their credentials, or add --key {id} to send them with these"
            );
        }
        (Some(Attempt::Opened(adopter)), Some(left)) if !claim_of(adopter).may_deliver() => {
            if adopter.is_downgrade(left) {
                return format!(
                    " for {left}: use a TLS URL, or --set adoption.insecure_cleartext=true"
                );
            }

            let is_rerouted = is_other_route(left, adopter.destination());
            if is_rerouted && is_ambiguous(slot, slots) {
                let option = format!("adoption.former_hosts={}", left.places().join(","));
                let flag = shell::flag("--set", &option);
                return format!(
                    " for another request path or tenant; to send them here, add {flag}"
                );
            }

            let name = shell::flag("--name", &slot.name);
            let left = slot.destination_name().unwrap_or_default();
            let from = shell::flag("--from", &left);
            if is_rerouted {
                return format!(
                    " for another request path or tenant; to redirect them, use {name} {from} \
                     with --to"
                );
            }
            return format!(" for {left}; to send them here, use {name} {from}");
        }
        (Some(Attempt::Opened(_)) | None, _) => {}
    }

    match slot.unreadable_arena_bytes {
        Some(bytes) => format!(", and rings of {bytes} bytes that this version cannot read"),
        None if slot.has_unreported_losses() => {
            ", and loss reports that no topic has taken; run `logdrive spool` for details"
                .to_owned()
        }
        None => "; run `logdrive spool` for details".to_owned(),
    }
}

pub(super) fn remark(text: &str) {
    stdio::remark(format_args!("{}", line::plain(text.as_bytes())));
}
