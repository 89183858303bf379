//! `logdrive cat` and `logdrive verify` on receiver directories.

use std::fs;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::SystemTime;

use logdrive::internals::testing::batch::{Builder, Codec, Record, RecordHeader};
use logdrive::receiver::{Options, Receiver};

use crate::support::process::logdrive_on_terminal;
use crate::support::{BatchSpec, Client, DEADLINE, cat, logdrive};

/// A child process that is killed when dropped.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // Both calls fail if the process has already exited.
        let _killed = self.0.kill();
        let _reaped = self.0.wait();
    }
}

/// 2023-11-14T22:13:20.000Z
const START_MS: i64 = 1_700_000_000_000;

/// Builds a batch from pairs of milliseconds after `START_MS` and text.
fn timed(instance: u8, first_record: u64, records: &[(i64, &str)]) -> Vec<u8> {
    let mut builder = Builder::with_capacity(0);
    for (time, text) in records {
        let headers: [RecordHeader<'_>; 1] = [(b"severity", Some(b"INFO"))];
        let (timestamp_ms, value) = (START_MS + time, Some(text.as_bytes()));
        builder.push(&Record { timestamp_ms, key: None, value, headers: headers.into_iter() });
    }
    let record_count = u32::try_from(records.len()).unwrap();
    BatchSpec { instance, codec: Codec::Zstd, ..BatchSpec::of(first_record, record_count) }
        .seal(builder)
}

/// Appends batches to a segment file, as a receiver does.
fn store(partition: &Path, file: u64, batches: &[Vec<u8>]) {
    fs::create_dir_all(partition).unwrap();
    let path = partition.join(format!("{file:020}.log"));
    let mut stored = File::options().create(true).append(true).open(path).unwrap();
    for batch in batches {
        let offset = file + stored.metadata().unwrap().len();
        stored.write_all(&[&offset.to_be_bytes()[..], &batch[8..]].concat()).unwrap();
    }
}

#[test]
fn cat_joins_directories_in_order_and_without_duplicates() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let (left, right) = (path("left"), path("right"));
    let send = |dir: &str, batches: &[Vec<u8>]| {
        let options = Options::new("127.0.0.1:0".parse().unwrap(), dir);
        let receiver = Receiver::start(options).unwrap();
        let mut client = Client::connect(receiver.local_addr());
        for batch in batches {
            assert_eq!(client.produce("t", batch).unwrap().0, 0);
        }
        receiver.shutdown(DEADLINE).unwrap();
    };
    let spec = |first_record, record_count| BatchSpec {
        codec: Codec::Lz4,
        ..BatchSpec::of(first_record, record_count)
    };
    // Records 10..20 reach both receivers, 25..30 are reported lost, and 32..34 are missing.
    let lost = BatchSpec::of(30, 1).loss_report(25, 5);
    send(&left, &[spec(20, 5).batch(), spec(0, 10).batch(), spec(10, 10).batch(), lost]);
    send(&right, &[spec(31, 1).batch(), spec(15, 5).batch(), spec(10, 5).batch()]);
    let value = |n: u64| BatchSpec::of(0, 0).value(n);
    let expected: Vec<_> = (0..25).chain(31..32).map(value).collect();
    assert_eq!(cat(&[&left, &right]), expected);
    let verified = logdrive(&["verify", &left, &right]);
    let text = String::from_utf8(verified.stdout).unwrap();
    assert_eq!(verified.status.code(), Some(1), "{text}");
    assert!(
        text.ends_with("\n5 records were LOST; the end of 1 of 1 instance is unknown\n"),
        "{text}"
    );
    assert!(text.contains("\n  lost (in_doubt): 5 records\n"), "{text}");
    send(&right, &[spec(34, 1).batch()]);
    let verified = logdrive(&["verify", "--json", &left, &right]);
    assert_eq!(verified.status.code(), Some(1));
    let text = String::from_utf8(verified.stdout).unwrap();
    let facts =
        ["\"complete\":false", "\"missing\":2", "\"causes\":{\"in_doubt\":5}", "\"duplicates\":10"];
    for fact in facts.iter().chain(&["\"gaps\":[{\"first\":32,\"count\":2}]"]) {
        assert!(text.contains(fact), "{fact} is not in {text}");
    }
    let line = cat(&[&left, "--format", "json"]).remove(0);
    assert!(line.contains("\"topic\":\"t\"") && line.contains("\"severity\":\"INFO\""), "{line}");
    assert!(line.ends_with("\"value\":\"record 0 of instance 1\"}"), "{line}");
    assert_eq!(cat(&[&left, "--topic", "other"]), [""; 0]);
    assert_eq!(logdrive(&["cat", &path("absent")]).status.code(), Some(2));
    assert_eq!(logdrive(&["cat"]).status.code(), Some(2));
}

