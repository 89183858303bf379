//! Configured directories on the volumes that containers have, and with more than one user.

use std::env;
use std::fs::{self, File, Permissions};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, lchown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use logdrive::internals::testing::sys::file::create_private_directory;
use tempfile::TempDir;

use crate::support::listeners::Metrics;
use crate::support::{self, ReceiverProcess, wait};

pub(super) const ROOT: u32 = 0;
pub(super) const USER: u32 = 10_001;
const OTHER: u32 = 10_002;
const FORCED_OWNER: [&str; 2] = ["--force-user=50000", "--perms=a+rwX"];
pub(super) const LINES: usize = 20;
/// Names another `logdrive` to run in the containers, such as that of a release.
const COMMAND_VARIABLE: &str = "TEST_COMMAND";

/// A pod with a volume, its own shared memory, and a receiver that is down until [`Pod::receive`].
pub(super) struct Pod {
    dir: TempDir,
    pub(super) address: SocketAddr,
    pub(super) volume: PathBuf,
    mounts: Vec<PathBuf>,
}

/// The exit code of a command, and all that it has printed.
#[derive(Debug)]
pub(super) struct Ended {
    pub(super) code: Option<i32>,
    pub(super) text: String,
}

/// A command in the background, which is killed when dropped.
pub(super) struct Running {
    pub(super) child: Child,
    log: PathBuf,
}

impl Running {
    fn text(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    pub(super) fn wait(mut self) -> Ended {
        wait::until("the command has ended", || self.child.try_wait().unwrap().is_some());
        let code = self.child.wait().unwrap().code();
        Ended { code, text: self.text() }
    }

    pub(super) fn terminate(self) -> Ended {
        tool("kill", &["-TERM", &self.child.id().to_string()]);
        self.wait()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _may_have_ended = self.child.kill();
        self.child.wait().unwrap();
    }
}

fn tool(name: &str, arguments: &[&str]) {
    let status = Command::new(name).args(arguments).status();
    assert!(
        status.is_ok_and(|it| it.success()),
        "{name} {arguments:?} needs root and `make setup`"
    );
}

pub(super) fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

impl Pod {
    pub(super) fn new() -> Self {
        let dir = TempDir::new_in("/tmp").unwrap();
        fs::set_permissions(&dir, Permissions::from_mode(0o755)).unwrap();
        File::create(dir.path().join("logdrive")).unwrap();

        let address = support::reserved_address();
        let mut pod = Self { dir, address, volume: PathBuf::new(), mounts: Vec::new() };
        pod.volume = pod.folder("volume");
        pod.mount("shm", "tmpfs", &["size=64m"]);
        pod
    }

