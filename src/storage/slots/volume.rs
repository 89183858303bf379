//! Recognises directories that seem to keep records, but do not.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use crate::config::Settings;
use crate::primitives::warning::REBOOT_ERASES;
use crate::storage::slots::environment::Environment;
use crate::storage::slots::files::{SLOT_FILE, read_names};
use crate::storage::slots::roots::root_above;
use crate::storage::slots::{Place, SlotDirs};
use crate::sys::fs::file::{FileSystem, FileSystemKind};
use crate::sys::fs::lock::LOCK_FILE;
use crate::sys::process;

/// What to do about a network file system whose locks do not reach all of its users.
pub const SEPARATE_LOCKS_ADVICE: &str = "without shared locks, replicas lose and repeat \
    each other's records, so give each its own directory";

/// Returns the end of a description of the records that wait in `slot_dirs`, which says what would
/// erase them. It is empty if they are on a lasting disk.
pub fn risk(slot_dirs: &SlotDirs) -> &'static str {
    if slot_dirs.is_volatile() {
        REBOOT_ERASES
    } else if slot_dirs.place == Some(Place::Container) {
        "; removing the container would erase them (set state.dir to a volume)"
    } else {
        ""
    }
}

/// Returns a warning if `state.dir` is on a container's own root file system.
pub fn missing_volume(settings: &Settings) -> Option<String> {
    let dir = settings.ring.state_dir.as_deref()?;
    let is_used = settings.has_rings_in_state_dir() || settings.spool.dir.as_deref() == Some(dir);
    // Lines for a file or the console do not wait.
    let has_server = settings.all_destinations().any(|it| it.local.place.is_none());

    if is_used && has_server { describe_missing("state.dir=", dir) } else { None }
}

/// Returns a warning if `dir` is on a container's own root file system. It begins with `prefix`.
pub(crate) fn describe_missing(prefix: &str, dir: &Path) -> Option<String> {
    let absolute = std::path::absolute(dir).ok()?;
    is_on_container_root(&absolute).then(|| {
        format!(
            "{prefix}{} is on the container's own root file system, so waiting records are lost \
             when the container is replaced; mount a volume there",
            dir.display()
        )
    })
}

fn is_on_container_root(dir: &Path) -> bool {
    let root = Path::new("/");
    let has_own_device = match FileSystem::of(root).map(|system| system.kind) {
        Ok(FileSystemKind::Overlay | FileSystemKind::Other(_)) => true,
        // On these, a volume can have the same device as the root.
        Ok(
            FileSystemKind::Tmpfs
            | FileSystemKind::Ext
            | FileSystemKind::Xfs
            | FileSystemKind::Btrfs,
        )
        | Err(_) => false,
    };

    let device = |path: &Path| fs::metadata(path).ok().map(|metadata| metadata.dev());
    let is_container = Environment::get().platform.is_container();
    is_container && has_own_device && dir.ancestors().find_map(device) == device(root)
}

/// Notices that a process which cannot see our lock has taken our slot for an orphan. That needs no
/// guess about who else is alive, and never happens where locks are shared.
pub(crate) struct TakeoverWatch {
    spool_dir: PathBuf,
    /// The time of the lock file. It is never written, so another time shows that the slot was
    /// removed and that this process has created it again.
    created: SystemTime,
}

impl TakeoverWatch {
    /// Watches this process's `spool_dir`. Returns `None` unless it is on a network file system.
    pub(crate) fn new(spool_dir: PathBuf) -> Option<Self> {
        FileSystem::of(&spool_dir).ok().filter(FileSystem::is_remote)?;
        Some(Self { created: lock_time(&spool_dir).ok()?, spool_dir })
    }

    /// Returns a warning if the slot has another owner, or was removed.
    pub(crate) fn check(&self) -> Option<String> {
        let was_removed = match lock_time(&self.spool_dir) {
            Ok(created) => created != self.created,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        let names = read_names(&self.spool_dir.join(SLOT_FILE));
        let has_other_owner = names.is_ok_and(|(_, owner)| owner != process::token());

        (was_removed || has_other_owner).then(|| {
            format!(
                "{} is on a network file system, and another host or container seems to have taken \
                 over this run's files there; {SEPARATE_LOCKS_ADVICE}",
                root_above(&self.spool_dir).unwrap_or(&self.spool_dir).display()
            )
        })
    }
}

fn lock_time(spool_dir: &Path) -> io::Result<SystemTime> {
    fs::metadata(spool_dir.join(LOCK_FILE))?.modified()
}
