//! Lists slots and the state of their owners for tools, without locking or changing anything.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::config::Destination;
use crate::primitives::ids::InstanceId;
use crate::primitives::sort;
use crate::slots::SlotDirs;
use crate::slots::files::{
    ARENA_FILE, SLOT_FILE, SLOTS_DIR, SPOOL_DIR_FILE, UNREADABLE_ARENA_FILE, application_dir,
    instances_in, marked_client, read_names,
};
use crate::sys::lock::SlotLock;
use crate::sys::process;

/// Whether the process that owns a slot is running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The process holds the slot's lock, or is running although it has lost the lock.
    Alive,
    /// The process has exited, so the slot is an orphan.
    Dead,
    /// The lock could not be checked, for the given reason.
    Unknown(String),
}

/// A description of a slot on disk, which any process may own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FoundSlot {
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
}

impl FoundSlot {
    /// Returns the number of records that wait in the rings and the flight recorder, if the owner
    /// is dead and has left a readable arena.
    #[cfg(feature = "cli")]
    pub(crate) fn records_in_arena(&self) -> Option<u64> {
        if self.owner != Owner::Dead {
            return None;
        }
        crate::inspect::rings::waiting_records(&self.ring_dir.join(ARENA_FILE), self.instance)
    }
}

/// Lists the slots under the spool root `root`, sorted by name and instance. Other entries are
/// ignored. Fails if `root` cannot be listed.
pub(crate) fn find(root: &Path) -> io::Result<Vec<FoundSlot>> {
    let names = fs::read_dir(root)?.flatten().filter_map(|e| e.file_name().into_string().ok());
    let mut found = Vec::new();
    // If `root` is really an application directory, `@slots` is not an application's name.
    for name in names.filter(|name| name != SLOTS_DIR) {
        for slot_dirs in slot_dirs_of(root, root, name).searched() {
            found.extend(
                slot_dirs.instances().into_iter().map(|instance| describe(&slot_dirs, instance)),
            );
        }
    }
    sort::by(&mut found, |a, b| (&a.name, a.instance).cmp(&(&b.name, b.instance)));
    Ok(found)
}

/// Lists the slots whose spool is under `root`, as [`find`] does, and also those whose arena is
/// under `root` while their spool is elsewhere.
///
/// For the latter, a file next to the arena holds the spool's path as the owning process sees it.
/// That path is resolved against `seen_as_root`, the directory that the owner sees as `/`. It
/// differs from our `/` if the owner runs in a container.
pub(crate) fn find_by_rings(root: &Path, seen_as_root: &Path) -> io::Result<Vec<FoundSlot>> {
    let mut found = find(root)?;
    for name in fs::read_dir(root)?.flatten().filter_map(|e| e.file_name().into_string().ok()) {
        let here = slot_dirs_of(root, root, name.clone());
        for instance in instances_in(&here.folder(root)) {
            let spool_dir = read_names(&here.ring_dir(instance).join(SPOOL_DIR_FILE));
            let Ok((spool_dir, _owner)) = spool_dir else { continue };
            let inside = spool_dir.strip_prefix("/").unwrap_or(&spool_dir);
            let spool_dir = seen_as_root.join(inside);
            let Some(spool) = application_dir(&spool_dir).parent() else { continue };
            if found.iter().all(|slot| slot.instance != instance) {
                found.push(describe(&slot_dirs_of(root, spool, name.clone()), instance));
            }
        }
    }
    Ok(found)
}

fn slot_dirs_of(ring: &Path, spool: &Path, name: String) -> SlotDirs {
    let (ring, spool) = (ring.to_owned(), spool.to_owned());
    SlotDirs {
        ring,
        spool,
        name,
        adopter: None,
        is_current_layout: true,
        client: None,
        writer_settings: None,
    }
}

/// Returns the spool root above `dir`, if `dir` is an application, `@slots` or slot directory.
pub(crate) fn root_above(dir: &Path) -> Option<&Path> {
    let is_part = |name: &OsStr| {
        name == SLOTS_DIR || name.to_str().is_some_and(|name| InstanceId::parse(name).is_some())
    };
    let is_below_a_name = |dir: &&Path| dir.file_name().is_some_and(is_part);
    let levels = dir.ancestors().take_while(is_below_a_name).count();
    let mut entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let is_inside = levels > 0 || entries.any(|entry| is_part(&entry.file_name()));
    dir.ancestors().nth(levels + 1).filter(|_root| is_inside)
}

fn describe(slot_dirs: &SlotDirs, instance: InstanceId) -> FoundSlot {
    let spool_dir = slot_dirs.spool_dir(instance);
    let ring_dir = slot_dirs.recorded_ring_dir(instance);
    let bytes = |file: &str| fs::symlink_metadata(ring_dir.join(file)).ok().map(|m| m.len());
    let owner_name = read_names(&spool_dir.join(SLOT_FILE)).ok().map(|(_, owner)| owner);
    let owner_runs = || owner_name.as_deref().is_some_and(process::runs);
    // If the spool directory is inaccessible, the ring directory's lock is checked instead.
    let locked = if spool_dir.is_dir() { &spool_dir } else { &ring_dir };
    let owner = match SlotLock::probe(locked) {
        Ok(true) => Owner::Alive,
        Ok(false) if owner_runs() => Owner::Alive,
        Ok(false) => Owner::Dead,
        Err(error) => Owner::Unknown(error.to_string()),
    };
    FoundSlot {
        name: slot_dirs.name.clone(),
        client: spool_dir.parent().filter(|_| slot_dirs.is_current_layout).and_then(marked_client),
        instance,
        destination: slot_dirs.destination(instance),
        arena_bytes: bytes(ARENA_FILE),
        unreadable_arena_bytes: bytes(UNREADABLE_ARENA_FILE),
        owner,
        spool_dir,
        ring_dir,
        owner_name,
    }
}
