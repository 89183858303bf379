//! Checks a default directory on a disk, which nobody has chosen and any user may have created.
//!
//! Unlike a configured directory, one that others can write to is not repaired, because they may
//! have put links or files there.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;

use crate::sys::fs::file;

/// The permissions to write of the group and of all others.
const OTHERS_WRITE: u32 = 0o022;

/// Returns whether `root` is a directory, not a link, that only this user can change.
pub(super) fn is_private(root: &Path) -> bool {
    fs::symlink_metadata(root).is_ok_and(|it| {
        it.is_dir() && it.uid() == file::effective_user() && it.mode() & OTHERS_WRITE == 0
    })
}

/// Creates `root`, but not its parent. Fails unless it is then [private](is_private).
pub(super) fn create(root: &Path) -> io::Result<()> {
    if is_private(root) {
        return Ok(());
    }

    // Another process of this user may have been faster.
    let created = DirBuilder::new().mode(0o700).create(root);
    if is_private(root) { Ok(()) } else { created.and(Err(io::ErrorKind::PermissionDenied.into())) }
}

/// Returns whether no other user can rename `root`, and put another directory in its place.
pub(super) fn has_safe_parent(root: &Path) -> bool {
    let parent = root.parent().and_then(|parent| fs::metadata(parent).ok());
    parent.is_some_and(|it| {
        let is_guarded = it.mode() & OTHERS_WRITE == 0 || file::is_sticky(&it);
        is_guarded && [0, file::effective_user()].contains(&it.uid())
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn set_mode(path: &Path, mode: u32) {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn a_link_or_a_directory_that_others_can_change_is_refused() {
        let parent = tempfile::tempdir().unwrap();
        let (root, link) = (parent.path().join("root"), parent.path().join("link"));
        create(&root).unwrap();

        symlink(&root, &link).unwrap();
        create(&link).unwrap_err();

        set_mode(&root, 0o770);
        create(&root).unwrap_err();
        assert!(!is_private(&root), "a repair would make the next run trust it");

        for (mode, is_safe) in [(0o755, true), (0o1777, true), (0o777, false)] {
            set_mode(parent.path(), mode);
            assert_eq!(has_safe_parent(&root), is_safe, "{mode:o}");
        }
    }
}
