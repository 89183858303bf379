//! Followed files: start positions, rotation and parsing.

use std::fs;
use std::fs::File;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;

use std::time::Duration;

use crate::Host;
use crate::http_input::post;
use crate::support::{cat, reserved_address, wait};

fn append(path: &Path, text: &str) {
    let mut file = File::options().append(true).create(true).open(path).unwrap();
    file.write_all(text.as_bytes()).unwrap();
}

/// Returns whether the sidecar has completed its first scan.
fn has_scanned(host: &Host) -> bool {
    let positions = host.env.spool_dir().join("sidecar/@sources/files");
    fs::metadata(positions).is_ok_and(|metadata| metadata.len() > 512)
}

#[test]
fn start_end_skips_existing_lines_and_a_restart_without_it_resumes() {
    let mut host = Host::new();
    let (old, new) = (host.log("old.log"), host.log("new.log"));
    append(&old, "before\n");
    host.start(&["--tail", &host.pattern(), "--start=end"]);
    wait::until("the sidecar has looked", || has_scanned(&host));
    append(&old, "one\n");
    append(&new, "two\n");
    assert_eq!(host.texts(2).len(), 2);
    host.stop();
    append(&old, "three\n");
    fs::rename(&new, host.log("new.log.1")).unwrap();
    append(&host.log("new.log.1"), "four\n");
    append(&new, "five\n");
    host.start(&["--tail", &host.pattern()]);
    let mut texts = host.texts(5);
    texts.sort();
    assert_eq!(texts, ["five", "four", "one", "three", "two"]);
    assert_eq!(host.record("five")["attributes"]["file"], new.to_str().unwrap());
    host.stop();
    assert_eq!(host.records().len(), 5);
}

#[test]
fn existing_lines_get_their_severity_time_stack_trace_and_host() {
    let mut host = Host::new();
    let log = host.log("app.log");
    append(&log, "2026-12-23T10:00:00Z ERROR boom\n\tat A.b(A.java:1)\nCaused by: x\n");
    append(&log, "2026-12-23 10:00:01 INFO next\r\n");
    host.start(&["--tail", &host.pattern()]);
    let trace = "2026-12-23T10:00:00Z ERROR boom\n\tat A.b(A.java:1)\nCaused by: x";
    let record = host.record(trace);
    assert_eq!(record["severity"], "ERROR");
    assert_eq!(record["timestamp"], 1_798_020_000_000_u64);
    assert!(record["attributes"]["host.name"].is_string(), "{record}");
    assert!(record["attributes"]["service.name"].is_null(), "{record}");
    // The last record is complete once no continuation line has arrived for a while.
    assert_eq!(host.record("2026-12-23 10:00:01 INFO next")["severity"], "INFO");
    host.stop();
}

#[test]
fn utf_16_long_lines_and_leading_zeros_are_handled() {
    let mut host = Host::new();
    let units = "\u{feff}grüße\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    fs::write(host.log("windows.log"), units.collect::<Vec<u8>>()).unwrap();
    fs::write(host.log("long.log"), format!("{}\n", "x".repeat(2500))).unwrap();
    fs::write(host.log("zeros.log"), [&[0; 100][..], b"behind\n"].concat()).unwrap();
    let limit = ["--set", "record.bytes_max=1KiB"];
    host.start(&[&["--tail", &host.pattern(), "--start", "beginning"][..], &limit[..]].concat());
    host.record("grüße");
    host.record("behind");
    let last = host.record(&"x".repeat(2500 - 2 * 1024));
    assert_eq!(last["attributes"]["part"], "3");
    host.stop();
}

