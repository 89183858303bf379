//! `logdrive level`: shows and temporarily changes the levels of running processes.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use logdrive::Config;
use logdrive::config::Directives;
use logdrive::internals::cli::client::{LEVEL, RATE_MAX};
use logdrive::internals::cli::config;
use logdrive::internals::cli::record::{DirectivesExt, Limits, Threshold, line};
use logdrive::internals::cli::slots::control::Request;
use logdrive::internals::cli::time::uptime;

use crate::shared::control::{Answer, Application, Expectation, Response};
use crate::shared::{Outcome, units};
use crate::stdio;

const DURATION_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// Show or temporarily change the levels and the rate limit of running processes.
///
/// The change reaches every process with this name within two seconds, and those that start later.
/// It is logged, and reverts by itself. Run it as the processes' user or as root.
///
/// Prints each process's answer. The level in it is the client's own, and the framework's may be
/// stricter.
///
/// Exits with 1 if no process is running, if one cannot apply the change, if a framework's filter
/// hides it, or if a rule matches no known logger. The change stays in force even then.
///
/// See docs/control.md.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  logdrive level shop
  logdrive level shop db=debug,net/pool.cc=trace --for 5m
  logdrive level shop --rate-max 100/s,audit=off
  logdrive level shop --rate-max cart.py:31=5/s
  logdrive level shop --reset")]
#[command(group = clap::ArgGroup::new("change").multiple(true))]
pub(crate) struct Arguments {
    /// The `name` option of the processes.
    name: String,
    /// A level for all loggers, and rules by logger, module or source path. They take precedence
    /// over the application's, and replace those of an earlier command.
    #[arg(group = "change")]
    directives: Option<Directives>,
    /// Limit each call site to this rate, such as 100/s, or only those of a logger, file or line,
    /// as in db=10/s,pool.cc:88=1/m. `off` lifts the configured limit.
    #[arg(long, value_name = "RATE", value_parser = rate, group = "change")]
    rate_max: Option<String>,
    /// How long the change lasts, from 2s to 168h.
    #[arg(long = "for", value_name = "DURATION", default_value = "10m", value_parser = duration)]
    #[arg(requires = "change")]
    duration: Duration,
    /// Revert all changes now.
    #[arg(long, conflicts_with = "change")]
    reset: bool,
    /// Search this state.dir, ring.dir or spool.dir instead of the defaults. May be repeated.
    #[arg(long = "dir", value_name = "DIR")]
    dirs: Vec<PathBuf>,
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let is_in_range = |it: &Duration| (Duration::from_secs(2)..=DURATION_MAX).contains(it);
    config::parse_duration(text).filter(is_in_range).ok_or("use 2s to 168h, with a unit")
}

fn rate(text: &str) -> Result<String, String> {
    let mut rates = text.split(',').filter_map(|rule| rule.rsplit('=').next());
    if rates.any(|rate| rate.trim().split('/').next() == Some("0")) {
        return Err("use at least 1/s, or off to lift the limit".to_owned());
    }
    Config::new().set(RATE_MAX, text).map_err(|error| error.to_string())?;
    Ok(text.split_whitespace().collect::<Vec<_>>().join(" "))
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let _as_it_was = rlimit::increase_nofile_limit(rlimit::INFINITY);
    let name = &arguments.name;
    let mut application = Application::new(name, &arguments.dirs)?;

    let directives = arguments.directives.as_ref().map(ToString::to_string);
    let values = [(LEVEL, directives), (RATE_MAX, arguments.rate_max.clone())];
    let from = uptime::now();
    let until = from + arguments.duration;
    let mut requests = Vec::new();
    for (key, value) in values {
        if let Some(value) = value {
            requests.push(Request { key: key.to_owned(), from, until, value });
        }
    }

    let had_changes = arguments.reset
        && application.requests().is_ok_and(|all| all.values().any(|it| !it.is_empty()));
    if arguments.reset {
        application.replace(&[LEVEL, RATE_MAX], &[])?;
    } else if !requests.is_empty() {
        let keys = Vec::from_iter(requests.iter().map(|request| request.key.as_str()));
        application.replace(&keys, &requests)?;
    }

    let mut active = application.requests()?;
    for of_root in active.values_mut() {
        of_root.retain(|request| is_setting(&request.key));
    }

    let is_confirmed = |root: Option<&Path>, applied: &[&str]| {
        // The others may expire during the wait.
        let of_root = || root.and_then(|root| active.get(root)).map_or(&[][..], Vec::as_slice);
        let expected = if requests.is_empty() { of_root() } else { &requests };
        let has_setting = applied.iter().any(|id| id.split('@').next().is_some_and(is_setting));
        if expected.is_empty() {
            return !has_setting;
        }
        expected.iter().all(|request| applied.contains(&request.id().as_str()))
    };
    let directives = arguments.directives.as_ref();
    let change = Change::of(arguments);
    let is_final = |responses: &[Response]| {
        responses.iter().all(|response| !response.control.pending)
            && (responses.is_empty() || change.has_effect(responses))
    };
    let lowest = directives.and_then(Directives::lowest).unwrap_or(Threshold::OFF);
    let responses = application.await_responses(&Expectation {
        lowest: (!requests.is_empty()).then_some(lowest),
        is_confirmed: &is_confirmed,
        is_final: &is_final,
    });

    let mut lines = summary(name, active.values().flatten(), from);
    let has_changes = active.values().any(|requests| !requests.is_empty());
    for response in &responses {
        let pid = response.pid.map_or("?".to_owned(), |pid| pid.to_string());
        lines.push(format!("  PID {pid}: {}", describe(response, has_changes, &change)));
    }
    if responses.is_empty() {
        lines.push(format!("  {}", application.absence()));
    }
    stdio::print(&String::from_iter(lines.iter().map(|it| line::plain(it.as_bytes()) + "\n")))?;

    let has = |wanted: fn(&Answer) -> bool| responses.iter().any(|it| wanted(&it.answer));
    let has_failed = has(|answer| matches!(answer, Answer::Refused(_) | Answer::Missing));
    let is_good = if !requests.is_empty() {
        let has_idle = has(|answer| matches!(answer, Answer::Idle(_)));
        !has_failed && !has_idle && !responses.is_empty() && change.has_effect(&responses)
    } else if arguments.reset {
        !has_failed && (had_changes || !responses.is_empty())
    } else {
        !responses.is_empty()
    };
    Ok(if is_good { Outcome::Good } else { Outcome::Bad })
}

