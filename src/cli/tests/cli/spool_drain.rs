//! `logdrive spool` and `logdrive drain` on the spools of killed processes.

use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use logdrive::internals::testing::clock::Clock;

use crate::support::test_env::slots_below;
use crate::support::{DEADLINE, ReceiverProcess, logdrive};

/// A `logdrive ship` that reads standard input; killed when dropped.
struct Ship {
    child: Child,
}

impl Ship {
    fn start(url: &str, spool: &Path, name: &str) -> Self {
        let (name, rings) = (format!("name={name}"), rings_of(spool));
        let child = Command::new(env!("CARGO_BIN_EXE_logdrive"))
            .args(["ship", "--to", url, "--set", &name, "--set", &rings, "--spool"])
            .arg(spool)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Self { child }
    }

    fn write(&mut self, lines: &[String]) {
        let stdin = self.child.stdin.as_mut().unwrap();
        stdin.write_all((lines.join("\n") + "\n").as_bytes()).unwrap();
        stdin.flush().unwrap();
    }

    /// Sends SIGKILL and waits for the exit.
    fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

impl Drop for Ship {
    fn drop(&mut self) {
        // Both calls fail if the process has already exited.
        let _killed = self.child.kill();
        let _reaped = self.child.wait();
    }
}

fn lines(from: u32, to: u32) -> Vec<String> {
    (from..to).map(|number| format!("line {number} \u{e9}\r")).collect()
}

/// Puts the rings beside the spool, so that the test leaves nothing in shared memory.
fn rings_of(spool: &Path) -> String {
    format!("ring.dir={}-rings", path(spool))
}

fn unreachable_url() -> String {
    format!("receivers://{}/app", crate::support::reserved_address())
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn path(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn spool(dir: &Path) -> Output {
    logdrive(&["spool", path(dir), "--json"])
}

fn drain(dir: &Path, url: &str) -> Output {
    let rings = rings_of(dir);
    let deadline = ["--deadline", "1m", "--json"];
    logdrive(&[&["drain", path(dir), "--to", url, "--set", &rings][..], &deadline].concat())
}

/// Repeats the command until its output contains `fact`.
fn wait_for(fact: &str, run_command: impl Fn() -> Output) -> String {
    let clock = Clock::start();
    loop {
        let found = text(&run_command().stdout);
        if found.contains(fact) {
            return found;
        }
        assert!(clock.moment().0 < DEADLINE.as_nanos() as u64, "{fact} never came: {found}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn cat(dir: &Path) -> Vec<String> {
    let output = logdrive(&["cat", path(dir)]);
    assert!(output.status.success(), "{output:?}");
    let printed = text(&output.stdout);
    printed.split_terminator('\n').map(str::to_owned).collect()
}

/// Every file below `dir` with its bytes.
fn contents(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let place = entry.unwrap().path();
        if place.is_dir() {
            found.extend(contents(&place));
        } else {
            found.push((path(&place).to_owned(), std::fs::read(&place).unwrap()));
        }
    }
    found.sort();
    found
}

/// This happens with `logdrive verify DIR | head -1`.
#[test]
fn closed_output_pipe_does_not_change_the_exit_code() {
    let dir = tempfile::tempdir().unwrap();
    let empty = dir.path().join("empty");
    std::fs::create_dir(&empty).unwrap();
    let empty = empty.to_str().unwrap();
    let nowhere = "receivers://127.0.0.1:1/logs";
    let commands: [(&[&str], i32); 4] = [
        (&["spool", empty], 0),
        (&["verify", empty], 3),
        (&["drain", empty, "--to", nowhere, "--json"], 0),
        (&["ship", "--to", nowhere, "--spool", empty, "--json"], 0),
    ];
    for (arguments, code) in commands {
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(arguments).stdin(Stdio::null()).stdout(closed_pipe()).stderr(closed_pipe());
        assert_eq!(command.status().unwrap().code(), Some(code), "{arguments:?}");
    }
}

/// Returns a pipe whose read end is closed.
fn closed_pipe() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    writer.into()
}

#[test]
fn orphaned_spools_are_listed_and_drained() {
    let dir = tempfile::tempdir().unwrap();
    let (spool_dir, received) = (dir.path().join("spool"), dir.path().join("received"));
    let mut first = Ship::start(&unreachable_url(), &spool_dir, "one");
    let mut second = Ship::start(&unreachable_url(), &spool_dir, "two");
    first.write(&lines(0, 300));
    second.write(&lines(300, 320));
    wait_for("\"records\":300", || spool(&spool_dir));
    wait_for("\"records\":20,", || spool(&spool_dir));
    let alive = text(&spool(&spool_dir).stdout);
    assert!(alive.contains("\"owner\":\"alive\"") && !alive.contains("dead"), "{alive}");
    first.kill();
    second.kill();
    let misspelled = ["drain", path(&spool_dir), "--name", "noe", "--to", "stdout://"];
    let remark = text(&crate::support::logdrive(&misspelled).stderr);
    assert!(remark.ends_with("has this --name; there are some of one, two\n"), "{remark}");
    let before = contents(&spool_dir);
    let dead = text(&spool(&spool_dir).stdout);
    assert!(dead.contains("\"owner\":\"dead\"") && !dead.contains("alive"), "{dead}");
    for fact in ["\"records\":300", "\"records\":20,", "\"bound\":[]", "\"problems\":[]"] {
        assert!(dead.contains(fact), "{fact} is not in {dead}");
    }
    let table = text(&logdrive(&["spool", path(&spool_dir)]).stdout);
    assert!(table.contains("owner dead\n  waiting  300 records in"), "{table}");
    assert_eq!(contents(&spool_dir), before, "looking changes nothing");

    let receiver = ReceiverProcess::start(&received, &[]);
    let drained = drain(&spool_dir, &format!("receivers://{}/app", receiver.address));
    let summary = text(&drained.stdout);
    assert_eq!(drained.status.code(), Some(0), "{drained:?}");
    for fact in ["\"delivered\":320,", "\"stored\":0,", "\"slots\":{\"dead\":2,\"alive\":0"] {
        assert!(summary.contains(fact), "{fact} is not in {summary}");
    }
    let mut found = cat(&received);
    found.sort();
    let mut expected = lines(0, 320);
    expected.sort();
    assert_eq!(found, expected);
    assert!(text(&spool(&spool_dir).stdout).ends_with("\"slots\":[]}\n"), "the slots are gone");
    let nothing = drain(&spool_dir, &unreachable_url());
    assert_eq!(nothing.status.code(), Some(0), "nothing to do is done: {nothing:?}");
}

#[test]
fn drain_counts_only_previously_undelivered_records() {
    let dir = tempfile::tempdir().unwrap();
    let (spool_dir, received) = (dir.path().join("spool"), dir.path().join("received"));
    let receiver = ReceiverProcess::start(&received, &[]);
    let url = format!("receivers://{}/app", receiver.address);
    let mut ship = Ship::start(&url, &spool_dir, "app");
    ship.write(&lines(0, 100));
    wait_for("line 99 ", || logdrive(&["cat", path(&received)]));
    wait_for("\"records\":0", || spool(&spool_dir));
    receiver.kill();
    ship.write(&lines(100, 107));
    wait_for("\"records\":7", || spool(&spool_dir));
    ship.kill();
    let receiver = ReceiverProcess::start(&received, &[]);
    let drained = drain(&spool_dir, &format!("receivers://{}/app", receiver.address));
    assert_eq!(drained.status.code(), Some(0), "{drained:?}");
    let summary = text(&drained.stdout);
    assert!(summary.contains("\"delivered\":7,"), "{summary}");
    assert_eq!(cat(&received), lines(0, 107));
}

#[test]
fn console_option_prints_records_to_stderr() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = ReceiverProcess::start(&dir.path().join("received"), &[]);
    let url = format!("receivers://{}/app?console=stderr", receiver.address);
    let (file, rings) = (dir.path().join("lines"), rings_of(dir.path()));
    std::fs::write(&file, "first\nsecond \x1b[2J\n").unwrap();
    let shipped = logdrive(&["ship", "--to", &url, "--set", &rings, path(&file)]);
    let shown = text(&shipped.stderr);
    let lines: Vec<_> = shown.lines().filter_map(|line| line.split_once("Z INFO ")).collect();
    assert_eq!([lines[0].1, lines[1].1], ["first", "second \\u{1b}[2J"], "{shown}");
}

#[test]
fn drain_skips_the_spool_of_a_running_process() {
    let dir = tempfile::tempdir().unwrap();
    let (spool_dir, received) = (dir.path().join("spool"), dir.path().join("received"));
    let mut dead = Ship::start(&unreachable_url(), &spool_dir, "app");
    dead.write(&lines(0, 5));
    wait_for("\"records\":5", || spool(&spool_dir));
    dead.kill();
    // It needs another name, or it would adopt the orphaned spool.
    let mut running = Ship::start(&unreachable_url(), &spool_dir, "other");
    running.write(&lines(5, 9));
    wait_for("\"records\":4", || spool(&spool_dir));
    let receiver = ReceiverProcess::start(&received, &[]);
    let drained = drain(&spool_dir, &format!("receivers://{}/app", receiver.address));
    assert_eq!(drained.status.code(), Some(0), "{drained:?}");
    assert!(text(&drained.stderr).contains("its process is running"), "{drained:?}");
    assert!(text(&drained.stdout).contains("\"slots\":{\"dead\":1,\"alive\":1,"), "{drained:?}");
    assert_eq!(cat(&received), lines(0, 5));
    let rest = text(&spool(&spool_dir).stdout);
    assert!(rest.contains("\"owner\":\"alive\"") && rest.contains("\"records\":4"), "{rest}");
}

#[test]
fn a_failed_recovery_names_the_file_and_the_error() {
    let dir = tempfile::tempdir().unwrap();
    let spool_dir = dir.path().join("spool");
    let address = crate::support::reserved_address();
    let url = format!("receivers://{address}/app");
    let mut ship = Ship::start(&url, &spool_dir, "app");
    ship.write(&lines(0, 5));
    wait_for("\"records\":5", || spool(&spool_dir));
    ship.kill();

    // Even root cannot move an invalid segment into a quarantine that is a file.
    let slot = &slots_below(&spool_dir)[0];
    let segment = slot.join("00000000000000000001.seg");
    std::fs::write(&segment, [b'x'; 5000]).unwrap();
    std::fs::write(slot.join("quarantine"), "").unwrap();

    let _receiver = ReceiverProcess::start_at(address, &dir.path().join("logs"), &[]);
    let rings = rings_of(&spool_dir);
    let drained = logdrive(&["drain", path(&spool_dir), "--to", &url, "--set", &rings]);

    let cause = format!("cannot quarantine {}: ", segment.display());
    assert!(text(&drained.stderr).contains(&cause), "{drained:?}");
}

#[test]
fn drain_keeps_and_reports_records_after_its_deadline() {
    let dir = tempfile::tempdir().unwrap();
    let spool_dir = dir.path().join("spool");
    let mut ship = Ship::start(&unreachable_url(), &spool_dir, "app");
    ship.write(&lines(0, 5));
    wait_for("\"records\":5", || spool(&spool_dir));
    ship.kill();
    let url = unreachable_url();
    let rings = rings_of(&spool_dir);
    let drain = ["drain", path(&spool_dir), "--to", &url, "--set", &rings, "--deadline", "100ms"];
    let drained = logdrive(&drain);
    assert_eq!(drained.status.code(), Some(1), "{drained:?}");
    let stderr_text = text(&drained.stderr);
    assert!(stderr_text.contains("0 records delivered, 5 stored"), "{stderr_text}");
    assert!(
        stderr_text.contains("; not connected: 127.") || stderr_text.contains("no address"),
        "{stderr_text}"
    );
    assert!(
        stderr_text.contains("not drained: ") && stderr_text.contains(": 5 records"),
        "{stderr_text}"
    );
    let remaining = text(&spool(&spool_dir).stdout);
    assert!(
        remaining.contains("\"owner\":\"dead\"") && remaining.contains("\"records\":5"),
        "{remaining}"
    );
}

#[test]
fn draining_a_tls_spool_in_cleartext_requires_an_option() {
    let dir = tempfile::tempdir().unwrap();
    let (spool_dir, received) = (dir.path().join("spool"), dir.path().join("received"));
    let url = unreachable_url().replace("receivers://", "receivers+tls://");
    let mut ship = Ship::start(&url, &spool_dir, "app");
    ship.write(&lines(0, 5));
    let shown = wait_for("\"records\":5", || spool(&spool_dir));
    assert!(shown.contains("\"destination\":\"receivers+tls://127."), "{shown}");
    ship.kill();
    let receiver = ReceiverProcess::start(&received, &[]);
    let url = format!("receivers://{}/app", receiver.address);
    let refused = drain(&spool_dir, &url);
    let stderr_text = text(&refused.stderr);
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    assert!(stderr_text.contains("5 records for receivers+tls://127."), "{stderr_text}");
    let allowed = drain(&spool_dir, &format!("{url}?adoption.insecure_cleartext=true"));
    assert_eq!(allowed.status.code(), Some(0), "{allowed:?}");
    assert_eq!(cat(&received), lines(0, 5));
}

/// Another version of logdrive can leave such rings.
#[test]
fn unreadable_rings_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let (spool_dir, received) = (dir.path().join("spool"), dir.path().join("received"));
    let mut ship = Ship::start(&unreachable_url(), &spool_dir, "app");
    ship.write(&lines(0, 5));
    wait_for("\"records\":5", || spool(&spool_dir));
    ship.kill();
    let rings = slots_below(&dir.path().join("spool-rings")).remove(0);
    let arena = std::fs::OpenOptions::new().write(true).open(rings.join("arena")).unwrap();
    arena.write_all_at(&[0xff; 128], 0).unwrap();
    let receiver = ReceiverProcess::start(&received, &[]);
    let url = format!("receivers://{}/app", receiver.address);
    for _again in 0..2 {
        let drained = drain(&spool_dir, &url);
        assert_eq!(drained.status.code(), Some(1), "{drained:?}");
        assert!(text(&drained.stderr).contains("that this version cannot read"), "{drained:?}");
        let shown = spool(&spool_dir);
        assert_eq!(shown.status.code(), Some(1));
        assert!(!text(&shown.stdout).contains("\"unreadable_arena_bytes\":null"), "{shown:?}");
    }
    assert_eq!(cat(&received), lines(0, 5), "what had left the rings");
}

#[test]
fn invalid_files_and_wrong_directories_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    let spool_dir = dir.path().join("spool");
    let slot = spool_dir.join("app").join("ab".repeat(16));
    std::fs::create_dir_all(&slot).unwrap();
    std::fs::write(spool_dir.join("notes"), b"not a slot").unwrap();
    std::fs::write(slot.join("00000000000000000001.seg"), [0xee; 9000]).unwrap();
    std::fs::write(slot.join("slot"), [0xff; 100]).unwrap();
    let mut child = Command::new("mkfifo").arg(slot.join("2.seg")).spawn().unwrap();
    assert!(child.wait().unwrap().success());
    let shown = logdrive(&["spool", path(&spool_dir)]);
    let table = text(&shown.stdout);
    assert_eq!(shown.status.code(), Some(1), "{shown:?}");
    assert!(table.contains("owner dead\n  waiting  0 records in 0 batches"), "{table}");
    assert!(table.contains("00001.seg: invalid segment"), "{table}");
    assert!(table.contains("2.seg: is not a regular file"), "{table}");

