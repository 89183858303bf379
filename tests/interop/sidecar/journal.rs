//! The journal of systemd, written by systemd's own tool (tests/peers/setup.sh).

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::Mutex;

use crate::support::peers::peer_dir;
use crate::support::sidecar::Host;
use crate::support::wait;

/// Orders the entries of all files.
static MICROS: Mutex<u64> = Mutex::new(1_798_020_000_000_000);

/// Appends entries of `boot` to a journal file. Each file has its own sequence numbers.
fn write(host: &Host, file: &str, boot: u8, texts: &[&str]) {
    let (tool, journal) =
        (peer_dir("journal").join("journal"), host.log(&format!("{file}.journal")));
    let libraries = ["usr/lib/x86_64-linux-gnu", "usr/lib/aarch64-linux-gnu", "lib/systemd"];
    let libraries = libraries.map(|path| tool.join(path).to_str().unwrap().to_owned()).join(":");
    let mut writer = Command::new(tool.join("lib/systemd/systemd-journal-remote"))
        .env("LD_LIBRARY_PATH", libraries)
        .arg("--output")
        .arg(journal)
        .arg("-")
        .stdin(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut input = writer.stdin.take().unwrap();
    for text in texts {
        let mut micros = MICROS.lock().unwrap();
        *micros += 1;
        writeln!(
            input,
            "__REALTIME_TIMESTAMP={micros}\n__MONOTONIC_TIMESTAMP={micros}\n_BOOT_ID={boot:032x}\n\
             PRIORITY=3\nMESSAGE={text}\n_SYSTEMD_UNIT={file}.service\nORDER=7\n"
        )
        .unwrap();
    }
    drop(input);
    assert!(writer.wait().unwrap().success());
}

fn config(host: &Host, keys: &str) -> String {
    format!("[journal]\narguments = ['--directory={}']\n{keys}", host.log("").display())
}

/// The sorted texts of all records, once there are `count`.
fn arrived(host: &Host, count: usize) -> String {
    let mut texts = host.texts(count);
    texts.sort();
    texts.concat()
}

#[test]
fn each_entry_arrives_once_across_kills_boots_and_files() {
    let mut host = Host::new();
    let config = config(&host, "start = 'beginning'\nfields = ['ORDER']");
    for (boot, file, [last, first, live]) in
        [(1, "web", ["a", "b", "c"]), (2, "db", ["d", "e", "f"]), (3, "db", ["g", "h", "i"])]
    {
        write(&host, file, boot, &[last]);
        write(&host, file, boot + 1, &[first]);
        host.start_configured(&config);
        host.record(first);
        write(&host, file, boot + 1, &[live]);
        host.record(live);
        host.signal("-KILL");
    }
    assert_eq!(arrived(&host, 9), "abcdefghi");
    let record = host.record("a");
    assert_eq!(
        [&record["severity"], &record["attributes"]["unit"], &record["attributes"]["ORDER"]],
        ["ERROR", "web.service", "7"]
    );
}

#[test]
fn the_start_position_is_saved_before_any_entry_arrives() {
    for old_files in [&[][..], &["web", "db"]] {
        let mut host = Host::new();
        old_files.iter().for_each(|file| write(&host, file, 1, &["old"]));
        let config = config(&host, "units = ['web.service']");
        host.start_configured(&config);
        host.stop();
        write(&host, "web", 1, &["a"]);
        host.start_configured(&config);
        assert_eq!(arrived(&host, 1), "a");
        host.stop();
        // A reboot clears a volatile journal.
        fs::remove_dir_all(host.log("")).unwrap();
        write(&host, "web", 2, &["b", "c"]);
        let metrics = host.start_configured(&config);
        let report = "logdrive: the sidecar dropped 1 input records in total (unreadable)";
        let arrived = arrived(&host, 4);
        assert!(arrived.starts_with(&format!(r#"abc{{"message":"{report}"#)), "{arrived}");
        assert_eq!(metrics.sum("reason=\"unreadable\""), 1);
    }
}

#[test]
fn a_failing_journalctl_fails_readiness() {
    let mut host = Host::new();
    let config = config(&host, "");
    fs::remove_dir(host.log("")).unwrap();
    let metrics = host.start_configured(&config);
    wait::until("/ready names the cause", || {
        metrics.unready().is_some_and(|text| text.contains("journalctl failed"))
    });
}
