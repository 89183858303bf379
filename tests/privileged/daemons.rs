//! Programs that start as root, and then drop their privileges or have workers that do.

use std::fs::{self, File, Permissions};
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use logdrive::internals::bindings::client::AdapterApi;
use logdrive::{Client, Severity};

use crate::support::process::{fork, signal, status_of, wait_for};
use crate::support::test_env::{slots_below, verify};
use crate::support::wait::{TIMEOUT, until};
use crate::support::{self, ReceiverProcess, c_program};

const USER: u32 = 65_534;
const RECORDS: u32 = 1_000;

/// A host with directories that belong to the daemon's user, and a receiver that starts on demand.
struct Host {
    dir: tempfile::TempDir,
    address: SocketAddr,
    name: String,
}

impl Host {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).unwrap();

        let address = support::reserved_address();
        let name = format!("daemon-{}-{}", std::process::id(), address.port());
        let host = Self { dir, address, name };
        for path in ["rings", "spool"].map(|name| host.path(name)) {
            fs::create_dir(&path).unwrap();
            std::os::unix::fs::chown(path, Some(USER), Some(USER)).expect("this test needs root");
        }
        host
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn options(&self) -> String {
        format!("name={}&ring.dir={}&ring.full=block", self.name, self.path("rings").display())
    }

    fn url(&self) -> String {
        format!("receivers://{}/app?{}", self.address, self.options())
    }

    fn url_with_spool_dir(&self) -> String {
        format!("{}&spool.dir={}", self.url(), self.path("spool").display())
    }

    /// The file is in a directory of root.
    fn file_url(&self) -> String {
        format!("file://{}?{}&layout={{message}}", self.path("app.log").display(), self.options())
    }

    fn start_receiver(&self) -> ReceiverProcess {
        ReceiverProcess::start_at(self.address, &self.path("store"), &[])
    }

    fn received(&self) -> Vec<String> {
        support::cat(&[self.path("store").to_str().unwrap()])
    }

    fn lines(&self, name: &str) -> Vec<String> {
        let text = fs::read_to_string(self.path(name)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// Returns the sizes of the daemon's backlog markers of `user`.
    fn marker_sizes(&self, user: u32) -> Vec<u64> {
        let name = format!("{}@", self.name);
        let files = fs::read_dir(format!("/var/tmp/logdrive-{user}/shadows"));
        let files = files.into_iter().flatten().flatten();
        let ours = files.filter(|file| file.file_name().to_str().unwrap().starts_with(&name));
        ours.flat_map(|file| file.metadata()).map(|metadata| metadata.len()).collect()
    }
}

fn become_user() {
    // SAFETY: changes the user of a forked child, and nothing else.
    assert_eq!(unsafe { libc::setuid(USER) }, 0);
}

fn crash() -> bool {
    // SAFETY: ends a forked child.
    unsafe { libc::kill(libc::getpid(), libc::SIGKILL) == 0 }
}

fn numbered(writer: &str) -> impl Iterator<Item = String> {
    (0..RECORDS).map(move |sequence| format!("{writer} {sequence}"))
}

fn log_numbered(client: &Client, writer: &str) {
    for line in numbered(writer) {
        client.log(Severity::Info, line).unwrap();
    }
}

/// Drops the privileges, and waits until the client has noticed that by itself.
fn await_next_run(client: &Client) {
    let of_root = client.stats().instance;
    become_user();
    until("another run has begun", || client.stats().instance != of_root);
}

/// The restart comes during the outage too, and is root only for a moment.
#[test]
fn records_from_before_and_after_setuid_survive_a_kill_and_an_outage() {
    for url_of in [Host::url, Host::url_with_spool_dir] {
        let host = Host::new();
        let url = url_of(&host);
        let killed = fork(|| {
            let client = Client::open(&url).unwrap();
            log_numbered(&client, "as root");
            await_next_run(&client);
            log_numbered(&client, "as the user");
            crash()
        });
        assert_eq!(status_of(killed), libc::SIGKILL);

        let is_ready = host.path("spool/ready");
        let restarted = fork(|| {
            let client = Client::open(&url).unwrap();
            await_next_run(&client);
            File::create(&is_ready).unwrap();
            until("both runs are delivered", || client.stats().sender.adopted_delivered > 0);
            client.close(TIMEOUT).unwrap().lost_total() == 0
        });
        until("the restart has dropped its privileges", || is_ready.exists());
        let _receiver = host.start_receiver();
        wait_for(restarted);

        let expected = Vec::from_iter(numbered("as root").chain(numbered("as the user")));
        assert_eq!(host.received(), expected);
        verify(&[host.path("store")]);
    }
}

/// Root creates the missing directory, and so owns it.
#[test]
fn records_outlast_the_process_if_the_new_user_may_not_write_to_the_spool_dir() {
    let host = Host::new();
    let url = format!("{}&spool.dir={}", host.url(), host.path("missing").display());
    let open = || {
        let client = Client::open(&url).unwrap();
        become_user();
        let error = client.reopen().unwrap_err().to_string();
        assert!(error.contains("spool.dir=") && error.contains("user 65534"), "{error}");
        client
    };
    wait_for(fork(|| {
        let client = open();
        log_numbered(&client, "in an outage");
        client.close(Duration::from_millis(500)).is_err()
    }));

    let _receiver = host.start_receiver();
    wait_for(fork(|| open().close(TIMEOUT).unwrap().lost_total() == 0));
    assert_eq!(host.received(), Vec::from_iter(numbered("in an outage")));
    verify(&[host.path("store")]);
}

#[test]
fn a_reopen_fails_in_a_jail_without_a_directory_for_the_rings() {
    let host = Host::new();
    let jail = host.path("jail");
    fs::create_dir(&jail).unwrap();
    wait_for(fork(|| {
        let client = Client::open(&host.url()).unwrap();
        std::os::unix::fs::chroot(&jail).unwrap();
        become_user();
        let error = client.reopen().unwrap_err().to_string();
        assert!(error.contains("ring.dir=") && error.contains("user 65534"), "{error}");
        client.log(Severity::Info, "still accepted").is_ok()
    }));
}

#[test]
fn clean_restarts_report_no_loss_even_after_a_reboot() {
    let host = Host::new();
    let _receiver = host.start_receiver();
    for _ in 0..3 {
        wait_for(fork(|| {
            let builder = Client::builder().url(&host.url_with_spool_dir());
            let fail = |warning: &logdrive::Warning| {
                eprintln!("unexpected warning: {warning}");
                // SAFETY: ends a forked child, with a status that fails the test.
                unsafe { libc::_exit(3) }
            };
            let client = builder.on_warning(fail).open().unwrap();
            client.info("starting");
            await_next_run(&client);
            client.info("serving");
            client.close(TIMEOUT).unwrap().lost_total() == 0
        }));

        assert_eq!(slots_below(&host.path("spool")).len(), 1, "only root's latest slot stays");
        for name in fs::read_dir(host.path("rings")).unwrap() {
            fs::remove_dir_all(name.unwrap().path()).unwrap();
        }
    }

    assert_eq!(host.received(), ["starting", "serving"].repeat(3));
    verify(&[host.path("store")]);
}

#[test]
fn a_flush_and_a_close_cover_the_records_of_root() {
    let host = Host::new();
    wait_for(fork(|| {
        let client = Client::open(&format!("{}&warnings=false", host.url())).unwrap();
        client.info("as root");
        await_next_run(&client);

        assert!(client.flush(Duration::from_millis(50)).is_err());
        client.close(Duration::from_millis(50)).is_err()
    }));
}

#[test]
fn roots_run_ends_by_itself_after_an_outage_and_leaves_no_marker() {
    let host = Host::new();
    let is_ready = host.path("spool/ready");
    let may_crash = host.path("spool/crash");
    let daemon = fork(|| {
        let client = Client::open(&format!("{}&warnings=false", host.url())).unwrap();
        client.info("as root");
        until("root has a marker", || !host.marker_sizes(0).is_empty());
        let threads = || fs::read_dir("/proc/self/task").unwrap().count();
        let threads_of_one_run = threads();

        await_next_run(&client);
        File::create(&is_ready).unwrap();
        until("root's threads have ended", || threads() <= threads_of_one_run);
        assert_eq!(client.stats().spool_memory_entries, 0);
        until("the marker is checked", || may_crash.exists());
        crash()
    });
    until("the daemon has dropped its privileges", || is_ready.exists());
    let _receiver = host.start_receiver();

    // Only an empty marker shows no loss, and only root may read it.
    until("root's marker is empty", || host.marker_sizes(0).iter().all(|size| *size == 0));
    File::create(&may_crash).unwrap();
    assert_eq!(status_of(daemon), libc::SIGKILL);
    assert_eq!(host.received(), ["as root"]);
}

#[test]
fn the_first_record_after_setuid_is_in_the_users_run() {
    let host = Host::new();
    wait_for(fork(|| {
        let client = Client::open(&format!("{}&warnings=false", host.url())).unwrap();
        become_user();
        client.info("as the user");

        let slots = slots_below(&host.path("rings"));
        let own = slots.iter().find(|slot| slot.ends_with(client.stats().instance)).unwrap();
        own.join("arena").metadata().unwrap().uid() == USER
    }));
}

#[test]
fn a_run_continues_if_the_new_user_may_start_no_thread() {
    let host = Host::new();
    let _receiver = host.start_receiver();
    wait_for(fork(|| {
        let client = Client::open(&host.url()).unwrap();
        client.info("starting");
        client.flush(TIMEOUT).unwrap();
        become_user();
        let none = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
        // SAFETY: the structure is only read.
        assert_eq!(unsafe { libc::setrlimit(libc::RLIMIT_NPROC, &raw const none) }, 0);

        client.reopen().unwrap();
        client.log(Severity::Info, "serving").unwrap();
        client.close(TIMEOUT).is_ok()
    }));
    assert_eq!(host.received(), ["starting", "serving"]);
}

#[test]
fn a_file_gets_each_line_once_and_in_order_while_the_run_changes() {
    let host = Host::new();
    wait_for(fork(|| {
        let client = Client::open(&host.file_url()).unwrap();
        let has_changed = AtomicBool::new(false);
        client.info("last 0");
        std::thread::scope(|scope| {
            for writer in ["one", "two"] {
                let (client, has_changed) = (&client, &has_changed);
                scope.spawn(move || {
                    let mut sequence = 0;
                    while !has_changed.load(Ordering::Relaxed) {
                        client.log(Severity::Info, format!("{writer} {sequence}")).unwrap();
                        sequence += 1;
                    }
                    client.log(Severity::Info, format!("{writer} {sequence}")).unwrap();
                });
            }

            until("the writers are busy", || client.stats().accepted > 1_000);
            become_user();
            client.reopen().unwrap();
            has_changed.store(true, Ordering::Relaxed);
        });
        client.close(TIMEOUT).unwrap().lost_total() == 0
    }));

    let lines = host.lines("app.log");
    for writer in ["one ", "two "] {
        let numbers = lines.iter().filter_map(|line| line.strip_prefix(writer));
        let mut count = 0;
        for number in numbers {
            assert_eq!(number.parse(), Ok(count), "{writer}");
            count += 1;
        }
        assert!(count > 0, "{writer}");
    }
}

#[test]
fn a_message_that_is_written_in_place_survives_the_change_of_run() {
    let host = Host::new();
    wait_for(fork(|| {
        let client = Client::open(&host.file_url()).unwrap();
        let api = AdapterApi::of(&client);
        let room = api.claim(Severity::Info, &[], 5).unwrap();
        become_user();
        client.reopen().unwrap();

        // SAFETY: the claim has room for these bytes.
        unsafe { room.copy_from_nonoverlapping(b"whole".as_ptr(), 5) };
        api.finish_claim(room, Some(5)).unwrap();
        client.close(TIMEOUT).unwrap().refused_total() == 0
    }));
    assert_eq!(host.lines("app.log"), ["whole"]);
}

/// The program of the C guide.
struct Example(Child);

impl Example {
    fn start(url: &str, dir: &Path) -> Self {
        let program = c_program::compile("examples/c/daemon.c", dir);
        let mut command = Command::new("prlimit");
        command.arg("--core=0").arg(program).args([url, &USER.to_string()]);
        command.stdin(Stdio::piped()).stderr(File::create(dir.join("warnings")).unwrap());
        Self(command.spawn().unwrap())
    }

    fn request(&mut self, path: &str) {
        writeln!(self.0.stdin.as_ref().unwrap(), "{path}").unwrap();
    }

    fn stop(mut self) {
        drop(self.0.stdin.take());
        assert!(self.0.wait().unwrap().success());
    }
}

#[test]
fn the_examples_records_arrive_after_a_reload_a_crash_and_an_outage() {
    let host = Host::new();
    let copy = format!("destination.copy=file://{}", host.path("app.log").display());
    let url = format!("{}&{copy}", host.url_with_spool_dir());
    let mut example = Example::start(&url, host.dir.path());
    let await_line = |text: &str| {
        until(text, || host.lines("app.log").iter().any(|line| line.contains(text)));
    };

    example.request("/before");
    await_line("/before");
    signal(example.0.id(), "HUP");
    await_line("reloaded");
    example.request("crash");
    await_line("assertion failed");

    let _receiver = host.start_receiver();
    until("all has arrived, although the new worker is idle", || host.received().len() == 5);
    example.stop();

    let mut received = host.received();
    received.sort();
    let death = "a worker died of signal 6";
    assert_eq!(
        received,
        ["\"GET /before\" 200", death, "assertion failed", "reloaded", "starting"]
    );
    verify(&[host.path("store")]);
    let warnings = host.lines("warnings");
    assert!(warnings.iter().all(|warning| !warning.contains("lost")), "{warnings:?}");
}

#[test]
fn the_examples_worker_follows_a_file_that_only_its_master_may_open() {
    let host = Host::new();
    let file = host.path("app.log");
    let url = format!("file://{}?{}&direct_writes=true", file.display(), host.options());
    let mut example = Example::start(&url, host.dir.path());

    example.request("/before\x1b");
    until("the first file has its lines", || host.lines("app.log").len() == 2);
    fs::set_permissions(&file, Permissions::from_mode(0o640)).unwrap();
    fs::rename(&file, host.path("app.log.1")).unwrap();
    signal(example.0.id(), "USR1");
    until("the master has reopened", || host.lines("app.log").len() == 1);
    example.request("/after");
    example.stop();

    assert!(host.lines("app.log.1").contains(&"\"GET /before\x1b\" 200".to_owned()));
    assert_eq!(host.lines("app.log")[1..], ["\"GET /after\" 200"]);
    assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o640);
    assert_eq!(host.lines("warnings"), [""; 0]);
}

