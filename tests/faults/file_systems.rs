//! Fault 30: file systems that are unsuitable for mmap, or read-only.

use std::fs;
use std::path::{Path, PathBuf};

use logdrive::{Client, Config, Severity};

use crate::delivered;
use crate::delivered::Delivered;
use crate::mount::{Kind, Mount};
use crate::row::Row;
use crate::support::application::Application;
use crate::support::oracle::OutcomeCounts;
use crate::support::test_env::{TestEnv, slots_below};
use crate::support::{ReceiverProcess, reserved_address, wait};

const OPTIONS: &str =
    "name=application&spool.full=block&ring.full=block&ring.bytes_max=4MiB&poll.idle=5ms";
const KINDS: [(Kind, &str); 6] = [
    (Kind::Tmpfs, "mmap"),
    (Kind::Ext4, "mmap"),
    (Kind::Xfs, "mmap"),
    (Kind::Btrfs, "file"),
    (Kind::Overlay, "file"),
    (Kind::Fuse, "file"),
];

#[test]
fn records_survive_kills_on_every_file_system() {
    let row = Row::begin_cases("30", "kill -9 on odd file systems", 6, 300, KINDS.len());
    let (mut counts, mut names) = (OutcomeCounts::default(), Vec::new());
    for run in 0..row.runs() {
        let (kind, store) = KINDS[run as usize % KINDS.len()];
        let mount = Mount::new(kind);
        if !names.contains(&mount.name()) {
            names.push(mount.name());
        }
        let mut random = row.random(run);
        let env = TestEnv::new();
        let dirs = [env.receiver_dir(0)];
        let address = reserved_address();
        let options = format!("{OPTIONS}&spool.dir={}", mount.dir().join("spool").display());
        let url = env.url_of_topic("odd", &[address], &options);
        let mut accepted = Vec::new();
        for again in 0..3 {
            let counters = env.memory_file(&format!("counters-{again}"));
            let mut application = Application::start(again, &url, &counters, None);
            application.wait_for(1 + random.below(1_000));
            accepted.push(application.kill());
        }
        let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
        let stats = env.drain(&url);
        assert_eq!(stats.spool_store, store, "on {}", mount.name());
        let verdict = Delivered::read(&dirs, "odd").check(&accepted, 0);
        verdict.assert_clean(&format!("{} run {run}", mount.name()));
        delivered::assert_accounted(&dirs);
        let spool = mount.dir().join("spool");
        let remaining = match kind {
            Kind::Fuse => remaining_files_on_fuse(&env, &spool),
            _ => env.remaining_slots(&spool),
        };
        assert!(remaining.is_empty(), "left behind on {}: {remaining:?}", mount.name());
        counts += verdict;
        row.complete(1);
    }
    row.finish(&names.join(" "), &counts);
}

/// FUSE removes a deleted file some time after its last close, so an empty slot directory can
/// remain until the next client logs. Returns everything else.
fn remaining_files_on_fuse(env: &TestEnv, spool: &Path) -> Vec<PathBuf> {
    let mut remaining = Vec::new();
    wait::until("FUSE removes its hidden files", || {
        remaining = env.remaining_slots(spool);
        !remaining.iter().any(|path| path.to_string_lossy().contains(".fuse_hidden"))
    });
    let slots = slots_below(spool);
    remaining.retain(|path| !slots.contains(path));
    remaining
}

#[test]
fn a_slot_on_fuse_is_removed_although_a_deleted_file_was_open() {
    let (mount, env) = (Mount::new(Kind::Fuse), TestEnv::new());
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let spool = mount.dir().join("spool");
    let url = env.url(&[receiver.address], &format!("spool.dir={}", spool.display()));
    let client = Client::open(&url).unwrap();
    client.info("record");
    client.flush(wait::TIMEOUT).unwrap();
    let slot = slots_below(&spool).remove(0);
    let ledger = fs::File::open(slot.join("ledger")).unwrap();
    client.close(wait::TIMEOUT).unwrap();
    drop(ledger);
    assert_eq!(remaining_files_on_fuse(&env, &spool), Vec::<PathBuf>::new());
    let next = Client::open(&url).unwrap();
    next.info("record");
    wait::until("the next client removes the directory", || !slot.exists());
    next.close(wait::TIMEOUT).unwrap();
}

#[test]
fn read_only_disk_is_used_once_it_becomes_writable() {
    let row = Row::begin("30", "read-only at the start", 1, 20);
    let mut delivered = 0;
    for _ in 0..row.runs() {
        let mount = Mount::new(Kind::Ext4);
        mount.remount("ro");
        let env = TestEnv::new();
        let address = reserved_address();
        let dir = mount.dir().join("spool");
        let options = format!("{OPTIONS}&codec=none&spool.dir={}", dir.display());
        let url = env.url_of_topic("ro", &[address], &options);
        let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
        let log = |from: u64| (from..from + 50).for_each(|n| client.info(format!("{n:01000}")));
        log(0);
        wait::until("memory mode", || client.stats().spool_memory_mode);
        mount.remount("rw");
        wait::until("the disk is used", || !client.stats().spool_memory_mode);
        wait::until("what was in memory is on the disk", || {
            let stats = client.stats();
            stats.spool_memory_bytes == 0 && stats.spool_segments_rehomed == 1
        });
        log(50);
        client.log(Severity::Error, "last").unwrap();
        let slot = env.slots(&dir);
        assert_eq!(slot.len(), 1);
        assert!(fs::read_dir(&slot[0]).unwrap().count() >= 4, "lock, slot, ledger, a segment");
        let dirs = [env.receiver_dir(0)];
        let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
        let stats = client.close(wait::TIMEOUT).unwrap();
        assert_eq!((stats.sender.delivered, stats.sender.damaged), (101, 0), "{stats:?}");
        delivered += stats.sender.delivered;
        env.assert_no_slots(&dir);
        row.complete(1);
    }
    row.finish(
        "0 failed starts",
        &OutcomeCounts { accepted: delivered, delivered, ..OutcomeCounts::default() },
    );
}
