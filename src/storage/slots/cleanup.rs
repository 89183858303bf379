//! Removes the directories of a slot that holds no records, and those above it that become empty.
//!
//! Only files with known names are ever removed.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use crate::primitives::ids::InstanceId;
use crate::storage::slots::files::{
    ARENA_FILE, DESTINATION_FILE, NEW_SLOT_FILE, SLOT_FILE, SPOOL_DIR_FILE, application_dir,
    is_empty_but_for_the_lock, is_marker,
};
use crate::storage::slots::listing::Listing;
use crate::storage::slots::stats_file;
use crate::sys::fs::file::remove_if_exists;
use crate::sys::fs::lock::LOCK_FILE;

/// Removes a directory of a slot whose creation failed.
///
/// This opens no file or directory, so it works even if the creation failed because the process has
/// run out of file descriptors.
pub(crate) fn remove_unused(dir: &Path) -> io::Result<()> {
    let files = [ARENA_FILE, SPOOL_DIR_FILE, NEW_SLOT_FILE, SLOT_FILE, DESTINATION_FILE, LOCK_FILE];
    for name in files {
        remove_if_exists(&dir.join(name))?;
    }

    match fs::remove_dir(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _removed_or_absent => {
            remove_stats_file(dir);
            remove_unused_above(dir);
            Ok(())
        }
    }
}

/// Removes a directory that holds no data. The lock file is removed last.
pub(crate) fn remove_empty(dir: &Path) -> io::Result<()> {
    if is_empty_but_for_the_lock(dir) {
        // If the process ends between the two removals, a scan finds only what has a directory.
        remove_stats_file(dir);

        remove_if_exists(&dir.join(DESTINATION_FILE))?;
        remove_if_exists(&dir.join(LOCK_FILE))?;
        match fs::remove_dir(dir) {
            // Another process may be removing the directory at the same time.
            Err(error) if !is_gone_or_not_empty(&error) => return Err(error),
            _removed_or_not_ours => {}
        }
        remove_unused_above(dir);
    }
    Ok(())
}

/// Removes a directory whose lock file was deleted while open and has now been closed.
///
/// NFS and FUSE keep such a file under a hidden name until shortly after the close. If it is still
/// there, the next scan removes the directory.
pub(crate) fn remove_emptied(dir: &Path) {
    if fs::remove_dir(dir).is_ok() {
        remove_stats_file(dir);
        remove_unused_above(dir);
    }
}

/// Removes the parents of the removed `slot_dir` up to the application's directory, if no slots
/// remain in them.
fn remove_unused_above(slot_dir: &Path) {
    let application_dir = application_dir(slot_dir);
    for dir in slot_dir.ancestors().skip(1).take_while(|dir| dir.starts_with(application_dir)) {
        // This fails while other slots exist.
        let is_gone = remove_dir(dir) || (remove_leftover_markers(dir) && remove_dir(dir));
        if !is_gone {
            return;
        }
    }
}

/// The statistics file is stored outside the slot's directory.
fn remove_stats_file(slot_dir: &Path) {
    if let Some(instance) = instance_of(slot_dir) {
        stats_file::remove(application_dir(slot_dir), instance);
    }
}

/// Removes `dir` if it is empty, and returns whether it is gone.
fn remove_dir(dir: &Path) -> bool {
    match fs::remove_dir(dir) {
        Ok(()) => true,
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Empties `dir` if it contains no slots, only the marker files that record the last scan for
/// orphans and the client's name. Returns whether it did.
fn remove_leftover_markers(dir: &Path) -> bool {
    // Where links are counted, a third one shows a subdirectory without a listing.
    if fs::metadata(dir).is_ok_and(|metadata| metadata.nlink() > 2) {
        return false;
    }

    let names = Listing::of(dir).names;
    if !names.iter().all(|name| is_marker(name)) {
        return false;
    }

    // A marker that is created concurrently keeps the directory until the next cleanup.
    for name in names {
        let _stays = fs::remove_file(dir.join(name));
    }
    true
}

fn is_gone_or_not_empty(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::DirectoryNotEmpty)
}

fn instance_of(slot_dir: &Path) -> Option<InstanceId> {
    InstanceId::parse(slot_dir.file_name()?.to_str()?)
}
