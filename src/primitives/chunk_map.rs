//! An ordered map for any number of entries, which compiles to a fraction of a `BTreeMap`'s code.
//!
//! The entries lie in a list of short sorted vectors. An insertion or removal moves the entries of
//! one chunk, and moves the list only if it splits or empties that chunk.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::ops::{Bound, Index, RangeBounds};

const CHUNK_ENTRIES_MAX: usize = 64;

/// A map whose methods behave like those of `BTreeMap`.
#[derive(Clone)]
pub(crate) struct ChunkMap<K, V> {
    /// A chunk is empty only if it is the only one. That one keeps its memory for the next entry.
    chunks: Vec<Vec<(K, V)>>,
    len: usize,
}

/// The position before an entry, or after the last entry of a chunk.
#[derive(Clone, Copy, Default)]
struct Position {
    chunk: usize,
    entry: usize,
}

impl<K, V> ChunkMap<K, V> {
    pub(crate) const fn new() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new();
    }

    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        Iter { front: &[], middle: &self.chunks, back: &[] }
    }

    pub(crate) fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut { front: [].iter_mut(), rest: self.chunks.iter_mut() }
    }

    pub(crate) fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl DoubleEndedIterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }

    pub(crate) fn into_values(self) -> impl Iterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    pub(crate) fn first_key_value(&self) -> Option<(&K, &V)> {
        let (key, value) = self.chunks.first()?.first()?;
        Some((key, value))
    }

    pub(crate) fn last_key_value(&self) -> Option<(&K, &V)> {
        let (key, value) = self.chunks.last()?.last()?;
        Some((key, value))
    }

    pub(crate) fn pop_first(&mut self) -> Option<(K, V)> {
        if self.is_empty() { None } else { Some(self.remove_at(Position::default())) }
    }

    pub(crate) fn retain(&mut self, mut keeps: impl FnMut(&K, &mut V) -> bool) {
        let mut at = Position::default();
        while let Some((key, value)) = self.entry_from(&mut at) {
            if keeps(key, value) {
                at.entry += 1;
            } else {
                self.remove_at(at);
            }
        }
    }

    /// Returns the entry that follows `at`, and moves `at` into that entry's chunk.
    fn entry_from(&mut self, at: &mut Position) -> Option<&mut (K, V)> {
        if at.entry == self.chunks.get(at.chunk)?.len() {
            *at = Position { chunk: at.chunk + 1, entry: 0 };
        }
        self.chunks.get_mut(at.chunk)?.get_mut(at.entry)
    }

    #[inline(never)]
    fn insert_at(&mut self, mut at: Position, key: K, value: V) -> &mut V {
        const HALF: usize = CHUNK_ENTRIES_MAX / 2;
        if self.chunks.is_empty() {
            self.chunks.insert(0, Vec::new());
        } else if self.chunks[at.chunk].len() == CHUNK_ENTRIES_MAX {
            let upper = self.chunks[at.chunk].split_off(HALF);
            self.chunks.insert(at.chunk + 1, upper);
            if at.entry > HALF {
                at = Position { chunk: at.chunk + 1, entry: at.entry - HALF };
            }
        }
        self.len += 1;
        let chunk = &mut self.chunks[at.chunk];
        chunk.insert(at.entry, (key, value));
        &mut chunk[at.entry].1
    }

    /// Afterwards, `at` is the position before the next entry.
    #[inline(never)]
    fn remove_at(&mut self, at: Position) -> (K, V) {
        self.len -= 1;
        let is_only = self.chunks.len() == 1;
        let chunk = &mut self.chunks[at.chunk];
        let removed = chunk.remove(at.entry);
        if !is_only && chunk.is_empty() {
            self.chunks.remove(at.chunk);
        } else if !is_only && chunk.len() < chunk.capacity() / 4 {
            chunk.shrink_to_fit();
        }
        removed
    }
}

