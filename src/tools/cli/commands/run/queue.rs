//! Carries the program's output from the copiers to the logger.

use std::collections::VecDeque;
use std::time::Duration;

use super::ending::Ending;
use crate::primitives::clock::Clock;
use crate::primitives::ids::Moment;
use crate::sys::sync::mutex::{Condvar, Mutex};
use crate::tools::sidecar::files::Now;

/// With this much in the queue, the program waits for the parser as it would for a slow console.
const QUEUE_BYTES_MAX: usize = 1 << 20;
/// What a chunk takes besides its bytes.
const CHUNK_OVERHEAD_BYTES: usize = 64;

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
}

impl State {
    fn is_full(&mut self) -> bool {
        self.bytes >= QUEUE_BYTES_MAX && !self.is_unlimited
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

        state.bytes += bytes.len() + CHUNK_OVERHEAD_BYTES;
        state.items.push_back(Item::Chunk(chunk));
        drop(state);
        self.has_items.notify_one();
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
        let timeout = deadline.map_or(Duration::MAX, |at| at.since(self.clock.moment()));
        let is_empty = |state: &mut State| state.items.is_empty();
        let mut state = self.has_items.wait_timeout_while(self.state.lock(), timeout, is_empty);

        if state.is_full() {
            self.has_room.notify_all();
        }
        let item = state.items.pop_front()?;
        if let Item::Chunk(chunk) = &item {
            state.bytes -= chunk.bytes.len() + CHUNK_OVERHEAD_BYTES;
        }
        Some(item)
    }

    /// Discards all items from now on.
    pub(super) fn close(&self) {
        *self.state.lock() = State { is_closed: true, ..State::default() };
        self.has_room.notify_all();
    }
}
