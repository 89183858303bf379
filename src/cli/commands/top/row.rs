//! The rows of the table, with rates computed from consecutive samples.

use std::collections::HashMap;

use logdrive::InstanceId;

use crate::shared::processes::{Process, Processes, State};

/// Changes per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Rates {
    pub accepted: f64,
    pub delivered: f64,
    /// How fast the backlog grows, in bytes.
    pub waiting_bytes: f64,
}

/// One process in the table.
pub(crate) struct Row {
    pub process: Process,
    /// `None` before the second sample, and if the process publishes no statistics.
    pub rates: Option<Rates>,
    pub refused: u64,
    pub lost: u64,
}

/// One sample of a process's counters.
#[derive(Clone, Copy)]
struct Counted {
    at_ms: u64,
    accepted: u64,
    delivered: u64,
    waiting_bytes: u64,
}

/// The rows of all processes, with the previous sample of each.
pub(crate) struct Rows {
    processes: Processes,
    before: HashMap<InstanceId, (Counted, Option<Rates>)>,
    rows: Vec<Row>,
}

impl Rows {
    pub(crate) fn new(processes: Processes) -> Self {
        Self { processes, before: HashMap::new(), rows: Vec::new() }
    }

    /// Returns the rows as of the last refresh.
    pub(crate) fn all(&self) -> &[Row] {
        &self.rows
    }

    /// Samples all processes and updates their rates.
    pub(crate) fn refresh(&mut self) {
        let processes = self.processes.refresh();
        let _gone = self.processes.take_gone(None);
        let before = std::mem::take(&mut self.before);

        self.rows.clear();
        // An adopted spool is included in the statistics of the process that adopted it.
        for process in processes.into_iter().filter(|process| process.state != State::Adopted) {
            let counted = Counted::of(&process);
            let rates = match before.get(&process.instance) {
                Some((before, rates)) if before.at_ms == counted.at_ms => *rates,
                Some((before, _)) => Some(counted.rates_since(before)),
                None => None,
            };

            self.before.insert(process.instance, (counted, rates));
            self.rows.push(Row {
                rates: rates.filter(|_| process.state == State::Running),
                refused: process.figures.refused_total(),
                lost: process.figures.losses().total(),
                process,
            });
        }
    }
}

impl Counted {
    fn of(process: &Process) -> Self {
        Self {
            at_ms: process.written_ms,
            accepted: process.figures.accepted,
            delivered: process.figures.delivered_total(),
            waiting_bytes: process.waiting.bytes,
        }
    }

    fn rates_since(&self, before: &Counted) -> Rates {
        let seconds = self.at_ms.saturating_sub(before.at_ms).max(1) as f64 / 1e3;
        let rate = |now: u64, before: u64| now.saturating_sub(before) as f64 / seconds;
        Rates {
            accepted: rate(self.accepted, before.accepted),
            delivered: rate(self.delivered, before.delivered),
            waiting_bytes: rate(self.waiting_bytes, before.waiting_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_use_the_time_between_two_published_samples() {
        let before = Counted { at_ms: 10_000, accepted: 100, delivered: 90, waiting_bytes: 500 };
        let now = Counted { at_ms: 12_000, accepted: 300, delivered: 90, waiting_bytes: 900 };
        let expected = Rates { accepted: 100.0, delivered: 0.0, waiting_bytes: 200.0 };
        assert_eq!(now.rates_since(&before), expected);
    }
}
