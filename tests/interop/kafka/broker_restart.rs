//! A restarted broker remembers only one batch per producer. A dead process's unanswered batches
//! must still be stored once.

use std::time::Duration;

use logdrive::Severity;

use crate::kafka::chaos::{DEADLINE, open, wait_until};
use crate::kafka::peers::{Peer, consume};
use crate::support::Client;
use crate::support::scripted::{Fault, REQUEST_TIMED_OUT, ScriptedReceiver};

const TOPIC: &str = "restarted";
const ACKS_ALL: i16 = -1;

#[test]
fn orphaned_batches_are_stored_once_after_a_broker_restart() {
    let mut kafka = Peer::kafka("kafka-4", 1, &[]);
    kafka.execute(&format!("create {TOPIC} 1 1"));
    let dir = tempfile::tempdir().unwrap();
    // This receiver responds late, so that several batches are in flight, and then leaves them in
    // doubt.
    let silent = ScriptedReceiver::start(&[0], REQUEST_TIMED_OUT);
    let dead = open(&silent.address.to_string(), TOPIC, dir.path());
    dead.log(Severity::Info, "0").unwrap();
    dead.flush(DEADLINE).unwrap();
    silent.inject_faults(&[Fault::Slow]);
    let mut lines = 1;
    while silent.seen().len() < 4 {
        dead.log(Severity::Info, lines.to_string()).unwrap();
        lines += 1;
        std::thread::sleep(Duration::from_millis(5));
    }
    assert!(dead.close(Duration::from_millis(50)).is_err(), "the close must time out");

    // Append the batches to the broker, as if only its responses had been lost.
    let mut producer = Client::connect(kafka.bootstrap.parse().unwrap());
    let mut next = 0;
    for seen in silent.seen() {
        if seen.header.base_sequence == next {
            next += seen.header.record_count;
            producer.send(TOPIC, &seen.bytes, ACKS_ALL).unwrap();
            assert_eq!(producer.receive().unwrap().1, 0, "appended");
        }
    }
    kafka.execute("end 1");
    kafka.execute("start 1");
    // The dead process used another address of the cluster, which no longer responds.
    let former = silent.address;
    drop(silent);
    let adopter = open(&format!("{},{former}", kafka.bootstrap), TOPIC, dir.path());
    wait_until(|| adopter.adoption_done() && adopter.stats().sender.adopted_stored == 0);
    adopter.close(DEADLINE).unwrap();
    let values = consume(&kafka.bootstrap, TOPIC).into_iter().map(|one| one.value);
    let expected = (0..lines).map(|number| number.to_string().into_bytes());
    assert!(values.eq(expected), "missing 0, duplicated 0, in order");
}
