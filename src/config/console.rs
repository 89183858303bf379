//! How a binding's handler gets a console.

use crate::config::Config;
use crate::config::lent_console::LentConsole;

/// Lets a binding write the lines of `console`.
pub fn lend_console(config: &mut Config, console: LentConsole) {
    config.groups.client.lent_console = Some(console);
}

/// Makes standard error the destination if neither a URL nor a variable names one.
pub fn default_to_stderr(config: &mut Config) {
    config.defaults_to_stderr = true;
}
