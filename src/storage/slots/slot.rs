//! Creates, repairs and removes the directories of a slot that this process owns.
//!
//! Invariant: a spool directory is locked before other processes can see it under its final name.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use crate::config::{Adopter, Destination};
use crate::primitives::end::End;
use crate::primitives::ids::{InstanceId, SourcePosition};
use crate::primitives::loss::Loss;
use crate::storage::slots::backlog_markers::BacklogMarker;
use crate::storage::slots::cleanup::{remove_emptied, remove_empty, remove_unused};
use crate::storage::slots::files::{
    ARENA_FILE, DAMAGED_ARENA_FILE, NO_OWNER, POSITIONS_FILE, SLOT_FILE, SPOOL_DIR_FILE,
    UNFINISHED_EXTENSION, UNREADABLE_ARENA_FILE, application_dir, client_mark,
    mark_application_dir, marked_client, overwrite, read_positions, write_destination,
    write_positions,
};
use crate::storage::slots::inventory::claim::Login;
use crate::storage::slots::notes::{Notes, names, write_slot_file};
use crate::storage::slots::{SlotError, StatsFileReader, loss_files};
use crate::sys::faults::{Point, crash_point};
use crate::sys::fs::descriptor::Descriptor;
use crate::sys::fs::file;
use crate::sys::fs::file::remove_if_exists;
use crate::sys::fs::lock::{LOCK_FILE, SlotLock};
use crate::sys::process;

/// A slot that this process owns. Its locks are released when it is dropped.
#[derive(Debug)]
pub struct Slot {
    pub(super) instance: InstanceId,
    /// The destination of the slot's records. `None` if it is unknown, for example because
    /// logdrive's first release created the slot, which did not record destinations.
    pub(super) destination: Option<Destination>,
    /// The client's name, which is set only if the client has several destinations. It is recorded
    /// in a marker file next to the slot, so that a later process can warn of undelivered records
    /// if this destination is removed from the configuration.
    pub(super) client: Option<String>,
    pub(super) ring_dir: PathBuf,
    pub(super) spool_dir: PathBuf,
    pub(super) owner: String,
    pub(super) notes: Notes,
    pub(super) ring_lock: Option<SlotLock>,
    /// The locks on the spool directory, with the current lock last. Empty until that directory has
    /// been created.
    ///
    /// Earlier locks belong to directories that were moved away. They are kept so that no process
    /// adopts those directories while this one runs.
    pub(super) spool_locks: Vec<SlotLock>,
    /// The backlog marker that this process has written, or that an earlier owner may have written.
    backlog_marker: Option<BacklogMarker>,
    /// The file `slot` of root, which can still be written after the process has changed users.
    kept_slot_file: Option<Descriptor<File>>,
    /// Why the spool directory could not be created with the slot.
    pub(super) spool_dir_error: Option<io::Error>,
    /// Why a separate ring directory could not be created with the slot.
    pub(super) ring_dir_error: Option<io::Error>,
}

impl Slot {
    /// Describes a slot of this process. It has no directory or lock yet.
    pub(super) fn new(
        instance: InstanceId,
        ring_dir: PathBuf,
        spool_dir: PathBuf,
        destination: Option<Destination>,
        notes: Notes,
    ) -> Self {
        Self {
            instance,
            destination,
            client: None,
            ring_dir,
            spool_dir,
            owner: process::token(),
            notes,
            ring_lock: None,
            spool_locks: Vec::new(),
            backlog_marker: None,
            kept_slot_file: None,
            spool_dir_error: None,
            ring_dir_error: None,
        }
    }

    /// Returns why the slot has begun without its spool directory.
    pub(crate) fn spool_dir_error(&self) -> Option<io::Error> {
        self.spool_dir_error.as_ref().map(copy_of)
    }

    /// Returns why the slot has begun without the directory of its arena.
    pub(crate) fn ring_dir_error(&self) -> Option<io::Error> {
        if self.ring_dir == self.spool_dir {
            return self.spool_dir_error();
        }
        self.ring_dir_error.as_ref().map(copy_of)
    }

