//! Calls into the dynamic loader.

use std::mem::MaybeUninit;
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether `pin` has been called. This is not a `Once`, because a child that was forked during the
/// call would block on it forever.
static IS_PINNED: AtomicBool = AtomicBool::new(false);

/// Makes `dlclose` leave this code in place. Takes the dynamic loader's lock on the first call.
///
/// Threads, the SIGBUS handler and thread-exit destructors point into this code. Our own shared
/// libraries are linked with `-z nodelete`, but a plugin that embeds the crate or the static
/// library is not.
///
/// It also makes the look-up that log calls need, because they must not take that lock.
pub(crate) fn pin() {
    // Relaxed: only elects one thread, and the host cannot unload code that this thread is running.
    if cfg!(any(miri, target_feature = "crt-static")) || IS_PINNED.swap(true, Ordering::Relaxed) {
        return;
    }
    crate::sys::memory::constants::prepare();

    let mut info = MaybeUninit::<libc::Dl_info>::uninit();
    // SAFETY: the address is only looked up, and `info` has room for the result.
    if unsafe { libc::dladdr(pin as *const libc::c_void, info.as_mut_ptr()) } == 0 {
        return;
    }

    let flags = libc::RTLD_LAZY | libc::RTLD_NOLOAD | libc::RTLD_NODELETE;
    // SAFETY: `dladdr` succeeded, so the name is the loader's own string. With `RTLD_NOLOAD` no
    // code is loaded or run. The handle is never closed.
    if unsafe { libc::dlopen(info.assume_init().dli_fname, flags) }.is_null() {
        // This is the executable, which cannot be unloaded. The host must not see our error.
        // SAFETY: only clears this thread's error state.
        unsafe { libc::dlerror() };
    }
}

/// Returns whether this code is in the executable, or in a library that was linked with
/// `-z nodelete`.
#[cfg(all(target_env = "gnu", not(miri)))]
pub(super) fn is_permanent() -> bool {
    const DT_FLAGS_1: usize = 0x6fff_fffb;
    const DF_1_NODELETE: usize = 8;
    const PERMANENT: libc::c_int = 1;
    const UNLOADABLE: libc::c_int = 2;

    unsafe extern "C" fn examine(
        module: *mut libc::dl_phdr_info,
        _size: usize,
        _data: *mut libc::c_void,
    ) -> libc::c_int {
        // SAFETY: the loader passes a valid description.
        let module = unsafe { &*module };
        // SAFETY: the module has `dlpi_phnum` program headers.
        let headers =
            unsafe { std::slice::from_raw_parts(module.dlpi_phdr, module.dlpi_phnum.into()) };
        let segments = |kind| {
            headers.iter().filter(move |header| header.p_type == kind).map(|header| {
                let start = module.dlpi_addr.wrapping_add(header.p_vaddr) as usize;
                start..start + header.p_memsz as usize
            })
        };
        if !segments(libc::PT_LOAD).any(|it| it.contains(&(&raw const IS_PINNED).addr())) {
            return 0;
        }

        // SAFETY: the name is a string, which is empty for the executable.
        let is_executable = module.dlpi_name.is_null() || unsafe { *module.dlpi_name } == 0;
        let entries = segments(libc::PT_DYNAMIC).flat_map(|it| it.step_by(size_of::<[usize; 2]>()));
        // SAFETY: the dynamic section is loaded, and consists of pairs of a tag and a value.
        let mut entries = entries.map(|at| unsafe { *(at as *const [usize; 2]) });
        let is_kept = entries.any(|[tag, value]| tag == DT_FLAGS_1 && value & DF_1_NODELETE != 0);
        if is_executable || is_kept { PERMANENT } else { UNLOADABLE }
    }

    // SAFETY: `examine` ignores its last argument.
    unsafe { libc::dl_iterate_phdr(Some(examine), std::ptr::null_mut()) == PERMANENT }
}

/// Returns how much of a new thread's stack the C library may use for the thread-local variables of
/// the application and its libraries. Takes the dynamic loader's lock on the first call.
#[cfg(all(target_env = "gnu", not(miri)))]
pub(super) fn thread_local_bytes() -> usize {
    use std::sync::atomic::AtomicUsize;

    /// The result, or 0 if it is not known yet. The space is fixed when the program starts.
    static BYTES: AtomicUsize = AtomicUsize::new(0);

    unsafe extern "C" fn add(
        module: *mut libc::dl_phdr_info,
        _size: usize,
        sum: *mut libc::c_void,
    ) -> libc::c_int {
        // SAFETY: the loader passes a valid description, and `sum` is the `usize` below.
        let (module, sum) = unsafe { (&*module, &mut *sum.cast::<usize>()) };
        for index in 0..usize::from(module.dlpi_phnum) {
            // SAFETY: the module has `dlpi_phnum` program headers.
            let header = unsafe { &*module.dlpi_phdr.add(index) };
            if header.p_type == libc::PT_TLS {
                *sum += (header.p_memsz + header.p_align) as usize;
            }
        }
        0
    }

    // Relaxed: every thread computes an equally good value.
    let mut bytes = BYTES.load(Ordering::Relaxed);
    if bytes == 0 {
        // SAFETY: `add` uses its last argument as a `usize`, and only during this call.
        unsafe { libc::dl_iterate_phdr(Some(add), (&raw mut bytes).cast()) };
        // Relaxed: as above.
        BYTES.store(bytes, Ordering::Relaxed);
    }
    bytes
}

/// Returns 0, because only glibc takes thread-local variables out of the requested stack size.
#[cfg(not(all(target_env = "gnu", not(miri))))]
pub(super) fn thread_local_bytes() -> usize {
    0
}
