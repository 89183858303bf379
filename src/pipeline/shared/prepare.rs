//! Sizes and creates the arena, and computes the spool's limits.
//!
//! Explicit options are used as given. The defaults leave room for other processes:
//!
//! * A container's `/dev/shm` has 64 MiB, shared by workers that start together and by other
//!   programs. A program that touches a mapping there when it is full gets SIGBUS.
//! * tmpfs also counts against the container's memory limit.
//!
//! Sparse arenas therefore share a budget (`ring_budget`). The size of a preallocated one depends
//! on the number of slots. Each process creates its slot before it counts, so the n-th process sees
//! at least n slots, even if they start concurrently.
//!
//! Invariant: a client's arena and spool never exceed the limits computed here.
//!
//! The resulting defaults are in `docs/configuration.md`.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use crate::batch::origin::Origin;
use crate::config::{Settings, SpoolStore};
use crate::outputs::session::Routing;
use crate::outputs::transport::host;
use crate::pipeline::shared::topic_metadata::TopicMetadata;
use crate::primitives::ids::StreamId;
use crate::ring::arena::budget::{Budget, Measurement};
use crate::ring::{Arena, DestinationInfo};
use crate::storage::slots::{Slot, SlotDirs};
use crate::storage::{slots, spool};
use crate::sys::fs::file::FileSystem;
use crate::sys::memory;
use crate::sys::memory::mapping::Mapping;
use crate::{record, ring};

const MIB: u64 = 1 << 20;
const KIB: u64 = 1 << 10;
/// The largest default size of an arena that is fully allocated at startup.
pub(crate) const ARENA_BYTES_MAX: u64 = 16 * MIB;
/// The largest default size of a sparse arena, which is allocated on demand.
const SPARSE_ARENA_BYTES_MAX: u64 = 64 * MIB;
/// The largest default size of an arena in `state.dir`: what a default container allows in memory.
const VOLUME_ARENA_BYTES_MAX: u64 = 24 * MIB;
/// The largest default size of an arena in a container's own file system, which nobody has sized.
const CONTAINER_ARENA_BYTES_MAX: u64 = 4 * MIB;
/// The smallest useful arena.
const ARENA_BYTES_MIN: u64 = MIB;
/// The size to which a sparse arena can grow even if others have used up the rings' budget.
const GUARANTEED_ARENA_BYTES: u64 = 512 * KIB;
/// The largest default quota of a spool on tmpfs.
const SPOOL_BYTES_MAX: u64 = 64 * MIB;
/// The smallest default segment size. It holds a typical batch of incompressible records.
const SEGMENT_BYTES_MIN: u64 = 512 * KIB;
/// The upper limit on the space that logdrive leaves free on a tmpfs for other programs. Below this
/// limit, it leaves a quarter of the tmpfs.
const OTHERS_BYTES_MAX: u64 = 256 * MIB;
/// Up to this many processes may put their arenas on one tmpfs, even if that takes space meant for
/// other programs. Once the tmpfs is that full, further processes keep their rings in private
/// memory, which does not survive a crash.
const GUARANTEED_ARENAS: u64 = 16;
/// The largest default quota of a spool on disk.
pub const DISK_SPOOL_BYTES: u64 = 1024 * MIB;
/// The default and minimum of `spool.segment_bytes`. On a small tmpfs, the default is reduced.
const SEGMENT_BYTES_DEFAULT: u64 = 4 * MIB;
/// The default limit on the memory that the spool uses when it cannot write its files. The limit is
/// raised to two segments if that is more.
const MEMORY_MODE_BYTES: u64 = 16 * MIB;
/// By default, a spool that cannot write its files buffers at most the process's memory limit
/// divided by this, but always at least two segments.
const MEMORY_MODE_DIVISOR: u64 = 16;