    /// Returns the ID of the instance that the slot is for.
    pub fn instance(&self) -> InstanceId {
        self.instance
    }

    pub(crate) fn destination(&self) -> Option<&Destination> {
        self.destination.as_ref()
    }

    /// Returns the settings with which the slot's records were written, unless version 0.1.0 did.
    pub(crate) fn writer_settings(&self) -> Option<&str> {
        self.notes.settings.as_deref()
    }

    /// Returns whether the next run reads again all input that has not reached the spool.
    pub(crate) fn rereads_input(&self) -> bool {
        self.notes.rereads_input
    }

    /// Returns whether the rings and the spool are together on a disk.
    pub(crate) fn is_persistent(&self) -> bool {
        self.notes.is_persistent
    }

    /// Returns whether the input comes through pipes, whose content dies with the process.
    pub(crate) fn reads_pipes(&self) -> bool {
        self.notes.reads_pipes
    }

    /// Returns the `name` of the client whose slot this is.
    pub(crate) fn client_name(&self) -> String {
        let name = self.application_dir().file_name().and_then(|it| it.to_str()).unwrap_or("");
        let marked = self.spool_dir.parent().and_then(|folder| marked_client(folder, name));
        marked.unwrap_or_else(|| name.to_owned())
    }

    /// Returns the ends to tell once the slot's records are delivered.
    pub(crate) fn ends(&self) -> &[End] {
        &self.notes.ends
    }

    /// Returns how many record numbers the slot's instance has used, if its notes have that.
    pub(crate) fn noted_records(&self) -> Option<u64> {
        self.notes.records_of(self.instance)
    }

    /// Replaces those ends. They are written by [`Slot::save_notes`], or when the slot is dropped.
    pub(crate) fn set_ends(&mut self, ends: Vec<End>) {
        self.notes.ends = ends;
    }

