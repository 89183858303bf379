//! An index of the child loggers that have only a name.
//!
//! A program has few names, but may ask for one at every call. Equal requests get the same pinned
//! child, so a copy of its handle keeps its name however many other children come and go.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::children::{self, Child, PINNED_BYTES_MAX, State};

const NAMES_MAX: usize = 4096;
const PROBES_MAX: usize = 8;

/// Handles, with linear probing. An entry whose child has left the table is free.
static HANDLES: [AtomicUsize; NAMES_MAX] = [const { AtomicUsize::new(0) }; _];

fn entries(parent: usize, name: &str) -> impl Iterator<Item = &'static AtomicUsize> {
    let first = BuildHasherDefault::<DefaultHasher>::default().hash_one((parent, name)) as usize;
    (0..PROBES_MAX).map(move |step| &HANDLES[(first % NAMES_MAX + step) % NAMES_MAX])
}

pub(super) fn find(parent: usize, name: &str) -> Option<Arc<Child>> {
    entries(parent, name).find_map(|entry| {
        // Relaxed: `get` checks the handle, and acquires the child.
        let child = children::get(entry.load(Ordering::Relaxed)).ok()?;
        let (known_parent, known_name) = child.shared_as.as_ref()?;
        (*known_parent == parent && **known_name == *name).then_some(child)
    })
}

/// Pins and lists a new child, if it has only a name and there is room.
pub(super) fn offer(child: &Child) {
    let Some((parent, name)) = &child.shared_as else { return };
    // Relaxed: see `find`.
    let is_free = |entry: &&AtomicUsize| children::get(entry.load(Ordering::Relaxed)).is_err();
    if let Some(entry) = entries(*parent, name).find(is_free)
        && child.pin(State::New, PINNED_BYTES_MAX)
    {
        // Relaxed: see `find`. If two threads take one entry, the other child is just not shared.
        entry.store(child.handle, Ordering::Relaxed);
    }
}
