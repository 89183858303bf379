//! The life cycle of a segment: free, active, read and released for reuse.
//!
//! This module manages the file's name and its mutable words, and `store` its bytes. Invariants:
//!
//! * Immutable bytes are read only below the frozen offset, or through a copy.
//! * A released segment keeps its name and header until [`FreeSegment::activate`] gives it the next
//!   number. A crash after any step of that is safe.

use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::sync::{Arc, OnceLock};
use std::{fs, io};

use crate::storage::spool::disk::{Directory, Disk};
use crate::storage::spool::format::{
    Address, COMMITTED, DATA_START, FRAME_SEND_STATES, FRAME_STATE, FRAME_WORDS_BYTES,
    SegmentHeader,
};
use crate::storage::spool::scan::ScanSource;
use crate::storage::spool::store::{CopiedRange, Store, StoreReader, StoreWriter};
use crate::storage::spool::types::SendState;
use crate::storage::spool::{format, scan};
use crate::sys::faults::{Point, crash_point};

/// Extension of a segment file.
pub(crate) const SEGMENT_EXTENSION: &str = "seg";

/// The name of a preallocated segment file until it is first used.
pub(crate) const NEW_SEGMENT_FILE: &str = "next.new";

/// The unit of `st_blocks`, whatever the file system (stat(2)).
pub(crate) const BLOCK_BYTES: u64 = 512;

/// The file name of a segment.
pub(crate) fn segment_name(number: u64) -> String {
    format!("{number:020}.{SEGMENT_EXTENSION}")
}

/// An open segment, shared by the reader and the `Frame` handles that point into it.
#[derive(Debug)]
pub(crate) struct Segment {
    pub address: Address,
    /// The number of bytes that this process committed to earlier segments.
    pub start: u64,
    pub(super) view: StoreReader,
    /// The path of the segment's file, or `None` for a segment in memory.
    path: Option<PathBuf>,
    /// Whether an I/O error has occurred on the segment's file. The writer shares this flag.
    has_failed: Arc<AtomicBool>,
    /// A copy of this segment in a new file. It is set if the segment had to move out of memory or
    /// a failed file while the sender still held `Frame` handles into it. If the new file fails,
    /// the copy gets a copy of its own.
    copy: OnceLock<Box<Segment>>,
}

/// A readable view of a segment: the mapping itself, or else a copy of a byte range.
#[derive(Clone, Debug)]
pub(crate) struct SegmentBytes {
    pub segment: Arc<Segment>,
    copy: Option<Arc<CopiedRange>>,
}

/// The mutable state of a stored batch: its outcome and its saved send state.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FrameState {
    /// The outcome of the batch as a whole, as one of the `STATE_*` values.
    pub state: u8,
    /// The batch's current send state, or `None` if none is saved.
    newest: Option<scan::SendStateCopy>,
}

impl FrameState {
    pub(crate) fn send_state(&self) -> Option<SendState> {
        self.newest.map(|copy| copy.send_state)
    }
}

impl ScanSource for SegmentBytes {
    fn bytes_len(&self) -> usize {
        self.segment.view.len()
    }

    fn bytes(&self, range: Range<usize>) -> &[u8] {
        match &self.copy {
            Some(copy) => copy.slice(range),
            None => self.segment.view.slice(range).expect("a file's bytes come with a copy"),
        }
    }
}

impl SegmentBytes {
    /// Creates a view of `segment` that reads from `copy`, a range of its bytes that is already in
    /// memory. This is for segments that are not memory-mapped.
    pub(crate) fn copied(segment: Arc<Segment>, copy: CopiedRange) -> Self {
        Self { segment, copy: Some(Arc::new(copy)) }
    }

    /// Updates the segment's stored path after its file was renamed. Panics if another handle to
    /// the segment exists.
    pub(super) fn rename(&mut self, path: PathBuf) {
        Arc::get_mut(&mut self.segment).expect("this is the only handle").path = Some(path);
    }

