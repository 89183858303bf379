//! `logdrive verify kafka://`.

use std::process::{Command, Stdio};

use logdrive::internals::testing::clock::Clock;
use serde_json::{Value, json};

use crate::kafka::cat::sixty_records;
use crate::kafka::cluster::Cluster;
use crate::kafka::log::{Batch, CONTROL, TRANSACTIONAL, time, time_ms};
use crate::support::process::{Running, logdrive_on_terminal};
use crate::support::test_env::verify_status;
use crate::support::{BatchSpec, http_get, reserved_address, wait};

/// Checks the verdict, and the `counts` of the first run.
#[track_caller]
fn check(cluster: &Cluster, arguments: &[&str], verdict: &str, counts: &Value) {
    let output = cluster.run("verify", "logs", &[arguments, &["--json"]].concat());
    assert_eq!(output.code, verify_status(verdict), "{output:?}");
    let found: Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(found["verdict"], verdict, "{found}");
    for (name, count) in counts.as_object().unwrap() {
        assert_eq!(found["instances"][0][name], *count, "{name}: {found}");
    }
}

#[track_caller]
fn check_period(cluster: &Cluster, [since, until]: [u64; 2], verdict: &str, counts: &Value) {
    check(cluster, &["--since", &time(since), "--until", &time(until)], verdict, counts);
}

#[test]
fn a_period_can_be_complete_but_a_tail_cannot_be_known() {
    let cluster = sixty_records();
    check_period(&cluster, [54, 57], "complete", &json!({"records": 4, "unknown_tail": false}));
    assert!(cluster.state().fetches < 10, "older batches are not fetched");
    cluster.state().log(1).append(Batch::of(0..3).appended_at(70));
    cluster.state().log(1).append(Batch::foreign(70, TRANSACTIONAL));
    cluster.state().log(1).append(Batch::foreign(70, TRANSACTIONAL | CONTROL));
    check(&cluster, &[], "unknown", &json!({"records": 60, "duplicates": 3}));
    check(&cluster, &["--expect", &format!("{}:60", "01".repeat(16))], "complete", &json!({}));
    let output = cluster.run("verify", "logs", &["--since", &time(50)]);
    let last = output.stdout.lines().last().unwrap();
    assert!(output.code == 3 && last.starts_with("UNKNOWN: "), "{output:?}");
    assert!(last.contains("of 1 run cannot be known in Kafka: set watermarks.topic"), "{last}");
    let output = cluster.run("verify", "logs", &["--name", "shop"]);
    assert!(output.code == 3 && output.stderr.contains("omit --name"), "{output:?}");
}

#[test]
fn a_gap_is_missing_until_a_report_or_another_topic_explains_it() {
    let cluster = Cluster::start(vec![vec![Batch::of(0..2)], vec![Batch::of(5..9)]]);
    check(&cluster, &[], "incomplete", &json!({"missing": 3}));
    check_period(&cluster, [6, 7], "complete", &json!({"records": 2}));
    cluster.add_partition("audit", vec![Batch::of(2..5)]);
    check(&cluster, &[&cluster.url("audit")], "unknown", &json!({"records": 9}));
    cluster.state().log(0).append(Batch::decode(&BatchSpec::of(9, 1).loss_report(2, 3)));
    check(&cluster, &[], "lost", &json!({"lost": 3, "missing": 0}));
}

#[test]
fn calls_that_were_refused_in_an_outage_count_before_their_report() {
    let cluster = Cluster::start(vec![vec![
        Batch::of(0..2),
        Batch::refusal_report(2, 30, 7),
        Batch::refusal_report(3, 40, 9),
        Batch::new(BatchSpec::of(4, 2), None, [50, 60]),
    ]]);
    for period in [[0, 10], [10, 20]] {
        check_period(&cluster, period, "lost", &json!({"refused": {"spool_full": 7}}));
    }
    check_period(&cluster, [32, 38], "lost", &json!({"refused": {"spool_full": 2}}));
    check_period(&cluster, [45, 55], "complete", &json!({"refused": {}}));
}

