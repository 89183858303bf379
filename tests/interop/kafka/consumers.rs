//! Third-party consumers read from a receiver: librdkafka and Spark.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use logdrive::Severity;
use serde_json::{Value, json};

use crate::kafka::peers::consume;
use crate::support::peers::{python, spark_submit};
use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, reserved_address, wait};

const ALLOWED: [&str; 3] = ["--consumers", "--segment-bytes", "1MiB"];

/// A consumer that waits at the end of a topic, and prints the next record.
const WAITING: &str = "
import sys
from confluent_kafka import Consumer, TopicPartition
consumer = Consumer({'bootstrap.servers': sys.argv[1], 'group.id': 'x', 'enable.auto.commit': False})
print(*consumer.list_topics(timeout=60).topics, flush=True)
here = TopicPartition('lines', 0)
here.offset = consumer.get_watermark_offsets(here, timeout=60)[1]
consumer.assign([here])
consumer.poll(0.5)
print('waits', flush=True)
message = consumer.poll(60)
print(message.error().name() if message.error() else message.value().decode(), flush=True)
";

/// Ships the numbers of a range as lines.
fn ship(env: &TestEnv, address: SocketAddr, numbers: std::ops::Range<u32>) {
    let url = env.url_of_topic("lines", &[address], "batch.bytes=16KiB&codec=none");
    let mut ship = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    let mut ship = ship.args(["ship", "--to", &url]).stdin(Stdio::piped()).spawn().unwrap();
    let lines: String = numbers.map(|number| format!("{number}\n")).collect();
    ship.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
    assert!(ship.wait().unwrap().success());
}

#[test]
fn every_record_is_read_over_all_files_and_after_a_restart() {
    const RECORDS: u32 = 100_000;
    let (env, address) = (TestEnv::new(), reserved_address());
    let dir = env.receiver_dir(0);
    for part in 0..2 {
        // Each iteration ends by killing its receiver.
        let _receiver = ReceiverProcess::start_at(address, &dir, &ALLOWED);
        ship(&env, address, part * RECORDS / 2..(part + 1) * RECORDS / 2);
    }
    let arguments = [&ALLOWED[..], &["--compress"]].concat();
    let _receiver = ReceiverProcess::start_at(address, &dir, &arguments);
    let first = dir.join("lines-0/00000000000000000000.log");
    wait::until("it is compressed", || fs::read(&first).unwrap().starts_with(b"LDZBLK"));
    let records = consume(&address.to_string(), "lines");
    assert!(records.iter().map(|record| record.offset).eq(0..u64::from(RECORDS)));
    let numbers: BTreeSet<u32> = records
        .iter()
        .map(|record| std::str::from_utf8(&record.value).unwrap().parse().unwrap())
        .collect();
    assert!(numbers.into_iter().eq(0..RECORDS));

    let mut files: Vec<_> =
        fs::read_dir(dir.join("lines-0")).unwrap().map(|file| file.unwrap().path()).collect();
    files.retain(|file| file.extension().is_some_and(|it| it == "log"));
    files.sort();
    assert!(files.len() > 2, "{files:?}");
    fs::remove_file(&files[0]).unwrap();
    let start: u64 = files[1].file_stem().unwrap().to_str().unwrap().parse().unwrap();
    let records = consume(&address.to_string(), "lines");
    assert!(records.iter().map(|record| record.offset).eq(start..u64::from(RECORDS)));
}

/// Returns the output of a consumer that is waiting when a record arrives.
fn consumer_output(env: &TestEnv, arguments: &[&str]) -> String {
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), arguments);
    ship(env, receiver.address, 0..3);
    let mut command = Command::new(python());
    command.args(["-c", WAITING, &receiver.address.to_string()]).stdout(Stdio::piped());
    let mut consumer = command.spawn().unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines().map(Result::unwrap);
    let topics = lines.next().unwrap();
    if arguments.is_empty() {
        // It is refused before it waits.
        consumer.wait().unwrap();
        return topics + &lines.next().unwrap_or_default();
    }
    assert_eq!((topics.as_str(), lines.next().as_deref()), ("lines", Some("waits")));
    ship(env, receiver.address, 7..8);
    let consumer_output = lines.next().unwrap();
    consumer.wait().unwrap();
    consumer_output
}

