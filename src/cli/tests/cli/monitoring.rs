//! Monitoring of applications through `top`, `metrics` and `doctor`, and receiver retention.

use std::fs::DirBuilder;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::support::process::logdrive_on_terminal;
use crate::support::test_env::TestEnv;
use crate::support::{REPOSITORY, ReceiverProcess, http_get, logdrive, reserved_address, wait};

/// A process that logs its standard input; killed when dropped.
pub(crate) struct Program(Child);

impl Program {
    fn start(env: &TestEnv, receiver: SocketAddr, options: &str) -> Self {
        Self::run(Command::new(env!("CARGO_BIN_EXE_logdrive")), env, receiver, options)
    }

    fn run(mut command: Command, env: &TestEnv, receiver: SocketAddr, options: &str) -> Self {
        let url = env.url(&[receiver], options);
        command.args(["ship", "--to", &url]).stdin(Stdio::piped()).stderr(Stdio::null());
        Self(command.stdout(Stdio::null()).spawn().unwrap())
    }

    fn log(&mut self, lines: &str) {
        let stdin = self.0.stdin.as_mut().unwrap();
        stdin.write_all(lines.as_bytes()).unwrap();
        stdin.flush().unwrap();
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // Both calls fail if the process has already exited.
        let _killed = self.0.kill();
        let _reaped = self.0.wait();
    }
}

/// Waits until `logdrive top` lists the expected processes, each as `name state waiting`.
fn expect_on_top(env: &TestEnv, expected: &[&str]) -> Value {
    let rings = env.ring_dir();
    let mut seen = Value::Null;
    wait::until(&format!("{expected:?}"), || {
        let output = logdrive(&["top", "--json", "shop", "--dir", rings.to_str().unwrap()]);
        seen = serde_json::from_slice(&output.stdout).unwrap();
        let lines = seen["processes"].as_array().unwrap().iter().map(|one| {
            let (name, state) = (one["name"].as_str().unwrap(), one["state"].as_str().unwrap());
            format!("{name} {state} {}", one["waiting_records"])
        });
        lines.eq(expected.iter().copied())
    });
    seen
}

/// Starts `logdrive metrics`, and returns its address and process.
pub(crate) fn exporter(env: &TestEnv) -> (SocketAddr, Program) {
    let (listen, rings) = (reserved_address(), env.ring_dir());
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["metrics", "--listen", &listen.to_string(), "--dir", path(&rings)]);
    let exporter = Program(command.spawn().unwrap());
    wait::until("the page is there", || TcpStream::connect(listen).is_ok());
    (listen, exporter)
}

fn metrics(env: &TestEnv) -> String {
    let output = logdrive(&["metrics", "--dir", path(&env.ring_dir())]);
    String::from_utf8(output.stdout).unwrap()
}

/// Waits until `logdrive metrics` has all these lines.
pub(crate) fn expect_metrics(env: &TestEnv, lines: &[&str]) {
    wait::until(&format!("{lines:?}"), || {
        let seen = metrics(env);
        lines.iter().all(|line| seen.lines().any(|one| one == *line))
    });
}

#[test]
fn outage_and_kill_are_visible_in_top_and_metrics() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    let spool = env.spool_dir();
    let options = format!("name=shop&spool.dir={}", spool.display());
    let mut program = Program::start(&env, address, &options);
    program.log("one\ntwo\n");
    expect_metrics(&env, &["logdrive_records_delivered_total{name=\"shop\"} 2"]);
    let seen = expect_on_top(&env, &["shop running 0"]);
    assert_eq!(seen["processes"][0]["pid"], program.0.id());
    receiver.kill();
    program.log("three\n");
    expect_on_top(&env, &["shop running 1"]);
    let on_time = "logdrive_oldest_record_age_seconds{name=\"shop\"} 0";
    wait::until("it is behind", || !metrics(&env).lines().any(|line| line == on_time));
    let rings = env.ring_dir();
    let top = logdrive(&["top", "--dir", rings.to_str().unwrap()]);
    let text = String::from_utf8(top.stdout).unwrap();
    assert!(
        text.contains("UNREACHABLE") && text.contains(" offline") && !text.contains('\u{1b}'),
        "{text}"
    );
    drop(program);
    expect_on_top(&env, &["shop left 1"]);
    let label = "{name=\"shop\"}";
    expect_metrics(&env, &[&format!("logdrive_left_records{label} 1")]);
    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    let mut adopter = Program::start(&env, address, &options);
    adopter.log("four\n");
    expect_on_top(&env, &["shop running 0"]);
    let delivered = format!("logdrive_records_delivered_total{label} 2");
    expect_metrics(&env, &[&format!("logdrive_left_records{label} 0"), &delivered, on_time]);
}