/// Returns what the arena's header stores about the destination that `slot` belongs to, such as its
/// topic and redaction list. Recovery reads it after a crash.
pub(crate) fn destination_info(slot: &Slot, settings: &Settings) -> DestinationInfo {
    DestinationInfo {
        instance: slot.instance(),
        name: settings.client.name.clone(),
        topic: settings.topic.clone(),
        level: settings.role.as_ref().and_then(|role| role.level),
        redact: settings.batch.redact.clone(),
        detectors: settings.batch.redact_detect.0,
        origin: origin(settings),
        written_flag: 0,
    }
}

/// Returns the value of the `logdrive.origin` header for the records that this process logs.
pub(crate) fn origin(settings: &Settings) -> String {
    let name = settings.role.as_ref().map_or(&settings.client.name, |role| &role.client);
    let name = settings.client.behaviour.reported_service.as_ref().unwrap_or(name);
    let name = settings.batch.program.as_ref().unwrap_or(name);
    let host = settings.client.behaviour.reported_host.clone().or_else(host::own_name);
    Origin::encode(name, &host.unwrap_or_default())
}

/// Returns the size of each thread's buffer in the flight recorder, or 0 if the recorder is off.
pub(crate) fn recorder_bytes(settings: &Settings) -> usize {
    settings.ring.recorder.map_or(0, |_| settings.ring.recorder_bytes as usize)
}

/// The result of [`make_arena`].
pub(crate) struct NewArena {
    pub(crate) arena: Arena,
    pub(crate) options: ring::Options,
    /// Why the arena has no file, if it is in private memory.
    pub(crate) failure: Option<io::Error>,
}

/// Creates the arena in the main destination's slot. `additional` are the other destinations.
/// `spool_share` is the budget of the slot's spool directory, which may hold the arena too.
pub(crate) fn make_arena(
    slot: &Slot,
    settings: &Settings,
    additional: &[DestinationInfo],
    has_direct_writes: bool,
    spool_share: Option<TmpfsBudget>,
) -> io::Result<NewArena> {
    let path = slot.arena_path();
    let mut destination_infos = [&[destination_info(slot, settings)], additional].concat();
    if has_direct_writes && !additional.is_empty() {
        for (index, info) in destination_infos.iter_mut().enumerate() {
            info.written_flag = StreamId::written_to(index);
        }
    }

    let dir = path.parent().unwrap_or(&path);
    let share = if dir == slot.spool_dir() { spool_share } else { TmpfsBudget::of(dir) };
    // The arena must hold two records of the maximum size, as validation requires of an explicit
    // size.
    let least = (2 * settings.ring.record_bytes_max).next_multiple_of(MIB);
    let create = |bytes: u64, is_sparse| {
        let options = ring_options(settings, bytes.max(least));
        let header = (&destination_infos[..], recorder_bytes(settings));
        let created = create_arena(&path, header, &options, is_sparse, |_| Ok(()));
        created.map(|arena| NewArena { arena, options, failure: None })
    };

    // Only tmpfs allocates through a mapping reliably, and only there does a file cost memory.
    if let Some(share) = share.filter(|it| it.has_room() && settings.ring.bytes_max.is_none())
        && let Ok(made) = create(share.sparse_arena_bytes(), true)
    {
        made.arena.allocator().set_budget(share.ring_budget(dir, &made.arena));
        return Ok(made);
    }

    let whole = settings.ring.bytes_max.or_else(|| match share {
        Some(share) => share.has_room().then(|| share.fixed_arena_bytes().min(ARENA_BYTES_MAX)),
        None if settings.has_rings_in_state_dir() => Some(volume_arena_bytes(dir)),
        None if slot.is_persistent() => Some(container_arena_bytes(dir)),
        None => Some(ARENA_BYTES_MAX),
    });
    let failure = match whole.map(|bytes| create(bytes, false)) {
        Some(Ok(made)) => return Ok(made),
        Some(Err(error)) => slot.ring_dir_error().unwrap_or(error),
        None => io::Error::new(io::ErrorKind::StorageFull, "the rest is left for other programs"),
    };

    // Without a file, the arena uses private memory, which the statistics show.
    let options = ring_options(settings, whole.unwrap_or(0).max(least));
    let arena = Arena::create_for(
        &destination_infos,
        recorder_bytes(settings),
        &options,
        Mapping::anonymous,
    );
    Ok(NewArena { arena: arena?, options, failure: Some(failure) })
}

