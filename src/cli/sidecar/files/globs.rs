//! Glob syntax, and the directories that a glob reaches.
//!
//! The `glob` crate's own walk names neither the directories to watch nor those it cannot read, and
//! it follows symlink loops.

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use glob::{MatchOptions, Pattern};

/// Matches as a shell does.
const OPTIONS: MatchOptions = MatchOptions {
    case_sensitive: true,
    require_literal_separator: true,
    require_literal_leading_dot: true,
};
const ALTERNATIVES_MAX: usize = 256;
const DIRECTORIES_MAX: usize = 100_000;

/// Compiles a glob into one pattern for each alternative of its `{a,b}` groups.
pub(crate) fn compile(glob: &str) -> Result<Vec<Pattern>, String> {
    let mut pending = vec![glob.to_owned()];
    let mut patterns = Vec::new();
    while let Some(mut text) = pending.pop() {
        if pending.len() + patterns.len() >= ALTERNATIVES_MAX {
            return Err(format!(
                "invalid glob `{glob}`: more than {ALTERNATIVES_MAX} alternatives"
            ));
        }
        if let Some((before, choices, after)) = first_group(&text) {
            pending.extend(choices.rsplit(',').map(|choice| format!("{before}{choice}{after}")));
            continue;
        }

        if text.ends_with("/**") {
            text.push_str("/*");
        }
        patterns.push(Pattern::new(&text).map_err(|error| {
            format!(
                "invalid glob `{glob}`: {}; use `*` within a name and `**/` for directories",
                error.msg
            )
        })?);
    }
    Ok(patterns)
}

/// Why a glob probably does not match what was meant, and the fix.
pub(crate) fn likely_mistake(glob: &str) -> Option<&'static str> {
    let has_regex_syntax = ["\\", "|", ".+", "]+"].iter().any(|sign| glob.contains(sign));
    let is_unanchored_regex = glob.len() > 2 && glob.starts_with(".*") && glob.ends_with(".*");
    if has_regex_syntax || is_unanchored_regex || glob.starts_with('^') || glob.ends_with('$') {
        return Some("looks like a regex, but is matched as a glob; use a glob such as 'gc*.log'");
    }

    let has_comma = compile(glob).ok()?.iter().any(|pattern| pattern.as_str().contains(','));
    has_comma
        .then_some("is one glob, as commas do not separate globs; repeat the flag or use {a,b}")
}

fn first_group(text: &str) -> Option<(&str, &str, &str)> {
    text.match_indices('}').find_map(|(end, _)| {
        let (before, choices) = text[..end].rsplit_once('{')?;
        choices.contains(',').then_some((before, choices, &text[end + 1..]))
    })
}

pub(crate) fn matches(pattern: &Pattern, path: &Path) -> bool {
    pattern.matches_with(&path.to_string_lossy(), OPTIONS)
}

pub(crate) fn has_wildcard(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

/// The result of expanding a glob for directories.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    pub(crate) matches: BTreeSet<PathBuf>,
    /// The directories in which a new match may appear.
    pub(crate) parents: BTreeSet<PathBuf>,
    pub(crate) errors: Vec<(PathBuf, io::Error)>,
}

impl Walk {
    pub(crate) fn new(glob: &Path) -> Self {
        let mut walk = Self { matches: BTreeSet::from([PathBuf::new()]), ..Self::default() };
        for component in glob {
            let text = component.to_string_lossy();
            let pattern = if has_wildcard(&text) { Pattern::new(&text).ok() } else { None };
            for parent in std::mem::take(&mut walk.matches) {
                match &pattern {
                    Some(_) if text == "**" => walk.descend(parent),
                    Some(pattern) => {
                        let children = walk.children(&parent, |name| matches(pattern, name));
                        walk.matches.extend(children);
                    }
                    None => walk.enter(parent.join(component), parent),
                }
            }
        }
        walk
    }

    fn enter(&mut self, path: PathBuf, parent: PathBuf) {
        match fs::metadata(&path) {
            Ok(metadata) if metadata.is_dir() => {
                self.matches.insert(path);
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                self.errors.push((parent, error))
            }
            _ => {
                self.parents.insert(parent);
            }
        }
    }

    fn descend(&mut self, root: PathBuf) {
        let mut pending = vec![root];
        let mut visited = HashSet::new();
        while let Some(dir) = pending.pop() {
            if visited.len() >= DIRECTORIES_MAX {
                let cause = format!("the glob reaches more than {DIRECTORIES_MAX} directories");
                self.errors.push((dir, io::Error::other(cause)));
                return;
            }

            // Symlinks may form a loop.
            let Ok(real) = dir.canonicalize() else { continue };
            if visited.insert(real) {
                let is_visible = |name: &Path| !name.to_string_lossy().starts_with('.');
                pending.extend(self.children(&dir, is_visible));
                self.matches.insert(dir);
            }
        }
    }

    fn children(&mut self, dir: &Path, is_wanted: impl Fn(&Path) -> bool) -> Vec<PathBuf> {
        self.parents.insert(dir.to_owned());
        let entries = match fs::read_dir(dir) {
            Ok(entries) => entries,
            Err(error) => {
                self.errors.push((dir.to_owned(), error));
                return Vec::new();
            }
        };

        let directories = entries.flatten().filter(|entry| {
            let is_dir =
                |kind: fs::FileType| kind.is_dir() || (kind.is_symlink() && entry.path().is_dir());
            entry.file_type().is_ok_and(is_dir) && is_wanted(Path::new(&entry.file_name()))
        });
        directories.map(|entry| entry.path()).collect()
    }
}
