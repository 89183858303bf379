//! The topic limit of receivers and relays.

use crate::support::test_env::TestEnv;
use crate::support::{BatchSpec, Client, ReceiverProcess, cat, reserved_address, wait};

#[test]
fn topic_limit_is_reported_and_raising_it_admits_the_topic() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start_at(address, &dir, &["--topics-max", "1"]);
    assert_eq!(Client::connect(address).produce("old", &BatchSpec::of(0, 1).batch()).unwrap().0, 0);
    let client = env.client(&[address], "");
    client.info("new");
    wait::until("it is refused", || {
        client.stats().sender.delivery_errors().contains("--topics-max")
    });
    assert!(!client.stats().sender.delivery_errors().contains("disk"));
    receiver.terminate();
    let _receiver = ReceiverProcess::start_at(address, &dir, &["--topics-max", "2"]);
    client.close(wait::TIMEOUT).unwrap();
    assert_eq!(cat(&[dir.to_str().unwrap()]), ["record 0 of instance 1", "new"]);
}

#[test]
fn a_topic_that_retention_has_emptied_makes_room() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &["--topics-max", "1", "--keep", "1s"]);
    let mut producer = Client::connect(receiver.address);
    assert_eq!(producer.produce("old", &BatchSpec::of(0, 1).batch()).unwrap(), (0, 0));
    let batch = BatchSpec::of(1, 1).batch();
    let (code, _) = producer.produce("new", &batch).unwrap();
    assert!(code != 0 || !dir.join("old-0").exists(), "admitted beside the old topic");
    wait::until("it is admitted", || producer.produce("new", &batch).unwrap() == (0, 0));
    assert!(dir.join("new-0").exists() && !dir.join("old-0").exists());
}

#[test]
fn a_relay_counts_only_topics_with_pending_batches() {
    let (env, next_hop) = (TestEnv::new(), reserved_address());
    let url = env.url(&[next_hop], "");
    let flags = ["--topics-max", "1", "--forward", &url, "--forward-ack", "stored"];
    let relay = ReceiverProcess::start(&env.receiver_dir(1), &flags);
    let mut producer = Client::connect(relay.address);
    assert_eq!(producer.produce("old", &BatchSpec::of(0, 1).batch()).unwrap().0, 0);
    let batch = BatchSpec::of(1, 1).batch();
    assert_ne!(producer.produce("new", &batch).unwrap().0, 0);
    let dir = env.receiver_dir(0);
    let _receiver = ReceiverProcess::start_at(next_hop, &dir, &[]);
    wait::until("it is admitted", || producer.produce("new", &batch).unwrap().0 == 0);
    wait::until("both are forwarded", || cat(&[dir.to_str().unwrap()]).len() == 2);
}
