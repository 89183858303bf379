//! Compares the rings with a list model: every accepted record is drained once and in order,
//! whatever its size.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;

use crate::primitives::ids::{InstanceId, SourcePosition, StreamId};
use crate::record::redact::Detectors;
use crate::record::{Record, RecordView, Severity};
use crate::ring::consumer::Limits;
use crate::ring::{Arena, Consumer, Options, Refusal, Registry, RingWriter, Slice};
use crate::sys::memory::mapping::Mapping;

const LIMITS: Limits = Limits { bytes: usize::MAX, records: u32::MAX };

pub(super) fn arena(bytes: usize, threads_max: u32, reserve_percent: u32) -> Arc<Arena> {
    let options =
        Options { bytes, threads_max, reserve_percent, record_bytes_max: 256 * 1024 + 64 };
    Arena::create(InstanceId([7; 16]), &options, Mapping::anonymous).unwrap().into()
}

pub(super) fn record(severity: Severity, body: &[u8]) -> Record<'_> {
    Record { severity, stream: StreamId(0), ticks: 77, key: None, attributes: &[], body }
}

pub(super) fn info(body: &[u8]) -> Record<'_> {
    record(Severity::Info, body)
}

fn bodies(slice: &Slice) -> Vec<Vec<u8>> {
    slice.encoded_records().map(|bytes| RecordView::parse(bytes).unwrap().body.to_vec()).collect()
}

pub(super) fn drain_all(consumer: &mut Consumer) -> (Vec<Vec<u8>>, Vec<SourcePosition>) {
    let mut slice = Slice::default();
    assert!(!consumer.drain(&mut slice, LIMITS));
    consumer.seal(&mut slice);
    assert_eq!(slice.damaged_bytes(), 0);
    let bodies = bodies(&slice);
    assert_eq!(bodies.len(), slice.records() as usize);
    (bodies, slice.positions().to_vec())
}

/// Returns a body of `bytes` bytes (at least 16) that identifies its writer and sequence number.
fn body(thread_id: u64, sequence: u64, bytes: usize) -> Vec<u8> {
    let mut body = vec![sequence as u8; bytes.max(16)];
    body[..8].copy_from_slice(&thread_id.to_le_bytes());
    body[8..16].copy_from_slice(&sequence.to_le_bytes());
    body
}

#[test]
fn the_thread_limit_does_not_reduce_the_space_for_records() {
    // The directory entries of 4,096 rings take as much space as all chunks of this arena.
    let arena = arena(1 << 20, 4096, 0);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    let body = [b'x'; 200];
    let accepted = std::iter::from_fn(|| writer.push(&record(Severity::Info, &body)).ok());
    assert!(accepted.count() >= 4_000);
}

#[test]
fn a_record_of_256_kib_passes_and_comes_out_whole() {
    let arena = arena(4 << 20, 4, 10);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    let mut consumer = Consumer::new(arena);
    let large: Vec<u8> = (0..256 * 1024).map(|i| (i * 7) as u8).collect();
    writer.push(&info(b"before")).unwrap();
    writer.push(&info(&large)).unwrap();
    writer.push(&info(b"after")).unwrap();
    let (bodies, _) = drain_all(&mut consumer);
    assert_eq!(bodies, vec![b"before".to_vec(), large, b"after".to_vec()]);
}

#[test]
fn a_claim_over_two_calls_is_one_record_and_shuts_out_others_meanwhile() {
    let arena = arena(1 << 20, 4, 0);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    let mut consumer = Consumer::new(arena.clone());
    writer.push(&info(b"before")).unwrap();
    let room = writer.begin(&info(b""), 100).unwrap();
    assert_eq!(writer.push(&info(b"between")), Err(Refusal::Reentrant));
    assert_eq!(writer.begin(&info(b""), 10), Err(Refusal::Reentrant));
    assert_eq!(writer.finish(room.wrapping_add(1), Some(6)), Err(Refusal::Invalid));
    assert_eq!(writer.finish(room, Some(101)), Err(Refusal::Invalid));
    assert_eq!(drain_all(&mut consumer).0, [b"before"]);
    // The claimed space was never written, so the record's body is all zeros.
    writer.finish(room, Some(6)).unwrap();
    assert_eq!(writer.finish(room, Some(6)), Err(Refusal::Invalid));
    let forgotten = writer.begin(&info(b""), 100).unwrap();
    writer.finish(forgotten, None).unwrap();
    writer.push(&info(b"after")).unwrap();
    assert_eq!(drain_all(&mut consumer).0, [vec![0; 6], b"after".to_vec()]);
    // Each of these claims nearly fills a chunk.
    for _ in 0..40 {
        let room = writer.begin(&info(b""), 16_000).unwrap();
        writer.finish(room, Some(16_000)).unwrap();
    }
    assert_eq!(drain_all(&mut consumer).0.len(), 40);
}