/// Two threads of process 1 log to one batch; a batch of process 2 is stored late, and one of
/// process 1 twice. The clock of process 1 goes back by a millisecond between two batches: its
/// records keep their order.
#[test]
fn cat_merges_directories_by_time() {
    let dir = tempfile::tempdir().unwrap();
    let (left, right) = (dir.path().join("left"), dir.path().join("right"));
    let again = timed(1, 3, &[(19, "six"), (30, "nine")]);
    store(&left.join("a-0"), 0, &[timed(1, 0, &[(2, "one"), (20, "five"), (5, "three")])]);
    store(&left.join("a-0"), 1 << 20, &[again.clone(), timed(2, 3, &[(25, "eight")])]);
    store(&right.join("a-0"), 0, &[again, timed(2, 0, &[(3, "two"), (10, "four"), (24, "seven")])]);
    store(&right.join("b-0"), 0, &[timed(1, 5, &[(31, "ten")])]);
    let dirs = [left.to_str().unwrap(), right.to_str().unwrap()];
    let by_time = ["one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten"];
    assert_eq!(cat(&dirs), by_time);
    let by_process =
        ["one", "five", "three", "six", "nine", "ten", "two", "four", "seven", "eight"];
    assert_eq!(cat(&[dirs[0], dirs[1], "--order", "process"]), by_process);
    assert_eq!(cat(&[dirs[0], dirs[1], "--topic", "b"]), ["ten"]);
}

#[test]
fn cat_filters_by_time_text_attribute_and_level() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().to_str().unwrap();
    let batches = [
        timed(1, 0, &[(0, "before"), (1_000, "order 1"), (2_000, r#"{"order":4711,"a":"b"}"#)]),
        timed(1, 3, &[(3_000, "order 2"), (9_000, "after")]),
        timed(1, 5, &[(9_500, "long after")]),
    ];
    store(&dir.path().join("a-0"), 0, &batches);
    let since = ["--since", "2023-11-14T22:13:21Z"];
    let until = ["--until", "2023-11-14T22:13:23Z"];
    let expect = |arguments: &[&str], expected: &[&str]| {
        assert_eq!(cat(&[&[path][..], arguments].concat()), expected, "{arguments:?}");
    };
    let order = r#"{"order":4711,"a":"b"}"#;
    expect(&[since, until].concat(), &["order 1", order, "order 2"]);
    expect(
        &[&[since, until].concat()[..], &["--order", "process"]].concat(),
        &["order 1", order, "order 2"],
    );
    expect(&["--grep", "order "], &["order 1", "order 2"]);
    expect(&["--where", "order=4711", "--where", "a=b"], &[order]);
    expect(&["--where", "order=4711", "--where", "a=c"], &[]);
    expect(&["--where", "severity=INFO", "--until", "2023-11-14T22:13:20Z"], &["before"]);
    expect(&["--level", "info", "--grep", "after"], &["after", "long after"]);
    expect(&["--level", "warn"], &[]);
    expect(&["--since", "1m"], &[]);
    // A file last modified before `--since` is not read.
    let old = dir.path().join("b-0/00000000000000000000.log");
    store(old.parent().unwrap(), 0, &batches);
    let mut bytes = fs::read(&old).unwrap();
    bytes[100] ^= 1;
    fs::write(&old, bytes).unwrap();
    let status = || logdrive(&["cat", path, "--since", "1h"]).status.code();
    assert_eq!(status(), Some(1), "it is damaged");
    File::options().append(true).open(&old).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    assert_eq!(status(), Some(0));
    let wrong = logdrive(&["cat", path, "--since", "yesterday"]);
    assert_eq!(wrong.status.code(), Some(2));
    assert!(String::from_utf8(wrong.stderr).unwrap().contains("02:00"));
}

/// An async task logs like this when it moves between threads.
#[test]
fn records_of_alternating_threads_keep_their_order() {
    const LINES: u32 = 20;
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new("127.0.0.1:0".parse().unwrap(), dir.path().join("r"));
    let receiver = Receiver::start(options).unwrap();
    let (address, rings) = (receiver.local_addr(), dir.path().join("rings").display().to_string());
    // The long linger puts all records into one batch.
    let url = format!("receivers://{address}/t?linger=10s&timestamps=ns&ring.dir={rings}");
    let client = logdrive::Client::open(&url).unwrap();
    let log = |number: u32| client.info(format!("line {number}"));
    let (ask, asked) = mpsc::channel();
    let (answer, answered) = mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            for number in asked {
                log(number);
                answer.send(()).unwrap();
            }
        });
        for number in (0..LINES).step_by(2) {
            log(number);
            ask.send(number + 1).unwrap();
            answered.recv().unwrap();
        }
        drop(ask);
    });
    client.close(DEADLINE).unwrap();
    receiver.shutdown(DEADLINE).unwrap();
    let expected: Vec<_> = (0..LINES).map(|number| format!("line {number}")).collect();
    assert_eq!(cat(&[dir.path().join("r").to_str().unwrap()]), expected);
}

