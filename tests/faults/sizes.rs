//! Fault 22: sizes at and just above the limits of a record, a ring chunk, a batch, the receiver
//! and a segment.
//!
//! Only one thread logs, so records are identified by position. `src/storage/spool/tests/basic.rs`
//! tests a segment that is filled to its last byte.

use std::collections::BTreeMap;
use std::fs;
use std::ops::RangeInclusive;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;

use logdrive::internals::testing::sys::faults::Point;
use logdrive::receiver::{Options, Receiver};
use logdrive::{Client, Code, Config, Severity};

use crate::delivered::Delivered;
use crate::host::HostArgs;
use crate::row::Row;
use crate::support::counters::SharedCounters;
use crate::support::oracle::OutcomeCounts;
use crate::support::random::Random;
use crate::support::test_env::{TestEnv, refusal_reports};
use crate::support::{ReceiverProcess, reserved_address, wait};
use crate::{delivered, host};

const OPTIONS: &str = "name=application&spool.full=block&ring.full=block&ring.full_deadline=1m\
                       &codec=none&poll.idle=5ms&record.truncate=false";
/// Sizes of a chunk payload, a frame header and a record header (src/ring/layout.rs).
const CHUNK_BYTES: u64 = 16_320;
const HEAD_BYTES: u64 = 8 + 16;

/// The limits of one run, and the record sizes around them.
struct Limits {
    options: String,
    record_bytes_max: u64,
    /// The receiver's batch size limit.
    batch_bytes_max: u64,
    sizes: RangeInclusive<u64>,
    /// Whether each record is a batch of its own.
    alone: bool,
}

/// Selects each of the limits in turn.
fn limits(run: u64, random: &mut Random) -> Limits {
    let around = |size: u64, by: u64| size.saturating_sub(by)..=size + by;
    let alone = random.below(2) == 0;
    let usual = (256 * 1024, 1_048_588);
    let (options, (record_bytes_max, batch_bytes_max), sizes) = match run % 5 {
        0 => (String::new(), usual, 0..=40),
        1 => {
            let record_bytes_max = 1024 + random.below(13_000);
            let sizes = around(record_bytes_max, 20);
            let options = format!("&record.bytes_max={record_bytes_max}");
            (options, (record_bytes_max, usual.1), sizes)
        }
        2 => {
            let chunks = 1 + random.below(12);
            (String::new(), usual, around(chunks * CHUNK_BYTES - HEAD_BYTES, 40))
        }
        3 => {
            let bytes_max = 16_384 + random.below(10_000);
            let options = format!(
                "&batch.bytes_max={bytes_max}&batch.bytes={bytes_max}&record.bytes_max=14742"
            );
            // This is the largest record limit that all of these batch sizes allow. Two records of
            // half the batch size fill one.
            (options, (14_742, usual.1), around(bytes_max / 2 - 80, 40))
        }
        _ => {
            let bytes_max = 2_000 + random.below(10_000);
            // A batch of one record has about 150 bytes of overhead.
            (String::new(), (usual.0, bytes_max), around(bytes_max - 150, 40))
        }
    };
    Limits { options, record_bytes_max, batch_bytes_max, sizes, alone }
}

fn text(sequence: u64, bytes: u64) -> Vec<u8> {
    let word = format!("{:016x}", Random::new(sequence).next());
    word.bytes().cycle().take(bytes as usize).collect()
}

#[test]
fn sizes_at_and_above_each_limit_are_accounted_for() {
    let row = Row::begin_cases("22", "exact fits and one byte more", 40, 10_000, 5);
    let (mut counts, mut refused) = (OutcomeCounts::default(), 0);
    for run in 0..row.runs() {
        let limits = limits(run, &mut row.random(run));
        let (verdict, too_large) = fit(&limits);
        verdict.assert_clean(&format!("run {run}, {}, {:?}", limits.options, limits.sizes));
        counts += verdict;
        refused += too_large;
        row.complete(1);
    }
    let summary = format!("{refused} refused, {} too large for the receiver", counts.reported_lost);
    assert!(refused > 0 && counts.reported_lost > 0, "no limit was met: {summary}");
    row.finish(&summary, &counts);
}