#[test]
fn a_burst_of_50_000_records_fits_beside_1_000_idle_threads_with_defaults() {
    let arena = arena(32 << 20, 4096, 10);
    let idle: Vec<RingWriter> = (0..1000)
        .map(|_| {
            let mut writer = RingWriter::obtain(arena.clone()).unwrap();
            writer.push(&info(b"once")).unwrap();
            writer
        })
        .collect();
    let mut busy = RingWriter::obtain(arena.clone()).unwrap();
    let line = [b'x'; 200];
    for _ in 0..50_000 {
        busy.push(&info(&line)).unwrap();
    }
    let (bodies, _) = drain_all(&mut Consumer::new(arena));
    assert_eq!(bodies.len(), 51_000);
    drop(idle);
}

#[test]
fn a_new_arena_has_its_own_magic_and_older_ones_open_without_a_descriptor_table() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("arena");
    let options =
        Options { bytes: 1 << 20, threads_max: 4, reserve_percent: 0, record_bytes_max: 1 << 18 };
    let map = |bytes| Mapping::create(&path, bytes);
    let arena = Arena::create(InstanceId([7; 16]), &options, map).unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    assert!(bytes.starts_with(b"LDRING08"));
    bytes.truncate(arena.description().sites_at());
    drop(arena);
    for (version, table_bytes) in [(b'1', Some(0)), (b'2', Some(0)), (b'3', None), (b'4', None)] {
        bytes[7] = version;
        std::fs::write(&path, &bytes).unwrap();
        let opened = Arena::open(Mapping::open(&path).unwrap(), &options);
        assert_eq!(opened.ok().map(|arena| arena.sites().snapshot().len()), table_bytes);
    }
}

#[test]
fn a_full_arena_refuses_info_first_then_warn_and_space_comes_back() {
    let arena = arena(1 << 20, 4, 25);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    let mut consumer = Consumer::new(arena.clone());
    let line = [b'x'; 1000];
    let mut accepted = 0;
    while writer.push(&info(&line)).is_ok() {
        accepted += 1;
    }
    assert_eq!(writer.push(&info(&line)), Err(Refusal::RingFull));
    let mut warnings = 0;
    while writer.push(&record(Severity::Warn, &line)).is_ok() {
        warnings += 1;
    }
    assert!(warnings * 8 > accepted, "{warnings} warnings after {accepted} records");
    let (bodies, positions) = drain_all(&mut consumer);
    assert_eq!(bodies.len(), accepted + warnings);
    assert_eq!(writer.push(&info(&line)), Err(Refusal::RingFull), "not before the commit");
    consumer.release(&positions);
    writer.push(&info(&line)).unwrap();
    assert_eq!(drain_all(&mut consumer).0.len(), 1);
}

#[test]
fn a_refused_large_record_leaves_the_ring_as_it_was() {
    let arena = arena(512 << 10, 4, 0);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    let mut consumer = Consumer::new(arena.clone());
    writer.push(&info(b"one")).unwrap();
    let huge = vec![1; 256 * 1024];
    let mut fitted = 0;
    while writer.push(&info(&huge)).is_ok() {
        fitted += 1;
    }
    writer.push(&info(b"two")).unwrap();
    let (bodies, _) = drain_all(&mut consumer);
    assert_eq!(bodies.len(), 2 + fitted);
    assert_eq!(bodies.last().unwrap(), b"two");
    assert_eq!(writer.push(&info(&vec![1; 300 * 1024])), Err(Refusal::TooLarge));
}

