//! The reserve for WARN and above, the headroom for quiet rings, and the switch between chunks.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

use crate::record::Severity;
use crate::ring::consumer::Limits;
use crate::ring::cursor::{Lender, RingChunk};
use crate::ring::tests::{arena, drain_all, info, record};
use crate::ring::{Consumer, Refusal, RingWriter, Slice, layout};

/// The reserved share of the test arena, which has 64 chunks (1 MiB).
const RESERVE_PERCENT: u32 = 25;
const RESERVE_CHUNKS: usize = 16;
const LINE: [u8; 200] = [b'x'; 200];

fn fill_with_info(writer: &mut RingWriter) -> usize {
    std::iter::from_fn(|| writer.push(&info(&LINE)).ok()).count()
}

#[test]
fn info_records_cannot_use_a_reserve_chunk_that_a_warning_has_taken() {
    let arena = arena(1 << 20, 4, RESERVE_PERCENT);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    let before = fill_with_info(&mut writer);
    let (mut warnings, mut intruders) = (0, 0);
    while writer.push(&record(Severity::Warn, &LINE)).is_ok() {
        warnings += 1;
        intruders += (0..50).filter(|_| writer.push(&info(&LINE)).is_ok()).count();
    }
    let frame_bytes = layout::FRAME_HEAD_BYTES + layout::aligned(info(&LINE).encoded_bytes());
    // The other half of the reserve is for quiet rings.
    let room = RESERVE_CHUNKS / 2 * (layout::CHUNK_PAYLOAD_BYTES / frame_bytes);
    assert_eq!((warnings, intruders), (room, 0));
    assert_eq!(drain_all(&mut Consumer::new(arena)).0.len(), before + room);
}

type Write = fn(&mut RingWriter, Severity) -> Result<(), Refusal>;

/// Every way into a ring, each with a record of its own length.
const WAYS: [(&str, Write); 3] = [
    ("push", |writer, severity| writer.push(&record(severity, &LINE))),
    ("push over chunks", |writer, severity| writer.push(&record(severity, &[b'x'; 20_000]))),
    ("begin and finish", |writer, severity| {
        let room = writer.begin(&record(severity, b""), LINE.len())?;
        writer.finish(room, Some(LINE.len()))
    }),
];

#[test]
fn every_write_method_respects_and_returns_the_reserve() {
    for (opener, open) in WAYS {
        for (follower, follow) in WAYS {
            let arena = arena(2 << 20, 4, RESERVE_PERCENT);
            let mut writer = RingWriter::obtain(arena.clone()).unwrap();
            let mut consumer = Consumer::new(arena.clone());
            let before = fill_with_info(&mut writer);
            let names = format!("{opener}, then {follower}");
            for _ in 0..3 {
                assert_eq!(open(&mut writer, Severity::Warn), Ok(()), "{names}");
                let refused = follow(&mut writer, Severity::Info);
                assert_eq!(refused, Err(Refusal::RingFull), "{names}");
                // An abandoned WARN claim does not open the reserve to INFO records either.
                let forgotten = writer.begin(&record(Severity::Warn, b""), 100).unwrap();
                assert_eq!(follow(&mut writer, Severity::Info), Err(Refusal::Reentrant));
                writer.finish(forgotten, None).unwrap();
                assert_eq!(follow(&mut writer, Severity::Info), Err(Refusal::RingFull));
                assert_eq!(follow(&mut writer, Severity::Error), Ok(()), "{names}");
            }
            let (found, positions) = drain_all(&mut consumer);
            assert_eq!(found.len(), before + 6, "{names}");
            consumer.release(&positions);
            assert_eq!(follow(&mut writer, Severity::Info), Ok(()), "{names}");
            assert!(writer.room.remaining() > 0, "{names}: the fast path is open again");
            assert_eq!(drain_all(&mut consumer).0.len(), 1, "{names}");
        }
    }
}

