//! The handles of child loggers: those with a name or bound fields.
//!
//! Programs create them per request or connection, so they have a table in which adding and
//! removing one takes constant time. It has no lock, which a forked child could inherit.
//!
//! A C++ `logger` is a plain copy of a handle, and may outlive the `child_logger` that frees it. A
//! freed child therefore stays in the table while there is room: see [`State`]. After that, its
//! handle still encodes its client and stream.

mod names;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use logdrive_core::internals::bindings::client::AdapterApi;
use logdrive_core::internals::bindings::client::site::Handle;
use logdrive_core::internals::bindings::sys::atomic_arc::AtomicArc;
use logdrive_core::{Code, Logger};

use crate::handle_bits::{STREAM_BITS, client_of};
use crate::levels::{self, LOGDRIVE_LEVELS_COUNT, LOGDRIVE_LEVELS_SHIFT};

/// The maximum number of child loggers that exist at one time in a process.
pub const LOGDRIVE_CHILD_LOGGERS_MAX: usize = 65536;

/// The memory of retired children, above which the oldest are evicted.
const RETIRED_BYTES_MAX: usize = 8 << 20;
/// The memory of pinned children.
const PINNED_BYTES_MAX: usize = 6 << 20;
/// The pinned memory above which a child is no longer pinned as a precaution.
const PRECAUTION_BYTES_MAX: usize = PINNED_BYTES_MAX / 2;
/// The approximate memory of a child without its context, and the largest context.
const CHILD_BYTES: usize = 256;
const CONTEXT_BYTES_MAX: usize = 4096;

/// The top byte of every child logger's handle, which no address or other handle has.
///
/// The bits below it hold a serial number, followed by the client's index in the level tables and
/// the stream ID.
const MARK: usize = 0x1e << MARK_SHIFT;
const MARK_SHIFT: u32 = 56;
const SERIAL_SHIFT: usize = LOGDRIVE_LEVELS_SHIFT + LOGDRIVE_LEVELS_COUNT.ilog2() as usize;
const SERIALS: usize = 1 << (MARK_SHIFT as usize - SERIAL_SHIFT);
const LEVEL_BITS: usize = (LOGDRIVE_LEVELS_COUNT - 1) << LOGDRIVE_LEVELS_SHIFT;
/// The lowest bits of a handle are zero, and leave room for a [`State`].
const STATE_BITS: usize = 7;

static SLOTS: [Slot; LOGDRIVE_CHILD_LOGGERS_MAX] = [const { Slot::new() }; _];
static NEXT_SERIAL: AtomicUsize = AtomicUsize::new(0);
/// The serial number from which the search for the oldest retired child continues.
static OLDEST_SERIAL: AtomicUsize = AtomicUsize::new(0);
static RETIRED_BYTES: AtomicUsize = AtomicUsize::new(0);
static PINNED_BYTES: AtomicUsize = AtomicUsize::new(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// It has an owner, and nobody has used it. If it is freed now, it was probably a temporary
    /// that was copied, so it is pinned as a precaution.
    New,
    /// It has an owner, and has logged or had a child.
    Used,
    /// It is freed, and stays until its slot or its memory is needed. A use pins it.
    Retired,
    /// It stays until its client closes, or until it is freed and no other slot is left.
    Pinned,
    /// A thread is emptying the slot.
    Leaving,
}

impl State {
    const ALL: [Self; 5] = [Self::New, Self::Used, Self::Retired, Self::Pinned, Self::Leaving];

    /// Returns the counter that includes the memory of a child in this state.
    fn counter(self) -> Option<&'static AtomicUsize> {
        match self {
            Self::Retired => Some(&RETIRED_BYTES),
            Self::Pinned => Some(&PINNED_BYTES),
            Self::New | Self::Used | Self::Leaving => None,
        }
    }
}

struct Slot {
    /// The handle of the child logger in this table entry plus its state, or 0 while it is free.
    word: AtomicUsize,
    child: AtomicArc<Child>,
}

impl Slot {
    const fn new() -> Self {
        Self { word: AtomicUsize::new(0), child: AtomicArc::empty() }
    }

    fn handle(&self) -> usize {
        // Relaxed: `get` checks the handle.
        self.word.load(Ordering::Relaxed) & !STATE_BITS
    }
}

pub(crate) struct Child {
    handle: usize,
    /// The handle of the stream's logger from which this child was derived, directly or through
    /// other child loggers.
    pub(crate) root: usize,
    pub(crate) logger: Logger,
    /// At least the size of its name and fields.
    context_bytes: usize,
    /// The parent's handle and the name, if equal requests share this child. See [`names`].
    shared_as: Option<(usize, Box<str>)>,
    /// The number of calls of [`free`] that are still due.
    owners: AtomicUsize,
}

