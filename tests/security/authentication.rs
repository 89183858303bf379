//! A receiver with authentication: valid users, invalid ones and silent clients.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use logdrive::{Client, Config, Severity};

use crate::support::certificates::Authority;
use crate::support::test_env::{TestEnv, assert_same_lines, cat_lines};
use crate::support::{BatchSpec, DEADLINE, certificates, logdrive, wait};
use crate::{bundle, expected, line, path_string, start, support, tls_arguments};

#[test]
fn only_authenticated_users_can_produce() {
    let env = TestEnv::new();
    let authority = Authority::new("authority");
    let trusted = bundle(&[&authority], env.file("ca.pem"));
    certificates::write(&env.file("users"), "alice:wonder\nbob:builder\n");
    certificates::write(&env.file("right"), "wonder\n");
    certificates::write(&env.file("wrong"), "wander\n");
    let dir = env.receiver_dir(0);
    let mut arguments = tls_arguments(&authority, env.disk(), "receiver");
    arguments.extend(["--sasl-users".to_owned(), path_string(&env.file("users"))]);
    let receiver = start(&dir, &arguments);
    let client = |scheme: &str, options: &str| {
        let options =
            format!("credentials.reload_interval=100ms&tls.ca_file={}{options}", trusted.display());
        let url = env.url_with_scheme(scheme, &[receiver.address], &options);
        Client::start(&Config::from_url(&url).unwrap()).unwrap()
    };
    let plain = |file: &str| {
        let file = env.file(file);
        format!("&sasl.mechanism=PLAIN&sasl.username=alice&sasl.password_file={}", file.display())
    };
    let reason = |client: &Client| {
        let receivers = client.stats().sender.receivers;
        receivers.first().map(|of| of.last_failure.clone()).unwrap_or_default()
    };

    // A wrong password is rejected and reported. Delivery resumes once it is corrected.
    let late = client("receivers+tls", &plain("wrong"));
    late.log(Severity::Info, line(0)).unwrap();
    wait::until("it is refused", || reason(&late).contains("wrong user or password"));
    assert_eq!(late.stats().sender.delivered, 0);
    certificates::write(&env.file("wrong"), "wonder\n");
    late.flush(wait::TIMEOUT).unwrap();
    late.close(wait::TIMEOUT).unwrap();

    // A client without credentials is rejected too.
    let anonymous = client("receivers+tls", "");
    anonymous.log(Severity::Info, line(1)).unwrap();
    wait::until("it is refused", || reason(&anonymous).contains("authentication (sasl.mechanism)"));
    assert_eq!(anonymous.stats().sender.delivered, 0);
    anonymous.close(Duration::ZERO).unwrap_err();

    let right = client("receivers+tls", &plain("right"));
    wait::until("the anonymous client's record is delivered", || {
        right.stats().sender.adopted_delivered + right.stats().sender.delivered == 1
    });
    right.close(wait::TIMEOUT).unwrap();
    assert_same_lines(&cat_lines(&[dir]), &expected(2));
    let (code, summary) = receiver.terminate();
    assert_eq!(code, Some(0));
    for reason in ["authentication_failed", "unauthenticated"] {
        assert!(summary.contains(&format!("refused {reason}: ")), "{summary}");
    }
    for printed in [": wrong user or password\n", ": SASL authentication is required"] {
        assert_eq!(summary.matches(printed).count(), 1, "{summary}");
    }
}

#[test]
fn unauthenticated_clients_are_closed_and_limited_per_address() {
    let env = TestEnv::new();
    certificates::write(&env.file("users"), "alice:wonder\n");
    let users = path_string(&env.file("users"));
    let limits = ["--sasl-users", &users, "--connections-per-address-max", "2"];
    let limits = limits.map(str::to_owned);
    let receiver = start(&env.receiver_dir(0), &limits);
    // Send a batch without authenticating.
    let mut eager = support::Client::connect(receiver.address);
    eager.send("lines", &BatchSpec::of(0, 3).batch(), 1).unwrap();
    eager.wait_for_close();
    // Two idle connections use up this address's limit until they time out.
    let mut silent =
        [support::Client::connect(receiver.address), support::Client::connect(receiver.address)];
    let mut third = support::Client::connect(receiver.address);
    third.wait_for_close();
    silent.iter_mut().for_each(support::Client::wait_for_close);
    let (_, summary) = receiver.terminate();
    for refused in ["unauthenticated: 1", "too_many_from_address: 1", "first_frame_timeout: 2"] {
        assert!(summary.contains(&format!("refused {refused}")), "{summary}");
    }
}