impl<K: Ord, V> ChunkMap<K, V> {
    pub(crate) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.search(key).is_ok()
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let at = self.search(key).ok()?;
        Some(&self.chunks[at.chunk][at.entry].1)
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let at = self.search(key).ok()?;
        Some(&mut self.chunks[at.chunk][at.entry].1)
    }

    pub(crate) fn get_or_insert_with(&mut self, key: K, new: impl FnOnce() -> V) -> &mut V {
        match self.search(&key) {
            Ok(at) => &mut self.chunks[at.chunk][at.entry].1,
            Err(at) => self.insert_at(at, key, new()),
        }
    }

    pub(crate) fn get_or_insert_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.get_or_insert_with(key, V::default)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.search(&key) {
            Ok(at) => Some(std::mem::replace(&mut self.chunks[at.chunk][at.entry].1, value)),
            Err(at) => {
                self.insert_at(at, key, value);
                None
            }
        }
    }

    pub(crate) fn extend(&mut self, entries: impl IntoIterator<Item = (K, V)>) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let at = self.search(key).ok()?;
        Some(self.remove_at(at).1)
    }

    /// Removes and returns the entries within `range` that match.
    pub(crate) fn extract_if(
        &mut self,
        range: impl RangeBounds<K>,
        mut is_extracted: impl FnMut(&K, &mut V) -> bool,
    ) -> Vec<(K, V)> {
        let mut extracted = Vec::new();
        let mut at = self.start_of(range.start_bound());
        while let Some((key, value)) = self.entry_from(&mut at)
            && range.contains(key)
        {
            if is_extracted(key, value) {
                extracted.push(self.remove_at(at));
            } else {
                at.entry += 1;
            }
        }
        extracted
    }

    /// Returns the last entry whose key is less than `key`.
    pub(crate) fn last_before_mut(&mut self, key: &K) -> Option<(&K, &mut V)> {
        let at = self.position_before(key);
        let (key, value) = match at.entry {
            0 => self.chunks[at.chunk.checked_sub(1)?].last_mut()?,
            entry => &mut self.chunks[at.chunk][entry - 1],
        };
        Some((key, value))
    }

    /// Returns the first entry whose key is at least `key`.
    pub(crate) fn first_from_mut(&mut self, key: &K) -> Option<(&K, &mut V)> {
        let mut at = self.position_before(key);
        let (key, value) = self.entry_from(&mut at)?;
        Some((key, value))
    }

    pub(crate) fn range(&self, range: impl RangeBounds<K>) -> Iter<'_, K, V> {
        self.between(range.start_bound(), range.end_bound())
    }

    #[inline(never)]
    fn between(&self, start: Bound<&K>, end: Bound<&K>) -> Iter<'_, K, V> {
        let Some(last) = self.chunks.last() else { return self.iter() };
        let start = self.start_of(start);
        let end = match end {
            Bound::Included(key) => self.position_after(key),
            Bound::Excluded(key) => self.position_before(key),
            Bound::Unbounded => Position { chunk: self.chunks.len() - 1, entry: last.len() },
        };
        let back = &self.chunks[end.chunk][..end.entry];
        if start.chunk == end.chunk {
            return Iter { front: &back[start.entry..], middle: &[], back: &[] };
        }
        let front = &self.chunks[start.chunk][start.entry..];
        Iter { front, middle: &self.chunks[start.chunk + 1..end.chunk], back }
    }

    fn start_of(&self, start: Bound<&K>) -> Position {
        match start {
            Bound::Included(key) => self.position_before(key),
            Bound::Excluded(key) => self.position_after(key),
            Bound::Unbounded => Position::default(),
        }
    }

    fn position_before(&self, key: &K) -> Position {
        let (Ok(at) | Err(at)) = self.search(key);
        at
    }

    fn position_after(&self, key: &K) -> Position {
        match self.search(key) {
            Ok(at) => Position { entry: at.entry + 1, ..at },
            Err(at) => at,
        }
    }

    /// Returns the position of `key`, or else where it belongs.
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        let chunk = if self.chunks.len() > 1 { self.chunk_of(key) } else { 0 };
        let Some(entries) = self.chunks.get(chunk) else { return Err(Position::default()) };
        // Unlike the standard search, this one stops at a match, which saves comparing strings.
        let mut candidates = 0..entries.len();
        while candidates.start < candidates.end {
            let entry = (candidates.start + candidates.end) / 2;
            match entries[entry].0.borrow().cmp(key) {
                Ordering::Less => candidates.start = entry + 1,
                Ordering::Equal => return Ok(Position { chunk, entry }),
                Ordering::Greater => candidates.end = entry,
            }
        }
        Err(Position { chunk, entry: candidates.start })
    }

    #[inline(never)]
    fn chunk_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.chunks[1..].partition_point(|chunk| chunk[0].0.borrow().cmp(key).is_le())
    }
}

