//! `logdrive ship`: `logdrive cat` returns its input byte for byte.

use std::fs;
use std::fs::File;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::support::test_env::{TestEnv, assert_same_lines, bytes_below, cat_lines, run, verify};
use crate::support::{ReceiverProcess, lines, reserved_address, wait};

/// A `logdrive ship`; killed when dropped.
pub struct ShipProcess(pub Child);

impl ShipProcess {
    pub fn start(url: &str, arguments: &[&str], files: &[PathBuf]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["ship", "--json", "--to", url]).args(arguments).args(files);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        Self(command.spawn().unwrap())
    }

    pub fn send(&mut self, bytes: &[u8]) {
        self.0.stdin.as_mut().unwrap().write_all(bytes).unwrap();
    }

    fn is_running(&mut self) -> bool {
        self.0.try_wait().unwrap().is_none()
    }

    pub fn terminate(&self) {
        crate::support::process::signal(self.0.id(), "TERM");
    }

    /// Closes standard input, waits for the exit, and returns the exit code and summary.
    pub fn finish(mut self) -> (Option<i32>, String) {
        drop(self.0.stdin.take());
        self.wait()
    }

    /// Waits for the exit, and returns the exit code and summary.
    pub fn wait(mut self) -> (Option<i32>, String) {
        wait::until("ship ends", || self.0.try_wait().unwrap().is_some());
        let status = self.0.wait().unwrap();
        let mut summary = String::new();
        self.0.stdout.as_mut().unwrap().read_to_string(&mut summary).unwrap();
        (status.code(), summary)
    }
}

impl Drop for ShipProcess {
    fn drop(&mut self) {
        // Both calls fail if the process has already exited.
        let _killed = self.0.kill();
        let _reaped = self.0.wait();
    }
}

/// Returns the number in the field `name` of a JSON summary.
pub fn field(summary: &str, name: &str) -> u64 {
    let (_, rest) = summary.split_once(&format!("\"{name}\":")).unwrap();
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().unwrap_or_else(|_| panic!("no {name} in {summary}"))
}

/// Waits until the running `ship` reports that its spool has refused or delayed a record.
pub fn wait_for_full_spool(env: &TestEnv) {
    let rings = env.ring_dir();
    wait::until("the spool is full", || {
        let (_, json) = run("top", &[], &["--json", "--dir", rings.to_str().unwrap()]);
        let json = String::from_utf8(json).unwrap();
        json.split("\"spool_full\":").skip(1).any(|count| !count.starts_with('0'))
    });
}

pub fn named_pipe(path: &Path) {
    assert!(Command::new("mkfifo").arg(path).status().unwrap().success());
}

