//! A host handles its signals and ends as it would without the library: `c/host.c`.
#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod support;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use support::Receiver;

const RECORDER: &str = "level=info&recorder=debug";

struct Host {
    dir: tempfile::TempDir,
    program: PathBuf,
}

impl Host {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let program = support::compile("c/host.c", &[], dir.path());
        Self { dir, program }
    }

    fn run(&self, scenario: &str, url: &str) -> Output {
        support::run(Command::new(&self.program).args([scenario, url]))
    }

    /// Returns the URL of the file `name`, to which only a flush delivers a record.
    fn url(&self, name: &str, options: &str) -> String {
        let path = self.dir.path().join(name);
        let path = path.display();
        format!("file://{path}.log?ring.dir={path}&layout={{message}}&linger=10s&{options}")
    }

    fn log(&self, name: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(format!("{name}.log"))).unwrap_or_default()
    }

    /// Runs `scenario` with and without the library, compares the runs, and returns the log.
    fn compare(&self, scenario: &str, options: &str) -> String {
        let name = format!("{scenario}-{}", options.len());
        let alone = self.run(scenario, "-");
        assert_eq!(self.run(scenario, &self.url(&name, options)), alone, "{scenario}, {options}");
        self.log(&name)
    }
}

#[test]
fn the_hosts_signal_actions_apply_as_sigaction_defines_them() {
    let host = Host::new();
    for scenario in [
        "one-shot-raises",
        "one-shot-returns",
        "one-shot-request",
        "ignored",
        "chained",
        "chained-fault",
        "plainly-chained-fault",
        "jump",
    ] {
        host.compare(scenario, "");
        host.compare(scenario, RECORDER);
        let log = host.compare(scenario, "flush_on_signal=true");
        assert!(log.starts_with("started\n"), "{scenario}");
    }
}

#[test]
fn recovery_reports_a_crash_only_after_a_signal_that_has_ended_the_process() {
    let host = Host::new();
    for (scenario, report) in [
        ("repaired", "ended without closing"),
        ("fault-jump", "ended without closing"),
        ("one-shot-returns", "crashed with SIGBUS"),
    ] {
        host.run(scenario, &host.url(scenario, RECORDER));
        host.run("return", &host.url(scenario, RECORDER));
        assert!(host.log(scenario).contains(report), "{scenario}: {}", host.log(scenario));
    }
}

#[test]
fn a_handler_that_has_interrupted_malloc_can_exit_or_log() {
    let host = Host::new();
    assert_eq!(host.compare("exit-in-handler", ""), "started\n");
    assert_eq!(host.compare("exit-in-open-handler", ""), "started\n");
    assert_eq!(host.compare("first-record-in-handler", ""), "started\ncrashed\n");
}

#[test]
fn a_signal_that_has_interrupted_malloc_flushes_and_kills() {
    let log = Host::new().compare("terminated-in-malloc", "flush_on_signal=true");
    assert_eq!(log, "started\n");
}

#[test]
fn a_signal_that_has_interrupted_a_small_stack_flushes_and_kills() {
    let host = Host::new();
    let alone = host.run("terminated-on-small-stack", "-");

    // The option installs another handler than the default does.
    for options in ["", "&flush_on_signal=true"] {
        let receiver = Receiver::start();
        let url = format!("{}&linger=10s{options}", receiver.url());
        assert_eq!(host.run("terminated-on-small-stack", &url), alone, "{options}");
        assert_eq!(receiver.lines(&[]), "started\n", "{options}");
    }
}

#[test]
fn a_child_does_not_inherit_the_locks_of_a_host_name_lookup() {
    let dir = tempfile::tempdir().unwrap();
    let program = support::compile("c/lookup.c", &[], dir.path());
    let url = format!("receivers://logs.invalid:9092/app?ring.dir={}", dir.path().display());

    support::succeed(Command::new(program).arg(url));
}

#[test]
fn the_exit_flushes_before_the_hosts_handlers_and_destructors() {
    let host = Host::new();
    for scenario in ["later-handler", "opened-in-thread"] {
        assert_eq!(host.compare(scenario, ""), "started\n");
        assert_eq!(host.compare(scenario, RECORDER), "started\n");
    }
}

#[test]
fn a_program_that_crashes_at_each_start_prints_the_lines_of_its_previous_run() {
    let host = Host::new();
    let url = format!("stdout://?ring.dir={}&linger=10s", host.dir.path().join("rings").display());
    host.run("abort", &url);
    for _ in 0..3 {
        let output = String::from_utf8(host.run("abort", &url).stdout).unwrap();
        assert_eq!(output.matches("INFO started").count(), 1, "{output}");
    }
}

#[test]
fn the_lines_around_daemon_arrive_in_order_and_without_a_crash_report() {
    let host = Host::new();
    // The output ends when the daemon does.
    host.run("daemon", &host.url("daemon", RECORDER));
    host.run("return", &host.url("daemon", RECORDER));
    assert_eq!(host.log("daemon"), "started\nserving\nstarted\n");
}

#[test]
fn flush_on_signal_moves_the_records_to_the_spool() {
    let host = Host::new();
    let mut receiver = Receiver::start();
    receiver.kill();
    host.run("terminated", &format!("{}&linger=10s&flush_on_signal=true", receiver.url()));
    reboot(receiver.path());
    receiver.start_again();
    host.run("return", &receiver.url());
    assert_eq!(receiver.lines(&[]), "started\nstarted\n");
}

fn reboot(dir: &Path) {
    std::fs::remove_dir_all(dir.join("ring")).unwrap();
}
