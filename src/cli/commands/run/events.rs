//! What the main thread waits for: signals, and news from the other threads.

use std::collections::BTreeSet;
use std::io;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use libc::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, c_int, pid_t};
use logdrive::internals::cli::sys::thread;
use logdrive::internals::cli::time::Clock;
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

use super::console::{self, ConsoleLoss};
use crate::sys::forwarding;

/// The signals that ask a program to end.
const STOP_REQUESTS: [c_int; 4] = [SIGTERM, SIGINT, SIGHUP, SIGQUIT];

#[derive(Clone, Copy)]
pub(super) struct Signal {
    pub(super) number: c_int,
    /// `None` for the kernel.
    pub(super) sender: Option<pid_t>,
}

#[derive(Clone, Copy)]
pub(super) enum Event {
    Signal(Signal),
    ConsoleLost(ConsoleLoss),
    CopierEnded,
    LoggerEnded,
}

/// Sends events to the main thread.
#[derive(Clone)]
pub(super) struct Notifier(Sender<Event>);

impl Notifier {
    pub(super) fn send(&self, event: Event) {
        let _unless_exiting = self.0.send(event);
    }
}

/// Sends an event when it is dropped, and thus also after a panic.
pub(super) struct OnDrop(Event, Notifier);

impl Drop for OnDrop {
    fn drop(&mut self) {
        self.1.send(self.0);
    }
}

pub(super) struct Events {
    notifier: Notifier,
    receiver: Receiver<Event>,
    clock: Clock,
    /// Those of [`STOP_REQUESTS`] that have arrived.
    stop_requests: BTreeSet<c_int>,
    /// Those that the caller has chosen to ignore, as `nohup` does.
    ignored_requests: Vec<c_int>,
    /// Whether the program has ended by a stop request, or one has arrived after its end.
    pub(super) is_stopping: bool,
    /// Whether a stop request other than SIGHUP has arrived while the console was blocked.
    pub(super) was_blocked_at_request: bool,
    /// The most serious one that a copier has reported.
    console_loss: Option<ConsoleLoss>,
    pub(super) copiers_running: usize,
    pub(super) is_logging: bool,
}

impl Events {
    /// Catches all signals from now on.
    pub(super) fn start(clock: Clock) -> io::Result<Self> {
        let ignored_requests =
            STOP_REQUESTS.into_iter().filter(|signal| forwarding::is_ignored(*signal)).collect();

        let mut signals = SignalsInfo::<WithRawSiginfo>::new([SIGCHLD])?;
        for signal in forwarding::catchable() {
            // An emulator may reserve some for itself.
            let _not_forwarded = signals.add_signal(signal);
        }

        let (sender, receiver) = mpsc::channel();
        let notifier = Notifier(sender);
        let to_main = notifier.clone();
        thread::start("logdrive-signal", move || {
            forwarding::unblock_all();
            for info in signals.forever() {
                let signal = Signal { number: info.si_signo, sender: forwarding::sender(&info) };
                to_main.send(Event::Signal(signal));
            }
        })?;

        Ok(Self {
            notifier,
            receiver,
            clock,
            stop_requests: BTreeSet::new(),
            ignored_requests,
            is_stopping: false,
            was_blocked_at_request: false,
            console_loss: None,
            copiers_running: 0,
            is_logging: false,
        })
    }

    pub(super) fn notifier(&self) -> Notifier {
        self.notifier.clone()
    }

    pub(super) fn on_drop(&self, event: Event) -> OnDrop {
        OnDrop(event, self.notifier())
    }

    pub(super) fn is_copying(&self) -> bool {
        self.copiers_running > 0
    }

    /// Returns why output does not reach the console, if this process waits for it no further.
    pub(super) fn console_loss(&self) -> Option<ConsoleLoss> {
        let abandoned = (self.is_stopping && self.is_copying()).then_some(ConsoleLoss::Stopped);
        self.console_loss.max(abandoned)
    }

    pub(super) fn has_any_stop_request(&self) -> bool {
        !self.stop_requests.is_empty()
    }

    pub(super) fn has_stop_request(&self, signal: c_int) -> bool {
        self.stop_requests.contains(&signal)
    }

    /// Waits for the next event, and returns it if it is a signal. `None` is no timeout.
    pub(super) fn next(&mut self, timeout: Option<Duration>) -> Option<Signal> {
        match self.receiver.recv_timeout(timeout.unwrap_or(Duration::MAX)).ok()? {
            Event::Signal(signal) => {
                if STOP_REQUESTS.contains(&signal.number) {
                    self.note_stop_request(signal.number);
                }
                return Some(signal);
            }
            Event::ConsoleLost(loss) => self.console_loss = self.console_loss.max(Some(loss)),
            Event::CopierEnded => self.copiers_running -= 1,
            Event::LoggerEnded => self.is_logging = false,
        }
        None
    }

    fn note_stop_request(&mut self, signal: c_int) {
        self.stop_requests.insert(signal);
        if self.ignored_requests.contains(&signal) {
            return;
        }

        self.is_stopping = true;
        // SIGHUP may be a request to reload.
        self.was_blocked_at_request |= signal != SIGHUP && console::is_blocked();
    }

    /// Takes events while `condition` holds, for at most `timeout`.
    pub(super) fn wait_while(
        &mut self,
        timeout: Option<Duration>,
        mut condition: impl FnMut(&Self) -> bool,
    ) {
        let start = self.clock.moment();
        while condition(self) {
            let rest = timeout.map(|it| it.saturating_sub(self.clock.moment().since(start)));
            if rest.is_some_and(|rest| rest.is_zero()) {
                return;
            }
            self.next(rest);
        }
    }
}
