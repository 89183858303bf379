//! `logdrive level` and `logdrive sites`, against clients in this process and in forked children.

use std::any::Any;
use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use logdrive::{Client, Config, Severity};
use serde_json::{Value, json};

use crate::support::test_env::TestEnv;
use crate::support::{logdrive, process, timing, wait};

/// An application named `shop` that logs to a file.
struct Shop {
    env: TestEnv,
    _forks: Box<dyn Any>,
}

/// A forked child has the clients of all running tests, and their commands would list it.
static FORKS: RwLock<()> = RwLock::new(());

impl Shop {
    fn new() -> Self {
        let guard = FORKS.read().unwrap_or_else(PoisonError::into_inner);
        Self { env: TestEnv::new(), _forks: Box::new(guard) }
    }

    fn forking() -> Self {
        let guard = FORKS.write().unwrap_or_else(PoisonError::into_inner);
        Self { env: TestEnv::new(), _forks: Box::new(guard) }
    }

    fn config(&self, options: &str) -> Config {
        let (file, rings) = (self.env.file("shop.log"), self.env.ring_dir());
        let (file, rings) = (file.display(), rings.display());
        Config::from_url(&format!("file://{file}?name=shop&ring.dir={rings}&{options}")).unwrap()
    }

    fn open(&self, options: &str) -> Client {
        Client::start(&self.config(options)).unwrap()
    }

    /// Returns the exit code and the output.
    fn run(&self, command: &str, arguments: &[&str]) -> (i32, String) {
        let rings = self.env.ring_dir();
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
        fs::read_to_string(self.env.file("shop.log")).unwrap_or_default()
    }

    fn control_file(&self) -> PathBuf {
        self.env.ring_dir().join("shop/@control")
    }
}

#[test]
fn level_change_overrides_configured_levels_and_applies_to_later_processes() {
    let shop = Shop::new();
    let client = shop.open("level=info,net=error");
    client.named("db").info("started");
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
    assert!(!log.contains("hidden") && !shop.env.ring_dir().join("shop").exists(), "{log}");
}

#[test]
fn the_environment_names_the_ring_directory_of_a_command() {
    let shop = Shop::new();
    let client = shop.open("");
    client.info("started");
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_logdrive"));
    let output =
        command.args(["level", "shop"]).env("LOGDRIVE_RING_DIR", shop.env.ring_dir()).output();
    let printed = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(printed.contains(&format!("PID {}:", std::process::id())), "{printed}");
}

#[test]
fn timed_level_change_expires_in_a_silenced_forked_child() {
    let shop = Shop::forking();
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
    timing::assert_limit(!shop.log().contains("hidden"), "the change did not hide the next record");
}

#[test]
fn level_reports_processes_that_do_not_apply_a_change() {
    let shop = Shop::new();
    fs::create_dir(shop.env.ring_dir()).unwrap();
    let outcome = |expected: &str| {
        let (code, output) = shop.run("level", &["debug"]);
        assert!(code == 1 && output.contains(expected), "{code} {output}");
    };
    outcome("no running process has this name");
    shop.level(&["--reset"]);
    let idle = shop.open("level=info");
    assert!(shop.level(&["debug"]).contains("- follows at its next call"));
    idle.debug("first");
    let (code, output) = shop.run("level", &["debug,DB=trace"]);
    assert!(code == 1 && output.contains("no known logger or file matches DB;"), "{output}");
    idle.close(wait::TIMEOUT).unwrap();
    assert!(shop.log().contains("DEBUG first"));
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
    let (shop, warnings) = (Shop::new(), Arc::new(Mutex::new(Vec::new())));
    let (mut config, seen) = (shop.config("level=info"), warnings.clone());
    config.on_warning(move |warning| seen.lock().unwrap().push(warning.message.clone()));
    let client = Client::start(&config).unwrap();
    client.info("started");
    shop.level(&["debug"]);
    let valid = fs::read_to_string(shop.control_file()).unwrap();
    let body = valid.split("crc32c").next().unwrap().replace("debug", "db=loud");
    let invalid = format!(
        "{body}crc32c {:08x}\n",
        logdrive::internals::bindings::checksum::crc32c(body.as_bytes())
    );
    for (text, reason) in [(valid.replace("debug", "trace"), "checksum"), (invalid, "`db=loud`")] {
        fs::write(shop.control_file(), text).unwrap();
        wait::until(reason, || warnings.lock().unwrap().iter().any(|it| it.contains(reason)));
        assert!(client.is_enabled(Severity::Debug) && !client.is_enabled(Severity::Trace));
    }
    assert!(shop.level(&["trace"]).contains("applied, level=trace"));
}

