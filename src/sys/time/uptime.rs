//! A clock that the processes of one boot share, and that nobody can set.

use std::time::Duration;

use crate::sys::fs::file;
use crate::sys::os;

/// The time since an arbitrary point of this boot.
#[inline]
pub fn now() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is valid for writing. The call cannot fail for this clock.
    unsafe { libc::clock_gettime(os::MONOTONIC_CLOCK, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Identifies this boot, unless /proc is missing.
pub fn boot_id() -> Option<String> {
    let id = file::read_short_text("/proc/sys/kernel/random/boot_id")?;
    Some(id.trim().to_owned())
}

/// Folds [`boot_id`] into 64 bits. Arenas store the result, so it must not change.
pub(crate) fn boot_digest() -> Option<u64> {
    let fold = |sum: u64, byte: u8| sum.wrapping_mul(31).wrapping_add(byte.into());
    Some(boot_id()?.bytes().fold(1, fold))
}

/// When the system started, in nanoseconds since the epoch; 0 if unknown.
pub fn boot_time() -> u64 {
    let statistics = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let seconds = statistics.lines().find_map(|line| line.strip_prefix("btime "));
    seconds.and_then(|seconds| seconds.trim().parse().ok()).unwrap_or(0) * 1_000_000_000
}
