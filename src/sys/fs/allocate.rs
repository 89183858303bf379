//! Creates files whose blocks are allocated in advance.
//!
//! With a sparse file, a full disk would raise SIGBUS in a mapping, or fail a later `pwrite`.

use std::fs::{File, OpenOptions};
use std::mem::MaybeUninit;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::{fs, io};

use crate::sys::faults::{Point, crash_point};
use crate::sys::fs::file::open_private;
use crate::sys::os;
use crate::sys::signal::signals;

/// The bytes per `fallocate` call, which take about 0.3 ms on tmpfs.
const PIECE_BYTES: usize = 1 << 20;

/// Creates a zero-filled file of `bytes` with mode 0600. It must not exist yet.
///
/// Blocks on the disk. After an error, the file is removed and its blocks are freed.
///
/// # Errors
///
/// Those of `open` and `fallocate`, or `FileTooLarge` if `bytes` exceeds `RLIMIT_FSIZE`, where the
/// kernel would send a fatal signal.
pub(crate) fn create_allocated(path: &Path, bytes: u64) -> io::Result<File> {
    let file = create_empty(path)?;
    match preallocate(&file, bytes) {
        Ok(()) => Ok(file),
        Err(error) => {
            discard(&file, path);
            Err(error)
        }
    }
}

/// Creates an empty file with mode 0600. It must not exist yet.
pub(in crate::sys) fn create_empty(path: &Path) -> io::Result<File> {
    let file = open_private(path, OpenOptions::new().read(true).write(true).create_new(true))?;
    crash_point(Point::SegmentCreated);
    Ok(file)
}

/// Like [`create_allocated`], but allocates no blocks.
pub(in crate::sys) fn create_sparse(path: &Path, bytes: u64) -> io::Result<File> {
    if bytes > file_bytes_limit()? {
        return Err(io::Error::from_raw_os_error(libc::EFBIG));
    }

    let file = create_empty(path)?;
    if let Err(error) = file.set_len(bytes) {
        discard(&file, path);
        return Err(error);
    }
    Ok(file)
}

/// Removes a file whose creation failed. It is truncated first, because ext4 keeps the blocks of a
/// failed `fallocate` until the file shrinks. Errors are ignored in favour of the original one.
pub(in crate::sys) fn discard(file: &File, path: &Path) {
    let _ = file.set_len(0);
    let _ = fs::remove_file(path);
}

/// Allocates the file's blocks, so that later writes cannot run out of space.
pub(in crate::sys) fn preallocate(file: &File, bytes: u64) -> io::Result<()> {
    if bytes > file_bytes_limit()? {
        return Err(io::Error::from_raw_os_error(libc::EFBIG));
    }
    let length = libc::off_t::try_from(bytes)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "too many bytes for a file"))?;

    let allocated = allocate_in_pieces(length, |at, length| os::allocate(file, at, length));
    match allocated.as_ref().map_err(io::Error::raw_os_error) {
        // A sandbox's filter of system calls answers with `EPERM`.
        Err(Some(libc::EOPNOTSUPP | libc::ENOSYS | libc::EPERM)) => write_zeros(file, bytes),
        _ => allocated,
    }
}

/// Calls `allocate(offset, bytes)` for each piece of the range `0..length`, with signals blocked
/// during each call.
///
/// Until 2024, tmpfs undid a whole `fallocate` when a signal arrived, so a profiler's timer could
/// keep a large allocation from ever finishing. Small pieces bound the time that a signal waits.
fn allocate_in_pieces(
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

/// Frees the blocks of a file that may still be mapped. Unlike after a truncation, the mapping then
/// reads as zeros instead of raising SIGBUS.
///
/// # Errors
///
/// Those of `fallocate`, which also fails for an empty file.
pub(crate) fn deallocate(file: &File) -> io::Result<()> {
    let length = libc::off_t::try_from(file.metadata()?.len()).unwrap_or(libc::off_t::MAX);
    os::deallocate(file, length)
}

/// Allocates the first `bytes` of a file by writing zeros, for file systems without `fallocate`.
fn write_zeros(file: &File, bytes: u64) -> io::Result<()> {
    let zeros = vec![0; 64 * 1024];
    let mut at = 0;
    while at < bytes {
        let part = usize::try_from(bytes - at).unwrap_or(usize::MAX).min(zeros.len());
        file.write_all_at(&zeros[..part], at)?;
        at += part as u64;
    }
    Ok(())
}

/// Returns `RLIMIT_FSIZE`, beyond which `fallocate` kills the process with SIGXFSZ.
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
    use std::sync::atomic::{AtomicU32, Ordering};

    /// Unlike ZFS, a tmpfs counts a file's blocks at once.
    const TMPFS: &str = "/dev/shm";

    #[test]
    fn freeing_a_files_blocks_keeps_its_length() {
        let dir = tempfile::tempdir_in(TMPFS).unwrap();
        // A whole huge page, in case the tmpfs has those.
        let file = create_allocated(&dir.path().join("file"), 2 << 20).unwrap();
        assert!(file.metadata().unwrap().blocks() > 0);
        deallocate(&file).unwrap();
        let metadata = file.metadata().unwrap();
        assert_eq!((metadata.len(), metadata.blocks()), (2 << 20, 0));
    }

    /// The number of signals that the handler below has received.
    static TAKEN: AtomicU32 = AtomicU32::new(0);

    extern "C" fn take(_signal: libc::c_int) {
        // Relaxed: read by the same thread.
        TAKEN.fetch_add(1, Ordering::Relaxed);
    }

    #[test]
    fn signals_are_delivered_between_pieces_and_do_not_abort_an_allocation() {
        // SAFETY: the handler calls only what a handler may.
        unsafe { libc::signal(libc::SIGUSR2, take as *const () as usize) };
        let length = 5 * PIECE_BYTES as libc::off_t / 2;
        let mut pieces = Vec::new();
        let outcome = allocate_in_pieces(length, |at, length| {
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
    fn the_fallback_allocates_by_writing_zeros() {
        let file = tempfile::tempfile_in(TMPFS).unwrap();
        write_zeros(&file, 150_000).unwrap();
        let metadata = file.metadata().unwrap();
        assert_eq!(metadata.len(), 150_000);
        assert!(metadata.blocks() * 512 >= 150_000);
    }
}
