//! Where the bytes of a segment are: in a mapped file, in a file behind `pwrite`, or in memory.
//!
//! A store through a mapping reports failure by a signal. So files are mapped only where their
//! blocks, once allocated, stay ours: tmpfs, ext4, XFS. Everywhere else they are written by
//! `pwrite` and read by `pread`, and a failure is an error code. A batch of 256 KiB takes 2.3 times
//! as long there (`benches/spool.rs`).
//!
//! Owns which of the three it is. Writer, reader and recovery see one set of operations.
//! Invariants:
//! * Bytes below the frozen mark never change.
//! * Words that the disk refused are kept here. They hold in this process, until a later store gets
//!   them through.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::spool::disk::Directory;
use crate::spool::disk::DiskFile;
use crate::spool::format::COMMITTED;
use crate::spool::format::DATA_START;
use crate::sys::append::AppendReader;
use crate::sys::append::AppendWriter;
use crate::sys::append::append_pair;
use crate::sys::file::FileSystem;
use crate::sys::file::FileSystemKind;
use crate::sys::mapping::Mapping;
use crate::sys::mutex::Mutex;

/// How segment files are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreKind {
    /// Through a mapping.
    Mapped,
    /// By `pwrite`.
    File,
}

impl StoreKind {
    /// The kind that is safe on the file system of `dir`; by `pwrite` where that cannot be told.
    pub fn suited_to(dir: &Path) -> StoreKind {
        // The directory itself may not exist yet; then its nearest ancestor tells.
        let system = dir.ancestors().find_map(|dir| FileSystem::of(dir).ok());
        match system.map(|system| system.kind) {
            Some(FileSystemKind::Tmpfs | FileSystemKind::Ext | FileSystemKind::Xfs) => {
                StoreKind::Mapped
            }
            Some(FileSystemKind::Btrfs | FileSystemKind::Overlay | FileSystemKind::Other(_))
            | None => StoreKind::File,
        }
    }

    /// Its word in the configuration and the statistics.
    pub const fn name(self) -> &'static str {
        match self {
            StoreKind::Mapped => "mmap",
            StoreKind::File => "file",
        }
    }
}

/// The bytes of a segment that nobody appends to and nobody reads.
#[derive(Debug)]
pub(crate) enum Store {
    /// A mapped file.
    Mapped(Mapping),
    /// A file behind `pwrite`.
    File(FileBytes),
    /// Memory without a file: dies with the process.
    Memory(Mapping),
}

/// The appending half.
#[derive(Debug)]
pub(crate) enum StoreWriter {
    /// Of a mapping, of a file or not.
    Mapped(AppendWriter),
    /// Of a file.
    File(Arc<FileBytes>),
}

/// The reading half, shared by everybody who holds the segment.
#[derive(Debug)]
pub(crate) enum StoreReader {
    /// Of a mapped file.
    Mapped(AppendReader),
    /// Of a file.
    File(Arc<FileBytes>),
    /// Of memory without a file.
    Memory(AppendReader),
}

/// A part of a segment, copied out of its file or on the way into it. The words that change are not
/// to be believed.
#[derive(Debug)]
pub(crate) struct Copied {
    /// Its offset.
    pub start: usize,
    /// Its bytes.
    pub bytes: Vec<u8>,
}

impl Copied {
    /// Whether all of `range` is in it.
    pub(crate) fn shows(&self, range: &Range<usize>) -> bool {
        self.start <= range.start && range.end <= self.start + self.bytes.len()
    }

    /// The bytes of `range`, which is in it.
    pub(crate) fn slice(&self, range: Range<usize>) -> &[u8] {
        &self.bytes[range.start - self.start..range.end - self.start]
    }
}

/// Why bytes cannot be had.
const DEAD: &str = "the mapped file was truncated, or its disk failed";

impl Store {
    /// Creates the file `path` with `bytes` allocated zeros.
    ///
    /// # Errors
    ///
    /// What the system says; then no file and no block is left.
    pub(crate) fn create(directory: &Directory, path: &Path, bytes: u64) -> io::Result<Store> {
        let disk = &directory.disk;
        let file = disk.allocate(path, bytes)?;
        let store = match directory.store {
            StoreKind::Mapped => disk.map(path).and_then(|mapping| {
                mapping.populate(0..mapping.len())?;
                Ok(Store::Mapped(mapping))
            }),
            StoreKind::File => FileBytes::of(file).map(Store::File),
        };
        if store.is_err() {
            disk.remove(path)?;
        }
        store
    }

