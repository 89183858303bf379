//! Looks for records that wait outside the slots that `drain` has selected, so that a wrong
//! argument or user does not pass for an empty backlog.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use logdrive::internals::cli::slots;
use logdrive::internals::cli::slots::{Contents, FoundSlot, Owner, Scan};
use logdrive::internals::cli::util::{counted, shell};

use crate::commands::drain::{Arguments, plan, report};
use crate::shared::finder;
use crate::shared::finder::Finder;

/// What waits outside the selected slots, in order of increasing weight.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Missed {
    Nothing,
    /// Records that the arguments leave out on purpose.
    Excluded,
    /// Records that the user has probably meant, or a directory that may hide some.
    Wanted,
}

/// Prints a line for each such slot or directory. `reported` are the slots that have one already.
pub(super) fn report(
    arguments: &Arguments,
    selected: &[FoundSlot],
    reported: &[FoundSlot],
) -> Missed {
    let name = arguments.name.as_deref();
    let has_orphans = selected.iter().any(|slot| slot.owner == Owner::Dead);
    let finders = finders(arguments, selected);
    let mut missed = Missed::Nothing;

    let roots = BTreeSet::from_iter(finders.iter().flat_map(Finder::roots));
    for backlog in slots::find_unreadable(&Scan::default(), &Vec::from_iter(roots), name) {
        let dir = finder::shown(&backlog.dir);
        let why = plan::of_other_user(backlog.user);
        report::remark(&format!("not searched: {dir}: permission denied: {why}"));
        missed = Missed::Wanted;
    }

    let found = finders.iter().flat_map(Finder::slots);
    let named = found.filter(|slot| name.is_none_or(|name| finder::has_name(slot, name)));
    let mut others = BTreeMap::from_iter(named.map(|slot| (slot.instance, slot)));
    for slot in selected.iter().chain(reported) {
        others.remove(&slot.instance);
    }

    for slot in others.values() {
        let records = Contents::of(slot).records();
        if records == 0 && !slot.has_missing_files() {
            continue;
        }
        report::remark(&describe(slot, records));

        let is_wanted = match slot.owner {
            Owner::Alive => !has_orphans && arguments.counts_running(),
            Owner::Dead | Owner::Unknown(_) => !has_orphans || arguments.from.is_none(),
        };
        let is_wanted = is_wanted && arguments.names(slot);
        missed = missed.max(if is_wanted { Missed::Wanted } else { Missed::Excluded });
    }
    missed
}

fn finders(arguments: &Arguments, selected: &[FoundSlot]) -> Vec<Finder> {
    let mut finders = vec![match &arguments.dir {
        Some(dir) => Finder::from_dir(dir),
        None => Finder::for_service(arguments.name.as_deref()),
    }];

    // Once the service is found, the same name in unrelated directories is another installation.
    if let Some(name) = &arguments.name
        && selected.is_empty()
    {
        let ring = arguments.set.iter().rev().find_map(|pair| pair.strip_prefix("ring.dir="));
        finders.push(match ring {
            Some(ring) => Finder::from_dir(Path::new(ring)),
            None => Finder::anywhere(name),
        });

        // The backlog may be older than the service's `state.dir`.
        if ring.is_none() && finder::state_variable().is_some() {
            finders.push(Finder::in_dirs(&[slots::default_root()]));
        }
    }
    finders
}

fn describe(slot: &FoundSlot, records: u64) -> String {
    let place = finder::shown(&slot.spool_dir);
    let records = counted(records, "record");
    let destination = slot.destination_name().map(|it| format!(" for {it}")).unwrap_or_default();
    let advice = if slot.owner == Owner::Alive {
        "its process is running".to_owned()
    } else {
        let root = shell::quoted(&slot.spool_root().to_string_lossy());
        format!(
            "to deliver them, run `logdrive drain {root} {}`",
            shell::flag("--name", &slot.name)
        )
    };
    format!("not selected: {place}: {records}{destination}; {advice}")
}
