//! What the sources of a name keep beside its slots: how far each of them was read.
//!
//! A slot's newest group may know more of that than anything else. So whoever opens the spool of a
//! dead process keeps it here first, by the slot's name, for the spool goes when it is delivered.

use std::fs;
use std::io;
use std::io::Write;
use std::path::PathBuf;

use crate::common::ids::InstanceId;
use crate::common::ids::PartId;
use crate::common::ids::SourceId;
use crate::common::ids::SourcePosition;
use crate::slots::Slot;
use crate::slots::files::SLOTS_DIR;
use crate::slots::files::read_bounded;
use crate::slots::slot::is_made;
use crate::sys::file;
use crate::sys::file::sync_directory;

/// Beside the directory of the slots, with a file for each slot whose positions were kept.
const SOURCES_DIR: &str = "@sources";
/// The end of such a file while it is written.
const UNFINISHED_SUFFIX: &str = ".new";
/// Longest such file that is read: 48 bytes for each of a million parts.
const POSITIONS_BYTES_MAX: u64 = 48 << 20;

/// Where the sources of a name keep their positions.
#[derive(Clone, Debug)]
pub(crate) struct SourcesDir {
    application_dir: PathBuf,
}

impl SourcesDir {
    /// That of a slot's name.
    pub(crate) fn of(slot: &Slot) -> Self {
        Self { application_dir: slot.application_dir().to_owned() }
    }

    /// The directory itself.
    pub(crate) fn path(&self) -> PathBuf {
        self.application_dir.join(SOURCES_DIR)
    }

    /// Whether a slot is still there, with all that it knows.
    pub(crate) fn has_slot(&self, instance: InstanceId) -> bool {
        is_made(&self.application_dir.join(SLOTS_DIR).join(instance.to_string()))
    }

    /// What was kept of a slot; none where nobody has opened it.
    ///
    /// # Errors
    ///
    /// What the system says of a file that is there.
    pub(crate) fn kept(&self, instance: InstanceId) -> io::Result<Option<Vec<SourcePosition>>> {
        match read_bounded(&self.path().join(instance.to_string()), POSITIONS_BYTES_MAX) {
            Ok(text) => Ok(Some(text.lines().filter_map(parse).collect())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Removes all that was kept, which the positions themselves have now.
    pub(crate) fn forget_kept(&self) {
        let entries = fs::read_dir(self.path()).into_iter().flatten().flatten();
        for entry in entries {
            let name = entry.file_name().into_string().unwrap_or_default();
            if InstanceId::parse(name.trim_end_matches(UNFINISHED_SUFFIX)).is_some() {
                // One that stays is looked at again, and has nothing new.
                let _left = fs::remove_file(entry.path());
            }
        }
    }
}

/// Keeps how far other sources than rings were read, by the newest group of a slot.
///
/// The first word counts: later groups are of whoever adopted the slot.
///
/// # Errors
///
/// What the system says; then the slot's spool must stay.
pub(crate) fn keep_positions(slot: &Slot, positions: &[SourcePosition]) -> io::Result<()> {
    let of_one_run = [SourceId::RINGS, SourceId::INBOX, SourceId::RECORDER, SourceId::CRASH];
    let is_lasting = |source| !of_one_run.contains(&source);
    let others = positions.iter().filter(|position| is_lasting(position.part.source));
    let text: String = others.map(line).collect();
    let dir = SourcesDir::of(slot).path();
    let path = dir.join(slot.instance().to_string());
    // An empty word is one too, for whoever waits for it.
    if text.is_empty() && !dir.exists() || path.exists() {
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
