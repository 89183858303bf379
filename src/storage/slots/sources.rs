//! Preserves the read positions of a sidecar's sources when their spool is adopted.
//!
//! A dead process's last commit may have newer positions than its checkpoints. The spool is removed
//! after delivery, so the adopting process first saves them in a file named after the slot.

use std::io::Write;
use std::path::PathBuf;
use std::{fs, io};

use crate::primitives::ids::{InstanceId, PartId, SourceId, SourcePosition};
use crate::storage::slots::Slot;
use crate::storage::slots::files::{SLOTS_DIR, read_bounded};
use crate::storage::slots::slot::is_made;
use crate::sys::fs::file;
use crate::sys::fs::file::sync_directory;

/// The name of the directory, under `<spool root>/<name>`, that records how far dead sidecar
/// processes had read their inputs. It holds one file per adopted slot.
const SOURCES_DIR: &str = "@sources";
/// The temporary suffix of a file in `@sources` until it is completely written.
const UNFINISHED_SUFFIX: &str = ".new";
/// The maximum number of bytes to read from one file in `@sources`: enough for a million read
/// positions of 48 bytes each.
const POSITIONS_BYTES_MAX: u64 = 48 << 20;

/// The directory in which an application's sources keep their read positions.
#[derive(Clone, Debug)]
pub struct SourcesDir {
    application_dir: PathBuf,
}

impl SourcesDir {
    /// Returns the `@sources` directory of the application that `slot` belongs to, in which the
    /// sidecar's read positions are saved.
    pub fn of(slot: &Slot) -> Self {
        Self { application_dir: slot.application_dir().to_owned() }
    }

    /// Returns the directory that the slots of a client with `slot_dirs` will have.
    pub fn below(slot_dirs: &super::SlotDirs) -> Self {
        Self { application_dir: slot_dirs.spool.join(&slot_dirs.name) }
    }

    /// Returns the directory's path.
    pub fn path(&self) -> PathBuf {
        self.application_dir.join(SOURCES_DIR)
    }

    /// Returns whether the slot of `instance` still exists.
    pub fn has_slot(&self, instance: InstanceId) -> bool {
        is_made(&self.application_dir.join(SLOTS_DIR).join(instance.to_string()))
    }

    /// Returns the sidecar's read positions that were saved when the slot of `instance` was
    /// adopted, or `None` if it has not been adopted yet.
    pub fn saved_positions(&self, instance: InstanceId) -> io::Result<Option<Vec<SourcePosition>>> {
        match read_bounded(&self.path().join(instance.to_string()), POSITIONS_BYTES_MAX) {
            Ok(text) => Ok(Some(text.lines().filter_map(parse).collect())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Removes the files that record how far dead sidecar processes had read their inputs. They
    /// were written when the spools of those processes were adopted. Call this once the sidecar's
    /// checkpoints include these positions.
    pub fn forget_kept(&self) {
        let entries = fs::read_dir(self.path()).into_iter().flatten().flatten();
        for entry in entries {
            let name = entry.file_name().into_string().unwrap_or_default();
            if InstanceId::parse(name.trim_end_matches(UNFINISHED_SUFFIX)).is_some() {
                // A file that remains is harmless: it is read again and has no newer positions.
                let _left = fs::remove_file(entry.path());
            }
        }
    }
}

/// Saves how far a dead sidecar had read its inputs, in a file that outlives its spool. `positions`
/// come from the last commit of the orphan `slot`. Those that mean nothing to a later process, such
/// as positions in the rings, are skipped.
///
/// An existing file is kept, because it has the sidecar's own final positions. Any commit since
/// then was made by an adopting process. On error, the caller must not remove the spool.
pub(crate) fn keep_positions(slot: &Slot, positions: &[SourcePosition]) -> io::Result<()> {
    // These sources restart their positions with each run.
    let of_one_run = [SourceId::RINGS, SourceId::INBOX, SourceId::RECORDER, SourceId::CRASH];
    let is_lasting = |source| !of_one_run.contains(&source);
    let others = positions.iter().filter(|position| is_lasting(position.part.source));
    let text: String = others.map(line).collect();

    let dir = SourcesDir::of(slot).path();
    let path = dir.join(slot.instance().to_string());
    // An empty file is written too if the directory exists, since a sidecar may be waiting for it.
    let is_needed = !text.is_empty() || dir.exists();
    if !is_needed || path.exists() {
        return Ok(());
    }

    file::create_private_directory(&dir)?;
    let unfinished = dir.join(format!("{}{UNFINISHED_SUFFIX}", slot.instance()));
    let mut file = fs::File::create(&unfinished)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&unfinished, &path)?;
    sync_directory(&dir)
}

fn line(position: &SourcePosition) -> String {
    let PartId { source, index } = position.part;
    format!("{} {index} {}\n", source.0, position.place)
}

fn parse(line: &str) -> Option<SourcePosition> {
    let mut numbers = line.split(' ');
    let part = PartId {
        source: SourceId(numbers.next()?.parse().ok()?),
        index: numbers.next()?.parse().ok()?,
    };
    Some(SourcePosition { part, place: numbers.next()?.parse().ok()? })
}
