//! The ledger: the permanent record counts of the segments that were freed, in a file that holds
//! two checksummed copies.
//!
//! Invariants:
//!
//! * The copies are written alternately, each with one `pwrite`, so one of them is always valid.
//!   The higher generation wins.
//! * The ledger is stored before a segment is reused, so a segment at or below `released_through`
//!   holds nothing that is still needed.
//!
//! The copies are at offsets 0 and 2048 of the first 4,096 bytes:
//!
//! ```text
//! magic "LDLEDGR1", u32 checksum of the rest, u32 version = 3, 16-byte instance
//! u64 each: generation, last released segment, next group, records, batches,
//!           delivered, unconfirmed, damaged, account_unknown
//! 16 x u64  dropped records by reason
//! 64 x      lost ranges, oldest first: u64 first, u64 end, u64 reason
//!           (16 = damaged; 17 = refused, with an empty range)
//! ```
//!
//! If both copies are corrupt, released records count as unconfirmed, and `account_unknown` is 1
//! until their number is known.

use std::io;

use crate::primitives::checksum;
use crate::primitives::ids::InstanceId;
use crate::primitives::loss::{Cause, Loss};
use crate::storage::spool::disk::{Directory, DiskFile, is_transient_error, retry_read};
use crate::storage::spool::format::{
    COUNT_MAX, STATE_DELIVERED, STATE_DROPPED, STATE_UNCONFIRMED, array_at, u32_at, u64_at,
};
use crate::storage::spool::lost::{LostRanges, RANGES_MAX};
use crate::storage::spool::types::DROP_REASONS_MAX;

/// The name of the ledger file in the spool's directory.
pub(crate) const LEDGER_FILE: &str = "ledger";

/// The persistent record counts of the segments that have been released, that is, freed after all
/// their records got an outcome.
///
/// The counts by outcome add up to the total number of records, unless an earlier ledger file was
/// lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ledger {
    pub instance: InstanceId,
    /// The number of the last released segment, or 0 if there is none. That segment and all earlier
    /// ones hold nothing that is still needed.
    pub released_through: u64,
    /// The number of the first group of batches after the segments that have been freed.
    pub next_group: u64,
    /// The number of records in released segments. Records are numbered from 0, so this is also the
    /// number of the first record after those segments.
    pub records: u64,
    /// The number of batches in released segments.
    pub batches: u64,
    /// How many records of the freed segments were delivered, unconfirmed, dropped or damaged.
    pub counts: OutcomeCounts,
    /// Which records of the freed segments were dropped or damaged, as ranges of record numbers.
    /// Only the most recent ranges are kept.
    pub lost: LostRanges,
    /// Whether the record counts are unknown, because the previous ledger file was missing or
    /// unreadable. The flag is cleared when the next segment is freed, because that segment's
    /// record numbers show how many records came before it.
    pub account_unknown: bool,
}

/// Record counts by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OutcomeCounts {
    pub delivered: u64,
    pub unconfirmed: u64,
    /// The counts of dropped records, indexed by the number of the drop reason.
    pub dropped: [u64; DROP_REASONS_MAX],
    pub damaged: u64,
}

impl OutcomeCounts {
    pub(crate) fn records(&self) -> u64 {
        let dropped: u64 = self.dropped.iter().sum();
        self.delivered + self.unconfirmed + dropped + self.damaged
    }

    /// Adds `records` to the counter of the outcome `state`, which is a `STATE_*` value. It must
    /// not be `STATE_STORED`, because pending records have no counter here.
    pub(crate) fn count(&mut self, state: u8, records: u64) {
        match state {
            STATE_DELIVERED => self.delivered += records,
            STATE_UNCONFIRMED => self.unconfirmed += records,
            dropped => self.dropped[usize::from(dropped - STATE_DROPPED)] += records,
        }
    }

    /// Subtracts the delivered, unconfirmed and dropped counts of `other`. The `damaged` count is
    /// left alone, because `other` holds saved outcomes of records, and damage is never saved as
    /// one.
    ///
    /// A count never goes below 0, because a corrupt file can make `other` too large.
    pub(crate) fn subtract(&mut self, other: &OutcomeCounts) {
        self.delivered = self.delivered.saturating_sub(other.delivered);
        self.unconfirmed = self.unconfirmed.saturating_sub(other.unconfirmed);
        for (sum, dropped) in self.dropped.iter_mut().zip(other.dropped) {
            *sum = sum.saturating_sub(dropped);
        }
    }

    pub(crate) fn add(&mut self, other: &OutcomeCounts) {
        self.delivered += other.delivered;
        self.unconfirmed += other.unconfirmed;
        self.damaged += other.damaged;
        for (sum, dropped) in self.dropped.iter_mut().zip(other.dropped) {
            *sum += dropped;
        }
    }
}

/// The open ledger file, and the generation number that its next write gets.
#[derive(Debug)]
pub(crate) struct LedgerFile {
    file: Box<dyn DiskFile>,
    generation: u64,
    is_durable: bool,
}