#[test]
fn a_process_and_its_records_count_once_whatever_its_destinations() {
    let env = TestEnv::new();
    let options = format!("name=shop&destination.copy=receivers://{}/app", reserved_address());
    let client = logdrive::Client::open(&env.url(&[reserved_address()], &options)).unwrap();
    client.info("record");
    expect_on_top(&env, &["shop running 1", "shop-copy running 1"]);
    let top = logdrive(&["top", "--dir", path(&env.ring_dir())]);
    let text = String::from_utf8(top.stdout).unwrap();
    assert!(text.contains("processes: 1,") && text.contains("waiting 1,"), "{text}");
    expect_metrics(&env, &["logdrive_destination_of{name=\"shop-copy\",client=\"shop\"} 1"]);
}

#[test]
fn the_exporter_knows_the_destinations_of_a_client_that_it_never_saw_running() {
    let env = TestEnv::new();
    // An earlier exporter has asked for the statistics of processes that exit.
    let ended = env.ring_dir().join("@ended");
    DirBuilder::new().recursive(true).mode(0o700).create(ended).unwrap();
    let (main, copy) = (env.file("main.log"), env.file("copy.log"));
    let mut config = logdrive::Config::from_url(&format!("file://{}", path(&main))).unwrap();
    config.set("name", "shop").unwrap();
    config.set("ring.dir", path(&env.ring_dir())).unwrap();
    config.set("destination.copy", &format!("file://{}", path(&copy))).unwrap();
    let client = logdrive::Client::start(&config).unwrap();
    client.info("record");
    client.close(wait::TIMEOUT).unwrap();
    expect_metrics(&env, &["logdrive_destination_of{name=\"shop-copy\",client=\"shop\"} 1"]);
}

#[test]
fn a_server_that_refuses_every_request_is_down_until_it_accepts_one() {
    let env = TestEnv::new();
    let (server, status) = crate::endpoints::with_status(401);
    let url = env.url_with_scheme("http", &[server.address], "name=shop");
    let client = logdrive::Client::open(&url).unwrap();
    client.info("record");
    let is_up = |value| {
        let end = format!("address=\"{}\"}} {value}", server.address);
        metrics(&env).lines().any(|it| it.contains("receiver_up{") && it.ends_with(&end))
    };
    wait::until("the server is down", || is_up(0));
    status.store(200, std::sync::atomic::Ordering::SeqCst);
    wait::until("the server is up", || is_up(1));
    client.close(wait::TIMEOUT).unwrap();
}

#[test]
fn counters_persist_after_the_process_exits() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let (listen, _exporter) = exporter(&env);
    let expect = |running: u32, delivered: u32| {
        let lines = [
            format!("logdrive_processes{{name=\"shop\",state=\"running\"}} {running}"),
            format!("logdrive_records_delivered_total{{name=\"shop\"}} {delivered}"),
        ];
        wait::until(&format!("{lines:?}"), || {
            let seen = http_get(listen, "/metrics", "*/*").unwrap_or_default();
            lines.iter().all(|line| seen.lines().any(|one| one == line))
        });
    };
    for run in 1..3 {
        let mut program = Program::start(&env, receiver.address, "name=shop");
        program.log("one\n");
        expect(1, 2 * run - 1);
        program.log("its last word\n");
        drop(program.0.stdin.take());
        expect(0, 2 * run);
    }
}

