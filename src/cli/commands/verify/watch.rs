//! `verify --watch`: repeats the check, and serves its latest result as metrics and a page.

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use logdrive::internals::cli::stats::{Condition, ProblemKind};
use logdrive::internals::cli::sys::Mutex;
use logdrive::internals::cli::time::Clock;

use crate::commands::verify::{Arguments, check, faults, json, page};
use crate::consumer::kafka;
use crate::inspect::verification::counts::Counts;
use crate::inspect::verification::findings::{Findings, Verdict};
use crate::inspect::verification::source::Server;
use crate::inspect::verification::summary;
use crate::inspect::verification::verifier::Verifier;
use crate::shared::metrics::table::Table;
use crate::shared::metrics::{Page, Sample};
use crate::shared::stored::Stored;
use crate::shared::{Outcome, metrics};
use crate::{service, stdio};

/// The least pause between two checks. After a longer check it is as long as that was.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// The most services whose faults are logged after one check.
const LOGGED_MAX: usize = 20;

/// What the metrics show of one check.
struct Report {
    findings: Findings,
    table: Table,
    checked_ms: i64,
    /// The verdict, unless it is good.
    problem: Option<String>,
}

#[derive(Default)]
struct State {
    report: Option<Report>,
    servers: Vec<Server>,
    /// Why the last check has failed.
    error: Option<String>,
}

/// Runs until a signal ends the process. It writes no file, and so has nothing to finish.
pub(super) fn run(
    arguments: &Arguments,
    stored: &Stored<'_>,
    verifier: &mut Verifier<'_>,
    clock: Clock,
) -> Result<Outcome, Box<dyn Error>> {
    // The first process of a container ignores the signals for which it has no handler.
    for signal in [signal_hook::consts::SIGINT, signal_hook::consts::SIGTERM] {
        signal_hook::flag::register_conditional_shutdown(
            signal,
            0,
            Arc::new(AtomicBool::new(true)),
        )?;
    }

    let state = Arc::new(Mutex::new(State::default()));
    if let Some(address) = arguments.metrics {
        let state = state.clone();
        metrics::serve(address, move || state.lock().page())?;
    }
    service::notify_ready();

    let mut advised = BTreeSet::new();
    loop {
        let start = clock.moment();
        match check::run(arguments, stored, verifier, clock) {
            Ok(findings) => {
                let line =
                    summary::line(&findings).or_else(|| super::why_empty(&findings, arguments));
                let line = line.unwrap_or_default();
                let text =
                    if arguments.json { json::line(&findings)? } else { format!("{line}\n") };
                advised = log_faults(&findings, &line, &advised);
                stdio::print(&text)?;

                let servers = findings.servers.clone();
                let report = Report::new(findings, line, clock.wall_ms());
                *state.lock() = State { report: Some(report), servers, error: None };
            }
            // At the start, it is more likely a mistake than an outage.
            Err(error) if state.lock().report.is_none() && !arguments.keep_trying => {
                return Err(error);
            }
            Err(error) => {
                let text = format!("cannot verify: {error}");
                service::error(&text);
                let mut state = state.lock();
                if let Stored::Topics(_) = stored {
                    let name = kafka::SERVER_NAME.to_owned();
                    state.servers = vec![Server { name, problem: Some(text.clone()) }];
                }
                state.error = Some(text);
            }
        }
        std::thread::sleep(clock.moment().since(start).max(PAUSE_MIN));
    }
}

/// Names the hosts at fault on standard error, so that the output has only the verdicts. Returns
/// the advice for them, which it logs unless it was `advised` by the previous check.
fn log_faults(findings: &Findings, verdict: &str, advised: &BTreeSet<String>) -> BTreeSet<String> {
    let by_name = faults::by_name(findings);
    let mut all_advice = BTreeSet::new();
    for (name, faults) in by_name.iter().take(LOGGED_MAX) {
        let name = faults::service(name);
        let titles = Vec::from_iter(faults.iter().map(|fault| fault.title.as_str()));
        stdio::remark(format_args!("logdrive: {name}: {}", titles.join("; ")));

        for text in faults.iter().flat_map(|fault| &fault.advice) {
            let advice = format!("{name}: {text}");
            if !advised.contains(&advice) {
                stdio::remark(format_args!("logdrive: {advice}"));
            }
            all_advice.insert(advice);
        }
    }

    // A container's log merges two pipes in any order, and must end with the verdict.
    if !by_name.is_empty() && !stdio::is_one_stream() {
        stdio::remark(format_args!("{verdict}"));
    }
    all_advice
}