#[test]
fn partial_handshake_times_out_and_plaintext_is_closed_immediately() {
    let env = TestEnv::new();
    let authority = Authority::new("authority");
    let receiver = start(&env.receiver_dir(0), &tls_arguments(&authority, env.disk(), "receiver"));
    let connect = |bytes: &[u8]| {
        let mut stream = TcpStream::connect(receiver.address).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        stream.write_all(bytes).unwrap();
        stream
    };
    // Send an incomplete handshake record, and then a request without TLS.
    let mut half = connect(&[22, 3, 1, 0, 200]);
    let mut no_tls = connect(b"\0\0\0\x0a\0\x12\0\0\0\0\0\0\xff\xff");
    let mut rest = Vec::new();
    no_tls.read_to_end(&mut rest).unwrap();
    assert!(rest.len() < 20, "an alert at most: {rest:?}");
    half.read_to_end(&mut rest).unwrap();
    let (_, summary) = receiver.terminate();
    assert!(summary.contains("refused tls_handshake: 1"), "{summary}");
    assert!(summary.contains("refused first_frame_timeout: 1"), "{summary}");
    assert!(summary.contains("check that the peer has TLS enabled"), "{summary}");
}

#[test]
fn invalid_credential_files_fail_at_startup() {
    let env = TestEnv::new();
    let dir = path_string(&env.receiver_dir(0));
    let authority = Authority::new("authority");
    let (one, _) = authority.issue("127.0.0.1").write(env.disk(), "one");
    let (_, other) = authority.issue("127.0.0.1").write(env.disk(), "other");
    let users = env.file("users");
    certificates::write(&users, "alice:wonder\n");
    std::fs::set_permissions(&users, PermissionsExt::from_mode(0o644)).unwrap();
    let (one, other, users) = (path_string(&one), path_string(&other), path_string(&users));
    for (arguments, expected) in [
        (&["--tls-certificate", &one, "--tls-key", &other][..], "key"),
        (&["--tls-certificate", &one, "--tls-key", "/none"], "cannot read /none"),
        (&["--tls-certificate", &one], "--tls-key"),
        (&["--sasl-users", &users], "chmod 600"),
        (&["--sasl-users", &one], "chmod 600"),
    ] {
        let listen = ["receive", "--listen", "127.0.0.1:0", "--dir", &dir];
        if expected == "chmod 600" {
            std::fs::set_permissions(arguments[1], PermissionsExt::from_mode(0o644)).unwrap();
        }
        let output = logdrive(&[&listen[..], arguments].concat());
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success() && text.contains(expected), "{expected}: {text}");
        assert!(!text.contains("wonder") && !text.contains("PRIVATE"), "{text}");
    }
}

#[test]
fn a_reset_is_no_failed_handshake_without_tls() {
    let env = TestEnv::new();
    let receiver = start(&env.receiver_dir(0), &[]);

    // The receiver is stopped, so that the reset arrives before its first read.
    support::process::signal(receiver.id(), "STOP");
    let health_check = TcpStream::connect(receiver.address).unwrap();
    socket2::SockRef::from(&health_check).set_linger(Some(Duration::ZERO)).unwrap();
    drop(health_check);
    support::process::signal(receiver.id(), "CONT");

    // The answer to a later connection shows that the receiver has got to the first.
    let mut later = support::Client::connect(receiver.address);
    later.produce("lines", &BatchSpec::of(0, 3).batch()).unwrap();

    let (_, summary) = receiver.terminate();
    assert!(summary.contains("over 2 connections"), "{summary}");
    assert!(!summary.contains("refused"), "{summary}");
}