    /// Whether this view holds bytes that were read into memory, rather than borrowing a mapping.
    /// Only such a view is worth caching.
    pub(crate) fn is_copy(&self) -> bool {
        self.copy.is_some()
    }

    /// Whether all bytes at the segment offsets `range` can be read through this value. That is
    /// always true for a mapped segment.
    pub(crate) fn contains(&self, range: &Range<usize>) -> bool {
        self.copy.as_ref().is_none_or(|copy| copy.contains(range))
    }
}

impl Segment {
    /// Opens an existing segment file, which is never appended to. Its contents are not verified.
    ///
    /// # Errors
    ///
    /// `InvalidData` if the file is shorter than a segment's header page, or any I/O error.
    pub(crate) fn open(
        directory: &Directory,
        path: PathBuf,
        address: Address,
    ) -> io::Result<Segment> {
        let store = Store::open(directory, &path)?;
        let bytes = store.len();
        let (_, view) = store.split(bytes);
        let path = Some(path);
        let has_failed = Arc::default();
        Ok(Segment { address, start: 0, view, path, has_failed, copy: OnceLock::new() })
    }

    /// Returns the segment with its `start` field set: the number of bytes that this process
    /// committed to earlier segments.
    pub(super) fn with_start(self, start: u64) -> Segment {
        Segment { start, ..self }
    }

    /// Returns the path of the segment's current file, or `None` if it exists only in memory.
    pub(super) fn path(&self) -> Option<&PathBuf> {
        self.newest_copy().path.as_ref()
    }

    /// Returns a view of `range`, which is read into memory unless the segment is mapped.
    pub(crate) fn load(self: &Arc<Self>, range: Range<usize>) -> io::Result<SegmentBytes> {
        let segment = Arc::clone(self);
        if !matches!(self.view, StoreReader::File(_)) {
            return Ok(SegmentBytes { segment, copy: None });
        }

        let mut bytes = Vec::new();
        bytes
            .try_reserve_exact(range.len())
            .map_err(|_| io::Error::from_raw_os_error(libc::ENOMEM))?;
        bytes.resize(range.len(), 0);

        // A relocated segment is read from its replacement, because the kernel may have discarded
        // the pages that it failed to write.
        self.newest_copy().view.read_into(range.start, &mut bytes)?;
        Ok(SegmentBytes::copied(segment, CopiedRange { start: range.start, bytes }))
    }

    /// As for [`StoreReader::prefetch`].
    pub(super) fn prefetch(&self, range: Range<usize>) {
        self.view.prefetch(range);
    }

    /// Returns the length in bytes of the segment's committed data, as stored in its header page,
    /// or `None` if that stored length is corrupt.
    pub(crate) fn committed(&self) -> Option<usize> {
        let [word] = self.view.words(COMMITTED);
        format::committed_bytes(word)
    }

    /// If compaction produced this segment, returns the number of the last segment that it replaces
    /// and the offset of its trailer. Returns `None` for other segments, or if the header is
    /// invalid.
    pub(super) fn compacted(&self) -> Option<format::Compacted> {
        let mut header = [0; format::SEGMENT_HEADER_BYTES];
        self.view.read_into(0, &mut header).ok()?;
        SegmentHeader::decode(&header).ok()?.compacted
    }

    pub(crate) fn bytes_len(&self) -> u64 {
        self.view.len() as u64
    }

    /// Whether the segment was created in anonymous memory, even if it has since been copied to a
    /// file.
    pub(crate) fn is_memory(&self) -> bool {
        self.view.is_memory()
    }

    /// Whether the segment's mapping has lost pages through truncation or a disk error, so that
    /// checksums must be verified.
    pub(crate) fn is_dead(&self) -> bool {
        self.view.is_dead()
    }

    /// Whether the segment needs a new file, because it exists only in memory or its file has
    /// failed.
    pub(crate) fn needs_relocation(&self) -> bool {
        let newest = self.newest_copy();
        // Acquire: pairs with the store in `ActiveSegment::mark_failed`.
        newest.is_memory() || newest.has_failed.load(Ordering::Acquire)
    }

