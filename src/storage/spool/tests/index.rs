//! Queues, and backlogs that are too long for their entries to stay in memory.

use super::*;
use std::collections::BTreeSet;

const TOPICS: [&str; 3] = ["a", "b", "c"];
/// More than twice as many as the index keeps loaded.
const FRAMES: u64 = 36_000;

fn long_options(store: StoreKind) -> Options {
    Options { segment_bytes: 1 << 20, store: Some(store), ..options(512) }
}

/// Commits frames of one record, and returns the records of each topic.
fn commit_backlog(writer: &mut Writer, random: &mut fastrand::Rng) -> [BTreeSet<u64>; 3] {
    let mut model = [const { BTreeSet::new() }; 3];
    while writer.next_record() < FRAMES {
        let (topic, count) = (random.usize(..3), random.usize(1..100));
        model[topic].extend((writer.next_record()..).take(count));
        commit_to(writer, (TOPICS[topic], -1), &[], &vec![(1, 8); count]).unwrap();
    }
    writer.publish();
    model
}

#[test]
fn slow_a_long_backlog_is_found_and_resolved_in_any_order() {
    for (seed, store) in [(1, StoreKind::Mapped), (2, StoreKind::File)] {
        let (mut random, dir) = (fastrand::Rng::with_seed(seed), private_dir().unwrap());
        let (mut writer, mut reader) = create(dir.path(), INSTANCE, &long_options(store)).unwrap();
        let mut model = commit_backlog(&mut writer, &mut random);
        for step in 0..1200 {
            if step == 600 {
                reader = recover(dir.path(), &long_options(store)).unwrap().reader;
            }
            while reader.index() {}
            let (topic, start) = (random.usize(..3), random.u64(..FRAMES + 200));
            let (key, model) = (queue(TOPICS[topic]), &mut model[topic]);
            let found = reader.find(&key, start).unwrap().map(|entry| entry.first_record);
            assert_eq!(found, model.range(start..).next().copied(), "seed {seed}, step {step}");
            let records = start..start + random.u64(..120);
            let resolved = reader.resolve_records(&key, records.clone(), Resolution::Delivered);
            assert!(resolved.into_iter().flatten().eq(model.range(records.clone()).copied()));
            model.retain(|record| !records.contains(record));
            let info = reader.queue(&key).unwrap();
            let ends = (Some(&info.oldest.first_record), Some(&info.newest.first_record));
            assert_eq!(ends, (model.first(), model.last()));
            assert_eq!(info.bytes, 320 * model.len() as u64);
        }
        for (topic, model) in TOPICS.into_iter().zip(model) {
            assert_eq!(unresolved(&mut reader, &queue(topic)), Vec::from_iter(model));
        }
        assert_eq!((reader.totals().damaged, reader.take_damage()), (0, None));
        assert_conserved(&reader);
    }
}

#[test]
fn damage_in_an_unloaded_bucket_loses_one_frame_and_requeues_no_resolved_frame() {
    let dir = private_dir().unwrap();
    let options = long_options(StoreKind::Mapped);
    let (mut writer, mut reader) = create(dir.path(), INSTANCE, &options).unwrap();
    for _ in 0..FRAMES / 1000 {
        commit(&mut writer, &[], &[(1, 8); 1000]).unwrap();
    }
    writer.publish();
    reader.index();
    let key = queue("app-logs");
    let entries = [3, 5].map(|record| reader.find(&key, record).unwrap().unwrap());
    reader.resolve_records(&key, 3..4, Resolution::Delivered);
    // Loading the other buckets unloads the first one.
    (0..FRAMES).for_each(|record| _ = reader.find(&key, record));
    edit(&dir.path().join(segment::segment_name(1)), |bytes| {
        bytes[entries[0].extent().start + format::FRAME_STATE] ^= 2;
        bytes[entries[1].extent().start] ^= 1;
    });
    assert!(entries.iter().all(|entry| reader.load(&key, entry).unwrap().is_none()));
    let expected = (0..FRAMES).filter(|record| ![3, 5].contains(record));
    assert_eq!(unresolved(&mut reader, &key), Vec::from_iter(expected));
    let lost = std::iter::from_fn(|| reader.take_damage()).flat_map(|damage| damage.records);
    assert_eq!(Vec::from_iter(lost), [5]);
    assert_eq!((reader.totals().delivered, reader.totals().damaged), (1, 1));
}

#[test]
fn frames_are_queued_by_topic_and_by_what_the_output_can_block() {
    let day = QueueClass::Day(1_700_000_000_000 / 86_400_000);
    for (queueing, expected) in [
        (Queueing::ByTopic, &[("a", QueueClass::Plain, 0), ("b", QueueClass::Plain, 3)][..]),
        (Queueing::ByDay, &[("a", day, 0), ("b", day, 3)]),
        (
            Queueing::ByKey,
            &[
                ("a", QueueClass::Plain, 0),
                ("a", QueueClass::Keyed, 1),
                ("b", QueueClass::Keyed, 3),
            ],
        ),
    ] {
        let dir = private_dir().unwrap();
        let (mut writer, mut reader) = create(dir.path(), INSTANCE, &options(4)).unwrap();
        reader.configure(queueing, false);
        for target in [("a", -1), ("a", MIXED_KEYS), ("a", -7), ("b", -7)] {
            commit_to(&mut writer, target, &[], &[(1, 8)]).unwrap();
        }
        writer.publish();
        reader.index();
        let queues =
            reader.queues().map(|(key, it)| (&*key.topic, key.class, it.oldest.first_record));
        assert_eq!(Vec::from_iter(queues), expected);
    }
}
