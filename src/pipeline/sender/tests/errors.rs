//! The error policy against every output: no record is dropped unless the server has rejected it,
//! and healthy topics make progress.

use std::collections::BTreeSet;

use super::servers::{BLOCKED, CRASH, RESET};
use super::*;
use crate::outputs::SCHEMES;

const SECOND: Duration = Duration::from_secs(1);

impl Harness {
    pub(super) fn with_fast_link(scheme: &'static str, options: &str) -> Self {
        Self::healthy(scheme, 2, 1 << 30, &format!("&codec=none{options}"))
    }

    /// Commits one batch with a record of each kind, and returns their texts.
    fn log<'a>(&mut self, topic: &str, kinds: impl IntoIterator<Item = &'a str>) -> Vec<String> {
        let numbered = (self.next_record..).zip(kinds);
        let texts: Vec<_> = numbered.map(|(at, kind)| format!("{topic} {at:06} {kind}")).collect();
        self.commit(topic, -1, texts.iter().map(|text| format!("<~{text}~>")));
        texts
    }

    pub(super) fn appended(&self) -> Vec<String> {
        let network = self.network.lock();
        let lines = network.receivers.iter().flat_map(|receiver| &receiver.lines);
        lines.map(|line| line.trim_matches(['<', '~', '>']).to_owned()).collect()
    }

    fn dropped(&self) -> usize {
        self.sender.counters.sender().dropped.iter().map(|(_, it)| *it as usize).sum()
    }

    /// The records that are neither appended nor rejected.
    fn missing<'a>(&self, records: &'a [String]) -> Vec<&'a String> {
        let mut ended = BTreeSet::from_iter(self.appended());
        ended.extend(self.network.lock().script.unretriable.clone());
        records.iter().filter(|it| it.ends_with("good") && !ended.contains(*it)).collect()
    }

    /// Logs a record every few seconds until `is_done`.
    fn log_until(&mut self, is_done: impl Fn(&Self) -> bool) -> bool {
        (0..300).any(|_| {
            self.log(TOPIC, ["good"]);
            self.advance(3 * SECOND);
            is_done(self)
        })
    }
}

fn run_random_scenario(scheme: &'static str, seed: u64) {
    let (mut rng, context) = (Rng(!seed), format!("{scheme}, seed {seed}"));
    let servers = if scheme == "kafka" { 1 } else { 1 + rng.below(3) as usize };
    let options = ["", "&spool.store=file", "&spool.order=fresh_first"][rng.below(3) as usize];
    let mut harness = Harness::new(seed, scheme, servers, &format!("&codec=none{options}"));
    let loses_responses = seed.is_multiple_of(2);
    if !loses_responses {
        harness.network.lock().next_fault_at = Moment(u64::MAX);
    }
    let bad: &[&str] = match scheme {
        "kafka" | "receivers" => &[POISON],
        "syslog" => &[RESET],
        _http => &[POISON, POISON, CRASH, RESET],
    };
    let (mut healthy, mut blocked) = (Vec::new(), Vec::new());
    harness.network.lock().script.is_blocked = true;
    harness.network.lock().script.records_max = (rng.below(4) == 0).then_some(5);
    for round in 0..60 {
        if round % 10 == 0 {
            let statuses = ["400 x", "401 x", "403 x", "500 x", "429 x\r\nRetry-After: 9", RESET];
            let script = &mut harness.network.lock().script;
            script.status = statuses.get(rng.below(15) as usize).copied();
            script.failing_percent = [0, 0, 10, 60][rng.below(4) as usize];
        }
        let count = 1 + rng.below(8);
        let kinds = (0..count).map(|_| *bad.get(rng.below(120) as usize).unwrap_or(&"good"));
        healthy.extend(harness.log(TOPIC, kinds));
        blocked.extend(harness.log(BLOCKED, ["good"; 2]));
        let longest = [SECOND / 100, 8 * SECOND][rng.below(2) as usize];
        harness.advance(rng.duration_up_to(longest));
    }
    {
        let mut network = harness.network.lock();
        (network.script.status, network.script.failing_percent) = (None, 0);
        network.next_fault_at = Moment(u64::MAX);
    }
    let flows = harness.log_until(|harness| harness.missing(&healthy).is_empty());
    assert!(flows, "{context}: {:?}, {} dropped", harness.missing(&healthy), harness.dropped());
    harness.network.lock().script.is_blocked = false;
    let drains = harness.log_until(|harness| harness.sender.counters.sender().stored == 0);
    assert!(drains, "{context}: {:?}", harness.sender.counters.sender());
    assert_eq!(harness.missing(&blocked), [""; 0], "{context}");

    let (appended, distinct) = (harness.appended(), BTreeSet::from_iter(harness.appended()));
    assert!(distinct.len() + harness.dropped() >= harness.next_record as usize, "{context}");
    if scheme == "kafka" || !loses_responses && scheme != "syslog" {
        assert_eq!(appended.len() + harness.dropped(), harness.next_record as usize, "{context}");
    }
}

