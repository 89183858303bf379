//! Frees the space of orphans while a client opens, if they pile up or space is short.
//!
//! It commits their ring records to their spools and removes their arenas, evicts records over the
//! quota, and merges orphans that have no records left. Normally the background threads recover
//! rings and evict. But in a crash loop, or with a fork per job, no process may live long enough,
//! and each leaves another arena. What fails here is retried and reported by the background
//! threads.
//!
//! No background thread adopts an orphan of another key, so its rings are always recovered here.
//! Once it has no records, it loses its key, and any client reports its losses and removes it.
//!
//! For eviction, only orphans that an earlier process has already recovered count, and only if no
//! process is running, there are over [`WORKERS_MAX`], they hold [`WORKERS_QUOTAS_MAX`] times the
//! quota, or the disk is filling up.

use std::cell::OnceCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::config::{Settings, SpoolFull};
use crate::pipeline::losses::Journal;
use crate::pipeline::recovery::orphan::{self, AdoptError, OpenOrphan, Options};
use crate::pipeline::sender;
use crate::pipeline::shared::space::{Eviction, Inventory, Occasion, Usage};
use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::pipeline::shared::{prepare, space};
use crate::primitives::clock::Clock;
use crate::primitives::ids::InstanceId;
use crate::primitives::sort;
use crate::stats::BatchCounters;
use crate::stats::losses::Scope;
use crate::storage::slots::{self, Location, Scan, SlotDirs};
use crate::storage::spool;
use crate::sys::fs::file::FileSystem;
use crate::sys::signal::signal_handlers;

/// If more than this many orphans still have an arena, a client recovers some of their rings while
/// it opens. Otherwise its background threads do so later, which keeps an ordinary restart fast.
const ORPHANED_ARENAS_MAX: usize = 8;
/// The maximum number of orphans whose rings a client recovers while it opens, unless space is
/// short. In a crash loop each process leaves one more arena behind, so it must remove at least two
/// for their number to shrink.
const RECOVERED_PER_START: usize = 2;
/// The maximum number of orphans that a starting client opens in each of its cleanup steps, which
/// bounds the startup delay. The steps recover rings, evict records over the quota, and release
/// or combine orphans that have nothing left but losses to report.
const ATTEMPTS_MAX: usize = 64;
/// The amount of free space that is ample on a file system of any size. A starting client frees
/// orphans' space if less than a certain fraction of the file system is free, and this caps that
/// threshold on large file systems.
const AMPLE_BYTES: u64 = 512 << 20;

/// Up to this many orphans are left to the background threads of a running process, if there is
/// one, and none of them are merged. They may be the worker processes of one server, which deliver
/// their backlog after a restart. More indicate short-lived processes that keep exiting without
/// delivering.
const WORKERS_MAX: usize = 64;
/// However few they are, orphans are not left alone once they hold this many times the quota.
const WORKERS_QUOTAS_MAX: u64 = 2;
/// The maximum number of orphans whose records a starting client evicts, unless the rest would
/// still exceed [`WORKERS_QUOTAS_MAX`]. It is small to bound the startup delay. It must be above
/// one for the orphans to shrink, since each process may leave a new orphan behind.
const EVICTED_PER_START: usize = 4;
const MERGED_PER_START: usize = 2 * EVICTED_PER_START;
/// The approximate space that the small files of an orphan without an arena occupy.
const SLOT_OVERHEAD_BYTES: u64 = 16 << 10;