#[test]
fn a_worker_writes_directly_to_a_file_in_a_directory_of_root() {
    let host = Host::new();
    wait_for(fork(|| {
        let client = Client::open(&format!("{}&direct_writes=true", host.file_url())).unwrap();
        let worker = fork(|| {
            become_user();
            client.reopen().unwrap();
            client.info("last words");
            crash()
        });
        status_of(worker) == libc::SIGKILL
    }));
    assert_eq!(host.lines("app.log"), ["last words"]);
}

#[test]
fn a_run_that_starts_as_the_user_warns_of_the_backlog_that_root_has_left() {
    let host = Host::new();
    wait_for(fork(|| {
        let client = Client::open(&host.url_with_spool_dir()).unwrap();
        client.info("as root");
        client.close(Duration::ZERO).is_err()
    }));

    wait_for(fork(|| {
        // SAFETY: changes this child's user, nothing else.
        assert_eq!(unsafe { libc::setuid(USER) }, 0);
        let (sender, warnings) = std::sync::mpsc::channel();
        let mut config = logdrive::Config::from_url(&host.url_with_spool_dir()).unwrap();
        config.on_warning(move |warning| sender.send(warning.to_string()).unwrap());

        Client::start(&config).unwrap().close(TIMEOUT).unwrap();
        warnings.recv_timeout(TIMEOUT).unwrap().contains("as that directory's owner")
    }));
}
