//! Adopts one left slot: opens its spool, and seals the records that are still in its rings into
//! that same spool, under its own instance and numbers.
//!
//! So a crash in the middle changes nothing: the groups name the ring positions that they consumed,
//! and the next process that adopts the slot goes on behind them (I3). What cannot be read is kept
//! and named, never deleted.

use std::fs;
use std::io;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use thiserror::Error;

use crate::common::clock::Calibration;
use crate::common::clock::Clock;
use crate::common::ids::InstanceId;
use crate::common::ids::SourcePosition;
use crate::config::Settings;
use crate::links::handover::Source;
use crate::pipeline::crash::Crash;
use crate::pipeline::encode::EncodeError;
use crate::pipeline::encode::Encoder;
use crate::pipeline::encode::SLICE_BYTES_MAX;
use crate::pipeline::encode::Ticket;
use crate::pipeline::prepare;
use crate::pipeline::refusals::Unreported;
use crate::ring;
use crate::ring::Arena;
use crate::ring::Consumer;
use crate::ring::Refusal;
use crate::ring::Route;
use crate::ring::Slice;
use crate::ring::consumer::Limits;
use crate::slots;
use crate::slots::Roots;
use crate::slots::Slot;
use crate::slots::SlotError;
use crate::spool;
use crate::spool::SpoolError;
use crate::sys::faults::Point;
use crate::sys::faults::crash_point;
use crate::sys::mapping::Mapping;

/// Ring records per commit, which keeps each step short.
const SLICE_RECORDS_MAX: u32 = 1 << 14;
/// Numbers beyond this are not believed, whatever an arena says.
const COUNT_MAX: u64 = 1 << 62;

