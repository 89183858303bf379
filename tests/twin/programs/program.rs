//! Executes a plan (see `../plan.py`) with `log`, `tracing` or slog.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "an application starts its own threads")]
#![allow(unsafe_code, reason = "exit handlers, signals and fork need the C library")]

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::panic::UnwindSafe;
use std::process::{self, Command, ExitCode, ExitStatus};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Barrier, LazyLock, OnceLock};
use std::time::{Duration, UNIX_EPOCH};
use std::{env, thread};

use logdrive::{Client, facade};
use slog::Drain;
use tracing_subscriber::filter::{LevelFilter, dynamic_filter_fn, filter_fn};
use tracing_subscriber::fmt::format::debug_fn;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{Layer, Registry, fmt};

const ROUND_LINES: usize = 5;
const SIGNAL_DELIVERIES: usize = 2;
const HANDLER_EXIT_STATUS: i32 = 4;
const NOBODY: u32 = 65534;

static LINES: LazyLock<Vec<String>> =
    LazyLock::new(|| fs::read_to_string("lines").unwrap().lines().map(str::to_owned).collect());
static JOURNAL: LazyLock<File> = LazyLock::new(|| open_for_append("journal"));
static SLOG: OnceLock<slog::Logger> = OnceLock::new();
/// Replaces the planned role in a forked child.
static ROLE: OnceLock<String> = OnceLock::new();
/// The level of the twin's `tracing` layer.
static TRACES_DEBUG: AtomicBool = AtomicBool::new(false);
static HANDLER_CALLS: AtomicUsize = AtomicUsize::new(0);

fn planned(name: &str) -> String {
    env::var(format!("TWIN_{name}")).unwrap()
}

fn open_for_append(path: &str) -> File {
    File::options().append(true).create(true).open(path).unwrap()
}

fn write_line(mut file: &File, line: &str) {
    file.write_all(format!("{line}\n").as_bytes()).unwrap();
}

/// A line's text, which counts its conversions.
struct Text {
    identity: String,
    plain: String,
}

impl Text {
    fn count(&self) -> &str {
        write_line(&JOURNAL, &format!("call argument {}", self.identity));
        &self.plain
    }

    /// A macro evaluates its argument only if the call is enabled.
    fn argument(&self) -> &dyn Display {
        match planned("ARGUMENT").as_str() {
            "object" => self,
            "supplier" => {
                self.count();
                &self.plain
            }
            _ => &self.plain,
        }
    }
}

impl Display for Text {
    fn fmt(&self, output: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        output.write_str(self.count())
    }
}

fn second_file() -> Option<File> {
    if planned("SECOND") == "none" {
        return None;
    }
    Some(open_for_append("second.log"))
}

/// Passes each record to the sink and to the second output.
struct Tee(Box<dyn log::Log>, FileSink);

impl log::Log for Tee {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        self.0.log(record);
        log::Log::log(&self.1, record);
    }

    fn flush(&self) {}
}

/// The twin's sink for `log` and slog, which have none of their own.
struct FileSink(File);

impl log::Log for FileSink {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        planned("OVERRIDE") != "filter" || metadata.target() != "cards"
    }

    fn log(&self, record: &log::Record<'_>) {
        if self.enabled(record.metadata()) {
            write_line(&self.0, &record.args().to_string());
        }
    }

    fn flush(&self) {}
}

impl Drain for FileSink {
    type Ok = ();
    type Err = slog::Never;

    fn log(&self, record: &slog::Record<'_>, _: &slog::OwnedKVList) -> Result<(), slog::Never> {
        write_line(&self.0, &record.msg().to_string());
        Ok(())
    }
}

fn bridge(client: &Client) -> facade::log::Bridge {
    let bridge = facade::log::Bridge::new(client);
    if planned("OVERRIDE") == "filter" {
        return bridge.with_target_level("cards", log::LevelFilter::Off);
    }
    bridge
}

fn open_log(client: Option<&Client>) -> Option<facade::Guard> {
    let level = planned("LEVEL").parse().unwrap();
    let second = second_file();
    let mut logger: Box<dyn log::Log> = match client {
        Some(client) if second.is_none() => {
            return Some(bridge(client).install(level).unwrap().keep_open());
        }
        Some(client) => Box::new(bridge(client)),
        None => Box::new(FileSink(open_for_append("own.log"))),
    };
    if let Some(second) = second {
        logger = Box::new(Tee(logger, FileSink(second)));
    }
    log::set_boxed_logger(logger).unwrap();
    log::set_max_level(level);
    None
}

