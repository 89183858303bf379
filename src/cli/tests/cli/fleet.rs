//! A fleet in which some receivers or relays fail: what is delivered, and what the tools show.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use logdrive::Client;
use logdrive::internals::testing::batch::{Builder, Record};
use logdrive::internals::testing::clock::Clock;

use crate::health::{banners, kinds, start, stdout};
use crate::support::endpoint::Endpoint;
use crate::support::process::{Running, signal};
use crate::support::test_env::{TestEnv, cat_lines, verify};
use crate::support::wait::{self, TIMEOUT};
use crate::support::{
    BatchSpec, Client as Producer, ReceiverProcess, http_get, is_ready, logdrive, reserved_address,
};

/// Returns the value of the first sample whose name and labels contain all of `parts`.
fn metric(address: SocketAddr, parts: &[&str]) -> Option<f64> {
    let text = http_get(address, "/metrics", "*/*")?;
    let mut samples = text.lines().filter(|line| line.starts_with("logdrive_"));
    let line = samples.find(|line| parts.iter().all(|part| line.contains(part)))?;
    line.rsplit(' ').next()?.parse().ok()
}

fn receiver_up(metrics: SocketAddr, receiver: SocketAddr) -> Option<f64> {
    metric(metrics, &["receiver_up{", &format!("\"{receiver}\"")])
}

/// Starts an exporter for the clients of `env`.
fn exporter(env: &TestEnv) -> (Running, SocketAddr) {
    let (listen, rings) = (reserved_address(), env.ring_dir());
    fs::create_dir_all(&rings).unwrap();
    let rings = rings.to_str().unwrap();
    let running = start(&["metrics", "--listen", &listen.to_string(), "--dir", rings]);
    wait::until("the exporter listens", || is_ready(listen).is_some());
    (running, listen)
}

/// Starts a receiver with `flags`, and returns it with the address of its metrics.
fn observed(dir: PathBuf, flags: &[&str]) -> (ReceiverProcess, SocketAddr) {
    let metrics = reserved_address();
    let address = metrics.to_string();
    (ReceiverProcess::start(&dir, &[flags, &["--metrics", &address]].concat()), metrics)
}

fn relay(env: &TestEnv, name: &str, next: &[SocketAddr]) -> (ReceiverProcess, SocketAddr) {
    let options = format!("name={name}&acknowledgement.deadline=2s");
    observed(env.file(name), &["--forward", &env.url(next, &options)])
}

fn log_until(client: &Client, what: &str, mut is_met: impl FnMut() -> bool) {
    wait::until(what, || {
        client.info("a record");
        is_met()
    });
}

#[test]
fn failing_receivers_degrade_a_client_and_only_they_look_down() {
    let (env, dead) = (TestEnv::new(), reserved_address());
    let good = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let (full, full_metrics) = observed(env.receiver_dir(1), &["--reserve", "1000TB"]);
    wait::until("the full one is not ready", || is_ready(full_metrics) == Some(false));
    assert!(banners(full_metrics)[0].contains("cannot store records"));
    let client = env.client(&[good.address, full.address, dead], "");
    let (_exporter, metrics) = exporter(&env);
    let is_shown = |text: &String| text.contains("degraded: 2 of 3 servers are failing");
    log_until(&client, "the page shows it", || banners(metrics).iter().any(is_shown));
    assert_eq!(kinds(metrics), ["degraded"]);
    let up = [good.address, full.address, dead].map(|address| receiver_up(metrics, address));
    assert_eq!(up, [Some(1.0), Some(0.0), Some(0.0)]);
    let table = stdout(&["top", "--dir", env.ring_dir().to_str().unwrap()]);
    assert!(table.contains("DEGRADED") && table.ends_with(" degraded\n"), "{table}");

    let address = full.address;
    full.kill();
    let _repaired = [(address, 1), (dead, 2)].map(|(address, number)| {
        ReceiverProcess::start_at(address, &env.receiver_dir(number), &[])
    });
    log_until(&client, "all is well", || kinds(metrics).is_empty());
}

#[test]
fn a_standby_degrades_while_it_is_used_and_does_not_look_down_afterwards() {
    let (env, primary) = (TestEnv::new(), reserved_address());
    let standby = ReceiverProcess::start(&env.receiver_dir(1), &[]);
    let client = env.client(&[primary], &format!("standby={}", standby.address));
    let (_exporter, metrics) = exporter(&env);
    let is_shown = |text: &String| text.contains("the standby is in use");
    log_until(&client, "the page shows it", || banners(metrics).iter().any(is_shown));
    let _primary = ReceiverProcess::start_at(primary, &env.receiver_dir(0), &[]);
    log_until(&client, "it has failed back", || kinds(metrics).is_empty());
    assert_eq!([primary, standby.address].map(|it| receiver_up(metrics, it)), [Some(1.0), None]);
}

