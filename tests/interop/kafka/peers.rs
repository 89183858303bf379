//! Third-party brokers as child processes. They take commands on standard input and exit when it
//! closes.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use crate::support::peers::{peer_dir, python, scripts_dir};

/// A setting with which a broker that is short of CPU time keeps leading its partitions.
pub const LONG_SESSION: &str = "broker.session.timeout.ms=600000";

/// A peer that serves until it is dropped, or this process ends.
pub struct Peer {
    child: Child,
    commands: Option<ChildStdin>,
    answers: BufReader<ChildStdout>,
    /// Where it listens, `HOST:PORT,...`.
    pub bootstrap: String,
}

impl Peer {
    /// Brokers of Apache Kafka (`kafka-3.9` or `kafka-4`).
    pub fn kafka(release: &str, brokers: u32, settings: &[&str]) -> Self {
        let mut command = Command::new(python());
        let libs = peer_dir(release).join(release).join("libs");
        command.arg(scripts_dir().join("kafka_cluster.py")).arg(libs).arg(brokers.to_string());
        Self::start(command.args(settings))
    }

    /// Brokers of kfake.
    pub fn kfake(brokers: u32, settings: &[&str]) -> Self {
        let mut command = Command::new(peer_dir("kfake").join("kfake/kfake"));
        Self::start(command.arg(brokers.to_string()).args(settings))
    }

    /// librdkafka's mock cluster.
    pub fn mock(brokers: u32) -> Self {
        let mut command = Command::new(python());
        let script = scripts_dir().join("mock_cluster.py");
        Self::start(command.arg(script).arg(brokers.to_string()))
    }

    /// A program that prints `ready ADDRESS` and then takes commands.
    pub fn start(command: &mut Command) -> Self {
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it is installed");
        let commands = child.stdin.take();
        let mut answers = BufReader::new(child.stdout.take().unwrap());
        let mut line = String::new();
        answers.read_line(&mut line).unwrap();
        let Some(bootstrap) = line.trim().strip_prefix("ready ").map(str::to_owned) else {
            panic!("the peer said {line:?}")
        };
        Self { child, commands, answers, bootstrap }
    }

    /// Sends a command, and returns the peer's response.
    pub fn execute(&mut self, command: &str) -> String {
        writeln!(self.commands.as_mut().unwrap(), "{command}").unwrap();
        let mut line = String::new();
        self.answers.read_line(&mut line).unwrap();
        match line.trim().strip_prefix("ok") {
            Some(answer) => answer.trim().to_owned(),
            None => panic!("{command}: {line}"),
        }
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        // At the end of its input, the peer stops its children and exits.
        drop(self.commands.take());
        let _ended = self.child.wait();
    }
}

/// One record as a consumer got it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Consumed {
    pub partition: u32,
    pub offset: u64,
    pub key: Option<Vec<u8>>,
    pub value: Vec<u8>,
}

/// All records of a topic, partition by partition in the order of their offsets.
pub fn consume(bootstrap: &str, topic: &str) -> Vec<Consumed> {
    consume_all(bootstrap, &[topic]).remove(0)
}

/// Like [`consume`] for several topics, with one consumer, which takes a second to start.
pub fn consume_all(bootstrap: &str, topics: &[&str]) -> Vec<Vec<Consumed>> {
    let mut command = Command::new(python());
    command.arg(scripts_dir().join("consume.py")).arg(bootstrap).args(topics);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();
    let mut found = vec![Vec::new()];
    for line in text.lines() {
        match (line, found.last_mut()) {
            ("", _) | (_, None) => found.push(Vec::new()),
            (record, Some(topic)) => topic.push(parse(record)),
        }
    }
    found
}

fn parse(line: &str) -> Consumed {
    let [partition, offset, key, value] = line.split('\t').collect::<Vec<_>>()[..] else {
        panic!("{line:?}")
    };
    Consumed {
        partition: partition.parse().unwrap(),
        offset: offset.parse().unwrap(),
        key: (key != "-").then(|| unhex(key)),
        value: unhex(value),
    }
}

fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> =
        text.bytes().map(|digit| (digit as char).to_digit(16).unwrap() as u8).collect();
    digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}
