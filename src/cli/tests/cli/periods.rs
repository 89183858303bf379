//! The verdict of `verify` for a period, with running clients, and `verify --watch`.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use logdrive::internals::testing::clock::{Clock, UtcMillis};
use logdrive::{Client, Code, Config, Severity};
use serde_json::{Value, json};

use crate::support::test_env::{TestEnv, run, verify_status};
use crate::support::{
    ReceiverProcess, http_get, is_ready, logdrive, process, reserved_address, wait,
};

fn deliver(client: &Client, count: u32) {
    for number in 0..count {
        client.log(Severity::Info, format!("line {number}")).unwrap();
    }
    client.flush(wait::TIMEOUT).unwrap();
}

/// Returns a time between what has happened and what follows.
fn now() -> String {
    let clock = Clock::start();
    let time_ms = clock.wall_nanos() / 1_000_000 + 20;
    wait::until("it has passed", || clock.wall_nanos() / 1_000_000 > time_ms + 20);
    UtcMillis(time_ms as i64).to_string()
}

/// Checks the verdict and the exit code, and returns the JSON.
#[track_caller]
fn assert_verdict(dirs: &[PathBuf], period: &[&str], verdict: &str) -> Value {
    let (code, out) = run("verify", dirs, &[period, &["--json"]].concat());
    let found: Value = serde_json::from_slice(&out).unwrap();
    assert_eq!(found["verdict"], verdict, "{found}");
    assert_eq!(code, Some(verify_status(verdict)));
    found
}

fn last_line(dirs: &[PathBuf], period: &[&str]) -> String {
    let out = String::from_utf8(run("verify", dirs, period).1).unwrap();
    out.lines().last().unwrap().to_owned()
}

#[test]
fn a_running_service_is_complete_without_a_period_until_it_is_cut_off() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let dirs = [env.receiver_dir(0)];
    let receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
    let client = env.client(&[address], "name=live");
    deliver(&client, 3);

    let start = now();
    let (code, out) = run("verify", &dirs, &[]);
    let text = String::from_utf8(out).unwrap();
    let until = text.lines().last().unwrap().strip_prefix("complete up to ").unwrap_or_default();
    assert!(code == Some(0) && text.contains(" running ") && until > start.as_str(), "{text}");

    // Its last watermark is recent, but no further one arrives.
    receiver.terminate();
    let _receiver = ReceiverProcess::start(&dirs[0], &[]);
    client.info("cut off");
    assert_verdict(&dirs, &[], "unknown");
}

#[test]
fn an_idle_service_is_complete_and_its_lost_tail_is_found() {
    for (scheme, has_relay) in [("receivers", false), ("kafka", false), ("receivers", true)] {
        let env = TestEnv::new();
        let dirs = [env.receiver_dir(0)];
        let receiver = ReceiverProcess::start(&dirs[0], &[]);
        let next = format!("receivers://{}?ring.dir={}", receiver.address, env.file("r").display());
        let relay = ReceiverProcess::start(&env.file("relay"), &["--forward", &next]);
        let address = if has_relay { relay.address } else { receiver.address };
        let url = env.url_with_scheme(scheme, &[address], "name=idle");
        let client = Client::start(&Config::from_url(&url).unwrap()).unwrap();
        deliver(&client, 3);
        client.stream("audit").unwrap().info("last");
        client.flush(wait::TIMEOUT).unwrap();
        let until = now();
        let period = ["--since", "1h", "--until", &until, "--name", "idle"];
        let found = assert_verdict(&dirs, &period, "complete");
        assert_eq!([&found["records"], &found["complete_until"]], [&json!(4), &json!(until)]);
        let line = format!("complete up to {until}: no gaps in the 1 run that reached a receiver");
        assert_eq!(last_line(&dirs, &period), line);
        fs::remove_dir_all(dirs[0].join("audit-0")).unwrap();
        assert_eq!(assert_verdict(&dirs, &[], "incomplete")["missing"], 1);
        assert_eq!(assert_verdict(&dirs, &period, "incomplete")["missing"], 1);
    }
}

