//! Verifies simulated exports, whose true losses are known.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use logdrive::InstanceId;
use logdrive::internals::cli::accounting::EndKind;
use logdrive::internals::cli::time::UtcMillis;
use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::{Value, json};

use super::*;
use crate::inspect::verification::findings::{Findings, Verdict};
use crate::inspect::verification::summary;
use crate::inspect::verification::verifier::{Request, Verifier};

const NOW_MS: i64 = 1_800_000_000_000;
const HOUR_MS: i64 = 3_600_000;
const STEP_MS: i64 = 1_000;
/// The ways in which stores print a document: see [`shaped`].
const SHAPES: u8 = 6;

/// A run that logs a record each second.
#[derive(Clone, Copy)]
struct Run {
    instance: InstanceId,
    name: &'static str,
    topics: &'static str,
    start_ms: i64,
    records: u64,
}

#[derive(Clone)]
struct Stored {
    id: Option<String>,
    time_ms: i64,
    service: &'static str,
    message: String,
}

const SHOP: Run = Run {
    instance: InstanceId([1; 16]),
    name: "shop",
    topics: "app",
    start_ms: NOW_MS - HOUR_MS,
    records: 300,
};
const CART: Run = Run { instance: InstanceId([2; 16]), name: "cart", ..SHOP };

/// Retention may have reached it.
const OLD: Run = Run { start_ms: NOW_MS - 200 * HOUR_MS, ..SHOP };

impl Run {
    fn time_of(self, number: u64) -> i64 {
        self.start_ms + number as i64 * STEP_MS
    }

    fn record(self, number: u64) -> Stored {
        let id = URL_SAFE_NO_PAD.encode([&self.instance.0[..], &number.to_be_bytes()].concat());
        let message = format!("order {number}");
        Stored { id: Some(id), time_ms: self.time_of(number), service: self.name, message }
    }

    fn records(self) -> Vec<Stored> {
        (0..self.records).map(|number| self.record(number)).collect()
    }

    fn markers(self) -> Vec<Stored> {
        let watermarks = (1..self.records).step_by(15).map(|count| (EndKind::Open, count));
        let marker = |(kind, records)| {
            let time_ms = self.time_of(records) - STEP_MS / 2;
            let end = End {
                records,
                first_ms: Some(self.start_ms),
                time_ms: Some(time_ms),
                ..End::new(self.instance, kind, &format!("{} web1", self.name))
            };
            let message = Marker { topics: Some(self.topics), end }.to_string();
            Stored { id: None, time_ms, service: "marks", message }
        };
        watermarks.chain([(EndKind::Exact, self.records)]).map(marker).collect()
    }

    fn all(self) -> Vec<Stored> {
        [self.records(), self.markers()].concat()
    }
}

fn shaped(stored: &Stored, shape: u8) -> Value {
    let Stored { id, service, message, .. } = stored;
    let time = UtcMillis(stored.time_ms).to_string();
    match shape {
        // VictoriaLogs, with a user's attribute `message`.
        0 => json!({"_time": time, "message": "x", "_msg": message, "service.name": service,
            "log.record.uid": id}),
        // Elasticsearch's hits.
        1 => json!({"_index": ".ds-app-2027.01.15-000001", "_id": id, "_source":
            {"@timestamp": time, "message": message, "service": {"name": service}}}),
        // Solr, with a user's attribute `id`.
        2 => json!({"_id": ["7"], "id": id, "@timestamp": time, "message": [message],
            "service.name": service}),
        // Loki.
        3 => json!({"timestamp": time, "line": message,
            "labels": {"service_name": service, "log_record_uid": id}}),
        // ClickHouse.
        4 => json!({"@timestamp": time.replace('T', " ").replace('Z', ""), "message": message,
            "service.name": service, "rest": {"log": {"record": {"uid": id}}}}),
        // `format=otel`.
        _ => json!({"timestamp": time, "body": message, "service.name": service,
            "log.record.uid": id}),
    }
}

fn lines(documents: &[Stored], shape: u8) -> String {
    documents.iter().map(|it| shaped(it, shape).to_string() + "\n").collect()
}

fn verify_text(text: &[u8], period: Period, name: Option<&str>) -> Result<Findings, SourceError> {
    let since_ms = (!period.is_all_time()).then_some(period.since_ms);
    let export = Export::new(Box::new(lines::Lines::new(text, since_ms)), period, name, NOW_MS);
    let request = Request { name, silence: Duration::from_secs(86_400), ..Request::default() };
    let mut verifier = Verifier::new(Box::new(export), request);
    verifier.read(period, NOW_MS, &mut |_, _| {})?;
    Ok(Findings::new(verifier.conclude()?, name))
}

fn verify(documents: &[Stored], period: Period, name: Option<&str>) -> Findings {
    verify_text(lines(documents, 1).as_bytes(), period, name).unwrap()
}

fn whole(documents: &[Stored]) -> Findings {
    verify(documents, Period::ALL_TIME, None)
}

