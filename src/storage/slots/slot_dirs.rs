//! Tells a destination where its slots are, and creates, scans and adopts them.
//!
//! [`Slot`] manages a slot once it is owned.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::config::{Adopter, Destination, Settings, writer_settings};
use crate::primitives::ids::InstanceId;
use crate::storage::slots::base::absolute;
use crate::storage::slots::control::CONTROL_FILE;
use crate::storage::slots::files::{SLOT_FILE, application_dir, sync_destination};
use crate::storage::slots::inventory::{Entry, Inventory, Scan, Searcher};
use crate::storage::slots::location::Location;
use crate::storage::slots::notes::{Notes, var_tmp_identity, write_slot_file};
use crate::storage::slots::pointers::{Pointer, PointerWriter};
use crate::storage::slots::roots::default_root;
use crate::storage::slots::slot::random_instance;
use crate::storage::slots::workers::{self, NumberLock};
use crate::storage::slots::{
    Base, Place, Program, Slot, SlotError, StatsFileWriter, fallback, pointers,
};
use crate::sys::faults::{Point, crash_point};
use crate::sys::fs::file;
use crate::sys::fs::lock::SlotLock;
use crate::sys::process;

/// The maximum number of attempts to create a slot. Another process's cleanup can make an attempt
/// fail.
const CREATE_TRIES_MAX: u32 = 16;
/// The number of a process's ancestors that wait for its records. Each costs a read in `/proc`.
const ANCESTORS_MAX: usize = 6;

/// What moves to shared memory if `state.dir` cannot be used.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fallback {
    Rings,
    /// The rings, and the spool if that is in `state.dir` too.
    Slot,
}

/// The directories that hold the slots of one application name.
#[derive(Clone, Debug)]
pub struct SlotDirs {
    /// The root directory for arenas.
    pub ring: PathBuf,
    /// The root directory for spools, which may be the same as `ring`.
    pub spool: PathBuf,
    /// The place that was chosen for the spool. `None` if an option has decided, or if the client
    /// has no server.
    pub place: Option<Place>,
    /// The application's name, which is also the name of its directory below each root.
    pub name: String,
    /// Determines which orphans the client may adopt.
    pub(super) searcher: Searcher,
    /// The client's name, if these directories belong to one of several destinations.
    client: Option<String>,
    /// What new slots record.
    notes: Notes,
    /// The client's other names that have slots for this destination's server.
    former_names: Vec<String>,
    /// The pairs of a ring root and a spool root that other runs may have had.
    alternatives: Vec<(PathBuf, PathBuf)>,
    /// Whether new slots belong to `logdrive doctor`.
    is_of_doctor: bool,
}

impl SlotDirs {
    /// Returns the locations of the slots of the application `name`. Arenas go under `ring_dir`,
    /// which defaults to a per-user directory, normally in `/dev/shm`. Spools go under `spool_dir`,
    /// which defaults to the same directory as the arenas.
    pub fn new(ring_dir: Option<&Path>, spool_dir: Option<&Path>, name: &str) -> Self {
        let ring = ring_dir.map_or_else(default_root, absolute);
        let spool = spool_dir.map_or_else(|| ring.clone(), absolute);
        Self {
            ring,
            spool,
            place: None,
            name: name.to_owned(),
            searcher: Searcher { name: name.to_owned(), ..Searcher::default() },
            client: None,
            notes: Notes::default(),
            former_names: Vec::new(),
            alternatives: Vec::new(),
            is_of_doctor: false,
        }
    }

    /// Returns the directories of a client with `settings`.
    pub fn of(settings: &Settings) -> Self {
        let base = Base::of(settings);
        let mut slot_dirs = Self::on(&base, settings);
        slot_dirs.client = settings.role.as_ref().map(|role| role.client.clone());
        slot_dirs.is_of_doctor = settings.client.behaviour.is_hidden_from_tools;

        slot_dirs.searcher.service =
            settings.client.behaviour.searches_whole_service.then(|| settings.service.clone());
        slot_dirs.searcher.program = Program::of_client(settings);

        slot_dirs.searcher.has_state_dir = settings.has_rings_in_state_dir();
        slot_dirs.notes.program = slot_dirs.searcher.program.clone();
        slot_dirs.notes.settings = Some(writer_settings::encode(settings));
        slot_dirs.notes.has_open_rings = true;
        slot_dirs.notes.rereads_input = settings.client.behaviour.rereads_input;
        slot_dirs.notes.reads_pipes = settings.client.behaviour.reads_pipes;
        slot_dirs.of_destination(settings)
    }

