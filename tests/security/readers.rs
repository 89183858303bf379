//! Who may read from a receiver, and who may write to it.

use std::io::Write;
use std::os::unix::fs::PermissionsExt;

use logdrive::internals::testing::outputs::kafka::wire::{ApiKey, RequestHeader, Writer, evidence};

use crate::path_string;
use crate::support::test_env::TestEnv;
use crate::support::{BatchSpec, Client, ReceiverProcess, certificates, logdrive, process};

/// Returns the body of the response, or `None` if the connection is closed.
fn call(
    client: &mut Client,
    api: ApiKey,
    api_version: i16,
    body: impl FnOnce(&mut Writer<'_>),
) -> Option<Vec<u8>> {
    let mut frame = Vec::new();
    let mut writer = Writer::frame(&mut frame);
    let api_key = api.number();
    RequestHeader { api_key, api_version, correlation_id: 0, client_id: None }.encode(&mut writer);
    body(&mut writer);
    writer.finish(0).unwrap();

    client.stream.write_all(&frame).ok()?;
    Some(client.receive_frame().ok()?.split_off(4))
}

fn log_in(client: &mut Client, user: &str) {
    let message = format!("\0{user}\0secret");
    call(client, ApiKey::SaslHandshake, 1, |writer| writer.string("PLAIN"));
    call(client, ApiKey::SaslAuthenticate, 0, |writer| writer.bytes(message.as_bytes()));
}

/// An empty name stands for no login.
fn connect(receiver: &ReceiverProcess, user: &str) -> Client {
    let mut client = Client::connect(receiver.address);
    if !user.is_empty() {
        log_in(&mut client, user);
    }
    client
}

fn rights(receiver: &ReceiverProcess, user: &str) -> String {
    rights_of(&mut connect(receiver, user))
}

/// Returns what `client` may do, as in `rw`.
fn rights_of(client: &mut Client) -> String {
    let request = evidence::Request { since_ms: 0, cursor: evidence::Cursor::default() };
    let response = call(client, ApiKey::Evidence, 0, |writer| request.encode(writer));
    let may_read = response.is_some_and(|body| body.starts_with(&[0, 0]));
    let may_write = matches!(client.produce("app", &BatchSpec::of(0, 1).batch()), Ok((0, _)));
    format!("{}{}", if may_read { "r" } else { "" }, if may_write { "w" } else { "" })
}

/// Writes a file of users with the mode that a Kubernetes Secret has in a pod with `fsGroup`.
fn secret(env: &TestEnv, name: &str, text: &str) -> String {
    let path = env.file(name);
    certificates::write(&path, text);
    std::fs::set_permissions(&path, PermissionsExt::from_mode(0o440)).unwrap();
    path_string(&path)
}

#[test]
fn each_flag_grants_only_its_own_right() {
    let env = TestEnv::new();
    let users = &secret(&env, "users", "shop:secret\nops:secret\n");
    let readers = &secret(&env, "readers", "verifier:secret\nshop:another\n");
    for (flags, expected) in [
        (&[][..], ["w", "", "", ""]),
        (&["--consumers"], ["rw", "", "", ""]),
        (&["--sasl-users", users], ["", "w", "w", ""]),
        (&["--sasl-users", users, "--consumers"], ["", "rw", "rw", ""]),
        (&["--sasl-users", users, "--readers", "ops"], ["", "w", "rw", ""]),
        (&["--sasl-readers", readers], ["w", "", "", "rw"]),
        (&["--sasl-readers", readers, "--consumers"], ["rw", "", "", "rw"]),
        (&["--sasl-readers", readers, "--sasl-users", users], ["", "w", "w", "r"]),
    ] {
        let receiver = ReceiverProcess::start(&env.receiver_dir(0), flags);
        let found = ["", "shop", "ops", "verifier"].map(|user| rights(&receiver, user));
        assert_eq!(found, expected, "{flags:?}");
    }
}

#[test]
fn only_a_reader_gets_the_records() {
    let env = TestEnv::new();
    let readers = secret(&env, "readers", "verifier:secret\n");
    let password = secret(&env, "password", "secret");
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &["--sasl-readers", &readers]);
    assert_eq!(rights(&receiver, ""), "w");

    let url = format!("kafka://{}/app", receiver.address);
    let refused = logdrive(&["cat", &url]);
    assert!(!refused.status.success() && refused.stdout.is_empty(), "{refused:?}");

    let login = "sasl.mechanism=plain&sasl.insecure_cleartext=true&sasl.username=verifier";
    let read = logdrive(&["cat", &format!("{url}?{login}&sasl.password_file={password}")]);
    let text = String::from_utf8_lossy(&read.stdout);
    assert!(text.contains(&BatchSpec::of(0, 1).value(0)), "{read:?}");
}

