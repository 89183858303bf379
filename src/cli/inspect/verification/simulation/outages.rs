//! Which times without watermarks are outages. Times are seconds.

use super::*;

const PERIOD: Period = Period { since_ms: START, until_ms: START + 200_000 };

/// What a run sends, and when that arrives.
#[derive(Clone, Copy)]
enum Event {
    Watermark(i64),
    Late { taken: i64, arrived: i64 },
    Closed(i64),
    Recovered(i64),
}
use Event::{Closed, Late, Recovered, Watermark};

/// Returns the start of each outage, and its end if it has one.
fn outages(runs: &[&[Event]], period: Period) -> Vec<(i64, Option<i64>)> {
    let root = tempfile::tempdir_in("/dev/shm").unwrap();
    let store = Store::new(root.path().to_owned(), HOUR);
    for (id, events) in runs.iter().enumerate() {
        let mut run = Run::new(id, USUAL, START);
        for event in *events {
            let (kind, taken, arrived) = match *event {
                Watermark(at) => (EndKind::Open, Some(at), at),
                Late { taken, arrived } => (EndKind::Open, Some(taken), arrived),
                Closed(at) => (EndKind::Exact, Some(at), at),
                Recovered(at) => (EndKind::Exact, None, at),
            };
            run.state(kind, taken.map(|second| START + 1_000 * second));
            store.tell(&run.untold.pop().unwrap(), START + 1_000 * arrived);
        }
    }

    let second = |time_ms| (time_ms - START) / 1_000;
    let all = verify(&[store], period).outages.into_iter();
    all.map(|it| (second(it.times.start), (!it.is_ongoing()).then(|| second(it.times.end))))
        .collect()
}

#[test]
fn a_time_is_an_outage_only_if_every_live_run_has_missed_its_watermarks() {
    let cut_off = [Watermark(0), Late { taken: 15, arrived: 45 }, Closed(50)];
    let also_cut_off = [Watermark(5), Watermark(47), Closed(50)];
    let heard = [Watermark(5), Watermark(20), Watermark(35), Closed(50)];
    for period in [PERIOD, Period::ALL_TIME] {
        assert_eq!(outages(&[&cut_off, &also_cut_off], period), [(5, Some(45))]);
        assert_eq!(outages(&[&cut_off, &heard], period), []);
    }
}

#[test]
fn an_outage_lasts_until_some_run_is_heard() {
    assert_eq!(outages(&[&[Watermark(0)], &[Watermark(7)]], PERIOD), [(7, None)]);
    assert_eq!(outages(&[&[Watermark(0)], &[Closed(60)]], PERIOD), [(0, Some(60))]);
}

#[test]
fn the_time_between_two_runs_is_no_outage() {
    let next = [Watermark(101), Closed(110)];
    for end in [Closed(10), Recovered(100)] {
        assert_eq!(outages(&[&[Watermark(1), end], &next], PERIOD), []);
    }
}

#[test]
fn a_late_first_watermark_shows_an_outage_unless_the_clock_may_be_behind() {
    let job = |taken| outages(&[&[Late { taken, arrived: 100 }, Closed(101)]], PERIOD);
    assert_eq!(job(70), []);
    assert_eq!(job(10), [(40, Some(100))]);
}

#[test]
fn a_whole_run_that_was_too_busy_for_watermarks_had_no_outage() {
    assert_eq!(outages(&[&[Watermark(1), Closed(100)]], Period::ALL_TIME), []);
}
