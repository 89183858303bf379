//! Which files to follow, and how.

use std::path::Path;
use std::sync::Arc;

use glob::Pattern;

use crate::parser::Format;
use crate::sidecar::files::deleted_limit::DeletedLimit;
use crate::sidecar::files::{globs, symlinks};

/// One glob of a `[[tail]]` section, with the section's options.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    /// An absolute glob.
    pub(crate) pattern: Pattern,
    /// Globs for absolute paths, or for file names if they have no slash.
    pub(crate) exclude: Vec<Pattern>,
    /// Globs for further directories with rotated files, or for those files.
    pub(crate) archives: Vec<Pattern>,
    /// Whether to skip what the files contain when the glob is scanned for the first time.
    pub(crate) starts_at_end: bool,
    /// The most disk space that deleted files may occupy because they are not read yet.
    pub(crate) deleted_bytes_max: Option<DeletedLimit>,
    pub(crate) format: Format,
}

impl Rule {
    /// Returns whether an `exclude` glob matches `path`, or a path to which it leads by symlinks.
    ///
    /// A link to a file in its own directory counts only by its own name. That is how glog and
    /// rotatelogs mark the current file, and users exclude the dated files to follow only the link.
    pub(crate) fn excludes(&self, path: &Path) -> bool {
        if self.exclude.is_empty() {
            return false;
        }
        if self.excludes_path(path) {
            return true;
        }

        let directory = path.parent().and_then(|parent| parent.canonicalize().ok());
        let is_neighbour = |other: &Path| {
            other.parent() == directory.as_deref() && other.file_name() != path.file_name()
        };
        symlinks::follow(path, path).iter().any(|it| !is_neighbour(it) && self.excludes_path(it))
    }

    /// Returns whether `path` leads to an excluded file, although no glob matches it.
    pub(crate) fn excludes_only_target(&self, path: &Path) -> bool {
        !self.exclude.is_empty()
            && path.is_symlink()
            && !self.excludes_path(path)
            && symlinks::follow(path, path).iter().any(|it| self.excludes_path(it))
    }

    /// Returns whether an `exclude` glob matches `path` itself, wherever it leads.
    pub(crate) fn excludes_path(&self, path: &Path) -> bool {
        self.excludes_name(path) || self.excludes_directory(path)
    }

    fn excludes_name(&self, path: &Path) -> bool {
        let Some(name) = path.file_name() else { return false };
        self.exclude.iter().any(|pattern| globs::matches(pattern, name.as_ref()))
    }

    /// Returns whether an `exclude` glob matches the whole of `path`, or of a directory above it.
    pub(crate) fn excludes_directory(&self, path: &Path) -> bool {
        self.exclude
            .iter()
            .any(|pattern| path.ancestors().any(|path| globs::matches(pattern, path)))
    }
}

/// The first rule that matches `path`.
pub(crate) fn find<'a>(rules: &'a [Arc<Rule>], path: &Path) -> Option<&'a Arc<Rule>> {
    rules.iter().find(|rule| globs::matches(&rule.pattern, path) && !rule.excludes(path))
}
