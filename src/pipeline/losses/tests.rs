//! When reports are written, to which topics, and what follows from their outcomes.

use super::*;
use crate::record::RecordView;
use crate::ring::Refusal;

const OWN: InstanceId = InstanceId([1; 16]);
const DELIVERED: Option<Resolution> = Some(Resolution::Delivered);
const EVICTED: Option<Resolution> = Some(Resolution::Dropped(DropReason::Quota));
const REJECTED: Option<Resolution> = Some(Resolution::Dropped(DropReason::Rejected));

/// Plays the batcher and the sender of a client whose URL has the topic `app`.
struct Client {
    losses: LossTracker,
    next_record: u64,
}

impl Client {
    fn new() -> Self {
        let mut losses = LossTracker::new(OWN);
        losses.set_default_topic("app");
        Self { losses, next_record: 1_000 }
    }

    /// Returns a client that has lost 300 separate records and refused 5 calls.
    fn with_many_losses() -> Self {
        let mut client = Self::new();
        for number in 0..300 {
            let records = 2 * number..2 * number + 1;
            client.losses.add(&Loss { instance: OWN, records, cause: Cause::Damaged });
        }
        client.losses.journal.set_refused(OWN, Refusal::TooLarge, 5);
        client
    }

    fn drop_record(&mut self, number: u64, reason: DropReason, topic: &str) {
        let cause = Cause::Dropped(reason);
        self.losses.add(&Loss { instance: OWN, records: number..number + 1, cause });
        self.losses.add_affected(OWN, reason, topic.into());
    }

    fn deliver(&mut self, topic: &str) {
        self.losses.on_delivered(&topic.into());
    }

    /// Observes a reachable destination that has a backlog of the `blocked` topics.
    fn observe(&mut self, second: u64, blocked: &[&str]) {
        let names = Vec::from_iter(blocked.iter().map(|it| Arc::from(*it)));
        let (now, waiting) = (Moment(0).after(Duration::from_secs(second)), Vec::from_iter(&names));
        let waiting = &waiting[..];
        self.losses.observe(&Observation {
            now,
            is_reachable: true,
            may_test: true,
            waiting,
            blocked,
        });
    }

    /// Writes a round, and returns the topic and message of each report.
    fn write(&mut self) -> Vec<String> {
        assert!(self.losses.can_report());
        let mut slice = Slice::default();
        let written = self.losses.write_reports(&mut slice, self.next_record, 1, true);
        let records =
            Vec::from_iter(slice.encoded_records().map(|it| RecordView::parse(it).unwrap()));
        assert_eq!((written.losses + written.refusals) as usize, records.len());
        let keys = VecSet::from_iter(records.iter().map(|it| it.key.unwrap()));
        assert_eq!(keys.len(), records.len(), "a compacted topic keeps one record per key");
        let numbers =
            records.iter().zip(self.next_record..).map(|(it, at)| (it.stream, at..at + 1));
        self.losses.on_numbered(numbers);
        self.next_record += records.len() as u64;
        let topic = |stream: StreamId| &written.topics[usize::from(stream.0)];
        let text = |it: &RecordView<'_>| String::from_utf8_lossy(it.body).into_owned();
        let lines = records.iter().map(|it| format!("{} {}", topic(it.stream), text(it)));
        lines.map(|line| line.replace(&OWN.to_string(), "ID")).collect()
    }

    /// Writes a round, and returns the topics of its reports.
    fn write_to(&mut self) -> Vec<String> {
        self.write().iter().map(|it| it.split(' ').next().unwrap().to_owned()).collect()
    }

    /// Rejects the last report, and returns whether it will be repeated.
    fn reject(&mut self, topic: &str) -> bool {
        let number = self.next_record - 1;
        let is_repeated = self.losses.take_back(&topic.into(), Some(number), &[]);
        self.losses.resolve(number..number + 1, REJECTED);
        is_repeated
    }
}

#[test]
fn reports_wait_for_the_destination_and_for_the_previous_round() {
    let mut client = Client::with_many_losses();
    assert!(!client.losses.can_report());
    client.deliver("app");
    assert!(client.losses.can_report());
    let (now, waiting, blocked) = (Moment(0), &[][..], &[][..]);
    let outage = Observation { now, is_reachable: false, may_test: false, waiting, blocked };
    client.losses.observe(&outage);
    assert!(!client.losses.can_report() && !client.losses.has_no_taker());
    client.observe(0, &[]);
    let expected = [
        "app logdrive: 256 records from number 0 to 510 of ID were lost (damaged), 300 in total",
        "app logdrive: 44 records from number 512 to 598 of ID were lost (damaged), 300 in total",
        "app logdrive: ID has refused 5 records in total (record_too_large)",
    ];
    assert_eq!(client.write(), expected);
    assert!(!client.losses.can_report());
}

