//! Simulates a crash and a power loss at every write, and halfway through it. The recovered state
//! is checked against the calls that had returned by then.
//!
//! The disk takes a snapshot at every write, so one simulation yields every crash state. Each state
//! is recovered, and the recovery is in turn crashed at each of its own writes.

use super::disk::{Image, MemoryDisk};
use super::*;
use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;

/// The disk's write count before and after a call.
type Span = Range<usize>;

/// Whether the call in `span` had taken effect if the process crashed after `writes` writes.
/// Returns `None` if the call was in progress, in which case either answer is valid.
fn had_happened(span: &Span, writes: usize) -> Option<bool> {
    if span.end <= writes {
        Some(true)
    } else if writes <= span.start {
        Some(false)
    } else {
        None
    }
}

/// What the process did to one batch.
#[derive(Debug)]
struct Entry {
    first_record: u64,
    records: u32,
    /// The group's number, from 1. It is also the ring position that the group commits.
    group: u64,
    committed: Span,
    bindings: Vec<(Span, SendState)>,
    ended: Option<(Span, Resolution)>,
}

struct Simulation {
    disk: MemoryDisk,
    options: Options,
    entries: Vec<Entry>,
    groups: u64,
    /// Pairs of a write count and the last group whose ring positions had been saved by then.
    released: Vec<(usize, u64)>,
    open: VecDeque<Frame>,
    compactions: usize,
}

/// Returns the ring position that `group` commits. Groups alternate between two rings.
fn drained(group: u64) -> SourcePosition {
    position((group % 2) as u32, group)
}

/// How far `ring` was drained by all groups up to `group`.
fn drained_through(group: u64, ring: u32) -> u64 {
    let is_of_ring = |group: &u64| drained(*group).part == position(ring, 0).part;
    (1..=group).rev().find(is_of_ring).unwrap_or(0)
}

fn directory() -> PathBuf {
    PathBuf::from(INSTANCE.to_string())
}

fn options_with(sync: Sync) -> Options {
    Options { store: Some(StoreKind::File), sync, ..options(8) }
}

impl Simulation {
    fn spanned<T>(&self, call: impl FnOnce() -> T) -> (Span, T) {
        let before = self.disk.writes();
        let result = call();
        (before..self.disk.writes(), result)
    }

    /// Recovers the spool, as the next process would.
    fn recover(&mut self) -> (Writer, Reader) {
        let disk = Arc::new(self.disk.clone());
        let adopter = recover_on(disk, &directory(), &self.options).unwrap();
        self.released.push((self.disk.writes(), self.groups));
        (adopter.writer, adopter.reader)
    }

    /// Simulates one process, which commits, saves send states, resolves and compacts. The newest
    /// batches and a few others stay unresolved.
    fn live(&mut self, (mut writer, mut reader): (Writer, Reader), groups: usize) {
        for round in 0..groups {
            let batches = match round % 8 {
                // Larger than a segment: its file is not used again.
                5 => &[(2, 70_000)][..],
                0 | 2 | 4 | 6 => &[(2, 9_000), (1, 9_000)],
                _ => &[(3, 20_000)],
            };
            self.commit(&mut writer, batches);
            if round % 3 > 0 {
                self.released.push((self.disk.writes(), self.groups));
                writer.publish();
            }
            writer.prepare(Moment(0));
            for _ in 0..2 {
                if let Some(frame) = reader.next() {
                    self.bind(&mut reader, &frame);
                    let is_blocked = frame.record_count() == 1 && frame.first_record() % 4 == 0;
                    self.open.extend((!is_blocked).then_some(frame));
                }
            }
            while self.open.len() > 3 {
                self.resolve(&mut reader, round % 3);
            }
            self.compactions +=
                usize::from(round % 4 == 3 && reader.compactor().compact(true, None, thin));
        }
        self.open.clear();
    }

    /// Simulates the last process, which resolves all remaining batches and removes the spool.
    fn finish(&mut self, (writer, mut reader): (Writer, Reader)) {
        while let Some(frame) = reader.next() {
            self.open.push_back(frame);
            self.resolve(&mut reader, 0);
        }
        assert!(remove_drained(writer, reader).unwrap());
    }

    fn commit(&mut self, writer: &mut Writer, batches: &[(u32, usize)]) {
        let mut first_record = writer.next_record();
        let ends = [drained(self.groups + 1)];
        let (committed, result) = self.spanned(|| commit(writer, &ends, batches));
        match result {
            Ok(_) => self.groups += 1,
            Err(CommitError::Full { .. }) => return,
            Err(error) => panic!("{error}"),
        }
        for (records, _) in batches {
            let (group, committed) = (self.groups, committed.clone());
            let (bindings, ended) = (Vec::new(), None);
            let records = *records;
            self.entries.push(Entry { first_record, records, group, committed, bindings, ended });
            first_record += u64::from(records);
        }
    }

