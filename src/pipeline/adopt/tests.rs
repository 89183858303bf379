//! What the rings of a left slot hold: each record once, wherever they go and whatever had been
//! read of them.

use std::os::unix::fs::{FileExt, PermissionsExt};

use super::*;

use crate::config::Config;
use crate::pipeline::prepare;
use crate::primitives::ids::StreamId;
use crate::record::{Record, Severity};
use crate::ring::Producer;

/// A process as far as its slot goes: the batcher's work is done by hand.
struct Owner {
    slot: Slot,
    arena: Arc<Arena>,
    consumer: Consumer,
    writer: spool::Writer,
    encoder: Encoder,
    options: Options,
    clock: Clock,
    next_record: u64,
    tickets: u64,
}

pub(in crate::pipeline) fn slot_dirs(dir: &Path) -> SlotDirs {
    fs::set_permissions(dir, fs::Permissions::from_mode(0o700)).unwrap();
    SlotDirs::new(Some(&dir.join("ring")), Some(&dir.join("spool")), "test")
}

impl Owner {
    fn new(slot_dirs: &SlotDirs) -> Self {
        let config = Config::from_url("receivers://localhost:1/t?codec=none&ring.bytes_max=1MiB");
        let settings = Arc::new(config.unwrap().settings().unwrap());
        let slot = slot_dirs.create().unwrap();
        let (arena, _) = prepare::make_arena(&slot, &settings, &[]).unwrap();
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

    /// Takes what is in the rings; into memory alone where the disk `refuses` it.
    fn drain(&mut self, refuses: bool) {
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
        self.arena.progress(0).store_numbered(self.next_record);
        self.consumer.release(group.positions());
        self.consumer.reclaim_closed();
        self.writer.publish();
    }

    /// Is killed; the numbers of the records that others find, in whichever slot, and whether they
    /// found damage.
    fn die(self, slot_dirs: &SlotDirs, is_disk_full: bool) -> (Vec<u32>, bool) {
        let Owner { slot, options, clock, arena, consumer, writer, .. } = self;
        let instance = slot.instance();
        drop((slot, arena, consumer, writer));
        adopt(slot_dirs, &options, &clock, (instance, is_disk_full))
    }
}

/// Delivers what is in a left slot, and in those that are made of it.
pub(in crate::pipeline) fn adopt(
    slot_dirs: &SlotDirs,
    options: &Options,
    clock: &Clock,
    (left, is_disk_full): (InstanceId, bool),
) -> (Vec<u32>, bool) {
    let mut waiting = vec![(0, left, is_disk_full)];
    let searched = slot_dirs.searched();
    let (mut found, mut is_damaged) = (Vec::new(), false);
    while let Some((place, instance, moves_rings)) = waiting.pop() {
        let slot = searched[place].adopt(instance).unwrap();
        // Each place has that of the first release behind it.
        let rings_to = if moves_rings { 2 - place } else { place };
        let to = &searched[rings_to];
        let mut adopting = OpenOrphan::begin(slot, options, clock, to, moves_rings).unwrap();
        waiting.extend(adopting.rings_moved_to().map(|instance| (rings_to, instance, false)));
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
    producer: &mut Producer,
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
        producer.push(&record).unwrap();
    }
}

/// The newest group in a file names positions that the arena is far beyond.
#[test]
fn what_was_delivered_from_memory_is_not_sent_again_and_what_is_behind_it_is_found() {
    // Within one chunk, and over several of which the first were given back.
    for bytes in [100, 4_000] {
        let dir = tempfile::tempdir().unwrap();
        let slot_dirs = slot_dirs(dir.path());
        let mut owner = Owner::new(&slot_dirs);
        let mut producer = Producer::claim(owner.arena.clone()).unwrap();
        log(&mut producer, 0..10, bytes);
        owner.drain(false);
        log(&mut producer, 10..20, bytes);
        owner.drain(true);
        owner.arena.progress(0).store_ended(20, 0..0);
        log(&mut producer, 20..30, bytes);
        drop(producer);
        let expected = (0..10).chain(20..30).collect();
        assert_eq!(owner.die(&slot_dirs, false), (expected, false), "{bytes}");
    }
}

/// The ring of a thread that ended begins anew behind the positions that the spool names.
#[test]
fn a_ring_that_had_another_thread_before_moves_whole() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let mut owner = Owner::new(&slot_dirs);
    let mut producer = Producer::claim(owner.arena.clone()).unwrap();
    log(&mut producer, 0..10, 100);
    drop(producer);
    owner.drain(false);
    let mut producer = Producer::claim(owner.arena.clone()).unwrap();
    log(&mut producer, 10..20, 100);
    drop(producer);
    assert_eq!(owner.die(&slot_dirs, true), ((0..20).collect(), false));
}

/// A process of another version left them, say. What was committed is delivered, the rest by
/// whoever can read it.
#[test]
fn rings_that_cannot_be_read_wait_for_somebody_who_can() {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let mut owner = Owner::new(&slot_dirs);
    let mut producer = Producer::claim(owner.arena.clone()).unwrap();
    let arena = owner.slot.arena_path();
    log(&mut producer, 0..10, 100);
    // Killed before the rings were told what was committed.
    let before = fs::read(&arena).unwrap();
    owner.drain(false);
    write_over(&arena, &before);
    log(&mut producer, 10..20, 100);
    drop(producer);
    let header = fs::read(&arena).unwrap()[..128].to_vec();
    write_over(&arena, &[0xff; 128]);
    let (options, clock, left) =
        (owner.options.clone(), owner.clock, (owner.slot.instance(), false));
    assert_eq!(owner.die(&slot_dirs, false), ((0..10).collect(), false));
    assert_eq!(adopt(&slot_dirs, &options, &clock, left), (vec![], false));
    assert!(slot_dirs.has_orphans(), "it waits");
    write_over(&arena.with_extension("unreadable"), &header);
    assert_eq!(adopt(&slot_dirs, &options, &clock, left), ((10..20).collect(), false));
    assert!(!slot_dirs.has_orphans() && !dir.path().join("ring/test").exists());
}

/// Where somebody may have it mapped.
fn write_over(path: &Path, bytes: &[u8]) {
    fs::OpenOptions::new().write(true).open(path).unwrap().write_all_at(bytes, 0).unwrap();
}
