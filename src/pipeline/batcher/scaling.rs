//! Decides how many workers a destination has if `workers` is not set. [`Scaling`] is the whole
//! policy, and does no I/O.
//!
//! Workers are added while records wait for the CPU and cores are free. They are removed when fewer
//! would do, or when the machine has no idle time left. The free cores are only measured while the
//! answer matters.
//!
//! The number is decided once per [`PERIOD`]. Workers are added if the rings were behind for
//! [`BEHIND_SHARE`] of it, or the sender built keyed batches for [`SENDER_SHARE`] of it. The aim is
//! a [`UTILIZATION`] of each worker, and at most one is added for each free core. Workers that are
//! not needed end after [`SURPLUS_TIME`].
//!
//! A core is free if it is idle, in the process's CPU affinity, and within its container's CPU
//! quota. `/proc/stat` and the cgroups' quotas tell that, and are read at intervals from [`PERIOD`]
//! to [`PAUSE_MAX`].

use std::time::Duration;

use crate::pipeline::shared::work_queue::Effort;
use crate::primitives::ids::Moment;

/// Beyond this number, the serial work of the batcher and the sender limits the rate.
const WORKERS_MAX: usize = 8;
/// The load is averaged over at least this long. The kernel counts idle time in steps of 10 ms.
const PERIOD: Duration = Duration::from_millis(100);
/// The rings stay behind if they were for this share of a period.
const BEHIND_SHARE: f64 = 0.9;
/// The sender is the limit if it has built batches of keyed records for this share of a period.
const SENDER_SHARE: f64 = 0.5;
/// The share of its time for which a worker should be busy. The rest absorbs bursts.
const UTILIZATION: f64 = 0.6;
/// Workers end once fewer would have done for this long.
const SURPLUS_TIME: Duration = Duration::from_secs(2);
/// This much of a free core counts as a whole one. Less gains too little for the handovers.
const CORE_MIN: f64 = 0.75;
/// With fewer free cores than this, the workers compete with the application.
const CROWDED_CORES: f64 = 0.1;
/// One worker ends after the machine has been crowded for this long. If that frees a core, the
/// worker was not in the way, and it starts again.
const CROWDED_TIME: Duration = Duration::from_secs(3);
/// The pause between measurements of the free cores doubles up to this, while nothing changes.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// An average of the free cores over more than this says too little about the present.
const MEASUREMENT_TIME_MAX: Duration = Duration::from_secs(3);

/// The state of a destination at the end of one round of its batcher.
#[derive(Clone, Copy)]
pub(super) struct Load {
    pub workers: usize,
    /// Whether the last drain has left records in the sources.
    pub is_behind: bool,
    pub effort: Effort,
}

pub(super) struct Scaling {
    observed_at: Moment,
    period_start: Moment,
    /// The effort at `period_start`.
    effort: Effort,
    /// For how long the rings have been behind in this period.
    behind: Duration,
    /// When all the present workers were last needed.
    needed_at: Moment,
    /// The most workers that a period has needed since `needed_at`.
    needed_max: usize,
    measured_at: Option<Moment>,
    pause: Duration,
    /// When the machine last had idle time, or the number of workers changed.
    uncrowded_at: Moment,
}

impl Scaling {
    pub(super) fn new(now: Moment) -> Self {
        Self {
            observed_at: now,
            period_start: now,
            effort: Effort::default(),
            behind: Duration::ZERO,
            needed_at: now,
            needed_max: 1,
            measured_at: None,
            pause: PERIOD,
            uncrowded_at: now,
        }
    }

    /// Returns how many workers there should be. `free_cores` returns the average number of free
    /// cores since it was last called.
    pub(super) fn decide(
        &mut self,
        now: Moment,
        load: Load,
        free_cores: impl FnOnce() -> f64,
    ) -> usize {
        if load.is_behind {
            self.behind += now.since(self.observed_at);
        }
        self.observed_at = now;
        if now.since(self.period_start) < PERIOD {
            return load.workers;
        }

        let needed = self.end_period(now, load);
        let mut workers = self.without_surplus(now, load.workers, needed);
        let depends_on_cores = needed > workers || workers > 1;
        if depends_on_cores && let Some(free) = self.measure(now, free_cores) {
            workers = self.within_cores(now, workers, needed, free);
        }

        if workers != load.workers {
            self.pause = PERIOD;
            self.uncrowded_at = now;
        }
        workers
    }

