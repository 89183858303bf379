//! A *backlog marker* is a small file on disk that stands for a slot whose spool is in shared
//! memory.
//!
//! ```text
//! /var/tmp/logdrive-<user>/shadows/<name>@<checksum><instance>
//! ```
//!
//! It has a line each with the slot's directory and its destination, the slot's notes, and
//! `boot ID`, but no records. A backlog marker is removed before its slot, so one that has no slot
//! shows that a backlog was erased, as by a reboot. It is then restored as an empty slot, for which
//! warnings, tools and adoption work as for any other.
//!
//! A slot gets one if it has a backlog for a server, in a spool beside its rings in shared memory
//! or `ring.dir`. It is written when no server is reachable, when a record has waited for the
//! sender's `BACKLOG_LAG`, or when a close leaves the slot, and updated at most once a second. Only
//! the first write of a backlog is synced.
//! If its owner has changed users, it is emptied instead of removed. A user's markers have the same
//! limit as its pointers: the oldest give way, but [`KEPT_PER_CLIENT`] of each client last.
//!
//! Containers can share this directory without sharing their slots, so the owner holds an exclusive
//! `flock` on its backlog marker. The boot ID alone would miss a container's restart, which erases
//! shared memory too.
//!
//! A reboot's loss goes unreported if the process was killed before it wrote its marker, or if
//! `/var/tmp` is private or not writable. Once a process has exited with a backlog, containers that
//! share only `/var/tmp` with it report that backlog as lost.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::config::Destination;
use crate::primitives::ids::InstanceId;
use crate::storage::slots::files::read_bounded;
use crate::storage::slots::notes::{Notes, names};
use crate::storage::slots::{notes, pointers, private_root};
use crate::sys::fs::descriptor::Descriptor;
use crate::sys::fs::file;
use crate::sys::time::uptime;

/// The subdirectory of a user's directory of pointers.
pub(super) const MARKERS_DIR: &str = "shadows";
const BOOT_PREFIX: &str = "boot ";
const INSTANCE_DIGITS: usize = 32;
/// How many backlog markers of a client are preferred to all further ones of other clients.
const KEPT_PER_CLIENT: usize = 8;

/// The backlog marker of a slot that this process owns.
#[derive(Debug)]
pub(super) struct BacklogMarker {
    path: PathBuf,
    /// What this process has last written, without the boot ID.
    written: String,
    /// The file, once this process has written it.
    file: Option<Descriptor<File>>,
    is_locked: bool,
}

impl BacklogMarker {
    /// Names the marker of a slot of `client` under the `ring` root, without creating it.
    pub(super) fn new(client: &str, ring: &Path, instance: InstanceId) -> Self {
        let path = own_dir().join(format!("{}{instance}", pointers::name_start(client, ring)));
        Self { path, written: String::new(), file: None, is_locked: false }
    }

    /// Reads the range of pending records from the file, if there is one.
    pub(super) fn pending(&self) -> Option<Range<u64>> {
        Some(Notes::read(&self.path).pending).filter(|pending| pending.end > 0)
    }

    /// Writes the file, unless it is current. It is synced only until it has a range of records,
    /// since an outdated range still shows the loss. After an error, the next call tries again.
    pub(super) fn write(
        &mut self,
        spool_dir: &Path,
        destination: &Destination,
        notes: &Notes,
    ) -> io::Result<()> {
        let text = names(spool_dir, &destination.stored(), notes);
        if text == self.written {
            self.lock();
            return Ok(());
        }

        let must_sync = self.pending().is_none();
        self.open()?;
        self.lock();

        let file = self.file.as_ref().expect("it was just opened").get()?;
        let boot = uptime::boot_id().map(|id| format!("{BOOT_PREFIX}{id}\n"));
        let content = text.clone() + &boot.unwrap_or_default();
        file.write_all_at(content.as_bytes(), 0)?;
        file.set_len(content.len() as u64)?;
        if must_sync {
            file.sync_all()?;
            file::sync_directory(&own_dir())?;
        }

        self.written = text;
        Ok(())
    }

