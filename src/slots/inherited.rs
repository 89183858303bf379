//! The `losses` file of an orphan: the losses of other orphans that were removed to save space.
//!
//! Entries are only appended, and each has a checksum, so a torn write costs no earlier entry.

use std::fs::OpenOptions;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::primitives::checksum::crc32c;
use crate::primitives::ids::InstanceId;
use crate::primitives::loss::{HEADER_BYTES, Loss};
use crate::sys::file;

pub(super) const LOSSES_FILE: &str = "losses";
/// The number of entries at which an orphan's `losses` file counts as full.
///
/// When an orphan is deleted to save space, its unreported losses are appended to the `losses` file
/// of another orphan, so that they can still be reported. A full file is not chosen for that.
pub(crate) const LOSSES_FULL: usize = 256;
/// The hard limit on the number of entries in a `losses` file, for both reading and writing. Normal
/// use stays below it. Entries are appended only to a file with fewer than `LOSSES_FULL`, and each
/// append adds the losses of just one orphan.
const ENTRIES_MAX: usize = 4 * LOSSES_FULL;
/// The size in bytes of one entry of a `losses` file. An entry is a range of lost records, encoded
/// as in the `logdrive.loss` record header, followed by a CRC-32C.
const ENTRY_BYTES: usize = HEADER_BYTES + 4;

/// Returns how many ranges of lost records are saved in the slot directory `dir`. This is computed
/// from the length of the file `losses`, which holds them.
pub(super) fn count(dir: &Path) -> usize {
    dir.join(LOSSES_FILE).metadata().map_or(0, |it| it.len() as usize / ENTRY_BYTES)
}

/// Returns the valid entries of the `losses` file in `dir`. A missing file has no entries.
pub(super) fn read(dir: &Path) -> io::Result<Vec<Loss>> {
    let file = match file::open_private(&dir.join(LOSSES_FILE), OpenOptions::new().read(true)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        opened => opened?,
    };
    let mut bytes = Vec::new();
    file.take((ENTRIES_MAX * ENTRY_BYTES) as u64).read_to_end(&mut bytes)?;
    let entries = bytes.chunks_exact(ENTRY_BYTES).map(|entry| entry.split_at(HEADER_BYTES));
    let valid = entries.filter(|(value, checksum)| crc32c(value).to_le_bytes() == *checksum);
    Ok(valid.filter_map(|(value, _)| Loss::from_header(value, InstanceId([0; 16]))).collect())
}

/// Appends ranges of lost records to the file `losses` in the slot directory `dir`. If an
/// interrupted append has left a partial entry at the end, that is overwritten. Syncs the file if
/// `is_durable` is set.
pub(super) fn append(dir: &Path, losses: &[Loss], is_durable: bool) -> io::Result<()> {
    let mut bytes = Vec::new();
    for value in losses.iter().map(Loss::to_header) {
        bytes.extend_from_slice(&value);
        bytes.extend_from_slice(&crc32c(&value).to_le_bytes());
    }
    let mut options = OpenOptions::new();
    let file = file::open_private(&dir.join(LOSSES_FILE), options.write(true).create(true))?;
    let entries = file.metadata()?.len() as usize / ENTRY_BYTES;
    if entries.saturating_add(losses.len()) > ENTRIES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    file.write_all_at(&bytes, (entries * ENTRY_BYTES) as u64)?;
    if is_durable {
        file.sync_data()?;
        std::fs::File::open(dir)?.sync_all()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::loss::Cause;

    #[test]
    fn torn_and_corrupt_entries_do_not_affect_other_entries() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, path) = (dir.path(), dir.path().join(LOSSES_FILE));
        let loss =
            |id| Loss { instance: InstanceId([id; 16]), records: 3..9, cause: Cause::Damaged };
        assert_eq!(read(dir).unwrap(), []);
        append(dir, &[loss(1), loss(2), loss(3)], true).unwrap();
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[5] ^= 1;
        std::fs::write(&path, &bytes[..bytes.len() - 7]).unwrap();
        append(dir, &[loss(4)], false).unwrap();
        assert_eq!(read(dir).unwrap(), [loss(2), loss(4)]);
        assert!(append(dir, &vec![loss(5); ENTRIES_MAX], false).is_err());
    }
}