    /// Returns how many workers the period has needed. That is more than there are only if records
    /// had to wait.
    fn end_period(&mut self, now: Moment, load: Load) -> usize {
        let period = now.since(self.period_start);
        let share = |time: Duration| time.div_duration_f64(period);
        let sender = share(load.effort.sender.saturating_sub(self.effort.sender));
        let encoding = share(load.effort.encoding.saturating_sub(self.effort.encoding));
        let is_pressed = share(self.behind) >= BEHIND_SHARE || sender >= SENDER_SHARE;

        self.period_start = now;
        self.effort = load.effort;
        self.behind = Duration::ZERO;

        let needed = ((sender + encoding) / UTILIZATION).ceil() as usize;
        needed.clamp(1, if is_pressed { WORKERS_MAX } else { load.workers })
    }

    fn without_surplus(&mut self, now: Moment, mut workers: usize, needed: usize) -> usize {
        self.needed_max = self.needed_max.max(needed);
        if needed >= workers || now.since(self.needed_at) >= SURPLUS_TIME {
            workers = workers.min(self.needed_max);
            self.needed_at = now;
            self.needed_max = 1;
        }
        workers
    }

    /// Returns the recent number of free cores, if a measurement is due and has a recent start.
    fn measure(&mut self, now: Moment, free_cores: impl FnOnce() -> f64) -> Option<f64> {
        let age = self.measured_at.map_or(Duration::MAX, |at| now.since(at));
        if age < self.pause {
            return None;
        }

        self.measured_at = Some(now);
        let free = free_cores();
        let is_recent = age <= MEASUREMENT_TIME_MAX;
        self.pause = if is_recent { (2 * self.pause).min(PAUSE_MAX) } else { PERIOD };
        is_recent.then_some(free)
    }

