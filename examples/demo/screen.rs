//! Everything that the demo prints. It only appends lines of at most 100 columns, so a terminal and
//! a log show the same.

use std::io::{self, Write};
use std::time::Duration;

use crate::account::Comparison;
use crate::lines::Lines;
use crate::report::Report;
use crate::{receivers, service};

/// The width of a receiver's bar when it has all of the load.
const BAR_COLUMNS: usize = 12;
const TEXT_COLUMNS_MAX: usize = 96;

/// Like `println!`, but without a panic if the reader has left, as `head` does.
macro_rules! say {
    ($($arguments:tt)*) => {{
        let _gone = writeln!(io::stdout(), $($arguments)*);
    }};
}

/// The state at one time. Rates and shares are the differences between two samples.
pub struct Sample {
    pub time: Duration,
    /// The log calls that have succeeded, by the demo's own count.
    pub logged: u64,
    pub report: Report,
}

pub fn title(lines: &Lines, files: usize) {
    let (threads, receivers) = (service::THREADS, receivers::COUNT);
    say!("\nlogdrive demo: a service with {threads} threads logs to {receivers} receivers");

    let count = counted(lines.count(), "line");
    match files {
        0 => say!("It repeats {count}, which are generated. FILES=\"...\" selects your own."),
        _ => say!("It repeats {count} of {}.", counted(files, "file")),
    }
    if cfg!(debug_assertions) {
        say!("This is a debug build. `make demo` runs an optimised one.");
    }
}

pub fn heading(text: &str) {
    say!("\n{text}\n");
}

pub fn event(text: &str) {
    say!("   -- {text}");
}

pub fn speed(before: &Sample, after: &Sample) {
    let seconds = (after.time - before.time).as_secs_f64();
    let lines = after.logged - before.logged;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let cores = counted(cores, "core");
    say!("   {} lines logged and acknowledged in {seconds:.2} s, on {cores}", grouped(lines));

    let Report { text_bytes, compressed_bytes, .. } = after.report;
    let rate = per_second(lines, seconds);
    let megabytes = text_bytes as f64 / 1e6 / seconds;
    let ratio = text_bytes as f64 / compressed_bytes as f64;
    say!("   {rate} lines/s, {megabytes:.0} MB/s, compressed {ratio:.1} to 1");
}

pub fn columns() {
    let names = (1..=receivers::COUNT).map(|number| format!("receiver {number}"));
    print_row(["time", "logged/s", "delivered/s", "backlog"].map(String::from), names);
}

/// Prints the rates and the receivers' shares in the interval between the two samples.
pub fn row(before: &Sample, after: &Sample, are_running: [bool; receivers::COUNT]) {
    let seconds = (after.time - before.time).as_secs_f64();
    let acknowledged: [u64; receivers::COUNT] = std::array::from_fn(|index| {
        after.report.acknowledged[index].saturating_sub(before.report.acknowledged[index])
    });
    let delivered: u64 = acknowledged.iter().sum();

    let figures = [
        format!("{:.0} s", after.time.as_secs_f64()),
        per_second(after.logged.saturating_sub(before.logged), seconds),
        per_second(delivered, seconds),
        grouped(after.report.backlog),
    ];
    let shares = acknowledged.into_iter().zip(are_running).map(|(records, is_running)| {
        // It may have acknowledged a last batch between the sample and the kill.
        if !is_running {
            return "  0% down".to_owned();
        }

        let share = records as f64 / delivered.max(1) as f64;
        let bar = "#".repeat((share * BAR_COLUMNS as f64).round() as usize);
        format!("{:>3.0}% {bar}", share * 100.0)
    });
    print_row(figures, shares);
}

fn print_row(figures: [String; 4], receivers: impl Iterator<Item = String>) {
    let [time, logged, delivered, backlog] = figures;
    let receivers = String::from_iter(receivers.map(|cell| format!("{cell:<18}")));
    say!("   {time:>5} {logged:>10} {delivered:>12} {backlog:>9}   {}", receivers.trim_end());
}

pub fn comparison(comparison: &Comparison) {
    let Comparison { accepted, read, uncounted, missing, duplicated, corrupted } = *comparison;
    say!("   accepted  {:>10} lines, by the demo's own count", grouped(accepted));
    if uncounted > 0 {
        say!("   and       {uncounted:>10} that the kill kept it from counting");
    }
    say!("   read back {:>10} lines", grouped(read));
    say!("   missing {missing}, duplicated {duplicated}, corrupted {corrupted}");
}

/// Prints each clause of the verdict on a line of its own, and wraps it if necessary.
pub fn verdict(verdict: &str) {
    for clause in verdict.split_inclusive("; ") {
        let mut line = String::new();
        for word in clause.split_inclusive(' ') {
            if line.len() + word.len() > TEXT_COLUMNS_MAX {
                say!("   {}", std::mem::take(&mut line).trim_end());
            }
            line.push_str(word);
        }
        say!("   {}", line.trim_end());
    }
}

fn per_second(count: u64, seconds: f64) -> String {
    grouped((count as f64 / seconds).round() as u64)
}

fn counted(count: usize, noun: &str) -> String {
    format!("{} {noun}{}", grouped(count as u64), if count == 1 { "" } else { "s" })
}

/// Formats a number with thousands separators, as in 1,234,567.
fn grouped(number: u64) -> String {
    if number < 1000 {
        return number.to_string();
    }
    format!("{},{:03}", grouped(number / 1000), number % 1000)
}
