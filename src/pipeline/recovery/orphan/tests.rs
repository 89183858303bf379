//! Tests that recovery finds each record in an orphan's rings exactly once, even if the arena moves
//! to another slot or the rings were partly read.

use std::os::unix::fs::{FileExt, PermissionsExt};

use super::*;

use crate::config::Config;
use crate::pipeline::shared::prepare;
use crate::primitives::ids::StreamId;
use crate::record::{Record, Severity};
use crate::ring::RingWriter;

/// Simulates the process that owns a slot. The test performs the batcher's steps itself.
pub(super) struct Owner {
    pub(super) slot: Slot,
    pub(super) arena: Arc<Arena>,
    consumer: Consumer,
    pub(super) writer: spool::Writer,
    encoder: Encoder,
    pub(super) options: Options,
    pub(super) clock: Clock,
    next_record: u64,
    tickets: u64,
}

pub(in crate::pipeline) fn slot_dirs(dir: &Path) -> SlotDirs {
    fs::set_permissions(dir, fs::Permissions::from_mode(0o700)).unwrap();
    SlotDirs::new(Some(&dir.join("ring")), Some(&dir.join("spool")), "test")
}

impl Owner {
    pub(super) fn new(slot_dirs: &SlotDirs) -> Self {
        let config = Config::from_url("receivers://localhost:1/t?codec=none&ring.bytes_max=1MiB");
        let settings = Arc::new(config.unwrap().settings().unwrap());
        let slot = slot_dirs.create().unwrap();
        let arena = prepare::make_arena(&slot, &settings, &[], false, None).unwrap().arena;
        let arena = Arc::new(arena);
        arena.add_stream("t");
        let spool_options = prepare::spool_options(&slot, &settings);
        let (writer, _) = spool::create(slot.spool_dir(), slot.instance(), &spool_options).unwrap();
        Self {
            slot,
            consumer: Consumer::new(arena.clone()),
            arena,
            writer,
            encoder: Encoder::new(settings.clone(), prepare::topic_metadata(&settings), None)
                .unwrap(),
            options: Options::new(settings, spool_options),
            clock: Clock::start(),
            next_record: 0,
            tickets: 0,
        }
    }

    /// Drains and releases the rings. If `refuses` is set, the records are not written to the
    /// spool's files, as if the spool had fallen back to memory.
    pub(super) fn drain(&mut self, refuses: bool) {
        let mut slice = Slice::default();
        let limits = Limits { bytes: RAW_BATCH_BYTES_MAX / 2, records: u32::MAX };
        self.consumer.drain(&mut slice, limits);
        self.consumer.seal(&mut slice);
        let calibration = self.clock.calibrate();
        let (instance, number) = (self.slot.instance(), self.tickets);
        let ticket = Ticket {
            instance,
            number,
            first_record: self.next_record,
            calibration,
            compresses: true,
        };
        let group = self.encoder.encode(&slice, ticket).unwrap();
        if !refuses {
            group.commit(&mut self.writer, &self.arena.streams()).unwrap();
        }
        self.next_record += group.records;
        self.tickets += 1;
        self.arena.progress(0).store_next_record(self.next_record);
        self.consumer.release(group.positions());
        self.consumer.reclaim_closed();
        self.writer.publish();
    }

    /// Simulates a crash and adopts the slot. Returns the numbers of the recovered records, and
    /// whether recovery found damage.
    fn die(self, slot_dirs: &SlotDirs, is_disk_full: bool) -> (Vec<u32>, bool) {
        let Owner { slot, options, clock, arena, consumer, writer, .. } = self;
        let instance = slot.instance();
        drop((slot, arena, consumer, writer));
        adopt(slot_dirs, &options, &clock, (instance, is_disk_full))
    }
}

