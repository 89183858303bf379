//! Lists the files that match the globs, and those that may be their rotations. Opens no file.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ffi::OsString;
use std::os::unix::fs::DirEntryExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::{fs, io};

use glob::Pattern;
use logdrive::internals::cli::sys::FileId;

use crate::sidecar::files::checkpoint::{Stamp, State};
use crate::sidecar::files::fingerprint::Head;
use crate::sidecar::files::globs::Walk;
use crate::sidecar::files::names::Style;
use crate::sidecar::files::notice::unreadable;
use crate::sidecar::files::rules::Rule;
use crate::sidecar::files::table::Table;
use crate::sidecar::files::{globs, names, rules};

const DIRECTORY_ENTRIES_MAX: usize = 500_000;
/// Subdirectories of a log directory are searched for rotated files even if they are not
/// configured. These constants limit how many are searched, and how many entries are read in each.
const SUBDIRECTORIES_MAX: usize = 64;
const SUBDIRECTORY_ENTRIES_MAX: usize = 10_000;

/// A log path that matches a configured glob, with the rule that the glob belongs to.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) path: Arc<Path>,
    pub(crate) rule: Arc<Rule>,
}

/// One file, however many paths reach it.
#[derive(Debug)]
pub(crate) struct ListedFile {
    /// Where to open it.
    pub(crate) path: Arc<Path>,
    pub(crate) id: FileId,
    pub(crate) stamp: Stamp,
    /// The path and rule under which a configured glob matches this file. `None` if no glob does.
    pub(crate) target: Option<Target>,
    /// The followed logs that this file may be a rotated copy of, judging by its name: `app.log`
    /// for `app.log.1`. The most similar name comes first.
    pub(crate) origins: Vec<(Target, Style)>,
    /// Whether the file is deleted and reachable only through an open descriptor.
    pub(crate) is_deleted: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub(crate) files: Vec<ListedFile>,
    /// Indexes into `files`.
    pub(crate) by_id: HashMap<FileId, usize>,
    /// For each generation whose file was not found, by checkpoint number: the directories that
    /// were searched for a renamed or compressed copy.
    pub(crate) searched: HashMap<u32, Rc<[PathBuf]>>,
    /// The directories to watch.
    pub(crate) directories: BTreeSet<PathBuf>,
    /// Warnings to log about paths, for example that one is unreadable or that a glob has no match.
    pub(crate) warnings: Vec<(PathBuf, String)>,
    /// Set if a glob matches nothing because of an error.
    pub(crate) problem: Option<String>,
    /// The paths that a glob reaches and that cannot be examined, with the reason.
    pub(crate) unreadable: BTreeMap<PathBuf, String>,
    /// The directories that changed while they were listed, so that files may be missing.
    pub(crate) torn: BTreeSet<PathBuf>,
}

impl Listing {
    /// Lists the files that match `rules`, and those that may be rotated copies of them or of the
    /// files in `table`. With `is_first`, as in the first scan, subdirectories are searched even if
    /// no known file is missing.
    pub(crate) fn scan(rules: &[Arc<Rule>], table: &Table, is_first: bool) -> Self {
        let mut scan = Scan {
            rules,
            table,
            listing: Listing::default(),
            entries: BTreeMap::new(),
            targets: HashMap::new(),
            link_dirs: HashMap::new(),
            archives: BTreeSet::new(),
            stamps: Vec::new(),
        };
        for rule in rules {
            scan.add_matches(rule, is_first);
        }
        for index in 0..scan.listing.files.len() {
            scan.listing.files[index].origins = scan.origins(&scan.listing.files[index].path);
        }

        // The directories in which to look for rotations.
        let mut homes: BTreeSet<PathBuf> = scan.entries.keys().cloned().collect();
        homes.extend(scan.link_dirs.values().cloned());
        let parents = if is_first { homes.clone() } else { scan.dirs_of_short_files() };
        homes.extend(parents.iter().flat_map(|dir| scan.subdirectories(dir)));

        for rule in rules {
            scan.add_archives(rule);
        }
        scan.add_rotations(homes);
        scan.search_for_missing();

        let torn = scan.stamps.into_iter().filter(|(dir, stamp)| has_changed(dir, *stamp));
        scan.listing.torn = torn.map(|(dir, _)| dir).collect();
        scan.listing
    }