#[test]
fn consumer_gets_new_records_only_if_consumers_are_enabled() {
    assert_eq!(consumer_output(&TestEnv::new(), &["--consumers"]), "7");
    assert_eq!(consumer_output(&TestEnv::new(), &["--consumers", "--sync", "batch"]), "7");
    assert_eq!(consumer_output(&TestEnv::new(), &[]), "");
}

#[test]
fn spark_reads_every_record_of_several_receivers() {
    let env = TestEnv::new();
    let receivers = [0, 1].map(|at| ReceiverProcess::start(&env.receiver_dir(at), &ALLOWED));
    ship(&env, receivers[0].address, 0..5_000);
    ship(&env, receivers[1].address, 5_000..20_000);
    let servers = format!("{},{}", receivers[0].address, receivers[1].address);
    let mut command = spark_submit("examples/integrations/spark/job.py");
    command.args(["--topic", "lines", "--once", "--servers", &servers]);
    let output = command.arg("--to").arg(env.file("parquet")).output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(printed.contains("\n20000 rows"), "{printed}{errors}");
    // The table has a row for each minute.
    let counts = printed.lines().filter_map(|row| row.split_once("|INFO    |"));
    let counts = counts.map(|(_, count)| count.trim_end_matches([' ', '|']).parse::<u32>());
    assert_eq!(counts.sum::<Result<u32, _>>(), Ok(20_000), "{printed}");
}

#[test]
fn spark_keeps_whole_messages_and_an_attribute_named_severity() {
    const TEXTS: [&str; 5] = [
        r#"{"message":"Forbidden"} returned by billing"#,
        r#"{"message":"old"} became {"message":"new"}"#,
        r#"{"message":"a"},{"message":"b"}] ends a list"#,
        r#"{"message":"cut","user":"#,
        "{'message': 'hi', 'a': 1}",
    ];
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &ALLOWED);
    let log = |format: &str, message: &str, attributes: &[(&str, &[u8])]| {
        let client = env.client(&[receiver.address], &format!("format={format}"));
        client.log_with(Severity::Info, message, attributes).unwrap();
        client.close(wait::TIMEOUT).unwrap();
    };

    let mut expected = Vec::new();
    for text in TEXTS {
        log("text", text, &[]);
        expected.push(json!({"message": text}));
    }
    log("text", r#"{"message":"whole","severity":"high"} "#, &[]);
    log("json", "json", &[]);
    log("ecs", "ecs", &[("severity", b"INFO")]);
    log("otel", "otel", &[("severity", b"high")]);
    expected.extend([
        json!({"message": "whole", "severity": "high"}),
        json!({"message": "json"}),
        json!({"message": "ecs", "severity": "INFO"}),
        json!({"message": "otel", "severity": "high"}),
    ]);

    let (table, rows) = (env.file("parquet"), env.file("rows"));
    let mut job = spark_submit("examples/integrations/spark/job.py");
    job.args(["--topic", "lines", "--once", "--servers", &receiver.address.to_string()]);
    let output = job.arg("--to").arg(&table).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let query = format!(
        "SELECT message, attributes['severity'] AS severity FROM parquet.`{}/records` \
         ORDER BY `offset`",
        table.display()
    );
    let mut sql = spark_submit("tests/peers/spark_sql.py");
    let output = sql.current_dir(env.disk()).arg(query).arg(&rows).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let rows = fs::read_to_string(rows).unwrap();
    let rows = rows.lines().map(|row| serde_json::from_str::<Value>(row).unwrap());
    assert_eq!(Vec::from_iter(rows), expected);
}

#[test]
fn a_group_consumer_gets_an_error() {
    const SUBSCRIBING: &str = "
import sys, confluent_kafka, kafka
consumer = confluent_kafka.Consumer({'bootstrap.servers': sys.argv[1], 'group.id': 'x'})
consumer.subscribe(['lines'])
print(consumer.poll(60).error().name())
try:
    kafka.KafkaConsumer('lines', bootstrap_servers=sys.argv[1], group_id='x').poll(60000)
except kafka.errors.KafkaError as error:
    print(type(error).__name__)
";
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &ALLOWED);
    let output = Command::new(python())
        .args(["-c", SUBSCRIBING, &receiver.address.to_string()])
        .output()
        .unwrap();
    assert!(
        output.stdout == b"GROUP_AUTHORIZATION_FAILED\nGroupAuthorizationFailedError\n",
        "{output:?}"
    );
}