/// Adopts the orphan `left` and any slot that its arena moves to. Returns the sorted numbers of the
/// records in them, and whether recovery found damage.
pub(in crate::pipeline) fn adopt(
    slot_dirs: &SlotDirs,
    options: &Options,
    clock: &Clock,
    (left, is_disk_full): (InstanceId, bool),
) -> (Vec<u32>, bool) {
    let mut waiting = vec![(slot_dirs.location(), left, is_disk_full)];
    let (mut found, mut is_damaged) = (Vec::new(), false);
    while let Some((place, instance, moves_rings)) = waiting.pop() {
        let slot = slot_dirs.adopt(&place, instance).unwrap();
        let to = &slot_dirs.for_rings_at(&place, moves_rings);
        let mut adopting = OpenOrphan::begin(slot, options, clock, to, moves_rings).unwrap();
        waiting.extend(adopting.rings_moved_to().map(|instance| (to.location(), instance, false)));
        while adopting.commit_next().unwrap() {}
        is_damaged |= adopting.has_damaged_rings();
        let Some(mut source) = adopting.finish().unwrap() else { continue };
        while let Some(frame) = source.reader.next() {
            let text = String::from_utf8_lossy(frame.body()).into_owned();
            let numbers = text.split("record ").skip(1);
            found.extend(numbers.map(|rest| rest[..6].parse::<u32>().unwrap()));
            source.reader.resolve(&frame, spool::Resolution::Delivered);
        }
        assert!(source.remove_drained().unwrap());
    }
    found.sort_unstable();
    (found, is_damaged)
}

pub(in crate::pipeline) fn log(
    ring_writer: &mut RingWriter,
    numbers: std::ops::Range<u32>,
    bytes: usize,
) {
    for number in numbers {
        let mut body = format!("record {number:06} ").into_bytes();
        body.resize(bytes, b'.');
        let (severity, stream) = (Severity::Info, StreamId(0));
        let record = Record {
            severity,
            stream,
            ticks: 77,
            key: None,
            attributes: &[],
            body: body.as_slice(),
        };
        ring_writer.push(&record).unwrap();
    }
}

/// The ring positions of the last commit on disk are far behind those in the arena.
#[test]
fn recovery_skips_records_delivered_from_memory_and_finds_later_ones() {
    // The records fit in one chunk, or span several of which the first are already freed.
    for bytes in [100, 4_000] {
        let dir = tempfile::tempdir().unwrap();
        let slot_dirs = slot_dirs(dir.path());
        let mut owner = Owner::new(&slot_dirs);
        let mut ring_writer = RingWriter::obtain(owner.arena.clone()).unwrap();
        log(&mut ring_writer, 0..10, bytes);
        owner.drain(false);
        log(&mut ring_writer, 10..20, bytes);
        owner.drain(true);
        owner.arena.progress(0).store_resolved_watermark(20, 0..0);
        log(&mut ring_writer, 20..30, bytes);
        drop(ring_writer);
        let expected = (0..10).chain(20..30).collect();
        assert_eq!(owner.die(&slot_dirs, false), (expected, false), "{bytes}");
    }
}

/// A second thread reuses the ring of an exited one, after the positions that the spool stores.
#[test]
fn a_reused_ring_keeps_all_records_when_the_arena_moves() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let mut owner = Owner::new(&slot_dirs);
    let mut ring_writer = RingWriter::obtain(owner.arena.clone()).unwrap();
    log(&mut ring_writer, 0..10, 100);
    drop(ring_writer);
    owner.drain(false);
    let mut ring_writer = RingWriter::obtain(owner.arena.clone()).unwrap();
    log(&mut ring_writer, 10..20, 100);
    drop(ring_writer);
    assert_eq!(owner.die(&slot_dirs, true), ((0..20).collect(), false));
}

/// The arena may come from another version. The committed records are delivered at once, and the
/// rest by a process that can read the arena.
#[test]
fn an_unreadable_arena_is_kept_until_it_can_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let mut owner = Owner::new(&slot_dirs);
    let mut ring_writer = RingWriter::obtain(owner.arena.clone()).unwrap();
    let arena = owner.slot.arena_path();
    log(&mut ring_writer, 0..10, 100);
    // Simulate a crash after the commit but before the rings are released.
    let before = fs::read(&arena).unwrap();
    owner.drain(false);
    write_over(&arena, &before);
    log(&mut ring_writer, 10..20, 100);
    drop(ring_writer);
    let header = fs::read(&arena).unwrap()[..128].to_vec();
    write_over(&arena, &[0xff; 128]);
    let (options, clock, left) =
        (owner.options.clone(), owner.clock, (owner.slot.instance(), false));
    assert_eq!(owner.die(&slot_dirs, false), ((0..10).collect(), false));
    assert_eq!(adopt(&slot_dirs, &options, &clock, left), (vec![], false));
    assert!(slot_dirs.scan().has_orphans(), "it waits");
    write_over(&arena.with_extension("unreadable"), &header);
    assert_eq!(adopt(&slot_dirs, &options, &clock, left), ((10..20).collect(), false));
    assert!(!slot_dirs.scan().has_orphans() && !dir.path().join("ring/test").exists());
}

