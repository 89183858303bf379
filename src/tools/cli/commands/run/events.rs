//! What the main thread waits for: signals, and the ends of the other threads.

use std::collections::BTreeSet;
use std::io;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use libc::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, c_int, pid_t};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

use crate::primitives::clock::Clock;
use crate::sys::signal::forwarding;
use crate::sys::thread;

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
    CopierEnded,
    LoggerEnded,
}

/// Sends an event when it is dropped, and thus also after a panic.
pub(super) struct OnDrop(Event, Sender<Event>);

impl Drop for OnDrop {
    fn drop(&mut self) {
        let _unless_exiting = self.1.send(self.0);
    }
}

pub(super) struct Events {
    sender: Sender<Event>,
    receiver: Receiver<Event>,
    clock: Clock,
    /// Those of [`STOP_REQUESTS`] that have arrived.
    stop_requests: BTreeSet<c_int>,
    pub(super) copiers_ended: usize,
    pub(super) is_logging: bool,
}

impl Events {
    /// Catches all signals from now on.
    pub(super) fn start(clock: Clock) -> io::Result<Self> {
        let mut signals = SignalsInfo::<WithRawSiginfo>::new([SIGCHLD])?;
        for signal in forwarding::catchable() {
            // An emulator may reserve some for itself.
            let _not_forwarded = signals.add_signal(signal);
        }

        let (sender, receiver) = mpsc::channel();
        let to_main = sender.clone();
        thread::start("logdrive-signal", move || {
            forwarding::unblock_all();
            for info in signals.forever() {
                let signal = Signal { number: info.si_signo, sender: forwarding::sender(&info) };
                let _unless_exiting = to_main.send(Event::Signal(signal));
            }
        })?;

        let stop_requests = BTreeSet::new();
        Ok(Self { sender, receiver, clock, stop_requests, copiers_ended: 0, is_logging: false })
    }

    pub(super) fn on_drop(&self, event: Event) -> OnDrop {
        OnDrop(event, self.sender.clone())
    }

    pub(super) fn is_stop_requested(&self) -> bool {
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
                    self.stop_requests.insert(signal.number);
                }
                return Some(signal);
            }
            Event::CopierEnded => self.copiers_ended += 1,
            Event::LoggerEnded => self.is_logging = false,
        }
        None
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