#[test]
fn slow_random_server_behaviour_drops_only_rejected_records_and_blocks_no_healthy_topic() {
    for seed in 0..scaled(6, 600) {
        SCHEMES.iter().for_each(|scheme| run_random_scenario(scheme.name, seed));
    }
}

#[test]
fn a_backlog_of_many_batches_blocks_no_other_topic_and_arrives_in_order() {
    for (scheme, batches) in [("kafka", 13_000), ("receivers", 2_000)] {
        let mut harness = Harness::with_fast_link(scheme, "&spool.store=file&lanes=1");
        harness.network.lock().script.is_blocked = true;
        let mut expected =
            Vec::from_iter((0..batches).flat_map(|_| harness.log(BLOCKED, ["good"])));
        for restarts in [true, false] {
            let healthy = harness.log(TOPIC, ["good"]);
            expected.extend(harness.log(BLOCKED, ["good"]));
            harness.advance(2 * SECOND);
            assert_eq!(harness.missing(&healthy), [""; 0], "{scheme}");
            assert!(harness.resolved_through() < Some(1), "{scheme}");
            if restarts {
                harness = harness.restart();
                harness.adopt();
            }
        }
        harness.network.lock().script.is_blocked = false;
        harness.drain();
        let mut appended = harness.appended().split_off(2);
        if scheme != "kafka" {
            appended.sort();
            expected.sort();
        }
        assert!(appended == expected, "{scheme}");
    }
}

#[test]
fn a_full_spool_drops_the_oldest_deferred_records() {
    let mut harness = Harness::with_fast_link("receivers", "&spool.bytes_max=16MiB");
    harness.network.lock().script.is_blocked = true;
    let (long, mut newest) = (format!("{}good", " ".repeat(50_000)), Vec::new());
    for _ in 0..500 {
        newest = harness.log(BLOCKED, [long.as_str()]);
        harness.log(TOPIC, ["good"]);
        harness.advance(SECOND / 50);
    }
    assert_eq!(harness.appended().len(), 500);
    harness.network.lock().script.is_blocked = false;
    harness.drain();
    assert!(harness.dropped() > 100 && harness.missing(&newest).is_empty());
    assert_eq!(harness.appended().len() + harness.dropped(), 1_000);
}

#[test]
fn a_merged_batch_arrives_once_after_the_link_has_become_too_slow_for_its_deadline() {
    let mut harness = Harness::with_fast_link("kafka", "");
    for rate in [1 << 30, 5_000] {
        harness.network.lock().link = Some((SECOND / 500, rate));
        (0..50).for_each(|_| harness.commit(TOPIC, -1, ["x".repeat(5_000)]));
        harness.advance(600 * SECOND);
        assert_eq!(harness.sender.counters.sender().stored, 0);
    }
    assert!(harness.sender.cx.retries > 0);
    assert_eq!(harness.received().len(), 100);
}

