//! `logdrive cat kafka://`.

use std::fs::{self, File};
use std::process::Command;

use crate::kafka::cluster::{Cluster, State};
use crate::kafka::log::{Batch, CONTROL, TRANSACTIONAL, time};
use crate::support::process::Running;
use crate::support::{BatchSpec, wait};

/// Returns a cluster with the records 0 to 59, in pairs that alternate between three partitions.
pub fn sixty_records() -> Cluster {
    let pairs = |first: u64| (first..60).step_by(6).map(|it| Batch::of(it..it + 2)).collect();
    Cluster::start(vec![pairs(0), pairs(2), pairs(4)])
}

fn lines(numbers: impl IntoIterator<Item = u64>) -> String {
    numbers.into_iter().map(|number| number.to_string() + "\n").collect()
}

#[track_caller]
fn cat(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = cluster.run("cat", "logs", arguments);
    assert!(output.code == 0 && output.stderr.is_empty(), "{output:?}");
    output.stdout
}

#[test]
fn partitions_are_merged_and_filtered_without_duplicates() {
    let cluster = sixty_records();
    assert_eq!(cat(&cluster, &["--since", &time(55), "--until", &time(57)]), lines(55..58));
    assert!(cluster.state().fetches < 8, "older batches are not fetched");
    cluster.state().log(1).append(Batch::of(0..4));
    assert_eq!(cat(&cluster, &[]), lines(0..60));
    assert_eq!(cat(&cluster, &["--grep", "7", "-n", "2"]), lines([47, 57]));
    assert!(cluster.run("cat", "logs", &["--name", "shop"]).stderr.contains("use --where"));
}

#[test]
fn keyed_records_are_in_time_order_although_they_are_numbered_by_partition() {
    let keyed = |first, minutes| vec![Batch::new(BatchSpec::of(first, 2), Some(b"key"), minutes)];
    let cluster = Cluster::start(vec![keyed(0, [1, 3]), keyed(2, [0, 2])]);
    assert_eq!(cat(&cluster, &[]), lines(0..4));
}

#[test]
fn a_gap_is_named_unless_another_topic_fills_it() {
    let cluster = Cluster::start(vec![vec![Batch::of(0..2), Batch::of(5..6)]]);
    cluster.add_partition("audit", vec![Batch::of(2..5)]);
    let stderr = cluster.run("cat", "logs", &[]).stderr;
    assert!(stderr.contains("3 records missing") && stderr.contains("another topic"), "{stderr}");
    assert_eq!(cat(&cluster, &[&cluster.url("audit")]), lines(0..6));
}

#[test]
fn a_search_by_name_reports_the_gaps_of_runs_whose_name_is_unknown() {
    let cluster = Cluster::start(vec![vec![Batch::of(0..2), Batch::of(5..6)]]);
    let stderr = cluster.run("cat", "logs", &["--name", "shop"]).stderr;
    assert!(stderr.contains("3 records missing"), "{stderr}");
}

#[test]
fn batches_that_only_brokers_write_are_understood() {
    let cluster = Cluster::start(vec![vec![
        Batch::compacted(0..6, &[0, 3, 5]),
        Batch::compacted(6..8, &[]),
        Batch::compacted(8..10, &[9]),
        Batch::foreign(10, TRANSACTIONAL),
        Batch::foreign(11, TRANSACTIONAL | CONTROL),
        Batch::of(10..13).appended_at(11),
    ]]);
    assert_eq!(cat(&cluster, &[]), "0\n3\n5\n9\n10\nx\n11\n12\n");
    assert_eq!(cat(&cluster, &["--since", &time(12)]), "12\n");
    let json = cat(&cluster, &["--format", "json", "--grep", "5"]);
    assert!(json.contains(r#""offset":5,"#) && json.contains(r#""record":5,"#), "{json}");
}

#[test]
fn reading_survives_new_leaders_and_lost_connections_and_stops_at_the_listed_end() {
    let cluster = sixty_records();
    cluster.state().on_fetch = Some(|state| match state.fetches {
        3 => state.log(0).leader = 1,
        6 => state.disconnects = 3,
        _ => state.log(2).append(Batch::of(60..61)),
    });
    assert_eq!(cat(&cluster, &[]), lines(0..60));
}

#[test]
fn retention_that_overtakes_the_reader_is_reported() {
    let cluster = sixty_records();
    cluster.state().on_fetch = Some(|state| state.log(1).start = 2);
    let output = cluster.run("cat", "logs", &[]);
    assert_eq!(output.stdout, lines((0..2).chain(4..60)));
    assert_eq!(output.stderr, "logdrive: some records were deleted before they could be read\n");
}

#[test]
fn a_partial_read_fails() {
    let check = |fault: fn(&mut State), code, message: &str| {
        let cluster = sixty_records();
        cluster.state().on_fetch = Some(fault);
        let output = cluster.run("cat", "logs?request.timeout=1s", &[]);
        assert!(output.code == code && output.stderr.contains(message), "{output:?}");
    };
    check(|state| state.log(1).leader = -1, 2, "partition 1 has no leader");
    check(|state| state.log(1).batches.truncate(3), 2, "no records at offset 6");
    check(|state| state.log(1).batches[3].header.crc = 0, 1, "could not be read");
}

#[test]
fn mistakes_are_explained() {
    let cluster = sixty_records();
    for (topic, arguments, message) in [
        ("typo", &[][..], "topic typo: the topic does not exist"),
        ("logs", &["directory"], "not both"),
        ("logs", &["--topic", "logs"], "is for directories"),
        ("logs", &["--order", "process"], "is for directories"),
    ] {
        let output = cluster.run("cat", topic, arguments);
        assert!(output.code == 2 && output.stderr.contains(message), "{output:?}");
    }
}

#[test]
fn following_outlasts_an_outage_and_finds_new_partitions() {
    let cluster = sixty_records();
    let dir = tempfile::tempdir().unwrap();
    let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["cat", "--follow", "-n", "1", &cluster.url("logs?request.timeout=1s")]);
    command.stdout(File::create(dir.path().join("out")).unwrap());
    command.stderr(File::create(dir.path().join("err")).unwrap());
    let _cat = Running::start(&mut command);
    wait::until("the last record", || read("out") == "59\n");
    cluster.state().disconnects = u32::MAX;
    wait::until("a warning", || read("err").contains("still trying"));
    cluster.state().log(0).append(Batch::of(60..62));
    cluster.add_partition("logs", vec![Batch::of(62..64)]);
    cluster.state().disconnects = 0;
    wait::until("the new records", || read("out") == lines(59..64));
}

#[test]
fn late_records_are_found_unless_reading_is_told_to_stop_early() {
    let key = vec![0; 300_000];
    let batches = (0..40).map(|it| Batch::new(BatchSpec::of(it, 1), Some(&key), [it]));
    let cluster = Cluster::start(vec![batches.collect()]);
    let late = Batch::new(BatchSpec::of(40, 1), None, [3]);
    cluster.state().log(0).append(late);

    let output = cluster.run("cat", "logs", &["--until", &time(3), "--stop-early"]);
    assert_eq!(output.stdout, lines(0..4));
    assert!(cluster.state().fetches < 12 && output.stderr.contains("delivered late"), "{output:?}");

    let output = cluster.run("cat", "logs", &["--until", &time(3)]);
    assert_eq!(output.stdout, lines(0..4) + "3\n");
    assert_eq!(output.stderr, "");
}