    fn entry(&mut self, frame: &Frame) -> &mut Entry {
        let is_it = |entry: &&mut Entry| entry.first_record == frame.first_record();
        self.entries.iter_mut().find(is_it).unwrap()
    }

    fn bind(&mut self, reader: &mut Reader, frame: &Frame) {
        for base_sequence in 0..3 {
            let send_state = SendState {
                producer_id: 1 << 40,
                epoch: 7,
                base_sequence,
                partition: 2,
                batch_crc: base_sequence.cast_unsigned(),
                cluster_topic: ClusterTopicId::default(),
                part: SplitProgress::default(),
            };
            let (span, bound) = self.spanned(|| reader.save_send_state(frame, &send_state));
            bound.unwrap();
            self.entry(frame).bindings.push((span, send_state));
        }
    }

    fn resolve(&mut self, reader: &mut Reader, index: usize) {
        let frame = self.open.remove(index).unwrap();
        let resolution = match frame.first_record() % 4 {
            0 => Resolution::Dropped(DropReason::Quota),
            1 => Resolution::Unconfirmed,
            _ => Resolution::Delivered,
        };
        let (span, ()) = self.spanned(|| reader.resolve(&frame, resolution));
        self.entry(&frame).ended = Some((span, resolution));
    }

    /// Recovers from `image`, the snapshot after `writes` writes, and checks the result. Returns
    /// the snapshots that were taken during recovery.
    fn judge(&self, writes: usize, image: &Image) -> Vec<Image> {
        let disk = MemoryDisk::of(image.clone());
        let adopter = recover_on(Arc::new(disk.clone()), &directory(), &self.options).unwrap();
        let images = disk.images();
        assert_eq!(adopter.report.set_aside, []);
        if adopter.report.tail_unknown {
            // The spool was not yet created or already removed, so a new instance must follow.
            let is_over = |entry: &Entry| {
                let ended = entry.ended.as_ref();
                had_happened(&entry.committed, writes) == Some(false)
                    || ended.is_some_and(|(span, _)| had_happened(span, writes) == Some(true))
            };
            assert!(self.entries.iter().all(is_over));
            return images;
        }
        let (kept, rest) = self.entries.split_at(
            self.entries.partition_point(|entry| entry.first_record < adopter.next_record),
        );
        assert!(kept.iter().all(|entry| had_happened(&entry.committed, writes) != Some(false)));
        assert!(
            rest.iter().all(|entry| had_happened(&entry.committed, writes) != Some(true)),
            "a number would be used again"
        );
        let (last, next) = (kept.last(), rest.first());
        let group = last.map_or(0, |entry| entry.group);
        assert!(next.is_none_or(|entry| entry.group > group), "half a group counts");
        let released = self.released.iter().rev().find(|(before, _)| *before < writes);
        let released = released.map_or(0, |(_, group)| *group);
        for ring in [0, 1] {
            let found = adopter.positions.iter().find(|it| it.part == position(ring, 0).part);
            let found = found.map_or(0, |it| it.place).max(drained_through(released, ring));
            assert_eq!(found, drained_through(group, ring), "sealed twice, or never");
        }
        self.check_frames(writes, kept, adopter);
        images
    }

    fn check_frames(&self, writes: usize, kept: &[Entry], mut adopter: Recovered) {
        let frames = drain(&mut adopter.reader);
        let mut left = frames.iter().peekable();
        let (mut ended, mut lost) = ([0; 3], BTreeSet::new());
        for entry in kept {
            let frame = left.next_if(|frame| frame.first_record() == entry.first_record);
            let end = entry.ended.as_ref();
            let had_ended = end.map_or(Some(false), |(span, _)| had_happened(span, writes));
            assert!(had_ended.is_none_or(|had| had == frame.is_none()), "{entry:?}");
            if let Some(frame) = frame {
                assert_eq!(check(frame), (entry.first_record, entry.records));
                check_send_state(writes, entry, frame.send_state());
                continue;
            }
            let records = entry.first_record..entry.first_record + u64::from(entry.records);
            match end.unwrap().1 {
                Resolution::Delivered => ended[0] += u64::from(entry.records),
                Resolution::Unconfirmed => ended[1] += u64::from(entry.records),
                Resolution::Dropped(_) => {
                    ended[2] += u64::from(entry.records);
                    lost.extend(records);
                }
            }
        }
        assert!(left.next().is_none(), "twice, or out of order");
        let totals = adopter.reader.totals();
        let dropped = totals.dropped.iter().sum();
        assert_eq!([totals.delivered, totals.unconfirmed, dropped], ended);
        assert_eq!((totals.damaged, adopter.reader.take_damage()), (0, None));
        let named = adopter.reader.take_adopted_losses().flat_map(|lost| lost.records);
        assert_eq!(named.collect::<BTreeSet<_>>(), lost, "losses are named");
        assert_conserved(&adopter.reader);
    }

