//! Peers with invalid certificates or broken TLS get no payload, and delivery resumes once they are
//! fixed.

use std::net::SocketAddr;

use logdrive::{Client, Config, Severity};

use crate::bad_server::{BadServer, Defect};
use crate::support::certificates::Authority;
use crate::support::test_env::{TestEnv, assert_same_lines, cat_lines, verify};
use crate::support::{ReceiverProcess, process_loopback_ip, reserved_address, wait};
use crate::{bundle, expected, line, start, tls_arguments};

const OPTIONS: &str =
    "connect.timeout=1s&lanes.max=128&connects.concurrent_max=128&batch.bytes=16KiB";

/// The number of peers with each defect.
const BAD_PEERS: usize = 50;
const RECORDS_MAX: u64 = 10_000;

#[test]
fn bad_peers_get_no_payload_and_do_not_block_delivery() {
    for defect in Defect::ALL {
        let env = TestEnv::new();
        let authority = Authority::new("authority");
        let trusted = bundle(&[&authority], env.file("ca.pem"));
        let dir = env.receiver_dir(0);
        let good = start(&dir, &tls_arguments(&authority, env.disk(), "receiver"));
        let any_port = SocketAddr::new(process_loopback_ip(), 0);
        let bad: Vec<_> =
            (0..BAD_PEERS).map(|_| BadServer::start(defect, &authority, any_port)).collect();
        let mut hosts: Vec<_> = bad.iter().map(|server| server.address).collect();
        hosts.push(good.address);
        let options = format!("{OPTIONS}&tls.ca_file={}", trusted.display());
        let url = env.url_with_scheme("receivers+tls", &hosts, &options);
        let mut config = Config::from_url(&url).unwrap();
        // On a busy machine, fifty handshakes in a tight retry loop would time out the good one.
        config.set("connect.timeout", "10s").unwrap();
        config.set("backoff.max", "5s").unwrap();
        config.set("backoff.min", "1s").unwrap();
        let client = Client::start(&config).unwrap();
        let mut count = 0;
        wait::until("every bad peer was tried, and records are delivered beside them", || {
            for _ in 0..100.min(RECORDS_MAX - count) {
                client.log(Severity::Info, line(count)).unwrap();
                count += 1;
            }
            bad.iter().all(|server| server.connections() > 0) && client.stats().sender.delivered > 0
        });
        client.flush(wait::TIMEOUT).unwrap();
        let stats = client.close(wait::TIMEOUT).unwrap();
        let sender = &stats.sender;
        assert_eq!((stats.accepted, sender.delivered, sender.stored), (count, count, 0));
        for server in &bad {
            server.assert_got_nothing(defect);
            let address = server.address.to_string();
            let peer_stats = sender.receivers.iter().find(|receiver| receiver.address == address);
            let peer_stats = peer_stats.unwrap();
            assert_eq!((peer_stats.records, peer_stats.bytes), (0, 0), "{defect:?}");
        }
        assert!(!sender.tls_unverified);
        let dirs = [dir];
        verify(&dirs);
        assert_same_lines(&cat_lines(&dirs), &expected(count));
    }
}

#[test]
fn tls_failure_is_reported_and_delivery_resumes_once_fixed() {
    for defect in Defect::ALL {
        let env = TestEnv::new();
        let authority = Authority::new("authority");
        let trusted = bundle(&[&authority], env.file("ca.pem"));
        let address = reserved_address();
        let bad = BadServer::start(defect, &authority, address);
        let options = format!("{OPTIONS}&tls.ca_file={}", trusted.display());
        let url = env.url_with_scheme("receivers+tls", &[address], &options);
        let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
        let count = 2_000;
        for number in 0..count {
            client.log(Severity::Info, line(number)).unwrap();
        }
        let expected_error = match defect {
            Defect::WrongName => "not valid for name",
            Defect::Expired => "expired",
            Defect::SelfSigned | Defect::UnknownAuthority => {
                "unknown CA; add the CA to tls.ca_file"
            }
            Defect::Truncated => "closed the connection during the TLS handshake",
            Defect::Plaintext => "check that the peer has TLS enabled",
            Defect::Stalled => "timed out while connecting",
            Defect::Downgrade => "TLS",
        };
        // On a busy machine, an attempt may time out before it reaches the expected error.
        wait::until(expected_error, || {
            let receivers = client.stats().sender.receivers;
            receivers.first().is_some_and(|of| of.last_failure.contains(expected_error))
        });
        bad.assert_got_nothing(defect);
        drop(bad);
        let dir = env.receiver_dir(0);
        let arguments = tls_arguments(&authority, env.disk(), "receiver");
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let _good = ReceiverProcess::start_at(address, &dir, &arguments);
        client.flush(wait::TIMEOUT).unwrap();
        let stats = client.close(wait::TIMEOUT).unwrap();
        assert_eq!(
            (stats.accepted, stats.sender.delivered, stats.sender.stored),
            (count, count, 0)
        );
        let dirs = [dir];
        verify(&dirs);
        assert_same_lines(&cat_lines(&dirs), &expected(count));
    }
}

#[test]
fn skipping_verification_accepts_any_certificate_and_shows_in_stats() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let untrusted = Authority::new("unknown");
    let receiver = start(&dir, &tls_arguments(&untrusted, env.disk(), "receiver"));
    let url = env.url_with_scheme(
        "receivers+tls",
        &[receiver.address],
        "tls.insecure_skip_verification=true",
    );
    let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
    client.log(Severity::Info, line(0)).unwrap();
    client.flush(wait::TIMEOUT).unwrap();
    let stats = client.close(wait::TIMEOUT).unwrap();
    assert!(stats.sender.tls_unverified);
    assert_same_lines(&cat_lines(&[dir]), &expected(1));
}