impl Child {
    fn bytes(&self) -> usize {
        CHILD_BYTES + self.context_bytes + self.shared_as.as_ref().map_or(0, |(_, name)| name.len())
    }

    /// Changes the state, unless another thread has changed it, and returns whether it did.
    fn change(&self, from: State, to: State) -> bool {
        let before = self.handle | from as usize;
        let after = self.handle | to as usize;

        // Relaxed: the counters are only limits. This one grows first, so that it cannot underflow.
        if let Some(counter) = to.counter() {
            counter.fetch_add(self.bytes(), Ordering::Relaxed);
        }

        let word = &slot(self.handle).word;
        // AcqRel: orders the additions before the subtractions of later changes.
        let result = word.compare_exchange(before, after, Ordering::AcqRel, Ordering::Relaxed);

        // A failed change takes the addition back.
        let left = if result.is_ok() { from } else { to };
        if let Some(counter) = left.counter() {
            // Relaxed: as above.
            counter.fetch_sub(self.bytes(), Ordering::Relaxed);
        }
        result.is_ok()
    }

    /// Pins the child if the pinned memory stays within `bytes_max`, and returns whether it did.
    fn pin(&self, from: State, bytes_max: usize) -> bool {
        // Relaxed: concurrent calls exceed the limit by one child each at most.
        let has_room = PINNED_BYTES.load(Ordering::Relaxed) + self.bytes() <= bytes_max;
        has_room && self.change(from, State::Pinned)
    }

    /// Empties the child's slot if it is in the state `from`, and returns whether it did.
    fn evict(&self, from: State) -> bool {
        if from == State::Leaving || !self.change(from, State::Leaving) {
            return false;
        }

        let slot = slot(self.handle);
        slot.child.swap(None);
        // Release: pairs with `add`.
        slot.word.store(0, Ordering::Release);
        true
    }

    fn is_freed(&self) -> bool {
        // Relaxed: a counter that publishes nothing.
        self.owners.load(Ordering::Relaxed) == 0
    }
}

/// What a new child logger adds to its parent.
#[derive(Clone, Copy)]
pub(crate) enum Addition<'a> {
    Name(&'a str),
    Fields { bytes: usize },
}

fn slot(handle: usize) -> &'static Slot {
    &SLOTS[(handle >> SERIAL_SHIFT) % SLOTS.len()]
}

/// Returns `None` if the child is not in the table.
fn state(handle: usize) -> Option<State> {
    // Relaxed: `Child::change` checks it again.
    let word = slot(handle).word.load(Ordering::Relaxed);
    if word & !STATE_BITS != handle {
        return None;
    }
    State::ALL.get(word & STATE_BITS).copied()
}

/// Whether a handle has the form of a child logger's.
pub(crate) fn is_child(handle: usize) -> bool {
    handle >> MARK_SHIFT == MARK >> MARK_SHIFT
}

/// Returns whether a child logger has an owner.
pub(crate) fn exists(handle: usize) -> bool {
    match state(handle) {
        Some(State::New | State::Used) => true,
        Some(State::Pinned) => get(handle).is_ok_and(|child| !child.is_freed()),
        Some(State::Retired | State::Leaving) | None => false,
    }
}

/// Notes that a child logger is in use. Returns `false` if it has been evicted.
pub(crate) fn note_use(handle: usize) -> bool {
    match state(handle) {
        Some(State::Used | State::Pinned) => true,
        Some(State::Leaving) | None => false,
        Some(from @ (State::New | State::Retired)) => {
            let Ok(child) = get(handle) else { return false };
            if from == State::New {
                child.change(from, State::Used);
            } else {
                child.pin(from, PINNED_BYTES_MAX);
            }
            true
        }
    }
}

/// Returns the serial number of the next child logger.
pub(crate) fn next_serial() -> usize {
    // Relaxed: a caller compares it only with handles that it has been given, or will create.
    NEXT_SERIAL.load(Ordering::Relaxed)
}

/// Returns whether the child logger `handle`, freed or not, belongs to the open client `client`.
/// `first_serial` was the result of [`next_serial`] when that client opened. Earlier children may
/// belong to a closed client with the same index in the level tables.
pub(crate) fn belongs_to(handle: usize, client: usize, first_serial: usize) -> bool {
    let next = next_serial();
    let age = next.wrapping_sub(handle >> SERIAL_SHIFT) % SERIALS;
    let has_its_index = levels::is_exact(client) && handle & LEVEL_BITS == client & LEVEL_BITS;
    has_its_index && (1..=next - first_serial).contains(&age)
}