    /// Opens a file that a dead process left, or this one has just written.
    ///
    /// # Errors
    ///
    /// What the system says; `InvalidData` where it is too short to hold a group.
    pub(crate) fn open(directory: &Directory, path: &Path) -> io::Result<Store> {
        let store = match directory.store {
            StoreKind::Mapped => Store::Mapped(directory.disk.map(path)?),
            StoreKind::File => Store::File(FileBytes::of(directory.disk.open(path)?)?),
        };
        if store.len() < DATA_START {
            let message = format!("{} bytes is too short for a segment", store.len());
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        Ok(store)
    }

    /// Memory, zeroed.
    ///
    /// # Errors
    ///
    /// What the system says.
    pub(crate) fn in_memory(bytes: u64) -> io::Result<Store> {
        Ok(Store::Memory(Mapping::anonymous(bytes)?))
    }

    /// Length in bytes.
    #[allow(clippy::len_without_is_empty)]
    pub(crate) fn len(&self) -> usize {
        match self {
            Store::Mapped(mapping) | Store::Memory(mapping) => mapping.len(),
            Store::File(file) => file.len,
        }
    }

    /// Whether it is memory without a file.
    pub(crate) fn is_memory(&self) -> bool {
        matches!(self, Store::Memory(_))
    }

    /// Whether its pages are lost, so that it is of no further use.
    pub(crate) fn is_dead(&self) -> bool {
        match self {
            Store::Mapped(mapping) | Store::Memory(mapping) => mapping.is_dead(),
            Store::File(_) => false,
        }
    }

    /// Stores the word `committed`.
    ///
    /// # Errors
    ///
    /// What `pwrite` says.
    pub(crate) fn store_committed(&mut self, word: u64) -> io::Result<()> {
        match self {
            Store::Mapped(mapping) | Store::Memory(mapping) => {
                // Release: as everywhere for this word, though nobody else looks here.
                mapping.atomic_u64(COMMITTED).store(word, Ordering::Release);
                Ok(())
            }
            Store::File(file) => file.file.write_all_at(&word.to_le_bytes(), COMMITTED as u64),
        }
    }

    /// Writes `bytes` at `offset`.
    ///
    /// # Errors
    ///
    /// What `pwrite` says.
    pub(crate) fn write(&mut self, offset: usize, bytes: &[u8]) -> io::Result<()> {
        match self {
            Store::Mapped(mapping) | Store::Memory(mapping) => {
                mapping.write(offset, bytes);
                Ok(())
            }
            Store::File(file) => file.file.write_all_at(bytes, offset as u64),
        }
    }

    /// Splits it: everything below `frozen` can be read, everything above be appended to.
    pub(crate) fn split(self, frozen: usize) -> (StoreWriter, StoreReader) {
        match self {
            Store::Mapped(mapping) => {
                let (writer, reader) = append_pair(mapping, DATA_START, frozen);
                (StoreWriter::Mapped(writer), StoreReader::Mapped(reader))
            }
            Store::Memory(mapping) => {
                let (writer, reader) = append_pair(mapping, DATA_START, frozen);
                (StoreWriter::Mapped(writer), StoreReader::Memory(reader))
            }
            Store::File(file) => {
                let file = Arc::new(file);
                (StoreWriter::File(Arc::clone(&file)), StoreReader::File(file))
            }
        }
    }
}

impl StoreWriter {
    /// Length in bytes.
    #[allow(clippy::len_without_is_empty)]
    pub(crate) fn len(&self) -> usize {
        match self {
            StoreWriter::Mapped(writer) => writer.mapping().len(),
            StoreWriter::File(file) => file.len,
        }
    }

