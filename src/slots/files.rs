//! The small files of a slot and its directories.
//!
//! Invariants: they are read as hostile, written whole, and removed only when their names are
//! known.

use std::ffi::OsStr;
use std::fs;
use std::fs::OpenOptions;
use std::io;
use std::io::Read;
use std::io::Write;
use std::path::Path;
use std::path::PathBuf;

use crate::common::ids::InstanceId;
use crate::common::ids::RingId;
use crate::common::ids::SourceId;
use crate::common::ids::SourcePosition;
use crate::config::Destination;
use crate::slots::figures;
use crate::slots::inherited::LOSSES_FILE;
use crate::spool;
use crate::sys::file;
use crate::sys::file::remove_if_there;
use crate::sys::lock::LOCK_FILE;

/// Below the directory of an application's name, with the slots that name their destination.
///
/// No application has this name, and no slot.
pub(crate) const SLOTS_DIR: &str = "@slots";
/// How the files beside the slots begin whose times say when somebody looked for left slots.
pub(crate) const LOOKED_PREFIX: &str = "looked-";
/// Followed by a client's `name`: an empty file beside the slots of each of its destinations, if it
/// has several.
const CLIENT_PREFIX: &str = "client-";
/// One line: where the slot's records are meant to go (see `config::Destination`).
///
/// Written once, in both directories.
pub(crate) const DESTINATION_FILE: &str = "destination";
/// Longest such line that is read: a URL has at most 64 KiB.
const DESTINATION_BYTES_MAX: u64 = 128 << 10;
/// The arena's file in a slot's ring directory.
pub(crate) const ARENA_FILE: &str = "arena";
/// An arena whose header this version cannot read: it waits for one that can.
pub(crate) const UNREADABLE_ARENA_FILE: &str = "arena.unreadable";
/// An arena that was read, and had places that were no records: kept for whoever wants to see it.
pub(crate) const DAMAGED_ARENA_FILE: &str = "arena.damaged";
/// In a ring directory that is not its spool's, two lines: where that is, and the owner's name for
/// itself.
///
/// The rings count as a slot of their own only if that place is one of ours, and gone although its
/// neighbours are there.
pub(crate) const SPOOL_DIR_FILE: &str = "spool";
/// Beside an arena that cannot be read, a line for each ring: its number, and up to where it was
/// read.
pub(crate) const POSITIONS_FILE: &str = "positions";
/// Longest such file that is read: 32 bytes for each of as many rings as there can be.
const POSITIONS_BYTES_MAX: u64 = 32 * 65_536;
/// Two lines: the slot's ring directory, and its owner's name for itself (see `sys::process`).
pub(crate) const SLOT_FILE: &str = "slot";
/// The same while it is written.
const NEW_SLOT_FILE: &str = "slot.new";
/// Stands for the owner in the file of a slot that was given up by a living process.
pub(crate) const NOBODY: &str = "-";
/// Longest file of two names that is read.
const NAMES_BYTES_MAX: u64 = 2 * libc::PATH_MAX as u64;

/// Removes a directory of a slot that never came to be.
///
/// The reason may have been a lack of descriptors, so this needs none.
pub(crate) fn remove_unused(dir: &Path) -> io::Result<()> {
    let files = [ARENA_FILE, SPOOL_DIR_FILE, NEW_SLOT_FILE, SLOT_FILE, DESTINATION_FILE, LOCK_FILE];
    for name in files {
        remove_if_there(&dir.join(name))?;
    }
    match fs::remove_dir(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _removed_or_absent => {
            remove_unused_above(dir);
            Ok(())
        }
    }
}

/// Removes what was said of a slot that is gone, and what holds the slots of a name, where
/// `slot_dir` was the last one.
fn remove_unused_above(slot_dir: &Path) {
    let application_dir = application_dir(slot_dir);
    if let Some(instance) = instance_of(slot_dir) {
        figures::remove(application_dir, instance);
    }
    for dir in slot_dir.ancestors().skip(1).take_while(|dir| dir.starts_with(application_dir)) {
        remove_last_marks(dir);
        // Others keep it.
        let _other_slots = fs::remove_dir(dir);
    }
}