#[test]
fn a_round_is_repeated_if_a_report_is_lost_but_not_if_the_only_topic_rejects_it() {
    let mut client = Client::with_many_losses();
    client.observe(0, &[]);
    let first = client.write();
    client.losses.resolve(0..1_000, EVICTED);
    client.losses.resolve(1_000..1_002, DELIVERED);
    assert_eq!(client.losses.lost_refusal_reports(), 0);
    client.losses.resolve(1_002..1_003, EVICTED);
    assert_eq!(client.losses.lost_refusal_reports(), 1);
    assert_eq!(client.write(), first);
    client.losses.resolve(1_003..1_005, DELIVERED);
    assert!(!client.reject("app"));
    assert_eq!(client.losses.lost_refusal_reports(), 2);
    assert!(!client.losses.journal.has_unreported());
}

#[test]
fn each_affected_topic_gets_a_report_and_refusals_go_to_a_topic_that_works() {
    let mut client = Client::new();
    client.observe(0, &["orders", "payments"]);
    client.drop_record(1, DropReason::TooLarge, "orders");
    client.drop_record(2, DropReason::TooLarge, "payments");
    client.losses.journal.set_refused(OWN, Refusal::RingFull, 5);
    client.deliver("payments");
    client.observe(0, &[]);
    let expected = [
        "orders logdrive: 2 records from number 1 of ID were lost (too_large)",
        "payments logdrive: records of ID were lost (too_large), 2 in total",
        "payments logdrive: ID has refused 5 records in total (ring_full)",
    ];
    assert_eq!(client.write(), expected);
}

#[test]
fn the_report_of_a_stuck_topic_goes_to_another_one() {
    let mut client = Client::new();
    client.deliver("orders");
    client.drop_record(1, DropReason::Quota, "audit");
    client.observe(0, &["audit"]);
    assert!(!client.losses.can_report(), "its first answer may be on the way");
    client.observe(2, &["audit"]);
    assert_eq!(client.write_to(), ["orders"]);
    client.deliver("app");
    client.observe(3, &["audit", "orders"]);
    assert!(!client.losses.can_report());
    client.observe(5, &["audit", "orders"]);
    assert_eq!(client.write_to(), ["app"], "the first report is stuck too");
    client.losses.resolve(1_001..1_002, DELIVERED);
    assert!(!client.losses.journal.has_unreported());
}

#[test]
fn a_report_for_a_blocked_partition_is_repeated_while_its_topic_flows() {
    let mut client = Client::with_many_losses();
    client.observe(0, &[]);
    client.write();
    for second in 1..=10 {
        assert!(!client.losses.can_report());
        client.deliver("app");
        client.observe(second, &["app"]);
    }
    assert!(client.losses.can_report());
}

#[test]
fn a_rejected_report_goes_to_another_topic() {
    let mut client = Client::new();
    client.deliver("orders");
    client.observe(0, &[]);
    client.drop_record(1, DropReason::Rejected, "orders");
    assert_eq!(client.write_to(), ["orders"]);
    assert!(client.reject("orders"));
    assert_eq!(client.write_to(), ["app"]);
}

#[test]
fn a_withdrawn_report_stays_in_the_journal_until_a_topic_works() {
    let mut client = Client::new();
    client.observe(0, &[]);
    client.losses.journal.set_refused(OWN, Refusal::RingFull, 5);
    assert_eq!(client.write_to(), ["app"]);
    client.losses.on_withdrawal(&"app".into());
    assert!(client.reject("app"));
    assert!(client.losses.has_no_taker());
    client.deliver("orders");
    assert_eq!(client.write_to(), ["orders"]);
}

#[test]
fn a_topic_that_takes_everything_but_reports_gets_them_ever_more_rarely() {
    let mut client = Client::new();
    client.losses.journal.set_refused(OWN, Refusal::RingFull, 5);
    let mut attempts = Vec::new();
    for second in 0..1_000 {
        client.observe(second, &[]);
        client.deliver("app");
        if client.losses.can_report() {
            attempts.push(second);
            client.write();
            client.losses.on_withdrawal(&"app".into());
            client.reject("app");
        }
        assert!(client.losses.has_no_taker(), "no flush waits");
    }
    assert_eq!(attempts, [0, 1, 61, 181, 421, 901]);
    let mut stats = SenderStats { dropped: vec![("rejected", 7)], ..SenderStats::default() };
    client.losses.recount_withdrawn_reports(&mut stats);
    assert_eq!(client.losses.exclude_refusal_reports(&mut stats, 7), 1);
    assert_eq!((stats.dropped, stats.unconfirmed), (vec![("rejected", 1)], 0));
}
