//! `verify -` on what a client has sent to an HTTP store.

use std::fs::{self, File};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use logdrive::{Client, Config};
use serde_json::Value;

use crate::support::endpoint::Endpoint;
use crate::support::test_env::TestEnv;
use crate::support::{logdrive, wait};

fn url(env: &TestEnv, store: &Endpoint, options: &str) -> String {
    let spool = env.spool_dir();
    let options = format!(
        "name=shop&codec=none&http.id_field=log.record.uid&watermarks.topic=marks&spool.dir={}&\
         {options}",
        spool.display()
    );
    env.url_with_scheme("http", &[store.address], &options)
}

fn documents(store: &Endpoint) -> Vec<String> {
    let requests = store.requests();
    let lines = requests.iter().flat_map(|request| request.lines());
    lines.filter(|line| line.starts_with('{')).map(str::to_owned).collect()
}

/// Returns the exit code and the result.
fn verify(env: &TestEnv, documents: &[String]) -> (i32, Value) {
    let export = env.file("export");
    fs::write(&export, documents.join("\n")).unwrap();

    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["verify", "--json", "-"]).stdin(File::open(export).unwrap());
    let output = command.output().unwrap();
    let result = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    (output.status.code().unwrap(), result)
}

fn log_orders(url: &str) -> Client {
    let client = Client::start(&Config::from_url(url).unwrap()).unwrap();
    for number in 0..10 {
        client.info(format!("order {number}"));
    }
    client
}

#[test]
fn the_end_of_a_run_shows_that_its_last_records_are_absent() {
    let (env, store) = (TestEnv::new(), Endpoint::start(|_| (200, String::new())));
    log_orders(&url(&env, &store, "")).close(wait::TIMEOUT).unwrap();

    let mut documents = documents(&store);
    let (code, result) = verify(&env, &documents);
    assert_eq!((code, &result["records"]), (0, &10.into()), "{result}");
    assert!(store.requests().iter().any(|it| it.starts_with("POST /marks\n")));
    env.assert_no_slots(&env.spool_dir());

    documents.retain(|it| !it.contains("order 8") && !it.contains("order 9"));
    let (code, result) = verify(&env, &documents);
    assert_eq!((code, &result["missing"]), (1, &2.into()), "{result}");
}

#[test]
fn a_rejected_record_is_lost_and_not_missing() {
    let is_bad = |text: &str| text.contains("order 3") || text.contains("order 6");
    let respond = move |request: &str| (if is_bad(request) { 400 } else { 200 }, String::new());
    let (env, store) = (TestEnv::new(), Endpoint::start(respond));
    let client = log_orders(&url(&env, &store, ""));
    wait::until("both losses are reported", || {
        let mut stored = documents(&store);
        stored.retain(|it| !is_bad(it));
        verify(&env, &stored).1["lost"] == 2
    });
    client.close(wait::TIMEOUT).unwrap();

    let mut stored = documents(&store);
    stored.retain(|it| !is_bad(it));
    let (code, result) = verify(&env, &stored);
    assert_eq!((code, &result["verdict"]), (1, &"lost".into()), "{result}");
}

#[test]
fn drain_delivers_the_end_that_an_outage_has_kept() {
    let is_down = Arc::new(AtomicBool::new(true));
    let store = Endpoint::start({
        let is_down = is_down.clone();
        move |_| (if is_down.load(Ordering::SeqCst) { 503 } else { 200 }, String::new())
    });
    let env = TestEnv::new();
    let url = url(&env, &store, "");
    let client = log_orders(&url);
    wait::until("the store has refused a request", || !store.requests().is_empty());
    let _has_backlog = client.close(std::time::Duration::from_millis(100));

    let refused = documents(&store).len();
    is_down.store(false, Ordering::SeqCst);
    env.drain(&url);
    let (code, result) = verify(&env, &documents(&store)[refused..]);
    assert_eq!(code, 0, "{result}");
}

#[test]
fn a_forbidden_topic_for_watermarks_costs_no_record() {
    let respond =
        |request: &str| (if request.contains("/marks") { 403 } else { 200 }, String::new());
    let (env, store) = (TestEnv::new(), Endpoint::start(respond));
    let client = log_orders(&url(&env, &store, ""));
    client.flush(wait::TIMEOUT).unwrap();
    wait::until("a marker is refused", || store.requests().iter().any(|it| it.contains("/marks")));

    client.info("order 10");
    assert!(client.flush_checked(wait::TIMEOUT).unwrap().is_complete());
    client.close(wait::TIMEOUT).unwrap();
}

#[test]
fn a_successor_delivers_an_end_to_a_slow_store() {
    let respond = |request: &str| {
        if request.contains(" exact ") {
            // Longer than a receiver gets for an end, and than a closing client waits.
            std::thread::sleep(std::time::Duration::from_millis(2_500));
        }
        (200, String::new())
    };
    let (env, store) = (TestEnv::new(), Endpoint::start(respond));
    let url = url(&env, &store, "");
    log_orders(&url).close(wait::TIMEOUT).unwrap();
    let [slot] = &env.slots(&env.spool_dir())[..] else { panic!("the end is not kept") };

    let _successor = log_orders(&url);
    let ends = || documents(&store).iter().filter(|it| it.contains(" exact ")).count();
    wait::until("the store has the end again", || ends() == 2 && !slot.exists());
    wait::until("a watermark follows", || {
        documents(&store).last().is_some_and(|it| it.contains(" open 10 "))
    });
    assert_eq!(ends(), 2);
}

#[test]
fn the_url_of_a_store_without_a_reader_points_to_its_export() {
    let output = logdrive(&["verify", "otlp://store.invalid/shop"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("`logdrive verify -`"), "{output:?}");
}