    /// Opens the file, unless it is open and nobody has deleted it.
    fn open(&mut self) -> io::Result<()> {
        let exists = |file: &Descriptor<File>| file.metadata().is_ok_and(|it| it.nlink() > 0);
        if self.file.as_ref().is_some_and(exists) {
            return Ok(());
        }

        let dir = own_dir();
        private_root::create(&pointers::own_dir())?;
        file::create_private_directory(&dir)?;
        if !self.path.exists() {
            make_room(&dir);
        }

        let file = file::open_private(&self.path, OpenOptions::new().write(true).create(true))?;
        let mut file = Descriptor::new(file);
        // A child would keep the lock after this process has died.
        file.close_on_fork();

        self.file = Some(file);
        self.is_locked = false;
        Ok(())
    }

    /// Takes the lock if it is not held yet. That fails while another process is testing it.
    fn lock(&mut self) {
        if !self.is_locked {
            self.is_locked = self.open_file().is_some_and(|file| file.try_lock().is_ok());
        }
    }

    fn open_file(&self) -> Option<&File> {
        self.file.as_ref()?.get().ok()
    }

    /// Removes the file. After `setuid` or `chroot`, it can only be emptied, which has the same
    /// meaning.
    pub(super) fn remove(self) {
        if fs::remove_file(&self.path).is_err()
            && let Some(file) = self.open_file()
        {
            // A backlog marker that stays causes a false loss report, but never hides a loss.
            let _stays = file.set_len(0);
        }
    }
}

impl Drop for BacklogMarker {
    fn drop(&mut self) {
        // Closing the file would leave the lock to a child that is about to call `exec`.
        if let Some(file) = self.open_file() {
            let _ends_with_the_file = file.unlock();
        }
    }
}

/// Returns whether the process that has written `marker` may be running. Where files cannot be
/// locked, only another boot ID rules that out.
pub(super) fn may_have_owner(marker: &Path) -> bool {
    let Ok(file) = file::open_private(marker, OpenOptions::new().read(true)) else { return false };
    match file.try_lock_shared() {
        Ok(()) => {
            let _ends_with_the_file = file.unlock();
            false
        }
        Err(TryLockError::WouldBlock) => true,
        Err(TryLockError::Error(_)) => is_of_this_boot(marker),
    }
}

fn is_of_this_boot(marker: &Path) -> bool {
    let text = read_bounded(marker, notes::BYTES_MAX).unwrap_or_default();
    let written = text.lines().find_map(|line| line.strip_prefix(BOOT_PREFIX));
    written.is_some() && written == uptime::boot_id().as_deref()
}

/// Removes backlog markers if there are too many, but some of each client last. One shows a loss.
fn make_room(dir: &Path) {
    let mut seen = BTreeMap::<Vec<u8>, usize>::new();
    pointers::make_room(dir, &mut |path| {
        let name = path.as_os_str().as_encoded_bytes();
        let client = &name[..name.len().saturating_sub(INSTANCE_DIGITS)];
        let count = seen.entry(client.to_owned()).or_default();
        *count += 1;
        *count <= KEPT_PER_CLIENT
    });
}

/// Returns the directory of this user's backlog markers.
pub(super) fn own_dir() -> PathBuf {
    pointers::own_dir().join(MARKERS_DIR)
}

#[cfg(test)]
mod tests {
    use super::*;

    const INSTANCE: InstanceId = InstanceId([0xab; 16]);

    #[test]
    fn a_client_with_many_markers_displaces_only_its_own() {
        let dir = tempfile::tempdir().unwrap();
        let quiet = dir.path().join(format!("shop@0123abcd{INSTANCE}"));
        fs::File::create(&quiet).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        for run in 0..600 {
            make_room(dir.path());
            fs::write(dir.path().join(format!("cron@0123abcd{run:032x}")), "").unwrap();
        }
        assert!(quiet.exists());
        assert!(fs::read_dir(dir.path()).unwrap().count() <= 256);
    }

    #[test]
    fn a_marker_is_of_this_boot_only_with_its_id() {
        let marker = tempfile::NamedTempFile::new().unwrap();
        let own = format!("boot {}\n", uptime::boot_id().unwrap());
        for (line, expected) in [(&*own, true), ("boot 1\n", false), ("", false)] {
            fs::write(&marker, format!("/slot\nreceivers://a:1\npending 2 5\n{line}")).unwrap();
            assert_eq!(is_of_this_boot(marker.path()), expected, "{line}");
        }
    }
}