/// A body whose frame is exactly a whole chunk.
fn chunk_filler() -> Vec<u8> {
    use crate::ring::layout;
    vec![7; layout::CHUNK_PAYLOAD_BYTES - layout::FRAME_HEAD_BYTES - crate::record::HEAD_BYTES]
}

#[test]
fn a_full_chunk_is_not_freed_before_its_writer_moves_to_the_next() {
    let arena = arena(512 << 10, 4, 0);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    let mut consumer = Consumer::new(arena.clone());
    // Leave the arena one chunk short of what a large record needs, so that linking ahead stops
    // halfway.
    let mut other = RingWriter::obtain(arena.clone()).unwrap();
    writer.push(&info(&chunk_filler())).unwrap();
    while other.push(&info(&chunk_filler())).is_ok() {}
    let (_, positions) = drain_all(&mut consumer);
    consumer.release(&positions);
    // The writer's chunk is full, released, and may be linked to the next; it is still its own.
    for round in 0..50u8 {
        writer.push(&info(&chunk_filler())).unwrap();
        other.push(&info(&[round; 100])).unwrap();
        let (found, positions) = drain_all(&mut consumer);
        assert_eq!(found.len(), 2, "round {round}");
        assert!(found.contains(&chunk_filler()) && found.contains(&vec![round; 100]));
        consumer.release(&positions);
    }
}

#[test]
fn a_link_ahead_does_not_free_the_chunk_that_is_still_written() {
    use crate::ring::layout;
    use crate::ring::position::SingleWriterAtomic;
    let arena = arena(512 << 10, 4, 0);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    let mut consumer = Consumer::new(arena.clone());
    writer.push(&info(&chunk_filler())).unwrap();
    let free = arena.free_chunks();
    // Simulates a writer that has linked the next chunk but not yet entered it.
    let next = arena.take_chunk(0).unwrap();
    arena.chunk_word(next, layout::CHUNK_RING_AT).store_release(0);
    arena.chunk_word(next, layout::CHUNK_ORDINAL_AT).store_release(1);
    arena.chunk_word(0, layout::CHUNK_NEXT_AT).store_release(u64::from(next) + 1);
    let (_, positions) = drain_all(&mut consumer);
    consumer.release(&positions);
    assert_eq!(arena.free_chunks(), free - 1, "the full chunk is still its writer's");
    writer.push(&info(b"next")).unwrap();
    let (found, positions) = drain_all(&mut consumer);
    assert_eq!(found, [b"next".to_vec()]);
    consumer.release(&positions);
    assert_eq!(arena.free_chunks(), free, "now it has left");
}

#[test]
fn the_rings_of_exited_threads_are_freed() {
    let arena = arena(1 << 20, 2, 0);
    let mut consumer = Consumer::new(arena.clone());
    for round in 0..50u64 {
        let mut writer = RingWriter::obtain(arena.clone()).unwrap();
        writer.push(&info(&body(1, round, 20_000))).unwrap();
        drop(writer);
        let (bodies, positions) = drain_all(&mut consumer);
        assert_eq!(bodies, vec![body(1, round, 20_000)]);
        consumer.release(&positions);
        consumer.reclaim_closed();
    }
    assert_eq!(arena.used_share(), 0.0);
    let _one = RingWriter::obtain(arena.clone()).unwrap();
    let _two = RingWriter::obtain(arena.clone()).unwrap();
    assert!(RingWriter::obtain(arena.clone()).is_none(), "the directory has two entries");
}

#[test]
fn a_discarded_claim_logs_nothing_and_a_committed_one_its_bytes() {
    let arena = arena(1 << 20, 2, 0);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    for _ in 0..2000 {
        let room = writer.begin(&info(b"rubbish"), 500).unwrap();
        writer.finish(room, None).unwrap();
        let room = writer.begin(&info(b"claimed"), 500).unwrap();
        writer.finish(room, Some(0)).unwrap();
    }
    let (bodies, _) = drain_all(&mut Consumer::new(arena));
    assert_eq!(bodies, vec![b"claimed".to_vec(); 2000]);
}