/// The file in `folder` that marks its slots as those of one of several destinations of `client`.
pub(super) fn client_mark(folder: &Path, client: &str) -> PathBuf {
    folder.join(format!("{CLIENT_PREFIX}{client}"))
}

/// The client that the slots in `folder` are marked with.
pub(super) fn marked_client(folder: &Path) -> Option<String> {
    let mut entries = fs::read_dir(folder).ok()?.flatten();
    entries.find_map(|it| Some(it.file_name().to_str()?.strip_prefix(CLIENT_PREFIX)?.to_owned()))
}

/// Removes the marker files from a directory that has no slots.
fn remove_last_marks(dir: &Path) {
    let entries = || fs::read_dir(dir).into_iter().flatten().flatten();
    let is_mark = |entry: fs::DirEntry| {
        let has_prefix =
            |it: &&str| entry.file_name().as_encoded_bytes().starts_with(it.as_bytes());
        [LOOKED_PREFIX, CLIENT_PREFIX].iter().any(has_prefix)
    };
    if entries().all(is_mark) {
        // One that somebody has just written keeps the directory for the next one who closes.
        entries().for_each(|mark| drop(fs::remove_file(mark.path())));
    }
}

/// The directory of an application's name, in which this slot's directory lies.
pub(crate) fn application_dir(slot_dir: &Path) -> &Path {
    let above = |dir: &Path| dir.parent().filter(|dir| dir.ends_with(SLOTS_DIR)).is_some();
    let levels = if above(slot_dir) { 2 } else { 1 };
    slot_dir.ancestors().nth(levels).unwrap_or(slot_dir)
}

/// Whether a directory holds nothing that anybody could miss.
pub(crate) fn is_empty_but_for_the_lock(dir: &Path) -> bool {
    let is_known =
        |name: &OsStr| name == LOCK_FILE || name == DESTINATION_FILE || is_pending_delete(name);
    let is_nothing =
        |entry: io::Result<fs::DirEntry>| entry.is_ok_and(|e| is_known(&e.file_name()));
    fs::read_dir(dir).is_ok_and(|mut entries| entries.all(is_nothing))
}

/// FUSE and NFS rename a file that is deleted while open, and remove it asynchronously after its
/// last close.
fn is_pending_delete(name: &OsStr) -> bool {
    name.to_str().is_some_and(|name| name.starts_with(".fuse_hidden") || name.starts_with(".nfs"))
}

/// Whether a directory holds a file that is a slot's, or a spool's: something to deliver or to
/// remove.
pub(crate) fn holds_slot_files(dir: &Path) -> bool {
    let slot_files =
        [ARENA_FILE, UNREADABLE_ARENA_FILE, SPOOL_DIR_FILE, NEW_SLOT_FILE, SLOT_FILE, LOSSES_FILE];
    let is_known = |name: &OsStr| slot_files.iter().any(|file| name == *file);
    let mut entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.any(|entry| is_known(&entry.file_name()) || spool::is_own_file(&entry.path()))
}

/// Removes a directory that holds nothing but its lock, which goes last.
pub(crate) fn remove_empty(dir: &Path) -> io::Result<()> {
    if is_empty_but_for_the_lock(dir) {
        remove_if_there(&dir.join(DESTINATION_FILE))?;
        remove_if_there(&dir.join(LOCK_FILE))?;
        match fs::remove_dir(dir) {
            // Somebody who clears up was faster, or is at it.
            Err(error) if !is_gone_or_in_other_hands(&error) => return Err(error),
            _removed_or_not_ours => {}
        }
        remove_unused_above(dir);
    }
    Ok(())
}

/// Removes a directory whose lock was removed while it was open.
///
/// On NFS and FUSE a hidden name is left until then, and sometimes for an instant longer. Then the
/// next look finds it empty.
pub(crate) fn remove_emptied(dir: &Path) {
    if fs::remove_dir(dir).is_ok() {
        remove_unused_above(dir);
    }
}

fn is_gone_or_in_other_hands(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::DirectoryNotEmpty)
}

fn instance_of(slot_dir: &Path) -> Option<InstanceId> {
    InstanceId::parse(slot_dir.file_name()?.to_str()?)
}

