//! `watermarks.topic`: what a Kafka client, a successor, `drain` and a relay write there, and what
//! an unusable topic costs.

use std::sync::mpsc;
use std::time::Duration;

use logdrive::internals::testing::clock::Clock;
use logdrive::{Client, Config};

use crate::support::scripted::{MISSING_TOPIC, ScriptedReceiver};
use crate::support::test_env::TestEnv;
use crate::support::{ReceiverProcess, logdrive, timing, wait};

const MARKS: &str = "marks";
const NOT_LEADER: i16 = 6;
const FORBIDDEN: i16 = 29;

struct Site {
    env: TestEnv,
    broker: ScriptedReceiver,
    url: String,
}

impl Site {
    fn new(topic: &str) -> Self {
        let env = TestEnv::new();
        let broker = ScriptedReceiver::start(&[], 0);
        let spool = env.spool_dir();
        let options = format!("name=shop&watermarks.topic={topic}&spool.dir={}", spool.display());
        let url = env.url_with_scheme("kafka", &[broker.address], &options);
        Self { env, broker, url }
    }

    fn config(&self) -> Config {
        Config::from_url(&self.url).unwrap()
    }

    fn stored(&self, topic: &str) -> Vec<String> {
        let batches = self.broker.seen().into_iter().filter(|it| it.topic == topic && it.code == 0);
        batches.flat_map(|it| it.values).map(|it| String::from_utf8(it).unwrap()).collect()
    }

    /// Returns whether the topic has a marker of this `kind` about two records.
    fn has(&self, kind: &str) -> bool {
        self.stored(MARKS).iter().any(|text| text.contains(&format!(" {kind} 2 - shop ")))
    }
}

fn log_two(config: &Config) -> Client {
    let client = Client::start(config).unwrap();
    client.info("one");
    client.info("two");
    client
}

#[test]
fn watermarks_and_the_end_go_to_their_own_topic_despite_a_new_leader() {
    let site = Site::new(MARKS);
    let client = log_two(&site.config());
    client.flush(wait::TIMEOUT).unwrap();
    wait::until("there is a watermark", || site.has("open"));

    site.broker.set_script(&[NOT_LEADER], 0);
    client.close(wait::TIMEOUT).unwrap();
    assert!(site.has("exact"));
    assert_eq!(site.stored("lines"), ["one", "two"]);
    site.env.assert_no_slots(&site.env.spool_dir());
}

#[test]
fn a_watermark_that_a_former_leader_refuses_is_sent_again() {
    let site = Site::new(MARKS);
    site.broker.answer_topic_with("lines", FORBIDDEN);
    site.broker.set_script(&[NOT_LEADER], 0);
    let client = log_two(&site.config());
    wait::until("there is a watermark", || site.has("open"));
    client.close(Duration::ZERO).unwrap_err();

    let refused = site.broker.seen().into_iter().find(|it| it.code == NOT_LEADER).unwrap();
    assert_eq!(site.stored(MARKS)[0].as_bytes(), refused.values[0]);
}

#[test]
fn whoever_delivers_a_backlog_tells_its_end() {
    for uses_drain in [false, true] {
        let site = Site::new(MARKS);
        site.broker.answer_topic_with("lines", FORBIDDEN);
        let client = log_two(&site.config());
        wait::until("there is a watermark", || site.has("open"));
        client.close(Duration::ZERO).unwrap_err();
        assert!(!site.has("exact"));

        site.broker.answer_topic_with("lines", 0);
        if uses_drain {
            let spool = site.env.spool_dir();
            let output = logdrive(&["drain", spool.to_str().unwrap(), "--name", "shop"]);
            assert!(output.status.success(), "{output:?}");
        } else {
            site.env.drain(&site.url);
        }
        assert!(site.has("exact"), "drain: {uses_drain}");
    }
}

#[test]
fn a_relay_passes_them_on_or_warns_once() {
    for topic in [MARKS, MISSING_TOPIC] {
        let site = Site::new(topic);
        let next_hop = format!("{}&name=relay", site.url.replace("name=shop&", ""));
        let relay = ReceiverProcess::start(&site.env.receiver_dir(0), &["--forward", &next_hop]);
        let url = site.env.url(&[relay.address], "name=shop");
        let client = log_two(&Config::from_url(&url).unwrap());
        wait::until("there is a watermark", || topic != MARKS || site.has("open"));
        client.close(wait::TIMEOUT).unwrap();

        let (_, log) = relay.terminate();
        assert_eq!(site.has("exact"), topic == MARKS);
        assert_eq!(log.matches("watermarks.topic").count(), usize::from(topic != MARKS), "{log}");
    }
}

#[test]
fn timed_an_unusable_topic_costs_one_warning() {
    for topic in [MARKS, MISSING_TOPIC] {
        let site = Site::new(topic);
        site.broker.answer_topic_with(MARKS, FORBIDDEN);
        let (sender, warnings) = mpsc::channel();
        let mut config = site.config();
        config.on_warning(move |warning| sender.send(warning.message.clone()).unwrap());
        let client = log_two(&config);
        client.flush(wait::TIMEOUT).unwrap();

        let clock = Clock::start();
        let start = clock.moment();
        client.close(wait::TIMEOUT).unwrap();
        let took = clock.moment().since(start);
        timing::assert_limit(took < Duration::from_millis(500), &format!("{took:?}"));

        let warnings = Vec::from_iter(warnings.try_iter());
        assert!(warnings.len() == 1 && warnings[0].contains("watermarks.topic"), "{warnings:?}");
        assert_eq!(site.stored("lines"), ["one", "two"]);
        site.env.assert_no_slots(&site.env.spool_dir());
    }
}

#[test]
fn doctor_finds_an_unusable_topic() {
    for (topic, flags, is_bad) in
        [(MISSING_TOPIC, &[][..], true), ("denied", &["--send"], true), (MARKS, &["--send"], false)]
    {
        let site = Site::new(topic);
        site.broker.answer_topic_with("denied", FORBIDDEN);
        let output = logdrive(&[&["doctor", &site.url], flags].concat());
        let text = String::from_utf8(output.stdout).unwrap();
        let is_finding = |line: &str| line.starts_with("BAD") && line.contains("watermarks.topic");
        assert_eq!(text.lines().any(is_finding), is_bad, "{text}");
    }
}

#[test]
fn the_log_topic_cannot_take_the_watermarks() {
    let error = Client::start(&Site::new("lines").config()).err().unwrap();
    assert!(error.to_string().contains("a topic of their own"), "{error}");
}
