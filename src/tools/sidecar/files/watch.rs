//! Watches directories with inotify for name changes and for the first write after a pause.
//!
//! Write events are turned off for a directory while one of its files is growing, because each
//! event costs the writer about a microsecond. The tailer polls that directory's files instead.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use inotify::{EventMask, Inotify, WatchDescriptor, WatchMask};

use crate::sys::fs::file::{FileSystem, FileSystemKind};

/// The size of the event buffer. Further events are returned by the next read.
const EVENT_BYTES: usize = 16 << 10;

/// The inotify watches of the directories that the globs reach.
pub(crate) struct Watcher {
    /// `None` if no inotify instance could be created.
    inotify: Option<Inotify>,
    directories: BTreeMap<PathBuf, Directory>,
    events: Vec<u8>,
}

struct Directory {
    descriptor: Option<WatchDescriptor>,
    reports_writes: bool,
}

/// The events since the last call of [`Watcher::take_events`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Events {
    /// Whether a file was created, renamed or deleted in a watched directory.
    pub(crate) names: bool,
    /// The directories in which a file was written. Their write events are now turned off, and
    /// their files must be polled until `enable_writes_except` turns them on again.
    pub(crate) written: BTreeSet<PathBuf>,
    /// Whether the kernel's event queue overflowed.
    pub(crate) overflowed: bool,
}

impl Watcher {
    pub(crate) fn new() -> Self {
        let inotify = Inotify::init().ok();
        Self { inotify, directories: BTreeMap::new(), events: vec![0; EVENT_BYTES] }
    }

    /// Watches these directories and no others. Returns whether a watch was added.
    pub(crate) fn follow(&mut self, wanted: &BTreeSet<PathBuf>) -> bool {
        let unwanted: Vec<PathBuf> =
            self.directories.keys().filter(|path| !wanted.contains(*path)).cloned().collect();
        for path in unwanted {
            let descriptor = self.directories.remove(&path).and_then(|known| known.descriptor);
            if let (Some(inotify), Some(descriptor)) = (&self.inotify, descriptor) {
                // This fails if the directory was deleted, which has already removed the watch.
                let _gone = inotify.watches().remove(descriptor);
            }
        }

        let mut has_new = false;
        for path in wanted {
            let is_watched =
                self.directories.get(path).is_some_and(|known| known.descriptor.is_some());
            if !is_watched {
                self.add_watch(path, true);
                has_new |= self.directories[path].descriptor.is_some();
            }
        }
        has_new
    }

    /// Whether every watched directory reports writes.
    pub(crate) fn reports_all_writes(&self) -> bool {
        self.directories.values().all(|known| known.reports_writes)
    }

    /// Turns inotify's write events back on for all directories except the `busy` ones, whose files
    /// are still growing and are polled instead.
    pub(crate) fn enable_writes_except(&mut self, busy: &BTreeSet<&Path>) {
        let quiet = self.directories.iter().filter(|(path, known)| {
            !known.reports_writes && known.descriptor.is_some() && !busy.contains(path.as_path())
        });
        let quiet: Vec<PathBuf> = quiet.map(|(path, _)| path.clone()).collect();
        for path in &quiet {
            self.add_watch(path, true);
        }
    }

    /// Returns whether writes in the directory `path` produce no events.
    pub(crate) fn needs_polling(&self, path: &Path) -> bool {
        self.directories.get(path).is_none_or(|known| !known.reports_writes)
    }

    /// Returns the events since the last call, without blocking.
    pub(crate) fn take_events(&mut self) -> Events {
        let mut changes = Events::default();
        let Some(inotify) = &mut self.inotify else { return changes };

        let mut written = Vec::new();
        // An error usually means that there are no events. Periodic scans cover any that are
        // missed.
        let events = inotify.read_events(&mut self.events).into_iter().flatten();
        for event in events {
            if event.mask.contains(EventMask::Q_OVERFLOW) {
                changes.overflowed = true;
            } else if event.mask.contains(EventMask::MODIFY) {
                written.push(event.wd);
            } else {
                changes.names = true;
                if event.mask.contains(EventMask::IGNORED) {
                    // The directory was deleted. If it is recreated, it needs a new watch.
                    self.directories
                        .retain(|_, known| known.descriptor.as_ref() != Some(&event.wd));
                }
            }
        }
        if written.is_empty() {
            return changes;
        }

        for (path, known) in &self.directories {
            if known.reports_writes
                && known.descriptor.as_ref().is_some_and(|wd| written.contains(wd))
            {
                changes.written.insert(path.clone());
            }
        }
        for path in &changes.written {
            self.add_watch(path, false);
        }
        changes
    }

    fn add_watch(&mut self, path: &Path, writes: bool) {
        let names = WatchMask::CREATE | WatchMask::MOVE | WatchMask::DELETE | WatchMask::ONLYDIR;
        let mask = if writes { names | WatchMask::MODIFY } else { names };
        // Adding an existing watch only changes its mask. If adding fails, because of the watch
        // limit or a deleted directory, the directory is polled.
        let descriptor =
            self.inotify.as_ref().and_then(|inotify| inotify.watches().add(path, mask).ok());
        let reports_writes = writes && descriptor.is_some() && !is_remote(path);
        self.directories.insert(path.to_owned(), Directory { descriptor, reports_writes });
    }
}

/// Returns whether the file system may be written without the local kernel's knowledge, like NFS or
/// FUSE.
fn is_remote(path: &Path) -> bool {
    FileSystem::of(path).is_ok_and(|system| matches!(system.kind, FileSystemKind::Other(_)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::io::Write;

    #[test]
    fn reports_every_name_change_but_only_the_first_write_after_a_pause() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = fs::File::create(dir.path().join("a")).unwrap();
        let mut watch = Watcher::new();
        watch.follow(&BTreeSet::from([dir.path().to_owned()]));
        assert_eq!(watch.take_events(), Events::default());
        file.write_all(b"x").unwrap();
        assert_eq!(watch.take_events().written, BTreeSet::from([dir.path().to_owned()]));
        file.write_all(b"x").unwrap();
        assert_eq!(watch.take_events(), Events::default());
        assert!(watch.needs_polling(dir.path()));
        fs::rename(dir.path().join("a"), dir.path().join("b")).unwrap();
        assert!(watch.take_events().names);
        watch.enable_writes_except(&BTreeSet::new());
        file.write_all(b"x").unwrap();
        assert_eq!(watch.take_events().written.len(), 1);
    }
}