#[test]
fn receiver_notifies_systemd_when_ready() {
    let env = TestEnv::new();
    let socket = env.file("notify");
    let systemd = UnixDatagram::bind(&socket).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.env("NOTIFY_SOCKET", &socket);
    let any_port = SocketAddr::new(crate::support::process_loopback_ip(), 0);
    let _receiver = ReceiverProcess::start_as(command, any_port, &env.receiver_dir(0), &[]);
    systemd.set_read_timeout(Some(wait::TIMEOUT)).unwrap();
    let mut message = [0; 64];
    let bytes = systemd.recv(&mut message).unwrap();
    assert_eq!(&message[..bytes], b"READY=1\n");
}

#[test]
fn counters_include_short_jobs_and_survive_an_exporter_restart() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let job = || {
        let client = env.client(&[receiver.address], "name=job");
        client.info("one");
        client.close(wait::TIMEOUT).unwrap();
    };
    // A job that runs before the first exporter creates the ring directory and leaves no counts.
    job();
    for expected in [1, 3] {
        let (listen, exporter) = exporter(&env);
        job();
        let text = http_get(listen, "/metrics", "*/*").unwrap();
        assert!(
            text.contains(&format!("records_delivered_total{{name=\"job\"}} {expected}\n")),
            "{text}"
        );
        drop(exporter);
        job();
    }
}

#[test]
fn top_rejects_a_missing_directory() {
    let output = logdrive(&["top", "--dir", path(&TestEnv::new().file("missing"))]);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
}

#[test]
fn retention_by_size_holds_with_the_default_segment_size() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &["--keep-bytes", "2MiB"]);
    let client =
        env.client(&[receiver.address], "codec=none&ring.full=block&ring.full_deadline=1m");
    (0..40).for_each(|_| client.info("x".repeat(100_000)));
    client.close(wait::TIMEOUT).unwrap();
    wait::until("only the newest segments are left", || {
        let files = std::fs::read_dir(env.receiver_dir(0).join("lines-0")).unwrap().flatten();
        (1 << 20..=2 << 20)
            .contains(&files.flat_map(|file| file.metadata()).map(|one| one.len()).sum::<u64>())
    });
}

#[test]
fn metrics_show_spool_falling_back_to_memory() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let spool = env.spool_dir();
    let options = format!("name=shop&codec=none&spool.dir={}", spool.display());
    // The limit allows only the first, small segments.
    let mut shell = Command::new("sh");
    shell.args(["-c", "ulimit -f 512; exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_logdrive")]);
    let mut program = Program::run(shell, &env, address, &options);
    program.log("one\n");
    expect_on_top(&env, &["shop running 1"]);
    program.log(&format!("{}\n", "x".repeat(1_000)).repeat(2_000));
    expect_metrics(&env, &["logdrive_spool_in_memory{name=\"shop\"} 1"]);
}

#[test]
fn top_exits_on_q_and_restores_the_terminal() {
    let (status, shown) = logdrive_on_terminal(&["top", "nobody"], "q");
    assert!(status.success(), "{shown}");
    assert!(shown.contains("processes: 0"), "{shown}");
    assert!(shown.ends_with("\u{1b}[?1049l"), "the screen is as it was: {shown:?}");
}

