//! Applies the rules to seeded process trees, in simulated time.
//!
//! `bindings/python/tests/test_process_trees.py` runs such trees as real processes.

use fastrand::Rng;

use super::*;

const STEP: Duration = Duration::from_millis(20);
const DEPTH_MAX: usize = 3;
const NEVER: Duration = Duration::from_secs(3_600);

#[derive(Clone, Copy, PartialEq)]
enum Ending {
    Exit,
    Close,
    /// SIGTERM.
    Termination,
    /// SIGKILL, `_exit` or `exec`.
    Abrupt,
}

/// What a process knows of one of its ancestors.
#[derive(Clone, Copy)]
struct Ancestor {
    offer: Option<Duration>,
    ending: Ending,
}

#[derive(Default)]
struct Record {
    is_left: bool,
    is_delivered: bool,
    /// Whether its own process could have delivered it, and no ancestor ends early.
    is_promised: bool,
    /// Whether the latest process to hold it has warned, or is missed by a verifier.
    is_missed: bool,
}

struct World {
    random: Rng,
    now: Duration,
    /// The server is down until then.
    up_at: Duration,
    latency: Duration,
    records: Vec<Record>,
    leaves: u32,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let millis = Duration::from_millis;
        let up_at = random.choice([0, 0, 500, 1_500, 4_000, 30_000, u32::MAX.into()]).unwrap();
        let latency = random.choice([STEP, STEP, millis(1_300), NEVER]).unwrap();
        Self { random, now: millis(0), up_at: millis(up_at), latency, records: vec![], leaves: 0 }
    }

    /// Runs a process, which joins its children before it ends. With `is_forked`, it uses the
    /// client that its parent has opened. A spawned or executed program opens its own.
    fn run(&mut self, ancestors: &[Ancestor], is_forked: bool, mut options: Circumstances) {
        if !is_forked {
            let seconds = self.random.choice([None, None, Some(1), Some(60)]).unwrap();
            options.is_close_deadline_set = seconds.is_some();
            options.close_deadline = Duration::from_secs(seconds.unwrap_or(5));
        }
        let endings = [Ending::Exit, Ending::Exit, Ending::Close, Ending::Termination];
        let ending = self.random.choice([&endings[..], &[Ending::Abrupt]].concat()).unwrap();
        let has_logged = self.random.bool();
        let exit = Limits::new(Occasion::Exit { is_child: false }, &options);
        let this = Ancestor { offer: exit.total.filter(|_| has_logged), ending };

        let first = self.records.len();
        for _ in 0..self.random.usize(..3) * usize::from(ancestors.len() < DEPTH_MAX) {
            let is_child_forked = self.random.bool();
            self.run(&[ancestors, &[this]].concat(), is_child_forked, options);
        }

        let occasion = match ending {
            Ending::Exit => Occasion::Exit { is_child: is_forked },
            Ending::Close => Occasion::Close,
            Ending::Termination => Occasion::Termination(NETWORK_EXIT),
            Ending::Abrupt => Occasion::Timeout(Duration::ZERO),
        };
        if has_logged {
            self.end(ancestors, &Limits::new(occasion, &options), first);
        }
    }

    /// Logs a record, and waits for it and for the records from `first` on that were left.
    fn end(&mut self, ancestors: &[Ancestor], limits: &Limits, first: usize) {
        let start = self.now;
        let answer_at = start.max(self.up_at) + self.latency;
        let promised_wait = limits.heir_wait_min.or(limits.total);
        let is_patient = !limits.heeds_errors && Some(answer_at - start) < promised_wait;
        let is_orderly = |it: &Ancestor| matches!(it.ending, Ending::Exit | Ending::Close);
        let is_promised = is_patient && ancestors.iter().all(is_orderly);

        let relatives = Relatives {
            heir_wait: ancestors.iter().filter_map(|it| it.offer).max(),
            has_inherited: self.records[first..].iter().any(|it| it.is_left),
        };
        self.records.push(Record { is_left: true, is_promised, ..Record::default() });

        let mut decision = Decision::Wait;
        while decision == Decision::Wait && self.now < answer_at {
            let waited = self.now - start;
            let is_failing = self.now < self.up_at;
            let progress =
                Progress { waited, stalled_for: waited, is_failing, ..Progress::default() };
            let known =
                if limits.needs_relatives(progress) { relatives } else { Default::default() };
            decision = limits.decide(progress, known);

            if decision != Decision::Wait && !is_failing {
                let is_hung = decision == Decision::Leave && waited >= SILENCE_TIME;
                assert!(is_hung || Some(waited) >= limits.total, "a request was abandoned early");
            }
            if decision == Decision::Wait && is_failing && relatives.heir_wait >= promised_wait {
                assert!(waited < RETRY_TIME, "a child has waited in place of its heir");
            }
            self.now += STEP;
        }

        self.leaves += u32::from(decision == Decision::Leave);
        for record in self.records[first..].iter_mut().filter(|it| it.is_left) {
            record.is_left = decision == Decision::Leave;
            record.is_delivered = decision == Decision::Wait;
            record.is_missed = decision == Decision::GiveUp;
        }
    }
}

