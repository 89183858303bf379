//! How error responses and slow servers appear to the user.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use logdrive::{Client, Config, Event, WarningKind};

use crate::support::endpoint::Endpoint;
use crate::support::process::Running;
use crate::support::test_env::TestEnv;
use crate::support::wait::{self, TIMEOUT};
use crate::support::{logdrive, timing};

#[test]
fn the_reason_reaches_events_top_and_each_dead_letter() {
    let server = Endpoint::start(|request| {
        let bad = ["bad-1", "bad-2"].into_iter().find(|text| request.contains(text));
        bad.map_or((200, String::new()), |text| (400, format!("cannot\nparse {text}")))
    });
    let (env, (sender, events)) = (TestEnv::new(), mpsc::channel());
    let spool = env.spool_dir().display().to_string();
    let url =
        env.url_with_scheme("http", &[server.address], &format!("codec=none&spool.dir={spool}"));
    let mut config = Config::from_url(&url).unwrap();
    config.on_event(move |event| drop(sender.send(event.clone())));
    let client = Client::start(&config).unwrap();
    client.info("bad-1");
    client.info("bad-2");
    wait::until("both are dropped", || {
        client.info("good");
        client.stats().dropped_total() == 2
    });
    let output = |arguments: &[&str]| String::from_utf8(logdrive(arguments).stdout).unwrap();
    let rings = env.ring_dir().display().to_string();
    wait::until("top shows it", || {
        let table = output(&["top", "--dir", &rings, "--dir", &spool]);
        table.contains(&format!("LAST ERROR {}: topic lines: HTTP 400", server.address))
    });
    client.close(TIMEOUT).unwrap();
    let letters = output(&["spool", &spool, "--dead-letters"]);
    assert!(letters.contains("parse bad-1") && letters.contains("parse bad-2"), "{letters}");
    let (address, reason) = (server.address.to_string(), "HTTP 400: cannot parse bad-1".into());
    let expected = Event::ServerError { address, topic: "lines".into(), reason };
    assert!(events.try_iter().any(|event| event == expected));
}

