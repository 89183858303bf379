//! A day of a fleet, with deploys, kills, an outage, a retired receiver and retention. The verdict
//! for each period is compared with the simulation's own count of what was logged and stored.
//!
//! src/cli/tests/cli/periods.rs checks their rules with real clients and receivers.

mod outages;
mod run;
mod store;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{End, EndKind};
use run::{Run, Service, WATERMARK_MS};
use store::{Sent, Store};

use crate::inspect::verification::Period;
use crate::inspect::verification::directories::Directories;
use crate::inspect::verification::findings::{Findings, Verdict};
use crate::inspect::verification::grid::Motion;
use crate::inspect::verification::outages::OutageKind;
use crate::inspect::verification::verifier::{Request, Verifier};

const TICK: i64 = 5_000;
const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;
const START: i64 = 480_000 * HOUR;
const KEEP: i64 = 3 * HOUR;
const SILENCE: i64 = 50 * MINUTE;
const OUTAGE: Range<i64> = START + 5 * HOUR..START + 6 * HOUR + 7 * MINUTE;
/// The third receiver gets nothing from then on, and is removed once it is empty.
const RETIREMENT: i64 = START + 10 * HOUR;
/// From then on, nothing is lost.
const CALM: i64 = START + 20 * HOUR;

const USUAL: Service = Service { ticks_per_record: 2, offset_ms: 0, has_watermarks: true };
const SERVICES: [Service; 5] = [
    USUAL,
    Service { ticks_per_record: 1_000, ..USUAL },
    Service { ticks_per_record: 6, offset_ms: -24 * HOUR, ..USUAL },
    Service { ticks_per_record: 6, offset_ms: 2 * HOUR, ..USUAL },
    Service { ticks_per_record: 30, has_watermarks: false, ..USUAL },
];

struct Fleet {
    random: fastrand::Rng,
    now_ms: i64,
    stores: Vec<Store>,
    runs: Vec<Run>,
    /// The index in `runs` of each service's present run.
    running: Vec<usize>,
}

impl Fleet {
    fn new(root: &Path, seed: u64) -> Self {
        let store = |minutes: i64| Store::new(root.join(minutes.to_string()), minutes * MINUTE);
        Self {
            random: fastrand::Rng::with_seed(seed),
            now_ms: START,
            stores: [3, 7, 20].map(store).into(),
            runs: (0..).zip(SERVICES).map(|(id, service)| Run::new(id, service, START)).collect(),
            running: (0..SERVICES.len()).collect(),
        }
    }

    fn tick(&mut self) {
        self.now_ms += TICK;
        for service in 0..SERVICES.len() {
            self.work(service);
        }
        if !OUTAGE.contains(&self.now_ms) {
            for store in &mut self.stores {
                store.uptime.poll(self.now_ms).unwrap();
            }
            for run in 0..self.runs.len() {
                self.deliver(run);
            }
        }
        if self.now_ms % (5 * MINUTE) == 0 {
            for store in &mut self.stores {
                store.expire(self.now_ms - KEEP);
            }
            self.stores.pop_if(|store| store.is_empty());
        }
    }

    fn work(&mut self, service: usize) {
        let now_ms = self.now_ms;
        let run = &mut self.runs[self.running[service]];
        if !OUTAGE.contains(&now_ms) {
            run.report_losses(now_ms);
        }
        if self.random.u32(..run.service.ticks_per_record) == 0 {
            run.log(now_ms);
        }
        if now_ms < CALM && run.service.has_watermarks && self.random.u32(..15_000) == 0 {
            run.refused_ms.push(now_ms);
        }
        run.count_if_due(now_ms);
        match self.random.u32(..if OUTAGE.contains(&now_ms) { 3_000 } else { 10_000 }) {
            0..3 => run.state(EndKind::Exact, Some(now_ms)),
            3 => run.state(EndKind::Exact, None),
            4 if now_ms < CALM => run.vanish(),
            _ => return,
        }
        self.running[service] = self.runs.len();
        self.runs.push(Run::new(self.runs.len(), SERVICES[service], now_ms));
    }

    fn deliver(&mut self, index: usize) {
        let run = &mut self.runs[index];
        let stores = &mut self.stores[..if self.now_ms < RETIREMENT { 3 } else { 2 }];
        for sent in std::mem::take(&mut run.spool) {
            let record = &mut run.logged[sent.number as usize];
            record.copies = match self.random.u32(..2_500) {
                // A power failure takes it from the receiver's page cache.
                0 if self.now_ms < CALM && run.service.has_watermarks => continue,
                1..4 => 2,
                _ => 1,
            };
            for _ in 0..record.copies {
                stores[self.random.usize(..stores.len())].append(&sent, self.now_ms);
            }
            if run.service.offset_ms == 0 {
                run.heard_ms = run.heard_ms.max(Some(record.time_ms));
            }
        }
        for end in std::mem::take(&mut run.untold) {
            stores[self.random.usize(..stores.len())].tell(&end, self.now_ms);
            run.heard_ms = run.heard_ms.max(end.time_ms);
            run.watermark_ms = run.watermark_ms.max(end.time_ms);
            run.has_told_end |= end.kind == EndKind::Exact;
        }
    }