fn is_setting(key: &str) -> bool {
    [LEVEL, RATE_MAX].contains(&key)
}

/// What this command has set.
struct Change {
    has_levels: bool,
    /// The names in its rules.
    selectors: Vec<String>,
}

impl Change {
    fn of(arguments: &Arguments) -> Self {
        let limits = arguments.rate_max.as_deref().and_then(Limits::parse).unwrap_or_default();
        let of_levels =
            arguments.directives.iter().flat_map(Directives::rules).map(|(name, _)| name);
        let selectors = of_levels.chain(limits.selectors()).map(str::to_owned).collect();
        Self { has_levels: arguments.directives.is_some(), selectors }
    }

    /// Returns whether no framework stands in its way, and each rule matches in some process.
    fn has_effect(&self, responses: &[Response]) -> bool {
        let confirmed = || responses.iter().filter(|response| response.answer == Answer::Confirmed);
        let is_followed = |it: &Response| !it.control.pending && it.control.hidden_by.is_empty();
        let is_matched = |name: &String| confirmed().any(|it| !unmatched(it).contains(name));
        (!self.has_levels || confirmed().all(is_followed)) && self.selectors.iter().all(is_matched)
    }
}

/// Returns the rules that are known to match nothing in a process.
fn unmatched(response: &Response) -> &[String] {
    &response.control.unmatched
}

/// Returns a line for each of the `active` requests.
fn summary<'a>(
    name: &str,
    active: impl Iterator<Item = &'a Request>,
    now: Duration,
) -> Vec<String> {
    let mut lines = Vec::new();
    for Request { key, value, until, .. } in active {
        let left = units::seconds(until.saturating_sub(now).as_secs_f64());
        let line = format!("{name}: {key}={value} for {left}");
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    if lines.is_empty() {
        lines.push(format!("{name}: no temporary changes"));
    }
    lines
}

fn describe(response: &Response, has_changes: bool, change: &Change) -> String {
    let level = response.control.level.iter().map(|value| format!("{LEVEL}={value}"));
    let rate_max = response.control.rate_max.iter().map(|value| format!("{RATE_MAX}={value}"));
    let settings = Vec::from_iter(level.chain(rate_max)).join(" ");

    let has_rules = !change.selectors.is_empty();
    match &response.answer {
        Answer::Confirmed if has_changes => effect(response, &settings),
        Answer::Confirmed => settings,
        Answer::Armed | Answer::Idle(_) if !has_changes => "it has not logged".to_owned(),
        Answer::Armed if has_rules => {
            "follows at its next call; it has not logged, so its loggers are unknown".to_owned()
        }
        Answer::Armed => "follows at its next call".to_owned(),
        Answer::Idle(reason) => format!("not confirmed: {reason}"),
        Answer::Refused(reason) => format!("not applied: {reason}"),
        Answer::Missing => format!("no answer; it may be stopped. Last seen with {settings}"),
    }
}

/// Describes a process that has confirmed its `settings`.
fn effect(response: &Response, settings: &str) -> String {
    let mut faults = response.control.hidden_by.clone();
    if response.control.pending {
        faults.push("its logging framework has not followed".to_owned());
    }

    let unmatched = unmatched(response);
    if !unmatched.is_empty() {
        let names = unmatched.join(", ");
        faults
            .push(format!("no known logger or file matches {names}; `logdrive sites` lists names"));
    }

    if faults.is_empty() {
        format!("applied, {settings}")
    } else {
        format!("set {settings}, but {}", faults.join(". Also, "))
    }
}
