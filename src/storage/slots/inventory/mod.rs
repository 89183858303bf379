//! An [`Inventory`] has the slots that one destination searches, and answers questions about them.
//!
//! A [`Scan`] lists the directories, an [`Entry`] has the facts of one slot, and `claim` says whose
//! it is. `index` spares a scan the orphans that have piled up. `found` describes slots for
//! warnings and tools, and `contents` counts their records. `foreign` finds those of other users,
//! and `repair` completes what dead processes have left half done. This folder may use the files of
//! `slots`, except `erased`, `scan_throttle`, `workers` and `slot_dirs`.
//!
//! An inventory may be outdated at once, so it only selects candidates. Whoever acts on a slot
//! takes its lock and checks again, and each search for orphans to adopt begins with a new scan.

pub(crate) mod claim;
pub(crate) mod contents;
mod entry;
pub(crate) mod foreign;
pub(crate) mod found;
mod index;
pub(super) mod repair;
pub(crate) mod scan;
mod searcher;

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::rc::Rc;
use std::{fs, io};

use crate::config::Destination;
use crate::primitives::ids::InstanceId;
use crate::primitives::sort;
use crate::storage::slots::files::{ARENA_FILE, DESTINATION_FILE, SLOT_FILE};
use crate::storage::slots::listing::Listing;
use crate::storage::slots::location::Location;
use crate::storage::spool::BLOCK_BYTES;
use crate::storage::spool::ledger::LEDGER_FILE;
use crate::sys::fs::lock::SlotLock;
use crate::sys::process;

use claim::Claim;
pub(crate) use entry::Entry;
use index::{Index, Row};
pub(crate) use scan::Scan;
pub(super) use searcher::Searcher;

/// The slots at some locations, as one destination sees them.
pub struct Inventory {
    searcher: Searcher,
    /// The first is where the destination creates its own slots.
    locations: Vec<Location>,
    /// The directory of the spools at each location.
    listings: Vec<Rc<Listing>>,
    entries: Vec<Rc<Entry>>,
    /// Our orphans at the first location that are not among the `entries`.
    index: Rc<Index>,
    /// The slots whose spool directory was deleted, emptied or never created.
    lost_rings: Vec<Rc<Entry>>,
}

impl Inventory {
    /// Takes the inventory of the slots that have a spool directory at one of `locations`.
    pub(super) fn of_spools(searcher: &Searcher, locations: Vec<Location>, scan: &Scan) -> Self {
        let index = if searcher.ignores_index {
            Rc::default()
        } else {
            scan.index(searcher.claimant(), &locations[0])
        };
        Self {
            searcher: searcher.clone(),
            index,
            listings: locations.iter().map(|it| scan.listing(&it.folder(&it.spool))).collect(),
            entries: locations.iter().flat_map(|it| scan.entries(it)).collect(),
            lost_rings: Vec::new(),
            locations,
        }
    }

    /// Adds the slots at `locations` of which only the ring directory is left.
    pub(super) fn with_lost_rings(self, locations: &[Location], scan: &Scan) -> Self {
        let lost_rings = locations.iter().flat_map(|it| scan.lost_rings(it)).collect();
        Self { lost_rings, ..self }
    }

    /// Leaves out this process's `own` slot.
    pub(crate) fn without(mut self, own: InstanceId) -> Self {
        self.entries.retain(|slot| slot.instance != own);
        self
    }

    pub(super) fn slots(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().map(|slot| &**slot)
    }

    /// Returns the slots where the destination creates its own.
    fn at_home(&self) -> impl Iterator<Item = &Entry> {
        self.slots().filter(|slot| slot.location == self.locations[0])
    }

    /// Returns the slots that share the quota of its own: those that this destination may deliver,
    /// and those of another key, which may change with each run.
    fn in_quota(&self) -> impl Iterator<Item = &Entry> {
        let Location { spool, name, .. } = &self.locations[0];
        let is_beside =
            move |slot: &&Entry| slot.location.spool == *spool && slot.location.name == *name;
        self.slots().filter(is_beside).filter(|slot| self.is_ours(slot) || self.has_other_key(slot))
    }

    fn all_orphans(&self) -> impl Iterator<Item = &Entry> {
        let lost_rings = self.lost_rings.iter().map(|slot| &**slot);
        self.slots().filter(|slot| slot.is_orphan()).chain(lost_rings)
    }

    /// Returns whether the locations are known to hold no slot, not even an unfinished one.
    pub(crate) fn is_vacant(&self) -> bool {
        let is_settled = |it: &Rc<Listing>| it.is_complete && it.unfinished().next().is_none();
        self.entries.is_empty() && self.listings.iter().all(is_settled)
    }

