//! Warnings, `top`, the status page, `doctor` and the metrics report the same problems.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use logdrive::{Client, Config, WarningKind};
use serde_json::Value;

use crate::support::endpoint::Endpoint;
use crate::support::process::Running;
use crate::support::test_env::TestEnv;
use crate::support::wait::{self, TIMEOUT};
use crate::support::{
    BatchSpec, Client as Producer, ReceiverProcess, http_get, logdrive, reserved_address,
};

const REASON: &str = "tenant is over its quota";

pub fn start(arguments: &[&str]) -> Running {
    Running::start(Command::new(env!("CARGO_BIN_EXE_logdrive")).args(arguments))
}

pub fn stdout(arguments: &[&str]) -> String {
    String::from_utf8(logdrive(arguments).stdout).unwrap()
}

pub fn banners(address: SocketAddr) -> Vec<String> {
    let page = http_get(address, "/", "*/*").unwrap_or_default();
    let banners = page.split("<p role=\"alert\"").skip(1);
    banners.map(|rest| rest.split(['>', '<']).nth(1).unwrap().to_owned()).collect()
}

/// The kinds for which the `problem` metric is 1.
pub fn kinds(address: SocketAddr) -> Vec<String> {
    let text = http_get(address, "/metrics", "*/*").unwrap();
    let lines = text.lines().filter(|line| line.starts_with("logdrive_problem{"));
    let kinds = lines.filter_map(|line| line.strip_suffix("\"} 1")?.rsplit('"').next());
    kinds.map(str::to_owned).collect()
}

fn top_kinds(rings: &str) -> Vec<String> {
    let top: Value = serde_json::from_str(&stdout(&["top", "--json", "--dir", rings])).unwrap();
    let problems = top["processes"][0]["problems"].as_array().unwrap();
    problems.iter().map(|problem| problem["kind"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn every_tool_reports_error_responses_until_they_end() {
    let is_limited = Arc::new(AtomicBool::new(true));
    let flag = is_limited.clone();
    // The doctor's empty request succeeds, so only the running process shows the problem.
    let server = Endpoint::start(move |request| {
        match flag.load(Ordering::Relaxed) && request.contains("a record") {
            true => (429, REASON.to_owned()),
            false => (200, String::new()),
        }
    });
    let (env, listen, (sender, warnings)) = (TestEnv::new(), reserved_address(), mpsc::channel());
    let options = "name=shop&codec=none&warnings=true";
    let url = env.url_with_scheme("http", &[server.address], options);
    let mut config = Config::from_url(&url).unwrap();
    config.on_warning(move |warning| drop(sender.send(warning.clone())));
    let client = Client::start(&config).unwrap();
    client.info("a record");
    let rings = env.ring_dir().display().to_string();
    let _exporter = start(&["metrics", "--listen", &listen.to_string(), "--dir", &rings]);

    let warning = warnings.recv_timeout(TIMEOUT).unwrap();
    assert!(warning.kind == WarningKind::Outage && warning.message.contains(REASON), "{warning}");
    let table = stdout(&["top", "--dir", &rings]);
    assert!(table.contains(REASON) && !table.ends_with(" ok\n"), "{table}");
    let shown = banners(listen);
    assert!(shown.len() == 1 && shown[0].contains(REASON), "{shown:?}");
    let found = kinds(listen);
    assert_eq!((found.len(), top_kinds(&rings)), (1, found));
    let doctor = stdout(&["doctor", &url]);
    let is_verdict = |line: &str| line.starts_with("BAD   process shop") && line.contains(REASON);
    assert!(doctor.lines().any(is_verdict), "{doctor}");

    is_limited.store(false, Ordering::Relaxed);
    client.flush(TIMEOUT).unwrap();
    wait::until("the banner is gone", || banners(listen).is_empty());
    assert_eq!((kinds(listen), top_kinds(&rings)), (vec![], vec![]));
    assert!(logdrive(&["doctor", &url]).status.success());
    wait::until("the doctor's own clients have left no series", || {
        !http_get(listen, "/metrics", "*/*").unwrap().contains("doctor-")
    });
}

#[test]
fn a_failed_source_shows_in_top_and_on_the_page() {
    let (env, listen) = (TestEnv::new(), reserved_address());
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let (url, taken) = (env.url(&[receiver.address], ""), receiver.address.to_string());
    let (spool, metrics) = (env.spool_dir().display().to_string(), listen.to_string());
    let _sidecar = start(&[
        "sidecar",
        "--to",
        &url,
        "--spool",
        &spool,
        "--metrics",
        &metrics,
        "--http",
        &taken,
    ]);
    wait::until("the page has a banner", || banners(listen).iter().any(|it| it.contains(&taken)));
    assert_eq!(kinds(listen), ["source"]);
    assert_eq!(top_kinds(&env.ring_dir().display().to_string()), ["source"]);
}

#[test]
fn a_receiver_shows_refused_batches_and_a_relay_its_next_hop() {
    let (env, nowhere) = (TestEnv::new(), reserved_address());
    let next_hop = env.url(&[nowhere], "");
    let cases = [
        (["--reserve", "1000TiB"], "errors", "storage".to_owned()),
        (["--forward", &next_hop], "offline", nowhere.to_string()),
    ];
    for (number, (flags, kind, cause)) in cases.into_iter().enumerate() {
        let listen = reserved_address();
        let metrics = listen.to_string();
        let arguments = [&flags[..], &["--metrics", &metrics]].concat();
        let receiver = ReceiverProcess::start(&env.receiver_dir(number), &arguments);
        let mut producer = Producer::connect(receiver.address);
        producer.send("lines", &BatchSpec::of(0, 1).batch(), 1).unwrap();
        wait::until(&cause, || banners(listen).iter().any(|it| it.contains(&cause)));
        assert_eq!(kinds(listen), [kind]);
    }
}