#[test]
fn a_reserve_chunk_that_was_linked_ahead_refuses_info_records() {
    let arena = arena(1 << 20, 4, RESERVE_PERCENT);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    fill_with_info(&mut writer);
    // Simulates a WARN record that spans chunks and has linked some of them when other threads take
    // the rest.
    writer.link_ahead(Severity::Warn, 2 * layout::CHUNK_PAYLOAD_BYTES).unwrap();
    assert_eq!(writer.push(&info(&LINE)), Err(Refusal::RingFull));
    writer.push(&record(Severity::Warn, &LINE)).unwrap();
    assert_eq!(writer.push(&info(&LINE)), Err(Refusal::RingFull));
}

#[test]
fn quiet_threads_lose_nothing_in_storms_of_any_severity() {
    let severities = [Severity::Debug, Severity::Info, Severity::Error, Severity::Fatal];
    for (mib, storms, reserve) in [(1, 1, 10), (1, 2, 0), (6, 8, 10), (6, 1, 50), (16, 32, 10)] {
        for storm in severities {
            let arena = arena(mib << 20, 64, reserve);
            let claim = || RingWriter::obtain(arena.clone()).unwrap();
            let (mut busy, mut quiet) = (Vec::from_iter((0..storms).map(|_| claim())), claim());
            let mut consumer = Consumer::new(arena.clone());
            for severity in severities.into_iter().cycle().take(40) {
                let push = |it: &mut RingWriter| it.push(&record(storm, &[0; 4000])).is_ok();
                while busy.iter_mut().map(push).filter(|is_accepted| *is_accepted).count() > 0 {}
                let case = format!("{severity:?} in {storms} of {storm:?} in {mib} MiB");
                assert_eq!(quiet.push(&record(severity, &[1; 2000])), Ok(()), "{case}");
                assert_eq!(claim().push(&record(severity, &LINE)), Ok(()), "{case}");
                // The consumer frees only a part of the backlog before the storm continues.
                let mut slice = Slice::default();
                let limits = Limits { bytes: (storms + 1) * (256 << 10), records: u32::MAX };
                consumer.drain(&mut slice, limits);
                consumer.seal(&mut slice);
                consumer.release(slice.positions());
                consumer.reclaim_closed();
            }
        }
    }
}

#[test]
fn chunks_linked_for_a_refused_large_record_are_freed() {
    let arena = arena(1 << 20, 4, 0);
    let mut writer = RingWriter::obtain(arena.clone()).unwrap();
    writer.push(&info(b"first")).unwrap();
    // Simulates other threads taking most chunks after the writer has checked the free count.
    let taken: Vec<u32> = (0..60).map(|_| arena.take_chunk(0).unwrap()).collect();
    assert_eq!(writer.link_ahead(Severity::Info, 100_000), Err(Refusal::RingFull));
    assert_eq!(arena.free_chunks(), 3);
    taken.into_iter().for_each(|chunk| arena.pool().give(chunk));
    writer.push(&info(&[b'x'; 100_000])).unwrap();
    writer.push(&info(b"last")).unwrap();
    let found = drain_all(&mut Consumer::new(arena)).0;
    assert_eq!(found.iter().map(Vec::len).collect::<Vec<_>>(), [5, 100_000, 4]);
}

#[test]
fn the_quick_switch_stops_before_any_floor_or_threshold_applies() {
    for (reserve_percent, expected) in [(0, 15), (RESERVE_PERCENT, 15), (80, 8)] {
        let arena = arena(1 << 20, 4, reserve_percent);
        arena.allocator().warm_up(64);
        let mut writer = RingWriter::obtain(arena.clone()).unwrap();
        assert!(writer.lend().chunk.is_none(), "the first chunk is linked from the directory");
        let body = writer.begin(&info(b""), 8).unwrap();
        assert!(writer.lend().chunk.is_none(), "a claim is open");
        writer.finish(body, Some(0)).unwrap();
        let RingChunk { ring, index: first } = writer.lend().chunk.unwrap();
        let append = |last: &u32| arena.append_plentiful_chunk(ring, *last);
        assert_eq!(std::iter::successors(Some(first), append).count(), 1 + expected);
        assert!(!arena.is_half_used());
    }
}
