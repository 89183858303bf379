//! One module per subcommand, each with its `Arguments` and a `run` function. [`main`] parses the
//! arguments and calls one of them.
//!
//! Exit codes: 0 on success, 1 when the command ran and found a problem, 2 when it could not run.
//! `run` ends as its program does.

pub(crate) mod cat;
pub(crate) mod doctor;
pub(crate) mod drain;
pub(crate) mod dump;
pub(crate) mod exporter;
pub(crate) mod level;
#[cfg(test)]
mod loss_tests;
pub(crate) mod manual;
pub(crate) mod receive;
pub(crate) mod run;
pub(crate) mod ship;
pub(crate) mod sidecar;
pub(crate) mod sites;
pub(crate) mod spool;
pub(crate) mod top;
pub(crate) mod verify;

use std::process::ExitCode;

use clap::{CommandFactory as _, Parser, Subcommand};

use crate::shared::{Outcome, option_file, usage};
use crate::stdio;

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
    Sites(sites::Arguments),
    Level(level::Arguments),
    Dump(dump::Arguments),
    Metrics(exporter::Arguments),
    Doctor(doctor::Arguments),
    Cat(cat::Arguments),
    Verify(verify::Arguments),
    Spool(spool::Arguments),
    Drain(drain::Arguments),
    Completion(manual::Completion),
    Man(manual::Man),
}

/// Returns the definitions of all subcommands and their flags.
pub fn command() -> clap::Command {
    Arguments::command()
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
        Command::Sites(arguments) => sites::run(&arguments),
        Command::Level(arguments) => level::run(&arguments),
        Command::Dump(arguments) => dump::run(&arguments),
        Command::Metrics(arguments) => exporter::run(&arguments),
        Command::Doctor(arguments) => doctor::run(&arguments),
        Command::Cat(arguments) => cat::run(&arguments),
        Command::Verify(arguments) => verify::run(&arguments),
        Command::Spool(arguments) => spool::run(&arguments),
        Command::Drain(arguments) => drain::run(&arguments),
        Command::Completion(arguments) => manual::complete(&arguments, command()),
        Command::Man(arguments) => manual::print(&arguments, command()),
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
