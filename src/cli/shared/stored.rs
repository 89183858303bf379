//! What `cat` and `verify` read: the directories of receivers, Kafka topics, or remote receivers.

use std::error::Error;
use std::path::{Path, PathBuf};

use logdrive::internals::cli::config::{ConfigExt, KAFKA, RECEIVERS, Settings};

use crate::consumer;
use crate::shared::target;
use crate::shared::target::{Defaults, Target};

const DEFAULTS: Defaults = Defaults { name: "reader", options: "", spool_dir: || None };

pub(crate) enum Stored<'a> {
    Directories(&'a [PathBuf]),
    Topics(Vec<Settings>),
    Receivers(Vec<Settings>),
}

impl<'a> Stored<'a> {
    /// # Errors
    /// When a URL is invalid or cannot be read, or if the arguments are of different kinds.
    pub(crate) fn parse(arguments: &'a [PathBuf]) -> Result<Self, Box<dyn Error>> {
        let urls = Vec::from_iter(arguments.iter().filter_map(|argument| as_url(argument)));
        if urls.is_empty() {
            return Ok(Self::Directories(arguments));
        }
        if urls.len() < arguments.len() {
            return Err("pass either directories or URLs, not both".into());
        }

        let is_kafka = urls.iter().all(|url| url.starts_with("kafka"));
        if !is_kafka && !urls.iter().all(|url| url.starts_with("receivers")) {
            return Err("pass either kafka:// or receivers:// URLs; no others can be read".into());
        }

        let topics = distinct_settings(&urls)?;
        Ok(if is_kafka { Self::Topics(topics) } else { Self::Receivers(topics) })
    }

    /// Returns the main destination of an application that has this process's variables.
    ///
    /// # Errors
    /// When they name none, or one that cannot be read.
    pub(crate) fn of_environment() -> Result<Self, Box<dyn Error>> {
        let config = target::of_environment(&[])?;
        let mut config = config.ok_or("pass a directory or a URL, or set LOGDRIVE_URL")?;
        target::prepare(&mut config)?;

        let settings = config.main_destination().settings()?;
        match settings.target.scheme.name {
            name if name == KAFKA.name => Ok(Self::Topics(vec![settings])),
            name if name == RECEIVERS.name => Ok(Self::Receivers(vec![settings])),
            name => Err(format!(
                "the variables name a destination of the kind {name}://, which cannot be read; \
                 pass a directory, or a kafka:// or receivers:// URL"
            )
            .into()),
        }
    }

    /// Returns the directories, of which URLs have none.
    pub(crate) fn dirs(&self) -> &'a [PathBuf] {
        match self {
            Self::Directories(dirs) => dirs,
            Self::Topics(_) | Self::Receivers(_) => &[],
        }
    }
}

/// Returns the settings of each distinct topic among `urls`.
pub(crate) fn distinct_settings(urls: &[&str]) -> Result<Vec<Settings>, Box<dyn Error>> {
    let mut topics = Vec::new();
    for url in urls {
        let target = Target::new((*url).to_owned(), Vec::new());
        let config = target.config_with_destinations(&DEFAULTS, None)?;
        consumer::add_distinct(&mut topics, config.main_destination().settings()?);
    }
    Ok(topics)
}

pub(crate) fn as_url(argument: &Path) -> Option<&str> {
    argument.to_str().filter(|text| text.contains("://") && !argument.exists())
}
