//! Checks that C and C++ have the behavior that docs/sdk.md specifies for every language.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod support;

use std::net::{TcpListener, TcpStream};
use std::process::Command;

use support::Receiver;

const CAPTURED: &str = "[] password=[REDACTED]\n[xxxxx] truncated=true\n";

/// Returns a URL whose port refuses connections for as long as the sockets are kept.
fn closed_port(receiver: &Receiver) -> (String, (TcpListener, TcpStream)) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let holder = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (address, dir) = (holder.local_addr().unwrap(), receiver.path().display());
    (format!("receivers://{address}/down?ring.dir={dir}/down"), (listener, holder))
}

#[test]
fn c_follows_the_sdk_contract() {
    let receiver = Receiver::start();
    let (down, _sockets) = closed_port(&receiver);
    let program = support::compile("c/contract.c", &[], receiver.path());
    assert_eq!(support::succeed(Command::new(program).args([receiver.url(), down])), CAPTURED);
    assert_eq!(receiver.verified(), 2);
}

#[test]
fn cpp_follows_the_sdk_contract_without_exceptions() {
    let receiver = Receiver::start();
    let (down, _sockets) = closed_port(&receiver);
    let mut program =
        Command::new(support::compile("cpp/contract.cpp", &["-fno-exceptions"], receiver.path()));
    let output = support::run(
        program.arg(down).env("LOGDRIVE_URL", receiver.url()).env("LOGDRIVE_HOME", "/"),
    );
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{stderr}");
    assert_eq!(
        String::from_utf8(output.stdout).unwrap(),
        format!("{CAPTURED}[ABCD] symbol=ABCD\n")
    );
    assert!(
        stderr.contains("`LOGDRIVE_HOME`") && stderr.contains("logdrive: refused 1 record"),
        "{stderr}"
    );
    assert!(stderr.contains("logdrive: left 1 record"), "{stderr}");
    assert_eq!(receiver.verified(), 1);
}

#[test]
fn the_total_of_losses_includes_the_backlog_of_an_earlier_run() {
    let receiver = Receiver::start();
    let (down, _sockets) = closed_port(&receiver);
    let delete = format!("find {} -name '*.seg' -delete", receiver.path().display());

    let mut program = Command::new(support::compile("cpp/lost_total.cpp", &[], receiver.path()));
    let output = support::run(program.args([down, delete]));

    assert!(output.status.success(), "{output:?}");
}

#[test]
fn each_destination_has_its_own_statistics_and_problems() {
    let receiver = Receiver::start();
    let (down, _sockets) = closed_port(&receiver);
    let (down, _options) = down.split_once('?').unwrap();
    let program = support::compile("cpp/health.cpp", &[], receiver.path());
    let url = receiver.url().replace(support::LONG_CLOSE, "&close.deadline=100ms");
    let report = support::succeed(Command::new(program).args([&url, down]));
    assert_eq!(report, "main 1 healthy\nbackup 0 offline\n");
}