/// Why a slot was not adopted; it stays as it is.
#[derive(Debug, Error)]
pub(crate) enum AdoptError {
    /// The spool could not be opened.
    #[error("the spool cannot be recovered: {0}")]
    Spool(#[from] SpoolError),
    /// What was left in the rings could not be committed.
    #[error("cannot spool the recovered ring records: {0}")]
    Commit(#[from] spool::CommitError),
    /// What was left in the rings could not be encoded.
    #[error("cannot encode the recovered ring records: {0}")]
    Encode(#[from] EncodeError),
    /// The codec's level is out of its range.
    #[error(transparent)]
    Level(#[from] crate::batch::LevelError),
    /// No slot could be made for rings that need one.
    #[error(transparent)]
    Slot(#[from] SlotError),
    /// A file of the slot.
    #[error("cannot access a file of the orphaned spool: {0}")]
    Io(#[from] io::Error),
}

/// What the adopting process uses itself, as far as it holds for left slots.
#[derive(Clone)]
pub(crate) struct Options {
    settings: Arc<Settings>,
    spool: spool::Options,
    ring: ring::Options,
}

impl Options {
    /// From what the adopting process uses.
    pub(crate) fn new(settings: Arc<Settings>, spool: spool::Options) -> Self {
        let ring = prepare::ring_options(&settings, prepare::ARENA_BYTES_MAX);
        // No quota for what must go somewhere. No memory, for the rings it comes from are removed.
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

/// A left slot whose spool is open; what its rings hold is committed slice by slice.
///
/// The rings move to a slot of their own in three cases: damage hides which record numbers were
/// used, the spool takes no more, or all of it is a copy. That slot is adopted as any other: under
/// a fresh instance, and exact wherever the adopting process is killed.
pub(crate) struct Adopting {
    slot: Slot,
    /// None where its owner was killed while it made it, or somebody removed the files.
    spool: Option<(spool::Writer, spool::Reader)>,
    /// None where there is no arena, or no longer.
    rings: Option<LeftRings>,
    rings_moved_to: Option<InstanceId>,
}

impl Adopting {
    /// Opens `slot`. Rings that cannot stay with their spool move to a slot below `roots`, and with
    /// `moves_rings` they do in any case.
    pub(crate) fn begin(
        slot: Slot,
        options: &Options,
        clock: &Clock,
        roots: &Roots,
        moves_rings: bool,
    ) -> Result<Self, AdoptError> {
        let (mut spool, mut positions, next) = open_spool(&slot, &options.spool)?;
        crash_point(Point::SlotAdopted);
        let Some(mut rings) = LeftRings::open(&slot, &mut positions, options, clock)? else {
            return Ok(Self { slot, spool, rings: None, rings_moved_to: None });
        };
        // What was in memory alone died with its process, and so did the numbers that it used. What
        // had ended by then is no loss. Of a copy nobody knows what the original did not lose.
        if let Some((_, reader)) = &mut spool {
            reader.expect_ended(rings.ended.clone());
            if !rings.is_copy {
                reader.expect_records_through(rings.numbered.min(COUNT_MAX));
            }
        }
        // The owner of an original may have gone on, and given the numbers behind it to others.
        let may_stay = !rings.is_copy && !moves_rings;
        match next.filter(|(_, record)| may_stay && *record >= rings.numbered) {
            Some(next) => (rings.next_group, rings.next_record) = next,
            // Nothing to number anew: no slot for it.
            None if rings.is_empty() => {}
            None => {
                // No spool tells the arena any more how far it was read.
                rings.consumer.release_read();
                let rings_moved_to = Some(move_rings(&slot, roots, &options.spool)?);
                return Ok(Self { slot, spool, rings: None, rings_moved_to });
            }
        }
        Ok(Self { slot, spool, rings: Some(rings), rings_moved_to: None })
    }

    /// The slot to which the rings moved, which is to be adopted too.
    pub(crate) fn rings_moved_to(&self) -> Option<InstanceId> {
        self.rings_moved_to
    }

    /// Seals and commits the next slice of what the rings hold; false where they are empty.
    pub(crate) fn commit_next(&mut self) -> Result<bool, AdoptError> {
        match (&mut self.rings, &mut self.spool) {
            (Some(rings), Some((writer, _))) => rings.commit_next(writer),
            (_, None) | (None, _) => Ok(false),
        }
    }

    /// Records that the slot's owner had refused, as long as the arena is there to tell.
    pub(crate) fn refused(&self) -> u64 {
        self.rings.as_ref().map_or(0, |rings| rings.refused)
    }

    /// Those of them that it had not reported. [`Adopting::commit_next`] reports them.
    pub(crate) fn unreported_refusals(&self) -> u64 {
        self.rings.as_ref().map_or(0, |rings| rings.unreported.count.min(rings.refused))
    }

    /// Whether rings were found that cannot be read; they stay, and so does their slot.
    pub(crate) fn has_unreadable_rings(&self) -> bool {
        self.slot.has_unreadable_arena()
    }

    /// Whether something in the rings was no record.
    pub(crate) fn has_damaged_rings(&self) -> bool {
        self.rings.as_ref().is_some_and(|rings| rings.is_damaged)
    }

    /// Removes the arena, whose records are all committed. Returns what there is to send.
    pub(crate) fn finish(self) -> Result<Option<Source>, AdoptError> {
        let has_damaged_rings = self.has_damaged_rings();
        let Self { slot, spool, .. } = self;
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
        slot.remove_arena()?;
        crash_point(Point::ArenaRemoved);
        Ok(Some(Source { reader, writer: Some(writer), slot }))
    }
}

/// Keeps what left slots know of sources beside rings, before these go on.
pub(crate) fn keep_positions(roots: &Roots, options: &Options) {
    for roots in roots.searched() {
        for slot in roots.left_slots().into_iter().filter_map(|left| roots.adopt(left)) {
            // What cannot be opened now is told of when it is adopted.
            let _kept = open_spool(&slot, &options.spool);
        }
    }
}

/// Numbers of the next group and of the next record.
type Next = (u64, u64);
/// A spool if there is one, how far sources were read, and what comes next unless damage hides it.
type OpenedSpool = (Option<(spool::Writer, spool::Reader)>, Vec<SourcePosition>, Option<Next>);

fn open_spool(slot: &Slot, options: &spool::Options) -> Result<OpenedSpool, AdoptError> {
    match spool::recover(slot.spool_dir(), options) {
        Ok(mut found) => {
            found.reader.inherit_losses(slot.inherited_losses()?);
            slots::keep_positions(slot, &found.positions)?;
            let next =
                (!found.report.tail_unknown).then_some((found.next_group, found.next_record));
            Ok((Some((found.writer, found.reader)), found.positions, next))
        }
        Err(SpoolError::NotASpool { .. }) => Ok((None, Vec::new(), None)),
        Err(error) => Err(error.into()),
    }
}

/// Moves the arena of `from` to a fresh slot with an empty spool.
///
/// At every instant one of the two has it.
fn move_rings(
    from: &Slot,
    roots: &Roots,
    options: &spool::Options,
) -> Result<InstanceId, AdoptError> {
    let fresh = roots.create_beside_rings_of(from)?;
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
    // The rings leave only for a place that has room for what they hold.
    let moved =
        writer.reserve().map_err(AdoptError::from).and_then(|()| Ok(from.move_arena(fresh)?));
    if moved.is_err() {
        // What stays of it is an empty spool: whoever adopts it removes it.
        let _empty = spool::remove_drained(writer, reader);
    }
    moved
}

/// Returns the arena of a slot and the index of the slot's destination in it. An arena that is
/// corrupt or of an unknown version is set aside.
fn open_arena(
    slot: &Slot,
    positions: &[SourcePosition],
    options: &ring::Options,
) -> Result<Option<(Arc<Arena>, usize)>, AdoptError> {
    let path = slot.arena_path();
    // What the system cannot tell now is no word that there is none.
    if !path.try_exists()? {
        return Ok(None);
    }
    if is_blank(&path)? {
        // Its owner died while it made it: no thread ever had a ring.
        slot.remove_arena()?;
        return Ok(None);
    }
    // A shortage of memory or descriptors passes: then the slot is adopted another time.
    let opened = Arena::open(Mapping::open(&path)?, options).ok().and_then(|arena| {
        // Rings that have moved to another slot keep their name, but not their instance.
        let is_own = |route: &Route| {
            route.instance == slot.instance() || slot.application_dir().ends_with(&route.name)
        };
        let index = if arena.is_shared() { arena.routes().iter().position(is_own)? } else { 0 };
        Some((Arc::new(arena), index))
    });
    if opened.is_none() {
        slot.set_arena_aside(positions)?;
    }
    Ok(opened)
}

/// Whether a file has nothing but zeros, or nothing at all.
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

/// Adds the names that the arena's owner redacted to the recovering process's own.
fn with_redaction_of(route: &Route, settings: &Arc<Settings>) -> Arc<Settings> {
    let Some(theirs) = &route.redact else { return settings.clone() };
    let mut settings = Settings::clone(settings);
    settings.batch.redact = Some(format!("{theirs},{}", settings.batch.redact.unwrap_or_default()));
    Arc::new(settings)
}

/// The time anchor of the arena's owner; now, where it was killed before it stored one.
fn calibration(arena: &Arena, clock: &Clock) -> Calibration {
    match arena.time_anchor() {
        [_, 0, _] => clock.calibrate(),
        [ticks, wall_nanos, nanos_per_tick] => Calibration { ticks, wall_nanos, nanos_per_tick },
    }
}

struct LeftRings {
    instance: InstanceId,
    consumer: Consumer,
    encoder: Encoder,
    calibration: Calibration,
    topics: Vec<String>,
    next_group: u64,
    next_record: u64,
    /// Whether something in the rings was no record.
    is_damaged: bool,
    /// Records that were refused, by the arena.
    refused: u64,
    unreported: Unreported,
    crash: Option<Crash>,
    /// Records below this had their numbers, by the arena.
    numbered: u64,
    /// What had ended, by the arena.
    ended: spool::Ended,
    /// Whether its owner may have gone on elsewhere.
    is_copy: bool,
}

impl LeftRings {
    /// What the rings of a slot hold behind the committed positions; none without an arena.
    fn open(
        slot: &Slot,
        positions: &mut Vec<SourcePosition>,
        options: &Options,
        clock: &Clock,
    ) -> Result<Option<Self>, AdoptError> {
        let was_aside = slot.take_arena_back(positions)?;
        let Some((arena, destination)) = open_arena(slot, positions, &options.ring)? else {
            return Ok(None);
        };
        let (route, progress) = (&arena.routes()[destination], arena.progress(destination));
        // An arena that moved here counts in the numbers of another instance.
        let (numbered, ended, is_copy) = match route.instance == slot.instance() {
            true => {
                let (before, doubtful) = progress.ended();
                (progress.numbered(), spool::Ended { before, doubtful }, arena.is_copy())
            }
            false => Default::default(),
        };
        let mut consumer = Consumer::adopt_for(arena.clone(), destination, positions);
        let mut topics = arena.streams();
        if let Some(first) = topics.first_mut().filter(|_| arena.is_shared()) {
            first.clone_from(&route.topic);
        }
        // The main destination counts the refusals.
        let refused = Refusal::ALL.into_iter().filter(|_| destination == 0);
        let refused = refused.map(|reason| arena.refused(reason));
        // Its streams are numbered in its own way.
        let placement = prepare::placement(&options.settings);
        Ok(Some(Self {
            instance: slot.instance(),
            calibration: calibration(&arena, clock),
            topics,
            refused: refused.fold(0, u64::saturating_add),
            unreported: Unreported::of(&arena, destination),
            crash: Crash::of(&arena, destination, positions),
            numbered,
            ended,
            is_copy,
            encoder: Encoder::new(with_redaction_of(route, &options.settings), placement, None)?
                .with_stored_sites(arena.stored_sites()),
            // The first release set damaged ones aside under the same name when it had read them.
            is_damaged: was_aside && consumer.is_drained(),
            consumer,
            next_group: 0,
            next_record: 0,
        }))
    }

    /// Whether there is nothing to commit.
    fn is_empty(&mut self) -> bool {
        self.consumer.is_drained() && self.unreported.count == 0 && self.crash.is_none()
    }

    /// Seals and commits the next slice; false where the rings are empty.
    fn commit_next(&mut self, writer: &mut spool::Writer) -> Result<bool, AdoptError> {
        let mut slice = Slice::default();
        let limits = Limits { bytes: SLICE_BYTES_MAX / 2, records: SLICE_RECORDS_MAX };
        // A slice may be empty because its records were for other destinations.
        while self.consumer.drain(&mut slice, limits) && slice.is_empty() {}
        self.consumer.seal(&mut slice);
        self.is_damaged |= slice.damaged_bytes() > 0;
        if let Some(crash) = &mut self.crash {
            crash.report(&mut slice, self.consumer.is_drained(), &self.calibration);
        }
        self.unreported.report(&mut slice, self.instance, self.calibration.ticks);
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
        self.unreported.note_committed();
        self.next_group += 1;
        self.next_record += group.records;
        self.encoder.recycle(group);
        Ok(true)
    }
}

#[cfg(test)]
pub(super) mod tests;