#[test]
fn compaction_hides_no_reported_loss() {
    let loss = Batch::decode(&BatchSpec::of(2, 1).loss_report(0, 2));
    for report in [loss, Batch::refusal_report(2, 2, 7)] {
        let batches =
            vec![report, Batch::compacted(3..8, &[3, 7]), Batch::of(8..10), Batch::of(10..20)];
        check_period(&Cluster::start(vec![batches]), [0, 15], "lost", &json!({"missing": 0}));
    }
}

#[test]
fn the_search_widens_to_tell_a_quiet_run_from_a_lost_beginning() {
    let start = |first| {
        let others = (1..9).map(|minute| Batch::foreign(10 * minute, 0));
        let last = Batch::new(BatchSpec::of(2, 2), None, [100, 110]);
        Cluster::start(vec![[first].into_iter().chain(others).chain([last]).collect()])
    };
    check_period(&start(Batch::of(0..2)), [95, 105], "complete", &json!({"records": 1}));
    check_period(&start(Batch::foreign(0, 0)), [95, 105], "incomplete", &json!({"missing": 2}));
}

#[test]
fn retention_explains_only_the_gaps_of_its_time() {
    let cluster = sixty_records();
    cluster.state().log(0).start = 2;
    cluster.state().log(1).start = 8;
    check(&cluster, &[], "unknown", &json!({"deleted": 10, "missing": 0}));
    check_period(&cluster, [10, 50], "unknown", &json!({"deleted": 6, "complete_until": null}));
    check_period(&cluster, [30, 50], "complete", &json!({"records": 21}));
    check(&cluster, &["--until", &time(50)], "complete", &json!({"records": 23}));
    cluster.state().log(2).append(Batch::of(63..64));
    check(&cluster, &[], "incomplete", &json!({"deleted": 10, "missing": 3}));
    // Nothing tells how recent the records of an empty partition were.
    cluster.state().log(1).start = 20;
    check_period(&cluster, [30, 50], "unknown", &json!({"missing": 0}));
}

#[test]
fn a_removal_in_the_period_is_named_even_without_a_gap() {
    let run = Batch::new(BatchSpec::of(0, 2), None, [10, 11]);
    let cluster = Cluster::start(vec![vec![Batch::foreign(5, 0), run]]);
    cluster.state().log(0).start = 1;
    cluster.state().log(0).batches.remove(0);
    let expect = format!("--expect={}:2", "01".repeat(16));
    let output = cluster.run("verify", "logs", &["--since", &time(0), &expect]);
    assert!(output.stdout.contains("\ncomplete from 2023-"), "{output:?}");
}

#[test]
fn a_compacted_topic_is_checked_from_where_compaction_ends() {
    let cluster = Cluster::start(vec![vec![
        Batch::compacted(0..6, &[0, 3, 5]),
        Batch::of(6..8),
        Batch::compacted(8..10, &[9]),
        Batch::of(10..12),
        Batch::of(12..20),
    ]]);
    cluster.state().log(0).batches.remove(1);
    check(&cluster, &[], "unknown", &json!({"records": 13, "missing": 0}));
    let output = cluster.run("verify", "logs", &["--since", &time(0), "--until", &time(15)]);
    assert!(output.stdout.contains("\ncomplete from 2023-11-14T22:24:25.000Z up to"), "{output:?}");
    cluster.state().log(0).append(Batch::of(22..24));
    check_period(&cluster, [0, 22], "incomplete", &json!({"missing": 2}));
}

#[test]
fn records_in_flight_fill_gaps_and_make_no_new_ones() {
    let cluster = Cluster::start(vec![vec![Batch::of(0..2), Batch::of(4..6)], Vec::new()]);
    cluster.state().on_fetch = Some(|state| {
        state.on_fetch = None;
        state.log(1).append(Batch::of(2..4));
        state.log(1).append(Batch::of(8..9));
    });
    let (status, screen) = logdrive_on_terminal(&["verify", &cluster.url("logs")], "");
    assert_eq!(status.code(), Some(3), "only the tail is unknown: {screen}");
    assert!(screen.contains("\rwaiting for records"), "{screen}");
}