    fn newest_copy(&self) -> &Segment {
        self.copy.get().map_or(self, |copy| copy.newest_copy())
    }

    pub(crate) fn is_file_missing(&self, disk: &dyn Disk) -> bool {
        self.newest_copy().path.as_ref().is_some_and(|path| disk.is_missing(path))
    }

    /// Notes that the segment's file has failed or is gone, so that the segment is later copied to
    /// a new file. Its mapping stays readable.
    pub(crate) fn mark_failed(&self) {
        // Release: pairs with the load in `needs_relocation`.
        self.newest_copy().has_failed.store(true, Ordering::Release);
    }

    /// Registers `copy` as this segment's replacement in a new file. Later outcomes and send states
    /// are written to both, because recovery will read only the new file.
    pub(super) fn set_copy(&self, copy: Segment) {
        let first = self.newest_copy().copy.set(Box::new(copy));
        debug_assert!(first.is_ok(), "a segment with a copy wants no other one");
    }

    /// Whether the segment has no file, so that a crash would lose it.
    pub(crate) fn is_memory_only(&self) -> bool {
        self.is_memory() && self.copy.get().is_none()
    }

    /// Reads the outcome and the saved send state of the batch at `offset`.
    pub(crate) fn frame_state(&self, offset: usize) -> FrameState {
        // All words are read together, because an unmapped file needs a system call per read.
        let words: [u64; FRAME_WORDS_BYTES / 8] = self.view.words(offset + FRAME_STATE);
        let copies = FRAME_SEND_STATES.map(|copy| {
            let first = (copy - FRAME_STATE) / 8;
            std::array::from_fn(|index| words[first + index])
        });

        let newest = scan::newest_send_state(&self.address, offset, &copies);
        FrameState { state: format::state_number(words[0]), newest }
    }

    /// Stores `number`, a `STATE_*` value, as the outcome of the batch at `offset`.
    ///
    /// # Errors
    ///
    /// As for [`StoreReader::store_words`]. This process still sees the new value.
    pub(crate) fn set_state(&self, offset: usize, number: u8) -> io::Result<()> {
        self.store_words(offset + FRAME_STATE, &[format::state_word(number)])
    }

    /// Saves the send state of the batch at `offset`. The older of its two copies is overwritten,
    /// so that a torn write leaves the newer one intact.
    ///
    /// # Errors
    ///
    /// As for [`StoreReader::store_words`]. This process still sees the new value.
    pub(crate) fn set_send_state(&self, offset: usize, send_state: &SendState) -> io::Result<()> {
        let (place, generation) = match self.frame_state(offset).newest {
            Some(newest) => (1 - newest.place, newest.generation.wrapping_add(1)),
            None => (0, 1),
        };
        let words = format::encode_send_state(&self.address, offset, generation, send_state);
        let at = offset + FRAME_SEND_STATES[place];

        // The first word, with the checksum, is stored last, so a torn copy is invalid.
        if cfg!(feature = "crash_points") {
            self.store_words(at + 8, &words[1..])?;
            crash_point(Point::SequenceHalfSaved);
        }
        self.store_words(at, &words)
    }

    pub(super) fn store_words(&self, at: usize, words: &[u64]) -> io::Result<()> {
        let stored = self.view.store_words(at, words);
        self.copy.get().map_or(Ok(()), |copy| copy.store_words(at, words)).and(stored)
    }

    /// Frees the segment for reuse. Returns the segment as the error if the writer still appends to
    /// it.
    pub(crate) fn into_free(self) -> Result<FreeSegment, Segment> {
        let Segment { address, start, view, path, has_failed, copy } = self;
        match view.into_store() {
            Ok(store) => {
                // Acquire: as in `needs_relocation`.
                let has_failed = has_failed.load(Ordering::Acquire);
                let path = copy.into_inner().map_or(path, |copy| copy.into_newest_path());
                Ok(FreeSegment { store, path, has_failed })
            }
            Err(view) => Err(Segment { address, start, view, path, has_failed, copy }),
        }
    }