#[test]
fn a_mistyped_reader_fails_at_startup() {
    let env = TestEnv::new();
    let users = secret(&env, "users", "ops:secret\n");
    let dir = path_string(&env.receiver_dir(0));
    let listen = ["receive", "--listen", "127.0.0.1:0", "--dir", &dir];
    let output =
        logdrive(&[&listen[..], &["--sasl-users", &users, "--readers", "ops,spo"]].concat());
    assert!(String::from_utf8_lossy(&output.stderr).contains("names \"spo\""), "{output:?}");
}

#[test]
fn a_reload_ends_only_the_connections_that_have_lost_a_right() {
    let env = TestEnv::new();
    let users = secret(&env, "users", "kept:secret\ngone:secret\nchanged:secret\nboth:secret");
    let readers = secret(&env, "readers", "audit:secret\nboth:secret");
    let flags = ["--sasl-users", &users, "--sasl-readers", &readers];
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &flags);
    let mut not_logged_in = connect(&receiver, "");
    let mut kept = connect(&receiver, "kept");
    let ended = ["gone", "changed", "both", "audit"].map(|user| connect(&receiver, user));

    secret(&env, "users", "kept:secret\nchanged:another\nboth:secret");
    secret(&env, "readers", "# nobody\n");
    process::signal(receiver.id(), "-HUP");

    for mut client in ended {
        client.wait_for_close();
    }
    log_in(&mut not_logged_in, "gone");
    assert_eq!(rights_of(&mut not_logged_in), "");
    assert_eq!(rights_of(&mut kept), "w");
    assert_eq!(["audit", "both"].map(|user| rights(&receiver, user)), ["", "w"]);
}

#[test]
fn a_reader_is_removed_without_a_signal_although_another_file_is_broken() {
    let env = TestEnv::new();
    let users = secret(&env, "users", "shop:secret");
    let readers = secret(&env, "readers", "audit:secret");
    let flags = ["--sasl-users", &users, "--sasl-readers", &readers];
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &flags);
    let mut writer = connect(&receiver, "shop");
    let mut reader = connect(&receiver, "audit");

    secret(&env, "users", "no password");
    secret(&env, "readers", "");

    reader.wait_for_close();
    assert_eq!(rights_of(&mut writer), "w");
}

#[test]
fn an_emptied_file_of_writers_admits_nobody() {
    let env = TestEnv::new();
    let users = secret(&env, "users", "shop:secret");
    let flags = ["--sasl-users", &users, "--consumers"];
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &flags);
    let mut writer = connect(&receiver, "shop");

    secret(&env, "users", "");
    process::signal(receiver.id(), "-HUP");

    writer.wait_for_close();
    assert_eq!(["", "shop"].map(|user| rights(&receiver, user)), ["", ""]);
}

#[test]
fn an_empty_file_of_writers_fails_at_startup() {
    let env = TestEnv::new();
    let users = secret(&env, "users", "# nobody\n");
    let dir = path_string(&env.receiver_dir(0));

    let output =
        logdrive(&["receive", "--listen", "127.0.0.1:0", "--dir", &dir, "--sasl-users", &users]);

    assert!(String::from_utf8_lossy(&output.stderr).contains("has no user"), "{output:?}");
}

#[test]
fn a_receiver_starts_with_an_empty_file_of_readers() {
    let env = TestEnv::new();
    let readers = secret(&env, "readers", "");
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &["--sasl-readers", &readers]);
    assert_eq!(["", "audit"].map(|user| rights(&receiver, user)), ["w", ""]);
}
