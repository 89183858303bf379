//! Recovers one orphan: opens its spool and commits the records that remain in its rings.
//!
//! The records go into the orphan's own spool, under its instance ID and record numbers, unless
//! that is unsafe (see [`OpenOrphan`]). Each commit stores the ring positions that it consumed, so
//! if recovery itself crashes, the next process resumes after them without loss or duplicates.
//! Unreadable data is kept and reported, never deleted.

mod end;
mod time_anchor;

use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use thiserror::Error;

use crate::config::{Settings, writer_settings};
use crate::pipeline::batcher::refusals;
use crate::pipeline::encode::{EncodeError, Encoder, RAW_BATCH_BYTES_MAX, Ticket};
use crate::pipeline::losses;
use crate::pipeline::losses::Journal;
use crate::pipeline::recovery::crash_report::Crash;
use crate::pipeline::recovery::orphan::time_anchor::Unread;
use crate::pipeline::shared::prepare;
use crate::pipeline::shared::spool_handle::SpoolHandle;
use crate::primitives::clock::{Calibration, Clock};
use crate::primitives::end::{End, EndKind};
use crate::primitives::ids::{InstanceId, SourcePosition};
use crate::ring;
use crate::ring::consumer::Limits;
use crate::ring::{Arena, Consumer, DestinationInfo, Refusal, Slice};
use crate::storage::slots::{Slot, SlotDirs, SlotError};
use crate::storage::spool::SpoolError;
use crate::storage::{slots, spool};
use crate::sys::faults::{Point, crash_point};
use crate::sys::memory::mapping::Mapping;

/// The maximum number of ring records per commit, which keeps each step of an adoption short.
pub(super) const SLICE_RECORDS_MAX: u32 = 1 << 14;
/// The cap on the record count that is read from an orphan's arena. The arena may be corrupt, and a
/// larger value could overflow.
pub(super) const COUNT_MAX: u64 = 1 << 62;

