//! Adapters that are installed for a whole process, beside other layers.

use std::io::Write;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use logdrive::facade::tracing::{Layer, layer};
use logdrive::{Client, facade};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_core::callsite::DefaultCallsite;
use tracing_core::metadata::Kind;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::Context;
use tracing_subscriber::prelude::*;
use tracing_subscriber::registry::{LookupSpan, Registry};

use crate::support::test_env::{TestEnv, cat_lines};
use crate::support::{ReceiverProcess, logdrive, wait};

const URL: &str = "FACADES_GLOBAL_URL";
const SCENARIO: &str = "FACADES_GLOBAL_SCENARIO";

type Slot = Option<Box<dyn tracing_subscriber::Layer<Registry> + Send + Sync>>;

/// Runs a scenario of `child_process`, and returns the delivered messages.
fn delivered(scenario: &str, options: &str) -> Vec<String> {
    let (lines, stderr) = run(scenario, options);
    assert_eq!(stderr, "");
    lines
}

/// Also returns standard error.
fn run(scenario: &str, options: &str) -> (Vec<String>, String) {
    let env = TestEnv::new();
    let receiver = ReceiverProcess::start(&env.receiver_dir(0), &[]);
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["global::child_process", "--exact", "--nocapture"])
        .env(URL, env.url(&[receiver.address], options))
        .env(SCENARIO, scenario)
        .env("RUST_LOG", "shop=info,db=debug")
        .env("LOGDRIVE_CLOSE_DEADLINE", "1m")
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    let lines = cat_lines(&[env.receiver_dir(0)]);
    (lines.into_iter().map(|line| String::from_utf8(line).unwrap()).collect(), stderr.into())
}

#[test]
fn a_level_query_hides_no_event_or_span_from_any_layer() {
    assert_eq!(delivered("console", "level=info"), ["after a query", "in a span"]);
}

#[test]
fn a_level_query_hides_no_event_from_a_layer_with_its_own_filter() {
    assert_eq!(delivered("filtered", ""), ["after a query"]);
}

#[test]
fn a_level_query_in_an_argument_does_not_hide_the_event() {
    assert_eq!(delivered("argument", "level=info"), ["7 rows"]);
}

#[test]
fn the_layer_can_be_added_through_reload_beside_a_filtered_console() {
    assert_eq!(delivered("reload", "level=info"), ["after a query"]);
}

#[test]
fn a_panic_hook_can_log_a_panic_of_a_logged_value() {
    assert_eq!(delivered("panic", ""), ["broken invariant"]);
}

#[test]
fn a_logged_panic_is_in_the_file_when_the_process_aborts() {
    let env = TestEnv::new();
    let path = env.file("app.log");
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["global::child_process", "--exact", "--nocapture"])
        .env(URL, format!("file://{}?layout={{message}}&linger=10s", path.display()))
        .env("LOGDRIVE_RING_DIR", env.ring_dir())
        .env(SCENARIO, "abort")
        .output()
        .unwrap();
    assert_eq!(output.status.code(), None);
    assert_eq!(std::fs::read_to_string(path).unwrap(), "last words\n");
}

#[test]
fn a_logger_keeps_its_client_open_and_the_last_one_closes_it() {
    let env = TestEnv::new();
    let path = env.file("app.log");
    let (file, rings) = (path.display(), env.ring_dir());
    let url = format!("file://{file}?layout={{message}}&linger=10s&ring.dir={}", rings.display());
    let client = Client::open(&url).unwrap();
    let named = client.named("db");
    let stream = client.stream("audit").unwrap();
    client.info("by the client");
    drop(client);
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "by the client\n");
    named.info("by name");
    drop(named);
    stream.info("by stream");
    drop(stream);
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "by the client\nby name\nby stream\n");
}

#[test]
fn a_span_can_record_a_value_that_logs() {
    assert_eq!(delivered("record", ""), ["while formatting", "recorded"]);
}

#[test]
fn the_level_hints_follow_the_client() {
    assert_eq!(delivered("hint", "level=info"), ["round 1"]);
}

#[test]
fn records_after_a_dropped_guard_are_delivered_at_exit() {
    assert_eq!(delivered("guard", "level=info"), ["before", "after"]);
}

#[test]
fn a_record_after_the_close_is_reported() {
    let (lines, stderr) = run("closed", "level=info");
    assert_eq!(lines, ["before"]);
    assert!(stderr.contains("refused 1 record (closed)"), "{stderr}");
}

