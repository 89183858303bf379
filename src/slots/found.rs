//! Slots that others own, for whoever wants to see them: what is there, and whether its process
//! runs.
//!
//! Only looks: takes no lock, changes nothing.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::Path;
use std::path::PathBuf;

use crate::common::ids::InstanceId;
use crate::common::sort::Sort;
use crate::config::Destination;
use crate::slots::Roots;
use crate::slots::files::ARENA_FILE;
use crate::slots::files::SLOT_FILE;
use crate::slots::files::SLOTS_DIR;
use crate::slots::files::SPOOL_DIR_FILE;
use crate::slots::files::UNREADABLE_ARENA_FILE;
use crate::slots::files::application_dir;
use crate::slots::files::instances_in;
use crate::slots::files::marked_client;
use crate::slots::files::read_names;
use crate::sys::lock::SlotLock;
use crate::sys::process;

/// Whether the process whose slot it is runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// It holds the slot's lock, or runs without it.
    Alive,
    /// Its process is gone: the slot is left.
    Dead,
    /// The lock could not be looked at, and why.
    Unknown(String),
}

/// A slot that was found, whoever owns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FoundSlot {
    /// The application's name.
    pub name: String,
    /// The name of the client, if this is one of its several destinations.
    pub client: Option<String>,
    /// Whose slot it is, or was.
    pub instance: InstanceId,
    /// The directory of the spool.
    pub spool_dir: PathBuf,
    /// The directory of the rings.
    pub ring_dir: PathBuf,
    /// How its owner names itself, which begins with its pid; none where nobody knows. Who adopts a
    /// slot owns it.
    pub owner_name: Option<String>,
    /// What its records are meant for; none where nobody knows.
    pub destination: Option<Destination>,
    /// Bytes of the arena; none where it is gone or out of reach.
    pub arena_bytes: Option<u64>,
    /// Bytes of an arena whose header nobody could read so far.
    pub unreadable_arena_bytes: Option<u64>,
    /// Its process.
    pub owner: Owner,
}

/// Every slot below the spool root `root`, by name and instance. Passes over all that is no slot.
///
/// # Errors
///
/// When `root` cannot be listed.
pub(crate) fn find(root: &Path) -> io::Result<Vec<FoundSlot>> {
    let names = fs::read_dir(root)?.flatten().filter_map(|e| e.file_name().into_string().ok());
    let mut found = Vec::new();
    // Whoever gives the directory of a name has none in mind that is called so.
    for name in names.filter(|name| name != SLOTS_DIR) {
        for roots in roots_of(root, root, name).searched() {
            found.extend(roots.instances().into_iter().map(|instance| look_at(&roots, instance)));
        }
    }
    found.order_by(|a, b| (&a.name, a.instance).cmp(&(&b.name, b.instance)));
    Ok(found)
}

/// Every slot whose rings are below `root`, also where its spool is elsewhere; and what [`find`]
/// finds there.
///
/// Its process sees the directory `seen_as_root` as `/`, which is another one for a container.
///
/// # Errors
///
/// When `root` cannot be listed.
pub(crate) fn find_by_rings(root: &Path, seen_as_root: &Path) -> io::Result<Vec<FoundSlot>> {
    let mut found = find(root)?;
    for name in fs::read_dir(root)?.flatten().filter_map(|e| e.file_name().into_string().ok()) {
        let here = roots_of(root, root, name.clone());
        for instance in instances_in(&here.folder(root)) {
            let spool_dir = read_names(&here.ring_dir(instance).join(SPOOL_DIR_FILE));
            let Ok((spool_dir, _owner)) = spool_dir else { continue };
            let inside = spool_dir.strip_prefix("/").unwrap_or(&spool_dir);
            let spool_dir = seen_as_root.join(inside);
            let Some(spool) = application_dir(&spool_dir).parent() else { continue };
            if found.iter().all(|slot| slot.instance != instance) {
                found.push(look_at(&roots_of(root, spool, name.clone()), instance));
            }
        }
    }
    Ok(found)
}

fn roots_of(ring: &Path, spool: &Path, name: String) -> Roots {
    let (ring, spool) = (ring.to_owned(), spool.to_owned());
    Roots { ring, spool, name, adopter: None, is_addressed: true, client: None }
}

/// The spool root of which `dir` is a part: the directory of a name, of its slots, or of a slot.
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

fn look_at(roots: &Roots, instance: InstanceId) -> FoundSlot {
    let spool_dir = roots.spool_dir(instance);
    let ring_dir = roots.recorded_ring_dir(instance);
    let bytes = |file: &str| fs::symlink_metadata(ring_dir.join(file)).ok().map(|m| m.len());
    let owner_name = read_names(&spool_dir.join(SLOT_FILE)).ok().map(|(_, owner)| owner);
    let owner_runs = || owner_name.as_deref().is_some_and(process::runs);
    // The rings of a spool that is out of reach have a lock of their own.
    let locked = if spool_dir.is_dir() { &spool_dir } else { &ring_dir };
    let owner = match SlotLock::probe(locked) {
        Ok(true) => Owner::Alive,
        Ok(false) if owner_runs() => Owner::Alive,
        Ok(false) => Owner::Dead,
        Err(error) => Owner::Unknown(error.to_string()),
    };
    FoundSlot {
        name: roots.name.clone(),
        client: spool_dir.parent().filter(|_| roots.is_addressed).and_then(marked_client),
        instance,
        destination: roots.destination(instance),
        arena_bytes: bytes(ARENA_FILE),
        unreadable_arena_bytes: bytes(UNREADABLE_ARENA_FILE),
        owner,
        spool_dir,
        ring_dir,
        owner_name,
    }
}
