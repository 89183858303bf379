//! Tests that inspect a spool while it is written and after its files were damaged.

use super::*;

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use crate::primitives::checksum;
use crate::primitives::ids::{RingId, SourcePosition};
use crate::storage::spool::{
    BATCH_HEADER_BYTES, Batch, ClusterTopicId, Group, Options, Reader as SpoolReader, Resolution,
    SendState, SplitProgress, Writer,
};

const INSTANCE: InstanceId = InstanceId([3; 16]);
const BODY: [u8; 1000] = [7; 1000];

/// Commits `count` batches of ten records each, one per group.
fn commit(writer: &mut Writer, count: u64, partition: i32) {
    for number in 0..count {
        let batch = Batch {
            topic: "t",
            partition,
            severity_max: 2,
            batch_number: number,
            first_record: 10 * number,
            record_count: 10,
            max_timestamp: 5_000 + number.cast_signed(),
            header: &[0; BATCH_HEADER_BYTES],
            body: &BODY,
            body_crc: checksum::crc32c(&BODY),
        };
        let positions = [SourcePosition::of_ring(RingId(0), 64 * (number + 1))];
        let group = Group { first_record: 10 * number, positions: &positions, batches: &[batch] };
        writer.commit(&group).unwrap();
    }
    writer.publish();
}

fn spool(dir: &Path, batches: u64, partition: i32) -> (Writer, SpoolReader) {
    // The slot normally creates the directory. Without it, a spool stays in memory.
    DirBuilder::new().mode(0o700).create(dir).unwrap();
    let options = Options { segment_bytes: 64 << 10, ..Options::default() };
    let (mut writer, reader) = spool::create(dir, INSTANCE, &options).unwrap();
    commit(&mut writer, batches, partition);
    (writer, reader)
}

fn newest_segment(dir: &Path) -> PathBuf {
    let segments = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    segments.filter(|path| path.extension().is_some_and(|e| e == "seg")).max().unwrap()
}

#[test]
fn only_pending_batches_are_counted_while_the_spool_is_open() {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().join("spool");
    let (_writer, mut reader) = spool(dir, 200, -1);
    let all = read(dir, INSTANCE).unwrap();
    assert_eq!((all.batches, all.records, all.oldest_ms), (200, 2000, Some(5_000)));
    assert!(all.segments > 1 && all.bytes > 200_000 && all.segment_bytes > all.bytes);
    assert_eq!((all.bound.as_slice(), all.problems.as_slice()), (&[][..], &[][..]));

    let first = reader.next().unwrap();
    reader.resolve(&first, Resolution::Delivered);
    for base_sequence in [100, 110] {
        let frame = reader.next().unwrap();
        let send_state = SendState {
            producer_id: 77,
            epoch: 2,
            base_sequence,
            partition: 4,
            batch_crc: 1,
            cluster_topic: ClusterTopicId::default(),
            part: SplitProgress::default(),
        };
        reader.save_send_state(&frame, &send_state).unwrap();
    }
    let view = read(dir, INSTANCE).unwrap();
    assert_eq!((view.batches, view.records, view.oldest_ms), (199, 1990, Some(5_001)));
    let expected = Bound {
        topic: "t".to_owned(),
        partition: 4,
        producer_id: 77,
        epoch: 2,
        first_sequence: 100,
        last_sequence: 119,
        batches: 2,
    };
    assert_eq!(view.bound, [expected]);
}

#[test]
fn unresolved_records_and_send_log_sequences_are_reported() {
    for partition in [-1, spool::MIXED_KEYS] {
        let dir = tempfile::tempdir().unwrap();
        let dir = &dir.path().join("spool");
        let (_writer, mut reader) = spool(dir, 4, partition);
        reader.index();
        let key = reader.queues().next().unwrap().0.clone();
        let batch = SavedBatch { producer_id: 77, partition: 4, ..SavedBatch::default() };
        let mut save = |base_sequence, records: [_; 2]| {
            let records = records.to_vec();
            reader.send_log().save(None, &SavedBatch { base_sequence, records, ..batch.clone() })
        };
        let delivered = save(0, [0..10, 10..13]);
        save(13, [13..20, 20..22]);
        save(22, [22..25, 30..31]);
        reader.send_log().mark_delivered(delivered);
        reader.send_log().write();
        reader.resolve_records(&key, 0..2, Resolution::Unconfirmed);
        reader.resolve_records(&key, 2..13, Resolution::Delivered);
        let view = read(dir, INSTANCE).unwrap();
        assert_eq!((view.batches, view.records), (3, 27));
        let bound = view.bound.iter().map(|it| (it.first_sequence, it.last_sequence, it.batches));
        assert_eq!(Vec::from_iter(bound), [(13, 25, 2)]);
        assert_eq!((&*view.bound[0].topic, view.bound[0].partition), ("t", 4));
    }
}