/// Describes the `error` that has prevented a file for the arena at `path`.
pub(crate) fn describe_arena_failure(path: &Path, error: &io::Error) -> String {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};

    let slot_dir = path.parent().unwrap_or(path);
    let root = slots::root_above(slot_dir).unwrap_or(slot_dir);
    let shown = root.display();
    match error.kind() {
        StorageFull if root == slots::default_root() => format!(
            "{shown} has no space for the rings: {error}; add shared memory (--shm-size in Docker, \
             an emptyDir with medium: Memory in Kubernetes) or set ring.dir"
        ),
        StorageFull | QuotaExceeded | FileTooLarge => {
            format!("{shown} has no space for the rings: {error}")
        }
        _ => format!("{shown}: {error}"),
    }
}

/// Returns the default size of an arena in the slot directory `dir` on a volume. Thirty of them fit
/// the quarter of its free space that the spools leave.
fn volume_arena_bytes(dir: &Path) -> u64 {
    let system = FileSystem::of(dir).ok().filter(|system| system.total_bytes > 0);
    let free_bytes = system.map_or(u64::MAX, |system| system.free_bytes);
    let slots = slots::arenas_beside(dir).len().max(1) as u64;
    (free_bytes / 16 / slots).clamp(ARENA_BYTES_MIN, VOLUME_ARENA_BYTES_MAX)
}

/// Returns the default size of an arena in the slot directory `dir` in a container's own file
/// system. The first two get the full size, and the eighth the smallest.
fn container_arena_bytes(dir: &Path) -> u64 {
    let slots = slots::arenas_beside(dir).len().max(1) as u64;
    (2 * CONTAINER_ARENA_BYTES_MAX / slots).clamp(ARENA_BYTES_MIN, CONTAINER_ARENA_BYTES_MAX)
}

/// Creates an arena in a new file at `path`. A failure leaves no file.
///
/// `recorder_bytes` is the size of each thread's flight recorder buffer. If `is_sparse` is set, the
/// file's space is allocated on demand instead of now. `prepare` does any further setup of the
/// arena, and its failure removes the file too.
pub(crate) fn create_arena(
    path: &Path,
    (destination_infos, recorder_bytes): (&[DestinationInfo], usize),
    options: &ring::Options,
    is_sparse: bool,
    prepare: impl FnOnce(&Arena) -> io::Result<()>,
) -> io::Result<Arena> {
    let create = if is_sparse { Mapping::create_sparse } else { Mapping::create };
    let mut is_created = false;
    let map = |bytes| {
        let mapping = create(path, bytes);
        is_created = mapping.is_ok();
        mapping
    };
    let arena = Arena::create_for(destination_infos, recorder_bytes, options, map)
        .inspect(Arena::store_boot)
        .and_then(|arena| prepare(&arena).map(|()| arena));

    if arena.is_err() && is_created {
        // If the removal fails, recovery removes the file later, since it has no records.
        let _removed = fs::remove_file(path);
    }
    arena
}

/// Creates an empty table of the topics' partition counts and batch size limits. The table also
/// notes whether the output assigns records to partitions by their key, which only Kafka does.
pub(crate) fn topic_metadata(settings: &Settings) -> Arc<TopicMetadata> {
    Arc::new(TopicMetadata::new(settings.target.scheme.routing == Routing::Partitions))
}

