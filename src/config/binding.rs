//! What the bindings set in a [`Config`], beyond its options.

use crate::config::lent_console::LentConsole;
use crate::config::{Config, ConfigError, Settings};
use crate::outputs::local::{Formatting, Margins};
use crate::primitives::event::Callback;
use crate::primitives::warning::WarningSink;
use crate::primitives::zone::RuntimeZone;

/// Returns the validated settings.
///
/// # Errors
///
/// As for [`Config::check`].
pub fn settings_of(config: &Config) -> Result<Settings, ConfigError> {
    config.settings()
}

/// Lets a binding write the lines of `console`.
pub fn lend_console(config: &mut Config, console: LentConsole) {
    config.groups.client.lent_console = Some(console);
}

/// Makes standard error the destination if neither a URL nor a variable names one.
pub fn default_to_stderr(config: &mut Config) {
    config.defaults_to_stderr = true;
}

/// Makes the client queue its warnings for `Client::take_warnings`, and call `notify` for each
/// one. This is meant for language bindings.
pub fn poll_warnings(config: &mut Config, notify: impl Fn() + Send + Sync + 'static) {
    config.groups.client.warning_sink = WarningSink::Polled(Callback::new(move |()| notify()));
}

/// Makes `Client::lease` share a client only among configurations with the same `key`. It
/// stands for the options that a binding handles itself.
pub fn set_sharing_key(config: &mut Config, key: u64) {
    config.groups.client.sharing_key = key;
}

/// Leaves SIGSEGV, SIGILL and SIGFPE without our handler. This is meant for the binding of a
/// runtime that raises them in normal operation, as the JVM does.
pub fn expect_sigsegv(config: &mut Config) {
    let behaviour = &mut config.groups.client.behaviour;
    behaviour.handles_faults = false;
    behaviour.expects_calls_from_signal_handlers = false;
}

/// Sets what `time_zone=local` means, for a runtime with a time zone of its own. If the system
/// has no zone of this `name`, the current offset from UTC applies.
pub fn set_local_zone(config: &mut Config, name: &str, offset_seconds: i32) {
    config.groups.local.runtime_zone = Some(RuntimeZone { name: name.to_owned(), offset_seconds });
}

/// Sets the header and footer of an adapter's formatter, for the files that the client starts
/// before the adapter does.
pub fn expect_margins(config: &mut Config, margins: Margins) {
    config.groups.local.formatting = Formatting::default();
    config.groups.local.formatting.expect_margins(margins);
}

/// Makes `direct_writes` the default, and with it `flush_on=error` for files. This is meant for
/// adapters that replace synchronous handlers, and must come before any option is set.
pub fn prefer_direct_writes(config: &mut Config) {
    config.groups.client.direct_writes = true;
    config.groups.client.behaviour.flushes_files_at_error = true;
}
