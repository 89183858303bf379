//! The files in which a slot keeps unreported losses.
//!
//! The loss journal is replaced as a whole, through `loss-journal.new`. It is beside the rings if
//! the spool's disk is full. Version 0.1.0 wrote the file `losses` instead, which is still read.
//! Each of its entries is the first 36 bytes of a loss report's header value, then their CRC-32C.

use std::fs::{self, OpenOptions};
use std::io::{self, Read, Write};
use std::path::Path;

use crate::primitives::checksum::crc32c;
use crate::primitives::ids::InstanceId;
use crate::primitives::loss::{HEADER_BYTES, Loss};
use crate::sys::fs::file;
use crate::sys::fs::file::remove_if_exists;

const JOURNAL_FILE: &str = "loss-journal";
const NEW_JOURNAL_FILE: &str = "loss-journal.new";
const INHERITED_FILE: &str = "losses";
pub(super) const ALL: [&str; 3] = [JOURNAL_FILE, NEW_JOURNAL_FILE, INHERITED_FILE];
/// A journal's entries with a subject from this number on are totals that were reported. They come
/// last, because earlier versions stop reading at them.
pub(crate) const FIRST_REPORTED_SUBJECT: u16 = 512;
/// The offset in a journal of its first entry's subject.
const FIRST_SUBJECT_AT: usize = 24;
/// The read limit for each file. A full journal has 1.2 MiB.
const BYTES_MAX: u64 = 2 << 20;
/// An entry of the file `losses` is a `logdrive.loss` header value with one range, then a CRC-32C.
const INHERITED_ENTRY_BYTES: usize = HEADER_BYTES + 4;

/// Returns the content of the journal in `dir`, which is empty if there is none.
pub(super) fn read_journal(dir: &Path) -> io::Result<Vec<u8>> {
    read(&dir.join(JOURNAL_FILE))
}

/// Returns the valid entries of the file `losses` in `dir`.
pub(super) fn read_inherited(dir: &Path) -> io::Result<Vec<Loss>> {
    let bytes = read(&dir.join(INHERITED_FILE))?;

    let mut losses = Vec::new();
    for entry in bytes.as_chunks::<INHERITED_ENTRY_BYTES>().0 {
        let (value, checksum) = entry.split_at(HEADER_BYTES);
        if crc32c(value).to_le_bytes() == *checksum {
            losses.extend(Loss::from_header(value, InstanceId([0; 16])));
        }
    }
    Ok(losses)
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let file = match file::open_private(path, OpenOptions::new().read(true)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        opened => opened?,
    };
    let mut bytes = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Atomically replaces the journal in `dir`. With `is_durable`, it then survives a power failure.
pub(super) fn write_journal(dir: &Path, bytes: &[u8], is_durable: bool) -> io::Result<()> {
    let fresh = dir.join(NEW_JOURNAL_FILE);
    let write = || {
        let mut options = OpenOptions::new();
        let mut file = file::open_private(&fresh, options.write(true).create(true).truncate(true))?;
        file.write_all(bytes)?;
        if is_durable {
            file.sync_data()?;
        }
        fs::rename(&fresh, dir.join(JOURNAL_FILE))
    };

    if let Err(error) = write() {
        let _replaced_next_time = remove_if_exists(&fresh);
        return Err(error);
    }
    if is_durable { file::sync_directory(dir) } else { Ok(()) }
}

/// Returns whether the files in `dir` may have a loss that is not reported.
pub(super) fn have_unreported(dir: &Path) -> bool {
    if dir.join(INHERITED_FILE).exists() {
        return true;
    }
    if !dir.join(JOURNAL_FILE).exists() {
        return false;
    }

    let Ok(bytes) = read_journal(dir) else { return true };
    let subject = bytes.get(FIRST_SUBJECT_AT..).and_then(<[u8]>::first_chunk);
    subject.is_some_and(|subject| u16::from_le_bytes(*subject) < FIRST_REPORTED_SUBJECT)
}

pub(super) fn remove(dir: &Path) -> io::Result<()> {
    ALL.iter().try_for_each(|name| remove_if_exists(&dir.join(name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::loss::Cause;

    #[test]
    fn torn_and_corrupt_entries_of_the_older_file_do_not_affect_other_entries() {
        let dir = tempfile::tempdir().unwrap();
        let loss =
            |id| Loss { instance: InstanceId([id; 16]), records: 3..9, cause: Cause::Damaged };
        assert_eq!(read_inherited(dir.path()).unwrap(), []);
        let mut bytes = Vec::new();
        for value in [1, 2, 3].map(|id| loss(id).to_header()) {
            bytes.extend(value);
            bytes.extend(crc32c(&value).to_le_bytes());
        }
        bytes[5] ^= 1;
        fs::write(dir.path().join(INHERITED_FILE), &bytes[..bytes.len() - 7]).unwrap();
        assert_eq!(read_inherited(dir.path()).unwrap(), [loss(2)]);
    }
}
