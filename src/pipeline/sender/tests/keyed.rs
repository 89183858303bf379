//! Keyed records that wait in the window, and the partitions that they wait for.

use std::fs::OpenOptions;

use super::*;
use crate::storage::spool::MIXED_KEYS;

const SECOND: Duration = Duration::from_secs(1);
const RECORDS: usize = 100;

/// Returns a sender whose window has borrowed a frame of `RECORDS` records, which wait because the
/// only batch that their partition may have in flight is not answered yet.
fn with_borrowed_frame() -> Harness {
    let options = "&codec=none&spool.store=mmap&lane.batches_in_flight_max=1";
    let mut harness = Harness::healthy("kafka", 2, 1 << 30, options);
    harness.commit(TOPIC, MIXED_KEYS, ["key first".to_owned()]);
    harness.drain();
    harness.network.lock().receivers[0].delay = SECOND;
    harness.commit(TOPIC, MIXED_KEYS, ["key second".to_owned()]);
    harness.advance(SECOND / 10);
    let lines = (0..RECORDS).map(|number| format!("key {number} {}", "x".repeat(1_000)));
    harness.commit(TOPIC, MIXED_KEYS, lines);
    harness.commit(TOPIC, MIXED_KEYS, ["key last".to_owned()]);
    harness.advance(SECOND / 10);
    assert!(harness.sender.cx.payloads.window.used_bytes() > RECORDS * 1_000);
    harness
}

fn segment_files(harness: &mut Harness) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(harness.sender.cx.backlog.own().slot.spool_dir()).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|it| it == "seg")).collect()
}

/// Only the end of the frame's last record is lost, so the record can still be copied.
#[test]
fn records_whose_pages_vanish_in_the_window_are_counted_as_lost_and_not_sent() {
    crate::sys::signal::signal_handlers::install_guard();
    let mut harness = with_borrowed_frame();
    let text = format!("key long {}", "y".repeat(20_000));
    harness.commit(TOPIC, MIXED_KEYS, ["key short".to_owned(), text]);
    harness.advance(SECOND / 10);
    for path in segment_files(&mut harness) {
        let bytes = std::fs::read(&path).unwrap();
        let Some(start) = bytes.windows(8).position(|it| it == b"yyyyyyyy") else { continue };
        let file = OpenOptions::new().write(true).open(&path).unwrap();
        file.set_len(start.next_multiple_of(4096) as u64).unwrap();
    }
    harness.drain();
    let received = harness.received();
    assert!(received.iter().all(|line| !line.contains('\0')));
    let stats = harness.sender.counters.sender().clone();
    let lost = stats.damaged + stats.dropped.iter().map(|(_, count)| count).sum::<u64>();
    assert_eq!((received.len(), lost), (RECORDS + 3, 2));
}

#[cfg(target_os = "linux")]
#[test]
fn the_window_keeps_no_compacted_segment_mapped() {
    let mut harness = with_borrowed_frame();
    // These fill the segment, so that it can be compacted.
    for _ in 0..3 {
        harness.commit(TOPIC, MIXED_KEYS, [format!("key {}", "x".repeat(60_000))]);
    }
    harness.advance(SECOND / 10);
    let dir = harness.sender.cx.backlog.own().slot.spool_dir().to_str().unwrap().to_owned();
    let deleted_mappings = || {
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        maps.lines().filter(|it| it.contains(&dir) && it.ends_with("(deleted)")).count()
    };
    while harness.sender.cx.backlog.own().reader.compactor().compress_keys(|_, _| None) {}
    assert_ne!(deleted_mappings(), 0);
    harness.advance(SECOND / 10);
    assert_eq!(deleted_mappings(), 0);
    harness.drain();
    assert_eq!(harness.received().len(), RECORDS + 6);
}