#[test]
fn one_bad_record_is_isolated_without_other_traffic() {
    let cases = [
        ("syslog", RESET),
        ("http", POISON),
        ("http", CRASH),
        ("otlp", RESET),
        ("elasticsearch", "odd"),
    ];
    let built = cases.into_iter().filter(|(name, _)| SCHEMES.iter().any(|it| it.name == *name));
    for (scheme, bad) in built {
        for (count, position) in [(2, 0), (2, 1), (200, 0), (200, 77), (200, 199)] {
            let mut harness = Harness::with_fast_link(scheme, "");
            let all =
                harness.log(TOPIC, (0..count).map(|at| if at == position { bad } else { "good" }));
            harness.drain();
            assert_eq!(
                (harness.dropped(), harness.missing(&all).len()),
                (1, 0),
                "{scheme} {position}"
            );
        }
    }
}

#[cfg(feature = "http")]
#[test]
fn a_server_that_accepts_nothing_is_probed_and_the_backlog_is_kept() {
    for scheme in ["http", "elasticsearch", "otlp"] {
        for status in ["400 x", "404 x", "500 x", RESET] {
            let mut harness = Harness::with_fast_link(scheme, "");
            harness.network.lock().script.status = Some(status);
            (0..30).for_each(|_| drop(harness.log(TOPIC, ["good"; 50])));
            harness.advance(200 * SECOND);
            let requests = harness.network.lock().script.requests;
            assert!(requests < 70, "{scheme} {status}: {requests}");
            harness.network.lock().script.status = None;
            let took = harness.drain();
            assert!(took < 40 * SECOND, "{scheme} {status}: {took:?}");
            assert_eq!((harness.dropped(), harness.appended().len()), (0, 1_500), "{scheme}");
        }
    }
}

#[cfg(feature = "http")]
#[test]
fn requests_are_full_again_soon_after_an_outage_and_send_each_record_once() {
    for status in ["429 x", "502 x", "503 x", RESET] {
        let mut harness = Harness::with_fast_link("http", "&http.request_bytes_max=100000");
        harness.network.lock().script.status = Some(status);
        (0..20).for_each(|_| drop(harness.log(TOPIC, ["good"; 1_000])));
        harness.advance(100 * SECOND);
        let failed = harness.network.lock().script.requests;
        harness.network.lock().script.status = None;
        harness.drain();
        let requests = harness.network.lock().script.requests - failed;
        assert!((20..150).contains(&requests), "{status}: {requests}");
        assert_eq!(harness.appended().len(), 20_000, "{status}");
        let servers = harness.sender.counters.sender().receivers.clone();
        assert_eq!(servers[0].records, 20_000, "{status}");
    }
}

#[cfg(feature = "http")]
#[test]
fn an_invalid_record_costs_a_large_otlp_request_only_its_neighbours() {
    let mut harness = Harness::with_fast_link("otlp", "");
    harness.log(TOPIC, (0..5_000).map(|at| if at == 3_000 { POISON } else { "good" }));
    harness.drain();
    assert!((1..50).contains(&harness.dropped()), "{}", harness.dropped());
    assert_eq!(harness.appended().len() + harness.dropped(), 5_000);
}

#[cfg(feature = "http")]
#[test]
fn good_records_overtake_a_long_streak_of_bad_ones() {
    for batch_records in [1, 400] {
        let mut harness = Harness::with_fast_link("http", "");
        let kinds = [[POISON; 200], ["good"; 200]].concat();
        kinds.chunks(batch_records).for_each(|kinds| drop(harness.log(TOPIC, kinds.to_vec())));
        harness.advance(60 * SECOND);
        assert_eq!(harness.appended().len(), 200, "{batch_records}");
        assert!(harness.log_until(|harness| harness.dropped() == 200));
    }
}