/// Logs every size once. Returns the oracle's result and the number of refused records.
fn fit(limits: &Limits) -> (OutcomeCounts, u64) {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0)];
    let batch_bytes_max = limits.batch_bytes_max as usize;
    let any_port = "127.0.0.1:0".parse().unwrap();
    let options = Options { batch_bytes_max, ..Options::new(any_port, &dirs[0]) };
    let receiver = Receiver::start(options).unwrap();
    let options = format!("{OPTIONS}{}", limits.options);
    let url = env.url_of_topic("sizes", &[receiver.local_addr()], &options);
    let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
    let (mut accepted, mut refused) = (Vec::new(), 0);
    for (sequence, bytes) in (0u64..).zip(limits.sizes.clone()) {
        let text = text(sequence, bytes);
        loop {
            match client.log(Severity::Info, &text) {
                Ok(()) => accepted.push(text),
                Err(Code::Starting) => {
                    std::thread::yield_now();
                    continue;
                }
                Err(Code::RecordTooLarge) => refused += 1,
                Err(code) => panic!("{code} for {bytes} bytes"),
            }
            break;
        }
        if limits.alone {
            client.flush(wait::TIMEOUT).unwrap();
        }
    }
    let stats = client.close(wait::TIMEOUT).unwrap();
    receiver.shutdown(wait::TIMEOUT).unwrap();
    let too_large = limits.sizes.clone().filter(|bytes| *bytes > limits.record_bytes_max).count();
    assert_eq!(refused, too_large as u64, "refused by the limit on records");
    assert_eq!(stats.refused_total() - refused, refusals_at_the_start(&stats.refused));
    assert_eq!((stats.panics, stats.malformed, stats.sender.damaged), (0, 0, 0), "{stats:?}");
    delivered::assert_accounted(&dirs);
    (check(&dirs, &accepted, stats.accepted + refusal_reports(&dirs)), refused)
}

fn refusals_at_the_start(refused: &[(&str, u64)]) -> u64 {
    refused.iter().filter(|(reason, _)| *reason == "starting").map(|(_, count)| count).sum()
}

/// Checks that each record number is an accepted record, a loss report, or reported as lost.
fn check(dirs: &[PathBuf], accepted: &[Vec<u8>], numbered: u64) -> OutcomeCounts {
    let mut counts = OutcomeCounts { accepted: accepted.len() as u64, ..OutcomeCounts::default() };
    let mut expected = accepted.iter();
    let mut arrived: BTreeMap<u64, Option<Vec<u8>>> = delivered::texts(dirs, "sizes");
    for number in 0..numbered {
        match arrived.remove(&number) {
            Some(None) => {}
            Some(Some(text)) if expected.next() == Some(&text) => counts.delivered += 1,
            Some(Some(_other)) => counts.corrupted += 1,
            None => {
                expected.next();
                counts.missing += 1;
            }
        }
    }
    counts.missing += expected.count() as u64;
    counts.phantoms = arrived.len() as u64;
    counts.reported_lost = Delivered::read(dirs, "sizes").reported_lost();
    counts
}

/// Each control character becomes six bytes of JSON, so that one group exceeds a segment.
const LARGE_OPTIONS: &str = "name=application&spool.full=block&ring.full=block&ring.bytes_max=8MiB&codec=none\
    &format=json&batch.bytes=1000000&linger=10s&ring.full_deadline=1m";
const LARGE_RECORDS: u64 = 150;
const SEGMENT_BYTES: u64 = 4 << 20;
const STEPS: [Point; 4] =
    [Point::SegmentNamed, Point::GroupCopied, Point::GroupCommitted, Point::RingsReleased];

fn control_characters(sequence: u64) -> u64 {
    18_000 + Random::new(sequence).below(4_000)
}