    fn within_cores(&mut self, now: Moment, workers: usize, needed: usize, free: f64) -> usize {
        if free >= CROWDED_CORES {
            self.uncrowded_at = now;
        }
        if workers > 1 && now.since(self.uncrowded_at) >= CROWDED_TIME {
            return workers - 1;
        }

        let whole_cores = (free + 1.0 - CORE_MIN) as usize;
        needed.clamp(workers, workers.saturating_add(whole_cores))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(5);

    /// A machine on which work is a fluid. All amounts are in cores.
    struct Host {
        cores: f64,
        /// What the application and other processes use.
        others: f64,
        /// What it takes to encode the records as fast as they arrive.
        encoding: f64,
        /// The same for building batches of keyed records.
        keyed: f64,
        is_spool_full: bool,
        /// How many threads the system allows.
        workers_max: usize,
        load: Load,
        scaling: Scaling,
        now: Moment,
        /// The idle time and the whole time since the last measurement, in seconds.
        idle: f64,
        unmeasured: f64,
        measurements: u32,
    }

    impl Host {
        fn new(cores: f64, others: f64, encoding: f64) -> Self {
            Self {
                cores,
                others,
                encoding,
                keyed: 0.0,
                is_spool_full: false,
                workers_max: usize::MAX,
                load: Load { workers: 1, is_behind: false, effort: Effort::default() },
                scaling: Scaling::new(Moment(0)),
                now: Moment(0),
                idle: 0.0,
                unmeasured: 0.0,
                measurements: 0,
            }
        }

        /// Returns the number of workers after each step.
        fn run(&mut self, seconds: f64) -> Vec<usize> {
            (0..(seconds / STEP.as_secs_f64()) as usize).map(|_| self.step()).collect()
        }

        fn step(&mut self) -> usize {
            let workers = self.load.workers as f64;
            let encoding = if self.is_spool_full { 0.0 } else { self.encoding.min(workers) };
            let helpers = if workers > 1.0 { workers - encoding } else { 0.0 };
            let sender = (self.keyed / (1.0 + helpers)).min(1.0);
            let helped = (self.keyed - sender).min(helpers);
            self.load.is_behind = encoding < self.encoding;
            self.load.effort.encoding += STEP.mul_f64(encoding + helped);
            self.load.effort.sender += STEP.mul_f64(sender);
            let idle = self.cores - self.others - encoding - helped - sender;
            self.idle += idle.max(0.0) * STEP.as_secs_f64();
            self.unmeasured += STEP.as_secs_f64();
            self.now = self.now.after(STEP);
            let wanted = self.scaling.decide(self.now, self.load, || {
                self.measurements += 1;
                std::mem::take(&mut self.idle) / std::mem::take(&mut self.unmeasured)
            });
            self.load.workers = wanted.min(self.workers_max);
            self.load.workers
        }
    }

    #[test]
    fn workers_start_within_half_a_second_stay_and_end_when_idle() {
        let mut host = Host::new(32.0, 4.0, 3.5);
        host.run(0.5);
        assert!(host.run(30.0).iter().all(|workers| (4..=7).contains(workers)));
        host.encoding = 0.01;
        assert_eq!(host.run(2.5).last(), Some(&1));
        let measurements = host.measurements;
        host.run(60.0);
        assert_eq!(host.measurements, measurements);
    }

    #[test]
    fn nothing_is_measured_or_started_unless_records_wait_for_the_cpu() {
        let mut keeping_up = Host::new(32.0, 1.0, 0.8);
        let mut blocked = Host { is_spool_full: true, ..Host::new(32.0, 1.0, 5.0) };
        for host in [&mut keeping_up, &mut blocked] {
            assert!(host.run(10.0).iter().all(|workers| *workers == 1));
            assert_eq!(host.measurements, 0);
        }
    }

    #[test]
    fn a_busy_machine_gets_no_workers_and_few_measurements() {
        let mut host = Host::new(2.0, 0.0, 0.01);
        host.run(60.0);
        host.others = 0.5;
        host.encoding = 3.0;
        assert!(host.run(20.0).iter().all(|workers| *workers == 1));
        assert!(host.measurements <= 25, "{}", host.measurements);
    }

    #[test]
    fn cores_that_were_free_long_ago_do_not_count() {
        let mut host = Host::new(8.0, 0.0, 3.0);
        host.run(1.0);
        host.encoding = 0.0;
        host.run(60.0);
        host.others = 8.0;
        host.encoding = 3.0;
        assert!(host.run(5.0).iter().all(|workers| *workers == 1));
    }

    #[test]
    fn workers_end_when_the_machine_becomes_busy() {
        let mut host = Host::new(4.0, 0.5, 10.0);
        assert_eq!(host.run(1.0).last(), Some(&3));
        host.others = 4.0;
        assert_eq!(host.run(10.0).last(), Some(&1));
    }

    #[test]
    fn a_sender_that_is_busy_with_keyed_records_gets_workers() {
        let mut host = Host { keyed: 2.0, ..Host::new(16.0, 1.0, 0.3) };
        host.run(1.0);
        assert!(host.run(10.0).iter().all(|workers| (3..=5).contains(workers)));
    }

    #[test]
    fn refused_threads_are_asked_for_again() {
        let mut host = Host { workers_max: 1, ..Host::new(8.0, 1.0, 2.5) };
        host.run(5.0);
        host.workers_max = usize::MAX;
        assert!(host.run(1.0).last() >= Some(&3));
    }

    #[test]
    fn any_load_gets_the_workers_that_it_needs_and_that_fit() {
        for seed in 0..50 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut host = Host::new(f64::from(random.u8(1..24)), 0.0, 0.0);
            for _ in 0..3 {
                host.others = random.f64() * host.cores;
                host.encoding = random.f64().powi(2) * 12.0;
                host.run(30.0);
                let workers = host.run(10.0);
                let available = host.cores - host.others;
                let busy = |workers: &usize| host.encoding.min(*workers as f64);
                let mean = workers.iter().map(busy).sum::<f64>() / workers.len() as f64;
                let possible = host.encoding.min(available.floor()).min(WORKERS_MAX as f64);
                assert!(mean >= 0.85 * possible, "seed {seed}: {mean} of {possible}");
                assert!(mean <= (available + 0.25).max(1.0), "seed {seed}: {mean} of {available}");
                let useful = (host.encoding / UTILIZATION).ceil().clamp(1.0, WORKERS_MAX as f64);
                assert!(workers.iter().all(|it| *it as f64 <= useful), "seed {seed}");
            }
        }
    }
}
