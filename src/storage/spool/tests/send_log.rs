//! Saved batches across crashes, and their conversion from the send states of older versions.

use super::*;
use std::collections::BTreeMap;

use crate::storage::spool::ledger::LEDGER_BYTES;
use crate::storage::spool::send_log::{EntryId, Evidence};

/// A spool with `frames` frames of ten records.
fn spool(dir: &Path, frames: usize) -> (Writer, Reader) {
    let (mut writer, mut reader) = create(dir, INSTANCE, &options(8)).unwrap();
    commit(&mut writer, &[], &vec![(10, 10); frames]).unwrap();
    writer.publish();
    reader.configure(Queueing::ByKey, false);
    reader.index();
    (writer, reader)
}

fn save(reader: &mut Reader, batch: &SavedBatch) -> EntryId {
    let id = reader.send_log().save(None, batch);
    reader.send_log().write();
    id
}

fn mark_delivered(reader: &mut Reader, id: EntryId) {
    reader.send_log().mark_delivered(id);
    reader.send_log().write();
}

fn adopt(dir: &Path) -> (Reader, BTreeMap<EntryId, SavedBatch>) {
    let mut reader = recover(dir, &options(8)).unwrap().reader;
    reader.configure(Queueing::ByKey, false);
    while reader.index() {}
    let saved = reader.take_saved_batches().unwrap().into_iter();
    (reader, saved.map(|(_, id, batch)| (id, batch)).collect())
}

fn adopted_batches(dir: &Path) -> Vec<SavedBatch> {
    let mut batches: Vec<SavedBatch> = adopt(dir).1.into_values().collect();
    batches.sort_by_key(|batch| batch.records[0].start);
    batches
}

/// The bytes were computed from the layout in `spool::send_log` with Python.
#[test]
fn golden_bytes() {
    let dir = private_dir().unwrap();
    let (_writer, mut reader) = spool(dir.path(), 1);
    reader.send_log().set_created_ms(0x01_0203_0405);
    let batch = SavedBatch {
        records: vec![1..3, 6..7],
        partition: 5,
        producer_id: 0x11,
        epoch: -2,
        base_sequence: 0x22,
        cluster_topic: ClusterTopicId::from_word(0x8044_0099),
        rewrite: 0x13,
        time_ms: -9,
        offset_min: 0x77,
        evidence: Evidence::Appended,
        outcome: None,
    };
    let id = save(&mut reader, &batch);
    let log = || {
        let bytes = fs::read(dir.path().join(LEDGER_FILE)).unwrap();
        bytes[LEDGER_BYTES..].iter().map(|byte| format!("{byte:02x}")).collect::<String>()
    };
    let expected = [
        "4c44533143f78c00000000000000000005040302010000000000000000000000",
        "0000000000000000000000000000000000000000000000000000000000000000",
        "4c4442311059c66300000000000000001100000000000000feff130022000000",
        "0500000099004480f7ffffffffffffff77000000000000000200000002000000",
        "010000000000000002000000060000000000000001000000",
    ];
    assert_eq!(log(), expected.concat());
    let (adopter, saved) = adopt(copy_dir(dir.path()).path());
    assert_eq!((adopter.created_ms(), saved), (Some(0x01_0203_0405), [(id, batch)].into()));
    mark_delivered(&mut reader, id);
    assert_eq!(&log()[2 * 72..2 * 80], "0101010101010101");
}

#[test]
fn every_crash_leaves_exactly_the_saved_batches() {
    for seed in 0..20 {
        let mut random = fastrand::Rng::with_seed(seed);
        let dir = private_dir().unwrap();
        let mut reader = spool(dir.path(), 150).1;
        let mut unused: Vec<u64> = (0..1500).collect();
        let mut model: BTreeMap<EntryId, SavedBatch> = BTreeMap::new();
        for step in 0..200 {
            let id = random.choice(model.keys().copied());
            match (random.u8(..10), id) {
                (0, _) => {
                    let (adopter, saved) = adopt(dir.path());
                    assert_eq!(saved, model, "seed {seed}, step {step}");
                    reader = adopter;
                }
                (1..=2, Some(id)) => {
                    let batch = model.get_mut(&id).unwrap();
                    (batch.base_sequence, batch.evidence) = (step, Evidence::Overtaken);
                    assert_eq!(reader.send_log().save(Some(id), batch), id);
                }
                (3..=5, Some(id)) => {
                    let is_delivered = random.bool();
                    if is_delivered {
                        reader.send_log().mark_delivered(id);
                    } else {
                        reader.send_log().erase(id);
                    }
                    reader.send_log().write();
                    for records in model.remove(&id).unwrap().records {
                        if is_delivered {
                            let key = queue("app-logs");
                            reader.resolve_records(&key, records, Resolution::Delivered);
                        }
                    }
                }
                _ => {
                    let records = unused.drain(..random.usize(1..14)).map(|it| it..it + 1);
                    let batch = saved_batch(step, records);
                    assert_eq!(model.insert(save(&mut reader, &batch), batch), None);
                }
            }
        }
    }
}

