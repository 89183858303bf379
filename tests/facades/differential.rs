//! One scenario through the file layer of `tracing_subscriber::fmt`: without logdrive, with it, and
//! with it while the server stalls. The file must not change, and the records must match it.

use std::error::Error;
use std::fs::{self, File};
use std::net::TcpListener;
use std::process::Command;

use logdrive::Client;
use logdrive::facade::Writer;
use logdrive::facade::tracing::Layer;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt;
use tracing_subscriber::prelude::*;

use crate::support::test_env::{TestEnv, cat};
use crate::support::{ReceiverProcess, reserved_address};

const URL: &str = "FACADES_DIFFERENTIAL_URL";
const FILE: &str = "FACADES_DIFFERENTIAL_FILE";

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Failure(&'static str, #[source] Option<Box<dyn Error>>);

pub fn checkout_error() -> Failure {
    let cause = Failure("cannot save", Some(Box::new(Failure("quota exceeded", None))));
    Failure("checkout failed", Some(Box::new(cause)))
}

fn scenario() {
    tracing::info!(port = 80, "listening");
    tracing::debug!("hidden");
    let _request = tracing::info_span!("request", id = 7).entered();
    let _login = tracing::trace_span!("login", token = "s3cr3t").entered();
    tracing::warn!(target: "auth", tries = 3, "slow");
    tracing::error!(error = &checkout_error() as &dyn Error, "failed");
}

#[test]
fn child_process() {
    let Ok(path) = std::env::var(FILE) else { return };
    let client = std::env::var(URL).ok().map(|url| Client::open(&url).unwrap());
    let layout = || fmt::format().without_time().with_thread_names(true).with_source_location(true);
    let file = fmt::layer()
        .with_ansi(false)
        .event_format(layout())
        .with_writer(File::create(path).unwrap());
    let layer = client.as_ref().map(|it| Layer::new(it).with_location(true).with_thread(true));
    let writer = client.as_ref().map(|it| Writer::new(it).with_stream("formatted").unwrap());
    let formatted =
        writer.map(|it| fmt::layer().with_ansi(false).event_format(layout()).with_writer(it));
    tracing_subscriber::registry()
        .with(file.with_filter(LevelFilter::INFO))
        .with(layer.map(Layer::filtered))
        .with(formatted.with_filter(LevelFilter::INFO))
        .init();
    std::thread::Builder::new().name("worker".into()).spawn(scenario).unwrap().join().unwrap();
}

/// Runs the scenario, and returns its file.
fn file_of(env: &TestEnv, url: Option<&str>) -> String {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["differential::child_process", "--exact"]).env(FILE, env.file("own.log"));
    let output = command.envs(url.map(|url| (URL, url))).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    fs::read_to_string(env.file("own.log")).unwrap()
}

/// Writes a record of the layer as `fmt` would, with all of its attributes.
fn render(record: &serde_json::Value) -> String {
    let mut fields = record["attributes"].as_object().unwrap().clone();
    fields.insert("severity".into(), record["severity"].clone());
    let mut take = |name: &str| fields.remove(name).map(|it| it.as_str().unwrap().to_owned());
    assert!(take("service.name").is_some() && take("host.name").is_some(), "{record}");
    let span = take("span").map(|name| format!("{name}{{id={}}}: ", take("id").unwrap()));
    let [severity, thread, target, file, line] =
        ["severity", "thread", "target", "code.file.path", "code.line.number"]
            .map(|name| take(name).unwrap_or_else(|| panic!("no {name} in {record}")));
    let (span, message) = (span.unwrap_or_default(), record["value"].as_str().unwrap());
    let head = format!("{severity:>5} {thread} {span}{target}: {file}:{line}: {message}");
    let pairs = fields.iter().map(|(name, value)| format!(" {name}={}", value.as_str().unwrap()));
    [head].into_iter().chain(pairs).collect()
}

fn assert_delivered(env: &TestEnv, file: &str) {
    let output = String::from_utf8(cat(&[env.receiver_dir(0)], &["--format", "json"])).unwrap();
    let records = output.lines().map(|line| serde_json::from_str(line).unwrap());
    let (formatted, structured): (Vec<_>, _) =
        records.partition(|record: &serde_json::Value| record["topic"] == "formatted");
    let lines: Vec<_> = file.lines().collect();
    assert_eq!(structured.iter().map(render).collect::<Vec<_>>(), lines);
    assert_eq!(formatted.iter().map(|it| it["value"].as_str().unwrap()).collect::<Vec<_>>(), lines);
    let severities: Vec<_> = formatted.iter().map(|it| &it["severity"]).collect();
    assert_eq!(severities, ["INFO", "WARN", "ERROR"]);
}

#[test]
fn the_layer_and_the_writer_deliver_what_the_file_shows_and_leave_it_unchanged() {
    let env = TestEnv::new();
    let alone = file_of(&env, None);
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    assert_eq!(file_of(&env, Some(&env.url(&[receiver.address], "level=info"))), alone);
    assert_delivered(&env, &alone);

    let (env, address) = (TestEnv::new(), reserved_address());
    let url = env.url(&[address], "level=info");
    let stalled = TcpListener::bind(address).unwrap();
    assert_eq!(file_of(&env, Some(&url)), alone);
    drop(stalled);
    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    env.drain(&url);
    assert_delivered(&env, &alone);
}
