//! An optional `Arc` that threads can read and replace.
//!
//! A read takes no lock and has no thread-local state, whose first use would allocate. It is
//! therefore safe in a signal handler and in a forked child.

use std::marker::PhantomData;
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicPtr, AtomicU64, Ordering};
use std::time::Duration;

use crate::sys::process::fork;
use crate::sys::thread::cancel;

/// The bits of [`AtomicArc::readers`] that hold the count.
const COUNT_BITS: u32 = 32;
/// A reader needs a few instructions, so a writer first only spins.
const SPINS_MAX: u32 = 1_000;
/// After this many pauses, a signal handler is taken to have interrupted the reader for good.
const PAUSES_MAX: u32 = 2_000;
const PAUSE: Duration = Duration::from_micros(50);

/// An optional `Arc` that can be replaced through a shared reference.
pub struct AtomicArc<T> {
    /// Null, or a result of `Arc::into_raw`.
    value: AtomicPtr<T>,
    /// The number of threads that may have loaded the pointer without counting their reference yet,
    /// below the fork generation of their process.
    readers: AtomicU64,
    owns: PhantomData<Arc<T>>,
}

impl<T> AtomicArc<T> {
    /// Creates a cell without a value.
    pub const fn empty() -> Self {
        Self {
            value: AtomicPtr::new(ptr::null_mut()),
            readers: AtomicU64::new(0),
            owns: PhantomData,
        }
    }

    /// Returns the current value. Async-signal-safe.
    pub fn load(&self) -> Option<Arc<T>> {
        // Relaxed: it only spares the count.
        if self.value.load(Ordering::Relaxed).is_null() {
            return None;
        }

        let enter = |readers| Some(fork::generation() << COUNT_BITS | (count_in(readers) + 1));
        // SeqCst, all: either a writer sees this reader, or the reader sees the new value.
        let _always = self.readers.try_update(Ordering::SeqCst, Ordering::SeqCst, enter);
        let value = self.value.load(Ordering::SeqCst);
        let shared = if value.is_null() {
            None
        } else {
            // SAFETY: a writer keeps the cell's reference until this reader has left.
            unsafe {
                Arc::increment_strong_count(value);
                Some(Arc::from_raw(value))
            }
        };

        // Release: pairs with `reclaim`.
        self.readers.fetch_sub(1, Ordering::Release);
        shared
    }

    /// Stores `new`, and returns the previous value.
    pub fn swap(&self, new: Option<Arc<T>>) -> Option<Arc<T>> {
        // SeqCst: see `load`.
        self.reclaim(self.value.swap(into_raw(new), Ordering::SeqCst))
    }

    /// Stores `new` if the cell still holds `current`, and returns whether it has done so.
    pub fn replace_if(&self, current: Option<&Arc<T>>, new: Option<Arc<T>>) -> bool {
        let current = current.map_or(ptr::null(), Arc::as_ptr).cast_mut();
        let new = into_raw(new);
        // SeqCst: see `load`. Relaxed: a failure reads nothing.
        let outcome =
            self.value.compare_exchange(current, new, Ordering::SeqCst, Ordering::Relaxed);

        match outcome {
            Ok(old) => drop(self.reclaim(old)),
            // SAFETY: the pointer is from `into_raw`, and no other thread has seen it.
            Err(_) if !new.is_null() => drop(unsafe { Arc::from_raw(new) }),
            Err(_) => {}
        }
        outcome.is_ok()
    }

    /// Takes over the cell's reference to `old`, which it no longer holds. If a reader does not
    /// leave, the value is leaked.
    fn reclaim(&self, old: *mut T) -> Option<Arc<T>> {
        if old.is_null() {
            return None;
        }

        // SAFETY: the pointer is from `into_raw`, and this thread has removed it from the cell.
        let old = unsafe { Arc::from_raw(old) };
        for attempt in 0..SPINS_MAX + PAUSES_MAX {
            // SeqCst: see `load`.
            if count_in(self.readers.load(Ordering::SeqCst)) == 0 {
                return Some(old);
            }
            if attempt >= SPINS_MAX {
                let _held = cancel::hold_off();
                std::thread::sleep(PAUSE);
            }
        }

        std::mem::forget(old.clone());
        Some(old)
    }
}

impl<T> Default for AtomicArc<T> {
    fn default() -> Self {
        Self::empty()
    }
}

impl<T> Drop for AtomicArc<T> {
    fn drop(&mut self) {
        let value = *self.value.get_mut();
        if !value.is_null() {
            // SAFETY: the pointer is from `into_raw`, and a cell that is dropped has no readers.
            drop(unsafe { Arc::from_raw(value) });
        }
    }
}

/// Returns the number of `readers`. Those of an ancestor do not exist in this process.
fn count_in(readers: u64) -> u64 {
    if readers >> COUNT_BITS == fork::generation() { readers % (1 << COUNT_BITS) } else { 0 }
}

fn into_raw<T>(value: Option<Arc<T>>) -> *mut T {
    value.map_or(ptr::null(), Arc::into_raw).cast_mut()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_changes_are_kept_and_old_values_are_dropped() {
        const ROUNDS: u32 = if cfg!(miri) { 20 } else { 5_000 };
        let cell = AtomicArc::empty();
        let token = Arc::new(());
        let increment = || {
            loop {
                let current: Option<Arc<(u32, Arc<()>)>> = cell.load();
                let count = current.as_ref().map_or(0, |it| it.0) + 1;
                if cell.replace_if(current.as_ref(), Some(Arc::new((count, token.clone())))) {
                    return;
                }
            }
        };
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| (0..ROUNDS).for_each(|_| increment()));
            }
        });
        assert_eq!(cell.swap(None).unwrap().0, 2 * ROUNDS);
        // A reader that is descheduled for a tenth of a second leaks one value.
        assert!(Arc::strong_count(&token) < 100);
    }
}