fn open_tracing(client: Option<&Client>) {
    let writer = || match client {
        Some(client) => BoxMakeWriter::new(facade::Writer::new(client)),
        None => BoxMakeWriter::new(open_for_append("own.log")),
    };
    let masking_fields = debug_fn(|output, _, value| {
        output.write_str(&format!("{value:?}").replace("hunter2", "[REDACTED]"))
    });
    let level: LevelFilter = planned("LEVEL").parse().unwrap();
    let layer: Box<dyn Layer<Registry> + Send + Sync> = match client {
        _ if planned("OVERRIDE") == "formatter" => {
            fmt::layer().fmt_fields(masking_fields).with_writer(writer()).with_filter(level).boxed()
        }
        Some(client) => facade::tracing::Layer::new(client).with_levels(level).boxed(),
        None => {
            set_level(&planned("LEVEL"));
            let current = dynamic_filter_fn(|event, _| {
                *event.level() <= LevelFilter::INFO || TRACES_DEBUG.load(Ordering::SeqCst)
            });
            fmt::layer().with_writer(writer()).with_filter(current).boxed()
        }
    };
    let hides_cards = planned("OVERRIDE") == "filter";
    let filter = filter_fn(move |event| !hides_cards || event.target() != "cards");
    let second = second_file().map(|it| fmt::layer().without_time().with_writer(it));
    tracing_subscriber::registry()
        .with(layer.with_filter(filter))
        .with(second.map(|it| it.with_filter(level)))
        .init();
}

fn open_slog(drain: impl slog::SendSyncRefUnwindSafeDrain + UnwindSafe + 'static) {
    let hides_cards = planned("OVERRIDE") == "filter";
    let drain = drain.filter(move |it| !hides_cards || !it.msg().to_string().contains("card"));
    let level = planned("LEVEL").parse().unwrap();
    let logger = match second_file() {
        Some(second) => {
            let both = slog::Duplicate::new(drain, FileSink(second));
            slog::Logger::root(both.filter_level(level).ignore_res(), slog::o!())
        }
        None => slog::Logger::root(drain.filter_level(level).ignore_res(), slog::o!()),
    };
    SLOG.set(logger).unwrap();
}

fn set_level(level: &str) {
    if planned("FRAMEWORK") == "log" {
        log::set_max_level(level.parse().unwrap());
    } else {
        TRACES_DEBUG.store(level == "debug", Ordering::SeqCst);
    }
}

fn open() -> Option<facade::Guard> {
    let client = env::var("TWIN_URL").ok().map(|url| Client::open(&url).unwrap());
    match (planned("FRAMEWORK").as_str(), client.as_ref()) {
        ("log", client) => return open_log(client),
        ("tracing", client) => open_tracing(client),
        (_, Some(client)) => open_slog(facade::slog::Drain::new(client)),
        (_, None) => open_slog(FileSink(open_for_append("own.log"))),
    }
    None
}

fn emit(severity: &str, text: &Text) {
    let slog = || SLOG.get().unwrap();
    let is_card = text.plain.contains("card");
    match (planned("FRAMEWORK").as_str(), severity) {
        ("log", "D") => log::debug!("{}", text.argument()),
        ("log", "I") if is_card => log::info!(target: "cards", "{}", text.argument()),
        ("log", "I") => log::info!("{}", text.argument()),
        ("log", _) => log::error!("{}", text.argument()),
        ("tracing", "D") => tracing::debug!("{}", text.argument()),
        ("tracing", "I") if is_card => tracing::info!(target: "cards", "{}", text.argument()),
        ("tracing", "I") => tracing::info!("{}", text.argument()),
        ("tracing", _) => tracing::error!("{}", text.argument()),
        (_, "D") => slog::debug!(slog(), "{}", text.argument()),
        (_, "I") => slog::info!(slog(), "{}", text.argument()),
        (_, "E") => slog::error!(slog(), "{}", text.argument()),
        _ => slog::crit!(slog(), "{}", text.argument()),
    }
}

fn log(source: &str, number: usize) {
    let (severity, text) = LINES[number % LINES.len()].split_once(' ').unwrap();
    let role = ROLE.get().cloned().unwrap_or_else(|| planned("ROLE"));
    let identity = format!("{role}.{source} {number}");
    let text = Text { plain: format!("@@{identity} {text} @@"), identity };
    emit(if source == "fatal" { "F" } else { severity }, &text);
    write_line(&JOURNAL, &text.identity);
}

fn log_many(source: &str, count: usize) {
    for number in 0..count {
        log(source, number);
    }
}

fn log_if_late(logger: &str) {
    if planned("LATE").contains(logger) {
        log_many(logger, ROUND_LINES);
    }
}

fn log_forever(source: &str, busy: &Barrier) {
    let pause = Duration::from_millis(planned("PAUSE_MS").parse().unwrap());
    log_many(source, ROUND_LINES);
    busy.wait();
    for number in ROUND_LINES..usize::MAX {
        log(source, number);
        thread::sleep(pause);
    }
}

extern "C" fn first_handler() {
    log_if_late("first_handler");
}

extern "C" fn second_handler() {
    log_if_late("second_handler");
}

