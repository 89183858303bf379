//! An open spool together with its slot, as the sender delivers and finally removes it.

use std::io;

use thiserror::Error;

use crate::primitives::loss::{Cause, DropReason, Loss};
use crate::primitives::lost_total::LostTotal;
use crate::stats;
use crate::storage::slots::Slot;
use crate::storage::spool;

/// An open spool to be delivered, with the slot that contains it.
pub(crate) struct SpoolHandle {
    pub reader: spool::Reader,
    /// The spool's writer, which is needed to remove the spool. `None` for the client's own spool
    /// while the batcher runs.
    pub writer: Option<spool::Writer>,
    /// The slot that contains the spool. An adopted slot is removed once its spool is drained.
    pub slot: Slot,
}

impl SpoolHandle {
    /// Takes the losses that the reader has found while indexing the spool. Also returns the number
    /// of corrupt ranges.
    pub(crate) fn take_losses(&mut self) -> (Vec<Loss>, u64) {
        let mut losses = Vec::from_iter(self.reader.take_adopted_losses());
        let mut damages = 0;
        while let Some(damage) = self.reader.take_damage() {
            let instance = self.slot.instance();
            losses.push(Loss { instance, records: damage.records, cause: Cause::Damaged });
            damages += 1;
        }

        losses.retain(|loss| !loss.records.is_empty());
        (losses, damages)
    }

    /// Returns how many records the spool counts as lost, for each cause. Records that may become
    /// readable again are not lost yet.
    pub(crate) fn lost_totals(&self) -> Vec<LostTotal> {
        let totals = self.reader.totals();
        let instance = self.slot.instance();
        let damaged = if self.reader.has_unreadable_records() { 0 } else { totals.damaged };

        let dropped = DropReason::ALL.map(|it| (Cause::Dropped(it), totals.dropped[it as usize]));
        let counts = dropped.into_iter().chain([(Cause::Damaged, damaged)]);
        let lost = |(cause, total)| LostTotal { instance, cause, total, end: totals.records };
        counts.map(lost).collect()
    }

    /// Returns how many records the owner of an adopted spool has counted as lost at its close.
    pub(crate) fn lost_at_close(&self) -> u64 {
        let text = self.slot.read_stats().unwrap_or_default();
        stats::json::lost_at_close(&text).unwrap_or(0)
    }

    /// Removes the spool and its slot if all of its records are delivered or counted as lost, and
    /// returns whether it did. Otherwise the files stay for the next process with the same `name`.
    pub(crate) fn remove_drained(self) -> Result<bool, RemoveError> {
        let SpoolHandle { mut reader, writer, mut slot } = self;
        if !reader.is_drained() && reader.has_missing_files() {
            slot.maintain();
            reader.handle_removed_files();
        }

        let Some(writer) = writer else {
            reader.persist();
            return Ok(false);
        };

        if reader.is_drained() {
            slot.note_resolved(reader.resolved_end())?;
        }
        if !spool::remove_drained(writer, reader)? {
            return Ok(false);
        }

        slot.remove()?;
        Ok(true)
    }
}

/// The reason why a drained slot could not be removed. The slot is adopted and removed later.
#[derive(Debug, Error)]
pub(crate) enum RemoveError {
    #[error(transparent)]
    Spool(#[from] spool::SpoolError),
    #[error("cannot remove the slot: {0}")]
    Slot(#[from] io::Error),
}
