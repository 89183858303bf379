//! Real losses, and what applications and tools say before and after them.

use std::fs;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use logdrive::{Client, Config};

use crate::monitoring::{expect_metrics, exporter};
use crate::support::endpoint::Endpoint;
use crate::support::test_env::TestEnv;
use crate::support::wait::{self, TIMEOUT};
use crate::support::{ReceiverProcess, logdrive, reserved_address};

/// Leaves 100 records for the last destination of `url`, and corrupts them.
fn leave_corrupt_backlog(env: &TestEnv, url: &str) {
    let client = Client::open(url).unwrap();
    for _ in 0..100 {
        client.info("intact");
    }
    client.close(Duration::from_millis(100)).unwrap_err();

    let mut find = Command::new("find");
    find.arg(env.ring_dir()).args(["-name", "*.seg", "-exec"]);
    find.args(["sed", "-i", "s/intact/broken/g", "{}", "+"]);
    assert!(find.status().unwrap().success());
}

#[test]
fn a_close_counts_the_corrupt_backlog_of_an_additional_destination() {
    let env = TestEnv::new();
    let address = reserved_address();
    let url = format!(
        "file://{}?name=shop&ring.dir={}&destination.central=receivers://{address}/app?codec=none",
        env.file("app.log").display(),
        env.ring_dir().display(),
    );
    leave_corrupt_backlog(&env, &url);
    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);

    let client = Client::open(&url).unwrap();
    client.info("next run");
    let stats = client.close(TIMEOUT).unwrap();

    assert!(stats.to_string().contains("dropped 100,"), "{stats}");
    assert_eq!(stats.lost_total(), 100);
    assert_eq!(stats.dropped_total(), 0);
}

#[test]
fn a_summary_and_the_metrics_count_a_corrupt_backlog_once() {
    let env = TestEnv::new();
    let address = reserved_address();
    let url = env.url(&[address], "name=shop&codec=none");
    leave_corrupt_backlog(&env, &url);
    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    let _exporter = exporter(&env);
    wait::until("exits are kept", || env.ring_dir().join("@ended").exists());

    let said = String::from_utf8(logdrive(&["ship", "--to", &url]).stderr).unwrap();

    assert!(said.contains("(earlier_run, damaged): 100; 100 records lost in total"), "{said}");
    expect_metrics(&env, &[r#"logdrive_records_lost_total{name="shop",cause="damaged"} 100"#]);
}

#[test]
fn the_metrics_count_a_loss_at_close_at_once_and_not_again_in_the_next_run() {
    let env = TestEnv::new();
    let address = reserved_address();
    let url = env.url(&[address], "name=shop&codec=none&ring.bytes_max=1MiB");
    let input = env.file("input");
    fs::write(&input, format!("{}\n", "x".repeat(1_000)).repeat(8_000)).unwrap();
    let _exporter = exporter(&env);

    // The spool falls back to memory once its segments outgrow the limit on file sizes.
    let mut ship = Command::new("sh");
    ship.args(["-c", "ulimit -f 4000 && exec \"$@\"", "sh", env!("CARGO_BIN_EXE_logdrive")]);
    ship.args(["ship", "--json", "--deadline", "2s", "--to", &url]).arg(input);
    let summary: serde_json::Value =
        serde_json::from_slice(&ship.output().unwrap().stdout).unwrap();
    let lost = summary["lost_total"].as_u64().unwrap();
    assert!(lost > 0, "{summary}");
    let metric = |reason, count| {
        format!("logdrive_records_lost_total{{name=\"shop\",cause=\"{reason}\"}} {count}")
    };
    expect_metrics(&env, &[&metric("lost_at_close", lost)]);

    wait::until("exits are kept", || env.ring_dir().join("@ended").exists());
    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    let next_run = env.drain(&url);
    assert_eq!(next_run.lost_total(), lost);
    assert_eq!(summary["accepted"], next_run.sender.adopted_delivered + lost);
    expect_metrics(&env, &[&metric("lost_at_close", lost), &metric("damaged", 0)]);
}

#[test]
fn a_partial_success_points_to_no_dead_letters() {
    let env = TestEnv::new();
    let body = r#"{"partialSuccess":{"rejectedLogRecords":1,"errorMessage":"too old"}}"#;
    let server = Endpoint::start(move |request| {
        let body = if request.contains("stale") { body } else { "{}" };
        (200, body.to_owned())
    });
    let url = env.url_with_scheme("otlp", &[server.address], "codec=none&linger=10s");

    let mut config = Config::from_url(&url).unwrap();
    let (sender, warnings) = mpsc::channel();
    config.on_warning(move |warning| sender.send(warning.message.clone()).unwrap());
    let client = Client::start(&config).unwrap();
    client.info("stale");
    client.info("fresh");
    assert_eq!(client.close(TIMEOUT).unwrap().lost_total(), 1);

    let input = env.file("input");
    fs::write(&input, "stale\nfresh\n").unwrap();
    let shipped = logdrive(&["ship", "--to", &url, input.to_str().unwrap()]);

    for said in [warnings.try_iter().collect(), String::from_utf8(shipped.stderr).unwrap()] {
        assert!(said.contains("cannot be replayed") && !said.contains("--dead-letters"), "{said}");
    }
}

#[test]
fn workers_that_share_a_quota_report_a_full_spool_before_their_first_loss() {
    for policy in ["drop_oldest", "drop_newest"] {
        let env = TestEnv::new();
        let address = reserved_address();
        let sizes = "spool.bytes_max=48MiB";
        let options = format!("{sizes}&spool.full={policy}&codec=none&linger=1ms&warnings=false");
        let mut workers = Vec::from_iter((0..4).map(|_| env.client(&[address], &options)));

        let mut full = Vec::new();
        while !workers.is_empty() {
            for worker in &workers {
                let before = worker.stats().sender.stored_bytes;
                worker.log(logdrive::Severity::Info, "x".repeat(200_000)).expect(policy);
                wait::until("it is spooled", || worker.stats().sender.stored_bytes != before);
                assert_eq!(worker.stats().lost_total(), 0, "{policy}");
            }

            let is_full = |it: &Client| it.health()[0].problems.iter().any(|it| it.kind == "full");
            full.extend(workers.extract_if(.., |worker| is_full(worker)));
        }

        let backlog_bytes: u64 = full.iter().map(|it| it.stats().sender.stored_bytes).sum();
        assert!(backlog_bytes > 24 << 20, "{policy}: full at {backlog_bytes} bytes");
        for worker in full {
            worker.close(Duration::ZERO).unwrap_err();
        }
    }
}