    pub(super) fn folder(&self, name: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        fs::create_dir_all(&path).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o777)).unwrap();
        path
    }

    pub(super) fn mount(&mut self, name: &str, kind: &str, options: &[&str]) -> PathBuf {
        let at = self.folder(name);
        tool("mount", &["-t", kind, "-o", &options.join(","), "none", text(&at)]);
        self.mounts.push(at.clone());
        at
    }

    /// Mounts the folder `source` through FUSE. Each such mount has its own locks, as a node may.
    fn mount_remote(&mut self, name: &str, flags: &[&str]) -> PathBuf {
        let (source, at) = (self.folder("source"), self.folder(name));
        tool("bindfs", &[flags, &[text(&source), text(&at)]].concat());
        self.mounts.push(at.clone());
        at
    }

    /// Does what a kubelet does for `fsGroup` when a pod starts.
    fn apply_fs_group(&self) {
        tool("chgrp", &["-R", &USER.to_string(), text(&self.volume)]);
        tool("chmod", &["-R", "g+rwX", text(&self.volume)]);
    }

    pub(super) fn url(&self) -> String {
        format!("receivers://{}/app?adoption.interval=100ms&backoff.max=100ms", self.address)
    }

    /// Returns `logdrive` with these `arguments`, as a container of `user` runs it.
    pub(super) fn command(&self, user: u32, arguments: &[&str]) -> Command {
        let script = format!(
            r#"mount --bind "$0" logdrive; mount --bind shm /dev/shm; mount -t tmpfs none /var/tmp
            eval "$PREPARE"
            exec $ENTER setpriv --reuid={user} --regid={USER} --clear-groups "$PWD/logdrive" "$@""#
        );
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", &script]);
        command.arg(env::var_os(COMMAND_VARIABLE).unwrap_or(env!("CARGO_BIN_EXE_logdrive").into()));
        command.args(arguments).current_dir(&self.dir).stdin(Stdio::null());
        command.env("LOGDRIVE_URL", self.url()).env("LOGDRIVE_NAME", "shop");
        command.env("LOGDRIVE_STATE_DIR", &self.volume);
        command
    }

    pub(super) fn start(&self, command: &mut Command) -> Running {
        let (file, log) = tempfile::NamedTempFile::new_in(&self.dir).unwrap().keep().unwrap();
        let child = command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
        Running { child, log }
    }

    fn logdrive(&self, user: u32, arguments: &[&str]) -> Ended {
        self.start(&mut self.command(user, arguments)).wait()
    }

    /// Returns a service that logs [`LINES`] lines, and does not wait for their delivery.
    pub(super) fn hasty_service(&self, user: u32) -> Command {
        let lines = LINES.to_string();
        self.command(user, &["run", "--set=close.deadline=0s", "--", "seq", "-f", "old %g", &lines])
    }

    fn leave_backlog(&self, user: u32) -> Ended {
        self.start(&mut self.hasty_service(user)).wait()
    }

    /// Runs a service to its end, and returns its warnings.
    fn serve(&self, user: u32) -> String {
        let ended = self.logdrive(user, &["run", "--set=close.deadline=30s", "--", "true"]);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        ended.text
    }

    /// Starts a service that runs until it is stopped.
    fn start_service(&self, user: u32) -> Running {
        let mut command = self.command(user, &["run", "--", "sh", "-c", "echo up; read end"]);
        self.start(command.stdin(Stdio::piped()))
    }

    /// Stops a sidecar with `--drain-on-exit` once it has started and `meanwhile` has run.
    fn sidecar(&self, user: u32, meanwhile: impl FnOnce()) -> Ended {
        let url = self.url();
        let arguments = ["sidecar", "--to", &url, "--drain-on-exit", "--set=name=sidecar"];
        let sidecar = self.start(&mut self.command(user, &arguments));
        wait::until("the sidecar has started", || self.volume.join("sidecar/@figures").exists());

        meanwhile();
        sidecar.terminate()
    }

    fn store(&self) -> PathBuf {
        self.dir.path().join("store")
    }

    pub(super) fn receive(&self) -> ReceiverProcess {
        ReceiverProcess::start_at(self.address, &self.store(), &[])
    }

    pub(super) fn count_received(&self, start: &str) -> usize {
        support::cat(&[text(&self.store())]).iter().filter(|it| it.starts_with(start)).count()
    }

    fn is_complete(&self) -> bool {
        let mut verify = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        // As on another host, it sees no spools. Otherwise any run named `shop` here would count.
        verify.env("LOGDRIVE_RING_DIR", self.folder("empty"));
        verify.args(["verify", "--strict"]).arg(self.store()).output().unwrap().status.success()
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        for at in self.mounts.iter().rev() {
            let _reported_by_umount = Command::new("umount").arg("-l").arg(at).status();
        }
    }
}

#[test]
fn a_backlog_survives_on_a_volume_with_a_forced_owner() {
    for user in [ROOT, USER] {
        let mut pod = Pod::new();
        pod.volume = pod.mount_remote("remote", &FORCED_OWNER);
        pod.leave_backlog(user);
        assert_eq!(support::test_env::slots_below(&pod.volume).len(), 1);

        let _receiver = pod.receive();
        assert_eq!(pod.serve(user), "");
        assert_eq!(pod.count_received("old"), LINES);
        assert!(pod.is_complete());

        let doctor = pod.logdrive(user, &["doctor"]);
        assert!(doctor.code == Some(0) && !doctor.text.contains("network"), "{doctor:?}");
    }
}

