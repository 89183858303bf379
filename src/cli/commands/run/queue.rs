//! Carries the program's output from the copiers to the logger.

use std::collections::VecDeque;
use std::sync::MutexGuard;
use std::time::Duration;

use logdrive::internals::cli::accounting::Moment;
use logdrive::internals::cli::sys::{Condvar, Mutex};
use logdrive::internals::cli::time::Clock;

use super::ending::Ending;
use crate::parser::read_time::Now;

/// With this much in the queue, the program waits for the parser as it would for a slow console.
const QUEUE_BYTES_MAX: usize = 1 << 20;
/// What a chunk takes besides its bytes.
const CHUNK_OVERHEAD_BYTES: usize = 64;
/// While chunks follow each other within this time, the logger is not woken for each. It lets them
/// gather for this long, or up to [`GATHERED_BYTES_MAX`].
const GATHER_TIME: Duration = Duration::from_millis(10);
const GATHERED_BYTES_MAX: usize = 64 << 10;

/// The bytes of one read.
pub(super) struct Chunk {
    /// The index of its copier.
    pub(super) pipe: usize,
    pub(super) bytes: Vec<u8>,
    pub(super) read: Now,
}

pub(super) enum Item {
    Chunk(Chunk),
    End(Ending),
}

#[derive(Default)]
struct State {
    items: VecDeque<Item>,
    bytes: usize,
    is_unlimited: bool,
    /// Whether nobody takes the items, which are then discarded.
    is_closed: bool,
    last_read: Moment,
    /// Whether the last chunk was read within [`GATHER_TIME`] of the one before.
    is_busy: bool,
    /// If the logger waits, the number of `bytes` for which it is woken.
    awaited_bytes: Option<usize>,
}

type Locked<'a> = MutexGuard<'a, State>;

impl State {
    fn is_full(&mut self) -> bool {
        self.bytes >= QUEUE_BYTES_MAX && !self.is_unlimited
    }

    /// Returns whether the logger must be woken.
    fn add(&mut self, chunk: Chunk) -> bool {
        self.is_busy = chunk.read.moment.since(self.last_read) < GATHER_TIME;
        self.last_read = chunk.read.moment;

        self.bytes += chunk.bytes.len() + CHUNK_OVERHEAD_BYTES;
        self.items.push_back(Item::Chunk(chunk));

        self.awaited_bytes.take_if(|awaited| self.bytes >= *awaited).is_some()
    }
}

pub(super) struct Queue {
    state: Mutex<State>,
    has_items: Condvar,
    has_room: Condvar,
    clock: Clock,
}

impl Queue {
    pub(super) fn new(clock: Clock) -> Self {
        let (has_items, has_room) = Default::default();
        Self { state: Mutex::default(), has_items, has_room, clock }
    }

    /// Adds bytes that have just been read, and waits for room if necessary.
    pub(super) fn push(&self, pipe: usize, bytes: &[u8]) {
        let chunk = Chunk { pipe, bytes: bytes.to_vec(), read: Now::of(self.clock) };
        let mut state = self.has_room.wait_while(self.state.lock(), State::is_full);
        if state.is_closed {
            return;
        }

        let is_awaited = state.add(chunk);
        drop(state);
        if is_awaited {
            self.has_items.notify_one();
        }
    }

    /// Lets the rest of the pipes in without waiting for the logger.
    pub(super) fn lift_limit(&self) {
        self.state.lock().is_unlimited = true;
        self.has_room.notify_all();
    }

    /// Adds the last item.
    pub(super) fn end(&self, ending: Ending) {
        self.state.lock().items.push_back(Item::End(ending));
        self.has_items.notify_one();
    }

    /// Takes the next item. Returns `None` if there is none by `deadline`.
    pub(super) fn pop(&self, deadline: Option<Moment>) -> Option<Item> {
        let mut state = self.state.lock();
        if state.items.is_empty() && state.is_busy {
            state = self.wait(state, GATHERED_BYTES_MAX, GATHER_TIME);
        }
        if state.items.is_empty() {
            let timeout = deadline.map_or(Duration::MAX, |at| at.since(self.clock.moment()));
            state = self.wait(state, 1, timeout);
        }

        self.take(state)
    }

    /// Takes the next item if there is one now.
    pub(super) fn try_pop(&self) -> Option<Item> {
        self.take(self.state.lock())
    }

    fn take(&self, mut state: Locked<'_>) -> Option<Item> {
        if state.is_full() {
            self.has_room.notify_all();
        }
        let item = state.items.pop_front()?;
        if let Item::Chunk(chunk) = &item {
            state.bytes -= chunk.bytes.len() + CHUNK_OVERHEAD_BYTES;
        }
        Some(item)
    }

    /// Waits until the queue has `bytes` or the last item, for at most `timeout`.
    fn wait<'a>(&self, mut state: Locked<'a>, bytes: usize, timeout: Duration) -> Locked<'a> {
        state.awaited_bytes = Some(bytes);
        let goes_on = |state: &mut State| {
            state.awaited_bytes.is_some() && !matches!(state.items.back(), Some(Item::End(_)))
        };

        let mut state = self.has_items.wait_timeout_while(state, timeout, goes_on);
        state.awaited_bytes = None;
        state
    }

    /// Discards all items from now on.
    pub(super) fn close(&self) {
        *self.state.lock() = State { is_closed: true, ..State::default() };
        self.has_room.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunk(bytes: usize, millis: u64) -> Chunk {
        let moment = Moment(0).after(Duration::from_millis(millis));
        Chunk { pipe: 0, bytes: vec![b'x'; bytes], read: Now { moment, wall: 0 } }
    }

    #[test]
    fn only_chunks_in_quick_succession_gather() {
        let mut state = State::default();
        for (millis, is_busy) in [(100, false), (109, true), (110, true), (120, false)] {
            state.add(chunk(1, millis));
            assert_eq!(state.is_busy, is_busy, "at {millis} ms");
        }
    }

    #[test]
    fn a_waiting_logger_is_woken_once_when_it_has_the_bytes_that_it_awaits() {
        let mut state = State { awaited_bytes: Some(GATHERED_BYTES_MAX), ..State::default() };
        let wakes = [(); 3].map(|()| state.add(chunk(GATHERED_BYTES_MAX / 2, 0)));
        assert_eq!(wakes, [false, true, false]);
    }

    #[test]
    fn a_gathered_chunk_is_taken_although_no_other_follows() {
        let queue = Queue::new(Clock::start());
        queue.state.lock().is_busy = true;

        std::thread::scope(|scope| {
            let logger = scope.spawn(|| queue.pop(None));
            while queue.state.lock().awaited_bytes.is_none() {
                std::thread::yield_now();
            }

            queue.push(0, b"line");
            assert!(matches!(logger.join().unwrap(), Some(Item::Chunk(it)) if it.bytes == b"line"));
        });
    }
}
