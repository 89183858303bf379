//! `logdrive level` and `logdrive sites`, against clients in this process and in forked children.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use logdrive::{Client, Config, Severity};
use serde_json::{Value, json};

use crate::support::test_env::TestEnv;
use crate::support::{logdrive, process, wait};

/// An application named `shop` that logs to a file.
struct Shop(TestEnv);

impl Shop {
    fn config(&self, options: &str) -> Config {
        let (file, rings) = (self.0.file("shop.log"), self.0.ring_dir());
        let (file, rings) = (file.display(), rings.display());
        Config::from_url(&format!("file://{file}?name=shop&ring.dir={rings}&{options}")).unwrap()
    }

    fn open(&self, options: &str) -> Client {
        Client::start(&self.config(options)).unwrap()
    }

    /// Returns the exit code and the output.
    fn run(&self, command: &str, arguments: &[&str]) -> (i32, String) {
        let rings = self.0.ring_dir();
        let name: &[&str] = if command == "metrics" { &[] } else { &["shop"] };
        let output =
            logdrive(&[&[command], name, arguments, &["--dir", rings.to_str().unwrap()]].concat());
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code().unwrap(), text.replace(&format!("PID {}:", std::process::id()), "-"))
    }

    fn level(&self, arguments: &[&str]) -> String {
        let (code, output) = self.run("level", arguments);
        assert_eq!(code, 0, "{output}");
        output
    }

    fn log(&self) -> String {
        fs::read_to_string(self.0.file("shop.log")).unwrap_or_default()
    }

    fn control_file(&self) -> PathBuf {
        self.0.ring_dir().join("shop/@control")
    }
}

#[test]
fn level_change_overrides_configured_levels_and_applies_to_later_processes() {
    let shop = Shop(TestEnv::new());
    let client = shop.open("level=info,net=error");
    client.info("started");
    shop.level(&["--rate-max", "50/s"]);
    assert_eq!(
        shop.level(&["db=debug", "--for", "1h"]),
        "shop: site.rate_max=50/s for 10 min\nshop: level=db=debug for 60 min\n  \
         - applied, level=info,net=error,db=debug site.rate_max=50/s\n"
    );
    (0..500).for_each(|n| logdrive::info!(client, "noisy {}", n));
    wait::until("it is limited", || shop.run("sites", &[]).1.contains("suppressed by site.rate"));
    client.set_level(Severity::Warn);
    let later = shop.open("level=info");
    for (log, text) in [(&client, "first"), (&later, "later")] {
        log.named("db").debug(format!("{text} query"));
        log.named("web").debug("hidden");
    }
    client.named("net").warn("hidden");
    later.close(wait::TIMEOUT).unwrap();
    let expected = "shop: no temporary changes\n  - level=warn,net=error site.rate_max=off\n";
    assert_eq!(shop.level(&["--reset"]), expected);
    assert_eq!(shop.level(&[]), expected);
    client.named("db").debug("hidden");
    client.close(wait::TIMEOUT).unwrap();
    let log = shop.log();
    for text in [
        "WARN logdrive: set site.rate_max=50/s for 600 s",
        "WARN logdrive: set level=db=debug for 3600 s; now level=info,net=error,db=debug",
        "first query",
        "later query",
        "WARN logdrive: reverted level; now level=warn,net=error site.rate_max=off",
    ] {
        assert!(log.contains(text), "{text} in {log}");
    }
    assert!(!log.contains("hidden") && !shop.0.ring_dir().join("shop").exists(), "{log}");
}

#[test]
fn level_change_expires_in_a_silenced_forked_child() {
    let shop = Shop(TestEnv::new());
    let client = shop.open("level=info&control=eager");
    wait::until("it publishes", || shop.run("level", &[]).1.contains("level=info"));
    shop.level(&["fatal", "--for", "3s"]);
    client.error("hidden");
    let child = process::fork(|| {
        wait::until("the child logs again", || {
            client.info("from the child");
            shop.log().contains("from the child")
        });
        client.clone().close(wait::TIMEOUT).is_ok()
    });
    process::wait_for(child);
    wait::until("the parent reverts", || shop.log().contains("reverted level; now level=info"));
    assert!(!shop.log().contains("hidden"));
}

