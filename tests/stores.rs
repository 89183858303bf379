//! The recipes of docs/stores.md against real servers. `.ci/stores` installs them and runs this.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[allow(dead_code, reason = "the other peers serve tests/interop")]
#[path = "interop/kafka/peers.rs"]
mod peers;
#[path = "interop/recipes.rs"]
mod recipes;
mod support;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};

use logdrive::Severity;
use serde_json::Value;

use peers::Peer;
use recipes::{MANUAL, Recipe, TRACE_ID};
use support::peers::{peer_dir, scripts_dir, spark_submit};
use support::process::Running;
use support::test_env::{TestEnv, assert_same_lines};
use support::{lines, reserved_address, wait};

fn serve(command: &mut Command, address: SocketAddr) -> Running {
    let server = Running::start(command.stderr(Stdio::null()));
    wait::until("the server listens", || TcpStream::connect(address).is_ok());
    server
}

fn logdrive(env: &TestEnv) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.env("LOGDRIVE_RING_DIR", env.ring_dir());
    command
}

fn assert_doctor(env: &TestEnv, url: &str, code: i32) {
    let output = logdrive(env).args(["doctor", url]).output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{output:?}");
}

fn json_lines(text: &str) -> impl Iterator<Item = Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap())
}

/// One field of each row that a query returns.
fn query(url: &str, arguments: &[&str], field: &str) -> Vec<Value> {
    let mut curl = Command::new("curl");
    let output = curl
        .args(["-sS", "--fail-with-body", "--noproxy", "*", url])
        .args(arguments)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    json_lines(&String::from_utf8_lossy(&output.stdout)).map(|mut row| row[field].take()).collect()
}

fn corpus(env: &TestEnv) -> Vec<Vec<u8>> {
    let files = lines::files(env.disk());
    let lines = files.iter().flat_map(|it| lines::lines_of(&fs::read(it).unwrap()));
    // JSON has no invalid UTF-8, and VictoriaLogs replaces an empty message.
    lines.filter(|line| !line.is_empty() && str::from_utf8(line).is_ok()).collect()
}

