//! Signals, terminals and job control.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command};

use super::{Host, await_exit, field, stat};
use crate::support::{process, wait};

/// Lists the signals that it gets in the file `signals`, until the last one.
const COUNTER: &str = "for name in INT HUP USR1; do trap \"echo $name >>signals\" $name; done
    trap 'exit 0' PROF; echo $$ >program; echo $PPID >run
    while :; do sleep 0.02 & wait; done";

fn kill(name: &str, target: &str) {
    let script = format!("kill -s {name} -- {target}");
    assert!(Command::new("bash").args(["-c", &script]).status().unwrap().success());
}

fn await_state(pid: &str, is_stopped: bool) {
    wait::until("its state changes", || (stat(pid, 0) == "T") == is_stopped);
}

/// Starts a bash `script` as the leader of a session with a terminal, whose master it returns.
fn on_terminal(host: &Host, script: &str) -> (Child, File) {
    let (master, terminal) = process::open_terminal();
    let mut command = host.command("setsid");
    command.args(["--ctty", "bash", "-c", script]).env("COUNTER", COUNTER);
    command.stdin(terminal.try_clone().unwrap()).stdout(terminal.try_clone().unwrap());
    (command.stderr(terminal).spawn().unwrap(), master)
}

/// Has `send` signal the counter while `run` is stopped, so that a copy could not merge with the
/// original. Returns the signals that the counter has got by its end.
fn count_signals(host: &Host, leader: &mut Child, send: impl FnOnce()) -> String {
    let run = host.line_in("run");
    kill("STOP", &run);
    await_state(&run, true);
    send();
    host.line_in("signals");

    kill("CONT", &run);
    kill("PROF", &run);
    assert!(await_exit(leader).success());
    host.line_in("signals")
}

#[test]
fn a_signal_is_forwarded_once() {
    let host = Host::new();
    let mut run =
        host.wrapped(&[], COUNTER).env("LOGDRIVE_FLUSH_ON_SIGNAL", "true").spawn().unwrap();
    let pid = host.line_in("run");

    for name in ["INT", "HUP", "USR1"] {
        kill(name, &pid);
        wait::until("it arrives", || host.line_in("signals").ends_with(name));
    }
    kill("PROF", &pid);
    assert!(await_exit(&mut run).success());
    assert_eq!(host.line_in("signals"), "INT\nHUP\nUSR1");
}

#[test]
fn ctrl_c_reaches_the_program_once() {
    let host = Host::new();
    let (mut run, mut master) = on_terminal(&host, r#"exec $LOGDRIVE run -- sh -c "$COUNTER""#);
    assert_eq!(count_signals(&host, &mut run, || master.write_all(b"\x03").unwrap()), "INT");
}

#[test]
fn a_signal_to_the_group_of_a_script_reaches_the_program_once() {
    let host = Host::new();
    let script = r#"trap : HUP; $LOGDRIVE run -- sh -c "$COUNTER""#;
    let mut command = host.command("setsid");
    let mut shell = command.args(["bash", "-c", script]).env("COUNTER", COUNTER).spawn().unwrap();

    let run = host.line_in("run");
    wait::until("it has left the group", || stat(&run, 2) == run);
    let group = format!("-{}", shell.id());
    assert_eq!(count_signals(&host, &mut shell, || kill("HUP", &group)), "HUP");
}

#[test]
fn a_hang_up_of_its_terminal_reaches_the_program() {
    let host = Host::new();
    let (mut run, master) = on_terminal(&host, r#"exec $LOGDRIVE run -- sh -c "$COUNTER""#);
    let pid = host.line_in("run");

    drop(master);
    assert_eq!(host.line_in("signals"), "HUP");
    kill("PROF", &pid);
    assert!(await_exit(&mut run).success());
}

#[test]
fn ctrl_z_suspends_the_job_and_the_program_can_read_the_terminal_afterwards() {
    let host = Host::new();
    let script = r#"set -m; $LOGDRIVE run -- sh -c 'echo $$ >program; read line; echo "got $line"'
        echo $? >suspended; read _; fg"#;
    let (mut shell, mut master) = on_terminal(&host, script);
    let program = host.line_in("program");

    master.write_all(b"\x1a").unwrap();
    assert_eq!(host.line_in("suspended"), (128 + libc::SIGTSTP).to_string());
    assert_eq!(stat(&program, 0), "T");

    master.write_all(b"\nan answer\n").unwrap();
    assert!(await_exit(&mut shell).success());
    assert_eq!(host.messages()[0], "got an answer");
}

#[test]
fn only_on_a_terminal_python_is_told_not_to_buffer_unless_the_caller_has_chosen() {
    let host = Host::new();
    let script = r#"show() { $LOGDRIVE run -- sh -c 'echo "${PYTHONUNBUFFERED-unset}." >>values'; }
        show; PYTHONUNBUFFERED= show; show >/dev/null"#;
    let (mut shell, _master) = on_terminal(&host, script);

    assert!(await_exit(&mut shell).success());
    assert_eq!(host.line_in("values"), "1.\n.\nunset.");
}

#[test]
fn only_a_failure_is_an_error_and_run_ends_as_the_program_did() {
    let host = Host::new();
    let idle = "echo >ready; while :; do sleep 0.02; done";
    for (script, status, severity) in [
        (idle.to_owned(), libc::SIGTERM, "INFO"),
        (format!("trap 'exit 143' TERM; {idle}"), 143 << 8, "INFO"),
        (format!("trap 'exit 1' TERM; {idle}"), 1 << 8, "ERROR"),
        (format!("trap 'kill -KILL $$' TERM; {idle}"), libc::SIGKILL, "ERROR"),
    ] {
        let mut run = host.wrapped(&[], &script).spawn().unwrap();
        host.line_in("ready");
        fs::remove_file(host.env.file("ready")).unwrap();

        process::signal(run.id(), "TERM");
        assert_eq!(await_exit(&mut run).into_raw(), status, "{script}");
        assert_eq!(field(&host.last_record(), "severity"), severity, "{script}");
    }

    host.run(&[], "exit 143");
    assert_eq!(field(&host.last_record(), "severity"), "ERROR", "nobody has asked for it");
    assert_eq!(host.verdict(), "complete");
}