#[test]
fn cat_follows_growing_and_recreated_files() {
    let dir = tempfile::tempdir().unwrap();
    let partition = dir.path().join("a-0");
    store(&partition, 0, &[timed(1, 0, &[(1, "first")])]);
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["cat", "--follow"]).arg(dir.path());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = KillOnDrop(command.spawn().unwrap());
    let (sender, lines) = mpsc::channel();
    let out = BufReader::new(child.0.stdout.take().unwrap());
    std::thread::scope(move |scope| {
        scope.spawn(move || out.lines().try_for_each(|line| sender.send(line.unwrap())));
        let expect = |line| assert_eq!(lines.recv_timeout(DEADLINE).as_deref(), Ok(line));
        expect("first");
        store(&partition, 0, &[timed(1, 1, &[(2, "appended")])]);
        expect("appended");
        store(&partition, 1 << 20, &[timed(1, 2, &[(3, "in the next file")])]);
        expect("in the next file");
        store(&dir.path().join("b-0"), 0, &[timed(1, 3, &[(4, "of a new topic")])]);
        expect("of a new topic");
        fs::remove_dir_all(&partition).unwrap();
        store(
            &partition,
            0,
            &[timed(2, 0, &[(5, "made anew, and longer than what was there before")])],
        );
        expect("made anew, and longer than what was there before");
        fs::write(partition.join(format!("{:020}.log", 1 << 20)), "no batch").unwrap();
        store(&partition, 1 << 20, &[timed(2, 1, &[(6, "behind what is damaged")])]);
        expect("behind what is damaged");
        let mut stderr_pipe = child.0.stderr.take().unwrap();
        drop(child);
        let mut printed = String::new();
        stderr_pipe.read_to_string(&mut printed).unwrap();
        assert!(printed.starts_with("logdrive: 1 ranges could not be read"), "{printed}");
        assert!(lines.recv_timeout(DEADLINE).is_err(), "nothing comes twice");
    });
}