    /// Checks a period, whose limits are given as ages. They lie between two ticks.
    fn check(&self, since_ms: i64, until_ms: i64) -> Verdict {
        let now_ms = self.now_ms - TICK / 2;
        let period = Period { since_ms: now_ms - since_ms, until_ms: now_ms - until_ms };
        let findings = verify(&self.stores, period);
        assert!(findings.account.damaged.is_empty());
        assert!(findings.outages.iter().all(|it| it.kind == OutageKind::ReceiversDown));
        for run in &self.runs {
            compare(run, &findings, self.now_ms - KEEP + 65_000);
        }
        findings.verdict()
    }
}

fn dirs(stores: &[Store]) -> Vec<PathBuf> {
    stores.iter().map(|store| store.dir.clone()).collect()
}

fn verifier(dirs: &[PathBuf], moves: bool) -> Verifier<'_> {
    let silence = Duration::from_millis(SILENCE as u64);
    let motion = Motion { moves_since: moves, moves_until: moves };
    let request = Request { silence, motion, ..Request::default() };
    Verifier::new(Box::new(Directories::new(dirs)), request)
}

fn verify(stores: &[Store], period: Period) -> Findings {
    let dirs = dirs(stores);
    let mut verifier = verifier(&dirs, false);
    verifier.read(period, period.until_ms, &mut |_, _| {}).unwrap();
    Findings::new(verifier.conclude().unwrap(), None)
}

/// A silent run is remembered only by a watermark since `kept_ms`.
fn compare(run: &Run, findings: &Findings, kept_ms: i64) {
    let Period { since_ms, until_ms } = findings.period;
    let times = since_ms..=until_ms;
    let widened = since_ms - WATERMARK_MS..=until_ms + WATERMARK_MS;
    let found = findings.instances().find(|(of, _)| of.instance == run.instance);
    let context = format!("{times:?} {} {:?} {found:?}", run.instance, run.service);
    let absent = run.absent(&times);
    // In the outage, and soon after it, a run that was alive at its start has had no chance.
    let alive_ms = match (OUTAGE.start - TICK..OUTAGE.end + 20_000).contains(&since_ms) {
        true => OUTAGE.start - TICK - 20_000 + 0.max(since_ms - OUTAGE.end),
        false => since_ms - 20_000,
    };
    let is_remembered = run.watermark_ms >= Some(kept_ms.max(until_ms - SILENCE));
    let may_run = run.heard_ms >= Some(alive_ms) || is_remembered;
    let is_silent = !run.has_told_end && may_run && run.heard_ms <= Some(until_ms);
    let Some((of, profile)) = found else {
        let is_unheard = !run.has_told_end && run.heard_ms.is_none();
        let has_nothing = run.within(&times).count() == 0 && run.refused(&times) == 0;
        // An older client sends nothing while it is idle.
        let is_unheard = is_unheard
            || !run.service.has_watermarks
                && !run.has_told_end
                && !is_silent
                && run.heard_ms < Some(since_ms);
        return assert!(is_unheard || has_nothing && !is_silent, "left out: {context}");
    };
    let lost = of.lost + of.missing;
    assert_eq!(profile.is_silent(), is_silent, "{context}");
    assert!(lost <= run.absent(&widened).len() as u64, "false alarm: {context}");
    assert!(profile.refused_total() <= run.refused(&widened), "false alarm: {context}");
    if !is_silent {
        assert!(lost >= absent.len() as u64, "false all-clear: {context}");
        assert!(profile.refused_total() >= run.refused(&times), "false all-clear: {context}");
    }
    assert!(absent.iter().all(|it| *it >= profile.complete_until_ms), "too late: {context}");
    if run.service.offset_ms == 0 {
        let stored = Vec::from_iter(run.within(&times).map(|it| it.copies).filter(|it| *it > 0));
        assert_eq!(of.records, stored.len() as u64, "{context}");
        assert_eq!(of.records + of.duplicates, stored.iter().sum::<u64>(), "{context}");
    }
}

