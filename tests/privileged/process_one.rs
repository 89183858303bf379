//! `logdrive run` as the first process of a PID namespace.

use std::process::{Command, Output};

/// What Compose files often leave to a database's image. It lacks `CAP_KILL`.
const FEW_CAPABILITIES: [&str; 2] = ["setpriv", "--bounding-set=-all,+chown,+setgid,+setuid"];
const AS_NOBODY: &str = "setpriv --reuid=65534 --regid=65534 --clear-groups";

fn run(script: &str) -> Output {
    run_behind(&[], script)
}

/// Runs a bash `script` without a terminal, as in a container. `prefix` starts the command. The
/// records go to standard error.
fn run_behind(prefix: &[&str], script: &str) -> Output {
    let rings = tempfile::tempdir().unwrap();
    let url = format!("stderr://?ring.dir={}", rings.path().display());

    let mut command = Command::new("setsid");
    command.args(["--wait", "unshare", "--pid", "--fork", "--mount-proc"]);
    command.args(["env", "--default-signal"]).args(prefix);
    command.args([env!("CARGO_BIN_EXE_logdrive"), "run", "--to", &url, "--", "bash", "-c", script]);
    command.output().unwrap()
}

fn records(output: &Output) -> &str {
    str::from_utf8(&output.stderr).unwrap()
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

/// Returns a script that has `run` get SIGTERM once the program has become another user. That
/// prints `saved` at the signal, and otherwise ends by itself after `seconds`.
fn stopped_as_nobody(seconds: u32) -> String {
    format!(
        r#"fifo=$(mktemp -u); mkfifo $fifo; {{ read -r _ && kill -TERM 1; }} <$fifo &
        exec 3>$fifo; rm $fifo
        exec {AS_NOBODY} bash -c 'trap "echo saved; exit" TERM; echo >&3; sleep {seconds} & wait'"#
    )
}

#[test]
fn a_signal_reaches_a_program_of_another_user_without_the_capability_for_that() {
    let output = run_behind(&FEW_CAPABILITIES, &stopped_as_nobody(60));
    assert_eq!(output.stdout, b"saved\n", "{output:?}");
    assert!(!records(&output).contains("cannot forward"), "{output:?}");
}

#[test]
fn a_signal_that_cannot_be_forwarded_causes_a_warning() {
    // Without `/proc`, the program's user is unknown.
    let hiding = ["sh", "-c", r#"mount -t tmpfs none /proc; exec "$@""#, "sh"];
    let output = run_behind(&[&hiding[..], &FEW_CAPABILITIES].concat(), &stopped_as_nobody(5));
    assert!(records(&output).contains("logdrive: cannot forward SIGTERM"), "{output:?}");
    assert!(records(&output).contains("CAP_KILL"), "{output:?}");
}

/// Returns a script that starts a server behind `prefix`, and then does `afterwards`, as the shell
/// of a Dockerfile's `CMD` might. The server does `on_term` at SIGTERM.
fn shell_with_server(prefix: &str, on_term: &str, afterwards: &str) -> String {
    let server = format!(r#"trap "{on_term}" TERM; echo >&3; while :; do sleep 0.02 & wait; done"#);
    format!("exec 4>&1; read -r _ < <({prefix} bash -c '{server}' 3>&1 >&4); {afterwards}")
}

#[test]
fn after_a_stop_the_remaining_processes_get_time_to_end() {
    let stop = "kill -TERM 1; sleep 60 & wait";
    for (capabilities, user) in [(&[][..], ""), (&FEW_CAPABILITIES, AS_NOBODY)] {
        // Longer than the wait for a child's last lines.
        let script = shell_with_server(user, "sleep 0.3; echo saved; exit", stop);
        let output = run_behind(capabilities, &script);

        assert_eq!((output.status.code(), &*output.stdout), (Some(143), &b"saved\n"[..]));
        assert!(records(&output).contains("saved"), "{output:?}");
        assert!(!records(&output).contains("killed"), "{output:?}");
    }
}

#[test]
fn a_process_that_outlasts_that_time_is_killed_and_the_last_record_says_so() {
    let output = run(&shell_with_server("", "echo no", "kill -TERM 1; sleep 60 & wait"));
    assert_eq!((output.status.code(), &*output.stdout), (Some(143), &b"no\n"[..]));
    assert!(records(&output).contains("its remaining processes were killed"), "{output:?}");
}

#[test]
fn without_a_stop_the_remaining_processes_are_only_killed() {
    let reload_and_fail = "trap 'exit 3' HUP; kill -HUP 1; sleep 60 & wait";
    let output = run(&shell_with_server("", "echo asked", reload_and_fail));
    assert_eq!((output.status.code(), &*output.stdout), (Some(3), &b""[..]));
    assert!(records(&output).contains("its remaining processes were killed"), "{output:?}");
}

#[test]
fn what_a_job_writes_to_the_streams_of_process_one_is_sent_once() {
    let output =
        run("sh -c 'echo by-job >/proc/1/fd/1; echo job-failed >/proc/1/fd/2' &>/dev/null");
    assert_eq!(output.stdout, b"by-job\n", "{output:?}");

    // The command's own lines on standard error must not become records.
    let lines = Vec::from_iter(records(&output).lines());
    let count = |parts: [&str; 2]| {
        lines.iter().filter(|line| parts.iter().all(|part| line.contains(part))).count()
    };
    assert_eq!([count(["by-job", "stdout"]), count(["job-failed", "stderr"])], [1, 1], "{lines:?}");
    assert!(lines.len() == 4 && lines.contains(&"job-failed"), "{lines:?}");
    assert!(!records(&output).contains("remaining processes"), "{lines:?}");
}