    /// Returns only the roots of a client with `settings` and this `base`.
    fn on(base: &Base, settings: &Settings) -> Self {
        let spool_dir = settings.spool.dir.as_deref();
        // The place comes first, because choosing it creates a root.
        let place = (*base == Base::Default && spool_dir.is_none()).then(Place::current);
        let roots = base.roots();
        let mut slot_dirs = Self::new(Some(&roots[0]), spool_dir, &settings.client.name);

        if let Base::StateDir(_) = base {
            let spool = &slot_dirs.spool;
            let apart = base.ring_roots().into_iter().map(|ring| (ring, spool.clone()));
            let together = roots.into_iter().map(|root| (root.clone(), root));
            slot_dirs.alternatives = apart.chain(together).collect();
            slot_dirs.notes.is_persistent = slot_dirs.ring == slot_dirs.spool;
        } else {
            let ring = &slot_dirs.ring;
            slot_dirs.alternatives = roots.into_iter().map(|root| (ring.clone(), root)).collect();
        }

        if let Some(place) = place {
            slot_dirs.move_to(place, settings);
        }
        slot_dirs
    }

    /// Moves to the disk what `place` has there.
    fn move_to(&mut self, place: Place, settings: &Settings) {
        self.place = Some(place);
        let Some(disk) = place.disk_root() else { return };

        // All destinations share the rings, which one `spool.dir` keeps in shared memory.
        let has_spool_dir = settings.service.members.iter().any(|it| it.spool_dir.is_some());
        if place == Place::Container && !has_spool_dir {
            self.ring.clone_from(&disk);
            self.spool = disk;
            self.notes.is_persistent = true;
        } else if settings.local.place.is_none() {
            self.spool = disk;
        }
    }

    /// Returns whether the spool is on a disk that no option has named.
    pub fn is_on_default_disk(&self) -> bool {
        self.place.and_then(Place::disk_root).is_some_and(|root| root == self.spool)
    }

    /// Returns whether the spool is only where the rings are, which a reboot erases.
    pub(crate) fn is_volatile(&self) -> bool {
        self.ring == self.spool && !self.notes.is_persistent
    }

    /// Has new slots use shared memory for what `fallback` names.
    pub(crate) fn with_fallback(mut self, fallback: Option<Fallback>) -> Self {
        let Some(fallback) = fallback else { return self };
        let root = fallback::root_of(&self.ring);
        let state_dir = std::mem::replace(&mut self.ring, root);
        if matches!(fallback, Fallback::Slot) && self.spool == state_dir {
            self.spool.clone_from(&self.ring);
        }

        self.notes.is_persistent = false;
        self
    }

    /// Associates these directories with the destination in `settings`. New slots record how to
    /// reach it.
    pub(crate) fn of_destination(mut self, settings: &Settings) -> Self {
        for member in &settings.service.members {
            if member.name == settings.client.name {
                self.notes.url = Some(member.url.to_string());
                self.notes.key = member.adopter.key.as_ref().map(|key| key.hash);
            } else {
                self.notes.beside.push(member.adopter.destination().clone());
            }
        }
        self.searcher.adopter = Some(Arc::new(Adopter::from(settings)));
        self
    }

    /// Also searches the client's other names under which this destination's server had slots,
    /// before it moved here. Their processes may still be running.
    pub(crate) fn with_former_names(mut self, scan: &Scan) -> Self {
        let Some(service) = &self.searcher.service else { return self };
        let roots = self.roots();
        let names = roots.iter().flat_map(|(_, spool)| scan.names(spool, Some(&service.name)));

        for name in names {
            if name == self.name || self.former_names.contains(&name) {
                continue;
            }
            let at = |(ring, spool): &(PathBuf, PathBuf)| Location::new(ring, spool, &name);
            let there = roots.iter().map(at).collect();
            if Inventory::of_spools(&self.searcher, there, scan).has_ours() {
                self.former_names.push(name);
            }
        }
        self
    }

    /// Returns where new slots are created.
    pub(crate) fn location(&self) -> Location {
        Location::new(&self.ring, &self.spool, &self.name)
    }

