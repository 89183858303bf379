//! Functions that the standard library gained after our minimum Rust version.
//!
//! Each names the version with which it can be deleted.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::ops::RangeBounds;

/// Marks the calling branch as unlikely. It has no effect before Rust 1.95.
#[inline(always)]
#[clippy::msrv = "1.95"]
pub const fn cold_path() {
    #[cfg(has_cold_path)]
    std::hint::cold_path();
}

/// `str::floor_char_boundary` of Rust 1.91.
#[inline]
pub fn floor_char_boundary(text: &str, index: usize) -> usize {
    let mut boundary = index.min(text.len());
    while !text.is_char_boundary(boundary) {
        boundary -= 1;
    }
    boundary
}

/// `str::ceil_char_boundary` of Rust 1.91.
#[cfg(any(test, feature = "tracing"))]
#[inline]
pub(crate) fn ceil_char_boundary(text: &str, index: usize) -> usize {
    let mut boundary = index.min(text.len());
    while !text.is_char_boundary(boundary) {
        boundary += 1;
    }
    boundary
}

/// `BTreeMap::extract_if` of Rust 1.91, except that it removes the entries at once.
pub fn extract_if<K: Ord + Clone, V>(
    map: &mut BTreeMap<K, V>,
    range: impl RangeBounds<K>,
    mut is_extracted: impl FnMut(&K, &mut V) -> bool,
) -> Vec<(K, V)> {
    let mut keys = Vec::new();
    for (key, value) in map.range_mut(range) {
        if is_extracted(key, value) {
            keys.push(key.clone());
        }
    }

    let mut extracted = Vec::with_capacity(keys.len());
    for key in &keys {
        if let Some(entry) = map.remove_entry(key) {
            extracted.push(entry);
        }
    }
    extracted
}

/// `VecDeque::pop_front_if` of Rust 1.93.
#[inline]
pub(crate) fn pop_front_if<T>(
    queue: &mut VecDeque<T>,
    is_popped: impl FnOnce(&mut T) -> bool,
) -> Option<T> {
    if is_popped(queue.front_mut()?) { queue.pop_front() } else { None }
}

/// `VecDeque::pop_back_if` of Rust 1.93.
#[inline]
pub(crate) fn pop_back_if<T>(
    queue: &mut VecDeque<T>,
    is_popped: impl FnOnce(&mut T) -> bool,
) -> Option<T> {
    if is_popped(queue.back_mut()?) { queue.pop_back() } else { None }
}

/// `fmt::from_fn` of Rust 1.93.
pub fn from_fn<F: Fn(&mut fmt::Formatter<'_>) -> fmt::Result>(
    write: F,
) -> impl fmt::Display + fmt::Debug {
    FromFn(write)
}

struct FromFn<F>(F);

impl<F: Fn(&mut fmt::Formatter<'_>) -> fmt::Result> fmt::Display for FromFn<F> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.0)(formatter)
    }
}

impl<F: Fn(&mut fmt::Formatter<'_>) -> fmt::Result> fmt::Debug for FromFn<F> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.0)(formatter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_moves_to_the_nearest_character_boundary() {
        let indices = [0, 1, 2, 3, 4, 5, 9];
        assert_eq!(indices.map(|at| floor_char_boundary("a€b", at)), [0, 1, 1, 1, 4, 5, 5]);
        assert_eq!(indices.map(|at| ceil_char_boundary("a€b", at)), [0, 1, 4, 4, 4, 5, 5]);
    }

    #[test]
    fn only_matching_entries_within_the_range_are_extracted() {
        let mut map = BTreeMap::from([(1, true), (2, true), (3, false), (4, true), (5, true)]);
        assert_eq!(extract_if(&mut map, 2..5, |_, matches| *matches), [(2, true), (4, true)]);
        assert_eq!(Vec::from_iter(map.into_keys()), [1, 3, 5]);
    }
}
