//! Finds out the end of an orphan's instance, and notes it in the slot.
//!
//! Only the rings show that the spool has every accepted record. The note is therefore saved before
//! they are removed, and a slot that has neither has an unknown end. The exception is a sidecar
//! without listeners: what its spool lacks is still in its files or the journal.

use crate::batch::origin::Origin;
use crate::config::writer_settings;
use crate::outputs::transport::host;
use crate::pipeline::batcher::refusals;
use crate::primitives::clock::{Calibration, Clock};
use crate::primitives::end::{End, EndKind};
use crate::ring::{Arena, Input};
use crate::storage::slots::Slot;

/// How long a line may have waited for its continuation before a killed `logdrive run` lost it.
const BEFORE_KILL_MS: i64 = 1_000;
/// How long after its last heartbeat the kill may have come. Heartbeats are at most a second apart,
/// but a container can stall for much longer at its memory limit.
const UNTIL_KILL_MS_MAX: i64 = 30_000;

/// Returns the end of an orphan that has no readable arena.
pub(super) fn without_rings(slot: &Slot, has_whole_spool: bool) -> Option<End> {
    // A relay stores no settings, and its instance has no records of its own.
    let is_of_client = slot.writer_settings().is_some() || slot.is_erased();
    let mut end = End::new(slot.instance(), EndKind::Cut, &origin(slot));

    // An earlier recovery may have seen damage that no longer shows.
    let was_cut = slot.ends().iter().any(|it| it.instance == end.instance && it.kind == end.kind);
    if slot.rereads_input() && has_whole_spool && !slot.is_erased() && !was_cut {
        end.kind = EndKind::Exact;
        end.first_ms = created_ms(slot);
    }
    is_of_client.then_some(End { records: slot.pending().end, ..end })
}

/// Returns the end of an orphan, provided that the records in `arena` go to its own spool.
pub(super) fn of_rings(slot: &Slot, arena: &Arena, destination: usize) -> End {
    let info = &arena.destination_infos()[destination];
    let origin = if info.origin.is_empty() { origin(slot) } else { info.origin.clone() };
    let mut end = End::new(slot.instance(), EndKind::Exact, &origin);

    // The counts in an arena that was moved here belong to another instance.
    if info.instance != slot.instance() {
        return end;
    }

    end.first_ms = created_ms(slot);
    refusals::add_to_end(arena, destination, &mut end);
    if arena.is_copy() {
        // The process that owns the original may have kept running.
        end.kind = EndKind::Cut;
    } else {
        end.records = arena.progress(destination).next_record();
    }
    if arena.is_of_another_boot() {
        // Nothing shows whether the last pages have reached the disk.
        end.kind = EndKind::Cut;
    }
    if slot.reads_pipes() && arena.unfinished().input() == Input::Unknown {
        // Lines may have been on their way to the rings, and no pause says so.
        end.kind = EndKind::Cut;
    }
    end
}

/// Returns the pause that covers the lines that were on their way to the rings, if `arena` is that
/// of a killed `logdrive run`. `end` is the end of that run.
pub(super) fn pause_for_kill(
    end: &End,
    arena: &Arena,
    calibration: &Calibration,
    clock: &Clock,
) -> Option<End> {
    if arena.unfinished().input() != Input::Open {
        return None;
    }

    let ticks = arena.recorder().heartbeat().max(calibration.ticks);
    let alive_ms = millis(calibration.wall_nanos_of(ticks));
    let behind_ms = arena.unfinished().busy_since().map_or(alive_ms, millis);

    let from_ms = (behind_ms.min(alive_ms) - BEFORE_KILL_MS).max(0);
    let until_ms = clock.wall_ms().clamp(alive_ms, alive_ms + UNTIL_KILL_MS_MAX);
    Some(end.pause_for_kill(from_ms, until_ms))
}

/// Saves `end` and its `pause` in `slot`, whose spool has the numbers below `next_record`.
pub(super) fn note(
    slot: &mut Slot,
    mut end: End,
    pause: Option<End>,
    next_record: u64,
    has_damaged_rings: bool,
) {
    end.records = end.records.max(next_record);
    if has_damaged_rings {
        end.kind = EndKind::Damaged;
    }

    let mut ends = slot.ends().to_vec();
    // The pause is told first, because the end alone would make the run look complete.
    if let Some(pause) = pause {
        pause.add_to(&mut ends);
    }
    end.add_to(&mut ends);
    if ends != slot.ends() {
        slot.set_ends(ends);
        // If this process dies too, the end is then unknown.
        let _only_in_memory = slot.save_notes();
    }
}

fn created_ms(slot: &Slot) -> Option<i64> {
    slot.created_nanos().map(millis)
}

fn millis(nanos: u64) -> i64 {
    (nanos / 1_000_000).cast_signed()
}

fn origin(slot: &Slot) -> String {
    let program = slot.writer_settings().and_then(writer_settings::program);
    let name = program.unwrap_or_else(|| slot.client_name());
    Origin::encode(&name, &host::own_name().unwrap_or_default())
}
