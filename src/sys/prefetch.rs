//! Cache hints. A hint does not wait for memory and cannot fault, so any address is allowed.

/// Starts to load the cache line at `address` in exclusive state, and its page table entry, so that
/// a later write need not wait for other cores to give up their copies.
#[inline(always)]
pub(crate) fn for_write<T>(address: *const T) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: the instruction has no visible effect, and processors without it treat it as a NOP.
    unsafe {
        core::arch::asm!(
            "prefetchw [{}]",
            in(reg) address,
            options(nostack, preserves_flags, readonly)
        );
    }
    #[cfg(not(all(target_arch = "x86_64", not(miri))))]
    let _unused = address;
}
