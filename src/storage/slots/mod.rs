//! A *slot* is the set of directories of one process run. [`Slot`] owns one.
//!
//! [`SlotDirs`] creates and adopts slots, and its scan returns an [`Inventory`]. [`find`] lists
//! them for tools.
//!
//! This folder may use the rest of `storage`, and `config` with the folders below it.
//!
//! ```text
//! <ring root>/<name>/@slots/<instance>/   lock  destination  arena  spool    on tmpfs
//! <spool root>/<name>/@slots/<instance>/  lock  destination  slot  and the spool's files
//! ```
//!
//! The two roots may be the same. Unless options name them, a [`Place`] does, and [`Base`] lists
//! those of other runs. `@slots` hides the slots from the first release, which takes over every
//! slot directly under `<name>`.
//!
//! A slot's owner holds a POSIX record lock, which ends with the process and is not inherited by
//! children. That lock does not exclude a second copy of the library in the same process, so the
//! slot also records its owner's identity. A slot is created under a temporary name and is never
//! visible unlocked.
//!
//! A slot is an *orphan* when its lock is free and its owner has exited; no timeout is involved.
//! The next process with the same name *adopts* it: it delivers the records and removes the slot.
//! Without a name, it must be the same [`Program`]. [`claim`] has all the conditions.
//!
//! A slot belongs to one user, and only that user's processes adopt it. A process that changes
//! users finishes its slots through the files that it has open, and leaves their removal to the
//! next run.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

mod backlog_markers;
pub(crate) mod base;
mod cleanup;
pub(crate) mod control;
mod default_disk;
pub(crate) mod environment;
pub(crate) mod erased;
pub(crate) mod fallback;
mod files;
pub(crate) mod inventory;
mod listing;
mod location;
mod loss_files;
mod notes;
pub(crate) mod place;
pub(crate) mod pointers;
mod private_root;
pub(crate) mod program;
pub(crate) mod roots;
mod scan_throttle;
pub(crate) mod slot;
pub(crate) mod slot_dirs;
pub(crate) mod sources;
pub(crate) mod stats_file;
pub(crate) mod volume;
mod workers;

pub(crate) use base::{Base, former_roots, has_server};
pub(crate) use default_disk::{DefaultDisk, sync_slot};
pub(crate) use environment::Platform;
pub(crate) use inventory::contents::{COUNTED_BYTES_MAX, Contents};
pub(crate) use inventory::foreign::{ForeignBacklog, find_foreign, other_user};
pub(crate) use inventory::found::{FoundSlot, Owner, Owners, search};
pub(crate) use inventory::repair::{make_slots_of_lost_rings, remove_unfinished};
#[cfg(test)]
pub(crate) use inventory::tests::assumed as assumed_inventory;
pub(crate) use inventory::{Entry, Inventory, Scan, claim};
pub(crate) use location::Location;
pub(crate) use loss_files::FIRST_REPORTED_SUBJECT;
pub(crate) use place::{Place, give_up_disk, has_given_up_disk};
pub(crate) use program::Program;
pub(crate) use roots::{
    arenas_beside, check_chosen, check_usable, default_root, grown_arena_bytes, is_abandoned,
    ring_dir_of, root_above, with_usable_spool_dir,
};
pub(crate) use scan_throttle::{ScanThrottle, claim_warning};
pub(crate) use slot::{Slot, is_made};
pub(crate) use slot_dirs::{Fallback, SlotDirs, has_orphans, may_create_rings, needs_recovery};
pub(crate) use sources::keep_positions;
pub(crate) use stats_file::{StatsFileReader, StatsFileWriter};

/// The reason why a slot could not be created.
#[derive(Debug, Error)]
pub enum SlotError {
    /// An operation on one of the slot's files or directories failed.
    #[error("cannot create the directory {}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A configured directory can never hold a slot, for example because of its permissions.
    #[error(
        "{option}={}: no directory can be made there: {source}. Name one that user {user} may write to",
        path.display()
    )]
    Unusable {
        /// The option that sets the directory.
        option: &'static str,
        /// The configured directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
        /// The effective user ID of this process.
        user: u32,
    },
}

impl SlotError {
    fn at(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { path, source }
    }
}

#[cfg(test)]
mod tests;