    fn into_newest_path(self) -> Option<PathBuf> {
        self.copy.into_inner().map_or(self.path, |copy| copy.into_newest_path())
    }
}

/// Returns the allocated size of the segment files in `dir`. Missing files count as zero.
pub(crate) fn occupied_bytes(dir: &Path) -> u64 {
    let is_segment = |entry: &fs::DirEntry| {
        let path = entry.path();
        path.extension().is_some_and(|extension| extension == SEGMENT_EXTENSION)
            || entry.file_name() == NEW_SEGMENT_FILE
    };
    let files = fs::read_dir(dir).into_iter().flatten().flatten().filter(is_segment);
    files.filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * BLOCK_BYTES).sum()
}

/// A new or released segment that holds no live data and is ready for use.
#[derive(Debug)]
pub(crate) struct FreeSegment {
    store: Store,
    path: Option<PathBuf>,
    has_failed: bool,
}

/// The handles to a segment that has just become the target for appends.
pub(crate) struct Activated {
    /// The writer's handle, which appends to the segment.
    pub writer: StoreWriter,
    /// The handle through which the spool's `Reader` reads the segment.
    pub segment: Segment,
    /// A flag that the spool's `Writer` sets after an I/O error on the segment's file. The segment
    /// then takes no more writes, and the `Reader` copies it to a new file.
    pub has_failed: Arc<AtomicBool>,
}

