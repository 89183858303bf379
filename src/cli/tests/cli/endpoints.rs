//! Request paths, custom headers and standby hosts, over real connections.

use std::io::Write;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use logdrive::{Client, Config};

use crate::support::endpoint::Endpoint;
use crate::support::test_env::{TestEnv, cat_lines, slots_below};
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
    let flags = message.split_once(", use ").unwrap().1.split_once(" with --to").unwrap().0;
    assert!(flags.contains("X-Tenant:a") && !message.contains("route="), "{message}");
    let flags = Vec::from_iter(flags.split(' ').map(|word| word.trim_matches('\'')));
    assert!(drain(&flags).status.success() && has_leaked());
}

/// Ships one line to `url`, whose server must not accept it, and so leaves it in the spool.
fn leave_backlog(env: &TestEnv, url: &str, line: &str) {
    let input = env.file("input");
    std::fs::write(&input, format!("{line}\n")).unwrap();
    let url = of_shop(env, url);
    let output = logdrive(&["ship", "--to", &url, "--deadline=300ms", input.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
}

#[test]
fn the_warning_after_a_changed_query_names_both_urls_and_its_command_works() {
    let (env, (server, status)) = (TestEnv::new(), with_status(503));
    leave_backlog(&env, &url(&env, &server, "table=old"), "record");
    status.store(200, Ordering::SeqCst);
    let spool = env.spool_dir().display().to_string();
    let options = format!("table=new&name=shop&spool.dir={spool}");
    let mut config = Config::from_url(&url(&env, &server, &options)).unwrap();
    let (sender, warnings) = std::sync::mpsc::channel();
    config.on_warning(move |warning| drop(sender.send(warning.message.clone())));
    let client = Client::start(&config).unwrap();
    client.info("new run");
    client.close(TIMEOUT).unwrap();
    let warning = warnings.try_iter().find(|it| it.contains("an earlier run left")).unwrap();
    let (text, command) = warning.split_once(", run `logdrive ").unwrap();
    assert!(text.contains("table%3Dold") && text.contains("table%3Dnew"), "{warning}");
    let listing = String::from_utf8(logdrive(&["spool", &spool]).stdout).unwrap();
    assert!(listing.contains("table%3Dold"), "{listing}");
    assert!(!format!("{warning}{listing}").contains("route="), "{warning}{listing}");

    let (command, _) = command.split_once('`').unwrap();
    let words = command.split(' ').map(|word| word.trim_matches('\''));
    let output = logdrive(&Vec::from_iter(words));
    assert!(output.status.success(), "{output:?}");
    let is_moved = |it: &String| it.starts_with("POST /lines?table=new") && it.contains("record");
    assert!(server.requests().iter().any(is_moved), "{:?}", server.requests());
}

#[test]
fn drain_does_not_mix_tenants_whose_urls_differ_only_in_a_secret() {
    let (env, (server, status)) = (TestEnv::new(), with_status(503));
    for key in ["hunter1", "hunter2"] {
        leave_backlog(&env, &url(&env, &server, &format!("http.path=/in/{key}")), "record");
    }
    status.store(200, Ordering::SeqCst);
    let (spool, to) = (env.spool_dir().display().to_string(), url(&env, &server, "http.path=/new"));
    let listing = String::from_utf8(logdrive(&["spool", &spool]).stdout).unwrap();
    let from = listing.lines().find_map(|line| line.strip_prefix("  to ")).unwrap().trim();
    let drain = |more: &[&str]| {
        logdrive(&[&["drain", &spool, "--name=shop", "--from", from, "--to", &to], more].concat())
    };
    let moved = || server.requests().iter().filter(|it| it.starts_with("POST /new")).count();
    let message = String::from_utf8(drain(&[]).stderr).unwrap();
    assert!(moved() == 0 && !format!("{listing}{message}").contains("hunter"), "{message}");
    let option = message.split_whitespace().find(|word| word.starts_with("adoption.")).unwrap();
    assert_eq!((drain(&["--set", option]).status.code(), moved()), (Some(1), 1));
}

/// Runs `drain` for the service whose `LOGDRIVE_URL` is `url`.
fn drain_with_variable(env: &TestEnv, url: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["drain", "--name=shop", "--deadline=30s"]).arg(env.spool_dir());
    command.env("LOGDRIVE_URL", url).output().unwrap()
}

/// Logs `message` to `url`, whose servers must not accept it.
fn leave_record(env: &TestEnv, url: &str, message: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    std::fs::write(env.file("input"), format!("{message}\n")).unwrap();
    command.args(["run", "--set=close.deadline=300ms", "--", "cat"]).arg(env.file("input"));
    let output = command.env("LOGDRIVE_URL", url).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn drain_takes_what_is_not_stored_from_the_variable_with_the_same_destination() {
    let (env, (server, status)) = (TestEnv::new(), with_status(503));
    let with_keys = |first: &str, second: &str| {
        let copy = format!(
            "destination.copy=http://{}/in/{second}&destination.copy.codec=none\
             &destination.copy.http.headers=X-Sign:hunter3",
            server.address
        );
        of_shop(&env, &url(&env, &server, &format!("table={first}&{copy}")))
    };
    leave_record(&env, &with_keys("hunter1", "hunter2"), "record");
    let refused = server.requests().len();
    status.store(200, Ordering::SeqCst);

    let other = drain_with_variable(&env, &with_keys("other1", "other2"));
    let message = String::from_utf8_lossy(&other.stderr);
    assert!(other.status.code() == Some(1) && message.contains("is not stored"), "{other:?}");
    assert_eq!(server.requests().len(), refused);

    let own = drain_with_variable(&env, &with_keys("hunter1", "hunter2"));
    let message = String::from_utf8_lossy(&own.stderr);
    assert!(own.status.success() && !message.contains("hunter"), "{own:?}");
    assert!(!message.contains("ignoring"), "{message}");
    let accepted = server.requests().split_off(refused);
    for (start, header) in [("POST /lines?table=hunter1\n", ""), ("POST /in/hunter2\n", "hunter3")]
    {
        let is_own = |it: &String| it.starts_with(start) && it.contains(header);
        assert!(accepted.iter().any(|it| is_own(it) && it.contains("record")), "{accepted:?}");
    }
}

#[test]
fn drain_keeps_the_limit_on_a_line_that_the_service_has_raised() {
    let (env, (server, status)) = (TestEnv::new(), with_status(503));
    let copy =
        format!("destination.copy=http://{}/copy&destination.copy.codec=none", server.address);
    let options = format!("record.bytes_max=900000&{copy}");
    let long = "x".repeat(400_000);
    leave_record(&env, &of_shop(&env, &url(&env, &server, &options)), &long);
    let refused = server.requests().len();
    status.store(200, Ordering::SeqCst);

    let output = drain_with_variable(&env, "");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(server.requests()[refused..].iter().filter(|it| it.contains(&long)).count(), 2);
}

fn url_with_key(env: &TestEnv, server: &Endpoint, key: &str) -> String {
    url(env, server, &format!("sasl.insecure_cleartext=true&http.headers=X-Api-Key:{key}"))
}

/// Adds the name and the spool directory of a service.
fn of_shop(env: &TestEnv, url: &str) -> String {
    format!("{url}&name=shop&spool.dir={}", env.spool_dir().display())
}

/// Ships nothing to `url`, which delivers what it may adopt. Returns the warnings.
fn restart(env: &TestEnv, url: &str) -> String {
    let output = logdrive(&["ship", "--to", &of_shop(env, url), "/dev/null"]);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn a_backlog_waits_for_its_own_key_or_for_the_command_in_the_warning() {
    let (env, (server, status)) = (TestEnv::new(), with_status(503));
    for tenant in ["first", "second"] {
        let url = url_with_key(&env, &server, &format!("hunter-{tenant}"));
        leave_backlog(&env, &url, &format!("record of {tenant}"));
    }
    let grep = Command::new("grep").args(["-rq", "hunter-"]).arg(env.spool_dir()).status();
    assert_eq!(grep.unwrap().code(), Some(1));

    let refused = server.requests().len();
    let accepted = || server.requests().split_off(refused);
    status.store(200, Ordering::SeqCst);
    let warnings = restart(&env, &url_with_key(&env, &server, "hunter-new"));
    assert_eq!(accepted(), [""; 0]);
    assert_eq!(warnings.matches("with another key").count(), 2, "{warnings}");

    let ring_dir = format!("ring.dir={}", env.ring_dir().display());
    let options = ["--set", &ring_dir, "--set", "http.headers=X-Api-Key:hunter-new"];
    let unchosen = logdrive(&[&["drain", "--name=shop"], &options[..]].concat());
    assert!(unchosen.status.code() == Some(1) && accepted().is_empty(), "{unchosen:?}");

    // Each command sends the backlog of one key, and with a key that has replaced it.
    let binary = env!("CARGO_BIN_EXE_logdrive");
    let command = warnings.split('`').nth(1).unwrap().replacen("logdrive", binary, 1);
    let script = format!("{command} \"$@\"");
    let drained = Command::new("sh").args(["-c", &script, "sh"]).args(options).output().unwrap();
    assert!(drained.status.success(), "{drained:?}");
    let [request] = &accepted()[..] else { panic!("{:?}", accepted()) };
    assert!(request.contains("hunter-new") && request.matches("record of").count() == 1);

    let other = if request.contains("record of first") { "second" } else { "first" };
    restart(&env, &url_with_key(&env, &server, &format!("hunter-{other}")));
    let [_, request] = &accepted()[..] else { panic!("{:?}", accepted()) };
    assert!(request.contains(&format!("record of {other}")), "{request}");
}

#[test]
fn the_backlogs_of_changing_keys_share_the_quota_and_their_loss_is_reported() {
    const QUOTA_BYTES: u64 = 16 << 20;
    let (env, (server, status)) = (TestEnv::new(), with_status(503));
    let url = |key: u32| {
        let url = url_with_key(&env, &server, &format!("key-{key}"));
        format!("{url}&spool.bytes_max={QUOTA_BYTES}")
    };

    let slots = || slots_below(&env.spool_dir());
    let leave_half_of_the_quota = |key| {
        let client = open(&of_shop(&env, &url(key)));
        (0..8000).for_each(|_| client.info("x".repeat(1000).as_str()));
        client.close(Duration::from_millis(200)).unwrap_err();
    };

    leave_half_of_the_quota(0);
    let oldest = slots()[0].file_name().unwrap().to_str().unwrap().to_owned();
    (1..8).for_each(leave_half_of_the_quota);

    let files = slots().into_iter().flat_map(|slot| std::fs::read_dir(slot).unwrap());
    let bytes: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
    // The last run may exceed the quota by its two segments.
    assert!(bytes < 2 * QUOTA_BYTES, "{bytes}");

    // The report waits with the backlog of the run that has removed the oldest slot.
    let refused = server.requests().len();
    status.store(200, Ordering::SeqCst);
    (1..8).for_each(|key| _ = restart(&env, &url(key)));
    let sent = server.requests().split_off(refused).concat();
    assert!(sent.contains(&format!("of {oldest} were lost (quota)")));
    assert_eq!(slots().len(), 0);
}

#[test]
fn any_key_removes_a_killed_run_that_has_delivered_everything() {
    let (env, (server, _status)) = (TestEnv::new(), with_status(200));
    let url = of_shop(&env, &url_with_key(&env, &server, "old"));
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    let mut run = command.args(["ship", "--to", &url]).stdin(Stdio::piped()).spawn().unwrap();
    writeln!(run.stdin.as_mut().unwrap(), "last record").unwrap();

    let spool = env.spool_dir().display().to_string();
    wait::until("the request", || server.requests().concat().contains("last record"));
    wait::until("its acknowledgement", || {
        let records = logdrive(&["spool", &spool, "--records"]).stdout;
        !String::from_utf8(records).unwrap().contains("last record")
    });
    run.kill().unwrap();
    run.wait().unwrap();

    restart(&env, &url_with_key(&env, &server, "new"));
    assert_eq!(slots_below(&env.spool_dir()).len(), 0);
}

#[test]
fn a_backlog_whose_key_was_refused_goes_out_with_the_next() {
    let (env, (server, status)) = (TestEnv::new(), with_status(503));
    let old = url_with_key(&env, &server, "old");
    leave_backlog(&env, &old, "before the refusal");

    status.store(401, Ordering::SeqCst);
    let client = open(&of_shop(&env, &old));
    client.info("after the refusal");
    wait::until("the 401", || format!("{:?}", client.stats()).contains("HTTP 401"));
    client.close(Duration::from_millis(100)).unwrap_err();

    status.store(200, Ordering::SeqCst);
    restart(&env, &url_with_key(&env, &server, "new"));
    let mut requests = server.requests();
    requests.retain(|request| request.contains("X-Api-Key: new"));
    for record in ["before the refusal", "after the refusal"] {
        assert!(requests.concat().contains(record), "{requests:?}");
    }
}

#[test]
fn a_backlog_goes_out_after_its_key_was_rotated_in_its_file() {
    let (env, (server, status)) = (TestEnv::new(), with_status(503));
    let key = env.file("key");
    let url = url_with_key(&env, &server, &format!("${{file:{}}}", key.display()));
    certificates::write(&key, "old\n");
    leave_backlog(&env, &url, "record");

    certificates::write(&key, "new\n");
    status.store(200, Ordering::SeqCst);
    restart(&env, &url);
    let request = server.requests().pop().unwrap();
    assert!(request.contains("X-Api-Key: new") && request.contains("record"), "{request}");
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
