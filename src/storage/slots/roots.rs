//! Chooses and checks the root directories of slots, and measures the slots that share one.

use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use crate::config::Settings;
use crate::primitives::ids::InstanceId;
use crate::storage::slots::SlotError;
use crate::storage::slots::files::{
    ARENA_FILE, NO_OWNER, SLOT_FILE, SLOTS_DIR, SPOOL_DIR_FILE, application_dir, read_names,
};
use crate::storage::slots::listing::Listing;
use crate::storage::spool::BLOCK_BYTES;
use crate::storage::spool::ledger::LEDGER_FILE;
use crate::sys::fs::file::{self, FileSystem};
use crate::sys::fs::lock::SlotLock;
use crate::sys::fs::owner::DEFAULT_DIR_PREFIX;
use crate::sys::process;

/// The most entries of a volume that a starting client examines. They may be the application's.
const SEARCHED_ENTRIES_MAX: usize = 64;

/// Returns `ring.dir`, unless the process has become a user who may not write there. The default
/// directory then takes its place, because rings in private memory would end with the process.
pub(crate) fn ring_dir_of(settings: &Settings) -> Option<&Path> {
    settings.ring.dir.as_deref().filter(|dir| !is_denied_to_new_user(dir, settings))
}

/// Returns `settings` without a `spool.dir` to which the process has lost access by changing its
/// user, and with a warning of that. The default directory takes its place.
pub(crate) fn with_usable_spool_dir(settings: Arc<Settings>) -> Arc<Settings> {
    let denied = settings.spool.dir.as_deref().filter(|dir| is_denied_to_new_user(dir, &settings));
    let Some(denied) = denied else { return settings };

    let mut usable = Settings::clone(&settings);
    usable.spool.dir = None;
    for destination in &mut usable.destinations {
        if destination.spool.dir.as_deref() == Some(denied) {
            Arc::make_mut(destination).spool.dir = None;
        }
    }

    usable.client.config_warnings.push(format!(
        "user {} may not write to {}={}, so records wait in the default directory; make that \
         user its owner",
        file::effective_user(),
        settings.option_for(Some(denied), "spool.dir"),
        denied.display()
    ));
    Arc::new(usable)
}

