//! Finding a line with `logdrive cat`: origins, filters in every format, and `--lines`.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use logdrive::Severity;
use logdrive::internals::testing::batch::{Builder, Record};

use crate::support::test_env::{TestEnv, cat};
use crate::support::{BatchSpec, Client, DEADLINE, ReceiverProcess, logdrive};

const HOUR_MS: i64 = 3_600_000;

fn lines(dir: &Path, arguments: &[&str]) -> Vec<String> {
    let out = String::from_utf8(cat(&[dir.to_owned()], arguments)).unwrap();
    out.lines().map(str::to_owned).collect()
}

/// Returns what `cat` prints on standard error.
fn remarks(dirs: &[&Path], arguments: &[&str]) -> String {
    let dirs = Vec::from_iter(dirs.iter().map(|dir| dir.to_str().unwrap()));
    let output = logdrive(&[&["cat"], &dirs[..], arguments].concat());
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

fn own_host() -> String {
    fs::read_to_string("/proc/sys/kernel/hostname").unwrap().trim().to_owned()
}

fn now_ms() -> i64 {
    logdrive::internals::testing::clock::Clock::start().wall_nanos().cast_signed() / 1_000_000
}

/// Sends one batch of `instance` with these times and texts.
fn send(client: &mut Client, instance: u8, first_record: u64, records: &[(i64, &str)]) {
    let mut builder = Builder::default();
    for (timestamp_ms, text) in records {
        let (value, headers) = (Some(text.as_bytes()), std::iter::empty());
        builder.push(&Record { timestamp_ms: *timestamp_ms, key: None, value, headers });
    }
    let spec = BatchSpec::of(first_record, records.len() as u32);
    let spec = BatchSpec { instance, producer_id: instance.into(), ..spec };
    assert_eq!(client.produce("t", &spec.seal(builder)).unwrap().0, 0);
}

#[test]
fn host_and_name_pass_a_relay_and_select_records() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    let next = env.url(&[receiver.address], "");
    let relay = ReceiverProcess::start(&env.file("relay"), &["--forward", &next]);
    for name in ["billing", "checkout"] {
        let url = format!(
            "receivers://{}/t?name={name}&ring.dir={}",
            relay.address,
            env.ring_dir().display()
        );
        let client = logdrive::Client::open(&url).unwrap();
        client.info("first");
        client.info("second");
        client.close(DEADLINE).unwrap();
    }
    let host = own_host();
    for order in ["time", "process"] {
        let found = lines(&dir, &["--order", order, "--origin", "--name", "checkout"]);
        assert_eq!(found, [format!("{host} checkout first"), format!("{host} checkout second")]);
    }
    assert_eq!(lines(&dir, &["--host", &host, "--grep", "second"]), ["second"; 2]);
    assert_eq!(lines(&dir, &["--where", &format!("host={host}")]).len(), 4);
    assert_eq!(lines(&dir, &["--host", "billing"]).len(), 0);
    let first = &lines(&dir, &["--format", "json"])[0];
    let first: serde_json::Value = serde_json::from_str(first).unwrap();
    assert_eq!([&first["host"], &first["name"]], [&host, "billing"]);
    assert_eq!(
        first["attributes"],
        serde_json::json!({"service.name": "billing", "host.name": host})
    );
}

#[test]
fn record_origin_names_the_service_and_host_for_kafka_in_every_format() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    let host = own_host();
    for format in ["text", "json", "otel", "ecs"] {
        let topic = &format[..3];
        for options in ["shop", "shop2", "shop&record.origin=false"] {
            let url = format!(
                "kafka://{}/{topic}?format={format}&name={options}&ring.dir={}",
                receiver.address,
                env.ring_dir().display()
            );
            let log = logdrive::Client::open(&url).unwrap();
            log.info("shop is open");
            if options.starts_with("shop2") {
                logdrive::info!(log, service = "shop", host = "db", "calling");
                let own = [("service.name", &b"cart"[..]), ("host.name", b"web9")];
                log.log_with(Severity::Info, "relayed", &own).unwrap();
            }
            log.close(DEADLINE).unwrap();
        }

        for (name, host, count) in [("shop", &*host, 1), ("shop2", &host, 2), ("cart", "web9", 1)] {
            let found = lines(&dir, &["--topic", topic, "--origin", "--name", name]);
            assert_eq!(found.len(), count, "{format}: {found:?}");
            let origin = format!("{host} {name} ");
            assert!(found.iter().all(|line| line.starts_with(&origin)), "{format}: {found:?}");
        }
        assert_eq!(lines(&dir, &["--topic", topic, "--host", "db"]), [""; 0], "{format}");
    }
}