/// Overwrites the start of the file without truncating it, since it may be mapped.
fn write_over(path: &Path, bytes: &[u8]) {
    fs::OpenOptions::new().write(true).open(path).unwrap().write_all_at(bytes, 0).unwrap();
}

/// Returns the time that recovery gives a record with the owner's `ticks`.
fn recovered_time(owner: &Owner, ticks: u64) -> u64 {
    let rings = OrphanRings::open(&owner.slot, &mut Vec::new(), &owner.options, &owner.clock);
    rings.unwrap().unwrap().calibration.wall_nanos_of(ticks)
}

fn set_creation_time(slot: &Slot, nanos: u64) {
    let path = slot.arena_path().with_file_name(crate::sys::fs::lock::LOCK_FILE);
    let lock = fs::File::options().write(true).open(path).unwrap();
    lock.set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_nanos(nanos)).unwrap();
}

#[test]
fn an_arena_without_a_time_anchor_from_another_boot_gets_the_time_of_its_slot() {
    const CREATED: u64 = 1_000_000_000_000_000_000;
    let dir = tempfile::tempdir().unwrap();
    let owner = Owner::new(&slot_dirs(dir.path()));
    log(&mut RingWriter::obtain(owner.arena.clone()).unwrap(), 0..3, 20);
    set_creation_time(&owner.slot, CREATED);
    assert_eq!(recovered_time(&owner, 77), CREATED);
    // The arena keeps that time if it moves to a newer slot.
    set_creation_time(&owner.slot, owner.clock.wall_nanos());
    assert_eq!(recovered_time(&owner, 77), CREATED);
}

#[test]
fn an_arena_without_a_time_anchor_from_this_boot_keeps_the_time_of_the_call() {
    let dir = tempfile::tempdir().unwrap();
    let owner = Owner::new(&slot_dirs(dir.path()));
    log(&mut RingWriter::obtain(owner.arena.clone()).unwrap(), 0..3, 20);
    let created = crate::sys::time::uptime::boot_time();
    set_creation_time(&owner.slot, created);
    let call = owner.clock.calibrate();
    if owner.clock.counts_from_boot() {
        assert!(recovered_time(&owner, call.ticks).abs_diff(call.wall_nanos) < 1_000_000_000);
    } else {
        assert_eq!(recovered_time(&owner, 77), created);
    }
}

/// The process that recovers an orphan may run in another container.
#[test]
fn recovered_records_keep_the_origin_of_their_process() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let Owner { slot, options, clock, arena, consumer, writer, .. } = Owner::new(&slot_dirs);
    log(&mut RingWriter::obtain(arena.clone()).unwrap(), 0..1, 20);
    let (instance, path) = (slot.instance(), slot.arena_path());
    drop((slot, arena, consumer, writer));
    let mut bytes = fs::read(&path).unwrap();
    let own = prepare::origin(&options.settings);
    assert!(bytes[ring::layout::ORIGIN_AT..].starts_with(own.as_bytes()));
    bytes[ring::layout::ORIGIN_AT..][..10].copy_from_slice(b"shop pod-7");
    fs::write(&path, bytes).unwrap();

    let slot = slot_dirs.adopt(&slot_dirs.location(), instance).unwrap();
    let mut orphan = OpenOrphan::begin(slot, &options, &clock, &slot_dirs, false).unwrap();
    while orphan.commit_next().unwrap() {}
    let frame = orphan.finish().unwrap().unwrap().reader.next().unwrap();
    assert!(String::from_utf8_lossy(frame.body()).contains("shop pod-7"));
}
