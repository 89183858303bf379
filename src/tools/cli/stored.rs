//! What `cat` and `verify` read: the directories of receivers, Kafka topics, or remote receivers.

use std::error::Error;
use std::path::{Path, PathBuf};

use crate::config::Settings;
use crate::tools::cli::target::{Defaults, Target};
use crate::tools::consumer;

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

        let mut topics = Vec::new();
        for url in urls {
            let target = Target::new(url.to_owned(), Vec::new());
            let config = target.config_with_destinations(&DEFAULTS, None)?;
            consumer::add_distinct(&mut topics, config.main_destination().settings()?);
        }
        Ok(if is_kafka { Self::Topics(topics) } else { Self::Receivers(topics) })
    }

    /// Returns the directories, of which URLs have none.
    pub(crate) fn dirs(&self) -> &'a [PathBuf] {
        match self {
            Self::Directories(dirs) => dirs,
            Self::Topics(_) | Self::Receivers(_) => &[],
        }
    }
}

fn as_url(argument: &Path) -> Option<&str> {
    argument.to_str().filter(|text| text.contains("://") && !argument.exists())
}