impl FreeSegment {
    /// Creates a file and allocates all its blocks. After an error, nothing stays allocated.
    pub(crate) fn create(directory: &Directory, segment_bytes: u64) -> io::Result<FreeSegment> {
        let path = directory.path.join(NEW_SEGMENT_FILE);
        // An earlier attempt may have failed to remove the file.
        let store = match Store::create(directory, &path, segment_bytes) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                directory.disk.remove(&path)?;
                Store::create(directory, &path, segment_bytes)?
            }
            created => created?,
        };
        crash_point(Point::SegmentAllocated);
        Ok(FreeSegment { store, path: Some(path), has_failed: false })
    }

    /// Creates a segment in anonymous memory.
    pub(crate) fn in_memory(segment_bytes: u64) -> io::Result<FreeSegment> {
        Ok(FreeSegment { store: Store::in_memory(segment_bytes)?, path: None, has_failed: false })
    }

    pub(crate) fn segment_bytes(&self) -> u64 {
        self.store.len() as u64
    }

    pub(crate) fn is_memory(&self) -> bool {
        self.store.is_memory()
    }

    /// Whether the segment's file still exists. Always true for a segment in memory.
    pub(crate) fn file_exists(&self, disk: &dyn Disk) -> bool {
        self.path.as_ref().is_none_or(|path| disk.exists(path).unwrap_or(false))
    }

    /// Whether the segment is an intact file that can be reused.
    pub(crate) fn is_usable(&self) -> bool {
        !(self.is_memory() || self.has_failed || self.store.is_dead())
    }

    /// Removes the file. After an error, the next recovery removes it.
    ///
    /// A missing file is not an error. Nor is a lack of permission after a change of user ID, since
    /// a process of the previous user will remove the file.
    pub(crate) fn remove(self, disk: &dyn Disk) -> io::Result<()> {
        let Some(path) = &self.path else { return Ok(()) };
        match disk.clear(path) {
            Err(error) if error.kind() != io::ErrorKind::PermissionDenied => Err(error),
            _removed_or_absent => {
                crash_point(Point::SegmentRemoved);
                Ok(())
            }
        }
    }

    /// Turns this free segment into an empty, writable one with the instance and number in
    /// `address`. `start` is the number of bytes that this process committed to earlier segments.
    ///
    /// A crash after any step leaves a file that recovery treats as empty:
    ///
    /// 1. Set the committed length to 0, while the name and header are still the old ones.
    /// 2. Write the new header, which invalidates the checksums of all old batches.
    /// 3. Rename the file.
    ///
    /// # Errors
    ///
    /// Returns the segment, which is still free, with the I/O error.
    pub(crate) fn activate(
        mut self,
        directory: &Directory,
        address: Address,
        start: u64,
    ) -> Result<Activated, (FreeSegment, io::Error)> {
        let path = match self.make_ready(directory, address) {
            Ok(path) => path,
            Err(error) => return Err((self, error)),
        };

        let (writer, view) = self.store.split(DATA_START);
        let has_failed = Arc::<AtomicBool>::default();
        let shared = Arc::clone(&has_failed);
        let copy = OnceLock::new();
        let segment = Segment { address, start, view, path, has_failed: shared, copy };
        Ok(Activated { writer, segment, has_failed })
    }

    fn make_ready(
        &mut self,
        directory: &Directory,
        address: Address,
    ) -> io::Result<Option<PathBuf>> {
        self.store.store_committed(format::committed_word(0))?;
        crash_point(Point::SegmentEmptied);

        // SeqCst: keeps the compiler from moving the header's bytes before the store above.
        fence(Ordering::SeqCst);
        let header =
            SegmentHeader { address, segment_bytes: self.segment_bytes(), compacted: None };
        self.store.write(0, &header.encode())?;
        crash_point(Point::HeaderWritten);

        let Some(old) = &self.path else { return Ok(None) };
        let path = directory.path.join(segment_name(address.segment));
        directory.disk.rename(old, &path)?;
        crash_point(Point::SegmentNamed);
        Ok(Some(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::Path;

    use crate::primitives::ids::InstanceId;
    use crate::storage::spool::disk::SystemDisk;
    use crate::storage::spool::options::{Options, StoreKind};

    fn directory(path: &Path, store: StoreKind) -> Directory {
        let options = Options { store: Some(store), ..Options::default() };
        Directory::new(Arc::new(SystemDisk::default()), path, &options)
    }

    #[test]
    fn a_recycled_segment_starts_empty_under_its_new_name() {
        for kind in [StoreKind::Mapped, StoreKind::File] {
            recycle(kind);
        }
    }

    fn recycle(kind: StoreKind) {
        let dir = tempfile::tempdir().unwrap();
        let directory = directory(dir.path(), kind);
        let address = |segment| Address { instance: InstanceId([1; 16]), segment };
        let free = FreeSegment::create(&directory, 64 << 10).unwrap();
        let Activated { writer, segment, .. } =
            free.activate(&directory, address(1), 0).ok().unwrap();
        writer.store_committed(format::committed_word(4096)).unwrap();
        let segment = segment.into_free().unwrap_err();
        assert_eq!(segment.committed(), Some(4096));
        drop(writer);

        let free = segment.into_free().unwrap();
        let Activated { segment, .. } = free.activate(&directory, address(2), 0).ok().unwrap();
        assert_eq!(segment.committed(), Some(0), "its old groups are not committed in it");
        assert!(!dir.path().join(segment_name(1)).exists());
        let bytes = fs::read(dir.path().join(segment_name(2))).unwrap();
        let header = SegmentHeader::decode(&format::array_at(&bytes, 0)).unwrap();
        assert_eq!(
            header,
            SegmentHeader { address: address(2), segment_bytes: 64 << 10, compacted: None }
        );
    }

    #[test]
    fn a_failed_rename_leaves_the_segment_free() {
        let dir = tempfile::tempdir().unwrap();
        let directory_of = |path: &Path| directory(path, StoreKind::Mapped);
        let free = FreeSegment::create(&directory_of(dir.path()), 64 << 10).unwrap();
        let address = Address { instance: InstanceId([1; 16]), segment: 1 };
        let missing = directory_of(&dir.path().join("missing"));
        let (free, _) = free.activate(&missing, address, 0).err().unwrap();
        assert!(free.activate(&directory_of(dir.path()), address, 0).is_ok());
    }
}