    /// Returns the pairs of a ring root and a spool root to search, beginning with our own.
    fn roots(&self) -> Vec<(PathBuf, PathBuf)> {
        let own = [(&self.ring, &self.spool), (&self.ring, &self.ring)];
        let alternatives = self.alternatives.iter().map(|(ring, spool)| (ring, spool));

        let mut roots = Vec::<(PathBuf, PathBuf)>::new();
        for (ring, spool) in own.into_iter().chain(alternatives) {
            // Slots are listed by their spools, and each must appear once.
            if roots.iter().all(|(_, known)| known != spool) {
                roots.push((ring.clone(), spool.clone()));
            }
        }
        roots
    }

    /// Returns all locations to search for orphans, beginning with [`SlotDirs::location`].
    ///
    /// The [roots of its base](Base::roots) follow, and then the locations of each [former
    /// name](Self::with_former_names).
    pub(crate) fn locations(&self) -> Vec<Location> {
        let roots = self.roots();
        let mut locations = Vec::new();
        for name in std::iter::once(&self.name).chain(&self.former_names) {
            for (ring, spool) in &roots {
                locations.extend(Location::new(ring, spool, name).in_both_layouts());
            }
        }
        locations
    }

    /// Returns another root for the records of an orphan at `location`, whose own may be full.
    pub(crate) fn other_root(&self, location: &Location) -> Option<&PathBuf> {
        [&self.ring, &self.spool].into_iter().find(|root| **root != location.spool)
    }

    /// Returns the directories for a slot that takes over the arena of an orphan at `location`.
    /// `changes_root` puts its spool under the [other root](Self::other_root).
    pub(crate) fn for_rings_at(&self, location: &Location, changes_root: bool) -> Self {
        let other_root = self.other_root(location).filter(|_| changes_root);
        let mut there = self.clone();
        there.spool.clone_from(other_root.unwrap_or(&location.spool));

        if location.name != self.name {
            let service = self.searcher.service.as_ref().map(|service| service.name.clone());
            there.client = service.filter(|service| *service != location.name);
            there.name.clone_from(&location.name);
        }
        there
    }

    /// Has its scans read even the orphans that have piled up in an outage.
    pub(crate) fn without_index(mut self) -> Self {
        self.searcher.ignores_index = true;
        self
    }

    /// Lists all [locations](Self::locations) now.
    pub(crate) fn scan(&self) -> Inventory {
        self.inventory(&Scan::default())
    }

    /// Like `SlotDirs::scan`, but reads only what `scan` has not read yet.
    pub fn inventory(&self, scan: &Scan) -> Inventory {
        let mut with_rings = self.locations();
        for (ring, spool) in &self.alternatives {
            let location = Location::new(ring, spool, &self.name);
            if !with_rings.contains(&location) {
                with_rings.push(location);
            }
        }

        let inventory = Inventory::of_spools(&self.searcher, self.locations(), scan);
        inventory.with_lost_rings(&with_rings, scan)
    }

    /// Lists only the slots that may count against this destination's quota.
    pub(crate) fn scan_quota(&self) -> Inventory {
        let locations = Vec::from(self.location().in_both_layouts());
        Inventory::of_spools(&self.searcher, locations, &Scan::default())
    }

    /// Creates and locks a slot with a new random ID.
    ///
    /// Failing to create a directory, as on a full or read-only disk, is not an error, because the
    /// application must still be able to start. [`Slot::maintain`] tries again later.
    pub fn create(&self) -> Result<Slot, SlotError> {
        let _lock = self.notes.has_worker().then(|| NumberLock::take(&self.location()));
        let destination = self.searcher.adopter.as_ref().map(|adopter| adopter.destination());
        let mut slot_dirs = self.with_free_worker();

        // They are noted now, because the process may be killed or never stop its pipeline.
        let settings = self.notes.settings.as_deref();
        if settings.is_some_and(|it| !writer_settings::is_of_local_output(it)) {
            slot_dirs.notes.ancestors = process::ancestors().take(ANCESTORS_MAX).collect();
        }
        slot_dirs.create_for(destination)
    }

    /// Returns directories whose next slot gets a worker number that nobody holds.
    fn with_free_worker(&self) -> Self {
        let mut numbered = self.clone();
        if self.notes.has_worker()
            && let Some(line) = &mut numbered.notes.settings
        {
            // An earlier scan would miss the numbers that were chosen before we had the lock.
            let scan = Scan::default();
            let inventory = Inventory::of_spools(&self.searcher, self.locations(), &scan);
            let taken = || workers::taken_by_other_names(&scan, &self.searcher, &self.ring, line);
            *line = writer_settings::with_worker(line, workers::choose(&inventory, taken));
        }
        numbered
    }