#[test]
fn level_reports_processes_that_do_not_apply_a_change() {
    let shop = Shop(TestEnv::new());
    fs::create_dir(shop.0.ring_dir()).unwrap();
    let outcome = |expected: &str| {
        let (code, output) = shop.run("level", &["debug"]);
        assert!(code == 1 && output.contains(expected), "{code} {output}");
    };
    outcome("no running process has this name");
    shop.level(&["--reset"]);
    let idle = shop.open("level=info");
    outcome("- not confirmed: it has not logged yet");
    idle.info("first");
    wait::until("its first record applies the change", || idle.is_enabled(Severity::Debug));
    idle.close(wait::TIMEOUT).unwrap();
    let disabled = shop.open("level=info&control=off");
    disabled.info("started");
    outcome("- not applied: it has control=off");
    assert!(!disabled.is_enabled(Severity::Debug));
    for arguments in
        [&["db=loud"][..], &["--rate-max", "9"], &["info", "--for", "9"], &["--for=9s"]]
    {
        assert_eq!(shop.run("level", arguments).0, 2, "{arguments:?}");
    }
}

#[test]
fn a_damaged_or_invalid_file_changes_nothing_and_gives_a_warning() {
    let (shop, warnings) = (Shop(TestEnv::new()), Arc::new(Mutex::new(Vec::new())));
    let (mut config, seen) = (shop.config("level=info"), warnings.clone());
    config.on_warning(move |warning| seen.lock().unwrap().push(warning.message.clone()));
    let client = Client::start(&config).unwrap();
    client.info("started");
    shop.level(&["debug"]);
    let valid = fs::read_to_string(shop.control_file()).unwrap();
    let body = valid.split("crc32c").next().unwrap().replace("debug", "loud");
    let invalid = format!("{body}crc32c {:08x}\n", logdrive::checksum::crc32c(body.as_bytes()));
    for (text, reason) in [(valid.replace("debug", "trace"), "checksum"), (invalid, "`loud`")] {
        fs::write(shop.control_file(), text).unwrap();
        wait::until(reason, || warnings.lock().unwrap().iter().any(|it| it.contains(reason)));
        assert!(client.is_enabled(Severity::Debug) && !client.is_enabled(Severity::Trace));
    }
    assert!(shop.level(&["trace"]).contains("applied, level=trace"));
}

#[test]
fn links_are_not_followed_and_the_file_belongs_to_the_service() {
    let shop = Shop(TestEnv::new());
    let (dir, other) = (shop.0.ring_dir().join("shop"), shop.0.file("other"));
    fs::create_dir(shop.0.ring_dir()).unwrap();
    fs::create_dir(&other).unwrap();
    symlink(&other, &dir).unwrap();
    let (code, output) = shop.run("level", &["debug"]);
    assert!(code == 2 && output.contains("cannot write the control file"), "{output}");
    fs::remove_file(&dir).unwrap();
    fs::create_dir(&dir).unwrap();
    // Only root can give the directory away. For other users, the service is the same user.
    let _as_root = std::os::unix::fs::chown(&dir, Some(12345), Some(12345));
    symlink(other.join("target"), shop.control_file()).unwrap();
    assert!(shop.run("level", &["debug"]).1.contains("shop: level=debug for 10 min"));
    let file = shop.control_file().symlink_metadata().unwrap();
    assert!(file.is_file() && file.uid() == dir.metadata().unwrap().uid());
    assert_eq!(fs::read_dir(other).unwrap().count(), 0);
}

