//! The processor's constant-rate counter: the time stamp counter on x86-64, and the generic timer's
//! virtual count on aarch64 Linux.

pub(crate) use counter::{is_invariant, ticks};

#[cfg(target_arch = "x86_64")]
mod counter {
    use core::arch::x86_64::{__cpuid, _rdtsc};

    /// Whether [`ticks`] counts at one constant rate on all cores (CPUID 80000007H, EDX bit 8;
    /// Intel SDM vol. 3 §18.17.1, AMD APM vol. 3 "Invariant TSC").
    pub(crate) fn is_invariant() -> bool {
        __cpuid(0x8000_0000).eax >= 0x8000_0007 && __cpuid(0x8000_0007).edx & (1 << 8) != 0
    }

    /// The counter's value; only meaningful where [`is_invariant`].
    #[inline(always)]
    pub(crate) fn ticks() -> u64 {
        // SAFETY: RDTSC exists on every x86-64 processor and touches no memory.
        unsafe { _rdtsc() }
    }
}

#[cfg(all(target_arch = "aarch64", target_os = "linux", not(miri)))]
mod counter {
    /// Always true: the Arm architecture requires one counter with a fixed frequency for all cores
    /// (Arm ARM, "The Generic Timer in AArch64 state").
    pub(crate) fn is_invariant() -> bool {
        true
    }

    /// The counter's value. Like RDTSC, the read is not ordered with nearby instructions.
    #[inline(always)]
    pub(crate) fn ticks() -> u64 {
        let ticks: u64;
        // SAFETY: Linux lets user space read CNTVCT_EL0, and emulates the read on processors with
        // timer errata. The instruction touches no memory.
        unsafe {
            core::arch::asm!(
                "mrs {}, cntvct_el0",
                out(reg) ticks,
                options(nomem, nostack, preserves_flags),
            );
        }
        ticks
    }
}

#[cfg(not(any(
    target_arch = "x86_64",
    all(target_arch = "aarch64", target_os = "linux", not(miri))
)))]
mod counter {
    pub(crate) fn is_invariant() -> bool {
        false
    }

    pub(crate) fn ticks() -> u64 {
        0
    }
}
