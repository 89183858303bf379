//! Assigns flight recorder buffers to threads.
//!
//! A thread's buffer is a second entry in its table of rings, under the bitwise complement of the
//! registry's ID. It is bound to the complement of the client's key, so calls that go to the flight
//! recorder use the same fast path as other calls.

use std::sync::atomic::{Ordering, compiler_fence};

use crate::record::Severity;
use crate::ring::producer::Producer;
use crate::ring::registry::{Call, Registry, SharedRingUser, THREAD_RINGS, ThreadRing};
use crate::sys::{cancel, errno};

impl Registry {
    /// Runs `call` with the producer of the calling thread's flight recorder buffer. Returns
    /// `false` if the thread cannot get a buffer, or if `call` refuses its record.
    pub(crate) fn record(&self, call: Call<'_>) -> bool {
        let (id, arena) = (!self.id, self.arena());
        THREAD_RINGS.with(|thread_rings| {
            let Ok(mut thread_rings) = thread_rings.try_borrow_mut() else { return false };
            // SeqCst: a signal handler must see the borrow before the buffer changes.
            compiler_fence(Ordering::SeqCst);
            let is_outdated = |thread_ring: &ThreadRing| match thread_ring {
                ThreadRing::Own(producer) => producer.is_closed() && !producer.has_open_claim(),
                ThreadRing::Shared(user) => user.freed != arena.rings_freed(),
            };
            thread_rings.retain(|(other, thread_ring)| *other != id || !is_outdated(thread_ring));
            if thread_rings.iter().all(|(other, _)| *other != id) {
                let (_errno, _held) = (errno::save(), cancel::hold_off());
                if arena.is_closed() || self.starter.as_ref().is_some_and(|start| !start()) {
                    return false;
                }
                let none = SharedRingUser::of(arena);
                let own = Producer::claim_buffer(arena.clone());
                Self::add_thread_ring(
                    &mut thread_rings,
                    (id, own.map_or(ThreadRing::Shared(none), ThreadRing::Own)),
                );
            }
            match thread_rings.iter_mut().find(|(other, _)| *other == id) {
                Some((_, ThreadRing::Own(producer))) => call(producer).is_ok(),
                _ => false,
            }
        })
    }

    /// Like [`Producer::finish`], for space at `room` that was reserved in the calling thread's
    /// flight recorder buffer. Returns `false` if the buffer has no such reservation or `bytes`
    /// exceeds it.
    pub(crate) fn finish_recorded(&self, room: *const u8, bytes: Option<usize>) -> bool {
        self.with_buffer(&mut |producer| producer.finish(room, bytes).is_ok(), false)
    }

    /// Hands the calling thread's flight recorder buffer to the batcher for delivery. The thread
    /// takes another buffer when it next needs one.
    #[cold]
    pub(crate) fn dump_thread(&self, cause: Severity) {
        self.with_buffer(&mut |producer| producer.dump_on_drop(cause), true);
    }

    /// Runs `call` with the producer of the thread's flight recorder buffer and returns its result,
    /// or `false` if the thread has no buffer. If `leaves` is set and `call` returns `true`, the
    /// producer is then dropped, which gives up the buffer.
    fn with_buffer(&self, call: &mut dyn FnMut(&mut Producer) -> bool, leaves: bool) -> bool {
        THREAD_RINGS.with(|thread_rings| {
            let Ok(mut thread_rings) = thread_rings.try_borrow_mut() else { return false };
            // SeqCst: as in `record`.
            compiler_fence(Ordering::SeqCst);
            let Some(index) = thread_rings.iter().position(|(id, _)| *id == !self.id) else {
                return false;
            };
            let ThreadRing::Own(producer) = &mut thread_rings[index].1 else { return false };
            let is_done = call(producer);
            if is_done && leaves {
                thread_rings.remove(index);
            }
            is_done
        })
    }
}
