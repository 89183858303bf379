//! The manual's recipe against a real Solr (tests/peers/setup.sh): each record is one document.

use std::fs::{self, File};
use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command};

use logdrive::{Client, Severity};

use crate::elasticsearch::node::{Node, java};
use crate::recipes::{self, Recipe};
use crate::support::peers::{peer_dir, scripts_dir};
use crate::support::test_env::TestEnv;
use crate::support::{logdrive, wait};

/// The dynamic fields of `_default` that reject or discard ordinary values. Each beats `*`.
const TYPED_PATTERNS: &str = include_str!("../peers/solr/typed-patterns.json");

/// Starts a node that has the collection `shop`, with its data in `dir`.
fn start(address: SocketAddr, dir: &Path) -> Node {
    let mut command = java();
    command.args(["-Xmx384m", "-cp"]).arg(peer_dir("solr").join("solr/libs/*"));
    command.arg(scripts_dir().join("solr/SolrNode.java")).arg(dir).arg(address.port().to_string());

    let is_ready =
        |node: &Node| node.ask("GET /solr/shop/select?q=*:*", "")["response"].is_object();
    Node::launch(command, address, dir, is_ready)
}

fn create_collection(dir: &Path) {
    let conf = dir.join("shop/conf");
    fs::create_dir_all(&conf).unwrap();
    fs::write(dir.join("solr.xml"), "<solr/>").unwrap();
    fs::write(dir.join("shop/core.properties"), "").unwrap();
    for name in ["solrconfig.xml", "managed-schema.xml"] {
        fs::copy(scripts_dir().join("solr/conf").join(name), conf.join(name)).unwrap();
    }
}

/// Starts a node with its data in `dir`, and prepares its collection as the manual says.
fn prepare(dir: &Path) -> (Node, Recipe) {
    // Solr's launcher for tests cannot listen on this process's own loopback address.
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    create_collection(dir);
    let node = start(address, dir);
    let response = node.ask("POST /solr/shop/schema", TYPED_PATTERNS);
    assert_eq!(response["responseHeader"]["status"], 0, "{response}");

    let recipe = Recipe { host: "solr:8983", address };
    let output = recipes::shell(&recipe.blocks("sh").next().unwrap());
    assert!(output.status.success(), "{output:?}");
    (node, recipe)
}

fn count(node: &Node, query: &str) -> usize {
    node.ask("POST /solr/shop/update?softCommit=true", "{}");
    let response = node.ask(&format!("GET /solr/shop/select?rows=0&q={query}"), "");
    response["response"]["numFound"].as_u64().unwrap_or_else(|| panic!("{response}")) as usize
}

#[test]
fn each_record_is_one_document() {
    let env = TestEnv::new();
    let dir = env.file("solr");
    let (node, recipe) = prepare(&dir);
    let url = format!("{}&ring.dir={}", recipe.url(), env.ring_dir().display());

    recipe.assert_keeps_an_error(&env);
    with_names_of_typed_patterns(&env, recipe);
    doctor_advises_against_compression(&url);
    beside_a_rejected_record(&node, &url, "plain");
    beside_a_rejected_record(&node, &format!("{url}&update.chain=tolerant"), "tolerant");
    through_kills(&env, node, &dir, &url);
}

#[test]
fn verify_finds_all_pages_complete() {
    let env = TestEnv::new();
    let (_node, recipe) = prepare(&env.file("solr"));
    // The export has pages of 5,000.
    recipe.assert_complete(&env, 12_000);
}

fn with_names_of_typed_patterns(env: &TestEnv, recipe: Recipe) {
    let names = [
        "top_p",
        "start_dt",
        "user_i",
        "wait_d",
        "plan_b",
        "end_point",
        "query_str",
        "random_seed",
        "ignored_files",
        "two words",
        "名前",
    ];
    let client = recipes::open(env, &recipe.url());
    client.log_with(Severity::Info, "named", &names.map(|name| (name, b"n/a".as_slice()))).unwrap();
    assert_eq!(client.close(wait::TIMEOUT).unwrap().dropped_total(), 0);

    let documents = recipe.export_with("named");
    let document = documents.iter().find(|it| it["message"][0] == "named").unwrap();
    for name in names {
        assert_eq!(document[name][0], "n/a", "{name}: {document}");
    }
}

fn doctor_advises_against_compression(url: &str) {
    let output = logdrive(&["doctor", url, "--within=1m"]);
    assert!(output.status.success(), "{output:?}");

    let output = logdrive(&["doctor", &url.replace("&codec=none", ""), "--within=1m"]);
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(!output.status.success() && text.contains("codec=none"), "{output:?}");
}

/// The records are equal, and have an attribute that is named like Solr's key.
fn beside_a_rejected_record(node: &Node, url: &str, message: &str) {
    const RECORDS: usize = 300;

    let client = Client::open(&format!("{url}&passthrough=true&linger=1s")).unwrap();
    for number in 0..RECORDS {
        client.log_with(Severity::Info, message, &[("id", b"7".as_slice())]).unwrap();
        if number == RECORDS - 10 {
            client.log(Severity::Info, r#"{"@timestamp":"never"}"#).unwrap();
        }
    }

    // A record is blamed only while the server accepts later ones.
    wait::until("the invalid record is dropped", || {
        client.log(Severity::Info, "later").unwrap();
        client.stats().dropped_total() > 0
    });
    assert_eq!(client.close(wait::TIMEOUT).unwrap().dropped_total(), 1, "{message}");
    assert_eq!(count(node, &format!("message:{message}+AND+_id:7")), RECORDS);
}

fn through_kills(env: &TestEnv, mut node: Node, dir: &Path, url: &str) {
    const LINES: usize = 1_500;

    let log = env.file("app.log");
    let mut file = File::create(&log).unwrap();
    let start_sidecar = || -> Child {
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["sidecar", "--to", &format!("{url}&batch.records_max=50")]);
        command.args(["--start", "beginning", "--tail"]).arg(&log);
        command.arg("--spool").arg(env.spool_dir()).spawn().unwrap()
    };

    let mut sidecar = start_sidecar();
    for round in 0..3 {
        file.write_all("repeated\n".repeat(LINES).as_bytes()).unwrap();
        // Kill while delivery is in progress.
        wait::until("some are there", || count(&node, "message:repeated") > round * LINES);
        if round == 1 {
            let address = node.address;
            drop(node);
            node = start(address, dir);
        } else {
            sidecar.kill().unwrap();
            sidecar.wait().unwrap();
            sidecar = start_sidecar();
        }
    }

    wait::until("all lines are there", || count(&node, "message:repeated") >= 3 * LINES);
    crate::support::process::terminate(sidecar.id());
    assert!(sidecar.wait().unwrap().success());
    assert_eq!(count(&node, "message:repeated"), 3 * LINES);
}
