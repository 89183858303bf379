//! The names and formats of a slot's small files and directories.
//!
//! File contents are untrusted and are read with a size limit.
//!
//! The root in shared memory is `/dev/shm/logdrive-UID`. If another user namespace owns that
//! directory, the outer UID is appended. An instance is 32 hex digits.
//!
//! | Name | Content |
//! |---|---|
//! | `lock` | Nothing. It carries the owner's `F_SETLK` lock. |
//! | `destination` | See [below](#destination) |
//! | `slot`, `spool` | The slot's ring or spool directory respectively, its owner, and its notes |
//! | `arena.unreadable` | An arena that this version cannot read |
//! | `positions` | A `ring position` line for each consumed ring of that arena |
//! | `arena.damaged` | A recovered arena with corrupt parts |
//! | `loss-journal`, `loss-journal.new`, `losses` | The unreported losses |
//! | `next.new` | A segment being preallocated |
//! | `copy.new` | A segment being copied or compacted |
//! | `moving-*.seg` | A segment being renamed |
//! | `quarantine/` | Unrecognized files, and corrupt ranges. It is never deleted automatically. |
//! | `@slots/looked-*` | Its modification time is that of the last scan for orphans, or warning |
//! | `@slots/looked-index-*` | The orphans that have piled up (see `inventory/index.rs`) |
//! | `@slots/client-NAME` | Nothing. The slots are of one of several destinations of `NAME`. |
//! | `.owner-*` | Nothing. It is removed at once, and shows whether a volume forces an owner. |
//! | `@figures/<instance>` | Statistics as JSON, written every second |
//! | `@ended/` | For `logdrive metrics`: the statistics of exited processes, and sums by name |
//! | `dead-letters/` | Files in the receiver's format |
//!
//! The owner's line has its PID, start time, PID namespace and stack address, or a random number if
//! that is hidden. Clients append dead letters to segment 1, and a replay claims it by renaming it
//! to a higher number.
//!
//! Files have mode 0600 and are opened with `O_NOFOLLOW` and `O_CLOEXEC`. Directories are created
//! with mode 0700. A spool directory of another user is refused, and permissions that were widened,
//! as by Kubernetes' `fsGroup`, are reset. A private application directory also has the sticky bit,
//! which shows other users that it is logdrive's.
//!
//! # Destination
//!
//! The file has `scheme://entry,entry`. An entry is `host:port`, `file=/path`, `srv=name` or
//! `zookeeper=host:port/path`. With a custom request path, query or headers it becomes
//! `srv=ENTRY/route=DIGEST`, and a local output is `receivers://srv=URL`. Releases without those
//! features parse these but never match them. A standard stream appends `CLASS-ID`: `pipe`,
//! `terminal` or `private`, and its file identity in hexadecimal. Without that, only `drain`
//! delivers the slot.

use std::ffi::OsStr;
use std::fs::OpenOptions;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::config::Destination;
use crate::primitives::ids::{RingId, SourceId, SourcePosition};
use crate::storage::slots::loss_files;
use crate::storage::spool;
use crate::sys::fs::file;
use crate::sys::fs::lock::LOCK_FILE;

/// The subdirectory of an application directory that holds its slots.
///
/// The name is valid neither as an application name nor as an instance ID.
pub(crate) const SLOTS_DIR: &str = "@slots";
/// The name prefix of the marker file whose modification time tells other processes when the last
/// scan for orphans took place.
pub(crate) const SCAN_MARK_PREFIX: &str = "looked-";
/// The prefix of the empty file `client-<name>`, which records which client the slots in a
/// directory belong to. Only a client with several destinations creates it, in the directory that
/// holds each destination's slots.
pub(super) const CLIENT_PREFIX: &str = "client-";
/// The file that holds one line with the destination of the slot's records (see
/// `config::Destination`).
///
/// It is written once, in both the ring directory and the spool directory.
pub(crate) const DESTINATION_FILE: &str = "destination";
/// The read limit for [`DESTINATION_FILE`]. A URL has at most 64 KiB.
const DESTINATION_BYTES_MAX: u64 = 128 << 10;
/// The arena's file in a slot's ring directory.
pub(crate) const ARENA_FILE: &str = "arena";
/// The file name for an arena whose header this version cannot read. The file is kept for a version
/// that can.
pub(crate) const UNREADABLE_ARENA_FILE: &str = "arena.unreadable";
/// The file name for a recovered arena that had corrupt ranges. The file is kept for diagnosis.
pub(crate) const DAMAGED_ARENA_FILE: &str = "arena.damaged";
/// The name of the file that links a slot's ring directory, which holds the arena, to its spool
/// directory. It exists only if the two differ. Its two lines are the spool directory's path and
/// the string that identifies the owning process.
///
/// Adoption normally finds such a slot through its spool directory. The arena is adopted alone only
/// if the spool is known to be gone: its path is where this client keeps spools, and does not exist
/// although its parent does, in the same `/var/tmp`.
pub(crate) const SPOOL_DIR_FILE: &str = "spool";
/// The name of the file that records how far each ring of an unreadable arena was already read. A
/// version that can read the arena resumes from there. Each line has a ring number and a position.
pub(crate) const POSITIONS_FILE: &str = "positions";
/// The maximum number of bytes to read from a file of ring read positions ([`POSITIONS_FILE`]): 32
/// bytes for each possible ring.
const POSITIONS_BYTES_MAX: u64 = 32 * 65_536;
/// The file in a spool directory that holds two lines: the slot's ring directory, and the string
/// that identifies the owning process (see `sys::process`).
pub(crate) const SLOT_FILE: &str = "slot";
/// The temporary name of [`SLOT_FILE`] while it is written.
pub(super) const NEW_SLOT_FILE: &str = "slot.new";
/// The extension of a spool directory under construction, which hides it from scans for slots.
pub(super) const UNFINISHED_EXTENSION: &str = "new";
/// The owner that a running process writes to a slot's files when it releases the slot. It matches
/// no process, so others can adopt the slot at once.
pub(crate) const NO_OWNER: &str = "-";
/// The maximum number of bytes to read from a file that holds a directory path and a process
/// identifier, that is, from [`SLOT_FILE`] or [`SPOOL_DIR_FILE`].
const NAMES_BYTES_MAX: u64 = 2 * libc::PATH_MAX as u64;

