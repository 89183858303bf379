//! Tests the oracle itself: each of its checks must detect its kind of error.

use crate::support::oracle::{Accepted, Oracle, OutcomeCounts};
use crate::support::payload::Payloads;

/// Checks these sequences of run 1, thread 0, against ten accepted records.
fn verdict(
    sequences: &[u64],
    may_have_uncounted: bool,
    reported_lost: u64,
    extra: &[&[u8]],
) -> OutcomeCounts {
    let mut oracle = Oracle::default();
    let mut texts = Payloads::new(1, 0);
    sequences.iter().for_each(|sequence| oracle.observe(texts.text(*sequence)));
    extra.iter().for_each(|payload| oracle.observe(payload));
    oracle.check(&[Accepted { run: 1, by_thread: vec![10], may_have_uncounted }], reported_lost)
}

const ALL: [u64; 10] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9];

#[test]
fn correct_delivery_passes() {
    let expected = OutcomeCounts { accepted: 10, delivered: 10, ..OutcomeCounts::default() };
    assert_eq!(verdict(&ALL, false, 0, &[]), expected);
    assert_eq!(expected.difference(), 0);
    let one_more = verdict(&[&ALL[..], &[10]].concat(), true, 0, &[]);
    assert_eq!(one_more, OutcomeCounts { accepted: 11, delivered: 11, ..OutcomeCounts::default() });
    let reported_lost = verdict(&[0, 1, 2, 9], false, 6, &[]);
    assert_eq!((reported_lost.missing, reported_lost.difference()), (6, 0));
}

#[test]
fn missing_records_are_detected_unless_reported() {
    let hole = verdict(&[0, 1, 2, 3, 5, 6, 7, 8, 9], false, 0, &[]);
    assert_eq!((hole.missing, hole.difference()), (1, 1));
    let end = verdict(&ALL[..7], false, 0, &[]);
    assert_eq!((end.missing, end.difference()), (3, 3));
    let nothing = verdict(&[], false, 0, &[]);
    assert_eq!((nothing.missing, nothing.difference()), (10, 10));
    // Reporting more losses than occurred is also an error.
    assert_eq!(verdict(&ALL, false, 2, &[]).difference(), 2);
}

#[test]
fn phantom_records_are_detected() {
    let ahead = verdict(&[&ALL[..], &[10]].concat(), false, 0, &[]);
    assert_eq!((ahead.phantoms, ahead.difference()), (1, 1));
    let two_ahead = verdict(&[&ALL[..], &[10, 11]].concat(), true, 0, &[]);
    assert_eq!((two_ahead.phantoms, two_ahead.difference()), (1, 1));
    let unknown_run = verdict(&ALL, false, 0, &[Payloads::new(2, 0).text(0)]);
    assert_eq!((unknown_run.phantoms, unknown_run.difference()), (1, 1));
}

#[test]
fn corruption_of_any_byte_is_detected() {
    let mut texts = Payloads::new(1, 0);
    let whole = (0..).find(|sequence| texts.text(*sequence).len() > 300).unwrap();
    let good = texts.text(whole).to_vec();
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1;
        let counts = verdict(&ALL, false, 0, &[&bad]);
        assert_ne!(counts.difference(), 0, "byte {at}");
    }
    assert_eq!(verdict(&ALL, false, 0, &[&good[..good.len() - 1]]).corrupted, 1);
    assert_eq!(verdict(&ALL, false, 0, &[b""]).corrupted, 1);
}

#[test]
fn duplicates_are_detected() {
    let twice = verdict(&[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 4], false, 0, &[]);
    assert_eq!((twice.duplicates, twice.difference()), (1, 1));
}

#[test]
fn reordering_is_detected() {
    let swapped = verdict(&[0, 1, 3, 2, 4, 5, 6, 7, 8, 9], false, 0, &[]);
    assert_eq!((swapped.reordered, swapped.difference()), (1, 1));
    assert_eq!((swapped.missing, swapped.duplicates), (0, 0));
}
