//! Invalid configuration, invalid calls and damaged files: each gets a clear error and harms
//! nothing else.

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use logdrive::{Client, Code, Config, Severity};

use crate::support::application::Application;
use crate::support::scale::scaled;
use crate::support::test_env::{TestEnv, cat, cat_lines, verify};
use crate::support::{ReceiverProcess, reserved_address, wait};

#[test]
fn invalid_option_is_reported_with_its_value_and_range() {
    let env = TestEnv::new();
    let cases: &[(&str, &[&str])] = &[
        ("linger=soon", &["linger", "soon", "10s"]),
        ("linger=11s", &["linger", "11s", "10s"]),
        ("lingr=5ms", &["lingr", "linger"]),
        ("workers=0", &["workers", "0", "1 to 64"]),
        ("codec=lzma", &["codec", "lzma", "lz4"]),
        ("batch.bytes=2MiB", &["batch.bytes", "2MiB", "1000000"]),
        ("codec=gzip&codec.level=12", &["codec.level", "12", "1 to 9"]),
        ("acks=leader", &["acks", "leader", "idempotence"]),
        ("poll.busy=1s&poll.idle=2ms", &["poll.busy", "1s", "poll.idle", "2ms"]),
        ("name=..", &["name", ".."]),
    ];
    for (options, parts) in cases {
        let url = env.url(&["127.0.0.1:9"], options);
        // An invalid value fails parsing; conflicting options fail when the client starts.
        let error = match Config::from_url(&url) {
            Ok(config) => Client::start(&config).unwrap_err(),
            Err(error) => error.into(),
        };
        let message = error.to_string();
        assert_eq!(error.code(), Code::Configuration, "{options}: {message}");
        for part in *parts {
            assert!(message.contains(part), "{options}: '{part}' is not in '{message}'");
        }
        assert!(!env.ring_dir().exists(), "{options} started something");
    }
    for url in ["receivers://", "gopher://a/b", "receivers://a:b/c", "receivers://a:1", "a", ""] {
        let error = Client::open(url).unwrap_err();
        assert_eq!(error.code(), Code::Configuration, "{url}: {error}");
        assert!(!error.to_string().is_empty());
    }
}

#[test]
fn each_refusal_has_its_own_code_and_counter() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let client = env.client(&[receiver.address], "record.bytes_max=1KiB&record.truncate=false");
    client.log(Severity::Info, "before").unwrap();
    assert_eq!(client.log(Severity::Info, "x".repeat(1100)), Err(Code::RecordTooLarge));
    let reserved = client.log_with(Severity::Info, "x", &[("logdrive.id", b"mine")]);
    assert_eq!(reserved, Err(Code::InvalidArgument));
    client.log(Severity::Info, "after").unwrap();
    let other = client.clone();
    let refused = |name: &str| {
        let refused = other.stats().refused;
        refused.iter().find(|(reason, _)| *reason == name).map_or(0, |(_, count)| *count)
    };
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert_eq!(other.log(Severity::Info, "too late"), Err(Code::Closed));
    assert_eq!((stats.accepted, stats.sender.delivered), (2, 2));
    for name in ["record_too_large", "invalid", "closed"] {
        assert_eq!(refused(name), 1, "{name}");
    }
    assert_eq!(cat_lines(&[env.receiver_dir(0)]), [&b"before"[..], b"after"]);
}