#[cfg(feature = "http")]
#[test]
fn retry_after_is_honoured_up_to_five_minutes() {
    for (status, seconds) in [("429 x\r\nRetry-After: 30", 30), ("503 x\r\nRetry-After: 9999", 300)]
    {
        let mut harness = Harness::with_fast_link("otlp", "");
        harness.network.lock().script.status = Some(status);
        harness.log(TOPIC, ["good"]);
        harness.advance(SECOND);
        harness.network.lock().script.status = None;
        harness.log("other", ["good"]);
        harness.advance((seconds - 1) * SECOND);
        assert_eq!(harness.network.lock().script.requests, 1);
        assert!(harness.drain() < SECOND);
    }
}

#[cfg(feature = "http")]
#[test]
fn rejected_documents_cost_one_more_request_for_each_way_of_flattening() {
    let mut harness = Harness::with_fast_link("elasticsearch", "");
    harness.log(TOPIC, ["good", POISON].repeat(100));
    harness.drain();
    assert_eq!((harness.appended().len(), harness.dropped()), (100, 100));
    assert_eq!(harness.network.lock().script.requests, 3);
    let reason = &harness.sender.counters.sender().receivers[0].last_failure;
    assert_eq!(reason, "topic lines: 400 mapper_parsing_exception: bad lines 000001 poison!");
}

#[cfg(feature = "http")]
#[test]
fn a_restart_resends_only_pending_records() {
    let mut harness = Harness::with_fast_link("elasticsearch", "");
    harness.network.lock().script.is_blocked = true;
    let all = harness.log(TOPIC, ["good", POISON, "good", BLOCKED, "good", BLOCKED, "good"]);
    harness.advance(SECOND);
    let mut harness = harness.restart();
    harness.network.lock().script.is_blocked = false;
    harness.adopt();
    harness.drain();
    assert_eq!(harness.appended(), [0, 2, 4, 6, 3, 5].map(|index| all[index].clone()));
    let stats = harness.sender.counters.sender();
    assert_eq!((stats.adopted_delivered, stats.adopted_dropped), (2, 0));
}

#[cfg(feature = "http")]
#[test]
fn new_records_wait_for_the_spools_of_earlier_runs() {
    let mut harness = Harness::with_fast_link("http", "");
    let mut expected = harness.log("earlier", ["good"]);
    let mut harness = harness.restart();
    expected.extend(harness.log(TOPIC, ["good"]));
    harness.advance(SECOND);
    assert_eq!(harness.appended(), [""; 0]);
    harness.adopt();
    harness.drain();
    assert_eq!(harness.appended(), expected);
}

#[cfg(feature = "http")]
#[test]
fn a_repeated_429_delays_only_its_topic() {
    let mut harness = Harness::with_fast_link("http", "");
    harness.network.lock().script.status = Some("429 x\r\nRetry-After: 30");
    harness.log(TOPIC, ["good"]);
    harness.advance(31 * SECOND);
    harness.network.lock().script.status = None;
    let other = harness.log("other", ["good"]);
    harness.advance(28 * SECOND);
    assert_eq!(harness.appended(), other);
    assert!(harness.drain() < 2 * SECOND);
}

#[test]
fn deferred_records_that_were_overwritten_count_as_damaged() {
    use std::os::unix::fs::FileExt;

    let mut harness = Harness::with_fast_link("receivers", "&spool.store=file");
    harness.network.lock().script.is_blocked = true;
    (0..900).for_each(|_| drop(harness.log(BLOCKED, ["good"])));
    harness.advance(SECOND);
    let dir = harness.sender.cx.backlog.own().slot.spool_dir().to_owned();
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let bytes = std::fs::read(&path).unwrap_or_default();
        if let Some(at) = bytes.windows(11).position(|text| text == b"000400 good") {
            let file = std::fs::File::options().write(true).open(path).unwrap();
            file.write_all_at(&[0; 2_000], at as u64).unwrap();
        }
    }
    harness.network.lock().script.is_blocked = false;
    harness.drain();
    let damaged = harness.sender.counters.sender().damaged as usize;
    assert!((1..20).contains(&damaged), "{damaged}");
    assert_eq!(harness.appended().len() + harness.dropped() + damaged, 900);
    assert_eq!(harness.resolved_through(), Some(899));
}

