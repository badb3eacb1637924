//! Sorting and sorted collections that are cheap to compile.
//!
//! In a debug build, each type of `BTreeMap` emits 30 to 100 kB of code, and each call of `sort` 10 to 30 kB. Hash maps would take away the
//! order that errors, locks and the simulation rely on.
//!
//! An insertion here takes linear time. Use a B-tree if a whole backlog or a sender decides the number of entries, and the standard sort on
//! the hot path.

mod map;
mod set;

use std::cmp::Ordering;

pub(crate) use self::{map::VecMap, set::VecSet};

/// Like `collect`, which for a B-tree emits a sort and a bulk insertion for each type of iterator.
pub(crate) fn inserted<C: Default + Extend<T>, T>(items: impl IntoIterator<Item = T>) -> C {
    let mut collection = C::default();
    collection.extend(items);
    collection
}

/// Stable sorts that share one instance of the algorithm.
pub(crate) trait SortShared<T> {
    fn sort_shared_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    fn sort_shared(&mut self)
    where
        T: Ord,
    {
        self.sort_shared_by(T::cmp);
    }

    fn sort_shared_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.sort_shared_by(|a, b| key(a).cmp(&key(b)));
    }
}

impl<T> SortShared<T> for [T] {
    fn sort_shared_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        for (a, b) in swaps(self.len(), &|a, b| compare(&self[a], &self[b])) {
            self.swap(a, b);
        }
    }
}

/// The swaps that sort a slice whose positions compare like this.
fn swaps(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    let (mut sources, mut swaps) = (Vec::from_iter(0..len), Vec::new());
    sources.sort_by(|a, b| compare(*a, *b));
    // Follows each cycle of the permutation, and marks a finished position as its own source.
    for start in 0..len {
        let mut at = start;
        loop {
            let source = std::mem::replace(&mut sources[at], at);
            if source == start {
                break;
            }
            swaps.push((at, source));
            at = source;
        }
    }
    swaps
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    #[test]
    fn every_short_sequence_gives_the_results_of_the_standard_library() {
        for number in 0..5_u32.pow(6) {
            let digits = (0..6).map(|at| (number / 5_u32.pow(at) % 5, at));
            let pairs = Vec::from_iter(digits.filter(|(key, _)| *key > 0));
            let (mut sorted, mut expected) = (pairs.clone(), pairs.clone());
            sorted.sort_shared_by_key(|pair| pair.0);
            expected.sort_by_key(|pair| pair.0);
            assert_eq!(sorted, expected);

            let keys = || pairs.iter().map(|pair| pair.0);
            let (mut set, mut expected) = (VecSet::from_iter(keys()), BTreeSet::from_iter(keys()));
            assert_eq!(set.insert(2), expected.insert(2));
            assert_eq!(set.remove(&3), expected.remove(&3));
            assert!(set.into_iter().eq(expected));

            let (mut map, mut expected) =
                (VecMap::from_iter(pairs.clone()), BTreeMap::from_iter(pairs));
            assert_eq!(map.insert(2, 9), expected.insert(2, 9));
            assert_eq!(map.remove(&3), expected.remove(&3));
            assert_eq!(map.entry(1).or_default(), expected.entry(1).or_default());
            assert_eq!(map.get(&4), expected.get(&4));
            assert!(map.into_iter().eq(expected));
        }
    }
}
