//! `logdrive verify`: checks that a destination holds every record that was logged.

mod check;
mod faults;
mod json;
mod limits;
mod on_host;
mod page;
mod store;
mod table;
mod watch;

use std::error::Error;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use logdrive::InstanceId;
use logdrive::internals::cli::segments::source;
use logdrive::internals::cli::time::{Clock, UtcMillis, zone};

use crate::consumer::kafka::Kafka;
use crate::consumer::receivers::Receivers;
use crate::inspect::expired::Expired;
use crate::inspect::verification::Period;
use crate::inspect::verification::directories::Directories;
use crate::inspect::verification::findings::{Findings, Verdict};
use crate::inspect::verification::grid::Motion;
use crate::inspect::verification::source::{Source, Store};
use crate::inspect::verification::verifier::{Request, Verifier};
use crate::shared::filter::when;
use crate::shared::filter::when::When;
use crate::shared::stored::Stored;
use crate::shared::{Outcome, delivery, wrong_dir};
use crate::stdio;

/// The default period of `--watch`.
const WATCH_SINCE: When = When::Ago(Duration::from_secs(3_600));
const WATCH_UNTIL: When = When::Ago(Duration::from_secs(60));

/// Check whether receivers, Kafka or a log store have every record that was logged.
///
/// Pass all receivers, since each holds only part of the data: their directories, or a receivers://
/// URL with all hosts or a DNS name for them. All their topics are read. They may be
/// running: records in flight get about 5 s to arrive, and then show as missing. Records as old as
/// those that retention has deleted do not count as missing. Duplicates with different contents
/// count as corrupt. Copies of running receivers' directories show gaps if they were made at
/// different times.
///
/// A run is the life of one client in one process. Its watermarks say how many records it has
/// logged so far, and its end-of-run marker has the final number. It is silent if its watermarks
/// have stopped and no such marker has arrived.
///
/// A run is complete if it has no gap, and has sent its end-of-run marker or is still heard from.
/// Idle clients send a watermark every 15 s, so a check up to now can take that long; --until 1m
/// avoids the wait. A run that fell silent before a period makes its verdict UNKNOWN until
/// --forget-silent has passed.
///
/// The verdict covers only the runs that reached a server. A service without a live run is
/// therefore complete up to its last end-of-run marker, and outages are named.
///
/// A run on this host that has not reached these receivers yet counts as silent, if its service is
/// listed or given with --name.
///
/// For Kafka, pass the URLs of all topics that the runs log to. Add the clients' option
/// watermarks.topic. Without it, runs have no names, and their last records cannot be checked.
///
/// For Elasticsearch and OpenSearch, pass the URLs in the same way. For another log store, pipe
/// its export as JSON lines into `verify -`. It must cover --since and --name, if you pass them.
///
/// Exits with 0 if the log is complete, and with 1 if records are lost, refused, missing or
/// corrupt. Exits with 3 if that cannot be known or nothing was found, and with 2 after an error.
///
/// See docs/verification.md.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  logdrive verify --since 1h --until 1m --name shop logs1 logs2
  logdrive verify --watch --metrics 127.0.0.1:9599 receivers://logs:9092/app
  logdrive verify --until 1m 'kafka://broker:9092/app?watermarks.topic=marks'
  logdrive verify --since 1h --until 1m - < export.jsonl")]
pub(crate) struct Arguments {
    /// Receiver data directories, `-` for an export, or receivers://, kafka:// or elasticsearch://
    /// URLs with any TLS and SASL options.
    #[arg(required = true, value_name = "DIR|URL|-")]
    sources: Vec<PathBuf>,
    /// Check only the clients with this name, and those whose name is unknown.
    #[arg(long)]
    name: Option<String>,
    /// Check the records that were logged from this time on: 02:00, "2026-12-23 02:00",
    /// 2026-12-23T02:00:00Z, or a duration ago such as 1h.
    #[arg(long, value_name = "TIME", value_parser = When::parse)]
    since: Option<When>,
    /// Check the records that were logged up to this time, rather than up to now.
    #[arg(long, value_name = "TIME", value_parser = When::parse)]
    until: Option<When>,
    /// Leave out a run that has been silent for this long, unless it fell silent in the period. In
    /// Kafka, this is also how far back the watermarks are read.
    #[arg(long, value_name = "DURATION", default_value = "24h")]
    #[arg(value_parser = delivery::parse_duration)]
    forget_silent: Duration,
    /// Has no effect: only a complete log exits with 0.
    #[arg(long = "strict")]
    _strict: bool,
    /// Give the final number of records of a run: `instance` and `accepted` from its statistics
    /// after closing. With --watch, remove it after --forget-silent, since each start searches for
    /// that run's last records. May be repeated.
    #[arg(long, value_name = "INSTANCE:RECORDS", value_parser = parse_expected)]
    expect: Vec<(InstanceId, u64)>,
    /// Print the result as JSON. Its `verdict` is complete, lost (reported losses), incomplete
    /// (unexplained losses), unknown or empty. `instances` lists every run, whereas the table
    /// merges complete ones if there are over 20. With a period, the numbers of a run are those of
    /// the period, and the totals of files, batches, records and bytes are of all that was read.
    #[arg(long)]
    json: bool,
    /// Repeat the check, and print each verdict. The default period is --since 1h --until 1m. It is
    /// not available for a log store.
    #[arg(long)]
    watch: bool,
    /// With --watch, serve the result at /metrics on IP:PORT.
    #[arg(long, value_name = "ADDRESS", requires = "watch")]
    metrics: Option<SocketAddr>,
    /// With --watch, go on even if the first check fails, as before a topic exists.
    #[arg(long, requires = "watch")]
    keep_trying: bool,
}