/// Frees space that the orphans in the directories `slot_dirs` occupy, if they have piled up or
/// space is short.
///
/// It commits their ring records and removes their arenas. Under `spool.full=drop_oldest`, it
/// evicts the oldest records that exceed the quota. It also merges orphans that have no records
/// left, and indexes the others. `scan` is replaced if any orphan was opened.
// Not inlined, to keep the stack of an opening client small.
#[inline(never)]
pub(in crate::pipeline) fn run(
    slot_dirs: &SlotDirs,
    scan: &mut Scan,
    settings: &Arc<Settings>,
    clock: &Clock,
    counters: &BatchCounters,
) {
    let options = OnceCell::new();
    let opened = Vec::new();
    let mut reclaimer = Reclaimer { slot_dirs, scan, settings, clock, counters, options, opened };
    reclaimer.recover_rings();

    let inventory = slot_dirs.inventory(reclaimer.scan);
    let mut orphans = inventory.reclaimable_without_arena();
    if orphans.is_empty() {
        return;
    }

    let is_filling = FileSystem::of(&slot_dirs.spool).is_ok_and(|system| {
        system.total_bytes > 0 && system.free_bytes < (system.total_bytes / 4).min(AMPLE_BYTES)
    });
    let plan = Plan::of(&inventory, is_filling, reclaimer.quota_bytes());
    if plan.evicts && settings.spool.full == SpoolFull::DropOldest {
        reclaimer.evict(&mut orphans, if is_filling { SLOT_OVERHEAD_BYTES } else { 0 });
    }
    for instance in
        slot_dirs.inventory(reclaimer.scan).emptied_of_other_keys().into_iter().take(ATTEMPTS_MAX)
    {
        if let Some((source, _journal)) = reclaimer.open_indexed(instance) {
            release_if_drained(source);
        }
    }
    if plan.merges {
        reclaimer.merge(orphans.iter().filter(|(_, bytes)| *bytes == 0).map(|it| it.0).collect());
    }

    let _read_by_the_next = slot_dirs.inventory(reclaimer.scan).write_index(&reclaimer.opened);
}

/// Opens an orphan of another key to all keys, if it has no records.
fn release_if_drained(mut source: SpoolHandle) {
    while source.reader.index() {}
    if source.reader.is_drained() && !source.slot.has_unreadable_arena() {
        // Dropping the slot tries again.
        let _kept = source.slot.forget_key();
    }
}

/// What a starting client does with the orphans that have no arena.
struct Plan {
    /// Whether it evicts their records over the quota, if its policy allows that.
    evicts: bool,
    /// Whether it merges those that have no records.
    merges: bool,
}

impl Plan {
    /// `is_filling` says whether the file system of the spools is short of space.
    fn of(inventory: &slots::Inventory, is_filling: bool, quota_bytes: u64) -> Self {
        let orphans = inventory.reclaimable_without_arena();
        let is_piling_up = is_filling || orphans.len() > WORKERS_MAX;
        let orphan_bytes: u64 = orphans.iter().map(|(_, bytes)| bytes).sum();
        let is_excessive = orphan_bytes / WORKERS_QUOTAS_MAX > quota_bytes;
        let evicts = is_piling_up || is_excessive || !inventory.has_running_process();
        Self { evicts, merges: is_piling_up }
    }
}

struct Reclaimer<'a> {
    slot_dirs: &'a SlotDirs,
    scan: &'a mut Scan,
    settings: &'a Arc<Settings>,
    clock: &'a Clock,
    counters: &'a BatchCounters,
    options: OnceCell<Options>,
    /// The orphans that it may have changed.
    opened: Vec<InstanceId>,
}