#[test]
fn a_wake_up_visits_only_the_partitions_that_have_records() {
    let mut harness = Harness::healthy("kafka", 2, 1 << 30, "&codec=none");
    harness.network.lock().partitions = 1_000;
    harness.commit(TOPIC, MIXED_KEYS, ["first".to_owned()]);
    harness.drain();
    harness.commit(TOPIC, MIXED_KEYS, ["a", "b", "c"].map(String::from));
    harness.sender.cx.backlog.refresh(harness.network.now());
    let Router::Partitioned(router) = &mut harness.sender.router else { panic!("not Kafka") };
    router.maintain(&mut harness.sender.cx);
    router.dispatch(&mut harness.sender.cx);
    assert_eq!(router.active_partitions(), 3);
}

/// Returns a sender that has delivered most of a window, and got one more record 50 ms ago.
fn after_a_full_window(is_spool_blocking: bool) -> Harness {
    let options = "&codec=none&batch.window_bytes_max=1MiB";
    let mut harness = Harness::healthy("kafka", 2, 1 << 30, options);
    harness.network.lock().partitions = 50;
    harness.commit(TOPIC, MIXED_KEYS, ["first".to_owned()]);
    harness.drain();

    harness.sender.mailbox.set_spool_blocking(is_spool_blocking);
    commit_most_of_a_window(&mut harness);
    harness.advance(SECOND / 50);
    harness.commit(TOPIC, MIXED_KEYS, ["last".to_owned()]);
    harness.advance(SECOND / 20);
    harness
}

fn commit_most_of_a_window(harness: &mut Harness) {
    for _ in 0..8 {
        let lines = (0..RECORDS).map(|key| format!("{key} {}", "x".repeat(900)));
        harness.commit(TOPIC, MIXED_KEYS, lines);
    }
}

fn has_received_last(harness: &Harness) -> bool {
    harness.received().iter().any(|line| line == "last")
}

#[test]
fn a_small_batch_waits_for_the_window_to_refill_only_behind_a_full_spool() {
    assert!(has_received_last(&after_a_full_window(false)));

    let mut harness = after_a_full_window(true);
    assert!(!has_received_last(&harness));
    commit_most_of_a_window(&mut harness);
    harness.advance(SECOND / 50);
    assert!(has_received_last(&harness));
}

#[test]
fn the_wait_for_a_refill_ends_if_no_records_follow() {
    for (stays_full, time) in [(true, SECOND / 5), (false, SECOND / 40)] {
        let mut harness = after_a_full_window(true);
        assert!(!has_received_last(&harness));
        harness.sender.mailbox.set_spool_blocking(stays_full);
        harness.advance(time);
        assert!(has_received_last(&harness));
    }
}

/// The first batches free their frames in the window, but no segment of the spool.
#[test]
fn partitions_that_keep_the_spool_full_do_not_wait_for_a_refill() {
    const KEYS: usize = 150;
    const FRAMES: usize = 16 * KEYS;
    let options = "&codec=none&batch.window_bytes_max=4MiB";
    let mut harness = Harness::healthy("kafka", 2, 1 << 30, options);
    harness.network.lock().partitions = 1_000;
    harness.commit(TOPIC, MIXED_KEYS, [format!("first {}", "x".repeat(10_000))]);
    harness.drain();

    harness.sender.mailbox.set_spool_blocking(true);
    for frame in 0..FRAMES {
        harness.commit(TOPIC, MIXED_KEYS, [format!("{} {}", frame % KEYS, "x".repeat(900))]);
    }
    harness.advance(SECOND / 10);
    assert_eq!(harness.received().len(), 1 + FRAMES);
}

#[test]
fn batches_without_keys_reach_all_of_many_partitions() {
    const PARTITIONS: usize = 50;
    let mut harness = Harness::healthy("kafka", 2, 1 << 30, "&codec=none");
    harness.network.lock().partitions = PARTITIONS as i32;
    for _ in 0..4 * PARTITIONS {
        harness.commit(TOPIC, -1, ["line".to_owned()]);
        harness.drain();
    }
    let network = harness.network.lock();
    let counts = Vec::from_iter(network.receivers[0].producers.values().map(|it| it.next));
    assert_eq!(counts.len(), PARTITIONS);
    assert!(counts.iter().all(|count| (3..=5).contains(count)), "{counts:?}");
}
