//! The paths of one application's slots under a pair of root directories.

use std::path::{Path, PathBuf};

use crate::primitives::ids::InstanceId;
use crate::storage::slots::files::SLOTS_DIR;

/// A place that may hold slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    /// The root directory for arenas.
    pub(super) ring: PathBuf,
    /// The root directory for spools.
    pub(super) spool: PathBuf,
    /// The application's name, which is also the name of its directory below each root.
    pub(super) name: String,
    /// True for the current directory layout, in which slots are under `<name>/@slots` and record
    /// their destination. False for the layout of logdrive's first release, in which they are
    /// directly under `<name>`.
    pub(super) is_current_layout: bool,
}

impl Location {
    pub(super) fn new(ring: &Path, spool: &Path, name: &str) -> Self {
        Self { ring: ring.into(), spool: spool.into(), name: name.into(), is_current_layout: true }
    }

    /// Returns this location, and the same with the layout of the first release.
    pub(super) fn in_both_layouts(self) -> [Self; 2] {
        [self.clone(), Self { is_current_layout: false, ..self }]
    }

    /// Returns the directory under `root` that contains the application's slots.
    pub(super) fn folder(&self, root: &Path) -> PathBuf {
        let application_dir = root.join(&self.name);
        if self.is_current_layout { application_dir.join(SLOTS_DIR) } else { application_dir }
    }

    pub(crate) fn ring_dir(&self, instance: InstanceId) -> PathBuf {
        self.folder(&self.ring).join(instance.to_string())
    }

    pub(crate) fn spool_dir(&self, instance: InstanceId) -> PathBuf {
        self.folder(&self.spool).join(instance.to_string())
    }
}
