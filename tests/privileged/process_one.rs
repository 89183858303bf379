//! `logdrive run` as the first process of a PID namespace.

use std::process::{Command, Output};

/// Runs a bash `script` without a terminal, as in a container.
fn run(script: &str) -> Output {
    let rings = tempfile::tempdir().unwrap();
    let url = format!("stderr://?ring.dir={}", rings.path().display());

    let mut command = Command::new("setsid");
    command.args([
        "--wait",
        "unshare",
        "--pid",
        "--fork",
        "--mount-proc",
        "env",
        "--default-signal",
    ]);
    command.args([env!("CARGO_BIN_EXE_logdrive"), "run", "--to", &url, "--", "bash", "-c", script]);
    command.output().unwrap()
}

#[test]
fn the_program_can_stop_its_container_by_signalling_process_one() {
    let output = run("kill -TERM 1; exec sleep 30");
    assert_eq!(output.status.code(), Some(143), "{output:?}");
}

#[test]
fn a_signal_that_the_program_sends_to_its_group_does_not_come_back() {
    let output =
        run("trap 'echo got' USR1; trap exit PROF; kill -USR1 0; kill -PROF 1; sleep 30 & wait");
    assert_eq!(output.stdout, b"got\n", "{output:?}");
}
