//! Sorting with one copy of the algorithm.
//!
//! The standard library emits about 8 KiB of code for each element type and key, which counts
//! against the size limit of the C library. These methods are for code outside the per-record path.

use std::cmp::Ordering;

/// Stable sorts that share one compiled copy of the algorithm, to keep the binary small. They
/// allocate unless the elements are already in order.
pub(crate) trait Sort<T> {
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    fn order_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.order_by(|left, right| key(left).cmp(&key(right)));
    }

    fn order(&mut self)
    where
        T: Ord,
    {
        self.order_by(T::cmp);
    }
}

impl<T> Sort<T> for [T] {
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        let swaps = sorting_swaps(self.len(), &|left, right| compare(&self[left], &self[right]));
        for (target, source) in swaps.into_iter().enumerate() {
            self.swap(target, source);
        }
    }
}

/// Collects into a `BTreeMap` or `BTreeSet` by insertion. `Iterator::collect` would sort first,
/// which adds a copy of the sort algorithm to the binary for each element type.
pub(crate) trait CollectTree: Iterator + Sized {
    fn collect_tree<C: Default + Extend<Self::Item>>(self) -> C {
        let mut tree = C::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectTree for I {}

/// Returns the swaps that sort `length` elements, which `compare` compares by index. The caller
/// swaps element `i` with element `result[i]`, for each `i` in order. The result is empty if the
/// elements are already sorted.
#[inline(never)]
fn sorting_swaps(length: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..length).all(|at| compare(at - 1, at).is_le()) {
        return Vec::new();
    }
    let mut sources = Vec::from_iter(0..length);
    sources.sort_by(|left, right| compare(*left, *right));
    for target in 0..length {
        // An earlier swap has moved each element before `target` to its swap's source.
        while sources[target] < target {
            sources[target] = sources[sources[target]];
        }
    }
    sources
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn the_result_is_that_of_the_standard_stable_sort(mut pairs: Vec<(u8, u8)>) {
            let mut expected = pairs.clone();
            expected.sort_by_key(|pair| pair.0 % 8);
            pairs.order_by_key(|pair| pair.0 % 8);
            assert_eq!(pairs, expected);
        }
    }
}
