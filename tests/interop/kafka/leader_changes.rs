//! librdkafka's mock cluster and kfake: leaders move while records flow.

use crate::kafka::chaos::{DEADLINE, THREADS, log_during, open, wait_until};
use crate::kafka::peers::{Peer, consume};
use crate::kafka::records::Arrived;
use crate::support::scale::scaled;

const PARTITIONS: u64 = 4;
const BROKERS: u64 = 3;

#[test]
fn leaders_move_in_librdkafkas_mock_cluster() {
    let mut mock = Peer::mock(BROKERS as u32);
    mock.execute(&format!("create moved {PARTITIONS}"));
    // One slow broker must neither block the others nor lose records.
    mock.execute("rtt 2 50");
    // The stored records are not compared, because the mock does not check sequences.
    let command = |partition, broker| format!("leader moved {partition} {}", broker + 1);
    move_leaders(&mut mock, command);
}

#[test]
fn leaders_move_in_kfake() {
    let mut kfake = Peer::kfake(BROKERS as u32, &[]);
    kfake.execute(&format!("create moved {PARTITIONS}"));
    let command = |partition, broker| format!("move moved {partition} {broker}");
    let accepted = move_leaders(&mut kfake, command);
    let arrived = Arrived::new(&consume(&kfake.bootstrap, "moved"));
    for thread in 0..THREADS {
        arrived.check(&format!("app-{thread}"), 1);
    }
    assert_eq!(arrived.count(), accepted);
}

/// Moves each partition to each broker in turn while records flow. Returns the number of accepted
/// records, all of which were delivered.
fn move_leaders(peer: &mut Peer, command: impl Fn(u64, u64) -> String) -> u64 {
    let dir = tempfile::tempdir().unwrap();
    let bootstrap = peer.bootstrap.clone();
    let client = open(&bootstrap, "moved", dir.path());
    log_during(
        &client,
        "app",
        |_, _| {},
        || {
            let delivered = || client.stats().sender.delivered;
            for turn in 0..scaled(30, 150) {
                // A flush with nothing pending would not prove progress.
                let before = delivered();
                peer.execute(&command(turn % PARTITIONS, turn % BROKERS));
                wait_until(|| delivered() > before);
                let flushed = client.flush(DEADLINE);
                assert!(flushed.is_ok(), "turn {turn}: {:?}", client.stats());
            }
        },
    );
    client.flush(DEADLINE).unwrap();
    let stats = client.stats();
    assert_eq!(stats.sender.delivered, stats.accepted, "{stats:?}");
    assert!(stats.sender.retries > 0, "no leader was moved in time: {stats:?}");
    client.close(DEADLINE).unwrap();
    stats.accepted
}
