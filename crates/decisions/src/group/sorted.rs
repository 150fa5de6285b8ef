//! Maps and sets for groups with one or two members, which are the most common ones. They use one allocation of
//! exactly the needed size, where a B-tree would allocate a node for eleven entries. A large map becomes a tree,
//! unless its keys arrive in order.

use std::borrow::Borrow;
use std::collections::{BTreeMap, btree_map};
use std::fmt;
use std::hash::{Hash, Hasher};

/// Above this size, inserting a key in the middle turns the sorted list into a tree, because moving the entries behind
/// it would take too long.
const MANY: usize = 256;

/// A sorted map that needs little memory for few entries. Its methods work like those of `BTreeMap`.
#[derive(Clone)]
pub struct SortedMap<K, V>(Store<K, V>);

/// The two representations of a map.
#[derive(Clone)]
enum Store<K, V> {
    /// A list that is sorted by key and has no key twice.
    Row(Vec<(K, V)>),
    /// Used for large maps that change in the middle. It is boxed, so that it does not make the enum larger.
    #[expect(clippy::box_collection, reason = "no map that is small is larger for it")]
    Tree(Box<BTreeMap<K, V>>),
}

/// Iterator over a `SortedMap`, in the order of the keys.
pub enum Iter<'a, K, V> {
    Row(std::slice::Iter<'a, (K, V)>),
    Tree(btree_map::Iter<'a, K, V>),
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Iter::Row(row) => row.next().map(|(key, value)| (key, value)),
            Iter::Tree(tree) => tree.next(),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            Iter::Row(row) => row.size_hint(),
            Iter::Tree(tree) => tree.size_hint(),
        }
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        match self {
            Iter::Row(row) => row.next_back().map(|(key, value)| (key, value)),
            Iter::Tree(tree) => tree.next_back(),
        }
    }
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> SortedMap<K, V> {
        SortedMap(Store::Row(Vec::new()))
    }
}

impl<K, V> SortedMap<K, V> {
    pub fn new() -> SortedMap<K, V> {
        SortedMap::default()
    }

    pub fn clear(&mut self) {
        *self = SortedMap::default();
    }