#[cfg(feature = "http")]
#[test]
fn an_index_whose_mapping_fits_no_document_keeps_the_backlog() {
    let mut harness = Harness::with_fast_link("elasticsearch", "");
    (0..4).for_each(|_| drop(harness.log(TOPIC, [POISON; 600])));
    harness.advance(30 * SECOND);
    assert_eq!(harness.dropped(), 600);
    assert!(harness.network.lock().script.requests < 30);
}

#[cfg(feature = "http")]
#[test]
fn a_streak_of_rejected_otlp_records_needs_no_backoff_and_few_requests() {
    const BAD: usize = 50_000;
    let mut harness = Harness::with_fast_link("otlp", "");
    (0..BAD / 1_000).for_each(|_| drop(harness.log(TOPIC, [POISON; 1_000])));
    harness.log(TOPIC, ["good"; 1_000]);

    let took = harness.drain();
    assert_eq!((harness.dropped(), harness.appended().len()), (BAD, 1_000));
    assert!(took < 2 * SECOND, "{took:?}");

    // Requests of 4 KiB would number over 1,100.
    let script = &harness.network.lock().script;
    assert!(script.requests < 700, "{}", script.requests);
    assert!(script.synthetic_probes <= 10, "{}", script.synthetic_probes);
}

#[cfg(feature = "http")]
#[test]
fn an_otlp_server_that_breaks_after_a_rejection_costs_no_more_than_that_streak() {
    for bad in [1, 10, 100] {
        let mut harness = Harness::with_fast_link("otlp", "");
        (0..bad).for_each(|_| drop(harness.log(TOPIC, [POISON])));
        harness.drain();

        harness.network.lock().script.status = Some("400 x");
        (0..500).for_each(|_| drop(harness.log(TOPIC, ["good"])));
        harness.advance(100 * SECOND);
        assert!(harness.dropped() < 2 * bad, "{bad}: {}", harness.dropped());

        harness.network.lock().script.status = None;
        harness.drain();
        assert_eq!(harness.appended().len() + harness.dropped(), bad + 500);
    }
}

#[cfg(feature = "http")]
#[test]
fn another_record_makes_a_rejection_final_if_the_server_refuses_the_synthetic_probe() {
    for status in ["400 x", "429 x"] {
        let mut harness = Harness::with_fast_link("otlp", "");
        harness.network.lock().script.synthetic_status = Some(status);
        harness.log(TOPIC, [POISON]);
        harness.advance(60 * SECOND);
        assert_eq!(harness.dropped(), 0, "{status}");

        let good = harness.log(TOPIC, ["good"]);
        harness.drain();
        assert_eq!((harness.dropped(), harness.appended()), (1, good), "{status}");
    }
}

#[cfg(feature = "http")]
#[test]
fn slow_valid_otlp_batches_behind_rejected_ones_are_delivered() {
    for (bad, good, good_records) in [(200, 400, 1), (30, 100, 5), (200, 5, 80), (1_000, 20, 1)] {
        for gap in [Duration::ZERO, SECOND / 25] {
            let mut harness = Harness::with_fast_link("otlp", "");
            for batch in 0..bad + good {
                harness.log(
                    TOPIC,
                    if batch < bad { vec![POISON] } else { vec!["good"; good_records] },
                );
                harness.advance(gap);
            }
            harness.advance(25 * SECOND);
            assert_eq!(harness.appended().len(), good * good_records, "{bad} {good} {gap:?}");
            assert_eq!(harness.dropped(), bad, "{bad} {good} {gap:?}");
        }
    }
}

