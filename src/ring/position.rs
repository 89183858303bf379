//! The memory ordering of ring positions: a release store publishes, and an acquire load observes.
//!
//! The operations are in a trait so that loom can check the protocol on heap memory.

use std::sync::atomic;

#[cfg(all(test, loom))]
use crate::primitives::sync;

/// An atomic `u64` that only one thread writes at a time. It is a trait so that tests can
/// substitute loom's atomics for those of the standard library.
pub(crate) trait SingleWriterAtomic {
    /// Loads with acquire ordering.
    fn load_acquire(&self) -> u64;
    /// Loads with relaxed ordering, which is enough for the word's only writer to read its own
    /// stores.
    fn load_own(&self) -> u64;
    /// Stores with release ordering.
    fn store_release(&self, value: u64);
}

macro_rules! word {
    ($atomic:ty, $ordering:ty) => {
        impl SingleWriterAtomic for $atomic {
            #[inline(always)]
            fn load_acquire(&self) -> u64 {
                // Pairs with `store_release` by the word's only writer.
                self.load(<$ordering>::Acquire)
            }

            #[inline(always)]
            fn load_own(&self) -> u64 {
                // Relaxed: the writer reads what it wrote itself, in program order.
                self.load(<$ordering>::Relaxed)
            }

            #[inline(always)]
            fn store_release(&self, value: u64) {
                // Pairs with the other side's `load_acquire`, which then sees all earlier writes.
                self.store(value, <$ordering>::Release)
            }
        }
    };
}

word!(atomic::AtomicU64, atomic::Ordering);
#[cfg(all(test, loom))]
word!(sync::AtomicU64, sync::Ordering);

#[cfg(all(test, loom))]
mod loom_tests {
    use super::*;
    use loom::cell::UnsafeCell;
    use loom::sync::Arc;
    use loom::thread;

    /// A ring with two slots, the smallest in which space must be released to be reused.
    struct Ring {
        bytes: [UnsafeCell<u64>; 2],
        tail: sync::AtomicU64,
        released: sync::AtomicU64,
    }

    // SAFETY is loom's to prove here: `UnsafeCell::with` panics on any concurrent access.
    #[allow(unsafe_code)]
    // SAFETY: the test exists to check exactly this; loom reports a race where it is wrong.
    unsafe impl Sync for Ring {}

    #[test]
    fn loom_published_bytes_are_seen_and_released_bytes_are_reused() {
        loom::model(|| {
            let ring = Arc::new(Ring {
                bytes: [UnsafeCell::new(0), UnsafeCell::new(0)],
                tail: sync::AtomicU64::new(0),
                released: sync::AtomicU64::new(0),
            });
            let writer = {
                let ring = ring.clone();
                thread::spawn(move || {
                    for value in 0..3u64 {
                        while value - ring.released.load_acquire() == 2 {
                            thread::yield_now();
                        }
                        ring.bytes[(value % 2) as usize].with_mut(|byte| {
                            #[allow(unsafe_code)]
                            // SAFETY: loom checks that no other thread has access.
                            unsafe {
                                *byte = value + 100
                            }
                        });
                        ring.tail.store_release(value + 1);
                    }
                })
            };
            let mut read = 0;
            while read < 3 {
                let tail = ring.tail.load_acquire();
                assert!(tail >= read);
                while read < tail {
                    let value = ring.bytes[(read % 2) as usize].with(|byte| {
                        #[allow(unsafe_code)]
                        // SAFETY: loom checks that no other thread writes.
                        unsafe {
                            *byte
                        }
                    });
                    assert_eq!(value, read + 100);
                    read += 1;
                    ring.released.store_release(read);
                }
                thread::yield_now();
            }
            writer.join().unwrap();
        });
    }
}