    pub fn len(&self) -> usize {
        match &self.0 {
            Store::Row(row) => row.len(),
            Store::Tree(tree) => tree.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        match &self.0 {
            Store::Row(row) => Iter::Row(row.iter()),
            Store::Tree(tree) => Iter::Tree(tree.iter()),
        }
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        let (row, tree) = match &mut self.0 {
            Store::Row(row) => (Some(row), None),
            Store::Tree(tree) => (None, Some(tree.iter_mut())),
        };
        let row = row.into_iter().flatten().map(|(key, value)| (&*key, value));
        row.chain(tree.into_iter().flatten())
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + ExactSizeIterator {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + ExactSizeIterator {
        self.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.iter_mut().map(|(_, value)| value)
    }
}

/// Like `binary_search`: `Ok` has the position of the key, and `Err` the position at which to insert it.
fn place<K: Ord + Borrow<Q>, V, Q: Ord + ?Sized>(row: &[(K, V)], key: &Q) -> Result<usize, usize> {
    // Most records arrive in the order of their keys.
    match row.last() {
        Some((last, _)) if last.borrow() < key => Err(row.len()),
        _ => row.binary_search_by(|(known, _)| known.borrow().cmp(key)),
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match &self.0 {
            Store::Row(row) => row.get(place(row, key).ok()?).map(|(_, value)| value),
            Store::Tree(tree) => tree.get(key),
        }
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        match &mut self.0 {
            Store::Row(row) => {
                let place = place(row, key).ok()?;
                row.get_mut(place).map(|(_, value)| value)
            }
            Store::Tree(tree) => tree.get_mut(key),
        }
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Returns the previous value of the key.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let row = match &mut self.0 {
            Store::Row(row) => row,
            Store::Tree(tree) => return tree.insert(key, value),
        };
        match place(row, &key) {
            Ok(place) => {
                let slot = row.get_mut(place)?;
                return Some(std::mem::replace(&mut slot.1, value));
            }
            Err(place) if place < row.len() && row.len() >= MANY => {
                let mut tree: BTreeMap<K, V> = std::mem::take(row).into_iter().collect();
                tree.insert(key, value);
                self.0 = Store::Tree(Box::new(tree));
            }
            Err(place) => {
                // `Vec` would reserve four entries at once and then double. Grow more slowly, to waste less.
                if row.len() == row.capacity() {
                    row.reserve_exact(1 + row.len() / 2);
                }
                row.insert(place, (key, value));
            }
        }
        None
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        // Removing from a long list would move too many entries, just like inserting.
        if let Store::Row(row) = &mut self.0
            && row.len() > MANY
        {
            self.0 = Store::Tree(Box::new(std::mem::take(row).into_iter().collect()));
        }
        match &mut self.0 {
            Store::Row(row) => {
                let place = place(row, key).ok()?;
                let (_, value) = row.remove(place);
                if row.is_empty() {
                    *row = Vec::new();
                }
                Some(value)
            }
            Store::Tree(tree) => {
                let value = tree.remove(key)?;
                // Change back only well below `MANY`, so that a map near the limit is not converted again and again.
                if tree.len() <= MANY / 2 {
                    self.0 = Store::Row(std::mem::take(tree).into_iter().collect());
                }
                Some(value)
            }
        }
    }

    /// Changes the value of the key. A missing key first gets the default value.
    pub fn change<T>(&mut self, key: K, change: impl FnOnce(&mut V) -> T) -> T
    where
        V: Default,
    {
        if let Some(value) = self.get_mut(&key) {
            return change(value);
        }
        let mut value = V::default();
        let done = change(&mut value);
        self.insert(key, value);
        done
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.debug_map().entries(self.iter()).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &SortedMap<K, V>) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> SortedMap<K, V> {
        let mut row: Vec<(K, V)> = entries.into_iter().collect();
        let is_sorted = |row: &[(K, V)]| row.windows(2).all(|two| matches!(two, [one, next] if one.0 < next.0));
        if is_sorted(&row) {
            row.shrink_to_fit();
            return SortedMap(Store::Row(row));
        }
        // If a key occurs several times, its last value counts, as in every map.
        let tree: BTreeMap<K, V> = row.into_iter().collect();
        SortedMap(Store::Row(tree.into_iter().collect()))
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> SortedMap<K, V> {
        entries.into_iter().collect()
    }
}

impl<K: Ord, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = std::vec::IntoIter<(K, V)>;

    fn into_iter(self) -> Self::IntoIter {
        match self.0 {
            Store::Row(row) => row.into_iter(),
            Store::Tree(tree) => tree.into_iter().collect::<Vec<_>>().into_iter(),
        }
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

/// A sorted set that needs little memory for few entries.
#[derive(Clone, PartialEq, Eq)]
pub struct SortedSet<K>(SortedMap<K, ()>);

impl<K> Default for SortedSet<K> {
    fn default() -> SortedSet<K> {
        SortedSet(SortedMap::default())
    }
}

impl<K> SortedSet<K> {
    pub fn new() -> SortedSet<K> {
        SortedSet::default()
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &K> + ExactSizeIterator {
        self.0.keys()
    }
}

impl<K: Ord> SortedSet<K> {
    pub fn contains<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.contains_key(key)
    }

    /// Returns `true` if the key is new.
    pub fn insert(&mut self, key: K) -> bool {
        self.0.insert(key, ()).is_none()
    }

    /// Returns `true` if the key was in the set.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.remove(key).is_some()
    }
}

impl<K: fmt::Debug> fmt::Debug for SortedSet<K> {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.debug_set().entries(self.iter()).finish()
    }
}

impl<K: Hash> Hash for SortedSet<K> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.len().hash(hasher);
        self.iter().for_each(|key| key.hash(hasher));
    }
}

impl<K: Ord> Extend<K> for SortedSet<K> {
    fn extend<I: IntoIterator<Item = K>>(&mut self, keys: I) {
        for key in keys {
            self.insert(key);
        }
    }
}

impl<K: Ord> FromIterator<K> for SortedSet<K> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> SortedSet<K> {
        SortedSet(keys.into_iter().map(|key| (key, ())).collect())
    }
}

