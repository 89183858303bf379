//! `logdrive doctor` against servers that accept connections but would not store records.

use std::net::{SocketAddr, TcpListener};
use std::process::{Command, Output};

use serde_json::Value;

use crate::support::endpoint::Endpoint;
use crate::support::process::Running;
use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::{ReceiverProcess, logdrive, reserved_address, wait};

/// Asserts the exit code and a part of the output, and that no file remains.
fn check(scheme: &str, hosts: &[SocketAddr], arguments: &[&str], code: i32, expected: &str) {
    let env = TestEnv::new();
    let spool = env.file("new");
    let url = env.url_with_scheme(scheme, hosts, &format!("spool.dir={}/spool", spool.display()));
    let has_timeout = arguments.iter().any(|it| it.starts_with("--within"));
    let timeout: &[&str] = if has_timeout { &[] } else { &["--within=1m"] };
    let output = logdrive(&[&["doctor", &url], arguments, timeout].concat());
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.code() == Some(code) && text.contains(expected), "{url}: {output:?}");
    assert!(!spool.exists());
    assert_eq!(std::fs::read_dir(env.ring_dir()).into_iter().flatten().count(), 0);
}

#[test]
fn every_host_must_speak_the_protocol() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let (good, silent) = (receiver.address, reserved_address());
    let _listener = TcpListener::bind(silent).unwrap();
    let (timeout, standby) =
        (format!("BAD   {silent}: timed out"), format!("--set=standby={silent}"));
    check("kafka", &[good], &[], 0, "connected to");
    check("elasticsearch", &[good], &[], 1, "speaks the Elasticsearch bulk API");
    check("receivers", &[good, silent], &["--within=300ms"], 1, &timeout);
    check("receivers", &[good], &["--within=300ms", &standby], 1, &timeout);
    check("syslog", &[silent], &["--within=300ms"], 1, &timeout);
    check("otlp", &[silent], &["--within=300ms", "--send"], 1, "not acknowledged");
}

#[test]
fn http_responses_decide_the_exit_code() {
    for (scheme, status, body, code) in [
        ("http", 200, "", 0),
        ("http", 400, "No data", 0),
        ("http", 400, "no database", 1),
        ("http", 200, "<html>Sign in", 1),
        ("http", 200, "<!-- portal --><HTML>", 1),
        ("otlp", 404, "not found", 1),
        ("otlp", 503, "overloaded", 1),
        ("elasticsearch", 400, "request body is required", 0),
        ("elasticsearch", 200, "Sign in", 1),
    ] {
        let server = Endpoint::start(move |_| (status, body.to_owned()));
        check(scheme, &[server.address], &[], code, if code == 0 { "connected to" } else { body });
    }
}

#[test]
fn credentials_are_sent_and_not_printed() {
    let server = Endpoint::start(|request| match request.contains("Key: right") {
        true => (200, String::new()),
        false => (401, r"bad key hunter2\/=".to_owned()),
    });
    for (key, code, expected) in
        [("right", 0, "connected to"), ("hunter2/=", 1, "bad key [REDACTED]")]
    {
        let header = format!("--set=http.headers=Key:{key}");
        let arguments = [&header, "--set=sasl.insecure_cleartext=true"];
        check("otlp", &[server.address], &arguments, code, expected);
    }
}

