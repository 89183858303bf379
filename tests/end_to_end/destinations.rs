//! One client with several destinations.

use std::fs;
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

use logdrive::internals::bindings::client::ClientExt;
use logdrive::{Client, Code, Config, Severity, WarningKind};

use crate::support::test_env::{self, TestEnv};
use crate::support::wait::{self, TIMEOUT};
use crate::support::{ReceiverProcess, reserved_address};

fn file(env: &TestEnv, name: &str) -> String {
    format!("file://{}", env.memory_file(name).display())
}

/// The main destination is the file `main`.
fn url(env: &TestEnv, options: &str) -> String {
    format!("{}?name=shop&ring.dir={}&{options}", file(env, "main"), env.ring_dir().display())
}

/// The lines of a file, without their timestamps if they are text.
fn lines(env: &TestEnv, name: &str) -> Vec<String> {
    let text = fs::read_to_string(env.memory_file(name)).unwrap_or_default();
    let cut = |line: &str| if line.starts_with('{') { 0 } else { line.find(' ').unwrap() + 1 };
    text.lines().map(|line| line[cut(line)..].to_owned()).collect()
}

fn open_with_warnings(url: &str) -> (Client, mpsc::Receiver<logdrive::Warning>) {
    let (mut config, (sender, warnings)) = (Config::from_url(url).unwrap(), mpsc::channel());
    config.on_warning(move |warning| _ = sender.send(warning.clone()));
    (Client::start(&config).unwrap(), warnings)
}

#[test]
fn each_destination_has_its_own_level_format_and_redaction() {
    let env = TestEnv::new();
    let (json, errors) = (file(&env, "json"), file(&env, "errors"));
    let options = format!(
        "level=info&redact=pin&destination.json={json}?format=ecs&destination.json.redact=card\
         &destination.errors={errors}&destination.errors.level=error"
    );
    let client = Client::open(&url(&env, &options)).unwrap();
    logdrive::debug!(client, "hidden");
    logdrive::info!(client, pin = 1, card = 2, count = 3, "paid");
    client.error("failed");
    assert!(client.flush_checked(TIMEOUT).unwrap().is_complete());
    assert_eq!(lines(&env, "main"), ["INFO paid pin=[REDACTED] card=2 count=3", "ERROR failed"]);
    assert_eq!(lines(&env, "errors"), ["ERROR failed"]);
    let [paid, _] = &lines(&env, "json")[..] else { panic!("two lines") };
    let paid: serde_json::Value = serde_json::from_str(paid).unwrap();
    assert_eq!([&paid["pin"], &paid["card"]], ["[REDACTED]"; 2]);
    assert_eq!(paid["count"], 3);
    assert_eq!(client.destination_stats("errors").unwrap().accepted, 1);
    assert_eq!(client.close(TIMEOUT).unwrap().accepted, 2);
    assert_eq!(env.remaining_files(), [] as [PathBuf; 0]);
}

#[test]
fn full_destination_reports_its_loss_and_does_not_affect_others() {
    const RECORDS: usize = 3_000;
    let (env, address) = (TestEnv::new(), reserved_address());
    let options = format!(
        "ring.bytes_max=1MiB&ring.full=block&ring.full_deadline=1m&codec=none\
         &destination.down=receivers://{address}/t&destination.down.spool.bytes_max=16MiB\
         &destination.down.backoff.max=100ms&destination.quiet={}?level=fatal",
        file(&env, "quiet")
    );
    let (client, warnings) = open_with_warnings(&url(&env, &options));
    let text = "x".repeat(8_000);
    (0..RECORDS).for_each(|_| client.log(Severity::Debug, &text).unwrap());
    wait::until("the file is complete", || client.stats().sender.delivered == RECORDS as u64);
    let error = client.flush(Duration::from_millis(50)).unwrap_err().to_string();
    assert!(error.contains("destination down: ") && !error.contains("main"), "{error}");
    let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
    let dropped = client.flush_checked(TIMEOUT).unwrap().dropped;
    assert!(dropped > 0 && client.stats().dropped_total() == 0);
    assert_eq!(client.destination_stats("down").unwrap().dropped_total(), dropped);
    assert_eq!(client.close(TIMEOUT).unwrap().dropped_total(), dropped);
    let warning = warnings.try_iter().find(|it| it.kind == WarningKind::Dropped).unwrap();
    assert!(warning.message.starts_with("destination down: dropped"), "{warning}");
    assert_eq!(lines(&env, "main").len(), RECORDS);
}

#[test]
fn a_logger_that_is_off_reaches_no_destination() {
    let env = TestEnv::new();
    let options = format!("level=warn,wire=off&destination.b={}?level=info", file(&env, "b"));
    let client = Client::open(&url(&env, &options)).unwrap();
    client.named("wire").error("secret");
    client.info("public");
    client.close(TIMEOUT).unwrap();
    assert_eq!(lines(&env, "b"), ["INFO public"]);
}

#[test]
fn closing_shows_a_loss_alike_with_one_destination_or_several() {
    for has_copy in [false, true] {
        let (env, address) = (TestEnv::new(), reserved_address());
        let copy = if has_copy { file(&env, "copy") + "?level=fatal" } else { String::new() };
        let url = format!(
            "receivers://{address}/t?ring.dir={}&ring.bytes_max=1MiB&ring.full=block&codec=none\
             &ring.full_deadline=1m&spool.bytes_max=16MiB&backoff.max=100ms&warnings=false\
             &destination.copy={copy}",
            env.ring_dir().display()
        );
        let (client, text) = (Client::open(&url).unwrap(), "x".repeat(8_000));
        (0..3_000).for_each(|_| client.log(Severity::Warn, &text).unwrap());
        let _receiver = ReceiverProcess::start_at(address, &env.receiver_dir(0), &[]);
        let dropped = client.clone().close(TIMEOUT).unwrap().dropped_total();
        assert!(dropped > 0);
        let error = client.close_checked(None).unwrap_err();
        assert_eq!(error.to_string(), format!("dropped {dropped} records"));
    }
}

