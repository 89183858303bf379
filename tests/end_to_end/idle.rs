//! Files without records give their threads back, and still get their next records.

use std::process::Command;

use logdrive::{Client, Severity};

use crate::support::test_env::TestEnv;
use crate::support::wait;

const FILES: usize = 5;
const CHILD: &str = "IDLE_CHILD";

fn our_threads() -> Vec<String> {
    let tasks = std::fs::read_dir("/proc/self/task").unwrap().flatten();
    let names = tasks.filter_map(|task| std::fs::read_to_string(task.path().join("comm")).ok());
    names.filter(|name| name.starts_with("logdrive-")).collect()
}

fn await_rest() {
    wait::until("only the shared thread is left", || our_threads() == ["logdrive-idle\n"]);
}

/// The process must have no other clients, so the test runs itself again.
#[test]
fn idle_files_share_one_thread_until_their_next_record() {
    if std::env::var_os(CHILD).is_none() {
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", "idle::idle_files_share_one_thread_until_their_next_record"]);
        let output = child.env(CHILD, "1").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        return assert!(text.contains("1 passed"), "{text}");
    }
    let env = TestEnv::new();
    let path = |number: usize| env.file(&format!("{number}.log"));
    let read = |number| std::fs::read_to_string(path(number)).unwrap();
    let open = |number| {
        let options = format!("layout={{message}}&ring.dir={}", env.ring_dir().display());
        Client::open(&format!("file://{}?{options}", path(number).display())).unwrap()
    };
    let clients = Vec::from_iter((0..FILES).map(open));
    for client in &clients {
        client.log(Severity::Info, "first").unwrap();
    }
    await_rest();
    clients[0].log(Severity::Info, "polled").unwrap();
    wait::until("the record is written", || read(0) == "first\npolled\n");
    clients[1].log(Severity::Fatal, "awaited").unwrap();
    assert_eq!(read(1), "first\nawaited\n");
    clients[2].flush(wait::TIMEOUT).unwrap();
    await_rest();
    for (number, client) in clients.into_iter().enumerate() {
        client.log(Severity::Info, "last").unwrap();
        client.close(wait::TIMEOUT).unwrap();
        assert!(read(number).ends_with("\nlast\n"), "{}", read(number));
    }
    wait::until("no thread is left", || our_threads().is_empty());
    env.assert_no_slots(&env.ring_dir());
}
