//! Collecting and sorting with less generated code.
//!
//! The compiler makes a new copy of the standard library's sort, about 8 KB, for each closure that it is called with.
//! `collect` into a `BTreeMap` or `BTreeSet` sorts, too, so it gets a copy for each type of iterator. Hundreds of such
//! copies slow down the build. Use these methods, except where a profile shows that the standard ones are needed.

use std::cmp::Ordering;

/// `collect` for `BTreeMap` and `BTreeSet`.
pub trait CollectBTree: Iterator + Sized {
    /// Inserts the items one by one. As with `collect`, the last value of a key wins.
    fn collect_btree<C: Default + Extend<Self::Item> + IntoIterator<Item = Self::Item>>(self) -> C {
        let mut collection = C::default();
        collection.extend(self);
        collection
    }
}

impl<I: Iterator> CollectBTree for I {}

/// Stable sorts that call their comparison by dynamic dispatch, and so share one copy of the algorithm.
pub trait DynSort<T> {
    /// Like `sort_by`.
    fn dyn_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like `sort_by_key`.
    fn dyn_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.dyn_sort_by(|one, other| key(one).cmp(&key(other)));
    }
}

impl<T> DynSort<T> for [T] {
    fn dyn_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let order = sorted_indexes(self.len(), &mut |one, other| compare(&self[one], &self[other]));
        permute(order, &mut |one, other| self.swap(one, other));
    }
}

fn sorted_indexes(count: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut order = Vec::from_iter(0..count);
    order.sort_by(|one, other| compare(*one, *other));
    order
}

/// Moves the element at `order[i]` to `i`, one cycle of the permutation after the other.
fn permute(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut at = start;
        while order[at] != start {
            let source = std::mem::replace(&mut order[at], at);
            swap(at, source);
            at = source;
        }
        order[at] = at;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn the_results_are_those_of_the_standard_library() {
        // All sequences of up to five keys. The second number shows whether equal keys keep their order.
        for length in 0..=5 {
            for digits in 0..5_u32.pow(length) {
                let mut pairs = Vec::from_iter((0..length).map(|place| (digits / 5_u32.pow(place) % 5, place)));
                let map: BTreeMap<_, _> = pairs.iter().copied().collect_btree();
                assert_eq!(map, BTreeMap::from_iter(pairs.clone()));

                let mut expected = pairs.clone();
                expected.sort_by_key(|pair| pair.0);
                pairs.dyn_sort_by_key(|pair| pair.0);
                assert_eq!(pairs, expected);
            }
        }
    }
}
