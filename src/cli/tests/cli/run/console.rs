//! A console that is slow, fails or loses its reader.

use std::fs::File;
use std::io::Read;
use std::os::unix::process::ExitStatusExt;
use std::process::Child;

use super::{Host, LOGDRIVE, await_exit, field, text};
use crate::support::{process, wait};

/// Checks that the last record reports lost output.
#[track_caller]
fn assert_loss(host: &Host, severity: &str, cause: &str) {
    let end = host.last_record();
    let remark = format!("; the console has not got all of its output: {cause}");
    assert!(field(&end, "value").contains(&remark), "{end}");
    assert_eq!(field(&end, "severity"), severity, "{end}");
}

/// Waits until the first report of the program's end has arrived, and so `run` awaits the console.
fn await_last_record(host: &Host) {
    let has_end = || host.records().iter().any(|it| !field(it, "duration_ms").is_empty());
    wait::until("the last record arrives", has_end);
}

fn read_console(run: &mut Child) -> Vec<u8> {
    let mut console = Vec::new();
    run.stdout.take().unwrap().read_to_end(&mut console).unwrap();
    console
}

/// More than the console's pipe takes, and less than that and the program's own.
const OVERFLOW: &str = "seq -f %0999g 100";

#[test]
fn a_blocked_console_delays_no_record_and_gets_the_rest_later() {
    let host = Host::new();
    let mut run = host.wrapped(&[], &format!("{OVERFLOW}; echo other >&2")).spawn().unwrap();
    wait::until("all records arrive", || host.messages().len() == 102);

    assert_eq!(read_console(&mut run).len(), 100_000);
    assert!(await_exit(&mut run).success());
    assert_eq!(host.messages().len(), 102);
}

#[test]
fn a_blocked_console_does_not_prevent_a_stop() {
    let host = Host::new();
    let script = format!("{OVERFLOW}; echo >ready; exec sleep 600");
    let mut run = host.wrapped(&[], &script).spawn().unwrap();
    host.line_in("ready");

    process::signal(run.id(), "TERM");
    assert_eq!(await_exit(&mut run).signal(), Some(libc::SIGTERM));
    assert_eq!((host.messages().len(), host.verdict().as_str()), (101, "complete"));
    assert_loss(&host, "INFO", "it was blocked at the stop");
}

#[test]
fn a_blocked_console_does_not_prevent_a_graceful_stop() {
    let host = Host::new();
    let script = format!("trap 'exit 0' TERM; {OVERFLOW}; while sleep 0.01; do :; done");
    let mut run = host.wrapped(&[], &script).spawn().unwrap();
    // The console's pipe takes 65 of these lines.
    wait::until("the console is blocked", || host.messages().len() >= 65);

    process::signal(run.id(), "TERM");
    assert!(await_exit(&mut run).success());
    assert_loss(&host, "INFO", "it was blocked at the stop");
}

#[test]
fn a_signal_that_the_program_survives_or_the_caller_ignores_does_not_cut_the_output() {
    let host = Host::new();
    let script =
        format!("trap 'go=1' TERM; echo >ready; until [ $go ]; do sleep 0.01; done; {OVERFLOW}");
    let mut command = host.command("nohup");
    let mut run = command.args([LOGDRIVE, "run", "--", "sh", "-c", &script]).spawn().unwrap();
    host.line_in("ready");

    process::signal(run.id(), "TERM");
    await_last_record(&host);
    process::signal(run.id(), "HUP");
    // A run that gave up now would be gone before this verification has finished.
    wait::until("the client has closed", || host.verdict() == "complete");

    assert_eq!(read_console(&mut run).len(), 100_000);
    assert!(await_exit(&mut run).success());
    assert!(!host.last_record().to_string().contains("console"));
}

#[test]
fn a_signal_that_only_the_program_gets_does_not_cut_the_output() {
    let host = Host::new();
    let mut run = host.wrapped(&[], &format!("{OVERFLOW}; kill $$")).spawn().unwrap();
    await_last_record(&host);

    assert!(!host.last_record().to_string().contains("console"));
    assert_eq!(read_console(&mut run).len(), 100_000);
    assert_eq!(await_exit(&mut run).signal(), Some(libc::SIGTERM));
}

#[test]
fn a_stop_after_the_end_gives_up_a_blocked_console_and_says_so() {
    let host = Host::new();
    let mut run = host.wrapped(&[], OVERFLOW).spawn().unwrap();
    await_last_record(&host);

    process::signal(run.id(), "TERM");
    assert!(await_exit(&mut run).success());
    assert_loss(&host, "INFO", "it was blocked at the stop");
    assert_eq!(host.verdict(), "complete");

    let output = run.wait_with_output().unwrap();
    assert!(text(&output.stderr).contains("lacks the end of the program's output"), "{output:?}");
}

#[test]
fn a_reader_that_leaves_is_reported_but_is_no_failure() {
    let host = Host::new();
    let mut run = host.wrapped(&[], OVERFLOW).spawn().unwrap();
    await_last_record(&host);

    drop(run.stdout.take());
    assert!(await_exit(&mut run).success());
    assert_loss(&host, "INFO", "its reader has left");
}

#[test]
fn a_full_disk_costs_one_warning_and_no_record_and_is_no_success() {
    for (status, own_status) in [(0, 125), (3, 3)] {
        let host = Host::new();
        let mut command = host.wrapped(&[], &format!("echo one; echo two; exit {status}"));
        let output = command.stdout(File::create("/dev/full").unwrap()).output().unwrap();

        assert_eq!(output.status.code(), Some(own_status));
        assert_eq!(text(&output.stderr).matches("No space left on device").count(), 1);
        assert_eq!(host.messages()[..2], ["one", "two"]);
        assert_loss(&host, "ERROR", "No space left on device");
    }
}

#[test]
fn another_failed_write_changes_the_status_only_on_a_regular_file() {
    let host = Host::new();
    File::create(host.env.file("out")).unwrap();
    for (path, own_status) in [(host.env.file("out"), 125), ("/dev/null".into(), 0)] {
        let read_only = File::open(path).unwrap();
        let output = host.wrapped(&[], "echo one").stdout(read_only).output().unwrap();

        assert_eq!(output.status.code(), Some(own_status));
        assert_loss(&host, "ERROR", "Bad file descriptor");
    }
}
