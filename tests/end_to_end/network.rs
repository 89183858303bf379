//! Cut and delayed connections, lost responses, killed receivers and a cluster that moves.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::Duration;

use logdrive::{Client, Config, Severity};

use crate::support::endpoint::Endpoint;
use crate::support::proxy::Proxy;
use crate::support::random::Random;
use crate::support::scripted::{Fault, ScriptedReceiver};
use crate::support::test_env::{TestEnv, assert_same_lines, cat_lines, verify};
use crate::support::{ReceiverProcess, reserved_address, wait};

const OPTIONS: &str =
    "batch.bytes=8KiB&linger=2ms&ring.full=block&ring.full_deadline=1m&spool.full=block";
/// The minimum number of cuts for a run to be meaningful.
const CUTS_MIN: u64 = 30;

fn expected(count: u64) -> Vec<Vec<u8>> {
    (0..count).map(|number| line(number).into_bytes()).collect()
}

fn line(number: u64) -> String {
    format!("{number} {:x}", Random::new(number).next()).repeat(3)
}

/// An HTTP server behaves like this while it waits for the end of a line.
#[test]
fn unresponsive_peer_is_reported() {
    let env = TestEnv::new();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let client = env.client(&[address], "connect.timeout=50ms&close.deadline=0");
    client.log(Severity::Info, "undeliverable").unwrap();
    wait::until("the reason is reported", || {
        let receivers = client.stats().sender.receivers;
        receivers.iter().any(|one| one.last_failure.contains("check that it speaks Kafka's"))
    });
}

/// The proxies cut connections at any byte, discard responses and delay data.
#[test]
fn a_hostile_network_loses_nothing() {
    let env = TestEnv::new();
    let mut random = Random::seeded("a_hostile_network_loses_nothing");
    let dirs: Vec<PathBuf> = (0..3).map(|number| env.receiver_dir(number)).collect();
    let receivers: Vec<_> = dirs.iter().map(|dir| ReceiverProcess::start(dir, &[])).collect();
    let proxies: Vec<_> = receivers
        .iter()
        .map(|receiver| Proxy::start(receiver.address, Random::new(random.next())))
        .collect();
    let addresses: Vec<_> = proxies.iter().map(|proxy| proxy.address).collect();
    let client = env.client(&addresses, OPTIONS);
    let mut count = 0;
    wait::until("the network has been hostile for long enough", || {
        for _ in 0..500 {
            client.log(Severity::Info, line(count)).unwrap();
            count += 1;
        }
        let cuts: u64 = proxies.iter().map(Proxy::cuts).sum();
        let discarded_bytes: u64 = proxies.iter().map(Proxy::discarded_bytes).sum();
        cuts >= CUTS_MIN && discarded_bytes > 0
    });
    proxies.iter().for_each(Proxy::stop_faults);
    client.flush(wait::TIMEOUT).unwrap();
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert!(stats.sender.retries > 0, "{stats:?}");
    assert_eq!((stats.accepted, stats.sender.delivered, stats.sender.stored), (count, count, 0));
    assert_eq!((stats.dropped_total(), stats.panics, stats.spool_errors), (0, 0, 0));
    println!("{}", verify(&dirs));
    assert_same_lines(&cat_lines(&dirs), &expected(count));
}

/// Receivers are killed with SIGKILL at random moments and restarted.
#[test]
fn killed_receivers_keep_what_they_acknowledged() {
    const KILLS: usize = 12;
    let env = TestEnv::new();
    let mut random = Random::seeded("killed_receivers_keep_what_they_acknowledged");
    let dirs: Vec<PathBuf> = (0..3).map(|number| env.receiver_dir(number)).collect();
    let addresses: Vec<_> = dirs.iter().map(|_| reserved_address()).collect();
    let start = |index: usize| ReceiverProcess::start_at(addresses[index], &dirs[index], &[]);
    let mut receivers: Vec<_> = (0..3).map(start).collect();
    let client = env.client(&addresses, OPTIONS);
    let mut count = 0;
    for _ in 0..KILLS {
        let victim = random.below(3) as usize;
        let until = client.stats().sender.delivered + 1 + random.below(5_000);
        wait::until("more records are delivered", || {
            for _ in 0..200 {
                client.log(Severity::Info, line(count)).unwrap();
                count += 1;
            }
            client.stats().sender.delivered >= until
        });
        receivers.remove(victim).kill();
        receivers.insert(victim, start(victim));
    }
    client.flush(wait::TIMEOUT).unwrap();
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert_eq!((stats.accepted, stats.sender.delivered, stats.sender.stored), (count, count, 0));
    assert_eq!((stats.dropped_total(), stats.panics, stats.spool_errors), (0, 0, 0));
    println!("{}", verify(&dirs));
    assert_same_lines(&cat_lines(&dirs), &expected(count));
}

