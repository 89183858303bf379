//! One client with several destinations.

use std::fs;
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

use logdrive::{Client, Code, Config, Severity, WarningKind};

use crate::support::site::{self, Site};
use crate::support::wait::{self, PATIENCE};
use crate::support::{ReceiverProcess, lasting_address};

fn file(site: &Site, name: &str) -> String {
    format!("file://{}", site.memory_file(name).display())
}

/// The main destination is the file `main`.
fn url(site: &Site, options: &str) -> String {
    format!("{}?name=shop&ring.dir={}&{options}", file(site, "main"), site.ring_dir().display())
}

/// The lines of a file, without their timestamps if they are text.
fn lines(site: &Site, name: &str) -> Vec<String> {
    let text = fs::read_to_string(site.memory_file(name)).unwrap_or_default();
    let cut = |line: &str| if line.starts_with('{') { 0 } else { line.find(' ').unwrap() + 1 };
    text.lines().map(|line| line[cut(line)..].to_owned()).collect()
}

fn open_with_warnings(url: &str) -> (Client, mpsc::Receiver<logdrive::Warning>) {
    let (mut config, (sender, warnings)) = (Config::from_url(url).unwrap(), mpsc::channel());
    config.on_warning(move |warning| _ = sender.send(warning.clone()));
    (Client::start(&config).unwrap(), warnings)
}

#[test]
fn each_has_its_level_format_and_redaction() {
    let site = Site::new();
    let (json, errors) = (file(&site, "json"), file(&site, "errors"));
    let options = format!(
        "level=info&redact=pin&destination.json={json}?format=ecs&destination.json.redact=card\
         &destination.errors={errors}&destination.errors.level=error"
    );
    let client = Client::open(&url(&site, &options)).unwrap();
    logdrive::debug!(client, "hidden");
    logdrive::info!(client, pin = 1, card = 2, count = 3, "paid");
    client.error("failed");
    assert!(client.flush_checked(PATIENCE).unwrap().is_complete());
    assert_eq!(lines(&site, "main"), ["INFO paid pin=[REDACTED] card=2 count=3", "ERROR failed"]);
    assert_eq!(lines(&site, "errors"), ["ERROR failed"]);
    let [paid, _] = &lines(&site, "json")[..] else { panic!("two lines") };
    let paid: serde_json::Value = serde_json::from_str(paid).unwrap();
    assert_eq!([&paid["pin"], &paid["card"]], ["[REDACTED]"; 2]);
    assert_eq!(paid["count"], 3);
    assert_eq!(client.destination_stats("errors").unwrap().accepted, 1);
    assert_eq!(client.close(PATIENCE).unwrap().accepted, 2);
    assert_eq!(site.files_left(), [] as [PathBuf; 0]);
}

#[test]
fn one_that_is_down_and_full_affects_no_other_and_its_loss_is_reported() {
    const RECORDS: usize = 3_000;
    let (site, address) = (Site::new(), lasting_address());
    let options = format!(
        "ring.bytes_max=1MiB&ring.full=block&ring.full_deadline=1m&codec=none\
         &destination.down=receivers://{address}/t&destination.down.spool.bytes_max=16MiB\
         &destination.down.backoff.max=100ms&destination.quiet={}?level=fatal",
        file(&site, "quiet")
    );
    let (client, warnings) = open_with_warnings(&url(&site, &options));
    let text = "x".repeat(8_000);
    (0..RECORDS).for_each(|_| client.log(Severity::Debug, &text).unwrap());
    wait::until("the file is complete", || client.stats().sender.delivered == RECORDS as u64);
    let error = client.flush(Duration::from_millis(50)).unwrap_err().to_string();
    assert!(error.contains("destination down: ") && !error.contains("main"), "{error}");
    let _receiver = ReceiverProcess::start_at(address, &site.receiver_dir(0), &[]);
    let dropped = client.flush_checked(PATIENCE).unwrap().dropped;
    assert!(dropped > 0 && client.stats().dropped_total() == 0);
    assert_eq!(client.destination_stats("down").unwrap().dropped_total(), dropped);
    let error = client.close(PATIENCE).unwrap_err();
    assert_eq!(error.to_string(), format!("destination down: dropped {dropped} records"));
    let warning = warnings.try_iter().find(|it| it.kind == WarningKind::Dropped).unwrap();
    assert!(warning.message.starts_with("destination down: dropped"), "{warning}");
    assert_eq!(lines(&site, "main").len(), RECORDS);
}

#[test]
fn a_logger_that_is_off_reaches_no_destination() {
    let site = Site::new();
    let options = format!("level=warn,wire=off&destination.b={}?level=info", file(&site, "b"));
    let client = Client::open(&url(&site, &options)).unwrap();
    client.named("wire").error("secret");
    client.info("public");
    client.close(PATIENCE).unwrap();
    assert_eq!(lines(&site, "b"), ["INFO public"]);
}

