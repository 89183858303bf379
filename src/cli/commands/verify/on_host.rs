//! What the slots on this host say: which runs are dead, and which ones no receiver has heard of,
//! such as a job within an outage.

use std::collections::BTreeSet;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{DISCOVERED, server_hashes};
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::slots::{Contents, FoundSlot, Owner, spool};
use logdrive::internals::cli::sys::host_name;
use logdrive::internals::cli::time::unix_ms;

use crate::inspect::account::InstanceAccount;
use crate::inspect::verification::profile::{Ending, Profile, Tail};
use crate::inspect::verification::verifier::Verifier;
use crate::inspect::verification::{Judgement, Period};
use crate::shared::finder::{Finder, reported_name};

/// Returns the runs from which no further watermark can come.
pub(super) fn dead_runs() -> BTreeSet<InstanceId> {
    let slots = Finder::for_service(None).slots();
    slots.iter().filter(|slot| slot.owner == Owner::Dead).map(|slot| slot.instance).collect()
}

/// Adds an instance with an unknown end for each unheard run of the service `name`, or of any.
pub(super) fn add_unheard(judgement: &mut Judgement, verifier: &Verifier<'_>, name: Option<&str>) {
    let Judgement { period, account, profiles, .. } = judgement;
    let heard = profiles.len();
    let host = line::plain(host_name().unwrap_or_default().as_bytes());

    for slot in Finder::for_service(None).slots() {
        let service = reported_name(&slot);
        if name.is_some_and(|name| name != service) {
            continue;
        }

        let is_heard_of = account.instances.iter().any(|of| of.instance == slot.instance);
        if is_heard_of || !may_be_for_these_receivers(&slot, &profiles[..heard], name) {
            continue;
        }

        let is_in_period = period.is_all_time() || is_in(&slot, *period, verifier);
        if is_in_period && has_logged(&slot) {
            account.instances.push(without_records(&slot));
            profiles.push(Profile {
                name: service,
                host: host.clone(),
                ending: if slot.has_lost_spool() { Ending::RingsLost } else { Ending::Unknown },
                tail: Tail::Silent,
                complete_until_ms: period.since_ms,
                ..Profile::default()
            });
        }
    }
}

/// Returns whether `slot` may be meant for the receivers that have heard of the runs in `profiles`.
/// If its addresses cannot be compared, it counts only for a service that is being verified.
fn may_be_for_these_receivers(slot: &FoundSlot, profiles: &[Profile], name: Option<&str>) -> bool {
    let service = reported_name(slot);
    let of_service = Vec::from_iter(profiles.iter().filter(|profile| profile.name == service));
    let is_verified = name.is_some() || !of_service.is_empty();

    let Some(destination) = &slot.destination else { return is_verified && slot.has_lost_spool() };
    if !destination.is_receivers() {
        return false;
    }

    let own = server_hashes(destination.places());
    let mut known = profiles.iter().flat_map(|profile| &profile.servers);
    if known.any(|known| own.iter().any(|own| may_be_same_server(*own, *known))) {
        return true;
    }

    let usual = Vec::from_iter(of_service.iter().flat_map(|profile| &profile.servers).copied());
    is_verified && (usual.is_empty() || usual.contains(&DISCOVERED) || own.contains(&DISCOVERED))
}

/// Returns whether the run of `slot` may have logged in `period`. When it ended is not recorded.
fn is_in(slot: &FoundSlot, period: Period, verifier: &Verifier<'_>) -> bool {
    let oldest_ms = spool::read(&slot.spool_dir, slot.instance).ok().and_then(|it| it.oldest_ms);
    match oldest_ms {
        Some(oldest_ms) => oldest_ms <= period.until_ms,
        // The records in the rings of a running process are recent.
        None if slot.owner == Owner::Alive || verifier.knows(slot.instance) => false,
        None => slot.created().map(unix_ms) <= Some(period.until_ms),
    }
}

fn has_logged(slot: &FoundSlot) -> bool {
    // A relay stores no settings, and its instance has no records of its own.
    let is_of_client = slot.notes.settings.is_some();
    slot.has_lost_rings()
        || slot.has_unreported_losses()
        || (is_of_client && (Contents::of(slot).records() > 0 || slot.has_missing_files()))
}

fn without_records(slot: &FoundSlot) -> InstanceAccount {
    InstanceAccount {
        instance: slot.instance,
        batches: 0,
        records: 0,
        duplicates: 0,
        lost: 0,
        causes: Vec::new(),
        deleted: 0,
        missing: 0,
        gaps: Vec::new(),
        expected: None,
        beyond: 0,
    }
}

/// Returns whether two of the [`server_hashes`] may be spellings of one address.
fn may_be_same_server(one: u32, other: u32) -> bool {
    let has_name = one as u16 == 0 || other as u16 == 0;
    one == other || (has_name && one >> 16 == other >> 16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_differ_only_by_their_ports_or_ip_addresses() {
        for (one, other, expected) in [
            ("127.0.0.1:1", "127.0.0.1:1", true),
            ("127.0.0.1:1", "localhost:1", true),
            ("logs:1", "[::1]:1", true),
            ("logs:1", "logs.example:1", true),
            ("logs:1", "logs:2", false),
            ("127.0.0.1:1", "127.0.0.2:1", false),
        ] {
            let hashes = server_hashes(&[one.to_owned(), other.to_owned()]);
            assert_eq!(may_be_same_server(hashes[0], hashes[1]), expected, "{one} {other}");
        }
    }
}
