//! A progress line on standard error for long reads.

use std::io;
use std::io::{IsTerminal, Write as _};
use std::time::Duration;

use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::time::Clock;

/// The minimum interval between updates of the progress line.
const SHOW_INTERVAL: Duration = Duration::from_millis(200);
const MEGABYTE: u64 = 1_000_000;

/// The progress line. Dropping it erases the line.
pub(crate) struct Progress {
    /// `None` if progress is not shown.
    clock: Option<Clock>,
    shown_at: Moment,
}

impl Progress {
    /// Progress is shown only if `is_wanted` and standard error is a terminal.
    pub(crate) fn start(is_wanted: bool) -> Self {
        let clock = (is_wanted && io::stderr().is_terminal()).then(Clock::start);
        Self { clock, shown_at: Moment(0) }
    }

    /// Updates the line if it is due. `bytes` returns the bytes read so far and the total.
    pub(crate) fn show(&mut self, bytes: impl FnOnce() -> (u64, u64)) {
        let Some(clock) = &self.clock else { return };
        let now = clock.moment();
        if now.since(self.shown_at) < SHOW_INTERVAL {
            return;
        }
        self.shown_at = now;

        let (read_bytes, all_bytes) = bytes();
        let read = read_bytes / MEGABYTE;
        let all = all_bytes / MEGABYTE;
        // A closed terminal must not stop the command.
        let _gone = write!(io::stderr().lock(), "\r{read} of {all} MB read\x1b[K");
    }

    /// Replaces the line with `text`.
    pub(crate) fn say(&mut self, text: &str) {
        let Some(clock) = &self.clock else { return };
        self.shown_at = clock.moment();
        let _gone = write!(io::stderr().lock(), "\r{text}\x1b[K");
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.shown_at > Moment(0) {
            let _gone = write!(io::stderr().lock(), "\r\x1b[K");
        }
    }
}