/// Returns the options for an arena of `bytes`.
pub(crate) fn ring_options(settings: &Settings, bytes: u64) -> ring::Options {
    let record_bytes_max = usize::try_from(settings.ring.record_bytes_max).unwrap_or(usize::MAX);
    ring::Options {
        bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
        threads_max: settings.ring.threads_max,
        reserve_percent: settings.ring.reserve_percent,
        // The option does not count the record's header.
        record_bytes_max: record_bytes_max.saturating_add(record::HEAD_BYTES),
    }
}

/// Returns the spool's options. Limits that are not configured are sized to fit the file system.
pub(crate) fn spool_options(slot: &Slot, settings: &Settings) -> spool::Options {
    spool_options_within(TmpfsBudget::of(slot.spool_dir()), slot, settings)
}

/// Like [`spool_options`], for a caller that has measured the budget of the spool directory.
pub(crate) fn spool_options_within(
    share: Option<TmpfsBudget>,
    slot: &Slot,
    settings: &Settings,
) -> spool::Options {
    // A directory that could not be created is assumed to be on disk.
    let segment_bytes = match (settings.spool.segment_bytes, share) {
        (SEGMENT_BYTES_DEFAULT, Some(share)) => share.segment_bytes(SEGMENT_BYTES_DEFAULT),
        (bytes, Some(_) | None) => bytes,
    };

    // Destinations that are down must leave space for the others.
    let destinations = settings.destination_count() as u64;
    let automatic_bytes = || match (share, FileSystem::of(slot.spool_dir())) {
        (Some(share), _) => share.divided(destinations).spool_bytes(),
        (None, Ok(system)) if system.free_bytes / destinations < 2 * DISK_SPOOL_BYTES => {
            Volume::new(&system, settings).divided(destinations).spool_bytes(segment_bytes)
        }
        (None, _ample_or_unknown) => DISK_SPOOL_BYTES,
    };

    let headroom = share.filter(|_| settings.spool.bytes_max.is_none());
    spool::Options {
        segment_bytes,
        bytes_max: settings.spool.bytes_max.unwrap_or_else(automatic_bytes).max(2 * segment_bytes),
        headroom: headroom.map(|share| share.headroom()).unwrap_or_default(),
        is_trimmed: false,
        sync: settings.spool.sync,
        store: match settings.spool.store {
            SpoolStore::Auto => None,
            SpoolStore::Mmap => Some(spool::StoreKind::Mapped),
            SpoolStore::File => Some(spool::StoreKind::File),
        },
        memory_bytes_max: settings.spool.memory_bytes_max.unwrap_or_else(|| {
            let limit_bytes = memory::limit_bytes().unwrap_or(u64::MAX);
            MEMORY_MODE_BYTES.min(limit_bytes / MEMORY_MODE_DIVISOR).max(2 * segment_bytes)
        }),
    }
}

/// Returns the size limit for all of an application's spools in the directory `root`. This is
/// `spool.bytes_max` if that is set. Otherwise it is derived from the total size of the file
/// system, without regard to how much of it is free.
pub(crate) fn nominal_quota_bytes(root: &Path, settings: &Settings) -> u64 {
    let automatic = || match FileSystem::of(root) {
        Ok(system) if system.is_tmpfs() => {
            let destinations = settings.destination_count() as u64;
            TmpfsBudget::in_place(&system, memory::limit_bytes(), &[])
                .divided(destinations)
                .spool_bytes()
        }
        Ok(system) if system.total_bytes > 0 => DISK_SPOOL_BYTES.min(system.total_bytes / 4 * 3),
        Ok(_) | Err(_) => DISK_SPOOL_BYTES,
    };
    settings.spool.bytes_max.unwrap_or_else(automatic)
}

/// The total and the available space of the file system that holds an application's spools. Their
/// default quota on a disk is derived from it.
#[derive(Clone, Copy, Debug)]
pub struct Volume {
    /// The size of the file system, or `u64::MAX` if it reports none.
    pub total_bytes: u64,
    /// The free space plus the space that the spools already occupy. The latter is included so that
    /// a restart does not shrink the quota and evict the backlog.
    pub available_bytes: u64,
}