#[test]
fn a_forced_owner_is_not_trusted_in_a_default_directory_or_through_a_link_of_another_user() {
    let mut pod = Pod::new();
    let remote = pod.mount_remote("remote", &FORCED_OWNER);
    create_private_directory(&remote.join("direct")).unwrap();

    let link = pod.volume.join("link");
    symlink(&remote, &link).unwrap();
    create_private_directory(&link.join("linked")).unwrap();
    lchown(&link, Some(OTHER), None).unwrap();
    assert!(create_private_directory(&link.join("linked")).is_err());

    let mut doctor = pod.command(USER, &["doctor"]);
    doctor.env_remove("LOGDRIVE_STATE_DIR").env("TMPDIR", &remote);
    let doctor = pod.start(doctor.env("PREPARE", "mount --bind remote /dev/shm")).wait();
    assert!(doctor.text.contains("belongs to user 50000, not to us"), "{doctor:?}");
}

#[test]
fn a_third_owner_is_refused_on_a_volume_that_maps_root() {
    let mut pod = Pod::new();
    let remote = pod.mount_remote("remote", &["--map=root/nobody"]);
    create_private_directory(&remote.join("ours")).unwrap();
    assert_ne!(remote.join("ours").metadata().unwrap().uid(), ROOT);

    chown(pod.folder("source/theirs"), Some(OTHER), None).unwrap();
    let error = create_private_directory(&remote.join("theirs")).unwrap_err();
    assert!(error.to_string().contains("belongs to user 10002"), "{error}");
    assert_eq!(fs::read_dir(&remote).unwrap().count(), 2, "no trial file stays");
}

#[test]
fn a_relay_uses_a_volume_with_a_forced_owner_and_names_the_error_of_a_read_only_one() {
    let mut pod = Pod::new();
    let remote = pod.mount_remote("remote", &FORCED_OWNER);
    let read_only = pod.mount("read-only", "tmpfs", &["ro"]);
    let url = pod.url();
    let relay = |dir: &Path| {
        let arguments = ["receive", "--listen=127.0.0.1:0", "--forward", &url, "--dir", text(dir)];
        let mut command = pod.command(USER, &arguments);
        pod.start(command.arg("--forward-ack=stored").env_remove("LOGDRIVE_STATE_DIR"))
    };

    let running = relay(&remote);
    let has_ledger = |slot: &PathBuf| slot.join("ledger").exists();
    wait::until("it has a spool", || {
        support::test_env::slots_below(&remote).iter().any(has_ledger)
    });
    drop(running);

    let failed = relay(&read_only).wait();
    assert!(failed.text.contains("Read-only file system"), "{failed:?}");
    assert!(failed.text.contains(text(&read_only)), "{failed:?}");
}

#[test]
fn a_relay_whose_producers_keep_their_copies_warns_of_a_read_only_directory() {
    let mut pod = Pod::new();
    let dir = pod.mount("read-only", "tmpfs", &["ro"]);
    let url = pod.url();
    let arguments = ["receive", "--listen=127.0.0.1:0", "--forward", &url, "--dir", text(&dir)];
    let relay = pod.start(pod.command(USER, &arguments).env_remove("LOGDRIVE_STATE_DIR"));

    let cause = format!("cannot write the spool in {}: Read-only file system", text(&dir));
    wait::until("it has warned", || relay.text().contains(&cause));
}

#[test]
fn a_read_only_state_dir_is_named_and_shared_memory_keeps_the_records() {
    let mut pod = Pod::new();
    pod.volume = pod.mount("read-only", "tmpfs", &["ro"]);
    let cause = format!("cannot use state.dir: {}: Read-only file system", text(&pod.volume));
    let warnings = pod.leave_backlog(USER).text;
    assert!(warnings.contains(&cause) && !warnings.contains("free"), "{warnings}");

    let doctor = pod.logdrive(USER, &["doctor"]);
    assert!(doctor.code == Some(1) && doctor.text.contains("Read-only file system"), "{doctor:?}");
    let listed = pod.logdrive(USER, &["spool", "--records", "--name=shop"]);
    assert!(listed.text.contains("old 1"), "{listed:?}");

    // The next run has a volume that works.
    tool("mount", &["-o", "remount,rw", text(&pod.volume)]);
    let _receiver = pod.receive();
    assert_eq!(pod.serve(USER), "");
    assert_eq!(pod.count_received("old"), LINES);
    assert!(pod.is_complete());
}

