//! Describes slots and their owners for warnings and tools, without locking or changing anything.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::config::{Destination, Left};
use crate::primitives::ids::InstanceId;
use crate::primitives::sort;
use crate::primitives::vec_map::VecSet;
use crate::storage::slots::files::{
    ARENA_FILE, SPOOL_DIR_FILE, UNREADABLE_ARENA_FILE, application_dir, marked_client, read_names,
};
use crate::storage::slots::inventory::claim::Label;
use crate::storage::slots::inventory::entry::Entry;
use crate::storage::slots::inventory::foreign;
use crate::storage::slots::inventory::scan::Scan;
use crate::storage::slots::location::Location;
use crate::storage::slots::notes::Notes;
use crate::storage::slots::{fallback, loss_files};
use crate::storage::spool::ledger::LEDGER_FILE;
use crate::sys::fs::lock::SlotLock;

/// Whether the process that owns a slot is running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The process holds the slot's lock, or is running although it has lost the lock.
    Alive,
    /// The process has exited, so the slot is an orphan.
    Dead,
    /// The lock could not be checked, for the given reason.
    Unknown(String),
}

/// A description of a slot on disk, which any process may own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundSlot {
    /// The application's name.
    pub name: String,
    /// The name of the client, if the slot belongs to one of several destinations of that client.
    pub client: Option<String>,
    /// The instance that created the slot.
    pub instance: InstanceId,
    /// The directory of the spool.
    pub spool_dir: PathBuf,
    /// The directory of the rings.
    pub ring_dir: PathBuf,
    /// The string that identifies the owning process, if known. It starts with the PID (see
    /// `sys::process`). After an adoption, it identifies the adopting process.
    pub owner_name: Option<String>,
    /// The destination of the slot's records, if known.
    pub destination: Option<Destination>,
    /// The arena's size, or `None` if it is missing or inaccessible.
    pub arena_bytes: Option<u64>,
    /// The size of the slot's `arena.unreadable` file, if any. Recovery gives that name to an arena
    /// whose header it cannot read.
    pub unreadable_arena_bytes: Option<u64>,
    /// Whether the owning process is running.
    pub owner: Owner,
    /// What the slot states about its client.
    pub notes: Notes,
}

impl FoundSlot {
    /// Returns the `name` of the client that created the slot.
    pub fn service(&self) -> &str {
        self.client.as_ref().unwrap_or(&self.name)
    }

