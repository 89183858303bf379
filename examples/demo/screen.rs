//! Everything that the demo prints. It only appends lines of at most 100 columns, so a terminal and
//! a log show the same.

use std::time::Duration;

use crate::account::Comparison;
use crate::lines::Lines;
use crate::report::Report;
use crate::{receivers, service};

/// The width of a receiver's bar when it has all of the load.
const BAR_COLUMNS: usize = 12;
const TEXT_COLUMNS_MAX: usize = 96;

/// The state at one time. Rates and shares are the differences between two samples.
pub struct Sample {
    pub time: Duration,
    /// The log calls that have succeeded, by the demo's own count.
    pub logged: u64,
    pub report: Report,
}

pub fn title(lines: &Lines, files: usize) {
    let (threads, receivers) = (service::THREADS, receivers::COUNT);
    println!("\nlogdrive demo: a service with {threads} threads logs to {receivers} receivers");

    let count = grouped(lines.count() as u64);
    match files {
        0 => println!("It repeats {count} generated lines. FILES=\"...\" selects your own."),
        1 => println!("It repeats {count} lines of your file."),
        _ => println!("It repeats {count} lines of your {files} files."),
    }
    if cfg!(debug_assertions) {
        println!("This is a debug build. `make demo` runs an optimised one.");
    }
}

pub fn heading(text: &str) {
    println!("\n{text}\n");
}

pub fn event(text: &str) {
    println!("   -- {text}");
}

pub fn speed(before: &Sample, after: &Sample) {
    let seconds = (after.time - before.time).as_secs_f64();
    let lines = after.logged - before.logged;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let cores = if cores == 1 { "1 core".to_owned() } else { format!("{cores} cores") };
    println!("   {} lines logged and acknowledged in {seconds:.2} s, on {cores}", grouped(lines));

    let Report { text_bytes, compressed_bytes, .. } = after.report;
    let rate = per_second(lines, seconds);
    let megabytes = text_bytes as f64 / 1e6 / seconds;
    let ratio = text_bytes as f64 / compressed_bytes as f64;
    println!("   {rate} lines/s, {megabytes:.0} MB/s, compressed {ratio:.1} to 1");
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
        let share = records as f64 / delivered.max(1) as f64;
        let bar = "#".repeat((share * BAR_COLUMNS as f64).round() as usize);
        format!("{:>3.0}% {}", share * 100.0, if is_running { &bar } else { "down" })
    });
    print_row(figures, shares);
}

fn print_row(figures: [String; 4], receivers: impl Iterator<Item = String>) {
    let [time, logged, delivered, backlog] = figures;
    let receivers = String::from_iter(receivers.map(|cell| format!("{cell:<18}")));
    println!("   {time:>5} {logged:>10} {delivered:>12} {backlog:>9}   {}", receivers.trim_end());
}

pub fn comparison(comparison: &Comparison) {
    let Comparison { accepted, read, uncounted, missing, duplicated, corrupted } = *comparison;
    println!("   accepted  {:>10} lines, by the demo's own count", grouped(accepted));
    if uncounted > 0 {
        println!("   and       {uncounted:>10} that the kill kept it from counting");
    }
    println!("   read back {:>10} lines", grouped(read));
    println!("   missing {missing}, duplicated {duplicated}, corrupted {corrupted}");
}

/// Prints each clause of the verdict on a line of its own, and wraps it if necessary.
pub fn verdict(verdict: &str) {
    for clause in verdict.split_inclusive("; ") {
        let mut line = String::new();
        for word in clause.split_inclusive(' ') {
            if line.len() + word.len() > TEXT_COLUMNS_MAX {
                println!("   {}", std::mem::take(&mut line).trim_end());
            }
            line.push_str(word);
        }
        println!("   {}", line.trim_end());
    }
}

fn per_second(count: u64, seconds: f64) -> String {
    grouped((count as f64 / seconds).round() as u64)
}

/// Formats a number with thousands separators, as in 1,234,567.
fn grouped(number: u64) -> String {
    if number < 1000 {
        return number.to_string();
    }
    format!("{},{:03}", grouped(number / 1000), number % 1000)
}
