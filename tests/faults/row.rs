//! One row of the fault report: its run count, seed and result line.

use std::cell::Cell;
use std::fs::File;
use std::io::Write;

use crate::support::oracle::OutcomeCounts;
use crate::support::random::{Random, seed};
use crate::support::scale::scaled;

const SEED: &str = "FAULTS_SEED";
const REPORT: &str = "FAULTS_REPORT";

/// A fault test in progress.
pub struct Row {
    number: &'static str,
    name: &'static str,
    runs: u64,
    completed: Cell<u64>,
    seed: u64,
}

impl Row {
    /// A row that runs `test` times in the full run and `soak` times in `make soak`.
    pub fn begin(number: &'static str, name: &'static str, test: u64, soak: u64) -> Self {
        Self::begin_unscaled(number, name, scaled(test, soak))
    }

    /// A row whose runs take `cases` cases in turn. Each case runs, however low `TEST_FACTOR` is.
    pub fn begin_cases(
        number: &'static str,
        name: &'static str,
        test: u64,
        soak: u64,
        cases: usize,
    ) -> Self {
        Self::begin_unscaled(number, name, scaled(test, soak).max(cases as u64))
    }

    /// A row whose number of runs does not depend on `TEST_FACTOR`.
    pub fn begin_unscaled(number: &'static str, name: &'static str, runs: u64) -> Self {
        let seed = seed(SEED);
        // Print the seed now, in case the test fails before it finishes.
        eprintln!("fault {number} {name}: begins, {runs} runs, seed {seed}");
        Self { number, name, runs, completed: Cell::new(0), seed }
    }

    /// Returns the planned number of runs.
    pub fn runs(&self) -> u64 {
        self.runs
    }

    /// Counts runs that reached their end.
    pub fn complete(&self, runs: u64) {
        self.completed.set(self.completed.get() + runs);
    }

    /// Returns the random generator for one part of the test.
    pub fn random(&self, part: u64) -> Random {
        Random::new(self.seed ^ part.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    /// Prints the row. Fails unless all planned runs completed and the oracle found no difference.
    pub fn finish(self, summary: &str, counts: &OutcomeCounts) {
        let Self { number, name, runs: planned, completed, seed } = self;
        let runs = completed.get();
        let line = format!(
            "fault {number} {name}: {runs} runs, {} records, {summary}, difference {}, seed {seed}\n",
            counts.delivered,
            counts.difference()
        );
        print!("{line}");
        if let Some(path) = std::env::var_os(REPORT) {
            let mut report = File::options().append(true).create(true).open(path).unwrap();
            // A single write keeps the lines of concurrent tests intact.
            report.write_all(line.as_bytes()).unwrap();
        }
        counts.assert_clean(&line);
        assert!(runs >= planned, "{planned} runs were planned: {line}");
    }
}
