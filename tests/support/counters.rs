//! Counters of accepted records in a mapped file that outlives the application.
//!
//! Each thread has one slot, in its own cache line, and updates it with a plain store after `log()`
//! returns. A system call would take longer than logging, so that kills would rarely interrupt a
//! log call.

#![allow(unsafe_code, reason = "maps a file that two processes share, and only through atomics")]

use std::fs::File;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use memmap2::{MmapOptions, MmapRaw};

const SLOT_BYTES: usize = 64;

/// The mapped file, shared by the application and the test.
pub struct SharedCounters {
    mapping: MmapRaw,
}

impl SharedCounters {
    /// Creates a file with `slots` zeroed slots.
    pub fn create(path: &Path, slots: usize) -> Self {
        let file = File::create_new(path).unwrap();
        file.set_len((slots * SLOT_BYTES) as u64).unwrap();
        Self::open(path)
    }

    /// Opens a file that another process created.
    pub fn open(path: &Path) -> Self {
        let file = File::options().read(true).write(true).open(path).unwrap();
        Self { mapping: MmapOptions::new().map_raw(&file).unwrap() }
    }

    pub fn slots(&self) -> usize {
        self.mapping.len() / SLOT_BYTES
    }

    pub fn read(&self, slot: usize) -> u64 {
        // Acquire: pairs with the release in `store`.
        self.word(slot).load(Ordering::Acquire)
    }

    pub fn read_all(&self) -> Vec<u64> {
        (0..self.slots()).map(|slot| self.read(slot)).collect()
    }

    pub fn store(&self, slot: usize, value: u64) {
        // Release: a reader that sees this value also sees the records logged before it.
        self.word(slot).store(value, Ordering::Release);
    }

    /// Adds to a slot that several threads share, and returns its previous value.
    pub fn add(&self, slot: usize, value: u64) -> u64 {
        // AcqRel: combines the orderings of `read` and `store`.
        self.word(slot).fetch_add(value, Ordering::AcqRel)
    }

    fn word(&self, slot: usize) -> &AtomicU64 {
        assert!(slot < self.slots());
        // SAFETY: in bounds by the assertion, aligned (a mapping is page-aligned), only ever
        // accessed as an atomic by either process, and the mapping lives as long as `self`.
        unsafe { AtomicU64::from_ptr(self.mapping.as_mut_ptr().add(slot * SLOT_BYTES).cast()) }
    }
}
