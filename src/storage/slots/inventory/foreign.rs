//! Finds the records that belong to another user. Only that user's processes can deliver them, not
//! even root's, so every warning and command that must not overlook them asks here.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::primitives::ids::InstanceId;
use crate::primitives::vec_map::VecSet;
use crate::storage::slots::inventory::claim::may_adopt;
use crate::storage::slots::inventory::contents::{COUNTED_BYTES_MAX, Contents};
use crate::storage::slots::inventory::found::{FoundSlot, Owners, search};
use crate::storage::slots::inventory::scan::Scan;
use crate::storage::slots::location::Location;
use crate::sys::fs::lock::LOCK_FILE;
use crate::sys::fs::{file, owner};

/// A directory of another user in which records wait, or which we may not read to find that out.
pub struct ForeignBacklog {
    /// The directory.
    pub dir: PathBuf,
    /// The ID of its owner.
    pub user: u32,
    /// The spool root, or the ring root if the spool is out of sight.
    pub(crate) root: PathBuf,
    /// `None` if the root itself is unreadable.
    pub name: Option<String>,
    /// `None` if the directory is above the slots.
    pub instance: Option<InstanceId>,
    /// `None` if the directory is unreadable. Its process may then still be running.
    pub orphan: Option<FoundSlot>,
    /// The records that could be counted.
    pub(crate) records: u64,
    /// Whether there are no others.
    pub(crate) is_exact: bool,
}

impl ForeignBacklog {
    /// Returns whether the directory may be another program's, which only shares the root.
    pub fn may_be_unrelated(&self) -> bool {
        let is_marked = fs::metadata(&self.dir).is_ok_and(|it| file::is_sticky(&it));
        self.dir.parent() == Some(&self.root) && !is_marked
    }

    /// Returns what identifies the backlog. A slot may have a directory under each root.
    pub fn key(&self) -> Result<InstanceId, PathBuf> {
        self.instance.ok_or_else(|| self.dir.clone())
    }

    /// Describes a directory of which nothing has been read.
    fn new(dir: &Path, user: u32, root: &Path, name: Option<&str>) -> Self {
        Self {
            user,
            dir: dir.to_owned(),
            root: root.to_owned(),
            name: name.map(str::to_owned),
            instance: dir.file_name().and_then(|it| InstanceId::parse(it.to_str()?)),
            orphan: None,
            records: 0,
            is_exact: false,
        }
    }

    fn of_orphan(orphan: FoundSlot, user: u32, budget_bytes: &mut u64) -> Self {
        let contents = Contents::within(&orphan, budget_bytes);
        let unread = Self::new(&orphan.spool_dir, user, orphan.spool_root(), Some(&orphan.name));
        let records = contents.records();
        Self { orphan: Some(orphan), records, is_exact: contents.is_exact(), ..unread }
    }
}

/// Returns the owner of the slot directory `dir`, if that is another user.
pub fn other_user(dir: &Path) -> Option<u32> {
    let metadata = fs::metadata(dir).ok()?;
    (!owner::is_own(dir, &metadata)).then(|| metadata.uid())
}

/// Lists the backlogs of other users under `roots`: those of the client `service`, or else all.
/// An orphan does not count while a running process [may adopt](may_adopt) it.
pub fn find_foreign(scan: &Scan, roots: &[PathBuf], service: Option<&str>) -> Vec<ForeignBacklog> {
    let mut found = find_unreadable(scan, roots, service);

    let orphans = search(scan, roots, service, Owners::Dead).into_iter();
    let orphans = Vec::from_iter(orphans.filter_map(|slot| Some((slot.other_user()?, slot))));
    let all = if orphans.is_empty() { vec![] } else { search(scan, roots, service, Owners::Any) };

    let mut budget_bytes = COUNTED_BYTES_MAX;
    for (user, orphan) in orphans {
        if !all.iter().any(|slot| may_adopt(slot, &orphan)) {
            found.push(ForeignBacklog::of_orphan(orphan, user, &mut budget_bytes));
        }
    }

    let mut seen = VecSet::new();
    found.retain(|it| (it.records > 0 || !it.is_exact) && seen.insert(it.key()));
    found
}

/// Lists the directories that may hide slots under `roots`: of the client `service`, or of any.
pub fn find_unreadable(
    scan: &Scan,
    roots: &[PathBuf],
    service: Option<&str>,
) -> Vec<ForeignBacklog> {
    // A directory with two links has no subdirectory, and so no slot.
    let hides_slots = |dir: &Path| {
        !scan.listing(dir).is_complete
            && is_denied(fs::read_dir(dir))
            && fs::metadata(dir).is_ok_and(|it| it.nlink() != 2)
    };
    let unreadable = |dir: &Path, root: &Path, name: Option<&str>| {
        Some(ForeignBacklog::new(dir, fs::metadata(dir).ok()?.uid(), root, name))
    };
    // A volume has these of its own.
    let is_application = |name: &&String| *name != "lost+found" && !name.starts_with('.');

    let mut found = Vec::new();
    for root in roots {
        if hides_slots(root) {
            found.extend(unreadable(root, root, service));
        }

        for name in scan.names(root, service).iter().filter(is_application) {
            for location in Location::new(root, root, name).in_both_layouts() {
                let folder = Some(location.folder(root)).filter(|folder| hides_slots(folder));
                let slots = scan.entries(&location);
                let unknown = slots.iter().filter(|it| it.lock().is_err()).map(|it| it.spool_dir());

                let dirs = folder.into_iter().chain(unknown.filter(|dir| is_closed(dir)));
                found.extend(dirs.filter_map(|dir| unreadable(&dir, root, Some(name))));
            }
        }
    }
    found
}

/// Returns whether we may not read the slot directory `dir`, or the files in it.
fn is_closed(dir: &Path) -> bool {
    // Opening the lock file would release a lock of this process.
    is_denied(fs::read_dir(dir)) || is_denied(file::check_access(&dir.join(LOCK_FILE), libc::R_OK))
}

fn is_denied<T>(result: io::Result<T>) -> bool {
    result.is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
}