#[test]
fn slow_each_period_of_a_day_agrees_with_an_independent_count() {
    let mut verdicts = Vec::new();
    for seed in 0..crate::scale::scaled(5, 200) {
        println!("seed {seed}");
        let root = tempfile::tempdir_in("/dev/shm").unwrap();
        let mut fleet = Fleet::new(root.path(), seed);
        while fleet.now_ms < START + 24 * HOUR {
            fleet.tick();
            if fleet.now_ms % (20 * MINUTE) == 0 {
                verdicts.push(fleet.check(21 * MINUTE, MINUTE));
                let until_ms = fleet.random.i64(1..KEEP / MINUTE) * MINUTE;
                let since_ms = until_ms + fleet.random.i64(1..40) * MINUTE;
                verdicts.push(fleet.check(since_ms, until_ms));
            }
        }
        assert_eq!(fleet.stores.len(), 2, "the retired receiver is gone");
        // Only its end shows that a run without watermarks is as old as the retired receiver.
        for index in fleet.running.clone() {
            if !fleet.runs[index].service.has_watermarks {
                fleet.runs[index].state(EndKind::Exact, None);
                fleet.deliver(index);
            }
        }
        let account = verify(&fleet.stores, Period::ALL_TIME).account;
        assert_eq!([account.missing(), account.lost()], [0, 0]);
    }
    for verdict in [Verdict::Complete, Verdict::Unknown, Verdict::Lost, Verdict::Incomplete] {
        assert!(verdicts.contains(&verdict), "no period was {verdict:?}");
    }
}

#[test]
fn a_moving_period_agrees_with_an_independent_count_without_beginning_anew() {
    for seed in 0..crate::scale::scaled(1, 100) {
        println!("seed {seed}");
        let root = tempfile::tempdir_in("/dev/shm").unwrap();
        let mut fleet = Fleet::new(root.path(), seed);
        let dirs = dirs(&fleet.stores);
        let mut verifier = verifier(&dirs, true);
        let mut is_first = true;
        while fleet.now_ms < START + 16 * HOUR {
            fleet.tick();
            if fleet.now_ms < START + 2 * HOUR || fleet.random.u32(..30) > 0 {
                continue;
            }
            let now_ms = fleet.now_ms + TICK / 2;
            let period = Period { since_ms: now_ms - 20 * MINUTE, until_ms: now_ms - MINUTE };
            verifier.read(period, now_ms, &mut |_, _| assert!(is_first)).unwrap();
            is_first = false;

            let findings = Findings::new(verifier.conclude().unwrap(), None);
            assert!((0..MINUTE).contains(&(period.since_ms - findings.period.since_ms)));
            assert_eq!(findings.period.until_ms, period.until_ms);
            assert!(findings.outages.iter().all(|it| it.kind == OutageKind::ReceiversDown));
            for run in &fleet.runs {
                compare(run, &findings, START);
            }
        }
    }
}

#[test]
fn a_silent_run_counts_until_it_returns_or_has_an_end_or_is_forgotten() {
    let up_to = |at: i64| Period { since_ms: at - 5 * MINUTE, until_ms: at };
    let later = START + 30 * MINUTE;
    for (kind, time_ms, told_ms) in [
        (EndKind::Open, Some(later + TICK), later + TICK),
        (EndKind::Exact, None, later + TICK),
        (EndKind::Cut, None, START + MINUTE),
    ] {
        let root = tempfile::tempdir_in("/dev/shm").unwrap();
        let stores = [Store::new(root.path().to_owned(), HOUR)];
        let mut run = Run::new(0, USUAL, START);
        stores[0].tell(&run.untold[0], START);
        assert_eq!(verify(&stores, up_to(later)).totals.silent(), 1);
        assert_eq!(verify(&stores, up_to(START + SILENCE + 1)).totals.silent(), 0);

        run.state(kind, time_ms);
        stores[0].tell(&run.untold[1], told_ms);
        assert_eq!(verify(&stores, up_to(later)).totals.silent(), 0, "{kind:?}");
    }
}

#[test]
fn the_example_in_the_documentation_holds() {
    let root = tempfile::tempdir_in("/dev/shm").unwrap();
    let mut stores = [Store::new(root.path().to_owned(), HOUR)];
    let at = |second: i64| START + 1_000 * second;
    let watermark = Run::new(0, USUAL, START).untold.remove(0);
    for number in [0, 1, 2, 4, 5] {
        let timestamp_ms = at(10 * number as i64);
        let sent = Sent { instance: watermark.instance, number, timestamp_ms, report: None };
        stores[0].append(&sent, timestamp_ms);
    }
    for (second, records) in [(12, 2), (27, 3), (42, 5), (57, 6)] {
        let time_ms = at(second);
        stores[0].tell(&End { records, time_ms: Some(time_ms), ..watermark.clone() }, time_ms);
    }

    let first = verify(&stores, Period { since_ms: at(15), until_ms: at(45) });
    assert_eq!([first.account.instances[0].records, first.totals.missing], [2, 1]);
    assert_eq!((first.totals.silent(), first.complete_until_ms()), (0, Some(at(20))));

    let second = verify(&stores, Period { since_ms: at(45), until_ms: at(70) });
    assert_eq!([second.account.instances[0].records, second.totals.missing], [1, 0]);
    assert_eq!((second.totals.silent(), second.complete_until_ms()), (1, Some(at(57))));
}