    /// Returns whether the directory of `path` changed while it was listed, so that the listing may
    /// lack some of its files.
    pub(crate) fn is_torn_at(&self, path: &Path) -> bool {
        self.torn.contains(names::directory(path))
    }

    /// Adds a file, unless it is listed under another path.
    pub(crate) fn add(&mut self, found: ListedFile) {
        let next = self.files.len();
        let index = *self.by_id.entry(found.id).or_insert(next);
        if index == next {
            self.files.push(found);
        }
    }
}

impl ListedFile {
    pub(crate) fn new(path: Arc<Path>, metadata: &fs::Metadata) -> Self {
        let id = FileId::of(metadata);
        let stamp = Stamp::of(metadata);
        Self { path, id, stamp, target: None, origins: Vec::new(), is_deleted: false }
    }
}

pub(crate) fn has_changed(path: &Path, stamp: Stamp) -> bool {
    fs::metadata(path).is_ok_and(|metadata| Stamp::of(&metadata) != stamp)
}

struct Entry {
    name: OsString,
    inode: u64,
    kind: fs::FileType,
}

/// What a glob has found. Of several results, the last in this order describes the glob.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Match {
    Nothing,
    Excluded,
    Compressed,
    Followed,
}

struct Scan<'a> {
    rules: &'a [Arc<Rule>],
    table: &'a Table,
    listing: Listing,
    /// The directories that were read.
    entries: BTreeMap<PathBuf, Rc<Vec<Entry>>>,
    /// The glob matches so far, by path. A matched symlink is also entered under the path that it
    /// points to.
    targets: HashMap<Arc<Path>, Target>,
    /// The directory that each matched symlink points into.
    link_dirs: HashMap<Arc<Path>, PathBuf>,
    /// The directories that `archives` options reach.
    archives: BTreeSet<PathBuf>,
    /// The size and modification time of each directory before it was read. They are compared
    /// afterwards to detect concurrent changes.
    stamps: Vec<(PathBuf, Stamp)>,
}

