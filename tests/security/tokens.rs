//! Tokens from an OAuth server or a command: issuers' variations, renewal, and failed logins.

use std::fmt::Display;
use std::net::{SocketAddr, TcpListener};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use logdrive::{Client, Config};

use crate::support::endpoint::Endpoint;
use crate::support::test_env::TestEnv;
use crate::support::wait::{self, TIMEOUT};
use crate::support::{certificates, reserved_address};

const SECRET: &str = "hunter+secret";

/// Returns an issuer of `token-0`, `token-1` and so on, for requests that contain `proof`.
fn issuer(proof: &'static str, fields: &'static str) -> Endpoint {
    let count = AtomicU32::new(0);
    Endpoint::start(move |request| {
        if !request.contains(proof) {
            let error = serde_json::json!({
                "error": "invalid_client",
                "error_description": format!("{SECRET} is wrong in {request}"),
            });
            return (401, error.to_string());
        }
        // Relaxed: only one thread counts.
        let number = count.fetch_add(1, Ordering::Relaxed);
        (200, format!(r#"{{"access_token":"token-{number}"{fields}}}"#))
    })
}

/// Returns a server that accepts the requests that contain `proof`.
fn server(proof: &'static str) -> Endpoint {
    Endpoint::start(move |request| (if request.contains(proof) { 200 } else { 401 }, String::new()))
}

fn url(env: &TestEnv, server: SocketAddr, options: &str) -> String {
    let options = format!("sasl.insecure_cleartext=true&sasl.mechanism=oauthbearer&{options}");
    env.url_with_scheme("http", &[server], &options)
}

fn oauth(env: &TestEnv, issuer: impl Display) -> String {
    let file = env.file("secret");
    certificates::write(&file, SECRET);
    let file = file.display();
    format!("sasl.token_url=http://{issuer}/token&sasl.username=shop&sasl.password_file={file}")
}

fn log_one(url: &str) -> Client {
    let client = Client::start(&Config::from_url(url).unwrap()).unwrap();
    client.info("record");
    client
}

/// Returns all output of `logdrive`, which has only these `variables`.
fn run(arguments: &[&str], variables: &[(&str, &str)]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(arguments).env_clear().envs(variables.iter().copied());
    let output = command.output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn doctor(url: &str, variables: &[(&str, &str)]) -> String {
    run(&["doctor", "--within=1m", url], variables)
}

#[test]
fn each_kind_of_issuer_accepts_the_client_and_is_asked_again_after_a_refusal() {
    let cases = [
        ("Basic c2hvcDpodW50ZXIlMkJzZWNyZXQ=", "password_file", 2),
        ("&client_secret=hunter%2Bsecret&client_id=shop", "password_file", 3),
        ("Basic c2hvcDpodW50ZXIrc2VjcmV0", "password_file", 4),
        ("%3Ajwt-bearer&client_assertion=hunter%2Bsecret&client_id=shop", "assertion_file", 2),
        ("grant-type%3Ajwt-bearer&assertion=hunter%2Bsecret", "assertion_file", 3),
    ];
    let server = server("Authorization: Bearer token-1\n");
    let started = cases.map(|(proof, option, attempts)| {
        let env = TestEnv::new();
        let issuer = issuer(proof, "");
        let options = oauth(&env, issuer.address).replace("password_file", option);
        let options = options + "&sasl.scope=a b&sasl.audience=urn:logs";
        (log_one(&url(&env, server.address, &options)), issuer, attempts, env)
    });

    for (client, issuer, attempts, _env) in started {
        assert_eq!(client.close(TIMEOUT).unwrap().sender.delivered, 1);
        let requests = issuer.requests();
        assert_eq!(requests.len(), attempts, "{requests:#?}");
        assert!(requests.iter().all(|it| it.ends_with("&scope=a%20b&audience=urn%3Alogs")));
    }
}

#[test]
fn a_token_is_renewed_before_it_expires_and_the_connection_stays() {
    for fields in [r#","expires_in":1"#, r#","expires_in":"1""#] {
        let env = TestEnv::new();
        let issuer = issuer("", fields);
        let server = server("");
        let client = log_one(&url(&env, server.address, &oauth(&env, issuer.address)));
        client.flush(TIMEOUT).unwrap();

        wait::until("a renewal", || client.stats().sender.credentials_reloads > 1);
        client.info("record");
        let sender = client.close(TIMEOUT).unwrap().sender;
        assert_eq!((sender.delivered, sender.rebinds), (2, 0));
        assert!(!server.requests()[1].contains("token-0"));
    }
}

#[test]
fn an_explicit_interval_overrides_the_lifetime_and_elasticsearch_gets_a_bearer_token() {
    let env = TestEnv::new();
    let issuer = issuer("", r#","expires_in":3600"#);
    let server = Endpoint::start(|_| (200, r#"{"errors":false}"#.to_owned()));
    let options = oauth(&env, issuer.address) + "&credentials.reload_interval=100ms";
    let client = log_one(&url(&env, server.address, &options).replacen("http", "elasticsearch", 1));

    wait::until("renewals", || issuer.requests().len() > 2 && !server.requests().is_empty());
    assert!(server.requests()[0].contains("Authorization: Bearer token-"));
    client.close(TIMEOUT).unwrap();
}

#[test]
fn a_wrong_secret_is_named_but_not_shown_and_drain_uses_the_corrected_one() {
    let env = TestEnv::new();
    let issuer = issuer("client_secret=right", "");
    let server = server("Bearer token-");
    let url = url(&env, server.address, &oauth(&env, issuer.address));
    let client = log_one(&url);
    wait::until("the refusal", || client.stats().sender.credentials_failures > 0);

    let statistics = format!("{:?} {:?}", client.stats(), Config::from_url(&url).unwrap());
    let error = client.close(Duration::ZERO).unwrap_err().to_string();
    for text in [statistics, error, doctor(&url, &[])] {
        assert!(text.contains("HTTP 401: invalid_client"), "{text}");
        assert!(!text.contains("hunter") && !text.contains("c2hvcDp"), "{text}");
    }
    let grep = Command::new("grep").args(["-rq", "hunter"]).arg(env.ring_dir()).status();
    assert_eq!(grep.unwrap().code(), Some(1));

    certificates::write(&env.file("secret"), "right");
    let drained = run(&["drain", "--name=default", env.ring_dir().to_str().unwrap()], &[]);
    assert_eq!(server.requests().len(), 1, "{drained}");
}

#[test]
fn ship_keeps_its_deadline_and_names_a_silent_issuer() {
    let env = TestEnv::new();
    let silent = TcpListener::bind(reserved_address()).unwrap();
    let url = url(&env, reserved_address(), &oauth(&env, silent.local_addr().unwrap()));
    let input = env.file("input");
    std::fs::write(&input, "line\n").unwrap();

    let text = run(&["ship", "--deadline=500ms", "--to", &url, input.to_str().unwrap()], &[]);
    assert!(text.contains("sasl.token_url has not responded yet; 1 record waiting"), "{text}");
    assert!(!text.contains("no address"), "{text}");
}

#[test]
fn a_command_needs_a_shell_only_for_shell_syntax_and_doctor_shows_its_errors() {
    let env = TestEnv::new();
    let server = server("Bearer a=b\n");
    for (command, path, expected) in [
        ("/bin/echo  a=b", "/none", "connected to"),
        ("/bin/echo a=b | cat", "/none", "has shell syntax"),
        ("cat /none/file | cat", "/bin", "printed: cat: /none/file: No such file"),
    ] {
        let url = url(&env, server.address, &format!("sasl.token_command={command}"));
        let text = doctor(&url, &[("PATH", path)]);
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn the_proxy_of_the_environment_is_suggested_and_then_used_for_each_host_separately() {
    let env = TestEnv::new();
    let proxy = Endpoint::start(|_| (403, String::new()));
    let server = reserved_address();
    let variable = format!("http://me:hunter%40@{}", proxy.address);
    let variable = ("HTTPS_PROXY", variable.as_str());

    let plain = url(&env, server, "sasl.token_command=/bin/echo token");
    assert!(doctor(&plain, &[variable]).contains("set proxy.url=environment"));
    assert!(!doctor(&plain, &[variable, ("NO_PROXY", "*")]).contains("proxy.url"));
    let proxied = plain + "&proxy.url=environment";
    assert!(doctor(&proxied, &[variable, ("no_proxy", "127.0.0.0/8")]).contains("refused"));
    assert!(proxy.requests().is_empty());

    // Only the proxy sees this name.
    let issuer = "issuer.invalid:443";
    let options = oauth(&env, issuer).replace("http:", "https:") + "&proxy.url=environment";
    let with_issuer = url(&env, server, &options);
    let server = &*server.to_string();
    for (url, tunnelled, direct) in [(proxied, server, issuer), (with_issuer, issuer, server)] {
        let text = doctor(&url, &[variable, ("NO_PROXY", direct)]);
        assert!(text.contains(&format!("did not connect to {tunnelled}: HTTP 403")), "{text}");
        assert!(!text.contains("hunter"), "{text}");
        assert!(proxy.requests().last().unwrap().contains("Basic bWU6aHVudGVyQA=="));
    }
}

#[test]
fn incomplete_or_unsafe_options_are_refused() {
    for (options, expected) in [
        ("sasl.token_file=/t&sasl.scope=a", "require sasl.token_url"),
        ("sasl.token_url=https://i/t&sasl.username=u", "exactly one"),
        ("sasl.token_url=https://i/t&sasl.password_file=/p", "client ID"),
        ("sasl.token_url=https://i/t&sasl.token_file=/t", "only one"),
        ("sasl.token_url=http://i/t&sasl.assertion_file=/a", "unencrypted"),
        ("sasl.token_url=https://u:hunter@i/t", "without credentials"),
        ("sasl.token_url=https://i/t?client_secret=hunter", "without credentials"),
    ] {
        let url = format!("kafka+tls://h/t?sasl.mechanism=oauthbearer&{options}");
        let error = Config::from_url(&url).and_then(|it| it.check()).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("hunter"), "{error}");
    }
}

#[test]
fn drain_asks_for_a_token_command_that_is_not_stored() {
    let env = TestEnv::new();
    let url = url(&env, reserved_address(), "sasl.token_command=false&name=shop");
    log_one(&url).close(Duration::ZERO).unwrap_err();

    let output = run(&["drain", env.ring_dir().to_str().unwrap(), "--name", "shop"], &[]);

    assert!(output.contains("pass --set sasl.token_command=VALUE"), "{output}");
}