#[test]
fn a_group_larger_than_a_segment_is_whole_or_absent() {
    let row = Row::begin_cases(
        "22",
        "a group larger than a segment, killed in its commit",
        8,
        200,
        STEPS.len(),
    );
    let (mut counts, mut larger) = (OutcomeCounts::default(), 0);
    for run in 0..row.runs() {
        let mut random = row.random(run);
        let env = TestEnv::new();
        let dirs = [env.receiver_dir(0)];
        let address = reserved_address();
        let url = env.url_of_topic("large", &[address], LARGE_OPTIONS);
        let path = env.memory_file("counters");
        let counters = SharedCounters::create(&path, 1);
        let point = STEPS[run as usize % STEPS.len()];
        let order = format!("{}:{}", point.name(), 1 + random.below(2));
        let mut command = host::command("sizes::child_process", &url, &path, 0, "");
        command.env("LOGDRIVE_CRASH_AT", &order);
        // `timeout` dies of the signal that its child died of.
        assert_eq!(command.status().unwrap().signal(), Some(9), "at {order}");
        let mut segments = env.slots(&env.ring_dir()).into_iter().flat_map(|slot| {
            let files = fs::read_dir(slot).unwrap().flatten();
            files.filter(|file| file.path().extension().is_some_and(|e| e == "seg"))
        });
        let is_larger = |file: fs::DirEntry| file.metadata().unwrap().len() > SEGMENT_BYTES;
        larger += u64::from(segments.any(is_larger));
        let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
        let stats = env.drain(&url);
        assert_eq!((stats.panics, stats.spool_errors), (0, 0), "{stats:?}");
        let verdict = check_large(&dirs, counters.read(0));
        verdict.assert_clean(&format!("run {run}, killed at {order}"));
        delivered::assert_accounted(&dirs);
        env.assert_no_slots(&env.ring_dir());
        counts += verdict;
        row.complete(1);
    }
    assert!(larger > 0, "no group was larger than a segment");
    row.finish(&format!("{larger} of them left such a group"), &counts);
}

/// Not a test: the child process of the test above.
#[test]
fn child_process() {
    let Some(HostArgs { url, counters, .. }) = host::args() else { return };
    let client = host::client(&url);
    for sequence in 0..LARGE_RECORDS {
        let mut text = format!("{sequence:08} ").into_bytes();
        text.resize(text.len() + control_characters(sequence) as usize, 1);
        while let Err(code) = client.log(Severity::Info, &text) {
            assert_eq!(code, Code::Starting);
        }
        counters.store(0, sequence + 1);
    }
    // Without a receiver, the flush blocks until the crash point is reached.
    let _never = client.flush(wait::TIMEOUT);
}

fn check_large(dirs: &[PathBuf], accepted: u64) -> OutcomeCounts {
    let mut counts = OutcomeCounts::default();
    let mut next = 0;
    let mut seen = vec![0u64; LARGE_RECORDS as usize];
    for text in delivered::texts(dirs, "large").into_values().flatten() {
        let text = String::from_utf8(text).unwrap();
        let rest = text.split_once("\"message\":\"").map_or("", |(_, rest)| rest);
        let message = rest.split_once('"').map_or("", |(message, _)| message);
        let sequence: u64 = message.split(' ').next().unwrap().parse().unwrap();
        let characters = control_characters(sequence) as usize;
        let expected = format!("{sequence:08} {}", "\\u0001".repeat(characters));
        counts.corrupted += u64::from(message != expected);
        seen[sequence as usize] += 1;
        counts.reordered += u64::from(sequence < next);
        next = sequence + 1;
    }
    let holes = |range: &[u64]| range.iter().filter(|count| **count == 0).count() as u64;
    // The crash can come between publishing a record and counting it.
    let expected_records = accepted.max(next.min(accepted + 1));
    counts.accepted = expected_records;
    counts.delivered = seen.len() as u64 - holes(&seen);
    counts.missing = holes(&seen[..expected_records as usize]);
    counts.phantoms = next.saturating_sub(expected_records);
    counts.duplicates = seen.iter().map(|count| count.saturating_sub(1)).sum();
    counts
}