#[test]
fn retention_deletes_old_segments_and_verify_accounts_for_them() {
    let env = TestEnv::new();
    let (dir, options) = (env.receiver_dir(0), env.file("receive.toml"));
    std::fs::write(&options, "keep = \"1s\"\nsegment-bytes = \"1MiB\"\n").unwrap();
    let metrics = reserved_address().to_string();
    let arguments = ["--config", options.to_str().unwrap(), "--metrics", &metrics];
    let address = reserved_address();
    let receiver = ReceiverProcess::start_at(address, &dir, &arguments);
    let client = env.client(&[receiver.address], "codec=none");
    let line = "x".repeat(1_000);
    (0..3_000).for_each(|_| client.info(&line));
    client.flush(wait::TIMEOUT).unwrap();
    let files = || std::fs::read_dir(dir.join("lines-0")).unwrap().count();
    let verify =
        || serde_json::from_slice::<Value>(&logdrive(&["verify", "--json", path(&dir)]).stdout);
    wait::until("old files are gone", || {
        files() == 1 && verify().is_ok_and(|it| it["records"] == 0)
    });
    let (code, last) = receiver.terminate();
    assert_eq!(code, Some(0), "{last}");

    // Restart without retention, so that the new record cannot expire before it is verified.
    let _receiver = ReceiverProcess::start_at(address, &dir, &[]);
    client.info("new");
    client.close(wait::TIMEOUT).unwrap();
    let account = verify().unwrap();
    assert_eq!((&account["complete"], &account["records"]), (&true.into(), &1.into()), "{account}");
    assert_eq!(account["instances"][0]["deleted"], 3_000, "{account}");
}

#[test]
fn receiver_refuses_batches_below_the_disk_reserve() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let receiver =
        ReceiverProcess::start_at(address, &env.receiver_dir(0), &["--reserve", "1000TiB"]);
    let client = env.client(&[address], "");
    client.info("waits");
    wait::until("it is refused", || {
        client.stats().sender.receivers.iter().any(|one| !one.last_failure.is_empty())
    });
    receiver.terminate();
    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    client.close(wait::TIMEOUT).unwrap();
    assert_eq!(crate::support::cat(&[path(&env.receiver_dir(0))]).len(), 1);
}

#[test]
fn doctor_reports_connection_status_and_sends_a_test_record() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let url = env.url(&[address], "");
    let doctor = |url: &str, more: &[&str]| {
        let output = logdrive(&[&["doctor", url], more].concat());
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    let (code, text) = doctor(&url, &["--within", "1s"]);
    assert!(code == Some(1) && text.contains(&format!("BAD   {address}: ")), "{text}");
    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    let (code, text) = doctor(&url, &[]);
    assert!(code == Some(0) && text.contains(&format!("good  connected to {address}")), "{text}");
    let (code, text) = doctor(&url, &["--send"]);
    assert!(code == Some(0) && text.contains("the test record was acknowledged"), "{text}");
    let stored = crate::support::cat(&[path(&env.receiver_dir(0))]);
    assert_eq!(stored.len(), 1, "without --send none is logged: {stored:?}");
    // An empty label fails without a DNS query.
    let (code, text) = doctor("receivers://no..host/app", &["--within", "1m"]);
    assert!(code == Some(1) && text.contains("cannot resolve no..host"), "{text}");
}

fn path(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[test]
fn every_example_alert_has_a_severity_and_links_to_a_section_of_the_manual() {
    let read = |path| std::fs::read_to_string(format!("{REPOSITORY}/{path}"));
    let rules = include_str!("../../../../examples/integrations/prometheus/alarms.yml");
    for rule in rules.split_once("- alert:").unwrap().1.split("- alert:") {
        assert!(rule.contains("labels: {severity: "), "{rule}");

        let link = rule.split_once("runbook_url: ").unwrap().1.lines().next().unwrap();
        let (page, anchor) = link.split_once('#').unwrap();
        let text = read(page).unwrap().to_lowercase().replace(' ', "-").replace('?', "");
        assert!(text.contains(&format!("#-{anchor}\n")), "{link}");
    }
}

#[test]
fn every_panel_of_the_dashboard_is_described_and_filters_by_service_or_says_so() {
    let dashboard = include_str!("../../../../examples/integrations/grafana/dashboard.json");
    let dashboard: Value = serde_json::from_str(dashboard).unwrap();
    let variables = dashboard["templating"]["list"].as_array().unwrap();
    assert!(variables.iter().any(|variable| variable["name"] == "service"));

    for panel in dashboard["panels"].as_array().unwrap() {
        let description = panel["description"].as_str().unwrap();
        let is_filtered = panel["targets"].to_string().contains("$service");
        assert_ne!(is_filtered, description.contains("filter does not apply"), "{panel}");
    }
}