#[test]
fn hosts_beyond_the_lane_limit_do_not_look_down() {
    let env = TestEnv::new();
    let receivers = [0, 1, 2].map(|number| ReceiverProcess::start(&env.receiver_dir(number), &[]));
    let addresses = receivers.each_ref().map(|receiver| receiver.address);
    let client = env.client(&addresses, "lanes.max=1");
    let (_exporter, metrics) = exporter(&env);
    log_until(&client, "records flow", || metric(metrics, &["records_delivered"]) > Some(0.0));
    assert_eq!(addresses.map(|address| receiver_up(metrics, address)), [Some(1.0); 3]);
}

#[test]
fn lag_and_silence_ignore_the_time_of_a_record() {
    const DAY_MS: i64 = 24 * 3600 * 1000;
    let now_ms = (Clock::start().wall_nanos() / 1_000_000) as i64;
    for timestamp_ms in [now_ms - 30 * DAY_MS, now_ms + DAY_MS] {
        let env = TestEnv::new();
        // A relay that knows its next hop to be down takes no batch, so this one only freezes.
        let next_hop = ReceiverProcess::start(&env.receiver_dir(0), &[]);
        let (relay, metrics) = relay(&env, "relay", &[next_hop.address]);
        wait::until("it is connected", || receiver_up(metrics, next_hop.address) == Some(1.0));
        signal(next_hop.id(), "STOP");
        let mut builder = Builder::with_capacity(0);
        let headers = std::iter::empty();
        builder.push(&Record { timestamp_ms, key: None, value: Some(b"a record"), headers });
        let batch = BatchSpec::of(0, 1).seal(builder);
        let mut producer = Producer::connect(relay.address);
        producer.send("lines", &batch, 1).unwrap();
        for name in ["oldest_record_age_seconds", "newest_record_age_seconds"] {
            wait::until(name, || {
                metric(metrics, &[name]).is_some_and(|it| (0.3..600.0).contains(&it))
            });
        }
    }
}

#[test]
fn a_relay_without_its_next_hop_says_so_and_leaves_records_to_the_standby() {
    let (env, next_hop) = (TestEnv::new(), reserved_address());
    let (relay, metrics) = relay(&env, "relay", &[next_hop]);
    wait::until("it is not ready", || is_ready(metrics) == Some(false));
    assert_eq!(receiver_up(metrics, next_hop), Some(0.0));
    assert!(metric(metrics, &["spool_limit_bytes"]) > Some(0.0));
    let standby = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let client = env.client(&[relay.address], &format!("standby={}", standby.address));
    client.info("once");
    client.close(TIMEOUT).unwrap();
    assert_eq!(cat_lines(&[env.receiver_dir(0)]), [b"once"]);
    assert_eq!(metric(metrics, &["received_records_total"]), Some(0.0));
    assert!(metric(metrics, &["forward_deferred_total"]) > Some(0.0));
    let _next_hop = ReceiverProcess::start_at(next_hop, &env.receiver_dir(1), &[]);
    wait::until("it is ready", || is_ready(metrics) == Some(true));
}

/// The last hop is frozen for several acknowledgement deadlines of each tier.
#[test]
fn two_tiers_of_relays_and_a_standby_add_no_duplicates() {
    let env = TestEnv::new();
    let last = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let inner = ["c", "d"].map(|name| relay(&env, name, &[last.address]));
    let inner_addresses = inner.each_ref().map(|(relay, _)| relay.address);
    let outer = ["a", "b", "standby"].map(|name| relay(&env, name, &inner_addresses));
    let [a, b, standby] = outer.each_ref().map(|(relay, _)| relay.address);
    let options = format!("standby={standby}&acknowledgement.deadline=2s");
    let client = env.client(&[a, b], &options);
    let is_used = |(_, metrics): &(_, SocketAddr)| metric(*metrics, &["forwarded_"]) > Some(0.0);
    log_until(&client, "both paths are in use", || inner.iter().all(is_used));
    signal(last.id(), "STOP");
    let lag = |(_, metrics): &(_, SocketAddr)| metric(*metrics, &["oldest_record_age_seconds"]);
    log_until(&client, "the deadlines have passed", || outer.iter().any(|it| lag(it) > Some(7.0)));
    signal(last.id(), "CONT");
    let accepted = client.close(TIMEOUT).unwrap().accepted;
    let is_empty =
        |(_, metrics): &(_, SocketAddr)| metric(*metrics, &["forward_spool"]) == Some(0.0);
    wait::until("the relays are empty", || outer.iter().chain(&inner).all(is_empty));
    verify(&[env.receiver_dir(0)]);
    let (_, summary) = last.terminate();
    assert!(summary.contains(&format!("received {accepted} records")), "{accepted}: {summary}");
}

