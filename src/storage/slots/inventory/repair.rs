//! Completes or removes the slots that dead processes have left half made.

use std::path::Path;
use std::{fs, io};

use crate::storage::slots::cleanup::{remove_emptied, remove_unused};
use crate::storage::slots::files::{NO_OWNER, SPOOL_DIR_FILE, is_empty_but_for_the_lock};
use crate::storage::slots::inventory::Inventory;
use crate::storage::slots::inventory::entry::Entry;
use crate::storage::slots::inventory::scan::has_lost_its_spool;
use crate::storage::slots::notes::{Notes, write_slot_file};
use crate::storage::slots::slot::unfinished_extension;
use crate::sys::fs::file::remove_if_exists;
use crate::sys::fs::lock::SlotLock;
use crate::sys::process;

/// Makes the arenas of dead processes adoptable if their spool directory was deleted, emptied or
/// never created. Returns whether there were any, in which case `inventory` is outdated.
///
/// The directory of each such arena is turned into a complete slot, which keeps its spool next to
/// the arena. The original spool location is not used, because its disk may be full.
pub(crate) fn make_slots_of_lost_rings(inventory: &Inventory) -> bool {
    for slot in &inventory.lost_rings {
        // The next scan retries after a failure.
        let _kept = make_slot_of_rings(slot);
    }
    !inventory.lost_rings.is_empty()
}

fn make_slot_of_rings(slot: &Entry) -> io::Result<()> {
    let dir = &slot.ring_dir();
    let Some(_lock) = SlotLock::acquire(dir)? else { return Ok(()) };
    if !has_lost_its_spool(slot) {
        // The owner created the spool after the first check and then died.
        return Ok(());
    }

    write_slot_file(dir, dir, NO_OWNER, &Notes::read(&dir.join(SPOOL_DIR_FILE)))?;
    // `SPOOL_DIR_FILE` is removed after `SLOT_FILE` is written, so that one of them always makes
    // the rings discoverable.
    remove_if_exists(&dir.join(SPOOL_DIR_FILE))
}

/// Removes directories left by a process that died while creating or removing a slot.
///
/// Such directories hold no records.
pub(crate) fn remove_unfinished(inventory: &Inventory) {
    let ours = unfinished_extension(&process::token());
    for dir in inventory.listings.iter().flat_map(|listing| listing.unfinished()) {
        if !dir.to_string_lossy().ends_with(&ours) {
            remove_if(&dir, |_| true);
        }
    }

    for slot in inventory.slots().filter(|slot| slot.is_empty()) {
        // An owner may write to the directory and die before we have the lock.
        remove_if(&slot.spool_dir(), is_empty_but_for_the_lock);
    }
}

/// Removes `dir` if it is empty, or if `is_unused` holds under its lock. If a running process has
/// created the directory but not locked it yet, its attempt fails and it starts over.
fn remove_if(dir: &Path, is_unused: fn(&Path) -> bool) {
    if fs::remove_dir(dir).is_err()
        && let Ok(Some(lock)) = SlotLock::acquire(dir)
        && is_unused(dir)
    {
        let _left_for_the_next = remove_unused(dir);
        drop(lock);
        remove_emptied(dir);
    }
}
