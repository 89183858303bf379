//! The default directories, on imitated hosts, containers, pods and units.

use std::fs::{self, Permissions};
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::support::test_env::slots_below;
use crate::support::{self, ReceiverProcess, wait};
use crate::volumes::text;

const LINES: usize = 20;
const OWN_DISK: &str = "disk/tmp/logdrive-0";
const OWN_MEMORY: &str = "shm/logdrive-0";

/// Shell commands that make a host into something else. They run in its root directory.
const HOST: &str = "";
const CONTAINER: &str = "touch run/.containerenv";
const POD: &str = "touch run/.containerenv; export KUBERNETES_SERVICE_HOST=127.0.0.1";
const PRIVATE_TMP: &str =
    "mkdir -p ../disk/systemd-private-1; mount --bind ../disk/systemd-private-1 var/tmp";
const STATE_DIRECTORY: &str = "export STATE_DIRECTORY=/state:/other";
const TMPFS: &str = "mount -t tmpfs none var/tmp";
const READ_ONLY: &str = "mount -o remount,bind,ro var/tmp";

/// Each platform with the root of its spools.
const PLATFORMS: [(&str, &str); 7] = [
    (STATE_DIRECTORY, "disk/state/logdrive"),
    (POD, OWN_MEMORY),
    (PRIVATE_TMP, OWN_MEMORY),
    (TMPFS, OWN_MEMORY),
    (READ_ONLY, OWN_MEMORY),
    (CONTAINER, OWN_DISK),
    (HOST, OWN_DISK),
];

/// Builds a root directory that shows nothing of the platform on which the test itself runs.
const ENTER: &str = r#"mount -t tmpfs none root; cd root; mkdir -p run tmp var/tmp state
    for dir in usr bin sbin lib lib64 dev proc; do
        if [ -d /$dir ]; then mkdir $dir; mount --rbind /$dir $dir; fi
    done
    mount --bind ../shm dev/shm; mount --bind ../disk/tmp var/tmp; mount --bind ../disk/state state
    touch logdrive; mount --bind "$0" logdrive
    eval "$PLATFORM"; exec chroot . /logdrive "$@""#;

/// A disk, shared memory, and a receiver that is down until [`Machine::receive`].
struct Machine {
    dir: TempDir,
    address: SocketAddr,
    /// Root's tools see the processes of other machines too, so each has its own.
    name: String,
}

impl Machine {
    fn new() -> Self {
        let dir = TempDir::with_prefix("shop").unwrap();
        let name = dir.path().file_name().unwrap().to_str().unwrap().to_owned();
        let machine = Self { dir, address: support::reserved_address(), name };
        machine.shell(
            "mkdir root shm disk; mount -t tmpfs -o size=64m shm shm
            truncate -s 256M image; mkfs.ext4 -q image; mount -o loop image disk
            mkdir -m 1777 disk/tmp; mkdir disk/state",
        );
        machine
    }

