//! `logdrive run`: runs a program, and sends its output and how it ended.
//!
//! ```text
//! program -> pipe -> copier -> console
//!                       '----> queue -> logger -> client
//! ```
//!
//! The main thread supervises the program (`program`), and never waits for the console or the
//! client. Each pipe has a thread (`copier`), so that a blocked stream does not hold up the other.
//! The `logger` opens the client before the program runs (`gate`), and passes the parser's records
//! to `output`. As process 1 of a container, the main thread finally ends the remaining processes
//! (`others`).

mod arguments;
mod console;
mod copier;
mod ending;
mod events;
mod gate;
mod logger;
mod node;
mod others;
mod output;
mod program;
mod queue;
mod script;
mod tail;

use std::error::Error;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use libc::{SIGINT, SIGQUIT, SIGTERM};
use logdrive::internals::cli::sys::{signals, stderr};
use logdrive::internals::cli::time::Clock;

pub(crate) use crate::commands::run::arguments::Arguments;
use crate::commands::run::console::ConsoleLoss;
use crate::commands::run::copier::Copier;
use crate::commands::run::ending::{Ending, Status};
use crate::commands::run::events::Events;
use crate::commands::run::gate::Gate;
use crate::commands::run::logger::Logger;
use crate::commands::run::queue::Queue;
use crate::sys::forwarding::Inherited;
use crate::sys::{allocator, child};

/// The exit code for a failure of this command itself, as with `env`.
const OWN_FAILURE: i32 = 125;
/// How long the pipes are read after the program's end. A child such as `tee` may still have its
/// last lines.
const PIPES_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a blocked console delays the last record, and after a stop request the end.
const CONSOLE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a warning waits for a blocked console.
const WARNING_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) fn run(arguments: &Arguments) -> ! {
    // A limit on the address space is meant for the program, but applies to this process too.
    allocator::share_one_arena();

    let inherited = Inherited::capture();
    // Threads inherit this mask. Only that of `Events` takes signals.
    let _blocked = signals::block_all();

    // Exit handlers are skipped: they would end a stuck logger's run as if it had all lines.
    match supervise(arguments, inherited) {
        Ok(Status::Killed(signal)) => child::die_by(signal),
        Ok(Status::Exited(code) | Status::NotStarted { code, .. }) => child::exit(code),
        Err(error) => {
            warn(&error.to_string());
            child::exit(OWN_FAILURE)
        }
    }
}

/// Prints a usage error, and exits with a code that programs do not use.
pub(crate) fn exit_for_usage(error: &clap::Error) -> ! {
    // There is nowhere to report a failure to write to standard error.
    let _unread = error.print();
    child::exit(OWN_FAILURE)
}

/// Runs the program to its end, and delivers the records. Fails only before the program starts.
fn supervise(arguments: &Arguments, inherited: Inherited) -> Result<Status, Box<dyn Error>> {
    arguments.check_options()?;
    let config = arguments.config();
    let format = arguments.format()?;
    let clock = Clock::start();
    let mut events = Events::start(clock)?;

    let mut command = Command::new(&arguments.command[0]);
    command.args(&arguments.command[1..]);

    let config = config.inspect_err(|error| warn_of_no_logging(error)).ok();
    let queue = Arc::new(Queue::new(clock));
    let mut copiers = match config {
        Some(_) => copier::start_all(&mut command, &queue, &mut events)?,
        None => Vec::new(),
    };

    let logger = config.map(|config| Logger {
        config,
        format,
        streams: copiers.iter().map(Copier::stream).collect(),
        program: arguments.program_name(),
        clock,
    });
    // Without descriptors for a gate, the program starts at once.
    let (gate, program_end) = logger.as_ref().and_then(|_| Gate::new().ok()).unzip();
    if let Some(logger) = &logger {
        logger.start(queue.clone(), gate, &mut events);
    }

    let mut ending = match program::start(command, inherited, program_end, clock) {
        Ok(program) => program.wait(&mut events),
        Err(error) => {
            let path = arguments.command[0].display();
            warn(&format!("cannot run {path}: {error}"));
            Ending::not_started(&error)
        }
    };

    // A request that the program has survived, such as one to reload, is none to give up. But a
    // program that handles the request and exits would have left a blocked console by itself.
    let has_obeyed = ending.is_requested && events.has_any_stop_request();
    events.is_stopping = has_obeyed || events.was_blocked_at_request;
    let ended_at = clock.moment();

    if is_process_one() {
        end_container(&mut ending, &mut events);
    }
    events.wait_while(Some(PIPES_TIMEOUT), Events::is_copying);

    queue.lift_limit();
    for copier in &mut copiers {
        ending.is_output_open |= copier.stop();
    }

    if let Some(logger) = &logger {
        // The copiers need a moment even if the remaining processes have used up the time.
        let rest = CONSOLE_TIMEOUT.saturating_sub(clock.moment().since(ended_at));
        events.wait_while(Some(rest.max(PIPES_TIMEOUT)), Events::is_copying);

        finish_output(logger, &queue, &mut ending, &mut events);
    }
    Ok(ending.own_status())
}

/// Ends the processes that remain after the program.
fn end_container(ending: &mut Ending, events: &mut Events) {
    others::wait(events, PIPES_TIMEOUT);

    // A script may have handled the request and exited. SIGHUP may have been one to reload.
    let has_request = [SIGTERM, SIGINT, SIGQUIT].into_iter().any(|it| events.has_stop_request(it));
    if ending.is_requested || has_request {
        others::terminate(events);
    }
    ending.has_killed_others = others::kill(events);

    // The pipes can end now.
    child::remove_stand_ins();
}

/// Waits until the records are delivered, and the console has the rest of the output. Notes in
/// `ending` if it does not get that.
fn finish_output(logger: &Logger, queue: &Queue, ending: &mut Ending, events: &mut Events) {
    ending.console_loss = events.console_loss();
    logger.finish(queue, ending, events);

    // The reader may be a pager. The program would have waited for it too, unless it was stopped.
    events.wait_while(None, |events| events.is_copying() && !events.is_stopping);

    let loss = events.console_loss();
    if loss == Some(ConsoleLoss::Stopped) {
        let text = "the console was blocked at the stop, and lacks the end of the program's output";
        warn_within(text, Duration::ZERO);
    }

    // The client has not stayed open for the pager, so another one sends the corrected record.
    if loss > ending.console_loss {
        ending.console_loss = loss;
        if !events.is_logging {
            logger.resend(ending, events);
        }
    }
}

fn warn_of_no_logging(cause: &dyn std::fmt::Display) {
    warn(&format!("the program's output is not sent: {cause}"));
}

/// Writes a line to standard error, which is the program's too.
fn warn(text: &str) {
    warn_within(text, WARNING_TIMEOUT);
}

fn warn_within(text: &str, timeout: Duration) {
    let line = format!("logdrive: {}\n", text.replace(char::is_control, " "));
    let _no_other_channel = stderr::write_within(&line, timeout);
}

/// Returns whether this is the first process of a container.
fn is_process_one() -> bool {
    std::process::id() == 1
}
