//! Numbers the processes of one service, for outputs that give each of them a stream.
//!
//! A slot keeps the *worker number* of the process that created it. A process holds a number while
//! it owns a slot that has it, and no other process then takes the number or adopts such a slot. So
//! all records of a stream are sent by one process, which sends the oldest first. A number is also
//! taken while the service has a slot with it under another name, whose orphans are not adopted.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::time::Duration;

use crate::config::writer_settings;
use crate::primitives::vec_map::VecSet;
use crate::storage::slots::files::SLOT_FILE;
use crate::storage::slots::inventory::claim::{Claim, Claimant, claim};
use crate::storage::slots::inventory::{Entry, Inventory, Scan, Searcher};
use crate::storage::slots::location::Location;
use crate::sys::fs::file;
use crate::sys::process;

const LOCK_PAUSE: Duration = Duration::from_millis(1);
/// A stopped process must not keep others from starting, so they go on after this many pauses.
const LOCK_PAUSES_MAX: u32 = 1_000;

/// The maximum number of other names whose slots a starting client reads.
const OTHER_NAMES_MAX: usize = 256;

/// Keeps other processes from taking a worker number until it is dropped.
pub(super) struct NumberLock(Option<File>);

impl NumberLock {
    /// Locks the root directory of the rings, which leaves no file behind.
    pub(super) fn take(location: &Location) -> Self {
        let root = File::open(&location.ring).or_else(|_| {
            file::create_private_directory(&location.folder(&location.ring))?;
            File::open(&location.ring)
        });
        let Ok(root) = root else { return Self(None) };

        for _ in 0..LOCK_PAUSES_MAX {
            match root.try_lock() {
                Ok(()) => return Self(Some(root)),
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
                Err(TryLockError::Error(_)) => break,
            }
        }
        Self(None)
    }
}

impl Drop for NumberLock {
    fn drop(&mut self) {
        // Closing the file would leave the lock to a child that was forked meanwhile.
        if let Some(root) = &self.0 {
            let _ends_with_the_file = root.unlock();
        }
    }
}

/// Returns the number for a new process: that of the oldest orphan that it may adopt, whose stream
/// it then continues, or else the lowest that nobody holds.
/// `taken` returns the numbers that are [taken by other names](taken_by_other_names).
pub(super) fn choose(inventory: &Inventory, taken: impl FnOnce() -> VecSet<u32>) -> u32 {
    let mut held = VecSet::new();
    let mut orphans = Vec::new();
    for slot in inventory.slots() {
        let has_slot_file = slot.owner().is_some() || slot.spool_dir().join(SLOT_FILE).exists();
        if !has_slot_file || !inventory.is_ours(slot) {
            continue;
        }
        if slot.is_locked() {
            held.insert(slot.worker());
        } else {
            orphans.push((slot.created(), slot.worker()));
        }
    }

    let inherited = orphans.into_iter().filter(|(_, number)| !held.contains(number)).min();
    if let Some((_, number)) = inherited {
        return number;
    }

    let taken = taken();
    (0..).find(|number| !held.contains(number) && !taken.contains(number)).unwrap_or(0)
}

/// Returns the numbers of the slots that have the service and destination of a client with these
/// `settings`, but another name or program. Their spools can be anywhere, but then their
/// directories under the `ring` root have the settings too.
pub(super) fn taken_by_other_names(
    scan: &Scan,
    searcher: &Searcher,
    ring: &Path,
    settings: &str,
) -> VecSet<u32> {
    let mut taken = VecSet::new();
    let service = writer_settings::service(settings);

    let has_our_destination = |slot: &Entry| {
        let namesake = Claimant::in_place_of(slot.label(), searcher.adopter.as_deref());
        // Another name's key may well be of the same tenant, and so share its streams.
        let claim = claim(slot.label(), namesake);
        claim.may_deliver() || claim == Claim::OtherKey
    };
    let may_have_others = |name: &&str| *name != searcher.name || searcher.program.is_some();
    for name in scan.listing(ring).texts().filter(may_have_others).take(OTHER_NAMES_MAX) {
        for slot in scan.entries(&Location::new(ring, ring, name)) {
            if let Some(line) = &slot.notes().settings
                && let Some(number) = writer_settings::worker(line)
                && writer_settings::service(line) == service
                && has_our_destination(&slot)
                && (name != searcher.name || searcher.claim(&slot) == Claim::OtherProgram)
            {
                taken.insert(number);
            }
        }
    }
    taken
}

