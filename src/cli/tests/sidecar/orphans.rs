//! The sidecar delivers the orphaned spools of programs that link logdrive.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use logdrive::{Client, Config};

use crate::Host;
use crate::support::listeners::Metrics;
use crate::support::{inspect_spool, is_ready, logdrive, reserved_address, wait};

/// Runs a program with this name that logs a line without a receiver, and kills it.
fn log_and_die(host: &Host, name: &str, spool: Option<PathBuf>) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["ship", "--to", &host.url(), "--set", &format!("name={name}")]);
    if let Some(dir) = &spool {
        command.arg("--spool").arg(dir);
    }
    let mut program = command.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    program.stdin.as_mut().unwrap().write_all(format!("of {name}\n").as_bytes()).unwrap();
    let spool = spool.unwrap_or(host.env.ring_dir());
    wait::until("it is stored", || inspect_spool(&spool).contains("waiting  1 records"));
    program.kill().unwrap();
    program.wait().unwrap();
}

#[test]
fn sidecar_delivers_orphaned_spools_of_other_programs() {
    let mut host = Host::new();
    host.receiver = None;
    log_and_die(&host, "shop", None);
    // This program has its own spool directory on disk.
    log_and_die(&host, "orders", Some(host.env.file("orders")));
    host.start_receiver();
    host.start(&["--http", &reserved_address().to_string()]);
    let mut texts = host.texts(2);
    texts.sort();
    assert_eq!(texts, ["of orders", "of shop"]);
    wait::until("nothing is left", || {
        let sidecars = host.env.slots(&host.env.spool_dir()).len();
        host.env.slots(&host.env.file("orders")).is_empty() && sidecars == 1
    });
    host.stop();
}

#[test]
fn sidecar_delivers_an_orphan_that_a_running_namesake_cannot_adopt() {
    let mut host = Host::new();
    host.receiver = None;
    log_and_die(&host, "shop", Some(host.env.file("first")));
    host.start_receiver();

    let second = host.env.file("second");
    let url = format!("{}&name=shop&spool.dir={}", host.url(), second.display());
    let _namesake = Client::start(&Config::from_url(&url).unwrap()).unwrap();

    host.start(&["--http", &reserved_address().to_string()]);
    assert_eq!(host.texts(1), ["of shop"]);
    host.stop();
}

/// Starts a sidecar that drains at exit, with its log in the file `log`.
fn start_draining(host: &mut Host, deadline: &str, sources: &[&str]) -> Metrics {
    let metrics = reserved_address();
    let mut command = host.command(&["--drain-on-exit", "--metrics", &metrics.to_string()]);
    command.args(sources).env("LOGDRIVE_CLOSE_DEADLINE", deadline);
    command.stderr(std::fs::File::create(host.env.file("log")).unwrap());
    host.sidecar = Some(command.spawn().unwrap());
    wait::until("it handles signals", || is_ready(metrics).is_some());
    Metrics(metrics)
}

fn sidecar_log(host: &Host) -> String {
    std::fs::read_to_string(host.env.file("log")).unwrap()
}

fn exit_code(host: &mut Host) -> Option<i32> {
    host.sidecar.take().unwrap().wait().unwrap().code()
}

#[test]
fn drain_on_exit_delivers_orphans_and_their_ends_after_an_outage() {
    let mut host = Host::new();
    host.receiver = None;
    start_draining(&mut host, "1m", &[]);
    // More programs than it recovers at a time, and one with its own name.
    let names = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "sidecar"];
    for name in names {
        log_and_die(&host, name, Some(host.env.file(name)));
    }

    host.signal("TERM");
    wait::until("it has adopted a spool", || sidecar_log(&host).contains("recovered 1 waiting"));
    host.start_receiver();
    assert_eq!(exit_code(&mut host), Some(0), "{}", sidecar_log(&host));

    let mut texts = host.texts(0);
    texts.sort();
    assert_eq!(texts, names.map(|name| format!("of {name}")));
    let verdict = logdrive(&["verify", "--strict", host.env.receiver_dir(0).to_str().unwrap()]);
    assert!(verdict.status.success(), "{}", String::from_utf8_lossy(&verdict.stdout));
}

#[test]
fn drain_on_exit_fails_if_an_orphan_remains() {
    let mut host = Host::new();
    host.receiver = None;
    log_and_die(&host, "shop", None);
    start_draining(&mut host, "300ms", &[]);

    host.signal("TERM");
    assert_eq!(exit_code(&mut host), Some(1));
    let log = sidecar_log(&host);
    assert!(log.contains("cannot deliver 1 record of shop"), "{log}");
}

#[test]
fn drain_on_exit_only_warns_of_an_untold_end_and_keeps_its_checkpoints() {
    let mut host = Host::new();
    let pattern = host.pattern();
    let sources = ["--tail", &pattern, "--start=beginning"];
    std::fs::write(host.log("a.log"), "first\n").unwrap();
    let metrics = start_draining(&mut host, "3s", &sources);
    wait::until("it is delivered", || metrics.sum("records_delivered_total") == 1);

    host.receiver = None;
    host.stop();
    let log = sidecar_log(&host);
    assert!(log.contains("cannot deliver the final counts of sidecar"), "{log}");

    host.start_receiver();
    std::fs::write(host.log("b.log"), "second\n").unwrap();
    start_draining(&mut host, "1m", &sources);
    host.stop();
    assert_eq!(host.texts(2), ["first", "second"]);
}

#[test]
fn drain_on_exit_warns_of_orphans_for_another_destination() {
    let mut host = Host::new();
    host.receiver = None;
    log_and_die(&host, "shop", None);
    host.address = reserved_address();
    start_draining(&mut host, "1m", &[]);

    host.stop();
    let log = sidecar_log(&host);
    assert!(log.contains("leaving 1 record of shop for another destination"), "{log}");
}

#[test]
fn records_spooled_for_a_previous_destination_are_reported() {
    let mut host = Host::new();
    host.receiver = None;
    log_and_die(&host, "sidecar", Some(host.env.spool_dir()));
    let previous = std::mem::replace(&mut host.address, reserved_address());
    host.start_receiver();
    let (log, mut command) = (host.env.file("log"), host.command(&["--tail", &host.pattern()]));
    host.sidecar = Some(command.stderr(std::fs::File::create(&log).unwrap()).spawn().unwrap());
    wait::until("the warning has the count, the address and the command", || {
        let text = std::fs::read_to_string(&log).unwrap();
        ["1 records", &previous.to_string(), "logdrive drain"].iter().all(|it| text.contains(it))
    });
}
