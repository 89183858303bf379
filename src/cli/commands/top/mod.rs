//! `logdrive top`: shows the throughput and backlog of the processes on this host.

mod detail;
mod quota;
pub(crate) mod row;
mod screen;
pub(crate) mod table;
mod wrap;

use std::collections::BTreeMap;
use std::error::Error;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::Duration;
use std::{io, thread};

use logdrive::internals::cli::config::Destination;
use logdrive::internals::cli::stats::{ProblemKind, problems_to_json};
use logdrive::internals::cli::time::{Clock, UtcMillis};
use serde_json::{Value, json};

use crate::commands::top::row::{Row, Rows};
use crate::commands::top::table::Order;
use crate::shared::processes::{Processes, State};
use crate::shared::{Outcome, processes};
use crate::stdio;

/// How long to wait between the two samples from which rates are computed when the table is printed
/// only once. It must cover an update of the statistics, which processes publish once a second.
const RATE_INTERVAL: Duration = Duration::from_millis(2_100);

/// Show throughput, backlog and losses of all logdrive processes on this host.
///
/// Lists your own processes; root sees those of all users and containers. On a terminal the table
/// refreshes every second, and Enter shows a process's details and busiest call sites.
///
/// STATE is "ok" or the most serious problem, such as "offline" (no server is reachable), "blocked"
/// (a topic or partition cannot be delivered) or "exited" (the process left its spool behind). The
/// lines above the table give the causes. During an outage, the first line estimates how long it
/// takes until a spool is full.
///
/// See docs/monitoring.md.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  logdrive top
  logdrive top --json shop")]
pub(crate) struct Arguments {
    /// Show only processes whose name contains this string.
    name: Option<String>,
    /// Print the table once and exit. This is the default when the output is not a terminal.
    #[arg(long)]
    once: bool,
    /// Print all statistics as one JSON object and exit.
    #[arg(long)]
    json: bool,
    /// Search this state.dir, ring.dir or spool.dir instead of the defaults. May be repeated.
    #[arg(long = "dir", value_name = "DIR")]
    dirs: Vec<PathBuf>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    // The statistics file of each process stays open.
    let _as_it_was = rlimit::increase_nofile_limit(rlimit::INFINITY);
    let mut rows = Rows::new(Processes::new(&arguments.dirs));
    let filter = arguments.name.clone().unwrap_or_default();

    if !arguments.once && !arguments.json && io::stdout().is_terminal() {
        processes::check_dirs(&arguments.dirs)?;
        screen::run(rows, filter)?;
        return Ok(Outcome::Good);
    }

    rows.refresh();
    thread::sleep(RATE_INTERVAL);
    rows.refresh();

    let shown = table::select(rows.all(), &filter, Order::default());
    if arguments.json {
        stdio::print(&as_json(&shown))?;
    } else {
        let (head, lines) = table::lines(&shown, None, Order::default());
        stdio::print(&format!("{}\n{}\n", head.join("\n"), lines.join("\n")))?;
    }

    // Last, so that a script that polls for a starting process still gets its output.
    processes::check_dirs(&arguments.dirs)?;
    Ok(Outcome::Good)
}

fn as_json(rows: &[&Row]) -> String {
    let processes = rows.iter().map(|Row { process, rates, lost, .. }| {
        let state = match process.state {
            State::Running => "running",
            State::Orphaned | State::Adopted => "left",
        };
        let offline = process.problems.iter().find(|problem| problem.kind == ProblemKind::Offline);
        let problems: Value =
            serde_json::from_str(&problems_to_json(&process.problems)).unwrap_or_default();
        let servers = process.servers.iter().map(|(address, it)| (address, it.name()));
        json!({
            "name": process.name,
            "instance": process.instance.to_string(),
            "pid": process.pid,
            "state": state,
            "destination": process.destination.as_ref().map(Destination::id),
            "unreachable": offline.map(|problem| &problem.message),
            "problems": problems,
            "accepted_per_second": rates.map(|rates| rates.accepted),
            "delivered_per_second": rates.map(|rates| rates.delivered),
            "lost_total": lost,
            "waiting_records": process.waiting.records,
            "waiting_bytes": process.waiting.bytes,
            "oldest_ms": process.waiting.oldest_ms,
            "waiting_since_ms": process.waiting.since_ms,
            "servers": BTreeMap::from_iter(servers),
            "unread": process.unread,
            "figures": process.figures_json,
            "sites": process.sites,
            "suppressed": process.suppressed,
        })
    });

    let time = UtcMillis((Clock::start().wall_nanos() / 1_000_000) as i64).to_string();
    format!("{}\n", json!({ "time": time, "processes": processes.collect::<Vec<_>>() }))
}