/// The files that the directory of a slot's arena may contain, if the slot's spool is in a
/// different directory.
const RING_FILES: [&str; 7] = [
    LOCK_FILE,
    DESTINATION_FILE,
    SPOOL_DIR_FILE,
    ARENA_FILE,
    UNREADABLE_ARENA_FILE,
    DAMAGED_ARENA_FILE,
    POSITIONS_FILE,
];

/// Returns the path of the empty marker file that names `client` as the owner of the slots in
/// `folder`. Only a client with several destinations creates such markers, one per destination.
pub(super) fn client_mark(folder: &Path, client: &str) -> PathBuf {
    folder.join(format!("{CLIENT_PREFIX}{client}"))
}

/// Returns the name of the client that owns the slots of the application `name` in `folder`, taken
/// from the file `client-<name>` there. Returns `None` if there is no such file.
pub(super) fn marked_client(folder: &Path, name: &str) -> Option<String> {
    // A destination's name is that of its client, or continues it after a hyphen.
    let mut clients = name.match_indices('-').map(|(at, _)| &name[..at]).chain([name]);
    clients.find(|client| client_mark(folder, client).exists()).map(str::to_owned)
}

/// Returns whether `name` is that of a marker of the last scan for orphans, or of a client.
pub(super) fn is_marker(name: &OsStr) -> bool {
    let has_prefix = |prefix: &&str| name.as_encoded_bytes().starts_with(prefix.as_bytes());
    [SCAN_MARK_PREFIX, CLIENT_PREFIX].iter().any(has_prefix)
}

/// Returns the application directory, `<root>/<name>`, that contains `slot_dir`.
pub(crate) fn application_dir(slot_dir: &Path) -> &Path {
    let above = |dir: &Path| dir.parent().filter(|dir| dir.ends_with(SLOTS_DIR)).is_some();
    let levels = if above(slot_dir) { 2 } else { 1 };
    slot_dir.ancestors().nth(levels).unwrap_or(slot_dir)
}

/// Sets the sticky bit of the application directory that contains `slot_dir`. Another user cannot
/// read that directory, but can tell it by this bit from one of another program.
pub(super) fn mark_application_dir(slot_dir: &Path) {
    // Without the bit, that user's sidecar still warns.
    let _best_effort = file::make_sticky(application_dir(slot_dir));
}

/// Returns whether `dir` holds only files that carry no records, such as its lock.
pub(crate) fn is_empty_but_for_the_lock(dir: &Path) -> bool {
    let is_known =
        |name: &OsStr| name == LOCK_FILE || name == DESTINATION_FILE || is_pending_delete(name);
    let is_nothing =
        |entry: io::Result<fs::DirEntry>| entry.is_ok_and(|e| is_known(&e.file_name()));
    fs::read_dir(dir).is_ok_and(|mut entries| entries.all(is_nothing))
}

/// Returns whether `dir` is only the ring directory of a slot whose spool is in another directory.
///
/// Such a directory must not be adopted on its own, because the spool records how far the rings
/// were read. An arena that was set aside as unreadable has these positions saved next to it. For
/// its directory, the result is false once it no longer refers to a spool.
pub(super) fn is_ring_directory_only(dir: &Path) -> bool {
    // If the directory cannot be listed, it is skipped until the next scan. Treating it as a slot
    // could separate the rings from their spool.
    let entries = fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let Ok(entries) = entries else { return true };

    let has = |file: &str| entries.iter().any(|entry| entry.file_name() == *file);
    let is_ring_file = |entry: &fs::DirEntry| {
        RING_FILES.iter().chain(&loss_files::ALL).any(|f| entry.file_name() == **f)
    };
    let is_alone = has(UNREADABLE_ARENA_FILE) && !has(SPOOL_DIR_FILE);
    !is_alone && entries.iter().all(is_ring_file)
}