impl Volume {
    /// Takes the total and free space from `system`, the file system of the spool directory. The
    /// space that the spools of the application in `settings` already occupy counts as available.
    pub fn new(system: &FileSystem, settings: &Settings) -> Self {
        if system.total_bytes == 0 {
            return Self { total_bytes: u64::MAX, available_bytes: u64::MAX };
        }
        let occupied_bytes = SlotDirs::of(settings).scan_quota().segment_bytes();
        let available_bytes = system.free_bytes.saturating_add(occupied_bytes);
        Self { total_bytes: system.total_bytes, available_bytes }
    }

    fn divided(self, parts: u64) -> Self {
        Self {
            total_bytes: self.total_bytes / parts,
            available_bytes: self.available_bytes / parts,
        }
    }

    /// Returns the default spool quota on a disk. A quarter of the space is left for dead letters
    /// and for other files.
    pub fn spool_bytes(&self, segment_bytes: u64) -> u64 {
        // No quota fits a full volume, so its total size is used. The quota must still be useful
        // once space is freed.
        let is_full = self.available_bytes < 2 * segment_bytes;
        let bytes = if is_full { self.total_bytes } else { self.available_bytes };
        DISK_SPOOL_BYTES.min(bytes / 4 * 3)
    }
}

/// The measurements from which a process derives default arena and spool sizes on a tmpfs: its
/// total and free space, the memory limit, and how many processes share it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TmpfsBudget {
    /// The size of the tmpfs, or `u64::MAX` if it has no limit.
    total_bytes: u64,
    free_bytes: u64,
    /// The memory limit of our control group, or `u64::MAX` if there is none.
    limit_bytes: u64,
    /// The number of slots that share the tmpfs, including ours. The slots of all applications in
    /// the same `ring.dir` or `spool.dir` count.
    slots: u64,
    /// What their sparse arenas have allocated.
    ring_bytes: u64,
    /// What those arenas lack to their guaranteed size.
    promised_bytes: u64,
    /// The part of `ring_bytes` in large arenas whose processes have died.
    abandoned_bytes: u64,
    /// The part in the other large arenas.
    burst_bytes: u64,
}

impl TmpfsBudget {
    /// Measures the tmpfs that holds the slot directory `dir`. Returns `None` for any other or an
    /// unknown file system.
    pub(crate) fn of(dir: &Path) -> Option<Self> {
        let system = FileSystem::of(dir).ok().filter(FileSystem::is_tmpfs)?;
        let arenas = slots::arenas_beside(dir);
        let sizes = Vec::from_iter(arenas.iter().map(|(_, bytes)| *bytes));
        let mut budget = Self::in_place(&system, memory::limit_bytes(), &sizes);

        // Looking up an owner costs several system calls, and a server may have hundreds of slots.
        for (slot, bytes) in arenas.iter().filter(|(_, bytes)| *bytes > ARENA_BYTES_MIN) {
            if slots::is_abandoned(slot) {
                budget.abandoned_bytes += bytes;
            } else {
                budget.burst_bytes += bytes;
            }
        }
        Some(budget)
    }

    /// `arenas` has the allocated bytes of each slot's arena.
    pub(super) fn in_place(system: &FileSystem, limit_bytes: Option<u64>, arenas: &[u64]) -> Self {
        let is_limited = system.total_bytes > 0;
        Self {
            total_bytes: if is_limited { system.total_bytes } else { u64::MAX },
            free_bytes: if is_limited { system.free_bytes } else { u64::MAX },
            limit_bytes: limit_bytes.unwrap_or(u64::MAX),
            slots: arenas.len().max(1) as u64,
            ring_bytes: arenas.iter().sum(),
            promised_bytes: arenas
                .iter()
                .map(|it| GUARANTEED_ARENA_BYTES.saturating_sub(*it))
                .sum(),
            abandoned_bytes: 0,
            burst_bytes: 0,
        }
    }

