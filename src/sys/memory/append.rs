//! Splits a mapping into one appending writer and any number of readers.
//!
//! Bytes below the *frozen offset* never change while a writer or reader exists, so they can be
//! borrowed as slices. Bytes above it belong to the writer. The offset is kept outside the mapping,
//! so file contents cannot affect it. Callers must access mutable words below the offset only as
//! atomics, never through a slice; see `sys::memory::mapping`.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::sys::memory::mapping::Mapping;

#[derive(Debug)]
struct Append {
    mapping: Mapping,
    first: usize,
    frozen: AtomicUsize,
}

/// The only writer of an append-only mapping. It writes beyond the *frozen offset*, below which the
/// bytes are immutable and visible to readers.
#[derive(Debug)]
pub(crate) struct AppendWriter(Arc<Append>);

/// A reader of the immutable part of an append-only mapping. It is cheap to clone, and keeps the
/// mapping alive.
#[derive(Clone, Debug)]
pub(crate) struct AppendReader(Arc<Append>);

/// Turns a mapping into an append-only buffer, and returns its writer and a reader.
///
/// The bytes before `first` are a header, which can only be accessed as atomics. The bytes in
/// `first..frozen` are already written: they are immutable, and readers can borrow them. The writer
/// appends from `frozen` on.
///
/// # Panics
///
/// Unless `first <= frozen <= mapping.len()`.
pub(crate) fn append_pair(
    mapping: Mapping,
    first: usize,
    frozen: usize,
) -> (AppendWriter, AppendReader) {
    assert!(first <= frozen && frozen <= mapping.len(), "the frozen mark lies outside");
    let shared = Arc::new(Append { mapping, first, frozen: AtomicUsize::new(frozen) });
    (AppendWriter(Arc::clone(&shared)), AppendReader(shared))
}

impl AppendWriter {
    /// Copies `parts` consecutively to `offset`.
    ///
    /// # Panics
    ///
    /// If the range is below the frozen offset or outside the mapping.
    pub(crate) fn write(&mut self, offset: usize, parts: &[&[u8]]) {
        // Relaxed: only the writer stores the offset.
        assert!(offset >= self.0.frozen.load(Ordering::Relaxed), "{offset} is frozen");
        let mut at = offset;
        for part in parts {
            self.0.mapping.copy_in(at, part);
            at += part.len();
        }
    }

    /// Makes the bytes before offset `through` immutable and visible to readers.
    ///
    /// # Panics
    ///
    /// If the offset would decrease or leave the mapping.
    pub(crate) fn freeze(&mut self, through: usize) {
        // Relaxed: only the writer stores the offset.
        let frozen = self.0.frozen.load(Ordering::Relaxed);
        assert!(frozen <= through && through <= self.0.mapping.len(), "the mark only rises");
        // Release: publishes the written bytes to the load in `AppendReader::slice`.
        self.0.frozen.store(through, Ordering::Release);
    }

    /// Returns the underlying mapping, to access its atomic words, pre-fault pages or sync it.
    pub(crate) fn mapping(&self) -> &Mapping {
        &self.0.mapping
    }
}

impl AppendReader {
    /// Borrows bytes that the writer has made immutable with `AppendWriter::freeze`.
    ///
    /// # Panics
    ///
    /// If the range is not within `first..frozen`.
    pub(crate) fn slice(&self, range: Range<usize>) -> &[u8] {
        // Acquire: pairs with the store in `AppendWriter::freeze`.
        let frozen = self.0.frozen.load(Ordering::Acquire);
        assert!(
            self.0.first <= range.start && range.start <= range.end && range.end <= frozen,
            "{range:?} is not within {}..{frozen}",
            self.0.first
        );

        // SAFETY: the range is inside the mapping and below the frozen offset. Only atomic words
        // change there, and the caller does not include those. The borrow keeps the mapping alive.
        unsafe {
            let start = self.0.mapping.as_ptr().add(range.start);
            std::slice::from_raw_parts(start, range.len())
        }
    }

    /// Returns the underlying mapping, to access its atomic words or sync it.
    pub(crate) fn mapping(&self) -> &Mapping {
        &self.0.mapping
    }

    /// Returns the mapping for reuse, or the reader as the error if a writer or another reader
    /// exists.
    pub(crate) fn into_mapping(self) -> Result<Mapping, AppendReader> {
        Arc::try_unwrap(self.0).map(|shared| shared.mapping).map_err(AppendReader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_go_above_the_frozen_offset_and_reads_below_it() {
        let (mut writer, reader) = append_pair(Mapping::anonymous(4096).unwrap(), 64, 64);
        writer.write(64, &[b"one", b"two"]);
        assert!(std::panic::catch_unwind(|| reader.slice(64..70).to_vec()).is_err(), "not frozen");
        writer.freeze(70);
        assert_eq!(reader.slice(64..70), b"onetwo");
        assert!(std::panic::catch_unwind(|| reader.slice(63..70).to_vec()).is_err(), "words");
        let below = std::panic::AssertUnwindSafe(|| writer.write(69, &[b"x"]));
        assert!(std::panic::catch_unwind(below).is_err(), "frozen");

        let other = reader.clone();
        let reader = reader.into_mapping().unwrap_err();
        drop(other);
        drop(writer);
        assert_eq!(reader.into_mapping().unwrap().len(), 4096);
    }
}
