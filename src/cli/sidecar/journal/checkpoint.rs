//! The journal cursor, committed atomically with the entries before it.
//!
//! A cursor is an opaque string, but a spool group stores only numbers and recovery keeps the
//! highest for each index. The cursor is therefore split over positions 1 and up. Each holds three
//! bytes in its low bits and, in its high bits, a generation number that increases with every
//! group. After the commit it is copied to the file `journal/last` as `INSTANCE GENERATION CURSOR`,
//! which outlives the spool. An empty cursor means the start of the journal.
//!
//! Release 4eb6ba4 wrote `INSTANCE s=ID;i=NUMBER`, with a newer number in position 0.

use std::io::Write;
use std::{fs, io};

use logdrive::InstanceId;
use logdrive::internals::cli::accounting::{PartId, SourceId, SourcePosition};
use logdrive::internals::cli::slots::SourcesDir;
use logdrive::internals::cli::source::Slice;
use logdrive::internals::cli::sys::SlotLock;
use logdrive::internals::cli::sys::file::{create_private_directory, sync_directory};

use crate::service;

const DIRECTORY: &str = "journal";
const FILE: &str = "last";
const BYTES_PER_POSITION: usize = 3;
const GENERATION_SHIFT: usize = 8 * BYTES_PER_POSITION;

/// The read position in the journal. A lock limits it to one process per `name`.
#[derive(Default)]
pub(crate) struct Checkpoint {
    is_durable: bool,
    place: Option<(SourcesDir, InstanceId)>,
    lock: Option<SlotLock>,
    generation: u64,
    /// The cursor of the last queued entry; `None` before the first run.
    queued: Option<String>,
    is_failing: bool,
}

impl Checkpoint {
    pub(crate) fn new(is_durable: bool) -> Self {
        Self { is_durable, ..Self::default() }
    }

    /// Sets the checkpoint's directory and tries to load it. This must happen before the file
    /// source starts, which deletes the read positions recovered from the previous run's spool.
    pub(crate) fn begin(&mut self, sources: SourcesDir, instance: InstanceId) {
        self.place = Some((sources, instance));
        // If the journal is configured, its reader retries and reports the error.
        let _ = self.open();
    }

    /// Locks and loads the checkpoint, unless that is already done. Returns the journal cursor
    /// after which to resume, or `None` if there is no checkpoint yet.
    pub(super) fn open(&mut self) -> io::Result<Option<String>> {
        if let (None, Some((sources, _))) = (&self.lock, &self.place) {
            let directory = sources.path().join(DIRECTORY);
            // Create it explicitly: if root created it only as a parent, it would be given to the
            // owner of the spool directory.
            create_private_directory(&sources.path())?;
            create_private_directory(&directory)?;

            let busy = || io::Error::other("another sidecar with this name and spool holds it");
            let lock = SlotLock::acquire(&directory)?.ok_or_else(busy)?;
            if let Some(cursor) = load(sources)? {
                self.initialize(cursor)?;
            }
            self.lock = Some(lock);
        }
        Ok(self.queued.clone())
    }

    /// Stores the position at which this run starts.
    pub(super) fn initialize(&mut self, cursor: String) -> io::Result<()> {
        self.store(0, &cursor)?;
        self.advance(cursor);
        Ok(())
    }

    /// Records that the entry at `cursor` is queued.
    pub(super) fn advance(&mut self, cursor: String) {
        self.queued = Some(cursor);
    }

    /// Attaches the journal `cursor` to `slice`, so that it is committed to the spool atomically
    /// with the slice's records.
    pub(crate) fn seal(&mut self, cursor: &str, slice: &mut Slice) {
        self.generation += 1;
        for position in encode(self.generation, cursor) {
            slice.note(position);
        }
    }

    /// Writes the journal cursor in `positions`, which were just committed to the spool, to the
    /// checkpoint file. Does nothing if they contain no cursor.
    pub(crate) fn commit(&mut self, positions: &[SourcePosition]) {
        let Some((generation, cursor)) = decode(positions) else { return };
        let stored = self.store(generation, &cursor);
        if let Err(error) = &stored
            && !self.is_failing
        {
            service::warn(&format!(
                "journal: cannot write the checkpoint: {error}; a restart may repeat entries"
            ));
        }
        self.is_failing = stored.is_err();
    }

