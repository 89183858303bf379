//! A receiver's disk fills completely, and later has space again.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use crate::mount::{Kind, Mount};
use crate::support::test_env::{TestEnv, verify};
use crate::support::{BatchSpec, Client, ReceiverProcess, is_ready, reserved_address, wait};

/// Uses up every free block and inode of the file system of `dir`.
fn exhaust(dir: &Path) {
    let mut filler = fs::File::create(dir.join("filler")).unwrap();
    while filler.write_all(&[1; 4096]).is_ok() {}
    let mut number = 0;
    while fs::File::create(dir.join(format!("filler-{number}"))).is_ok() {
        number += 1;
    }
}

fn segments(partition: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(partition).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|it| it == "log")).collect()
}

/// The only data is the newest segment, with a torn tail. Neither that tail, nor the next segment,
/// nor the list of deleted records can be written until the segment is gone.
#[test]
fn retention_needs_no_free_block_or_inode() {
    let (mount, env) = (Mount::new(Kind::Tmpfs), TestEnv::new());
    mount.remount("size=1m,nr_inodes=32");
    let dir = mount.dir().join("logs");
    let receiver = ReceiverProcess::start(&dir, &[]);
    let address = receiver.address;
    let url = env.url_of_topic("full", &[address], "codec=none");
    let client = logdrive::Client::start(&logdrive::Config::from_url(&url).unwrap()).unwrap();
    for _ in 0..100 {
        client.info("x".repeat(2_000));
    }
    client.flush(wait::TIMEOUT).unwrap();
    receiver.terminate();
    let partition = dir.join("full-0");
    let old = segments(&partition).remove(0);
    fs::File::options().append(true).open(&old).unwrap().write_all(b"torn").unwrap();
    exhaust(&mount.dir());

    let receiver = ReceiverProcess::start_at(address, &dir, &["--keep", "1s"]);
    wait::until("the segment is deleted", || !old.exists());
    wait::until("the deletion is recorded", || dir.join("deleted").exists());
    fs::remove_file(mount.dir().join("filler-0")).unwrap();
    client.info("after");
    client.close(wait::TIMEOUT).unwrap();
    receiver.terminate();
    assert_eq!(segments(&partition), [partition.join("00000000000000000100.log")]);
    verify(&[dir]);
}

/// A load balancer sends nothing to a receiver that is not ready, so no batch follows the failure.
#[test]
fn a_receiver_is_not_ready_while_its_disk_is_full() {
    let (mount, metrics) = (Mount::new(Kind::Tmpfs), reserved_address());
    mount.remount("size=1m,nr_inodes=32");
    let flags = ["--metrics", &metrics.to_string()];
    let receiver = ReceiverProcess::start(&mount.dir().join("logs"), &flags);
    assert_eq!(is_ready(metrics), Some(true));
    exhaust(&mount.dir());
    wait::until("it is not ready", || is_ready(metrics) == Some(false));
    let mut producer = Client::connect(receiver.address);
    assert_eq!(producer.produce("full", &BatchSpec::of(0, 1).batch()).unwrap().0, 56);
    fs::remove_file(mount.dir().join("filler")).unwrap();
    wait::until("it is ready again", || is_ready(metrics) == Some(true));
}
