//! What the slots on this host say: which runs are dead, and which ones no receiver has heard of,
//! such as a job within an outage.

use std::collections::BTreeSet;

use crate::config::writer_settings;
use crate::outputs::transport::host;
use crate::primitives::clock::unix_ms;
use crate::primitives::end::server_hashes;
use crate::primitives::ids::InstanceId;
use crate::record::line;
use crate::storage::inspect::spool;
use crate::storage::slots::{Contents, FoundSlot, Owner};
use crate::tools::cli::finder::Finder;
use crate::tools::inspect::account::InstanceAccount;
use crate::tools::inspect::verification::profile::{Ending, Profile, Tail};
use crate::tools::inspect::verification::verifier::Verifier;
use crate::tools::inspect::verification::{Judgement, Period};

/// Returns the runs from which no further watermark can come.
pub(super) fn dead_runs() -> BTreeSet<InstanceId> {
    let slots = Finder::for_service(None).slots();
    slots.iter().filter(|slot| slot.owner == Owner::Dead).map(|slot| slot.instance).collect()
}

/// Adds an instance with an unknown end for each unheard run of the service `name`. Without a name,
/// the services are those that the receivers know.
pub(super) fn add_unheard(judgement: &mut Judgement, verifier: &Verifier<'_>, name: Option<&str>) {
    let Judgement { period, account, profiles, .. } = judgement;
    let names = match name {
        Some(name) => BTreeSet::from([name.to_owned()]),
        None => profiles.iter().map(|profile| profile.name.clone()).collect(),
    };
    let host = line::plain(host::own_name().unwrap_or_default().as_bytes());

    for slot in Finder::for_service(None).slots() {
        let service = service_of(&slot);
        if !names.contains(&service) {
            continue;
        }

        let is_heard_of = account.instances.iter().any(|of| of.instance == slot.instance);
        if is_heard_of || !is_for_these_receivers(&slot, profiles) {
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

/// Returns the name under which receivers know the run of `slot`.
fn service_of(slot: &FoundSlot) -> String {
    let program = slot.notes.settings.as_deref().and_then(writer_settings::program);
    program.unwrap_or_else(|| slot.service().to_owned())
}

/// Returns false for a slot with other addresses than those by which the runs of its service, among
/// `profiles`, have reached these receivers.
fn is_for_these_receivers(slot: &FoundSlot, profiles: &[Profile]) -> bool {
    let Some(destination) = &slot.destination else { return slot.has_lost_spool() };
    let service = service_of(slot);
    let of_service = profiles.iter().filter(|profile| profile.name == service);
    let known = BTreeSet::from_iter(of_service.flat_map(|profile| &profile.servers));

    let is_known = server_hashes(destination.places()).iter().any(|hash| known.contains(hash));
    destination.is_receivers() && (is_known || known.is_empty())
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