    fn store(&self, generation: u64, cursor: &str) -> io::Result<()> {
        let Some((sources, instance)) = &self.place else { return Ok(()) };
        let directory = sources.path().join(DIRECTORY);
        let temporary = directory.join("new");
        let mut file = fs::File::create(&temporary)?;
        file.write_all(format!("{instance} {generation} {cursor}\n").as_bytes())?;
        if self.is_durable {
            file.sync_data()?;
        }

        fs::rename(&temporary, directory.join(FILE))?;
        if self.is_durable { sync_directory(&directory) } else { Ok(()) }
    }
}

/// Returns whether `cursor` comes from the older checkpoint format, which stored only the first two
/// fields of a journal cursor: `s=ID;i=NUMBER`.
pub(super) fn is_abbreviated(cursor: &str) -> bool {
    cursor.starts_with("s=") && cursor.split(';').count() == 2
}

fn load(sources: &SourcesDir) -> io::Result<Option<String>> {
    let path = sources.path().join(DIRECTORY).join(FILE);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read?,
    };

    let text = String::from_utf8_lossy(&bytes);
    let (instance, stored) = text.trim_end_matches('\n').split_once(' ').unwrap_or_default();
    let cursor = match InstanceId::parse(instance) {
        Some(instance) => newest(stored, &sources.saved_positions(instance)?.unwrap_or_default()),
        None => None,
    };

    if cursor.is_none() {
        service::warn(&format!(
            "journal: checkpoint {} is damaged; reading from the `start` position",
            path.display()
        ));
    }
    Ok(cursor)
}

/// Returns the newer of two journal cursors: the one in `stored`, from the checkpoint file, and the
/// one in the positions `recovered` from the previous run's spool. Returns `None` if `stored` is
/// malformed.
fn newest(stored: &str, recovered: &[SourcePosition]) -> Option<String> {
    if let Some((generation, cursor)) = stored.split_once(' ') {
        let stored = Some((generation.parse().ok()?, cursor.to_owned()));
        return stored.max(decode(recovered)).map(|(_, cursor)| cursor);
    }

    // The older format.
    let (sequence, number) = stored.split_once(";i=")?;
    let numbers = SourcePosition::of_source(recovered, SourceId::JOURNAL).map(|(_, number)| number);
    let number = numbers.fold(u64::from_str_radix(number, 16).ok()?, u64::max);
    Some(format!("{sequence};i={number:x}"))
}

fn encode(generation: u64, cursor: &str) -> impl Iterator<Item = SourcePosition> {
    (1..).zip(cursor.as_bytes().chunks(BYTES_PER_POSITION)).map(move |(index, bytes)| {
        let mut word = (generation << GENERATION_SHIFT).to_le_bytes();
        word[..bytes.len()].copy_from_slice(bytes);
        SourcePosition {
            part: PartId { source: SourceId::JOURNAL, index },
            place: u64::from_le_bytes(word),
        }
    })
}

/// Reassembles the journal cursor that `encode` split over `positions`, which must be in index
/// order. Returns its version counter and the cursor. Trailing positions with another counter are
/// left over from an older, longer cursor, and are ignored.
fn decode(positions: &[SourcePosition]) -> Option<(u64, String)> {
    let mut words =
        SourcePosition::of_source(positions, SourceId::JOURNAL).map(|(_, word)| word).peekable();
    let generation = words.peek()? >> GENERATION_SHIFT;
    let words = words.take_while(|word| word >> GENERATION_SHIFT == generation);
    let bytes = words.flat_map(|word| word.to_le_bytes().into_iter().take(BYTES_PER_POSITION));
    Some((generation, String::from_utf8(bytes.filter(|byte| *byte != 0).collect()).ok()?))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn recovery_finds_the_last_committed_cursor(
            cursors in prop::collection::vec("[ -~]{1,40}", 1..6),
        ) {
            let mut highest = BTreeMap::<PartId, u64>::new();
            for position in (1..).zip(&cursors).flat_map(|(n, cursor)| encode(n, cursor)) {
                let place = highest.entry(position.part).or_default();
                *place = position.place.max(*place);
            }
            let recovered: Vec<_> =
                highest.into_iter().map(|(part, place)| SourcePosition { part, place }).collect();
            prop_assert_eq!(newest("0 older", &recovered), cursors.last().cloned());
            prop_assert_eq!(newest("9 newer", &recovered).unwrap(), "newer");
        }
    }

    #[test]
    fn the_older_format_is_advanced_by_its_spool() {
        let part = PartId { source: SourceId::JOURNAL, index: 0 };
        assert_eq!(newest("s=ab;i=f", &[]).unwrap(), "s=ab;i=f");
        assert_eq!(newest("s=ab;i=f", &[SourcePosition { part, place: 17 }]).unwrap(), "s=ab;i=11");
    }
}
