//! `logdrive dump`: makes running processes ship their flight recorders.

use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use logdrive::internals::cli::client::DUMP;
use logdrive::internals::cli::record::line;
use logdrive::internals::cli::slots::control::Request;
use logdrive::internals::cli::time::uptime;

use crate::shared::Outcome;
use crate::shared::control::{Answer, Application, Expectation, Response};
use crate::stdio;

/// How long the dump request in the control file stays valid. The command normally removes the
/// request itself, so this matters if the command is killed.
const VALIDITY: Duration = Duration::from_secs(10);

/// Make running processes ship the records in their flight recorders.
///
/// Every process with this name and the `recorder` option sends them to its destination, marked
/// with flight_recorder=dump. No record is sent twice. Run it as the processes' user or as root.
///
/// Exits with 1 if a process has not followed the request, or if none has confirmed it.
///
/// See docs/control.md.
#[derive(clap::Args)]
#[command(after_help = "Example:
  logdrive dump shop")]
pub(crate) struct Arguments {
    /// The `name` option of the processes.
    name: String,
    /// Search this state.dir, ring.dir or spool.dir instead of the defaults. May be repeated.
    #[arg(long = "dir", value_name = "DIR")]
    dirs: Vec<PathBuf>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let _as_it_was = rlimit::increase_nofile_limit(rlimit::INFINITY);
    let mut application = Application::new(&arguments.name, &arguments.dirs)?;
    if application.running().is_empty() {
        stdio::print(&format!("{}\n", application.absence()))?;
        return Ok(Outcome::Bad);
    }

    let from = uptime::now();
    let request =
        Request { key: DUMP.to_owned(), from, until: from + VALIDITY, value: "all".to_owned() };
    application.replace(&[DUMP], std::slice::from_ref(&request))?;

    let responses = application.await_responses(&Expectation {
        lowest: None,
        is_confirmed: &|_, applied| applied.contains(&request.id().as_str()),
        is_final: &|_| true,
    });
    application.replace(&[DUMP], &[])?;

    let mut has_shipped = false;
    let mut has_failed = false;
    for response in &responses {
        let outcome = judge(response);
        has_shipped |= outcome.is_ok() && response.answer == Answer::Confirmed;
        has_failed |= outcome.is_err();

        let pid = response.pid.map_or("?".to_owned(), |pid| pid.to_string());
        let text = match outcome {
            Ok(text) => line::plain(text.as_bytes()),
            Err(reason) => line::plain(reason.as_bytes()),
        };
        stdio::print(&format!("PID {pid}: {text}\n"))?;
    }
    Ok(if has_shipped && !has_failed { Outcome::Good } else { Outcome::Bad })
}

fn judge(response: &Response) -> Result<&str, String> {
    match &response.answer {
        Answer::Confirmed if response.control.dumped => {
            match response.control.recorder_hidden_by.first() {
                Some(reason) => Err(format!("shipping its records, but {reason}")),
                None => Ok("shipping its records"),
            }
        }
        Answer::Confirmed => Err("it has no flight recorder; set recorder=debug".to_owned()),
        Answer::Armed | Answer::Idle(_) => Ok("it has not logged yet"),
        Answer::Refused(reason) => Err(reason.clone()),
        Answer::Missing => Err("no answer; it may be stopped".to_owned()),
    }
}
