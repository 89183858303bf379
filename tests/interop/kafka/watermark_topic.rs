//! `watermarks.topic` on Apache Kafka, which would create any topic that a client asks for.

use std::sync::mpsc;

use logdrive::{Client, Config};

use crate::kafka::chaos::DEADLINE;
use crate::kafka::peers::{LONG_SESSION, Peer, consume};
use crate::support::test_env::TestEnv;
use crate::support::wait;

#[test]
fn only_an_existing_and_permitted_topic_gets_the_end() {
    let settings = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
        "auto.create.topics.enable=true",
        LONG_SESSION,
    ];
    let mut kafka = Peer::kafka("kafka-4", 1, &settings);
    for command in ["deny denied", "create lines 1 1", "create marks 1 1"] {
        kafka.execute(command);
    }

    let env = TestEnv::new();
    for (topic, cause) in [
        ("absent", Some("does not exist")),
        ("denied", Some("AUTHORIZATION")),
        ("marks", None),
        ("absent", Some("does not exist")),
    ] {
        let options = format!("name=shop&watermarks.topic={topic}");
        let url = env.url_with_scheme("kafka", &[&kafka.bootstrap], &options);
        let mut config = Config::from_url(&url).unwrap();
        let (sender, warnings) = mpsc::channel();
        config.on_warning(move |warning| sender.send(warning.message.clone()).unwrap());
        let client = Client::start(&config).unwrap();
        client.info("line");
        client.close(DEADLINE).unwrap();
        if cause.is_none() {
            // A broker that has just started may take longer than a close waits for an end.
            env.drain(&url);
        }

        let warnings = Vec::from_iter(warnings.try_iter().filter(|it| it.contains("watermarks")));
        assert_eq!(warnings.len(), usize::from(cause.is_some()), "{warnings:?}");
        assert!(cause.is_none_or(|cause| warnings[0].contains(cause)), "{warnings:?}");
        env.assert_no_slots(&env.ring_dir());
    }

    assert_eq!(consume(&kafka.bootstrap, "lines").len(), 4);
    let end = consume(&kafka.bootstrap, "marks").pop().unwrap();
    let instance = String::from_utf8(end.key.unwrap()).unwrap();
    let text = String::from_utf8(end.value).unwrap();
    assert!(text.contains(&format!(" {instance} exact 1 - shop ")), "{text}");
}

#[test]
fn watermarks_follow_their_partition_to_another_broker() {
    let mut kafka = Peer::kafka("kafka-4", 2, &[LONG_SESSION]);
    for command in ["create lines 1 1", "create marks 1 1", "move lines 1"] {
        kafka.execute(command);
    }
    let env = TestEnv::new();
    let url = env.url_with_scheme("kafka", &[&kafka.bootstrap], "name=shop&watermarks.topic=marks");
    let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();

    for step in 1..=2 {
        kafka.execute(&format!("move marks {step}"));
        client.info("line");

        let watermark = format!(" open {step} - shop ");
        wait::until("the watermark is stored", || {
            let stored = consume(&kafka.bootstrap, "marks");
            stored.iter().any(|it| String::from_utf8_lossy(&it.value).contains(&watermark))
        });
    }
    client.close(DEADLINE).unwrap();
}