impl Arguments {
    fn period(&self, now_ms: i64) -> Result<Period, String> {
        let since = self.since.or(self.watch.then_some(WATCH_SINCE));
        let until = self.until.or(self.watch.then_some(WATCH_UNTIL));
        if since.is_none() && until.is_none() {
            return Ok(Period::ALL_TIME);
        }

        let times = when::times(since, until, now_ms, &zone::local());
        let period = Period { since_ms: 0.max(*times.start()), until_ms: now_ms.min(*times.end()) };
        if period.since_ms >= period.until_ms {
            let [since, until] = [period.since_ms, period.until_ms].map(UtcMillis);
            return Err(format!(
                "the period from {since} to {until} is empty; change --since or --until"
            ));
        }
        Ok(period)
    }

    fn request(&self, now_ms: i64) -> Result<Request<'_>, String> {
        let period = self.period(now_ms)?;
        let later = self.period(now_ms + 1)?;
        let motion = Motion {
            moves_since: self.watch && later.since_ms > period.since_ms,
            moves_until: self.watch && later.until_ms > period.until_ms,
        };
        let name = self.name.as_deref();
        Ok(Request { expected: &self.expect, name, silence: self.forget_silent, motion })
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let clock = Clock::start();
    if let Some(findings) = store::check(arguments, clock.wall_ms())? {
        print(&findings, arguments)?;
        return Ok(conclude(&findings, arguments));
    }

    let stored = &Stored::parse(&arguments.sources)?;
    let source: Box<dyn Source> = match stored {
        Stored::Directories(dirs) => Box::new(Directories::new(dirs)),
        Stored::Topics(topics) => Box::new(Kafka::new(topics)),
        Stored::Receivers(urls) => Box::new(Receivers::new(urls)?),
    };
    let verifier = &mut Verifier::new(source, arguments.request(clock.wall_ms())?);
    if arguments.watch {
        return watch::run(arguments, stored, verifier, clock);
    }

    let findings = check::run(arguments, stored, verifier, clock)?;
    print(&findings, arguments)?;

    if let Stored::Directories(dirs) = stored {
        wrong_dir::warn_of_renamed(dirs);
        if findings.account.files == 0 && source::files(dirs, None)?.is_empty() {
            wrong_dir::explain(dirs, None);
        }
    }
    Ok(conclude(&findings, arguments))
}

fn print(findings: &Findings, arguments: &Arguments) -> Result<(), Box<dyn Error>> {
    let text = if arguments.json { json::line(findings)? } else { table::text(findings)? };
    Ok(stdio::print(&text)?)
}

/// Returns the outcome, and explains it if nothing was verified.
fn conclude(findings: &Findings, arguments: &Arguments) -> Outcome {
    if let Some(text) = why_empty(findings, arguments) {
        stdio::remark(format_args!("logdrive: {text}"));
    }

    match findings.verdict() {
        Verdict::Complete => Outcome::Good,
        Verdict::Incomplete | Verdict::Lost => Outcome::Bad,
        Verdict::Empty | Verdict::Unknown => Outcome::Unknown,
    }
}

/// Explains why there was nothing to verify, if that is so.
fn why_empty(findings: &Findings, arguments: &Arguments) -> Option<String> {
    if findings.unreachable().next().is_some() {
        return None;
    }

    let period = findings.period;
    let cause = if period.since_ms > period.until_ms {
        format!("retention has deleted records up to {}", UtcMillis(period.since_ms))
    } else if let Some(name) = &arguments.name
        && !findings.has_name
    {
        let hint = if !findings.other_names.is_empty() {
            format!(", only {}", table::some_of(&findings.other_names))
        } else if findings.is_kafka() && !findings.store.has_watermarks() {
            " (Kafka is not told names; omit --name, or set watermarks.topic)".to_owned()
        } else {
            String::new()
        };
        let within = if period.is_all_time() { "" } else { " in the period" };
        format!("no client{within} is named {}{hint}", name.escape_debug())
    } else if findings.verdict() != Verdict::Empty {
        return None;
    } else if findings.has_only_test_record() {
        "only a test record of doctor was found".to_owned()
    } else if findings.account.foreign_batches > 0 {
        "only logdrive's clients number their records, and none was found".to_owned()
    } else if !period.is_all_time() {
        "no run was found in the period".to_owned()
    } else if findings.store == Store::Directories
        && Expired::read(&arguments.sources, i64::MAX).is_ok_and(|expired| !expired.is_empty())
    {
        "no records remain after deletion by retention".to_owned()
    } else {
        "no record was found".to_owned()
    };
    Some(format!("{cause}: nothing was verified"))
}

fn parse_expected(text: &str) -> Result<(InstanceId, u64), String> {
    let parts = text.split_once(':');
    parts
        .and_then(|(instance, records)| Some((InstanceId::parse(instance)?, records.parse().ok()?)))
        .ok_or_else(|| {
            "expected INSTANCE:RECORDS, where INSTANCE is 32 lower-case hexadecimal digits"
                .to_owned()
        })
}
