//! librdkafka against a receiver with TLS and SASL PLAIN.

use std::process::Command;

use crate::support::certificates;
use crate::support::certificates::Authority;
use crate::support::peers::{python, scripts_dir};
use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::tls::{bundle, path_string, start, tls_arguments};

const RECORDS: usize = 1_000;

#[test]
fn librdkafka_produces_with_tls_and_sasl() {
    let env = TestEnv::new();
    let authority = Authority::new("authority");
    let trusted = bundle(&[&authority], env.file("ca.pem"));
    certificates::write(&env.file("users"), "alice:wonder\n");
    let (certificate, key) = authority.issue("alice").write(env.disk(), "alice");
    let dir = env.receiver_dir(0);
    let mut arguments = tls_arguments(&authority, env.disk(), "receiver");
    arguments.extend(["--sasl-users".to_owned(), path_string(&env.file("users"))]);
    arguments.extend(["--tls-client-ca".to_owned(), path_string(&trusted)]);
    let receiver = start(&dir, &arguments);
    let send = |password: &str| {
        Command::new(python())
            .arg(scripts_dir().join("confluent_secured.py"))
            .args([&receiver.address.to_string(), &RECORDS.to_string(), &path_string(&trusted)])
            .args([&path_string(&certificate), &path_string(&key), "alice", password])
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
