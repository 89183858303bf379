//! Watches directories and some of their files with inotify.
//!
//! A directory reports name changes, and the first write after a pause to a file that has no watch.
//! The tailer then polls its files. Its write events are turned off meanwhile, because each costs
//! the writer about a microsecond, unless a watched file needs them.
//!
//! A watched file reports every modification. The kernel merges equal consecutive events, but it
//! reports each modification to the directory first and then to the file. While the directory's
//! events separate the file's, their number is therefore exact.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, mem};

use inotify::{EventMask, Inotify, WatchDescriptor, WatchMask};
use logdrive::internals::cli::sys::FileId;
use logdrive::internals::cli::sys::file::{FileSystem, FileSystemKind};

use crate::sidecar::files::names;
use crate::sidecar::files::table::Generation;
use crate::sidecar::files::waker::Waker;

/// The size of the event buffer. Further events are returned by the next read.
const EVENT_BYTES: usize = 16 << 10;
/// A read that returns fewer events has emptied the queue, however long their names are.
const FULL_READ_EVENTS_MIN: usize = EVENT_BYTES / (16 + 256);
/// The maximum number of reads in a row. It suffices for the kernel's default of 16,384 events.
const READS_MAX: usize = 64;
/// A directory's write events are turned off after this many from files without a watch.
const OTHER_WRITES_MAX: u32 = 500;

/// The inotify watches of the directories that the globs reach, and of some followed files.
pub(crate) struct Watcher {
    /// `None` if no inotify instance could be created.
    inotify: Option<Inotify>,
    directories: BTreeMap<PathBuf, Directory>,
    files: BTreeMap<FileId, WatchedFile>,
    /// The watched files by the number of their watch descriptor.
    file_ids: BTreeMap<i32, FileId>,
    /// The directory of the last event, if that was a write.
    last_written: Option<WatchDescriptor>,
    /// `None` if it cannot be started. The events then wait for the batcher's next poll.
    waker: LazyCell<Option<Waker>>,
    events: Vec<u8>,
}

struct Directory {
    descriptor: Option<WatchDescriptor>,
    /// Whether writes can be reported at all.
    is_local: bool,
    reports_writes: bool,
    /// The write events from files without a watch, since the last `enable_writes_except`.
    other_writes: u32,
}

impl Directory {
    fn needs_polling(&self) -> bool {
        !self.reports_writes || self.other_writes > 0
    }
}

struct WatchedFile {
    /// The checkpoint number of its content.
    number: u32,
    directory: PathBuf,
    descriptor: WatchDescriptor,
    waker_descriptor: Option<WatchDescriptor>,
    /// The number since the last reset. `None` if there was none, or events may be missing.
    modifications: Option<u32>,
}

/// The events since the last call of [`Watcher::take_events`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Events {
    /// Whether a file was created, renamed or deleted in a watched directory.
    pub(crate) names: bool,
    /// The directories in which a file without a watch was written. They do not report that again,
    /// so their files must be polled, until `enable_writes_except`.
    pub(crate) written: BTreeSet<PathBuf>,
    /// The number of writes to each watched file, by checkpoint number.
    pub(crate) writes: BTreeMap<u32, u32>,
    /// Whether the kernel's event queue overflowed.
    pub(crate) overflowed: bool,
}