    /// Writes `parts` one behind the other to `offset`, above the frozen mark.
    ///
    /// Gives them back as they were written, where whoever wants to see them would have to read
    /// them.
    ///
    /// # Errors
    ///
    /// What `pwrite` says; or that the mapping is dead.
    pub(crate) fn write(&mut self, offset: usize, parts: &[&[u8]]) -> io::Result<Option<Copied>> {
        match self {
            StoreWriter::Mapped(writer) => {
                writer.write(offset, parts);
                self.check().map(|()| None)
            }
            StoreWriter::File(file) => {
                let bytes = parts.concat();
                file.file.write_all_at(&bytes, offset as u64)?;
                Ok(Some(Copied { start: offset, bytes }))
            }
        }
    }

    /// Raises the frozen mark: what is below is never written again.
    pub(crate) fn freeze(&mut self, through: usize) {
        match self {
            StoreWriter::Mapped(writer) => writer.freeze(through),
            // Nobody can slice a file.
            StoreWriter::File(_) => {}
        }
    }

    /// Stores the word `committed`: the one store that makes groups count.
    ///
    /// # Errors
    ///
    /// As [`StoreWriter::write`].
    pub(crate) fn store_committed(&self, word: u64) -> io::Result<()> {
        match self {
            StoreWriter::Mapped(writer) => {
                // Release: the group's bytes are in the mapping before; recovery is the partner.
                writer.mapping().atomic_u64(COMMITTED).store(word, Ordering::Release);
                self.check()
            }
            StoreWriter::File(file) => {
                file.file.write_all_at(&word.to_le_bytes(), COMMITTED as u64)
            }
        }
    }

    /// Makes `range` durable.
    ///
    /// # Errors
    ///
    /// After one, nothing that the kernel says about these pages is to be believed: never sync
    /// again.
    pub(crate) fn sync(&self, range: Range<usize>) -> io::Result<()> {
        match self {
            StoreWriter::Mapped(writer) => {
                writer.mapping().sync(range)?;
                self.check()
            }
            StoreWriter::File(file) => file.file.sync(),
        }
    }

    /// Lets the kernel take the pages back.
    pub(crate) fn forget_pages(&self) {
        if let StoreWriter::Mapped(writer) = self {
            writer.mapping().forget_pages();
        }
    }

    fn check(&self) -> io::Result<()> {
        match self {
            StoreWriter::Mapped(writer) if writer.mapping().is_dead() => {
                Err(io::Error::other(DEAD))
            }
            StoreWriter::Mapped(_) | StoreWriter::File(_) => Ok(()),
        }
    }
}

impl StoreReader {
    /// Length in bytes.
    #[allow(clippy::len_without_is_empty)]
    pub(crate) fn len(&self) -> usize {
        match self {
            StoreReader::Mapped(reader) | StoreReader::Memory(reader) => reader.mapping().len(),
            StoreReader::File(file) => file.len,
        }
    }

    /// Whether it is memory without a file.
    pub(crate) fn is_memory(&self) -> bool {
        matches!(self, StoreReader::Memory(_))
    }

    /// Whether pages of it were lost: then nothing in it is to be believed without its checksum.
    pub(crate) fn is_dead(&self) -> bool {
        match self {
            StoreReader::Mapped(reader) | StoreReader::Memory(reader) => reader.mapping().is_dead(),
            StoreReader::File(_) => false,
        }
    }

    /// Bytes below the frozen mark, without a copy; `None` where they must be loaded.
    pub(crate) fn slice(&self, range: Range<usize>) -> Option<&[u8]> {
        match self {
            StoreReader::Mapped(reader) | StoreReader::Memory(reader) => Some(reader.slice(range)),
            StoreReader::File(_) => None,
        }
    }

    /// Copies bytes out, words that may change included.
    ///
    /// # Errors
    ///
    /// What `pread` says.
    pub(crate) fn read_into(&self, offset: usize, target: &mut [u8]) -> io::Result<()> {
        match self {
            StoreReader::Mapped(reader) | StoreReader::Memory(reader) => {
                reader.mapping().read_into(offset, target);
                Ok(())
            }
            StoreReader::File(file) => file.read_into(offset, target),
        }
    }