    /// Returns whether this destination may deliver the slot's records.
    pub(crate) fn is_ours(&self, slot: &Entry) -> bool {
        self.searcher.claim(slot).may_deliver()
    }

    /// Returns whether only its key keeps this destination from delivering the slot's records.
    pub(crate) fn has_other_key(&self, slot: &Entry) -> bool {
        self.searcher.claim(slot) == Claim::OtherKey
    }

    /// Returns whether there is a slot, of a running process or not, that [is ours](Self::is_ours).
    pub(super) fn has_ours(&self) -> bool {
        self.slots().any(|slot| self.is_ours(slot))
    }

    /// Returns whether there is an orphan that this destination may adopt.
    pub(crate) fn has_orphans(&self) -> bool {
        self.has_skipped() || self.all_orphans().any(|slot| self.is_ours(slot))
    }

    /// Returns whether it knows some orphans only from the index, and so does not list them.
    pub(crate) fn has_skipped(&self) -> bool {
        !self.index.rows.is_empty()
    }

    /// Writes the index, if orphans have piled up. The `changed` ones lose their earlier rows.
    pub(crate) fn write_index(&self, changed: &[InstanceId]) -> io::Result<()> {
        let Some(path) = self.index_path() else { return Ok(()) };

        let is_settled = |slot: &&Entry| {
            self.may_reclaim(slot)
                && self.is_ours(slot)
                && !slot.has_arena()
                && !slot.notes().has_open_rings
                && !slot.notes().is_erased
                && slot.segment_bytes() > 0
                && foreign::other_user(&slot.spool_dir()).is_none()
        };
        let mut rows = self.index.rows.clone();
        rows.retain(|row| !changed.contains(&row.instance));
        for slot in self.at_home().filter(is_settled) {
            rows.push(Row::of(slot, self.overhead_bytes(slot)));
        }

        // Many running workers can fill the directory too.
        if rows.len() <= index::UNINDEXED_MAX && !self.has_skipped() {
            return Ok(());
        }
        Index::write(&path, rows)
    }

    /// Removes the index, whose slots are about to change.
    pub(crate) fn remove_index(&self) -> io::Result<()> {
        self.index_path().map_or(Ok(()), fs::remove_file)
    }

    fn index_path(&self) -> Option<PathBuf> {
        Index::path(self.searcher.claimant(), &self.listings[0])
    }

    /// Returns whether there is an orphan to adopt, or a running process in the same `state.dir`.
    /// That may be in the container that ours replaces, and will then soon be an orphan.
    pub(crate) fn needs_recovery(&self) -> bool {
        let is_of_another = |slot: &Entry| slot.owner().is_some_and(|it| it != process::token());
        let may_be_replaced = |slot: &Entry| is_of_another(slot) && self.is_ours(slot);
        self.has_orphans() || (self.searcher.has_state_dir && self.at_home().any(may_be_replaced))
    }

    /// Returns the arenas of the clients that adopt our slots in the process with this `token`.
    pub(crate) fn arenas_of(&self, token: &str) -> impl Iterator<Item = PathBuf> {
        let own = self.searcher.adopter.as_ref().map(|adopter| adopter.destination());
        let clients = self.at_home().filter(move |slot| {
            slot.owner() == Some(token)
                && !slot.slot_notes().is_adopted
                && slot.destination() == own
                && self.is_ours(slot)
        });
        clients.map(Entry::arena_path)
    }

    /// Returns the slots that descendants of this process have left, and that no other process has
    /// taken over. They may be at any location, since a descendant may have had to fall back.
    pub(crate) fn inherited(&self) -> impl Iterator<Item = &Entry> {
        let own = process::token();
        self.slots().filter(move |slot| {
            // Our recovery takes the lock before it names this process as the owner.
            let is_adopted = || slot.owner() == Some(&own) || SlotLock::is_ours(&slot.spool_dir());
            let is_left = !slot.is_locked() || is_adopted();
            is_left && slot.slot_notes().ancestors.contains(&own) && self.is_ours(slot)
        })
    }

    /// Lists the orphans by location and instance, except those that are the concern of another
    /// destination of the client or of another program.
    pub(crate) fn orphans(&self) -> Vec<&Entry> {
        let mut orphans = Vec::from_iter(self.all_orphans());
        orphans.retain(|it| self.searcher.claim(it).is_our_concern());
        sort::by_cached_key(&mut orphans, |slot| {
            (self.locations.iter().position(|it| *it == slot.location), slot.instance)
        });
        orphans
    }

