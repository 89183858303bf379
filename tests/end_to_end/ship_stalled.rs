//! `logdrive ship` when it cannot make progress: the spool is full during an outage, or a record is
//! rejected.

use std::fs::File;
use std::io::{Read, Write};

use crate::ship::{ShipProcess, field, named_pipe, wait_for_full_spool};
use crate::support::scripted::ScriptedReceiver;
use crate::support::test_env::{TestEnv, assert_same_lines, cat_lines, run};
use crate::support::{LOSS_REPORT, ReceiverProcess, reserved_address, wait};

/// More bytes than the spool and the rings hold, so that the command blocks.
const INPUT_BYTES: usize = 24 << 20;
/// Options for a small spool without compression.
const SMALL_SPOOL: &str = "ring.bytes_max=1MiB&spool.bytes_max=16MiB&codec=none";

/// Line `number`, of `bytes` bytes with its newline.
fn line_of(number: usize, bytes: usize) -> Vec<u8> {
    let mut line = format!("line {number} ").into_bytes();
    line.resize(bytes - 1, b'y');
    line.push(b'\n');
    line
}

/// The line length. It divides the size of a pipe read, so no line is split.
const LINE_BYTES: usize = 128;

/// The unread rest of a pipe, up to one byte after the last line. It must always be drained,
/// because the writer blocks on it.
struct Unread<'a> {
    pipe: &'a File,
    is_done: bool,
}

impl Unread<'_> {
    /// Drains the pipe and returns the number of lines.
    fn count(&mut self) -> u64 {
        let (mut count, mut bytes) = (0, [0; LINE_BYTES]);
        while !self.is_done {
            self.is_done = self.pipe.read(&mut bytes).unwrap() < LINE_BYTES;
            count += u64::from(!self.is_done);
        }
        count
    }
}

impl Drop for Unread<'_> {
    fn drop(&mut self) {
        self.count();
    }
}

/// Above 90 % of the spool, INFO calls are refused with a different code than for a full ring. They
/// must be retried too.
#[test]
fn a_nearly_full_spool_drops_nothing() {
    const LONG: usize = 8 << 10;
    let env = TestEnv::new();
    let address = reserved_address();
    let url = env.url(&[address], SMALL_SPOOL);
    let mut shipping = ShipProcess::start(&url, &["--set", "ring.full_deadline=1ms"], &[]);
    let lines: Vec<_> = (0..INPUT_BYTES / LONG).map(|n| line_of(n, LONG)).collect();
    let mut input = shipping.0.stdin.take().unwrap();
    let _receiver = std::thread::scope(|scope| {
        scope.spawn(|| {
            for line in &lines {
                input.write_all(line).unwrap();
            }
        });
        wait_for_full_spool(&env);
        ReceiverProcess::start_at(address, &env.receiver_dir(0), &[])
    });
    drop(input);
    let (code, summary) = shipping.finish();
    assert_eq!(code, Some(0), "{summary}");
    assert!(summary.contains("\"dropped\":{},\"refused\":{}"), "{summary}");
    let expected: Vec<_> = lines.iter().map(|line| line[..line.len() - 1].to_vec()).collect();
    assert_same_lines(&cat_lines(&[env.receiver_dir(0)]), &expected);
}

/// Thousands of lines were read and none is accepted. They share one grace period, and each is
/// counted.
#[test]
fn a_terminated_ship_counts_what_it_read_and_could_not_log() {
    let env = TestEnv::new();
    let address = reserved_address();
    let url = env.url(&[address], SMALL_SPOOL);
    let pipe_path = env.file("pipe");
    named_pipe(&pipe_path);
    let shipping = ShipProcess::start(&url, &[], std::slice::from_ref(&pipe_path));
    // Opened for reading and writing, the pipe never ends, and the test can read what the command
    // did not.
    let pipe = File::options().read(true).write(true).open(&pipe_path).unwrap();
    let lines: Vec<_> = (0..INPUT_BYTES / LINE_BYTES).map(|n| line_of(n, LINE_BYTES)).collect();
    let (code, summary, unread) = std::thread::scope(|scope| {
        scope.spawn(|| {
            for lines in lines.chunks(32) {
                (&pipe).write_all(&lines.concat()).unwrap();
            }
            (&pipe).write_all(&[0]).unwrap();
        });
        let mut unread = Unread { pipe: &pipe, is_done: false };
        wait_for_full_spool(&env);
        shipping.terminate();
        let (code, summary) = shipping.wait();
        let unread = unread.count();
        (code, summary, unread)
    });
    assert_eq!(code, Some(1), "{summary}");
    let (accepted, stopped) = (field(&summary, "accepted"), field(&summary, "stopped"));
    assert!(stopped > 0, "{summary}");
    assert_eq!(accepted + stopped + unread, lines.len() as u64, "{summary}");
    assert_eq!(field(&summary, "stored"), accepted, "{summary}");

    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    let (code, summary) = ShipProcess::start(&url, &[], &[]).finish();
    assert_eq!(code, Some(0), "{summary}");
    let accepted = &lines[..accepted as usize];
    let expected: Vec<_> = accepted.iter().map(|line| line[..line.len() - 1].to_vec()).collect();
    assert_same_lines(&cat_lines(&[env.receiver_dir(0)]), &expected);
}

