//! Long-lived descriptors, which the host may close: daemons call `closefrom(3)`.
//!
//! Two measures keep us away from the files that the host opens afterwards:
//!
//! * Every use, and the final `close`, first checks that the number still refers to our file.
//! * The descriptor has a high number. The kernel assigns the lowest free one, so a close between
//!   the check and the use results in `EBADF`, unless the host also opens hundreds of files.

use std::fs::File;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::sys::file_id::FileId;

/// Our numbers start at three quarters of this, or of a lower `RLIMIT_NOFILE`. Higher ones would
/// enlarge the kernel's table, which every `fork` copies.
const NUMBER_RANGE: libc::rlim_t = 1024;

/// Owns a file or a socket for as long as the host leaves it open.
#[derive(Debug)]
pub(crate) struct Descriptor<T: AsFd> {
    inner: ManuallyDrop<T>,
    /// `None` if `stat` failed.
    id: Option<FileId>,
    /// Never cleared, because we may open the same file on the same number again.
    is_lost: AtomicBool,
}

impl<T: AsFd + From<OwnedFd>> Descriptor<T> {
    /// Moves `inner` to a high number, if one is free. That releases the file's record locks.
    pub(crate) fn new(inner: T) -> Self {
        let inner = duplicate_high(inner.as_fd()).map_or(inner, T::from);
        let id = identify(inner.as_fd());
        let is_lost = id.as_ref().is_err_and(|error| error.raw_os_error() == Some(libc::EBADF));
        Self { inner: ManuallyDrop::new(inner), id: id.ok(), is_lost: AtomicBool::new(is_lost) }
    }

    /// Like [`Descriptor::new`], for a file that was just opened at `path` and that no other
    /// process replaces. If the host has reused the number since then, the result is already lost.
    pub(crate) fn at(inner: T, path: &Path) -> Self {
        let mut descriptor = Self::new(inner);
        descriptor.id = FileId::at(path).or(descriptor.id);
        descriptor
    }
}

impl<T: AsFd> Descriptor<T> {
    /// Returns the file for immediate use. Costs one `stat`.
    ///
    /// # Errors
    ///
    /// The host has closed it.
    pub(crate) fn get(&self) -> io::Result<&T> {
        match self.is_lost() {
            true => Err(io::Error::other("the application has closed logdrive's descriptor")),
            false => Ok(&self.inner),
        }
    }

    /// Returns whether the number is closed or refers to another file.
    pub(crate) fn is_lost(&self) -> bool {
        let is_gone = || match identify(self.inner.as_fd()) {
            Ok(id) => self.id.is_some_and(|ours| ours != id),
            // A failing disk or a seccomp filter says nothing about the owner.
            Err(error) => error.raw_os_error() == Some(libc::EBADF),
        };
        // Relaxed, both: the flag guards no data.
        let is_lost = self.is_lost.load(Ordering::Relaxed) || is_gone();
        self.is_lost.fetch_or(is_lost, Ordering::Relaxed) || is_lost
    }

    /// The identity of the file that was opened.
    pub(crate) fn id(&self) -> Option<FileId> {
        self.id
    }

    /// The number, unchecked. Only for calls that cannot affect a foreign file.
    pub(crate) fn number(&self) -> RawFd {
        self.inner.as_fd().as_raw_fd()
    }
}

impl<T: AsFd> Drop for Descriptor<T> {
    fn drop(&mut self) {
        if !self.is_lost() {
            // SAFETY: the field is not used again.
            unsafe { ManuallyDrop::drop(&mut self.inner) };
        }
    }
}

/// Waits until one of `numbers` is readable or closed, or for `timeout_ms` unless it is negative.
///
/// # Errors
///
/// Those of `poll`.
pub(crate) fn wait_readable<const COUNT: usize>(
    numbers: [RawFd; COUNT],
    timeout_ms: libc::c_int,
) -> io::Result<()> {
    let mut entries = numbers.map(|fd| libc::pollfd { fd, events: libc::POLLIN, revents: 0 });
    // SAFETY: the array has `COUNT` entries. Polling has no effect, even on a foreign descriptor.
    match unsafe { libc::poll(entries.as_mut_ptr(), COUNT as libc::nfds_t, timeout_ms) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

pub(super) fn duplicate_high(original: BorrowedFd<'_>) -> Option<OwnedFd> {
    let mut limit = libc::rlimit { rlim_cur: NUMBER_RANGE, rlim_max: 0 };
    // SAFETY: `limit` has room for the result, and keeps its value after a failure.
    unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) };
    let lowest = (limit.rlim_cur.min(NUMBER_RANGE) / 4 * 3) as RawFd;
    if original.as_raw_fd() >= lowest {
        return None;
    }
    // SAFETY: touches no memory.
    let number = unsafe { libc::fcntl(original.as_raw_fd(), libc::F_DUPFD_CLOEXEC, lowest) };
    // SAFETY: the descriptor is new and has no other owner.
    (number >= 0).then(|| unsafe { OwnedFd::from_raw_fd(number) })
}

fn identify(descriptor: BorrowedFd<'_>) -> io::Result<FileId> {
    // SAFETY: the file is never dropped, and `stat` is harmless on a closed or foreign number.
    let file = ManuallyDrop::new(unsafe { File::from_raw_fd(descriptor.as_raw_fd()) });
    Ok(FileId::of(&file.metadata()?))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Puts a new file of the host's on `number`, and returns it. The number is never free in
    /// between, so parallel tests cannot get it.
    pub(crate) fn take_over(number: RawFd) -> File {
        let file = tempfile::tempfile().unwrap();
        // SAFETY: the previous owner of the number is expected to notice.
        assert_eq!(unsafe { libc::dup2(file.as_raw_fd(), number) }, number);
        // SAFETY: `dup2` has just created it.
        unsafe { File::from_raw_fd(number) }
    }

    #[test]
    fn a_number_that_the_host_reuses_is_neither_used_nor_closed() {
        let ours = Descriptor::new(tempfile::tempfile().unwrap());
        assert!(ours.get().is_ok() && ours.number() >= 768, "{ours:?}");
        let hosts = take_over(ours.number());
        let id = identify(hosts.as_fd()).unwrap();
        assert!(ours.get().is_err());
        drop(ours);
        assert_eq!(identify(hosts.as_fd()).unwrap(), id);
    }
}