/// The relay cannot tell that batch from a failing next hop until it has tried another.
#[test]
fn a_batch_that_a_relay_cannot_forward_does_not_stop_its_topic() {
    let env = TestEnv::new();
    let status = |request: &str| if request.contains("poison") { 500 } else { 200 };
    let next_hop = Endpoint::start(move |request| (status(request), String::new()));
    let url = env.url_with_scheme("http", &[next_hop.address], "name=relay");
    let (relay, metrics) = observed(env.file("relay"), &["--forward", &url]);
    let client = env.client(&[relay.address], "codec=none");
    client.info("poison");
    let lag = || metric(metrics, &["oldest_record_age_seconds"]);
    wait::until("the topic is stalled", || lag() > Some(4.5));
    client.info("good");
    wait::until("the next record is delivered", || client.stats().sender.delivered == 1);
}

#[test]
fn one_address_may_have_more_than_1024_connections() {
    rlimit::increase_nofile_limit(4096).unwrap();
    let env = TestEnv::new();
    let (receiver, metrics) = observed(env.receiver_dir(0), &[]);
    let producers = (0..1_200).map(|number| {
        let mut producer = Producer::connect(receiver.address);
        assert_eq!(producer.produce("lines", &BatchSpec::of(number, 1).batch()).unwrap().0, 0);
        producer
    });
    let _producers = Vec::from_iter(producers);
    assert_eq!(metric(metrics, &["connections_open"]), Some(1_200.0));
    assert_eq!(kinds(metrics), [""; 0]);
}

#[test]
fn at_either_connection_limit_a_receiver_admits_the_next_client_and_is_degraded() {
    for flag in ["--connections-max", "--connections-per-address-max"] {
        let env = TestEnv::new();
        let (receiver, metrics) = observed(env.receiver_dir(0), &[flag, "1"]);
        let _producers = [0, 1].map(|number| {
            let mut producer = Producer::connect(receiver.address);
            assert_eq!(producer.produce("lines", &BatchSpec::of(number, 1).batch()).unwrap().0, 0);
            producer
        });
        wait::until("the page names the flag", || banners(metrics).concat().contains(flag));
        assert_eq!(kinds(metrics), ["degraded"]);
    }
}

#[test]
fn records_left_for_a_previous_destination_are_a_problem_until_they_are_drained() {
    let (env, metrics) = (TestEnv::new(), reserved_address());
    let (spool, log) = (env.spool_dir().display().to_string(), env.file("app.log"));
    fs::write(&log, "one\ntwo\n").unwrap();
    let sidecar = |to: SocketAddr| {
        let (url, listen) = (env.url(&[to], "close.deadline=100ms"), metrics.to_string());
        let input = ["--tail", log.to_str().unwrap(), "--start", "beginning"];
        start(
            &[&["sidecar", "--to", &url, "--spool", &spool, "--metrics", &listen], &input[..]]
                .concat(),
        )
    };
    let first = sidecar(reserved_address());
    wait::until("they are spooled", || metric(metrics, &["spool_records"]) == Some(2.0));
    drop(first);
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let _second = sidecar(receiver.address);
    wait::until("they are counted", || metric(metrics, &["left_records"]) == Some(2.0));
    wait::until("they are the only problem", || kinds(metrics) == ["exited"]);
    assert!(banners(metrics)[0].contains("logdrive drain"));
    let drained = logdrive(&["drain", &spool, "--to", &env.url(&[receiver.address], "")]);
    wait::until(&format!("the problem is gone after {drained:?}"), || kinds(metrics).is_empty());
}

#[test]
fn top_and_the_log_show_a_relay_whose_next_hop_is_frozen() {
    let env = TestEnv::new();
    let next_hop = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    signal(next_hop.id(), "STOP");
    let url = env.url(&[next_hop.address], "name=relay");
    let (relay, _) = observed(env.file("relay"), &["--forward", &url, "--forward-ack", "stored"]);
    let mut builder = Builder::with_capacity(0);
    let headers = std::iter::empty();
    builder.push(&Record { timestamp_ms: 1, key: None, value: Some(b"a record"), headers });
    let batch = BatchSpec::of(0, 1).seal(builder);
    assert_eq!(Producer::connect(relay.address).produce("lines", &batch).unwrap().0, 0);
    let top = || stdout(&["top", "--dir", env.ring_dir().to_str().unwrap()]);
    wait::until("top shows it", || top().ends_with(" offline\n"));
    signal(next_hop.id(), "CONT");
    wait::until("it has recovered", || top().ends_with(" ok\n"));
    let (_, log) = relay.terminate();
    assert!(log.contains("1 records waiting: no acknowledgement yet"), "{log}");
}