    /// Returns the worker number of this process's `own` slot, if the client's output needs them.
    pub(crate) fn worker(&self, own: InstanceId) -> Option<u32> {
        self.notes.has_worker().then(|| Entry::new(&self.location(), own).worker())
    }

    /// Creates a slot with the given ID instead of a random one, for tests that must be
    /// deterministic.
    #[cfg(test)]
    pub(crate) fn create_as(&self, instance: InstanceId) -> Slot {
        let destination = self.searcher.adopter.as_ref().map(|adopter| adopter.destination());
        self.with_free_worker().try_create(instance, destination).0
    }

    fn create_for(&self, destination: Option<&Destination>) -> Result<Slot, SlotError> {
        for _ in 1..CREATE_TRIES_MAX {
            let (slot, was_disturbed) = self.try_create(self.new_instance()?, destination);
            if was_disturbed {
                slot.discard();
                continue;
            }

            if self.is_durable() {
                // If the disk fails, the spool's own syncs will fail too and are reported.
                let _unsynced = sync_destination(&slot.spool_dir);
            }
            return Ok(slot);
        }

        // A persistent `NotFound` is not caused by a race: the path is unusable, like one under
        // /proc.
        let (slot, _was_disturbed) = self.try_create(self.new_instance()?, destination);
        Ok(slot)
    }

    fn new_instance(&self) -> Result<InstanceId, SlotError> {
        let random = random_instance()?;
        Ok(if self.is_of_doctor { random.for_doctor() } else { random })
    }

    /// Returns whether the destination's slots must survive a power failure.
    fn is_durable(&self) -> bool {
        self.searcher.adopter.as_ref().is_some_and(|adopter| adopter.outlives_power_cuts())
    }

    /// Creates and locks a new slot that can take over the arena of `other`. Unlike with
    /// [`SlotDirs::create`], it gets the destination and settings of `other`, and its arena goes
    /// under the same root directory, so that the file can be moved with a rename.
    pub(crate) fn create_beside_rings_of(&self, other: &Slot) -> Result<Slot, SlotError> {
        let ring = application_dir(&other.ring_dir).parent().unwrap_or(&self.ring);
        let notes = Notes {
            is_adopted: false,
            is_erased: false,
            is_persistent: other.notes.is_persistent && ring == self.spool,
            pending: 0..0,
            ends: Vec::new(),
            ..other.notes.clone()
        };
        let slot_dirs = SlotDirs { ring: ring.to_owned(), notes, ..self.clone() };
        match &other.destination {
            Some(destination) => slot_dirs.create_for(Some(destination)),
            None => slot_dirs.create(),
        }
    }

    /// Tries once to create the directories of a slot, and returns the slot even if that fails. The
    /// returned flag is true if another process seems to have removed a directory meanwhile, so
    /// that a retry may succeed.
    fn try_create(&self, instance: InstanceId, destination: Option<&Destination>) -> (Slot, bool) {
        let ring_dir = self.location().ring_dir(instance);
        let spool_dir = self.location().spool_dir(instance);
        let mut slot =
            Slot::new(instance, ring_dir, spool_dir, destination.cloned(), self.notes.clone());
        slot.client.clone_from(&self.client);

        let is_apart_in_var_tmp = self.ring != self.spool && self.spool == pointers::own_dir();
        slot.notes.var_tmp = is_apart_in_var_tmp.then(|| var_tmp_identity(&self.spool)).flatten();

        slot.spool_dir_error = slot.make_spool_dir().err();
        if slot.ring_dir != slot.spool_dir {
            slot.ring_dir_error = slot.make_ring_dir().err();
        }
        crash_point(Point::SlotMade);

        // `NotFound` means that another process removed the new directory or its empty parent.
        let mut errors = slot.spool_dir_error.iter().chain(&slot.ring_dir_error);
        let was_disturbed = errors.any(|error| error.kind() == io::ErrorKind::NotFound);
        (slot, was_disturbed)
    }

