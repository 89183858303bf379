//! `logdrive sidecar`: collects and ships the logs of programs that do not link the library.
//!
//! Each destination is a pipeline: a client with the sources that feed it. `setup` and `validation`
//! turn the arguments into a description of them, `running` applies one, and `main_loop` decides
//! when.
//!
//! A reload keeps addresses open, and a listener's connections unless it, its destination or its
//! clients' CA changes. `verify` treats a killed run as finished once the next one resumes its
//! spool, unless it had a listener or lacked `spool.sync=batch`, and so may have lost input.

mod arguments;
mod events;
mod main_loop;
mod pipeline;
mod running;
mod setup;
mod stranded;
mod termination;
mod validation;
mod view;

use std::error::Error;

use logdrive::internals::cli::config::{ConfigExt, LocalTarget};
use logdrive::internals::cli::connection::authority;
use logdrive::internals::cli::record::line;

pub(crate) use crate::commands::sidecar::arguments::Arguments;
use crate::commands::sidecar::setup::Setup;
use crate::shared::Outcome;
use crate::sidecar::files::preview;
use crate::stdio;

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
        let part_bytes_max = settings.part_bytes_max();
        let hosts = settings.target.hosts.iter().map(|(host, port)| authority(host, *port));
        let hosts = hosts.collect::<Vec<_>>().join(",");
        let spool = settings.spool.dir.unwrap_or_default();
        let scheme = destination.client.scheme();
        let topic = settings.topic;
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

        text.push_str(&preview::describe(&destination.files, part_bytes_max)?);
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