fn is_denied_to_new_user(root: &Path, settings: &Settings) -> bool {
    let service = &settings.service;
    if file::effective_user() == service.opener {
        return false;
    }

    let checked = file::check_creatable(&root.join(&service.name));
    checked.is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

/// Checks that the present user can create the slots of a destination, below the present root
/// directory.
pub(crate) fn check_usable(settings: &Settings) -> Result<(), SlotError> {
    let ring = ring_dir_of(settings).map_or_else(default_root, Path::to_owned);
    let dirs = [("spool.dir", settings.spool.dir.as_deref()), ("ring.dir", Some(ring.as_path()))];
    check_chosen(dirs, settings)
}

/// Checks that the directory of the application can be created in each configured directory.
/// Each element of `dirs` is an option name for the error message, such as `spool.dir`, and that
/// option's value.
///
/// Only permanent problems are errors, such as a lack of permission. A full or read-only disk is
/// accepted, since that may be temporary.
pub(crate) fn check_chosen(
    dirs: [(&'static str, Option<&Path>); 2],
    settings: &Settings,
) -> Result<(), SlotError> {
    let name = &settings.client.name;
    for (option, dir) in dirs {
        let Some(dir) = dir else { continue };
        let absolute = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
        let own = absolute.join(name);
        file::check_creatable(&own).map_err(|source| SlotError::Unusable {
            option: settings.option_for(Some(dir), option),
            path: dir.into(),
            source: with_owner(source, &own),
            user: file::effective_user(),
        })?;
    }
    Ok(())
}

/// Adds the owner of `dir` to `error`, if that is another user. Its parent may well be writable.
fn with_owner(error: io::Error, dir: &Path) -> io::Error {
    let Some(user) = super::other_user(dir) else { return error };
    let text = format!("{error}, because {} belongs to user {user}", dir.display());
    io::Error::new(error.kind(), text)
}

/// Measures the slots of all applications under one root directory, in order to divide a file
/// system among their processes. `dir` is any slot directory under that root.
///
/// Returns each slot with the bytes that its arena has allocated on demand. An orphan whose arena
/// was recovered and removed is left out, since it needs almost no space beyond its records.
pub(crate) fn arenas_beside(dir: &Path) -> Vec<(PathBuf, u64)> {
    // On tmpfs, a directory has two links, and one more for each directory in it.
    let has_one_directory = |dir: &Path| fs::metadata(dir).is_ok_and(|it| it.nlink() == 3);
    if dir.ancestors().skip(1).take(3).all(has_one_directory) {
        return vec![(dir.to_owned(), grown_arena_bytes(dir).unwrap_or(0))];
    }

    let mut arenas = Vec::new();
    let Some(root) = application_dir(dir).parent() else { return arenas };
    for name in Listing::of(root).names {
        for folder in [root.join(&name).join(SLOTS_DIR), root.join(&name)] {
            for instance in Listing::of(&folder).instances() {
                let slot = folder.join(instance.to_string());
                let bytes = grown_arena_bytes(&slot).or_else(|| is_starting(&slot).then_some(0));
                arenas.extend(bytes.map(|bytes| (slot, bytes)));
            }
        }
    }
    arenas
}

/// Returns whether the slot directory `slot`, which has no arena, is about to get one.
fn is_starting(slot: &Path) -> bool {
    // The ledger is created after the arena, and stays with the spool.
    match read_names(&slot.join(SPOOL_DIR_FILE)) {
        Ok((spool_dir, owner)) => owner != NO_OWNER && !spool_dir.join(LEDGER_FILE).exists(),
        Err(_together) => !slot.join(LEDGER_FILE).exists(),
    }
}

/// Returns whether no running process owns the ring directory `slot`.
pub(crate) fn is_abandoned(slot: &Path) -> bool {
    let names = [SLOT_FILE, SPOOL_DIR_FILE].iter().find_map(|it| read_names(&slot.join(it)).ok());
    // A probe would release the lock of another copy of the library in this process.
    let is_owner_running = names.is_some_and(|(_, owner)| process::runs(&owner));
    !is_owner_running && SlotLock::probe(slot).is_ok_and(|is_locked| !is_locked)
}

/// Returns what the arena of `slot` takes from the rings' budget, or `None` if it has no arena.
pub(crate) fn grown_arena_bytes(slot: &Path) -> Option<u64> {
    let arena = fs::metadata(slot.join(ARENA_FILE)).ok()?;
    let bytes = arena.blocks() * BLOCK_BYTES;

    // An arena of a configured size is fully allocated, and takes nothing from the default budget.
    if bytes >= arena.len() {
        return Some(0);
    }
    // Each destination of a client has a link to the same file.
    Some(bytes / arena.nlink().max(1))
}

/// Returns the subdirectories of `dir` that are spool roots of the application `name`.
pub(super) fn roots_below(dir: &Path, name: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().take(SEARCHED_ENTRIES_MAX);
    let paths = entries.map(|entry| entry.path());
    paths.filter(|root| root.join(name).join(SLOTS_DIR).is_dir()).collect()
}

/// Returns the spool root above `dir`, if `dir` is an application, `@slots` or slot directory.
pub fn root_above(dir: &Path) -> Option<&Path> {
    let is_part = |name: &OsStr| {
        name == SLOTS_DIR || name.to_str().is_some_and(|name| InstanceId::parse(name).is_some())
    };
    let is_below_a_name = |dir: &&Path| dir.file_name().is_some_and(is_part);
    let levels = dir.ancestors().take_while(is_below_a_name).count();

    let is_inside = levels > 0 || Listing::of(dir).names.iter().any(|name| is_part(name));
    dir.ancestors().nth(levels + 1).filter(|_root| is_inside)
}

/// Returns the default root directory in shared memory. It is a per-user directory in `/dev/shm` if
/// that is a tmpfs, and otherwise in the temporary directory.
pub fn default_root() -> PathBuf {
    let shared_memory = Path::new("/dev/shm");
    let is_tmpfs = FileSystem::of(shared_memory).is_ok_and(|system| system.is_tmpfs());
    let parent = if is_tmpfs { shared_memory.to_owned() } else { std::env::temp_dir() };
    own_root_in(&parent, file::effective_user(), &process::user_outside())
}

/// Returns the default root directory of `user` under `parent`, normally `logdrive-<user>`.
///
/// Containers that share a tmpfs may map different host users to the same user ID. If another user
/// owns the usual directory, `outside` is appended to the name. It is our user ID in the parent
/// user namespace.
fn own_root_in(parent: &Path, user: u32, outside: &str) -> PathBuf {
    let usual = parent.join(format!("{DEFAULT_DIR_PREFIX}-{user}"));
    let other = parent.join(format!("{DEFAULT_DIR_PREFIX}-{user}-{outside}"));
    let owner = |path: &Path| fs::symlink_metadata(path).map(|metadata| metadata.uid()).ok();
    let is_taken = owner(&usual).is_some_and(|owner| owner != user);

    // Once the alternative exists it stays in use, even if the usual name becomes free.
    if is_taken || owner(&other) == Some(user) { other } else { usual }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_root_owned_by_another_user_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let user = file::effective_user();
        let root = |user| own_root_in(dir.path(), user, "12346");
        assert_eq!(root(user), dir.path().join(format!("logdrive-{user}")));
        // Another user must not use our directory.
        let other = user + 1;
        fs::create_dir(dir.path().join(format!("logdrive-{other}"))).unwrap();
        assert_eq!(root(other), dir.path().join(format!("logdrive-{other}-12346")));
        fs::create_dir(dir.path().join(format!("logdrive-{user}-12346"))).unwrap();
        assert_eq!(root(user), dir.path().join(format!("logdrive-{user}-12346")), "once begun");
    }

    #[test]
    fn an_unusable_directory_is_rejected_with_the_name_of_its_option() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(&file, b"").unwrap();
        let settings = crate::Config::from_url("kafka://h/t").unwrap().settings().unwrap();
        let check =
            |path: &Path| check_chosen([("ring.dir", None), ("spool.dir", Some(path))], &settings);
        for path in [file.as_path(), &file.join("below"), Path::new("/proc/nothing")] {
            let error = check(path).unwrap_err().to_string();
            assert!(error.starts_with(&format!("spool.dir={}: ", path.display())), "{error}");
        }
        check(&dir.path().join("new/deep")).unwrap();
    }
}
