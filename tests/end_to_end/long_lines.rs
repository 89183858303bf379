//! `record.bytes_max` bounds the lines of the `http` and `elasticsearch` outputs.

use std::fs;
use std::process::{Command, Stdio};

use logdrive::{Client, Severity};
use serde_json::Value;

use crate::support::endpoint::Endpoint;
use crate::support::process::Running;
use crate::support::test_env::TestEnv;
use crate::support::wait;

/// The default of `record.bytes_max`, above which VictoriaLogs skips a line.
const LINE_BYTES_MAX: usize = 256 << 10;

fn start_store() -> Endpoint {
    Endpoint::start(|_| (200, r#"{"errors":false}"#.to_owned()))
}

/// Returns the documents that `store` has got, and checks the length of their lines.
fn documents(store: &Endpoint) -> Vec<Value> {
    let requests = store.requests().concat();
    let lines = requests.split_inclusive('\n').filter(|line| line.starts_with(r#"{"@timestamp""#));
    let parse = |line: &str| {
        assert!(line.len() <= LINE_BYTES_MAX, "a line has {} bytes", line.len());
        serde_json::from_str(line).unwrap()
    };
    lines.map(parse).collect()
}

#[test]
fn a_record_whose_line_would_be_too_long_arrives_truncated() {
    for (scheme, options) in
        [("http", "codec=none&http.id_field=id"), ("elasticsearch", "codec=none")]
    {
        let (env, store) = (TestEnv::new(), start_store());
        let client = Client::open(&env.url_with_scheme(scheme, &[store.address], options)).unwrap();

        // The second exceeds the limit only with its escapes, and the third even without them.
        for kib in [100, 230, 300] {
            let body = r#""abcdef""#.repeat((kib << 10) / 8);
            client.log(Severity::Error, format!("{kib} {body} end").as_str()).unwrap();
        }
        client.close(wait::TIMEOUT).unwrap();

        let documents = documents(&store);
        assert_eq!(documents.len(), 3, "{scheme}");
        for document in documents {
            let message = document["message"].as_str().unwrap();
            let is_long = !message.starts_with("100 ");
            assert!(message.ends_with(" end") && message.len() >= 100 << 10);
            assert_eq!(message.matches("...[truncated]...").count(), usize::from(is_long));
            assert_eq!(document["truncated"] == "true", is_long);
            assert_eq!(document["id"].is_string(), scheme == "http");
        }
    }
}

#[test]
fn elasticsearch_gets_the_whole_record_if_truncation_is_off() {
    let (env, store) = (TestEnv::new(), start_store());
    let options = "codec=none&record.truncate=false";
    let url = env.url_with_scheme("elasticsearch", &[store.address], options);
    let client = Client::open(&url).unwrap();

    // It exceeds the limit only with its escapes.
    let message = r#""abcdef""#.repeat((230 << 10) / 8);
    client.log(Severity::Error, message.as_str()).unwrap();
    client.close(wait::TIMEOUT).unwrap();

    assert!(store.requests().concat().contains(&Value::from(message).to_string()));
}

#[test]
fn the_parts_of_a_split_line_leave_room_for_their_encoding() {
    let line = r#"{"id": 4711, "sku": "a-4711"}, "#.repeat(30_000) + "end";
    for command in ["sidecar", "run"] {
        let (env, store) = (TestEnv::new(), start_store());
        let url = env.url_with_scheme("http", &[store.address], "codec=none&name=shop");
        let log = env.file("app.log");
        fs::write(&log, format!("{line}\n")).unwrap();

        let mut program = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        match command {
            "sidecar" => {
                program.args(["sidecar", "--to", &url, "--start", "beginning", "--tail"]).arg(&log);
                program.arg("--spool").arg(env.spool_dir())
            }
            _ => program.args(["run", "--", "cat"]).arg(&log).env("LOGDRIVE_URL", &url),
        };
        let _running = Running::start(program.stdout(Stdio::null()));

        let text_of = |part: &Value| part["message"].as_str().unwrap().to_owned();
        let mut parts = Vec::new();
        wait::until("all parts have arrived", || {
            parts = documents(&store);
            parts.retain(|document| !document["part"].is_null());
            parts.iter().map(text_of).map(|text| text.len()).sum::<usize>() >= line.len()
                || parts.iter().any(|part| part["truncated"] == "true")
        });
        parts.sort_by_key(|part| part["part"].to_string());
        assert!(String::from_iter(parts.iter().map(text_of)) == line, "{command}");
    }
}
