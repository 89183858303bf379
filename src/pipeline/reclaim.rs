//! Seals and evicts orphans while a client opens, if they pile up or space is short.
//!
//! Normally the background threads do that. But in a crash loop, or with a fork per job, no process
//! may live long enough, and each leaves another arena.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::common::clock::Clock;
use crate::config::{Settings, SpoolFull};
use crate::pipeline::adopt::{AdoptError, Adopting, Options};
use crate::pipeline::prepare;
use crate::slots::{Roots, Slot};
use crate::sys::file::FileSystem;
use crate::sys::guard;
use crate::{sender, spool};

/// So many arenas are left to the background threads, which keeps an ordinary restart fast.
const UNSEALED_MAX: usize = 8;
/// More than the one arena that this process may leave, so that a pile shrinks.
const SEALED_PER_START: usize = 2;
/// Bounds the delay of the caller.
const ATTEMPTS_MAX: usize = 64;
/// A file system is short of space if less than half of it, and less than this, is free.
const AMPLE_BYTES: u64 = 512 << 20;

/// Up to this many orphans may be the workers of one run, whose backlog a restart delivers. More
/// show that short processes come and go without delivering.
const UNEVICTED_MAX: usize = 64;
/// Bounds the delay of the caller, and still lets a pile shrink.
const EVICTED_PER_START: usize = 4;

/// Evicts the oldest sealed orphans that exceed the quota, if the policy allows that and they are
/// many or fill their file system.
pub(super) fn evict_orphans(roots: &Roots, settings: &Arc<Settings>, clock: &Clock) {
    if settings.spool.full != SpoolFull::DropOldest {
        return;
    }
    let is_filling = FileSystem::of(&roots.spool).is_ok_and(|system| {
        system.total_bytes > 0 && system.free_bytes < (system.total_bytes / 4).min(AMPLE_BYTES)
    });
    let mut orphans = roots.sealed_orphans(if is_filling { 1 } else { UNEVICTED_MAX });
    orphans.retain(|(_, bytes)| *bytes > 0);
    if orphans.is_empty() {
        return;
    }
    let bytes: u64 = orphans.iter().map(|(_, bytes)| bytes).sum();
    let mut excess = bytes.saturating_sub(prepare::nominal_quota_bytes(&roots.spool, settings));
    let mut evicted = 0;
    for (instance, bytes) in orphans.into_iter().take(ATTEMPTS_MAX) {
        if excess == 0 || evicted == EVICTED_PER_START {
            return;
        }
        let Some(slot) = roots.adopt(instance) else { continue };
        settings.spool.sigbus_guard.then(guard::install);
        let options = Options::new(settings.clone(), prepare::spool_options(&slot, settings));
        // Unwind safety: as in `seal_orphans`.
        let _retried_later = catch_unwind(AssertUnwindSafe(|| evict(slot, &options, clock, roots)));
        let freed = bytes.saturating_sub(spool::occupied_bytes(&roots.spool_dir(instance)));
        excess = excess.saturating_sub(freed);
        evicted += usize::from(freed > 0);
    }
}

fn evict(slot: Slot, options: &Options, clock: &Clock, roots: &Roots) -> Result<(), AdoptError> {
    let instance = slot.instance();
    if let Some(mut source) = Adopting::begin(slot, options, clock, roots, false)?.finish()? {
        sender::evict_orphan(&mut source.reader, instance);
    }
    Ok(())
}

/// Seals arenas below `roots`. What fails here is retried and reported by the background threads.
pub(super) fn seal_orphans(roots: &Roots, settings: &Arc<Settings>, clock: &Clock) {
    let searched = roots.searched();
    let unsealed = searched.iter().flat_map(|roots| {
        roots.unsealed_orphans().into_iter().map(move |instance| (roots, instance))
    });
    let unsealed = Vec::from_iter(unsealed);
    let mut owed = unsealed.len().saturating_sub(UNSEALED_MAX).min(SEALED_PER_START);
    let mut options = None;
    for (place, instance) in unsealed.into_iter().take(ATTEMPTS_MAX) {
        if owed == 0 && !is_short_of_space(roots, settings) {
            return;
        }
        let Some(slot) = place.adopt(instance) else { continue };
        let options = options.get_or_insert_with(|| {
            settings.spool.sigbus_guard.then(guard::install);
            Options::new(settings.clone(), prepare::spool_options(&slot, settings))
        });
        // Unwind safety: the slot and all that was made of it are dropped with the panic.
        let sealed = catch_unwind(AssertUnwindSafe(|| seal(slot, options, clock, roots)));
        owed = owed.saturating_sub(usize::from(matches!(sealed, Ok(Ok(true)))));
    }
}

/// Returns false if the arena stays, so that a background thread counts its damage.
fn seal(slot: Slot, options: &Options, clock: &Clock, roots: &Roots) -> Result<bool, AdoptError> {
    let mut adopting = Adopting::begin(slot, options, clock, roots, false)?;
    while adopting.commit_next()? {}
    if adopting.has_damaged_rings() {
        return Ok(false);
    }
    adopting.finish().map(|_released| true)
}

fn is_short_of_space(roots: &Roots, settings: &Settings) -> bool {
    FileSystem::of(&roots.ring).is_ok_and(|system| {
        let wanted_bytes = settings.ring.bytes_max.unwrap_or(0).saturating_mul(2);
        let ample_bytes = (system.total_bytes / 2).min(AMPLE_BYTES).max(wanted_bytes);
        system.total_bytes > 0 && system.free_bytes < ample_bytes
    })
}