/// The reason why an orphan could not be adopted. Its files are kept.
#[derive(Debug, Error)]
pub enum AdoptError {
    /// The spool could not be opened.
    #[error("the spool cannot be recovered: {0}")]
    Spool(#[from] SpoolError),
    /// The records from the rings could not be committed.
    #[error("cannot spool the recovered ring records: {0}")]
    Commit(#[from] spool::CommitError),
    /// The records from the rings could not be encoded.
    #[error("cannot encode the recovered ring records: {0}")]
    Encode(#[from] EncodeError),
    /// The configured compression level is out of range for the codec.
    #[error(transparent)]
    Level(#[from] crate::batch::LevelError),
    /// A new slot for the rings could not be created.
    #[error(transparent)]
    Slot(#[from] SlotError),
    /// An operation on one of the slot's files failed.
    #[error("cannot access a file of the orphaned spool: {0}")]
    Io(#[from] io::Error),
}

/// The options with which orphans are opened.
#[derive(Clone)]
pub(crate) struct Options {
    settings: Arc<Settings>,
    spool: spool::Options,
    ring: ring::Options,
}

impl Options {
    /// Derives the options for orphans from the settings and spool options of the adopting process.
    pub(crate) fn new(settings: Arc<Settings>, spool: spool::Options) -> Self {
        let ring = prepare::ring_options(&settings, prepare::ARENA_BYTES_MAX);
        // There is no quota, since the records are already accepted. There is no memory fallback,
        // since the arena is deleted after the commit.
        let headroom = spool::Headroom::default();
        let spool = spool::Options {
            bytes_max: u64::MAX,
            memory_bytes_max: 0,
            headroom,
            is_trimmed: true,
            ..spool
        };
        Self { settings, spool, ring }
    }
}

/// An orphan that is being recovered. The records in its rings are committed to its spool in small
/// steps.
///
/// The arena is moved to a new slot with an empty spool if its records cannot be appended to the
/// old spool. That is the case if damage hides which record numbers were used, if the spool cannot
/// be written, or if the arena file is a copy whose original may still be in use. The new slot has
/// a new instance ID and is adopted like any other orphan, so a crash at any point is still safe.
pub(crate) struct OpenOrphan {
    slot: Slot,
    /// The spool's writer and reader. `None` if the owner died before creating the spool, or if its
    /// files were deleted.
    spool: Option<(spool::Writer, spool::Reader)>,
    /// The orphan's rings. `None` if the slot has no readable arena, or if the arena has moved to a
    /// new slot. They are boxed, because an opening client moves them on the application's stack.
    rings: Option<Box<OrphanRings>>,
    rings_moved_to: Option<InstanceId>,
    /// The unreported losses that are saved in the slot, and those that its arena shows.
    journal: Journal,
    /// The end of its instance, without the records that are still in its rings.
    end: Option<End>,
}

impl OpenOrphan {
    /// Opens the spool and the rings of the orphan `slot`.
    ///
    /// The ring records normally go to the orphan's own spool. If that could reuse record numbers,
    /// for example because the end of the spool is corrupt, the arena is instead moved to a new
    /// slot under `slot_dirs`. `moves_rings` forces that move, for a retry after a failure.
    pub(crate) fn begin(
        slot: Slot,
        options: &Options,
        clock: &Clock,
        slot_dirs: &SlotDirs,
        moves_rings: bool,
    ) -> Result<Self, AdoptError> {
        let OpenedSpool { mut spool, mut positions, next } = open_spool(&slot, &options.spool)?;
        crash_point(Point::SlotAdopted);

        let mut journal = losses::file::load(&slot)?;
        let Some(mut rings) = OrphanRings::open(&slot, &mut positions, options, clock)? else {
            // Without rings, only the owner's notes show a missing last segment or an erased spool.
            let pending = slot.pending();
            if let Some((_, reader)) = &mut spool {
                let before = pending.start;
                reader.set_resolved_watermark(spool::ResolvedWatermark { before, doubtful: 0..0 });
                let records = pending.end.max(slot.noted_records().unwrap_or(0));
                for loss in reader.expect_records_through(records.min(COUNT_MAX)) {
                    journal.add(&loss);
                }
            }

            let has_begun = next.is_some()
                || spool.as_ref().is_some_and(|(writer, _)| writer.next_record() > 0);
            let end =
                end::without_rings(&slot, next.is_some()).filter(|_| has_begun || slot.is_erased());
            return Ok(Self { slot, spool, rings: None, rings_moved_to: None, journal, end });
        };

        // If the arena shows that a record number was assigned but the spool lacks that record, it
        // was only in memory. It is lost unless it was already resolved. A copied arena proves no
        // loss, since the original's spool may have the record.
        if let Some((_, reader)) = &mut spool {
            reader.set_resolved_watermark(rings.resolved_watermark.clone());
            if !rings.is_copy {
                for loss in reader.expect_records_through(rings.numbered.min(COUNT_MAX)) {
                    journal.add(&loss);
                }
            }
        }

        journal.absorb(&rings.refusals);
        if journal.has_unreported() {
            // The arena is about to go, and this process may die before it reports the losses. A
            // failure must not hold up the recovery of the remaining records.
            let _only_in_memory = save_journal(&slot, &journal, &options.settings);
        }

        // If the arena is a copy, the process that owns the original may have kept running and used
        // the following record numbers. A power failure can hide used numbers too.
        let may_stay = !rings.is_copy && !rings.may_be_stale && !moves_rings;
        match next {
            Some(next) if may_stay && next.record >= rings.numbered => {
                rings.next_group = next.group;
                rings.next_record = next.record;
            }
            // No records are left to number, so no new slot is needed.
            Some(_) | None if rings.is_empty() => {}
            Some(_) | None => {
                // The new spool has no ring positions, so they must be stored in the arena itself.
                rings.consumer.release_read();
                let rings_moved_to = Some(move_rings(&slot, slot_dirs, &options.spool)?);
                let end = Some(End { kind: EndKind::Cut, ..rings.end });
                return Ok(Self { slot, spool, rings: None, rings_moved_to, journal, end });
            }
        }

        let end = Some(rings.end.clone());
        Ok(Self { slot, spool, rings: Some(rings), rings_moved_to: None, journal, end })
    }

    /// Returns the ID of the new slot if opening this orphan moved its arena there. The caller must
    /// adopt that slot too, or the records in the rings stay undelivered.
    pub(crate) fn rings_moved_to(&self) -> Option<InstanceId> {
        self.rings_moved_to
    }

    /// Moves a limited number of records from the orphan's rings to its spool. Returns false if
    /// there was nothing left to commit.
    pub(crate) fn commit_next(&mut self) -> Result<bool, AdoptError> {
        match (&mut self.rings, &mut self.spool) {
            (Some(rings), Some((writer, _))) => rings.commit_next(writer),
            (_, None) | (None, _) => Ok(false),
        }
    }

    /// Returns whether the slot has an arena, whose records [`OpenOrphan::finish`] would not keep
    /// unless they are committed first.
    pub(crate) fn has_rings(&self) -> bool {
        self.rings.is_some()
    }

    /// Returns how many log calls the dead process refused, or 0 if there is no arena.
    pub(crate) fn refused(&self) -> u64 {
        self.rings.as_ref().map_or(0, |rings| rings.refused)
    }

    /// Returns how many of the dead process's refused log calls were never reported.
    pub(crate) fn unreported_refusals(&self) -> u64 {
        self.rings.as_ref().map_or(0, |rings| rings.unreported.min(rings.refused))
    }

    /// Takes the unreported losses, apart from those that the spool's reader finds.
    pub(crate) fn take_journal(&mut self) -> Journal {
        std::mem::take(&mut self.journal)
    }

    /// Returns whether the arena is corrupt or has an unknown version. Such an arena and its slot
    /// are not deleted after recovery, since another version of logdrive may be able to read it.
    pub(crate) fn has_unreadable_rings(&self) -> bool {
        self.slot.has_unreadable_arena()
    }

    /// Returns whether corrupt data was skipped in the rings.
    pub(crate) fn has_damaged_rings(&self) -> bool {
        self.rings.as_ref().is_some_and(|rings| rings.is_damaged)
    }

    /// Removes the arena once all its records are committed. Returns the spool to deliver, if any.
    pub(crate) fn finish(self) -> Result<Option<SpoolHandle>, AdoptError> {
        let has_damaged_rings = self.has_damaged_rings();
        let pause = self.rings.as_ref().and_then(|rings| rings.pause.clone());
        let Self { mut slot, spool, end, .. } = self;

        if let Some((end, (writer, _))) = end.zip(spool.as_ref()) {
            end::note(&mut slot, end, pause, writer.next_record(), has_damaged_rings);
        }
        if has_damaged_rings {
            slot.keep_damaged_arena()?;
        }

        let Some((mut writer, reader)) = spool else {
            slot.remove()?;
            return Ok(None);
        };

        writer.sync_rest()?;
        writer.close();
        crash_point(Point::AdoptedCommitted);

        if !slot.has_unreadable_arena() {
            slot.close_rings();
        }
        slot.remove_arena()?;
        crash_point(Point::ArenaRemoved);
        Ok(Some(SpoolHandle { reader, writer: Some(writer), slot }))
    }
}

/// Saves `journal` in the orphan `slot`.
pub(in crate::pipeline) fn save_journal(
    slot: &Slot,
    journal: &Journal,
    settings: &Settings,
) -> io::Result<()> {
    let is_durable = settings.spool.sync != spool::Sync::None;
    slot.save_loss_journal(&losses::file::encode(journal, slot.instance()), is_durable)
}

/// Saves how far dead sidecars had read their inputs, such as offsets in followed files. The
/// positions are copied from each orphaned spool to a separate file that outlives the spool.
///
/// A sidecar must call this before it resumes reading. A spool is updated with every commit, so it
/// can be ahead of the last checkpoint that the dead sidecar wrote.
pub(crate) fn keep_positions(slot_dirs: &SlotDirs, options: &Options) {
    for slot in slot_dirs.adopt_orphans() {
        // Opening the spool saves its positions. An error is reported later, when the slot is
        // adopted.
        let _kept = open_spool(&slot, &options.spool);
    }
}

/// Where a spool's numbering continues.
#[derive(Clone, Copy)]
struct Next {
    group: u64,
    record: u64,
}

/// What recovery finds in an orphan's spool.
#[derive(Default)]
struct OpenedSpool {
    /// `None` if the slot has no spool.
    spool: Option<(spool::Writer, spool::Reader)>,
    /// How far each ring or other source was committed.
    positions: Vec<SourcePosition>,
    /// `None` if the spool is missing or its end is corrupt.
    next: Option<Next>,
}

fn open_spool(slot: &Slot, options: &spool::Options) -> Result<OpenedSpool, AdoptError> {
    match spool::recover(slot.spool_dir(), options) {
        Ok(found) => {
            slots::keep_positions(slot, &found.positions)?;

            let next = Next { group: found.next_group, record: found.next_record };
            Ok(OpenedSpool {
                spool: Some((found.writer, found.reader)),
                positions: found.positions,
                next: (!found.report.tail_unknown).then_some(next),
            })
        }
        Err(SpoolError::NotASpool { .. }) => Ok(OpenedSpool::default()),
        Err(error) => Err(error.into()),
    }
}

/// Moves the arena of `from` to a new slot with an empty spool, and returns the new slot's ID.
///
/// The move is a rename, so exactly one of the slots has the arena at any time.
fn move_rings(
    from: &Slot,
    slot_dirs: &SlotDirs,
    options: &spool::Options,
) -> Result<InstanceId, AdoptError> {
    let fresh = slot_dirs.create_beside_rings_of(from)?;
    let instance = fresh.instance();
    match move_arena(from, &fresh, options) {
        Ok(()) => Ok(instance),
        Err(error) => {
            fresh.discard();
            Err(error)
        }
    }
}

fn move_arena(from: &Slot, fresh: &Slot, options: &spool::Options) -> Result<(), AdoptError> {
    let (mut writer, reader) = spool::create(fresh.spool_dir(), fresh.instance(), options)?;

    // Space is reserved first, so that the arena only moves to a spool that can be written.
    let moved =
        writer.reserve().map_err(AdoptError::from).and_then(|()| Ok(from.move_arena(fresh)?));
    if moved.is_err() {
        // If this fails, the next adoption removes the empty spool.
        let _empty = spool::remove_drained(writer, reader);
    }
    moved
}

/// Opens the arena of `slot`, and returns it with the index of the slot's destination among the
/// arena's destinations. Returns `None` if there is no usable arena.
///
/// An arena that is corrupt or of an unknown version is renamed and kept, since another version of
/// logdrive may be able to read it. `positions` says how far each ring was already committed, and
/// is saved next to such an arena.
fn open_arena(
    slot: &Slot,
    positions: &[SourcePosition],
    options: &ring::Options,
) -> Result<Option<(Arc<Arena>, usize)>, AdoptError> {
    let path = slot.arena_path();
    // An I/O error must not be mistaken for a missing arena.
    if !path.try_exists()? {
        return Ok(None);
    }
    if is_blank(&path)? {
        // The owner died while creating the arena, so it has no records.
        slot.remove_arena()?;
        return Ok(None);
    }

    // A failed mapping may be temporary, so it is an error and adoption is retried later.
    let opened = Arena::open(Mapping::open(&path)?, options).ok().and_then(|arena| {
        // An arena that has moved to another slot still has the destination's name, but its
        // instance ID differs from the slot's.
        let is_own = |destination_info: &DestinationInfo| {
            destination_info.instance == slot.instance()
                || slot.application_dir().ends_with(&destination_info.name)
        };
        let index =
            if arena.is_shared() { arena.destination_infos().iter().position(is_own)? } else { 0 };
        Some((Arc::new(arena), index))
    });

    if opened.is_none() {
        slot.set_arena_aside(positions)?;
    }
    Ok(opened)
}

/// Returns whether the file is empty or contains only zeros.
fn is_blank(path: &Path) -> io::Result<bool> {
    let mut file = fs::File::open(path)?;
    let mut piece = vec![0; 64 << 10];
    loop {
        match file.read(&mut piece)? {
            0 => return Ok(true),
            count if piece[..count].iter().any(|byte| *byte != 0) => return Ok(false),
            _zeros => {}
        }
    }
}

/// Returns the settings with which a slot's owner would have encoded its records, given the `line`
/// that it has stored. What `own` redacts is redacted too.
// Not inlined, so that its copies of the settings are not on the stack while an encoder is created.
#[inline(never)]
pub(super) fn settings_of_writer(
    line: Option<&str>,
    destination_info: &DestinationInfo,
    own: &Settings,
) -> Arc<Settings> {
    let mut settings = writer_settings::apply(line.unwrap_or(writer_settings::UNSTATED), own);
    if let Some(theirs) = &destination_info.redact {
        let ours = own.batch.redact.as_deref().unwrap_or_default();
        settings.batch.redact = Some(format!("{theirs},{ours}"));
    }
    settings.batch.add_detectors(destination_info.detectors);
    Arc::new(settings)
}

/// Returns the topic of each stream, for the destination with this index.
pub(super) fn topics(arena: &Arena, destination: usize) -> Vec<String> {
    let mut topics = arena.streams();
    if let Some(first) = topics.first_mut()
        && arena.is_shared()
    {
        first.clone_from(&arena.destination_infos()[destination].topic);
    }
    topics
}

struct OrphanRings {
    instance: InstanceId,
    consumer: Consumer,
    encoder: Box<Encoder>,
    calibration: Calibration,
    topics: Vec<String>,
    next_group: u64,
    next_record: u64,
    /// Whether corrupt data was skipped.
    is_damaged: bool,
    /// The number of refused log calls that the arena has counted.
    refused: u64,
    /// The totals of the refusals that the dead process had not recorded.
    refusals: Journal,
    /// The number of those refusals.
    unreported: u64,
    crash: Option<Crash>,
    /// What the arena says about the end of the instance.
    end: End,
    /// The time around the kill of a `logdrive run`, whose last lines may be lost.
    pause: Option<End>,
    /// The next record number of the dead process, according to the arena. All lower numbers were
    /// given to committed records and must not be reused.
    numbered: u64,
    /// The record number up to which the dead process had delivered its records or counted them as
    /// lost, according to the arena. If the spool lacks such records, they are not a new loss.
    resolved_watermark: spool::ResolvedWatermark,
    /// Whether the arena file is a copy of the one that its owner created. That process may have
    /// kept running and used further record numbers, so recovery must not continue its numbering.
    is_copy: bool,
    /// Whether the owner ran during another boot, so that the files may lack its last writes.
    may_be_stale: bool,
}

impl OrphanRings {
    /// Opens the slot's rings for reading after the committed `positions`. Returns `None` if there
    /// is no readable arena.
    fn open(
        slot: &Slot,
        positions: &mut Vec<SourcePosition>,
        options: &Options,
        clock: &Clock,
    ) -> Result<Option<Box<Self>>, AdoptError> {
        let was_aside = slot.take_arena_back(positions)?;
        let Some((arena, destination)) = open_arena(slot, positions, &options.ring)? else {
            return Ok(None);
        };

        let destination_info = &arena.destination_infos()[destination];
        let progress = arena.progress(destination);
        let mut numbered = 0;
        let mut resolved_watermark = spool::ResolvedWatermark::default();
        // The record numbers in an arena that was moved here belong to another instance.
        let is_original = destination_info.instance == slot.instance();
        if is_original {
            let (before, doubtful) = progress.resolved_watermark();
            resolved_watermark = spool::ResolvedWatermark { before, doubtful };
            numbered = progress.next_record();
        }
        let is_copy = is_original && arena.is_copy();

        let may_be_stale = is_original && arena.is_of_another_boot();
        if may_be_stale && slot.noted_records().is_some() {
            // The spool has had all records, so whatever the rings still show is stale.
            return Ok(None);
        }

        let unread = Unread { arena: &arena, destination, committed: positions };
        let calibration = unread.time_anchor(slot, clock);
        let mut consumer = Consumer::adopt_for(arena.clone(), destination, positions);
        if may_be_stale {
            consumer.truncate_stale_rings(&calibration);
        }
        let topics = topics(&arena, destination);

        // Only the main destination counts refused log calls, so that each is counted once.
        let refused = Refusal::ALL.into_iter().filter(|_| destination == 0);
        let refused = refused.map(|reason| arena.refused(reason));
        // The orphan has its own stream IDs, so our topic metadata does not apply.
        let topic_metadata = prepare::topic_metadata(&options.settings);
        let mut refusals = Journal::default();
        let unreported = refusals::recover(&arena, destination, &mut refusals);
        let settings =
            settings_of_writer(slot.writer_settings(), destination_info, &options.settings);

        let end = end::of_rings(slot, &arena, destination);
        // The slot from which an arena has moved has an unknown end, and so needs no pause.
        let pause = end::pause_for_kill(&end, &arena, &calibration, clock).filter(|_| is_original);

        Ok(Some(Box::new(Self {
            instance: slot.instance(),
            calibration,
            topics,
            refused: refused.fold(0, u64::saturating_add),
            refusals,
            unreported,
            crash: Crash::of(&arena, destination, positions),
            end,
            pause,
            numbered,
            resolved_watermark,
            is_copy,
            may_be_stale,
            encoder: Encoder::new(settings, topic_metadata, None)?
                .for_orphan(arena.sites().snapshot(), &destination_info.origin)
                .into(),
            // The first release used the same file name for a corrupt arena that it had already
            // read.
            is_damaged: was_aside && consumer.is_drained(),
            consumer,
            next_group: 0,
            next_record: 0,
        })))
    }

    /// Returns whether there is nothing to recover: no ring records, no refusals and no crash
    /// report.
    fn is_empty(&mut self) -> bool {
        self.consumer.is_drained() && self.unreported == 0 && self.crash.is_none()
    }

    /// Reads a limited number of records from the rings, encodes them and commits them to `writer`.
    /// Returns false if there was nothing left to commit.
    fn commit_next(&mut self, writer: &mut spool::Writer) -> Result<bool, AdoptError> {
        let mut slice = Slice::default();
        let limits = Limits { bytes: RAW_BATCH_BYTES_MAX / 2, records: SLICE_RECORDS_MAX };
        // A slice may be empty because its records were for other destinations.
        while self.consumer.drain(&mut slice, limits) && slice.is_empty() {}
        self.consumer.seal(&mut slice);

        self.is_damaged |= slice.damaged_bytes() > 0;
        if let Some(crash) = &mut self.crash {
            crash.report(&mut slice, self.consumer.is_drained(), &self.calibration);
        }
        if slice.records() == 0 {
            return Ok(false);
        }

        let ticket = Ticket {
            instance: self.instance,
            number: self.next_group,
            first_record: self.next_record,
            calibration: self.calibration,
            compresses: true,
        };
        let group = self.encoder.encode(&slice, ticket)?;
        group.commit(writer, &self.topics)?;

        self.consumer.release(group.positions());
        self.crash = self.crash.take().and_then(|crash| crash.unless_in(group.positions()));
        self.next_group += 1;
        self.next_record += group.records;
        self.encoder.recycle(group);
        Ok(true)
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod kill_tests;
#[cfg(test)]
#[cfg(target_os = "linux")]
mod reboot_tests;
#[cfg(test)]
pub(in crate::pipeline) mod tests;