impl Reclaimer<'_> {
    /// Locks and opens the orphaned slot that has the ID `instance` and lies under `place`. Then
    /// runs `work` on it and returns the result.
    ///
    /// Returns `None` if another process has locked the slot, or on an error or panic.
    fn with_orphan<T>(
        &mut self,
        place: &Location,
        instance: InstanceId,
        work: impl FnOnce(OpenOrphan) -> Result<Option<T>, AdoptError>,
    ) -> Option<T> {
        *self.scan = Scan::default();
        self.opened.push(instance);
        let slot = self.slot_dirs.adopt(place, instance)?;

        let options = self.options.get_or_init(|| {
            if self.settings.spool.sigbus_guard {
                signal_handlers::install_guard();
            }
            Options::new(self.settings.clone(), prepare::spool_options(&slot, self.settings))
        });

        let work = || work(OpenOrphan::begin(slot, options, self.clock, self.slot_dirs, false)?);
        // Unwind safety: the slot and all state derived from it are dropped by the panic.
        catch_unwind(AssertUnwindSafe(work)).ok()?.ok()?
    }

    // Not inlined, to keep the stack of an opening client small.
    #[inline(never)]
    fn recover_rings(&mut self) {
        let inventory = self.slot_dirs.inventory(self.scan);
        let mut with_arena = inventory.reclaimable_with_arena();
        sort::by_cached_key(&mut with_arena, |orphan| !inventory.has_other_key(orphan));
        let counters = self.counters;
        let mut owed =
            with_arena.len().saturating_sub(ORPHANED_ARENAS_MAX).min(RECOVERED_PER_START);

        for orphan in with_arena.into_iter().take(ATTEMPTS_MAX) {
            let has_other_key = inventory.has_other_key(orphan);
            let is_due = has_other_key || owed > 0;
            if !is_due && !self.is_short_of_space() && !self.seem_to_fill_quota() {
                return;
            }
            let recovered = self.with_orphan(&orphan.location, orphan.instance, |mut adopting| {
                while adopting.commit_next()? {}
                // A corrupt arena is left to a background thread, which can report the damage.
                if adopting.has_damaged_rings() {
                    return Ok(None);
                }

                let refused = adopting.refused();
                let unreported = adopting.unreported_refusals();
                let source = adopting.finish()?;
                if let Some(source) = source.filter(|_| has_other_key) {
                    release_if_drained(source);
                }

                counters.adopted_refused.add(refused);
                counters.adopted_unreported.add(unreported);
                Ok(Some(()))
            });
            owed = owed.saturating_sub(usize::from(recovered.is_some()));
        }
    }

    /// Returns whether the orphans would make a policy that never evicts refuse log calls. They may
    /// only seem to, because recovery removes the segments that were preallocated.
    fn seem_to_fill_quota(&self) -> bool {
        self.settings.spool.full != SpoolFull::DropOldest
            && self.slot_dirs.inventory(self.scan).orphan_bytes() > self.quota_bytes() / 4 * 3
    }

    fn quota_bytes(&self) -> u64 {
        prepare::nominal_quota_bytes(&self.slot_dirs.spool, self.settings)
    }

    fn is_short_of_space(&self) -> bool {
        FileSystem::of(&self.slot_dirs.ring).is_ok_and(|system| {
            let wanted_bytes = self.settings.ring.bytes_max.unwrap_or(0).saturating_mul(2);
            let ample_bytes = (system.total_bytes / 2).min(AMPLE_BYTES).max(wanted_bytes);
            system.total_bytes > 0 && system.free_bytes < ample_bytes
        })
    }

    /// Evicts the records of the oldest orphans while all of them together exceed the spool quota
    /// (`spool.bytes_max` or its default).
    ///
    /// `orphans` holds each orphan's ID and the bytes in its segments, oldest first. Those sizes
    /// are updated. `overhead_bytes` is added per orphan to account for its other files.
    // Not inlined, to keep the stack of an opening client small.
    #[inline(never)]
    fn evict(&mut self, orphans: &mut [(InstanceId, u64)], overhead_bytes: u64) {
        let orphan_bytes = orphans.iter().map(|(_, bytes)| bytes + overhead_bytes).sum();
        let usage = Usage { orphan_bytes, quota_bytes: self.quota_bytes(), ..Usage::default() };
        let decision =
            space::decide(&Inventory { usage, ..Inventory::default() }, Occasion::Opening);
        let Eviction::ShrinkOrphans { bytes: mut excess } = decision.eviction else { return };

        let tolerated = usage.quota_bytes * (WORKERS_QUOTAS_MAX - 1);
        let mut shrunk = 0;
        for (instance, bytes) in orphans.iter_mut().filter(|it| it.1 > 0).take(ATTEMPTS_MAX) {
            // The oldest orphans may be far smaller than the one that each process leaves.
            let has_done_its_share = shrunk >= EVICTED_PER_START && excess <= tolerated;
            if excess == 0 || has_done_its_share {
                break;
            }

            self.shrink(*instance, excess);
            let left = spool::occupied_bytes(&self.slot_dirs.location().spool_dir(*instance));
            let freed = bytes.saturating_sub(left);
            *bytes = left;
            excess = excess.saturating_sub(freed + if left == 0 { overhead_bytes } else { 0 });
            shrunk += usize::from(freed > 0);
        }
    }

    /// Evicts about `bytes` from one orphan.
    fn shrink(&mut self, instance: InstanceId, bytes: u64) {
        let Some((mut source, mut journal)) = self.open_indexed(instance) else { return };
        let losses = sender::evict_orphan(&mut source, bytes);
        for loss in &losses {
            journal.add(loss);
            let mut evicted = self.counters.evicted_at_open.lock();
            evicted.add(Scope::EarlierRun, loss.cause.into(), loss.count());
        }
        if !losses.is_empty() {
            // The spool has the count, and the newest ranges.
            let _less_detail = orphan::save_journal(&source.slot, &journal, self.settings);
        }
    }

    /// Opens an orphan without an arena, and returns it with all its unreported losses.
    fn open_indexed(&mut self, instance: InstanceId) -> Option<(SpoolHandle, Journal)> {
        self.with_orphan(&self.slot_dirs.location(), instance, |mut adopting| {
            // The inventory was outdated, or opening has restored an arena that was set aside.
            if adopting.has_rings() {
                return Ok(None);
            }

            let mut journal = adopting.take_journal();
            let Some(mut source) = adopting.finish()? else { return Ok(None) };
            while source.reader.index() {}
            let (found, _damages) = source.take_losses();
            journal.add_recovered(found, &source.lost_totals());
            Ok(Some((source, journal)))
        })
    }

    /// Merges the orphans in `empty`, which have no segments left and only exist to report their
    /// losses. The journal of the first takes over those of the others, and its slot their ends.
    /// The others are then removed.
    // Not inlined, to keep the stack of an opening client small.
    #[inline(never)]
    fn merge(&mut self, empty: Vec<InstanceId>) {
        if empty.len() < 2 {
            return;
        }

        let opened = empty.into_iter().take(ATTEMPTS_MAX).filter_map(|it| self.open_indexed(it));
        let mut drained = opened.filter(|(source, _)| source.reader.is_drained());
        let Some((mut survivor, mut journal)) = drained.next() else { return };
        let others = Vec::from_iter(drained.take(MERGED_PER_START));

        let mut ends = survivor.slot.ends().to_vec();
        for (source, other) in &others {
            journal.absorb(other);
            for end in source.slot.ends() {
                end.add_to(&mut ends);
            }
        }

        survivor.slot.set_ends(ends);
        if orphan::save_journal(&survivor.slot, &journal, self.settings).is_err() {
            return;
        }

        for (source, _) in others {
            // If the orphan cannot be removed, its losses are reported twice, which is harmless.
            let _kept = source.remove_drained();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::slots::assumed_inventory;

    #[test]
    fn orphans_are_left_to_a_running_process_until_they_pile_up() {
        let workers = "bytes=1,".repeat(WORKERS_MAX) + "running";
        // The slots, whether space is short, and whether to evict and to merge.
        for (slots, is_filling, evicts, merges) in [
            ("bytes=1", false, true, false),
            ("bytes=200, running", false, false, false),
            ("bytes=200, bytes=2, running", false, true, false),
            ("bytes=200, bytes=2 arena, bytes=2 elsewhere, running", false, false, false),
            ("bytes=1, running", true, true, true),
            (&workers, false, false, false),
            (&format!("bytes=1,{workers}"), false, true, true),
        ] {
            let plan = Plan::of(&assumed_inventory(slots), is_filling, 100);
            assert_eq!((plan.evicts, plan.merges), (evicts, merges), "{slots}");
        }
    }

    #[test]
    fn eviction_keeps_an_arena_that_its_inventory_did_not_show() {
        let dir = tempfile::tempdir().unwrap();
        let url = format!("receivers://127.0.0.1:1/t?name=shop&ring.dir={}", dir.path().display());
        let settings = Arc::new(crate::config::Config::from_url(&url).unwrap().settings().unwrap());
        let slot_dirs = SlotDirs::of(&settings);
        let slot = slot_dirs.create().unwrap();
        let instance = slot.instance();
        let arena = slot.arena_path();
        prepare::make_arena(&slot, &settings, &[], false, None).unwrap();
        let options = prepare::spool_options(&slot, &settings);
        spool::create(slot.spool_dir(), instance, &options).unwrap();
        drop(slot);
        let mut reclaimer = Reclaimer {
            slot_dirs: &slot_dirs,
            scan: &mut Scan::default(),
            settings: &settings,
            clock: &Clock::start(),
            counters: &BatchCounters::default(),
            options: OnceCell::new(),
            opened: Vec::new(),
        };
        reclaimer.shrink(instance, 1);
        assert!(arena.exists());
    }
}
