//! The lines that follow the path and the owner in a slot's `slot` and `spool` files.
//!
//! Version 0.1.0 ignores them. They are kept in these files so that opening a client creates no
//! further file, and so that they stay with both the arena and the spool.

use std::fmt;
use std::path::Path;

use crate::slots::files::read_bounded;

const ADOPTED: &str = "adopted";
const SETTINGS_PREFIX: &str = "settings ";
/// The read limit. The settings come from a URL or options of at most 64 KiB, and are escaped.
const BYTES_MAX: u64 = 512 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Notes {
    /// Whether the process that created the slot has ended, so that any owner has adopted it.
    pub(super) is_adopted: bool,
    /// The settings with which that process encoded its records (see `config::writer_settings`).
    pub(super) settings: Option<String>,
}

impl Notes {
    /// Reads the notes in the file at `path`. Unknown and incomplete lines are skipped.
    pub(super) fn read(path: &Path) -> Self {
        let text = read_bounded(path, BYTES_MAX).unwrap_or_default();
        let lines = text.split_inclusive('\n').skip(2).filter_map(|it| it.strip_suffix('\n'));
        let settings = lines.clone().find_map(|line| line.strip_prefix(SETTINGS_PREFIX));
        Self {
            is_adopted: lines.clone().any(|line| line == ADOPTED),
            settings: settings.map(str::to_owned),
        }
    }
}

impl fmt::Display for Notes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_adopted {
            writeln!(f, "{ADOPTED}")?;
        }
        match &self.settings {
            Some(settings) => writeln!(f, "{SETTINGS_PREFIX}{settings}"),
            None => Ok(()),
        }
    }
}
