//! What warnings and tools say about an earlier run's records, with the commands that help.

use std::path::Path;

use crate::config::{Destination, StoredUrl};
use crate::primitives::plural::counted;
use crate::primitives::{shell, sort};
use crate::storage::slots;
use crate::storage::slots::{ForeignBacklog, FoundSlot};
use crate::sys::fs::file;

/// Returns the command that sends the orphans of `name` to their own destinations. `root` is their
/// spool root, unless the command finds that by itself.
pub fn drain(root: Option<&Path>, name: &str) -> String {
    let is_default =
        |root: &Path| root == slots::default_root() || root == slots::pointers::own_dir();
    match root.filter(|root| !is_default(root)) {
        Some(root) => drain_in(root, name),
        None => format!("logdrive drain {}", shell::flag("--name", name)),
    }
}

/// Like [`drain`], but names even the default directory.
pub(crate) fn drain_in(root: &Path, name: &str) -> String {
    let root = std::path::absolute(root).unwrap_or_else(|_| root.to_owned());
    let flag = shell::flag("--name", name);
    format!("logdrive drain {} {flag}", shell::quoted(&root.to_string_lossy()))
}

/// Describes an orphan whose spool this process cannot see.
pub fn out_of_reach(slot: &FoundSlot) -> String {
    let name = &slot.name;
    let root = slot.spool_root();
    format!(
        "an earlier run of {name} has its spool in {}, which is private or not mounted here, so \
         its records stay; mount that directory, or run `{}` where it is visible",
        root.display(),
        drain(Some(root), name)
    )
}

/// Narrows `command`, a result of [`drain`], to the destination and key of `slot`, and redirects
/// it to `to` if that is given.
pub fn drain_from(command: String, slot: &FoundSlot, to: Option<&StoredUrl>) -> String {
    let mut words = vec![command];
    words.extend(slot.destination_name().map(|from| shell::flag("--from", &from)));
    words.extend(slot.notes.key.map(|key| shell::flag("--key", &key.id())));
    if let Some(to) = to {
        words.push(shell::flag("--to", &to.text));
        // The shell refuses this until it is filled in, so no record goes to the wrong path.
        words.extend(to.withheld.iter().map(|option| format!("--set {option}=<VALUE>")));
    }
    words.join(" ")
}

/// Says how to deliver records that stay in a spool. `command` is a result of [`drain`].
pub fn to_deliver(command: &str) -> String {
    format!("to deliver them, start the program again with the same URL, or run `{command}`")
}

/// Says how to deliver the records of another `user`. `command` is a result of [`drain`].
pub fn to_deliver_as(user: u32, command: &str) -> String {
    format!("to deliver them, run `{command}` as user {user}")
}

/// Returns the `backlogs` of other users in groups that one command delivers, each with a message.
pub fn of_other_users(backlogs: &[ForeignBacklog]) -> Vec<(Vec<&ForeignBacklog>, String)> {
    let groups = sort::groups(Vec::from_iter(backlogs), |it| (it.user, &it.root, &it.name));
    let messages = Vec::from_iter(groups.iter().map(|group| of_other_user(group)));
    groups.into_iter().zip(messages).collect()
}

fn of_other_user(group: &[&ForeignBacklog]) -> String {
    let ForeignBacklog { dir, user, root, name, .. } = group[0];
    let own = file::effective_user();
    let command = drain(Some(root), name.as_deref().unwrap_or("NAME"));

    let records = group.iter().map(|backlog| backlog.records).sum();
    if records == 0 {
        return format!(
            "user {own} may not read {}, which belongs to user {user}, and so cannot deliver any \
             records that wait there; to deliver them, run `{command}` as that directory's owner",
            dir.display()
        );
    }

    let advice = to_deliver_as(*user, &command);
    let bound = if group.iter().all(|backlog| backlog.is_exact) { "" } else { "at least " };
    format!(
        "an earlier run left {bound}{} in {}, in a spool that belongs to user {user}, which user \
         {own} cannot deliver; {advice}",
        counted(records, "record"),
        root.display()
    )
}

/// Describes the orphans in `lost`, which belong to one client and have lost their rings. Returns
/// `None` if there are none.
pub fn lost_rings(lost: &[&FoundSlot]) -> Option<String> {
    lost_rings_sent_to(lost, None)
}

/// Like [`lost_rings`], for orphans that are sent `to` another destination than their own.
pub fn lost_rings_sent_to(lost: &[&FoundSlot], to: Option<&Destination>) -> Option<String> {
    let service = lost.first()?.service();
    // A process has a slot for each destination.
    let runs = lost.iter().map(|one| lost.iter().filter(|other| other.name == one.name).count());
    let runs = counted(runs.max()? as u64, "earlier run");

    let mut destinations = lost.iter().filter_map(|slot| slot.destination.as_ref());
    let were_for_receivers = destinations.any(Destination::is_receivers);
    let check = if were_for_receivers && to.is_some_and(|to| !to.is_receivers()) {
        "any loss report goes to the URL of --to, so `logdrive verify` cannot show this loss"
            .to_owned()
    } else if were_for_receivers {
        let name = shell::flag("--name", service);
        format!("to check, run `logdrive verify {name} DIR` on the receivers' directories")
    } else {
        "their number is unknown".to_owned()
    };

    if lost.iter().any(|slot| slot.has_lost_spool()) {
        return Some(format!(
            "the spool of {runs} of {service} is gone, as after a reboot, so any waiting \
             records are lost; to keep them next time, set spool.dir and spool.sync, or in a \
             container state.dir; {check}"
        ));
    }
    Some(format!(
        "the shared memory of {runs} of {service} is gone, as after a reboot, so records that were \
         not in the spool yet are lost; state.dir on a disk prevents that; {check}"
    ))
}

/// Describes the orphans of `service` whose rings were written during another boot.
pub fn rings_of_another_boot(service: &str) -> String {
    format!(
        "an earlier run of {service} left its rings before a reboot, or on another node; they are \
         recovered, but after a power failure its last records can be missing or repeated, so \
         `logdrive verify` reports that run as UNKNOWN"
    )
}
