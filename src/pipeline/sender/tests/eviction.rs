//! Tests of eviction in a process that has not adopted its predecessor's spool yet.

use super::*;

/// Returns such a process. Both have filled several segments.
fn restarted() -> Harness {
    let fill = |harness: &mut Harness| {
        (0..50).for_each(|_| harness.commit(TOPIC, -1, ["x".repeat(100_000)]));
    };
    let mut harness = Harness::healthy("receivers", 1, 1, "&codec=none&spool.bytes_max=16MiB");
    fill(&mut harness);

    let mut harness = harness.restart();
    fill(&mut harness);
    harness
}

/// Reports a full spool at `seconds`. Returns whether the process then drops records of its own.
fn evicts_own(harness: &mut Harness, seconds: u64) -> bool {
    let Sender { cx, mailbox, maintenance, router, .. } = &mut harness.sender;
    cx.now = Moment(1).after(Duration::from_secs(seconds));
    while cx.backlog.refresh(cx.now) {}

    let own_bytes = |cx: &SenderContext| {
        cx.backlog.loads(|_| false).values().map(|it| it.bytes - it.adopted_bytes).sum::<u64>()
    };
    let before = own_bytes(cx);
    mailbox.request_eviction();
    maintenance.evict(cx, router);
    own_bytes(cx) < before
}

#[test]
fn eviction_waits_for_the_older_records_of_an_orphan() {
    let mut harness = restarted();
    assert!(!evicts_own(&mut harness, 0));

    harness.adopt();
    assert!(!evicts_own(&mut harness, 0));
    assert_ne!(harness.sender.cx.backlog.earlier_losses, Default::default());
}

#[test]
fn eviction_does_not_wait_for_ever() {
    let mut harness = restarted();
    assert!(!evicts_own(&mut harness, 0));
    assert!(evicts_own(&mut harness, 1));
    assert!(evicts_own(&mut harness, 1));
}