#[test]
fn a_write_block_is_found_without_writing() {
    let server = Endpoint::start(|request| match request.starts_with("GET /lines/_settings") {
        true => (200, r#"{"lines":{"settings":{"index.blocks.write":"true"}}}"#.to_owned()),
        false => (400, "request body is required".to_owned()),
    });
    check("elasticsearch", &[server.address], &[], 1, "index.blocks.write");
}

#[test]
fn the_request_is_compressed_like_real_ones() {
    // Solr answers 400, because it parses the compressed bytes.
    for refusal in [400, 415, 500] {
        let status = move |request: &str| if request.contains("gzip") { refusal } else { 200 };
        let server = Endpoint::start(move |request| (status(request), String::new()));
        check("http", &[server.address], &[], 1, "codec=none");
        check("http", &[server.address], &["--set=codec=none"], 0, "connected to");
    }
}

#[test]
fn a_host_that_rejects_an_empty_request_gets_its_own_test_record() {
    let [good, strict, bad] = ["", "test record", "never"].map(|wanted| {
        Endpoint::start(move |it| (if it.contains(wanted) { 200 } else { 400 }, String::new()))
    });
    let hosts = [good.address, strict.address];
    check("http", &hosts, &["--send", "--set=codec=none"], 0, "was acknowledged");
    check("http", &[good.address, bad.address], &["--send", "--within=1s"], 1, "BAD");
}

#[test]
fn a_test_record_changes_no_verdict_and_adds_no_run() {
    // Without `watermarks.topic`, a Kafka client tells neither its name nor its end.
    for scheme in ["receivers", "kafka"] {
        let env = TestEnv::new();
        let dir = env.receiver_dir(0);
        let receiver = ReceiverProcess::start(&dir, &[]);
        let verify = || {
            let output = logdrive(&["verify", "--json", dir.to_str().unwrap()]);
            let result: Value = serde_json::from_slice(&output.stdout).unwrap();
            let is_complete = result["verdict"] == "complete";
            assert_eq!(output.status.code(), Some(if is_complete { 0 } else { 3 }), "{output:?}");
            assert_eq!(result["complete"], is_complete);
            ["verdict", "instances", "records"].map(|field| result[field].clone())
        };
        let url = env.url_with_scheme(scheme, &[receiver.address], "");
        let send =
            || assert!(logdrive(&["doctor", "--send", "--within=1m", &url]).status.success());

        send();
        assert_eq!(verify()[0], "empty", "{scheme}");

        let shop = env.client(&[receiver.address], "name=shop");
        shop.info("order");
        shop.close(wait::TIMEOUT).unwrap();
        let before = verify();
        assert_eq!(before[0], "complete", "{scheme}");

        send();
        assert_eq!(verify(), before, "{scheme}");
        assert_eq!(cat_lines(std::slice::from_ref(&dir)).len(), 3, "{scheme}");
    }
}

#[test]
fn top_has_no_row_for_a_test_record_that_waits() {
    let env = TestEnv::new();
    let url = env.url(&[reserved_address()], "");
    let mut doctor = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    let _doctor = Running::start(doctor.args(["doctor", "--send", "--within=1m", &url]));
    let rings = env.ring_dir();
    let rings = rings.to_str().unwrap();
    wait::until("it is spooled", || !logdrive(&["spool", rings, "--records"]).stdout.is_empty());

    let output = logdrive(&["top", "--json", "--dir", rings]);

    let shown: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(shown["processes"], serde_json::json!([]));
}

/// Runs `doctor` with only these `variables`, and with the rings of `env`.
fn doctor_with(env: &TestEnv, variables: &[(&str, &str)], arguments: &[&str]) -> Output {
    let mut doctor = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    doctor.env_clear().envs(variables.iter().copied()).env("LOGDRIVE_RING_DIR", env.ring_dir());
    doctor.arg("doctor").args(arguments).output().unwrap()
}

#[test]
fn send_reaches_each_destination_of_the_variables() {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0), env.receiver_dir(1)];
    let receivers = dirs.each_ref().map(|dir| ReceiverProcess::start(dir, &[]));
    let [main, audit] = receivers.each_ref().map(|it| format!("receivers://{}/app", it.address));
    let variables = [
        ("LOGDRIVE_URL", main.as_str()),
        ("LOGDRIVE_TOPIC", "orders"),
        ("LOGDRIVE_DESTINATION_AUDIT", &audit),
    ];

    let output = doctor_with(&env, &variables, &["--send", "--within=1m"]);

    assert!(output.status.success(), "{output:?}");
    assert_eq!(cat_lines(&dirs[..1]), [b"logdrive doctor: test record"]);
    assert_eq!(cat_lines(&dirs[1..]), [b"logdrive doctor: test record"]);
    assert!(dirs[0].join("orders-0").exists(), "as in a client, a variable overrides the URL");
}

