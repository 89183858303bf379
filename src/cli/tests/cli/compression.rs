//! `logdrive receive --compress`: readers, restarts, kills and retention.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use logdrive::internals::testing::batch::Codec;
use logdrive::internals::testing::inspect::layout;

use crate::support::test_env::{TestEnv, bytes_below, cat, verify};
use crate::support::{BatchSpec, Client, ReceiverProcess, wait};

const RECORDS: u32 = 100;

/// Stores batches until the topic has `count` segments, and returns the number of records.
fn fill(dir: &Path, count: usize) -> u64 {
    let receiver = ReceiverProcess::start(dir, &["--segment-bytes", "1MiB"]);
    let mut client = Client::connect(receiver.address);
    let mut next = 0;
    while next == 0 || segments(dir).len() < count {
        let spec = BatchSpec { codec: Codec::None, ..BatchSpec::of(next, RECORDS) };
        assert_eq!(client.produce("t", &spec.batch()).unwrap().0, 0);
        next += u64::from(RECORDS);
    }
    next
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    layout::segments(&dir.join("t-0")).unwrap().into_iter().map(|it| it.path).collect()
}

fn is_compressed(segment: &Path) -> bool {
    let mut magic = [0; 8];
    File::open(segment).unwrap().read_exact(&mut magic).unwrap();
    magic == *b"LDZBLK01"
}

#[test]
fn a_kill_during_compression_loses_nothing_and_readers_see_no_difference() {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0)];
    let dir = &dirs[0];
    fill(dir, 4);
    let account = || {
        let mut account: serde_json::Value = serde_json::from_str(&verify(&dirs)).unwrap();
        account["downtimes"].take();
        account
    };
    let read = || (cat(&dirs, &[]), cat(&dirs, &["--format", "json", "--grep", "77"]), account());
    let (before, bytes) = (read(), bytes_below(dir));
    let temporary = dir.join("t-0/compressing");
    let receiver = ReceiverProcess::start(dir, &["--compress"]);
    while !temporary.exists() && !is_compressed(&segments(dir)[2]) {
        std::thread::yield_now();
    }
    receiver.kill();
    assert!(read() == before, "after the kill");

    fs::write(&temporary, "what a kill leaves").unwrap();
    drop(ReceiverProcess::start(dir, &[]));
    assert!(!temporary.exists());

    let _receiver = ReceiverProcess::start(dir, &["--compress"]);
    wait::until("all are compressed", || segments(dir)[..3].iter().all(|it| is_compressed(it)));
    assert!(read() == before, "after compression");
    assert!(!is_compressed(&segments(dir)[3]) && bytes_below(dir) < bytes / 3);
}

#[test]
fn a_compressed_segment_is_never_appended_to_and_is_deleted_by_retention() {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0)];
    let dir = &dirs[0];
    let next = fill(dir, 2) - u64::from(RECORDS);
    let [first, last] = &segments(dir)[..] else { panic!("two segments") };
    let receiver = ReceiverProcess::start(dir, &["--compress"]);
    wait::until("it is compressed", || is_compressed(first));
    receiver.kill();
    fs::remove_file(last).unwrap();

    let receiver = ReceiverProcess::start(dir, &["--compress", "--keep", "1d"]);
    let batch = BatchSpec::of(next, RECORDS).batch();
    let stored = Client::connect(receiver.address).produce("t", &batch).unwrap();
    assert_eq!(stored, (0, next.cast_signed()));
    assert!(last.exists());
    let file = File::options().append(true).open(first).unwrap();
    file.set_modified(std::time::SystemTime::UNIX_EPOCH).unwrap();
    wait::until("retention deletes it", || !first.exists());
    let verified: serde_json::Value = serde_json::from_str(&verify(&dirs)).unwrap();
    assert_eq!(verified["instances"][0]["deleted"], next);
}