    /// Returns what the slot says about the place of its records, if it has a destination.
    pub(crate) fn left(&self) -> Option<Left<'_>> {
        let destination = self.destination.as_ref()?;
        Some(Left { name: &self.name, destination, beside: &self.notes.beside })
    }

    /// Returns what [`claim`](super::claim::claim) needs of the slot.
    pub fn label(&self) -> Label<'_> {
        Label { name: &self.name, destination: self.destination.as_ref(), notes: &self.notes }
    }

    /// Returns the user to whom the slot belongs, unless that is this process's.
    pub fn other_user(&self) -> Option<u32> {
        foreign::other_user(&self.spool_dir).or_else(|| foreign::other_user(&self.ring_dir))
    }

    /// Returns the URL by which messages and `drain --from` name the slot's destination.
    pub fn destination_name(&self) -> Option<String> {
        Some(self.destination.as_ref()?.name(self.notes.url.as_deref()))
    }

    /// Returns the directory that is `spool.dir` for this slot.
    pub fn spool_root(&self) -> &Path {
        root_of(&self.spool_dir)
    }

    /// Returns the directory that is `ring.dir` for this slot.
    pub fn ring_root(&self) -> &Path {
        root_of(&self.ring_dir)
    }

    /// Returns whether the spool is in a `/var/tmp` that this process cannot see.
    pub fn has_hidden_spool(&self) -> bool {
        self.ring_dir != self.spool_dir
            && !self.spool_dir.exists()
            && self.notes.has_other_var_tmp(self.spool_root())
    }

    /// Returns whether the spool may exist although this process cannot find it. A client that
    /// created its directories would take its records for lost.
    pub fn is_out_of_reach(&self) -> bool {
        // In the owner's `/var/tmp`, a missing root was deleted. Any other may not be mounted.
        self.has_hidden_spool() || (self.notes.var_tmp.is_none() && !self.spool_root().is_dir())
    }

    /// Returns when the slot was created, if that is known.
    pub fn created(&self) -> Option<std::time::SystemTime> {
        // The lock file is never written.
        let lock = self.spool_dir.join(crate::sys::fs::lock::LOCK_FILE);
        fs::metadata(lock).and_then(|lock| lock.modified()).ok()
    }

    /// Returns the path of the arena, if the owner is dead and has left one.
    pub fn orphaned_arena(&self) -> Option<PathBuf> {
        let is_left = self.owner == Owner::Dead && self.arena_bytes.is_some();
        is_left.then(|| self.ring_dir.join(ARENA_FILE))
    }

    /// Returns when the oldest record in that arena was logged, in Unix milliseconds.
    pub fn in_arena_since_ms(&self) -> Option<u64> {
        crate::storage::inspect::rings::waiting_since_ms(&self.orphaned_arena()?, self.instance)
    }

    /// Returns whether the arena is gone although its owner has not closed the client, as after a
    /// reboot. Any records that were only there are lost.
    pub fn has_lost_rings(&self) -> bool {
        // The spool is created after the arena.
        let had_rings = || self.notes.has_open_rings && self.spool_dir.join(LEDGER_FILE).exists();
        let was_erased = self.notes.is_erased && !self.notes.has_only_end_of(self.instance);
        self.owner == Owner::Dead
            && self.arena_bytes.or(self.unreadable_arena_bytes).is_none()
            && (was_erased || had_rings())
    }

    /// Returns whether the owner has left rings that a power failure may have made stale.
    pub fn has_rings_of_another_boot(&self) -> bool {
        let is_closed = self.notes.records_of(self.instance).is_some();
        let arena = self.orphaned_arena().filter(|_| !is_closed);
        arena.is_some_and(|arena| crate::storage::inspect::rings::is_of_another_boot(&arena))
    }

    /// Returns whether the spool is gone too, with any records that were not delivered.
    pub fn has_lost_spool(&self) -> bool {
        let has_ledger =
            || self.spool_dir.join(LEDGER_FILE).metadata().is_ok_and(|it| it.len() > 0);
        self.notes.is_erased && self.has_lost_rings() && !has_ledger()
    }

    /// Returns whether a dead owner has left records in its spool whose files are missing. They
    /// were deleted, or their file system is not mounted.
    pub fn has_missing_files(&self) -> bool {
        use crate::storage::inspect::{rings, spool};

        // After a reboot, `has_lost_spool` applies instead.
        if self.owner != Owner::Dead || self.notes.is_erased {
            return false;
        }

        let arena = self.orphaned_arena();
        let in_arena = arena.and_then(|arena| rings::unresolved_records(&arena, self.instance));
        let unresolved = in_arena.unwrap_or_else(|| self.notes.pending.clone());
        !unresolved.is_empty() && spool::lacks_segments(&self.spool_dir, unresolved.end)
    }

    /// Returns whether the slot has loss reports that its destination has not received.
    pub fn has_unreported_losses(&self) -> bool {
        loss_files::have_unreported(&self.spool_dir) || loss_files::have_unreported(&self.ring_dir)
    }
}

/// Which slots to list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Owners {
    /// Those of running and of dead processes.
    Any,
    /// This is much cheaper while many processes are running.
    Dead,
}

/// Lists the slots under the spool root `root`, sorted by name and instance. Other entries are
/// ignored. Fails if `root` cannot be listed.
pub fn find(root: &Path) -> io::Result<Vec<FoundSlot>> {
    fs::read_dir(root)?;
    Ok(find_by(&Scan::default(), root))
}

/// Like [`find`], but continues `scan`. A root that cannot be listed has no slots.
pub fn find_by(scan: &Scan, root: &Path) -> Vec<FoundSlot> {
    let mut found = Vec::new();
    for name in scan.names(root, None) {
        add_by_spools(&mut found, scan, Location::new(root, root, &name), Owners::Any);
    }
    sort::by(&mut found, |a, b| (&a.name, a.instance).cmp(&(&b.name, b.instance)));
    found
}

