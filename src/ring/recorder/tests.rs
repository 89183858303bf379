//! The flight recorder, through an in-memory client and on an arena of its own.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::*;
use crate::primitives::ids::{InstanceId, StreamId};
use crate::record::site::{Descriptor, Dialect, Kind, Location, Raw};
use crate::record::{Reader, Record, Severity};
use crate::ring::{Consumer, DestinationInfo, Options, Producer};
use crate::sys::mapping::Mapping;
use crate::{Client, Config, Context};

const OPTIONS: Options =
    Options { bytes: 1 << 20, threads_max: 4, reserve_percent: 0, record_bytes_max: 1 << 18 };
const ALL: Limits = Limits { bytes: usize::MAX, records: u32::MAX };

fn open(options: &str) -> Client {
    let url = format!("memory://?level=info&recorder=debug&{options}");
    Client::start(&Config::from_url(&url).unwrap()).unwrap()
}

fn texts(client: &Client) -> Vec<String> {
    client.take_records().into_iter().map(|record| record.text).collect()
}

/// Logs at DEBUG as a macro does. Values with a name are attributes.
fn log_site(client: &Client, format: &[u8], names: &[&str], values: &[u64]) {
    let arguments = names.iter().filter(|name| name.is_empty()).count();
    let (dialect, location) = (Dialect::Rust, Location::NONE);
    let descriptor = Descriptor { dialect, format, arguments, names, location, flags: 0 };
    let id = descriptor.register(&vec![Kind::Unsigned; values.len()]).unwrap();
    let values = Vec::from_iter(values.iter().map(|value| Raw::Word(*value)));
    client.log_registered(Severity::Debug, id, &values).unwrap();
}

fn arena(map: impl FnOnce(u64) -> std::io::Result<Mapping>) -> Arena {
    Arena::create_for(&[DestinationInfo::plain(InstanceId([7; 16]))], 64 << 10, &OPTIONS, map)
        .unwrap()
}

/// The body repeats the low byte of `ticks`.
fn push(producer: &mut Producer, ticks: u64) {
    let (severity, stream) = (Severity::Debug, StreamId(StreamId::RECORDED));
    let body = &[ticks as u8; 300][..1 + ticks as usize % 299];
    producer.push(&Record { severity, stream, ticks, key: None, attributes: &[], body }).unwrap();
}

/// Returns the ticks of the records that are due, and the positions that cover them.
fn drain(consumer: &mut Consumer) -> (Vec<u64>, Vec<SourcePosition>) {
    let (mut slice, mut reader) = (Slice::default(), Reader::default());
    consumer.drain(&mut slice, ALL);
    consumer.seal(&mut slice);
    assert_eq!(slice.damaged_bytes(), 0);
    let ticks = slice.encoded_records().map(|encoded| {
        let view = reader.read(encoded).unwrap();
        assert_eq!(view.body, &[view.ticks as u8; 300][..1 + view.ticks as usize % 299]);
        assert_eq!(view.stream, StreamId(0));
        view.ticks
    });
    (ticks.collect(), slice.positions().to_vec())
}

#[test]
fn an_error_ships_the_records_of_its_thread_once_marked_and_redacted() {
    let client = open("redact=pin");
    std::thread::scope(|scope| _ = scope.spawn(|| client.debug("other thread")));
    client.trace("below the recorder");
    for _ in 0..2 {
        log_site(&client, b"macro {}", &["", "pin"], &[2, 1]);
    }
    client.log_keyed(Severity::Debug, "key", "keyed", &[("a", b"b")]).unwrap();
    client.with(&Context::new().with("pin", 3)).debug("bound");
    client.write(Severity::Debug, format_args!("written {}", std::hint::black_box(4))).unwrap();
    client.warn("warning");
    assert_eq!(texts(&client), ["warning"]);
    client.error("error");
    let records = client.take_records();
    let shipped = Vec::from_iter(records.iter().map(|record| record.text.as_str()));
    assert_eq!(shipped, ["macro 2", "macro 2", "keyed", "bound", "written 4", "error"]);
    let shown = |at: usize| format!("{:?}", records[at]);
    assert!((0..5).all(|at| shown(at).contains("flight_recorder")), "{records:?}");
    assert!([0, 1, 3].map(shown).iter().all(|it| it.contains("REDACTED")), "{records:?}");
    client.debug("next");
    client.error("error");
    client.error("error");
    assert_eq!(texts(&client), ["next", "error", "error"]);
}

