//! The `logdrive` command. [`main`] parses the arguments and runs one of `commands`; the other
//! modules are shared between subcommands.
//!
//! It may use every other folder, but no ring or spool directly.
//!
//! Exit codes: 0 on success, 1 when the command ran and found a problem, 2 when it could not run.
//! `run` ends as its program does.

mod commands;
mod control;
mod dead_letters;
mod delivery;
mod empty_answer;
mod figures;
mod filter;
mod finder;
mod gap_report;
mod health;
mod input;
mod json;
mod level_filters;
#[cfg(test)]
mod loss_tests;
mod metrics;
mod option_file;
mod orphans;
mod plain_text;
mod printer;
mod processes;
mod progress;
mod prometheus;
mod published;
mod record_json;
mod record_origin;
mod registration;
mod retention;
mod sites;
mod stored;
mod summary;
mod target;
mod terminal_view;
mod totals;
mod units;
mod usage;
mod wrong_dir;

use std::process::ExitCode;

use clap::{CommandFactory as _, Parser, Subcommand};

use crate::tools::stdio;
use commands::{
    cat, doctor, drain, exporter, level, manual, receive, run, ship, sidecar, spool, top, verify,
};

/// Crash-safe log shipping to Kafka, Elasticsearch, OTLP, syslog, HTTP and logdrive receivers.
#[derive(Parser)]
#[command(name = "logdrive", version, arg_required_else_help = true, max_term_width = 80)]
#[command(after_help = "Examples:
  logdrive receive --listen 127.0.0.1:9092 --dir logs
  logdrive ship --to receivers://localhost:9092/app app.log
  logdrive cat logs")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Receive(receive::Arguments),
    Run(run::Arguments),
    Ship(ship::Arguments),
    Sidecar(sidecar::Arguments),
    Top(top::Arguments),
    Sites(commands::sites::Arguments),
    Level(level::Arguments),
    Dump(commands::dump::Arguments),
    Metrics(exporter::Arguments),
    Doctor(doctor::Arguments),
    Cat(cat::Arguments),
    Verify(verify::Arguments),
    Spool(spool::Arguments),
    Drain(drain::Arguments),
    Completion(manual::Completion),
    Man(manual::Man),
}

/// The result of a subcommand that ran to completion.
pub(crate) enum Outcome {
    /// No problem was found.
    Good,
    /// Records are missing or damaged, or a check failed.
    Bad,
    /// No problem was found, but one cannot be ruled out.
    Unknown,
}

/// Parses the arguments of the process and runs the subcommand.
pub fn main() -> ExitCode {
    let given = Vec::from_iter(std::env::args_os());
    let arguments = match option_file::read_into(given.clone()) {
        Ok(arguments) => arguments,
        Err(error) => {
            stdio::remark(format_args!("logdrive: {error}"));
            return ExitCode::from(2);
        }
    };

    // On a usage error clap prints it with a hint and exits with 2.
    let parsed = Arguments::try_parse_from(&arguments).unwrap_or_else(|mut error| {
        option_file::hide_value(&mut error, &given, &arguments);
        if error.use_stderr() && arguments.get(1).is_some_and(|command| command == "run") {
            run::exit_for_usage(&error);
        }
        usage::with_tip(error, &arguments).exit()
    });

    let outcome = match parsed.command {
        Command::Receive(arguments) => receive::run(arguments),
        Command::Run(arguments) => run::run(&arguments),
        Command::Ship(arguments) => ship::run(&arguments),
        Command::Sidecar(arguments) => sidecar::run(&arguments),
        Command::Top(arguments) => top::run(&arguments),
        Command::Sites(arguments) => commands::sites::run(&arguments),
        Command::Level(arguments) => level::run(&arguments),
        Command::Dump(arguments) => commands::dump::run(&arguments),
        Command::Metrics(arguments) => exporter::run(&arguments),
        Command::Doctor(arguments) => doctor::run(&arguments),
        Command::Cat(arguments) => cat::run(&arguments),
        Command::Verify(arguments) => verify::run(&arguments),
        Command::Spool(arguments) => spool::run(&arguments),
        Command::Drain(arguments) => drain::run(&arguments),
        Command::Completion(arguments) => manual::complete(&arguments, Arguments::command()),
        Command::Man(arguments) => manual::print(&arguments, Arguments::command()),
    };

    match outcome {
        Ok(Outcome::Good) => ExitCode::SUCCESS,
        Ok(Outcome::Bad) => ExitCode::from(1),
        Ok(Outcome::Unknown) => ExitCode::from(3),
        Err(error) => {
            stdio::remark(format_args!("logdrive: {error}"));
            ExitCode::from(2)
        }
    }
}
