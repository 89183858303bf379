//! Memory that outlives the process: MAP_SHARED mappings of files.
//!
//! Owns the mapping and its bounds. A hole, a full disk or a truncation behind a mapping is a
//! SIGBUS in the host, not an error code: so every block is allocated before it is accessed, and
//! the file is never truncated while it is mapped.
//!
//! Three ways in, none of which can make a reference to bytes that change under it, if the callers
//! keep one rule that this file cannot check: *a word that is used as an atomic is used as nothing
//! else while anybody else may use it* (it is neither sliced nor written as bytes).
//!
//! * [`Mapping`]: atomics at checked, aligned offsets, copies out, and writes under `&mut`.
//! * [`append_pair`](crate::sys::append::append_pair): a writer that appends above a *frozen* mark,
//!   and readers that slice below it. Frozen bytes never change again, until every half is gone and
//!   the mapping is whole again.
//! * [`Mapping::as_ptr`] for `ring::raw`, which has its own reasons.
//!
//! Offsets outside the mapping or misaligned are defects of ours and panic; whatever was read from
//! a file must be checked before it becomes an offset.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;

use memmap2::MmapOptions;
use memmap2::MmapRaw;

use crate::sys::allocate::create_allocated;
use crate::sys::allocate::create_sparse;
use crate::sys::allocate::discard;
use crate::sys::errno;
use crate::sys::file::open_own_file;
use crate::sys::file_id::FileId;
use crate::sys::guard::Guarded;
use crate::sys::os::{self, Advice};
use crate::sys::reopen::ReopeningFile;

/// A readable and writable mapping; unmapped when dropped. The file stays.
#[derive(Debug)]
pub struct Mapping {
    // Before the map: given up first.
    guarded: Guarded,
    map: MmapRaw,
    file_id: FileId,
    allocation: Allocation,
}

/// How the pages of a mapping get their memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Allocation {
    /// They all have it, or are private.
    Complete,
    /// On demand, with one `madvise` for a range.
    ByRange,
    /// On demand, with one system call for each page. Linux before 5.14 and gVisor lack that
    /// `madvise`, and qemu-user ignores it.
    ByPage,
}

impl Mapping {
    /// Creates the file `path` (mode 0600, must be new) with `bytes` allocated zeros and maps it.
    ///
    /// Blocks on the disk. On any error the file is gone again and no block stays allocated.
    ///
    /// # Errors
    ///
    /// What `open`, `fallocate` or `mmap` say; `FileTooLarge` where `RLIMIT_FSIZE` is lower (the
    /// kernel would send a fatal signal).
    pub fn create(path: &Path, bytes: u64) -> io::Result<Mapping> {
        let file = create_allocated(path, bytes)?;
        let mapped = Mapping::of_file(&file, bytes);
        if mapped.is_err() {
            discard(&file, path);
        }
        mapped
    }

    /// Like [`Mapping::create`], on tmpfs, but allocates only the first page. Every other byte must
    /// be passed to [`Mapping::allocate`] before it is read or written.
    pub(crate) fn create_sparse(path: &Path, bytes: u64) -> io::Result<Mapping> {
        let file = create_sparse(path, bytes)?;
        let mapped = Mapping::of_file(&file, bytes).and_then(|mut mapping| {
            for allocation in [Allocation::ByRange, Allocation::ByPage] {
                mapping.allocation = allocation;
                if mapping.allocate(0..1).is_ok() && file.metadata()?.blocks() > 0 {
                    return Ok(mapping);
                }
            }
            Err(io::ErrorKind::StorageFull.into())
        });
        mapped.inspect_err(|_| discard(&file, path))
    }

    /// Whether it was made by [`Mapping::create_sparse`].
    pub(crate) fn is_sparse(&self) -> bool {
        self.allocation != Allocation::Complete
    }

    /// Gives the pages of `range` memory, so that no access faults. Changes no byte, so other
    /// threads may be writing there. Needs no descriptor, and is async-signal-safe.
    pub(crate) fn allocate(&self, range: Range<usize>) -> io::Result<()> {
        let _errno = errno::save();
        match self.allocation {
            // If this fails, the first store takes an ordinary page fault.
            Allocation::Complete => self.ask_for_pages(range).or(Ok(())),
            Allocation::ByRange => self.ask_for_pages(range),
            Allocation::ByPage => self
                .whole_pages(range)
                .step_by(page_bytes())
                .try_for_each(|offset| os::fault_in(self.atomic_u64(offset))),
        }
    }