#[test]
fn drain_delivers_the_fallback_of_a_state_dir_that_does_not_exist() {
    let mut pod = Pod::new();
    pod.volume = pod.mount("read-only", "tmpfs", &["ro"]).join("unmounted");
    pod.leave_backlog(USER);

    let _receiver = pod.receive();
    let mut drain = pod.command(USER, &["drain", text(&pod.volume), "--name=shop"]);
    let drain = pod.start(drain.env_remove("LOGDRIVE_STATE_DIR")).wait();
    assert_eq!((drain.code, pod.count_received("old")), (Some(0), LINES), "{drain:?}");
}

#[test]
fn spool_finds_a_fallback_in_the_default_directory() {
    let mut pod = Pod::new();
    pod.volume = pod.mount("read-only", "tmpfs", &["ro"]);
    pod.leave_backlog(USER);

    let spool = pod.logdrive(USER, &["spool", &format!("/dev/shm/logdrive-{USER}"), "--records"]);
    assert!(spool.text.contains("old 1"), "{spool:?}");
}

#[test]
fn rings_that_a_full_volume_cannot_hold_survive_a_kill() {
    let mut pod = Pod::new();
    // It has no room even for a directory.
    pod.volume = pod.mount("full", "tmpfs", &["size=64m", "nr_inodes=1"]);

    let mut service = pod.command(USER, &["run", "--set=linger=10s", "--", "sh", "-c"]);
    let service = pod.start(service.arg("echo old; read end").stdin(Stdio::piped()));
    wait::until("the record is in the rings", || {
        let status = pod.logdrive(USER, &["top", "--json"]);
        status.text.contains("\"accepted\":1")
    });
    wait::until("it has warned", || service.text().contains("cannot use state.dir"));
    assert!(service.text().contains("No space left on device"), "{}", service.text());
    drop(service);

    let _receiver = pod.receive();
    pod.serve(USER);
    assert!(!pod.is_complete(), "the record waits for its spool's disk");

    tool("mount", &["-o", "remount,nr_inodes=1000", text(&pod.volume)]);
    pod.serve(USER);
    assert_eq!(pod.count_received("old"), 1);
}

#[test]
fn a_backlog_survives_where_fallocate_is_forbidden() {
    let pod = Pod::new();
    let mut service = pod.hasty_service(USER);
    crate::run_without_fallocate(&mut service);
    let warnings = pod.start(&mut service).wait().text;
    assert!(!warnings.contains("not permitted"), "{warnings}");

    let _receiver = pod.receive();
    pod.serve(USER);
    assert_eq!(pod.count_received("old"), LINES);
}

#[test]
fn the_client_and_the_commands_name_the_user_of_a_backlog() {
    for (old, new, has_fs_group) in [(ROOT, USER, true), (ROOT, USER, false), (USER, ROOT, false)] {
        let pod = Pod::new();
        chown(&pod.volume, Some(USER), None).unwrap();
        pod.leave_backlog(old);
        if has_fs_group {
            pod.apply_fs_group();
        }

        let _receiver = pod.receive();
        let owner = format!("belongs to user {old}");
        let warnings = pod.serve(new);
        assert_eq!(warnings.matches(&owner).count(), 1, "{old} to {new}: {warnings}");
        assert!(!pod.is_complete(), "{old} to {new}");

        for arguments in [&["doctor"][..], &["doctor", &pod.url()]] {
            let doctor = pod.logdrive(new, arguments).text;
            assert!(doctor.contains(&owner) && !doctor.contains("start the program"), "{doctor}");
        }
        for flags in [&["--name=shop"][..], &["--to", &pod.url()]] {
            let drain = pod.logdrive(new, &[&["drain", text(&pod.volume)], flags].concat());
            assert!(drain.code == Some(1) && drain.text.contains(&owner), "{drain:?}");
        }

        let drain = pod.logdrive(old, &["drain", text(&pod.volume), "--name=shop"]);
        assert_eq!((drain.code, pod.count_received("old")), (Some(0), LINES), "{drain:?}");
        assert_eq!(pod.serve(new), "");
        assert!(pod.is_complete(), "{old} to {new}");
    }
}

