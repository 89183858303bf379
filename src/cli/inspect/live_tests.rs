//! Tests the readers against simulated receivers, which write, restart, rotate, compress and
//! delete files between any two steps of a reader. The test module `live_readers` does that with
//! real processes.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};

use logdrive::InstanceId;
use logdrive::config::Codec;
use logdrive::internals::cli::accounting::BatchIdentity;
use logdrive::internals::cli::batch;
use logdrive::internals::cli::batch::{Builder, Compressor, Origin, Record};
use logdrive::internals::cli::segments::{Deleted, Found, SegmentReader, layout, snapshot};
use logdrive::internals::testing::segments::{Outcome, compress};
use proptest::prelude::*;

use crate::inspect::catalogue::Catalogue;
use crate::inspect::records;
use crate::inspect::records::{CataloguedRecord, ReadError};
use crate::inspect::timeline::Timeline;
use crate::inspect::verification::Period;
use crate::inspect::verification::directories::Directories;
use crate::inspect::verification::verifier::{Request, Verifier};

const INSTANCE: InstanceId = InstanceId([1; 16]);

/// A batch whose values are the record numbers.
fn batch(numbers: Range<u64>, offset: u64, time_ms: impl Fn(u64) -> i64) -> Vec<u8> {
    let mut builder = Builder::with_capacity(0);
    for number in numbers.clone() {
        let (value, headers) = (number.to_be_bytes(), std::iter::empty());
        let timestamp_ms = time_ms(number);
        builder.push(&Record { timestamp_ms, key: None, value: Some(&value), headers });
    }
    let (first_record, record_count) = (numbers.start, numbers.count() as u32);
    let identity =
        BatchIdentity { instance: INSTANCE, batch: first_record, first_record, record_count };
    let (mut body, mut compressor) = (Vec::new(), Compressor::new(Codec::None, None).unwrap());
    let mut sealed = builder.seal(&identity, &mut compressor, &mut body).unwrap();
    batch::bind(&mut sealed.header, sealed.body_crc, sealed.body_bytes, 1, 0, 0);
    batch::set_base_offset(&mut sealed.header, offset);
    [&sealed.header[..], &body].concat()
}

fn number(record: &CataloguedRecord<'_>) -> u64 {
    u64::from_be_bytes(record.view.value.unwrap().try_into().unwrap())
}

struct Partition {
    dir: PathBuf,
    /// The segments and their record numbers, oldest first.
    segments: VecDeque<(PathBuf, Vec<u64>)>,
    file: File,
    next_offset: u64,
    /// A batch that is partly written: its records, its bytes, and how many of them are written.
    partial: Option<(Range<u64>, Vec<u8>, usize)>,
}

impl Partition {
    fn create(dir: PathBuf) -> Self {
        fs::create_dir_all(&dir).unwrap();
        let path = dir.join(layout::segment_name(0));
        let file = File::options().append(true).create(true).open(&path).unwrap();
        Self { dir, segments: [(path, Vec::new())].into(), file, next_offset: 0, partial: None }
    }

    fn begin(&mut self, numbers: Range<u64>, random: &mut fastrand::Rng) {
        self.finish();
        let bytes = batch(numbers.clone(), self.next_offset, u64::cast_signed);
        let written = random.usize(..bytes.len());
        self.file.write_all(&bytes[..written]).unwrap();
        self.partial = Some((numbers, bytes, written));
    }

    fn finish(&mut self) {
        if let Some((numbers, bytes, written)) = self.partial.take() {
            self.file.write_all(&bytes[written..]).unwrap();
            self.next_offset += numbers.end - numbers.start;
            self.segments.back_mut().unwrap().1.extend(numbers);
        }
    }

    /// Truncates the partly written batch, as a receiver does when it restarts. Returns the record
    /// numbers of that batch, or `None` if there was none.
    fn restart(&mut self) -> Option<Range<u64>> {
        let (numbers, _, written) = self.partial.take()?;
        self.file.set_len(self.file.metadata().unwrap().len() - written as u64).unwrap();
        Some(numbers)
    }

    fn rotate(&mut self) {
        self.finish();
        if !self.segments.back().unwrap().1.is_empty() {
            let path = self.dir.join(layout::segment_name(self.next_offset));
            self.file = File::options().append(true).create(true).open(&path).unwrap();
            self.segments.push_back((path, Vec::new()));
        }
    }

    fn compress(&self) {
        for (path, _) in self.segments.iter().rev().skip(1) {
            assert_eq!(compress(path, || true).unwrap(), Outcome::Compressed);
        }
    }

