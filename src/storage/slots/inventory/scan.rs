//! Reads the directories of slots, each at most once for all decisions of one occasion.

use std::cell::RefCell;
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::primitives::ids::InstanceId;
use crate::storage::slots::files::{
    SLOTS_DIR, SPOOL_DIR_FILE, client_mark, is_empty_but_for_the_lock, is_gone, read_names,
};
use crate::storage::slots::inventory::claim::Claimant;
use crate::storage::slots::inventory::entry::Entry;
use crate::storage::slots::inventory::index::Index;
use crate::storage::slots::listing::Listing;
use crate::storage::slots::location::Location;
use crate::sys::process;

/// The directories that were listed on one occasion, such as the start of a client, and the slots
/// in them. Whoever creates, removes or recovers an orphan must continue with a new scan.
#[derive(Default)]
pub struct Scan {
    listings: RefCell<Vec<Rc<Listing>>>,
    entries: RefCell<Vec<(Location, Vec<Rc<Entry>>)>>,
    indexes: RefCell<Vec<(PathBuf, Rc<Index>)>>,
    /// The instances in those indexes. `None` if there is none.
    skipped: RefCell<Option<HashSet<InstanceId>>>,
    /// The directory that the slots' owners see as `/`, if they may be in a container.
    pub(super) seen_as_root: Option<PathBuf>,
}

impl Scan {
    /// Returns a new scan that skips the same slots, and whose owners see this directory as `/`.
    pub fn again_below(&self, seen_as_root: &Path) -> Self {
        let seen_as_root = Some(seen_as_root.to_owned());
        Self { seen_as_root, skipped: self.skipped.clone(), ..Self::default() }
    }

    pub(in crate::storage::slots) fn listing(&self, dir: &Path) -> Rc<Listing> {
        let mut listings = self.listings.borrow_mut();
        if let Some(known) = listings.iter().find(|listing| listing.dir == dir) {
            return known.clone();
        }
        let listing = Rc::new(Listing::of(dir));
        listings.push(listing.clone());
        listing
    }

    /// From now on, skips the orphans in the index of `client` under the spool root `root`.
    pub(crate) fn skip_indexed(&self, client: Claimant<'_>, root: &Path) {
        self.index(client, &Location::new(root, root, client.name));
    }

    /// Returns the index of `client` at `home`, whose slots this scan skips from now on.
    pub(super) fn index(&self, client: Claimant<'_>, home: &Location) -> Rc<Index> {
        let listing = self.listing(&home.folder(&home.spool));
        let Some(path) = Index::path(client, &listing) else { return Rc::default() };

        let mut indexes = self.indexes.borrow_mut();
        if let Some((_, known)) = indexes.iter().find(|(other, _)| *other == path) {
            return known.clone();
        }
        let index = Rc::new(Index::read(&path, &listing));
        indexes.push((path, index.clone()));

        for row in &index.rows {
            self.skipped.borrow_mut().get_or_insert_default().insert(row.instance);
        }
        for (_, entries) in self.entries.borrow_mut().iter_mut() {
            entries.retain(|slot| !self.skips(slot.instance));
        }
        index
    }

    /// Returns whether an index has made this scan skip some slot.
    pub(crate) fn has_skipped(&self) -> bool {
        self.skipped.borrow().is_some()
    }

    fn skips(&self, instance: InstanceId) -> bool {
        self.skipped.borrow().as_ref().is_some_and(|skipped| skipped.contains(&instance))
    }

    /// Returns an entry for each instance that has a directory under the location's spool root, and
    /// that is not [skipped](Self::skip_indexed).
    pub(crate) fn entries(&self, location: &Location) -> Vec<Rc<Entry>> {
        let mut all = self.entries.borrow_mut();
        if let Some((_, known)) = all.iter().find(|(other, _)| other == location) {
            return known.clone();
        }

        let listing = self.listing(&location.folder(&location.spool));
        let instances = listing.instances().filter(|instance| !self.skips(*instance));
        let entries = instances.map(|instance| Rc::new(Entry::new(location, instance)));
        let entries = Vec::from_iter(entries);
        all.push((location.clone(), entries.clone()));
        entries
    }

    /// Returns the slots at `location` that have [lost their spool](has_lost_its_spool). That is
    /// checked again at each call, because creating a slot also creates the spools' parent.
    pub(super) fn lost_rings(&self, location: &Location) -> Vec<Rc<Entry>> {
        if location.ring == location.spool {
            return Vec::new();
        }

        let rings = self.listing(&location.folder(&location.ring));
        if rings.instances().next().is_none() {
            return Vec::new();
        }

        let mut spools = self.entries(location);
        spools.retain(|slot| !slot.is_empty());

        let rings = rings.instances().filter(|ring| !self.skips(*ring));
        let alone = rings.filter(|ring| spools.iter().all(|it| it.instance != *ring));
        let entries = alone.map(|instance| Entry::new(location, instance));
        entries.filter(has_lost_its_spool).map(Rc::new).collect()
    }

    /// Lists the applications' names under `root`. For a client `service`, those are its own, and
    /// those of its present and former destinations.
    pub(crate) fn names(&self, root: &Path, service: Option<&str>) -> Vec<String> {
        let is_of = |name: &str, service| match name.strip_prefix(service) {
            Some("") => true,
            Some(rest) if rest.starts_with('-') => {
                client_mark(&root.join(name).join(SLOTS_DIR), service).exists()
            }
            Some(_) | None => false,
        };
        let is_wanted =
            |name: &&str| !name.starts_with('@') && service.is_none_or(|it| is_of(name, it));
        self.listing(root).texts().filter(is_wanted).map(str::to_owned).collect()
    }
}

/// Returns whether a slot has lost its spool: the directory of its arena still refers to a spool
/// directory, but that does not exist or is empty, as after a cleanup job that deletes only files.
///
/// Returns false if the spool directory's parent is missing too, because its file system may just
/// not be mounted, or if this process sees another `/var/tmp` than the owner did.
pub(super) fn has_lost_its_spool(slot: &Entry) -> bool {
    let spool_dir = slot.spool_dir();
    if !is_gone(&spool_dir) && !is_empty_but_for_the_lock(&spool_dir) {
        return false;
    }

    let Ok((recorded_dir, owner)) = read_names(&slot.ring_dir().join(SPOOL_DIR_FILE)) else {
        return false;
    };
    // The owner is checked because another copy of this library in this process may own the rings,
    // and the lock does not exclude that copy.
    recorded_dir == spool_dir
        && owner != process::token()
        && spool_dir.parent().is_some_and(Path::is_dir)
        && !slot.notes().has_other_var_tmp(&slot.location.spool)
}
