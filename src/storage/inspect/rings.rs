//! Reads the arena of another process, such as the records that it has left there.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::primitives::ids::InstanceId;
use crate::ring::consumer::Limits;
use crate::ring::{Arena, Consumer, Options, Slice, layout};
use crate::sys::fs::file;
use crate::sys::memory::mapping::Mapping;

/// An arena has its own dimensions, and nothing is written to it.
const OPTIONS: Options =
    Options { bytes: 0, threads_max: 0, reserve_percent: 0, record_bytes_max: 0 };
const LIMITS: Limits = Limits { bytes: 1 << 20, records: u32::MAX };

/// The rings and the flight recorder of a dead process, as one of its destinations reads them.
pub(crate) struct DeadRings {
    pub(crate) arena: Arc<Arena>,
    /// The index of that destination.
    pub(crate) destination: usize,
    /// It releases nothing, which would write to the arena.
    consumer: Consumer,
}

impl DeadRings {
    /// Opens the arena at `path` for the slot of `instance`. Returns `None` if it is unreadable.
    pub(crate) fn open(path: &Path, instance: InstanceId) -> Option<Self> {
        let mapping = Mapping::open_of_any_user(path).ok()?;
        let arena = Arc::new(Arena::open(mapping, &OPTIONS).ok()?);

        let mut infos = arena.destination_infos().iter();
        let destination = infos.position(|it| it.instance == instance).unwrap_or(0);
        let consumer = Consumer::adopt_for(arena.clone(), destination, &[]);
        Some(Self { arena, destination, consumer })
    }

    /// Like [`Consumer::drain`]. The last slice also gets the unfinished records of a killed
    /// `logdrive run`.
    pub(crate) fn drain(&mut self, slice: &mut Slice, limits: Limits) -> bool {
        let has_more = self.consumer.drain(slice, limits);
        if !has_more {
            self.arena.unfinished().copy_to(slice, self.destination);
        }
        has_more
    }

    fn for_each_slice(mut self, mut visit: impl FnMut(&Slice)) {
        let mut slice = Slice::default();
        let mut has_more = true;
        while has_more {
            has_more = self.drain(&mut slice, LIMITS);
            visit(&slice);
            slice.clear();
        }
    }
}

/// Returns whether the arena at `path` is known to be from another boot.
pub(crate) fn is_of_another_boot(path: &Path) -> bool {
    let arena = Mapping::open_of_any_user(path).ok().and_then(|it| Arena::open(it, &OPTIONS).ok());
    arena.is_some_and(|arena| arena.is_of_another_boot())
}

/// Returns what the running owner of the arena at `path` has passed to [`Arena::offer_wait`], while
/// that offer stands.
pub(crate) fn offered_wait(path: &Path) -> Option<Duration> {
    let mut word = [0; 8];
    let arena = file::open_own_file(path).ok()?;
    arena.read_exact_at(&mut word, layout::OFFERED_WAIT_AT as u64).ok()?;

    let millis = u64::from_le_bytes(word).saturating_sub(1);
    (millis > 0).then(|| Duration::from_millis(millis))
}

/// Returns the number of records that recovery would take from the rings and the flight recorder in
/// the arena at `path`, for the slot of `instance`. Returns `None` if the arena is unreadable.
///
/// If the process died during a commit, the records of that commit are counted here and in the
/// spool.
pub(crate) fn waiting_records(path: &Path, instance: InstanceId) -> Option<u64> {
    let mut records = 0;
    DeadRings::open(path, instance)?.for_each_slice(|slice| records += u64::from(slice.records()));
    Some(records)
}

/// Returns when the oldest of the [`waiting_records`] was logged, in Unix milliseconds. Returns
/// `None` if there is none, or if the arena does not tell.
pub(crate) fn waiting_since_ms(path: &Path, instance: InstanceId) -> Option<u64> {
    let rings = DeadRings::open(path, instance)?;
    let anchor = rings.arena.time_anchor()?;

    let mut oldest_ticks = None;
    rings.for_each_slice(|slice| {
        let ticks = slice.encoded_records().filter_map(crate::ring::slice::ticks_of);
        oldest_ticks = ticks.chain(oldest_ticks).min();
    });
    Some(anchor.wall_nanos_of(oldest_ticks?) / 1_000_000)
}

/// Returns the numbers of the records that the slot of `instance` had spooled but not resolved,
/// according to the arena at `path`. Returns `None` if that is unreadable, or another instance's.
pub(crate) fn unresolved_records(
    path: &Path,
    instance: InstanceId,
) -> Option<std::ops::Range<u64>> {
    let DeadRings { arena, destination, .. } = DeadRings::open(path, instance)?;
    if arena.destination_infos().get(destination)?.instance != instance {
        return None;
    }

    let progress = arena.progress(destination);
    let (resolved, _doubtful) = progress.resolved_watermark();
    Some(resolved..progress.next_record())
}