/// Lists the slots whose spool or arena is under one of `roots`, or in a fallback root there: those
/// of all destinations of the client `service`, including former ones, or else all. Directories
/// that cannot be listed are skipped.
pub fn search(
    scan: &Scan,
    roots: &[PathBuf],
    service: Option<&str>,
    owners: Owners,
) -> Vec<FoundSlot> {
    let fallbacks = roots.iter().flat_map(|root| fallback::roots_in(scan, root));
    let mut seen = VecSet::new();
    let mut locations = Vec::new();
    for root in roots.iter().cloned().chain(fallbacks).filter(|root| seen.insert(root.clone())) {
        let names = scan.names(&root, service);
        locations.extend(names.iter().map(|name| Location::new(&root, &root, name)));
    }

    let mut found = Vec::new();
    for location in &locations {
        add_by_spools(&mut found, scan, location.clone(), owners);
    }
    for location in &locations {
        add_by_rings(&mut found, scan, location, owners);
    }
    found.retain(|slot| owners == Owners::Any || slot.owner == Owner::Dead);
    found
}

fn add_by_spools(found: &mut Vec<FoundSlot>, scan: &Scan, location: Location, owners: Owners) {
    let is_wanted = match owners {
        Owners::Any => Entry::is_slot,
        Owners::Dead => Entry::is_orphan,
    };

    for location in location.in_both_layouts() {
        let mut slots = scan.entries(&location);
        sort::by_key(&mut slots, |slot| slot.instance);
        found.extend(slots.iter().filter(|slot| is_wanted(slot)).map(|slot| describe(slot)));
    }
}

/// A file next to an arena has the path of its spool, as the owning process sees it.
fn add_by_rings(found: &mut Vec<FoundSlot>, scan: &Scan, here: &Location, owners: Owners) {
    let seen_as_root = scan.seen_as_root.as_deref().unwrap_or(Path::new("/"));
    for rings in scan.entries(here) {
        let is_excluded = owners == Owners::Dead && *rings.lock() != Ok(false);
        if is_excluded || found.iter().any(|slot| slot.instance == rings.instance) {
            continue;
        }

        let link = rings.ring_dir().join(SPOOL_DIR_FILE);
        let Ok((spool_dir, _owner)) = read_names(&link) else { continue };
        let spool_dir = seen_as_root.join(spool_dir.strip_prefix("/").unwrap_or(&spool_dir));
        let location = Location::new(&here.ring, root_of(&spool_dir), &here.name);
        found.push(describe(&Entry::new(&location, rings.instance)));
    }
}

fn root_of(slot_dir: &Path) -> &Path {
    application_dir(slot_dir).parent().unwrap_or(slot_dir)
}

fn describe(slot: &Entry) -> FoundSlot {
    let found = describe_as_scanned(slot);
    if !found.has_lost_rings() {
        return found;
    }
    // Another process may have recovered and removed the arena since the notes were read.
    describe_as_scanned(&Entry::new(&slot.location, slot.instance))
}

fn describe_as_scanned(slot: &Entry) -> FoundSlot {
    let Location { ring, name, is_current_layout, .. } = &slot.location;
    let spool_dir = slot.spool_dir();
    let ring_dir = slot.recorded_ring_dir();

    let lock = match slot.lock() {
        // If the spool directory is inaccessible, the ring directory's lock is checked instead.
        Err(_) if !spool_dir.is_dir() => SlotLock::probe(&ring_dir).map_err(|it| it.to_string()),
        known => known.clone(),
    };
    let owner = match lock {
        Ok(true) => Owner::Alive,
        Ok(false) if slot.owner().is_some() && !slot.may_be_adopted() => Owner::Alive,
        Ok(false) => Owner::Dead,
        Err(error) => Owner::Unknown(error),
    };

    // On a full disk, a process may have only its ring directory.
    let beside_rings = || Some(read_names(&ring_dir.join(SPOOL_DIR_FILE)).ok()?.1);
    let owner_name = slot.owner().map(str::to_owned).or_else(beside_rings);

    let bytes = |file: &str| fs::symlink_metadata(ring_dir.join(file)).ok().map(|m| m.len());
    FoundSlot {
        name: name.clone(),
        client: marked_client(&slot.location.folder(ring), name).filter(|_| *is_current_layout),
        notes: slot.slot_notes().clone().or_beside_rings(&ring_dir),
        instance: slot.instance,
        destination: slot.destination().cloned(),
        arena_bytes: bytes(ARENA_FILE),
        unreadable_arena_bytes: bytes(UNREADABLE_ARENA_FILE),
        owner_name,
        owner,
        spool_dir,
        ring_dir,
    }
}
