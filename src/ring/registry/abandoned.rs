//! Lets a thread log again after a signal handler has left one of its calls with `siglongjmp`.
//!
//! `sys::signal::stack_canary` decides whether a call is abandoned. Such a call may have half
//! changed a cursor or a writer, but what it has published is whole. So each writer starts again
//! from its ring's tail. The thread keeps its rings, which keeps its records in order.
//!
//! Steps that cannot be undone in this way block signals: those that allocate, take a lock or
//! change the thread's list of rings. They are a thread's first record, a new call site, growing
//! the arena, the shared ring's lock, each pause of a wait for room, and a call on the temporary
//! stack.
//!
//! What a jump still costs:
//!
//! * Headers of cursor version 2 leave no canary, so their thread goes on in the shared ring.
//! * A claim that the application has opened with `logdrive_claim` stays open.
//! * A jump just after a chunk was taken from the pool loses that chunk until the client closes.
//! * A jump out of a statement's first call can leave that statement slower. One with attributes is
//!   then formatted in the call, which allocates for a long message.
//! * A jump out of a flush, also that of `flush_on`, leaves thread cancellation disabled.
//! * ThreadSanitizer and LeakSanitizer stay off for the thread after a jump out of the slow path.
//!
//! The thread's stack is looked up in `/proc`, and without that only the canary counts. The verdict
//! assumes that no unknown stack lies within the thread's own. A handler must not log from such a
//! fiber, or from such a signal stack with `SS_AUTODISARM` that was set after the thread's first
//! record.

use crate::ring::cursor;
use crate::ring::registry::{THREAD_RINGS, ThreadRing, scope};
use crate::sys::signal::signals;
use crate::sys::signal::stack_canary::Vantage;

/// Releases what abandoned calls of this thread hold. Async-signal-safe.
///
/// The slow path does this itself when it finds something held. A binding also calls it at its
/// entry, where the stack pointer proves more.
#[inline(always)]
pub fn recover() {
    recover_at(Vantage::here());
}

// Not inlined, so that a caller holds only the code that takes its vantage.
#[inline(never)]
pub(super) fn recover_at(vantage: Vantage) {
    scope::end_abandoned(vantage);

    let is_busy = cursor::has_mark(|mark| mark.is_set());
    // The restart concerns all cursors, so none may be in use.
    if is_busy && cursor::has_mark(|mark| mark.is_set() && !mark.is_abandoned(vantage)) {
        return;
    }

    THREAD_RINGS.with(|thread_rings| {
        thread_rings.end_abandoned_at(vantage, |thread_rings| restart(thread_rings));
        if is_busy && !thread_rings.is_borrowed() {
            let _blocked = signals::block_all();
            thread_rings.write(|thread_rings| restart(thread_rings));
        }
    });
}

#[cold]
fn restart(thread_rings: &mut [(u64, ThreadRing)]) {
    cursor::free_all();
    for (_, thread_ring) in thread_rings {
        if let ThreadRing::Own(own) = thread_ring {
            own.forget_cursor().restart();
        }
    }
}