/// Ships real files through two receivers, one of which is killed and restarted. The last input is
/// a pipe that the test holds open, so that the kill precedes the end on any machine.
#[test]
fn files_survive_the_kill_of_a_receiver() {
    let env = TestEnv::new();
    let files = lines::files(env.disk());
    let mut files: Vec<_> = files.iter().cycle().take(files.len() * 3).cloned().collect();
    let mut expected = Vec::new();
    for file in &files {
        expected.extend(lines::lines_of(&fs::read(file).unwrap()));
    }
    let pipe_path = env.file("pipe");
    named_pipe(&pipe_path);
    files.push(pipe_path.clone());
    let dirs = [env.receiver_dir(0), env.receiver_dir(1)];
    let addresses = [reserved_address(), reserved_address()];
    let first = ReceiverProcess::start_at(addresses[0], &dirs[0], &[]);
    let _second = ReceiverProcess::start_at(addresses[1], &dirs[1], &[]);

    let url = env.url(&addresses, "batch.bytes=16KiB&spool.bytes_max=16MiB&linger=5ms");
    let mut shipping = ShipProcess::start(&url, &[], &files);
    let mut pipe = File::options().write(true).open(&pipe_path).unwrap();
    wait::until("both receivers store", || {
        dirs.iter().all(|dir| bytes_below(&dir.join("lines-0")) > 0)
    });
    first.kill();
    let before = bytes_below(&dirs[0]);
    let mut number = 0;
    let mut write_line = |pipe: &mut File, expected: &mut Vec<Vec<u8>>| {
        number += 1;
        let line = format!("line {number} while a receiver was away");
        writeln!(pipe, "{line}").unwrap();
        expected.push(line.into_bytes());
    };
    (0..1000).for_each(|_| write_line(&mut pipe, &mut expected));
    let _first = ReceiverProcess::start_at(addresses[0], &dirs[0], &[]);
    wait::until("the restarted receiver gets its share", || {
        write_line(&mut pipe, &mut expected);
        bytes_below(&dirs[0]) > before
    });
    assert!(shipping.is_running());
    drop(pipe);

    let (code, summary) = shipping.finish();
    assert_eq!(code, Some(0), "{summary}");
    assert_eq!(field(&summary, "delivered"), expected.len() as u64, "{summary}");
    // The summary's count works for `verify --expect`, and one more is reported as missing.
    let (_, instances) = summary.split_once("\"instances\":{\"").unwrap();
    let instance = &instances[..32];
    let accepted = field(&summary, "accepted");
    for (expect, code) in [(accepted, Some(0)), (accepted + 1, Some(1))] {
        let expect = format!("--expect={instance}:{expect}");
        assert_eq!(run("verify", &dirs, &[&expect]).0, code, "{expect}");
    }
    // One process logged them all, so `cat` gives them back in the order in which they were read.
    assert_same_lines(&cat_lines(&dirs), &expected);
    println!("{}", verify(&dirs));
    assert!(env.slots(&env.ring_dir()).is_empty(), "nothing is left behind");
}

#[test]
fn unusual_bytes_are_preserved_and_counted() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let mut shipping = ShipProcess::start(&env.url(&[receiver.address], ""), &[], &[]);
    shipping.send(lines::ODD);
    let (code, summary) = shipping.finish();
    let expected = lines::lines_of(lines::ODD);
    let bytes: usize = expected.iter().map(Vec::len).sum();
    assert_eq!(code, Some(0), "{summary}");
    assert_eq!(cat_lines(&[env.receiver_dir(0)]), expected);
    for (name, value) in [
        ("accepted", expected.len() as u64),
        ("delivered", expected.len() as u64),
        ("stored", 0),
        ("bytes_in", bytes as u64),
        ("records", expected.len() as u64),
    ] {
        assert_eq!(field(&summary, name), value, "{name} in {summary}");
    }
    for part in
        ["\"dropped\":{}", "\"seconds\":", "\"bytes_wire\":", "\"receivers\":[{\"address\":"]
    {
        assert!(summary.contains(part), "{part} in {summary}");
    }
}

#[test]
fn oversized_line_is_counted_and_skipped() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let mut shipping = ShipProcess::start(&env.url(&[receiver.address], ""), &[], &[]);
    shipping.send(b"before\n");
    shipping.send(&vec![b'x'; 40 << 20]);
    shipping.send(b"\nafter\n");
    let (code, summary) = shipping.finish();
    assert_eq!(code, Some(1), "{summary}");
    assert!(summary.contains("\"refused\":{\"record_too_large\":1}"), "{summary}");
    assert_eq!(cat_lines(&[env.receiver_dir(0)]), [&b"before"[..], b"after"]);
}

/// Reading `/proc/self/mem` from offset 0 fails.
#[test]
fn bad_inputs_are_reported_by_location_and_skipped() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let [first, absent, packed, last] =
        ["first.log", "absent.log", "packed.log.xz", "last.log"].map(|name| env.file(name));
    fs::write(&first, format!("one\n{}\nthree\n", "x".repeat(2000))).unwrap();
    fs::write(&packed, b"\xfd7zXZ\0 and what it holds").unwrap();
    fs::write(&last, "six").unwrap();
    let url = env.url(&[receiver.address], "record.bytes_max=1KiB");
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["ship", "--to", &url]).args([first.as_path(), Path::new("/proc/self/mem")]);
    command.args([&absent, &packed]);
    let child = command.arg("-").arg(&last).stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut child = child.spawn().unwrap();
    child.stdin.take().unwrap().write_all(b"four\nfive\n").unwrap();
    let output = child.wait_with_output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{text}");
    for part in [
        "first.log, line 2: ",
        "record.bytes_max=1024: raise the limit with --set record.bytes_max=900000",
        "/proc/self/mem: ",
        "absent.log: No such file",
        "packed.log.xz: unsupported compression; use: xzcat ",
        "5 records delivered",
    ] {
        assert!(text.contains(part), "{part} in {text}");
    }
    let lines = cat_lines(&[env.receiver_dir(0)]);
    assert_eq!(lines, [&b"one"[..], b"three", b"four", b"five", b"six"]);
}

