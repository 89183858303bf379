//! A container that a signal ends while its threads log.

#![allow(unsafe_code, reason = "the standard library has no signal handlers")]

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use logdrive::{Client, Severity};

use crate::support::endpoint::Endpoint;
use crate::support::test_env::{TestEnv, cat_lines, run, slots_below};
use crate::support::{ReceiverProcess, process, reserved_address, wait};

const HANDLER: &str = "TERMINATION_HANDLER";
const LEDGER: &str = "ledger";

/// Not a test: a service that notes each accepted record in a file.
#[test]
fn child_process() {
    let Ok(name) = std::env::var(HANDLER) else { return };
    if name != "none" {
        let handler: extern "C" fn(libc::c_int) = if name == "raise" { raise } else { leave };
        // SAFETY: both handlers are async-signal-safe.
        unsafe { libc::signal(libc::SIGTERM, handler as usize) };
    }

    let client = &Client::from_env().unwrap();
    let mut ledger = &File::options().append(true).create(true).open(LEDGER).unwrap();
    std::thread::scope(|scope| {
        for thread in 0..3 {
            scope.spawn(move || {
                for number in 0..100_000 {
                    let line = format!("{thread} {number}");
                    client.log(Severity::Info, &line).unwrap();
                    ledger.write_all(format!("{line}\n").as_bytes()).unwrap();
                    std::thread::sleep(Duration::from_micros(300));
                }
            });
        }
    });
}

extern "C" fn raise(signal: libc::c_int) {
    // SAFETY: restores the default action, and sends the signal to this thread.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}

extern "C" fn leave(_: libc::c_int) {
    signal_hook::low_level::exit(0);
}

fn url(env: &TestEnv, address: SocketAddr) -> String {
    let spool = env.spool_dir();
    env.url(&[address], &format!("name=shop&flush_on_signal=true&spool.dir={}", spool.display()))
}

/// Terminates the service and removes its rings. Returns the signal that has killed it.
fn replace_container(env: &TestEnv, address: SocketAddr, handler: &str) -> Option<i32> {
    let signal = terminate(env, &url(env, address), handler, "TERM");
    fs::remove_dir_all(env.ring_dir()).unwrap();
    signal
}

fn terminate(env: &TestEnv, url: &str, handler: &str, signal: &str) -> Option<i32> {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "termination::child_process"]).current_dir(env.disk());
    command.env(HANDLER, handler).env("LOGDRIVE_URL", url).stdout(Stdio::null());
    let mut child = command.spawn().unwrap();
    wait::until("it logs", || fs::metadata(env.file(LEDGER)).is_ok_and(|it| it.len() > 1_000));

    process::signal(child.id(), signal);
    child.wait().unwrap().signal()
}

fn accepted_lines(env: &TestEnv) -> Vec<String> {
    let ledger = fs::read_to_string(env.file(LEDGER)).unwrap();
    // The signal may have cut the last write short.
    ledger.rsplit_once('\n').unwrap().0.lines().map(str::to_owned).collect()
}

fn assert_complete(env: &TestEnv) {
    let dirs = [env.receiver_dir(0)];
    let (code, text) = run("verify", &dirs, &["--strict"]);
    assert_eq!(code, Some(0), "{}", String::from_utf8_lossy(&text));

    let stored: HashSet<_> = cat_lines(&dirs).into_iter().collect();
    for line in accepted_lines(env) {
        assert!(stored.contains(line.as_bytes()), "{line} is lost");
    }
}

#[test]
fn a_run_that_the_signal_kills_tells_its_end() {
    for handler in ["none", "raise"] {
        let env = TestEnv::new();
        let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
        assert_eq!(replace_container(&env, receiver.address, handler), Some(libc::SIGTERM));
        assert_complete(&env);
    }
}

#[test]
fn without_a_handler_that_needs_no_option() {
    for (options, name, number) in [
        ("name=shop", "TERM", libc::SIGTERM),
        ("name=shop", "HUP", libc::SIGHUP),
        ("name=shop&preset=production", "HUP", libc::SIGHUP),
    ] {
        let env = TestEnv::new();
        let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
        let url = env.url(&[receiver.address], options);
        assert_eq!(terminate(&env, &url, "none", name), Some(number));
        assert_complete(&env);
    }
}

#[test]
fn after_an_outage_its_successor_does() {
    let env = TestEnv::new();
    let address = reserved_address();
    assert_eq!(replace_container(&env, address, "none"), Some(libc::SIGTERM));

    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    env.drain(&url(&env, address));
    assert_complete(&env);
}

#[test]
fn a_flush_after_which_threads_could_log_is_no_end() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    assert_eq!(replace_container(&env, receiver.address, "leave"), None);

    env.drain(&url(&env, receiver.address));
    assert_eq!(run("verify", &[env.receiver_dir(0)], &[]).0, Some(3));
}

#[test]
fn an_http_server_gets_the_last_records_and_a_flight_recorder_stays_for_recovery() {
    for (option, slots) in [("", 0), ("&level=info&recorder=debug", 1)] {
        let env = TestEnv::new();
        let server = Endpoint::start(|_| (200, String::new()));
        let rings = env.ring_dir();
        let options = format!("linger=10s&codec=none{option}");
        let url = format!("http://{}/app?ring.dir={}&{options}", server.address, rings.display());
        assert_eq!(terminate(&env, &url, "none", "TERM"), Some(libc::SIGTERM));

        // Beside a flight recorder, the threads log on during the wait.
        let accepted = accepted_lines(&env);
        let awaited = if slots == 0 { &accepted[..] } else { &accepted[..100] };
        let stored = server.requests().concat();
        for line in awaited {
            assert!(stored.contains(&format!("\"{line}\"")), "{line} is lost");
        }
        assert_eq!(slots_below(&rings).len(), slots, "{option}");
    }
}