#[test]
fn rings_are_merged_by_timestamp_and_each_keeps_its_order() {
    let arena = arena(1 << 20, 4, 0);
    let mut writers = [0; 3].map(|_| RingWriter::obtain(arena.clone()).unwrap());
    let mut consumer = Consumer::new(arena);
    let mut slice = Slice::default();
    for number in 0..300u64 {
        let body = number.to_le_bytes();
        writers[number as usize % 3].push(&Record { ticks: number, ..info(&body) }).unwrap();
        if number % 70 == 0 {
            consumer.drain(&mut slice, LIMITS);
        }
    }
    // This timestamp is earlier than the previous one.
    writers[1].push(&Record { ticks: 5, ..info(b"last") }).unwrap();
    consumer.drain(&mut slice, LIMITS);
    slice.push(&Record { ticks: 300, ..info(b"our own") });
    let mut expected: Vec<_> = (0..300u64).map(|number| number.to_le_bytes().to_vec()).collect();
    expected.insert(299, b"last".to_vec());
    expected.push(b"our own".to_vec());
    assert_eq!(bodies(&slice), expected);
}

/// Logs the numbers from 0 in turn, as threads do under a mutex, while drains lag behind.
#[test]
fn calls_that_follow_each_other_keep_their_order_through_full_slices() {
    for seed in 0..if cfg!(miri) { 1 } else { 20 } {
        let rng = &mut fastrand::Rng::with_seed(seed);
        let arena = arena(16 << 20, 8, 0);
        let mut writers = [0; 4].map(|_| RingWriter::obtain(arena.clone()).unwrap());
        let mut consumer = Consumer::new(arena.clone());
        let mut found = Vec::new();
        let mut drain = |consumer: &mut Consumer, rng: &mut fastrand::Rng| {
            let mut slice = Slice::default();
            let limits = Limits { bytes: rng.usize(1..40_000), records: rng.u32(1..60) };
            let more = consumer.drain(&mut slice, limits);
            consumer.release_read();
            found.extend(slice.encoded_records().filter_map(crate::ring::slice::ticks_of));
            more
        };
        let mut thread = 0;
        for ticks in 0..1_000 {
            thread = if rng.u64(..=seed) == 0 { rng.usize(..4) } else { thread };
            // After the second size, a record that spans chunks has its time in its second part.
            let sizes = [rng.usize(..200), chunk_filler().len() - 16, 20_000];
            let body = vec![0; sizes[rng.usize(..12).saturating_sub(9)]];
            writers[thread].push(&Record { ticks, ..info(&body) }).unwrap();
            if rng.u8(..100) == 0 {
                drain(&mut consumer, rng);
            }
        }
        if rng.bool() {
            consumer = Consumer::adopt(arena, &[]);
        }
        while drain(&mut consumer, rng) {}
        assert_eq!(found, Vec::from_iter(0..1_000), "seed {seed}");
    }
}

#[test]
#[cfg(not(miri))]
fn lines_logged_under_one_mutex_keep_their_order_and_their_contexts() {
    const LINES: u32 = 8_000;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().display();
    let url = format!(
        "file://{path}/log?ring.dir={path}/ring&workers=2&batch.records_max=300\
         &layout={{message}} {{fields}}"
    );
    let client = crate::Client::start(&crate::Config::from_url(&url).unwrap()).unwrap();
    let loggers = [0, 1, 2].map(|part| client.with(&crate::Context::new().with("part", part)));
    let part_of = |number: u32| (if number % 200 < 100 { number } else { number / 40 }) % 3;
    let next = std::sync::Mutex::new(0);
    let log = || {
        for _ in 0..LINES / 4 {
            let mut number = next.lock().unwrap();
            loggers[part_of(*number) as usize].log(Severity::Info, number.to_string()).unwrap();
            *number += 1;
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(log);
        }
    });
    client.close(std::time::Duration::from_secs(60)).unwrap();
    let text = std::fs::read_to_string(dir.path().join("log")).unwrap();
    assert_eq!(text.lines().count(), LINES as usize);
    for (number, line) in (0..).zip(text.lines()) {
        assert_eq!(line, format!("{number} part={}", part_of(number)));
    }
}