#[test]
fn log_has_a_level_per_target() {
    assert_eq!(delivered("targets", ""), ["pool warns", "query details", "shop informs"]);
}

#[test]
fn directives_apply_to_targets_and_paths_in_every_adapter() {
    let options = "level=error,db=debug,facades/global.rs=debug,hidden.rs=off";
    assert_eq!(delivered("directives", options), ["tracing", "slog", "log"]);
}

#[test]
fn the_level_command_changes_what_log_and_tracing_enable() {
    let lines = delivered("control", "level=info&name=shop");
    let lines = Vec::from_iter(lines.iter().filter(|line| !line.starts_with("logdrive:")));
    assert_eq!(lines, ["started", "log 1", "tracing 1"]);
}

#[test]
fn the_layer_with_levels_works_in_every_set_up_and_limits_no_other_layer() {
    for set_up in ["alone", "above", "below", "finish", "reloadable", "reload"] {
        assert_eq!(delivered(&format!("levels {set_up}"), ""), ["order", "query"], "{set_up}");
    }
}

#[test]
fn the_level_command_reaches_a_reloaded_layer() {
    let lines = delivered("reloaded control", "level=info&name=shop");
    let lines = Vec::from_iter(lines.iter().filter(|line| !line.starts_with("logdrive:")));
    assert_eq!(lines, ["started", "log 1", "tracing 1"]);
}

#[test]
fn log_follows_the_environment_or_else_its_own_level() {
    assert_eq!(delivered("env RUST_LOG", ""), ["order", "query"]);
    assert_eq!(delivered("env NO_SUCH_VARIABLE", ""), ["unnamed"]);
}

#[test]
fn a_writer_has_the_level_of_a_log_call_and_warns_if_it_needs_one() {
    let (lines, stderr) = run("formatter", "level=warn");
    assert_eq!(lines, ["ERROR: failed"]);
    assert_eq!(stderr.matches("does not know the levels").count(), 1, "{stderr}");
}

#[test]
fn a_formatter_does_not_see_a_redacted_value() {
    let lines = delivered("redacted formatter", "redact=pin,auth");
    assert_eq!(lines, ["INFO: sent [REDACTED] <[REDACTED]> <7>"]);
}

fn levels(client: &Client, set_up: &str) {
    let registry = tracing_subscriber::registry();
    let layer = Layer::new(client);
    match set_up {
        "alone" => registry.with(layer.with_env("RUST_LOG")).init(),
        "above" => registry.with(Console).with(layer.with_env("RUST_LOG")).init(),
        "below" => registry.with(layer.with_env("RUST_LOG")).with(Console).init(),
        "reloadable" => {
            let (layer, _handle) =
                tracing_subscriber::reload::Layer::new(layer.with_env("RUST_LOG"));
            registry.with(Console).with(layer).init();
        }
        "finish" => {
            let subscriber = tracing_subscriber::fmt().with_max_level(Level::TRACE).finish();
            subscriber.with(Console).with(layer.with_env("RUST_LOG")).init();
        }
        _ => {
            let (slot, handle) = tracing_subscriber::reload::Layer::new(Slot::None);
            registry.with(slot).with(Console).init();
            handle.reload(Some(layer.with_env("RUST_LOG").boxed())).unwrap();
        }
    }
    tracing::info!(target: "shop", "order");
    tracing::debug!(target: "shop", "hidden");
    tracing::debug!(target: "db", "query");
    tracing::trace!(target: "db", "hidden");
    let is_alone = set_up == "alone";
    assert_eq!(tracing::debug_span!(target: "shop", "hidden").is_disabled(), is_alone);
    assert_eq!(CONSOLE_EVENTS.load(Ordering::Relaxed), if is_alone { 0 } else { 4 });
}

fn log_with_env(client: &Client, variable: &str) {
    facade::log::Bridge::new(client).with_env(variable).install(log::LevelFilter::Warn).unwrap();
    log::info!(target: "shop", "order");
    log::debug!(target: "shop", "hidden");
    log::debug!(target: "db::pool", "query");
    log::error!(target: "web", "unnamed");
}

/// Writes to its stream as fern does.
struct Formatter(Mutex<facade::Writer>);

impl log::Log for Formatter {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        let mut writer = self.0.lock().unwrap();
        write!(writer, "{}: {}", record.level(), record.args()).unwrap();
        for value in
            ["pin", "order"].iter().filter_map(|key| record.key_values().get((*key).into()))
        {
            write!(writer, " <{value}>").unwrap();
        }
        writeln!(writer).unwrap();
    }

    fn flush(&self) {}
}