#[test]
fn a_record_that_its_process_could_deliver_arrives_and_no_other_is_lost_unnoticed() {
    let mut leaves = 0;
    for seed in 0..2_000 {
        let mut world = World::new(seed);
        world.run(&[], false, Circumstances::default());

        for record in &world.records {
            assert!(record.is_delivered || !record.is_promised, "seed {seed}: a record is lost");
            assert!(record.is_delivered || record.is_missed, "seed {seed}: nobody has noticed");
        }
        leaves += world.leaves;
    }
    assert!(leaves > 200, "only {leaves} processes have left records to an heir");
}

/// Returns how a child's wait ends, and after how many milliseconds. The child has `deadline`, its
/// heir waits for `heir_wait`, and the server delivers nothing and stays in the state of `server`.
fn outcome(
    occasion: Occasion,
    deadline: Option<Duration>,
    heir_wait: Option<Duration>,
    server: Progress,
) -> (Decision, u128) {
    let options = Circumstances {
        close_deadline: deadline.unwrap_or(Duration::from_secs(5)),
        is_close_deadline_set: deadline.is_some(),
        ..Circumstances::default()
    };
    let limits = Limits::new(occasion, &options);

    let mut decisions = (0..).map(|steps| {
        let progress = Progress { waited: STEP * steps, stalled_for: STEP * steps, ..server };
        let heir_wait = heir_wait.filter(|_| limits.needs_relatives(progress));
        let relatives = Relatives { heir_wait, has_inherited: false };
        (limits.decide(progress, relatives), progress.waited.as_millis())
    });
    decisions.find(|(decision, _)| *decision != Decision::Wait).unwrap()
}

#[test]
fn a_default_close_leaves_its_records_to_an_heir_with_the_default_exit() {
    let down = Progress { is_failing: true, ..Progress::default() };
    let close = |deadline, heir_wait| outcome(Occasion::Close, deadline, heir_wait, down);
    let seconds = |count| Some(Duration::from_secs(count));

    assert_eq!(close(None, seconds(2)), (Decision::Leave, 100));
    assert_eq!(close(None, seconds(1)), (Decision::GiveUp, 5_000));
    assert_eq!(close(None, None), (Decision::GiveUp, 5_000));
    assert_eq!(close(seconds(5), seconds(2)), (Decision::GiveUp, 5_000));
}

#[test]
fn a_child_leaves_a_server_that_refuses_or_hangs_only_to_an_heir() {
    let hung = Progress::default();
    let refusing = Progress { is_refused: true, ..hung };
    let minute = Some(Duration::from_secs(60));

    for (server, millis) in [(refusing, 1_000), (hung, 1_900)] {
        for occasion in [Occasion::Exit { is_child: true }, Occasion::Close] {
            let left = (Decision::Leave, millis);
            assert_eq!(outcome(occasion, None, Some(NETWORK_EXIT), server), left);
            assert_eq!(outcome(occasion, minute, minute, server), left);
            assert_eq!(outcome(occasion, minute, None, server), (Decision::GiveUp, 60_000));
        }
    }
}

/// Returns after how many seconds a wait gives up, if the server acknowledges something each second
/// until the second `last`.
fn seconds_until_giving_up(occasion: Occasion, of: Circumstances, last: Option<u64>) -> u64 {
    let limits = Limits::new(occasion, &of);
    let gives_up = |second: &u64| {
        let waited = Duration::from_secs(*second);
        let silent_for = last.map(|last| waited.saturating_sub(Duration::from_secs(last)));
        let stalled_for = silent_for.unwrap_or(waited);
        let progress = Progress { waited, stalled_for, ..Progress::default() };
        limits.extend(silent_for).decide(progress, Relatives::default()) == Decision::GiveUp
    };
    (0..).find(gives_up).unwrap()
}

#[test]
fn only_acknowledgements_extend_an_end_and_only_without_a_deadline() {
    let unset = Circumstances { close_deadline: Duration::from_secs(5), ..Default::default() };
    let set = Circumstances { is_close_deadline_set: true, ..unset };
    let resumed = Circumstances { end_delay: Duration::from_secs(20), ..unset };
    let always = Some(NEVER.as_secs());

    for (occasion, in_outage) in [(Occasion::Exit { is_child: false }, 2), (Occasion::Close, 5)] {
        assert_eq!(seconds_until_giving_up(occasion, unset, None), in_outage);
        assert_eq!(seconds_until_giving_up(occasion, unset, Some(0)), in_outage);
        assert_eq!(seconds_until_giving_up(occasion, unset, Some(10)), 12);
        assert_eq!(seconds_until_giving_up(occasion, unset, always), 30);
        assert_eq!(seconds_until_giving_up(occasion, resumed, always), 10);
        assert_eq!(seconds_until_giving_up(occasion, set, always), 5);
    }
    assert_eq!(seconds_until_giving_up(Occasion::Termination(NETWORK_EXIT), unset, always), 2);
}