    /// Locks an orphan and becomes its owner. Returns `None` if its owner is running, another
    /// process has adopted it or holds its worker number, or its files are inaccessible.
    pub(crate) fn adopt(&self, location: &Location, instance: InstanceId) -> Option<Slot> {
        // The caller's inventory may be outdated, so everything is read again.
        let orphan = Entry::new(location, instance);
        if !orphan.may_be_adopted() {
            return None;
        }

        let number_lock = self.notes.has_worker().then(|| NumberLock::take(location));
        if number_lock.is_some() {
            let beside =
                Inventory::of_spools(&self.searcher, vec![location.clone()], &Scan::default());
            if workers::is_held_by_another(&beside, orphan.worker()) {
                return None;
            }
        }

        let spool_dir = orphan.spool_dir();
        let ring_dir = orphan.recorded_ring_dir();
        let spool_lock = SlotLock::acquire(&spool_dir).ok()??;
        let mut ring_lock = None;
        if ring_dir != spool_dir && ring_dir.is_dir() {
            ring_lock = Some(SlotLock::acquire(&ring_dir).ok()??);
        }

        let mut notes = Notes::read(&spool_dir.join(SLOT_FILE)).or_beside_rings(&ring_dir);
        notes.is_adopted = true;
        write_slot_file(&spool_dir, &ring_dir, &process::token(), &notes).ok()?;

        let mut slot =
            Slot::new(instance, ring_dir, spool_dir, orphan.destination().cloned(), notes);
        slot.ring_lock = ring_lock;
        slot.spool_locks.push(spool_lock);
        slot.keep_slot_file();
        slot.adopt_backlog_marker();
        Some(slot)
    }

    /// Scans for orphans, and adopts one after the other as the iterator advances.
    pub(crate) fn adopt_orphans(&self) -> impl Iterator<Item = Slot> {
        let inventory = self.clone().without_index().scan();
        let orphans = inventory.orphans().into_iter().map(|it| (it.location.clone(), it.instance));
        let orphans = Vec::from_iter(orphans);
        orphans.into_iter().filter_map(|(location, instance)| self.adopt(&location, instance))
    }

    /// Removes an orphan with all that it holds. Returns false if it cannot be adopted.
    pub(crate) fn remove_with_content(
        &self,
        location: &Location,
        instance: InstanceId,
    ) -> io::Result<bool> {
        let dir = location.spool_dir(instance);
        let slot = self.adopt(location, instance);
        // A slot that has only its quarantine left is never adopted.
        if slot.is_none() && super::files::holds_slot_files(&dir) {
            return Ok(false);
        }

        match std::fs::remove_dir_all(dir.join(crate::storage::spool::QUARANTINE_DIR)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _removed_or_absent => {}
        }

        match slot {
            Some(slot) => slot.remove_with_content()?,
            None => super::cleanup::remove_empty(&dir)?,
        }
        Ok(true)
    }

    /// Returns a writer for the statistics file of `instance`.
    pub fn stats_writer(&self, instance: InstanceId) -> StatsFileWriter {
        StatsFileWriter::new(&self.ring.join(&self.name), instance)
    }

    /// Returns a writer of the pointer to the spool root, if that needs one.
    pub(crate) fn pointer_writer(&self) -> Option<PointerWriter> {
        // Tools look beside the rings and in the directory of the pointers anyway.
        if self.is_volatile() || self.spool == pointers::own_dir() {
            return None;
        }

        let name = self.client.as_ref().unwrap_or(&self.name).clone();
        let pointer = Pointer { name, ring: self.ring.clone(), spool: self.spool.clone() };
        Some(PointerWriter::new(pointer, self.is_durable()))
    }

    pub(crate) fn control_file(&self) -> PathBuf {
        self.ring.join(&self.name).join(CONTROL_FILE)
    }
}

/// Returns whether the present user may create the rings of a client with `settings`.
pub(crate) fn may_create_rings(settings: &Settings) -> bool {
    let slot_dirs = SlotDirs::of(settings);
    file::check_creatable(&slot_dirs.ring.join(&slot_dirs.name)).is_ok()
}

/// Returns whether a destination with `settings` [has work before its first
/// record](Inventory::needs_recovery).
pub(crate) fn needs_recovery(settings: &Settings) -> bool {
    let scan = Scan::default();
    SlotDirs::of(settings).with_former_names(&scan).inventory(&scan).needs_recovery()
}

/// Returns whether a destination with `settings` has an orphan to adopt.
pub(crate) fn has_orphans(settings: &Settings) -> bool {
    let scan = Scan::default();
    SlotDirs::of(settings).with_former_names(&scan).inventory(&scan).has_orphans()
}
