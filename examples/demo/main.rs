//! `make demo`: eight threads log to three receivers, one of which is killed with SIGKILL and
//! restarted in the middle; then every line is read back from the receivers' files and compared
//! with what was logged. It ends with the verdict that `logdrive verify` gives for that period.
//!
//! If files are given as arguments, the threads log their lines repeatedly. Otherwise they log
//! synthetic web, JSON and Java log lines. The demo runs for about 20 seconds at a steady rate, and
//! exits with status 0 only if no line is refused, missing, duplicated or corrupted.

mod account;
mod lines;
mod receivers;
mod screen;

use std::error::Error;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use logdrive::clock::Clock;
use logdrive::internals::verification;
use logdrive::{Client, Config, Severity};

use crate::account::Logged;
use crate::lines::Lines;
use crate::receivers::Receivers;
use crate::screen::Screen;

const THREADS: u32 = 8;
/// Lines that each thread logs per second. `make demo` uses the unoptimised build of the tests.
const RATE: u64 = if cfg!(debug_assertions) { 5_000 } else { 20_000 };
/// The number of lines that a thread logs between sleeps.
const BURST: u64 = 50;
const RUN: Duration = Duration::from_secs(16);
const KILL_AT: Duration = Duration::from_secs(5);
const RESTART_AT: Duration = Duration::from_secs(9);
/// How long the final flush waits for all records to be acknowledged.
const FLUSH_DEADLINE: Duration = Duration::from_secs(20);
const TICK: Duration = Duration::from_millis(50);

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match arguments.as_slice() {
        [word, address, dir] if word == receivers::CHILD => {
            receivers::run_child(address, dir).map(|()| true)
        }
        files => demo(files),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(error) => {
            eprintln!("demo: {error}");
            ExitCode::from(2)
        }
    }
}

fn demo(files: &[String]) -> Result<bool, Box<dyn Error>> {
    let lines = Lines::of(files)?;
    let is_stopping = Arc::new(AtomicBool::new(false));
    for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
        signal_hook::flag::register(signal, is_stopping.clone())?;
    }
    let mut receivers = Receivers::start()?;
    let (client, _rings) = open(&receivers)?;
    let clock = Clock::start();
    let mut screen = Screen::new(lines.description());
    let start = clock.moment();
    let since_ms = wall_ms(clock);
    let logged = std::thread::scope(|scope| -> Result<Vec<Logged>, Box<dyn Error>> {
        let threads: Vec<_> = (0..THREADS)
            .map(|thread| {
                let (client, lines, is_stopping) = (&client, &lines, &*is_stopping);
                scope.spawn(move || log_lines(thread, client, lines, clock, is_stopping))
            })
            .collect();
        let watched = watch(&mut screen, &mut receivers, &client, clock, &is_stopping);
        // Stop the threads even if `watch` failed: they must exit before its error is returned.
        is_stopping.store(true, Ordering::Relaxed);
        let logged = threads.into_iter().map(|thread| thread.join().expect("it does not panic"));
        let logged = logged.collect();
        watched.map(|()| logged)
    })?;
    let until_ms = wall_ms(clock);
    // Ctrl-C may have come while the third receiver was down.
    receivers.restart()?;
    let is_flushed = client.flush(FLUSH_DEADLINE).is_ok();
    let stats = client.stats();
    screen.show(&stats, &receivers, clock.moment().since(start), true);
    let closed = client.close(Duration::from_secs(5));
    let line = verification::of_period(&receivers.url(), since_ms..until_ms)?.unwrap_or_default();
    let dirs = receivers.stop()?;
    if !is_flushed || closed.is_err() {
        println!("  not everything was acknowledged within {FLUSH_DEADLINE:?}");
    }
    let verdict = account::compare(&logged, &dirs)?;
    screen.verdict(&verdict, &stats);
    println!("\n  The verdict of `logdrive verify`, over the network:\n  {line}");
    Ok(verdict.is_clean() && stats.refused_total() == 0 && line.starts_with("complete"))
}

fn wall_ms(clock: Clock) -> i64 {
    (clock.wall_nanos() / 1_000_000).cast_signed()
}

/// Opens a client that sends to all three receivers. Also returns the temporary directory that
/// holds its rings and spool.
fn open(receivers: &Receivers) -> Result<(Client, tempfile::TempDir), Box<dyn Error>> {
    // Prefer tmpfs, because a log call must never wait for a disk.
    let shared_memory = std::path::Path::new("/dev/shm");
    let rings = tempfile::tempdir_in(shared_memory).or_else(|_| tempfile::tempdir())?;
    let mut config = Config::new();
    config.set("url", &receivers.url())?;
    config.set("ring.dir", &rings.path().to_string_lossy())?;
    // On a busy machine the threads then slow down, instead of having lines refused or dropped.
    config.set("spool.full", "block")?;
    config.set("ring.full", "block")?;
    config.set("ring.full_deadline", "10s")?;
    Ok((Client::start(&config)?, rings))
}

/// Logs `RATE` lines per second until `RUN` has elapsed or `is_stopping` is set. Returns the hashes
/// of the accepted lines.
fn log_lines(
    thread: u32,
    client: &Client,
    lines: &Lines,
    clock: Clock,
    is_stopping: &AtomicBool,
) -> Logged {
    let mut logged = Logged::default();
    let mut source = lines.source(thread);
    let start = clock.moment();
    while clock.moment().since(start) < RUN && !is_stopping.load(Ordering::Relaxed) {
        source.set_time(clock.wall_nanos());
        for _ in 0..BURST {
            let line = source.next_line(logged.count());
            // A refused line is not counted as logged. The final summary reports refusals.
            if client.log(Severity::Info, line).is_ok() {
                logged.add(line);
            }
        }
        let due = start.after(Duration::from_nanos(1_000_000_000 / RATE * logged.count()));
        std::thread::sleep(due.since(clock.moment()));
    }
    logged
}

/// Displays progress until the run ends, and kills and restarts the third receiver on schedule.
fn watch(
    screen: &mut Screen,
    receivers: &mut Receivers,
    client: &Client,
    clock: Clock,
    is_stopping: &AtomicBool,
) -> Result<(), Box<dyn Error>> {
    let start = clock.moment();
    let (mut is_killed, mut is_restarted) = (false, false);
    loop {
        let elapsed = clock.moment().since(start);
        if elapsed >= RUN || is_stopping.load(Ordering::Relaxed) {
            return Ok(());
        }
        if elapsed >= KILL_AT && !is_killed {
            is_killed = true;
            receivers.kill()?;
            screen.event(elapsed, "receiver 3 killed with SIGKILL; the other two take its share");
        }
        if elapsed >= RESTART_AT && !is_restarted {
            is_restarted = true;
            receivers.restart()?;
            screen.event(elapsed, "receiver 3 restarted on the same port and directory");
        }
        screen.show(&client.stats(), receivers, elapsed, false);
        std::thread::sleep(TICK);
    }
}
