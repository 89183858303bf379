//! Readiness notification (systemd's `Type=notify`) and log lines of long-running commands.

use logdrive::internals::cli::time::{Clock, UtcMillis};
use sd_notify::NotifyState;

use crate::stdio;

const NANOS_PER_MILLI: u64 = 1_000_000;

/// Tells the service manager that the command is ready.
pub(crate) fn notify_ready() {
    // Fails only when no service manager is listening.
    let _ignored = sd_notify::notify(&[NotifyState::Ready]);
}

/// Logs a change of state to standard error.
pub(crate) fn info(text: &str) {
    log("INFO", text);
}

/// Logs a problem that does not stop the command to standard error.
pub(crate) fn warn(text: &str) {
    log("WARN", text);
}

/// Logs a failure that needs attention to standard error.
pub(crate) fn error(text: &str) {
    log("ERROR", text);
}

fn log(level: &str, text: &str) {
    let now = UtcMillis((Clock::start().wall_nanos() / NANOS_PER_MILLI).cast_signed());
    stdio::remark(format_args!("{}", log_line(now, level, text)));
}

/// Formats a log line as `TIME LEVEL TEXT`. Control characters are escaped, because the text may
/// quote file names or data from peers.
fn log_line(time: UtcMillis, level: &str, text: &str) -> String {
    let mut line = format!("{time} {level} ");
    for character in text.chars() {
        if character.is_control() {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_line_has_time_and_level_and_no_control_characters() {
        let line = log_line(UtcMillis(1_500), "WARN", "cannot open a\n\x1b[2J");
        assert_eq!(line, r"1970-01-01T00:00:01.500Z WARN cannot open a\n\u{1b}[2J");
    }
}