/// Filters, and the numbers of the records that they select in the next test.
const QUERIES: [(&[&str], &[u64]); 44] = [
    (&["--where", "log.level=WARN"], &[2]),
    (&["--where", "severity=error"], &[0]),
    (&["--where", "message=third"], &[2]),
    (&["--where", "body=third"], &[2]),
    (&["--where", "job.id=9"], &[2]),
    (&["--where", "logger=lib", "--where", "scope=lib"], &[2]),
    (&["--where", "took=2"], &[2]),
    (&["--host", "collected"], &[2]),
    (&["--where", "trace_id=abc"], &[0]),
    (&["--where", "trace.id=abc", "--where", "service=shop"], &[0]),
    (&["--where", "service=shop", "--level", "error"], &[0]),
    (&["--where", "user.id=7"], &[0]),
    (&["--where", r#"user={"id": 7}"#], &[0]),
    (&["--where", "user.id=71"], &[]),
    (&["--where", "id=7"], &[]),
    (&["--where", "ms=2"], &[0]),
    (&["--where", r#"error=a "b""#], &[1]),
    (&["--where", "exception.type=Oops"], &[2]),
    (&["--where", "order.id=4711"], &[3]),
    (&["--where", r#"note=quite "new""#], &[3]),
    (&["--grep", r#"say "hi""#], &[1]),
    (&["--grep", r"C:\dir"], &[1]),
    (&["--grep", r#"quite "new""#], &[3]),
    (&["--grep", "\""], &[1, 3]),
    (&["--grep", "shop"], &[]),
    (&["--grep", "ERROR"], &[]),
    (&["--level", "warn"], &[0, 2]),
    (&["--search", "Oops"], &[2]),
    (&["--search", "oops"], &[]),
    (&["--search", "oops", "-i"], &[2]),
    (&["--search", "first|third"], &[0, 2]),
    (&["--search", "Z ERROR first"], &[0]),
    (&["--search", r"^\d{4}-.*Z WARN third"], &[2]),
    (&["--search", "trace.id=abc"], &[0]),
    (&["--search", "traceId=abc"], &[0]),
    (&["--search", "third.*Oops"], &[2]),
    (&["--search", r#"say "hi" to C:\\dir$"#], &[1]),
    (&["--search", r#"a "b""#], &[1]),
    (&["--search", r#"quite "new""#], &[3]),
    (&["--search", "4711"], &[3]),
    (&["--search", "^Traceback"], &[2]),
    (&["--search", "^KeyError: 'sku'$"], &[2]),
    (&["--search", r"last\):\sKeyError"], &[]),
    (&["--search", "--verbose", "--level", "warn"], &[]),
];

#[test]
fn filters_select_the_same_records_in_every_format() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    let formats = ["text", "json", "otel", "ecs"];
    for format in formats {
        let url = env.url_of_topic(format, &[receiver.address], &format!("format={format}"));
        let log = logdrive::Client::open(&url).unwrap();
        let user = std::collections::BTreeMap::from([("id", 7)]);
        logdrive::error!(log, trace_id = "abc", service = "shop", user = user, ms = 2.0, "first");
        logdrive::info!(log, error = "a \"b\"", r#"say "hi" to C:\dir"#);
        let attributes = [
            ("exception.type", "Oops"),
            ("exception.stacktrace", "Traceback (most recent call last):\nKeyError: 'sku'"),
            ("job", "build"),
            ("job.id", "9"),
            ("scope", "lib"),
            ("took", "2.0"),
            ("host.name", "collected"),
        ];
        let attributes = attributes.map(|(name, value)| (name, value.as_bytes()));
        log.log_with(Severity::Warn, "third", &attributes).unwrap();
        log.info(r#"{"order":{"id":4711},"note":"\u0071uite \"new\""}"#);
        log.close(DEADLINE).unwrap();
    }
    for (query, expected) in QUERIES {
        let found = lines(&dir, &[query, &["--format", "json"]].concat());
        let parse = |line: &String| serde_json::from_str::<serde_json::Value>(line).unwrap();
        let found: Vec<_> = found.iter().map(parse).collect();
        for format in formats {
            let of_format = found.iter().filter(|record| record["topic"] == format);
            let numbers: Vec<_> = of_format.map(|it| it["record"].as_u64().unwrap()).collect();
            assert_eq!(numbers, expected, "{format}: {query:?}");
        }
    }
}

#[test]
fn a_trace_id_is_found_under_any_spelling_of_its_name() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    for format in ["text", "json", "otel", "ecs"] {
        let url = env.url_of_topic(format, &[receiver.address], &format!("format={format}"));
        let log = logdrive::Client::open(&url).unwrap();
        for name in ["traceID", "TraceId", "trace-id"] {
            log.log_with(Severity::Info, "wanted", &[(name, &b"abc"[..])]).unwrap();
        }
        log.info("wanted [trace_id=abc span_id=def]");
        log.info("wanted TraceID=abc");

        log.log_with(Severity::Info, "other", &[("parent_trace_id", &b"abc"[..])]).unwrap();
        log.info("other trace_id=abcd parent_trace_id=abc span_id=abc");
        log.close(DEADLINE).unwrap();

        for condition in ["trace_id=abc", "traceID=abc"] {
            let found = lines(&dir, &["--topic", format, "--where", condition]);
            let wanted = found.iter().filter(|line| line.contains("wanted"));
            assert_eq!((wanted.count(), found.len()), (5, 5), "{format}: {found:?}");
        }
    }

    let documents = lines(&dir, &["--topic", "ecs"]);
    let renamed = documents.iter().filter(|line| line.contains(r#""trace.id":"abc""#));
    assert_eq!(renamed.count(), 3, "{documents:?}");
}

#[test]
fn lines_from_the_future_or_the_past_displace_no_others() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    let mut client = Client::connect(receiver.address);
    // The outliers are in the past too, as when a sidecar reads an old file.
    let at = |minutes: i64| 1_700_000_000_000 + minutes * 60_000;
    let ahead = (at(0) + 8 * HOUR_MS, "ahead");
    send(&mut client, 1, 0, &[ahead]);
    send(&mut client, 1, 1, &[(at(0), "a0"), ahead, (at(2), "a2")]);
    send(&mut client, 1, 4, &[ahead]);
    send(&mut client, 1, 5, &[(at(4), "a4")]);
    send(&mut client, 1, 6, &[(at(6), "a6")]);
    send(&mut client, 1, 7, &[(0, "behind")]);
    send(&mut client, 1, 8, &[(at(8), "a8")]);
    send(&mut client, 2, 0, &[(at(1), "b1"), (at(3), "b3"), (at(5), "b5"), (at(7), "b7")]);
    let expected =
        ["ahead", "a0", "b1", "a2", "b3", "ahead", "ahead", "a4", "b5", "a6", "behind", "b7", "a8"];
    assert_eq!(lines(&dir, &[]), expected);
}

#[test]
fn a_line_that_is_later_than_its_arrival_does_not_hold_back_a_single_other() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    let mut client = Client::connect(receiver.address);
    let start = now_ms() - HOUR_MS;
    send(&mut client, 1, 0, &[(start + 8 * HOUR_MS, "ahead")]);
    send(&mut client, 1, 1, &[(start + 1, "a1")]);
    send(&mut client, 2, 0, &[(start, "b0"), (start + 2, "b2")]);
    send(&mut client, 2, 2, &[(start - 8 * HOUR_MS, "behind")]);
    assert_eq!(lines(&dir, &[]), ["b0", "ahead", "a1", "b2", "behind"]);
}

#[test]
fn since_finds_a_line_from_the_future_in_an_old_segment() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    let mut client = Client::connect(receiver.address);
    send(&mut client, 1, 0, &[(now_ms() - 72 * HOUR_MS, "old"), (now_ms() + 8 * HOUR_MS, "ahead")]);
    let segment = File::options().append(true).open(dir.join("t-0/00000000000000000000.log"));
    segment.unwrap().set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(1)).unwrap();
    assert_eq!(lines(&dir, &["--since", "2d"]), ["ahead"]);
}

#[test]
fn lines_prints_the_last_matching_records_however_old() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    let mut client = Client::connect(receiver.address);
    let ago = |hours: i64| now_ms() - hours * HOUR_MS;
    send(&mut client, 1, 0, &[(ago(9_000), "x1"), (ago(50), "y2"), (ago(2), "x3"), (ago(0), "y4")]);
    assert_eq!(lines(&dir, &["-n", "0"]), [""; 0]);
    assert_eq!(lines(&dir, &["-n", "1"]), ["y4"]);
    assert_eq!(lines(&dir, &["-n", "3"]), ["y2", "x3", "y4"]);
    assert_eq!(lines(&dir, &["-n", "9", "--grep", "x"]), ["x1", "x3"]);
    assert_eq!(lines(&dir, &["-n", "9", "--since", "1d"]), ["x3", "y4"]);
    assert_eq!(lines(&dir, &["-n", "1", "--until", "1d"]), ["y2"]);
    assert_eq!(lines(&dir, &["-n", "2", "--order", "process"]), ["x3", "y4"]);
}

#[test]
fn lines_prints_the_end_of_the_whole_output_without_reading_the_start() {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0), env.receiver_dir(1)];
    let receivers = dirs.each_ref().map(|dir| ReceiverProcess::start(dir, &[]));
    let mut clients = receivers.each_ref().map(|receiver| Client::connect(receiver.address));
    // Three processes take turns within the last minute. Their batches overlap in time.
    let start = now_ms() - 30_000;
    for batch in 0..240 {
        let texts = Vec::from_iter((0..100).map(|record| format!("b{batch}r{record}.")));
        let records = Vec::from_iter((start + 50 * batch..).zip(texts.iter().map(String::as_str)));
        let (instance, first_record) = (1 + batch as u8 % 3, batch.cast_unsigned() / 3 * 100);
        send(&mut clients[usize::from(instance == 1)], instance, first_record, &records);
    }

    let check_end = |count: usize, filter: &[&str]| {
        let all = cat(&dirs, filter);
        let all = Vec::from_iter(all.split_inclusive(|byte| *byte == b'\n'));
        let last = cat(&dirs, &[&["-n", &count.to_string()], filter].concat());
        assert!(last == all[all.len().saturating_sub(count)..].concat(), "{count} {filter:?}");
        last
    };
    check_end(9_000, &[]);
    check_end(20, &["--grep", "r7."]);
    check_end(200, &["--grep", "r7."]);
    check_end(1, &["--grep", "b0r"]);
    let last = check_end(20, &[]);

    // Reading the first batch would now fail its checksum.
    let segment = File::options().write(true).open(dirs[0].join("t-0/00000000000000000000.log"));
    segment.unwrap().write_all_at(b"damage", 200).unwrap();
    assert_eq!(cat(&dirs, &["-n", "20"]), last);
    assert_eq!(remarks(&[&dirs[0], &dirs[1]], &["-n", "20", "--grep", "r7."]), "");
    assert_eq!(logdrive(&["cat", dirs[0].to_str().unwrap()]).status.code(), Some(1));
}

#[test]
fn lines_is_not_misled_by_older_records_from_the_future() {
    // After two hours, their time has come.
    for hours_ago in [0, 2] {
        let env = TestEnv::new();
        let dir = env.receiver_dir(0);
        let receiver = ReceiverProcess::start(&dir, &[]);
        let mut client = Client::connect(receiver.address);
        let stored = now_ms() - hours_ago * HOUR_MS;
        let (ahead, recent) = (stored + 2 * HOUR_MS, stored - HOUR_MS / 12);
        send(&mut client, 1, 0, &[(ahead, "ahead"), (ahead, "ahead")]);
        send(&mut client, 1, 2, &[(recent, "a1")]);
        send(&mut client, 1, 3, &[(recent, "a2")]);
        let segment = File::open(dir.join("t-0/00000000000000000000.log")).unwrap();
        let stored = SystemTime::UNIX_EPOCH + Duration::from_millis(stored.cast_unsigned());
        segment.set_modified(stored).unwrap();
        assert_eq!(lines(&dir, &["-n", "2"]), ["a1", "a2"]);
    }
}

#[test]
fn a_search_that_finds_nothing_or_is_invalid_says_why() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    send(&mut Client::connect(receiver.address), 1, 0, &[(0, "payment failed")]);
    assert!(remarks(&[&dir], &["--grep", "error|fail"]).contains("--search takes a regular"));
    assert!(remarks(&[&dir], &["--where", "status>=500"]).contains("only tests for equality"));
    assert!(remarks(&[&dir], &["--search", r"error\|fail"]).contains("write a|b"));
    assert_eq!(remarks(&[&dir], &["--grep", "fail"]), "");
    assert_eq!(lines(&dir, &["--search", "1970"]), ["1970-01-01T00:00:00.000Z payment failed"]);
    let invalid = logdrive(&["cat", dir.to_str().unwrap(), "--search", "pay("]);
    assert_eq!(invalid.status.code(), Some(2));
    assert!(String::from_utf8(invalid.stderr).unwrap().contains("unclosed group"));
}

#[test]
fn gaps_are_named_on_standard_error_whatever_the_search_selects() {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0), env.receiver_dir(1)];
    let receivers = dirs.each_ref().map(|dir| ReceiverProcess::start(dir, &[]));
    let mut clients = receivers.each_ref().map(|receiver| Client::connect(receiver.address));
    let at = |minutes: i64| 1_700_000_000_000 + minutes * 60_000;
    for batch in 0..4 {
        let records = [(at(2 * batch), "a"), (at(2 * batch + 1), "b")];
        send(&mut clients[usize::from(batch == 1)], 1, 2 * batch.cast_unsigned(), &records);
    }
    let gap = "2 records missing in 1 gap between 2023-11-14T22:14:20.000Z and 2023-11-14T22:17:20";
    for arguments in [
        &[][..],
        &["--grep", "absent"],
        &["--order", "process"],
        &["--topic", "t", "-n", "1"],
        &["--since", "2023-11-14T22:14:00Z"],
    ] {
        let found = remarks(&[&dirs[0]], arguments);
        assert!(found.contains(gap), "{arguments:?}: {found}");
        assert!(!remarks(&[&dirs[0], &dirs[1]], arguments).contains("missing"), "{arguments:?}");
    }
    assert!(remarks(&[&dirs[1]], &[]).contains("2 records missing in 1 gap before"));
    assert_eq!(remarks(&[&dirs[0]], &["--since", "2023-11-14T22:18:00Z"]), "");
    assert_eq!(remarks(&[&dirs[0]], &["--until", "2023-11-14T22:14:00Z"]), "");
    assert_eq!(remarks(&[&dirs[0]], &["--name", "other"]), "");
}

#[test]
fn records_that_a_search_skips_are_no_gap() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    let mut client = Client::connect(receiver.address);
    let recent = now_ms() - HOUR_MS / 2;
    send(&mut client, 1, 0, &[(recent, "first")]);
    send(&mut client, 1, 1, &[(0, "from an old file")]);
    assert_eq!(client.produce("other", &BatchSpec::of(2, 3).batch()).unwrap().0, 0);
    send(&mut client, 1, 5, &[(recent, "last")]);
    assert_eq!(remarks(&[&dir], &["--since", "1h"]), "");
    assert_eq!(remarks(&[&dir], &["--topic", "t"]), "");
}

#[test]
fn a_pipe_gets_loss_reports_on_standard_error() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    let mut client = Client::connect(receiver.address);
    assert_eq!(client.produce("t", &BatchSpec::of(5, 1).loss_report(0, 5)).unwrap().0, 0);
    for arguments in [&["--grep", "lost"][..], &["-n", "3"], &["--order", "process"]] {
        assert_eq!(lines(&dir, arguments), [""; 0]);
        assert_eq!(remarks(&[&dir], arguments).matches("records were lost\n").count(), 1);
    }
    assert!(!remarks(&[&dir], &["--format", "line"]).contains("loss report"));
}
