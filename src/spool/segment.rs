//! One segment, from an empty file over its groups to an empty file again.
//!
//! Owns the file's name and the words in it that change. Where the bytes are is `store`'s.
//! Invariants:
//! * Bytes that do not change are seen only where they are frozen, or through a copy.
//! * A released segment keeps its name and header until [`FreeSegment::activate`] gives it the next
//!   number. Every step of that can be the last one before a crash.

use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering;
use std::sync::atomic::fence;

use crate::spool::disk::Directory;
use crate::spool::disk::Disk;
use crate::spool::format;
use crate::spool::format::Address;
use crate::spool::format::COMMITTED;
use crate::spool::format::DATA_START;
use crate::spool::format::FRAME_BINDINGS;
use crate::spool::format::FRAME_STATE;
use crate::spool::format::FRAME_WORDS_BYTES;
use crate::spool::format::SegmentHeader;
use crate::spool::scan;
use crate::spool::scan::Source;
use crate::spool::store::Copied;
use crate::spool::store::Store;
use crate::spool::store::StoreReader;
use crate::spool::store::StoreWriter;
use crate::spool::types::Binding;
use crate::sys::faults::Point;
use crate::sys::faults::crash_point;

/// Extension of a segment file.
pub(crate) const SEGMENT_EXTENSION: &str = "seg";

/// A segment file that was never used: allocated ahead, never held a group.
pub(crate) const NEW_SEGMENT_FILE: &str = "next.new";

/// The unit of `st_blocks`, whatever the file system (stat(2)).
pub(crate) const BLOCK_BYTES: u64 = 512;

/// The file name of a segment.
pub(crate) fn segment_name(number: u64) -> String {
    format!("{number:020}.{SEGMENT_EXTENSION}")
}

/// A segment that holds, or held, groups: what the reader and all frames share.
#[derive(Debug)]
pub(crate) struct Segment {
    /// Whose it is, and its number.
    pub address: Address,
    /// Position of its first group in the stream of bytes that this process committed.
    pub start: u64,
    pub(super) view: StoreReader,
    /// None of one in memory.
    path: Option<PathBuf>,
    /// Its disk failed: shared with the writer, who finds out.
    is_suspect: Arc<AtomicBool>,
    /// A copy of it in a file, while batches of it are on their way from here; it may need one
    /// itself.
    copy: OnceLock<Box<Segment>>,
}

/// The bytes of a segment to look at: the segment's own where they are mapped, else a copy of a
/// part.
#[derive(Clone, Debug)]
pub(crate) struct SegmentBytes {
    /// The segment.
    pub segment: Arc<Segment>,
    copy: Option<Arc<Copied>>,
}

/// How far a frame has come: the words of it that change.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The number of its state.
    pub state: u8,
    /// Slot, generation and content of its newest whole binding.
    newest: Option<(usize, u32, Binding)>,
}

impl Progress {
    /// What it was bound to last.
    pub(crate) fn binding(&self) -> Option<Binding> {
        self.newest.map(|(_, _, binding)| binding)
    }
}

impl Source for SegmentBytes {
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
    /// Of a part of `segment` that is at hand.
    pub(crate) fn copied(segment: Arc<Segment>, copy: Copied) -> Self {
        Self { segment, copy: Some(Arc::new(copy)) }
    }

    /// The file of a segment without other handles was renamed to `path`.
    pub(super) fn rename(&mut self, path: PathBuf) {
        Arc::get_mut(&mut self.segment).expect("this is the only handle").path = Some(path);
    }

    /// Whether it is a copy, which is worth keeping.
    pub(crate) fn is_copy(&self) -> bool {
        self.copy.is_some()
    }

    /// Whether it shows all of `range`.
    pub(crate) fn shows(&self, range: &Range<usize>) -> bool {
        self.copy.as_ref().is_none_or(|copy| copy.shows(range))
    }
}

impl Segment {
    /// Opens a file that a dead process left; nothing in it is trusted, and nothing is appended.
    ///
    /// # Errors
    ///
    /// What the system says; `InvalidData` when it is too short to hold a group.
    pub(crate) fn open(
        directory: &Directory,
        path: PathBuf,
        address: Address,
    ) -> io::Result<Segment> {
        let store = Store::open(directory, &path)?;
        let bytes = store.len();
        let (_, view) = store.split(bytes);
        let (path, is_suspect) = (Some(path), Arc::default());
        Ok(Segment { address, start: 0, view, path, is_suspect, copy: OnceLock::new() })
    }

    /// The same in its place of the stream that this process committed.
    pub(super) fn at(self, start: u64) -> Segment {
        Segment { start, ..self }
    }

    /// The file, unless the segment is in memory alone.
    pub(super) fn path(&self) -> Option<&PathBuf> {
        self.newest_copy().path.as_ref()
    }

