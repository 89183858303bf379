//! Emits the application's events for connection changes, server errors and lost records.
//!
//! Connection events are derived by comparing consecutive statistics snapshots.

use std::collections::HashMap;
use std::time::Duration;

use crate::pipeline::shared::notifier::Notifier;
use crate::primitives::event::Event;
use crate::primitives::ids::Moment;
use crate::primitives::loss::Loss;
use crate::primitives::vec_map::VecMap;
use crate::stats::ReceiverStats;

/// Within this interval, a topic emits at most [`ERRORS_MAX`] distinct errors, each once.
const ERROR_INTERVAL: Duration = Duration::from_secs(60);
const ERRORS_MAX: usize = 5;

/// An error that a server has returned, and the server's address.
pub(crate) struct ServerError {
    pub(crate) address: String,
    pub(crate) reason: String,
}

/// Emits events to the application. It remembers what it has reported, so that only changes produce
/// events.
pub(crate) struct EventEmitter {
    notifier: Notifier,
    known: VecMap<String, ReceiverState>,
    /// The error messages that each topic has emitted as events in the current `ERROR_INTERVAL`.
    /// They are remembered in order to suppress repeats.
    errors: HashMap<String, Vec<String>>,
    errors_since: Moment,
}

/// The last reported state of a receiver.
#[derive(Clone, Copy, Default)]
struct ReceiverState {
    /// Whether the receiver was last reported as up (connected) or as down. `None` until the first
    /// connection succeeds or fails.
    is_up: Option<bool>,
    /// The failure count at the last update. A higher count means a new failure.
    failures: u64,
}

impl EventEmitter {
    pub(crate) fn new(notifier: Notifier) -> Self {
        Self { notifier, known: VecMap::new(), errors: HashMap::new(), errors_since: Moment(0) }
    }

    /// Returns whether the application has a callback for events.
    pub(super) fn is_wanted(&self) -> bool {
        self.notifier.has_callback()
    }

    /// Emits an event that a server has refused records of `topic`. Within each [`ERROR_INTERVAL`],
    /// a topic emits the same error only once, and at most `ERRORS_MAX` different ones.
    pub(super) fn emit_error(&mut self, now: Moment, topic: String, error: ServerError) {
        if now.since(self.errors_since) >= ERROR_INTERVAL {
            self.errors.clear();
            self.errors_since = now;
        }

        let ServerError { address, reason } = error;
        let emitted = self.errors.entry(topic.clone()).or_default();
        if emitted.len() < ERRORS_MAX && !emitted.contains(&reason) {
            emitted.push(reason.clone());
            self.notifier.notify(Event::ServerError { address, topic, reason });
        }
    }

    pub(crate) fn emit_loss(&self, loss: Loss) {
        self.notifier.notify_loss(loss);
    }

    /// Emits an event for each receiver that has gone up or down since the last call.
    pub(crate) fn emit_receiver_changes(&mut self, receivers: &[ReceiverStats]) {
        let mut gone = std::mem::take(&mut self.known);
        for receiver in receivers {
            let address = receiver.address.clone();
            let mut known = gone.remove(&address).unwrap_or_default();
            if receiver.is_connected {
                if known.is_up != Some(true) {
                    self.notifier.notify(Event::ReceiverUp { address: address.clone() });
                }
                known = ReceiverState { is_up: Some(true), failures: receiver.failures };
            } else if receiver.failures > known.failures {
                if known.is_up != Some(false) {
                    self.notifier.notify(Event::ReceiverDown { address: address.clone() });
                }
                known = ReceiverState { is_up: Some(false), failures: receiver.failures };
            }
            self.known.insert(address, known);
        }

        for (address, _) in gone.into_iter().filter(|(_, known)| known.is_up == Some(true)) {
            self.notifier.notify(Event::ReceiverDown { address });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::event::EventCallback;
    use std::sync::{Arc, mpsc};

    #[test]
    fn events_are_emitted_when_a_receiver_connects_and_when_its_last_lane_fails() {
        let (sender, told) = mpsc::channel();
        let callback = EventCallback::new(move |event| sender.send(event.clone()).unwrap());
        let notifier = Notifier::new(Some(callback), Arc::default());
        let mut events = EventEmitter::new(notifier.clone());
        let rounds: [&[(&str, bool, u64)]; 9] = [
            &[("a", false, 0), ("b", false, 1)],
            &[("a", true, 0), ("b", false, 2)],
            // Rebound: not connected for a moment, but no failure.
            &[("a", false, 0), ("b", false, 3)],
            &[("a", true, 0), ("b", true, 3)],
            // One lane of two failed, then the other was rebound.
            &[("a", true, 1), ("b", true, 3)],
            &[("a", false, 1), ("b", true, 3)],
            &[("a", false, 2), ("b", true, 3)],
            // Resolved to another address.
            &[("a", false, 2)],
            &[("a", true, 2)],
        ];
        for round in rounds {
            let receivers = round.iter().map(|(address, is_connected, failures)| ReceiverStats {
                address: (*address).to_owned(),
                is_connected: *is_connected,
                failures: *failures,
                ..ReceiverStats::default()
            });
            events.emit_receiver_changes(&receivers.collect::<Vec<_>>());
        }
        notifier.start().unwrap();
        notifier.stop(Duration::from_secs(60));
        let told: Vec<_> = told
            .try_iter()
            .map(|event| match event {
                Event::ReceiverUp { address } => format!("+{address}"),
                Event::ReceiverDown { address } => format!("-{address}"),
                other => format!("{other:?}"),
            })
            .collect();
        assert_eq!(told, ["-b", "+a", "+b", "-a", "-b", "+a"]);
    }
}