#[cfg(feature = "http")]
#[test]
fn otlp_requests_grow_again_after_a_rejection() {
    let mut harness = Harness::with_fast_link("otlp", "");
    harness.log(TOPIC, [POISON]);
    harness.drain();
    (0..3_000).for_each(|_| drop(harness.log(TOPIC, ["good"])));
    harness.drain();
    let requests = harness.network.lock().script.requests;
    assert!((50..200).contains(&requests), "{requests}");
    assert_eq!(harness.appended().len(), 3_000);
}

#[cfg(feature = "http")]
#[test]
fn a_bad_otlp_server_drops_nothing_while_another_works() {
    let mut harness = Harness::new(0, "otlp", 2, "&codec=none&lanes=2");
    harness.network.lock().next_fault_at = Moment(u64::MAX);
    harness.network.lock().script.status = Some("400 x");
    assert!(harness.log_until(|harness| harness.network.lock().script.unretriable.len() > 10));
    harness.drain();
    assert_eq!((harness.dropped(), harness.appended().len()), (0, harness.next_record as usize));
}

#[cfg(feature = "http")]
#[test]
fn one_success_during_an_outage_does_not_cause_a_drop() {
    for status in ["400 x", "502 x"] {
        // By then both records have failed alone.
        for stray in 5..12 {
            let mut harness = Harness::with_fast_link("http", "");
            harness.network.lock().script.status = Some(status);
            harness.network.lock().script.exempt_request = Some(stray);
            harness.log(TOPIC, ["good"; 2]);
            harness.advance(300 * SECOND);
            assert_eq!((harness.appended().len(), harness.dropped()), (1, 0), "{status} {stray}");
            harness.network.lock().script.status = None;
            harness.drain();
            assert_eq!(harness.appended().len(), 2, "{status} {stray}");
        }
    }
}

#[cfg(feature = "http")]
#[test]
fn requests_are_not_split_while_errors_go_away_on_retry() {
    let mut harness = Harness::with_fast_link("otlp", "");
    harness.network.lock().script.status = Some("502 x");
    harness.network.lock().script.exempt_period = Some(3);
    for _ in 0..20 {
        harness.log(TOPIC, ["good"; 30]);
        // Two backoffs, of 100 and 200 ms, unless the breaker's pause replaces one.
        assert!(harness.drain() >= SECOND / 10);
    }
    assert_eq!(harness.appended().len(), 600);
    let requests = harness.network.lock().script.requests;
    assert!((60..100).contains(&requests), "{requests}");
}

#[test]
fn one_stale_timestamp_does_not_change_those_of_later_batches() {
    let mut harness = Harness::with_fast_link("kafka", "");
    harness.network.lock().script.age_ms_max = Some(20_000);
    harness.advance(100 * SECOND);
    let dated = |time_ms| (time_ms, "good".to_owned());
    harness.commit_dated(TOPIC, -1, [95_000, 40_000, 95_000].map(dated));
    harness.drain();
    harness.commit_dated(TOPIC, -1, [dated(90_000)]);
    harness.drain();
    assert_eq!(harness.network.lock().script.timestamps[3..], [90_000]);
}

#[cfg(feature = "http")]
#[test]
fn slow_the_batches_that_wait_for_a_retry_can_be_evicted() {
    let options = "&spool.bytes_max=16MiB&backoff.min=10s";
    let mut harness = Harness::with_fast_link("elasticsearch", options);
    harness.network.lock().script.is_blocked = true;
    let long = format!("{}{BLOCKED}", " ".repeat(100_000));
    for _ in 0..200 {
        harness.log(TOPIC, ["good", long.as_str()]);
        harness.advance(SECOND / 100);
    }
    let dropped = harness.sender.counters.sender().dropped.clone();
    assert!(matches!(dropped[..], [("quota", _)]), "{dropped:?}");
    assert_eq!(harness.appended().len(), 200);
}