impl<K, V> Default for ChunkMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for ChunkMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for ChunkMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for ChunkMap<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self).finish()
    }
}

impl<K: Ord + Borrow<Q>, V, Q: Ord + ?Sized> Index<&Q> for ChunkMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the key is in the map")
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for ChunkMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K, V> IntoIterator for ChunkMap<K, V> {
    type Item = (K, V);
    type IntoIter = std::vec::IntoIter<(K, V)>;

    fn into_iter(mut self) -> Self::IntoIter {
        let mut entries = Vec::with_capacity(self.len);
        for chunk in &mut self.chunks {
            entries.append(chunk);
        }
        entries.into_iter()
    }
}

impl<'a, K, V> IntoIterator for &'a ChunkMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut ChunkMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

/// The entries of a map in order. `flatten` would compile to several times as much code.
pub(crate) struct Iter<'a, K, V> {
    front: &'a [(K, V)],
    middle: &'a [Vec<(K, V)>],
    back: &'a [(K, V)],
}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self { ..*self }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.front.is_empty() {
            self.front = match self.middle.split_off_first() {
                Some(chunk) => chunk,
                None => std::mem::take(&mut self.back),
            };
        }
        let (key, value) = self.front.split_off_first()?;
        Some((key, value))
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.back.is_empty() {
            self.back = match self.middle.split_off_last() {
                Some(chunk) => chunk,
                None => std::mem::take(&mut self.front),
            };
        }
        let (key, value) = self.back.split_off_last()?;
        Some((key, value))
    }
}

pub(crate) struct IterMut<'a, K, V> {
    front: std::slice::IterMut<'a, (K, V)>,
    rest: std::slice::IterMut<'a, Vec<(K, V)>>,
}

impl<'a, K, V> Iterator for IterMut<'a, K, V> {
    type Item = (&'a K, &'a mut V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.front.len() == 0 {
            self.front = self.rest.next()?.iter_mut();
        }
        let (key, value) = self.front.next()?;
        Some((key, value))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::sys::backport;

    #[test]
    fn it_behaves_like_a_btree_map() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut map = ChunkMap::new();
        let mut model = BTreeMap::new();
        let mut chunks_max = 0;
        for step in 0..6000_u32 {
            let key = random.u32(..600);
            let mut bound = |key| {
                [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][random.usize(..3)]
            };
            let range = (bound(key), bound(key + 1 + step % 200));
            assert!(map.range(range).eq(model.range(range)));
            assert!(map.range(range).rev().eq(model.range(range).rev()));
            assert_eq!(map.get(&key), model.get(&key));
            assert_eq!(map.last_before_mut(&key), model.range_mut(..key).next_back());
            assert_eq!(map.first_from_mut(&key), model.range_mut(key..).next());
            assert_eq!(map.first_key_value(), model.first_key_value());
            assert_eq!(map.last_key_value(), model.last_key_value());

            let is_chosen = |other: &u32, _: &mut u32| other.abs_diff(key) > step % 400;
            // The map grows and shrinks in turns.
            match if step % 600 < 500 { random.u8(..3) } else { random.u8(2..6) } {
                0 => assert_eq!(map.insert(key, step), model.insert(key, step)),
                1 => assert_eq!(
                    map.get_or_insert_with(key, || step),
                    model.entry(key).or_insert(step)
                ),
                2 => assert_eq!(map.remove(&key), model.remove(&key)),
                3 => assert_eq!(map.pop_first(), model.pop_first()),
                4 => {
                    let expected = backport::extract_if(&mut model, range, is_chosen);
                    assert_eq!(map.extract_if(range, is_chosen), expected);
                }
                _ => {
                    map.retain(is_chosen);
                    model.retain(is_chosen);
                }
            }
            assert_eq!(map.len(), model.len());
            assert!(map.iter().eq(&model) && map.iter_mut().eq(&mut model));
            assert!(map.clone().into_iter().eq(model.clone()));
            chunks_max = chunks_max.max(map.chunks.len());
        }
        assert!(chunks_max > 3);
    }
}
