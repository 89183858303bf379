//! The sidecar delivers the orphaned spools of programs that link logdrive.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::Host;
use crate::support::{inspect_spool, reserved_address, wait};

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
