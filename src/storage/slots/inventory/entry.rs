//! One slot in an inventory: its location, liveness, destination, notes and size.

use std::cell::OnceCell;
use std::path::PathBuf;
use std::time::SystemTime;

use crate::config::{Destination, writer_settings};
use crate::primitives::ids::InstanceId;
use crate::storage::slots::files::{
    ARENA_FILE, DESTINATION_FILE, SLOT_FILE, holds_slot_files, is_empty_but_for_the_lock, is_gone,
    is_ring_directory_only, read_destination, read_names,
};
use crate::storage::slots::inventory::claim::Label;
use crate::storage::slots::location::Location;
use crate::storage::slots::notes::Notes;
use crate::storage::spool;
use crate::sys::fs::lock::SlotLock;
use crate::sys::process;

/// What is known of a slot that any process may own.
///
/// Each fact is read when it is first needed, and then never changes. Most decisions need only the
/// lock of a running process's slot, and a server may have hundreds of those.
pub(crate) struct Entry {
    pub(crate) location: Location,
    pub(crate) instance: InstanceId,
    pub(super) facts: Facts,
}

#[derive(Default)]
pub(super) struct Facts {
    pub(super) lock: OnceCell<Result<bool, String>>,
    pub(super) names: OnceCell<Option<(PathBuf, String)>>,
    pub(super) may_be_adopted: OnceCell<bool>,
    pub(super) is_slot: OnceCell<bool>,
    pub(super) destination: OnceCell<Option<Destination>>,
    pub(super) slot_notes: OnceCell<Notes>,
    pub(super) notes: OnceCell<Notes>,
    pub(super) created: OnceCell<Option<SystemTime>>,
    pub(super) has_arena: OnceCell<bool>,
    pub(super) segment_bytes: OnceCell<u64>,
}

impl Entry {
    pub(crate) fn new(location: &Location, instance: InstanceId) -> Self {
        Self { location: location.clone(), instance, facts: Facts::default() }
    }

    pub(crate) fn spool_dir(&self) -> PathBuf {
        self.location.spool_dir(self.instance)
    }

    pub(crate) fn ring_dir(&self) -> PathBuf {
        self.location.ring_dir(self.instance)
    }

    /// Returns whether a process holds the lock of the spool directory, or why that is unknown.
    pub(crate) fn lock(&self) -> &Result<bool, String> {
        let probe = || SlotLock::probe(&self.spool_dir()).map_err(|error| error.to_string());
        self.facts.lock.get_or_init(probe)
    }

    pub(crate) fn is_locked(&self) -> bool {
        *self.lock() == Ok(true)
    }

    fn names(&self) -> Option<&(PathBuf, String)> {
        self.facts.names.get_or_init(|| read_names(&self.spool_dir().join(SLOT_FILE)).ok()).as_ref()
    }

    /// Returns the string that identifies the owning process, if the file `slot` has one.
    pub(crate) fn owner(&self) -> Option<&str> {
        self.names().map(|(_, owner)| owner.as_str())
    }

    /// Returns the directory of the arena, as recorded in the file `slot`. If that entry is missing
    /// or invalid, this returns the path that the location gives.
    pub(crate) fn recorded_ring_dir(&self) -> PathBuf {
        // A volume with `state.dir` may have been copied, or mounted at another path.
        if self.slot_notes().is_persistent {
            return self.spool_dir();
        }

        match self.names() {
            Some((dir, _)) if dir.ends_with(self.instance.to_string()) && dir.is_dir() => {
                dir.clone()
            }
            // A power failure can empty the file `slot`.
            _ if self.spool_dir().join(ARENA_FILE).exists() => self.spool_dir(),
            Some(_) | None => self.ring_dir(),
        }
    }

    pub(crate) fn arena_path(&self) -> PathBuf {
        self.recorded_ring_dir().join(ARENA_FILE)
    }

    /// Returns whether the spool directory has neither an owner nor a file with records.
    pub(super) fn is_empty(&self) -> bool {
        // Checking the lock first cheaply rules out the slots of running processes.
        !self.is_locked() && self.owner().is_none() && is_empty_but_for_the_lock(&self.spool_dir())
    }

    /// Returns false for the ring directory of a slot whose spool is elsewhere.
    pub(crate) fn is_slot(&self) -> bool {
        let read = || self.owner().is_some() || !is_ring_directory_only(&self.spool_dir());
        *self.facts.is_slot.get_or_init(read)
    }

    /// Returns whether the slot has something to recover and its recorded owner is not running.
    ///
    /// The lock alone is not enough. POSIX record locks do not exclude a second copy of this
    /// library in the same process. A process also loses its lock if it closes any descriptor of
    /// the file, for example while copying its state directory.
    pub(crate) fn may_be_adopted(&self) -> bool {
        *self.facts.may_be_adopted.get_or_init(|| match self.owner() {
            Some(owner) => !process::runs(owner),
            // Without a slot file, only known files count. Unrelated files and the quarantine need
            // no recovery.
            None => {
                let dir = self.spool_dir();
                is_gone(&dir) || holds_slot_files(&dir) || self.has_arena()
            }
        })
    }

    /// The lock is checked first, which rules out most slots.
    pub(crate) fn is_orphan(&self) -> bool {
        !self.is_locked() && self.is_slot() && self.may_be_adopted()
    }

    pub(crate) fn destination(&self) -> Option<&Destination> {
        if !self.location.is_current_layout {
            return None;
        }
        // If the spool is gone, only the ring directory still has the destination.
        let read =
            || read_destination(&self.spool_dir()).or_else(|| read_destination(&self.ring_dir()));
        self.facts.destination.get_or_init(read).as_ref()
    }

    /// Returns the notes in the file `slot`.
    pub(crate) fn slot_notes(&self) -> &Notes {
        self.facts.slot_notes.get_or_init(|| Notes::read(&self.spool_dir().join(SLOT_FILE)))
    }

    /// Like [`Entry::slot_notes`], but falls back to the notes beside the rings.
    pub(crate) fn notes(&self) -> &Notes {
        self.facts.notes.get_or_init(|| self.slot_notes().clone().or_beside_rings(&self.ring_dir()))
    }

    pub(crate) fn label(&self) -> Label<'_> {
        Label { name: &self.location.name, destination: self.destination(), notes: self.notes() }
    }

    /// Returns the slot's worker number. Earlier versions have used the stream of 0.
    pub(crate) fn worker(&self) -> u32 {
        self.slot_notes().settings.as_deref().and_then(writer_settings::worker).unwrap_or(0)
    }

    pub(crate) fn created(&self) -> Option<SystemTime> {
        let read = || self.spool_dir().join(DESTINATION_FILE).metadata().ok()?.modified().ok();
        *self.facts.created.get_or_init(read)
    }

    /// Returns whether the slot has an arena under one of the location's root directories.
    pub(crate) fn has_arena(&self) -> bool {
        let is_in = |dir: PathBuf| dir.join(ARENA_FILE).exists();
        // A client whose own rings have left `state.dir` still finds those of other runs there.
        let is_beside_spool =
            || self.location.ring != self.location.spool && is_in(self.spool_dir());
        *self.facts.has_arena.get_or_init(|| is_in(self.ring_dir()) || is_beside_spool())
    }

    pub(crate) fn segment_bytes(&self) -> u64 {
        *self.facts.segment_bytes.get_or_init(|| spool::occupied_bytes(&self.spool_dir()))
    }
}