impl Watcher {
    pub(crate) fn new() -> Self {
        Self {
            inotify: Inotify::init().ok(),
            directories: BTreeMap::new(),
            files: BTreeMap::new(),
            file_ids: BTreeMap::new(),
            last_written: None,
            waker: LazyCell::new(|| Waker::start().ok()),
            events: vec![0; EVENT_BYTES],
        }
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

    /// Watches the files of `wanted` and no others. Their writes wake the calling thread. Returns
    /// the checkpoint numbers of those whose modifications are not being counted.
    pub(crate) fn follow_files(&mut self, wanted: &[&Generation]) -> Vec<u32> {
        let ids: BTreeSet<FileId> = wanted.iter().map(|known| known.saved.id).collect();
        let unwanted: Vec<FileId> =
            self.files.keys().filter(|id| !ids.contains(id)).copied().collect();
        for id in unwanted {
            self.remove_file(id);
        }

        let mut uncounted = Vec::new();
        for known in wanted {
            match self.files.get_mut(&known.saved.id) {
                Some(file) => file.number = known.saved.number,
                None => self.add_file(known),
            }
            if self.is_watching(known.saved.id) && self.modifications(known.saved.id).is_none() {
                uncounted.push(known.saved.number);
            }
        }
        uncounted
    }

    /// Turns off all write events of the file `id`, which must be polled from now on.
    pub(crate) fn silence(&mut self, id: FileId) {
        if let Some(directory) = self.remove_file(id) {
            self.disable_writes(&directory);
        }
    }

    pub(crate) fn is_watching(&self, id: FileId) -> bool {
        self.files.contains_key(&id)
    }

    /// Returns how often the file `id` was written or truncated between the last reset and the last
    /// call of [`Watcher::take_events`], if that is known.
    pub(crate) fn modifications(&self, id: FileId) -> Option<u32> {
        let file = self.files.get(&id)?;
        let directory = self.directories.get(&file.directory)?;
        file.modifications.filter(|_| directory.reports_writes)
    }

    pub(crate) fn reset_modifications(&mut self, id: FileId) {
        if let Some(file) = self.files.get_mut(&id) {
            let directory = self.directories.get(&file.directory);
            file.modifications = directory.is_some_and(|known| known.reports_writes).then_some(0);
        }
    }

    /// Whether every watched directory reports writes.
    pub(crate) fn reports_all_writes(&self) -> bool {
        !self.directories.values().any(Directory::needs_polling)
    }

    /// Lets all directories report writes again, except the `busy` ones, whose files are still
    /// growing and are polled instead.
    pub(crate) fn enable_writes_except(&mut self, busy: &BTreeSet<&Path>) {
        let mut quiet = Vec::new();
        for (path, known) in &mut self.directories {
            known.other_writes = 0;
            if !known.reports_writes && known.descriptor.is_some() && !busy.contains(path.as_path())
            {
                quiet.push(path.clone());
            }
        }

        for path in &quiet {
            self.add_watch(path, true);
        }
    }

    /// Returns whether writes in the directory `path` may go unreported.
    pub(crate) fn needs_polling(&self, path: &Path) -> bool {
        self.directories.get(path).is_none_or(Directory::needs_polling)
    }

    /// Returns the events since the last call, without blocking.
    pub(crate) fn take_events(&mut self) -> Events {
        let mut changes = Events::default();
        // The write events from files without a watch, by the number of the directory's descriptor.
        let mut others = BTreeMap::new();

        let mut buffer = mem::take(&mut self.events);
        let is_emptied = (0..READS_MAX)
            .any(|_| self.read(&mut buffer, &mut changes, &mut others) < FULL_READ_EVENTS_MIN);
        self.events = buffer;

        if changes.overflowed || !is_emptied {
            for file in self.files.values_mut() {
                file.modifications = None;
            }
        }

        others.retain(|_, count| *count > 0);
        if !others.is_empty() {
            changes.written = self.count_other_writes(&others);
        }
        changes
    }

    /// Reads one buffer of events, and returns their number.
    fn read(
        &mut self,
        buffer: &mut [u8],
        changes: &mut Events,
        others: &mut BTreeMap<i32, u32>,
    ) -> usize {
        // An error usually means that there are no events. Periodic scans cover any that are
        // missed.
        let events = self.inotify.as_mut().and_then(|inotify| inotify.read_events(buffer).ok());

        let mut count = 0;
        for event in events.into_iter().flatten() {
            count += 1;
            let last_written = self.last_written.take();
            if event.mask.contains(EventMask::Q_OVERFLOW) {
                changes.overflowed = true;
            } else if event.mask.contains(EventMask::IGNORED) {
                changes.names |= self.forget(&event.wd);
            } else if !event.mask.contains(EventMask::MODIFY) {
                changes.names = true;
            } else if event.name.is_some() {
                *others.entry(event.wd.get_watch_descriptor_id()).or_default() += 1;
                self.last_written = Some(event.wd);
            } else if let Some(directory) = self.count_write(&event.wd, last_written, changes) {
                let count = others.entry(directory.get_watch_descriptor_id()).or_default();
                *count = count.saturating_sub(1);
            }
        }
        count
    }

    /// Counts an event of a file's own watch. Returns `last_written` if that was the same write.
    fn count_write(
        &mut self,
        descriptor: &WatchDescriptor,
        last_written: Option<WatchDescriptor>,
        changes: &mut Events,
    ) -> Option<WatchDescriptor> {
        let id = self.file_ids.get(&descriptor.get_watch_descriptor_id())?;
        let file = self.files.get_mut(id)?;
        *changes.writes.entry(file.number).or_default() += 1;

        // A writer that uses a hard link or another mount causes no event in this directory.
        let directory = self.directories.get(&file.directory);
        let same = last_written
            .filter(|last| directory.is_some_and(|known| known.descriptor.as_ref() == Some(last)));
        let exact = file.modifications.filter(|_| same.is_some());
        file.modifications = exact.map(|count| count.saturating_add(1));
        same
    }

    /// Adds `others` to the directories' counts, and returns the directories that had none.
    fn count_other_writes(&mut self, others: &BTreeMap<i32, u32>) -> BTreeSet<PathBuf> {
        let mut written = BTreeSet::new();
        let mut noisy = Vec::new();
        for (path, known) in self.directories.iter_mut().filter(|(_, known)| known.reports_writes) {
            let number = known.descriptor.as_ref().map(WatchDescriptor::get_watch_descriptor_id);
            let Some(count) = number.and_then(|number| others.get(&number)) else { continue };
            if known.other_writes == 0 {
                written.insert(path.clone());
            }
            known.other_writes += count;

            // The events must stay on while `copytruncate` writes its copy. Those are merged.
            let is_needed = self.files.values().any(|file| file.directory == *path);
            if !is_needed || known.other_writes > OTHER_WRITES_MAX {
                noisy.push(path.clone());
            }
        }

        for path in &noisy {
            self.disable_writes(path);
        }
        written
    }

    /// Forgets a watch that has ended, and returns whether a deletion has ended it. If the
    /// directory or file is recreated, it needs a new watch.
    fn forget(&mut self, descriptor: &WatchDescriptor) -> bool {
        if let Some(&id) = self.file_ids.get(&descriptor.get_watch_descriptor_id()) {
            self.remove_file(id);
            return true;
        }

        let before = self.directories.len();
        self.directories.retain(|_, known| known.descriptor.as_ref() != Some(descriptor));
        self.directories.len() < before
    }

    /// Watches the file of `known`, unless that fails or would miss writes.
    fn add_file(&mut self, known: &Generation) {
        let id = known.saved.id;
        let (Some(inotify), Some(path)) = (&self.inotify, &known.location) else { return };
        let directory = names::directory(path);
        if !self.directories.get(directory).is_some_and(|known| known.is_local) {
            return;
        }

        let Ok(descriptor) = inotify.watches().add(path, WatchMask::MODIFY) else { return };
        let descriptor_number = descriptor.get_watch_descriptor_id();
        // A rotation since the scan may have moved another watched file to this path.
        if self.file_ids.contains_key(&descriptor_number) {
            return;
        }

        let file = WatchedFile {
            number: known.saved.number,
            directory: directory.to_owned(),
            descriptor,
            waker_descriptor: self.waker.as_ref().and_then(|waker| waker.add(path)),
            modifications: None,
        };
        self.files.insert(id, file);
        self.file_ids.insert(descriptor_number, id);

        if !fs::metadata(path).is_ok_and(|metadata| FileId::of(&metadata) == id) {
            self.remove_file(id);
        }
    }

    /// Returns the file's directory, if it had a watch.
    fn remove_file(&mut self, id: FileId) -> Option<PathBuf> {
        let file = self.files.remove(&id)?;
        self.file_ids.remove(&file.descriptor.get_watch_descriptor_id());

        // This fails if the file was deleted, which has already removed the watch.
        let _gone = self.inotify.as_ref()?.watches().remove(file.descriptor);
        if let (Some(waker), Some(descriptor)) = (self.waker.as_ref(), file.waker_descriptor) {
            waker.remove(descriptor);
        }
        Some(file.directory)
    }

    fn disable_writes(&mut self, path: &Path) {
        if self.directories.get(path).is_some_and(|known| known.reports_writes) {
            self.add_watch(path, false);
        }
        for file in self.files.values_mut().filter(|file| file.directory == path) {
            file.modifications = None;
        }
    }

    fn add_watch(&mut self, path: &Path, writes: bool) {
        let names = WatchMask::CREATE | WatchMask::MOVE | WatchMask::DELETE | WatchMask::ONLYDIR;
        let mask = if writes { names | WatchMask::MODIFY } else { names };
        // Adding an existing watch only changes its mask. If adding fails, because of the watch
        // limit or a deleted directory, the directory is polled.
        let descriptor =
            self.inotify.as_ref().and_then(|inotify| inotify.watches().add(path, mask).ok());

        // Only a local directory has its writes turned off.
        let is_local = descriptor.is_some() && !(writes && is_remote(path));
        let reports_writes = writes && is_local;
        let directory = Directory { descriptor, is_local, reports_writes, other_writes: 0 };
        self.directories.insert(path.to_owned(), directory);
    }
}

/// Returns whether the file system may be written without the local kernel's knowledge, like NFS or
/// FUSE.
fn is_remote(path: &Path) -> bool {
    FileSystem::of(path).is_ok_and(|system| matches!(system.kind, FileSystemKind::Other(_)))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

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
