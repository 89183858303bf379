//! Secrets that appear after the open, or that can no longer be read.

use std::fs;

use logdrive::internals::bindings::client::{ClientExt, Start};
use logdrive::{Client, Config, Severity};

use crate::support::certificates::{self, Authority};
use crate::support::endpoint::Endpoint;
use crate::support::test_env::TestEnv;
use crate::support::wait::{self, TIMEOUT};
use crate::support::{ReceiverProcess, reserved_address};
use crate::{bundle, path_string, start, tls_arguments};

const TOKEN: &str = r#"{"access_token":"issued"}"#;

fn open_lazily(url: &str) -> Client {
    Client::start_as(&Config::from_url(url).unwrap(), Start::Lazy).unwrap()
}

fn await_problem(client: &Client, words: &str) {
    wait::until(words, || format!("{:?}", client.health()).contains(words));
}

fn tls_receiver(env: &TestEnv, authority: &Authority) -> ReceiverProcess {
    start(&env.receiver_dir(0), &tls_arguments(authority, env.disk(), "server"))
}

#[test]
fn records_wait_for_a_late_secret_unless_the_open_returns_the_error() {
    let env = TestEnv::new();
    let issuer = Endpoint::start(|_| (200, TOKEN.to_owned()));
    let file = path_string(&env.file("late"));
    let password = format!("sasl.username=shop&sasl.password_file={file}");

    let clients = [
        format!("name=a&sasl.mechanism=plain&{password}"),
        format!("name=b&sasl.mechanism=oauthbearer&sasl.token_file={file}"),
        format!(
            "name=c&sasl.mechanism=oauthbearer&sasl.token_url=http://{}&{password}",
            issuer.address
        ),
        format!("name=d&http.headers=api-key:${{file:{file}}}"),
    ]
    .map(|options| {
        let server = Endpoint::start(|_| (200, String::new()));
        let options = format!("sasl.insecure_cleartext=true&{options}");
        let url = env.url_with_scheme("http", &[server.address], &options);
        let error = Client::open(&url).map(drop).unwrap_err().to_string();
        assert!(error.contains(&file), "{error}");

        let client = open_lazily(&url);
        client.log(Severity::Info, "early").unwrap();
        await_problem(&client, &file);
        assert_eq!(server.requests(), [""; 0]);
        (client, server)
    });

    certificates::write(file.as_ref(), "secret");
    for (client, _server) in clients {
        let sender = client.close(TIMEOUT).unwrap().sender;
        assert_eq!((sender.delivered, &*sender.credentials_failure), (1, ""));
        assert!(sender.credentials_failures > 0);
    }
}

#[test]
fn records_wait_until_each_tls_file_is_usable() {
    let env = TestEnv::new();
    let authority = Authority::new("ours");
    let receiver = tls_receiver(&env, &authority);
    let dir = env.disk().display();
    let options = format!(
        "tls.ca_file={dir}/ca.pem&tls.certificate_file={dir}/own.pem&tls.key_file={dir}/own.key"
    );
    certificates::write(&env.file("ca.pem"), "");

    let client = open_lazily(&env.url_with_scheme("receivers+tls", &[receiver.address], &options));
    client.log(Severity::Info, "early").unwrap();
    await_problem(&client, "ca.pem: it contains no certificate");

    bundle(&[&authority], env.file("ca.pem"));
    await_problem(&client, "own.pem");

    authority.issue("own").write(env.disk(), "own");
    assert_eq!(client.close(TIMEOUT).unwrap().sender.delivered, 1);
}

#[test]
fn an_issuer_is_verified_with_a_ca_file_that_is_gone() {
    let env = TestEnv::new();
    let issuer = tls_receiver(&env, &Authority::new("other"));
    let trusted = bundle(&[&Authority::new("ours")], env.file("ca.pem"));
    certificates::write(&env.file("secret"), "secret");
    let options = format!(
        "tls.ca_file={}&sasl.mechanism=oauthbearer&sasl.token_url=https://{}&sasl.username=shop\
         &sasl.password_file={}&close.deadline=0s",
        trusted.display(),
        issuer.address,
        env.file("secret").display()
    );

    let client = open_lazily(&env.url_with_scheme("https", &[reserved_address()], &options));
    fs::remove_file(trusted).unwrap();
    fs::remove_file(env.file("secret")).unwrap();
    client.info("record");

    await_problem(&client, "signed by an unknown CA");
}

#[test]
fn a_secret_is_rotated_beside_a_missing_file_and_its_last_value_serves_a_new_run() {
    for has_issuer in [false, true] {
        let env = TestEnv::new();
        let server = Endpoint::start(|request| {
            let is_valid = request.contains("c2hvcDpuZXc=") || request.contains("Bearer issued");
            (if is_valid { 200 } else { 401 }, TOKEN.to_owned())
        });
        let oauth = format!("oauthbearer&sasl.token_url=http://{}", server.address);
        let mechanism = if has_issuer { &oauth } else { "plain" };
        let dir = env.disk().display();
        let options = format!(
            "sasl.mechanism={mechanism}&sasl.username=shop&sasl.password_file={dir}/secret\
             &sasl.insecure_cleartext=true&http.headers=api-key:${{file:{dir}/key}}\
             &credentials.reload_interval=100ms"
        );
        certificates::write(&env.file("key"), "key");
        certificates::write(&env.file("secret"), "old");
        let client =
            Client::open(&env.url_with_scheme("http", &[server.address], &options)).unwrap();

        fs::remove_file(env.file("key")).unwrap();
        certificates::write(&env.file("secret"), "new");
        client.info("first");
        client.flush(TIMEOUT).unwrap();

        fs::remove_file(env.file("secret")).unwrap();
        client.renew_identity().unwrap();
        client.info("second");
        assert_eq!(client.close(TIMEOUT).unwrap().sender.delivered, 1);
    }
}
