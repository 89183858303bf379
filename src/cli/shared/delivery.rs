//! Waits for acknowledgements and shows progress, for `ship` and `drain`.
//!
//! On a terminal, standard error shows a line with the rate and backlog; otherwise only warnings.
//! SIGINT and SIGTERM end the wait. Unacknowledged records then stay in the spool, and records that
//! were read but not accepted are counted as refused.

use std::io;
use std::io::{IsTerminal, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::client::ClientExt;
use logdrive::internals::cli::config;
use logdrive::internals::cli::stats::{FailureCause, Losses, Notice};
use logdrive::internals::cli::time::Clock;
use logdrive::{Client, Code};
use signal_hook::consts::{SIGINT, SIGTERM};

use crate::shared::summary::Summary;
use crate::stdio;

/// The interval between checks of the client's statistics.
const POLL: Duration = Duration::from_millis(20);
/// The minimum interval between updates of the progress line.
const SHOW_INTERVAL: Duration = Duration::from_millis(200);
/// The number of records logged between checks whether to update the progress line.
const RECORDS_PER_CHECK: u64 = 4096;
/// How long closing waits for the client's threads once everything is acknowledged.
const CLOSE_DEADLINE: Duration = Duration::from_secs(5);
/// If no deadline is set, a warning is printed after this time without an acknowledgement. It is
/// repeated every `STALL_WARNING_INTERVAL`.
const STALL: Duration = Duration::from_secs(5);
const STALL_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The refusal reasons that [`Delivery::log`] retries, and which are therefore not losses.
const RETRIED_REASONS: [&str; 3] = ["ring_full", "spool_full", "starting"];
/// The refusal reason in the summary for records that were read from the input, but not logged
/// before a signal or the deadline stopped the command.
const STOPPED: &str = "stopped";
/// How long after a stop signal the records already read are still logged.
const AFTER_STOP: Duration = Duration::from_secs(1);

/// Wraps the client of `ship` or `drain`. It retries log calls while the buffers are full, waits
/// for acknowledgements until a deadline or signal, and shows progress.
pub(crate) struct Delivery {
    client: Client,
    clock: Clock,
    start: Moment,
    shown_at: Moment,
    deadline: Option<Duration>,
    /// When to stop waiting for delivery, even if records are still being acknowledged. `None`
    /// means no such limit.
    ends_at: Option<Moment>,
    is_stopping: Arc<AtomicBool>,
    stopping_since: Option<Moment>,
    is_terminal: bool,
    accepted: u64,
    stopped: u64,
    /// The number of acknowledged batches at the last check.
    answered: u64,
    /// When that number last changed.
    answered_at: Moment,
    has_given_up: bool,
    stall_warned_at: Option<Moment>,
    has_warned_of_page: bool,
}

impl Delivery {
    /// Starts to monitor `client`. `deadline` limits each wait without an acknowledgement, both at
    /// the end and while the buffers are full. Setting `is_stopping` ends the run early.
    pub(crate) fn start(
        client: Client,
        deadline: Option<Duration>,
        is_stopping: Arc<AtomicBool>,
    ) -> Self {
        client.never_report(&RETRIED_REASONS);
        let clock = Clock::start();
        let now = clock.moment();
        let is_terminal = io::stderr().is_terminal();
        Self {
            client,
            clock,
            start: now,
            shown_at: now,
            deadline,
            ends_at: None,
            is_stopping,
            stopping_since: None,
            is_terminal,
            accepted: 0,
            stopped: 0,
            answered: 0,
            answered_at: now,
            has_given_up: false,
            stall_warned_at: None,
            has_warned_of_page: false,
        }
    }

    /// Ends the wait for delivery once `limit` has passed since the start, even if records are
    /// still being acknowledged. `None` means no such limit.
    pub(crate) fn within(self, limit: Option<Duration>) -> Self {
        Self { ends_at: limit.map(|limit| self.start.after(limit)), ..self }
    }

    /// Returns whether a stop was requested.
    pub(crate) fn is_stopping(&self) -> bool {
        // Relaxed: the flag publishes no other data.
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Returns whether the run was abandoned, because the deadline passed or the output pipe
    /// closed.
    pub(crate) fn has_given_up(&self) -> bool {
        self.has_given_up
    }

    /// Calls `log`, and retries while the buffers are full.
    ///
    /// # Errors
    ///
    /// The reason for a permanent refusal, or `DeadlineExceeded` if the run stopped before the
    /// record was accepted. Both are counted.
    pub(crate) fn log(&mut self, log: impl Fn(&Client) -> Result<(), Code>) -> Result<(), Code> {
        let mut waiting_since = None;
        loop {
            if self.is_over() {
                self.count_stopped();
                return Err(Code::DeadlineExceeded);
            }

            match log(&self.client) {
                Ok(()) => break,
                // The destination is slower than the input, or the client's threads have not
                // started. Wait, and show why.
                Err(Code::RingFull | Code::SpoolFull | Code::Starting) => {
                    self.show();
                    let since = *waiting_since.get_or_insert_with(|| self.clock.moment());
                    self.give_up_if_overdue(since);
                    self.warn_of_stall(since);
                    // Most of these calls have already blocked, but not all, so avoid spinning.
                    std::thread::sleep(POLL);
                }
                Err(refused) => return Err(refused),
            }
        }

        self.accepted += 1;
        if self.accepted.is_multiple_of(RECORDS_PER_CHECK) {
            self.show();
        }
        Ok(())
    }

    /// Abandons the delivery and sets the stop flag if the deadline has passed without an
    /// acknowledgement, or if the output pipe is closed.
    fn give_up_if_overdue(&mut self, waiting_since: Moment) {
        if self.is_overdue(waiting_since) {
            self.give_up();
        }
    }

    fn give_up(&mut self) {
        self.has_given_up = true;
        // Relaxed: the flag publishes no other data.
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Whether the deadline has passed since both `waiting_since` and the last acknowledgement.
    fn is_overdue(&mut self, waiting_since: Moment) -> bool {
        self.is_pipe_closed()
            || self.deadline.is_some_and(|deadline| self.stalled_for(waiting_since) >= deadline)
    }

    /// Returns whether the output is standard output or standard error, and the reader has closed
    /// the pipe (`EPIPE`). Retrying cannot help then.
    pub(crate) fn is_pipe_closed(&self) -> bool {
        self.client.main_health().delivery.failure(FailureCause::ClosedPipe).is_some()
    }

    /// The time since `waiting_since` or the last acknowledgement, whichever is later.
    fn stalled_for(&mut self, waiting_since: Moment) -> Duration {
        let answers =
            self.client.all_telemetry().into_iter().flat_map(|it| it.read().sender.answers);
        let answered = answers.map(|(_, count)| count).sum();

        let now = self.clock.moment();
        if answered != self.answered {
            self.answered = answered;
            self.answered_at = now;
        }
        now.since(waiting_since.max(self.answered_at))
    }

    /// Warns about the cause of a wait that has no deadline.
    fn warn_of_stall(&mut self, waiting_since: Moment) {
        let now = self.clock.moment();
        let is_limited = self.deadline.is_some() || self.ends_at.is_some();
        let is_due = self.stall_warned_at.is_none_or(|at| now.since(at) >= STALL_WARNING_INTERVAL);
        if is_limited || !is_due || self.stalled_for(waiting_since) < STALL {
            return;
        }

        if let Some(cause) = self.client.obstacles() {
            self.stall_warned_at = Some(now);
            self.warn(&format!(
                "still waiting for {cause}. A failed record is retried until the server accepts \
                 it, or shows that it is at fault by accepting later ones. Fix the cause, or end \
                 the wait with Ctrl-C or --deadline; waiting records are kept for the next run."
            ));
        }
    }

    fn warn_of_page(&mut self) {
        if !self.has_warned_of_page
            && let Some(warning) = self.client.main_health().delivery.web_page_warning()
        {
            self.has_warned_of_page = true;
            self.warn(&warning);
        }
    }

    fn warn(&self, message: &str) {
        let clear_line = if self.is_terminal { "\r\x1b[K" } else { "" };
        let message = message.replace(char::is_control, " ");
        stdio::remark(format_args!("{clear_line}logdrive: {message}"));
    }

    /// Counts a record that was read from the input but not logged, because the command is
    /// stopping.
    pub(crate) fn count_stopped(&mut self) {
        self.stopped += 1;
    }

    /// Returns whether no more records may be logged. After a stop signal, logging continues for
    /// `AFTER_STOP` in total rather than per record, because thousands of records may have been
    /// read already and each log call may block for a second.
    fn is_over(&mut self) -> bool {
        if self.has_given_up {
            return true;
        }
        if !self.is_stopping() {
            return false;
        }

        let now = self.clock.moment();
        let since = *self.stopping_since.get_or_insert(now);
        now.since(since) >= AFTER_STOP
    }

    /// Updates the progress line, at most once per [`SHOW_INTERVAL`].
    pub(crate) fn show(&mut self) {
        let now = self.clock.moment();
        if now.since(self.shown_at) < SHOW_INTERVAL {
            return;
        }
        self.shown_at = now;

        self.warn_of_page();
        if self.is_pipe_closed() {
            self.give_up();
        }

        if !self.is_terminal {
            return;
        }
        let stats = self.client.stats();
        let seconds = now.since(self.start).as_secs_f64();
        let delivered = stats.sender.delivered + stats.sender.adopted_delivered;
        let connected = stats.sender.receivers.iter().filter(|one| one.is_connected).count();

        let mut err = io::stderr().lock();
        // A closed terminal must not stop the delivery.
        let _gone = write!(
            err,
            "\r{} read, {delivered} delivered, {:.0}/s, {} waiting, {connected} of {} connected\x1b[K",
            stats.accepted,
            delivered as f64 / seconds.max(0.001),
            Summary::of(&stats, Losses::of(&stats), seconds).stored,
            stats.sender.receivers.len(),
        );
    }

    /// Waits until all records, including those of adopted spools, are acknowledged, or until the
    /// deadline or a signal.
    pub(crate) fn wait_until_delivered(&mut self) {
        let waiting_since = self.clock.moment();
        loop {
            let now = self.clock.moment();
            let is_late = self.ends_at.is_some_and(|at| now >= at);
            if self.is_stopping() || is_late || self.is_overdue(waiting_since) {
                break;
            }

            let flushed = self.client.flush(POLL).is_ok();
            let stats = self.client.stats();
            let adopted = stats.sender.adoption_done && stats.sender.adopted_slots == 0;
            if flushed && adopted && stats.sender.stored == 0 {
                break;
            }

            if flushed {
                std::thread::sleep(POLL);
            }
            self.warn_of_stall(waiting_since);
            self.show();
        }
        self.warn_of_page();
    }

    /// Waits for delivery, closes the client and returns the summary.
    pub(crate) fn finish(mut self) -> Summary {
        self.wait_until_delivered();
        let seconds = self.clock.moment().since(self.start).as_secs_f64();
        if self.is_terminal {
            // A closed terminal must not stop the delivery.
            let _gone = write!(io::stderr().lock(), "\r\x1b[K");
        }

        let is_delivered = self.client.stats().sender.stored == 0;
        let closed = self.client.clone();
        // The statistics below report any records that remain in the spool.
        let _stored = closed.close(if is_delivered { CLOSE_DEADLINE } else { POLL });

        // Read the statistics after closing, because closing may add loss reports, which are
        // records too.
        let mut stats = self.client.stats();
        // The client counts only the records drained from its rings, so use the count kept here.
        let accepted = self.accepted + stats.loss_reports;
        if stats.arena_is_lost {
            stats.sender.damaged += accepted.saturating_sub(stats.accepted);
        }
        stats.accepted = accepted;

        // These calls were retried, so nothing was refused.
        stats.refused.retain(|(reason, _)| !RETRIED_REASONS.contains(reason));
        if self.stopped > 0 {
            stats.refused.push((STOPPED, self.stopped));
        }

        let health = self.client.main_health();
        if health.recovery_failures > 0 {
            self.warn(&health.recovery_warning());
        }
        if let Some(warning) = health.notices.get(&Notice::OldRecords) {
            self.warn(warning);
        }

        let earlier = health.delivery.earlier_losses;
        let mut losses = Losses::with_reasons(&stats, &earlier);
        // The records of a truncated ring file were counted above.
        losses.set_truncations(0);
        Summary::of(&stats, losses, seconds)
    }
}

/// Returns a flag that SIGINT and SIGTERM set.
pub(crate) fn stop_flag() -> io::Result<Arc<AtomicBool>> {
    let is_stopping = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, is_stopping.clone())?;
    }
    Ok(is_stopping)
}

/// Parses a duration in the syntax of client options.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    config::parse_duration(text).ok_or_else(|| {
        format!("'{text}': expected a duration with a unit, such as 500ms, 5s, 2m or 1h")
    })
}