/// Control characters in records are escaped on a terminal.
#[test]
fn cat_prints_log_lines_on_a_terminal() {
    let dir = tempfile::tempdir().unwrap();
    let mut builder = Builder::with_capacity(0);
    let headers: [&[RecordHeader<'_>]; 2] = [
        &[
            (b"severity", Some(b"WARN")),
            (b"path", Some(b"/cart")),
            (b"severity", Some(b"high")),
            (b"who", Some(b"Ada L.")),
        ],
        &[(b"severity", Some(b"INFO")), (b"ms", Some(b"731"))],
    ];
    for (text, headers) in ["slow \x1b[2J request", ""].iter().zip(headers) {
        let (value, headers) = (Some(text.as_bytes()), headers.iter().copied());
        builder.push(&Record { timestamp_ms: START_MS + 373, key: None, value, headers });
    }
    store(&dir.path().join("a-0"), 0, &[BatchSpec::of(0, 2).seal(builder)]);
    let dir = dir.path().to_str().unwrap();
    let expected = [
        "2023-11-14T22:13:20.373Z WARN slow \\u{1b}[2J request path=/cart severity=high who=\"Ada L.\"",
        "2023-11-14T22:13:20.373Z INFO ms=731",
    ];
    assert_eq!(cat(&[dir, "--format", "line"]), expected);
    assert_eq!(cat(&[dir]), ["slow \x1b[2J request", ""], "bodies alone where no terminal is");
    let (_, shown) = logdrive_on_terminal(&["cat", dir, "--format", "line"], "");
    assert_eq!(shown.lines().collect::<Vec<_>>(), expected);
}

#[test]
fn wrong_directory_or_topic_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    store(&dir.path().join("app-0"), 0, &[timed(1, 0, &[(1, "one")])]);
    let whole = dir.path().to_str().unwrap();
    let part = format!("{whole}/app-0");
    fs::write(format!("{part}/00000000000000000000.log.1.gz"), "as logrotate does").unwrap();
    fs::write(format!("{part}/00000000000000000000.log.torn"), "as a receiver does").unwrap();
    let left_out = format!("without the .log extension: {part}/00000000000000000000.log.1.gz\n");
    let cases: [(&[&str], i32, &str); 6] = [
        (&["cat", whole], 0, &left_out),
        (&["verify", whole], 3, &left_out),
        (&["cat", &part], 1, &format!("directory; use {whole}\n")),
        (&["verify", &part], 3, &format!("directory; use {whole}\n")),
        (&["cat", whole, "--topic", "ap"], 0, "no topic ap in"),
        (&["cat", whole, "--follow", "--order", "process"], 2, "cannot be used with --order"),
    ];
    for (arguments, code, message) in cases {
        let output = logdrive(arguments);
        let printed = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {printed}");
        assert!(printed.contains(message), "{arguments:?}: {printed}");
    }
}

#[test]
fn verify_fails_for_an_empty_directory() {
    let dir = tempfile::tempdir().unwrap();
    let partition = dir.path().join("t-0");
    for expected in ["no receiver data", "nothing was verified"] {
        let verified = logdrive(&["verify", "--json", dir.path().to_str().unwrap()]);
        assert_eq!(verified.status.code(), Some(3));
        assert!(String::from_utf8(verified.stdout).unwrap().contains("\"complete\":false"));
        let message = String::from_utf8(verified.stderr).unwrap();
        assert!(message.contains(expected), "{message}");
        std::fs::create_dir_all(&partition).unwrap();
        std::fs::write(partition.join("00000000000000000000.log"), "").unwrap();
    }
}

#[test]
fn verify_reports_damage() {
    let dir = tempfile::tempdir().unwrap();
    let receiver =
        Receiver::start(Options::new("127.0.0.1:0".parse().unwrap(), dir.path().join("r")))
            .unwrap();
    let mut client = Client::connect(receiver.local_addr());
    for n in 0..3 {
        client.produce("t", &BatchSpec::of(n, 1).batch()).unwrap();
    }
    receiver.shutdown(DEADLINE).unwrap();
    let segment = dir.path().join("r/t-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[100] ^= 1;
    std::fs::write(&segment, bytes).unwrap();
    let dir = dir.path().join("r").to_str().unwrap().to_owned();
    let verified = logdrive(&["verify", &dir]);
    assert_eq!(verified.status.code(), Some(1));
    let text = String::from_utf8(verified.stdout).unwrap();
    assert!(text.contains("NOT complete: 1 records missing, 1 places damaged"), "{text}");
    assert_eq!(logdrive(&["cat", &dir]).status.code(), Some(1));
}