    fn divided(self, parts: u64) -> Self {
        Self {
            total_bytes: self.total_bytes / parts,
            limit_bytes: self.limit_bytes / parts,
            ..self
        }
    }

    /// Returns how many bytes the arenas and spools of all processes together should use on this
    /// tmpfs. That is 3/4 of its size or 1/8 of the control group's memory limit, whichever is
    /// less.
    fn common_bytes(&self) -> u64 {
        (self.total_bytes / 4 * 3).min(self.limit_bytes / 8)
    }

    /// Returns the space to leave free for other programs.
    fn others_bytes(&self) -> u64 {
        match self.total_bytes {
            u64::MAX => 0,
            total_bytes => (total_bytes / 4).min(OTHERS_BYTES_MAX),
        }
    }

    /// Returns whether the free space has fallen to what is left for other programs.
    pub(super) fn is_short(&self) -> bool {
        self.free_bytes <= self.others_bytes()
    }

    /// Returns whether an arena may be created or grow at all.
    pub(super) fn has_room(&self) -> bool {
        !(self.is_crowded() && self.is_short())
    }

    /// Returns the default size of an arena that cannot share the rings' budget.
    fn fixed_arena_bytes(&self) -> u64 {
        let own = self.common_bytes() / 8 / self.slots;
        SPARSE_ARENA_BYTES_MAX.min(own).min(self.free_bytes / 4).max(ARENA_BYTES_MIN)
    }

    /// Returns the size to which a sparse arena can grow if no other needs the budget.
    fn sparse_arena_bytes(&self) -> u64 {
        // A tmpfs without a size does not report its use, by which the budget is enforced.
        if self.total_bytes == u64::MAX {
            return self.fixed_arena_bytes();
        }
        (self.common_bytes() - self.spool_bytes()).clamp(ARENA_BYTES_MIN, SPARSE_ARENA_BYTES_MAX)
    }

    /// Returns how many bytes the sparse arenas of all processes may take together.
    fn all_rings_bytes(&self) -> u64 {
        // If other files have filled the tmpfs, the spools still need half of what we may use.
        let unclaimed_bytes = self.free_bytes.saturating_add(self.ring_bytes);
        let half = unclaimed_bytes.saturating_sub(self.others_bytes()) / 2;
        (self.common_bytes() - self.spool_bytes()).min(half.max(unclaimed_bytes / 4))
    }

    /// Returns how many bytes the sparse arenas have taken, and their budget.
    pub(super) fn ring_usage(&self) -> (u64, u64) {
        (self.ring_bytes, self.all_rings_bytes())
    }

    /// Returns whether the rings' budget is running out while several processes share it.
    pub(super) fn is_contended(&self) -> bool {
        self.slots > 1 && self.ring_bytes > self.all_rings_bytes() / 2
    }

    pub(super) fn measurement(&self) -> Measurement {
        let budget_bytes = self.all_rings_bytes();
        let is_ample = budget_bytes / self.slots >= SPARSE_ARENA_BYTES_MAX;
        let free_bytes = self.free_bytes;
        if is_ample || self.total_bytes == u64::MAX {
            return Measurement { free_bytes, free_bytes_min: 0, is_provisional: false };
        }

        // Dozens of idle workers must not reserve the whole budget.
        let usable_bytes = budget_bytes - self.promised_bytes.min(budget_bytes / 4);
        let unclaimed_bytes = free_bytes + self.ring_bytes;
        let usual_min = unclaimed_bytes - usable_bytes;

        // A dead process keeps its rings until it is recovered, which may never happen. The running
        // ones together can still have what a single process gets without the budget.
        let running_bytes = (self.common_bytes() / 8).min(usable_bytes);
        let lowest_min = (unclaimed_bytes - self.abandoned_bytes).saturating_sub(running_bytes);
        let free_bytes_min = usual_min.min(lowest_min.max(self.others_bytes()));

        let is_provisional = self.slots > 1 && self.burst_bytes > budget_bytes / 2;
        Measurement { free_bytes, free_bytes_min, is_provisional }
    }

