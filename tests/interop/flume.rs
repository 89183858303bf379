//! The agents of examples/integrations/flume, which use the Kafka protocol in both directions.

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::process::Command;

use logdrive::{Client, Severity};

use crate::kafka::peers::{LONG_SESSION, Peer};
use crate::support::peers::peer_dir;
use crate::support::process::Running;
use crate::support::test_env::{TestEnv, run};
use crate::support::{REPOSITORY, ReceiverProcess, reserved_address, wait};

const EVENTS: u32 = 1_000;
const LOG: &str = "flume.log";

fn event(number: u32) -> String {
    format!("event {number} größer")
}

/// Starts an example with the test's directory and `server`, and with further `settings`.
fn agent(env: &TestEnv, example: &str, server: &str, settings: &str) -> Running {
    let examples = Path::new(REPOSITORY).join("examples/integrations/flume");
    let text = fs::read_to_string(examples.join(example)).unwrap();
    let text = text.replace("/var/lib/flume", env.disk().to_str().unwrap());
    let text = text.replace("broker:9092", server).replace("logs1:9092", server);
    let config = env.file("flume.conf");
    fs::write(&config, text + settings).unwrap();

    let mut command = Command::new("java");
    command.args(["-XX:TieredStopAtLevel=1", "-Xmx256m", "-cp"]);
    command.arg(peer_dir("flume-kafka").join("flume-kafka/libs/*"));
    command.args(["org.apache.flume.node.Application", "--name", "agent", "--conf-file"]);
    Running::start(command.arg(config).stderr(fs::File::create(env.file(LOG)).unwrap()))
}

fn wait_for_log(env: &TestEnv, text: &str) {
    let is_logged = || fs::read_to_string(env.file(LOG)).unwrap().contains(text);
    wait::within(2 * wait::TIMEOUT, &format!("Flume logs {text:?}"), is_logged);
}

#[test]
fn the_kafka_source_loses_nothing_that_its_channel_refuses() {
    let env = TestEnv::new();
    let mut kafka = Peer::kafka("kafka-4", 1, &[LONG_SESSION]);
    kafka.execute("create shop 3 1");
    let url = env.url_with_scheme("kafka", &[&kafka.bootstrap], "").replace("/lines?", "/shop?");
    let client = Client::open(&url).unwrap();
    for number in 0..EVENTS {
        client.log(Severity::Warn, event(number)).unwrap();
    }
    client.close(wait::TIMEOUT).unwrap();

    // The sink fails until its directory exists, so the channel fills up.
    let small = "agent.channels.disk.capacity = 200\n\
                 agent.channels.disk.transactionCapacity = 100\n\
                 agent.sources.kafka.batchSize = 100\n";
    let _flume = agent(&env, "from-kafka.conf", &kafka.bootstrap, small);
    wait_for_log(&env, "ChannelFullException");
    let events = env.disk().join("events");
    fs::create_dir(&events).unwrap();

    let expected = BTreeSet::from_iter((0..EVENTS).map(event));
    wait::within(2 * wait::TIMEOUT, "the sink has every event, with its severity", || {
        let files = fs::read_dir(&events).unwrap();
        let bytes = Vec::from_iter(files.flat_map(|file| fs::read(file.unwrap().path()).unwrap()));
        let text = String::from_utf8_lossy(&bytes);
        let lines = text.lines().filter_map(|line| line.split_once("} "));
        let bodies = lines.filter(|(headers, _)| headers.contains("severity=WARN"));
        BTreeSet::from_iter(bodies.map(|(_, body)| body.to_owned())) == expected
    });
}

#[test]
fn the_kafka_sink_loses_nothing_while_the_receiver_is_killed() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let incoming = env.disk().join("incoming");
    fs::create_dir(&incoming).unwrap();
    let add = |numbers: Range<u32>| {
        let name = numbers.start.to_string();
        fs::write(env.file(&name), String::from_iter(numbers.map(|it| event(it) + "\n"))).unwrap();
        // The source must not see a file that is still growing.
        fs::rename(env.file(&name), incoming.join(&name)).unwrap();
        let completed = incoming.join(name + ".COMPLETED");
        wait::within(2 * wait::TIMEOUT, "the channel has the file", || completed.exists());
    };
    let dirs = [env.receiver_dir(0)];
    let wait_for_events = |count: u32| {
        let expected = BTreeSet::from_iter((0..count).map(event));
        wait::until("the receiver has every event", || {
            // It fails until there is a segment.
            let (_code, printed) = run("cat", &dirs, &[]);
            let text = String::from_utf8(printed).unwrap();
            BTreeSet::from_iter(text.lines().map(str::to_owned)) == expected
        });
    };

    let receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
    let _flume = agent(&env, "to-receiver.conf", &address.to_string(), "");
    add(0..EVENTS);
    wait_for_events(EVENTS);

    receiver.kill();
    add(EVENTS..2 * EVENTS);
    wait_for_log(&env, "could not be established");
    let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
    wait_for_events(2 * EVENTS);
}