#[test]
fn a_run_that_takes_records_with_it_is_silent_and_the_outage_is_named() {
    let (env, pod) = (TestEnv::new(), TestEnv::new());
    let (dirs, address) = ([env.receiver_dir(0)], reserved_address());
    let receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
    let client = pod.client(&[address], "name=pod");
    deliver(&client, 1);
    let before = now();
    deliver(&client, 1);
    receiver.terminate();
    client.info("lost with the pod");
    client.close(Duration::from_millis(50)).unwrap_err();
    drop(pod);
    assert_verdict(&dirs, &["--until", &before], "complete");
    let found = assert_verdict(&dirs, &["--since", &before], "unknown");
    let heard = found["instances"][0]["last_heard"].as_str().unwrap();
    let line = format!("UNKNOWN: records may be missing; 1 of 1 run fell silent at {heard}");
    assert_eq!(last_line(&dirs, &["--since", &before]), line);

    let after = now();
    assert_verdict(&dirs, &["--since", &after], "unknown");
    let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
    let client = env.client(&[address], "name=job");
    deliver(&client, 1);
    client.close(wait::TIMEOUT).unwrap();
    let found = assert_verdict(&dirs, &["--since", &after, "--name", "job"], "complete");
    let [from, to] = ["since", "until"].map(|it| found["downtimes"][0][it].as_str().unwrap());
    assert!([&before, from, &after, to].is_sorted(), "{found}");
    let outage = format!("; all receivers were down from {from} to {to}");
    assert!(last_line(&dirs, &["--since", &after, "--name", "job"]).ends_with(&outage));
}

#[test]
fn a_retired_receiver_is_not_needed_once_the_others_have_deleted_its_time() {
    let env = TestEnv::new();
    let dirs = [env.receiver_dir(0)];
    let address = reserved_address();
    let retired = ReceiverProcess::start_at(address, &env.receiver_dir(1), &[]);
    let client = env.client(&[address], "name=retiring");
    deliver(&client, 5);
    retired.terminate();
    let expiring = ReceiverProcess::start_at(address, &dirs[0], &["--keep", "1s"]);
    deliver(&client, 1);
    assert_eq!(assert_verdict(&dirs, &[], "incomplete")["missing"], 5);
    wait::until("it is deleted", || !dirs[0].join("lines-0/00000000000000000000.log").exists());
    expiring.terminate();
    let _receiver = ReceiverProcess::start_at(address, &dirs[0], &[]);
    deliver(&client, 1);
    client.close(wait::TIMEOUT).unwrap();
    assert_eq!(assert_verdict(&dirs, &[], "complete")["instances"][0]["deleted"], 6);
    assert!(last_line(&dirs, &[]).contains(" since 20"));
    assert_verdict(&dirs, &["--since", "1h"], "complete");
    assert_verdict(&dirs, &["--since", "2h", "--until", "1h"], "empty");
}

#[test]
fn watch_serves_the_result_of_each_service() {
    let (env, metrics) = (TestEnv::new(), reserved_address());
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    let [good, bad] = ["name=good", "name=bad"].map(|it| env.client(&[receiver.address], it));
    assert_eq!(bad.log(Severity::Info, vec![0; 1 << 20]), Err(Code::RecordTooLarge));
    bad.close(wait::TIMEOUT).unwrap();
    deliver(&good, 1);
    let until = now();
    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["verify", "--watch", "--until", &until, "--metrics", &metrics.to_string()]);
    let watch = command.arg(&dir).stdout(Stdio::piped()).spawn().unwrap();
    wait::until("it has a result", || is_ready(metrics) == Some(true));
    let page = http_get(metrics, "/metrics", "*/*").unwrap();
    process::terminate(watch.id());
    let output = watch.wait_with_output().unwrap();
    assert!(output.status.success() && output.stdout.starts_with(b"1 record was REFUSED\n"));
    let until_ms =
        logdrive::internals::testing::clock::parse_rfc3339(until.as_bytes()).unwrap() / 1_000_000;
    for sample in [
        &format!(r#"complete_timestamp_seconds{{name="good"}} {}"#, until_ms as f64 / 1e3),
        r#"lost_records{name="good",reason="refused"} 0"#,
        r#"lost_records{name="bad",reason="refused"} 1"#,
        r#"silent_runs{name="good"} 0"#,
    ] {
        assert!(page.contains(&format!("\nlogdrive_verify_{sample}\n")), "{sample}: {page}");
    }
}