    pub(crate) fn save_notes(&mut self) -> io::Result<()> {
        match write_slot_file(&self.spool_dir, &self.ring_dir, &self.owner, &self.notes) {
            Ok(()) => self.keep_slot_file(),
            Err(_) if self.is_denied() => self.overwrite_kept_slot_file(&self.owner)?,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Opens the current file `slot`, if the process is root and so may become another user.
    pub(super) fn keep_slot_file(&mut self) {
        if file::effective_user() == 0 {
            let opened = file::open_own_file(&self.spool_dir.join(SLOT_FILE));
            self.kept_slot_file = opened.ok().map(Descriptor::new);
        }
    }

    fn overwrite_kept_slot_file(&self, owner: &str) -> io::Result<()> {
        let file = self.kept_slot_file.as_ref().ok_or(io::ErrorKind::PermissionDenied)?.get()?;
        let text = names(&self.ring_dir, owner, &self.notes);
        file.write_all_at(text.as_bytes(), 0)?;
        file.set_len(text.len() as u64)
    }

    /// Returns whether the slot belongs to the user that this process was before `setuid`. Only
    /// that user's next run can repair or remove it.
    fn is_denied(&self) -> bool {
        let found = self.spool_dir.join(SLOT_FILE).try_exists();
        let is_denied = found.is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied);
        is_denied && !self.spool_locks.is_empty()
    }

    /// Returns whether the slot's files have lost their content, so that it may lack any record.
    pub(crate) fn is_erased(&self) -> bool {
        self.notes.is_erased
    }

    /// Notes that the slot has only the loss reports of a discarded backlog.
    pub(crate) fn note_discarded(&mut self) -> io::Result<()> {
        self.notes.is_discarded = true;
        self.save_notes()
    }

    /// Lets a client with any key tell the slot's losses and ends, and remove it. The slot must
    /// have no records left.
    pub(crate) fn forget_key(&mut self) -> io::Result<()> {
        self.notes.key = None;
        self.save_notes()
    }

    /// Notes what the server has said of the key of `client`, if the slot was written with that.
    pub(crate) fn note_login(&mut self, client: &Adopter, login: Login) {
        let is_refused = login == Login::Refused;
        let is_news = self.notes.is_key_refused != is_refused;
        if is_news && self.notes.key.is_some_and(|key| client.has_key(key)) {
            self.notes.is_key_refused = is_refused;
            // Dropping the slot tries again.
            let _kept = self.save_notes();
        }
    }

    /// Returns the noted range of the spool's pending records. All earlier ones are resolved.
    pub(crate) fn pending(&self) -> Range<u64> {
        self.notes.pending.clone()
    }

    /// Notes that the records below `end` are resolved, before their spool is removed. A slot that
    /// is left with an end but no spool would otherwise show them as lost.
    pub(crate) fn note_resolved(&mut self, end: u64) -> io::Result<()> {
        self.notes.pending = end..end;
        // The first owner writes its end only when it drops the slot.
        if self.notes.is_adopted { self.save_notes() } else { Ok(()) }
    }

    /// Notes the range of the spool's pending records. While the destination has not been told of
    /// some loss, an earlier start stays, so that the range covers that loss too.
    pub(crate) fn set_pending(&mut self, pending: Range<u64>, has_unreported: bool) {
        let noted = &mut self.notes.pending;
        if !has_unreported || noted.end == 0 {
            noted.start = pending.start;
        }
        noted.end = noted.end.max(pending.end);
    }

    /// Returns `None` if the spool is in a configured directory, or if the destination is local.
    fn new_backlog_marker(&self) -> Option<BacklogMarker> {
        let is_local = self.destination.as_ref().is_some_and(Destination::is_local);
        if is_local || self.notes.is_persistent || self.ring_dir != self.spool_dir {
            return None;
        }
        let root = self.application_dir().parent()?;
        Some(BacklogMarker::new(&self.client_name(), root, self.instance))
    }

    /// Takes over the backlog marker that an earlier owner may have written.
    pub(super) fn adopt_backlog_marker(&mut self) {
        self.backlog_marker = self.new_backlog_marker();
        if let Some(pending) = self.backlog_marker.as_ref().and_then(BacklogMarker::pending) {
            self.notes.pending = pending;
        }
    }

    /// Writes the slot's backlog marker, unless that is current or the slot needs none.
    /// After an error, the next call tries again.
    pub(crate) fn write_backlog_marker(&mut self) -> io::Result<()> {
        if self.backlog_marker.is_none() {
            self.backlog_marker = self.new_backlog_marker();
        }

        let Some(marker) = &mut self.backlog_marker else { return Ok(()) };
        let Some(destination) = &self.destination else { return Ok(()) };
        marker.write(&self.spool_dir, destination, &self.notes)
    }

    pub(crate) fn remove_backlog_marker(&mut self) {
        if let Some(marker) = self.backlog_marker.take() {
            marker.remove();
        }
    }

    /// Returns whether the spools of this slot and `other` are under the same `<spool root>/<name>`
    /// directory.
    pub(crate) fn lies_beside(&self, other: &Slot) -> bool {
        self.application_dir() == other.application_dir()
    }

    /// Returns the application directory, `<spool root>/<name>`.
    pub(crate) fn application_dir(&self) -> &Path {
        application_dir(&self.spool_dir)
    }

    /// Returns the statistics that the slot's creator has published last.
    pub(crate) fn read_stats(&self) -> Option<String> {
        StatsFileReader::open(&self.ring_dir, self.instance()).ok()?.read()
    }

    pub(crate) fn spool_dir(&self) -> &Path {
        &self.spool_dir
    }

    pub(crate) fn arena_path(&self) -> PathBuf {
        self.ring_dir.join(ARENA_FILE)
    }

    /// Returns when the slot was created, in nanoseconds since 1970. That is the modification time
    /// of its lock file, which is never written.
    pub(crate) fn created_nanos(&self) -> Option<u64> {
        let modified = fs::metadata(self.ring_dir.join(LOCK_FILE)).ok()?.modified().ok()?;
        modified.duration_since(UNIX_EPOCH).ok()?.as_nanos().try_into().ok()
    }

    /// Creates the slot's directories if they are missing. Returns whether the spool directory
    /// exists.
    pub(crate) fn maintain(&mut self) -> bool {
        if self.is_denied() {
            return true;
        }

        if self.ring_dir != self.spool_dir && !is_made(&self.ring_dir) {
            // After a failure, the next call tries again.
            let _tried_again = self.make_ring_dir();
        }

        if !self.spool_locks.is_empty() && self.spool_dir.join(SLOT_FILE).exists() {
            return true;
        }
        self.make_spool_dir().is_ok()
    }

    pub(super) fn make_ring_dir(&mut self) -> io::Result<()> {
        file::create_private_directory(&self.ring_dir)?;
        let lock = SlotLock::acquire(&self.ring_dir)?.ok_or(io::ErrorKind::NotFound)?;

        mark_application_dir(&self.ring_dir);
        self.mark_client(&self.ring_dir)?;
        write_destination(&self.ring_dir, self.destination.as_ref())?;
        fs::write(
            self.ring_dir.join(SPOOL_DIR_FILE),
            names(&self.spool_dir, &self.owner, &self.notes),
        )?;

        self.ring_lock = Some(lock);
        Ok(())
    }

    /// Builds the spool directory under a temporary name and then renames it, which preserves the
    /// lock.
    pub(super) fn make_spool_dir(&mut self) -> io::Result<()> {
        let fresh = self.unfinished_dir();
        file::create_private_directory(&fresh)?;

        // The lock comes first, because a process that removes unfinished directories holds it
        // throughout.
        let lock = SlotLock::acquire(&fresh)?.ok_or(io::ErrorKind::NotFound)?;

        mark_application_dir(&fresh);
        self.mark_client(&fresh)?;
        write_destination(&fresh, self.destination.as_ref())?;
        fs::write(fresh.join(SLOT_FILE), names(&self.ring_dir, &self.owner, &self.notes))?;

        fs::rename(&fresh, &self.spool_dir)?;
        self.spool_locks.push(lock);
        self.keep_slot_file();
        Ok(())
    }

    /// Creates the empty file `client-<name>` next to `slot_dir`, if the client has several
    /// destinations. The file tells later processes which client the slots there belong to.
    ///
    /// `slot_dir` must exist already, because other processes remove that file from a directory
    /// without slots.
    fn mark_client(&self, slot_dir: &Path) -> io::Result<()> {
        let Some((folder, client)) = slot_dir.parent().zip(self.client.as_ref()) else {
            return Ok(());
        };

        // Root may have created it for a server whose workers run as this user.
        let mark = client_mark(folder, client);
        fs::write(&mark, "").or_else(|error| if mark.is_file() { Ok(()) } else { Err(error) })
    }

    fn unfinished_dir(&self) -> PathBuf {
        self.spool_dir.with_extension(unfinished_extension(&self.owner))
    }

    /// Atomically moves the arena to another slot.
    pub(crate) fn move_arena(&self, to: &Slot) -> io::Result<()> {
        fs::rename(self.arena_path(), to.arena_path())
    }

    /// Notes that the spool has all records of the rings, so that nothing is lost with the arena.
    pub(crate) fn close_rings(&mut self) {
        if std::mem::take(&mut self.notes.has_open_rings) {
            // A failure can only cause a needless warning, and dropping the slot tries again.
            let _kept = self.save_notes();
        }
    }

    /// Like [`Slot::close_rings`], but writes nothing if the slot is about to be removed.
    pub(crate) fn close_rings_on_drop(&mut self) {
        self.notes.has_open_rings = false;
    }

    /// Removes the arena's file. All of its records must be in the spool or accounted for.
    pub(crate) fn remove_arena(&self) -> io::Result<()> {
        remove_if_exists(&self.arena_path())
    }

    /// Renames an arena that this version of logdrive cannot read, to keep it for a version that
    /// can.
    ///
    /// `positions` says how far each ring was already read, and is saved in a file next to the
    /// arena. The spool normally stores this, but it may be removed before the arena is recovered.
    pub(crate) fn set_arena_aside(&self, positions: &[SourcePosition]) -> io::Result<()> {
        write_positions(&self.ring_dir, positions)?;
        fs::rename(self.arena_path(), self.ring_dir.join(UNREADABLE_ARENA_FILE))
    }

    /// Restores the normal name of an arena that was renamed as unreadable, for another attempt to
    /// read it. Returns false if there is no arena to restore.
    ///
    /// `positions` says how far each ring was already read. If it is empty, it is filled from the
    /// file that was saved with the arena.
    pub(crate) fn take_arena_back(&self, positions: &mut Vec<SourcePosition>) -> io::Result<bool> {
        if positions.is_empty() {
            *positions = read_positions(&self.ring_dir);
        }

        let is_aside = self.has_unreadable_arena() && !self.arena_path().try_exists()?;
        if is_aside {
            fs::rename(self.ring_dir.join(UNREADABLE_ARENA_FILE), self.arena_path())?;
        }
        Ok(is_aside)
    }

    /// Returns whether the slot has an arena that was renamed because it cannot be read.
    pub(crate) fn has_unreadable_arena(&self) -> bool {
        self.ring_dir.join(UNREADABLE_ARENA_FILE).exists()
    }

    /// Renames a corrupt arena, so that it is kept for diagnosis.
    pub(crate) fn keep_damaged_arena(&self) -> io::Result<()> {
        fs::rename(self.arena_path(), self.ring_dir.join(DAMAGED_ARENA_FILE))
    }

    /// Returns the spool directory, and the ring directory if that is another one.
    fn dirs(&self) -> impl Iterator<Item = &Path> {
        let ring_dir = Some(&self.ring_dir).filter(|dir| **dir != self.spool_dir);
        std::iter::once(&self.spool_dir).chain(ring_dir).map(PathBuf::as_path)
    }

    /// Returns the losses that version 0.1.0 has saved in this slot.
    pub(crate) fn inherited_losses(&self) -> io::Result<Vec<Loss>> {
        let lists: io::Result<Vec<_>> = self.dirs().map(loss_files::read_inherited).collect();
        Ok(lists?.concat())
    }

    /// Returns the content of the loss journal in each of the slot's directories.
    pub(crate) fn read_loss_journals(&self) -> io::Result<Vec<Vec<u8>>> {
        self.dirs().map(loss_files::read_journal).collect()
    }

    /// Saves the loss journal beside the spool, or beside the rings if that disk is full.
    pub(crate) fn save_loss_journal(&self, bytes: &[u8], is_durable: bool) -> io::Result<()> {
        let saved = loss_files::write_journal(&self.spool_dir, bytes, is_durable);
        if saved.is_err() && self.ring_dir != self.spool_dir {
            return loss_files::write_journal(&self.ring_dir, bytes, false);
        }
        saved
    }

    pub(crate) fn has_unreported_losses(&self) -> bool {
        self.dirs().any(loss_files::have_unreported)
    }

    pub(crate) fn remove_loss_files(&self) -> io::Result<()> {
        self.dirs().try_for_each(loss_files::remove)
    }

    /// Removes an unused slot after the client failed to start. Spool files are kept.
    pub(crate) fn discard(self) {
        // Errors are ignored in favor of the startup error. The next process removes any leftovers.
        for dir in [&self.ring_dir, &self.spool_dir, &self.unfinished_dir()] {
            let _left_for_the_next = remove_unused(dir);
        }
    }

    /// Removes the slot with its spool and arenas, even if they cannot be read.
    pub(super) fn remove_with_content(mut self) -> io::Result<()> {
        self.remove_backlog_marker();
        for name in [UNREADABLE_ARENA_FILE, DAMAGED_ARENA_FILE] {
            remove_if_exists(&self.ring_dir.join(name))?;
        }
        for entry in fs::read_dir(&self.spool_dir)? {
            let path = entry?.path();
            if crate::storage::spool::is_own_file(&path) {
                remove_if_exists(&path)?;
            }
        }

        self.remove()
    }

    /// Removes the slot. The spool's files must already be removed.
    ///
    /// The spool directory goes last, because scans find the slot through it. A directory with
    /// unknown files is kept, and so is the whole slot if it has an unreadable arena or belongs to
    /// another user by now.
    pub fn remove(mut self) -> io::Result<()> {
        self.remove_backlog_marker();
        if self.has_unreadable_arena() || self.is_denied() {
            return Ok(());
        }

        self.remove_arena()?;
        remove_if_exists(&self.ring_dir.join(POSITIONS_FILE))?;
        if self.ring_dir != self.spool_dir && self.ring_dir.is_dir() {
            loss_files::remove(&self.ring_dir)?;
            remove_if_exists(&self.ring_dir.join(SPOOL_DIR_FILE))?;
            remove_empty(&self.ring_dir)?;
        }

        // This directory remains if the disk was too full to finish creating it.
        if self.spool_locks.is_empty() || self.unfinished_dir().exists() {
            remove_unused(&self.unfinished_dir())?;
        }

        loss_files::remove(&self.spool_dir)?;
        remove_if_exists(&self.spool_dir.join(SLOT_FILE))?;
        crash_point(Point::SlotEmptied);
        remove_empty(&self.spool_dir)?;

        self.kept_slot_file = None;
        self.ring_lock = None;
        self.spool_locks.clear();
        for dir in self.dirs() {
            remove_emptied(dir);
        }

        // No file is left that dropping would have to release.
        NO_OWNER.clone_into(&mut self.owner);
        Ok(())
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if self.owner != process::token() {
            return;
        }

        // If the owner cannot be cleared, the slot becomes an orphan when this process exits.
        if self.spool_dir.join(SLOT_FILE).exists() {
            let _kept = write_slot_file(&self.spool_dir, &self.ring_dir, NO_OWNER, &self.notes);
        } else {
            let _kept = self.overwrite_kept_slot_file(NO_OWNER);
        }
        let _kept = overwrite(
            &self.ring_dir.join(SPOOL_DIR_FILE),
            &names(&self.spool_dir, NO_OWNER, &self.notes),
        );
    }
}

fn copy_of(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}

/// Returns whether the slot directory `dir` exists and has a file that records its owner.
pub(crate) fn is_made(dir: &Path) -> bool {
    [SLOT_FILE, SPOOL_DIR_FILE].iter().any(|file| dir.join(file).exists())
}

/// Returns the file name extension for a spool directory that is still being created.
///
/// The extension includes `owner`, which identifies this process. If the process has loaded two
/// copies of this library, the other copy can thus see that the directory is not abandoned.
///
/// Locking the directory is not enough for that, because POSIX locks belong to the process. The
/// other copy would be granted the lock too, and would release it for both by closing the file.
pub(super) fn unfinished_extension(owner: &str) -> String {
    format!("{}.{UNFINISHED_EXTENSION}", owner.replace(' ', "-"))
}

pub(super) fn random_instance() -> Result<InstanceId, SlotError> {
    #[cfg(test)]
    if let Some(instance) = crate::primitives::simulated::next_instance() {
        return Ok(instance);
    }
    let mut bytes = [0; 16];
    let source = Path::new("/dev/urandom");
    getrandom::fill(&mut bytes).map_err(io::Error::other).map_err(SlotError::at(source))?;
    Ok(InstanceId(bytes))
}