impl Report {
    fn new(findings: Findings, line: String, checked_ms: i64) -> Self {
        let table = page::table(&findings, &line);
        let problem = (findings.verdict() != Verdict::Complete).then_some(line);
        Self { findings, table, checked_ms, problem }
    }

    /// Alert rules with `absent` need the series of a service to vanish when it leaves the period.
    fn services_in_period(&self) -> impl Iterator<Item = (&String, &Counts)> {
        self.findings.services.iter().filter(|(_, counts)| counts.is_in_period())
    }

    fn by_name(&self, value: impl Fn(&Counts) -> f64) -> impl Iterator<Item = Sample<'_>> {
        self.services_in_period().map(move |(name, counts)| named(name, value(counts)))
    }

    fn downtime_ms(&self) -> i64 {
        let period = self.findings.period;
        let times = self.findings.outages.iter().map(|outage| &outage.times);
        times.map(|it| it.end.min(period.until_ms) - it.start.max(period.since_ms)).sum()
    }

    fn add_to(&self, page: &mut Page) {
        let findings = &self.findings;
        let times = self.by_name(|it| seconds(findings.complete_until_ms_of(it)));
        page.add("verify_complete_timestamp_seconds", times);

        let lost = self.services_in_period().flat_map(|(name, it)| {
            let counts = [
                ("missing", it.missing),
                ("dropped", it.lost),
                ("refused", it.refused),
                ("earlier", it.lost_earlier),
                ("unchecked", it.unchecked),
            ];
            counts.map(|(reason, count)| Sample {
                labels: vec![("name", name), ("reason", reason)],
                value: count as f64,
            })
        });
        page.add("verify_lost_records", lost);

        page.add("verify_runs", self.by_name(|it| it.runs as f64));
        let live = findings.services.iter().map(|(name, it)| named(name, it.live_runs as f64));
        page.add("verify_live_runs", live);
        page.add("verify_silent_runs", self.by_name(|it| it.newly_silent as f64));
        page.add("verify_still_silent_runs", self.by_name(|it| it.still_silent as f64));
        page.add("verify_unknown_tails", self.by_name(|it| it.unknown_tails() as f64));
        page.add("verify_pauses", self.by_name(|it| it.pauses as f64));

        page.add("verify_damaged_places", single(findings.account.damaged.len() as f64));
        page.add("verify_downtime_seconds", single(seconds(self.downtime_ms())));
        let has_expired = findings.is_kafka() && findings.watermarks_expired_ms.is_some();
        page.add("verify_watermarks_expired", single(has_expired.into()));
        page.add("verify_checked_timestamp_seconds", single(seconds(self.checked_ms)));

        page.table = Some(self.table.clone());
        page.problems.extend(self.problem.clone().map(|text| (ProblemKind::Losing, text)));
    }
}

impl State {
    fn page(&self) -> Page {
        let mut page = Page::default();
        page.table = Some(page::without_result());
        match &self.report {
            Some(report) => report.add_to(&mut page),
            None if self.error.is_some() => {}
            None => page.unready_causes.push("the first check is still running".to_owned()),
        }
        page.problems.extend(self.error.clone().map(|text| (ProblemKind::Errors, text)));

        let mut samples = Vec::new();
        for Server { name, problem } in &self.servers {
            let condition = if problem.is_none() { Condition::Up } else { Condition::Down };
            page.servers.insert(name.clone(), condition);
            let value = if problem.is_none() { 1.0 } else { 0.0 };
            samples.push(Sample { labels: vec![("source", name)], value });
        }
        page.add("verify_source_up", samples);
        page
    }
}

fn named(name: &str, value: f64) -> Sample<'_> {
    Sample { labels: vec![("name", name)], value }
}

fn single(value: f64) -> [Sample<'static>; 1] {
    [Sample { labels: Vec::new(), value }]
}

fn seconds(millis: i64) -> f64 {
    millis as f64 / 1_000.0
}