fn without(documents: &[Stored], run: Run, numbers: std::ops::Range<u64>) -> Vec<Stored> {
    let ids = BTreeSet::from_iter(numbers.map(|number| run.record(number).id));
    documents.iter().filter(|it| !ids.contains(&it.id)).cloned().collect()
}

fn since(documents: &[Stored], time_ms: i64) -> Vec<Stored> {
    documents.iter().filter(|it| it.time_ms >= time_ms).cloned().collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_counts_are_the_true_ones_in_any_order_and_shape(
        losses in prop::collection::vec((1..300_u64, 1..80_u64), 0..4),
        repeats in prop::collection::vec(any::<Index>(), 0..5),
        order in Just(Vec::from_iter(0..1_000_u32)).prop_shuffle(),
        shape in 0..SHAPES,
        has_markers: bool,
        limits in prop::option::of((0..150_u64, 150..280_u64)),
    ) {
        let absent = losses.iter().flat_map(|(first, count)| *first..300.min(first + count));
        let absent = BTreeSet::from_iter(absent);
        let kept = Vec::from_iter((0..300).filter(|number| !absent.contains(number)));
        let repeated = Vec::from_iter(repeats.iter().map(|index| *index.get(&kept)));

        let mut documents = CART.all();
        documents.extend(kept.iter().chain(&repeated).map(|number| SHOP.record(*number)));
        if has_markers {
            documents.extend(SHOP.markers());
        }
        let mut shuffled = Vec::from_iter(order.iter().zip(documents));
        shuffled.sort_by_key(|(position, _)| **position);
        let documents = Vec::from_iter(shuffled.into_iter().map(|(_, document)| document));

        let period = limits.map_or(Period::ALL_TIME, |(first, last)| Period {
            since_ms: SHOP.time_of(first),
            until_ms: SHOP.time_of(last),
        });
        let findings = verify_text(lines(&documents, shape).as_bytes(), period, None).unwrap();

        // Without markers, nothing shows the records after the last one that is stored.
        let known_end = if has_markers { 300 } else { kept[kept.len() - 1] + 1 };
        let is_inside = |number: &&u64| period.contains(SHOP.time_of(**number));
        let known = Vec::from_iter(absent.range(..known_end));
        let inside = known.iter().copied().filter(is_inside).count() as u64;
        let missing = findings.account.missing();
        if period.is_all_time() {
            prop_assert_eq!(missing, inside);
        } else {
            // A gap at a limit of the period may count on both sides.
            prop_assert!((inside..=known.len() as u64).contains(&missing), "{missing} {inside}");
        }

        let duplicates = findings.instances().map(|(of, _)| of.duplicates).sum::<u64>();
        prop_assert_eq!(duplicates, repeated.iter().filter(is_inside).count() as u64);
        if absent.iter().any(|number| is_inside(&number)) {
            prop_assert_ne!(findings.verdict(), Verdict::Complete);
        } else if absent.is_empty() && has_markers {
            prop_assert_eq!(findings.verdict(), Verdict::Complete);
        }
    }
}

#[test]
fn without_markers_the_verdict_is_unknown_from_the_last_record_on() {
    let findings = whole(&SHOP.records());
    let line = summary::line(&findings).unwrap();
    assert_eq!(findings.verdict(), Verdict::Unknown);
    assert!(line.ends_with(&format!("no gap up to {}", UtcMillis(SHOP.time_of(299)))), "{line}");

    let period = Period { since_ms: SHOP.time_of(10), until_ms: SHOP.time_of(200) };
    assert_eq!(verify(&SHOP.records(), period, None).verdict(), Verdict::Complete);
}

#[test]
fn the_first_records_are_missing_from_a_whole_export_unless_they_are_old() {
    for (run, missing, unchecked) in [(SHOP, 100, 0), (OLD, 0, 100)] {
        for documents in [run.all(), run.records()] {
            let findings = whole(&since(&documents, run.time_of(100)));
            assert_eq!(
                (findings.account.missing(), findings.totals.unchecked),
                (missing, unchecked)
            );
        }
    }
}

#[test]
fn the_export_of_a_period_is_no_loss() {
    let period = Period { since_ms: SHOP.time_of(100), until_ms: SHOP.time_of(200) };
    for documents in [SHOP.all(), SHOP.records()] {
        let findings = verify(&since(&documents, period.since_ms), period, None);
        assert_eq!(findings.verdict(), Verdict::Unknown);
    }

    let period = Period { since_ms: SHOP.time_of(130), until_ms: NOW_MS };
    let findings = verify(&since(&SHOP.all(), SHOP.time_of(100)), period, None);
    assert_eq!(findings.verdict(), Verdict::Complete);
}