    /// Deletes the oldest segment unless it is active, and returns its records.
    fn expire(&mut self) -> Vec<u64> {
        if self.segments.len() == 1 {
            return Vec::new();
        }
        let (path, numbers) = self.segments.pop_front().unwrap();
        let root = self.dir.parent().unwrap();
        let mut deleted = Deleted::read(root).unwrap();
        deleted.add([(INSTANCE, numbers.iter().map(|it| *it..it + 1).collect())].into());
        deleted.write(root).unwrap();
        fs::remove_file(path).unwrap();
        numbers
    }
}

/// Two receivers with two topics each, and one producer.
struct Receivers {
    _root: tempfile::TempDir,
    dirs: [PathBuf; 2],
    partitions: Vec<Partition>,
    random: fastrand::Rng,
    logged: u64,
    deleted: BTreeSet<u64>,
}

impl Receivers {
    fn new(seed: u64) -> Self {
        let root = tempfile::tempdir_in("/dev/shm").unwrap();
        let dirs = ["r1", "r2"].map(|name| root.path().join(name));
        let partitions = dirs.iter().flat_map(|dir| [dir.join("a-0"), dir.join("b-0")]);
        let (partitions, random) =
            (partitions.map(Partition::create).collect(), fastrand::Rng::with_seed(seed));
        let mut receivers =
            Self { _root: root, dirs, partitions, random, logged: 0, deleted: BTreeSet::new() };
        (0..10).for_each(|_| receivers.work());
        receivers
    }

    fn work(&mut self) {
        for _ in 0..self.random.usize(..6) {
            let partition = &mut self.partitions[self.random.usize(..4)];
            match self.random.usize(..11) {
                0 => partition.rotate(),
                1 => self.deleted.extend(partition.expire()),
                2 => {
                    if let Some(resent) = partition.restart() {
                        self.partitions[self.random.usize(..4)].begin(resent, &mut self.random);
                    }
                }
                3 | 4 => partition.finish(),
                5 => partition.compress(),
                _ => {
                    let first = self.logged;
                    self.logged += self.random.u64(1..20);
                    partition.begin(first..self.logged, &mut self.random);
                }
            }
        }
    }

    fn finish(&mut self) {
        self.partitions.iter_mut().for_each(Partition::finish);
    }

    fn stored(&self) -> BTreeSet<u64> {
        let segments = self.partitions.iter().flat_map(|partition| &partition.segments);
        segments.flat_map(|(_, numbers)| numbers).copied().collect()
    }

    /// Checks that each record in `owed` was printed once, or was deleted and reported as skipped.
    fn check(&self, owed: &BTreeSet<u64>, printed: &[u64], has_skipped: bool) {
        let unique: BTreeSet<u64> = printed.iter().copied().collect();
        assert_eq!(unique.len(), printed.len(), "duplicates");
        for number in owed.difference(&unique) {
            assert!(self.deleted.contains(number), "{number} is stored but was not printed");
            assert!(has_skipped, "{number} was skipped silently");
        }
        assert!(!has_skipped || !self.deleted.is_empty());
    }
}

