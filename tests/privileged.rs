//! Tests that need root to change the user or the owner of a file, or for a PID namespace.

#![allow(unsafe_code, reason = "the standard library has no setuid")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "privileged/daemons.rs"]
mod daemons;
#[path = "privileged/orphans.rs"]
mod orphans;
#[path = "privileged/places.rs"]
mod places;
#[path = "privileged/process_one.rs"]
mod process_one;
mod support;
#[path = "privileged/volumes.rs"]
mod volumes;

use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::process::Command;

use logdrive::internals::bindings::client::{ClientExt, Start};
use logdrive::internals::testing::sys::file::create_private_directory;
use logdrive::{Client, Config, Severity};
use support::ReceiverProcess;
use support::process::{fork, wait_for};

#[test]
fn a_worker_that_may_not_write_to_roots_ring_directory_keeps_its_records_in_its_own() {
    const USER: u32 = 65_534;
    let (rings, store) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let receiver = ReceiverProcess::start(store.path(), &[]);
    let name = format!("workers-{}", std::process::id());
    let options = format!("name={name}&ring.dir={}&linger=10s", rings.path().display());
    let url = format!("receivers://{}/app?{options}", receiver.address);
    wait_for(fork(|| {
        let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
        // SAFETY: changes this child's user, nothing else.
        assert_eq!(unsafe { libc::setuid(USER) }, 0);
        client.info("from the parent");
        wait_for(fork(|| client.log(Severity::Info, "from the worker").is_ok()));
        support::wait::until("the worker's record is delivered", || {
            client.flush(support::wait::TIMEOUT).unwrap();
            client.stats().sender.adopted_delivered == 1
        });
        client.close(support::wait::TIMEOUT).is_ok()
    }));
    let mut found = support::cat(&[store.path().to_str().unwrap()]);
    found.sort();
    assert_eq!(found, ["from the parent", "from the worker"]);
}