#[test]
fn send_finds_the_url_of_pythons_variable() {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let url = format!("receivers://{}/app", receiver.address);

    let output = doctor_with(&env, &[("PYTHON_LOGDRIVE_URL", &url)], &["--send", "--within=1m"]);

    assert!(output.status.success(), "{output:?}");
    assert_eq!(cat_lines(&[env.receiver_dir(0)]), [b"logdrive doctor: test record"]);
}

#[test]
fn send_uses_the_endpoint_of_open_telemetry_unless_that_is_disabled() {
    let env = TestEnv::new();
    let server = Endpoint::start(|_| (200, String::new()));
    let endpoint = format!("http://{}", server.address);
    let variables = [("OTEL_EXPORTER_OTLP_ENDPOINT", &*endpoint), ("OTEL_SDK_DISABLED", "true")];

    let disabled = doctor_with(&env, &variables, &["--send"]);
    assert_eq!(disabled.status.code(), Some(2), "{disabled:?}");
    assert!(String::from_utf8_lossy(&disabled.stderr).contains("set LOGDRIVE_URL"));
    assert_eq!(server.requests(), [""; 0]);

    let enabled = doctor_with(&env, &variables[..1], &["--send", "--within=1m"]);
    assert!(String::from_utf8_lossy(&enabled.stdout).contains("was acknowledged"), "{enabled:?}");
    assert!(!server.requests().is_empty());
}

#[test]
fn without_arguments_a_dead_server_passes_with_a_note_that_it_was_not_checked() {
    let env = TestEnv::new();
    let url = format!("receivers://{}/app", reserved_address());
    let variables = [("LOGDRIVE_URL", url.as_str())];

    for (variables, advice) in [(&variables[..], "add --send"), (&[], "pass the application's")] {
        let output = doctor_with(&env, variables, &[]);
        let note = format!("note  no server was checked; {advice}");
        assert!(output.status.success(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains(&note), "{output:?}");
    }

    let sent = doctor_with(&env, &variables, &["--send", "--within=300ms"]);
    assert_eq!(sent.status.code(), Some(1), "{sent:?}");
    assert!(!String::from_utf8_lossy(&sent.stdout).contains("no server was checked"));
}

#[test]
fn each_open_step_of_the_checklist_has_a_note_that_keeps_the_exit_code() {
    const STEPS: [&str; 2] = ["add name=", "set state.dir"];
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let state_dir = format!("state.dir={}", env.spool_dir().display());
    let options = ["name=shop", &state_dir];

    for done in 0..=options.len() {
        let url = format!("receivers://{}/app?{}", receiver.address, options[..done].join("&"));
        for arguments in [&[][..], &["--send", "--within=1m"], &[&url, "--within=1m"]] {
            let output = doctor_with(&env, &[("LOGDRIVE_URL", &url)], arguments);

            let text = String::from_utf8_lossy(&output.stdout);
            let open = Vec::from_iter(STEPS.into_iter().filter(|step| text.contains(step)));
            assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
            assert_eq!(open, STEPS[done..], "{url} {arguments:?}: {text}");
        }
    }
}

#[test]
fn what_the_checklist_leaves_exposed_is_noted() {
    let env = TestEnv::new();
    let state_dir = env.spool_dir();
    for (options, expected) in [
        (
            format!("redact=pin&state.dir={}", state_dir.display()),
            "hold values before they are masked",
        ),
        ("redact.detect=cards".to_owned(), "secrets reach the server"),
        ("linger=1s".to_owned(), "without watermarks.topic"),
    ] {
        let url = format!("kafka://{}/app?name=shop&{options}", reserved_address());
        let mut doctor = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        let output = doctor.env_clear().env("LOGDRIVE_URL", &url).arg("doctor").output().unwrap();

        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.stderr.is_empty() && text.contains(expected), "{url}: {output:?}");
    }
}
