//! What the `logdrive` command reads and sets in a [`Config`], beyond its options.

use std::path::Path;

use crate::config::otel::Inference;
use crate::config::{
    ClientSettings, Config, ConfigError, ConfigSource, Discovery, Settings, Target, URL, replaced,
};

/// The methods of [`Config`] that are no public API.
#[doc(hidden)]
pub trait ConfigExt: Sized {
    /// Returns the validated settings, or the error of [`Config::check`].
    fn settings(&self) -> Result<Settings, ConfigError>;

    /// Returns the settings of the client, to change them without setting an option.
    fn client_mut(&mut self) -> &mut ClientSettings;

    /// Makes refusal the default for a record that is too long.
    fn refuse_long_records(&mut self);

    /// Returns whether the application, a URL or a variable has set `option`.
    fn is_set(&self, option: &str) -> bool;

    /// Returns whether a URL or OpenTelemetry's variables say where a client would send.
    fn has_destination(&self) -> bool;

    /// Returns a copy that sends only to `host`.
    fn for_host(&self, host: (String, u16)) -> Result<Self, ConfigError>;

    /// Returns a copy without additional destinations.
    fn main_destination(&self) -> Self;

    /// Removes the destinations whose URL comes from the environment.
    fn ignore_environment_destinations(&mut self);

    /// Names the service after another `program` than this process's, unless `name` is set.
    fn set_program(&mut self, program: String);

    /// Gives the client and its slots another `name`, while its records keep their service.
    fn rename(&mut self, name: &str) -> Result<(), ConfigError>;

    /// Sets the spool directory of a command, unless an option names one.
    fn set_default_spool_dir(&mut self, dir: &Path) -> Result<(), ConfigError>;

    /// Restricts adoption for `stdout://` and `stderr://` to orphaned spools that were meant for
    /// the very same file, pipe or terminal. The records of one command then never appear in the
    /// output of another.
    fn make_stream_private(&mut self);

    /// Lets the configuration be checked without its secrets. It must not open a client then.
    fn skip_secrets(&mut self);

    /// Returns each additional destination's name and complete configuration.
    fn additional_destinations(&self) -> Result<Vec<(&str, Self)>, ConfigError>;
}

impl ConfigExt for Config {
    fn settings(&self) -> Result<Settings, ConfigError> {
        Config::settings(self)
    }

    fn client_mut(&mut self) -> &mut ClientSettings {
        &mut self.groups.client
    }

    fn refuse_long_records(&mut self) {
        self.groups.ring.record_truncate &= self.is_set("record.truncate");
    }

    fn is_set(&self, option: &str) -> bool {
        self.sources.keys().any(|name| *name == option)
    }

    fn has_destination(&self) -> bool {
        self.target.is_some() || matches!(self.otel.inference(), Inference::Endpoint)
    }

    fn for_host(&self, host: (String, u16)) -> Result<Self, ConfigError> {
        let settings = self.settings()?;
        let mut config = replaced::resolve(self, &settings.target)?;

        config.target = Some(Target { hosts: vec![host], ..settings.target });
        // The effective request already includes `http.query`.
        config.groups.http.request = settings.http.request;
        config.groups.http.query = None;
        config.groups.transport.standby = None;
        config.groups.transport.discovery = Discovery::Hosts;
        Ok(config)
    }

    fn main_destination(&self) -> Self {
        Self { additional: Vec::new(), ..self.clone() }
    }

    fn ignore_environment_destinations(&mut self) {
        let is_explicit = |source: &ConfigSource| *source != ConfigSource::Environment;
        self.additional.retain(|(_, config)| match config.sources.get(URL) {
            Some(source) => is_explicit(source),
            None => config.sources.values().any(is_explicit),
        });
    }

    fn set_program(&mut self, program: String) {
        if !self.sources.contains_key("name") {
            self.groups.batch.program = Some(program);
        }
    }

    fn rename(&mut self, name: &str) -> Result<(), ConfigError> {
        self.given_name = Some(self.client_name().to_owned());
        self.set("name", name)
    }

    fn set_default_spool_dir(&mut self, dir: &Path) -> Result<(), ConfigError> {
        if self.groups.ring.state_dir.is_some() || self.sources.contains_key("spool.dir") {
            return Ok(());
        }
        self.assign(ConfigSource::Environment, "spool.dir", &dir.to_string_lossy())
    }

    fn make_stream_private(&mut self) {
        self.groups.local.is_stream_private = true;
    }

    fn skip_secrets(&mut self) {
        self.skips_secrets = true;
    }

    fn additional_destinations(&self) -> Result<Vec<(&str, Self)>, ConfigError> {
        Config::additional_destinations(self)
    }
}
