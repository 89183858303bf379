//! The recipes of docs/stores.md against real servers. `.ci/stores` installs them and runs this.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[allow(dead_code, reason = "the other peers serve tests/interop")]
#[path = "interop/kafka/peers.rs"]
mod peers;
mod support;

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};

use serde_json::Value;

use peers::Peer;
use support::peers::{peer_dir, scripts_dir, spark_submit};
use support::process::Running;
use support::test_env::{TestEnv, assert_same_lines};
use support::{lines, reserved_address, wait};

const MANUAL: &str = include_str!("../docs/stores.md");

/// The manual's URL for `host`, pointed at `address`.
fn recipe(host: &str, address: SocketAddr) -> String {
    MANUAL.lines().find(|line| line.contains(host)).unwrap().replace(host, &address.to_string())
}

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

#[test]
fn victorialogs_stores_every_line_through_each_http_output() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let mut command = Command::new(peer_dir("victorialogs").join("victorialogs/victorialogs"));
    let _server =
        serve(command.arg(format!("-httpListenAddr={address}")).current_dir(env.disk()), address);
    assert_doctor(&env, &format!("http://{address}/insert/typo"), 1);
    for (tenant, url) in [
        (1, recipe("victorialogs:9428", address)),
        (2, format!("http://{address}/insert/opentelemetry/v1/logs?topic=shop")),
        (3, format!("elasticsearch://{address}/insert/elasticsearch/_bulk?_msg_field=message")),
    ] {
        let header = format!("AccountID:{tenant}");
        let url = format!("{url}&http.headers={header}");
        assert_doctor(&env, &url, 0);
        assert_round_trip(&env, &mut logdrive(&env), &url, || {
            let arguments = ["-H", &header, "-d", "query=* | fields _msg"];
            query(&format!("http://{address}/select/logsql/query"), &arguments, "_msg")
        });
    }
}

#[test]
fn clickhouse_stores_every_line() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let (host, port, dir) = (address.ip(), address.port(), env.disk().display());
    let config = format!(
        "<yandex><logger/><listen_host>{host}</listen_host><http_port>{port}</http_port>\
         <path>{dir}/data/</path><mark_cache_size>5368709120</mark_cache_size>\
         <timezone>UTC</timezone><profiles><default/></profiles><quotas><default/></quotas>\
         <users><default><password/><profile>default</profile><quota>default</quota>\
         <networks><ip>127.0.0.0/8</ip></networks></default></users></yandex>"
    );
    fs::write(env.file("config.xml"), config).unwrap();
    let root = peer_dir("clickhouse").join("clickhouse");
    let libraries = ["lib", "usr/lib"]
        .map(|dir| root.join(format!("{dir}/{}-linux-gnu", std::env::consts::ARCH)));
    let mut command = Command::new(root.join("usr/sbin/clickhouse-server"));
    command.env("LD_LIBRARY_PATH", std::env::join_paths(libraries).unwrap());
    let _server =
        serve(command.arg("-C").arg(env.file("config.xml")).current_dir(env.disk()), address);
    let sql =
        |text: &str| query(&format!("http://{address}/"), &["--data-binary", text], "message");

    let url = recipe("clickhouse:8123", address);
    assert_doctor(&env, &url, 1);
    sql(MANUAL.split("```").find_map(|block| block.strip_prefix("sql")).unwrap());
    assert_doctor(&env, &url, 0);
    assert_round_trip(&env, &mut logdrive(&env), &url, || {
        sql("SELECT message FROM logs WHERE `@timestamp` > now() - 3600 AND `log.level` != '' \
             AND `service.name` = 'shop' FORMAT JSONEachRow")
    });
}

#[test]
fn the_collector_receives_every_line_by_url_and_by_otel_variables() {
    for service in ["shop", "cart"] {
        let (env, address) = (TestEnv::new(), reserved_address());
        let mut command = Command::new(peer_dir("collector").join("collector/collector"));
        command
            .args(["otlp", &format!(r#"{{"protocols":{{"http":{{"endpoint":"{address}"}}}}}}"#)]);
        let _server = serve(command.stdout(File::create(env.file("out")).unwrap()), address);
        let url = recipe("collector:4318", address);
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
    let url = recipe("broker:9092", kafka.bootstrap.parse().unwrap());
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
