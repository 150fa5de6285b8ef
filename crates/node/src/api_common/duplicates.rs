//! Removes duplicates from the lists in requests.

use std::collections::HashSet;
use std::hash::Hash;

/// Returns each item once. The response for an item may be far longer than its name, so repeating the name must not
/// multiply it.
pub fn each_once<T: Clone + Eq + Hash>(named: Vec<T>) -> impl Iterator<Item = T> {
    let mut seen = HashSet::new();
    named.into_iter().filter(move |name| seen.insert(name.clone()))
}
