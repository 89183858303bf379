//! The command line of `logdrive run`, and the client's configuration that follows from it.

use std::error::Error;
use std::ffi::OsString;
use std::path::Path;

use logdrive::Config;
use logdrive::config::ConfigError;
use logdrive::internals::cli::config::ConfigExt;

use crate::commands::run::script;
use crate::parser::Format;
use crate::parser::filter::Kind;
use crate::parser::options::PipeFlags;
use crate::shared::{client_kind, target};
use logdrive::internals::cli::record::names::EXIT_ATTRIBUTE;

/// The limit of the option `name`.
const NAME_CHARS_MAX: usize = 64;

/// Run a program, and send its output and how it ended.
///
/// The console still gets every byte, and signals are forwarded. Afterwards, the command delivers
/// what the program's own logdrive clients have left, for up to close.deadline. As the entry point
/// of a container, it also reaps orphaned processes. See docs/run.md.
///
/// Ends as the program did. Exits with 125 for a wrong flag or if the output could not be written
/// to its file, 126 if the program cannot be run, and 127 if it is not found. If logging is
/// impossible, the program runs with a warning. As process 1, it exits with 128 plus the number of
/// a fatal signal.
#[derive(clap::Args)]
#[command(override_usage = "logdrive run [OPTIONS] -- <PROGRAM> [ARGUMENT]...")]
#[command(after_help = "Examples:
  logdrive run --to 'stderr://?format=json' -- date
  LOGDRIVE_URL='kafka://broker:9092/app?name=shop' logdrive run -- ./shop
  LOGDRIVE_NAME=shop logdrive run --errors-only -- python3 shop.py")]
pub(crate) struct Arguments {
    /// Destination, as SCHEME://HOST:PORT,.../TOPIC?OPTION=VALUE [default: $LOGDRIVE_URL].
    #[arg(long, value_name = "URL")]
    to: Option<String>,
    /// Set an option, as in the URL; see docs/configuration.md. Without a name, the service is the
    /// program, or its script or jar. May be repeated.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// Send only how the program ended, for one that logs through the library. After a failure,
    /// that record has the end of its output, to which redact and redact.detect apply.
    #[arg(long)]
    exit_only: bool,
    /// Send what --exit-only does, and each stack trace that no log line precedes, such as that of
    /// printStackTrace.
    #[arg(long, conflicts_with = "exit_only")]
    errors_only: bool,
    /// The program and its arguments.
    #[arg(value_name = "PROGRAM", required = true, trailing_var_arg = true)]
    pub(super) command: Vec<OsString>,
    #[command(flatten)]
    parsing: PipeFlags,
}

impl Arguments {
    /// Checks `--set` by itself, because only a wrong flag keeps the program from running.
    pub(super) fn check_options(&self) -> Result<(), Box<dyn Error>> {
        target::set_all(&mut Config::new(), &self.set)
    }

    /// Returns how lines become records, or `None` if they do not.
    pub(super) fn format(&self) -> Result<Option<Format>, Box<dyn Error>> {
        let mut format = self.parsing.format()?;
        format.reserved_name = Some(EXIT_ATTRIBUTE);
        if self.errors_only {
            format.filter.kind = Kind::BareTrace;
        }
        Ok((!self.exit_only).then_some(format))
    }

    /// Builds the client's configuration from the same sources as an application's.
    pub(super) fn config(&self) -> Result<Config, Box<dyn Error>> {
        let mut config = Config::new();
        config.load_environment(std::env::vars_os())?;
        if let Some(url) = &self.to {
            config.set("url", url)?;
        }
        target::set_all(&mut config, &self.set)?;

        let name = self.default_name();
        config.set_program(script::name(&self.command).unwrap_or_else(|| name.clone()));
        client_kind::for_program_output(&config, &name).map_err(|error| match error {
            ConfigError::NoUrl => "no destination: pass --to URL, or set LOGDRIVE_URL".into(),
            other => other.into(),
        })
    }

    /// Returns the program's file name.
    pub(super) fn program_name(&self) -> String {
        let path = Path::new(&self.command[0]);
        path.file_name().unwrap_or(path.as_os_str()).to_string_lossy().into_owned()
    }

    /// Returns the program's file name in the characters that the option `name` allows.
    fn default_name(&self) -> String {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || matches!(it, '.' | '_' | '-');
        let name = self.program_name().replace(|it| !is_allowed(it), "_");
        name.chars().take(NAME_CHARS_MAX).collect()
    }
}