#[test]
fn sites_are_merged_over_clients_and_escaped() {
    let shop = Shop(TestEnv::new());
    let clients = [shop.open(""), shop.open("")];
    let line = line!() + 2;
    for client in &clients {
        (0..30).for_each(|n| logdrive::info!(client, "noisy \x1b[2J {}", n));
        for n in 0..20 {
            let name = format!("module{n}");
            client.log_with(Severity::Info, "quiet", &[("logger", name.as_bytes())]).unwrap();
        }
    }
    let mut sites = Value::Null;
    wait::until("both have published", || {
        sites = serde_json::from_str::<Value>(&shop.run("sites", &["--json"]).1).unwrap();
        sites = sites["sites"].take();
        let counts = sites.as_array().unwrap().iter().map(|it| it["records"].as_u64().unwrap());
        counts.sum::<u64>() == 100
    });
    let busiest = ["file", "line", "format", "records"].map(|name| sites[0][name].clone());
    assert_eq!(json!(busiest), json!([file!(), line, "noisy \x1b[2J {}", 60]));
    let table = shop.run("sites", &[]).1;
    assert!(table.lines().nth(1).unwrap().contains(&format!("{}:{line}  noisy ", file!())));
    assert!(!table.contains('\x1b') && table.lines().count() == 22, "{table}");
    let metrics = shop.run("metrics", &[]).1;
    let exported = Vec::from_iter(metrics.lines().filter(|it| it.starts_with("logdrive_site_rec")));
    assert!(exported.len() == 10 && exported[0].ends_with("} 60"), "{metrics}");
    assert!(!metrics.contains('\x1b'));
    drop(clients);
    assert_eq!(shop.run("sites", &[]).0, 1);
}

#[test]
fn the_recorder_ships_for_a_fatal_after_an_error_storm_but_never_a_logger_that_is_off() {
    let shop = Shop(TestEnv::new());
    let client = shop.open("level=info,wire=off&recorder=debug");
    for _ in 0..30 {
        client.debug("context");
        client.error("failed");
    }
    for _ in 0..3 {
        logdrive::debug!(client.named("wire"), "card {}", 4111);
        client.named("wire").error("card");
    }
    client.debug("the cause");
    client.fatal("giving up");
    client.close(wait::TIMEOUT).unwrap();
    let log = shop.log();
    assert!(log.contains("DEBUG the cause") && !log.contains("card"), "{log}");
}

#[test]
fn a_change_fails_while_another_command_holds_the_lock() {
    let shop = Shop(TestEnv::new());
    shop.open("").close(wait::TIMEOUT).unwrap();
    assert_eq!(shop.run("level", &["--reset"]).0, 1, "no process has the name");
    let _client = shop.open("control=eager");
    let directory = fs::File::open(shop.control_file().parent().unwrap()).unwrap();
    directory.lock().unwrap();
    let (code, output) = shop.run("level", &["debug"]);
    assert!(code != 0 && output.contains("another command"), "{output}");
    assert!(!shop.control_file().exists());
}

#[test]
fn dump_ships_the_flight_recorder_once_to_the_destinations_that_follow_the_level() {
    let shop = Shop(TestEnv::new());
    assert_eq!(shop.open("").close(wait::TIMEOUT).map(|_| shop.run("dump", &[]).0), Ok(1));
    let warnings = shop.0.file("warnings.log");
    let other = format!("destination.w=file://{}?level=warn", warnings.display());
    let client = shop.open(&format!("level=info&recorder=debug&{other}"));
    for text in ["first", "second"] {
        client.debug(text);
        assert_eq!(shop.run("dump", &[]), (0, "- shipping its records\n".to_owned()));
    }
    client.debug("never shipped");
    client.close(wait::TIMEOUT).unwrap();
    let log = shop.log();
    let lines = Vec::from_iter(log.lines().map(|line| line.split_once(' ').unwrap().1));
    assert_eq!(lines, ["DEBUG first flight_recorder=dump", "DEBUG second flight_recorder=dump"]);
    assert!(!warnings.exists() && !shop.control_file().exists());
    let client = shop.open("");
    client.info("started");
    let advice = "- it has no flight recorder; set recorder=debug\n";
    assert_eq!(shop.run("dump", &[]), (1, advice.to_owned()));
}
