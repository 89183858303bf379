//! Tests the recovery of rings whose pages have come from a disk.

use std::os::unix::fs::FileExt;

use super::tests::{Owner, slot_dirs};
use super::*;

use crate::primitives::ids::StreamId;
use crate::record::{Record, Severity};
use crate::ring::RingWriter;

/// Logs records a millisecond apart, whose bodies repeat their numbers up to a final `!`.
fn log_timed(ring_writer: &mut RingWriter, numbers: std::ops::Range<u32>, repeats: usize) {
    for number in numbers {
        let body = timed_body(number, repeats);
        let record = Record {
            severity: Severity::Info,
            stream: StreamId(0),
            ticks: u64::from(number) * 1_000_000,
            key: None,
            attributes: &[],
            body: body.as_bytes(),
        };
        ring_writer.push(&record).unwrap();
    }
}

fn timed_body(number: u32, repeats: usize) -> String {
    format!("record {}!", format!("{number:06} ").repeat(repeats))
}

/// Recovers the arena of another boot, in which `is_stale` selects the pages that have an earlier
/// content. The spool has 900 records, and the rings had 300 more. Returns the recovered bodies.
fn recover_after_reboot(repeats: usize, mut is_stale: impl FnMut() -> bool) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    let slot_dirs = slot_dirs(dir.path());
    let mut owner = Owner::new(&slot_dirs);
    let anchor = Calibration { ticks: 0, wall_nanos: 1 << 60, nanos_per_tick: 1 << 32 };
    owner.arena.store_time_anchor(anchor);
    let path = owner.slot.arena_path();

    let mut ring_writer = RingWriter::obtain(owner.arena.clone()).unwrap();
    let mut earlier = Vec::new();
    for from in [0, 300, 600] {
        earlier = fs::read(&path).unwrap();
        log_timed(&mut ring_writer, from..from + 300, repeats);
        owner.drain(false);
    }
    log_timed(&mut ring_writer, 900..1200, repeats);
    let Owner { slot, options, clock, writer, .. } = owner;
    let original = slot.instance();
    drop((slot, writer));

    let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
    for (page, bytes) in (0..).zip(earlier.chunks(4096)).filter(|_| is_stale()) {
        file.write_all_at(bytes, page * 4096).unwrap();
    }
    file.write_all_at(b"rebooted", ring::layout::BOOT_AT as u64).unwrap();

    let mut bodies = Vec::new();
    let mut next = Some(original);
    while let Some(instance) = next {
        let slot = slot_dirs.adopt(&slot_dirs.location(), instance).unwrap();
        let mut orphan = OpenOrphan::begin(slot, &options, &clock, &slot_dirs, false).unwrap();
        next = orphan.rings_moved_to();
        while orphan.commit_next().unwrap() {}
        let mut source = orphan.finish().unwrap().unwrap();

        while let Some(frame) = source.reader.next() {
            let text = String::from_utf8_lossy(frame.body()).into_owned();
            let bodies_here = text.split("record ").skip(1).map(|it| it.split('!').next().unwrap());
            bodies.extend(bodies_here.map(|rest| format!("record {rest}!")));
        }
        if instance == original {
            assert_eq!(source.slot.ends()[0].kind, EndKind::Cut);
            assert_eq!(bodies.len(), 900, "the spool may have lost the numbers that follow");
        }
    }
    bodies
}

#[test]
fn whole_rings_of_another_boot_are_recovered() {
    let expected = Vec::from_iter((0..1200).map(|number| timed_body(number, 20)));
    assert_eq!(recover_after_reboot(20, || false), expected);
}

#[test]
fn stale_pages_yield_no_repeated_or_garbled_record() {
    let mut partly_recovered = 0;
    for seed in 0..40 {
        let mut random = fastrand::Rng::with_seed(seed);
        let repeats = random.usize(1..40);
        let found = recover_after_reboot(repeats, || random.u32(0..100) < 20);

        // Nothing follows the last record that could expose a stale page within it.
        for (number, body) in (0..1199).zip(&found) {
            assert_eq!(*body, timed_body(number, repeats), "seed {seed}");
        }
        partly_recovered += u32::from((901..1200).contains(&found.len()));
    }
    assert!(partly_recovered >= 10, "{partly_recovered}");
}