#[test]
fn the_default_keeps_a_thousand_small_records_and_dumps_are_rate_limited() {
    let client = open("");
    (0..9_000).for_each(|number| log_site(&client, b"{} {} {} {}", &[""; 4], &[number, 0, 0, 0]));
    client.debug("x".repeat(20_000));
    client.error("error");
    let shipped = texts(&client);
    assert!((1_001..1_300).contains(&shipped.len()), "{}", shipped.len());
    assert_eq!(shipped[shipped.len() - 2..], ["8999 0 0 0", "error"]);
    for _ in 0..20 {
        client.debug("debug");
        client.error("error");
    }
    let dumps = texts(&client).iter().filter(|text| *text == "debug").count();
    assert_eq!(dumps, ERROR_DUMPS_MAX as usize - 1);
}

#[test]
fn a_dump_beside_a_writer_has_no_torn_or_repeated_record() {
    let (arena, is_done) = (Arc::new(arena(Mapping::anonymous)), AtomicBool::new(false));
    let (mut consumer, mut last, mut dumps) = (Consumer::new(arena.clone()), None, 0);
    std::thread::scope(|scope| {
        let mut producer = Producer::claim_buffer(arena.clone()).unwrap();
        let is_running = || !is_done.load(Ordering::Relaxed);
        scope.spawn(move || {
            (0..5_000_000).take_while(|_| is_running()).for_each(|it| push(&mut producer, it));
        });
        while dumps < 200 && last != Some(4_999_999) {
            arena.recorder().request_dump();
            let (ticks, _) = drain(&mut consumer);
            dumps += usize::from(!ticks.is_empty());
            ticks.into_iter().for_each(|it| assert!(last.replace(it) < Some(it)));
        }
        is_done.store(true, Ordering::Relaxed);
    });
}

#[test]
fn buffers_are_reused_only_after_their_commit() {
    let arena = Arc::new(arena(Mapping::anonymous));
    let mut consumer = Consumer::new(arena.clone());
    let mut all = Vec::from_iter(std::iter::from_fn(|| Producer::claim_buffer(arena.clone())));
    assert_eq!(all.len(), BUFFERS_MIN);
    push(&mut all[0], 1);
    assert!(all.remove(0).dump_on_drop(crate::Severity::Error));
    let (ticks, positions) = drain(&mut consumer);
    consumer.reclaim_closed();
    assert!(ticks == [1] && Producer::claim_buffer(arena.clone()).is_none());
    consumer.release(&positions);
    consumer.reclaim_closed();
    assert!(Producer::claim_buffer(arena).is_some());
}

#[test]
fn recovery_ships_only_after_a_crash_also_from_a_replacement() {
    let dir = tempfile::tempdir().unwrap();
    let (first, path) = (Arc::new(arena(Mapping::anonymous)), dir.path().join("arena"));
    let mut consumer = Consumer::new(first.clone());
    let mut producer = Producer::claim_buffer(first.clone()).unwrap();
    (0..50).for_each(|ticks| push(&mut producer, ticks));
    first.recorder().request_dump();
    let (_, committed) = drain(&mut consumer);
    consumer.replace_lost_arena(arena(|bytes| Mapping::create(&path, bytes)));
    let mut producer = Producer::claim_buffer(consumer.arena().clone()).unwrap();
    push(&mut producer, 77);
    let recover = || {
        let orphan = Arena::open(Mapping::open(&path).unwrap(), &OPTIONS).unwrap();
        drain(&mut Consumer::adopt(Arc::new(orphan), &committed)).0
    };
    assert_eq!(recover(), [77]);

    let bytes = std::fs::read(&path).unwrap();
    let word = |at: usize| u64::from_le_bytes(*bytes[at..].first_chunk().unwrap());
    assert_eq!([640, 648, 656, 672].map(word), [8, 4, 1, std::process::id().into()]);
    let at = bytes.len() - 8 * (64 << 10);
    assert_eq!([0, 8, 192].map(|offset| word(at + offset)), [16_320 + 104, 16_320, 1]);
    assert_eq!(word(at + 256 + 16_320), 1 << 32 | 94);

    consumer.arena().recorder().mark_ended();
    assert_eq!(recover(), [0; 0]);
}