    /// Lists the slots of ended clients whose destination may be a receiver, whether or not it is
    /// ours, and whether or not they are adopted.
    pub(crate) fn left_for_receivers(&self) -> Vec<InstanceId> {
        let is_concerned = |slot: &Entry| match self.searcher.claim(slot) {
            Claim::OtherProgram => slot.location.name == self.searcher.name,
            claim => claim.is_our_concern(),
        };
        let is_left = |slot: &&Entry| {
            // A relay stores no settings, and its instance has no records of its own.
            slot.slot_notes().settings.is_some()
                && (slot.slot_notes().is_adopted || slot.may_be_adopted())
                && is_concerned(slot)
                && slot.destination().is_some_and(Destination::may_take_ends)
        };
        self.slots().filter(is_left).map(|slot| slot.instance).collect()
    }

    /// Returns whether the slot is an orphan whose space this client may free. That includes those
    /// for another standard output or key, which possibly no process will ever deliver.
    fn may_reclaim(&self, slot: &Entry) -> bool {
        use Claim::{OtherKey, OtherStream, Ours, UnknownDestination};

        slot.location.name == self.searcher.name
            && slot.is_orphan()
            && matches!(
                self.searcher.claim(slot),
                Ours | UnknownDestination | OtherStream | OtherKey
            )
    }

    /// Lists the orphans whose space this client may free, and that still have an arena.
    pub(crate) fn reclaimable_with_arena(&self) -> Vec<&Entry> {
        self.slots().filter(|slot| self.may_reclaim(slot) && slot.has_arena()).collect()
    }

    /// Lists the orphans whose space this client may free, and whose arena is already recovered and
    /// removed, oldest first. Each comes with the size of its segments.
    pub(crate) fn reclaimable_without_arena(&self) -> Vec<(InstanceId, u64)> {
        let read = self.at_home().filter(|slot| self.may_reclaim(slot) && !slot.has_arena());
        let read = read.map(|it| (index::created_nanos(it), it.instance, it.segment_bytes()));
        let skipped = self.index.rows.iter();
        let skipped = skipped.map(|row| (row.created_nanos, row.instance, row.segment_bytes));

        let mut orphans = Vec::from_iter(read.chain(skipped));
        sort::by_key(&mut orphans, |(created_nanos, ..)| *created_nanos);
        orphans.into_iter().map(|(_, instance, bytes)| (instance, bytes)).collect()
    }

    /// Lists the orphans of another key that have neither an arena nor a segment.
    pub(crate) fn emptied_of_other_keys(&self) -> Vec<InstanceId> {
        let other = self.at_home().filter(|it| self.may_reclaim(it) && self.has_other_key(it));
        let emptied = other.filter(|it| !it.has_arena() && it.segment_bytes() == 0);
        emptied.map(|slot| slot.instance).collect()
    }

    /// Returns whether a running process may own or have adopted any of the application's slots.
    pub(crate) fn has_running_process(&self) -> bool {
        self.at_home().any(|slot| *slot.lock() != Ok(false))
    }

    /// Returns the total size of the segments that count against this destination's quota.
    pub(crate) fn segment_bytes(&self) -> u64 {
        self.in_quota().map(Entry::segment_bytes).sum::<u64>() + self.skipped_bytes()
    }

    fn skipped_bytes(&self) -> u64 {
        self.index.rows.iter().map(|row| row.segment_bytes).sum()
    }

    /// Returns the part of [`Inventory::segment_bytes`] that belongs to processes that have ended,
    /// whether or not a running process has adopted their slots.
    pub(crate) fn orphan_bytes(&self) -> u64 {
        let ended = self.in_quota().filter(|it| it.is_orphan() || it.slot_notes().is_adopted);
        ended.map(Entry::segment_bytes).sum::<u64>() + self.skipped_bytes()
    }

    /// Measures the space in bytes that arenas, ledgers and small metadata files occupy in the
    /// spool directories of the orphans in this client's quota. Segments are not counted.
    pub(crate) fn orphan_overhead_bytes(&self) -> u64 {
        let orphans =
            self.in_quota().filter(|it| it.location == self.locations[0] && it.is_orphan());
        let skipped = self.index.rows.iter().map(|row| row.overhead_bytes);
        orphans.map(|slot| self.overhead_bytes(slot)).chain(skipped).sum()
    }

    fn overhead_bytes(&self, slot: &Entry) -> u64 {
        let files = [ARENA_FILE, LEDGER_FILE, SLOT_FILE, DESTINATION_FILE];
        // The arenas in `state.dir` have their own share of the volume, outside the quota.
        let files = if self.searcher.has_state_dir { &files[1..] } else { &files };
        let paths = files.iter().map(|file| slot.spool_dir().join(file));

        // An arena is a sparse file, so allocated blocks are counted instead of lengths.
        paths.filter_map(|path| path.metadata().ok()).map(|it| it.blocks() * BLOCK_BYTES).sum()
    }
}

#[cfg(test)]
pub(crate) mod tests;