#[test]
fn utf16_and_gzip_files_are_decoded() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let files = [env.file("utf16.log"), env.file("rotated.log.1.gz")];
    let utf16 = "\u{feff}one\ntwo \u{20ac}\n".encode_utf16().flat_map(u16::to_le_bytes);
    fs::write(&files[0], utf16.collect::<Vec<u8>>()).unwrap();
    let mut packed = GzEncoder::new(File::create(&files[1]).unwrap(), Compression::fast());
    packed.write_all(b"three\nfour").unwrap();
    packed.finish().unwrap();
    let url = env.url(&[receiver.address], "");
    let (code, summary) = ShipProcess::start(&url, &[], &files).finish();
    assert_eq!(code, Some(0), "{summary}");
    let lines = cat_lines(&[env.receiver_dir(0)]);
    assert_eq!(lines, [&b"one"[..], "two \u{20ac}".as_bytes(), b"three", b"four"]);
}

/// Otherwise it would share its spool name with other runs, which may have other receivers.
#[test]
fn name_is_read_from_the_environment() {
    let env = TestEnv::new();
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["ship", "--deadline", "50ms", "--to", &env.url(&["127.0.0.1:1"], "")]);
    let mut child = command.env("LOGDRIVE_NAME", "mine").stdin(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(b"one\n").unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(1));
    assert!(!env.slots(&env.ring_dir()).is_empty(), "what was not delivered is kept");
    let names: Vec<_> = fs::read_dir(env.ring_dir()).unwrap().flatten().collect();
    assert!(names.iter().all(|name| name.file_name() == "mine"), "{names:?}");
}

#[test]
fn invalid_arguments_exit_with_code_2_and_create_no_slot() {
    let env = TestEnv::new();
    let url = env.url(&["127.0.0.1:1"], "");
    let missing = env.file("missing.log");
    let cases: &[(&[&str], &[PathBuf], &str)] = &[
        (&["--set", "linger=soon"], &[], "linger"),
        (&["--set", "lingr=5ms"], &[], "linger"),
        (&["--set", "linger"], &[], "NAME=VALUE"),
        (&[], &[missing], "missing.log"),
        (&["--deadline", "7"], &[], "unit"),
    ];
    for (arguments, files, named) in cases {
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["ship", "--to", &url]).args(*arguments).args(*files);
        let output = command.stdin(Stdio::null()).output().unwrap();
        let message = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {message}");
        assert!(message.contains(named), "{arguments:?}: {message}");
        assert!(env.slots(&env.ring_dir()).is_empty(), "{arguments:?} started something");
    }
}