#[test]
fn a_receiver_that_begins_later_than_the_others_is_new_in_that_period() {
    let root = tempfile::tempdir_in("/dev/shm").unwrap();
    let stores = [0, TICK, HOUR].map(|delay_ms| {
        let mut store = Store::new(root.path().join(delay_ms.to_string()), HOUR);
        store.uptime.poll(START + delay_ms).unwrap();
        store
    });

    let new_since = |since_ms| verify(&stores, Period { since_ms, until_ms: CALM }).new_receivers;
    assert_eq!(new_since(START), [stores[2].dir.display().to_string()]);
    assert!(new_since(START + 2 * HOUR).is_empty());
}

#[test]
fn a_pause_makes_its_periods_unknown_until_it_is_withdrawn() {
    let root = tempfile::tempdir_in("/dev/shm").unwrap();
    let stores = [Store::new(root.path().to_owned(), HOUR)];
    let unknown_after = |kind, time_ms| {
        let pause = End::new(InstanceId(*b"pause:0123456789"), kind, "sidecar node1");
        stores[0].tell(&End { first_ms: Some(START), time_ms, ..pause }, START + 2 * HOUR);
        [-5, 5, 30, 90].map(|minutes| {
            let since_ms = START + minutes * MINUTE;
            let findings = verify(&stores, Period { since_ms, until_ms: since_ms + MINUTE });
            assert!(findings.account.instances.is_empty());
            findings.verdict() == Verdict::Unknown
        })
    };
    let until_ms = Some(START + 10 * MINUTE);
    assert_eq!(unknown_after(EndKind::Cut, None), [false, true, true, false]);
    assert_eq!(unknown_after(EndKind::Cut, until_ms), [false, true, false, false]);
    assert_eq!(unknown_after(EndKind::Exact, until_ms), [false; 4]);
}

#[test]
fn a_segment_that_vanishes_after_it_was_read_is_missed() {
    let root = tempfile::tempdir_in("/dev/shm").unwrap();
    let mut store = Store::new(root.path().to_owned(), TICK);
    let instance = Run::new(0, USUAL, START).instance;
    for number in 0..3 {
        let timestamp_ms = START + number as i64 * TICK;
        store.append(&Sent { instance, number, timestamp_ms, report: None }, timestamp_ms);
    }
    let dirs = [store.dir];
    let mut verifier = verifier(&dirs, true);
    let mut missing = || {
        let period = Period { since_ms: START, until_ms: START + MINUTE };
        verifier.read(period, period.until_ms, &mut |_, _| {}).unwrap();
        verifier.conclude().unwrap().account.missing()
    };
    assert_eq!(missing(), 0);
    std::fs::remove_file(root.path().join("app-0/00000000000000000001.log")).unwrap();
    assert_eq!(missing(), 1);
}

#[test]
fn a_period_reads_only_its_segments() {
    let root = tempfile::tempdir_in("/dev/shm").unwrap();
    let mut store = Store::new(root.path().to_owned(), 10 * MINUTE);
    let instance = Run::new(0, USUAL, START).instance;
    for number in 0..1_200 {
        let timestamp_ms = START + number as i64 * TICK;
        store.append(&Sent { instance, number, timestamp_ms, report: None }, timestamp_ms);
    }
    let period = Period { since_ms: START + 42 * MINUTE, until_ms: START + 43 * MINUTE };
    let findings = verify(&[store], period);
    assert_eq!(findings.verdict(), Verdict::Complete);
    assert_eq!([findings.account.files, findings.account.instances[0].records], [2, 13]);
}

#[test]
fn a_loss_after_an_earlier_end_of_its_instance_is_in_the_period() {
    let root = tempfile::tempdir_in("/dev/shm").unwrap();
    let store = Store::new(root.path().to_owned(), HOUR);
    let mut run = Run::new(0, USUAL, START);
    for now_ms in [START, START + 30 * MINUTE] {
        run.log(now_ms);
        run.state(EndKind::Exact, None);
        store.tell(&run.untold.pop().unwrap(), now_ms);
    }
    let period = Period { since_ms: START + 20 * MINUTE, until_ms: START + 40 * MINUTE };
    assert_eq!(verify(&[store], period).account.missing(), 1);
}

#[test]
fn a_run_whose_clock_is_behind_is_not_left_out() {
    let root = tempfile::tempdir_in("/dev/shm").unwrap();
    let store = Store::new(root.path().to_owned(), HOUR);
    store.tell(&Run::new(0, USUAL, START).untold[0], START + 30 * MINUTE);
    let period = Period { since_ms: START + 20 * MINUTE, until_ms: START + 40 * MINUTE };
    assert_eq!(verify(&[store], period).totals.silent(), 1);
}