    /// The bytes of `range`, copied where they are not mapped.
    ///
    /// # Errors
    ///
    /// What `pread` says, or that there is no memory for the copy.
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
        // Where there is a copy, this one's disk had failed: the kernel may have forgotten what it
        // could not write.
        self.newest_copy().view.read_into(range.start, &mut bytes)?;
        Ok(SegmentBytes::copied(segment, Copied { start: range.start, bytes }))
    }

    /// The bytes of whole groups, if the file says a possible number.
    pub(crate) fn committed(&self) -> Option<usize> {
        let [word] = self.view.words(COMMITTED);
        format::committed_bytes(word)
    }

    /// What its header says, if that is valid and the segment is compacted.
    pub(super) fn compacted(&self) -> Option<format::Compacted> {
        let mut header = [0; format::SEGMENT_HEADER_BYTES];
        self.view.read_into(0, &mut header).ok()?;
        SegmentHeader::decode(&header).ok()?.compacted
    }

    /// Length in bytes.
    pub(crate) fn bytes_len(&self) -> u64 {
        self.view.len() as u64
    }

    /// Whether it is in memory alone.
    pub(crate) fn is_memory(&self) -> bool {
        self.view.is_memory()
    }

    /// Whether pages of it were lost: then nothing in it is to be believed without its checksum.
    pub(crate) fn is_dead(&self) -> bool {
        self.view.is_dead()
    }

    /// Whether it should be written to another file: it is in memory alone, or its disk failed.
    pub(crate) fn wants_home(&self) -> bool {
        let newest = self.newest_copy();
        // Acquire: partner is the store in `Active::give_up`.
        newest.is_memory() || newest.is_suspect.load(Ordering::Acquire)
    }

    fn newest_copy(&self) -> &Segment {
        self.copy.get().map_or(self, |copy| copy.newest_copy())
    }

    /// Looks whether its file still has its name; one that nobody would find needs another file.
    pub(crate) fn find_lost_name(&self, disk: &dyn Disk) {
        let newest = self.newest_copy();
        if newest.path.as_ref().is_some_and(|path| matches!(disk.exists(path), Ok(false))) {
            newest.lose_file();
        }
    }

    /// Its file is out of reach from now on, though still mapped: it needs another one.
    pub(crate) fn lose_file(&self) {
        // Release: partner is the load in `wants_home`.
        self.newest_copy().is_suspect.store(true, Ordering::Release);
    }

    /// From now on what changes here changes in `copy`, too: a crash finds it there.
    pub(super) fn set_copy(&self, copy: Segment) {
        let first = self.newest_copy().copy.set(Box::new(copy));
        debug_assert!(first.is_ok(), "a segment with a copy wants no other one");
    }

    /// Whether a crash would take it with the process.
    pub(crate) fn is_memory_alone(&self) -> bool {
        self.is_memory() && self.copy.get().is_none()
    }

    /// What is stored about the end of the frame at `offset`.
    pub(crate) fn progress(&self, offset: usize) -> Progress {
        // All of it at one look: behind `pread` each costs a call.
        let words: [u64; FRAME_WORDS_BYTES / 8] = self.view.words(offset + FRAME_STATE);
        let slots = FRAME_BINDINGS.map(|slot| {
            let first = (slot - FRAME_STATE) / 8;
            std::array::from_fn(|index| words[first + index])
        });
        let newest = scan::newest_binding(&self.address, offset, &slots);
        Progress { state: format::state_number(words[0]), newest }
    }

    /// Stores the state of the frame at `offset`.
    ///
    /// # Errors
    ///
    /// As [`StoreReader::store_words`]: it holds in this process all the same.
    pub(crate) fn set_state(&self, offset: usize, number: u8) -> io::Result<()> {
        self.store_words(offset + FRAME_STATE, &[format::state_word(number)])
    }

    /// Stores a binding beside the newest one: at every instant one of the two is whole.
    ///
    /// # Errors
    ///
    /// As [`StoreReader::store_words`]: it holds in this process all the same.
    pub(crate) fn set_binding(&self, offset: usize, binding: &Binding) -> io::Result<()> {
        let (slot, generation) = match self.progress(offset).newest {
            Some((slot, generation, _)) => (1 - slot, generation.wrapping_add(1)),
            None => (0, 1),
        };
        let words = format::encode_binding(&self.address, offset, generation, binding);
        let at = offset + FRAME_BINDINGS[slot];
        // The first word, with the checksum, is stored last, so a torn slot is invalid.
        if cfg!(feature = "crash_points") {
            self.store_words(at + 8, &words[1..])?;
            crash_point(Point::HalfBound);
        }
        self.store_words(at, &words)
    }

    pub(super) fn store_words(&self, at: usize, words: &[u64]) -> io::Result<()> {
        let stored = self.view.store_words(at, words);
        self.copy.get().map_or(Ok(()), |copy| copy.store_words(at, words)).and(stored)
    }

    /// The file, for another use; `self` back while the writer still appends to it.
    ///
    /// # Errors
    ///
    /// The segment itself.
    pub(crate) fn into_free(self) -> Result<FreeSegment, Segment> {
        let Segment { address, start, view, path, is_suspect, copy } = self;
        match view.into_store() {
            Ok(store) => {
                // Acquire: as in `wants_home`.
                let is_suspect = is_suspect.load(Ordering::Acquire);
                let path = copy.into_inner().map_or(path, |copy| copy.into_newest_path());
                Ok(FreeSegment { store, path, is_suspect })
            }
            Err(view) => Err(Segment { address, start, view, path, is_suspect, copy }),
        }
    }

    fn into_newest_path(self) -> Option<PathBuf> {
        self.copy.into_inner().map_or(self.path, |copy| copy.into_newest_path())
    }
}