    /// Returns the budget for the sparse `arena` in the slot directory `dir`.
    pub(super) fn ring_budget(&self, dir: &Path, arena: &Arena) -> Budget {
        // Unlike the slot, the root directory stays within reach after `setuid`.
        let root = slots::root_above(dir).unwrap_or(dir);
        let guaranteed_bytes = GUARANTEED_ARENA_BYTES.max(2 * arena.record_bytes_max() as u64);
        Budget::new(root, guaranteed_bytes, self.measurement())
    }

    fn is_crowded(&self) -> bool {
        self.slots > GUARANTEED_ARENAS
    }

    /// Returns the segment size, which is `usual_bytes` unless the tmpfs is small.
    pub(crate) fn segment_bytes(&self, usual_bytes: u64) -> u64 {
        let own = (self.common_bytes() / 96).max(SEGMENT_BYTES_MIN);
        usual_bytes.min(own / SEGMENT_BYTES_MIN * SEGMENT_BYTES_MIN)
    }

    /// Returns the default quota in bytes for all spools of one application together. It does not
    /// depend on the free space, which is checked whenever a segment is allocated.
    pub(crate) fn spool_bytes(&self) -> u64 {
        SPOOL_BYTES_MAX.min(self.common_bytes() / 2)
    }

    /// Returns the free space that a spool must leave for other programs.
    pub(crate) fn headroom(&self) -> spool::Headroom {
        spool::Headroom { free_bytes_min: self.others_bytes(), is_strict: self.is_crowded() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::fs::file::FileSystemKind;

    /// Returns the bytes that `processes` concurrent processes use at least: an arena and two
    /// segments each.
    fn taken(share: TmpfsBudget, processes: u64) -> u64 {
        let one = |slots| {
            let share = TmpfsBudget { slots, ..share };
            share.fixed_arena_bytes() / 64 * 67 + 2 * share.segment_bytes(4 * MIB)
        };
        (1..=processes).map(one).sum()
    }

    fn share(total_bytes: u64, limit_bytes: u64) -> TmpfsBudget {
        TmpfsBudget {
            total_bytes,
            free_bytes: total_bytes,
            limit_bytes,
            slots: 1,
            ring_bytes: 0,
            promised_bytes: 0,
            abandoned_bytes: 0,
            burst_bytes: 0,
        }
    }

    #[test]
    fn the_disk_quota_fits_the_volume() {
        let quota = |total: u64, available: u64| {
            let volume = Volume { total_bytes: total * MIB, available_bytes: available * MIB };
            volume.spool_bytes(4 * MIB) / MIB
        };
        assert_eq!(quota(80, 68), 51);
        assert_eq!(quota(100_000, 400), 300);
        assert_eq!(quota(100_000, 2000), 1024);
        assert_eq!((quota(80, 0), quota(100_000, 1)), (60, 1024), "full at startup");
    }

    #[test]
    fn a_backlog_counts_as_available_to_its_quota() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().display();
        let url = format!("receivers://127.0.0.1:1/t?ring.dir={path}/ring&spool.dir={path}/spool");
        let settings = crate::config::Config::from_url(&url).unwrap().settings().unwrap();
        let slot = SlotDirs::of(&settings).create().unwrap();
        let options = spool_options(&slot, &settings);
        let (mut writer, _) = spool::create(slot.spool_dir(), slot.instance(), &options).unwrap();
        writer.reserve().unwrap();
        let occupied_bytes = spool::occupied_bytes(slot.spool_dir());
        assert!(occupied_bytes > 0);
        let system =
            FileSystem { kind: FileSystemKind::Ext, free_bytes: MIB, total_bytes: 1 << 30 };
        assert_eq!(Volume::new(&system, &settings).available_bytes, MIB + occupied_bytes);
    }

    #[test]
    fn sixteen_processes_leave_a_quarter_of_a_containers_shared_memory() {
        let container = share(64 * MIB, u64::MAX);
        assert!(taken(container, 16) <= 48 * MIB, "{}", taken(container, 16));
        assert_eq!((container.all_rings_bytes(), container.spool_bytes()), (24 * MIB, 24 * MIB));
        let late = TmpfsBudget { slots: 17, free_bytes: 16 * MIB, ..container };
        assert!(!late.has_room());
        assert!(late.headroom().is_strict);
    }

    #[test]
    fn the_rings_stop_at_the_same_free_space_whichever_of_them_have_grown() {
        let level = |foreign: u64, arenas: &[u64]| {
            let free_bytes = (64 - foreign - arenas.iter().sum::<u64>()) * MIB;
            let system =
                FileSystem { kind: FileSystemKind::Tmpfs, free_bytes, total_bytes: 64 * MIB };
            let arenas = Vec::from_iter(arenas.iter().map(|it| it * MIB));
            TmpfsBudget::in_place(&system, None, &arenas).measurement().free_bytes_min / MIB
        };
        assert_eq!([level(0, &[1, 1]), level(0, &[20, 1]), level(0, &[15, 15])], [40; 3]);
        assert_eq!(level(0, &[0; 8]), 44, "each new process is guaranteed some");
        assert_eq!(level(24, &[1]), 28, "the spool gets half of what other files leave");
    }

    #[test]
    fn only_the_rings_of_dead_processes_extend_the_budget() {
        let room = |other: u64, is_dead: bool| {
            let budget = TmpfsBudget {
                free_bytes: (64 - other) * MIB,
                slots: 2,
                ring_bytes: other * MIB,
                abandoned_bytes: if is_dead { other * MIB } else { 0 },
                burst_bytes: if is_dead { 0 } else { other * MIB },
                ..share(64 * MIB, u64::MAX)
            };
            let Measurement { free_bytes, free_bytes_min, is_provisional } = budget.measurement();
            (free_bytes.saturating_sub(free_bytes_min) / MIB, is_provisional)
        };
        assert_eq!(room(24, false), (0, true));
        assert_eq!(room(24, true), (6, false));
        assert_eq!(room(10, true), (14, false));
        assert_eq!(room(46, true), (2, false), "a quarter stays free for other programs");
    }

    #[test]
    fn rings_and_spool_stay_below_an_eighth_of_the_memory_limit() {
        for limit in [128 * MIB, 256 * MIB, 1024 * MIB] {
            let share = share(64 << 30, limit);
            let sum = share.all_rings_bytes() + share.spool_bytes();
            assert!(sum <= limit / 8, "{sum} of {limit}");
            assert!(taken(share, 4) <= limit / 8, "{} of {limit}", taken(share, 4));
        }
    }

    #[test]
    fn with_ample_room_or_no_limit_sizes_are_the_usual_ones() {
        // A tmpfs without a size limit reports a size of 0.
        let unlimited = FileSystem { kind: FileSystemKind::Tmpfs, free_bytes: 0, total_bytes: 0 };
        for share in [share(8 << 30, u64::MAX), TmpfsBudget::in_place(&unlimited, None, &[])] {
            assert_eq!(share.sparse_arena_bytes(), SPARSE_ARENA_BYTES_MAX);
            let share = TmpfsBudget { slots: 32, ..share };
            assert_eq!(share.measurement().free_bytes_min, 0, "no call checks the budget");
            assert_eq!(share.segment_bytes(4 * MIB), 4 * MIB);
            assert_eq!(share.spool_bytes(), SPOOL_BYTES_MAX);
        }
    }
}
