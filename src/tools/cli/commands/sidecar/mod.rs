//! `logdrive sidecar`: collects and ships the logs of programs that do not link the library.
//!
//! `--config FILE` reads TOML and reloads it on a change or SIGHUP. Addresses stay open throughout,
//! and a listener keeps its connections unless it or its destination changes. If the new
//! configuration is invalid, or needs a file, address or checkpoint that is not available, the
//! sidecar logs the cause, keeps the previous configuration and tries again every second. If it
//! fails later, while it starts, the sidecar returns to the previous one until the next change or
//! SIGHUP.
//!
//! At the start, a listener whose address is in use retries every second. `--check` validates as a
//! start does: it reads the certificates and credentials, and tests the spool directory and any
//! output file. It binds no address and leaves no file, so it is safe beside a running sidecar.
//! `--config-only` skips those files and directories.
//!
//! A destination's `name` selects its spool and checkpoints. By default, that of
//! `[destination.audit]` is `sidecar-audit`. A `name` in the top-level `set` applies to all
//! destinations. Those that tail files cannot share checkpoints, so all but the first get a suffix,
//! as in `x-audit`. The first is the one in `to`, or else the first in alphabetical order.
//!
//! On SIGTERM, the sidecar reads files for up to one more second, gives connections two seconds,
//! and delivers for up to `close.deadline`. It exits with 1 if records remain for the next run.
//!
//! Where there is no next run, as in a pod, pass `--drain-on-exit`. The sidecar then reads every
//! file to its end, including an unterminated last line, for up to another `close.deadline`, and
//! exits with 1 if that is not enough, a matched file cannot be read, or this run has reported a
//! file as lost.

mod arguments;
mod events;
mod main_loop;
mod orphans;
mod pipeline;
mod running;
mod setup;
mod stranded;
mod validation;
mod view;

use std::error::Error;

use crate::outputs::local::LocalTarget;
use crate::outputs::transport::host::authority;
use crate::record::line;
use crate::tools::cli::Outcome;
pub(crate) use crate::tools::cli::commands::sidecar::arguments::Arguments;
use crate::tools::cli::commands::sidecar::setup::Setup;
use crate::tools::sidecar::files::preview;
use crate::tools::stdio;

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome, Box<dyn Error>> {
    let setup = validation::load(arguments)?;
    if arguments.check {
        stdio::print(&describe(&setup)?)?;
        return Ok(Outcome::Good);
    }
    // Each followed file uses a descriptor. If the limit cannot be raised, files beyond it are
    // reopened for each read.
    let _best_effort = rlimit::increase_nofile_limit(rlimit::INFINITY);
    main_loop::run(setup, arguments)
}

/// Describes the setup, for `--check`.
fn describe(setup: &Setup) -> Result<String, Box<dyn Error>> {
    let mut text = String::new();
    for destination in setup.values() {
        let settings = destination.client.config()?.settings()?;
        let hosts = settings.target.hosts.iter().map(|(host, port)| authority(host, *port));
        let hosts = hosts.collect::<Vec<_>>().join(",");
        let spool = settings.spool.dir.unwrap_or_default();
        let (scheme, topic) = (destination.client.scheme(), settings.topic);
        let path = match settings.http.request.path {
            Some(path) => format!("{path}, topic {topic}"),
            None => format!("/{topic}"),
        };
        let to = match &settings.local.place {
            Some(LocalTarget::File(path)) => format!("{scheme}://{}", path.display()),
            Some(LocalTarget::Stdout | LocalTarget::Stderr) => format!("{scheme}://"),
            None => format!("{scheme}://{hosts}{path}"),
        };
        text.push_str(&format!("{to}, spool {}\n", spool.display()));
        let record_bytes_max = usize::try_from(settings.ring.record_bytes_max)?;
        text.push_str(&preview::describe(&destination.files, record_bytes_max)?);
        if let Some(kubernetes) = &destination.kubernetes {
            let node = kubernetes.node();
            text.push_str(&format!("  pod metadata of node {node} (not in the samples)\n"));
        }
        if destination.journal.is_some() {
            text.push_str("  systemd journal\n");
        }
        for one in &destination.listeners {
            text.push_str(&format!("  {}\n", one.describe()));
        }
    }
    // File names may contain terminal escape sequences.
    Ok(text.lines().map(|one| line::plain(one.as_bytes()) + "\n").collect())
}
