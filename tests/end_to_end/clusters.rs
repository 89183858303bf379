//! Cluster changes: a cluster recreated at the same address, where old producer IDs belong to other
//! producers; restarted brokers; and Kafka-compatible services.

use std::collections::BTreeSet;
use std::time::Duration;

use logdrive::{Client, Config, Severity};

use crate::support::scripted::{Fault, REQUEST_TIMED_OUT, ReceivedBatch, ScriptedReceiver};
use crate::support::test_env::TestEnv;
use crate::support::wait;

fn open(env: &TestEnv, cluster: &ScriptedReceiver) -> Client {
    let url = env.url_with_scheme("kafka", &[cluster.address], "linger=5ms");
    Client::start(&Config::from_url(&url).unwrap()).unwrap()
}

/// Has the first cluster accept one batch and leave another unanswered.
fn leave_in_doubt(client: &Client, cluster: &ScriptedReceiver) -> i64 {
    client.log(Severity::Info, "taken").unwrap();
    client.flush(wait::TIMEOUT).unwrap();
    cluster.respond_with(REQUEST_TIMED_OUT);
    client.log(Severity::Info, "in doubt").unwrap();
    wait::until("a batch is in doubt", || cluster.seen().len() > 1);
    cluster.seen()[0].header.producer_id
}

fn numbers(seen: &[ReceivedBatch]) -> Vec<(i64, i32)> {
    seen.iter().map(|seen| (seen.header.producer_id, seen.header.base_sequence)).collect()
}

/// Checks that the new cluster got the `expected` records, and only under its own producer IDs.
fn check(cluster: &ScriptedReceiver, before: usize, former: i64, expected: &[&str]) {
    let seen = cluster.seen();
    let new_batches = &seen[before..];
    let stored: Vec<_> = new_batches.iter().flat_map(|seen| seen.values.clone()).collect();
    assert!(stored.iter().eq(expected.iter().map(|line| line.as_bytes())), "{new_batches:?}");
    let numbers = numbers(new_batches);
    assert!(numbers.iter().all(|(id, _)| *id != former), "{former} was used again: {numbers:?}");
    assert_eq!(numbers[0].1, 0, "{numbers:?}");
}

#[test]
fn running_client_gets_a_new_producer_id_for_a_new_cluster() {
    let (env, cluster) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
    cluster.set_cluster_id("first");
    let url = env.url_with_scheme("kafka", &[cluster.address], "linger=5ms");
    let (sender, warnings) = std::sync::mpsc::channel();
    let builder = Client::builder().url(&url).on_warning(move |it| drop(sender.send(it.clone())));
    let client = builder.open().unwrap();
    let former = leave_in_doubt(&client, &cluster);
    cluster.set_cluster_id("second");
    // From here on, all batches go to the second cluster.
    wait::until("the connection is gone", || client.stats().sender.receivers[0].failures > 0);
    let before = cluster.set_script(&[], 0);
    client.flush(wait::TIMEOUT).unwrap();
    client.log(Severity::Info, "new").unwrap();
    client.flush(wait::TIMEOUT).unwrap();
    check(&cluster, before, former, &["in doubt", "new"]);
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert_eq!((stats.sender.delivered, stats.sender.stored), (3, 0), "{stats:?}");
    let warnings: Vec<String> = warnings.try_iter().map(|warning| warning.message).collect();
    let expected = "the URL now leads to cluster second, not first; records now go there";
    assert_eq!(warnings.iter().filter(|it| *it == expected).count(), 1, "{warnings:?}");
}