#[test]
fn run_and_doctor_name_the_user_whose_directory_has_the_name() {
    let pod = Pod::new();
    pod.leave_backlog(OTHER);
    let _receiver = pod.receive();

    let cause = format!("{}/shop belongs to user {OTHER}", text(&pod.volume));
    assert!(pod.serve(USER).contains(&cause));
    let doctor = pod.logdrive(USER, &["doctor", &format!("{}&name=shop", pod.url())]);
    assert!(doctor.code == Some(1) && doctor.text.contains(&cause), "{doctor:?}");
}

#[test]
fn root_warns_of_another_users_backlog_while_it_runs() {
    let pod = Pod::new();
    pod.leave_backlog(USER);

    let service = pod.start_service(ROOT);
    wait::until("it has warned", || service.text().contains("belongs to user 10001"));
}

#[test]
fn drain_on_exit_fails_over_the_records_of_another_user() {
    for (application, sidecar) in [(ROOT, USER), (OTHER, USER), (USER, ROOT)] {
        let pod = Pod::new();
        chown(&pod.volume, Some(USER), None).unwrap();
        pod.leave_backlog(application);

        let _receiver = pod.receive();
        pod.logdrive(USER, &["run", "--set=name=cart", "--", "true"]);
        assert!(pod.is_complete(), "the receiver knows nothing of the backlog yet");

        let ended = pod.sidecar(sidecar, || {});
        // Only root creates the directories above its slot for the volume's owner, so the sidecar
        // cannot list the runs of the other user.
        assert!(application == OTHER || !pod.is_complete(), "{ended:?}");
        assert_eq!(ended.code, Some(1), "{ended:?}");
        assert!(ended.text.contains(&format!("belongs to user {application}")), "{ended:?}");
    }
}

#[test]
fn another_user_who_leaves_nothing_changes_no_exit_code() {
    let pod = Pod::new();
    let _receiver = pod.receive();
    for private in ["lost+found/part", "uploads"] {
        create_private_directory(&pod.volume.join(private)).unwrap();
    }

    let ended = pod.sidecar(USER, || assert_eq!(pod.serve(ROOT), ""));
    assert!(ended.code == Some(0) && !ended.text.contains("belongs to"), "{ended:?}");
}

#[test]
fn drain_on_exit_fails_over_roots_records_on_the_volume_of_a_third_user() {
    let pod = Pod::new();
    chown(&pod.volume, Some(OTHER), None).unwrap();
    pod.leave_backlog(ROOT);

    let _receiver = pod.receive();
    let ended = pod.sidecar(USER, || {});
    assert_eq!(ended.code, Some(1), "{ended:?}");
}

#[test]
fn a_shared_directory_with_the_applications_name_keeps_its_mode() {
    let pod = Pod::new();
    let shared = pod.folder("volume/shop");
    pod.leave_backlog(ROOT);

    assert_eq!(fs::metadata(shared).unwrap().mode() & 0o7777, 0o777);
}

#[test]
fn an_unreadable_directory_of_another_program_does_not_fail_drain_on_exit() {
    let pod = Pod::new();
    let _receiver = pod.receive();
    create_private_directory(&pod.volume.join("pgdata/base")).unwrap();

    let ended = pod.sidecar(USER, || {});
    assert!(ended.code == Some(0) && ended.text.contains("pgdata"), "{ended:?}");
}

#[test]
fn run_keeps_its_status_and_ignores_the_backlogs_of_other_names() {
    let pod = Pod::new();
    pod.leave_backlog(OTHER);
    let _receiver = pod.receive();

    let ended = pod.logdrive(USER, &["run", "--set=name=cart", "--", "sh", "-c", "exit 7"]);
    assert_eq!((ended.code, ended.text.as_str()), (Some(7), ""));
}