#[test]
fn files_with_equal_times_are_read_in_rotation_order() {
    let mut host = Host::new();
    let [log, first, second] = ["a.log", "a.log.1", "a.log.2"].map(|name| host.log(name));
    let pattern = host.pattern();
    let arguments = ["--tail", pattern.as_str(), "--start", "beginning"];
    fs::write(&log, "0\n").unwrap();
    host.start(&arguments);
    host.texts(1);
    host.signal("-KILL");
    fs::rename(&log, &second).unwrap();
    // File timestamps are coarse, so rotated files can share one.
    let now = fs::metadata(&second).unwrap().modified().unwrap() + Duration::from_secs(1);
    for (path, text) in [(&first, "1\n"), (&log, "2\n")] {
        fs::write(path, text).unwrap();
        File::options().write(true).open(path).unwrap().set_modified(now).unwrap();
    }
    host.start(&arguments);
    assert_eq!(host.texts(3), ["0", "1", "2"]);
    host.stop();
}

#[test]
fn json_lines_arrive_typed_with_their_own_time_as_the_check_previews_them() {
    let mut host = Host::new();
    let line = r#"{"time":"2026-12-23T10:00:00Z","level":"warn","msg":"slow","ms":12,"id":"7"}"#;
    append(&host.log("app.log"), &format!("{line}\n"));
    append(&host.log("private.log"), "secret\n");
    let pattern = host.pattern();
    let arguments = [
        "--tail",
        &pattern,
        "--exclude=priv*",
        "--start=beginning",
        "--parse=json",
        "--set=format=ecs",
    ];
    let check = host.command(&arguments).arg("--check").output().unwrap();
    let preview = String::from_utf8(check.stdout).unwrap();
    assert!(
        preview.contains(r#"Z WARN "slow" ms=12 id="7""#) && !preview.contains("secret"),
        "{preview}"
    );
    host.start(&arguments);
    let document: serde_json::Value = serde_json::from_str(&host.texts(1)[0]).unwrap();
    let fields = ["message", "log.level", "ms", "id"].map(|name| document[name].to_string());
    assert_eq!(fields, ["\"slow\"", "\"WARN\"", "12", "\"7\""]);
    host.stop();
    let times: Vec<_> = host.records().iter().map(|record| record["timestamp"].as_u64()).collect();
    assert_eq!(times, [Some(1_798_020_000_000)]);
}

#[test]
fn lines_that_are_read_together_get_strictly_increasing_times() {
    let mut host = Host::new();
    append(&host.log("app.log"), &"same\n".repeat(5_000));
    host.start(&["--tail", &host.pattern(), "--start=beginning", "--set=format=json"]);
    let time = |text: &String| {
        serde_json::from_str::<serde_json::Value>(text).unwrap()["time_ns"].as_u64()
    };
    let times: Vec<_> = host.texts(5_000).iter().map(time).collect();
    assert!(times.is_sorted_by(|one, next| one < next));
    host.stop();
}

#[test]
fn a_blocked_topic_pauses_only_its_own_sources() {
    let mut host = Host::new();
    let obstacle = host.env.receiver_dir(0).join("audit-0");
    fs::write(&obstacle, "not a directory").unwrap();
    let (audit, other) = (host.log("audit.log"), host.log("other.log"));
    let line = format!("{}\n", "x".repeat(8_000));
    append(&audit, &line.repeat(2_500));
    let (config, address) = (host.env.file("sidecar.toml"), reserved_address());
    let text = format!(
        "set = ['codec=none', 'spool.sync=none', 'spool.bytes_max=16MiB']\n\
         [[tail]]\npath = {audit:?}\ntopic = 'audit'\nstart = 'beginning'\n\
         [[tail]]\npath = {other:?}\nstart = 'beginning'\n\
         [[http]]\nlisten = '{address}'\ntopic = 'audit'\n"
    );
    fs::write(&config, text).unwrap();
    host.start(&["--config", config.to_str().unwrap()]);
    wait::until("the topic's requests are refused", || {
        TcpStream::connect(address).is_ok() && post(address, "/", "", b"").0 == 503
    });
    append(&other, "flows\n");
    host.record("flows");
    fs::remove_file(obstacle).unwrap();
    wait::until("the file is read to its end", || {
        let dir = host.env.receiver_dir(0);
        let lines = cat(&["--topic", "audit", dir.to_str().unwrap()]);
        lines.iter().filter(|line| line.starts_with('x')).count() == 2_500
    });
    host.stop();
}