    fn shell(&self, script: &str) {
        let status = Command::new("sh").args(["-ec", script]).current_dir(&self.dir).status();
        assert!(status.unwrap().success(), "`{script}` needs root and `make setup`");
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn slots(&self, root: &str) -> Vec<PathBuf> {
        slots_below(&self.path(root))
    }

    /// A container's restart does the same.
    fn reboot(&self) {
        self.shell("rm -rf shm/*");
    }

    /// Leaves less than a default spool needs, but enough for the files of a slot.
    fn fill_disk(&self) {
        self.shell("fallocate -l 150M disk/filler");
    }

    fn command(&self, platform: &str, arguments: &[&str]) -> Command {
        let url = format!("receivers://{}/app?name={}&backoff.max=100ms", self.address, self.name);
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", ENTER, env!("CARGO_BIN_EXE_logdrive")]);
        command.args(arguments).current_dir(&self.dir).stdin(Stdio::null());
        command.env_remove("STATE_DIRECTORY").env_remove("KUBERNETES_SERVICE_HOST");
        command.env("PLATFORM", platform).env("LOGDRIVE_URL", url);
        command
    }

    /// Runs `logdrive`, and returns all that it has printed.
    fn logdrive(&self, platform: &str, arguments: &[&str]) -> String {
        let output = self.command(platform, arguments).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    fn leave_backlog(&self, platform: &str) -> String {
        let lines = LINES.to_string();
        let arguments = ["run", "--set=close.deadline=0s", "--", "seq", "-f", "old %g", &lines];
        self.logdrive(platform, &arguments)
    }

    fn serve(&self, platform: &str) -> String {
        self.logdrive(platform, &["run", "--set=close.deadline=30s", "--", "echo", "new"])
    }

    /// Starts a service that logs its input, and waits until it has logged.
    fn start_service(&self, platform: &str, root: &str) -> Service {
        let earlier = self.slots(root).len();
        let mut command = self.command(platform, &["run", "--", "cat"]);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut service = Service(command.spawn().unwrap());

        service.log("first");
        wait::until("the service has spooled a record", || self.count_used(root) > earlier);
        service
    }

    /// Counts the slots below `root` that have a segment.
    fn count_used(&self, root: &str) -> usize {
        let is_segment = |file: fs::DirEntry| file.path().extension().is_some_and(|it| it == "seg");
        let files = |slot: &Path| fs::read_dir(slot).into_iter().flatten().flatten();
        self.slots(root).iter().filter(|slot| files(slot).any(is_segment)).count()
    }

    /// Waits until a tool can read `line` from the files of a service.
    fn await_stored(&self, platform: &str, line: &str) {
        let arguments = ["spool", "--name", &self.name, "--records"];
        let is_stored = || self.logdrive(platform, &arguments).contains(line);
        wait::until("the line is in a spool", is_stored);
    }

    fn receive(&self) -> ReceiverProcess {
        ReceiverProcess::start_at(self.address, &self.path("store"), &[])
    }

    fn count_received(&self, start: &str) -> usize {
        support::cat(&[text(&self.path("store"))]).iter().filter(|it| it.starts_with(start)).count()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let mut umount = Command::new("umount");
        let _reported_by_umount =
            umount.args(["-l", "shm", "disk"]).current_dir(&self.dir).status();
    }
}

/// A running service, which is killed when dropped.
struct Service(Child);

impl Service {
    fn log(&mut self, line: &str) {
        writeln!(self.0.stdin.as_mut().unwrap(), "{line}").unwrap();
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _may_have_ended = self.0.kill();
        self.0.wait().unwrap();
    }
}

#[test]
fn a_backlog_waits_where_it_lasts_longest_and_nothing_stays_afterwards() {
    for (platform, root) in PLATFORMS {
        let machine = Machine::new();
        let warning = machine.leave_backlog(platform);
        assert_eq!(machine.count_used(root), 1, "{platform}: {warning}");
        assert_eq!(warning.contains("a reboot would erase"), root == OWN_MEMORY, "{warning}");
        assert_eq!(warning.contains("removing the container"), platform == CONTAINER, "{warning}");
        if root != OWN_MEMORY {
            machine.reboot();
        }

        let _receiver = machine.receive();
        assert_eq!(machine.serve(platform), "new\n", "{platform}");
        assert_eq!(machine.count_received("old"), LINES, "{platform}");
        assert!(!machine.path(root).join(&machine.name).exists(), "{platform}");
    }
}

#[test]
fn a_backlog_in_a_container_leaves_no_secret_on_the_disk() {
    const SECRET: &str = "Zx81kQp0Lm33vBn7Tt";
    // The lines fill several chunks of the ring.
    let script = format!("seq -f 'old %g password={SECRET}' 2000");
    let machine = Machine::new();
    machine.logdrive(CONTAINER, &["run", "--set=close.deadline=1s", "--", "sh", "-c", &script]);

    let [slot] = &machine.slots(OWN_DISK)[..] else { panic!("there is one slot") };
    let arena = std::fs::read(slot.join("arena")).unwrap();
    assert!(!arena.windows(SECRET.len()).any(|bytes| bytes == SECRET.as_bytes()));

    let _receiver = machine.receive();
    assert_eq!(machine.serve(CONTAINER), "new\n");
    assert_eq!(machine.count_received("old"), 2000);
}

#[test]
fn a_backlog_in_shared_memory_is_delivered_from_every_place() {
    for (platform, _) in PLATFORMS {
        let machine = Machine::new();
        // That is where release 0.2.6 has left it on every platform.
        machine.leave_backlog(TMPFS);

        let _receiver = machine.receive();
        assert_eq!(machine.serve(platform), "new\n", "{platform}");
        assert_eq!(machine.count_received("old"), LINES, "{platform}");
    }
}

#[test]
fn a_backlog_on_the_disk_is_delivered_by_a_run_that_finds_it_full() {
    for platform in [HOST, CONTAINER, STATE_DIRECTORY] {
        let machine = Machine::new();
        machine.leave_backlog(platform);
        machine.reboot();
        machine.fill_disk();
        machine.leave_backlog(platform);
        assert_eq!(machine.count_used(OWN_MEMORY), 1, "{platform}");

        let _receiver = machine.receive();
        machine.serve(platform);
        assert_eq!(machine.count_received("old"), 2 * LINES, "{platform}");
    }
}

#[test]
fn a_client_whose_disk_fills_up_continues_in_shared_memory() {
    // `dd` ends with an error, once not a block is left.
    let fillers =
        ["fallocate -l 150M disk/filler", "dd if=/dev/zero of=disk/filler bs=64k || true"];
    for (platform, filler) in [HOST, CONTAINER].into_iter().zip(fillers) {
        let machine = Machine::new();
        let mut service = machine.start_service(platform, OWN_DISK);
        machine.await_stored(platform, "first");

        machine.shell(filler);
        wait::until("the next run has begun", || {
            service.log("meanwhile");
            machine.count_used(OWN_MEMORY) == 1
        });
        service.log("last");
        machine.await_stored(platform, "last");
        drop(service);

        let _receiver = machine.receive();
        machine.serve(platform);
        assert_eq!(machine.count_received("first"), 1);
        // A call that meets the closing of the first run's rings is repeated in the next run.
        assert!(matches!(machine.count_received("last"), 1 | 2));
    }
}

#[test]
fn a_disk_that_refuses_the_first_files_is_left_for_shared_memory() {
    for platform in [HOST, CONTAINER] {
        let machine = Machine::new();
        machine.shell(&format!("mkdir -m 700 {OWN_DISK}"));
        machine.leave_backlog(&format!("{READ_ONLY}; {platform}"));
        assert_eq!(machine.count_used(OWN_MEMORY), 1, "{platform}");

        let findings = machine.logdrive(&format!("{READ_ONLY}; {platform}"), &["doctor"]);
        assert!(findings.contains("/var/tmp is read-only"), "{findings}");

        // Only a write shows that no inode is left.
        machine.reboot();
        let no_inodes = "mkfs.ext4 -q -N 16 other 256M; mount -o loop other disk";
        machine.shell(&format!(
            "umount disk; {no_inodes}; mkdir -m 1777 disk/tmp; mkdir -m 700 disk/state {OWN_DISK}
            n=0; while touch disk/$n 2>/dev/null; do n=$((n + 1)); done"
        ));
        machine.leave_backlog(platform);
        assert_eq!(machine.count_used(OWN_MEMORY), 1, "{platform}");
    }
}

/// Runs a sidecar that delivers the orphans as it stops. Returns all that it has printed.
fn drain_by_sidecar(machine: &Machine, platform: &str) -> String {
    let to = format!("--to=receivers://{}/app", machine.address);
    let arguments = ["sidecar", &to, "--spool=/state/sidecar", "--drain-on-exit"];
    let mut command = machine.command(&format!("unset LOGDRIVE_URL; {platform}"), &arguments);
    let sidecar = command.stderr(Stdio::piped()).spawn().unwrap();

    // It handles signals before it creates a slot.
    wait::until("the sidecar runs", || !machine.slots("disk/state/sidecar").is_empty());
    machine.shell(&format!("kill {}", sidecar.id()));
    String::from_utf8(sidecar.wait_with_output().unwrap().stderr).unwrap()
}

#[test]
fn a_spool_in_another_var_tmp_is_left_alone() {
    let machine = Machine::new();
    let service = machine.start_service(HOST, OWN_DISK);
    machine.await_stored(HOST, "first");
    drop(service);

    // Not even the same directories in the private `/var/tmp` show a loss.
    let folder = format!("disk/systemd-private-1/logdrive-0/{}/@slots", machine.name);
    machine.shell(&format!("umask 077; mkdir -p {folder}"));
    let _receiver = machine.receive();
    for said in [
        drain_by_sidecar(&machine, PRIVATE_TMP),
        machine.serve(PRIVATE_TMP),
        machine.logdrive(PRIVATE_TMP, &["drain", "--name", &machine.name]),
    ] {
        assert!(said.contains("is visible") && !said.contains("damaged"), "{said}");
    }

    let said = machine.serve(HOST);
    assert!(!said.contains("reboot"), "{said}");
    assert_eq!(machine.count_received("first"), 1);
}

#[test]
fn a_sidecar_reports_a_spool_that_was_deleted_from_var_tmp() {
    let machine = Machine::new();
    let service = machine.start_service(HOST, OWN_DISK);
    machine.await_stored(HOST, "first");
    drop(service);
    machine.shell("rm -r disk/tmp/*");

    let _receiver = machine.receive();
    let said = drain_by_sidecar(&machine, HOST);
    let verdict = support::logdrive(&["verify", text(&machine.path("store"))]);
    assert_eq!(verdict.status.code(), Some(1), "{said} {verdict:?}");
    assert!(!said.contains("is visible"), "{said}");
}

#[test]
fn a_directory_that_another_user_may_have_prepared_is_not_used() {
    let of_other_user = |root: &Path| {
        fs::create_dir(root).unwrap();
        chown(root, Some(10_002), None).unwrap();
    };
    let open_to_all = |root: &Path| {
        fs::create_dir(root).unwrap();
        fs::set_permissions(root, Permissions::from_mode(0o777)).unwrap();
    };
    let linked = |root: &Path| {
        fs::create_dir(root.with_file_name("target")).unwrap();
        symlink("target", root).unwrap();
    };

    for prepare in [of_other_user, open_to_all, linked] as [fn(&Path); 3] {
        let machine = Machine::new();
        prepare(&machine.path(OWN_DISK));

        // The first run must not make the directory look private to the second.
        machine.leave_backlog(HOST);
        machine.leave_backlog(HOST);
        assert_eq!(fs::read_dir(machine.path(OWN_DISK)).unwrap().count(), 0);

        let _receiver = machine.receive();
        machine.serve(HOST);
        assert_eq!(machine.count_received("old"), 2 * LINES);
    }
}

#[test]
fn a_reboot_that_erases_records_is_reported() {
    let machine = Machine::new();
    machine.leave_backlog(POD);
    drop(machine.start_service(HOST, OWN_DISK));
    machine.reboot();

    let _receiver = machine.receive();
    let warnings = machine.serve(HOST);
    assert!(
        warnings.contains(&format!("2 earlier runs of {} is gone", machine.name)),
        "{warnings}"
    );
}

#[test]
fn the_tools_find_a_backlog_after_a_reboot() {
    for platform in [HOST, CONTAINER, STATE_DIRECTORY] {
        let machine = Machine::new();
        machine.leave_backlog(platform);
        machine.reboot();

        // A shell has neither the unit's variable nor the service's URL.
        let shell = if platform == CONTAINER { CONTAINER } else { HOST };
        let shell = format!("unset LOGDRIVE_URL; {shell}");
        assert!(machine.logdrive(&shell, &["spool"]).contains(&machine.name), "{platform}");
        let records = machine.logdrive(&shell, &["spool", "--name", &machine.name, "--records"]);
        assert_eq!(records.matches("old ").count(), LINES, "{platform}: {records}");

        let _receiver = machine.receive();
        let report = machine.logdrive(&shell, &["drain", "--name", &machine.name]);
        assert_eq!(machine.count_received("old"), LINES, "{platform}: {report}");
    }
}

#[test]
fn the_tools_reach_a_running_client() {
    for platform in [HOST, CONTAINER] {
        let machine = Machine::new();
        let _service = machine.start_service(platform, OWN_DISK);
        wait::until("top shows the service", || {
            machine.logdrive(platform, &["top", "--once"]).contains(&machine.name)
        });

        let mut level = machine.command(platform, &["level", &machine.name, "warn"]);
        let output = level.output().unwrap();
        assert!(output.status.success(), "{platform}: {output:?}");

        let findings = machine.logdrive(platform, &["doctor"]);
        assert!(findings.contains("spool in /var/tmp/logdrive-0"), "{findings}");
    }
}

#[test]
fn sixteen_workers_take_little_of_a_containers_file_system() {
    let machine = Machine::new();
    let _workers = Vec::from_iter((0..16).map(|_| machine.start_service(CONTAINER, OWN_DISK)));

    let files = machine.slots(OWN_DISK).into_iter().flat_map(|slot| fs::read_dir(slot).unwrap());
    let blocks: u64 = files.map(|file| file.unwrap().metadata().unwrap().blocks()).sum();
    let mebibytes = blocks * 512 / (1 << 20);
    println!("16 workers take {mebibytes} MiB");
    // That is half of the shared memory that a container gets.
    assert!(mebibytes <= 32, "{mebibytes} MiB");
}

#[test]
fn local_outputs_and_ring_dir_keep_off_the_disk() {
    let machine = Machine::new();
    let to_file = format!("{CONTAINER}; export LOGDRIVE_URL=file:///tmp/app.log");
    assert_eq!(machine.serve(&to_file), "new\n");
    assert!(!machine.path(OWN_DISK).exists());

    machine.leave_backlog("export LOGDRIVE_RING_DIR=/dev/shm/own");
    assert_eq!(machine.count_used("shm/own"), 1);
}