#[test]
fn links_are_not_followed_and_the_file_belongs_to_the_service() {
    let shop = Shop::new();
    let (dir, other) = (shop.env.ring_dir().join("shop"), shop.env.file("other"));
    fs::create_dir(shop.env.ring_dir()).unwrap();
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
    let shop = Shop::new();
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
fn the_attributes_template_and_target_do_not_name_a_site() {
    let shop = Shop::new();
    let client = shop.open("");
    client.log_with(Severity::Info, "sent", &[("target", b"made-up")]).unwrap();
    client
        .log_with(Severity::Info, "sent", &[("logger", b"db"), ("template", b"made-up")])
        .unwrap();
    wait::until("both have a row", || shop.run("sites", &[]).1.lines().count() == 3);
    for command in ["sites", "metrics"] {
        let output = shop.run(command, &[]).1;
        assert!(output.contains("(any message)") && !output.contains("made-up"), "{output}");
    }
}

#[test]
fn loggers_that_share_a_line_have_a_row_each_but_one_series() {
    let shop = Shop::new();
    let clients = [shop.open(""), shop.open("")];
    for (client, logger) in clients.iter().zip(["db", "web"]) {
        let attributes: [(&str, &[u8]); 3] = [
            ("logger", logger.as_bytes()),
            ("code.file.path", b"log.py"),
            ("code.line.number", b"7"),
        ];
        client.log_with(Severity::Info, "wrapped", &attributes).unwrap();
    }
    wait::until("both have a row", || shop.run("sites", &[]).1.matches("log.py:7").count() == 2);
    let metrics = shop.run("metrics", &[]).1;
    let exported = Vec::from_iter(metrics.lines().filter(|it| it.starts_with("logdrive_site_rec")));
    assert!(exported.len() == 1 && exported[0].ends_with("} 2"), "{exported:?}");
}

#[test]
fn the_recorder_ships_for_a_fatal_after_an_error_storm_but_never_a_logger_that_is_off() {
    let shop = Shop::new();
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
    let shop = Shop::new();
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
    let shop = Shop::new();
    assert_eq!(shop.open("").close(wait::TIMEOUT).map(|_| shop.run("dump", &[]).0), Ok(1));
    let warnings = shop.env.file("warnings.log");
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
    assert_eq!(fs::read_to_string(warnings).unwrap_or_default(), "");
    assert!(!shop.control_file().exists());
    let client = shop.open("");
    client.info("started");
    let advice = "- it has no flight recorder; set recorder=debug\n";
    assert_eq!(shop.run("dump", &[]), (1, advice.to_owned()));
}

#[test]
fn a_change_reaches_a_forked_worker_that_has_never_logged() {
    let shop = Shop::forking();
    let client = shop.open("level=warn");
    let child = process::fork(|| {
        wait::until("the child is verbose", || {
            logdrive::debug!(client, "from the child {}", 1);
            shop.log().contains("from the child")
        });
        client.clone().close(wait::TIMEOUT).is_ok()
    });
    shop.level(&["debug"]);
    process::wait_for(child);
}

#[test]
fn one_statement_can_be_limited_and_sites_shows_what_was_suppressed() {
    let shop = Shop::new();
    let client = shop.open("");
    let line = line!() + 3;
    let burst = || {
        for n in 0..100 {
            logdrive::info!(client, "noisy {}", n);
            logdrive::info!(client, "wanted {}", n);
        }
    };
    burst();
    assert_eq!(shop.run("level", &["--rate-max", "control.rs=0/s"]).0, 2);
    shop.level(&["--rate-max", &format!("control.rs:{line}=10/h")]);
    burst();
    wait::until("sites has the count", || {
        let all = serde_json::from_str::<Value>(&shop.run("sites", &["--json"]).1).unwrap();
        all["sites"]
            .as_array()
            .unwrap()
            .iter()
            .any(|it| it["line"] == line && it["suppressed"] == 90)
    });
    client.close(wait::TIMEOUT).unwrap();
    let counts = ["INFO noisy", "INFO wanted"].map(|text| shop.log().matches(text).count());
    assert_eq!(counts, [110, 200]);
}

#[test]
fn a_panic_and_an_exit_with_an_error_ship_the_recorder() {
    let shop = Shop::forking();
    for (text, status) in [("success", 0), ("failure", 1), ("panic", 0)] {
        process::status_of(process::fork(|| {
            let client = shop.open("level=info&recorder=debug");
            client.debug(format!("before the {text}"));
            if text == "panic" {
                std::thread::scope(|it| it.spawn(|| panic!("expected")).join().unwrap_err());
            }
            std::process::exit(status)
        }));
    }
    let log = shop.log();
    let lines = Vec::from_iter(log.lines().map(|line| line.split_once(' ').unwrap().1));
    let failure = "DEBUG before the failure flight_recorder=exit";
    let expected = [failure, "DEBUG before the panic flight_recorder=panic"];
    assert_eq!(lines, expected[usize::from(cfg!(target_env = "musl"))..]);
}

mod through_tracing {
    use logdrive::facade::tracing::Layer;
    use tracing_subscriber::filter::{LevelFilter, Targets};
    use tracing_subscriber::layer::SubscriberExt as _;
    use tracing_subscriber::registry;

    use super::*;

    /// Runs `body` in a child whose global `tracing` subscriber is `subscriber`.
    fn with_tracing<S>(
        shop: &Shop,
        options: &str,
        subscriber: fn(&Client) -> S,
        body: impl FnOnce(),
    ) where
        S: tracing::Subscriber + Send + Sync,
    {
        process::wait_for(process::fork(|| {
            let client = shop.open(options);
            tracing::subscriber::set_global_default(subscriber(&client)).unwrap();
            body();
            client.close(wait::TIMEOUT).is_ok()
        }));
    }

    #[test]
    fn level_reports_a_tracing_filter_that_hides_the_change() {
        let shop = Shop::forking();
        let subscriber = |it: &Client| registry().with(LevelFilter::INFO).with(Layer::new(it));
        with_tracing(&shop, "", subscriber, || {
            tracing::info!("started");
            let (code, output) = shop.run("level", &["debug"]);
            assert!(code == 1 && output.contains("a tracing filter discards"), "{output}");
        });
    }

    #[test]
    fn level_and_dump_report_a_global_filter_that_is_stricter_for_the_application() {
        let shop = Shop::forking();
        let subscriber = |it: &Client| {
            let filter: Targets = "warn,hyper=info".parse().unwrap();
            registry().with(filter).with(Layer::new(it).with_env("NO_SUCH_VARIABLE"))
        };
        with_tracing(&shop, "recorder=debug", subscriber, || {
            tracing::warn!("started");
            for (command, arguments) in [("dump", &[][..]), ("level", &["info"])] {
                let (code, output) = shop.run(command, arguments);
                assert!(code == 1 && output.contains("a tracing filter discards"), "{output}");
            }
        });
    }

    #[test]
    fn the_applications_filter_decides_by_target_and_hides_its_spans() {
        let shop = Shop::forking();
        let subscriber = |it: &Client| {
            let filter: Targets = "info,cli=warn,tower=debug,wire=off,sql=warn".parse().unwrap();
            registry().with(Layer::new(it).with_levels(filter))
        };
        with_tracing(&shop, "recorder=debug", subscriber, || {
            let _server = tracing::info_span!(target: "web", "server").entered();
            for password in ["good", "bad"] {
                let _request = tracing::debug_span!(target: "web", "request", password).entered();
                tracing::debug!(target: "db", "query");
                tracing::debug!(target: "wire", "hidden");
                tracing::debug!(target: "sql", "hidden");
                if password == "bad" {
                    tracing::error!(target: "db", "failed");
                }
            }
            tracing::info!("hidden");
            tracing::info!(target: "audit", "paid");
            tracing::debug!(target: "tower_http", "served");
        });
        let log = shop.log();
        let mut lines = Vec::from_iter(log.lines().map(|line| line.split_once(' ').unwrap().1));
        lines.sort_unstable();
        let expected = [
            "DEBUG query target=db span=server:request password=bad flight_recorder=error",
            "DEBUG served target=tower_http span=server",
            "ERROR failed target=db span=server",
            "INFO paid target=audit span=server",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn a_quiet_tracing_service_follows_and_an_error_ships_only_its_request() {
        let shop = Shop::forking();
        let subscriber = |it: &Client| registry().with(Layer::new(it).with_env("NO_SUCH_VARIABLE"));
        with_tracing(&shop, "level=info&recorder=debug", subscriber, || {
            let [good, bad] = [1, 2].map(|id| tracing::info_span!("request", id));
            for (span, text) in [(&good, "good"), (&bad, "bad")] {
                std::thread::scope(|scope| {
                    _ = scope.spawn(|| span.in_scope(|| tracing::debug!("{text} work")))
                });
                span.in_scope(|| tracing::debug!(target: "db", "{text} query"));
            }
            bad.in_scope(|| tracing::error!("failed"));
            shop.level(&["db=trace"]);
            tracing::trace!(target: "db", "raised");
        });
        let log = shop.log();
        let counts =
            ["DEBUG bad ", "DEBUG good ", "TRACE raised"].map(|text| log.matches(text).count());
        assert_eq!(counts, [2, 0, 1], "{log}");
    }
}
