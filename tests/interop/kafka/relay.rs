//! A relay that forwards to a Kafka cluster.

use std::path::Path;

use logdrive::config::Config;
use logdrive::receiver::{Acknowledge, Forward, Options, Receiver};
use logdrive::{Client, Severity};

use crate::kafka::chaos::DEADLINE;
use crate::kafka::peers::{Peer, consume};
use crate::kafka::records::{Arrived, text};
use crate::support::scale::scaled;

/// Starts a relay to the cluster, and returns it with the options of a client for it.
fn relay(bootstrap: &str, dir: &Path) -> (Receiver, String) {
    let next = format!("kafka://{bootstrap}/any?ring.dir={}", dir.join("rings").display());
    let config = Config::from_url(&next).unwrap();
    let relay = Receiver::start(Options {
        forward: Some(Forward { config, acknowledge: Acknowledge::Delivered }),
        ..Options::new("127.0.0.1:0".parse().unwrap(), dir.join("relay"))
    })
    .unwrap();
    let options = format!(
        "ring.full=block&ring.full_deadline=1m&ring.dir={}",
        dir.join("producer").display()
    );
    (relay, options)
}

#[test]
fn a_relay_into_a_cluster_delivers_each_record_once() {
    let mut kfake = Peer::kfake(2, &[]);
    kfake.execute("create relayed 3");
    let dir = tempfile::tempdir().unwrap();
    let (relay, options) = relay(&kfake.bootstrap, dir.path());
    let url = format!("receivers://{}/relayed?{options}", relay.local_addr());
    let client = Client::open(&url).unwrap();
    let count = scaled(5_000, 25_000);
    for number in 0..count {
        client.log(Severity::Info, text("relayed", number)).unwrap();
    }
    let stats = client.close(DEADLINE).unwrap();
    assert_eq!(stats.sender.delivered, count);
    // Acknowledged records must be consumable immediately.
    let arrived = Arrived::new(&consume(&kfake.bootstrap, "relayed"));
    arrived.check("relayed", count);
    assert_eq!(arrived.count(), count);
    assert_eq!(relay.shutdown(DEADLINE).unwrap().panics, 0);
}

/// The relay does not bisect, so the application isolates and counts the bad records. No good
/// record is duplicated.
#[test]
fn application_isolates_records_rejected_behind_a_relay() {
    let mut kfake = Peer::kfake(1, &[]);
    kfake.execute("create refused 2");
    kfake.execute("poison 87 0 POISON");
    kfake.execute("limit 6000");
    let dir = tempfile::tempdir().unwrap();
    let (relay, options) = relay(&kfake.bootstrap, dir.path());
    let url = format!("receivers://{}/refused?codec=none&{options}", relay.local_addr());
    let client = Client::open(&url).unwrap();
    let is_poison = |number: &u64| number % 97 == 5;
    let count = scaled(2_000, 10_000);
    for number in 0..count {
        let text = text("good", number);
        let marker = if is_poison(&number) { "POISON " } else { "" };
        client.log(Severity::Info, format!("{marker}{text}")).unwrap();
    }
    client.flush(DEADLINE).unwrap();
    let stats = client.close(DEADLINE).unwrap();
    let poisoned = (0..count).filter(is_poison).count() as u64;
    assert_eq!(stats.sender.dropped, [("rejected", poisoned)], "{stats:?}");
    assert_eq!(stats.sender.delivered, stats.accepted - poisoned, "{stats:?}");
    // Retried batches can be reordered across connections to a receiver.
    let (_disorder, numbers) = Arrived::new(&consume(&kfake.bootstrap, "refused")).numbers("good");
    let good: Vec<u64> = (0..count).filter(|number| !is_poison(number)).collect();
    assert_eq!(numbers, good, "missing 0, duplicated 0");
    assert_eq!(relay.shutdown(DEADLINE).unwrap().panics, 0);
}
