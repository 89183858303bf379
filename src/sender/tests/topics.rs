//! What the sender says about a topic that it cannot deliver, and what that costs the others.

use super::*;

#[test]
fn a_leader_that_answers_late_is_called_slow() {
    let mut harness = Harness::healthy("kafka", 2, 1 << 30, "&codec=none");
    harness.commit(TOPIC, -1, ["first".to_owned()]);
    harness.drain();
    harness.network.lock().link = Some((Duration::from_millis(2), 10_000));
    harness.commit(TOPIC, -1, ["x".repeat(50_000)]);
    harness.advance(Duration::from_secs(3));
    let blocked = harness.sender.router.blocked(&harness.sender.cx);
    assert!(blocked[0].cause.starts_with("acknowledgements are late"), "{blocked:?}");
}