#[test]
fn damage_and_an_unavailable_partition_fail() {
    let cluster = sixty_records();
    cluster.state().log(2).batches[9].header.crc = 0;
    check(&cluster, &[], "incomplete", &json!({"missing": 0}));
    cluster.state().on_fetch = Some(|state| state.log(1).leader = -1);
    let output = cluster.run("verify", "logs?request.timeout=1s", &[]);
    assert!(output.code == 2 && output.stdout.is_empty(), "{output:?}");
}

#[test]
fn watch_counts_missing_records_but_no_silent_runs() {
    let cluster = Cluster::start(vec![vec![Batch::of(0..2), Batch::of(5..9)]]);
    let metrics = reserved_address();
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["verify", "--watch", "--since", &time(0), "--metrics", &metrics.to_string()]);
    let _watch = Running::start(command.arg(cluster.url("logs")).stdout(Stdio::null()));
    let page = || http_get(metrics, "/metrics", "*/*").unwrap_or_default();
    wait::until("it has a result", || page().contains("reason=\"missing\"} 3\n"));
    assert!(page().contains("logdrive_verify_silent_runs{name=\"\"} 0\n"), "{}", page());
}

#[test]
fn without_watermarks_a_run_is_complete_only_up_to_its_last_record() {
    let counts = json!({"unknown_tail": true, "complete_until": time(59)});
    check_period(&sixty_records(), [50, 70], "unknown", &counts);
}

