//! How a binding's handler gets a console.

use crate::config::Config;

/// A console whose lines a binding writes to a stream of its own language.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LentConsole {
    /// `NAME` in `destination.NAME`, or `main`. It has no effect unless that is a standard stream.
    pub destination: String,
    /// Whether the binding's stream leads to that same standard stream. Only then can
    /// `direct_writes=false` leave the lines to the background threads.
    pub is_standard: bool,
}

/// Lets a binding write the lines of `console`.
pub fn lend_console(config: &mut Config, console: LentConsole) {
    config.groups.client.lent_console = Some(console);
}

/// Makes standard error the destination if neither a URL nor a variable names one.
pub fn default_to_stderr(config: &mut Config) {
    config.defaults_to_stderr = true;
}
