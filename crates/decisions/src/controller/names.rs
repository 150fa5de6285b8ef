//! Topics whose metrics would have the same name.

use compact_str::CompactString;
use std::collections::{BTreeMap, BTreeSet};

/// Topics with `.` or `_` in their names. Metric names replace `.` by `_`, so such topics can collide. The key is the
/// name after the replacement.
#[derive(Default)]
pub(super) struct Collisions(BTreeMap<String, BTreeSet<CompactString>>);

impl Collisions {
    pub fn insert(&mut self, name: &str) {
        if let Some(shared) = shared(name) {
            self.0.entry(shared).or_default().insert(name.into());
        }
    }

    pub fn remove(&mut self, name: &str) {
        let Some(shared) = shared(name) else { return };
        if let Some(names) = self.0.get_mut(&shared) {
            names.remove(name);
            if names.is_empty() {
                self.0.remove(&shared);
            }
        }
    }

    /// Returns an existing topic that collides with this name.
    pub fn find(&self, name: &str) -> Option<&CompactString> {
        self.0.get(&shared(name)?)?.first()
    }
}

/// The name as it appears in metrics, or `None` if it has neither `.` nor `_` and so cannot collide.
fn shared(name: &str) -> Option<String> {
    name.contains(['.', '_']).then(|| name.replace('.', "_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_names_collide_if_they_differ_only_in_dots_and_underscores() {
        let mut collisions = Collisions::default();
        collisions.insert("a.b");
        assert_eq!(collisions.find("a_b").map(|name| name.as_str()), Some("a.b"));
        assert_eq!(collisions.find("ab"), None);
        collisions.remove("a.b");
        assert_eq!(collisions.find("a_b"), None);
    }
}