impl<K: Ord, const N: usize> From<[K; N]> for SortedSet<K> {
    fn from(keys: [K; N]) -> SortedSet<K> {
        keys.into_iter().collect()
    }
}

impl<K: Ord> IntoIterator for SortedSet<K> {
    type Item = K;
    type IntoIter = std::iter::Map<std::vec::IntoIter<(K, ())>, fn((K, ())) -> K>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter().map(|(key, ())| key)
    }
}

impl<'a, K> IntoIterator for &'a SortedSet<K> {
    type Item = &'a K;
    type IntoIter = std::iter::Map<Iter<'a, K, ()>, fn((&'a K, &'a ())) -> &'a K>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter().map(|(key, ())| key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn map_keys_are_sorted_and_unique() {
        let mut map = SortedMap::default();
        for (key, value) in [(3, "c"), (1, "a"), (2, "b"), (4, "d")] {
            assert_eq!(map.insert(key, value), None);
        }
        assert_eq!(map.insert(2, "B"), Some("b"));
        assert_eq!(map.remove(&3), Some("c"));
        assert_eq!(map.remove(&3), None);
        assert_eq!(map.iter().collect::<Vec<_>>(), [(&1, &"a"), (&2, &"B"), (&4, &"d")]);
        assert_eq!((map.get(&4), map.get(&5), map.len()), (Some(&"d"), None, 3));
        map.values_mut().for_each(|value| *value = "x");
        assert!(map.contains_key(&1) && map.values().all(|value| *value == "x"));
    }

    #[test]
    fn sorted_sets_free_their_memory_when_they_become_empty() {
        let mut set = SortedSet::default();
        assert!(set.insert(1) && !set.insert(1) && set.contains(&1));
        assert_eq!(capacity(&set), Some(1));
        assert!(set.remove(&1) && !set.remove(&1) && set.is_empty());
        assert_eq!(capacity(&set), Some(0));
        let set: SortedSet<i32> = (0..9).filter(|key| key % 4 == 0).collect();
        assert_eq!(capacity(&set), Some(3));
    }

    fn capacity<K>(set: &SortedSet<K>) -> Option<usize> {
        match &set.0.0 {
            Store::Row(row) => Some(row.capacity()),
            Store::Tree(_) => None,
        }
    }

    #[test]
    fn sorted_maps_behave_like_btree_maps() {
        let mut map = SortedMap::new();
        let mut tree = BTreeMap::new();
        let mut number = 1u32;
        for (context, bound) in [(0, 10), (1, 3), (2, 10), (3, 0)].into_iter().cycle().take(12) {
            for _ in 0..1000 {
                number = number.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                let key = number >> 8 & 1023;
                let is_new = number >> 20 & 15 < bound;
                if is_new {
                    assert_eq!(map.insert(key, context), tree.insert(key, context))
                } else {
                    assert_eq!(map.remove(&key), tree.remove(&key))
                }
            }
            assert!(map.iter().eq(tree.iter()) && map.iter().rev().eq(tree.iter().rev()));
            assert!(map.iter().len() == tree.len() && map.iter_mut().eq(tree.iter_mut()));
            assert!((0..1024).all(|key| map.get(&key) == tree.get(&key)));
            assert_eq!(format!("{map:?}"), format!("{tree:?}"));
            assert!(map == tree.clone().into_iter().collect() && map.clone().into_iter().eq(tree.clone()));
        }
    }

    #[test]
    fn the_last_value_of_a_duplicate_key_is_kept() {
        let map: SortedMap<i32, &str> = [(2, "b"), (1, "a"), (2, "B")].into();
        assert_eq!(map.into_iter().collect::<Vec<_>>(), [(1, "a"), (2, "B")]);
        let mut counts = SortedMap::from([(1, 1)]);
        assert_eq!(
            [1, 2].map(|key| counts.change(key, |count| (std::mem::replace(count, *count + 1), *count).0)),
            [1, 0]
        );
        assert_eq!(counts, [(1, 2), (2, 1)].into());
    }
}
