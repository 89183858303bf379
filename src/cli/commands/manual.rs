//! `logdrive completion` and `logdrive man`: generate shell completion scripts and man pages from
//! the clap definitions of the arguments.

use std::error::Error;
use std::io;

use clap::Command;
use clap_complete::Shell;
use clap_mangen::roff::{Roff, roman};

use crate::shared::Outcome;
use crate::stdio;

/// Print a shell completion script.
#[derive(clap::Args)]
#[command(after_help = "Example:
  logdrive completion bash > /etc/bash_completion.d/logdrive")]
pub(crate) struct Completion {
    /// Shell to generate the script for.
    shell: Shell,
}

/// Print a man page.
#[derive(clap::Args)]
#[command(after_help = "Example:
  logdrive man ship | man -l -")]
pub(crate) struct Man {
    /// Subcommand to document [default: logdrive itself].
    command: Option<String>,
}

pub(crate) fn complete(
    arguments: &Completion,
    mut command: Command,
) -> Result<Outcome, Box<dyn Error>> {
    let name = command.get_name().to_owned();
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, name, &mut script);
    stdio::print(&String::from_utf8(script)?)?;
    Ok(Outcome::Good)
}

pub(crate) fn print(arguments: &Man, mut command: Command) -> Result<Outcome, Box<dyn Error>> {
    // Gives each subcommand its full name, including `logdrive`.
    command.build();
    let of = match &arguments.command {
        Some(name) => command
            .find_subcommand(name)
            .cloned()
            .ok_or_else(|| format!("unknown command {name}; see `logdrive --help`"))?,
        None => command,
    };

    let mut page = Vec::new();
    render(of, &mut page)?;
    stdio::print(&String::from_utf8(page)?)?;
    Ok(Outcome::Good)
}

/// Replaces two of `clap_mangen`'s sections: its synopsis omits values, and it reflows examples.
fn render(mut command: Command, page: &mut Vec<u8>) -> io::Result<()> {
    let man = clap_mangen::Man::new(command.clone());
    man.render_title(page)?;
    // Hyphenation would split URLs and option names.
    Roff::new().control("nh", []).to_writer(page)?;
    man.render_name_section(page)?;
    render_verbatim("SYNOPSIS", &command.render_usage().to_string(), page)?;
    man.render_description_section(page)?;
    man.render_options_section(page)?;

    if command.has_subcommands() {
        man.render_subcommands_section(page)?;
    }
    if let Some(examples) = command.get_after_help() {
        render_verbatim("EXAMPLES", &examples.to_string(), page)?;
    }
    if command.get_version().is_some() {
        man.render_version_section(page)?;
    }
    Ok(())
}

/// Renders a part of the help without its label, such as `Usage:`.
fn render_verbatim(title: &str, help: &str, page: &mut Vec<u8>) -> io::Result<()> {
    let mut section = Roff::new();
    section.control("SH", [title]).control("nf", []);
    for line in help.split_once(':').map_or(help, |(_, text)| text).trim().lines() {
        section.text([roman(line.trim())]);
    }
    section.control("fi", []).to_writer(page)
}
