//! Request paths, custom headers and standby hosts, over real connections.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use logdrive::{Client, Config};

use crate::support::endpoint::Endpoint;
use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::wait::{self, TIMEOUT};
use crate::support::{ReceiverProcess, certificates, logdrive, reserved_address};

fn url(env: &TestEnv, server: &Endpoint, options: &str) -> String {
    env.url_with_scheme("http", &[server.address], &format!("codec=none&{options}"))
}

fn open(url: &str) -> Client {
    Client::start(&Config::from_url(url).unwrap()).unwrap()
}

pub(crate) fn with_status(status: u16) -> (Endpoint, Arc<AtomicU16>) {
    let status = Arc::new(AtomicU16::new(status));
    let current = status.clone();
    (Endpoint::start(move |_| (current.load(Ordering::SeqCst), String::new())), status)
}

fn deliver(client: &Client) {
    client.info("record");
    client.flush(TIMEOUT).unwrap();
}

#[test]
fn a_secret_header_is_reloaded_and_never_shown_or_stored() {
    let server = Endpoint::start(|request| match request.contains("Splunk hunter-new\n") {
        true => (200, String::new()),
        false => (401, "invalid token hunter-old".to_owned()),
    });
    let env = TestEnv::new();
    let token = env.file("token");
    certificates::write(&token, "hunter-old\n");
    let options = format!(
        "http.path=/a/b&q=x y&sasl.insecure_cleartext=true&credentials.reload_interval=100ms\
         &http.headers=Authorization:Splunk ${{file:{}}},Content-Type:text/x",
        token.display()
    );
    let client = open(&url(&env, &server, &options));
    client.info("record");
    wait::until("the 401", || format!("{:?}", client.stats()).contains("invalid token [REDACTED]"));
    certificates::write(&token, "hunter-new\r\nInjected: 1");
    wait::until("the refusal", || client.stats().sender.credentials_failure.contains("one line"));
    let grep = Command::new("grep").args(["-rq", "hunter-"]).arg(env.ring_dir()).status();
    assert_eq!(grep.unwrap().code(), Some(1));

    certificates::write(&token, "hunter-new\r\n");
    assert_eq!(client.close(TIMEOUT).unwrap().sender.delivered, 1);
    for request in server.requests() {
        assert!(request.starts_with("POST /a/b?q=x%20y\n"), "{request}");
        assert!(request.contains("text/x") && !request.contains("ndjson"), "{request}");
        assert!(!request.contains("Injected"), "{request}");
    }
}

#[test]
fn drain_sends_to_another_tenant_only_on_request() {
    let (env, (server, status)) = (TestEnv::new(), with_status(503));
    let tenant = |name| url(&env, &server, &format!("http.headers=X-Tenant:{name}"));
    let spool = env.spool_dir().display().to_string();
    let client = open(&format!("{}&spool.dir={spool}", tenant("a")));
    client.info("record");
    wait::until("the first attempt", || !server.requests().is_empty());
    assert!(client.close(Duration::from_millis(100)).is_err());
    wait::until("the slot is released", || {
        let output = logdrive(&["drain", &spool, "--to", &tenant("b"), "--deadline", "5s"]);
        !String::from_utf8_lossy(&output.stderr).contains("is running")
    });
    status.store(200, Ordering::SeqCst);

    let drain =
        |more: &[&str]| logdrive(&[&["drain", &spool, "--to", &tenant("b")], more].concat());
    let has_leaked = || server.requests().iter().any(|it| it.contains("X-Tenant: b"));
    let refused = drain(&[]);
    assert!(refused.status.code() == Some(1) && !has_leaked(), "{refused:?}");
    let message = String::from_utf8(refused.stderr).unwrap();
    let option = message.split_whitespace().find(|word| word.starts_with("adoption.")).unwrap();
    assert!(drain(&["--set", option]).status.success() && has_leaked());
}

#[test]
fn one_process_delivers_the_backlogs_of_two_workers_to_their_own_streams() {
    let (env, (server, status)) = (TestEnv::new(), with_status(503));
    let url =
        env.url_with_scheme("otlp", &[server.address], "codec=none&attributes=host.name:web1");
    let workers = ["first", "second"].map(|text| {
        let client = open(&url);
        client.info(text);
        client
    });
    for client in workers {
        assert!(client.close(Duration::from_millis(100)).is_err());
    }
    let successor = open(&url);
    successor.info("third");
    status.store(200, Ordering::SeqCst);
    wait::until("all are delivered", || {
        let stats = successor.stats().sender;
        (stats.adopted_delivered, stats.delivered) == (2, 1)
    });
    let requests = server.requests();
    let has_suffix = |text: &str| {
        let before = requests.iter().rev().find_map(|it| Some(it.split_once(text)?.0)).unwrap();
        before.rsplit("service.instance.id").next().unwrap().contains("web1/1")
    };
    assert_eq!(["first", "second", "third"].map(has_suffix), [false, true, false]);
}

#[test]
fn standbys_take_over_in_order_and_fail_back_to_the_primary() {
    for lanes in [0, 1] {
        let (env, hosts) = (TestEnv::new(), [(); 3].map(|()| reserved_address()));
        let start = |at: usize| ReceiverProcess::start_at(hosts[at], &env.receiver_dir(at), &[]);
        let [primary, first, _second] = [0, 1, 2].map(start);
        let options = format!("standby={},{}&lanes={lanes}&connect.timeout=1m", hosts[1], hosts[2]);
        let client = env.client(&hosts[..1], &options);
        let counts = || [0, 1, 2].map(|at| cat_lines(&[env.receiver_dir(at)]).len());
        let after_five = || {
            (0..5).for_each(|_| deliver(&client));
            counts()
        };
        assert_eq!(after_five(), [5, 0, 0]);
        primary.kill();
        assert_eq!(after_five(), [5, 5, 0]);
        first.kill();
        assert_eq!(after_five(), [5, 5, 5]);
        let _primary = start(0);
        wait::until("failback", || after_five()[0] > 5);
        let [primary, first, second] = after_five();
        assert_eq!(after_five(), [primary + 5, first, second]);
    }
}

#[test]
fn a_primary_that_responds_with_errors_fails_over() {
    [400, 403, 429, 503].into_iter().for_each(assert_failover_and_failback);
}

fn assert_failover_and_failback(error: u16) {
    let (env, (primary, status), (standby, _)) =
        (TestEnv::new(), with_status(error), with_status(200));
    let client = open(&url(&env, &primary, &format!("standby={}", standby.address)));
    wait::until("the standby gets a request", || {
        client.info("record");
        !standby.requests().is_empty()
    });
    client.flush(TIMEOUT).unwrap();
    assert_eq!(client.stats().dropped_total(), 0, "{error}");
    status.store(200, Ordering::SeqCst);
    wait::until("the standby is disconnected", || {
        deliver(&client);
        let servers = client.stats().sender.receivers;
        servers.iter().any(|it| it.address == standby.address.to_string() && !it.is_connected)
    });
}
