//! Shared by the handlers for committed offsets: collects the rows of a response.

use std::collections::HashMap;
use std::hash::Hash;

/// The rows of a response, in the order in which their keys first appear in the request. A repeated key has only one
/// row.
pub struct Rows<K, R> {
    rows: Vec<R>,
    /// The index in `rows` for each key.
    places: HashMap<K, usize>,
}

impl<K, R> Default for Rows<K, R> {
    fn default() -> Rows<K, R> {
        Rows {
            rows: Vec::new(),
            places: HashMap::new(),
        }
    }
}

impl<K: Hash + Eq, R> Rows<K, R> {
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The row of this key. If there is none yet, `fresh` creates it.
    pub fn row(&mut self, key: K, fresh: impl FnOnce() -> R) -> &mut R {
        let end = self.rows.len();
        let place = *self.places.entry(key).or_insert(end);
        if place == end {
            self.rows.push(fresh());
        }
        &mut self.rows[place]
    }

    pub fn into_vec(self) -> Vec<R> {
        self.rows
    }
}