#[test]
fn a_state_dir_on_a_containers_root_causes_a_warning_and_a_volume_does_not() {
    let pod = Pod::new();
    let _receiver = pod.receive();
    pod.folder("layers");
    let prepare = r#"mount -t tmpfs none layers; mkdir layers/upper layers/work layers/root
        options=lowerdir=/,upperdir=$PWD/layers/upper,workdir=$PWD/layers/work
        mount -t overlay -o $options none layers/root
        for dir in /proc /dev $PWD; do mkdir -p layers/root$dir; done
        for dir in /proc /dev $PWD; do mount --rbind $dir layers/root$dir; done"#;

    for (dir, is_on_root) in [(Path::new("/var/lib/shop"), true), (&pod.volume, false)] {
        for arguments in [&["run", "--", "true"][..], &["doctor"]] {
            let mut command = pod.command(ROOT, arguments);
            command.env("PREPARE", prepare).env("ENTER", "chroot layers/root");
            let ended = pod.start(command.env("LOGDRIVE_STATE_DIR", dir)).wait();

            let count = ended.text.matches("is on the container's own root file system").count();
            assert_eq!((ended.code, count), (Some(0), is_on_root.into()), "{ended:?}");
        }
    }

    let in_container = |arguments: &[&str]| {
        let mut command = pod.command(ROOT, arguments);
        command.env("PREPARE", prepare).env("ENTER", "chroot layers/root");
        pod.start(command.env("LOGDRIVE_STATE_DIR", "/var/lib/shop"))
    };
    let local = in_container(&["run", "--to=file:///shop.log", "--", "true"]).wait();
    assert_eq!(local.text, "");

    let next_hop = format!("--forward={}", pod.url());
    let flags = ["--listen=127.0.0.1:0", "--dir=/relay", "--forward-ack=stored"];
    let relay = in_container(&[&["receive", &next_hop][..], &flags].concat());
    wait::until("the relay has warned", || relay.text().contains("/relay is on the container's"));
}

#[test]
fn replicas_on_a_network_file_system_warn_only_if_their_locks_are_separate() {
    for has_shared_locks in [true, false] {
        let mut pod = Pod::new();
        let _receiver = pod.receive();
        pod.volume = pod.mount_remote("first", &[]);
        let first = pod.start_service(USER);
        wait::until("the first has logged", || pod.count_received("up") == 1);

        if !has_shared_locks {
            pod.volume = pod.mount_remote("second", &[]);
        }
        // On another host, the first replica's process is not visible.
        let elsewhere = |arguments: &[&str]| {
            let mut command = pod.command(USER, arguments);
            pod.start(command.env("ENTER", "unshare --pid --fork --mount-proc")).wait().text
        };
        let doctor = elsewhere(&["doctor"]);
        assert_eq!(doctor.contains("its own directory"), !has_shared_locks, "{doctor}");

        let second = elsewhere(&["run", "--", "true"]);
        if has_shared_locks {
            assert_eq!((second.as_str(), first.terminate().text.as_str()), ("", "up\n"));
        } else {
            wait::until("the first warns", || first.text().contains("its own directory"));
        }
    }
}

#[test]
fn a_deleted_log_is_given_up_only_if_it_takes_the_last_fifth_of_its_disk() {
    // The log has 24 MB, which is more than the spool holds.
    for (size, is_lost) in [("size=64m", false), ("size=26m", true)] {
        let mut pod = Pod::new();
        let log = pod.mount("logs", "tmpfs", &[size]).join("app.log");
        fs::write(&log, format!("{:01999}\n", 0).repeat(12_000)).unwrap();

        let metrics = support::reserved_address();
        let (url, address) = (pod.url(), metrics.to_string());
        let mut command = pod.command(ROOT, &["sidecar", "--to", &url, "--metrics", &address]);
        command.args(["--tail", text(&log), "--start=beginning", "--deleted-bytes-max=auto"]);
        let _sidecar = pod.start(command.args(["--set=spool.bytes_max=16MiB", "--set=codec=none"]));
        let sum = |name| Metrics(metrics).sum(name);
        wait::until("it has the file open", || {
            TcpStream::connect(metrics).is_ok() && sum("records_accepted_total") > 0
        });

        fs::remove_file(&log).unwrap();
        let (held, lost) = ("files_deleted_bytes", "files_lost_bytes_total");
        wait::until("it has noticed the deletion", || sum(held) + sum(lost) > 0);
        assert_eq!(sum(lost) > 0, is_lost, "{size}");
    }
}
