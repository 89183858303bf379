//! How the program has ended, and the record that says so.

use std::io;
use std::time::Duration;

use libc::{SIGINT, SIGTERM, c_int};
use logdrive::Severity;
use logdrive::internals::cli::record::names::EXIT_ATTRIBUTE;
use logdrive::internals::cli::record::{FieldsBuf, Value};

use super::OWN_FAILURE;
use super::console::ConsoleLoss;

/// The exit codes of `env` and of shells for a program that does not start.
const CANNOT_RUN: i32 = 126;
const NOT_FOUND: i32 = 127;
/// Shells and runtimes add this to the number of the signal for which they exit.
const SIGNAL_BASE: i32 = 128;

#[derive(Clone)]
pub(super) enum Status {
    Exited(i32),
    Killed(c_int),
    NotStarted { code: i32, cause: String },
}

impl Status {
    /// Returns whether the program has obeyed a request to stop. `has_request` says whether this
    /// process has received such a signal.
    pub(super) fn is_requested(&self, has_request: impl Fn(c_int) -> bool) -> bool {
        match self {
            Self::Exited(code) => has_request(code - SIGNAL_BASE),
            // These two have no other use, and may have been sent only to the program's group.
            Self::Killed(signal) => matches!(*signal, SIGTERM | SIGINT) || has_request(*signal),
            Self::NotStarted { .. } => false,
        }
    }
}

#[derive(Clone)]
pub(super) struct Ending {
    pub(super) status: Status,
    pub(super) is_requested: bool,
    pub(super) duration: Duration,
    pub(super) memory_peak_bytes: u64,
    /// Whether other processes of the container were still running, and so were killed.
    pub(super) has_killed_others: bool,
    /// Whether a descendant can still write to the program's output.
    pub(super) is_output_open: bool,
    pub(super) console_loss: Option<ConsoleLoss>,
}

impl Ending {
    pub(super) fn not_started(error: &io::Error) -> Self {
        let code = if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { CANNOT_RUN };
        Self {
            status: Status::NotStarted { code, cause: error.to_string() },
            is_requested: false,
            duration: Duration::ZERO,
            memory_peak_bytes: 0,
            has_killed_others: false,
            is_output_open: false,
            console_loss: None,
        }
    }

    /// Returns how this process ends.
    pub(super) fn own_status(&self) -> Status {
        match (&self.status, self.console_loss) {
            // The program would have seen the error. `tee` fails too.
            (Status::Exited(0), Some(ConsoleLoss::FileCut(_))) => Status::Exited(OWN_FAILURE),
            (status, _) => status.clone(),
        }
    }

    pub(super) fn is_failure(&self) -> bool {
        let has_failed_write = self.console_loss > Some(ConsoleLoss::Stopped);
        !self.is_requested && (has_failed_write || !matches!(self.status, Status::Exited(0)))
    }

    pub(super) fn severity(&self) -> Severity {
        if self.is_failure() { Severity::Error } else { Severity::Info }
    }

    /// `program` is only a file name, because arguments can hold secrets.
    pub(super) fn message(&self, program: &str) -> String {
        let how = match &self.status {
            Status::Exited(code) => format!("exited with status {code}"),
            Status::Killed(signal) if self.is_requested => {
                format!("was stopped by {}", name_of(*signal))
            }
            Status::Killed(signal) => format!("was killed by {}", name_of(*signal)),
            Status::NotStarted { cause, .. } => return format!("{program} cannot be run: {cause}"),
        };

        let seconds = self.duration.as_secs_f64();
        let mut message = format!("{program} {how} after {seconds:.3} s");
        if self.has_killed_others {
            message += "; its remaining processes were killed";
        }
        if self.is_output_open {
            message += "; the output of its remaining processes is not sent";
        }
        if let Some(loss) = self.console_loss {
            message += &format!("; the console has not got all of its output: {loss}");
        }
        message
    }

    pub(super) fn attributes(&self) -> FieldsBuf {
        let mut fields = FieldsBuf::unbounded();
        match &self.status {
            Status::Exited(code) | Status::NotStarted { code, .. } => {
                fields.push("exit_code", Value::Signed((*code).into()));
            }
            Status::Killed(signal) => {
                fields.push("signal", Value::String(name_of(*signal).as_bytes()));
            }
        }

        fields.push("duration_ms", Value::Unsigned(self.duration.as_millis() as u64));
        fields.push("memory_peak_bytes", Value::Unsigned(self.memory_peak_bytes));
        fields.push(EXIT_ATTRIBUTE, Value::String(self.outcome().as_bytes()));
        fields
    }

    fn outcome(&self) -> &'static str {
        match (self.is_failure(), self.is_requested) {
            (true, _) => "failure",
            (false, true) => "stop",
            (false, false) => "success",
        }
    }
}

pub(super) fn name_of(signal: c_int) -> String {
    let name = signal_hook::low_level::signal_name(signal);
    name.map_or_else(|| format!("signal {signal}"), str::to_owned)
}