/// Returns the result for a period, given the `markers` in the topic of watermarks.
fn with_watermarks(cluster: &Cluster, markers: Vec<Batch>, [since, until]: [u64; 2]) -> Value {
    cluster.add_partition("marks", markers);
    let arguments = ["--json", "--name", "shop", "--since", &time(since), "--until", &time(until)];
    let output = cluster.run("verify", "logs?watermarks.topic=marks", &arguments);
    serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

#[test]
fn watermarks_tell_a_silent_run_from_an_idle_one_and_from_a_lost_tail() {
    let cluster = Cluster::start(vec![vec![Batch::of(0..5)]]);
    let verify = |records, minute, period| {
        with_watermarks(&cluster, vec![Batch::watermark(records, minute, "logs")], period)
    };
    assert_eq!(verify(5, 5, [100, 110])["verdict"], "unknown");
    assert_eq!(verify(5, 111, [100, 110])["verdict"], "complete");
    assert_eq!(verify(9, 121, [115, 120])["missing"], 4);
}

/// Returns the exit code and the last line, with the topic of watermarks.
fn code_and_line(cluster: &Cluster, [since, until]: [u64; 2]) -> (i32, String) {
    let arguments = ["--since", &time(since), "--until", &time(until)];
    let output = cluster.run("verify", "logs?watermarks.topic=marks", &arguments);
    (output.code, output.stdout.lines().last().unwrap().to_owned())
}

#[test]
fn expired_watermarks_neither_clear_a_run_nor_make_it_silent() {
    let cluster = Cluster::start(vec![vec![Batch::of(0..5)]]);
    let of_live_run = Batch::watermark_of(2, 0, 30, "logs");
    cluster.add_partition("marks", vec![Batch::watermark(5, 5, "logs"), of_live_run]);
    assert!(code_and_line(&cluster, [20, 25]).1.contains("1 of 2 runs fell silent"));

    cluster.state().log_of("marks", 0).start = 1;
    let unknown = "UNKNOWN: records may be missing; the end of 1 run cannot be checked, because \
        watermarks have expired";
    assert_eq!(code_and_line(&cluster, [0, 25]), (3, unknown.to_owned()));
    let (_, line) = code_and_line(&cluster, [20, 25]);
    assert!(line.ends_with("have expired, which may hide a hung run"), "{line}");

    // A watermark in another partition has outlasted what may have been the end.
    cluster.add_partition("marks", vec![Batch::watermark(4, 4, "logs")]);
    assert_eq!(code_and_line(&cluster, [20, 25]), (3, unknown.to_owned()));
}

#[test]
fn an_unused_partition_of_a_long_topic_of_watermarks_excuses_no_silence() {
    let now = ((Clock::start().wall_nanos() / 1_000_000) - time_ms(0).cast_unsigned()) / 60_000;
    let cluster = Cluster::start(vec![Vec::new()]);
    let marks = [1, 2, 3, now - 10].map(|minute| Batch::watermark(0, minute, "logs"));
    cluster.add_partition("marks", marks.into());
    cluster.add_partition("marks", vec![Batch::watermark(0, 0, "logs")]);
    cluster.state().log_of("marks", 1).start = 1;

    let (_, line) = code_and_line(&cluster, [now - 20, now - 1]);
    assert!(line.ends_with(&format!("fell silent at {}", time(now - 10))), "{line}");
}

#[test]
fn a_job_without_watermarks_has_an_unknown_tail_and_is_not_silent() {
    let cluster = Cluster::start(vec![vec![Batch::of(0..5)]]);
    let found = with_watermarks(&cluster, vec![Batch::watermark_of(2, 0, 11, "logs")], [0, 10]);
    assert_eq!(found["verdict"], "unknown", "{found}");
    assert_eq!([&found["silent"], &found["unknown_tails"]], [0, 1]);
}

#[test]
fn an_outage_of_kafka_is_named() {
    let cluster = Cluster::start(vec![vec![Batch::of(0..5)]]);
    let marks = [5, 9].map(|minute| Batch::watermark(5, minute, "logs"));
    let found = with_watermarks(&cluster, marks.into(), [0, 8]);
    let outage = json!({"since": time(5), "until": time(9), "kind": "watermarks_missed"});
    assert_eq!(found["downtimes"], json!([outage]));

    let (code, line) = code_and_line(&cluster, [0, 8]);
    let text = format!("in an outage from {} to {}", time(5), time(9));
    assert!(code == 0 && line.ends_with(&text), "{line}");
}

#[test]
fn the_advised_flag_dismisses_a_silent_run() {
    let cluster = Cluster::start(vec![vec![Batch::of(0..5)]]);
    cluster.add_partition("marks", vec![Batch::watermark(5, 5, "logs")]);
    let topic = "logs?watermarks.topic=marks";
    let arguments = ["--since", &time(20), "--until", &time(25)];
    let output = cluster.run("verify", topic, &arguments);
    assert_eq!(output.code, 3);

    let run = output.stdout.split_once("--expect ").unwrap().1.lines().next().unwrap();
    let output = cluster.run("verify", topic, &[&arguments[..], &["--expect", run]].concat());
    assert!(output.code == 0 && !output.stdout.contains("outage"), "{output:?}");
}

#[test]
fn a_run_that_logs_to_other_topics_is_left_out() {
    let cluster = Cluster::start(vec![Vec::new()]);
    for (topics, verdict) in [("audit", "empty"), ("audit,logs", "incomplete")] {
        let found = with_watermarks(&cluster, vec![Batch::watermark(5, 9, topics)], [0, 8]);
        assert_eq!(found["verdict"], verdict);
    }
}

#[test]
fn records_with_old_timestamps_are_found_and_counted_once() {
    let marks = vec![Batch::watermark(0, 999, "logs"), Batch::watermark(60, 1_002, "logs")];
    let found = with_watermarks(&sixty_records(), marks, [1_000, 1_001]);
    assert!(found["verdict"] == "complete" && found["records"] == 60, "{found}");
}

#[test]
fn a_mirrored_topic_is_complete_unless_the_mirror_has_lost_a_batch() {
    let mut batches = Vec::from([0..3, 3..6, 6..9].map(|part| Batch::mirrored(0..9, part)));
    batches.push(Batch::new(BatchSpec::of(9, 2), None, [100, 110]));
    let cluster = Cluster::start(vec![batches.clone()]);
    check(&cluster, &[], "unknown", &json!({"records": 11, "missing": 0}));
    check_period(&cluster, [95, 105], "complete", &json!({"records": 1}));
    let output = cluster.run("cat", "logs", &[]);
    assert!(output.stdout.lines().count() == 11 && output.stderr.is_empty(), "{output:?}");

    batches.remove(1);
    check(&Cluster::start(vec![batches]), &[], "incomplete", &json!({}));
}