    /// Checks recovery after a power loss. Resolved batches may reappear, but no committed,
    /// unresolved batch may be missing.
    fn judge_power_cut(&self, writes: usize, image: Image) {
        let disk = Arc::new(MemoryDisk::of(image));
        let mut adopter = recover_on(disk, &directory(), &self.options).unwrap();
        let frames = drain(&mut adopter.reader);
        let mut found: BTreeSet<u64> = frames.iter().map(|frame| check(frame).0).collect();
        assert_eq!(found.len(), frames.len(), "twice");
        for entry in &self.entries {
            let was_committed = had_happened(&entry.committed, writes);
            let end = entry.ended.as_ref();
            let had_ended = end.map_or(Some(false), |(span, _)| had_happened(span, writes));
            let exists = found.remove(&entry.first_record);
            assert!(!exists || was_committed != Some(false), "{entry:?}");
            assert!(exists || was_committed != Some(true) || had_ended != Some(false), "{entry:?}");
            let is_free = adopter.next_record <= entry.first_record && !adopter.report.tail_unknown;
            assert!(!is_free || was_committed != Some(true), "a number would be used again");
        }
        assert!(found.is_empty(), "nobody committed {found:?}");
        let damages = std::iter::from_fn(|| adopter.reader.take_damage());
        for record in damages.flat_map(|damage| damage.records) {
            // Only a commit in progress can be lost: its records were only in the rings.
            let entry = self.entries.iter().rfind(|entry| entry.first_record <= record).unwrap();
            assert_eq!(had_happened(&entry.committed, writes), None, "{record} is no loss");
        }
        assert_conserved(&adopter.reader);
    }
}

/// Checks that the recovered send state is the last one saved, or the one that was being saved.
fn check_send_state(writes: usize, entry: &Entry, send_state: Option<SendState>) {
    let had = |wanted| {
        let had = move |(span, _): &&(Span, SendState)| had_happened(span, writes) == wanted;
        entry.bindings.iter().rev().find(had).map(|(_, send_state)| *send_state)
    };
    assert!(
        send_state == had(Some(true)) || send_state == had(None),
        "{send_state:?} of {entry:?}"
    );
}

/// Simulates consecutive processes, each of which commits the number of groups given in `lives`.
/// The last process removes the spool.
fn simulate(sync: Sync, lives: [usize; 3]) -> Simulation {
    let (disk, options) = (MemoryDisk::of(Image::default()), options_with(sync));
    let spool = create_on(Arc::new(disk.clone()), &directory(), INSTANCE, &options).unwrap();
    let (entries, released, open) = (Vec::new(), Vec::new(), VecDeque::new());
    let mut simulation =
        Simulation { disk, options, entries, groups: 0, released, open, compactions: 0 };
    simulation.live(spool, lives[0]);
    for groups in &lives[1..] {
        let adopter = simulation.recover();
        simulation.live(adopter, *groups);
    }
    let last = simulation.recover();
    simulation.finish(last);
    assert_eq!(simulation.groups, lives.iter().sum::<usize>() as u64, "the spool was full");
    assert!(simulation.compactions >= 2);
    simulation
}

#[test]
fn a_crash_at_every_write_loses_nothing_and_repeats_nothing() {
    let simulation = simulate(Sync::None, [20, 10, 10]);
    for (writes, image) in simulation.disk.images().iter().enumerate() {
        for (write, image) in simulation.judge(writes, image).iter().enumerate().skip(1) {
            println!("crash after write {writes}, then in the recovery after write {write}");
            simulation.judge(writes, image);
        }
    }
}

#[test]
fn a_power_cut_at_every_write_loses_nothing_that_was_synced() {
    let simulation = simulate(Sync::Batch, [10, 5, 0]);
    for (writes, image) in simulation.disk.images().iter().enumerate() {
        for (way, image) in image.after_power_cuts().enumerate() {
            println!("power cut after write {writes}, in way {way}");
            simulation.judge_power_cut(writes, image);
        }
    }
}

/// A Kafka batch with records from two frames, and the writes that saved and acknowledged it.
struct Sent {
    batch: SavedBatch,
    saved: Span,
    acknowledged: Option<Span>,
}

