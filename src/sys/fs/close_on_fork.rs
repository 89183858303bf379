//! Closes descriptors in a forked child, which has none of the threads that own them.

use std::os::fd::{AsFd, BorrowedFd, RawFd};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::sys::fs::file_id::FileId;
use crate::sys::fs::stream::borrow;
use crate::sys::process::fork;

/// The number of descriptors that can be registered. A child keeps any further ones.
const DESCRIPTORS_MAX: usize = 1024;

/// The registered descriptors. The table has no lock, which a child could inherit.
static DESCRIPTORS: [SavedNumber; DESCRIPTORS_MAX] = [const { SavedNumber::new() }; _];
/// This is not a `Once`, because a child that was forked during registration would block on it.
static HAS_HANDLER: AtomicBool = AtomicBool::new(false);

/// A descriptor number in the low 32 bits, and a hash of its file's identity in the high ones, or
/// else 0. The hash shows whether the application has closed or reused the number.
pub(in crate::sys) struct SavedNumber(AtomicU64);

impl SavedNumber {
    pub(in crate::sys) const fn new() -> Self {
        Self(AtomicU64::new(0))
    }

    pub(in crate::sys) fn set(&self, number: RawFd, id: FileId) {
        // Relaxed: the word publishes nothing else.
        self.0.store(encode(number, id), Ordering::Relaxed);
    }

    /// Returns the number and its file, if it still refers to that. Async-signal-safe.
    pub(in crate::sys) fn get(&self) -> Option<(RawFd, FileId)> {
        // Relaxed: the word publishes nothing else.
        decode(self.0.load(Ordering::Relaxed))
    }

    /// Forgets the number, and closes it if it still refers to its file. Async-signal-safe.
    pub(in crate::sys) fn close(&self) {
        // Relaxed: the word publishes nothing else. The load spares a child the copy of a page.
        if self.0.load(Ordering::Relaxed) == 0 {
            return;
        }

        // Relaxed: as above.
        if let Some((number, _)) = decode(self.0.swap(0, Ordering::Relaxed)) {
            // SAFETY: the number refers to our file, and whoever uses it checks that first.
            unsafe { libc::close(number) };
        }
    }

    fn clear_if(&self, value: u64) {
        // Relaxed, both: the word publishes nothing else.
        let _replaced = self.0.compare_exchange(value, 0, Ordering::Relaxed, Ordering::Relaxed);
    }
}

/// Makes forked children close a descriptor, until this is dropped.
#[derive(Debug)]
pub(in crate::sys) struct Registration {
    index: usize,
    value: u64,
    generation: u64,
}

impl Registration {
    /// Registers the descriptor `number` of the file `id`. Returns `None` if the table is full.
    pub(in crate::sys) fn new(number: RawFd, id: FileId) -> Option<Self> {
        // Relaxed: only elects one thread.
        if !HAS_HANDLER.swap(true, Ordering::Relaxed) {
            // SAFETY: the handler only uses atomics, `stat` and `close`, which a forked child may.
            unsafe { libc::pthread_atfork(None, None, Some(close_all)) };
        }

        let value = encode(number, id);
        for (index, entry) in DESCRIPTORS.iter().enumerate() {
            // Relaxed, both: the word publishes nothing else.
            if entry.0.compare_exchange(0, value, Ordering::Relaxed, Ordering::Relaxed).is_ok() {
                return Some(Self { index, value, generation: fork::generation() });
            }
        }
        None
    }

    /// Returns whether an ancestor has registered the descriptor. This process may then have opened
    /// the same file again under the same number.
    pub(in crate::sys) fn is_inherited(&self) -> bool {
        self.generation != fork::generation()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        if !self.is_inherited() {
            DESCRIPTORS[self.index].clear_if(self.value);
        }
    }
}

/// Calls `may_close` with each registered descriptor and its file. Children keep those for which it
/// returns false.
pub(crate) fn retain(mut may_close: impl FnMut(BorrowedFd<'_>, FileId) -> bool) {
    for entry in &DESCRIPTORS {
        let Some((number, id)) = entry.get() else { continue };
        if !may_close(borrow(number).as_fd(), id) {
            entry.clear_if(encode(number, id));
        }
    }
}

extern "C" fn close_all() {
    for entry in &DESCRIPTORS {
        entry.close();
    }
}

/// The result is never 0.
fn encode(number: RawFd, id: FileId) -> u64 {
    let words = id.0.as_chunks().0.iter().map(|bytes| u32::from_le_bytes(*bytes));
    let hash = words.fold(0, |hash: u32, word| hash.rotate_left(11) ^ word);
    (u64::from(hash.max(1)) << 32) | u64::from(number.cast_unsigned())
}

fn decode(value: u64) -> Option<(RawFd, FileId)> {
    if value == 0 {
        return None;
    }

    let number = (value as u32).cast_signed();
    let id = FileId::of(&borrow(number).metadata().ok()?);
    (encode(number, id) == value).then_some((number, id))
}