/// With no receiver, INFO is refused above 90 % of the spool and WARN is not. Then the spool and
/// the arena fill up, and the statistics include the arena. A receiver finally gets exactly the
/// accepted records.
#[test]
fn full_spool_reserves_space_for_warn_and_full_arena_refuses_all() {
    let env = TestEnv::new();
    let address = reserved_address();
    let options =
        "ring.bytes_max=1MiB&spool.bytes_max=16MiB&spool.full=block&ring.full=refuse&codec=none";
    let client = env.client(&[address], options);
    let mut expected = Vec::new();
    let text = |number: usize| format!("{number} {}", "z".repeat(500));
    let mut log_until_refused = |severity, code| {
        let mut refused = 0;
        // Refusals become permanent only once the batcher can no longer drain the arena.
        wait::until("all are refused", || {
            let before = refused;
            for _ in 0..1000 {
                match client.log(severity, text(expected.len())) {
                    Ok(()) => expected.push(text(expected.len())),
                    Err(refusal) => refused += u64::from(refusal == code),
                }
            }
            // The rings also fill up while the batcher is merely preempted.
            refused == before + 1000 && (code == Code::SpoolFull || client.stats().spool_full > 0)
        });
        (refused, expected.len() as u64)
    };
    let (_, below_warn) = log_until_refused(Severity::Info, Code::SpoolFull);
    let (_, all) = log_until_refused(Severity::Warn, Code::RingFull);
    let text_bytes = text(0).len() as u64;
    let spooled = 12 << 20;
    assert!(
        below_warn * text_bytes > spooled,
        "90 % of 16 MiB, but for heads and the ends of segments: {below_warn}"
    );
    assert!((all - below_warn) * text_bytes > 1 << 20, "the rest, and the arena: {all}");
    wait::until("what is in the rings is counted", || {
        let stats = client.stats();
        stats.accepted == all && stats.sender.stored >= all
    });
    let stats = client.stats();
    assert_eq!((stats.sender.stored, stats.sender.delivered), (all, 0), "{stats:?}");
    assert!(stats.refused.iter().any(|(reason, _)| *reason == "spool_full"), "{stats:?}");
    let refused = stats.refused_total();
    assert!(stats.sender.receivers.iter().all(|receiver| !receiver.is_connected), "{stats:?}");

    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    client.flush(wait::TIMEOUT).unwrap();
    wait::until("INFO is admitted again", || client.log(Severity::Info, "after").is_ok());
    let refused_before = refused;
    let stats = client.close(wait::TIMEOUT).unwrap();
    expected.push("after".to_owned());
    assert_eq!((stats.accepted, stats.sender.delivered), (all + 1, all + 1));
    assert!(stats.refused_total() >= refused_before && stats.dropped_total() == 0);
    let expected: Vec<&[u8]> = expected.iter().map(|line| line.as_bytes()).collect();
    assert!(cat_lines(&[env.receiver_dir(0)]) == expected);
    verify(&[env.receiver_dir(0)]);
}

#[test]
fn the_sixty_fifth_stream_is_refused_and_the_others_work() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let client = env.client(&[receiver.address], "");
    // The URL's topic is the first.
    for number in 1..64 {
        let stream = client.stream(&format!("stream-{number}")).unwrap();
        stream.log(Severity::Info, format!("of {number}")).unwrap();
    }
    assert_eq!(client.stream("one-too-many").unwrap_err().code(), Code::TooManyStreams);
    assert_eq!(client.stream("no/path").unwrap_err().code(), Code::InvalidArgument);
    client.stream("stream-7").unwrap().log(Severity::Info, "again of 7").unwrap();
    client.close(wait::TIMEOUT).unwrap();
    let dirs = [env.receiver_dir(0)];
    assert_eq!(cat(&dirs, &["--topic", "stream-7"]), b"of 7\nagain of 7\n");
    assert_eq!(cat(&dirs, &["--topic", "stream-63"]), b"of 63\n");
    assert_eq!(cat_lines(&dirs).len(), 64);
    verify(&dirs);
}

