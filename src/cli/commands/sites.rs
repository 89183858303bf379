//! `logdrive sites`: which log statements produce the most data.
//!
//! A format that is built at run time may hold secrets, so it is never shown.

use std::error::Error;
use std::path::PathBuf;

use serde_json::json;

use crate::shared::control::Application;
use crate::shared::{Outcome, processes, sites};
use crate::stdio;

/// List the log statements of running processes by their current rate.
///
/// Sums the 50 busiest call sites of each process with this name. CALLS/s covers the last few
/// seconds, and includes suppressed calls. The other counts are since each process started, and
/// BYTES is the size before compression. `logdrive level` accepts a LOGGER in its rules, and a SITE
/// in --rate-max.
///
/// A call site is a logger, file and line, or in Java a logger and template. "(any message)" stands
/// for a logger's calls that have neither. Macros are counted exactly, and other records are
/// sampled under load. A format that is built at run time may hold secrets, and is never shown.
///
/// Exits with 1 if no process has this name.
///
/// See docs/control.md.
#[derive(clap::Args)]
#[command(after_help = "Examples:
  logdrive sites shop
  logdrive sites shop --json")]
pub(crate) struct Arguments {
    /// The `name` option of the processes.
    name: String,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
    /// Search this state.dir, ring.dir or spool.dir instead of the defaults. May be repeated.
    #[arg(long = "dir", value_name = "DIR")]
    dirs: Vec<PathBuf>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let _as_it_was = rlimit::increase_nofile_limit(rlimit::INFINITY);
    let name = &arguments.name;
    let processes = Application::new(name, &arguments.dirs)?.running();
    let sites = processes::busiest_sites(&processes);
    let suppressed = processes::suppressed(&processes);

    if arguments.json {
        let object = json!({
            "name": name,
            "processes": processes.len(),
            "suppressed": suppressed,
            "sites": sites,
        });
        stdio::print(&format!("{object}\n"))?;
    } else if !processes.is_empty() {
        stdio::print(&(sites::table(&sites, suppressed, usize::MAX).join("\n") + "\n"))?;
    }

    if processes.is_empty() {
        stdio::remark(format_args!("logdrive: no running process is named {name}"));
        return Ok(Outcome::Bad);
    }
    Ok(Outcome::Good)
}
