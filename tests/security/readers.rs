//! Who may read from a receiver, and who may write to it.

use std::io::Write;
use std::os::unix::fs::PermissionsExt;

use logdrive::internals::outputs::kafka::wire::{ApiKey, RequestHeader, Writer, evidence};

use crate::path_string;
use crate::support::test_env::TestEnv;
use crate::support::{BatchSpec, Client, ReceiverProcess, certificates, logdrive};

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

/// Returns what `user` may do, as in `rw`. An empty name stands for no login.
fn rights(receiver: &ReceiverProcess, user: &str) -> String {
    let client = &mut Client::connect(receiver.address);
    if !user.is_empty() {
        let message = format!("\0{user}\0secret");
        call(client, ApiKey::SaslHandshake, 1, |writer| writer.string("PLAIN"));
        call(client, ApiKey::SaslAuthenticate, 0, |writer| writer.bytes(message.as_bytes()));
    }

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
