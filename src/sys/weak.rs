//! Functions that the process may lack.

/// Evaluates to the function with this name and type, or to `None` if the process has none. Stable
/// Rust cannot declare a weak symbol, and `dlsym` would lock and allocate.
macro_rules! weak {
    ($name:literal, $function:ty) => {{
        let address: usize;
        #[cfg(all(target_os = "linux", target_arch = "x86_64", not(miri)))]
        // SAFETY: reads the symbol's entry in the global offset table.
        unsafe {
            std::arch::asm!(
                concat!(".weak ", $name),
                concat!("mov {0}, qword ptr [rip + ", $name, "@GOTPCREL]"),
                out(reg) address,
                options(pure, nomem, nostack, preserves_flags),
            );
        }
        #[cfg(all(target_os = "linux", target_arch = "aarch64", not(miri)))]
        // SAFETY: reads the symbol's entry in the global offset table.
        unsafe {
            std::arch::asm!(
                concat!(".weak ", $name),
                concat!("adrp {0}, :got:", $name),
                concat!("ldr {0}, [{0}, :got_lo12:", $name, "]"),
                out(reg) address,
                options(pure, nomem, nostack, preserves_flags),
            );
        }
        #[cfg(not(all(
            target_os = "linux",
            any(target_arch = "x86_64", target_arch = "aarch64"),
            not(miri)
        )))]
        {
            address = 0;
        }
        // SAFETY: the address is null, or that of a function which its library declares with this
        // type. A type is safe to call only if the function dereferences none of its arguments.
        unsafe { std::mem::transmute::<usize, Option<$function>>(address) }
    }};
}

pub(super) use weak;