#[test]
fn timed_ship_outlasts_its_deadline_while_a_slow_http_1_0_server_responds() {
    const LINES: usize = 70;
    let (env, listener) = (TestEnv::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let options = "codec=none&lanes=1&batch.records_max=1";
    let url = env.url_with_scheme("http", &[listener.local_addr().unwrap()], options);
    let serve = move || {
        for mut socket in listener.incoming().flatten() {
            let mut lines = BufReader::new(&socket).lines().map_while(Result::ok);
            let length = lines.find_map(|it| it.strip_prefix("Content-Length: ")?.parse().ok());
            let (mut left, mut records): (usize, _) = (length.unwrap_or(0), 0);
            while left > 0
                && let Some(line) = lines.find(|line| !line.is_empty())
            {
                (left, records) = (left - line.len() - 1, records + 1);
            }
            std::thread::sleep(Duration::from_millis(80));
            let status = if records > 1 { 413 } else { 200 };
            let _closed = write!(socket, "HTTP/1.0 {status} x\r\n\r\n");
        }
    };
    std::thread::Builder::new().spawn(serve).unwrap();
    let input = env.file("input.log");
    std::fs::write(&input, "line\n".repeat(LINES)).unwrap();
    let deadline = if timing::is_enforced() { "5s" } else { "30s" };
    let ship = ["ship", "--to", &url, "--deadline", deadline, input.to_str().unwrap()];
    // A backoff after any close would exceed the deadline.
    let backoff = ["--set", "backoff.min=1m", "--set", "backoff.max=1m"];
    let output = logdrive(&[&ship[..], &backoff].concat());
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn ship_warns_of_a_web_page_but_not_of_a_short_reply() {
    for (body, warnings) in [
        ("ok", 0),
        ("<p>ok</p>", 0),
        ("<?xml version='1.0'?><result>ok</result>", 0),
        (r#"{"echo":"<html>"}"#, 0),
        ("\u{feff}\n<!DOCTYPE html><style>input[type=password]{}</style>", 1),
    ] {
        let (env, server) = (TestEnv::new(), Endpoint::start(move |_| (200, body.to_owned())));
        let url = env.url_with_scheme("http", &[server.address], "codec=none");
        let input = env.file("input.log");
        std::fs::write(&input, "line\n").unwrap();
        let output = logdrive(&["ship", "--to", &url, "--deadline=1m", input.to_str().unwrap()]);
        let found = String::from_utf8_lossy(&output.stderr).matches("is a web page").count();
        assert!(output.status.success() && found == warnings, "{body}: {output:?}");
    }
}

#[test]
fn records_stay_while_loki_blocks_the_tenant() {
    for scheme in ["otlp", "http", "elasticsearch"] {
        let env = TestEnv::new();
        let server = Endpoint::start(|_| (260, "ingestion blocked for user 'a'".to_owned()));
        let url = env.url_with_scheme(scheme, &[server.address], "codec=none");
        let client = Client::open(&url).unwrap();
        client.info("record");
        let reason = "HTTP 260: ingestion blocked";
        wait::until(reason, || client.stats().sender.delivery_errors().contains(reason));
        assert!(client.flush(Duration::from_millis(50)).is_err(), "{scheme}");
        let stats = client.stats().sender;
        assert_eq!((stats.delivered, stats.stored), (0, 1), "{scheme}");
        assert!(client.close(Duration::ZERO).is_err());
    }
}

#[test]
fn records_stay_while_an_otlp_store_rejects_every_request() {
    let is_fixed = Arc::new(AtomicBool::new(false));
    let accepts = is_fixed.clone();
    let server = Endpoint::start(move |_| match accepts.load(Ordering::SeqCst) {
        true => (200, String::new()),
        false => (400, "no such tenant".to_owned()),
    });
    let env = TestEnv::new();
    let options = "codec=none&attributes=service.name:shop,team:a";
    let client = Client::open(&env.url_with_scheme("otlp", &[server.address], options)).unwrap();
    client.info("record");
    wait::until("it has probed twice", || server.requests().len() >= 4);
    assert!(client.stats().sender.delivery_errors().contains("no such tenant"));

    // The probe has its own stream in the service, and `verify` must not count it.
    let probe = &server.requests()[1];
    assert!(probe.contains("logdrive_probe") && probe.contains("team"), "{probe}");
    assert!(probe.contains("shop") && !probe.contains("log.record.uid"), "{probe}");

    is_fixed.store(true, Ordering::SeqCst);
    let stats = client.close(TIMEOUT).unwrap();
    assert_eq!((stats.sender.delivered, stats.dropped_total()), (1, 0));
}

#[test]
fn a_sign_in_form_is_retried_and_another_page_causes_a_warning() {
    let forms = std::sync::Mutex::new(vec!["<html><INPUT name=p type=\"Password\">"; 2]);
    let server =
        Endpoint::start(move |_| (200, forms.lock().unwrap().pop().unwrap_or("<html>").to_owned()));
    let (env, (sender, warnings)) = (TestEnv::new(), mpsc::channel());
    let url = env.url_with_scheme("http", &[server.address], "codec=none&warnings=true");
    let mut config = Config::from_url(&url).unwrap();
    config.on_warning(move |warning| drop(sender.send(warning.clone())));
    let client = Client::start(&config).unwrap();
    client.info("record");
    client.flush(TIMEOUT).unwrap();
    assert_eq!((server.requests().len(), client.stats().sender.delivered), (3, 1));
    wait::until("the client warns", || {
        let mut warnings = warnings.try_iter();
        warnings.any(|it| it.kind == WarningKind::Configuration && it.message.contains("web page"))
    });
}

#[test]
fn ship_explains_why_it_retries_a_single_rejected_record() {
    let (env, server) = (TestEnv::new(), Endpoint::start(|_| (400, "cannot parse".to_owned())));
    let url = env.url_with_scheme("http", &[server.address], "codec=none");
    let (input, log) = (env.file("input.log"), env.file("stderr"));
    std::fs::write(&input, "line\n").unwrap();
    let mut ship = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    ship.args(["ship", "--to", &url]).arg(input).stderr(std::fs::File::create(&log).unwrap());
    let ship = Running::start(&mut ship);
    let says = |text| std::fs::read_to_string(&log).unwrap().contains(text);
    wait::until("it names the cause and the fix", || says("cannot parse") && says("--deadline"));
    drop(ship);
    assert!(says("1 stored"));
}