/// With no receiver and more input than fits, the command reports the unread bytes and exits.
#[test]
fn deadline_stops_ship_when_the_spool_is_full() {
    let env = TestEnv::new();
    let url = env.url(&[reserved_address()], SMALL_SPOOL);
    let input = env.file("much.log");
    let lines: Vec<_> = (0..INPUT_BYTES / LINE_BYTES).map(|n| line_of(n, LINE_BYTES)).collect();
    std::fs::write(&input, lines.concat()).unwrap();
    let arguments = ["--deadline", "200ms", "--set", "ring.full_deadline=10ms"];
    let (code, summary) = ShipProcess::start(&url, &arguments, &[input]).wait();
    assert_eq!(code, Some(1), "{summary}");
    let (accepted, stopped) = (field(&summary, "accepted"), field(&summary, "stopped"));
    let unread = field(&summary, "unread_bytes");
    assert!(accepted > 0 && unread > 0, "{summary}");
    // A partly read line counts as stopped.
    let read = (accepted + stopped) * LINE_BYTES as u64;
    let all = INPUT_BYTES as u64;
    assert!((all..all + LINE_BYTES as u64).contains(&(read + unread)), "{summary}");
}

/// A loss report is a numbered record, so the summary includes it.
#[test]
fn summary_includes_loss_reports() {
    let env = TestEnv::new();
    let receiver = ScriptedReceiver::start(&[87], 0);
    let mut shipping = ShipProcess::start(&env.url(&[receiver.address], ""), &[], &[]);
    shipping.send(b"refused\n");
    wait::until("it was refused", || !receiver.seen().is_empty());
    shipping.send(b"taken\n");
    let (code, summary) = shipping.finish();
    assert_eq!(code, Some(1), "{summary}");
    let stored = receiver.stored();
    let is_report = |value: &&Vec<u8>| value.starts_with(LOSS_REPORT.as_bytes());
    let reports = stored.iter().filter(is_report).count() as u64;
    assert!(reports > 0, "{summary}");
    assert_eq!(field(&summary, "loss_reports"), reports, "{summary}");
    assert_eq!(field(&summary, "accepted"), 2 + reports, "{summary}");
    assert_eq!(field(&summary, "delivered"), 1 + reports, "{summary}");
    assert_eq!(field(&summary, "stored"), 0, "{summary}");
    assert!(summary.contains("\"dropped\":{\"rejected\":1}"), "{summary}");

    // Write the batches as a receiver would, so that `verify` can read them.
    let dir = env.receiver_dir(0);
    std::fs::create_dir_all(dir.join("lines-0")).unwrap();
    let mut segment = File::create(dir.join("lines-0/00000000000000000000.log")).unwrap();
    let mut offset = 0i64;
    for seen in receiver.seen().iter().filter(|seen| seen.code == 0) {
        segment.write_all(&offset.to_be_bytes()).unwrap();
        segment.write_all(&seen.bytes[8..]).unwrap();
        offset += seen.values.len() as i64;
    }
    let (_, instances) = summary.split_once("\"instances\":{\"").unwrap();
    let expect = format!("--expect={}:{}", &instances[..32], field(&summary, &instances[..32]));
    let (code, out) = run("verify", &[dir], &[&expect]);
    let out = String::from_utf8(out).unwrap();
    assert!(code == Some(1) && out.contains(" LOST") && !out.contains("NOT complete"), "{out}");
}