/// `kubectl logs --tail 1` shows the last line of either stream.
#[test]
fn the_watchers_log_ends_with_the_verdict_and_not_with_its_faults() {
    let env = TestEnv::new();
    let dir = env.receiver_dir(0);
    let receiver = ReceiverProcess::start(&dir, &[]);
    let client = env.client(&[receiver.address], "name=bad");
    assert_eq!(client.log(Severity::Info, vec![0; 1 << 20]), Err(Code::RecordTooLarge));
    client.close(wait::TIMEOUT).unwrap();

    for (out, error) in [("both", "both"), ("out", "error")] {
        let metrics = reserved_address();
        let open = |name| fs::File::options().append(true).create(true).open(env.file(name));
        let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
        command.args(["verify", "--watch", "--until=0s", &format!("--metrics={metrics}")]);
        command.arg(&dir).stdout(open(out).unwrap()).stderr(open(error).unwrap());
        let _watch = process::Running::start(&mut command);
        wait::until("it has a result", || is_ready(metrics) == Some(true));

        for name in [out, error] {
            let log = fs::read_to_string(env.file(name)).unwrap();
            assert!(log.ends_with("1 record was REFUSED\n"), "{log}");
            assert_eq!(log.matches("REFUSED").count(), 1, "{log}");
            assert_eq!(log.contains("records lost on"), name == error, "{log}");
        }
    }
}

#[test]
fn a_service_without_a_live_run_is_complete_up_to_its_last_end() {
    let (env, metrics) = (TestEnv::new(), reserved_address());
    let dirs = [env.receiver_dir(0)];
    let receiver = ReceiverProcess::start(&dirs[0], &[]);
    let [early, job, web] =
        ["name=early", "name=job", "name=web"].map(|it| env.client(&[receiver.address], it));
    deliver(&web, 1);
    let [since, until, _] = [early, job, web].map(|client| {
        deliver(&client, 1);
        client.close(wait::TIMEOUT).unwrap();
        now()
    });

    let of_job = ["--since", &since, "--until", &until, "--name", "job"];
    let found = assert_verdict(&dirs, &of_job, "complete");
    let end = found["instances"][0]["last_heard"].as_str().unwrap();
    assert_eq!(found["complete_until"], end);
    let line = format!("complete up to {end}: no gaps in the 1 run that reached a receiver");
    assert_eq!(last_line(&dirs, &of_job), line);
    let of_all = &of_job[..4];
    assert_eq!(assert_verdict(&dirs, of_all, "complete")["complete_until"], until);

    let mut command = Command::new(env!("CARGO_BIN_EXE_logdrive"));
    command.args(["verify", "--watch", "--metrics", &metrics.to_string()]).args(of_all);
    let _watch = process::Running::start(command.args(&dirs).stdout(Stdio::null()));
    wait::until("it has a result", || is_ready(metrics) == Some(true));
    let page = || http_get(metrics, "/", "*/*").unwrap();
    let row = format!(r#"<tr class="neutral"><td>job</td><td>no run since {end}</td><td>{end}"#);
    wait::until(&row, || page().contains(&row));
    assert!(page().contains("<td>early</td><td>no run since") && !page().contains("\"alert\""));

    let samples = http_get(metrics, "/metrics", "*/*").unwrap();
    let end_ms =
        logdrive::internals::testing::clock::parse_rfc3339(end.as_bytes()).unwrap() / 1_000_000;
    for sample in [
        &format!(r#"complete_timestamp_seconds{{name="job"}} {}"#, end_ms as f64 / 1e3),
        r#"live_runs{name="early"} 0"#,
        r#"live_runs{name="job"} 0"#,
        r#"live_runs{name="web"} 1"#,
    ] {
        assert!(samples.contains(&format!("_verify_{sample}\n")), "{sample}: {samples}");
    }
    assert!(!samples.contains(r#"verify_runs{name="early"}"#), "{samples}");
}

#[test]
fn a_reversed_period_and_an_empty_mount_point_are_errors() {
    let dir = tempfile::tempdir().unwrap();
    for (until, error) in [("2h", "is empty; change --since"), ("1m", "not a receiver's directory")]
    {
        let output =
            logdrive(&["verify", "--since", "1h", "--until", until, dir.path().to_str().unwrap()]);
        assert!(!output.status.success());
        assert!(String::from_utf8(output.stderr).unwrap().contains(error));
    }
}