/// Bytes that the segment files in `dir` occupy; a directory or file that is gone occupies none.
pub(crate) fn occupied_bytes(dir: &Path) -> u64 {
    let is_segment = |entry: &fs::DirEntry| {
        let path = entry.path();
        path.extension().is_some_and(|extension| extension == SEGMENT_EXTENSION)
            || entry.file_name() == NEW_SEGMENT_FILE
    };
    let files = fs::read_dir(dir).into_iter().flatten().flatten().filter(is_segment);
    files.filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * BLOCK_BYTES).sum()
}

/// A segment file that holds nothing: new, or released.
#[derive(Debug)]
pub(crate) struct FreeSegment {
    store: Store,
    path: Option<PathBuf>,
    is_suspect: bool,
}

/// A free segment that became the active one.
pub(crate) struct Activated {
    /// The appending half.
    pub writer: StoreWriter,
    /// The reading half.
    pub segment: Segment,
    /// To be set when its disk fails.
    pub is_suspect: Arc<AtomicBool>,
}

impl FreeSegment {
    /// Allocates a new file and all of its blocks.
    ///
    /// # Errors
    ///
    /// What the system says; then nothing stays allocated.
    pub(crate) fn create(directory: &Directory, segment_bytes: u64) -> io::Result<FreeSegment> {
        let path = directory.path.join(NEW_SEGMENT_FILE);
        // Left by a try whose file could not be removed.
        let store = match Store::create(directory, &path, segment_bytes) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                directory.disk.remove(&path)?;
                Store::create(directory, &path, segment_bytes)?
            }
            created => created?,
        };
        crash_point(Point::SegmentAllocated);
        Ok(FreeSegment { store, path: Some(path), is_suspect: false })
    }

    /// Memory in place of a file.
    ///
    /// # Errors
    ///
    /// What the system says.
    pub(crate) fn in_memory(segment_bytes: u64) -> io::Result<FreeSegment> {
        Ok(FreeSegment { store: Store::in_memory(segment_bytes)?, path: None, is_suspect: false })
    }

    /// Length of the file.
    pub(crate) fn segment_bytes(&self) -> u64 {
        self.store.len() as u64
    }

    /// Whether it is memory, not a file.
    pub(crate) fn is_memory(&self) -> bool {
        self.store.is_memory()
    }

    /// Whether its file still has its name; memory needs none.
    pub(crate) fn has_its_name(&self, disk: &dyn Disk) -> bool {
        self.path.as_ref().is_none_or(|path| disk.exists(path).unwrap_or(false))
    }

    /// Whether it can be used again.
    pub(crate) fn is_usable(&self) -> bool {
        !(self.is_memory() || self.is_suspect || self.store.is_dead())
    }

    /// Removes the file.
    ///
    /// One that somebody else removed is no error. Nor is one of the user that we were: whoever
    /// finds that removes it.
    ///
    /// # Errors
    ///
    /// What the system says; the file is then left to the next recovery.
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

    /// Makes it the segment `address`, empty, with its groups starting at `start` of the stream.
    ///
    /// A crash after any step leaves a file that recovery knows to be empty:
    /// 1. `committed` is zero, under the old name and header.
    /// 2. The header is new. Old bytes no longer fit their address.
    /// 3. The name is new.
    ///
    /// # Errors
    ///
    /// The segment, still free, and what the system said.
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
        let is_suspect = Arc::<AtomicBool>::default();
        let shared = Arc::clone(&is_suspect);
        let copy = OnceLock::new();
        let segment = Segment { address, start, view, path, is_suspect: shared, copy };
        Ok(Activated { writer, segment, is_suspect })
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

    use crate::common::ids::InstanceId;
    use crate::spool::disk::SystemDisk;
    use crate::spool::store::StoreKind;
    use crate::spool::types::Options;

    fn directory(path: &Path, store: StoreKind) -> Directory {
        let options = Options { store: Some(store), ..Options::default() };
        Directory::new(Arc::new(SystemDisk), path, &options)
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
    fn a_name_that_cannot_be_given_leaves_the_segment_free() {
        let dir = tempfile::tempdir().unwrap();
        let directory_of = |path: &Path| directory(path, StoreKind::Mapped);
        let free = FreeSegment::create(&directory_of(dir.path()), 64 << 10).unwrap();
        let address = Address { instance: InstanceId([1; 16]), segment: 1 };
        let missing = directory_of(&dir.path().join("missing"));
        let (free, _) = free.activate(&missing, address, 0).err().unwrap();
        assert!(free.activate(&directory_of(dir.path()), address, 0).is_ok());
    }
}