/// Returns whether another process holds the worker `number`.
pub(super) fn is_held_by_another(inventory: &Inventory, number: u32) -> bool {
    let own = process::token();
    let is_foreign = |slot: &Entry| slot.is_locked() && slot.owner().is_some_and(|it| it != own);
    inventory.slots().any(|it| is_foreign(it) && it.worker() == number && inventory.is_ours(it))
}

#[cfg(feature = "http")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::storage::slots::inventory::tests::assumed;
    use crate::storage::slots::notes::{Notes, write_slot_file};
    use crate::storage::slots::{Slot, SlotDirs};

    fn slot_dirs(dir: &Path, server: &str) -> SlotDirs {
        let url = format!("{server}/t?ring.dir={}/rings", dir.display());
        SlotDirs::of(&Config::from_url(&url).unwrap().settings().unwrap())
    }

    fn number(slot: &Slot) -> u32 {
        let notes = Notes::read(&slot.spool_dir().join(SLOT_FILE));
        writer_settings::worker(&notes.settings.unwrap()).unwrap()
    }

    #[test]
    fn a_process_continues_the_oldest_free_stream_or_takes_the_lowest_number() {
        // The slots, the number that another name has taken, and the result.
        for (slots, taken, expected) in [
            ("", 9, 0),
            ("", 0, 1),
            ("running worker=0, running worker=2", 9, 1),
            ("running worker=0, running worker=2", 1, 3),
            ("worker=4 created=2, worker=7 created=1", 7, 7),
            ("worker=4 created=2, worker=7 created=1, running worker=7", 9, 4),
            ("worker=4 elsewhere, running worker=0 elsewhere", 9, 0),
        ] {
            let number = choose(&assumed(slots), || VecSet::from_iter([taken]));
            assert_eq!(number, expected, "{slots}");
        }
    }

    #[test]
    fn concurrent_starts_get_the_lowest_numbers_and_a_successor_continues_an_orphan() {
        let dir = tempfile::tempdir().unwrap();
        let ours = slot_dirs(dir.path(), "otlp://a");
        let _elsewhere = slot_dirs(dir.path(), "otlp://b").create().unwrap();
        let mut slots = std::thread::scope(|scope| {
            let starts = [(); 6].map(|()| scope.spawn(|| ours.create().unwrap()));
            Vec::from(starts.map(|start| start.join().unwrap()))
        });
        slots.sort_by_key(number);
        assert_eq!(Vec::from_iter(slots.iter().map(number)), [0, 1, 2, 3, 4, 5]);
        drop(slots.remove(4));
        slots.remove(1).remove().unwrap();
        let successors = [(); 3].map(|()| ours.create().unwrap());
        assert_eq!(successors.each_ref().map(number), [4, 1, 6]);
    }

    #[test]
    fn other_names_take_numbers_only_from_their_own_service_and_destination() {
        let dir = tempfile::tempdir().unwrap();
        let create = |url: &str| {
            let url =
                format!("{url}&ring.dir=DIR/rings").replace("DIR", dir.path().to_str().unwrap());
            SlotDirs::of(&Config::from_url(&url).unwrap().settings().unwrap()).create().unwrap()
        };
        let slots = [
            "otlp://a/web?name=shop&spool.dir=DIR/spool",
            "otlp://a/shop?name=cron&record.origin=false",
            "otlp://a/jobs?name=jobs&attributes=service.name:shop",
            "otlp://a/blog?name=blog",
            "otlp://b/shop?name=elsewhere&record.origin=false",
        ];
        let slots = slots.map(create);
        assert_eq!(slots.each_ref().map(number), [0, 1, 2, 0, 0]);
    }

    #[test]
    fn only_the_holder_of_a_number_adopts_its_orphans() {
        let dir = tempfile::tempdir().unwrap();
        let ours = slot_dirs(dir.path(), "otlp://a");
        let orphan = ours.create().unwrap().instance();
        let holder = ours.create().unwrap();
        assert!(ours.adopt(&ours.location(), orphan).is_some());
        write_slot_file(&holder.spool_dir, &holder.ring_dir, "another", &holder.notes).unwrap();
        assert!(ours.adopt(&ours.location(), orphan).is_none());
        drop(holder);
        assert!(ours.adopt(&ours.location(), orphan).is_some());
    }
}
