//! The handles of child loggers: those with a name or bound fields.
//!
//! Programs create them per request or connection, so they have a table in which adding and
//! removing one takes constant time. It has no lock, which a forked child could inherit.
//!
//! A handle also encodes its client and stream, so that it can still log after it is freed.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arc_swap::ArcSwapOption;
use logdrive_core::internals::client::site::Handle;
use logdrive_core::{Code, Logger};

use crate::handles::{STREAM_BITS, client_of};
use crate::levels::{self, LOGDRIVE_LEVELS_COUNT, LOGDRIVE_LEVELS_SHIFT};

/// The maximum number of child loggers that exist at one time in a process.
pub const LOGDRIVE_CHILD_LOGGERS_MAX: usize = 65536;

/// The top byte of every child logger's handle, which no address or other handle has.
///
/// The bits below it hold a serial number, followed by the client's index in the level tables and
/// the stream ID.
const MARK: usize = 0x1e << MARK_SHIFT;
const MARK_SHIFT: u32 = 56;
const SERIAL_SHIFT: usize = LOGDRIVE_LEVELS_SHIFT + LOGDRIVE_LEVELS_COUNT.ilog2() as usize;
const SERIALS: usize = 1 << (MARK_SHIFT as usize - SERIAL_SHIFT);
const LEVEL_BITS: usize = (LOGDRIVE_LEVELS_COUNT - 1) << LOGDRIVE_LEVELS_SHIFT;

static SLOTS: [Slot; LOGDRIVE_CHILD_LOGGERS_MAX] = [const { Slot::new() }; _];
static NEXT_SERIAL: AtomicUsize = AtomicUsize::new(0);

struct Slot {
    /// The handle of the child logger in this table entry, or 0 while the entry is free.
    handle: AtomicUsize,
    child: ArcSwapOption<Child>,
}

impl Slot {
    const fn new() -> Self {
        Self { handle: AtomicUsize::new(0), child: ArcSwapOption::const_empty() }
    }
}

pub(crate) struct Child {
    handle: usize,
    /// The handle of the stream's logger from which this child was derived, directly or through
    /// other child loggers.
    pub(crate) root: usize,
    pub(crate) logger: Logger,
}

fn slot(handle: usize) -> &'static Slot {
    &SLOTS[(handle >> SERIAL_SHIFT) % SLOTS.len()]
}

/// Whether a handle has the form of a child logger's.
pub(crate) fn is_child(handle: usize) -> bool {
    handle >> MARK_SHIFT == MARK >> MARK_SHIFT
}

pub(crate) fn exists(handle: usize) -> bool {
    // Relaxed: it only decides whether a thread keeps its cached copy.
    slot(handle).handle.load(Ordering::Relaxed) == handle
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

pub(crate) fn add(root: usize, logger: Logger) -> Result<usize, Code> {
    for _ in 0..SLOTS.len() {
        // Relaxed: only uniqueness matters.
        let serial = NEXT_SERIAL.fetch_add(1, Ordering::Relaxed);
        let handle = MARK | (serial % SERIALS) << SERIAL_SHIFT | root & (LEVEL_BITS | STREAM_BITS);
        let slot = slot(handle);
        // Acquire: pairs with `remove`, which has emptied the slot.
        if slot.handle.compare_exchange(0, handle, Ordering::Acquire, Ordering::Relaxed).is_ok() {
            let logger = logger.with_handle(Handle(handle as u64));
            slot.child.store(Some(Arc::new(Child { handle, root, logger })));
            return Ok(handle);
        }
    }
    Err(Code::Io)
}

pub(crate) fn get(handle: usize) -> Result<Arc<Child>, Code> {
    slot(handle).child.load_full().filter(|child| child.handle == handle).ok_or(Code::Closed)
}

pub(crate) fn remove(handle: usize) -> Result<(), Code> {
    let (slot, child) = (slot(handle), Some(get(handle)?));
    let previous = slot.child.compare_and_swap(&child, None);
    // Of concurrent calls, only one finds the child.
    previous.as_ref().filter(|previous| previous.handle == handle).ok_or(Code::Closed)?;
    // Release: pairs with `add`.
    slot.handle.store(0, Ordering::Release);
    Ok(())
}

/// Removes the child loggers of a closed client.
pub(crate) fn remove_all(client: usize) {
    // Relaxed: a thread that adds one concurrently checks the client afterwards.
    let used = SLOTS.iter().take(NEXT_SERIAL.load(Ordering::Relaxed));
    for handle in used.map(|slot| slot.handle.load(Ordering::Relaxed)).filter(|it| *it != 0) {
        if get(handle).is_ok_and(|child| client_of(child.root) == client) {
            let _removed_by_another_thread = remove(handle);
        }
    }
}