#[test]
fn a_record_from_the_future_does_not_wait_for_a_backlog_to_end() {
    let arena = arena(1 << 20, 4, 0);
    let [mut faulty, mut busy] = [0; 2].map(|_| RingWriter::obtain(arena.clone()).unwrap());
    let mut consumer = Consumer::new(arena);
    faulty.push(&Record { ticks: u64::MAX, ..info(b"future") }).unwrap();
    let mut slice = Slice::default();
    for records in 1..=3 {
        (0..2).for_each(|_| busy.push(&info(b"busy")).unwrap());
        assert!(consumer.drain(&mut slice, Limits { records, ..LIMITS }));
    }
    assert_eq!(bodies(&slice), [&b"busy"[..], b"busy", b"future"]);
}

#[test]
fn registry_refuses_reentrant_and_closed_calls_and_counts_them() {
    let registry = Registry::new(arena(1 << 20, 4, 0));
    let result = registry.with(|writer| {
        assert_eq!(registry.with(|_| Ok(())), Err(Refusal::Reentrant));
        writer.push(&info(b"outer"))
    });
    assert_eq!(result, Ok(()));
    registry.close();
    assert_eq!(registry.with(|_| Ok(())), Err(Refusal::Closed));
    assert_eq!(registry.arena().refused(Refusal::Reentrant), 1);
    assert_eq!(registry.arena().refused(Refusal::Closed), 0, "left to the caller");
}

#[test]
fn streams_and_time_anchors_survive_in_the_mapping() {
    let arena = arena(1 << 20, 2, 0);
    assert_eq!(arena.add_stream("app-logs"), Some(StreamId(0)));
    assert_eq!(arena.add_stream("audit"), Some(StreamId(1)));
    assert_eq!(arena.streams(), ["app-logs", "audit"]);
    assert_eq!(arena.time_anchor(), None);
    for ticks in 1..5 {
        let anchor =
            crate::primitives::clock::Calibration { ticks, wall_nanos: 2, nanos_per_tick: 3 };
        arena.store_time_anchor(anchor);
        assert_eq!(arena.time_anchor(), Some(anchor));
    }
}

#[test]
fn adoption_starts_at_the_higher_of_released_and_committed() {
    let arena = arena(1 << 20, 2, 0);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    let mut consumer = Consumer::new(arena.clone());
    let mut expected = Vec::new();
    for sequence in 0..100 {
        writer.push(&info(&body(0, sequence, 900))).unwrap();
    }
    // Committed to the spool, but the process died before it stored the released position.
    let (_, committed) = drain_all(&mut consumer);
    for sequence in 100..150 {
        expected.push(body(0, sequence, 900));
        writer.push(&info(&body(0, sequence, 900))).unwrap();
    }
    let mut adopter = Consumer::adopt(arena.clone(), &committed);
    assert_eq!(drain_all(&mut adopter).0, expected);
    let mut naive = Consumer::adopt(arena, &[]);
    assert_eq!(drain_all(&mut naive).0.len(), 150);
}

#[test]
fn interrupting_an_adoption_does_not_change_the_record_order() {
    let arena = arena(4 << 20, 8, 0);
    for thread_id in 0..3 {
        let mut writer = RingWriter::obtain(arena.clone()).unwrap();
        for sequence in 0..50 {
            writer.push(&info(&body(thread_id, sequence, 300 * (thread_id as usize + 1)))).unwrap();
        }
    }
    let limits = Limits { bytes: 10_000, records: u32::MAX };
    let slices = |is_interrupted: bool| {
        let mut consumer = Consumer::adopt(arena.clone(), &[]);
        let (mut taken, mut positions) = (Vec::new(), BTreeMap::new());
        loop {
            let mut slice = Slice::default();
            consumer.drain(&mut slice, limits);
            consumer.seal(&mut slice);
            if slice.records() == 0 {
                return taken;
            }
            taken.push(bodies(&slice));
            positions.extend(slice.positions().iter().map(|at| (at.part, *at)));
            if is_interrupted {
                let committed: Vec<_> = positions.values().copied().collect();
                consumer = Consumer::adopt(arena.clone(), &committed);
            }
        }
    };
    assert!(slices(false).len() > 5);
    assert_eq!(slices(true), slices(false));
}

