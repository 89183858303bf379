//! Stable sorts that share one compiled algorithm.
//!
//! The standard library compiles its sort again for each element type and each closure. These
//! functions sort indices instead. That costs an allocation unless the items are already in order,
//! so code that runs for each record calls the standard library.

use std::cmp::Ordering;

pub(crate) fn ascending<T: Ord>(items: &mut [T]) {
    by(items, T::cmp);
}

/// Sorts by `key`, which is computed for each comparison.
pub fn by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    by(items, |left, right| key(left).cmp(&key(right)));
}

/// Computes each key once, for keys that are expensive or can change during the sort.
pub(crate) fn by_cached_key<T, K: Ord>(items: &mut [T], key: impl FnMut(&T) -> K) {
    let keys: Vec<K> = items.iter().map(key).collect();
    for (left, right) in swaps(keys.len(), &|left, right| keys[left].cmp(&keys[right])) {
        items.swap(left, right);
    }
}

/// Sorts in the order that `compare` gives.
pub fn by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    for (left, right) in swaps(items.len(), &|left, right| compare(&items[left], &items[right])) {
        items.swap(left, right);
    }
}

/// Returns the swaps that sort `count` items, which `compare` takes by their original indices.
fn swaps(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    if (1..count).all(|index| compare(index - 1, index).is_le()) {
        return Vec::new();
    }

    let mut sources: Vec<usize> = (0..count).collect();
    sources.sort_by(|left, right| compare(*left, *right));

    let mut swaps = Vec::with_capacity(count);
    // Follows each cycle of the permutation once: a finished place becomes its own source.
    for start in 0..count {
        let mut place = start;
        while sources[place] != start {
            let source = sources[place];
            swaps.push((place, source));
            sources[place] = place;
            place = source;
        }
        sources[place] = place;
    }
    swaps
}

/// Returns the `items` in groups with the same `key`, in the order of their first appearance.
pub fn groups<T: Copy, K: Eq>(mut items: Vec<T>, key: impl Fn(T) -> K) -> Vec<Vec<T>> {
    let mut groups = Vec::new();
    while let Some(&first) = items.first() {
        groups.push(items.extract_if(.., |item| key(*item) == key(first)).collect());
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_is_that_of_the_standard_stable_sort() {
        let mut random = fastrand::Rng::with_seed(1);
        for count in 0..200 {
            let items = Vec::from_iter((0..count).map(|index| (random.u8(..16), index)));
            let mut expected = items.clone();
            expected.sort_by_key(|item| item.0);
            let mut sorted = [items.clone(), items.clone(), items];
            ascending(&mut sorted[0]);
            by_key(&mut sorted[1], |item| item.0);
            by_cached_key(&mut sorted[2], |item| item.0);
            assert_eq!(sorted, [expected.as_slice(); 3]);
        }
    }
}