impl LedgerFile {
    /// Creates or replaces the ledger file, allocates its blocks and stores `ledger` in it.
    pub(crate) fn create(directory: &Directory, ledger: &Ledger) -> io::Result<LedgerFile> {
        let file = directory.disk.create(&directory.path.join(LEDGER_FILE))?;
        file.write_all_at(&[0; LEDGER_BYTES], 0)?;
        let mut ledger_file = LedgerFile { file, generation: 1, is_durable: directory.is_durable };
        ledger_file.store(ledger)?;
        Ok(ledger_file)
    }

    /// Opens and reads the ledger file. Returns `None` if the file is missing or neither of its two
    /// copies of the ledger is valid.
    pub(crate) fn open(directory: &Directory) -> io::Result<Option<(LedgerFile, Ledger)>> {
        let file = match directory.disk.open(&directory.path.join(LEDGER_FILE)) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let Some((generation, ledger)) = read(&*file)? else { return Ok(None) };

        let is_durable = directory.is_durable;
        Ok(Some((LedgerFile { file, generation: generation + 1, is_durable }, ledger)))
    }

    /// Returns the open file, which holds the send log after its first [`LEDGER_BYTES`].
    pub(super) fn file(&self) -> &dyn DiskFile {
        &*self.file
    }

    /// Whether nothing was ever stored in the file.
    pub(crate) fn is_blank(directory: &Directory) -> io::Result<bool> {
        let file = directory.disk.open(&directory.path.join(LEDGER_FILE))?;
        let mut bytes = [0; LEDGER_BYTES];
        let length = usize::try_from(file.bytes_len()?).unwrap_or(usize::MAX);
        let Some(bytes) = bytes.get_mut(..length) else { return Ok(false) };
        file.read_exact_at(bytes, 0)?;
        Ok(bytes.iter().all(|byte| *byte == 0))
    }

    /// Writes the ledger over the older of the file's two copies, so that a torn write leaves the
    /// newer copy intact.
    pub(crate) fn store(&mut self, ledger: &Ledger) -> io::Result<()> {
        let offset = COPY_OFFSETS[usize::from(self.generation.is_multiple_of(2))];
        self.file.write_all_at(&encode(self.generation, ledger), offset)?;
        if self.is_durable {
            self.file.sync()?;
        }
        self.generation += 1;
        Ok(())
    }
}

/// Reads the file's two copies of the ledger, and returns the newest valid one with its generation
/// number.
pub(crate) fn read(file: &dyn DiskFile) -> io::Result<Option<(u64, Ledger)>> {
    let mut found = Vec::new();
    for offset in COPY_OFFSETS {
        let mut copy = [0; COPY_BYTES];
        match retry_read(|| file.read_exact_at(&mut copy, offset)) {
            Ok(()) => found.extend(decode(&copy)),
            // The older copy must not win only because the newer one is temporarily unreadable.
            Err(error) if is_transient_error(&error) => return Err(error),
            Err(_unreadable) => {}
        }
    }
    Ok(found.into_iter().max_by_key(|(generation, _)| *generation))
}

pub(super) fn encode(generation: u64, ledger: &Ledger) -> [u8; COPY_BYTES] {
    let mut bytes = [0; COPY_BYTES];
    bytes[0..8].copy_from_slice(&MAGIC);
    bytes[12..16].copy_from_slice(&VERSION.to_le_bytes());
    bytes[16..32].copy_from_slice(&ledger.instance.0);

    let words = [
        generation,
        ledger.released_through,
        ledger.next_group,
        ledger.records,
        ledger.batches,
        ledger.counts.delivered,
        ledger.counts.unconfirmed,
        ledger.counts.damaged,
        u64::from(ledger.account_unknown),
    ];
    let lost = ledger
        .lost
        .iter()
        .flat_map(|loss| [loss.records.start, loss.records.end, u64::from(loss.cause.number())]);
    let words = words.into_iter().chain(ledger.counts.dropped).chain(lost);
    for (target, word) in bytes[WORDS..].as_chunks_mut().0.iter_mut().zip(words) {
        *target = word.to_le_bytes();
    }

    let crc = checksum::crc32c(&bytes[12..]);
    bytes[8..12].copy_from_slice(&crc.to_le_bytes());
    bytes
}