fn formatter(client: &Client) {
    let formatter = Formatter(facade::Writer::new(client).into());
    facade::log::install_formatter(formatter, log::LevelFilter::Info).unwrap();
    log::info!("hidden");
    log::error!("failed");
    writeln!(facade::Writer::new(client), "without a level").unwrap();
}

fn redacted_formatter(client: &Client) {
    let formatter = Formatter(facade::Writer::new(client).into());
    facade::log::install_formatter(formatter, log::LevelFilter::Info).unwrap();
    log::info!(pin = 12, auth = "open sesame", order = 7; "sent {}", "open sesame");
}

fn directives(client: &Client) {
    use log::Log as _;

    tracing_subscriber::registry().with(layer(client)).init();
    tracing::debug!(target: "web", "tracing");
    tracing::trace!(target: "db", "hidden");
    let root = slog::Logger::root(facade::slog::Drain::new(client), slog::o!());
    slog::info!(root, "slog");
    let bridge = facade::log::Bridge::new(client);
    for (target, file, text) in
        [("db::pool", "a.rs", "log"), ("dbus", "a.rs", "hidden"), ("db", "hidden.rs", "hidden")]
    {
        let mut record = log::Record::builder();
        record.level(log::Level::Debug).target(target).file(Some(file));
        bridge.log(&record.args(format_args!("{text}")).build());
    }
}

fn control(client: &Client, is_reloaded: bool) {
    let _guard = facade::log::install(client, log::LevelFilter::Warn).unwrap();
    let registry = tracing_subscriber::registry();
    if is_reloaded {
        let (slot, handle) = tracing_subscriber::reload::Layer::new(Slot::None);
        tracing::subscriber::set_global_default(registry.with(slot)).unwrap();
        handle.reload(Some(Layer::new(client).with_levels(LevelFilter::INFO).boxed())).unwrap();
        // With `tracing-log`, a reload sets this level.
        log::set_max_level(log::LevelFilter::Warn);
    } else {
        tracing::subscriber::set_global_default(registry.with(layer(client))).unwrap();
    }
    let url = std::env::var(URL).unwrap();
    let rings = url.split(['?', '&']).find_map(|it| it.strip_prefix("ring.dir=")).unwrap();
    // The command fails for a rule that matches no known logger.
    client.named("db").info("started");
    for (round, argument) in ["--reset", "db=debug", "--reset"].into_iter().enumerate() {
        assert!(logdrive(&["level", "shop", argument, "--dir", rings]).status.success());
        log::debug!(target: "db::pool", "log {round}");
        tracing::debug!(target: "db::pool", "tracing {round}");
        log::info!(target: "web", "below the level given to install");
        tracing::debug!(target: "web", "below the client's level");
    }
    assert_eq!(log::max_level(), log::LevelFilter::Warn);
    assert_eq!(LevelFilter::current(), LevelFilter::INFO);
}

fn reload(client: &Client) {
    let (slot, handle) = tracing_subscriber::reload::Layer::new(None::<facade::tracing::Layer>);
    tracing_subscriber::registry().with(slot).with(Console.with_filter(LevelFilter::INFO)).init();
    tracing::error!("before the reload");
    handle.reload(Some(facade::tracing::Layer::new(client))).unwrap();
    query();
    tracing::error!("after a query");
    tracing::debug!("disabled");
    assert_eq!(CONSOLE_EVENTS.load(Ordering::Relaxed), 2);
}

fn panic(client: &Client) {
    tracing_subscriber::registry().with(layer(client)).init();
    std::panic::set_hook(Box::new(|it| {
        tracing::error!("{}", it.payload().downcast_ref::<&str>().unwrap())
    }));
    let log = || tracing::info!("{}", std::fmt::from_fn(|_| panic!("broken invariant")));
    assert!(std::panic::catch_unwind(log).is_err());
}

fn record(client: &Client) {
    tracing_subscriber::registry().with(layer(client)).init();
    let span = tracing::info_span!("job", state = tracing::field::Empty).entered();
    let logs = std::fmt::from_fn(|f| {
        tracing::info!("while formatting");
        f.write_str("done")
    });
    span.record("state", tracing::field::display(logs));
    tracing::info!("recorded");
}

