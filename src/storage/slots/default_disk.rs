//! Looks after slots on a disk that no option names. Nobody has sized it for them, or excluded
//! them from the system's cleanup.

use std::fs::{self, DirEntry};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::primitives::ids::Moment;
use crate::storage::slots::SlotDirs;
use crate::storage::slots::files::{SLOTS_DIR, sync_destination};
use crate::storage::slots::place::is_nearly_full;
use crate::sys::fs::file::{self, FileSystem};

/// How often the files are touched. systemd-tmpfiles removes those in `/var/tmp` that have not
/// changed for 30 days, such as the lock of a running client.
const TOUCH_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// The default spool root of a running destination.
pub(crate) struct DefaultDisk {
    root: PathBuf,
    /// The directory of the destination's slots.
    folder: PathBuf,
    touched_at: Moment,
}

impl DefaultDisk {
    /// Returns `None` unless the spools of `slot_dirs` are on such a disk.
    pub(crate) fn of(slot_dirs: &SlotDirs, now: Moment) -> Option<Self> {
        slot_dirs.is_on_default_disk().then(|| Self {
            root: slot_dirs.spool.clone(),
            folder: slot_dirs.spool.join(&slot_dirs.name).join(SLOTS_DIR),
            touched_at: now,
        })
    }

    pub(crate) fn is_nearly_full(&self) -> bool {
        FileSystem::of(&self.root).is_ok_and(|system| is_nearly_full(&system))
    }

    /// Touches the files of all slots, if that is due.
    pub(crate) fn maintain(&mut self, now: Moment) {
        if now.since(self.touched_at) < TOUCH_INTERVAL {
            return;
        }
        self.touched_at = now;

        for file in entries(&self.folder).flat_map(|slot| entries(&slot.path())) {
            let _tried_again_tomorrow = touch(&file);
        }
    }
}

fn entries(dir: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten()
}

/// Sets only the change time. The modification time of a lock is its slot's age, and closing a
/// descriptor of it would release it.
fn touch(file: &DirEntry) -> io::Result<()> {
    let metadata = file.metadata()?;
    if metadata.is_file() {
        fs::set_permissions(file.path(), metadata.permissions())?;
    }
    Ok(())
}

/// Makes the slot at `spool_dir` outlast a power failure, though not its records. Like a backlog
/// marker, it then shows that they are lost.
pub(crate) fn sync_slot(spool_dir: &Path) -> io::Result<()> {
    sync_destination(spool_dir)?;
    file::sync_directory(spool_dir)?;
    file::sync_parents(spool_dir)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn the_files_of_a_slot_change_daily_but_keep_their_age() {
        let root = tempfile::tempdir().unwrap();
        let slot_dirs = SlotDirs::new(Some(root.path()), None, "shop");
        let slot = slot_dirs.create().unwrap();
        let lock = || fs::metadata(slot.spool_dir().join("lock")).unwrap();
        let changed = |it: &fs::Metadata| (it.ctime(), it.ctime_nsec());
        let before = lock();

        // The kernel's file times are coarse, so wait until they have advanced.
        let clock = || {
            fs::write(root.path().join("clock"), "1").unwrap();
            changed(&fs::metadata(root.path().join("clock")).unwrap())
        };
        while clock() <= changed(&before) {}

        let start = Moment::default();
        let folder = slot.spool_dir().parent().unwrap().to_owned();
        let mut disk = DefaultDisk { root: root.path().to_owned(), folder, touched_at: start };
        disk.maintain(start.after(TOUCH_INTERVAL / 2));
        assert_eq!(changed(&lock()), changed(&before));

        disk.maintain(start.after(TOUCH_INTERVAL));
        assert!(changed(&lock()) > changed(&before));
        assert_eq!(lock().modified().unwrap(), before.modified().unwrap());
    }
}