#[test]
fn damage_in_one_ring_is_counted_and_the_others_are_read() {
    use crate::ring::layout;
    use crate::ring::position::SingleWriterAtomic;
    let arena = arena(1 << 20, 2, 0);
    let mut damaged = RingWriter::obtain(arena.clone()).unwrap();
    let mut sound = RingWriter::obtain(arena.clone()).unwrap();
    damaged.push(&info(b"lost")).unwrap();
    sound.push(&info(b"found")).unwrap();
    let at = arena.description().chunk_at(0) + layout::CHUNK_HEADER_BYTES;
    for head in [u64::MAX, 0, layout::frame_head(layout::kind::WHOLE, 1 << 20), 9 << 32] {
        arena.memory().word(at).store_release(head);
        let mut slice = Slice::default();
        Consumer::adopt(arena.clone(), &[]).drain(&mut slice, LIMITS);
        assert_eq!(bodies(&slice), vec![b"found".to_vec()], "head {head:#x}");
        assert_eq!(slice.damaged_bytes(), 32);
    }
    arena.chunk_word(0, layout::CHUNK_RING_AT).store_release(5);
    let mut slice = Slice::default();
    Consumer::adopt(arena.clone(), &[]).drain(&mut slice, LIMITS);
    assert_eq!(bodies(&slice), vec![b"found".to_vec()]);
}

#[test]
fn every_thread_makes_progress_with_a_large_reserve() {
    const THREADS: usize = 20;
    // Enough for each thread to write more than one chunk of 16 KiB.
    const RECORDS: usize = 30;
    // Only seven chunks are outside the reserve.
    let arena = arena(1 << 20, 4096, 90);
    let registry = Registry::new(arena.clone());
    let mut consumer = Consumer::new(arena);
    let turns = std::sync::Barrier::new(THREADS + 1);
    let mut found = 0;
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                let mut logged = 0;
                for _ in 0..10 * RECORDS {
                    turns.wait();
                    let push = || registry.with(|it| it.push(&info(&[b'x'; 1_000])));
                    logged += usize::from(logged < RECORDS && push().is_ok());
                    turns.wait();
                }
            });
        }
        for _ in 0..10 * RECORDS {
            turns.wait();
            turns.wait();
            let (bodies, positions) = drain_all(&mut consumer);
            found += bodies.len();
            consumer.release(&positions);
        }
    });
    assert_eq!(found, THREADS * RECORDS);
}

#[test]
fn a_cycle_in_the_chunk_links_does_not_hang_the_consumer() {
    use crate::ring::layout;
    use crate::ring::position::SingleWriterAtomic;
    let arena = arena(1 << 20, 2, 0);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    (0..10).for_each(|_| writer.push(&info(&[b'x'; 9_000])).unwrap());
    let mut consumer = Consumer::adopt(arena.clone(), &[]);
    let (found, positions) = drain_all(&mut consumer);
    assert_eq!(found.len(), 10);
    // Links the fourth chunk back to the first.
    arena.chunk_word(3, layout::CHUNK_NEXT_AT).store_release(1);
    consumer.release(&positions);
    assert_eq!(arena.free_chunks(), 64 - 10 + 3, "those before");
}