    /// Maps the existing regular file `path` of ours, all of it, as left by a process that is dead.
    ///
    /// # Errors
    ///
    /// What `open` or `mmap` say; `PermissionDenied` for a link, a special file or another user's;
    /// `InvalidInput` for an empty file.
    pub fn open(path: &Path) -> io::Result<Mapping> {
        let file = open_own_file(path)?;
        ReopeningFile::new(file, path).with(|file| Mapping::of_file(file, file.metadata()?.len()))
    }

    /// Private zeroed memory, the fallback where no file can be mapped: dies with the process.
    ///
    /// # Errors
    ///
    /// What `mmap` says; `InvalidInput` for zero bytes.
    pub fn anonymous(bytes: u64) -> io::Result<Mapping> {
        let map = MmapOptions::new().len(mappable(bytes)?).map_anon()?;
        let (file_id, allocation) = (FileId::default(), Allocation::Complete);
        Ok(Mapping { guarded: Guarded::default(), map: map.into(), file_id, allocation })
    }

    fn of_file(file: &File, bytes: u64) -> io::Result<Mapping> {
        let map = MmapOptions::new().len(mappable(bytes)?).map_raw(file)?;
        let file_id = FileId::of(&file.metadata()?);
        let guarded = Guarded::new(map.as_ptr(), map.len());
        Ok(Mapping { guarded, map, file_id, allocation: Allocation::Complete })
    }

    /// Which file it is of.
    pub fn file_id(&self) -> FileId {
        self.file_id
    }

    /// Whether a fault was met behind it, see [`guard`](crate::sys::guard): parts of it are zeros
    /// then, and what is written may not reach the file.
    pub fn is_dead(&self) -> bool {
        self.guarded.is_dead()
    }

    /// Lets the kernel take the pages back: they are read from the file again when they are needed.
    /// Only a hint.
    pub fn forget_pages(&self) {
        // Private pages would be lost; those are our own memory, or the guard's zeros.
        if self.guarded.is_registered() && !self.is_dead() {
            // SAFETY: the range is the whole mapping, shared with its file: no byte is lost.
            let _hint =
                unsafe { libc::madvise(self.as_ptr().cast(), self.len(), libc::MADV_DONTNEED) };
        }
    }

    /// Gives the memory of `range`, in whole pages, to the system: it reads as zeros then, and so
    /// does the file. Only a hint.
    ///
    /// # Panics
    ///
    /// When the range is not inside.
    pub fn give_back(&self, range: Range<usize>) {
        self.check(range.start, range.len());
        let is_whole = range.start.is_multiple_of(page_bytes()) && range.len() >= page_bytes();
        // Private pages have no file; their advice is another one, and they end with us.
        if is_whole && self.guarded.is_registered() {
            // SAFETY: the range is inside the mapping, which stays whole; nobody holds a reference
            // to its bytes.
            let _hint = unsafe {
                let start = self.map.as_mut_ptr().add(range.start);
                os::advise(start, range.len(), Advice::Remove)
            };
        }
    }

    /// Replaces the whole mapping with private zero pages. The file is unchanged and no longer
    /// referenced, while pointers into the mapping stay valid.
    ///
    /// If the system refuses the memory, the mapping stays as it is.
    pub(crate) fn detach(&self) {
        // SAFETY: replaces exactly the range that `self.map` owns and later unmaps. A `&Mapping`
        // gives access only through atomics and raw pointers, which tolerate changing bytes.
        let _still_mapped = unsafe { os::replace_with_zeros(self.as_ptr(), self.len()) };
    }

    /// The length in bytes.
    #[allow(clippy::len_without_is_empty)]
    pub fn len(&self) -> usize {
        self.map.len()
    }

    /// The first byte, for `ring::raw`: valid for [`Mapping::len`] bytes while `self` lives.
    ///
    /// Whoever uses it must not make references to bytes that another thread may write.
    pub fn as_ptr(&self) -> *mut u8 {
        self.map.as_mut_ptr()
    }

    /// The 64-bit word at `offset`.
    ///
    /// # Panics
    ///
    /// When `offset` is no multiple of 8 or the word is not inside.
    pub fn atomic_u64(&self, offset: usize) -> &AtomicU64 {
        self.check(offset, 8);
        assert!(offset.is_multiple_of(8), "word at {offset} is not aligned");
        // SAFETY: checked to be inside the mapping and aligned (the base is page-aligned); the
        // reference lives no longer than the mapping; the caller uses the word only atomically.
        unsafe { AtomicU64::from_ptr(self.map.as_mut_ptr().add(offset).cast()) }
    }

