//! Frees the space of orphans while a client opens, if they pile up or space is short.
//!
//! It commits their ring records to their spools and removes their arenas, evicts records over the
//! quota, and merges orphans that have no records left. Normally the background threads recover
//! rings and evict. But in a crash loop, or with a fork per job, no process may live long enough,
//! and each leaves another arena. What fails here is retried and reported by the background
//! threads.

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::config::{Settings, SpoolFull};
use crate::coordination::mailbox::SpoolHandle;
use crate::pipeline::orphan::{AdoptError, OpenOrphan, Options};
use crate::pipeline::prepare;
use crate::primitives::clock::Clock;
use crate::primitives::ids::InstanceId;
use crate::slots::{LOSSES_FULL, SlotDirs};
use crate::sys::file::FileSystem;
use crate::sys::guard;
use crate::{sender, spool};

/// If more than this many orphans still have an arena, a client recovers some of their rings while
/// it opens. Otherwise its background threads do so later, which keeps an ordinary restart fast.
const ORPHANED_ARENAS_MAX: usize = 8;
/// The maximum number of orphans whose rings a client recovers while it opens, unless space is
/// short. In a crash loop each process leaves one more arena behind, so it must remove at least two
/// for their number to shrink.
const RECOVERED_PER_START: usize = 2;
/// The maximum number of orphans that a starting client opens in each of its three cleanup steps,
/// which bounds the startup delay. The steps recover rings, evict records over the quota, and
/// combine orphans that have nothing left but losses to report.
const ATTEMPTS_MAX: usize = 64;
/// The amount of free space that is ample on a file system of any size. A starting client frees
/// orphans' space if less than a certain fraction of the file system is free, and this caps that
/// threshold on large file systems.
const AMPLE_BYTES: u64 = 512 << 20;

/// A starting client evicts no orphaned records while the application has at most this many slots,
/// unless the file system is filling up.
///
/// That many slots may be the worker processes of one server, whose backlog is delivered after a
/// restart. More slots indicate short-lived processes that keep exiting without delivering.
const UNEVICTED_MAX: usize = 64;
/// The maximum number of orphans whose records a starting client evicts. It is small to bound the
/// startup delay. It must be above one for the orphans to shrink, since each process may leave a
/// new orphan behind.
const EVICTED_PER_START: usize = 4;
const MERGED_PER_START: usize = 2 * EVICTED_PER_START;
/// The approximate space that the small files of an orphan without an arena occupy.
const SLOT_OVERHEAD_BYTES: u64 = 16 << 10;

/// Frees space that the orphans in the directories `slot_dirs` occupy, if they have piled up or
/// space is short.
///
/// It commits their ring records and removes their arenas. Under `spool.full=drop_oldest`, it
/// evicts the oldest records that exceed the quota. It also merges orphans that have no records
/// left.
#[inline(never)]
pub(super) fn run(slot_dirs: &SlotDirs, settings: &Arc<Settings>, clock: &Clock) {
    let reclaimer = Reclaimer { slot_dirs, settings, clock, options: OnceCell::new() };
    reclaimer.recover_rings();
    let is_filling = FileSystem::of(&slot_dirs.spool).is_ok_and(|system| {
        system.total_bytes > 0 && system.free_bytes < (system.total_bytes / 4).min(AMPLE_BYTES)
    });
    let mut orphans = slot_dirs.orphans_without_arena(if is_filling { 1 } else { UNEVICTED_MAX });
    if settings.spool.full == SpoolFull::DropOldest && !orphans.is_empty() {
        reclaimer.evict(&mut orphans, if is_filling { SLOT_OVERHEAD_BYTES } else { 0 });
    }
    reclaimer.merge(orphans.iter().filter(|(_, bytes)| *bytes == 0).map(|it| it.0).collect());
}

struct Reclaimer<'a> {
    slot_dirs: &'a SlotDirs,
    settings: &'a Arc<Settings>,
    clock: &'a Clock,
    options: OnceCell<Options>,
}

