//! Gives up an orphan's records, for `logdrive drain --discard`.
//!
//! The records are first dropped like any others, so that whoever adopts the slot reports their
//! loss. If its own destination does not take that report, the next run's does.

use std::io;
use std::sync::Arc;

use crate::config::Settings;
use crate::pipeline::losses::Journal;
use crate::pipeline::recovery::orphan::{self, AdoptError, OpenOrphan, Options};
use crate::pipeline::shared::prepare;
use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::primitives::clock::Clock;
use crate::primitives::ids::InstanceId;
use crate::primitives::loss::{Cause, DropReason, Loss};
use crate::storage::slots::{self, FoundSlot, Location, SlotDirs};
use crate::storage::spool::Resolution;
use crate::sys::signal::signal_handlers;

/// What was dropped from an orphan.
#[derive(Default)]
pub struct Dropped {
    pub records: u64,
    /// The slots that have the loss to report: the orphan, and any that its rings have moved to.
    pub instances: Vec<InstanceId>,
}

/// Drops the records in the rings and the spool of `found`, and saves their loss in the slot. The
/// `settings` only serve to read it.
pub fn drop_records(found: &FoundSlot, settings: &Arc<Settings>) -> Result<Dropped, AdoptError> {
    signal_handlers::install_guard();
    let slot_dirs = dirs_of(found);
    let inventory = slot_dirs.scan();
    slots::make_slots_of_lost_rings(&inventory);
    slots::remove_unfinished(&inventory);

    let mut dropped = Dropped::default();
    let mut next = Some(found.instance);
    while let Some(instance) = next {
        let place = locate(&slot_dirs, instance)?;
        let slot = slot_dirs.adopt(&place, instance).ok_or_else(in_use)?;
        let options = Options::new(settings.clone(), prepare::spool_options(&slot, settings));
        let mut adopting = OpenOrphan::begin(slot, &options, &Clock::start(), &slot_dirs, false)?;
        if adopting.has_unreadable_rings() {
            return Err(unreadable());
        }

        next = adopting.rings_moved_to();
        while adopting.commit_next()? {}

        let mut journal = adopting.take_journal();
        if let Some(mut spool) = adopting.finish()? {
            dropped.records += drop_pending(&mut spool, &mut journal);
            orphan::save_journal(&spool.slot, &journal, settings)?;
            if !spool.reader.is_drained() {
                return Err(unreadable());
            }
        }
        dropped.instances.push(instance);
    }
    Ok(dropped)
}

/// Returns the number of records that were pending.
fn drop_pending(spool: &mut SpoolHandle, journal: &mut Journal) -> u64 {
    while spool.reader.index() {}
    let (found, _damages) = spool.take_losses();
    journal.add_recovered(found, &spool.lost_totals());

    let instance = spool.slot.instance();
    let all = 0..spool.reader.totals().records;
    let reason = DropReason::Discarded;
    let mut count = 0;
    for key in Vec::from_iter(spool.reader.queues().map(|(key, _)| key.clone())) {
        for records in spool.reader.resolve_records(&key, all.clone(), Resolution::Dropped(reason))
        {
            let loss = Loss { instance, records, cause: Cause::Dropped(reason) };
            count += loss.count();
            journal.add(&loss);
        }
    }
    count
}

/// Leaves the loss reports in the orphan `found` to the next run, whatever its destination.
pub fn leave_reports(found: &FoundSlot) -> io::Result<()> {
    let slot_dirs = dirs_of(found);
    let place = locate(&slot_dirs, found.instance)?;
    slot_dirs.adopt(&place, found.instance).ok_or_else(in_use)?.note_discarded()
}

/// Removes the orphan `found`, whatever it holds.
pub fn remove(found: &FoundSlot) -> io::Result<()> {
    let slot_dirs = dirs_of(found);
    let place = locate(&slot_dirs, found.instance)?;
    if slot_dirs.remove_with_content(&place, found.instance)? { Ok(()) } else { Err(in_use()) }
}

fn dirs_of(found: &FoundSlot) -> SlotDirs {
    SlotDirs::new(Some(found.ring_root()), Some(found.spool_root()), &found.name)
}

fn locate(slot_dirs: &SlotDirs, instance: InstanceId) -> io::Result<Location> {
    let mut places = slot_dirs.locations().into_iter();
    places.find(|place| place.spool_dir(instance).is_dir()).ok_or(io::ErrorKind::NotFound.into())
}

fn in_use() -> io::Error {
    io::Error::other("another process is using it, or its files are not writable")
}

fn unreadable() -> AdoptError {
    io::Error::other("some records cannot be read").into()
}
