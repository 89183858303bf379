//! Executes a plan (see `../plan.py`) with `log`, `tracing` or slog.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "an application starts its own threads")]
#![allow(unsafe_code, reason = "exit handlers, signals and fork need the C library")]

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::panic::UnwindSafe;
use std::process::{self, Command, ExitCode, ExitStatus};
use std::sync::{Arc, Barrier, LazyLock, OnceLock};
use std::time::{Duration, UNIX_EPOCH};
use std::{env, thread};

use logdrive::{Client, facade};
use slog::Drain;
use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::fmt::format::debug_fn;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{Layer, Registry, fmt};

const ROUND_LINES: usize = 5;

static LINES: LazyLock<Vec<String>> =
    LazyLock::new(|| fs::read_to_string("lines").unwrap().lines().map(str::to_owned).collect());
static JOURNAL: LazyLock<File> = LazyLock::new(|| open_for_append("journal"));
static SLOG: OnceLock<slog::Logger> = OnceLock::new();
/// Replaces the planned role in a forked child.
static ROLE: OnceLock<String> = OnceLock::new();

fn planned(name: &str) -> String {
    env::var(format!("TWIN_{name}")).unwrap()
}

fn open_for_append(path: &str) -> File {
    File::options().append(true).create(true).open(path).unwrap()
}

fn write_line(mut file: &File, line: &str) {
    file.write_all(format!("{line}\n").as_bytes()).unwrap();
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

fn open_log(client: Option<&Client>) -> Option<facade::Guard> {
    let Some(client) = client else {
        log::set_boxed_logger(Box::new(FileSink(open_for_append("own.log")))).unwrap();
        log::set_max_level(log::LevelFilter::Info);
        return None;
    };
    let mut bridge = facade::log::Bridge::new(client);
    if planned("OVERRIDE") == "filter" {
        bridge = bridge.with_target_level("cards", log::LevelFilter::Off);
    }
    Some(bridge.install(log::LevelFilter::Info).unwrap().keep_open())
}

fn open_tracing(client: Option<&Client>) {
    let writer = || match client {
        Some(client) => BoxMakeWriter::new(facade::Writer::new(client)),
        None => BoxMakeWriter::new(open_for_append("own.log")),
    };
    let masking_fields = debug_fn(|output, _, value| {
        output.write_str(&format!("{value:?}").replace("hunter2", "[REDACTED]"))
    });
    let layer: Box<dyn Layer<Registry> + Send + Sync> = match client {
        _ if planned("OVERRIDE") == "formatter" => {
            fmt::layer().fmt_fields(masking_fields).with_writer(writer()).boxed()
        }
        Some(client) => facade::tracing::Layer::new(client).boxed(),
        None => fmt::layer().with_writer(writer()).boxed(),
    };
    let hides_cards = planned("OVERRIDE") == "filter";
    let filter = filter_fn(move |event| !hides_cards || event.target() != "cards");
    tracing_subscriber::registry().with(layer.with_filter(filter)).with(LevelFilter::INFO).init();
}

fn open_slog(drain: impl slog::SendSyncRefUnwindSafeDrain + UnwindSafe + 'static) {
    let hides_cards = planned("OVERRIDE") == "filter";
    let drain = drain.filter(move |it| !hides_cards || !it.msg().to_string().contains("card"));
    let drain = drain.filter_level(slog::Level::Info).ignore_res();
    SLOG.set(slog::Logger::root(drain, slog::o!())).unwrap();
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

fn emit(severity: &str, text: &str) {
    let slog = || SLOG.get().unwrap();
    match (planned("FRAMEWORK").as_str(), severity) {
        ("log", "D") => log::debug!("{text}"),
        ("log", "I") if text.contains("card") => log::info!(target: "cards", "{text}"),
        ("log", "I") => log::info!("{text}"),
        ("log", _) => log::error!("{text}"),
        ("tracing", "D") => tracing::debug!("{text}"),
        ("tracing", "I") if text.contains("card") => tracing::info!(target: "cards", "{text}"),
        ("tracing", "I") => tracing::info!("{text}"),
        ("tracing", _) => tracing::error!("{text}"),
        (_, "D") => slog::debug!(slog(), "{}", text),
        (_, "I") => slog::info!(slog(), "{}", text),
        (_, "E") => slog::error!(slog(), "{}", text),
        _ => slog::crit!(slog(), "{}", text),
    }
}

fn log(source: &str, number: usize) {
    let (severity, text) = LINES[number % LINES.len()].split_once(' ').unwrap();
    let role = ROLE.get().cloned().unwrap_or_else(|| planned("ROLE"));
    let identity = format!("{role}.{source} {number}");
    emit(if source == "fatal" { "F" } else { severity }, &format!("@@{identity} {text} @@"));
    write_line(&JOURNAL, &identity);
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

fn end_as(end: &str) {
    match end {
        "exit" => process::exit(3),
        "exception" => panic!("uncaught"),
        "abort" => process::abort(),
        "fatal" => {
            log("fatal", ROUND_LINES - 1);
            process::abort();
        }
        "sigterm" => {
            // SAFETY: raising a signal has no preconditions.
            unsafe { libc::raise(libc::SIGTERM) };
        }
        "exec" => panic!("{}", Command::new("/bin/sh").args(["-c", "exit 5"]).exec()),
        _ => {}
    }
}

fn main() -> ExitCode {
    let count = planned("COUNT").parse().unwrap();
    at_exit(first_handler);
    let _guard = open();
    at_exit(second_handler);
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
    write_line(&JOURNAL, &format!("ending {}", UNIX_EPOCH.elapsed().unwrap().as_millis()));
    end_as(&planned("END"));
    ExitCode::from(status)
}