impl Scan<'_> {
    fn read(&mut self, dir: &Path, entries_max: usize) -> io::Result<Rc<Vec<Entry>>> {
        if let Some(entries) = self.entries.get(dir) {
            return Ok(entries.clone());
        }

        self.stamps.push((dir.to_owned(), Stamp::of(&fs::metadata(dir)?)));
        let entries = fs::read_dir(dir)?.take(entries_max).flatten().filter_map(|entry| {
            Some(Entry {
                name: entry.file_name(),
                inode: entry.ino(),
                kind: entry.file_type().ok()?,
            })
        });
        let mut entries: Vec<Entry> = entries.collect();
        if entries.len() >= DIRECTORY_ENTRIES_MAX {
            self.warn(
                dir,
                format!("only its first {entries_max} entries are scanned; remove old files"),
            );
        }

        // A file's own name wins over a symlink to it.
        entries.sort_unstable_by(|a, b| {
            (a.kind.is_symlink(), &a.name).cmp(&(b.kind.is_symlink(), &b.name))
        });
        Ok(self.entries.entry(dir.to_owned()).or_insert(Rc::new(entries)).clone())
    }

    fn warn(&mut self, path: &Path, text: impl Into<String>) {
        self.listing.warnings.push((path.to_owned(), text.into()));
    }

    fn add_matches(&mut self, rule: &Arc<Rule>, is_first: bool) {
        let glob = Path::new(rule.pattern.as_str());
        let mut walk = Walk::new(glob.parent().unwrap_or(glob));
        let name = names::of(glob);
        let pattern = if globs::has_wildcard(&name) { Pattern::new(&name).ok() } else { None };

        let mut found = Match::Nothing;
        for dir in walk.matches.iter().filter(|dir| !rule.excludes_directory(dir)) {
            match (self.read(dir, DIRECTORY_ENTRIES_MAX), &pattern) {
                // A literal name needs no permission to list its directory.
                (_, None) => {
                    found = found.max(self.add_match(dir.join(&*name), rule, &mut walk.errors))
                }
                (Err(error), _) => walk.errors.push((dir.clone(), error)),
                (Ok(entries), Some(pattern)) => {
                    for entry in
                        entries.iter().filter(|entry| globs::matches(pattern, entry.name.as_ref()))
                    {
                        let path = dir.join(&entry.name);
                        found = found.max(self.add_match(path, rule, &mut walk.errors));
                    }
                }
            }
        }

        walk.errors.retain(|(path, error)| {
            error.kind() != io::ErrorKind::NotFound && !rule.excludes(path)
        });
        let warned = self.listing.warnings.len();
        for (path, error) in &walk.errors {
            self.warn(path, unreadable(error));
            // Only root can read this directory of a volume, and it holds no logs.
            if path.iter().all(|name| name != "lost+found") {
                self.listing.unreadable.insert(path.clone(), unreadable(error));
            }
        }

        if glob.is_dir() {
            self.warn(
                glob,
                format!("is a directory; use a glob such as '{}'", glob.join("*.log").display()),
            );
        }

        if found != Match::Followed {
            match self.listing.warnings.get(warned) {
                Some((path, text)) => {
                    self.listing.problem = Some(format!("{}: {text}", path.display()))
                }
                None => self.warn_of_no_match(glob, found, is_first),
            }
        }

        self.listing.directories.extend(walk.parents.into_iter().chain(walk.matches));
    }

    /// Explains why `glob` matches no file to follow.
    fn warn_of_no_match(&mut self, glob: &Path, found: Match, is_first: bool) {
        if names::is_compressed(&names::of(glob)) {
            self.warn(glob, "compressed files are read only as rotations; name the live log file");
            return;
        }
        if !is_first {
            return;
        }

        let text = if found == Match::Compressed {
            "only compressed files match, which are read only as rotations of a live log file; \
             send them with `logdrive ship`"
        } else if found == Match::Excluded {
            "only excluded files match"
        } else {
            "no file matches yet"
        };
        self.warn(glob, text);
    }

    /// Adds `path` if it is a file to follow.
    fn add_match(
        &mut self,
        path: PathBuf,
        rule: &Arc<Rule>,
        errors: &mut Vec<(PathBuf, io::Error)>,
    ) -> Match {
        if rule.excludes(&path) {
            // The user may not know that an exclusion also applies to links.
            if !rule.excludes_path(&path) {
                self.warn(
                    &path,
                    "skipped: it links to an excluded file; to ship it, narrow --exclude",
                );
            }
            return Match::Excluded;
        }
        if names::is_compressed(&names::of(&path)) {
            return Match::Compressed;
        }
        if rule.excludes_only_target(&path) {
            self.warn(
                &path,
                "links to an excluded file beside it; to skip it, exclude the link too",
            );
        }

        let path = self.table.known_path(&path).unwrap_or_else(|| path.into());
        let target = Target { path: path.clone(), rule: rule.clone() };
        let mut real = path.clone();
        let mut metadata = fs::symlink_metadata(&path);
        if metadata.as_ref().is_ok_and(fs::Metadata::is_symlink) {
            // A link dangles in the middle of a rotation.
            let dangling = |_| fs::read_link(&path).map(|to| names::directory(&path).join(to));
            real = path.canonicalize().or_else(dangling).map_or(real, Arc::from);
            metadata = fs::metadata(&real);
            self.link_dirs.insert(path.clone(), names::directory(&real).to_owned());
            self.listing.directories.insert(names::directory(&real).to_owned());
            self.targets.entry(real.clone()).or_insert_with(|| target.clone());
        }

        match metadata {
            Ok(metadata) if metadata.is_file() => {
                self.targets.entry(path).or_insert_with(|| target.clone());
                self.listing
                    .add(ListedFile { target: Some(target), ..ListedFile::new(real, &metadata) });
                return Match::Followed;
            }
            Ok(metadata) if metadata.is_dir() => {}
            Ok(_) => self.warn(&path, "is not a regular file; skipping it"),
            Err(error) => errors.push((path.to_path_buf(), error)),
        }
        Match::Nothing
    }

    /// Returns the log path and rule for `path`, if a glob matches it in this scan or did in an
    /// earlier one.
    fn target(&self, path: &Path) -> Option<Target> {
        self.targets.get(path).cloned().or_else(|| {
            let known = self.table.at(path).next()?;
            Some(Target { path: known.saved.path.clone(), rule: known.rule.clone()? })
        })
    }

    fn origins(&self, path: &Path) -> Vec<(Target, Style)> {
        let dir = names::directory(path);
        let originals = names::originals(&names::of(path));
        let followed = originals.iter().filter_map(|(name, style)| {
            let beside = dir.join(name);
            let above = || {
                let target = self.target(&dir.parent()?.join(name))?;
                if beside.exists() { None } else { Some(target) }
            };
            Some((self.target(&beside).or_else(above)?, *style))
        });
        let mut origins: Vec<_> = followed.collect();

        if origins.is_empty() {
            // The file may have been created and rotated between two scans.
            let mut suffixed = originals.iter().rev().filter(|(_, style)| *style == Style::Suffix);
            origins.extend(suffixed.find_map(|(name, style)| {
                let path = dir.join(name);
                let rule = rules::find(self.rules, &path)?.clone();
                Some((Target { path: path.into(), rule }, *style))
            }));
        }

        origins.retain(|(origin, style)| {
            if origin.rule.excludes(path) {
                return false;
            }
            *style != Style::Ambiguous || !self.has_rotations(path)
        });
        origins
    }

    /// Returns whether the directory has a numbered or dated rotation of `path`, such as
    /// `app-2.log.1` for `app-2.log`. If so, `path` is a log of its own and not a rotation of
    /// `app.log`.
    fn has_rotations(&self, path: &Path) -> bool {
        let Some(entries) = self.entries.get(names::directory(path)) else { return false };

        // The entries are sorted, so a rotation directly follows the name.
        let name = names::of(path);
        let next =
            entries.partition_point(|entry| !entry.kind.is_symlink() && *entry.name <= *name);
        let suffix = entries.get(next).and_then(|entry| entry.name.to_str()?.strip_prefix(&*name));
        suffix.is_some_and(|suffix| matches!(suffix.as_bytes(), [b'.' | b'-', b'0'..=b'9', ..]))
    }

    fn add_file(&mut self, path: PathBuf, origins: Vec<(Target, Style)>) {
        if let Ok(metadata) = fs::symlink_metadata(&path)
            && metadata.is_file()
        {
            self.listing.add(ListedFile { origins, ..ListedFile::new(path.into(), &metadata) });
        }
    }

    fn add_archives(&mut self, rule: &Arc<Rule>) {
        let mut by_name: HashMap<String, BTreeSet<Arc<Path>>> = HashMap::new();
        if !rule.archives.is_empty() {
            let paths = self.targets.keys().chain(self.table.iter().map(|known| &known.saved.path));
            for path in paths.filter(|path| {
                self.target(path).is_some_and(|target| Arc::ptr_eq(&target.rule, rule))
            }) {
                by_name.entry(names::of(path).into_owned()).or_default().insert(path.clone());
            }
        }

        for pattern in &rule.archives {
            let glob = Path::new(pattern.as_str());
            // A pattern names either directories, all of whose files count, or files.
            let whole = Walk::new(glob).matches;
            let parents = Walk::new(names::directory(glob)).matches;
            for dir in whole.union(&parents) {
                let entries = match self.read(dir, DIRECTORY_ENTRIES_MAX) {
                    Ok(entries) => entries,
                    Err(error) => {
                        self.warn(dir, unreadable(&error));
                        continue;
                    }
                };

                for entry in entries.iter().filter(|entry| entry.kind.is_file()) {
                    let path = dir.join(&entry.name);
                    let is_named = whole.contains(dir) || globs::matches(pattern, &path);
                    if !is_named || rule.excludes(&path) {
                        continue;
                    }

                    let originals = names::originals(&names::of(&path));
                    let named =
                        originals.iter().filter_map(|(name, _)| by_name.get(name)).flatten();
                    let mut origins: Vec<Target> =
                        self.origins(&path).into_iter().map(|(origin, _)| origin).collect();
                    if origins.is_empty() {
                        origins.extend(named.filter_map(|path| self.target(path)));
                    }
                    // The configuration says that it is an archive, so its name is not ambiguous.
                    self.add_file(
                        path,
                        origins.into_iter().map(|origin| (origin, Style::Suffix)).collect(),
                    );
                    self.archives.insert(dir.clone());
                }
            }
        }
    }

    /// Adds the files in `dirs` that are named like rotated logs, or that have the inode of a known
    /// file that is not listed yet. The last known directories of such files are searched too.
    fn add_rotations(&mut self, mut dirs: BTreeSet<PathBuf>) {
        let mut inodes = BTreeSet::new();
        for known in
            self.table.iter().filter(|known| !self.listing.by_id.contains_key(&known.saved.id))
        {
            inodes.insert(known.saved.id.inode());
            dirs.extend(known.location.as_deref().map(|path| names::directory(path).to_owned()));
        }

        for dir in dirs {
            self.add_directory(&dir, |entry| inodes.contains(&entry.inode));
        }
    }

    fn add_directory(&mut self, dir: &Path, is_wanted: impl Fn(&Entry) -> bool) {
        for entry in self.read(dir, DIRECTORY_ENTRIES_MAX).unwrap_or_default().iter() {
            let path = dir.join(&entry.name);
            if entry.kind.is_file() && !self.targets.contains_key(path.as_path()) {
                let origins = self.origins(&path);
                if !origins.is_empty() || is_wanted(entry) {
                    self.add_file(path, origins);
                }
            }
        }
    }

    /// Returns the directories of the files that were written since the last scan and were shorter
    /// than `Head::BYTES` at that scan. Such a file may have been copied and truncated without a
    /// visible change to its checksums.
    fn dirs_of_short_files(&self) -> BTreeSet<PathBuf> {
        let scanned_at = self.table.last_scan();
        let young = self.table.iter().filter_map(|known| {
            let file = &self.listing.files[*self.listing.by_id.get(&known.saved.id)?];
            let was_short = usize::from(known.saved.head.length) < Head::BYTES
                || known.saved.since >= scanned_at;
            (was_short && file.stamp.modified >= scanned_at)
                .then(|| names::directory(&file.path).to_owned())
        });
        young.collect()
    }

    /// Returns the subdirectories that sort last by name, which for dated directories are the
    /// newest.
    fn subdirectories(&mut self, dir: &Path) -> Vec<PathBuf> {
        let entries = self.read(dir, DIRECTORY_ENTRIES_MAX).unwrap_or_default();
        let below =
            entries.iter().rev().filter(|entry| entry.kind.is_dir()).take(SUBDIRECTORIES_MAX);
        let below = below.map(|entry| dir.join(&entry.name));
        below.filter(|dir| self.read(dir, SUBDIRECTORY_ENTRIES_MAX).is_ok()).collect()
    }

    /// Adds every file in and directly below the directory of a generation that was not found.
    fn search_for_missing(&mut self) {
        let mut searched: HashMap<PathBuf, Rc<[PathBuf]>> = HashMap::new();
        for known in self.table.iter().filter(|known| known.is_followed()) {
            let is_drained = known.saved.state == State::Drained && known.location.is_some();
            if is_drained || self.listing.by_id.contains_key(&known.saved.id) {
                continue;
            }

            let path = &known.saved.path;
            let home = self
                .link_dirs
                .get(path)
                .cloned()
                .unwrap_or_else(|| names::directory(path).to_owned());
            let dirs = searched.entry(home).or_insert_with_key(|home| {
                let mut dirs = self.subdirectories(home);
                dirs.push(home.clone());
                for dir in &dirs {
                    self.add_directory(dir, |_| true);
                }
                dirs.into_iter().chain(self.archives.iter().cloned()).collect()
            });
            self.listing.searched.insert(known.saved.number, dirs.clone());
        }
    }
}
