//! A program and its rates, which two looks tell.

use std::collections::HashMap;

use crate::InstanceId;

use crate::cli::processes::Process;
use crate::cli::processes::Processes;
use crate::cli::processes::State;
use crate::cli::processes::number;

/// Records per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Rates {
    pub accepted: f64,
    pub delivered: f64,
}

/// One program, as the table shows it.
pub(crate) struct Row {
    pub process: Process,
    /// None before the second look, and where the program says nothing.
    pub rates: Option<Rates>,
    pub refused: u64,
    pub dropped: u64,
}

/// What a program had counted, and when.
#[derive(Clone, Copy)]
struct Counted {
    at_ms: u64,
    accepted: u64,
    delivered: u64,
}

/// All programs, looked at again and again.
pub(crate) struct Rows {
    processes: Processes,
    before: HashMap<InstanceId, (Counted, Option<Rates>)>,
    rows: Vec<Row>,
}

impl Rows {
    /// Nothing was looked at yet.
    pub(crate) fn new(processes: Processes) -> Self {
        Self { processes, before: HashMap::new(), rows: Vec::new() }
    }

    /// What the last look found.
    pub(crate) fn all(&self) -> &[Row] {
        &self.rows
    }

    /// Looks at all of them.
    pub(crate) fn look(&mut self) {
        let processes = self.processes.look();
        let _gone = self.processes.take_gone(None);
        let before = std::mem::take(&mut self.before);
        // What is adopted is among the figures of whoever did.
        let shown = processes.into_iter().filter(|process| process.state != State::Adopted);
        self.rows = shown
            .map(|process| {
                let counted = Counted::of(&process);
                let rates = match before.get(&process.instance) {
                    Some((before, rates)) if before.at_ms == counted.at_ms => *rates,
                    Some((before, _)) => Some(counted.rates_since(before)),
                    None => None,
                };
                self.before.insert(process.instance, (counted, rates));
                let lost = |kind: &str| {
                    let reasons = process.figures[kind].as_object().into_iter().flatten();
                    reasons.filter_map(|(_, count)| count.as_u64()).sum()
                };
                Row {
                    rates: rates.filter(|_| process.state == State::Running),
                    refused: lost("refused"),
                    dropped: lost("dropped") + number(&process.figures, "damaged"),
                    process,
                }
            })
            .collect();
    }
}

impl Counted {
    fn of(process: &Process) -> Self {
        let figures = &process.figures;
        Self {
            at_ms: process.written_ms,
            accepted: number(figures, "accepted"),
            delivered: number(figures, "delivered") + number(figures, "adopted_delivered"),
        }
    }

    fn rates_since(&self, before: &Counted) -> Rates {
        let seconds = self.at_ms.saturating_sub(before.at_ms).max(1) as f64 / 1e3;
        let rate = |now: u64, before: u64| now.saturating_sub(before) as f64 / seconds;
        Rates {
            accepted: rate(self.accepted, before.accepted),
            delivered: rate(self.delivered, before.delivered),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_of_the_time_between_two_words_of_the_program() {
        let before = Counted { at_ms: 10_000, accepted: 100, delivered: 90 };
        let now = Counted { at_ms: 12_000, accepted: 300, delivered: 90 };
        assert_eq!(now.rates_since(&before), Rates { accepted: 100.0, delivered: 0.0 });
    }
}
