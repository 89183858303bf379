//! The ring for threads that could not obtain one of their own.

use std::sync::Arc;

use crate::ring::arena::Arena;
use crate::ring::refusal::Refusal;
use crate::ring::writer::RingWriter;
use crate::sys::errno;
use crate::sys::sync::mutex::Mutex;

/// The ring shared by threads without a private one, behind a lock.
///
/// Each private ring holds a chunk even while idle, so their number is limited
/// (`Arena::private_rings_max`). Further threads log here until a ring is freed. So does a signal
/// handler that has interrupted a write through its thread's cursor.
///
/// Invariant: a thread's records stay in order. A thread moves to a private ring only once its
/// records in the shared ring are committed, so a thread that logs continuously does not move.
#[derive(Default)]
pub(super) struct SharedRing(Mutex<Option<RingWriter>>);

impl SharedRing {
    /// Tries to move a thread from the shared ring to a ring of its own, and returns the new
    /// writer.
    ///
    /// This requires that a ring was freed since the thread's last attempt. Its records in the
    /// shared ring must also be committed to the spool, so that later ones cannot overtake them.
    pub(super) fn leave(
        &self,
        arena: &Arc<Arena>,
        user: &mut SharedRingUser,
    ) -> Option<RingWriter> {
        // Waiting for a contended lock can set errno.
        let _errno = errno::save();
        let freed = arena.rings_freed();
        let may_leave = |ring: &RingWriter| ring.is_closed() || ring.is_released(user.position);
        if freed == user.freed || !self.0.lock().as_ref().is_none_or(may_leave) {
            return None;
        }

        user.freed = freed;
        RingWriter::obtain(arena.clone())
    }

    /// Locks the shared ring and runs `call` with its writer. `user` is the calling thread's
    /// state, in which this saves the position after the thread's last record.
    ///
    /// The ring is obtained from `arena` on first use, or if the previous one is closed. Returns
    /// `None` if that fails.
    pub(super) fn with(
        &self,
        arena: &Arc<Arena>,
        user: &mut SharedRingUser,
        call: impl FnOnce(&mut RingWriter) -> Result<(), Refusal>,
    ) -> Option<Result<(), Refusal>> {
        let _errno = errno::save();
        let mut shared = self.0.lock();
        if shared.as_ref().is_none_or(RingWriter::is_closed) {
            *shared = RingWriter::obtain_shared(arena.clone());
        }

        let ring = shared.as_mut()?;
        let outcome = call(ring);
        user.position = ring.position();
        Some(outcome)
    }
}

/// The state of a thread that writes to the shared ring.
pub(super) struct SharedRingUser {
    /// The position after the thread's last record in the shared ring.
    position: u64,
    /// The arena's count of freed rings at the thread's last failed attempt to obtain a ring of its
    /// own. Another attempt is worthwhile only once that count has changed.
    pub(super) freed: u32,
}

impl SharedRingUser {
    /// Creates the state of a thread that has no ring of its own.
    ///
    /// Call this before trying to obtain a ring. It notes how many rings the arena has freed so
    /// far, and the thread retries when that number changes. If it were called afterwards, a ring
    /// freed just after the failed attempt would go unnoticed.
    pub(super) fn of(arena: &Arena) -> Self {
        Self { position: 0, freed: arena.rings_freed() }
    }
}