fn read_step(timeline: &mut Timeline, printed: &mut Vec<u64>) -> bool {
    let print = |record: &CataloguedRecord<'_>, _: Option<Origin<'_>>| {
        printed.push(number(record));
        Ok::<_, ReadError>(())
    };
    timeline.read(print).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn cat_prints_what_was_stored_and_follow_prints_the_rest(seed: u64) {
        let (mut receivers, mut printed) = (Receivers::new(seed), Vec::new());
        let (owed, deleted_before) = (receivers.stored(), receivers.deleted.clone());
        let mut timeline = Timeline::of(&receivers.dirs, None, i64::MIN, None).unwrap();
        receivers.work();
        while read_step(&mut timeline, &mut printed) {
            receivers.work();
        }
        let has_skipped = timeline.take_skipped();
        receivers.check(&owed, &printed, has_skipped);
        for _ in 0..100 {
            if !read_step(&mut timeline, &mut printed) {
                timeline.rescan().unwrap();
            }
            receivers.work();
        }
        receivers.finish();
        for _ in 0..2 {
            while read_step(&mut timeline, &mut printed) {}
            timeline.rescan().unwrap();
        }
        let owed = (0..receivers.logged).filter(|it| !deleted_before.contains(it)).collect();
        receivers.check(&owed, &printed, has_skipped | timeline.take_skipped());
        assert_eq!(timeline.damaged(), 0);
    }

    #[test]
    fn cat_by_process_prints_what_was_stored(seed: u64) {
        let (mut receivers, mut printed) = (Receivers::new(seed), Vec::new());
        let (owed, files) = (receivers.stored(), snapshot::take(&receivers.dirs, None).unwrap());
        receivers.work();
        let (catalogue, has_skipped) = Catalogue::of_snapshot(&files).unwrap();
        let print = |record: &CataloguedRecord<'_>, _: Option<Origin<'_>>| {
            printed.push(number(record));
            receivers.work();
            Ok::<_, ReadError>(())
        };
        let skipped = records::for_each_stored(&catalogue, |at| files[at].open(), print).unwrap();
        receivers.check(&owed, &printed, has_skipped | skipped);
        assert!(printed.is_sorted() && catalogue.damaged == 0);
    }

    #[test]
    fn verify_finds_nothing_missing_or_damaged(seed: u64) {
        let mut receivers = Receivers::new(seed);
        let dirs = receivers.dirs.clone();
        let mut verifier = Verifier::new(Box::new(Directories::new(&dirs)), Request::default());
        verifier.read(Period::ALL_TIME, 0, &mut |_, _| receivers.work()).unwrap();
        receivers.finish();
        receivers.work();
        verifier.refresh(0).unwrap();
        let account = verifier.conclude().unwrap().account;
        assert_eq!((account.missing(), &account.damaged[..]), (0, &[][..]));
    }
}

fn one_partition(root: &Path) -> ([PathBuf; 1], Partition) {
    ([root.to_owned()], Partition::create(root.join("a-0")))
}

#[test]
fn slow_batches_appended_while_the_read_ahead_is_full_are_read_after_a_rescan() {
    const STORED: u64 = 76_000;
    let root = tempfile::tempdir().unwrap();
    let ((dirs, mut partition), mut printed) = (one_partition(root.path()), Vec::new());
    let mut append = |numbers: Range<u64>| {
        let batches = numbers.flat_map(|at| batch(at..at + 1, at, u64::cast_signed));
        partition.file.write_all(&batches.collect::<Vec<_>>()).unwrap();
    };
    append(0..STORED);
    let mut timeline = Timeline::of(&dirs, None, i64::MIN, None).unwrap();
    while printed.is_empty() {
        assert!(read_step(&mut timeline, &mut printed));
    }
    assert!(timeline.progress().0 < timeline.progress().1, "the look-ahead holds everything");
    append(STORED..STORED + 300);
    for expected in [STORED, STORED + 300] {
        while read_step(&mut timeline, &mut printed) {}
        assert!(printed.iter().copied().eq(0..expected) && timeline.damaged() == 0);
        timeline.rescan().unwrap();
    }
}

#[test]
fn torn_tail_overwritten_during_a_read_is_not_reported_as_damage() {
    let root = tempfile::tempdir().unwrap();
    let (_, mut partition) = one_partition(root.path());
    let [first, torn] = [batch(0..1, 0, |_| 0), batch(1..900, 1, |_| 0)];
    partition.file.write_all(&[&first, &torn[..torn.len() - 1]].concat()).unwrap();
    let mut reader = SegmentReader::open(&partition.segments[0].0).unwrap();
    // This buffers the torn bytes too.
    assert!(matches!(reader.next_found().unwrap(), Some(Found::Batch(_))));
    partition.file.set_len(first.len() as u64).unwrap();
    for offset in 1..3 {
        partition.file.write_all(&batch(offset..offset + 1, offset, |_| 0)).unwrap();
    }
    for offset in 1..3 {
        let found = reader.next_found().unwrap();
        assert!(matches!(found, Some(Found::Batch(it)) if it.header.base_offset == offset));
    }
}

#[test]
fn a_time_range_finds_records_that_are_older_than_the_first_of_their_batch() {
    let root = tempfile::tempdir().unwrap();
    let ((dirs, mut partition), mut printed) = (one_partition(root.path()), Vec::new());
    let batches = [batch(0..2, 0, |at| [900, 100][at as usize]), batch(2..3, 2, |_| 900)];
    partition.file.write_all(&batches.concat()).unwrap();
    let mut timeline = Timeline::of(&dirs, None, i64::MIN, None).unwrap();
    timeline.restrict_to(0..=500);
    while read_step(&mut timeline, &mut printed) {}
    assert_eq!(printed, [1, 0]);
}