    for part in [&slot, slot.parent().unwrap()] {
        let error = logdrive(&["spool", path(part)]);
        assert_eq!(error.status.code(), Some(2));
        let hint = format!("directory; use {}", path(&spool_dir));
        assert!(text(&error.stderr).contains(&hint), "{error:?}");
    }
    let absent = dir.path().join("absent");
    for command in [&["spool", path(&absent)][..], &["drain", path(&absent), "--to", "kafka://h/t"]]
    {
        let error = logdrive(command);
        assert_eq!(error.status.code(), Some(2));
        assert!(text(&error.stderr).contains("absent: No such file"), "{error:?}");
    }
    let typo = logdrive(&["drain", path(&spool_dir), "--to", "kafka://h/t", "--set", "lnger=5ms"]);
    assert_eq!(typo.status.code(), Some(2));
    assert!(text(&typo.stderr).contains("linger"), "{typo:?}");
}

#[test]
fn help_fits_80_columns_and_completion_and_man_list_options() {
    for command in ["receive", "ship", "cat", "verify", "spool", "drain", "completion", "man"] {
        let help = text(&logdrive(&[command, "--help"]).stdout);
        assert!(help.contains("Usage: "), "{help}");
        let wide: Vec<_> = help.lines().filter(|line| line.chars().count() > 80).collect();
        assert!(wide.is_empty(), "{command}: {wide:#?}");
    }
    let script = logdrive(&["completion", "bash"]).stdout;
    let complete = "COMP_WORDS=(logdrive cat --fol); COMP_CWORD=2; \
        _logdrive logdrive --fol cat; echo \"${COMPREPLY[*]}\"";
    let script = [&script[..], complete.as_bytes()].concat();
    let bash = Command::new("bash").arg("-c").arg(text(&script)).output().unwrap();
    assert_eq!(text(&bash.stdout), "--follow\n", "{bash:?}");
    let page = text(&logdrive(&["man", "cat"]).stdout);
    assert!(page.contains("\n.TH logdrive-cat 1 ") && page.contains("\\-\\-follow"), "{page}");
    assert!(text(&logdrive(&["man"]).stdout).contains("logdrive\\-ship(1)"));
    assert_eq!(logdrive(&["man", "sing"]).status.code(), Some(2));
}