fn ship(env: &TestEnv, command: &mut Command, url: &str, lines: &[Vec<u8>]) {
    fs::write(env.file("input"), lines.join(&b'\n')).unwrap();
    command.args(["ship", "--to", url, "--deadline", "60s"]);
    let output = command.stdin(File::open(env.file("input")).unwrap()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Ships the corpus, and compares it with the messages that `read` returns.
fn assert_round_trip(
    env: &TestEnv,
    command: &mut Command,
    url: &str,
    read: impl Fn() -> Vec<Value>,
) {
    let mut sent = corpus(env);
    ship(env, command, url, &sent);
    let mut stored: Vec<Vec<u8>> = Vec::new();
    wait::until("all lines are readable", || {
        stored = read().iter().map(|message| message.as_str().unwrap().into()).collect();
        stored.len() >= sent.len()
    });
    stored.sort();
    sent.sort();
    assert_same_lines(&stored, &sent);
    println!("{url}: {} lines", stored.len());
}

fn victorialogs() -> Recipe {
    Recipe { host: "victorialogs:9428", address: reserved_address() }
}

fn start_victorialogs(env: &TestEnv, address: SocketAddr) -> Running {
    let mut command = Command::new(peer_dir("victorialogs").join("victorialogs/victorialogs"));
    // After the default of 5 s, a slow test would have nothing left that a kill loses.
    command.arg("-inmemoryDataFlushInterval=1h");
    serve(command.arg(format!("-httpListenAddr={address}")).current_dir(env.disk()), address)
}

/// Returns a URL for each HTTP output, each with a tenant of its own, and that tenant's header.
fn victorialogs_tenants(recipe: Recipe) -> [(String, String); 3] {
    let address = recipe.address;
    let urls = [
        (1, recipe.url()),
        (2, format!("http://{address}/insert/jsonline?_msg_field=message&_time_field=@timestamp")),
        (3, format!("elasticsearch://{address}/insert/elasticsearch/_bulk?_msg_field=message")),
    ];
    urls.map(|(tenant, url)| {
        let header = format!("AccountID:{tenant}");
        (format!("{url}&http.headers={header}"), header)
    })
}

fn victorialogs_messages(address: SocketAddr, header: &str) -> Vec<Value> {
    let arguments = ["-H", header, "-d", "query=* | fields _msg"];
    query(&format!("http://{address}/select/logsql/query"), &arguments, "_msg")
}

#[test]
fn victorialogs_stores_every_line_through_each_http_output() {
    let (env, recipe) = (TestEnv::new(), victorialogs());
    let _server = start_victorialogs(&env, recipe.address);
    assert_doctor(&env, &format!("http://{}/insert/typo", recipe.address), 1);
    for (url, header) in victorialogs_tenants(recipe) {
        assert_doctor(&env, &url, 0);
        let read = || victorialogs_messages(recipe.address, &header);
        assert_round_trip(&env, &mut logdrive(&env), &url, read);
    }
    recipe.assert_keeps_an_error(&env);
}

#[test]
fn victorialogs_stores_long_records_through_each_http_output() {
    // The server skips a line above 256 KiB, which escapes make of all but the first.
    const SIZES_KIB: [usize; 4] = [100, 230, 256, 300];

    let (env, recipe) = (TestEnv::new(), victorialogs());
    let _server = start_victorialogs(&env, recipe.address);
    for (url, header) in victorialogs_tenants(recipe) {
        let client = recipes::open(&env, &url);
        for kib in SIZES_KIB {
            client.log(Severity::Error, r#""abcdef""#.repeat((kib << 10) / 8).as_str()).unwrap();
        }
        client.close(wait::TIMEOUT).unwrap();

        wait::until(&url, || {
            victorialogs_messages(recipe.address, &header).len() == SIZES_KIB.len()
        });
    }
}

#[test]
fn verify_finds_victorialogs_complete() {
    let (env, recipe) = (TestEnv::new(), victorialogs());
    let _server = start_victorialogs(&env, recipe.address);
    recipe.assert_complete(&env, 12_000);
}

#[test]
fn verify_counts_the_records_that_a_killed_victorialogs_has_lost() {
    const STEP: usize = 500;

    let (env, recipe) = (TestEnv::new(), victorialogs());
    let start = || start_victorialogs(&env, recipe.address);
    let client = recipes::open(&env, &recipe.url());
    let mut logged = 0;
    let mut log_more = || {
        for number in logged..logged + STEP {
            client.log(Severity::Info, format!("order {number}").as_str()).unwrap();
        }
        logged += STEP;
    };

    // A clean stop saves the first records, so the loss is in the middle of the run.
    let server = start();
    log_more();
    client.flush(wait::TIMEOUT).unwrap();
    drop(server);

    // At the kill, some records are acknowledged, and others are on their way.
    let server = start();
    log_more();
    client.flush(wait::TIMEOUT).unwrap();
    log_more();
    server.kill();
    log_more();

    // The second clean stop makes all that the store has searchable.
    let server = start();
    assert_eq!(client.close(wait::TIMEOUT).unwrap().dropped_total(), 0);
    drop(server);
    let _server = start();

    let documents = recipe.export();
    let stored = BTreeSet::from_iter(documents.iter().map(|it| it["_msg"].as_str().unwrap()));
    let is_absent = |number: &usize| !stored.contains(format!("order {number}").as_str());
    let absent = (0..logged).filter(is_absent).count();
    assert!((STEP..=2 * STEP).contains(&absent), "{absent}");

    let account = recipe.verify();
    assert!(
        account["missing"] == absent && account["verdict"] == "incomplete",
        "{absent}: {account}"
    );
}

fn start_clickhouse(env: &TestEnv) -> (Running, Recipe) {
    let address = reserved_address();
    let mut command = Command::new(peer_dir("chdb").join("chdb/bin/python"));
    command.arg(scripts_dir().join("clickhouse.py")).arg(address.to_string()).arg(env.file("data"));
    (serve(&mut command, address), Recipe { host: "clickhouse:8123", address })
}

/// Returns the column `message` of the result.
fn sql(recipe: Recipe, statement: &str) -> Vec<Value> {
    query(&format!("http://{}/", recipe.address), &["--data-binary", statement], "message")
}

fn create_table(recipe: Recipe) {
    sql(recipe, MANUAL.split("```").find_map(|block| block.strip_prefix("sql")).unwrap());
}

#[test]
fn clickhouse_stores_every_line_and_all_parts_of_an_error() {
    let env = TestEnv::new();
    let (_server, recipe) = start_clickhouse(&env);
    let url = recipe.url();
    assert_doctor(&env, &url, 1);
    create_table(recipe);
    assert_doctor(&env, &url, 0);

    let messages = |condition: &str| {
        sql(recipe, &format!("SELECT message FROM logs WHERE {condition} FORMAT JSONEachRow"))
    };
    assert_round_trip(&env, &mut logdrive(&env), &url, || {
        messages("`log.level` = 'INFO' AND `service.name` = 'shop' AND `host.name` != ''")
    });

    let document = recipe.assert_keeps_an_error(&env);
    let time = document["@timestamp"].as_str().unwrap().replace('T', " ").replace('Z', "");
    let condition = format!(
        "toString(`@timestamp`) = '{time}' AND `trace.id` = '{TRACE_ID}' \
         AND JSONExtractString(document, 'error', 'stack_trace') = 'Traceback'"
    );
    assert_eq!(messages(&condition), ["payment failed"]);
}

#[test]
fn verify_finds_clickhouse_complete() {
    let env = TestEnv::new();
    let (_server, recipe) = start_clickhouse(&env);
    create_table(recipe);
    recipe.assert_complete(&env, 12_000);
}

#[test]
fn the_collector_receives_every_line_by_url_and_by_otel_variables() {
    for service in ["shop", "cart"] {
        let (env, address) = (TestEnv::new(), reserved_address());
        let mut command = Command::new(peer_dir("collector").join("collector/collector"));
        command
            .args(["otlp", &format!(r#"{{"protocols":{{"http":{{"endpoint":"{address}"}}}}}}"#)]);
        let _server = serve(command.stdout(File::create(env.file("out")).unwrap()), address);
        let url = Recipe { host: "collector:4318", address }.url();
        assert_doctor(&env, &url, 0);
        assert_doctor(&env, &format!("http://{address}/shop"), 1);
        let mut ship = logdrive(&env);
        ship.env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{address}"))
            .envs([("OTEL_SERVICE_NAME", "cart"), ("OTEL_RESOURCE_ATTRIBUTES", "zone=eu%2C1")]);
        assert_round_trip(
            &env,
            &mut ship,
            if service == "shop" { &url } else { "otlp://" },
            || {
                let items = |value: &mut Value| std::mem::take(value.as_array_mut().unwrap());
                json_lines(&fs::read_to_string(env.file("out")).unwrap())
                    .flat_map(|mut request| items(&mut request["resourceLogs"]))
                    .flat_map(|mut logs| {
                        let resource = logs["resource"].to_string();
                        assert!(
                            resource.contains(service) && resource.contains("eu,1"),
                            "{resource}"
                        );
                        items(&mut logs["scopeLogs"])
                    })
                    .flat_map(|mut scope| items(&mut scope["logRecords"]))
                    .map(|mut record| record["body"]["stringValue"].take())
                    .collect()
            },
        );
    }
}

fn succeed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn hdfs_gets_every_line_once_through_kafka_and_a_killed_spark_job() {
    let (env, mut kafka) = (TestEnv::new(), Peer::kafka("kafka-4", 1, &[]));
    kafka.execute("create shop 3 1");
    let mut java = Command::new("java");
    java.arg("-cp").arg(peer_dir("hdfs").join("hdfs/libs/*"));
    let mut hdfs = Peer::start(java.arg(scripts_dir().join("Hdfs.java")).arg(env.file("hdfs")));
    let url = Recipe { host: "broker:9092", address: kafka.bootstrap.parse().unwrap() }.url();
    let to = format!("hdfs://{}/logs/shop", hdfs.bootstrap);
    let job = || {
        let mut job = spark_submit("examples/integrations/spark/job.py");
        job.args(["--servers", &kafka.bootstrap, "--topic", "shop", "--to", &to, "--once"]);
        job
    };
    let mut count = |suffix: &str| hdfs.execute(&format!("count /logs/shop/records {suffix}"));
    let mut sent = corpus(&env);
    let (early, late) = sent.split_at(sent.len() / 3);
    ship(&env, &mut logdrive(&env), &url, early);
    succeed(&mut job());
    let committed = count(".parquet");

    ship(&env, &mut logdrive(&env), &url, late);
    let mut killed = job().stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    // Not `wait::until`, since Spark can take longer than its limit to start.
    while count(".parquet") == committed {
        assert_eq!(killed.try_wait().unwrap(), None, "the job ended without writing");
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    killed.kill().unwrap();
    killed.wait().unwrap();
    assert_eq!(count("_spark_metadata/1"), "0", "the kill came after the commit");

    let summary = succeed(&mut job());
    assert!(summary.contains(&format!("\n{} rows", sent.len())), "{summary}");
    let mut read = spark_submit("tests/peers/spark_sql.py");
    succeed(read.arg(format!("SELECT text FROM parquet.`{to}/records`")).arg(env.file("stored")));
    let stored = fs::read_to_string(env.file("stored")).unwrap();
    let mut stored: Vec<Vec<u8>> =
        json_lines(&stored).map(|row| row["text"].as_str().unwrap().into()).collect();
    stored.sort();
    sent.sort();
    assert_same_lines(&stored, &sent);
    println!("{to}: {} lines", stored.len());
}
