//! Files whose blocks are all there before the first byte counts.
//!
//! A sparse file behind a mapping turns a full disk into a signal; behind `pwrite`, into a surprise
//! later.

use std::fs;
use std::fs::File;
use std::fs::OpenOptions;
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::sys::faults::Point;
use crate::sys::faults::crash_point;
use crate::sys::file::open_private;
use crate::sys::os;
use crate::sys::signals;

/// Allocated by one call: some 0.3 ms on tmpfs.
const PIECE_BYTES: usize = 1 << 20;

/// Creates the file `path` (mode 0600, must not exist) with `bytes` allocated zeros.
///
/// Blocks on the disk. On any error the file is gone again and no block stays allocated.
///
/// # Errors
///
/// What `open` or `fallocate` say; `FileTooLarge` where `RLIMIT_FSIZE` is lower (the kernel would
/// send a fatal signal).
pub(crate) fn create_allocated(path: &Path, bytes: u64) -> io::Result<File> {
    let options = &mut OpenOptions::new();
    let file = open_private(path, options.read(true).write(true).create_new(true))?;
    crash_point(Point::SegmentCreated);
    match preallocate(&file, bytes) {
        Ok(()) => Ok(file),
        Err(error) => {
            discard(&file, path);
            Err(error)
        }
    }
}

/// Like [`create_allocated`], but the file is one hole.
pub(super) fn create_sparse(path: &Path, bytes: u64) -> io::Result<File> {
    if bytes > file_bytes_limit()? {
        return Err(io::Error::from_raw_os_error(libc::EFBIG));
    }
    let file = create_allocated(path, 0)?;
    file.set_len(bytes).inspect_err(|_| discard(&file, path))?;
    Ok(file)
}

/// Removes a file that could not be made whole. ext4 keeps the blocks of a failed fallocate until
/// the file shrinks. Both are best effort: the first error is the one to report.
pub(super) fn discard(file: &File, path: &Path) {
    let _ = file.set_len(0);
    let _ = fs::remove_file(path);
}

/// Allocates real blocks, so that no later store can meet a full disk.
pub(super) fn preallocate(file: &File, bytes: u64) -> io::Result<()> {
    if bytes > file_bytes_limit()? {
        return Err(io::Error::from_raw_os_error(libc::EFBIG));
    }
    let length = libc::off_t::try_from(bytes)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "too many bytes for a file"))?;
    let allocated = piece_by_piece(length, |at, length| os::allocate(file, at, length));
    match allocated.as_ref().map_err(io::Error::raw_os_error) {
        Err(Some(libc::EOPNOTSUPP | libc::ENOSYS)) => write_zeros(file, bytes),
        _ => allocated,
    }
}

/// Calls `allocate` with offsets and lengths that cover `length` bytes. No signal interrupts it,
/// and none is held back for longer than a piece takes: until 2024 tmpfs gave a whole call's pages
/// back when a signal came, so the timer of a profiler kept a large one from ever ending.
fn piece_by_piece(
    length: libc::off_t,
    mut allocate: impl FnMut(libc::off_t, libc::off_t) -> io::Result<()>,
) -> io::Result<()> {
    for at in (0..length).step_by(PIECE_BYTES) {
        let _blocked = signals::block_all();
        while let Err(error) = allocate(at, (length - at).min(PIECE_BYTES as libc::off_t)) {
            if error.kind() != io::ErrorKind::Interrupted {
                return Err(error);
            }
        }
    }
    Ok(())
}

/// Gives the blocks of a file back that is still mapped: it reads as zeros then, and whoever
/// touches it lives.
///
/// # Errors
///
/// What `fallocate` says, for an empty file too.
pub(crate) fn give_back(file: &File) -> io::Result<()> {
    let length = libc::off_t::try_from(file.metadata()?.len()).unwrap_or(libc::off_t::MAX);
    os::deallocate(file, length)
}

/// Where the file system cannot allocate ahead; libc's emulation is not relied on.
fn write_zeros(file: &File, bytes: u64) -> io::Result<()> {
    let zeros = [0u8; 64 * 1024];
    let mut at = 0;
    while at < bytes {
        let part = usize::try_from(bytes - at).unwrap_or(usize::MAX).min(zeros.len());
        file.write_all_at(&zeros[..part], at)?;
        at += part as u64;
    }
    Ok(())
}

/// `RLIMIT_FSIZE`: beyond it `fallocate` kills the process with SIGXFSZ.
fn file_bytes_limit() -> io::Result<u64> {
    let mut limit = MaybeUninit::<libc::rlimit>::uninit();
    // SAFETY: `limit` has room for the result.
    if unsafe { libc::getrlimit(libc::RLIMIT_FSIZE, limit.as_mut_ptr()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: `getrlimit` returned 0, so it filled in the structure.
    Ok(unsafe { limit.assume_init() }.rlim_cur)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;
    use std::sync::atomic::AtomicU32;
    use std::sync::atomic::Ordering;

    #[test]
    fn what_is_given_back_keeps_its_length_and_no_block() {
        let dir = tempfile::tempdir().unwrap();
        let file = create_allocated(&dir.path().join("file"), 1 << 20).unwrap();
        assert!(file.metadata().unwrap().blocks() > 0);
        give_back(&file).unwrap();
        let metadata = file.metadata().unwrap();
        assert_eq!((metadata.len(), metadata.blocks()), (1 << 20, 0));
    }

    /// Signals that a thread of the next test has taken.
    static TAKEN: AtomicU32 = AtomicU32::new(0);

    extern "C" fn take(_signal: libc::c_int) {
        // Relaxed: read by the same thread.
        TAKEN.fetch_add(1, Ordering::Relaxed);
    }

    #[test]
    fn signals_neither_end_an_allocation_nor_wait_for_all_of_it() {
        // SAFETY: the handler calls only what a handler may.
        unsafe { libc::signal(libc::SIGUSR2, take as *const () as usize) };
        let length = 5 * PIECE_BYTES as libc::off_t / 2;
        let mut pieces = Vec::new();
        let outcome = piece_by_piece(length, |at, length| {
            // Relaxed, both: see `take`.
            let before = TAKEN.load(Ordering::Relaxed);
            // SAFETY: of the calling thread; a handler is installed.
            unsafe { libc::raise(libc::SIGUSR2) };
            assert_eq!(TAKEN.load(Ordering::Relaxed), before, "tmpfs would begin again, for ever");
            pieces.push((at, length, before));
            Ok(())
        });
        outcome.unwrap();
        let piece = PIECE_BYTES as libc::off_t;
        assert_eq!(pieces, [(0, piece, 0), (piece, piece, 1), (2 * piece, piece / 2, 2)]);
    }

    #[test]
    fn zeros_are_written_where_nothing_can_be_allocated() {
        let file = tempfile::tempfile().unwrap();
        write_zeros(&file, 150_000).unwrap();
        let metadata = file.metadata().unwrap();
        assert_eq!(metadata.len(), 150_000);
        assert!(metadata.blocks() * 512 >= 150_000);
    }
}