#[test]
fn threads_log_while_the_consumer_drains_and_nothing_is_lost_or_reordered() {
    let arena = arena(2 << 20, 8, 0);
    let per_thread: u64 = if cfg!(miri) { 200 } else { 30_000 };
    let writers: Vec<_> = (0..4u64)
        .map(|thread_id| {
            let arena = arena.clone();
            std::thread::Builder::new()
                .spawn(move || {
                    let mut writer = RingWriter::obtain(arena).unwrap();
                    for sequence in 0..per_thread {
                        let bytes = 16 + (sequence * 37 % 400) as usize;
                        let bytes = if sequence % 997 == 0 { 40_000 } else { bytes };
                        let body = body(thread_id, sequence, bytes);
                        while writer.push(&info(&body)) == Err(Refusal::RingFull) {
                            std::thread::yield_now();
                        }
                    }
                })
                .unwrap()
        })
        .collect();
    let mut consumer = Consumer::new(arena.clone());
    let mut next: BTreeMap<u64, u64> = BTreeMap::new();
    let mut slice = Slice::default();
    while next.values().sum::<u64>() < 4 * per_thread {
        slice.clear();
        consumer.drain(&mut slice, Limits { bytes: 100_000, records: 500 });
        consumer.seal(&mut slice);
        for found in bodies(&slice) {
            let thread_id = u64::from_le_bytes(found[..8].try_into().unwrap());
            let expected = next.entry(thread_id).or_default();
            assert_eq!(u64::from_le_bytes(found[8..16].try_into().unwrap()), *expected);
            assert!(found[16..].iter().all(|byte| *byte == *expected as u8));
            *expected += 1;
        }
        consumer.release(slice.positions());
        if slice.is_empty() {
            std::thread::yield_now();
        }
    }
    writers.into_iter().for_each(|writer| writer.join().unwrap());
    consumer.reclaim_closed();
    assert_eq!(arena.used_share(), 0.0);
}