fn at_exit(handler: extern "C" fn()) {
    // SAFETY: the handler cannot unwind, and is part of the executable.
    unsafe { libc::atexit(handler) };
}

/// Returns the child's status as a shell reports it.
fn run_child() -> u8 {
    // SAFETY: the only other threads are logdrive's, which supports fork.
    let child = unsafe { libc::fork() };
    if child == 0 {
        ROLE.set("child".to_owned()).unwrap();
        log_many("main", ROUND_LINES);
        process::exit(0);
    }
    let mut status = 0;
    // SAFETY: `status` is valid for writes.
    unsafe { libc::waitpid(child, &mut status, 0) };
    let status = ExitStatus::from_raw(status);
    status.code().unwrap_or_else(|| 128 + status.signal().unwrap()).try_into().unwrap()
}

fn note_ending() {
    write_line(&JOURNAL, &format!("ending {}", UNIX_EPOCH.elapsed().unwrap().as_millis()));
}

fn await_test(entry: &str) {
    write_line(&JOURNAL, entry);
    io::stdin().read_exact(&mut [0]).unwrap();
}

fn daemonize(kind: &str) {
    log_many("starter", ROUND_LINES);
    // SAFETY: the only other threads are logdrive's, which supports fork.
    assert_eq!(unsafe { libc::daemon(1, 1) }, 0);
    if kind == "chroot" {
        std::os::unix::fs::chroot(".").unwrap();
    }
    if kind != "plain" {
        // SAFETY: changing the group has no preconditions.
        assert_eq!(unsafe { libc::setgid(NOBODY) }, 0);
        // SAFETY: changing the user has no preconditions.
        assert_eq!(unsafe { libc::setuid(NOBODY) }, 0);
    }
    await_test(&format!("daemon {}", process::id()));
}

fn take_steps() {
    for (index, level) in planned("STEPS").split_terminator(',').enumerate() {
        if level != "keep" {
            set_level(level);
        }
        await_test(&format!("waiting {index}"));
        log_many(&format!("step{index}"), ROUND_LINES);
    }
}

/// The main thread raises the signal itself, so this interrupts nothing.
fn handle_signal(moment: &str) {
    let calls = HANDLER_CALLS.fetch_add(1, Ordering::SeqCst) + 1;
    write_line(&JOURNAL, &format!("call handler_{moment} host.signal {calls}"));
    log("handler", calls * ROUND_LINES);
    if planned(moment) == "exit" {
        process::exit(HANDLER_EXIT_STATUS);
    }
}

extern "C" fn earlier_signal_handler(_: libc::c_int) {
    handle_signal("BEFORE");
}

extern "C" fn later_signal_handler(_: libc::c_int) {
    handle_signal("AFTER");
}

fn install_signal_action(moment: &str, handler: extern "C" fn(libc::c_int)) {
    let action = match planned(moment).as_str() {
        "none" => return,
        "ignore" => libc::SIG_IGN,
        _ => handler as libc::sighandler_t,
    };
    // SAFETY: the action is SIG_IGN or a function of the right type.
    unsafe { libc::signal(libc::SIGTERM, action) };
}

fn raise_sigterm() {
    // SAFETY: raising a signal has no preconditions.
    unsafe { libc::raise(libc::SIGTERM) };
}

fn cause_signals() {
    for delivery in 0..SIGNAL_DELIVERIES {
        note_ending();
        raise_sigterm();
        log_many(&format!("survivor{delivery}"), ROUND_LINES);
    }
}

fn end_as(end: &str) {
    match end {
        "exit" => process::exit(3),
        "exception" => panic!("uncaught"),
        "abort" => process::abort(),
        "fatal" => {
            log("fatal", ROUND_LINES - 1);
            process::abort();
        }
        "sigterm" => raise_sigterm(),
        "exec" => panic!("{}", Command::new("/bin/sh").args(["-c", "exit 5"]).exec()),
        _ => {}
    }
}

fn main() -> ExitCode {
    let count = planned("COUNT").parse().unwrap();
    at_exit(first_handler);
    install_signal_action("BEFORE", earlier_signal_handler);
    let _guard = open();
    install_signal_action("AFTER", later_signal_handler);
    at_exit(second_handler);
    if planned("DAEMON") != "none" {
        daemonize(&planned("DAEMON"));
    }
    take_steps();
    let mut status = 0;
    if planned("END") == "fork" {
        log_many("parent", count);
        status = run_child();
    }
    let threads: usize = planned("THREADS").parse().unwrap();
    let busy = Arc::new(Barrier::new(threads + 1));
    for index in 0..threads {
        let busy = Arc::clone(&busy);
        thread::spawn(move || log_forever(&format!("thread{index}"), &busy));
    }
    busy.wait();
    log_many("main", count);
    if planned("SIGNAL") != "0" {
        cause_signals();
    }
    note_ending();
    end_as(&planned("END"));
    ExitCode::from(status)
}
