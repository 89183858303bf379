//! Decides whether a file belongs to this user.
//!
//! Some volumes give every new file a *forced owner* instead of its creator, as an EFS access point
//! or a squashed NFS export does. Files with that owner are ours too. Only a file that we create
//! shows who that is, so another user cannot choose it, and any third owner is still refused.
//!
//! Such a volume cannot tell apart the users that it maps to one owner. Whoever configures a
//! directory there trusts them, but nobody has made that choice for a default directory.

use std::fs::{self, Metadata, OpenOptions};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::sys::fs::file::{FileSystem, FileSystemKind, effective_user, open_private};
use crate::sys::process::per_process::PerProcess;
use crate::sys::sync::mutex::Mutex;

/// The start of the name of each user's default directories. A hyphen and the user ID follow.
pub(crate) const DEFAULT_DIR_PREFIX: &str = "logdrive";
/// The most forced owners that a process remembers.
const KNOWN_MAX: usize = 16;

/// The files that `user` creates on `device` belong to `owner`.
#[derive(PartialEq, Eq)]
struct ForcedOwner {
    device: u64,
    user: u32,
    owner: u32,
}

/// Returns whether the file or directory at `path`, which has `metadata`, belongs to this user.
pub fn is_own(path: &Path, metadata: &Metadata) -> bool {
    metadata.uid() == effective_user() || has_forced_owner(path, metadata)
}

/// Returns whether `path` has the owner that a new file of ours gets beside it, on a volume that
/// may force one.
pub(crate) fn has_forced_owner(path: &Path, metadata: &Metadata) -> bool {
    static KNOWN: PerProcess<Mutex<Vec<ForcedOwner>>> = PerProcess::new();

    let Some(dir) = path.parent() else { return false };
    let may_force = |system: FileSystem| matches!(system.kind, FileSystemKind::Other(_));
    if !FileSystem::of(dir).is_ok_and(may_force) {
        return false;
    }
    if path.ancestors().any(|it| is_default_dir(it) || is_planted_link(it, metadata.dev())) {
        return false;
    }

    let known = KNOWN.get_or_init(Mutex::default);
    let forced =
        ForcedOwner { device: metadata.dev(), user: effective_user(), owner: metadata.uid() };
    if known.lock().contains(&forced) {
        return true;
    }

    let is_alike = |new: Metadata| (new.dev(), new.uid()) == (forced.device, forced.owner);
    if !metadata_of_new_file(dir).is_some_and(is_alike) {
        return false;
    }

    let mut known = known.lock();
    known.truncate(KNOWN_MAX - 1);
    known.insert(0, forced);
    true
}

/// Returns whether `dir` is a user's default directory, in a parent where anybody can create it.
fn is_default_dir(dir: &Path) -> bool {
    let start = format!("{DEFAULT_DIR_PREFIX}-{}", effective_user());
    let name = dir.file_name().and_then(|name| name.to_str());
    let is_shared = |parent: &Path| {
        parent == Path::new("/dev/shm")
            || parent == Path::new("/var/tmp")
            || parent == std::env::temp_dir()
    };

    name.is_some_and(|name| name.starts_with(&start)) && dir.parent().is_some_and(is_shared)
}

/// Returns whether `path` is a link with which another user may have led us to the volume `device`.
fn is_planted_link(path: &Path, device: u64) -> bool {
    fs::symlink_metadata(path).is_ok_and(|link| {
        link.is_symlink() && link.dev() != device && ![0, effective_user()].contains(&link.uid())
    })
}

/// Creates and removes a file in `dir`.
fn metadata_of_new_file(dir: &Path) -> Option<Metadata> {
    let path = dir.join(format!(".owner-{:016x}", getrandom::u64().ok()?));
    let file = open_private(&path, OpenOptions::new().write(true).create_new(true)).ok()?;

    // Unlike the path, the descriptor cannot be made to name another file.
    let metadata = file.metadata();
    // NFS and FUSE would only rename a file that is open.
    drop(file);

    let _empty_leftover = fs::remove_file(&path);
    metadata.ok()
}