impl Reclaimer<'_> {
    /// Locks and opens the orphaned slot that has the ID `instance` and lies under `place`. Then
    /// runs `work` on it and returns the result.
    ///
    /// Returns `None` if another process has locked the slot, or on an error or panic.
    fn with_orphan<T>(
        &self,
        place: &SlotDirs,
        instance: InstanceId,
        work: impl FnOnce(OpenOrphan) -> Result<Option<T>, AdoptError>,
    ) -> Option<T> {
        let slot = place.adopt(instance)?;
        let options = self.options.get_or_init(|| {
            self.settings.spool.sigbus_guard.then(guard::install);
            Options::new(self.settings.clone(), prepare::spool_options(&slot, self.settings))
        });
        let work = || work(OpenOrphan::begin(slot, options, self.clock, self.slot_dirs, false)?);
        // Unwind safety: the slot and all state derived from it are dropped by the panic.
        catch_unwind(AssertUnwindSafe(work)).ok()?.ok()?
    }

    #[inline(never)]
    fn recover_rings(&self) {
        let searched = self.slot_dirs.searched();
        let with_arena = searched.iter().flat_map(|slot_dirs| {
            slot_dirs.orphans_with_arena().into_iter().map(move |instance| (slot_dirs, instance))
        });
        let with_arena = Vec::from_iter(with_arena);
        let mut owed =
            with_arena.len().saturating_sub(ORPHANED_ARENAS_MAX).min(RECOVERED_PER_START);
        for (place, instance) in with_arena.into_iter().take(ATTEMPTS_MAX) {
            if owed == 0 && !self.is_short_of_space() {
                return;
            }
            let recovered = self.with_orphan(place, instance, |mut adopting| {
                while adopting.commit_next()? {}
                // A corrupt arena is left to a background thread, which can report the damage.
                if adopting.has_damaged_rings() {
                    return Ok(None);
                }
                adopting.finish().map(|_released| Some(()))
            });
            owed = owed.saturating_sub(usize::from(recovered.is_some()));
        }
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
    #[inline(never)]
    fn evict(&self, orphans: &mut [(InstanceId, u64)], overhead_bytes: u64) {
        let total: u64 = orphans.iter().map(|(_, bytes)| bytes + overhead_bytes).sum();
        let quota = prepare::nominal_quota_bytes(&self.slot_dirs.spool, self.settings);
        let (mut excess, mut evicted) = (total.saturating_sub(quota), 0);
        for (instance, bytes) in orphans.iter_mut().filter(|it| it.1 > 0).take(ATTEMPTS_MAX) {
            if excess == 0 || evicted == EVICTED_PER_START {
                return;
            }
            self.with_orphan(self.slot_dirs, *instance, |adopting| {
                let Some(mut source) = adopting.finish()? else { return Ok(None) };
                sender::evict_orphan(&mut source.reader);
                Ok(source.writer.as_mut().map(spool::Writer::discard_free).transpose()?)
            });
            let left = spool::occupied_bytes(&self.slot_dirs.spool_dir(*instance));
            let freed = std::mem::replace(bytes, left).saturating_sub(left);
            excess = excess.saturating_sub(freed + if left == 0 { overhead_bytes } else { 0 });
            evicted += usize::from(freed > 0);
        }
    }

    /// Merges the orphans in `empty`, which have no segments left and only exist to report their
    /// lost records. One of them takes over the losses of the others, which are then removed.
    ///
    /// Each would otherwise occupy a slot until its losses are reported, which may take a whole
    /// outage.
    #[inline(never)]
    fn merge(&self, empty: Vec<InstanceId>) {
        let counted = empty.into_iter().map(|it| (self.slot_dirs.inherited_loss_count(it), it));
        let mut counted = Vec::from_iter(counted.filter(|(count, _)| *count < LOSSES_FULL));
        if counted.len() < 2 {
            return;
        }
        counted.sort_by_key(|(count, _)| Reverse(*count));
        let mut sources = counted.into_iter().take(ATTEMPTS_MAX).filter_map(|(_, instance)| {
            self.with_orphan(self.slot_dirs, instance, |adopting| {
                let is_drained = |source: &mut SpoolHandle| {
                    while source.reader.index() {}
                    source.reader.is_drained()
                };
                Ok(adopting.finish()?.take_if(is_drained))
            })
        });
        let Some(keeper) = sources.next() else { return };
        let is_durable = self.settings.spool.sync != spool::Sync::None;
        for mut source in sources.take(MERGED_PER_START) {
            if self.slot_dirs.inherited_loss_count(keeper.slot.instance()) >= LOSSES_FULL
                || keeper.slot.inherit_losses(&source.take_losses().0, is_durable).is_err()
            {
                return;
            }
            // If the orphan cannot be removed, its losses are reported twice, and readers merge the
            // duplicates.
            let _kept = source.remove_drained();
        }
    }
}