/// Nothing is dropped during an outage: reading blocks, SIGTERM leaves the rest in the spool, and
/// the next run of the same name delivers it.
#[test]
fn next_run_delivers_the_spool_of_a_terminated_ship() {
    let env = TestEnv::new();
    let address = reserved_address();
    let url = env.url(&[address], "ring.bytes_max=1MiB&spool.bytes_max=16MiB&codec=none");
    let files = [env.file("input.log")];
    let lines: Vec<String> = (0..400_000).map(|n| format!("line {n} {}", "y".repeat(80))).collect();
    fs::write(&files[0], lines.join("\n")).unwrap();
    let mut shipping = ShipProcess::start(&url, &[], &files);
    let spool = env.ring_dir();
    wait_for_full_spool(&env);
    assert!(shipping.is_running());
    shipping.terminate();
    let (code, summary) = shipping.wait();
    assert_eq!(code, Some(1), "{summary}");
    let (accepted, stored) = (field(&summary, "accepted"), field(&summary, "stored"));
    assert!(accepted > 0 && accepted < lines.len() as u64, "{summary}");
    assert_eq!(stored, accepted, "{summary}");
    let stopped = field(&summary, "stopped");
    assert!(stopped > 0 && accepted + stopped <= lines.len() as u64, "{summary}");
    assert!(summary.contains(&format!("\"refused\":{{\"stopped\":{stopped}}}")), "{summary}");

    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    let (code, summary) = ShipProcess::start(&url, &[], &[]).finish();
    assert_eq!(code, Some(0), "{summary}");
    assert_eq!(field(&summary, "adopted_delivered"), accepted, "{summary}");
    let found = cat_lines(&[env.receiver_dir(0)]);
    let expected: Vec<&[u8]> = lines.iter().map(|line| line.as_bytes()).collect();
    assert_eq!(found, expected[..accepted as usize]);
    verify(&[env.receiver_dir(0)]);
    assert!(env.slots(&spool).is_empty());
}

#[test]
fn a_deadline_leaves_the_rest_stored() {
    let env = TestEnv::new();
    let address = reserved_address();
    let url = env.url(&[address], "");
    let mut shipping = ShipProcess::start(&url, &["--deadline", "50ms"], &[]);
    shipping.send(b"one\ntwo\n");
    let (code, summary) = shipping.finish();
    assert_eq!(code, Some(1), "{summary}");
    assert_eq!((field(&summary, "accepted"), field(&summary, "stored")), (2, 2), "{summary}");
    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    let (code, summary) = ShipProcess::start(&url, &[], &[]).finish();
    assert_eq!(code, Some(0), "{summary}");
    assert_eq!(cat_lines(&[env.receiver_dir(0)]), [&b"one"[..], b"two"]);
}

/// An idle pipe must not block the shutdown.
#[test]
fn sigterm_stops_ship_while_its_input_is_idle() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let url = env.url(&[receiver.address], "");
    let mut shipping = ShipProcess::start(&url, &[], &[]);
    shipping.send(b"complete\nincomplete");
    wait::until("the first line arrives", || bytes_below(&env.receiver_dir(0).join("lines-0")) > 0);
    let input = shipping.0.stdin.take();
    shipping.terminate();
    // The acknowledgement may or may not precede the signal. The next run delivers any rest.
    let (code, summary) = shipping.wait();
    drop(input);
    assert_eq!(code, Some(1), "the begin of a line was read: {summary}");
    assert_eq!((field(&summary, "accepted"), field(&summary, "stopped")), (1, 1), "{summary}");
    let (code, summary) = ShipProcess::start(&url, &[], &[]).finish();
    assert_eq!(code, Some(0), "{summary}");
    assert_eq!(cat_lines(&[env.receiver_dir(0)]), [b"complete"]);
}

#[test]
fn a_level_that_would_discard_every_line_is_a_usage_error() {
    let env = TestEnv::new();
    let url = env.url(&[reserved_address()], "level=warn");
    let output = crate::support::logdrive(&["ship", "--to", &url]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8(output.stderr).unwrap().contains("would discard every line"));
}

#[test]
fn lines_in_a_truncated_ring_file_count_as_damaged_and_not_as_waiting() {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0)];
    let address = reserved_address();
    let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
    let mut shipping = ShipProcess::start(&env.url(&[address], ""), &[], &[]);
    shipping.send(b"line\n");
    wait::until("the first line arrives", || bytes_below(&dirs[0].join("lines-0")) > 0);
    fs::write(env.slots(&env.ring_dir())[0].join("arena"), "").unwrap();
    shipping.send(&b"line\n".repeat(5));
    let (code, summary) = shipping.finish();
    let arrived = cat_lines(&dirs).iter().filter(|line| *line == b"line").count() as u64;
    assert_eq!(field(&summary, "stored"), 0, "{summary}");
    assert_eq!(field(&summary, "damaged"), 6 - arrived, "{summary}");
    assert_eq!(code, Some(1), "{summary}");
}
