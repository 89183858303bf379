//! Keeps leak checkers from reporting memory that is meant to last until the process ends.

use std::ffi::c_void;

use logdrive_bindings::guard;
use logdrive_core::internals::bindings::sys::{sanitizers, valgrind};

/// Tells LeakSanitizer and Valgrind that the heap block at `block` may never be freed. Any other
/// address is ignored. The glog sink calls it, because glog forgets its sinks when it shuts down.
#[unsafe(no_mangle)]
pub extern "C" fn logdrive_ignore_leak(block: *const c_void) {
    guard::value((), || {
        sanitizers::exempt_block(block.cast());
        valgrind::keep_reachable(block.cast_mut().cast());
    });
}
