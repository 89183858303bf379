//! Marks that say where on its stack a call is.

use std::cell::Cell;
use std::mem::MaybeUninit;
use std::sync::atomic::{Ordering, compiler_fence};

/// A word on the stack of a call, which holds the call's mark for as long as that is set.
#[repr(align(8))]
pub(crate) struct Witness(Cell<MaybeUninit<u64>>);

impl Witness {
    #[inline(always)]
    pub(crate) const fn new() -> Self {
        Self(Cell::new(MaybeUninit::uninit()))
    }

    #[inline(always)]
    fn store(&self, word: u64) {
        // SAFETY: the cell is aligned, and no reference to its content exists.
        unsafe { self.0.as_ptr().write_volatile(MaybeUninit::new(word)) };
    }
}

/// Says that a call of this thread is using something. It is 0 if none is, and otherwise the
/// address of the call's witness plus 1.
#[repr(transparent)]
pub(crate) struct Mark(Cell<u64>);

impl Mark {
    pub(crate) const fn new() -> Self {
        Self(Cell::new(0))
    }

    #[inline(always)]
    pub(crate) fn is_set(&self) -> bool {
        self.0.get() != 0
    }

    /// Sets the mark. `witness` is a local of the caller, which must outlive that state.
    #[inline(always)]
    pub(crate) fn set(&self, witness: &Witness) {
        let mark = witness.0.as_ptr().expose_provenance() as u64 + 1;
        witness.store(mark);
        // SeqCst, both: a signal handler sees the witness before the mark, and the mark before
        // anything else is read.
        compiler_fence(Ordering::SeqCst);
        self.0.set(mark);
        compiler_fence(Ordering::SeqCst);
    }

    #[inline(always)]
    pub(crate) fn clear(&self) {
        // SeqCst: a signal handler must see all changes before the mark is gone.
        compiler_fence(Ordering::SeqCst);
        self.0.set(0);
    }
}