/// Returns whether `name` belongs to a deleted file. FUSE and NFS rename a file that is deleted
/// while open, and remove it asynchronously after its last close.
fn is_pending_delete(name: &OsStr) -> bool {
    name.to_str().is_some_and(|name| name.starts_with(".fuse_hidden") || name.starts_with(".nfs"))
}

/// Returns whether `dir` holds a slot or spool file, which must be delivered or removed.
pub(crate) fn holds_slot_files(dir: &Path) -> bool {
    let slot_files = [ARENA_FILE, UNREADABLE_ARENA_FILE, SPOOL_DIR_FILE, NEW_SLOT_FILE, SLOT_FILE];
    let is_known =
        |name: &OsStr| slot_files.iter().chain(&loss_files::ALL).any(|file| name == *file);
    let mut entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.any(|entry| is_known(&entry.file_name()) || spool::is_own_file(&entry.path()))
}

/// Returns true only if `dir` is known not to exist. An I/O error proves nothing.
pub(super) fn is_gone(dir: &Path) -> bool {
    matches!(dir.try_exists(), Ok(false))
}

/// Reads at most `bytes_max` bytes of an untrusted file, which must be a regular file.
pub(crate) fn read_bounded(path: &Path, bytes_max: u64) -> io::Result<String> {
    let file = file::open_private(path, OpenOptions::new().read(true))?;
    let mut text = String::new();
    file.take(bytes_max).read_to_string(&mut text)?;
    Ok(text)
}

/// Returns the directory path and the identifier of the owning process from the first two lines of
/// a file.
///
/// Two such files link a slot's directories. [`SLOT_FILE`] is in the spool directory and holds the
/// path of the ring directory. [`SPOOL_DIR_FILE`] points the other way.
pub(crate) fn read_names(path: &Path) -> io::Result<(PathBuf, String)> {
    let text = read_bounded(path, NAMES_BYTES_MAX)?;
    let mut lines = text.split_terminator('\n');
    match (lines.next(), lines.next()) {
        (Some(other_dir), Some(owner)) => Ok((other_dir.into(), owner.to_owned())),
        (Some(_), None) | (None, _) => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Saves the read position of each ring.
pub(crate) fn write_positions(ring_dir: &Path, positions: &[SourcePosition]) -> io::Result<()> {
    let rings = SourcePosition::of_source(positions, SourceId::RINGS);
    let lines = rings.map(|(ring, place)| format!("{ring} {place}\n")).collect::<String>();
    fs::write(ring_dir.join(POSITIONS_FILE), lines)
}

/// Returns how far each ring of an unreadable arena was already read, as `write_positions` saved it
/// in `ring_dir`. Malformed lines are skipped, and a missing file yields no positions.
pub(crate) fn read_positions(ring_dir: &Path) -> Vec<SourcePosition> {
    let text = read_bounded(&ring_dir.join(POSITIONS_FILE), POSITIONS_BYTES_MAX);
    let position = |line: &str| {
        let (ring, position) = line.split_once(' ')?;
        Some(SourcePosition::of_ring(RingId(ring.parse().ok()?), position.parse().ok()?))
    };
    text.unwrap_or_default().lines().filter_map(position).collect()
}

/// Writes the file in `slot_dir` that records which destination the slot's records are for. Does
/// nothing if `destination` is `None`, which means that it is unknown.
pub(crate) fn write_destination(
    slot_dir: &Path,
    destination: Option<&Destination>,
) -> io::Result<()> {
    let Some(destination) = destination else { return Ok(()) };
    fs::write(slot_dir.join(DESTINATION_FILE), destination.stored() + "\n")
}

/// Syncs the files in `slot_dir` that record the slot's destination and how to reach it, so that
/// they survive a power failure.
pub(crate) fn sync_destination(slot_dir: &Path) -> io::Result<()> {
    fs::File::open(slot_dir.join(DESTINATION_FILE))?.sync_all()?;
    fs::File::open(slot_dir.join(SLOT_FILE))?.sync_all()
}

/// Returns the slot's destination, or `None` if the file is missing or corrupt.
pub(crate) fn read_destination(slot_dir: &Path) -> Option<Destination> {
    let text = read_bounded(&slot_dir.join(DESTINATION_FILE), DESTINATION_BYTES_MAX).ok()?;
    Destination::parse(text.strip_suffix('\n')?)
}

/// Replaces the content of an existing file with `text` in place, which is not atomic.
///
/// This is for [`SLOT_FILE`] and [`SPOOL_DIR_FILE`], which each hold a directory path and then the
/// identifier of the owning process. A partial write is tolerable there: the path rarely changes,
/// and an incomplete identifier matches no process.
pub(crate) fn overwrite(path: &Path, text: &str) -> io::Result<()> {
    let mut file = file::open_private(path, OpenOptions::new().write(true))?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)
}
