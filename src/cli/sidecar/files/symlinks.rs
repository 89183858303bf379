//! The paths through which a matched path reaches its file.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The maximum length of a symlink chain. Kubernetes uses two links.
const LINKS_MAX: usize = 8;

/// Returns the paths in the symlink chain that starts at `path`, followed by the canonical form of
/// `location`, which is where the file was found.
pub(crate) fn follow(path: &Path, location: &Path) -> Arc<[PathBuf]> {
    let resolved = location.canonicalize().unwrap_or_else(|_| location.to_owned());
    let mut paths = Vec::new();
    let mut current = path.to_owned();
    for _ in 0..LINKS_MAX {
        let Ok(target) = fs::read_link(&current) else { break };
        // A directory on the way may be a link too.
        let directory = current.parent().and_then(|parent| parent.canonicalize().ok());
        let Some((directory, name)) = directory.zip(current.file_name()) else { break };
        paths.push(directory.join(name));
        current = directory.join(target);
        paths.push(current.clone());
    }

    // The links may have been changed to point to another container's file since the scan.
    if !paths.is_empty()
        && current.canonicalize().is_ok_and(|end| end.parent() != resolved.parent())
    {
        paths.clear();
    }
    paths.push(resolved);
    paths.into()
}