    /// The consecutive words at `offset`; 0 where one cannot be read.
    pub(crate) fn words<const COUNT: usize>(&self, offset: usize) -> [u64; COUNT] {
        match self {
            StoreReader::Mapped(reader) | StoreReader::Memory(reader) => {
                let word = |index| reader.mapping().atomic_u64(offset + 8 * index);
                // Acquire: partner is the store in `store_words`, of this process or a dead one.
                std::array::from_fn(|index| word(index).load(Ordering::Acquire))
            }
            StoreReader::File(file) => file.words(offset),
        }
    }

    /// Stores consecutive words, the first one last.
    ///
    /// # Errors
    ///
    /// What `pwrite` says: then the words hold in this process, and the next store tries again.
    pub(crate) fn store_words(&self, offset: usize, words: &[u64]) -> io::Result<()> {
        match self {
            StoreReader::Mapped(reader) | StoreReader::Memory(reader) => {
                for (index, word) in words.iter().enumerate().rev() {
                    // Release: a kill before the last store leaves words that do not fit together.
                    reader.mapping().atomic_u64(offset + 8 * index).store(*word, Ordering::Release);
                }
                Ok(())
            }
            StoreReader::File(file) => file.store_words(offset, words),
        }
    }

    /// The store whole again; the reader back while a writer still appends to it.
    ///
    /// # Errors
    ///
    /// The reader itself.
    pub(crate) fn into_store(self) -> Result<Store, StoreReader> {
        match self {
            StoreReader::Mapped(reader) => {
                reader.into_mapping().map(Store::Mapped).map_err(StoreReader::Mapped)
            }
            StoreReader::Memory(reader) => {
                reader.into_mapping().map(Store::Memory).map_err(StoreReader::Memory)
            }
            StoreReader::File(file) => {
                Arc::try_unwrap(file).map(Store::File).map_err(StoreReader::File)
            }
        }
    }
}

/// A file behind `pread` and `pwrite`.
#[derive(Debug)]
pub(crate) struct FileBytes {
    file: Box<dyn DiskFile>,
    len: usize,
    /// Words that the disk refused, by their offset.
    unsaved: Mutex<BTreeMap<usize, u64>>,
}

impl FileBytes {
    fn of(file: Box<dyn DiskFile>) -> io::Result<FileBytes> {
        let len = usize::try_from(file.bytes_len()?).unwrap_or(usize::MAX);
        Ok(FileBytes { file, len, unsaved: Mutex::default() })
    }

    /// The bytes at `offset`, with the words that the disk refused. After an error `target` holds
    /// what could be read.
    fn read_into(&self, offset: usize, target: &mut [u8]) -> io::Result<()> {
        let read = self.read_file(offset, target);
        for (at, word) in self.unsaved.lock().range(offset..offset + target.len().saturating_sub(7))
        {
            target[at - offset..at - offset + 8].copy_from_slice(&word.to_le_bytes());
        }
        read
    }

    /// What somebody cut off reads as zeros, as it does behind a mapping.
    fn read_file(&self, offset: usize, target: &mut [u8]) -> io::Result<()> {
        let mut done = 0;
        while done < target.len() {
            match self.file.read_at(&mut target[done..], (offset + done) as u64) {
                Ok(0) => {
                    target[done..].fill(0);
                    break;
                }
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn words<const COUNT: usize>(&self, offset: usize) -> [u64; COUNT] {
        let mut bytes = [[0; 8]; COUNT];
        let _zeros_where_it_failed = self.read_into(offset, bytes.as_flattened_mut());
        bytes.map(u64::from_le_bytes)
    }

    fn store_words(&self, offset: usize, words: &[u64]) -> io::Result<()> {
        let mut unsaved = self.unsaved.lock();
        while let Some((at, word)) = unsaved.first_key_value().map(|(at, word)| (*at, *word)) {
            if self.file.write_all_at(&word.to_le_bytes(), at as u64).is_err() {
                break;
            }
            unsaved.remove(&at);
        }
        let bytes: Vec<u8> = words.iter().flat_map(|word| word.to_le_bytes()).collect();
        let stored = self.file.write_all_at(&bytes, offset as u64);
        for (index, word) in words.iter().enumerate() {
            let at = offset + 8 * index;
            match stored {
                // An older value of it may still be waiting.
                Ok(()) => unsaved.remove(&at),
                Err(_) => unsaved.insert(at, *word),
            };
        }
        stored
    }
}
