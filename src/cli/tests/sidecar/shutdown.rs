//! What the sidecar still reads after SIGTERM.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::Host;

/// Starts a sidecar that drains on exit, and to which the permissions of `private` apply.
pub fn start_without_access(host: &mut Host, private: &Path) {
    let mut command =
        host.command(&["--tail", &host.pattern(), "--start=beginning", "--drain-on-exit"]);
    // Root ignores permissions unless it loses these capabilities.
    if fs::File::open(private).is_ok() {
        let mut limited = Command::new("setpriv");
        limited.args(["--bounding-set=-dac_override,-dac_read_search", "--inh-caps=-all"]);
        limited.arg(command.get_program()).args(command.get_args());
        command = limited;
    }
    host.sidecar = Some(command.stderr(Stdio::piped()).spawn().unwrap());
}

/// Starts a sidecar, then appends `text` to its file and sends SIGTERM before it can read that.
fn terminate_after(host: &mut Host, arguments: &[&str], text: &str) -> Option<i32> {
    let mut file = fs::File::create(host.log("a.log")).unwrap();
    file.write_all(b"started\n").unwrap();
    host.start(&[&["--tail", &host.pattern(), "--start=beginning"], arguments].concat());
    host.record("started");
    host.signal("-STOP");
    file.write_all(text.as_bytes()).unwrap();
    host.signal("-TERM");
    host.signal("-CONT");
    host.sidecar.take().unwrap().wait().unwrap().code()
}

#[test]
fn a_drain_ships_the_last_trace_and_an_unterminated_line() {
    let mut host = Host::new();
    let arguments = ["--drain-on-exit", "--records=traces", "--set=close.deadline=60s"];
    assert_eq!(terminate_after(&mut host, &arguments, "failed\n  at main\nlast"), Some(0));
    assert_eq!(host.texts(0), ["started", "failed\n  at main", "last"]);
}

#[test]
fn a_normal_stop_leaves_an_unterminated_line_to_the_next_run() {
    let mut host = Host::new();
    assert_eq!(terminate_after(&mut host, &["--set=close.deadline=60s"], "half"), Some(0));
    assert_eq!(host.texts(0), ["started"]);
}

/// Drains a readable file and the unreadable `b.log` after `change`, and returns the error.
fn failed_drain(change: impl FnOnce(&Path)) -> String {
    let mut host = Host::new();
    let private = host.log("b.log");
    fs::write(host.log("a.log"), "readable\n").unwrap();
    fs::write(&private, "private\n").unwrap();
    fs::set_permissions(&private, fs::Permissions::from_mode(0o000)).unwrap();
    start_without_access(&mut host, &private);
    host.record("readable");
    change(&private);
    host.signal("-TERM");
    let output = host.sidecar.take().unwrap().wait_with_output().unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{log}");
    log.lines().find(|line| line.contains("cannot drain the files: ")).unwrap().to_owned()
}

#[test]
fn a_drain_fails_if_one_of_the_files_cannot_be_read() {
    assert!(failed_drain(|_| {}).contains("b.log: cannot read"));
}

#[test]
fn a_drain_fails_if_an_unreadable_file_was_rotated_or_deleted() {
    let error = failed_drain(|path| fs::rename(path, path.with_extension("log.1")).unwrap());
    assert!(error.contains("b.log.1: "), "{error}");
    let error = failed_drain(|path| fs::remove_file(path).unwrap());
    assert!(error.contains("at least 8 bytes were lost"), "{error}");
}

#[test]
fn a_drain_fails_if_a_file_was_deleted_while_the_sidecar_was_stopped() {
    let mut host = Host::new();
    let path = host.log("a.log");
    fs::write(&path, "read\n").unwrap();
    host.start(&["--tail", &host.pattern(), "--start=beginning"]);
    host.record("read");
    host.stop();
    fs::File::options().append(true).open(&path).unwrap().write_all(b"unread\n").unwrap();
    fs::remove_file(&path).unwrap();

    fs::write(host.log("b.log"), "restarted\n").unwrap();
    host.start(&["--tail", &host.pattern(), "--start=beginning", "--drain-on-exit"]);
    host.record("restarted");
    host.signal("-TERM");
    assert_eq!(host.sidecar.take().unwrap().wait().unwrap().code(), Some(1));
}