#[test]
fn consumer_sees_all_record_fields() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let log = |options: &str| {
        let client = env.client(&[receiver.address], options);
        let attributes: [(&str, &[u8]); 2] = [("user", b"\"me\""), ("raw", b"\xff")];
        client.log_keyed(Severity::Error, "the key", "line\r\n\u{20ac}", &attributes).unwrap();
        client.log(Severity::Trace, b"\xff\xfe").unwrap();
        client.close(wait::TIMEOUT).unwrap();
    };
    let dirs = [env.receiver_dir(0)];
    log("topic=text&record.origin=false");
    let text = String::from_utf8(cat(&dirs, &["--topic", "text", "--format", "json"])).unwrap();
    let [first, second] = text.lines().collect::<Vec<_>>()[..] else { panic!("{text}") };
    for part in [
        "\"topic\":\"text\"",
        "\"key\":\"the key\"",
        "\"severity\":\"ERROR\"",
        "\"attributes\":{\"user\":\"\\\"me\\\"\",\"raw\":{\"base64\":\"/w==\"}}",
        "\"value\":\"line\\r\\n\u{20ac}\"",
    ] {
        assert!(first.contains(part), "{part} in {first}");
    }
    assert!(second.contains("\"key\":null,\"severity\":\"TRACE\",\"attributes\":{}"), "{second}");
    assert!(second.contains("\"value_base64\":\"//4=\""), "{second}");

    log("topic=nanos&timestamps=ns");
    let nanos = String::from_utf8(cat(&dirs, &["--topic", "nanos", "--format", "json"])).unwrap();
    let milliseconds = number_after(&nanos, "\"timestamp\":");
    let nanoseconds = number_after(&nanos, "\"time_ns\":\"");
    assert_eq!(nanoseconds / 1_000_000, milliseconds, "{nanos}");

    log("topic=objects&format=json&json.types=false&record.origin=false");
    let objects = String::from_utf8(cat(&dirs, &["--topic", "objects"])).unwrap();
    let tail = "\"severity\":\"ERROR\",\"message\":\"line\\r\\n\u{20ac}\",\
        \"user\":\"\\\"me\\\"\",\"raw\":\"\u{fffd}\"}";
    assert!(objects.lines().next().unwrap().ends_with(tail), "{objects}");
}

#[test]
fn attribute_may_be_named_severity() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let client = env.client(&[receiver.address], "");
    client.log_with(Severity::Warn, "x", &[("severity", b"mine")]).unwrap();
    client.close(wait::TIMEOUT).unwrap();
    let text = String::from_utf8(cat(&[env.receiver_dir(0)], &["--format", "json"])).unwrap();
    let expected = "\"severity\":\"WARN\",\"attributes\":{\"severity\":\"mine\",";
    assert!(text.contains(expected), "{text}");
}

fn number_after(text: &str, name: &str) -> u64 {
    let (_, rest) = text.split_once(name).unwrap_or_else(|| panic!("no {name} in {text}"));
    rest.chars().take_while(char::is_ascii_digit).collect::<String>().parse().unwrap()
}

