//! Records that another process recovers keep the settings of the process that logged them.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use logdrive::Client;

use crate::support::application::Application;
use crate::support::endpoint::Endpoint;
use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::{ReceiverProcess, reserved_address, wait};

/// Kills an application whose records are all in its rings, and returns how many it has logged.
fn crash(env: &TestEnv, url: &str) -> usize {
    let url = format!("{url}&linger=10s&ring.full=block");
    let mut application = Application::start(0, &url, &env.file("counters"), None);
    application.wait_for(20);
    application.kill().by_thread.iter().sum::<u64>() as usize
}

#[test]
fn a_rollback_keeps_the_format_and_attributes_of_the_crashed_version() {
    let env = TestEnv::new();
    let address = reserved_address();
    let logged = crash(&env, &env.url(&[address], "format=json&attributes=version:2.0"));
    let dirs = [env.receiver_dir(0)];
    let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
    env.drain(&env.url(&[address], "attributes=version:1.9"));
    let lines = cat_lines(&dirs);
    assert!(lines.len() >= logged);
    for line in lines.iter().map(|line| String::from_utf8_lossy(line)) {
        assert!(line.starts_with('{') && line.contains(r#""version":"2.0""#), "{line}");
    }
}

#[test]
fn recovered_documents_keep_the_schema_of_their_writer() {
    let env = TestEnv::new();
    let is_up = Arc::new(AtomicBool::new(false));
    let answers = Arc::clone(&is_up);
    let endpoint = Endpoint::start(move |_| {
        (if answers.load(Ordering::Relaxed) { 200 } else { 503 }, String::new())
    });
    let url = |format: &str| {
        let options = format!("format={format}&codec=none&warnings=false");
        env.url_with_scheme("http", &[endpoint.address], &options)
    };
    let earlier = Client::open(&format!("{}&linger=10s", url("otel"))).unwrap();
    earlier.info("earlier");
    earlier.close(Duration::ZERO).unwrap_err();
    let later = Client::open(&url("ecs")).unwrap();
    later.info("later");
    is_up.store(true, Ordering::Relaxed);
    assert_eq!(later.close(wait::TIMEOUT).unwrap().sender.adopted_delivered, 1);
    let requests = endpoint.requests().join("\n");
    let last = |text: &str| requests.lines().rfind(|line| line.contains(text)).unwrap();
    assert!(last("earlier").contains(r#""body":"earlier""#), "{requests}");
    assert!(last("later").contains(r#""message":"later""#), "{requests}");
}

#[test]
fn recovered_lines_keep_their_layout_and_time_zone() {
    let env = TestEnv::new();
    let path = env.file("app.log");
    let url = format!("file://{}?name=app&ring.dir={}", path.display(), env.ring_dir().display());
    let logged =
        crash(&env, &format!("{url}&layout=old{{time:%z}}%20{{message}}&time_zone=Asia/Tokyo"));
    let client = Client::open(&format!("{url}&layout=new%20{{message}}")).unwrap();
    client.info("restarted");
    client.close(wait::TIMEOUT).unwrap();
    let text = String::from_utf8_lossy(&fs::read(&path).unwrap()).into_owned();
    assert!(text.lines().filter(|line| line.starts_with("old+0900 ")).count() >= logged);
    assert!(text.lines().filter(|line| line.starts_with("new ")).eq(["new restarted"]));
}