#[test]
fn a_forked_worker_writes_to_roots_file_after_setuid() {
    use std::os::unix::fs::PermissionsExt;

    const USER: u32 = 65_534;
    let (logs, rings) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    std::fs::set_permissions(logs.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
    std::os::unix::fs::chown(rings.path(), Some(USER), Some(USER)).expect("this test needs root");
    let file = logs.path().join("app.log");
    let url =
        format!("file://{}?ring.dir={}/ring&linger=10s", file.display(), rings.path().display());
    wait_for(fork(|| {
        let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
        client.info("from the parent");
        wait_for(fork(|| {
            // SAFETY: changes this child's user, nothing else.
            assert_eq!(unsafe { libc::setuid(USER) }, 0);
            client.info("from the worker");
            client.flush(support::wait::TIMEOUT).is_ok()
        }));
        true
    }));
    let text = std::fs::read_to_string(file).unwrap();
    assert!(text.contains(" INFO from the worker\n"), "{text}");
}

/// The worker is forked before the rotations, and cannot open any of root's files.
#[test]
fn a_worker_that_logs_late_after_setuid_gets_the_current_file() {
    use std::io::{Read, Write};

    const USER: u32 = 65_534;
    for when in [Start::Now, Start::Lazy] {
        let (logs, rings) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        std::os::unix::fs::chown(rings.path(), Some(USER), Some(USER))
            .expect("this test needs root");
        let file = logs.path().join("app.log");
        let options =
            format!("rotate.bytes=1KiB&rotate.keep=1&ring.dir={}/ring", rings.path().display());
        let config = Config::from_url(&format!("file://{}?{options}", file.display())).unwrap();
        wait_for(fork(|| {
            let client = Client::start_as(&config, when).unwrap();
            let (mut rotated, mut tell) = std::io::pipe().unwrap();
            let worker = fork(|| {
                // SAFETY: changes this child's user, nothing else.
                assert_eq!(unsafe { libc::setuid(USER) }, 0);
                rotated.read_exact(&mut [0]).unwrap();
                client.info("from the worker");
                client.flush(support::wait::TIMEOUT).is_ok()
            });
            for _ in 0..50 {
                client.info("x".repeat(100));
            }
            let flushed = client.flush(support::wait::TIMEOUT);
            tell.write_all(&[0]).unwrap();
            wait_for(worker);
            flushed.is_ok()
        }));
        let text = std::fs::read_to_string(file).unwrap();
        assert!(text.contains(" INFO from the worker\n"), "{text}");
    }
}

#[test]
fn files_that_root_creates_serve_the_user_that_it_becomes() {
    log_after_dropping_privileges(Start::Now);
    log_after_dropping_privileges(Start::Lazy);
}

/// Root opens the client, and becomes the user before its first record.
fn log_after_dropping_privileges(when: Start) {
    use std::os::unix::fs::PermissionsExt;

    const USER: u32 = 65_534;
    let (roots, users) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    std::fs::set_permissions(roots.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
    std::os::unix::fs::chown(users.path(), Some(USER), Some(USER)).expect("this test needs root");
    let (all, errors) = (users.path().join("logs/app.log"), roots.path().join("error.log"));
    let own = format!("file://{}?ring.dir={}/ring", all.display(), users.path().display());
    let both = format!("{own}&destination.e=file://{}&destination.e.level=error", errors.display());
    // SAFETY: changes a child's user, nothing else.
    let become_user = || assert_eq!(unsafe { libc::setuid(USER) }, 0);
    let start = |url: &str| Client::start_as(&Config::from_url(url).unwrap(), when).unwrap();
    wait_for(fork(|| {
        let client = start(&both);
        become_user();
        client.error("first run");
        client.flush(support::wait::TIMEOUT).is_ok()
    }));
    wait_for(fork(|| {
        become_user();
        let client = start(&own);
        client.info("second run");
        client.flush(support::wait::TIMEOUT).is_ok()
    }));
    let read = |path| std::fs::read_to_string(path).unwrap();
    assert!(read(&errors).contains(" ERROR first run\n"));
    assert!(read(&all).contains(" INFO second run\n"));
}

#[test]
fn parent_directories_created_by_root_inherit_the_owner() {
    let root = tempfile::tempdir().unwrap();
    std::os::unix::fs::chown(root.path(), Some(12345), Some(12345)).expect("this test needs root");
    create_private_directory(&root.path().join("spool/web/slot")).unwrap();
    let owner = |path| std::fs::metadata(root.path().join(path)).unwrap().uid();
    assert_eq!(["spool", "spool/web", "spool/web/slot"].map(owner), [12345, 12345, 0]);
}

#[test]
fn a_root_sidecar_tails_with_a_spool_directory_of_another_user() {
    let mut host = support::sidecar::Host::new();
    let spool = host.env.spool_dir();
    std::fs::create_dir_all(&spool).unwrap();
    std::os::unix::fs::chown(&spool, Some(12345), Some(12345)).expect("this test needs root");
    std::fs::write(host.log("a.log"), "line\n").unwrap();
    host.start(&["--tail", &host.pattern(), "--start", "beginning"]);
    assert_eq!(host.texts(1), ["line"]);
}

/// Root could create the log's path in its new root directory, where nobody would look for it.
#[test]
fn the_lines_of_a_daemon_in_a_chroot_reach_the_file_that_it_has_opened() {
    let dir = tempfile::tempdir().unwrap();
    let program = support::c_program::compile("tests/faults/c/daemon.c", dir.path());
    for user in ["0", "65534"] {
        let jail = tempfile::tempdir().unwrap();
        let log = dir.path().join(format!("{user}.log"));
        let rings = dir.path().join("rings");
        let options = format!("layout={{message}}&linger=10s&ring.dir={}", rings.display());
        let url = format!("file://{}?{options}", log.display());
        // The output ends when the daemon does.
        let output = Command::new(&program).arg(jail.path()).args([&url, user]).output().unwrap();
        assert_eq!(std::fs::read_to_string(&log).unwrap(), "starting\nserving\n", "{output:?}");
    }
}

#[test]
fn drain_fails_if_it_may_not_list_the_spools() {
    let dir = tempfile::tempdir().unwrap();
    let (spool, binary) = (dir.path().join("spool"), dir.path().join("logdrive"));
    // A copy by this process could be open in a child that another test forks.
    let copied = Command::new("cp").arg(env!("CARGO_BIN_EXE_logdrive")).arg(&binary).status();
    assert!(copied.unwrap().success());
    let slot = spool.join("private/@slots").join("ab".repeat(16));
    std::fs::create_dir_all(&slot).unwrap();

    for closed in slot.ancestors().take(3) {
        for path in slot.ancestors().take(5) {
            let mode = if path == closed { 0o700 } else { 0o755 };
            std::fs::set_permissions(path, PermissionsExt::from_mode(mode)).unwrap();
        }
        for (flag, code) in [("--name=private", 1), ("--discard", 1), ("--name=other", 0)] {
            let mut drain = Command::new(&binary);
            drain.env("LOGDRIVE_RING_DIR", dir.path().join("rings"));
            let output = drain.args(["drain", flag]).arg(&spool).uid(65_534).output().unwrap();

            let said = String::from_utf8(output.stderr).unwrap();
            assert_eq!(output.status.code(), Some(code), "{closed:?} {flag}: {said}");
            assert_eq!(said.contains("nothing to drain"), code == 0, "{said}");
        }
    }
}

fn run_without_fallocate(command: &mut Command) {
    // SAFETY: the function makes one system call, and allocates nothing.
    unsafe { command.pre_exec(forbid_fallocate) };
}

/// Makes `fallocate` fail with `EPERM` in this process and its descendants, as a sandbox does.
fn forbid_fallocate() -> std::io::Result<()> {
    let step = |code: u32, jf, k| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut filter = [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 1, libc::SYS_fallocate as u32),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_ERRNO | libc::EPERM as u32),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };

    // SAFETY: the program outlives the call, which copies it.
    let result =
        unsafe { libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program) };
    if result == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}
