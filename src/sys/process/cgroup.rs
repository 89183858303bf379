//! Finds the control groups whose limits apply to this process.

use std::path::{Path, PathBuf};

use crate::sys::fs::file::read_short_text;

/// Where the kernel's files are, unless a test has copies.
pub(crate) const SYSTEM_ROOT: &str = "/";

/// The directory of a control group.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    /// The directory in which the hierarchies are mounted.
    mounts: PathBuf,
    /// The mount of this group's hierarchy, which is empty for cgroup v2.
    hierarchy: &'static str,
    path: PathBuf,
}

impl Group {
    /// Whether it belongs to the unified hierarchy of cgroup v2.
    pub(crate) fn is_unified(&self) -> bool {
        self.hierarchy.is_empty()
    }

    /// Returns the group with the same path in another hierarchy of cgroup v1.
    pub(crate) fn beside(&self, hierarchy: &'static str) -> Self {
        Self { hierarchy, ..self.clone() }
    }

    /// Returns the text of one of the group's files, or an empty one if it is unreadable.
    pub(crate) fn read(&self, file: &str) -> String {
        let dir = self.mounts.join(self.hierarchy).join(&self.path);
        read_short_text(dir.join(file)).unwrap_or_default()
    }

    /// Returns the number in one of the group's files. `max` and -1, which mean no limit, give
    /// `None`.
    pub(crate) fn number(&self, file: &str) -> Option<u64> {
        self.read(file).trim().parse().ok()
    }
}

/// Returns the process's groups that may have `controller`, each followed by its ancestors, whose
/// limits apply too. In a container the path may not be visible, and the root of the mount is then
/// the process's own group.
pub(crate) fn groups(root: &Path, controller: &'static str) -> Vec<Group> {
    let text = read_short_text(root.join("proc/self/cgroup")).unwrap_or_default();
    let mut groups = Vec::new();
    for line in text.lines() {
        // A line is `hierarchy:controllers:path`.
        let Some((_hierarchy, rest)) = line.split_once(':') else { continue };
        let Some((controllers, path)) = rest.split_once(':') else { continue };
        let is_unified = controllers.is_empty();
        if !is_unified && !controllers.split(',').any(|it| it == controller) {
            continue;
        }

        let hierarchy = if is_unified { "" } else { controller };
        for path in Path::new(path.trim_start_matches('/')).ancestors() {
            groups.push(Group { mounts: root.join("sys/fs/cgroup"), hierarchy, path: path.into() });
        }
    }
    groups
}