#[test]
fn closing_fails_after_a_loss_of_the_main_destination_too() {
    let (site, address) = (Site::new(), lasting_address());
    let (rings, copy) = (site.ring_dir(), file(&site, "copy"));
    let url = format!(
        "receivers://{address}/t?ring.dir={}&ring.bytes_max=1MiB&ring.full=block&codec=none\
         &ring.full_deadline=1m&spool.bytes_max=16MiB&backoff.max=100ms&warnings=false\
         &destination.copy={copy}?level=fatal",
        rings.display()
    );
    let (client, text) = (Client::open(&url).unwrap(), "x".repeat(8_000));
    (0..3_000).for_each(|_| client.log(Severity::Warn, &text).unwrap());
    let _receiver = ReceiverProcess::start_at(address, &site.receiver_dir(0), &[]);
    let error = client.close(PATIENCE).unwrap_err().to_string();
    assert!(error.starts_with("destination main: dropped"), "{error}");
}

#[test]
fn the_spool_of_a_removed_destination_is_reported_and_drained_only_by_name() {
    let (site, address) = (Site::new(), lasting_address());
    let options = format!("warnings=false&destination.audit=receivers://{address}/t?redact=pin");
    let client = Client::open(&url(&site, &options)).unwrap();
    logdrive::info!(client, pin = 1, "paid");
    wait::until("the file is complete", || client.stats().sender.delivered == 1);
    assert_eq!(client.close(Duration::ZERO).unwrap_err().code(), Code::DeadlineExceeded);
    let (client, warnings) = open_with_warnings(&url(&site, ""));
    client.close(PATIENCE).unwrap();
    let warning = warnings.try_recv().unwrap();
    assert!(warning.message.ends_with("--name shop-audit`"), "{warning}");
    let (dirs, to) = ([site.ring_dir()], file(&site, "drained"));
    let rings = format!("ring.dir={}", site.memory_file("other").display());
    assert_eq!(site::run("drain", &dirs, &["--to", &to, "--set", &rings]).0, Some(1));
    assert_eq!(lines(&site, "drained"), [""; 0]);
    let arguments = ["--to", &to, "--set", &rings, "--name", "shop-audit"];
    assert_eq!(site::run("drain", &dirs, &arguments).0, Some(0));
    assert_eq!(lines(&site, "drained"), ["INFO paid pin=[REDACTED]"]);
    assert_eq!(lines(&site, "main"), ["INFO paid pin=1"]);
}

#[test]
fn a_removed_or_truncated_arena_is_replaced_for_all() {
    use std::os::unix::fs::MetadataExt;
    let site = Site::new();
    let options = format!("warnings=false&destination.copy={}", file(&site, "copy"));
    let client = Client::open(&url(&site, &options)).unwrap();
    let arenas = Vec::from_iter(site.slots(&site.ring_dir()).iter().map(|it| it.join("arena")));
    let is_shared =
        |path: &PathBuf| path.metadata().is_ok_and(|it| it.nlink() == 2 && it.len() > 0);
    let faults: [&dyn Fn(); 3] = [
        &|| fs::remove_file(&arenas[1]).unwrap(),
        &|| arenas.iter().for_each(|path| fs::remove_file(path).unwrap()),
        &|| fs::write(&arenas[0], "").unwrap(),
    ];
    for fault in faults {
        client.info("before");
        client.flush(PATIENCE).unwrap();
        fault();
        wait::until("both slots have the arena", || arenas.iter().all(is_shared));
        // The flush completes only after the batchers have switched to the new arena.
        client.flush(PATIENCE).unwrap();
        client.info("after");
    }
    client.close(PATIENCE).unwrap();
    assert_eq!(lines(&site, "main"), ["INFO before", "INFO after"].repeat(3));
    assert_eq!(lines(&site, "copy"), lines(&site, "main"));
}

#[test]
fn one_may_be_more_verbose_while_the_others_follow_the_level() {
    let site = Site::new();
    let options = format!("level=warn,db=debug&destination.all={}?level=info", file(&site, "all"));
    let client = Client::open(&url(&site, &options)).unwrap();
    let log = |round: u32| {
        logdrive::info!(client, "info {}", round);
        client.named("db").debug(format!("debug {round}"));
    };
    log(1);
    client.set_level(Severity::Info);
    log(2);
    client.set_level(Severity::Error);
    log(3);
    client.close(PATIENCE).unwrap();
    let debug = |round| format!("DEBUG debug {round} logger=db");
    assert_eq!(lines(&site, "main"), [debug(1), "INFO info 2".to_owned(), debug(2), debug(3)]);
    assert_eq!(lines(&site, "all"), ["INFO info 1", "INFO info 2", "INFO info 3"]);
}
