//! `verify --watch`: repeats the check, and serves its latest result as Prometheus metrics.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use crate::primitives::clock::Clock;
use crate::stats::problem::ProblemKind;
use crate::sys::sync::mutex::Mutex;
use crate::tools::cli::commands::verify::{Arguments, json};
use crate::tools::cli::metrics::Kind::Gauge;
use crate::tools::cli::metrics::{Page, Sample};
use crate::tools::cli::stored::Stored;
use crate::tools::cli::{Outcome, metrics};
use crate::tools::inspect::verification::findings::{Findings, Verdict};
use crate::tools::inspect::verification::summary;
use crate::tools::{service, stdio};

/// The least pause between two checks. After a longer check it is as long as that was.
const PAUSE_MIN: Duration = Duration::from_secs(10);

/// The results of the runs that have one name.
#[derive(Default)]
struct Service {
    runs: u64,
    silent: u64,
    missing: u64,
    dropped: u64,
    refused: u64,
    earlier: u64,
    unchecked: u64,
    complete_until_ms: i64,
}

/// What the metrics show of one check.
struct Report {
    services: BTreeMap<String, Service>,
    damaged: usize,
    downtime_ms: i64,
    checked_ms: i64,
    /// The verdict, unless it is good.
    problem: Option<String>,
}

#[derive(Default)]
struct State {
    report: Option<Report>,
    /// Why the last check has failed.
    error: Option<String>,
}

/// Runs until a signal ends the process. It writes no file, and so has nothing to finish.
pub(super) fn run(
    arguments: &Arguments,
    stored: &Stored<'_>,
    clock: Clock,
) -> Result<Outcome, Box<dyn Error>> {
    // The first process of a container ignores the signals for which it has no handler.
    for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
        signal_hook::flag::register_conditional_shutdown(signal, 0, Arc::new(true.into()))?;
    }
    let state = Arc::new(Mutex::new(State::default()));
    if let Some(address) = arguments.metrics {
        let state = state.clone();
        metrics::serve(address, move || state.lock().page())?;
    }
    service::notify_ready();
    loop {
        let start = clock.moment();
        match super::verify(arguments, stored, clock) {
            Ok(findings) => {
                let line =
                    summary::line(&findings).or_else(|| super::why_empty(&findings, arguments));
                let line = line.unwrap_or_default();
                let report = Report::new(&findings, &line, clock.wall_ms());
                stdio::print(&if arguments.json { json::line(&findings)? } else { line + "\n" })?;
                *state.lock() = State { report: Some(report), error: None };
            }
            // At the start, it is more likely a mistake than an outage.
            Err(error) if state.lock().report.is_none() => return Err(error),
            Err(error) => {
                let text = format!("cannot verify: {error}");
                service::error(&text);
                state.lock().error = Some(text);
            }
        }
        std::thread::sleep(clock.moment().since(start).max(PAUSE_MIN));
    }
}

impl Report {
    fn new(findings: &Findings, line: &str, now_ms: i64) -> Self {
        let period = findings.period;
        let mut services = BTreeMap::new();
        for (of, profile) in findings.instances() {
            let blank = Service { complete_until_ms: period.until_ms, ..Service::default() };
            let service = services.entry(profile.name.clone()).or_insert(blank);
            service.runs += 1;
            service.silent += u64::from(profile.is_silent);
            service.missing = service.missing.saturating_add(of.missing);
            service.dropped = service.dropped.saturating_add(of.lost);
            service.refused = service.refused.saturating_add(profile.refused_total());
            service.earlier = service.earlier.saturating_add(profile.lost_earlier);
            if findings.is_kafka() {
                service.unchecked = service.unchecked.saturating_add(of.deleted);
            }
            service.complete_until_ms = service.complete_until_ms.min(profile.complete_until_ms);
        }
        let downtimes = findings.downtimes.iter();
        let lengths =
            downtimes.map(|it| it.end.min(period.until_ms) - it.start.max(period.since_ms));
        Self {
            services,
            damaged: findings.account.damaged.len(),
            downtime_ms: lengths.sum(),
            checked_ms: now_ms,
            problem: (findings.verdict() != Verdict::Complete).then(|| line.to_owned()),
        }
    }

    fn add_to(&self, page: &mut Page) {
        let by_name = |value: fn(&Service) -> f64| {
            let services = self.services.iter();
            services
                .map(move |(name, it)| Sample { labels: vec![("name", name)], value: value(it) })
        };
        let help = "The time up to which the period's records are all stored.";
        let times = by_name(|it| seconds(it.complete_until_ms));
        page.add("verify_complete_timestamp_seconds", Gauge, help, times);
        let lost = self.services.iter().flat_map(|(name, it)| {
            let counts = [
                ("missing", it.missing),
                ("dropped", it.dropped),
                ("refused", it.refused),
                ("earlier", it.earlier),
                ("unchecked", it.unchecked),
            ];
            counts.map(|(reason, count)| Sample {
                labels: vec![("name", name), ("reason", reason)],
                value: count as f64,
            })
        });
        page.add("verify_lost_records", Gauge, "Records that were lost in the period.", lost);
        page.add("verify_runs", Gauge, "Runs in the period.", by_name(|it| it.runs as f64));
        let help = "Runs that fell silent in the period.";
        page.add("verify_silent_runs", Gauge, help, by_name(|it| it.silent as f64));
        let help = "Corrupt places in the period's data.";
        page.add("verify_damaged_places", Gauge, help, single(self.damaged as f64));
        let help = "How long all receivers were down in the period.";
        page.add("verify_downtime_seconds", Gauge, help, single(seconds(self.downtime_ms)));
        let help = "When the last check came to a result.";
        page.add("verify_checked_timestamp_seconds", Gauge, help, single(seconds(self.checked_ms)));
        page.problems.extend(self.problem.clone().map(|text| (ProblemKind::Losing, text)));
    }
}

impl State {
    fn page(&self) -> Page {
        let mut page = Page::default();
        match &self.report {
            Some(report) => report.add_to(&mut page),
            None => page.unready_causes.push("the first check is still running".to_owned()),
        }
        page.problems.extend(self.error.clone().map(|text| (ProblemKind::Errors, text)));
        page
    }
}

fn single(value: f64) -> [Sample<'static>; 1] {
    [Sample { labels: Vec::new(), value }]
}

fn seconds(millis: i64) -> f64 {
    millis as f64 / 1_000.0
}
