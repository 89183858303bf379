//! Cluster changes: a cluster recreated at the same address, where old producer IDs belong to other
//! producers; restarted brokers; and Kafka-compatible services.

use std::collections::BTreeSet;
use std::time::Duration;

use logdrive::{Client, Config, Severity};

use crate::support::scripted::{LATER, Lie, ScriptedReceiver, Seen};
use crate::support::site::Site;
use crate::support::wait;

fn open(site: &Site, cluster: &ScriptedReceiver) -> Client {
    let url = site.url_with_scheme("kafka", &[cluster.address], "linger=5ms");
    Client::start(&Config::from_url(&url).unwrap()).unwrap()
}

/// Has the first cluster accept one batch and leave another unanswered.
fn leave_in_doubt(client: &Client, cluster: &ScriptedReceiver) -> i64 {
    client.log(Severity::Info, "taken").unwrap();
    client.flush(wait::PATIENCE).unwrap();
    cluster.answer(LATER);
    client.log(Severity::Info, "in doubt").unwrap();
    wait::until("a batch is in doubt", || cluster.seen().len() > 1);
    cluster.seen()[0].header.producer_id
}

fn numbers(seen: &[Seen]) -> Vec<(i64, i32)> {
    seen.iter().map(|seen| (seen.header.producer_id, seen.header.base_sequence)).collect()
}

/// Checks that the new cluster got the `expected` records, and only under its own producer IDs.
fn check(cluster: &ScriptedReceiver, before: usize, former: i64, expected: &[&str]) {
    let seen = cluster.seen();
    let anew = &seen[before..];
    let stored: Vec<_> = anew.iter().flat_map(|seen| seen.values.clone()).collect();
    assert!(stored.iter().eq(expected.iter().map(|line| line.as_bytes())), "{anew:?}");
    let numbers = numbers(anew);
    assert!(numbers.iter().all(|(id, _)| *id != former), "{former} was used again: {numbers:?}");
    assert_eq!(numbers[0].1, 0, "{numbers:?}");
}

#[test]
fn a_living_process_numbers_anew_what_another_cluster_gets() {
    let (site, cluster) = (Site::new(), ScriptedReceiver::start(&[], 0));
    cluster.become_cluster("first");
    let url = site.url_with_scheme("kafka", &[cluster.address], "linger=5ms");
    let (sender, warnings) = std::sync::mpsc::channel();
    let builder = Client::builder().url(&url).on_warning(move |it| drop(sender.send(it.clone())));
    let client = builder.open().unwrap();
    let former = leave_in_doubt(&client, &cluster);
    cluster.become_cluster("second");
    // From here on, all batches go to the second cluster.
    wait::until("the connection is gone", || client.stats().sender.receivers[0].failures > 0);
    let before = cluster.follow(&[], 0);
    client.flush(wait::PATIENCE).unwrap();
    client.log(Severity::Info, "new").unwrap();
    client.flush(wait::PATIENCE).unwrap();
    check(&cluster, before, former, &["in doubt", "new"]);
    let stats = client.close(wait::PATIENCE).unwrap();
    assert_eq!((stats.sender.delivered, stats.sender.stored), (3, 0), "{stats:?}");
    let warnings: Vec<String> = warnings.try_iter().map(|warning| warning.message).collect();
    let expected = "the URL now leads to cluster second, not first; records now go there";
    assert_eq!(warnings.iter().filter(|it| *it == expected).count(), 1, "{warnings:?}");
}

#[test]
fn an_heir_numbers_anew_what_was_bound_in_another_cluster_and_no_more_than_that() {
    for same in [false, true] {
        let (site, cluster) = (Site::new(), ScriptedReceiver::start(&[], 0));
        cluster.become_cluster("first");
        let client = open(&site, &cluster);
        let former = leave_in_doubt(&client, &cluster);
        client.close(Duration::from_millis(10)).unwrap_err();
        wait::until("its last request is answered", || cluster.is_alone());
        cluster.become_cluster(if same { "first" } else { "second" });
        let before = cluster.follow(&[], 0);
        let adopter = open(&site, &cluster);
        let is_over = || adopter.stats().sender.adopted_delivered == 1;
        wait::until("it is delivered", is_over);
        adopter.close(wait::PATIENCE).unwrap();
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
    client.flush(wait::PATIENCE).unwrap();
    cluster.answer(LATER);
    // Delay the response until the next batches are in flight.
    cluster.lie(&[Lie::Slow]);
    for number in 1..=5 {
        client.log(Severity::Info, format!("{number:0>5000}")).unwrap();
    }
    let distinct = || numbers(&cluster.seen()).into_iter().collect::<BTreeSet<_>>().len();
    wait::until("several are in doubt", || distinct() > 2);
    // Otherwise a new script could apply to the middle of the pipelined requests.
    wait::until("the first of them is retried", || cluster.seen().len() > distinct());
}

/// OUT_OF_ORDER_SEQUENCE_NUMBER, which a restarted broker also returns for a batch that it has.
const FORGOTTEN: i16 = 45;

/// This broker does not have the batch, and the offset of the next one shows that.
#[test]
fn a_later_batch_proves_nothing_if_its_offset_leaves_no_room_for_the_one_in_doubt() {
    for is_adopter in [false, true] {
        let (site, cluster) = (Site::new(), ScriptedReceiver::start(&[], 0));
        let url = site.url_with_scheme(
            "kafka",
            &[cluster.address],
            "linger=5ms&batch.bytes=4KiB&codec=none",
        );
        let start = || Client::start(&Config::from_url(&url).unwrap()).unwrap();
        let mut client = start();
        leave_several_in_doubt(&client, &cluster);
        if is_adopter {
            client.close(Duration::from_millis(10)).unwrap_err();
            wait::until("its last request is answered", || cluster.is_alone());
            client = start();
        }
        let before = cluster.follow(&[FORGOTTEN], 0);
        wait::until("all are delivered", || {
            let sender = client.stats().sender;
            sender.stored + sender.adopted_stored == 0 && client.adoption_done()
        });
        let seen = &cluster.seen()[before..];
        let codes: Vec<_> = seen.iter().map(|seen| seen.code).collect();
        assert!(codes[0] == FORGOTTEN && codes[1..].iter().all(|code| *code == 0), "{codes:?}");
        let sequences: Vec<_> = seen[..2].iter().map(|seen| seen.header.base_sequence).collect();
        assert!(sequences[0] < sequences[1], "{sequences:?}");
        let values =
            |of: &[Seen]| of.iter().flat_map(|seen| seen.values.clone()).collect::<Vec<_>>();
        let again = values(&seen[1..]);
        assert!(again.contains(&seen[0].values[0]), "it is sent again");
        assert_eq!(again.iter().collect::<BTreeSet<_>>().len(), again.len(), "each once");
        client.close(wait::PATIENCE).unwrap();
    }
}

#[test]
fn a_service_that_closes_at_a_version_it_does_not_know_is_reached() {
    for scheme in ["receivers", "kafka"] {
        let (site, service) = (Site::new(), ScriptedReceiver::start(&[], 0));
        service.be_blunt();
        let url = site.url_with_scheme(scheme, &[service.address], "linger=5ms");
        let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
        client.log(Severity::Info, "arrives").unwrap();
        client.flush(wait::PATIENCE).unwrap();
        let stats = client.close(wait::PATIENCE).unwrap();
        assert_eq!(stats.sender.delivered, 1, "{stats:?}");
    }
}
