//! Small files that lead from a client's name to its `spool.dir`, after a reboot has removed the
//! ring directory.
//!
//! ```text
//! /var/tmp/logdrive-<user>/<name>@<checksums>    the ring root and the spool root, a line each
//! ```
//!
//! That directory survives a reboot, and unlike a home directory it is the same for a service and
//! for its user's shell. A pointer is only a hint: no failure here is an error. A running client
//! rewrites it once per [`REFRESH_INTERVAL`], and a user has at most [`POINTERS_MAX`].

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::primitives::ids::Moment;
use crate::primitives::{checksum, sort};
use crate::storage::slots::files::read_names;
use crate::storage::slots::private_root;
use crate::sys::fs::file;
use crate::sys::fs::owner::DEFAULT_DIR_PREFIX;

/// The parent of each user's directory of pointers.
pub const PARENT: &str = "/var/tmp";
/// The most pointers that a user has, and the most backlog markers.
const POINTERS_MAX: usize = 256;
/// How many of them remain after a cleanup, so that few starts need one.
const KEPT_MAX: usize = POINTERS_MAX * 3 / 4;
/// How often a running client touches its pointer. Systems remove old files from [`PARENT`].
const REFRESH_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Returns the directory of this user's pointers, which is also its default root on a disk.
pub fn own_dir() -> PathBuf {
    Path::new(PARENT).join(format!("{DEFAULT_DIR_PREFIX}-{}", file::effective_user()))
}

/// The directories of a client that has a `spool.dir`. With `state.dir`, both are the same.
#[derive(Debug, PartialEq, Eq)]
pub struct Pointer {
    /// The client's `name`.
    pub name: String,
    /// The client's ring root.
    pub ring: PathBuf,
    /// Its spool root.
    pub spool: PathBuf,
}

impl Pointer {
    fn read(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?.split_once('@')?.0.to_owned();
        let (ring, spool) = read_names(path).ok()?;
        Some(Self { name, ring, spool: spool.into() })
    }

    fn write(&self, dir: &Path, is_durable: bool) -> io::Result<()> {
        let text = format!("{}\n{}\n", self.ring.display(), self.spool.display());
        let start = name_start(&self.name, &self.ring);
        let path = dir.join(format!("{start}{:08x}", checksum::crc32c(text.as_bytes())));

        private_root::create(dir)?;
        let is_new = !path.exists();
        if is_new {
            make_room(dir, &mut leads_to_content);
        }

        // The name determines the content, so concurrent writers agree and nothing is truncated.
        let mut file = file::open_private(&path, OpenOptions::new().write(true).create(true))?;
        file.write_all(text.as_bytes())?;
        if is_new && is_durable {
            file.sync_all()?;
            file::sync_directory(dir)?;
        }
        Ok(())
    }
}

/// Lists the pointers in `dir`.
pub fn list(dir: &Path) -> Vec<Pointer> {
    paths_in(dir).iter().filter_map(|path| Pointer::read(path)).collect()
}

/// Returns the spool roots that this user's clients have had with this `name` and one of the
/// `rings` as their ring root.
pub(crate) fn spool_roots(name: &str, rings: &[PathBuf]) -> Vec<PathBuf> {
    let dir = own_dir();
    let paths = paths_of(&dir, name, rings);
    // Anybody can create the directory, and its files lead to commands that users are told to run.
    if paths.is_empty() || !private_root::is_private(&dir) {
        return Vec::new();
    }
    let pointers = paths.iter().filter_map(|path| Pointer::read(path));
    pointers.filter(|pointer| rings.contains(&pointer.ring)).map(|pointer| pointer.spool).collect()
}

/// Lists the files in `dir` that seem to be those of the client `name` under one of the `rings`.
pub(super) fn paths_of(dir: &Path, name: &str, rings: &[PathBuf]) -> Vec<PathBuf> {
    let starts = Vec::from_iter(rings.iter().map(|ring| name_start(name, ring)));
    let mut paths = paths_in(dir);
    paths.retain(|path| {
        let file = path.file_name().unwrap_or_default().as_encoded_bytes();
        starts.iter().any(|start| file.starts_with(start.as_bytes()))
    });
    paths
}

/// Returns how the names of a client's files start, so that it need not open the others.
pub(super) fn name_start(name: &str, ring: &Path) -> String {
    format!("{name}@{:08x}", checksum::crc32c(ring.as_os_str().as_encoded_bytes()))
}

pub(super) fn paths_in(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let is_pointer = |entry: &fs::DirEntry| entry.file_name().as_encoded_bytes().contains(&b'@');
    entries.filter(is_pointer).take(2 * POINTERS_MAX).map(|entry| entry.path()).collect()
}

fn leads_to_content(path: &Path) -> bool {
    let entries = Pointer::read(path).and_then(|pointer| fs::read_dir(pointer.spool).ok());
    entries.is_some_and(|mut entries| entries.next().is_some())
}

/// Removes files from `dir` if there are too many: first those that are not useful, and then the
/// oldest. `is_useful` is called at most once for each file.
pub(super) fn make_room(dir: &Path, is_useful: &mut dyn FnMut(&Path) -> bool) {
    let mut paths = paths_in(dir);
    if paths.len() < POINTERS_MAX {
        return;
    }

    sort::by_cached_key(&mut paths, |path| {
        let written = fs::metadata(path).and_then(|it| it.modified());
        (is_useful(path), written.unwrap_or(SystemTime::UNIX_EPOCH))
    });
    for path in &paths[..paths.len() - KEPT_MAX] {
        let _stays = fs::remove_file(path);
    }
}

/// Keeps the pointer of a running client.
pub(crate) struct PointerWriter {
    pointer: Pointer,
    is_durable: bool,
    written_at: Option<Moment>,
}

impl PointerWriter {
    pub(super) fn new(pointer: Pointer, is_durable: bool) -> Self {
        Self { pointer, is_durable, written_at: None }
    }

    /// Writes the pointer if that is due.
    pub(crate) fn maintain(&mut self, now: Moment) {
        if self.written_at.is_none_or(|at| now.since(at) >= REFRESH_INTERVAL) {
            self.written_at = Some(now);
            let _only_a_hint = self.pointer.write(&own_dir(), self.is_durable);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pointers_are_bounded_and_one_that_leads_to_a_spool_is_kept() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("pointers");
        let to = |spool: PathBuf| Pointer { name: "shop".to_owned(), ring: "/r".into(), spool };
        let first = to(root.path().to_owned());
        first.write(&dir, true).unwrap();
        first.write(&dir, false).unwrap();
        assert_eq!(list(&dir), [to(root.path().to_owned())]);
        for number in 0..2 * POINTERS_MAX {
            to(root.path().join(number.to_string())).write(&dir, false).unwrap();
            assert!(fs::read_dir(&dir).unwrap().count() <= POINTERS_MAX);
        }
        assert!(list(&dir).contains(&first));
    }
}