#[test]
fn the_hosts_of_the_url_get_records_only_if_the_host_file_is_unreadable() {
    let env = TestEnv::new();
    let [in_url, listed] = [(); 2].map(|()| ScriptedReceiver::start(&[], 0));
    let file = env.file("hosts");
    let options = format!("discovery=file&discovery.file={}&linger=0ms", file.display());
    let run = || {
        let client = env.client(&[in_url.address], &options);
        client.log(Severity::Info, "a short job").unwrap();
        client.close(wait::TIMEOUT).unwrap();
    };

    run();
    fs::write(&file, format!("{}\n", listed.address)).unwrap();
    (0..20).for_each(|_| run());

    assert_eq!((in_url.stored().len(), listed.stored().len()), (1, 20));
}

/// After a cluster moves, its old bootstrap hosts are being retried when discovery returns new
/// ones, which take over their indices.
#[test]
fn newly_discovered_hosts_are_tried_after_the_cluster_moves() {
    let (env, former) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
    // This listener shows when bootstrap hosts are tried.
    let probe = TcpListener::bind("127.0.0.1:0").unwrap();
    probe.set_nonblocking(true).unwrap();
    let file = env.file("hosts");
    let text = format!("{}\n{}\n", former.address, probe.local_addr().unwrap());
    fs::write(&file, text).unwrap();
    let options = format!(
        "discovery=file&discovery.file={}&discovery.interval=100ms&linger=5ms",
        file.display()
    );
    let url = env.url_with_scheme("kafka", &[former.address], &options);
    let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
    client.log(Severity::Info, "to the former").unwrap();
    client.flush(wait::TIMEOUT).unwrap();
    while probe.accept().is_ok() {}
    former.inject_faults(&[Fault::Torn]);
    drop(former);
    client.log(Severity::Info, "to the present").unwrap();
    wait::until("the former hosts are tried again", || probe.accept().is_ok());
    let present = ScriptedReceiver::start(&[], 0);
    fs::write(&file, format!("{}\n", present.address)).unwrap();
    wait::until("the present host has it", || !present.stored().is_empty());
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert_eq!((stats.sender.delivered, stats.sender.stored), (2, 0), "{stats:?}");
}

#[test]
fn a_request_without_a_response_does_not_keep_new_records_out_of_a_full_spool() {
    let (env, silent) = (TestEnv::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let options = "spool.bytes_max=16MiB&codec=none&ring.bytes_max=1MiB&ring.full=block\
        &ring.full_deadline=20s";
    let url = env.url_with_scheme("http", &[silent.local_addr().unwrap()], options);
    let (client, text) = (Client::open(&url).unwrap(), "z".repeat(50_000));
    (0..400).for_each(|_| client.log(Severity::Info, &text).unwrap());
    wait::until("the oldest are dropped", || client.stats().dropped_total() > 0);
    assert!(client.close(std::time::Duration::ZERO).is_err());
}

#[test]
fn a_connection_rebinds_after_its_limit_of_records() {
    let env = TestEnv::new();
    let address = reserved_address();
    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    let client = env.client(&[address], "lanes=1&rebind.records=1000&rebind.interval=0");
    for _round in 0..5 {
        for _ in 0..600 {
            client.log(Severity::Info, "line").unwrap();
        }
        client.flush(wait::TIMEOUT).unwrap();
    }
    let stats = client.close(wait::TIMEOUT).unwrap();
    // The limit has a jitter of 15%.
    assert!((2..=3).contains(&stats.sender.rebinds), "{stats:?}");
}

#[test]
fn only_otlp_goes_uncompressed_to_a_loopback_address() {
    for (scheme, options, is_compressed) in
        [("otlp", "", false), ("otlp", "codec=lz4", true), ("http", "", true)]
    {
        let env = TestEnv::new();
        let server = Endpoint::start(|_| (200, String::new()));
        let url = env.url_with_scheme(scheme, &[server.address], options);
        let client = Client::open(&url).unwrap();

        // A batch that does not shrink is never compressed.
        client.log(Severity::Info, "again and ".repeat(100)).unwrap();
        client.close(Duration::from_secs(60)).unwrap();

        let [request] = &server.requests()[..] else { panic!("{url}: not one request") };
        assert_eq!(request.contains("Content-Encoding: gzip"), is_compressed, "{url}");
    }
}
