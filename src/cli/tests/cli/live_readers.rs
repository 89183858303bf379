//! `cat`, `cat --follow` and `verify` while real receivers write, rotate, compress and delete.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::support::process::Running;
use crate::support::random::Random;
use crate::support::scale::scaled;
use crate::support::test_env::TestEnv;
use crate::support::{BatchSpec, Client, ReceiverProcess, logdrive, wait};

const SKIPPED: &str = "logdrive: some records were deleted before they could be read";
/// Keeps the data small enough for many reads between two deletions.
const WRITE_INTERVAL: Duration = Duration::from_millis(2);

/// The number after the last record that retention has deleted.
fn deleted_end(dirs: &[PathBuf]) -> u64 {
    let lists = dirs.iter().filter_map(|dir| fs::read_to_string(dir.join("deleted")).ok());
    lists.filter_map(|list| list.trim().rsplit([' ', '-']).next()?.parse().ok()).max().unwrap_or(0)
}

/// The record numbers of the complete lines.
fn numbers(stdout: &str) -> BTreeSet<u64> {
    let lines = stdout.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    lines.map(|line| line.split(' ').nth(1).unwrap().parse().unwrap()).collect()
}

/// Checks that each of the `required` records was printed once, and that no damage was reported.
fn check(stdout: &str, stderr: &str, mut required: Range<u64>) {
    assert!(stderr.lines().all(|line| line == SKIPPED), "{stderr}");
    let numbers = numbers(stdout);
    assert_eq!(numbers.len(), stdout.matches('\n').count(), "duplicates");
    assert_eq!(required.find(|number| !numbers.contains(number)), None, "skipped");
}

/// Stops the writer when the test ends or fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

#[test]
fn readers_skip_nothing_and_find_no_damage() {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0), env.receiver_dir(1)];
    // This also rotates every second.
    let flags = ["--keep", "3s", "--compress"];
    let receivers = dirs.each_ref().map(|dir| ReceiverProcess::start(dir, &flags));
    let names = dirs.each_ref().map(|dir| dir.to_str().unwrap());
    let (acknowledged, stop) = (AtomicU64::new(0), AtomicBool::new(false));
    let write = || {
        let mut random = Random::seeded("live readers");
        let mut clients = receivers.each_ref().map(|receiver| Client::connect(receiver.address));
        while !stop.load(Ordering::SeqCst) {
            let (first, count) = (acknowledged.load(Ordering::SeqCst), 1 + random.below(20));
            let (batch, topic) = (BatchSpec::of(first, count as u32).batch(), random.below(3));
            // Sometimes both receivers get the batch, as after a failover.
            for client in &mut clients[[0..1, 1..2, 0..2][random.below(3) as usize].clone()] {
                assert_eq!(client.produce(&format!("topic{topic}"), &batch).unwrap().0, 0);
            }
            acknowledged.store(first + count, Ordering::SeqCst);
            std::thread::sleep(WRITE_INTERVAL);
        }
    };
    let (out, err) = (env.file("follow.out"), env.file("follow.err"));
    let mut follow = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    follow.args(["cat", "--follow"]).args(names);
    follow.stdout(File::create(&out).unwrap()).stderr(File::create(&err).unwrap());
    let read = |path| fs::read_to_string(path).unwrap();
    let (_follow, start) = std::thread::scope(|scope| {
        let _stop = Stop(&stop);
        scope.spawn(write);
        wait::until("there are records", || acknowledged.load(Ordering::SeqCst) > 0);
        let follow = Running::start(&mut follow);
        wait::until("it follows", || !read(&out).is_empty());
        let start = deleted_end(&dirs);
        for _ in 0..scaled(2, 20) {
            let before = deleted_end(&dirs);
            wait::until("retention deletes more", || {
                for order in ["time", "process"] {
                    let end = acknowledged.load(Ordering::SeqCst);
                    let output = logdrive(&["cat", "--order", order, names[0], names[1]]);
                    let [out, err] = [&output.stdout, &output.stderr].map(|it| str::from_utf8(it));
                    check(out.unwrap(), err.unwrap(), deleted_end(&dirs)..end);
                    assert!(output.status.success());
                }
                let output = logdrive(&["verify", names[0], names[1]]);
                // Nothing is missing, but the run has no end.
                assert_eq!(output.status.code(), Some(3), "{output:?}");
                deleted_end(&dirs) > before
            });
        }
        (follow, start)
    });
    let end = acknowledged.into_inner();
    let required = || (if read(&err).contains(SKIPPED) { deleted_end(&dirs) } else { start })..end;
    // On an overloaded machine, retention can overtake the reader.
    wait::until("it has caught up", || {
        let printed = numbers(&read(&out));
        required().all(|number| printed.contains(&number))
    });
    check(&read(&out), &read(&err), required());
}
