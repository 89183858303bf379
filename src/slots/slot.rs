//! A slot that this process owns: how its directories come to be, and how they go.
//!
//! Invariant: a directory is ours from the instant at which others can see it.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::path::PathBuf;

use crate::common::ids::InstanceId;
use crate::common::ids::SourcePosition;
use crate::common::loss::Loss;
use crate::config::Destination;
use crate::slots::Roots;
use crate::slots::files::ARENA_FILE;
use crate::slots::files::DAMAGED_ARENA_FILE;
use crate::slots::files::NOBODY;
use crate::slots::files::POSITIONS_FILE;
use crate::slots::files::SLOT_FILE;
use crate::slots::files::SPOOL_DIR_FILE;
use crate::slots::files::UNREADABLE_ARENA_FILE;
use crate::slots::files::application_dir;
use crate::slots::files::client_mark;
use crate::slots::files::names;
use crate::slots::files::overwrite;
use crate::slots::files::read_positions;
use crate::slots::files::remove_emptied;
use crate::slots::files::remove_empty;
use crate::slots::files::remove_unused;
use crate::slots::files::write_destination;
use crate::slots::files::write_positions;
use crate::slots::files::write_slot_file;
use crate::slots::inherited::{self, LOSSES_FILE};
use crate::slots::roots::random_instance;
use crate::sys::faults::Point;
use crate::sys::faults::crash_point;
use crate::sys::file;
use crate::sys::file::remove_if_there;
use crate::sys::lock::SlotLock;
use crate::sys::process;

/// Of a spool's directory while it is made: nobody takes that for a slot.
pub(super) const UNFINISHED_EXTENSION: &str = "new";

/// A slot that this process owns. Its locks are released when it is dropped.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(super) instance: InstanceId,
    /// None where nobody knows: a slot of the first release.
    pub(super) destination: Option<Destination>,
    /// The client's name, if it has several destinations.
    pub(super) client: Option<String>,
    pub(super) ring_dir: PathBuf,
    pub(super) spool_dir: PathBuf,
    pub(super) owner: String,
    pub(super) ring_lock: Option<SlotLock>,
    /// None where the directory could not be made so far. The newest one is last.
    ///
    /// Those before it are of directories that were moved away. Nobody may adopt them as long as
    /// we live.
    pub(super) spool_locks: Vec<SlotLock>,
}

impl Slot {
    /// Whose slot it is.
    pub(crate) fn instance(&self) -> InstanceId {
        self.instance
    }

    /// Whether its spool takes room in the same place.
    pub(crate) fn lies_beside(&self, other: &Slot) -> bool {
        self.application_dir() == other.application_dir()
    }

    /// The directory of its application's name, below the spool root.
    pub(crate) fn application_dir(&self) -> &Path {
        application_dir(&self.spool_dir)
    }

    /// The directory of the spool.
    pub(crate) fn spool_dir(&self) -> &Path {
        &self.spool_dir
    }

    /// The arena's path.
    pub(crate) fn arena_path(&self) -> PathBuf {
        self.ring_dir.join(ARENA_FILE)
    }

    /// Makes the slot's directories where they could not be made before, or are gone. True where
    /// that of the spool is there.
    pub(crate) fn tend(&mut self) -> bool {
        if self.ring_dir != self.spool_dir && !is_made(&self.ring_dir) {
            // Rings are looked for there, and made, a second later.
            let _tried_again = self.make_ring_dir();
        }
        if !self.spool_locks.is_empty() && self.spool_dir.join(SLOT_FILE).exists() {
            return true;
        }
        self.make_spool_dir().is_ok()
    }

    /// Goes on below `roots`: the process became another user, to whom the old directories are
    /// closed.
    ///
    /// Those are left to whoever may open them. Where one is in the way, it gets another name.
    pub(crate) fn move_to(&mut self, roots: &Roots) {
        let (ring_dir, spool_dir) = (roots.ring_dir(self.instance), roots.spool_dir(self.instance));
        for dir in [&ring_dir, &spool_dir] {
            let is_ours = |metadata: fs::Metadata| metadata.uid() == file::effective_user();
            if fs::symlink_metadata(dir).is_ok_and(|metadata| !is_ours(metadata))
                && let Ok(other) = random_instance()
            {
                // Where that is forbidden, the spool goes on in memory, and says so.
                let _in_the_way = fs::rename(dir, dir.with_file_name(other.to_string()));
            }
        }
        (self.ring_dir, self.spool_dir) = (ring_dir, spool_dir);
        self.tend();
    }

    pub(super) fn make_ring_dir(&mut self) -> io::Result<()> {
        file::create_private_directory(&self.ring_dir)?;
        let lock = SlotLock::acquire(&self.ring_dir)?.ok_or(io::ErrorKind::NotFound)?;
        self.mark_client(&self.ring_dir)?;
        write_destination(&self.ring_dir, self.destination.as_ref())?;
        fs::write(self.ring_dir.join(SPOOL_DIR_FILE), names(&self.spool_dir, &self.owner))?;
        self.ring_lock = Some(lock);
        Ok(())
    }