#[test]
fn the_changes_of_one_partition_reach_the_file_in_order() {
    let dir = private_dir().unwrap();
    let (_writer, mut reader) = spool(dir.path(), 3);
    let first = saved_batch(0, [0..10]);
    let other = SavedBatch { partition: 9, ..saved_batch(0, [10..20]) };
    let second = saved_batch(10, [20..30]);
    let on_disk = || adopted_batches(copy_dir(dir.path()).path());
    let first_id = reader.send_log().save(None, &first);
    reader.send_log().save(None, &other);
    assert_eq!(on_disk(), []);
    let second_id = reader.send_log().save(None, &second);
    assert_eq!(on_disk(), [first, other]);
    reader.send_log().write();

    let delivered = || Vec::from_iter(on_disk().iter().map(|it| it.outcome.is_some()));
    reader.send_log().mark_delivered(first_id);
    assert_eq!(delivered(), [false; 3]);
    reader.send_log().mark_delivered(second_id);
    assert_eq!(delivered(), [true, false, false]);
}

#[test]
fn the_parts_of_a_batch_are_written_before_it_is_erased() {
    let dir = private_dir().unwrap();
    let (_writer, mut reader) = spool(dir.path(), 2);
    let whole = save(&mut reader, &saved_batch(0, [0..10, 10..20]));
    let parts = [saved_batch(0, [0..10]), saved_batch(10, [10..20])];
    for part in &parts {
        reader.send_log().save(None, part);
    }
    reader.send_log().erase(whole);
    assert_eq!(adopted_batches(dir.path()), parts);
}

#[test]
fn a_batch_that_was_being_split_is_recovered_whole() {
    let dir = private_dir().unwrap();
    let (_writer, mut reader) = spool(dir.path(), 2);
    let (earlier, whole) = (saved_batch(0, [0..1]), saved_batch(1, [1..10, 10..20]));
    let place = save(&mut reader, &earlier);
    save(&mut reader, &whole);
    reader.send_log().erase(place);
    save(&mut reader, &saved_batch(1, [1..10]));
    assert_eq!(adopted_batches(dir.path()), [whole]);
}

#[test]
fn a_corrupt_entry_is_ignored_and_hides_no_other() {
    let dir = private_dir().unwrap();
    let (_writer, mut reader) = spool(dir.path(), 2);
    let batches = [saved_batch(0, [0..10]), saved_batch(10, [10..20])];
    for batch in &batches {
        save(&mut reader, batch);
    }
    for at in 0..76 {
        let copy = copy_dir(dir.path());
        edit(&copy.path().join(LEDGER_FILE), |bytes| bytes[LEDGER_BYTES + 64 + at] ^= 1);
        let is_state = (8..16).contains(&at);
        assert_eq!(adopted_batches(copy.path()), batches[usize::from(!is_state)..], "{at}");
    }
}

#[test]
fn records_that_reuse_numbers_after_a_power_loss_inherit_no_outcome() {
    let dir = private_dir().unwrap();
    let (writer, mut reader) = spool(dir.path(), 1);
    let id = save(&mut reader, &saved_batch(0, [0..10]));
    mark_delivered(&mut reader, id);
    drop((writer, reader));
    fs::remove_file(dir.path().join(segment::segment_name(1))).unwrap();
    let mut adopter = recover(dir.path(), &options(8)).unwrap();
    assert_eq!(adopter.next_record, 0);
    commit(&mut adopter.writer, &[], &[(10, 10)]).unwrap();
    assert_eq!(adopted_batches(dir.path()), []);
}