/// Returns the handle of a child of `parent`, which is `root` or one of its descendants. `derive`
/// creates the logger, unless an equal child can be shared.
pub(crate) fn add(
    root: usize,
    parent: usize,
    addition: Addition<'_>,
    derive: impl FnOnce() -> Result<Logger, Code>,
) -> Result<usize, Code> {
    let inherited = get(parent).ok();
    if inherited.is_some() {
        note_use(parent);
    }

    let has_only_names =
        parent == root || inherited.as_ref().is_some_and(|it| it.shared_as.is_some());
    let (name, added_bytes) = match addition {
        Addition::Name(name) => (has_only_names.then_some(name), name.len() + 1),
        Addition::Fields { bytes } => (None, bytes),
    };

    if let Some(child) = name.and_then(|name| names::find(parent, name)) {
        // Relaxed: a counter that publishes nothing.
        child.owners.fetch_add(1, Ordering::Relaxed);
        return Ok(child.handle);
    }

    let logger = derive()?;
    let handle = claim_slot(root).ok_or(Code::Io)?;
    let inherited_bytes = inherited.map_or(0, |it| it.context_bytes);
    let child = Arc::new(Child {
        handle,
        root,
        logger: AdapterApi::with_handle(logger, Handle(handle as u64)),
        context_bytes: (inherited_bytes + added_bytes).min(CONTEXT_BYTES_MAX),
        shared_as: name.filter(|it| it.len() <= CONTEXT_BYTES_MAX).map(|it| (parent, it.into())),
        owners: AtomicUsize::new(1),
    });

    slot(handle).child.swap(Some(Arc::clone(&child)));
    names::offer(&child);
    Ok(handle)
}

/// Takes a free slot, and returns the handle that goes with it. It evicts a retired child if that
/// is in the way, and a pinned one only after a whole pass.
fn claim_slot(root: usize) -> Option<usize> {
    for step in 0..2 * SLOTS.len() {
        // Relaxed: only uniqueness matters.
        let serial = NEXT_SERIAL.fetch_add(1, Ordering::Relaxed);
        let handle = MARK | (serial % SERIALS) << SERIAL_SHIFT | root & (LEVEL_BITS | STREAM_BITS);

        let slot = slot(handle);
        evict_freed(slot, State::Retired);
        if step >= SLOTS.len() {
            evict_freed(slot, State::Pinned);
        }

        // Acquire: pairs with `Child::evict`, which has emptied the slot.
        if slot.word.compare_exchange(0, handle, Ordering::Acquire, Ordering::Relaxed).is_ok() {
            return Some(handle);
        }
    }
    None
}

fn evict_freed(slot: &Slot, from: State) {
    let handle = slot.handle();
    if state(handle) == Some(from)
        && let Ok(child) = get(handle)
        && child.is_freed()
    {
        child.evict(from);
    }
}

pub(crate) fn get(handle: usize) -> Result<Arc<Child>, Code> {
    slot(handle).child.load().filter(|child| child.handle == handle).ok_or(Code::Closed)
}

/// Removes an owner from a child logger.
pub(crate) fn free(handle: usize) -> Result<(), Code> {
    let child = get(handle)?;
    let one_less = |owners: usize| owners.checked_sub(1);
    // Relaxed: a counter that publishes nothing.
    let owners = child.owners.try_update(Ordering::Relaxed, Ordering::Relaxed, one_less);
    owners.or(Err(Code::Closed))?;

    // Only pinned children have several owners. A concurrent use can only make a new one used.
    let was_new =
        child.pin(State::New, PRECAUTION_BYTES_MAX) || child.change(State::New, State::Retired);
    if !was_new {
        child.change(State::Used, State::Retired);
    }

    evict_oldest();
    Ok(())
}

/// Evicts retired children, in the order of their creation, until they fit their limit.
fn evict_oldest() {
    // Relaxed: these only guide the search.
    OLDEST_SERIAL.fetch_max(next_serial().saturating_sub(SLOTS.len()), Ordering::Relaxed);
    for _ in 0..SLOTS.len() {
        // Relaxed: as above.
        if RETIRED_BYTES.load(Ordering::Relaxed) <= RETIRED_BYTES_MAX {
            return;
        }
        // Relaxed: as above.
        let serial = OLDEST_SERIAL.fetch_add(1, Ordering::Relaxed);
        evict_freed(&SLOTS[serial % SLOTS.len()], State::Retired);
    }
}

/// Removes a child logger in any state.
pub(crate) fn remove(handle: usize) {
    let Ok(child) = get(handle) else { return };
    // A child goes through the states in this order, so a concurrent change cannot hide it.
    for from in State::ALL {
        if child.evict(from) {
            return;
        }
    }
}

/// Removes the child loggers of a closed client.
pub(crate) fn remove_all(client: usize) {
    // A thread that adds one concurrently checks the client afterwards.
    for handle in SLOTS.iter().take(next_serial()).map(Slot::handle).filter(|it| *it != 0) {
        if get(handle).is_ok_and(|child| client_of(child.root) == client) {
            remove(handle);
        }
    }
}
