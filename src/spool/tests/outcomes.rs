//! Frames that are resolved in parts. Outcome tables are exact, and the approximation in a send
//! state errs towards sending a record again.

use super::*;

use crate::spool::format::{STATE_DELIVERED, STATE_DROPPED, STATE_STORED, STATE_UNCONFIRMED};
use crate::spool::outcomes::Outcomes;

const STATES: [u8; 5] =
    [STATE_DELIVERED, STATE_DELIVERED, STATE_UNCONFIRMED, STATE_DROPPED, STATE_DROPPED + 5];

/// Resolves random ranges of a frame, and calls `check` with each, and with the expected states.
fn resolve_randomly(seed: u64, mut check: impl FnMut(&Outcomes, &Range<u64>, &[u8])) {
    let mut random = fastrand::Rng::with_seed(seed);
    let (first, count) = (random.u64(..1000), random.u64(1..300));
    let (mut outcomes, mut model) = (Outcomes::new(first..first + count), vec![0; count as usize]);
    let states = &STATES[..random.usize(1..=STATES.len())];
    while outcomes.unresolved_count() > 0 {
        let start = (first + random.u64(..count + 9)).saturating_sub(9);
        let (records, state) = (start..start + random.u64(..40), *random.choice(states).unwrap());
        let mut expected = Vec::new();
        for (record, it) in (first..).zip(&mut model) {
            if records.contains(&record) && *it == STATE_STORED {
                *it = state;
                expected.push(record);
            }
        }
        let resolved = outcomes.resolve(&records, state).into_iter().flatten();
        assert_eq!(resolved.collect::<Vec<_>>(), expected, "seed {seed}");
        check(&outcomes, &records, &model);
    }
}

#[test]
fn a_table_that_is_updated_in_place_holds_every_outcome() {
    for seed in 0..50 {
        let mut table = [0; 256];
        resolve_randomly(seed, |outcomes, records, model| {
            let (first, words) = outcomes.table_words(records);
            for (slot, word) in table.chunks_mut(8).skip(first).zip(words) {
                slot.copy_from_slice(&word.to_le_bytes());
            }
            let read = Outcomes::from_table(outcomes.records(), &table);
            let stored = outcomes.records().zip(model).filter(|it| *it.1 == STATE_STORED);
            let all = read.records();
            let unresolved = read.unresolved(&all).flatten();
            assert!(unresolved.eq(stored.map(|it| it.0)), "seed {seed}");
            let mut counts = OutcomeCounts::default();
            model.iter().filter(|it| **it != STATE_STORED).for_each(|it| counts.count(*it, 1));
            assert_eq!(read.counts(), counts, "seed {seed}");
        });
    }
}

#[test]
fn a_send_state_never_marks_an_undelivered_record_as_delivered() {
    for seed in 0..200 {
        resolve_randomly(seed, |outcomes, _, model| {
            let (all, (part, state)) = (outcomes.records(), outcomes.to_part());
            let mut read = Outcomes::from_part(all.clone(), part);
            let open: Vec<u64> = read.unresolved(&all).flatten().collect();
            assert!(
                outcomes.unresolved(&all).flatten().all(|it| open.contains(&it)),
                "seed {seed}"
            );
            assert_eq!(state == STATE_STORED, model.contains(&STATE_STORED), "seed {seed}");
            if state != STATE_STORED {
                read.resolve(&all, state);
            }
            assert!(read.counts().delivered <= outcomes.counts().delivered, "seed {seed}");
        });
    }
}

#[test]
fn a_corrupt_table_word_turns_no_drop_into_a_delivery() {
    let dir = private_dir().unwrap();
    let (mut writer, mut reader) = create(dir.path(), INSTANCE, &options(4)).unwrap();
    let end = commit_to(&mut writer, ("t", MIXED_KEYS), &[], &[(24, 100)]).unwrap().end_offset;
    writer.publish();
    reader.index();
    reader.resolve_records(&queue("t"), 0..5, Resolution::Dropped(DropReason::Rejected));
    reader.resolve_records(&queue("t"), 5..24, Resolution::Delivered);
    let copy = copy_dir(dir.path());
    edit(&copy.path().join(segment::segment_name(1)), |bytes| bytes[end as usize - 64] ^= 1);
    let mut adopter = recover(copy.path(), &options(4)).unwrap().reader;
    assert_eq!(unresolved(&mut adopter, &queue("t")), Vec::from_iter(0..12));
    assert_eq!(adopter.totals().delivered, 12);
}

#[test]
fn outcomes_survive_eviction_from_the_cache() {
    let dir = private_dir().unwrap();
    let options = Options { segment_bytes: 1 << 20, ..options(64) };
    let (mut writer, mut reader) = create(dir.path(), INSTANCE, &options).unwrap();
    commit_to(&mut writer, ("t", MIXED_KEYS), &[], &[(100_000, 10); 13]).unwrap();
    writer.publish();
    reader.index();
    for (count, expected) in [(3, 0..3), (5, 3..5)] {
        for first in (0..1_300_000).step_by(100_000) {
            let records = first..first + count;
            let resolved = reader.resolve_records(&queue("t"), records, Resolution::Delivered);
            assert_eq!(resolved, [first + expected.start..first + expected.end]);
        }
    }
    assert_eq!(reader.totals().delivered, 13 * 5);
}
