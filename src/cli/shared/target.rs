//! The destination and client options of `ship`, `drain` and `sidecar`.

use std::collections::BTreeSet;
use std::error::Error;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use logdrive::Config;
use logdrive::config::ConfigError;
use logdrive::internals::cli::config::{ConfigExt, LocalTarget, Variable, quote_pair};
use logdrive::internals::cli::sys::Mutex;

use crate::service;
use crate::shared::client_kind;
use crate::sys::at_start;

/// The client defaults of one command.
pub(crate) struct Defaults {
    /// The client name, which selects the spool.
    pub name: &'static str,
    /// Client options in URL query syntax.
    pub options: &'static str,
    /// Returns the default spool directory, or `None` for that of any client.
    pub spool_dir: fn() -> Option<PathBuf>,
}

/// The client defaults of `logdrive ship`. They keep every record, even if environment variables
/// meant for applications set a level or a policy that drops records. A blocked log call returns
/// after a second, so that a stop signal is noticed.
pub(crate) const SHIP: Defaults = Defaults {
    name: "ship",
    options: "level=trace&spool.full=block&ring.full=block&ring.full_deadline=1s",
    spool_dir: || None,
};
/// Overrides [`Defaults::name`].
const NAME_VARIABLE: &str = "LOGDRIVE_NAME";
/// The URL of Python's `follow`.
const PYTHON_URL_VARIABLE: &str = "PYTHON_LOGDRIVE_URL";
/// The most warnings that [`warn_once`] remembers.
const WARNINGS_MAX: usize = 1024;

#[derive(clap::Args)]
pub(crate) struct Target {
    /// Destination: SCHEME://HOST:PORT,.../TOPIC?option=value. SCHEME is kafka, receivers,
    /// elasticsearch, otlp, syslog or http; append +tls for TLS. Or a local output:
    /// file:///PATH, stdout:// or stderr://.
    #[arg(long, value_name = "URL")]
    to: String,
    /// Set a client option; see docs/configuration.md. May be repeated.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// See [`Config::skip_secrets`].
    #[arg(skip)]
    pub skips_secrets: bool,
}

impl Target {
    pub(crate) fn new(to: String, set: Vec<String>) -> Self {
        Self { to, set, skips_secrets: false }
    }

    /// Like [`Target::config_with_destinations`], for a command that has only one destination.
    pub(crate) fn config(
        &self,
        defaults: &Defaults,
        spool: Option<&Path>,
    ) -> Result<Config, Box<dyn Error>> {
        let config = self.config_with_destinations(defaults, spool)?;
        if !config.settings()?.destinations.is_empty() {
            return Err("this command does not take `destination.NAME` options".into());
        }
        Ok(config)
    }

    /// Builds the client configuration, which may have additional destinations. Later sources
    /// override earlier ones: environment variables, the command's `defaults`, the URL, `spool` and
    /// `--set`. As an exception, variables override the name and directory in `defaults`.
    ///
    /// # Errors
    ///
    /// Names the invalid option or part of the URL, and the allowed values.
    pub(crate) fn config_with_destinations(
        &self,
        defaults: &Defaults,
        spool: Option<&Path>,
    ) -> Result<Config, Box<dyn Error>> {
        let mut config = Config::new();
        if self.skips_secrets {
            config.skip_secrets();
        }
        config.load_environment(std::env::vars_os())?;

        // A password may contain `?`, so only the whole URL shows what an error must not quote.
        Config::new().set("url", &self.to)?;
        // Set the defaults as a URL, so that the user's URL overrides them.
        let place = self.to.split('?').next().unwrap_or_default();
        config.set("url", &format!("{place}?{}", defaults.options))?;
        if variable(NAME_VARIABLE).is_none() {
            config.set("url", &format!("{place}?name={}", defaults.name))?;
        }
        config.set("url", &self.to)?;

        if let Some(dir) = spool {
            let absolute = std::path::absolute(dir)?;
            let text = absolute.to_str();
            config.set("spool.dir", text.ok_or("the spool's path must be UTF-8")?)?;
        }
        set_all(&mut config, &self.set)?;

        if let Some(dir) = (defaults.spool_dir)() {
            config.set_default_spool_dir(&dir)?;
        }

        // Validate now, so that conflicting options are reported before any file is opened.
        if let Some(place) = config.settings()?.local.place
            && place.number().is_some()
        {
            probe(&place)?;
        }
        prepare(&mut config)?;
        Ok(config)
    }
}

/// Returns the configuration that an application gets from the variables, with the values of
/// `--set`, or `None` if it has no destination. Unlike with a [`Target`], the variable of an option
/// overrides the URL. The result has yet to be passed to [`prepare`].
pub(crate) fn of_environment(set: &[String]) -> Result<Option<Config>, Box<dyn Error>> {
    let mut config = Config::new();
    config.load_environment(std::env::vars_os())?;
    if let Some(url) = variable(PYTHON_URL_VARIABLE).filter(|_| !config.has_destination()) {
        config.set("url", &url.to_string_lossy())?;
    }

    set_all(&mut config, set)?;
    Ok(config.has_destination().then_some(config))
}

/// Applies the values of `--set`.
pub(crate) fn set_all(config: &mut Config, pairs: &[String]) -> Result<(), Box<dyn Error>> {
    for pair in pairs {
        let (name, value) = pair
            .split_once('=')
            .ok_or_else(|| format!("--set {}: expected NAME=VALUE", quote_pair(pair)))?;
        config.set(name, value)?;
    }
    Ok(())
}

/// Adapts `config` for a subcommand with [`client_kind::for_command`], and logs its warnings.
pub(crate) fn prepare(config: &mut Config) -> Result<(), ConfigError> {
    for warning in client_kind::for_command(config)? {
        warn_once(&warning);
    }
    Ok(())
}

/// Returns the value of an environment variable, by the same rules as for the client's options.
pub(crate) fn variable(name: &str) -> Option<OsString> {
    let Variable { value, warning } = Variable::new(name, &std::env::var_os(name)?);
    if let Some(warning) = warning {
        warn_once(&warning);
    }
    value
}

/// Logs a warning about the configuration, unless it was logged before. Commands build their
/// configuration repeatedly.
pub(crate) fn warn_once(warning: &str) {
    static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut logged = LOGGED.lock();
    if logged.len() > WARNINGS_MAX {
        logged.clear();
    }
    if logged.insert(warning.to_owned()) {
        service::warn(warning);
    }
}

/// Checks that `place` can be written now, without leaving any file behind.
pub(crate) fn probe(place: &LocalTarget) -> std::io::Result<()> {
    if place.number().is_some_and(at_start::was_closed) {
        return Err(std::io::Error::other(format!("{place} is closed")));
    }
    place.probe()
}

#[cfg(test)]
mod tests {
    use logdrive::internals::cli::config::ConfigExt;

    use logdrive::config::{RingFull, SpoolFull};

    use super::{SHIP, Target};

    #[test]
    fn a_url_overrides_the_defaults_and_a_set_option_the_url() {
        let url = "receivers://host:9092/topic?name=web&spool.full=drop_oldest".to_owned();
        let target = Target::new(url, vec!["spool.full=drop_newest".to_owned()]);
        let settings = target.config(&SHIP, None).unwrap().settings().unwrap();
        assert_eq!(settings.client.name, "web");
        assert_eq!(settings.spool.full, SpoolFull::DropNewest);
        assert_eq!(settings.ring.full, Some(RingFull::Block));
    }
}
