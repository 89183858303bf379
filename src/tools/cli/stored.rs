//! What `cat` and `verify` read: the directories of receivers, or Kafka topics.

use std::error::Error;
use std::path::{Path, PathBuf};

use crate::config::Settings;
use crate::tools::cli::target::{Defaults, Target};

const DEFAULTS: Defaults = Defaults { name: "reader", options: "", spool_dir: || None };

pub(crate) enum Stored<'a> {
    Directories(&'a [PathBuf]),
    Topics(Vec<Settings>),
}

impl<'a> Stored<'a> {
    /// # Errors
    /// When a URL is invalid or not Kafka's, or if there are both URLs and directories.
    pub(crate) fn parse(arguments: &'a [PathBuf]) -> Result<Self, Box<dyn Error>> {
        let urls = Vec::from_iter(arguments.iter().filter_map(|argument| as_url(argument)));
        if urls.is_empty() {
            return Ok(Self::Directories(arguments));
        }
        if urls.len() < arguments.len() {
            return Err("pass either directories or kafka:// URLs, not both".into());
        }
        let mut topics: Vec<Settings> = Vec::new();
        for url in urls {
            if !url.starts_with("kafka") {
                let advice = "for receivers, pass their directories";
                return Err(format!("only Kafka can be read by its URL; {advice}").into());
            }
            let target = Target::new(url.to_owned(), Vec::new());
            let config = target.config_with_destinations(&DEFAULTS, None)?;
            let settings = config.main_destination().settings()?;
            let is_same = |other: &Settings| {
                other.topic == settings.topic && other.target.hosts == settings.target.hosts
            };
            if !topics.iter().any(is_same) {
                topics.push(settings);
            }
        }
        Ok(Self::Topics(topics))
    }

    /// Returns the directories, of which Kafka has none.
    pub(crate) fn dirs(&self) -> &'a [PathBuf] {
        match self {
            Self::Directories(dirs) => dirs,
            Self::Topics(_) => &[],
        }
    }
}

fn as_url(argument: &Path) -> Option<&str> {
    argument.to_str().filter(|text| text.contains("://") && !argument.exists())
}
