//! Replaces `watch` on platforms without inotify. No directory is watched, so the tailer polls all
//! of them, as it does on a network file system.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use logdrive::internals::cli::sys::FileId;

use crate::sidecar::files::table::Generation;

pub(crate) struct Watcher;

/// File system events. They are always empty, because this platform has no inotify.
#[derive(Default)]
pub(crate) struct Events {
    pub(crate) names: bool,
    pub(crate) written: BTreeSet<PathBuf>,
    pub(crate) writes: BTreeMap<u32, u32>,
    pub(crate) overflowed: bool,
}

impl Watcher {
    pub(crate) fn new() -> Self {
        Self
    }

    pub(crate) fn follow(&mut self, _wanted: &BTreeSet<PathBuf>) -> bool {
        false
    }

    pub(crate) fn follow_files(&mut self, _wanted: &[&Generation]) -> Vec<u32> {
        Vec::new()
    }

    pub(crate) fn silence(&mut self, _id: FileId) {}

    pub(crate) fn is_watching(&self, _id: FileId) -> bool {
        false
    }

    pub(crate) fn modifications(&self, _id: FileId) -> Option<u32> {
        None
    }

    pub(crate) fn reset_modifications(&mut self, _id: FileId) {}

    pub(crate) fn reports_all_writes(&self) -> bool {
        false
    }

    pub(crate) fn enable_writes_except(&mut self, _busy: &BTreeSet<&Path>) {}

    pub(crate) fn needs_polling(&self, _path: &Path) -> bool {
        true
    }

    pub(crate) fn take_events(&mut self) -> Events {
        Events::default()
    }
}
