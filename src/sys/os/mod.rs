//! System calls that differ between platforms.
//!
//! The `linux` backend uses Linux extensions. The `posix` backend, used on macOS, reports them as
//! unsupported, so callers take the same fallbacks as on an old Linux kernel. Building with
//! `--cfg logdrive_posix` selects it on Linux, for testing.

#[cfg(target_vendor = "apple")]
mod darwin_libc;
#[cfg(all(target_os = "linux", not(logdrive_posix)))]
mod linux;
#[cfg(not(target_vendor = "apple"))]
mod linux_libc;
#[cfg(not(all(target_os = "linux", not(logdrive_posix))))]
mod posix;

use std::ffi::CStr;

#[cfg(target_vendor = "apple")]
pub use darwin_libc::*;
#[cfg(all(target_os = "linux", not(logdrive_posix)))]
pub(crate) use linux::*;
#[cfg(not(target_vendor = "apple"))]
pub use linux_libc::*;
#[cfg(not(all(target_os = "linux", not(logdrive_posix))))]
pub(crate) use posix::*;

/// The `madvise` requests that only Linux has.
#[derive(Clone, Copy)]
pub(crate) enum Advice {
    WipeOnFork,
    PopulateRead,
    PopulateWrite,
    Remove,
    NoHugePages,
}

/// Returns the machine's host name.
pub fn host_name() -> Option<String> {
    let mut name = [0u8; 256];
    // SAFETY: the buffer is larger than the given length, which leaves its final NUL in place.
    let code = unsafe { libc::gethostname(name.as_mut_ptr().cast(), name.len() - 1) };
    let name = CStr::from_bytes_until_nul(&name).ok()?.to_str().ok()?;
    (code == 0 && !name.is_empty()).then(|| name.to_owned())
}
