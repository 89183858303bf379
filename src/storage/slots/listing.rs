//! Lists the directories above the slots: the roots, the applications' directories and `@slots`.
//!
//! [`Listing::of`] is the only function that lists `@slots`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::primitives::ids::InstanceId;
use crate::storage::slots::files::UNFINISHED_EXTENSION;

/// The names in a directory.
pub(super) struct Listing {
    pub(super) dir: PathBuf,
    pub(super) names: Vec<OsString>,
    /// False after an error, when the directory may hold more. A missing one is known to be empty.
    pub(super) is_complete: bool,
}

impl Listing {
    pub(super) fn of(dir: &Path) -> Self {
        let mut listing = Self { dir: dir.to_owned(), names: Vec::new(), is_complete: true };
        match fs::read_dir(dir) {
            Ok(entries) => {
                for entry in entries {
                    listing.is_complete &= entry.is_ok();
                    listing.names.extend(entry.map(|entry| entry.file_name()));
                }
            }
            Err(error) => listing.is_complete = error.kind() == io::ErrorKind::NotFound,
        }
        listing
    }

    /// Returns the names that are valid UTF-8, as those of applications and slots are.
    pub(super) fn texts(&self) -> impl Iterator<Item = &str> {
        self.names.iter().filter_map(|name| name.to_str())
    }

    /// Returns the instances that have a directory here.
    pub(super) fn instances(&self) -> impl Iterator<Item = InstanceId> {
        self.texts().filter_map(InstanceId::parse)
    }

    /// Returns the spool directories that are under construction, or were when their owner died.
    pub(super) fn unfinished(&self) -> impl Iterator<Item = PathBuf> {
        let is_unfinished =
            |name: &&str| Path::new(name).extension().is_some_and(|it| it == UNFINISHED_EXTENSION);
        self.texts().filter(is_unfinished).map(|name| self.dir.join(name))
    }
}
