//! Ends a child process together with its descendants.

use std::process::Child;

/// Kills the process group that `child` leads. The child must not have been reaped, so that its PID
/// still identifies that group.
pub(crate) fn kill(child: &Child) {
    // SAFETY: the call takes no pointers.
    unsafe { libc::killpg(child.id().cast_signed(), libc::SIGKILL) };
}
