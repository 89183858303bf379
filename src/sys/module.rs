//! Keeps the shared object that contains this code loaded.
//!
//! Threads, the SIGBUS handler and thread-exit destructors point into it. Our own shared libraries
//! are linked with `-z nodelete`, but a plugin that embeds the crate or the static library is not.

use std::mem::MaybeUninit;
use std::sync::atomic::{AtomicBool, Ordering};

/// Whether `pin` has been called. This is not a `Once`, because a child that was forked during the
/// call would block on it forever.
static IS_PINNED: AtomicBool = AtomicBool::new(false);

/// Makes `dlclose` leave this code in place. Takes the dynamic loader's lock on the first call.
pub(crate) fn pin() {
    // Relaxed: only elects one thread, and the host cannot unload code that this thread is running.
    if cfg!(any(miri, target_feature = "crt-static")) || IS_PINNED.swap(true, Ordering::Relaxed) {
        return;
    }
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
