//! `verify --watch`: repeats the check, and serves its latest result as metrics and a page.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use crate::primitives::clock::{Clock, UtcMillis};
use crate::stats::delivery::Condition;
use crate::stats::problem::ProblemKind;
use crate::sys::sync::mutex::Mutex;
use crate::tools::cli::commands::verify::service::{HEAD, Service};
use crate::tools::cli::commands::verify::{Arguments, check, json};
use crate::tools::cli::metrics::Kind::Gauge;
use crate::tools::cli::metrics::table::Table;
use crate::tools::cli::metrics::{Page, Sample};
use crate::tools::cli::stored::Stored;
use crate::tools::cli::{Outcome, metrics};
use crate::tools::consumer::kafka;
use crate::tools::inspect::verification::findings::{Findings, Verdict};
use crate::tools::inspect::verification::source::Server;
use crate::tools::inspect::verification::summary;
use crate::tools::inspect::verification::verifier::Verifier;
use crate::tools::{service, stdio};

/// The least pause between two checks. After a longer check it is as long as that was.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// The most services whose faults are logged after one check.
const LOGGED_MAX: usize = 20;

/// What the metrics show of one check.
struct Report {
    services: BTreeMap<String, Service>,
    table: Table,
    damaged: usize,
    downtime_ms: i64,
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

    loop {
        let start = clock.moment();
        match check::run(arguments, stored, verifier, clock) {
            Ok(findings) => {
                let line =
                    summary::line(&findings).or_else(|| super::why_empty(&findings, arguments));
                let line = line.unwrap_or_default();
                let report = Report::new(&findings, &line, clock.wall_ms());

                stdio::print(&if arguments.json { json::line(&findings)? } else { line + "\n" })?;
                report.log_faults();
                *state.lock() =
                    State { report: Some(report), servers: findings.servers, error: None };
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

impl Report {
    fn new(findings: &Findings, line: &str, now_ms: i64) -> Self {
        let period = findings.period;
        let services = Service::all(findings);
        let mut rows = Vec::from_iter(services.iter().map(|(name, it)| it.row(name, findings)));
        rows.sort_by_key(|row| row.class == "up");

        let [since, until] = [period.since_ms, period.until_ms].map(UtcMillis);
        let caption = match findings.verdict() {
            Verdict::Complete => format!("From {since}, {line}"),
            Verdict::Incomplete | Verdict::Lost | Verdict::Empty | Verdict::Unknown => {
                format!("From {since} to {until}")
            }
        };

        let downtimes = findings.downtimes.iter();
        let lengths =
            downtimes.map(|it| it.end.min(period.until_ms) - it.start.max(period.since_ms));
        Self {
            services,
            table: Table { caption, head: HEAD, rows },
            damaged: findings.account.damaged.len(),
            downtime_ms: lengths.sum(),
            checked_ms: now_ms,
            problem: (findings.verdict() != Verdict::Complete).then(|| line.to_owned()),
        }
    }

    /// Names the hosts at fault on standard error, so that the output has only the verdicts.
    fn log_faults(&self) {
        let all = self.services.iter().map(|(name, service)| (name, service.fault_texts()));
        for (name, texts) in all.filter(|(_, texts)| !texts.is_empty()).take(LOGGED_MAX) {
            let name = if name.is_empty() { "an unknown service" } else { name };
            stdio::remark(format_args!("logdrive: {name}: {}", texts.join("; ")));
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
        let help = "Runs that fell silent before the period, and still are.";
        page.add("verify_still_silent_runs", Gauge, help, by_name(|it| it.still_silent as f64));
        let help = "Runs whose last records cannot be checked without watermarks.topic.";
        page.add("verify_unknown_tails", Gauge, help, by_name(|it| it.unknown_tails as f64));
        let help = "Times in the period in which a sidecar may not have read its sources.";
        page.add("verify_pauses", Gauge, help, by_name(|it| it.pauses as f64));

        let help = "Corrupt places in the period's data.";
        page.add("verify_damaged_places", Gauge, help, single(self.damaged as f64));
        let help = "How long all receivers were down in the period.";
        page.add("verify_downtime_seconds", Gauge, help, single(seconds(self.downtime_ms)));
        let help = "When the last check came to a result.";
        page.add("verify_checked_timestamp_seconds", Gauge, help, single(seconds(self.checked_ms)));

        page.table = Some(self.table.clone());
        page.problems.extend(self.problem.clone().map(|text| (ProblemKind::Losing, text)));
    }
}

impl State {
    fn page(&self) -> Page {
        let mut page = Page::default();
        let caption = "There is no result yet".to_owned();
        page.table = Some(Table { caption, head: HEAD, rows: Vec::new() });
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
        page.add("verify_source_up", Gauge, "Whether the last check could read it.", samples);
        page
    }
}

fn single(value: f64) -> [Sample<'static>; 1] {
    [Sample { labels: Vec::new(), value }]
}

fn seconds(millis: i64) -> f64 {
    millis as f64 / 1_000.0
}