    /// Under a name that is no slot's, then renamed: the lock stays with the file.
    pub(super) fn make_spool_dir(&mut self) -> io::Result<()> {
        let fresh = self.unfinished_dir();
        file::create_private_directory(&fresh)?;
        // First the lock: whoever removes what was left unfinished holds it to the end.
        let lock = SlotLock::acquire(&fresh)?.ok_or(io::ErrorKind::NotFound)?;
        self.mark_client(&fresh)?;
        write_destination(&fresh, self.destination.as_ref())?;
        write_slot_file(&fresh, &self.ring_dir, &self.owner)?;
        fs::rename(&fresh, &self.spool_dir)?;
        self.spool_locks.push(lock);
        Ok(())
    }

    /// Called once `slot_dir` exists, which keeps other processes from removing the mark.
    fn mark_client(&self, slot_dir: &Path) -> io::Result<()> {
        let Some((folder, client)) = slot_dir.parent().zip(self.client.as_ref()) else {
            return Ok(());
        };
        fs::write(client_mark(folder, client), "")
    }

    fn unfinished_dir(&self) -> PathBuf {
        self.spool_dir.with_extension(unfinished_extension(&self.owner))
    }

    /// Gives the arena to another slot, in one step.
    pub(crate) fn move_arena(&self, to: &Slot) -> io::Result<()> {
        fs::rename(self.arena_path(), to.arena_path())
    }

    /// Removes the arena, all of whose records are in the spool or accounted for.
    pub(crate) fn remove_arena(&self) -> io::Result<()> {
        remove_if_there(&self.arena_path())
    }

    /// Keeps an arena that cannot be read, and how far it was read before: its spool may be gone
    /// when somebody can.
    pub(crate) fn set_arena_aside(&self, positions: &[SourcePosition]) -> io::Result<()> {
        write_positions(&self.ring_dir, positions)?;
        fs::rename(self.arena_path(), self.ring_dir.join(UNREADABLE_ARENA_FILE))
    }

    /// Puts an arena back that was set aside, for another try. False where there is none.
    ///
    /// Where no spool told `positions`, those that were kept with it are added.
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

    /// Whether an arena was set aside because it cannot be read.
    pub(crate) fn has_unreadable_arena(&self) -> bool {
        self.ring_dir.join(UNREADABLE_ARENA_FILE).exists()
    }

    /// Keeps an arena that was damaged, under another name.
    pub(crate) fn keep_damaged_arena(&self) -> io::Result<()> {
        fs::rename(self.arena_path(), self.ring_dir.join(DAMAGED_ARENA_FILE))
    }

    /// The losses of removed orphans, which are to be reported with this slot's own.
    pub(crate) fn inherited_losses(&self) -> io::Result<Vec<Loss>> {
        inherited::read(&self.spool_dir)
    }

    /// Stores the losses of an orphan that is about to be removed.
    pub(crate) fn inherit_losses(&self, losses: &[Loss], is_durable: bool) -> io::Result<()> {
        inherited::append(&self.spool_dir, losses, is_durable)
    }

    /// Removes a slot that was never used: its owner could not start. A spool in it stays.
    pub(crate) fn discard(self) {
        // What stays is removed by the next process of this name. The error that counts is why we
        // did not start.
        let dirs = [&self.ring_dir, &self.spool_dir, &self.unfinished_dir()];
        let _left_for_the_next = dirs.map(|dir| remove_unused(dir));
    }

    /// Removes the slot after its spool's files were removed.
    ///
    /// The directory that others find the slot by goes last. One that holds anything unknown stays.
    /// All of it stays where its rings wait for somebody who can read them.
    pub(crate) fn remove(mut self) -> io::Result<()> {
        if self.has_unreadable_arena() {
            return Ok(());
        }
        self.remove_arena()?;
        remove_if_there(&self.ring_dir.join(POSITIONS_FILE))?;
        if self.ring_dir != self.spool_dir && self.ring_dir.is_dir() {
            remove_if_there(&self.ring_dir.join(SPOOL_DIR_FILE))?;
            remove_empty(&self.ring_dir)?;
        }
        // Of a disk that was full to the end.
        remove_unused(&self.unfinished_dir())?;
        remove_if_there(&self.spool_dir.join(LOSSES_FILE))?;
        remove_if_there(&self.spool_dir.join(SLOT_FILE))?;
        crash_point(Point::SlotEmptied);
        remove_empty(&self.spool_dir)?;
        (self.ring_lock, self.spool_locks) = (None, Vec::new());
        [&self.ring_dir, &self.spool_dir].into_iter().for_each(|dir| remove_emptied(dir));
        Ok(())
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if self.owner != process::token() {
            return;
        }
        // Where it cannot be given up, this process's end gives it up.
        if self.spool_dir.join(SLOT_FILE).exists() {
            let _kept = write_slot_file(&self.spool_dir, &self.ring_dir, NOBODY);
        }
        let _kept = overwrite(&self.ring_dir.join(SPOOL_DIR_FILE), &names(&self.spool_dir, NOBODY));
    }
}

/// Whether the slot directory `dir` is there, with the file that says whose it is.
pub(crate) fn is_made(dir: &Path) -> bool {
    [SLOT_FILE, SPOOL_DIR_FILE].iter().any(|file| dir.join(file).exists())
}

/// Says whose it is, for another copy of this library in the same process.
///
/// The kernel would give that one our lock, and take it from both when one of them is closed.
pub(super) fn unfinished_extension(owner: &str) -> String {
    format!("{}.{UNFINISHED_EXTENSION}", owner.replace(' ', "-"))
}
