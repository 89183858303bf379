//! A fixed-size, append-only set of byte strings.
//!
//! It neither locks nor allocates, so signal handlers and forked children can use it. As a static
//! it occupies memory only where it has been written.

use std::cell::UnsafeCell;
use std::sync::atomic::{AtomicU16, Ordering};

use crate::sys::memory::link::Link;
use crate::sys::signal::signals;

/// The size of the units in which an `Interner` allocates its storage. Each string starts at a unit
/// boundary, and the number of that unit is the string's index.
pub(crate) const UNIT_BYTES: usize = 32;
const BUCKETS: usize = 2048;

/// A lock-free, append-only set of byte strings, each identified by a 16-bit index. Its storage has
/// `UNITS` units of `UNIT_BYTES` bytes, and `UNITS` is at most 65,535.
pub(crate) struct Interner<const UNITS: usize> {
    units: UnsafeCell<[[u8; UNIT_BYTES]; UNITS]>,
    used: AtomicU16,
    /// For each storage unit, the length in bytes of the string that starts there. It is 0 if no
    /// string starts there, or while the string is still being written.
    lengths: [AtomicU16; UNITS],
    /// The [`Link`] to the first string of each hash chain, which continues in `links`.
    buckets: [AtomicU16; BUCKETS],
    links: [AtomicU16; UNITS],
}

// SAFETY: a unit is written once, by the thread that reserved it through `used`, and is read only
// after that thread has published it through `lengths`.
unsafe impl<const UNITS: usize> Sync for Interner<UNITS> {}

impl<const UNITS: usize> Interner<UNITS> {
    pub(crate) const fn new() -> Self {
        assert!(UNITS <= u16::MAX as usize);
        Self {
            units: UnsafeCell::new([[0; UNIT_BYTES]; UNITS]),
            used: AtomicU16::new(0),
            lengths: [const { AtomicU16::new(0) }; UNITS],
            buckets: [const { AtomicU16::new(0) }; BUCKETS],
            links: [const { AtomicU16::new(0) }; UNITS],
        }
    }

    /// Adds `bytes` to the set unless they are already in it, and returns their index. Returns
    /// `None` if they are empty or the set has no room for them.
    ///
    /// Threads that add the same bytes concurrently may get different indexes.
    pub(crate) fn intern(&self, bytes: &[u8]) -> Option<u16> {
        let mut link = match self.search(bytes) {
            Ok(index) => return Some(index),
            Err(last) => last,
        };

        let index = self.append(bytes)?;
        let new = Link::to(index);
        // Release: pairs with `search`. Relaxed on failure: only the link is followed.
        while let Err(found) =
            link.compare_exchange(Link::NONE.0, new.0, Ordering::Release, Ordering::Relaxed)
            && let Some(other) = Link(found).index()
        {
            link = &self.links[usize::from(other)];
        }
        Some(index)
    }

    /// Returns the index of `bytes` if they are in the set.
    pub(crate) fn find(&self, bytes: &[u8]) -> Option<u16> {
        self.search(bytes).ok()
    }

    /// Returns the index of `bytes` if they are in the set. Otherwise the error is the empty link
    /// at the end of their hash chain, where a new entry can be attached.
    fn search(&self, bytes: &[u8]) -> Result<u16, &AtomicU16> {
        let mut link = &self.buckets[twox_hash::XxHash32::oneshot(0, bytes) as usize % BUCKETS];
        // Acquire: pairs with the exchange in `intern`, so a linked entry is complete.
        while let Some(index) = Link(link.load(Ordering::Acquire)).index() {
            if self.get(index) == Some(bytes) {
                return Ok(index);
            }
            link = &self.links[usize::from(index)];
        }
        Err(link)
    }

    /// Returns the entry that starts at `index`.
    pub(crate) fn get(&self, index: u16) -> Option<&[u8]> {
        // Acquire: pairs with the store in `append`.
        let length = self.lengths.get(usize::from(index))?.load(Ordering::Acquire);
        // SAFETY: `append` wrote `length` bytes there before it stored the length, and nothing
        // writes them again.
        (length > 0).then(|| unsafe { std::slice::from_raw_parts(self.at(index), length.into()) })
    }

    /// Iterates over the indexes of all entries.
    pub(crate) fn indexes(&self) -> impl Iterator<Item = u16> {
        // Relaxed: only a bound for `get`.
        (0..self.used.load(Ordering::Relaxed)).filter(|index| self.get(*index).is_some())
    }

    fn append(&self, bytes: &[u8]) -> Option<u16> {
        let length = u16::try_from(bytes.len()).ok().filter(|length| *length > 0)?;
        let units = length.div_ceil(UNIT_BYTES as u16);
        let reserve = |used: u16| used.checked_add(units).filter(|end| usize::from(*end) <= UNITS);
        // Relaxed: only saves a full set the system calls below.
        reserve(self.used.load(Ordering::Relaxed))?;

        // A handler that left with `siglongjmp` would leave a gap, at which readers stop.
        let _blocked = signals::block_all();
        // Relaxed: it only makes the reservations disjoint.
        let index = self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, reserve).ok()?;

        // SAFETY: the reserved units are in bounds, belong to this call, and are not yet published.
        unsafe { self.at(index).copy_from_nonoverlapping(bytes.as_ptr(), bytes.len()) };
        // Release: pairs with the load in `get`.
        self.lengths[usize::from(index)].store(length, Ordering::Release);
        Some(index)
    }

    fn at(&self, index: u16) -> *mut u8 {
        self.units.get().cast::<u8>().wrapping_add(usize::from(index) * UNIT_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_set_still_finds_its_entries() {
        let set = Interner::<3>::new();
        assert_eq!(set.intern(&[1; 33]), Some(0));
        assert_eq!(set.intern(&[2; 33]), None);
        assert_eq!(set.intern(&[3; 32]), Some(2));
        assert_eq!((set.intern(b"x"), set.intern(&[1; 33])), (None, Some(0)));
        assert_eq!((set.get(1), set.get(2), set.get(3)), (None, Some(&[3; 32][..]), None));
    }

    #[test]
    fn concurrent_entries_are_complete_and_stay_findable() {
        static SET: Interner<12_000> = Interner::new();
        let add_all = || {
            for text in (0..if cfg!(miri) { 30 } else { 3000 }).map(|it: u32| it.to_string()) {
                assert_eq!(SET.get(SET.intern(text.as_bytes()).unwrap()), Some(text.as_bytes()));
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(add_all))));
        let used = SET.used.load(Ordering::Relaxed);
        add_all();
        assert_eq!(SET.used.load(Ordering::Relaxed), used);
    }
}
