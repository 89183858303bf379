//! Several topics in one cluster: errors in one do not block the others.

use std::time::Duration;

use logdrive::{Client, Config, Severity};

use crate::support::application::Application;
use crate::support::scripted::{MISSING_TOPIC, ScriptedReceiver};
use crate::support::test_env::TestEnv;
use crate::support::{oracle, wait};

/// Each record becomes its own batch.
const OPTIONS: &str = "linger=1ms&batch.records_max=1";
const BLOCKED_TOPIC: &str = "unwilling";

fn open(env: &TestEnv, cluster: &ScriptedReceiver) -> Client {
    let url = env.url_with_scheme("kafka", &[cluster.address], OPTIONS);
    Client::start(&Config::from_url(&url).unwrap()).unwrap()
}

fn line(topic: &str, number: u64) -> Vec<u8> {
    format!("{topic} {number}").into_bytes()
}

/// Returns the stored records of a topic in order.
fn stored(cluster: &ScriptedReceiver, topic: &str) -> Vec<Vec<u8>> {
    let stored = cluster.stored().into_iter();
    stored.filter(|value| value.starts_with(topic.as_bytes())).collect()
}

/// All batches of one topic get a retriable error for a long time. The topic has a leader, so it
/// counts as writable.
#[test]
fn retrying_topic_does_not_block_others() {
    const COUNT: u64 = 300;
    let (env, cluster) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
    cluster.defer(Some(BLOCKED_TOPIC.as_bytes()));
    let client = open(&env, &cluster);
    let blocked = client.stream(BLOCKED_TOPIC).unwrap();
    blocked.log(Severity::Info, line(BLOCKED_TOPIC, 0)).unwrap();
    wait::until("it is deferred", || !cluster.seen().is_empty());
    for number in 1..COUNT {
        blocked.log(Severity::Info, line(BLOCKED_TOPIC, number)).unwrap();
        client.log(Severity::Info, line("willing", number)).unwrap();
    }
    wait::until("the other topic is delivered", || client.stats().sender.delivered == COUNT - 1);
    assert_eq!(client.stats().sender.stored, COUNT);
    cluster.defer(None);
    client.flush(wait::TIMEOUT).unwrap();
    client.close(wait::TIMEOUT).unwrap();
    let all: Vec<_> = (0..COUNT).map(|number| line(BLOCKED_TOPIC, number)).collect();
    assert_eq!(stored(&cluster, BLOCKED_TOPIC), all);
    let others: Vec<_> = (1..COUNT).map(|number| line("willing", number)).collect();
    assert_eq!(stored(&cluster, "willing"), others);
}

#[test]
fn missing_topic_is_reported() {
    let (env, cluster) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
    let client = open(&env, &cluster);
    client.stream(MISSING_TOPIC).unwrap().log(Severity::Info, "undeliverable").unwrap();
    let expected = format!("topic {MISSING_TOPIC}: INVALID_TOPIC_EXCEPTION (17): ");
    wait::until("it is named", || {
        client.stats().sender.receivers.iter().any(|it| it.last_failure.contains(&expected))
    });
    client.close(Duration::ZERO).unwrap_err();
}

/// With `pread`, a batch holds a copy of its bytes. A waiting batch must release it, or memory
/// would grow with the spool.
#[test]
fn deferred_batches_are_not_kept_in_memory() {
    const BACKLOG: u64 = 200 << 20;
    const ANONYMOUS_KILOBYTES_MAX: u64 = 64 << 10;
    let (env, cluster) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
    cluster.defer(Some(b""));
    let options = format!(
        "codec=none&spool.store=file&spool.dir={}&spool.bytes_max=256MiB&spool.full=block&ring.full=block",
        env.spool_dir().display()
    );
    let url = env.url_with_scheme("kafka", &[cluster.address], &options);
    let application = Application::start(0, &url, &env.memory_file("counters"), None);
    // Reads are no measure, because a sender that keeps up takes its bytes from the batcher.
    wait::until("the backlog is written", || application.proc_value("io", "wchar") > BACKLOG);
    let attempts = cluster.seen().len();
    wait::until("the sender has retried twice", || cluster.seen().len() >= attempts + 2);
    let anonymous = application.proc_value("status", "RssAnon");
    assert!(anonymous < ANONYMOUS_KILOBYTES_MAX, "{anonymous} kB");
    application.ask_to_stop();
    cluster.defer(None);
    let accepted = application.finish();
    oracle::check_lines(&[accepted], &cluster.stored()).assert_clean("put aside, then sent");
}

/// More keyed batches than a partition's queue holds.
#[test]
fn retrying_partition_does_not_block_other_topics() {
    const COUNT: u64 = 1_100;
    let (env, cluster) = (TestEnv::new(), ScriptedReceiver::start(&[], 0));
    cluster.defer(Some(BLOCKED_TOPIC.as_bytes()));
    let client = open(&env, &cluster);
    let blocked = client.stream(BLOCKED_TOPIC).unwrap();
    for number in 0..COUNT {
        blocked.log_keyed(Severity::Info, "key", line(BLOCKED_TOPIC, number), &[]).unwrap();
    }
    wait::until("it is deferred", || !cluster.seen().is_empty());
    client.log(Severity::Info, line("willing", 0)).unwrap();
    wait::until("the other topic is delivered", || client.stats().sender.delivered == 1);
    assert_eq!(client.stats().sender.stored, COUNT);
    cluster.defer(None);
    client.flush(wait::TIMEOUT).unwrap();
    client.close(wait::TIMEOUT).unwrap();
    let all: Vec<_> = (0..COUNT).map(|number| line(BLOCKED_TOPIC, number)).collect();
    assert_eq!(stored(&cluster, BLOCKED_TOPIC), all);
}
