//! Generates a destination, a workload and a schedule of faults from a seed. Times are in
//! milliseconds.
//!
//! The first topic's records of the current day are *healthy*: only faults of whole servers affect
//! them. The other topics, and the first topic's earlier days, are blocked in various ways.

use fastrand::Rng;

use super::bulk::State;
use super::store::{Failure, Rules};
use crate::pipeline::sender::simulation::scenario::{PERMANENT, pick};

/// The age of late records. Their daily index is not the current one.
pub(super) const LATE_DAYS: u64 = 7;

#[derive(Clone, Debug)]
pub(super) struct Scenario {
    pub seed: u64,
    pub setup: Setup,
    /// The actions with their times, in order.
    pub steps: Vec<(u64, Action)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Output {
    Receivers,
    Http,
    Otlp,
    Elasticsearch,
    /// Elasticsearch with an index per topic and day.
    Daily,
}

#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub output: Output,
    pub servers: usize,
    pub topics: usize,
    pub one_way_ms: u64,
    pub has_failure_store: bool,
    /// The limits of an HTTP or OTLP server, if it models a hosted store.
    pub store: Option<Rules>,
    pub options: String,
}

#[derive(Clone, Debug)]
pub(super) enum Action {
    /// Commits one group, after starting a process if none runs.
    Log(Vec<Record>),
    /// Commits one group in another process, which has this number and never gets to send.
    LogInSibling(usize, Vec<Record>),
    /// Kills all processes.
    Kill,
    KillSiblings,
    /// Kills the siblings unnoticed, so that their successors get their worker numbers.
    RestartSiblings,
    /// Blocks one topic, or one day of it.
    Block {
        topic: usize,
        is_late: bool,
        block: Block,
        ms: u64,
    },
    /// A fault that may delay every topic.
    Fail {
        server: usize,
        fault: ServerFault,
        ms: u64,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    pub topic: usize,
    /// Whether the record is [`LATE_DAYS`] old.
    pub is_late: bool,
    /// Whether the server rejects the record. Elasticsearch rejects only an attribute's type.
    pub is_invalid: bool,
    /// How far the timestamp is behind the clock.
    pub age_ms: i64,
}

impl Record {
    pub(super) const HEALTHY: Self =
        Self { topic: 0, is_late: false, is_invalid: false, age_ms: 0 };

