//! Tests that need root to change the user or the owner of a file.

#![allow(unsafe_code, reason = "the standard library has no setuid")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod support;

use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::process::Command;

use logdrive::internals::client::Start;
use logdrive::internals::sys::file::create_private_directory;
use logdrive::{Client, Config, Severity};
use support::ReceiverProcess;
use support::process::{fork, status_of, wait_for};
use support::test_env::slots_below;

const RECORDS: u32 = 2_000;

fn lines(writer: &str) -> impl Iterator<Item = String> {
    (0..RECORDS).map(move |sequence| format!("{writer} {sequence}"))
}

/// A server starts as root, logs, and drops its privileges. After `kill -9`, the new user's next
/// process delivers all of its records.
#[test]
fn records_logged_before_and_after_setuid_survive_a_kill() {
    const USER: u32 = 65_534;
    let dir = tempfile::tempdir().unwrap();
    std::os::unix::fs::chown(dir.path(), Some(USER), Some(USER)).expect("this test needs root");
    let (path, address) = (dir.path(), support::reserved_address());
    let url = format!(
        "receivers://{address}/forked?ring.full=block&ring.full_deadline=1m&ring.dir={}/ring",
        path.display()
    );
    let start = || Client::start(&Config::from_url(&url).unwrap()).unwrap();
    let become_user = || {
        // SAFETY: changes this child's user, nothing else.
        assert_eq!(unsafe { libc::setuid(USER) }, 0);
    };
    let killed = fork(|| {
        let client = start();
        lines("as-root").for_each(|line| client.log(Severity::Info, line).unwrap());
        become_user();
        lines("as-user").for_each(|line| client.log(Severity::Info, line).unwrap());
        support::wait::until("all of it is in files of that user", || {
            let stats = client.stats();
            let is_in_files = !stats.spool_memory_mode && stats.spool_memory_bytes == 0;
            let arenas = slots_below(&path.join("ring"))
                .into_iter()
                .filter(|slot| slot.join("arena").exists());
            is_in_files && stats.spool_segments_rehomed > 0 && arenas.count() == 1
        });
        // SAFETY: ends this process as a crash would.
        unsafe { libc::kill(libc::getpid(), libc::SIGKILL) == 0 }
    });
    assert_eq!(status_of(killed), libc::SIGKILL);
    let store = tempfile::tempdir().unwrap();
    let _receiver = ReceiverProcess::start_at(address, store.path(), &[]);
    wait_for(fork(|| {
        become_user();
        let client = start();
        support::wait::until("what was left is delivered", || {
            let sender = client.stats().sender;
            sender.adoption_done && sender.adopted_slots == 0
        });
        client.close(support::wait::TIMEOUT).unwrap().sender.adopted_delivered
            == 2 * u64::from(RECORDS)
    }));
    let found = support::cat(&[store.path().to_str().unwrap()]);
    assert_eq!(found, lines("as-root").chain(lines("as-user")).collect::<Vec<_>>());
    support::test_env::verify(&[store.path().to_owned()]);
}

#[test]
fn a_change_of_user_is_no_spool_failure_and_leaves_no_marker() {
    const USER: u32 = 65_534;
    for has_backlog in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::chown(dir.path(), Some(USER), Some(USER)).expect("this test needs root");
        let name = format!("daemon-{}", std::process::id());
        let options = format!("name={name}&ring.dir={}/ring", dir.path().display());
        let url = format!("receivers://{}/app?{options}", support::reserved_address());
        let markers = |user: u32| {
            let files = std::fs::read_dir(format!("/var/tmp/logdrive-{user}/shadows"));
            let paths = files.into_iter().flatten().map(|file| file.unwrap().path());
            Vec::from_iter(paths.filter(|path| path.to_str().unwrap().contains(&name)))
        };
        let child = fork(|| {
            let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
            if has_backlog {
                client.info("as root");
                support::wait::until("root has a marker", || !markers(0).is_empty());
            }
            // SAFETY: changes this child's user, nothing else.
            assert_eq!(unsafe { libc::setuid(USER) }, 0);
            client.info("as the user");
            support::wait::until("the spool has moved", || {
                let stats = client.stats();
                assert!(!stats.spool_memory_mode);
                let arenas = slots_below(&dir.path().join("ring")).into_iter();
                let mut arenas = arenas.flat_map(|slot| slot.join("arena").metadata());
                stats.spool_segments_rehomed > 0 && arenas.any(|arena| arena.uid() == USER)
            });
            client.clone().close(std::time::Duration::from_secs(2)).unwrap_err();
            client.stats().spool_memory_entries == 0
        });
        let status = status_of(child);
        let of_root = Vec::from_iter(markers(0).iter().map(|it| std::fs::read(it).unwrap()));
        for marker in [markers(0), markers(USER)].concat() {
            std::fs::remove_file(marker).unwrap();
        }
        assert_eq!(status, 0);
        assert!(of_root.iter().all(Vec::is_empty), "only an empty marker shows no loss");
    }
}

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