#[test]
fn adopted_batches_get_a_new_producer_id_only_if_the_cluster_changed() {
    for same in [false, true] {
        let (env, cluster) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
        cluster.set_cluster_id("first");
        let client = open(&env, &cluster);
        let former = leave_in_doubt(&client, &cluster);
        client.close(Duration::from_millis(10)).unwrap_err();
        wait::until("its last request is answered", || cluster.has_no_connections());
        cluster.set_cluster_id(if same { "first" } else { "second" });
        let before = cluster.set_script(&[], 0);
        let adopter = open(&env, &cluster);
        let is_done = || adopter.stats().sender.adopted_delivered == 1;
        wait::until("it is delivered", is_done);
        adopter.close(wait::TIMEOUT).unwrap();
        if same {
            assert_eq!(numbers(&cluster.seen()[before..]), [(former, 1)]);
        } else {
            check(&cluster, before, former, &["in doubt"]);
        }
    }
}

/// Has one batch accepted and several later ones unanswered.
fn leave_several_in_doubt(client: &Client, cluster: &ScriptedReceiver) {
    client.log(Severity::Info, "0").unwrap();
    client.flush(wait::TIMEOUT).unwrap();
    cluster.respond_with(REQUEST_TIMED_OUT);
    // Delay the response until the next batches are in flight.
    cluster.inject_faults(&[Fault::Slow]);
    for number in 1..=5 {
        client.log(Severity::Info, format!("{number:0>5000}")).unwrap();
    }
    let distinct = || numbers(&cluster.seen()).into_iter().collect::<BTreeSet<_>>().len();
    wait::until("several are in doubt", || distinct() > 2);
    // Otherwise a new script could apply to the middle of the pipelined requests.
    wait::until("the first of them is retried", || cluster.seen().len() > distinct());
}

/// OUT_OF_ORDER_SEQUENCE_NUMBER, which a restarted broker also returns for a batch that it has.
const OUT_OF_ORDER_SEQUENCE: i16 = 45;

/// This broker does not have the batch, and the offset of the next one shows that.
#[test]
fn batch_in_doubt_is_resent_if_the_next_offset_shows_it_is_missing() {
    for is_adopter in [false, true] {
        let (env, cluster) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
        let url = env.url_with_scheme(
            "kafka",
            &[cluster.address],
            "linger=5ms&batch.bytes=4KiB&codec=none",
        );
        let start = || Client::start(&Config::from_url(&url).unwrap()).unwrap();
        let mut client = start();
        leave_several_in_doubt(&client, &cluster);
        if is_adopter {
            client.close(Duration::from_millis(10)).unwrap_err();
            wait::until("its last request is answered", || cluster.has_no_connections());
            client = start();
        }
        let before = cluster.set_script(&[OUT_OF_ORDER_SEQUENCE], 0);
        wait::until("all are delivered", || {
            let sender = client.stats().sender;
            sender.adoption_done && sender.stored == 0
        });
        client.flush(wait::TIMEOUT).unwrap();
        let seen = &cluster.seen()[before..];
        let codes: Vec<_> = seen.iter().map(|seen| seen.code).collect();
        assert!(
            codes[0] == OUT_OF_ORDER_SEQUENCE && codes[1..].iter().all(|code| *code == 0),
            "{codes:?}"
        );
        let sequences: Vec<_> = seen[..2].iter().map(|seen| seen.header.base_sequence).collect();
        assert!(sequences[0] < sequences[1], "{sequences:?}");
        let values = |of: &[ReceivedBatch]| {
            of.iter().flat_map(|seen| seen.values.clone()).collect::<Vec<_>>()
        };
        let again = values(&seen[1..]);
        assert!(again.contains(&seen[0].values[0]), "it is sent again");
        assert_eq!(again.iter().collect::<BTreeSet<_>>().len(), again.len(), "each once");
        client.close(wait::TIMEOUT).unwrap();
    }
}

#[test]
fn client_connects_to_a_service_that_closes_on_unknown_versions() {
    for scheme in ["receivers", "kafka"] {
        let (env, service) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
        service.close_on_unknown_version();
        let url = env.url_with_scheme(scheme, &[service.address], "linger=5ms");
        let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
        client.log(Severity::Info, "arrives").unwrap();
        client.flush(wait::TIMEOUT).unwrap();
        let stats = client.close(wait::TIMEOUT).unwrap();
        assert_eq!(stats.sender.delivered, 1, "{stats:?}");
    }
}
