//! Neither probes nor wide batches make a backlog late for a store with a time window.

use super::*;

const MINUTE_MS: i64 = 60_000;
/// Loki refuses a record that is more minutes behind the newest of its stream.
const WINDOW_MINUTES: i64 = 60;
/// The kind of a record that is in another stream.
const OTHER_STREAM: &str = "other";

impl Harness {
    /// Commits one batch with a record for each of the `minutes`.
    fn log_at(&mut self, minutes: impl IntoIterator<Item = i64>, kind: &str) {
        self.log_kinds_at(minutes.into_iter().map(|minute| (minute, kind)));
    }

    fn log_kinds_at<'a>(&mut self, records: impl IntoIterator<Item = (i64, &'a str)>) {
        let numbered = (self.next_record..).zip(records);
        let line = |(id, (minute, kind))| (minute * MINUTE_MS, format!("<~{minute} {id} {kind}~>"));
        self.commit_dated(TOPIC, -1, numbered.map(line));
    }

    /// Returns the number of stored records that were too far behind an earlier one.
    fn late(&self) -> usize {
        let (mut newest, mut late) = (0, 0);
        for line in self.appended().iter().filter(|it| !it.ends_with(OTHER_STREAM)) {
            let minute: i64 = line.split(' ').next().unwrap().parse().unwrap();
            newest = minute.max(newest);
            late += usize::from(newest - minute > WINDOW_MINUTES);
        }
        late
    }
}

#[test]
fn an_outage_may_end_after_any_request() {
    let cases = [("502 x", 10, 5, 40), ("502 x", 120, 50, 40), ("400 x", 5, 5, 15)];
    for (status, gap_minutes, records, requests_max) in cases {
        for requests in 1..requests_max {
            let mut harness = Harness::with_fast_link("otlp", "&lanes=1");
            harness.network.lock().script.status = Some(status);
            harness.network.lock().script.exempt_request = Some(requests);
            for minute in (0..360).step_by(gap_minutes) {
                harness.log_at(vec![minute; records], "good");
            }
            while harness.network.lock().script.requests < requests {
                harness.advance(Duration::from_secs(1) / 20);
            }
            harness.network.lock().script.status = None;
            harness.drain();
            assert_eq!(harness.late(), 0, "{status}, {gap_minutes} minutes, {requests} requests");
        }
    }
}

#[test]
fn valid_records_pass_a_streak_of_rejected_ones_and_otlp_makes_none_late() {
    for scheme in ["otlp", "http"] {
        for bad_minutes in [1, 30, 240] {
            let mut harness = Harness::with_fast_link(scheme, "");
            harness.network.lock().script.status = Some("502 x");
            for minute in (0..bad_minutes).step_by(10) {
                (0..2).for_each(|_| harness.log_at([minute], POISON));
            }
            for minute in (bad_minutes..bad_minutes + 360).step_by(5) {
                harness.log_at([minute; 5], "good");
            }
            harness.advance(Duration::from_secs(10));
            harness.network.lock().script.status = None;
            harness.advance(Duration::from_secs(1_800));
            assert_eq!(harness.appended().len(), 360, "{scheme}, {bad_minutes} minutes");
            assert!(scheme == "http" || harness.late() == 0, "{bad_minutes} minutes");
        }
    }
}

#[test]
fn a_batch_that_spans_hours_is_cut_by_time() {
    for scheme in ["otlp", "http"] {
        let mut harness = Harness::with_fast_link(scheme, "");
        harness.log_at(0..330, "good");
        harness.drain();
        assert_eq!((harness.appended().len(), harness.late()), (330, 0), "{scheme}");
        assert_eq!(harness.network.lock().script.requests, 30, "{scheme}");
    }
}

#[test]
fn old_lines_of_one_file_are_cut_by_time_behind_a_new_line_of_another() {
    let mut harness = Harness::with_fast_link("otlp", "");
    let old = (0..330).map(|minute| (minute, "good"));
    harness.log_kinds_at([(400, OTHER_STREAM)].into_iter().chain(old));
    harness.drain();
    assert_eq!((harness.appended().len(), harness.late()), (331, 0));
    assert_eq!(harness.network.lock().script.requests, 30);
}

#[test]
fn no_request_overtakes_old_lines_that_are_behind_a_new_line_of_another_file() {
    let mut harness = Harness::with_fast_link("otlp", "&lanes=4");
    harness.advance(Duration::from_secs(400 * 60));
    for _ in 0..10 {
        harness.log_at([0], "good");
        harness.drain();
    }

    // The first of the following requests fails, and only the second succeeds.
    harness.network.lock().script.status = Some("502 x");
    harness.network.lock().script.exempt_request = Some(12);
    harness.log_kinds_at([(400, OTHER_STREAM), (0, "good")]);
    harness.advance(Duration::from_micros(500));
    harness.log_at([300], "good");
    harness.advance(Duration::from_secs(1));

    harness.network.lock().script.status = None;
    harness.drain();
    assert_eq!((harness.appended().len(), harness.late()), (13, 0));
}
