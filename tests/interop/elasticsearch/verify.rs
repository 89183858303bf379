//! `verify` reads an index, and counts the documents that were deleted from it.

use std::net::SocketAddr;
use std::path::Path;

use logdrive::{Client, Config};
use serde_json::{Value, json};

use super::node::Node;
use super::versions::Version;
use crate::support::test_env::TestEnv;
use crate::support::{logdrive, reserved_address, wait};

/// More than two pages.
const RECORDS: u64 = 2_500;

#[test]
fn verify_reads_opensearch() {
    count_deleted_documents(Node::start);
}

#[test]
fn verify_reads_a_data_stream_of_elasticsearch_9() {
    count_deleted_documents(|address, dir| Version::Nine.start_with_stream(address, dir, "lines"));
}

fn verify(url: &str, arguments: &[&str]) -> (Option<i32>, Value) {
    let output = logdrive(&[&["verify", "--json", url], arguments].concat());
    let result = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    (output.status.code(), result)
}

fn count_deleted_documents(start: impl Fn(SocketAddr, &Path) -> Node) {
    let (env, address) = (TestEnv::new(), reserved_address());
    let node = start(address, env.disk());
    let url = env.url_with_scheme("elasticsearch", &[address], "name=shop&watermarks.topic=marks");
    let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
    for number in 0..RECORDS {
        // The first, one in the middle and the last need different evidence.
        let is_doomed = [0, 1_200, RECORDS - 1].contains(&number);
        client.info(if is_doomed { "doomed" } else { "kept" });
    }
    client.close(wait::TIMEOUT).unwrap();

    // A new index takes a moment to become searchable.
    wait::until("the run is complete", || verify(&url, &[]).0 == Some(0));
    let (code, result) = verify(&url, &["--since", "1h", "--name", "shop"]);
    assert_eq!((code, &result["records"]), (Some(0), &RECORDS.into()), "{result}");

    let doomed = json!({"query": {"match": {"message": "doomed"}}}).to_string();
    node.ask("POST /lines/_refresh", "");
    let found = node.ask("POST /lines/_search", &doomed);
    for hit in found["hits"]["hits"].as_array().unwrap() {
        let [index, id] = ["_index", "_id"].map(|name| hit[name].as_str().unwrap());
        node.ask(&format!("DELETE /{index}/_doc/{id}?refresh=true"), "");
    }
    let (code, result) = verify(&url, &[]);
    assert_eq!((code, &result["missing"]), (Some(1), &3.into()), "{result}");

    let output = logdrive(&["verify", &url.replace("/lines", "/absent")]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("no such index"), "{output:?}");
}