/// A named way to damage a file.
type Corruption = (&'static str, fn(&Path));

/// Ways to damage a file of an orphaned spool.
const CORRUPTIONS: &[Corruption] = &[
    ("truncated", |path| {
        let bytes = fs::metadata(path).unwrap().len();
        fs::File::options().write(true).open(path).unwrap().set_len(bytes / 2).unwrap();
    }),
    ("cut to a few bytes", |path| {
        fs::File::options().write(true).open(path).unwrap().set_len(5).unwrap();
    }),
    ("foreign", |path| fs::write(path, b"this is somebody else's file\n").unwrap()),
    ("of another version", |path| {
        // Every file format has its version within the first 16 bytes.
        let mut bytes = fs::read(path).unwrap();
        bytes[4..16].fill(0x5a);
        fs::write(path, bytes).unwrap();
    }),
];

/// After a file of an orphaned slot is damaged, the next process still starts, uses a new slot and
/// delivers its records. The damaged bytes are kept, unless every accepted record was readable: a
/// ledger stores its state twice, and a segment's unused tail holds nothing.
#[test]
fn corrupt_files_are_kept_and_a_new_slot_is_used() {
    const OPTIONS: &str = "name=application&ring.bytes_max=1MiB";
    let mut corrupted = 0;
    for (how, corrupt) in CORRUPTIONS {
        for number in 0.. {
            let env = TestEnv::new();
            let url = env.url(&["127.0.0.1:9"], OPTIONS);
            let mut application = Application::start(0, &url, &env.file("counters"), None);
            application.wait_for(scaled(2_000, 2_000));
            let accepted = application.kill();
            let Some(path) = files_with_bytes(&env.ring_dir()).into_iter().nth(number) else {
                break;
            };
            corrupt(&path);
            let bytes = fs::read(&path).unwrap();
            let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
            let client = env.client(&[receiver.address], OPTIONS);
            client.log(Severity::Info, "a fresh record").unwrap();
            client.flush(wait::TIMEOUT).unwrap();
            wait::until("the dead slot was looked at", || {
                let sender = client.stats().sender;
                sender.adoption_done && sender.stored == 0
            });
            let context = format!("{} {how}", path.display());
            let stats = client.close(wait::TIMEOUT).unwrap();
            // The damage may add a loss report.
            let expected = 1 + stats.loss_reports;
            assert_eq!(
                (stats.accepted, stats.sender.delivered, stats.panics),
                (expected, expected, 0),
                "{context}"
            );
            let is_reported = stats.loss_reports > 0;
            // The truncated part of a segment cannot be kept.
            let is_cut = *how == "truncated" && path.extension().is_some_and(|it| it == "seg");
            let kept = files_with_bytes(&env.ring_dir());
            let kept = kept.iter().any(|path| fs::read(path).unwrap() == bytes);
            let found = cat_lines(&[env.receiver_dir(0)]);
            assert!(found.contains(&b"a fresh record".to_vec()), "{context}");
            let all = accepted.by_thread.iter().sum::<u64>() < found.len() as u64;
            assert!(
                kept || all || is_cut && is_reported,
                "{context} was deleted, {} of {accepted:?}",
                found.len()
            );
            corrupted += 1;
        }
    }
    println!("{corrupted} files were corrupted");
    assert!(corrupted >= 3 * CORRUPTIONS.len());
}

/// Returns the non-empty files below `dir` in name order, except the marker files of orphan scans.
fn files_with_bytes(dir: &Path) -> Vec<PathBuf> {
    let is_of_a_slot = |path: &Path| {
        !path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("looked-"))
    };
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).unwrap().flatten() {
        let metadata = entry.metadata().unwrap();
        if metadata.is_dir() {
            files.extend(files_with_bytes(&entry.path()));
        } else if metadata.len() > 0 && is_of_a_slot(&entry.path()) {
            files.push(entry.path());
        }
    }
    files.sort();
    files
}

/// If an orphaned spool's files are deleted, the records in its rings are still delivered.
#[test]
fn rings_are_recovered_after_their_spool_is_deleted() {
    let env = TestEnv::new();
    let url = env.url(&["127.0.0.1:9"], "name=application&linger=10s&batch.bytes=1000000");
    let mut application = Application::start(0, &url, &env.file("counters"), None);
    application.wait_for(100);
    drop(application.kill());
    for path in files_with_bytes(&env.ring_dir()) {
        if path.file_name().is_none_or(|name| name != "arena" && name != "slot") {
            fs::remove_file(path).unwrap();
        }
    }
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let stats = env.drain(&env.url(&[receiver.address], "name=application"));
    assert_eq!((stats.spool_errors, stats.panics), (0, 0), "{stats:?}");
    assert!(!cat_lines(&[env.receiver_dir(0)]).is_empty());
    assert!(env.slots(&env.ring_dir()).is_empty());
}

/// A process that died while creating its slot causes no error.
#[test]
fn partially_created_slot_causes_no_error() {
    let env = TestEnv::new();
    let dir = env.ring_dir().join("default");
    let unfinished = [&[][..], &["lock"], &["lock", "quarantine"], &["lock", "slot"]];
    for (number, files) in unfinished.into_iter().enumerate() {
        let slot = dir.join(format!("{number:032x}"));
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&slot).unwrap();
        files.iter().for_each(|name| fs::write(slot.join(name), b"").unwrap());
    }
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let stats = env.drain(&env.url(&[receiver.address], ""));
    assert_eq!((stats.spool_errors, stats.panics), (0, 0), "{stats:?}");
}
