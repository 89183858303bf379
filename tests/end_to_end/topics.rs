//! Several topics in one cluster: errors in one do not block the others.

use std::time::Duration;

use logdrive::{Client, Config, Severity};

use crate::support::application::Application;
use crate::support::scripted::{MISSING_TOPIC, ScriptedReceiver};
use crate::support::site::Site;
use crate::support::{oracle, wait};

/// Each record becomes its own batch.
const OPTIONS: &str = "linger=1ms&batch.records_max=1";
const UNWILLING: &str = "unwilling";

fn open(site: &Site, cluster: &ScriptedReceiver) -> Client {
    let url = site.url_with_scheme("kafka", &[cluster.address], OPTIONS);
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
fn a_topic_that_is_put_off_holds_up_no_other() {
    const COUNT: u64 = 300;
    let (site, cluster) = (Site::new(), ScriptedReceiver::start(&[], 0));
    cluster.put_off(Some(UNWILLING.as_bytes()));
    let client = open(&site, &cluster);
    let unwilling = client.stream(UNWILLING).unwrap();
    unwilling.log(Severity::Info, line(UNWILLING, 0)).unwrap();
    wait::until("it is put off", || !cluster.seen().is_empty());
    for number in 1..COUNT {
        unwilling.log(Severity::Info, line(UNWILLING, number)).unwrap();
        client.log(Severity::Info, line("willing", number)).unwrap();
    }
    wait::until("the other topic is delivered", || client.stats().sender.delivered == COUNT - 1);
    assert_eq!(client.stats().sender.stored, COUNT);
    cluster.put_off(None);
    client.flush(wait::PATIENCE).unwrap();
    client.close(wait::PATIENCE).unwrap();
    let all: Vec<_> = (0..COUNT).map(|number| line(UNWILLING, number)).collect();
    assert_eq!(stored(&cluster, UNWILLING), all);
    let others: Vec<_> = (1..COUNT).map(|number| line("willing", number)).collect();
    assert_eq!(stored(&cluster, "willing"), others);
}

#[test]
fn a_topic_that_is_not_there_is_named() {
    let (site, cluster) = (Site::new(), ScriptedReceiver::start(&[], 0));
    let client = open(&site, &cluster);
    client.stream(MISSING_TOPIC).unwrap().log(Severity::Info, "for nobody").unwrap();
    let told = format!("topic {MISSING_TOPIC}: INVALID_TOPIC_EXCEPTION (17): ");
    wait::until("it is named", || {
        client.stats().sender.receivers.iter().any(|it| it.last_failure.contains(&told))
    });
    client.close(Duration::ZERO).unwrap_err();
}

/// With `pread`, a batch holds a copy of its bytes. A waiting batch must release it, or memory
/// would grow with the spool.
#[test]
fn what_is_put_aside_is_not_kept_in_memory() {
    const BACKLOG: u64 = 200 << 20;
    const ANONYMOUS_KILOBYTES_MAX: u64 = 64 << 10;
    let (site, cluster) = (Site::new(), ScriptedReceiver::start(&[], 0));
    cluster.put_off(Some(b""));
    let options = format!(
        "codec=none&spool.store=file&spool.dir={}&spool.bytes_max=256MiB&spool.full=block&ring.full=block",
        site.spool_dir().display()
    );
    let url = site.url_with_scheme("kafka", &[cluster.address], &options);
    let application = Application::start(0, &url, &site.memory_file("witness"), None);
    wait::until("the backlog was read", || application.figure("io", "rchar") > BACKLOG);
    let anonymous = application.figure("status", "RssAnon");
    assert!(anonymous < ANONYMOUS_KILOBYTES_MAX, "{anonymous} kB");
    application.ask_to_stop();
    cluster.put_off(None);
    let accepted = application.finish();
    oracle::judge_lines(&[accepted], &cluster.stored()).assert_clean("put aside, then sent");
}

/// More keyed batches than a partition's queue holds.
#[test]
fn a_partition_that_is_put_off_holds_up_no_other_topic() {
    const COUNT: u64 = 1_100;
    let (site, cluster) = (Site::new(), ScriptedReceiver::start(&[], 0));
    cluster.put_off(Some(UNWILLING.as_bytes()));
    let client = open(&site, &cluster);
    let unwilling = client.stream(UNWILLING).unwrap();
    for number in 0..COUNT {
        unwilling.log_keyed(Severity::Info, "key", line(UNWILLING, number), &[]).unwrap();
    }
    wait::until("it is put off", || !cluster.seen().is_empty());
    client.log(Severity::Info, line("willing", 0)).unwrap();
    wait::until("the other topic is delivered", || client.stats().sender.delivered == 1);
    assert_eq!(client.stats().sender.stored, COUNT);
    cluster.put_off(None);
    client.flush(wait::PATIENCE).unwrap();
    client.close(wait::PATIENCE).unwrap();
    let all: Vec<_> = (0..COUNT).map(|number| line(UNWILLING, number)).collect();
    assert_eq!(stored(&cluster, UNWILLING), all);
}