#[test]
fn the_first_records_are_missing_if_the_export_covers_their_time() {
    let documents = without(&SHOP.all(), SHOP, 0..10);
    let period = Period { since_ms: SHOP.start_ms - STEP_MS, until_ms: NOW_MS };
    assert_eq!(verify(&documents, period, None).account.missing(), 10);

    let earlier = Run { instance: CART.instance, start_ms: SHOP.start_ms - HOUR_MS, ..SHOP };
    assert_eq!(whole(&[documents, earlier.all()].concat()).account.missing(), 10);
}

#[test]
fn what_retention_may_have_removed_is_unchecked_even_if_the_markers_remain() {
    let older = Run { start_ms: NOW_MS - 300 * HOUR_MS, ..CART };
    let documents = [without(&OLD.all(), OLD, 0..100), older.all()].concat();
    let period = Period { since_ms: NOW_MS - 400 * HOUR_MS, until_ms: NOW_MS };

    let findings = verify(&documents, period, None);
    assert_eq!((findings.verdict(), findings.totals.unchecked), (Verdict::Unknown, 100));
}

#[test]
fn a_service_with_only_markers_is_missing_only_if_it_is_asked_for() {
    let documents = [SHOP.all(), CART.markers()].concat();
    assert_eq!(whole(&documents).verdict(), Verdict::Unknown);
    assert_eq!(verify(&documents, Period::ALL_TIME, Some("shop")).verdict(), Verdict::Complete);

    let period = Period { since_ms: CART.start_ms - STEP_MS, until_ms: NOW_MS };
    assert_eq!(verify(&documents, period, None).verdict(), Verdict::Unknown);
    assert_eq!(verify(&documents, period, Some("cart")).account.missing(), 300);
}

#[test]
fn a_gap_is_unchecked_if_its_run_also_logs_to_another_index() {
    let run = Run { topics: "app,app-audit", ..SHOP };
    let findings = whole(&without(&run.all(), run, 50..60));
    assert_eq!((findings.verdict(), findings.totals.unchecked), (Verdict::Unknown, 10));
}

#[test]
fn a_gap_well_after_the_start_of_the_export_is_missing() {
    let findings = whole(&without(&without(&OLD.all(), OLD, 0..20), OLD, 50..60));
    assert_eq!((findings.account.missing(), findings.totals.unchecked), (10, 20));
}

#[test]
fn one_service_of_a_sidecar_is_neither_a_loss_nor_complete() {
    let agent = Run { name: "agent", ..CART };
    let of_shop = Run { name: "shop", ..agent }.records();
    let documents = [SHOP.all(), agent.markers(), without(&of_shop, agent, 50..100)].concat();

    let findings = verify(&documents, Period::ALL_TIME, Some("shop"));
    assert_eq!((findings.verdict(), findings.totals.unchecked), (Verdict::Unknown, 50));
}

#[test]
fn reports_explain_their_own_records_and_no_others() {
    let id = SHOP.instance;
    for (report, lost, missing, refused) in [
        (format!("10 records from number 50 of {id} were lost (quota)"), 10, 5, 0),
        (format!("15 records from number 50 to 104 of {id} were lost (quota)"), 15, 0, 0),
        (format!("records up to number 59 of {id} were lost (quota), 12 in total"), 10, 5, 0),
        (format!("{id} has refused 7 records in total (ring_full)"), 0, 15, 7),
        ("the sidecar dropped 3 input records in total (too_large)".to_owned(), 3, 15, 0),
    ] {
        let mut documents = SHOP.all();
        documents[200].message = format!("logdrive: {report}");
        let findings = whole(&without(&without(&documents, SHOP, 50..60), SHOP, 100..105));

        let account = &findings.account;
        let found = (account.lost(), account.missing(), findings.totals.refused);
        assert_eq!(found, (lost, missing, refused), "{report}");
    }
}

#[test]
fn a_saved_file_reads_like_a_clean_one() {
    let text = lines(&SHOP.all(), 0).replace('\n', "\r\n\r\n");
    let text = format!("\u{feff}{}", text.trim_end());
    let findings = verify_text(text.as_bytes(), Period::ALL_TIME, None).unwrap();
    assert_eq!(findings.verdict(), Verdict::Complete);
}

#[test]
fn an_unusable_export_gets_an_error_with_the_cause() {
    let good = lines(&SHOP.records()[..3], 0);
    for (text, expected) in [
        (good.as_bytes()[..good.len() - 9].to_vec(), "line 3 is cut off"),
        (good.replace("log.record.uid", "uid").into(), "no document has the ID"),
        (format!("{good}Code: 241. DB::Exception\n").into(), "line 4 is not one whole JSON"),
        (format!("{good}{{\"error\":\"too slow\"}}\n").into(), "line 4 has no time"),
        (b"{\n  \"a\": 1\n}\n".to_vec(), "line 1 is not one whole JSON"),
        (b"\xff\xfe{\0".to_vec(), "UTF-16"),
        (b"\x1f\x8b\x08".to_vec(), "compressed"),
    ] {
        let error = verify_text(&text, Period::ALL_TIME, None).err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