#[test]
fn a_new_ledger_file_gets_the_saved_batches() {
    let dir = private_dir().unwrap();
    let (mut writer, mut reader) = spool(dir.path(), 1);
    commit(&mut writer, &[], &[(1, 61_000)]).unwrap();
    writer.publish();
    let batch = saved_batch(0, [10..11]);
    save(&mut reader, &batch);
    fs::remove_file(dir.path().join(LEDGER_FILE)).unwrap();
    reader.resolve_records(&queue("app-logs"), 0..10, Resolution::Delivered);
    reader.index();
    assert_eq!(adopted_batches(dir.path()), [batch]);
}

/// The send state that older versions gave to a frame of a merged batch with codec 3.
fn member(base_sequence: i32, role: u16, frames: u32, link: i64) -> SendState {
    let rewrite = 3 << 12 | role << 8;
    bound(
        base_sequence,
        SplitProgress { rewrite, rejected: frames, time_ms: link, ..SplitProgress::default() },
    )
}

fn bound(base_sequence: i32, part: SplitProgress) -> SendState {
    SendState { producer_id: 7, partition: 2, base_sequence, part, ..SendState::default() }
}

/// A spool of an older version, with a frame of ten records for each send state.
fn bound_spool(bindings: &[Option<SendState>]) -> tempfile::TempDir {
    let dir = private_dir().unwrap();
    drop(spool(dir.path(), bindings.len()));
    remove_tables(dir.path());
    let mut reader = recover(dir.path(), &options(8)).unwrap().reader;
    for (frame, send_state) in drain(&mut reader).iter().zip(bindings) {
        send_state.iter().for_each(|send_state| reader.save_send_state(frame, send_state).unwrap());
    }
    dir
}

#[test]
fn legacy_send_states_of_single_frames_are_converted() {
    let part = SplitProgress { first: 2, count: 3, rejected: 1, rewrite: 0x12, time_ms: 99 };
    let dir = bound_spool(&[
        Some(bound(0, SplitProgress { rewrite: 1 << 6, ..SplitProgress::default() })),
        None,
        Some(bound(10, part)),
        Some(SendState { producer_id: -1, ..bound(-1, SplitProgress::default()) }),
    ]);
    let expected = [
        SavedBatch { evidence: Evidence::Appended, ..saved_batch(0, [0..10]) },
        SavedBatch { rewrite: 0x12, time_ms: 99, ..saved_batch(10, [22..25]) },
    ];
    for _ in 0..2 {
        assert_eq!(adopted_batches(dir.path()), expected);
    }
    let totals = adopt(dir.path()).0.totals();
    assert_eq!((totals.delivered, totals.dropped[0], totals.stored_records), (1, 1, 38));
}

#[test]
fn a_merged_batch_is_converted_only_if_all_its_frames_have_a_send_state() {
    let whole = [member(5, 2, 3, 30), member(15, 1, 3, 0), member(25, 1, 3, 0)].map(Some);
    let merged = SavedBatch { rewrite: 4, ..saved_batch(5, [0..10, 20..30, 30..40]) };
    let dir = bound_spool(&[whole[0], None, whole[1], whole[2]]);
    assert_eq!(adopted_batches(dir.path()), [merged]);
    // Missing, or left over from another batch.
    let others = [member(16, 1, 3, 0), member(15, 1, 2, 0), member(15, 1, 3, 10)].map(Some);
    for second in others.into_iter().chain([None]) {
        let dir = bound_spool(&[whole[0], None, second, whole[2]]);
        assert_eq!(adopted_batches(dir.path()), []);
    }
    assert_eq!(adopted_batches(bound_spool(&[None, None, whole[1], whole[2]]).path()), []);
}

#[test]
fn the_outcome_of_a_merged_batch_outlives_its_first_frame() {
    for (role, outcome) in
        [(3, Resolution::Delivered), (4, Resolution::Dropped(DropReason::InDoubt))]
    {
        // Its third frame is resolved already.
        let dir = bound_spool(&[member(0, role, 3, 20), member(10, 1, 3, 0)].map(Some));
        let batch = saved_batch(0, [0..10, 10..20]);
        let expected = [SavedBatch { rewrite: 4, outcome: Some(outcome), ..batch }];
        let (mut adopter, saved) = adopt(dir.path());
        assert_eq!(Vec::from_iter(saved.into_values()), expected);
        adopter.resolve_records(&queue("app-logs"), 0..10, outcome);
        assert_eq!(adopted_batches(dir.path()), expected);
    }
}