fn hint(client: &Client) {
    tracing_subscriber::registry().with(layer(client)).init();
    assert_eq!(LevelFilter::current(), LevelFilter::INFO);
    // `init` does this when `tracing-log` is enabled.
    log::set_max_level(log::LevelFilter::Info);
    for round in 0..2 {
        tracing::debug!("round {round}");
        client.set_level(logdrive::Severity::Debug);
    }
    assert_eq!(log::max_level(), log::LevelFilter::Debug);
}

fn targets(client: &Client) {
    let bridge = facade::log::Bridge::new(client)
        .with_target_level("sqlx::query", log::LevelFilter::Debug)
        .with_target_level("sqlx", log::LevelFilter::Warn);
    let _guard = bridge.install(log::LevelFilter::Info).unwrap();
    log::info!(target: "sqlx::pool", "hidden");
    log::warn!(target: "sqlx::pool", "pool warns");
    log::debug!(target: "sqlx::query", "query details");
    log::debug!(target: "shop", "hidden");
    log::info!(target: "shop", "shop informs");
}

#[test]
fn child_process() {
    let Ok(scenario) = std::env::var(SCENARIO) else { return };
    let client = Client::open(&std::env::var(URL).unwrap()).unwrap();
    let registry = tracing_subscriber::registry();
    match scenario.as_str() {
        "console" => {
            let console = Console.with_filter(LevelFilter::INFO);
            registry.with(console).with(layer(&client)).init();
            query();
            tracing::error!("after a query");
            query();
            tracing::info_span!("request").in_scope(|| tracing::error!("in a span"));
            tracing::debug!("disabled");
            let seen = [&CONSOLE_EVENTS, &CONSOLE_SPANS].map(|it| it.load(Ordering::Relaxed));
            assert_eq!(seen, [2, 1]);
        }
        "filtered" => {
            registry.with(layer(&client).with_filter(LevelFilter::INFO)).init();
            query();
            tracing::error!("after a query");
        }
        "argument" => {
            registry.with(layer(&client)).init();
            tracing::error!("{} rows", query());
        }
        "reload" => reload(&client),
        "panic" => panic(&client),
        "record" => record(&client),
        "directives" => directives(&client),
        "control" => control(&client, false),
        "reloaded control" => control(&client, true),
        "formatter" => formatter(&client),
        "redacted formatter" => redacted_formatter(&client),
        "hint" => hint(&client),
        "targets" => targets(&client),
        "guard" | "closed" => {
            registry.with(layer(&client)).init();
            let guard = facade::Guard::new(&client);
            tracing::info!("before");
            if scenario == "guard" {
                drop(guard);
            } else {
                guard.close(wait::TIMEOUT).unwrap();
            }
            tracing::info!("after");
            return;
        }
        "abort" => {
            registry.with(layer(&client)).init();
            std::panic::set_hook(Box::new(|panic| {
                tracing::error!("{}", panic.payload().downcast_ref::<&str>().unwrap());
                std::process::abort();
            }));
            panic!("last words");
        }
        other => match other.split_once(' ') {
            Some(("levels", set_up)) => levels(&client, set_up),
            Some(("env", variable)) => log_with_env(&client, variable),
            _ => panic!("no scenario {other}"),
        },
    }
    assert!(client.flush_checked(wait::TIMEOUT).unwrap().is_complete());
    client.close(wait::TIMEOUT).unwrap();
}

/// Asks whether DEBUG is enabled and logs nothing, as `log_enabled!` does through `tracing-log`.
fn query() -> u32 {
    static CALLSITE: DefaultCallsite = DefaultCallsite::new(&METADATA);
    static METADATA: Metadata<'static> = tracing_core::metadata! {
        name: "log event",
        target: "driver",
        level: Level::DEBUG,
        fields: &[],
        callsite: &CALLSITE,
        kind: Kind::EVENT,
    };
    tracing::dispatcher::get_default(|dispatch| dispatch.enabled(&METADATA));
    7
}

static CONSOLE_EVENTS: AtomicU64 = AtomicU64::new(0);
static CONSOLE_SPANS: AtomicU64 = AtomicU64::new(0);

struct Console;

impl<S: Subscriber + for<'a> LookupSpan<'a>> tracing_subscriber::Layer<S> for Console {
    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        CONSOLE_EVENTS.fetch_add(1, Ordering::Relaxed);
        CONSOLE_SPANS.fetch_add(context.event_span(event).is_some().into(), Ordering::Relaxed);
    }
}