/// Sends frames of mixed keys to three partitions, of which the last one answers only at first.
/// Returns the writes that committed each group of 60 records, and the batches.
fn run_keyed(disk: &MemoryDisk, options: &Options) -> (Vec<Span>, Vec<Sent>) {
    let spool = create_on(Arc::new(disk.clone()), &directory(), INSTANCE, options);
    let (mut writer, mut reader) = spool.unwrap();
    reader.send_log().set_created_ms(1);
    let (mut commits, mut sent, mut compactions) = (Vec::new(), Vec::new(), 0);
    for first in (0..360).step_by(60) {
        let before = disk.writes();
        commit_to(&mut writer, ("t", MIXED_KEYS), &[], &[(30, 14_000); 2]).unwrap();
        commits.push(before..disk.writes());
        writer.publish();
        reader.index();
        for (part, is_blocked) in [(0..13, false), (13..16, first > 0), (16..30, false)] {
            let records = [first, first + 30].map(|it| it + part.start..it + part.end);
            let (batch, before) = (saved_batch(first as i32, records.clone()), disk.writes());
            let id = reader.send_log().save(None, &batch);
            reader.send_log().write();
            let saved = before..disk.writes();
            let acknowledged = (!is_blocked).then(|| {
                reader.send_log().mark_delivered(id);
                reader.send_log().write();
                let span = saved.end..disk.writes();
                for records in records {
                    reader.resolve_records(&queue("t"), records, Resolution::Delivered);
                }
                span
            });
            sent.push(Sent { batch, saved, acknowledged });
        }
        compactions += usize::from(reader.compactor().compact(true, None, thin));
    }
    assert_eq!(compactions, 2);
    (commits, sent)
}

/// Recovers as the sender does. Returns the unresolved records and the batches to send again.
fn adopt_keyed(image: Image, options: &Options) -> (Vec<u64>, Vec<SavedBatch>, Totals) {
    let disk = Arc::new(MemoryDisk::of(image));
    let mut reader = recover_on(disk, &directory(), options).unwrap().reader;
    while reader.index() {}
    let mut open = Vec::new();
    for (key, _, batch) in reader.take_saved_batches().unwrap() {
        let Some(outcome) = batch.outcome else {
            open.push(batch);
            continue;
        };
        batch.records.into_iter().for_each(|it| _ = reader.resolve_records(&key, it, outcome));
    }
    assert_conserved(&reader);
    (unresolved(&mut reader, &queue("t")), open, reader.totals())
}

#[test]
fn a_crash_at_every_write_divides_no_batch_of_mixed_keys() {
    let (disk, options) = (MemoryDisk::of(Image::default()), options_with(Sync::None));
    let (_, sent) = run_keyed(&disk, &options);
    for (writes, image) in disk.images().into_iter().enumerate() {
        println!("crash after write {writes}");
        let (left, open, totals) = adopt_keyed(image, &options);
        let mut delivered = 0;
        for it in sent.iter().filter(|it| it.batch.records[0].start < totals.records) {
            let is_delivered = it.acknowledged.as_ref().is_some_and(|span| span.end <= writes);
            let mut records = it.batch.records.iter().cloned().flatten();
            assert!(records.all(|record| left.contains(&record) != is_delivered));
            assert_eq!(open.contains(&it.batch), it.saved.end <= writes && !is_delivered);
            delivered += if is_delivered { it.batch.record_count() } else { 0 };
        }
        assert_eq!((totals.delivered, totals.damaged), (delivered, 0));
    }
}

#[test]
fn a_power_cut_at_every_write_loses_no_unacknowledged_record_of_mixed_keys() {
    let (disk, options) = (MemoryDisk::of(Image::default()), options_with(Sync::Batch));
    let (commits, sent) = run_keyed(&disk, &options);
    for (writes, image) in disk.images().iter().enumerate() {
        let committed = 60 * commits.iter().filter(|span| span.end <= writes).count() as u64;
        let is_open = |it: &&Sent| it.acknowledged.as_ref().is_none_or(|span| writes < span.end);
        let open = sent.iter().filter(is_open).flat_map(|it| it.batch.records.clone()).flatten();
        let expected: Vec<u64> = open.filter(|record| *record < committed).collect();
        for (way, image) in image.after_power_cuts().enumerate() {
            let (left, ..) = adopt_keyed(image, &options);
            assert!(expected.iter().all(|it| left.contains(it)), "write {writes}, way {way}");
        }
    }
}

#[test]
fn the_batches_of_many_partitions_share_one_write_to_save_them_and_one_to_mark_them() {
    let disk = MemoryDisk::of(Image::default());
    let spool = create_on(Arc::new(disk.clone()), &directory(), INSTANCE, &options(8));
    let (_writer, mut reader) = spool.unwrap();
    // The disk counts each half of a write.
    let before = disk.writes();
    let writes = || (disk.writes() - before) / 2;
    let mut ids = Vec::new();
    for partition in 0..1_000 {
        let batch = SavedBatch { partition, ..saved_batch(0, [0..1]) };
        ids.push(reader.send_log().save(None, &batch));
    }
    reader.send_log().write();
    assert_eq!(writes(), 1);
    for id in ids {
        reader.send_log().mark_delivered(id);
    }
    reader.send_log().write();
    assert_eq!(writes(), 2);
}