    /// Copies bytes out, one by one: what another thread writes meanwhile is seen in part.
    ///
    /// # Panics
    ///
    /// When the range is not inside.
    pub fn read_into(&self, offset: usize, target: &mut [u8]) {
        self.check(offset, target.len());
        for (index, byte) in target.iter_mut().enumerate() {
            // SAFETY: checked to be inside the mapping; an atomic load never makes a data race.
            let source = unsafe { AtomicU8::from_ptr(self.map.as_mut_ptr().add(offset + index)) };
            // Relaxed: the caller has synchronised with the writer, or takes what it gets.
            *byte = source.load(Ordering::Relaxed);
        }
    }

    /// Copies `source` in; exclusive, so nobody else in this process can be looking.
    ///
    /// # Panics
    ///
    /// When the range is not inside.
    pub fn write(&mut self, offset: usize, source: &[u8]) {
        self.copy_in(offset, source);
    }

    /// Faults the pages of `range` in for writing, so that no later store waits for the kernel. The
    /// caller is the only writer of these bytes.
    ///
    /// # Errors
    ///
    /// `EFAULT` or `ENOMEM` where a page cannot be had: an error here instead of a signal later.
    ///
    /// # Panics
    ///
    /// When the range is not inside.
    pub fn populate(&self, range: Range<usize>) -> io::Result<()> {
        match self.ask_for_pages(range.clone()) {
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
                self.touch(self.whole_pages(range));
                Ok(())
            }
            asked => asked,
        }
    }

    /// As [`Mapping::populate`], also while others write to the range.
    ///
    /// # Errors
    ///
    /// As there, and `EINVAL` on Linux before 5.14, which cannot do it.
    ///
    /// # Panics
    ///
    /// When the range is not inside.
    fn ask_for_pages(&self, range: Range<usize>) -> io::Result<()> {
        let range = self.whole_pages(range);
        loop {
            let start = self.as_ptr().wrapping_add(range.start);
            // SAFETY: populating changes no byte.
            match unsafe { os::advise(start, range.len(), Advice::PopulateWrite) } {
                Err(error) if matches!(error.raw_os_error(), Some(libc::EINTR | libc::EAGAIN)) => {}
                asked => return asked,
            }
        }
    }

    /// Writes the pages of `range` to the disk and waits (`msync(MS_SYNC)`).
    ///
    /// # Errors
    ///
    /// After an error the kernel may have dropped the pages as clean: a later success says nothing
    /// about them, so it must not be retried in place.
    ///
    /// # Panics
    ///
    /// When the range is not inside.
    pub fn sync(&self, range: Range<usize>) -> io::Result<()> {
        let range = self.whole_pages(range);
        self.map.flush_range(range.start, range.len())
    }

    /// One store per page that changes nothing.
    fn touch(&self, range: Range<usize>) {
        for offset in range.step_by(page_bytes()) {
            // SAFETY: inside the mapping, see `populate`; an atomic access is never a data race.
            let byte = unsafe { AtomicU8::from_ptr(self.map.as_mut_ptr().add(offset)) };
            byte.fetch_or(0, Ordering::Relaxed);
        }
    }

    fn whole_pages(&self, range: Range<usize>) -> Range<usize> {
        assert!(range.start <= range.end, "range {range:?} is reversed");
        self.check(range.start, range.len());
        let page_bytes = page_bytes();
        let end = range.end.next_multiple_of(page_bytes).min(self.len());
        range.start - range.start % page_bytes..end
    }

    /// Copies `source` in where nobody looks; the caller is the only writer of these bytes.
    pub(super) fn copy_in(&self, offset: usize, source: &[u8]) {
        self.check(offset, source.len());
        // SAFETY: the target is checked to be inside the mapping and cannot overlap `source`, since
        // no slice is ever made over bytes that may still be written; the caller is the only
        // writer.
        unsafe {
            let target = self.map.as_mut_ptr().add(offset);
            std::ptr::copy_nonoverlapping(source.as_ptr(), target, source.len());
        }
    }

    fn check(&self, offset: usize, bytes: usize) {
        assert!(
            bytes <= self.len() && offset <= self.len() - bytes,
            "{bytes} bytes at {offset} of a mapping of {}",
            self.len()
        );
    }
}

fn mappable(bytes: u64) -> io::Result<usize> {
    let fits = usize::try_from(bytes).ok().filter(|bytes| *bytes > 0);
    fits.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "nothing to map"))
}

/// The page of this machine: 4 KiB, or up to 64 KiB on ARM.
pub(super) fn page_bytes() -> usize {
    // SAFETY: sysconf touches no memory of ours.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    usize::try_from(bytes).expect("every Linux has a page size")
}

#[cfg(test)]
mod tests;
