//! Keeps a sparse arena's share of its tmpfs current, as other processes and files come and go.

use std::path::Path;

use crate::pipeline::shared::prepare::TmpfsBudget;
use crate::ring::Arena;
use crate::ring::arena::budget::Measurement;
use crate::storage::slots;
use crate::sys::fs::file::FileSystem;

/// A smaller change of the free space is not worth a listing of all slots.
const CHANGE_BYTES_MIN: u64 = 1 << 20;
/// Nor is one below the remaining budget divided by this.
const CHANGE_DIVISOR: u64 = 16;

/// Sets how far the `arena` in the slot directory `dir` may grow. Returns whether it should give
/// its idle memory to other processes.
pub(in crate::pipeline) fn update(arena: &Arena, dir: &Path) -> bool {
    let allocator = arena.allocator();
    let system = FileSystem::of(dir).ok().filter(|system| system.total_bytes > 0);
    let Some(system) = system else {
        allocator.allow_growth(true);
        return false;
    };

    let is_short = TmpfsBudget::in_place(&system, None, &[]).is_short();
    let is_large = allocator.holds_more_than_is_left();
    if let Some(budget) = allocator.budget()
        && !(is_short || is_large || is_outdated(budget.measurement(), &system))
    {
        allocator.limit_growth(budget.room_at(system.free_bytes));
        return false;
    }

    let Some(tmpfs) = TmpfsBudget::of(dir) else { return false };
    allocator.set_budget(tmpfs.ring_budget(dir, arena));
    if !tmpfs.has_room() {
        allocator.allow_growth(false);
    }
    tmpfs.is_contended()
}

/// Explains why the arena in the slot directory `dir` is small, if other processes are the cause.
pub(super) fn describe_neighbours(dir: &Path) -> Option<String> {
    let own_bytes = slots::grown_arena_bytes(dir)?;
    let (taken_bytes, budget_bytes) = TmpfsBudget::of(dir)?.ring_usage();
    let others_bytes = taken_bytes.saturating_sub(own_bytes);

    (others_bytes > budget_bytes / 4).then(|| {
        format!(
            "the rings of other processes hold {} MiB of shared memory, and a killed process keeps \
             its rings until its next run or `logdrive drain`",
            others_bytes >> 20
        )
    })
}

fn is_outdated(before: Measurement, system: &FileSystem) -> bool {
    let room_bytes = before.free_bytes.saturating_sub(before.free_bytes_min);
    let change_bytes = before.free_bytes.abs_diff(system.free_bytes);
    before.is_provisional || change_bytes > CHANGE_BYTES_MIN.max(room_bytes / CHANGE_DIVISOR)
}