#[derive(Clone, Debug)]
enum Step {
    Log { thread: usize, bytes: usize, severity: Severity },
    Drain { bytes: usize, records: u32 },
    Release,
    Restart { thread: usize },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (
            0..3usize,
            prop_oneof![16..600usize, 15_000..18_000usize, 30_000..70_000usize],
            prop_oneof![Just(Severity::Info), Just(Severity::Warn)],
        )
            .prop_map(|(thread, bytes, severity)| Step::Log { thread, bytes, severity }),
        2 => (1..60_000usize, 1..40u32).prop_map(|(bytes, records)| Step::Drain { bytes, records }),
        1 => Just(Step::Release),
        1 => (0..3usize).prop_map(|thread| Step::Restart { thread }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// The model: a list of accepted records per writer.
    #[test]
    fn accepted_equals_drained(steps in proptest::collection::vec(step(), 1..120)) {
        let arena = arena(512 << 10, 8, 10);
        let mut consumer = Consumer::new(arena.clone());
        let obtain = || RingWriter::obtain(arena.clone()).unwrap();
        let mut writers = [obtain(), obtain(), obtain()];
        let mut accepted: Vec<Vec<Vec<u8>>> = vec![Vec::new(); 3];
        let mut drained: Vec<Vec<Vec<u8>>> = vec![Vec::new(); 3];
        let mut slice = Slice::default();
        let collect = |slice: &Slice, drained: &mut Vec<Vec<Vec<u8>>>| {
            for found in bodies(slice) {
                drained[u64::from_le_bytes(found[..8].try_into().unwrap()) as usize].push(found);
            }
        };
        for (sequence, step) in steps.into_iter().enumerate() {
            match step {
                Step::Log { thread, bytes, severity } => {
                    let body = body(thread as u64, sequence as u64, bytes);
                    if writers[thread].push(&record(severity, &body)).is_ok() {
                        accepted[thread].push(body);
                    }
                }
                Step::Drain { bytes, records } => {
                    slice.clear();
                    consumer.drain(&mut slice, Limits { bytes, records });
                    consumer.seal(&mut slice);
                    prop_assert!(slice.records() <= records);
                    prop_assert_eq!(slice.damaged_bytes(), 0);
                    collect(&slice, &mut drained);
                }
                Step::Release => {
                    consumer.release(slice.positions());
                    consumer.reclaim_closed();
                }
                Step::Restart { thread } => {
                    if let Some(fresh) = RingWriter::obtain(arena.clone()) {
                        // Order between an old and a new ring of one writer is not promised: drain
                        // first.
                        slice.clear();
                        consumer.drain(&mut slice, LIMITS);
                        consumer.seal(&mut slice);
                        collect(&slice, &mut drained);
                        consumer.release(slice.positions());
                        writers[thread] = fresh;
                        consumer.reclaim_closed();
                    }
                }
            }
        }
        slice.clear();
        consumer.drain(&mut slice, LIMITS);
        collect(&slice, &mut drained);
        prop_assert_eq!(accepted, drained);
    }
}

/// Three destinations read, commit and crash at their own pace, while threads come and go.
#[test]
fn each_destination_of_a_shared_arena_gets_its_records_once() {
    let levels = [None, Some(Severity::Debug), Some(Severity::Error)];
    let destination_infos =
        Vec::from_iter((0..).zip(levels).map(|(index, level)| crate::ring::DestinationInfo {
            instance: InstanceId([index; 16]),
            name: format!("name-{index}"),
            topic: format!("topic-{index}"),
            level,
            redact: level.map(|level| level.to_string()),
            detectors: Detectors::NONE,
            origin: "shop web1".to_owned(),
            written_flag: StreamId::written_to(index.into()),
        }));
    let options =
        Options { bytes: 1 << 19, threads_max: 4, reserve_percent: 0, record_bytes_max: 1 << 16 };
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("arena");
    let arena = Arc::new(
        Arena::create_for(&destination_infos, 0, &options, |it| Mapping::create(&path, it))
            .unwrap(),
    );
    let (mut consumer, mut writer) = (Consumer::new(arena.clone()), None);
    let (mut expected, mut found) = ([const { Vec::new() }; 3], [const { Vec::new() }; 3]);
    let take = |consumer: &mut Consumer, records, found: &mut Vec<u64>| {
        let mut slice = Slice::default();
        consumer.drain(&mut slice, Limits { bytes: usize::MAX, records });
        let views = slice.encoded_records().map(|it| crate::record::RecordView::parse(it).unwrap());
        found.extend(views.inspect(|view| assert_eq!(view.stream.0, 0)).map(|view| view.ticks));
        consumer.release_read();
    };
    let mut state = 1u64;
    let mut random = |below: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) % below
    };
    for ticks in 0..5_000 {
        writer = writer.filter(|_| random(50) > 0).or_else(|| RingWriter::obtain(arena.clone()));
        let severity = Severity::ALL[1 + random(5) as usize];
        // The call may have written the record to one of the destinations itself.
        let written = random(8) as usize;
        let below = if severity == Severity::Debug { StreamId::BELOW_LEVEL } else { 0 };
        let stream = StreamId(below | StreamId::written_to(written));
        let body = vec![0; [10, 1_000, 20_000][random(3) as usize]];
        let record =
            Record { severity, stream, ticks, key: None, attributes: &[], body: &body[..] };
        if writer.as_mut().is_some_and(|writer| writer.push(&record).is_ok()) {
            let wants = levels.map(|level| severity >= level.unwrap_or(Severity::Info));
            for index in (0..3).filter(|index| wants[*index] && *index != written) {
                expected[index].push(ticks);
            }
        }
        let index = random(3) as usize;
        consumer.select(index);
        take(&mut consumer, 1 + random(8) as u32, &mut found[index]);
        consumer.reclaim_closed();
    }
    for index in [1, 0, 2] {
        let orphan = Arc::new(Arena::open(Mapping::open(&path).unwrap(), &options).unwrap());
        assert_eq!(orphan.destination_infos(), destination_infos);
        take(&mut Consumer::adopt_for(orphan, index, &[]), u32::MAX, &mut found[index]);
        found[index].sort_unstable();
        assert!(expected[index].len() > 1_000, "space was reused");
        assert_eq!(found[index], expected[index]);
    }
    let (bytes, at) = (std::fs::read(&path).unwrap(), arena.description().section_at(2));
    assert!(bytes.starts_with(b"LDRING08"));
    assert_eq!(bytes[at..at + 17], [[2; 16].as_slice(), &[5]].concat());
    for (offset, text) in [(1024, "name-2\0"), (1280, "topic-2\0"), (2048, "ERROR\0")] {
        assert!(bytes[at + offset..].starts_with(text.as_bytes()), "{text}");
    }
}