/// The instances whose directories lie in `dir`.
pub(crate) fn instances_in(dir: &Path) -> Vec<InstanceId> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter_map(|name| InstanceId::parse(&name)).collect()
}

/// The text of a small file; hostile until checked, so a bounded part of a regular file only.
pub(crate) fn read_bounded(path: &Path, bytes_max: u64) -> io::Result<String> {
    let file = file::open_private(path, OpenOptions::new().read(true))?;
    let mut text = String::new();
    file.take(bytes_max).read_to_string(&mut text)?;
    Ok(text)
}

/// The two lines of a file that names the slot's other directory, and its owner.
pub(crate) fn read_names(path: &Path) -> io::Result<(PathBuf, String)> {
    let text = read_bounded(path, NAMES_BYTES_MAX)?;
    let mut lines = text.split_terminator('\n');
    match (lines.next(), lines.next()) {
        (Some(other_dir), Some(owner)) => Ok((other_dir.into(), owner.to_owned())),
        (Some(_), None) | (None, _) => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Says how far an arena was read.
pub(crate) fn write_positions(ring_dir: &Path, positions: &[SourcePosition]) -> io::Result<()> {
    let rings = SourcePosition::of_source(positions, SourceId::RINGS);
    let lines = rings.map(|(ring, place)| format!("{ring} {place}\n")).collect::<String>();
    fs::write(ring_dir.join(POSITIONS_FILE), lines)
}

/// How far an arena was read, as far as somebody said so.
pub(crate) fn read_positions(ring_dir: &Path) -> Vec<SourcePosition> {
    let text = read_bounded(&ring_dir.join(POSITIONS_FILE), POSITIONS_BYTES_MAX);
    let position = |line: &str| {
        let (ring, position) = line.split_once(' ')?;
        Some(SourcePosition::of_ring(RingId(ring.parse().ok()?), position.parse().ok()?))
    };
    text.unwrap_or_default().lines().filter_map(position).collect()
}

/// Says what the records of a slot in the making are meant for.
pub(crate) fn write_destination(
    slot_dir: &Path,
    destination: Option<&Destination>,
) -> io::Result<()> {
    let Some(destination) = destination else { return Ok(()) };
    fs::write(slot_dir.join(DESTINATION_FILE), destination.stored() + "\n")
}

/// Has a disk keep that across a power cut.
pub(crate) fn sync_destination(slot_dir: &Path) -> io::Result<()> {
    fs::File::open(slot_dir.join(DESTINATION_FILE))?.sync_all()
}

/// What the records of a slot are meant for; none where that is missing or spoiled.
pub(crate) fn read_destination(slot_dir: &Path) -> Option<Destination> {
    let text = read_bounded(&slot_dir.join(DESTINATION_FILE), DESTINATION_BYTES_MAX).ok()?;
    Destination::parse(text.strip_suffix('\n')?)
}

/// The text of a file that [`read_names`] reads.
pub(crate) fn names(other_dir: &Path, owner: &str) -> String {
    format!("{}\n{owner}\n", other_dir.display())
}

/// Says where the slot's rings are, and whose it is.
pub(crate) fn write_slot_file(spool_dir: &Path, ring_dir: &Path, owner: &str) -> io::Result<()> {
    let text = names(ring_dir, owner);
    let (fresh, path) = (spool_dir.join(NEW_SLOT_FILE), spool_dir.join(SLOT_FILE));
    // Renamed into place: killed in the middle, the old one stays whole.
    let written = fs::write(&fresh, &text).and_then(|()| fs::rename(&fresh, &path));
    let Err(error) = written else { return Ok(()) };
    let _in_the_way_of_nothing = remove_if_there(&fresh);
    // A full disk still takes what is written over a file's own block.
    overwrite(&path, &text).map_err(|_as_before| error)
}

/// Writes over a file that is there.
///
/// Killed in the middle, the first line is as it was, since it rarely changes. Half an owner's name
/// is nobody's.
pub(crate) fn overwrite(path: &Path, text: &str) -> io::Result<()> {
    let mut file = file::open_private(path, OpenOptions::new().write(true))?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)
}
