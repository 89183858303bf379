//! Traces a program, and checks the library's system calls and the example seccomp profile.
#![allow(clippy::unwrap_used, reason = "helpers of tests are tests")]

mod support;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use support::Receiver;

/// What the program calls itself.
const OF_THE_PROGRAM: [&str; 3] = ["clone", "exit_group", "wait4"];
/// What strace prints for a thread that the exit killed before its call could be read.
const UNREAD: &str = "???";

/// Runs the program, and returns the calls of each thread. The loader's are left out.
fn trace(program: &Path, arguments: &[&str]) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    let mut strace = Command::new("strace");
    strace.args(["-ffqq", "--signal=none", "-o"]).arg(dir.path().join("thread"));
    support::succeed(strace.arg(program).args(arguments));
    let mut threads = Vec::new();
    for file in fs::read_dir(dir.path()).unwrap() {
        let calls = fs::read_to_string(file.unwrap().path()).unwrap();
        let start = calls.find("write(-1, \"mark: open\"").unwrap_or(0);
        threads.push(calls[start..].to_owned());
    }
    threads
}

#[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
#[test]
fn the_example_profile_lists_every_system_call_that_a_seccomp_filter_must_allow() {
    let path = support::root().join("examples/integrations/seccomp/logdrive.json");
    let profile: serde_json::Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
    let groups = profile["syscalls"].as_array().unwrap().iter();
    // No traced client has a token command.
    let needed = groups.filter(|it| !it["comment"].as_str().unwrap().contains("token_command"));
    let names = needed.flat_map(|group| group["names"].as_array().unwrap());
    let mut allowed = BTreeSet::from_iter(names.map(|name| name.as_str().unwrap()));
    allowed.extend(OF_THE_PROGRAM);
    allowed.insert(UNREAD);

    let (up, mut down) = (Receiver::start(), Receiver::start());
    down.kill();
    let program = support::compile("c/traced.c", &[], up.path());
    let memory = tempfile::tempdir_in("/dev/shm").unwrap();
    let (dir, port) = (up.path().display(), up.address().rsplit(':').next().unwrap());
    let (up, down) = (up.address(), down.address());
    let rotation = "rotate.bytes=4KiB&rotate.keep=2&rotate.compress=true";
    let outputs = [
        "stdout://?recorder=debug&level=info&flush_on_signal=true".to_owned(),
        format!("file://{dir}/logs/app.log?{rotation}&time_zone=local"),
        format!("file://{dir}/logs/b.log?rotate.bytes=4KiB&rotate.pattern=old/b-%25Y.log"),
        format!("receivers://localhost:{port}/app?spool.dir={dir}/spool&spool.sync=batch"),
        format!("kafka://{up}/app?control=eager&destination.copy=file://{dir}/logs/copy.log"),
        // The second run recovers the first.
        format!("otlp://{down}/app?linger=1ms"),
        format!("otlp://{down}/app?linger=1ms"),
        format!("syslog://{down}/app?spool.dir={dir}/spool"),
    ];
    let name = format!("traced-{}", std::process::id());
    for output in outputs {
        let url = format!("{output}&name={name}&ring.dir={}", memory.path().display());
        let threads = trace(&program, &[&url]);
        let calls = threads.iter().flat_map(|thread| thread.lines());
        let used = BTreeSet::from_iter(calls.filter_map(|call| Some(call.split_once('(')?.0)));
        assert!(used.contains("mmap"), "{output}: {used:?}");
        assert_eq!(Vec::from_iter(used.difference(&allowed)), [&""; 0], "{output}");
    }
    discard(&name, memory.path());
}

#[test]
fn a_first_record_does_not_wait_for_the_disk_that_has_the_shadows() {
    let mut down = Receiver::start();
    down.kill();
    let program = support::compile("c/traced.c", &[], down.path());
    let memory = tempfile::tempdir_in("/dev/shm").unwrap();
    let name = format!("first-record-{}", std::process::id());
    let options = format!("name={name}&ring.dir={}", memory.path().display());
    let threads = trace(&program, &[&format!("receivers://{}/app?{options}", down.address())]);
    discard(&name, memory.path());
    let calls = threads.iter().filter_map(|thread| thread.split_once("mark: call"));
    let calls = Vec::from_iter(calls.map(|(_, rest)| rest.split_once("mark: return").unwrap().0));
    assert_eq!(calls.len(), 2, "the parent's and the child's");
    for call in calls {
        assert!(!call.contains("/var/tmp/logdrive-"), "{call}");
    }
    let writes_shadow = |call: &str| call.contains("/shadows/") && call.contains("O_CREAT");
    assert!(threads.iter().flat_map(|thread| thread.lines()).any(writes_shadow));
}

#[test]
fn a_start_with_one_orphan_lists_the_slots_at_most_four_times() {
    let dir = tempfile::tempdir().unwrap();
    let program = support::compile("c/restart.c", &[], dir.path());
    let memory = tempfile::tempdir_in("/dev/shm").unwrap();
    let log = dir.path().join("app.log");
    // Periodic scans would add to the count if the machine is slow.
    let options = format!("name=shop&adoption.interval=1h&ring.dir={}", memory.path().display());
    let url = format!("file://{}?{options}", log.display());
    support::succeed(Command::new(&program).arg(&url));
    let slots = fs::read_dir(memory.path().join("shop/@slots")).unwrap();
    let orphan = slots.map(|entry| entry.unwrap().path()).find(|path| path.is_dir()).unwrap();

    let threads = trace(&program, &[&url, orphan.to_str().unwrap()]);
    assert_eq!(fs::read_to_string(log).unwrap().matches("order 4711").count(), 2);
    let is_listing = |call: &&str| call.contains("/@slots\", ") && call.contains("O_DIRECTORY");
    let listings = threads.iter().flat_map(|thread| thread.lines()).filter(is_listing).count();
    assert!((1..=4).contains(&listings), "{listings} listings");
}

/// Removes the backlog of `name`, and with it the shadows.
fn discard(name: &str, rings: &Path) {
    let mut drain = Command::new(support::tool());
    drain.args(["drain", "--name", name, "--discard", "--deadline", "1ms"]);
    support::run(drain.env("LOGDRIVE_RING_DIR", rings));
}
