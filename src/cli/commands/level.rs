//! `logdrive level`: shows and temporarily changes the levels of running processes.

use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use crate::cli::control::{Answer, Application};
use crate::cli::processes::Process;
use crate::cli::{Outcome, units};
use crate::config::{self, Config, Directives};
use crate::pipeline::control::{LEVEL, RATE_MAX};
use crate::primitives::stdio;
use crate::record::line;
use crate::slots::control::Request;
use crate::sys::uptime;

const DURATION_MAX: Duration = Duration::from_hours(7 * 24);

/// Show or temporarily change the levels and the rate limit of running processes.
///
/// The change reaches every process with this name within two seconds, and those that start later.
/// It is logged, and reverts by itself. Run it as the processes' user or as root. A process that
/// has not logged yet applies it at its first record, unless it has control=eager.
///
/// Exits with 1 if a process has not applied the change, or if none has confirmed it.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  logdrive level shop
  logdrive level shop db=debug,net/pool.cc=trace --for 5m
  logdrive level shop --rate-max 100/s
  logdrive level shop --reset")]
#[command(group = clap::ArgGroup::new("change").multiple(true))]
pub(crate) struct Arguments {
    /// The `name` option of the processes.
    name: String,
    /// A level, and rules by logger, module or source path. They are applied on top of the
    /// configured ones, and replace those of an earlier command.
    #[arg(group = "change")]
    directives: Option<Directives>,
    /// Limit each call site to this rate, such as 100/s. `off` lifts the configured limit.
    #[arg(long, value_name = "RATE", value_parser = rate, group = "change")]
    rate_max: Option<String>,
    /// How long the change lasts, from 2s to 168h.
    #[arg(long = "for", value_name = "DURATION", default_value = "10m", value_parser = duration)]
    #[arg(requires = "change")]
    duration: Duration,
    /// Revert all changes now.
    #[arg(long, conflicts_with = "change")]
    reset: bool,
    /// Search this ring.dir or spool.dir instead of the default locations. May be repeated.
    #[arg(long = "dir", value_name = "DIR")]
    dirs: Vec<PathBuf>,
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let is_in_range = |it: &Duration| (Duration::from_secs(2)..=DURATION_MAX).contains(it);
    config::parse_duration(text).filter(is_in_range).ok_or("use 2s to 168h, with a unit")
}

fn rate(text: &str) -> Result<String, String> {
    if text.trim().starts_with('0') {
        return Err("use at least 1/s, or off to lift the limit".to_owned());
    }
    Config::new().set(RATE_MAX, text).map_err(|error| error.to_string())?;
    Ok(text.split_whitespace().collect())
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let _as_it_was = rlimit::increase_nofile_limit(rlimit::INFINITY);
    let name = &arguments.name;
    let mut application = Application::new(name, &arguments.dirs)?;
    let directives = arguments.directives.as_ref().map(ToString::to_string);
    let values = [(LEVEL, directives), (RATE_MAX, arguments.rate_max.clone())];
    let from = uptime::now();
    let requests = Vec::from_iter(values.into_iter().filter_map(|(key, value)| {
        Some(Request { key: key.to_owned(), from, until: from + arguments.duration, value: value? })
    }));
    let had_changes = arguments.reset && application.requests().is_ok_and(|it| !it.is_empty());
    if arguments.reset {
        application.replace(&[LEVEL, RATE_MAX], &[])?;
    } else if !requests.is_empty() {
        let keys = Vec::from_iter(requests.iter().map(|request| request.key.as_str()));
        application.replace(&keys, &requests)?;
    }
    let is_setting = |key: &str| [LEVEL, RATE_MAX].contains(&key);
    let mut active = application.requests()?;
    active.retain(|request| is_setting(&request.key));
    let answers = application.await_answers(|applied| {
        // The others may expire during the wait.
        let expected = if requests.is_empty() { &active } else { &requests };
        let has_setting = applied.iter().any(|id| id.split('@').next().is_some_and(is_setting));
        expected.iter().all(|request| applied.contains(&request.id().as_str()))
            && !(expected.is_empty() && has_setting)
    });
    stdio::print(&report(name, &active, from, &answers))?;
    let has = |wanted: fn(&Answer) -> bool| answers.iter().any(|(_, answer)| wanted(answer));
    let has_failed = has(|answer| matches!(answer, Answer::Refused(_) | Answer::Missing));
    let is_good = match (requests.is_empty(), arguments.reset) {
        (false, _) => !has_failed && has(|answer| *answer == Answer::Confirmed),
        (true, true) => !has_failed && (had_changes || !answers.is_empty()),
        (true, false) => !answers.is_empty(),
    };
    Ok(if is_good { Outcome::Good } else { Outcome::Bad })
}

fn report(name: &str, active: &[Request], now: Duration, answers: &[(Process, Answer)]) -> String {
    let mut lines = Vec::from_iter(active.iter().map(|Request { key, value, until, .. }| {
        let left = units::seconds(until.saturating_sub(now).as_secs_f64());
        format!("{name}: {key}={value} for {left}")
    }));
    if active.is_empty() {
        lines.push(format!("{name}: no temporary changes"));
    }
    lines.extend(answers.iter().map(|(process, answer)| {
        let pid = process.pid.map_or("?".to_owned(), |pid| pid.to_string());
        format!("  PID {pid}: {}", describe(process, answer, !active.is_empty()))
    }));
    if answers.is_empty() {
        lines.push("  no running process has this name; see `logdrive top`".to_owned());
    }
    lines.iter().map(|text| line::plain(text.as_bytes()) + "\n").collect()
}

fn describe(process: &Process, answer: &Answer, has_changes: bool) -> String {
    let setting = |key: &str| Some(format!("{key}={}", process.control[key].as_str()?));
    let settings = Vec::from_iter([LEVEL, RATE_MAX].into_iter().filter_map(setting)).join(" ");
    match answer {
        Answer::Confirmed if has_changes => format!("applied, {settings}"),
        Answer::Confirmed => settings,
        Answer::Idle => "not confirmed: it has not logged yet, and follows once it does".to_owned(),
        Answer::Refused(reason) => format!("not applied: {reason}"),
        Answer::Missing => format!("no answer; it may be stopped. Last seen with {settings}"),
    }
}