#[test]
fn the_spool_of_a_removed_destination_is_reported_and_drained_only_by_name() {
    let (env, address) = (TestEnv::new(), reserved_address());
    let options = format!("warnings=false&destination.audit=receivers://{address}/t?redact=pin");
    let client = Client::open(&url(&env, &options)).unwrap();
    logdrive::info!(client, pin = 1, "paid");
    wait::until("the file is complete", || client.stats().sender.delivered == 1);
    assert_eq!(client.close(Duration::ZERO).unwrap_err().code(), Code::DeadlineExceeded);
    let (client, warnings) = open_with_warnings(&url(&env, ""));
    client.close(TIMEOUT).unwrap();
    let warning = warnings.try_recv().unwrap();
    assert!(warning.message.contains(" --name shop-audit --from "), "{warning}");
    let (dirs, to) = ([env.ring_dir()], file(&env, "drained"));
    let rings = format!("ring.dir={}", env.memory_file("other").display());
    assert_eq!(test_env::run("drain", &dirs, &["--to", &to, "--set", &rings]).0, Some(1));
    assert_eq!(lines(&env, "drained"), [""; 0]);
    let arguments = ["--to", &to, "--set", &rings, "--name", "shop-audit"];
    assert_eq!(test_env::run("drain", &dirs, &arguments).0, Some(0));
    let [drained] = &lines(&env, "drained")[..] else { panic!("expected one line") };
    assert!(
        drained.starts_with("INFO paid pin=[REDACTED] service.name=shop host.name="),
        "{drained}"
    );
    assert_eq!(lines(&env, "main"), ["INFO paid pin=1"]);
}

#[test]
fn a_removed_or_truncated_arena_is_replaced_for_all() {
    use std::os::unix::fs::MetadataExt;
    let env = TestEnv::new();
    let options = format!("warnings=false&destination.copy={}", file(&env, "copy"));
    let client = Client::open(&url(&env, &options)).unwrap();
    let arenas = Vec::from_iter(env.slots(&env.ring_dir()).iter().map(|it| it.join("arena")));
    let is_shared =
        |path: &PathBuf| path.metadata().is_ok_and(|it| it.nlink() == 2 && it.len() > 0);
    let faults: [&dyn Fn(); 3] = [
        &|| fs::remove_file(&arenas[1]).unwrap(),
        &|| arenas.iter().for_each(|path| fs::remove_file(path).unwrap()),
        &|| fs::write(&arenas[0], "").unwrap(),
    ];
    for fault in faults {
        client.info("before");
        client.flush(TIMEOUT).unwrap();
        fault();
        wait::until("both slots have the arena", || arenas.iter().all(is_shared));
        // The flush completes only after the batchers have switched to the new arena.
        client.flush(TIMEOUT).unwrap();
        client.info("after");
    }
    client.close(TIMEOUT).unwrap();
    assert_eq!(lines(&env, "main"), ["INFO before", "INFO after"].repeat(3));
    assert_eq!(lines(&env, "copy"), lines(&env, "main"));
}

#[test]
fn a_checked_flush_reports_each_truncation_of_the_arena_but_no_removal() {
    let env = TestEnv::new();
    let client = Client::open(&url(&env, "warnings=false")).unwrap();
    let arena = env.slots(&env.ring_dir()).remove(0).join("arena");
    let assert_recovers = || {
        wait::until("it is replaced", || arena.metadata().is_ok_and(|it| it.len() > 0));
        client.flush(TIMEOUT).unwrap();
        client.info("kept");
        assert!(client.flush_checked(TIMEOUT).unwrap().is_complete());
    };
    client.info("starts the threads");
    client.flush(TIMEOUT).unwrap();
    fs::remove_file(&arena).unwrap();
    assert_recovers();
    for _ in 0..2 {
        fs::write(&arena, "").unwrap();
        client.info("may be lost");
        assert_eq!(client.flush_checked(TIMEOUT).unwrap().dropped, 1);
        assert!(client.stats().arena_is_lost);
        assert_recovers();
    }
    let error = client.close_checked(Some(TIMEOUT)).unwrap_err();
    assert!(error.to_string().contains("dropped 2 records"), "{error}");
}

#[test]
fn destination_level_is_independent_of_the_client_level() {
    let env = TestEnv::new();
    let options = format!("level=warn,db=debug&destination.all={}?level=info", file(&env, "all"));
    let client = Client::open(&url(&env, &options)).unwrap();
    let log = |round: u32| {
        logdrive::info!(client, "info {}", round);
        client.named("db").debug(format!("debug {round}"));
    };
    log(1);
    client.set_level(Severity::Info);
    log(2);
    client.set_level(Severity::Error);
    log(3);
    client.close(TIMEOUT).unwrap();
    let debug = |round| format!("DEBUG debug {round} logger=db");
    assert_eq!(lines(&env, "main"), [debug(1), "INFO info 2".to_owned(), debug(2), debug(3)]);
    assert_eq!(lines(&env, "all"), ["INFO info 1", "INFO info 2", "INFO info 3"]);
}