    pub(super) fn is_healthy(self) -> bool {
        self.topic == 0 && !self.is_late && !self.is_invalid
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Block {
    Index(State),
    /// Requests with a record of the topic get this status. Receivers deny the topic.
    Status(u16),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum ServerFault {
    Down,
    /// The server handles requests, but its responses are lost.
    Mute,
    /// A proxy answers this percentage of requests with 502 or 503. Receivers report a disk error.
    Errors(u8),
    /// A gateway fails this percentage of requests without passing them on.
    Gateway {
        failure: Failure,
        percent: u8,
    },
}

impl Scenario {
    pub(super) fn generate(seed: u64) -> Self {
        let rng = &mut Rng::with_seed(seed);
        let mut scenario = Self { seed, setup: Setup::generate(rng), steps: Vec::new() };
        let duration_ms = rng.u64(15_000..30_000);
        scenario.add_workload(rng, duration_ms);
        scenario.add_blocks(rng, duration_ms);
        match rng.u8(..4) {
            0 => {}
            1 => scenario.add_server_faults(rng, duration_ms),
            2 => scenario.add_crash_loop(rng, duration_ms),
            _ => {
                scenario.add_crash_loop(rng, duration_ms);
                scenario.add_server_faults(rng, duration_ms);
            }
        }
        scenario.steps.sort_by_key(|(at_ms, _)| *at_ms);
        scenario
    }

    /// Each of many groups has a record for a blocked index, and a healthy one. The blocked index
    /// is an earlier day of the same topic if `is_late` is set, and otherwise another topic.
    pub(super) fn flood(state: State, is_late: bool, groups: u64) -> Self {
        let setup = Setup {
            output: Output::Daily,
            servers: 1,
            topics: 2,
            one_way_ms: 1,
            has_failure_store: false,
            store: None,
            // Retries would only make the simulation slow.
            options: "&backoff.min=10s".to_owned(),
        };
        let topic = usize::from(!is_late);
        let block = Action::Block { topic, is_late, block: Block::Index(state), ms: PERMANENT };
        let blocked = Record { topic, is_late, ..Record::HEALTHY };
        let mut steps = vec![(0, block)];
        for group in 0..groups {
            steps.push((1 + group / 20, Action::Log(vec![blocked, blocked, Record::HEALTHY])));
        }
        steps.push((groups / 20 + 2_000, Action::Log(vec![Record::HEALTHY])));
        Self { seed: 0, setup, steps }
    }

    fn add_workload(&mut self, rng: &mut Rng, duration_ms: u64) {
        let gap_ms_max = pick(rng, &[300, 1_000]);
        let late_percent = if self.setup.output == Output::Daily { 30 } else { 0 };
        // OTLP drops the whole request of an invalid record.
        let invalid_percent =
            if self.setup.output == Output::Otlp { 0 } else { pick(rng, &[0, 4]) };
        let mut at_ms = 1;
        while at_ms < duration_ms {
            let mut records = vec![Record::HEALTHY];
            for _ in 0..rng.usize(..6) {
                let topic = rng.usize(..self.setup.topics);
                let is_late = rng.u8(..100) < late_percent;
                let is_invalid = topic > 0 && rng.u8(..100) < invalid_percent;
                records.push(Record { topic, is_late, is_invalid, age_ms: 0 });
            }
            rng.shuffle(&mut records);
            self.steps.push((at_ms, Action::Log(records)));
            at_ms += rng.u64(1..gap_ms_max);
        }
    }

    fn add_blocks(&mut self, rng: &mut Rng, duration_ms: u64) {
        let mut targets = Vec::from_iter((1..self.setup.topics).map(|topic| (topic, false)));
        if self.setup.output == Output::Daily {
            targets.extend((0..self.setup.topics).map(|topic| (topic, true)));
        }
        let states = [State::Red, State::HalfRed, State::ReadOnly, State::Flooded, State::Closed];
        for (topic, is_late) in targets {
            let block = match self.setup.output {
                Output::Elasticsearch | Output::Daily => Block::Index(pick(rng, &states)),
                Output::Http => Block::Status(pick(rng, &[400, 403, 404, 429, 500, 503])),
                Output::Otlp | Output::Receivers => Block::Status(pick(rng, &[403, 404, 429])),
            };
            let at_ms = if rng.bool() { 0 } else { rng.u64(..duration_ms / 2) };
            let ms = if rng.u8(..4) == 0 { rng.u64(1..duration_ms) } else { PERMANENT };
            self.steps.push((at_ms, Action::Block { topic, is_late, block, ms }));
        }
    }

    fn add_server_faults(&mut self, rng: &mut Rng, duration_ms: u64) {
        for _ in 0..rng.usize(1..3) {
            let errors = ServerFault::Errors(pick(rng, &[20, 70]));
            let fault = pick(rng, &[ServerFault::Down, ServerFault::Mute, errors]);
            let at_ms = rng.u64(..duration_ms);
            let ms = rng.u64(1..8_000);
            let first = if rng.bool() { 0 } else { self.setup.servers - 1 };
            for server in first..self.setup.servers {
                self.steps.push((at_ms, Action::Fail { server, fault, ms }));
            }
        }
    }

    fn add_crash_loop(&mut self, rng: &mut Rng, duration_ms: u64) {
        let lifetime_ms_max = pick(rng, &[1_500, 4_000]);
        let mut at_ms = 0;
        for _ in 0..pick(rng, &[3, 10, 20]) {
            at_ms += rng.u64(100..lifetime_ms_max);
            if at_ms < duration_ms {
                self.steps.push((at_ms, Action::Kill));
            }
        }
    }
}

impl Setup {
    fn generate(rng: &mut Rng) -> Self {
        use Output::{Daily, Elasticsearch, Http, Otlp, Receivers};
        let options = [
            pick(rng, &["", "", "&lanes=2"]),
            pick(rng, &["", "&adoption.slots_max=4"]),
            pick(rng, &["", "", "", "&spool.order=fresh_first"]),
            pick(rng, &["", "", "", "&spool.store=file"]),
        ];
        Self {
            output: pick(rng, &[Receivers, Http, Otlp, Elasticsearch, Daily]),
            servers: pick(rng, &[1, 1, 2, 3]),
            topics: pick(rng, &[2, 2, 3]),
            one_way_ms: pick(rng, &[1, 15, 50]),
            has_failure_store: rng.bool(),
            store: None,
            options: options.concat(),
        }
    }
}
