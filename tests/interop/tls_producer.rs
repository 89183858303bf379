//! librdkafka against a receiver with TLS and SASL PLAIN.

use std::process::Command;

use crate::support::certificates;
use crate::support::certificates::Authority;
use crate::support::peers::{python, scripts_dir};
use crate::support::site::{Site, cat_lines};
use crate::support::tls::{bundle, encrypted, shown, start};

const RECORDS: usize = 1_000;

#[test]
fn librdkafka_writes_to_a_guarded_receiver() {
    let site = Site::new();
    let authority = Authority::new("authority");
    let trusted = bundle(&[&authority], site.file("ca.pem"));
    certificates::write(&site.file("users"), "alice:wonder\n");
    let (certificate, key) = authority.issue("alice").write(site.disk(), "alice");
    let dir = site.receiver_dir(0);
    let mut arguments = encrypted(&authority, site.disk(), "receiver");
    arguments.extend(["--sasl-users".to_owned(), shown(&site.file("users"))]);
    arguments.extend(["--tls-client-ca".to_owned(), shown(&trusted)]);
    let receiver = start(&dir, &arguments);
    let send = |password: &str| {
        Command::new(python())
            .arg(scripts_dir().join("confluent_secured.py"))
            .args([&receiver.address.to_string(), &RECORDS.to_string(), &shown(&trusted)])
            .args([&shown(&certificate), &shown(&key), "alice", password])
            .output()
            .unwrap()
    };
    let sent = send("wonder");
    assert!(sent.status.success(), "{sent:?}");
    let refused = send("wander");
    assert!(!refused.status.success(), "{refused:?}");
    let expected: Vec<Vec<u8>> = (0..RECORDS).map(|n| format!("record {n}").into_bytes()).collect();
    assert_eq!(cat_lines(&[dir]), expected);
    let (_, summary) = receiver.terminate();
    assert!(summary.contains("refused authentication_failed: "), "{summary}");
}