#[test]
fn segments_that_a_compaction_replaced_are_not_counted() {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().join("spool");
    let (_writer, mut reader) = spool(dir, 200, -1);
    reader.index();
    let key = reader.queues().next().unwrap().0.clone();
    for first in (0..2000).step_by(100) {
        reader.resolve_records(&key, first + 10..first + 100, Resolution::Delivered);
    }
    let second = dir.join("00000000000000000002.seg");
    let replaced = fs::read(&second).unwrap();
    assert!(reader.compact_sparse());
    // Restore the replaced segment, as if a crash had prevented its removal.
    fs::write(second, replaced).unwrap();
    let view = read(dir, INSTANCE).unwrap();
    assert_eq!((view.records, view.segments, view.problems), (200, 3, vec![]));
    // The compacted segment is released.
    reader.resolve_records(&key, 0..2000, Resolution::Delivered);
    reader.release();
    let view = read(dir, INSTANCE).unwrap();
    assert_eq!((view.records, view.segments), (0, 2));
}

#[test]
fn invalid_files_are_reported_and_batches_after_damage_are_counted() {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().join("spool");
    drop(spool(dir, 30, -1));
    let good = newest_segment(dir);
    let mut bytes = fs::read(&good).unwrap();
    bytes[4096 + 2_000] ^= 1;
    fs::write(&good, &bytes).unwrap();
    let mut other_version = bytes[..64].to_vec();
    other_version[12] = 9;
    let crc = checksum::crc32c(&other_version[12..]);
    other_version[8..12].copy_from_slice(&crc.to_le_bytes());
    other_version.resize(8192, 0);
    fs::write(dir.join("00000000000000000090.seg"), &other_version).unwrap();
    fs::write(dir.join("00000000000000000091.seg"), [0xff; 8192]).unwrap();
    fs::write(dir.join("00000000000000000092.seg"), b"short").unwrap();
    fs::create_dir(dir.join("00000000000000000093.seg")).unwrap();
    std::os::unix::fs::symlink(&good, dir.join("00000000000000000094.seg")).unwrap();
    let view = read(dir, INSTANCE).unwrap();
    assert_eq!((view.batches, view.segments), (29, 1), "{view:?}");
    let problems: Vec<&str> = view.problems.iter().map(|(_, problem)| problem.as_str()).collect();
    assert_eq!(problems.len(), 6, "{problems:?}");
    assert!(problems[0].ends_with("among its batches are unreadable"), "{problems:?}");
    assert!(problems[1].contains("version 9"), "{problems:?}");
    assert!(problems[2].contains("invalid segment"), "{problems:?}");
    assert!(problems[3].contains("5 bytes"), "{problems:?}");
    assert!(problems[4].contains("regular file"), "{problems:?}");
    assert!(problems[5].contains("cannot be read"), "{problems:?}");
    let stranger = read(dir, InstanceId([4; 16])).unwrap();
    assert_eq!((stranger.batches, stranger.segments), (0, 0));
    assert!(stranger.problems[0].1.contains("belongs to instance"), "{:?}", stranger.problems[0]);

    // The number in the file name and the checksums make up for a lost header.
    bytes[..64].fill(0);
    fs::write(&good, &bytes).unwrap();
    assert_eq!(read(dir, INSTANCE).unwrap().batches, 29);
    assert!(read(&dir.join("absent"), INSTANCE).is_err());
}

#[test]
fn a_segment_that_recovery_trims_during_the_read_is_counted() {
    let dir = tempfile::tempdir().unwrap();
    let dir = &dir.path().join("spool");
    drop(spool(dir, 1, -1));
    let segment = fs::OpenOptions::new().write(true).open(newest_segment(dir)).unwrap();
    let trimmed_bytes = segment.metadata().unwrap().len();

    for _ in 0..200 {
        // A long copy makes it likely that the two overlap.
        segment.set_len(4 << 20).unwrap();
        let records = std::thread::scope(|scope| {
            scope.spawn(|| segment.set_len(trimmed_bytes).unwrap());
            read(dir, INSTANCE).unwrap().records
        });
        assert_eq!(records, 10);
    }
}
