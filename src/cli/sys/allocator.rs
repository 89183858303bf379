//! The settings of the C library's allocator.

/// Has all threads share one arena of glibc's allocator, which would reserve 64 MiB of address
/// space for each. Must be called before any thread starts.
pub(crate) fn share_one_arena() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: the call takes two integers.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1)
    };
}