/// Decodes one stored copy of the ledger and its generation number, or returns `None` if it is
/// invalid. Counts are checked even if the checksum matches, so that later additions cannot
/// overflow.
pub(super) fn decode(bytes: &[u8; COPY_BYTES]) -> Option<(u64, Ledger)> {
    let is_intact = bytes[0..8] == MAGIC && u32_at(bytes, 8) == checksum::crc32c(&bytes[12..]);
    if !is_intact || u32_at(bytes, 12) != VERSION {
        return None;
    }

    let word = |index: usize| u64_at(bytes, WORDS + 8 * index);
    if (0..WORD_COUNT).any(|index| word(index) > COUNT_MAX) {
        return None;
    }

    let instance = InstanceId(array_at(bytes, 16));
    let mut lost = LostRanges::default();
    for index in (COUNT_WORDS..WORD_COUNT).step_by(LOST_WORDS) {
        let cause = Cause::from_number(u32::try_from(word(index + 2)).ok()?);
        if matches!(cause, Cause::Unknown(_)) {
            return None;
        }
        // Unused entries are empty ranges, which `add` ignores.
        lost.add(Loss { instance, records: word(index)..word(index + 1), cause });
    }

    let ledger = Ledger {
        instance,
        released_through: word(1),
        next_group: word(2),
        records: word(3),
        batches: word(4),
        counts: OutcomeCounts {
            delivered: word(5),
            unconfirmed: word(6),
            damaged: word(7),
            dropped: std::array::from_fn(|reason| word(9 + reason)),
        },
        lost,
        account_unknown: word(8) != 0,
    };
    Some((word(0), ledger))
}

const MAGIC: [u8; 8] = *b"LDLEDGR1";
const VERSION: u32 = 3;
pub(super) const LEDGER_BYTES: usize = 4096;
const COPY_OFFSETS: [u64; 2] = [0, 2048];
const WORDS: usize = 32;
const COUNT_WORDS: usize = 9 + DROP_REASONS_MAX;
/// The number of 64-bit words that store one range of lost records: its start, end and cause.
const LOST_WORDS: usize = 3;
const WORD_COUNT: usize = COUNT_WORDS + LOST_WORDS * RANGES_MAX;
pub(super) const COPY_BYTES: usize = WORDS + 8 * WORD_COUNT;
const _: () = assert!(COPY_BYTES <= LEDGER_BYTES / COPY_OFFSETS.len());

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    use crate::storage::spool::disk::SystemDisk;
    use crate::storage::spool::options::Options;
    use crate::storage::spool::types::Sync;

    use crate::primitives::loss::DropReason;

    fn ledger(records: u64) -> Ledger {
        Ledger {
            instance: InstanceId([7; 16]),
            released_through: 3,
            next_group: 4,
            records,
            batches: 6,
            counts: OutcomeCounts {
                delivered: records - 1,
                damaged: 1,
                ..OutcomeCounts::default()
            },
            lost: LostRanges::default(),
            account_unknown: true,
        }
    }

    #[test]
    fn golden_bytes_of_a_copy() {
        let mut value = ledger(10);
        value.counts.dropped[15] = 0x55;
        let mut record_damage = |records, cause| {
            value.lost.add(Loss { instance: value.instance, records, cause });
        };
        record_damage(2..4, Cause::Dropped(DropReason::InDoubt));
        record_damage(6..7, Cause::Damaged);
        let bytes = encode(9, &value);
        assert_eq!(bytes.len(), 1768);
        assert_eq!(&bytes[0..8], b"LDLEDGR1");
        assert_eq!(bytes[12..16], [3, 0, 0, 0]);
        assert_eq!(bytes[16..32], [7; 16]);
        let words: Vec<u64> =
            bytes[32..].as_chunks().0.iter().map(|word| u64::from_le_bytes(*word)).collect();
        assert_eq!(words[..9], [9, 3, 4, 10, 6, 9, 0, 1, 1]);
        assert_eq!(words[9..24], [0; 15]);
        assert_eq!(words[24], 0x55);
        assert_eq!(words[25..32], [2, 4, 3, 6, 7, 16, 0]);
        assert!(words[32..].iter().all(|word| *word == 0));
        assert_eq!(decode(&bytes), Some((9, value)));
        assert_eq!(u32_at(&bytes, 8), 0x41db_87dc);
    }

    #[test]
    fn the_newest_valid_copy_is_used() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { sync: Sync::Batch, ..Options::default() };
        let directory = Directory::new(Arc::new(SystemDisk::default()), dir.path(), &options);
        let open = || LedgerFile::open(&directory).unwrap();
        assert!(open().is_none());
        let mut file = LedgerFile::create(&directory, &ledger(1)).unwrap();
        file.store(&ledger(2)).unwrap();
        file.store(&ledger(3)).unwrap();
        let path = dir.path().join(LEDGER_FILE);
        let (mut file, newest) = open().unwrap();
        assert_eq!(newest, ledger(3));

        // If either copy is corrupt, the other one is used.
        file.store(&ledger(4)).unwrap();
        let bytes = std::fs::read(&path).unwrap();
        for offset in COPY_OFFSETS {
            let mut torn = bytes.clone();
            torn[usize::try_from(offset).unwrap() + 100] ^= 1;
            std::fs::write(&path, torn).unwrap();
            let (_, survivor) = open().unwrap();
            assert!(survivor == ledger(3) || survivor == ledger(4));
        }
        std::fs::write(&path, &bytes[..40]).unwrap();
        assert!(open().is_none());
    }
}
