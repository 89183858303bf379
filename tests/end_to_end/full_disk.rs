//! A disk on which no file can be created during an outage: records are evicted only if that frees
//! space.

use std::fs;
use std::os::unix::fs::symlink;

use logdrive::{Client, Severity};

use crate::support::test_env::{TestEnv, verify};
use crate::support::{ReceiverProcess, reserved_address, wait};

const OPTIONS: &str = "codec=none&spool.segment_bytes=4MiB&spool.memory_bytes_max=8MiB&poll.idle=5ms\
    &ring.bytes_max=1MiB&ring.full=block&ring.full_deadline=500ms";
/// Records of about a kilobyte that fill a segment.
const SEGMENT_RECORDS: u64 = 4 << 10;
const BACKLOG_SEGMENTS: u64 = 8;

/// Logs `records` records or stops at the first refusal, and returns the number accepted.
fn log(client: &Client, records: u64) -> u64 {
    let is_accepted = |number: &u64| client.log(Severity::Info, format!("{number:01000}")).is_ok();
    (0..records).take_while(is_accepted).count() as u64
}

#[test]
fn unwritable_ledger_does_not_evict_the_backlog() {
    let env = TestEnv::new();
    let address = reserved_address();
    let options = format!("{OPTIONS}&spool.dir={}", env.spool_dir().display());
    let client = env.client(&[address], &options);
    let mut accepted = log(&client, BACKLOG_SEGMENTS * SEGMENT_RECORDS);
    let slot = env.slots(&env.spool_dir()).remove(0);
    // The segment that is allocated ahead has this name until it is used.
    let next = slot.join("next.new");
    wait::until("the next segment is not allocated yet", || {
        accepted += log(&client, 100);
        wait::until("all is stored", || client.stats().sender.stored == accepted);
        fs::create_dir(&next).is_ok()
    });
    let ledger = slot.join("ledger");
    fs::remove_file(&ledger).unwrap();
    symlink("nowhere/to/be/found", &ledger).unwrap();
    // A slow disk also causes a refusal.
    wait::until("the spool is in memory", || {
        log(&client, 2 * BACKLOG_SEGMENTS * SEGMENT_RECORDS);
        client.stats().spool_memory_mode
    });
    let stats = client.stats();
    // The first eviction shows that evicting frees no space.
    assert!(stats.dropped_total() <= SEGMENT_RECORDS, "{stats:?}");

    fs::remove_file(&ledger).unwrap();
    fs::remove_dir(&next).unwrap();
    let dir = env.receiver_dir(0);
    let _receiver = ReceiverProcess::start_at(address, &dir, &[]);
    let stats = client.close(wait::TIMEOUT).unwrap();
    let ended = stats.sender.delivered + stats.dropped_total();
    assert_eq!((stats.accepted, stats.sender.stored), (ended, 0), "{stats:?}");
    verify(&[dir]);
}
